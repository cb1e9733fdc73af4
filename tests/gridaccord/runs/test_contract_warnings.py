"""A run says so if a contract does not pay what its parties expect, or if a community's payments do not cancel."""

import re

import pandas as pd
import pytest
import yaml

import gridaccord as ga
from gridaccord.api.running import RunListener
from gridaccord.results.overview import run_overview
from tests.gridaccord.runs.support import scenario_file
from tests.gridaccord.support import ROOT, gridaccord
from tests.gridaccord.test_report import in_a_browser, opened
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource

NOON = {"start": "2035-05-01T12:00:00+00:00", "factors": [1, 1]}


def contract(name, pays, **keys):
    period = {"begins": "2035-01-01T00:00:00Z", "ends": "2036-01-01T00:00:00Z"}
    parties = {"payer": "shade", "payee": "alpha", "resources": ["shade"]}
    values = {"rate": "25 EUR/MWh"} if "rate" in pays else {}
    return {"name": name, "pays": pays, "values": values, "covers_percent": 0, **parties, **period, **keys}


def group(name, bus, **keys):
    return {"name": name, "count": 1, "buses": [bus], "demand_kw": 100, "flexible_share": 0, **keys}


def congested(folder, **keys):
    """A full line inside the north keeps the price at 10 at bus `a`, and at 40 at bus `b`."""
    buses = (Bus("a", area="north"), Bus("b", 60.0, area="north"), Bus("c", 5.0, area="south"))
    lines = (Branch("1", "a", "b", 0.0, 0.1, ratings=Ratings(20.0)), Branch("2", "a", "c", 0.0, 0.1))
    units = (Resource("G", "a", 0.0, 90.0), Resource("H", "b", 0.0, 90.0))
    costs = (CostRow("G", polynomial=(0.0, 10.0)), CostRow("H", polynomial=(0.0, 40.0)))
    write_csv_folder(Case(Grid("congested", 100.0, buses, lines, units), costs), folder / "congested")
    households = [group("sun", "a", solar_kw=2000), group("shade", "b")]
    settings = {"case": "congested", "load_profile": NOON, "households": households, "batteries": [], **keys}
    return scenario_file(folder, organizations=1, **{"intervals": 2, "devices": {"meters": 20}} | settings)


@pytest.mark.heavy
def test_each_contract_that_does_not_pay_as_written_gets_a_warning(tmp_path, capsys):
    contracts = [
        contract("sound", "withdrawn_wh * rate"),
        contract("by zero", "withdrawn_wh * rate * withdrawn_wh / injected_wh"),
        contract("too dear", "fee", values={"fee": "3000000000 EUR"}, payer="sun", resources=["sun"]),
        contract("next year", "withdrawn_wh * rate", begins="2035-06-01T00:00:00Z"),
    ]
    communities = [{"name": "club", "households": ["sun", "shade"], "price_per_mwh": 25}]
    file = congested(tmp_path, contracts=contracts, communities=communities)
    result = ga.run(file, tmp_path / "run", in_process=True)
    assert result.verified
    idle = raised("contract-outside-run", result.diagnostics)
    failed = raised("contract-ended-early", result.diagnostics)
    owed = raised("contract-in-arrears", result.diagnostics)
    community = raised("community-remainder", result.diagnostics)
    assert result.warnings == (raised("without-limit", result.diagnostics), idle, failed, owed, community)
    assert failed.startswith("contract by zero has ended early, and pays nothing in 2 intervals from 2035-05-01T12")
    # Two payments of three billion meet a credit limit of one billion. The sun also earns a few euros.
    assert "of the payments of contract too dear are still owed" in owed
    assert float(owed.split()[0].replace(",", "")) == pytest.approx(5e9, abs=100)
    # The sun covers all that the shade uses. Both get 15 per MWh: one pays 25 instead of 40, one gets 25 instead of 10.
    bills = pd.read_parquet(result.folder / "tables/bills.parquet").query("resource == 'load-shade-001'")
    used_mwh = -bills.groupby("interval")["metered_mwh"].last().sum()
    assert community.startswith(f"the account of community club lacks {30 * used_mwh:.2f} in 2 intervals")
    errors = capsys.readouterr().err
    assert "contracts[3]: next year pays nothing" in errors
    assert "sound" not in errors


def test_a_party_that_does_not_exist_is_refused_with_its_place(tmp_path):
    file = congested(tmp_path, contracts=[contract("fee", "withdrawn_wh * rate", payee="bravo")])
    with pytest.raises(ga.GridAccordError, match=r"contracts\[0\].payee: there is no organization, .* bravo"):
        ga.run(file, tmp_path / "run", in_process=True)


def test_a_community_cannot_share_electricity_with_a_customer_for_heat(tmp_path):
    file = scenario_file(
        tmp_path,
        intervals=1,
        case=str(ROOT / "examples/carriers/grid"),
        batteries=[],
        devices={"meters": 100},
        households=[group("sun", "town", solar_kw=500), group("warm", "town-heat")],
        communities=[{"name": "club", "households": ["sun", "warm"], "price_per_mwh": 25}],
    )
    with pytest.raises(ga.GridAccordError, match="members cannot share energy between electricity and heat"):
        ga.run(file, tmp_path / "run", in_process=True)


class Heading(RunListener):
    def heading(self, prepared):
        self.warnings = prepared.warnings


@pytest.mark.heavy
def test_terms_that_hardly_mean_what_they_say_get_a_warning_before_the_run(tmp_path):
    sound = {"pays": "billed + withdrawn_wh * (hour > 9 ? rate : 0)", "covers_percent": 25, "zone": "Europe/Rome"}
    contracts = [
        contract("sound", **sound, begins="2035-01-01T00:00:00+01:00", payee_region="coast"),
        contract("no unit", "", formula="withdrawn_wh * 40 / 1000000"),
        contract("not the owner", **sound, payer="shade", payee="warm-001", resources=["load-town"]),
        contract("heat", "withdrawn_wh * price", payer="warm", resources=["warm"]),
        contract("stranger", "withdrawn_wh * rate", payer_region="coast"),
    ]
    file = scenario_file(
        tmp_path,
        intervals=2,
        organizations=1,
        case=str(ROOT / "examples/carriers/grid"),
        batteries=[],
        devices={"meters": 40},
        households=[group("shade", "town"), group("warm", "town-heat", count=2)],
        contracts=[one | {"begins": one["begins"].replace("2035", "2024")} for one in contracts],
        events=[{"caller": "alpha", "households": "shade", "interval": 1, "premium_per_mwh": 100}],
    )
    listener = Heading()
    assert ga.run(file, tmp_path / "run", in_process=True, listener=listener).verified
    beginnings = [
        "events[0]: the run has this time on 0 earlier days without an event, and the baseline needs 1",
        "contract no unit: the units of `formula` are not checked; write `pays` instead",
        "contract not the owner: it replaces the market's price for load-town, but its owner alpha is no party",
        "contract stranger: shade-001 is not known as a participant of coast",
    ]
    assert [text[: len(start)] for text, start in zip(listener.warnings, beginnings, strict=True)] == beginnings
    assert raised("short-baseline", listener.warnings).subjects == ("events[0]",)


@pytest.mark.heavy
def test_a_price_that_is_replaced_twice_and_an_unchecked_formula_get_a_warning_even_with_quiet(tmp_path):
    tariff = "billed + withdrawn_wh * rate"
    of_town = {"payer": "alpha", "payee": "sun", "resources": ["load-b"]}
    contracts = [
        contract("beside the club", tariff),
        contract("fee", "withdrawn_wh * rate"),
        contract("before", tariff, **of_town, ends="2035-05-01T13:00:00Z"),
        contract("after", tariff, **of_town, begins="2035-05-01T13:00:00Z"),
        contract("block", "", formula="month_withdrawn_wh"),
    ]
    club = {"name": "club", "households": ["shade"], "price_per_mwh": 50}
    file = congested(tmp_path, contracts=contracts, communities=[club])
    ran = gridaccord("run", file, "-o", tmp_path / "run", "--in-process", "--quiet")
    assert [line.partition(";")[0] for line in ran.err.splitlines() if "contract" in line] == [
        "warning: contract beside the club: it uses the market's whole bill for load-shade-001, but contract club"
        " also replaces that price",
        "warning: contract block: the units of `formula` are not checked",
    ]


@pytest.mark.heavy
def test_the_warnings_of_runs_reach_the_user_of_a_quiet_sweep_and_of_compare(tmp_path):
    """The community pays 10 at one bus and 40 at the other, and one strike lets the formula fail."""
    purchase = contract("purchase", "withdrawn_wh * price * price / strike", values={"strike": "0 EUR/MWh"})
    club = {"name": "club", "households": ["sun", "shade"], "price_per_mwh": 50}
    keys = {"contracts": [purchase], "communities": [club], "cluster": {"folder": str(tmp_path / "work")}}
    parameters = {"contracts.purchase.values.strike": ["45 EUR/MWh", "0 ct/kWh"]}
    plan = {"name": "strikes", "scenario": congested(tmp_path, **keys).name, "chains": True, "parameters": parameters}
    (tmp_path / "sweep.yaml").write_text(yaml.safe_dump(plan))
    out, page = tmp_path / "out", tmp_path / "page.html"
    swept = gridaccord("sweep", tmp_path / "sweep.yaml", "-o", out, "--in-process", "--workers", "1", "--quiet")
    of_community = "the account of community club lacks"
    compared = gridaccord("compare", out, "-o", page)
    on_page = " ".join(re.findall(r'"message":"(.*?)"', page.read_text()))
    for text in (swept.err, compared.err, on_page):
        assert text.count(of_community) == text.count("has ended early") == text.count("(row 1)") == 1
    assert gridaccord("compare", *(out / "runs").iterdir(), "-o", page).err.count(of_community) == 1


@pytest.mark.slow
@in_a_browser
def test_money_of_a_contract_between_regions_is_not_called_congestion_rent(tmp_path):
    fee = contract("fee", "fee", values={"fee": "6 EUR"}, payee_region="south")
    result = ga.run(
        congested(tmp_path, contracts=[fee], intervals=4, load_profile=NOON | {"factors": [1] * 4}),
        tmp_path / "run",
        in_process=True,
    )
    text, complaints = opened(result.folder / "report.html", tmp_path)
    assert complaints == []

    def row(name):
        cells = re.search(f">{name}</td>(.*?)</tr>", text)[1].replace("\N{MINUS SIGN}", "-").replace(",", "")
        return [float(amount) for amount in re.findall(r">(-?[\d.]+)<", cells)]

    # A fee reaches the other region one interval later, so the fourth is still on its way.
    assert row("contracts with other areas") == [-18, 18, 0]
    rents = [totals["congestion_rent"] for totals in run_overview(result.folder).region_totals.values()]
    assert row("remainder: congestion rent") == pytest.approx([*rents, sum(rents)], abs=0.01)

"""A run with bidding feeders has the figures of a study, and its verification finds each falsified record."""

import shutil
from dataclasses import replace

import pyarrow as pa
import pytest

import gridaccord as ga
from coordinator.interval.chain.region.feeder_books import PARENT_ACCOUNT
from coordinator.interval.statements.letters import Gap
from coordinator.interval.statements.shipments import Cargo
from coordinator.interval.statements.topics import ALONE
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from gridaccord.audit.joint_optimum import joint_optimum
from gridaccord.report.bidding import bidding_lines
from gridaccord.report.command import create_report, show
from gridaccord.report.households import household_figures
from gridaccord.results.feeder_outcome import divisions_of
from gridaccord.results.overview import run_overview
from gridaccord.results.run_grid import FeederGrid
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.verification.feeder_money import FeederMoneyChecks
from gridaccord.verification.feeders import DivisionChecks, LetterChecks
from gridaccord.verification.money import MoneyChecks
from tests.gridaccord.runs.shire import HOUSEHOLDS, PARENTS, shire
from tests.gridaccord.support import gridaccord, hour
from tests.gridaccord.test_report import embedded
from tests.gridaccord.test_report_of_feeders import shown_figures
from tests.gridaccord.web.browser import opened_browser
from tests.support.feeders import feeder_case, sunny_lane
from tests.support.programs import needs
from tests.support.run_records import read_run
from topology.series import SeriesRow

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

KW = 1000
GIFT = {
    "name": "gift",
    "payer": "elm-001",
    "payer_region": "street",
    "payee": "oak-001",
    "resources": ["load-oak-001"],
    "begins": "2030-01-01T00:00:00+00:00",
    "ends": "2031-01-01T00:00:00+00:00",
    "pays": "fee",
    "values": {"fee": "0.25 EUR"},
}


def market():
    plain = shire(losses=True, security="n-1", households=HOUSEHOLDS, contracts=[GIFT])
    return plain.with_tables(branches=plain.tables["branches"].assign(resistance_pu=0.02))


@pytest.fixture(scope="module")
def result(tmp_path_factory):
    return market().study().run(output=tmp_path_factory.mktemp("feeders") / "run", in_process=True)


@pytest.fixture(scope="module")
def record(result):
    return read_run(result.folder)


@pytest.fixture(scope="module")
def tables(result):
    return {name: table.to_pandas() for name, table in read_tables(result.folder / FOLDER).items()}


def history_of(record, name):
    return next(region for region in record.histories if region.name == name)


def with_history(record, history):
    regions = tuple(history if region.name == history.name else region for region in record.regions)
    feeders = tuple(replace(one, history=history) if one.name == history.name else one for one in record.feeders)
    return replace(record, regions=regions, feeders=feeders)


def with_schedule(history, change, **changes):
    """Change the first schedule."""
    interval = min(history.schedules)
    signed = history.schedules[interval]
    signed = replace(signed, schedule=change(signed.schedule), **changes)
    return replace(history, schedules=history.schedules | {interval: signed})


def shifted(field, **by_resource):
    def change(schedule):
        more = {name.replace("_", "-"): amount for name, amount in by_resource.items()}
        rows = (replace(row, **{field: getattr(row, field) + more.get(row.resource, 0)}) for row in schedule.rows)
        return replace(schedule, rows=tuple(rows))

    return change


def failed(*checks):
    return {check.name for check in checks if check.failures}


def test_the_run_is_verified_and_has_the_totals_of_a_study(result, tables):
    assert result.verified, [*result.verification.failures]
    assert result.verification.unchecked == ()
    names = {check.name for check in result.verification.checks if check.checked}
    assert names >= {f"feeder_{name}" for name in ("dispatch", "prices", "gaps", "letters", "accounts", "payments")}
    studied = market().study().simulate()
    assert dict(run_overview(result.folder).totals) == pytest.approx(studied.totals.to_dict(), abs=0.01)
    prices = tables["prices"].pivot(index="interval", columns="bus", values="lmp_eur_per_mwh")
    assert prices[studied.prices.columns].to_numpy() == pytest.approx(studied.prices.to_numpy(), abs=0.01)
    assert set(tables["flows"]["branch"]) == {"tie", "track", "spur", "cable", "drop"}
    assert set(tables["flows"].query("binding")["branch"]) == {"tie", "cable"}
    for name in ("offers", "dispatch", "bills"):
        assert set(tables[name]["region"]) == {"north", "south", *PARENTS}
        assert "feeder" not in set(tables[name]["kind"])
    assert dict(tables["bidding_feeders"][["region", "parent"]].to_numpy()) == PARENTS
    assert len(tables["security_intervals"]) == 2


@pytest.mark.parametrize(
    ("change", "check"),
    [
        (shifted("power_w", unit_chp=-10 * KW), "feeder_dispatch"),
        (shifted("power_w", unit_chp=-10 * KW, unit_wind=10 * KW), "feeder_dispatch"),
        (shifted("power_w", unit_chp=-10 * KW, feeder_street=10 * KW), "feeder_gaps"),
        (shifted("price", unit_wind=MICRO << PRICE_BITS), "feeder_prices"),
        (lambda schedule: replace(schedule, losses=replace(schedule.losses, surplus=10**6)), "losses"),
    ],
    ids=["balance", "overload", "dearer dispatch", "price", "surplus"],
)
def test_a_false_division_fails(record, change, check):
    grid = FeederGrid.read(next(chain for chain in record.folder.feeders if chain.name == "village"))
    history = with_schedule(history_of(record, "village"), change)
    checks = DivisionChecks()
    list(checks.checked(history, divisions_of(history, grid)))
    assert check in failed(checks.dispatch, checks.prices, checks.gaps, *checks.lines.checks)


def letters(record):
    checks = LetterChecks(record)
    checks.run()
    return [failure.problem for failure in checks.check.failures], checks.unchecked


def test_a_feeder_and_its_parent_must_have_signed_the_same(record):
    village = history_of(record, "village")
    first = min(village.schedules)

    def division(**changes):
        return lambda schedule: replace(schedule, division=replace(schedule.division, **changes))

    other_curve = replace(village, curves=village.curves | {first: replace(village.curves[first], fixed_w=1)})
    assert letters(with_history(record, other_curve)) == (["it has not signed its offer in south"], [])
    other_export = with_schedule(village, division(export_w=1))
    assert letters(with_history(record, other_export))[0] == ["its export or its price is not the instruction of south"]
    marked = with_schedule(village, division(export_w=1), attempt=ALONE)
    assert letters(with_history(record, marked)) == (
        [],
        ["the optimum of an interval in which a feeder followed no instruction (1)"],
    )
    other_price = with_schedule(village, division(price=1), attempt=ALONE)
    assert letters(with_history(record, other_price))[0] == ["south has never given it this price"]
    other_gap = replace(village.feeder_gaps, own=village.feeder_gaps.own | {first: Gap(first, 10**9, 0)})
    problems, _ = letters(with_history(record, replace(village, feeder_gaps=other_gap)))
    assert problems == ["south has another gap than its schedules"]


def with_more(history, cargo):
    """Add a micro-unit to the first shipment of this kind from the parent."""
    received = history.mail.received[PARENT_ACCOUNT]
    number = next(number for number, shipment in received.items() if shipment.cargo is cargo)
    changed = received | {number: replace(received[number], amount=received[number].amount + 1)}
    return replace(history, mail=replace(history.mail, received=history.mail.received | {PARENT_ACCOUNT: changed}))


def test_false_money_fails(record):
    def failures(history):
        between = FeederMoneyChecks(with_history(record, history))
        between.run()
        within = MoneyChecks(with_history(record, history))
        within.run()
        return failed(*between.checks, *within.checks)

    hamlet = history_of(record, "hamlet")
    assert failures(with_more(hamlet, Cargo.BOOKED)) == {"feeder_accounts", "neutral_accounts"}
    assert failures(with_more(hamlet, Cargo.MONEY)) == {"feeder_payments"}
    south = history_of(record, "south")
    assert failures(replace(south, mail=replace(south.mail, remitted_micro=1))) == {"feeder_payments"}


def test_the_proof_adds_the_gaps_and_counts_unproven_feeders(record):
    gaps = history_of(record, "south").feeder_gaps
    first, second = sorted(gaps.scheduled)
    proof = joint_optimum(record.hub.replays, [replace(gaps, signed={(first, "village"): Gap(first, 7 * MICRO, 0)})])
    assert proof.gap_micro_per_h == 7 * MICRO + record.hub.replays[0].gaps_micro_per_h[first]
    assert (proof.feeder_gap_micro_per_h, proof.unproven_feeders) == (7 * MICRO, 1)
    assert "up to 7.00 EUR/h for the gaps of 1 feeder in south, but in 1 interval, up to 1 feeder has" in proof.claim
    assert "each feeder's about its gap" in proof.claim
    assert proof.claim.endswith("any feeders of north lie behind the offers of their regions")
    assert gaps.total(second).unproven == 0


def home_with(result, folder, *chains):
    for name in chains:
        ledger = next((result.folder / "consortium").glob(f"*/chains/{name}/ledger.sqlite"))
        shutil.copytree(ledger.parent, folder / "chains" / name)
    return folder


@pytest.mark.heavy(keep=["feeder"])
@pytest.mark.parametrize(
    ("chains", "claim", "unchecked", "regions"),
    [
        (("hub", "south"), "for the gaps of 1 feeder in south", "inside the feeder village", {"south"}),
        (("village",), "more at the prices of south", "in the parent of the feeder village", {"village"}),
    ],
    ids=["parent", "feeder"],
)
def test_the_node_of_one_side_says_what_it_cannot_see(result, tmp_path, chains, claim, unchecked, regions):
    home = home_with(result, tmp_path / "node", *chains)
    audited = gridaccord("audit", home, "--json", "--quiet").json
    assert audited["valid"]
    assert claim in audited["joint_optimum"]["claim"]
    reported = gridaccord("report", home, "--json", "--quiet").json
    assert reported["verified"], reported["failures"]
    assert reported["joint_optimum"] == audited["joint_optimum"]
    assert any(unchecked in line for line in reported["unchecked"])
    assert set(read_tables(home / FOLDER)["prices"]["region"].to_pylist()) == regions
    village = next(feeder for feeder in embedded(home)["bidding"]["feeders"] if feeder["name"] == "village")
    assert village["congested_h"] == (2 if "village" in regions else None)
    assert all(village["series"]["curves"])


def test_the_summary_names_a_payment_between_households(result, capsys):
    show(result.verification, result.report)
    assert "elm-001 in south/village/street paid 0.50 EUR to oak-001 in north/hamlet" in capsys.readouterr().out


def test_the_summary_names_the_money_that_came_back(result):
    tables = read_tables(result.folder / FOLDER)
    paid = tables["remittances"].to_pylist()[0]
    back = paid | {"payer": paid["payee"], "payer_address": paid["payee_address"], "amount_micro": 200_000}
    back |= {"payee": paid["payer"], "payee_address": paid["payer_address"]}
    both = pa.Table.from_pylist([*tables["remittances"].to_pylist(), back], tables["remittances"].schema)
    text = dict(bidding_lines({**tables, "remittances": both}, "EUR"))["households"]
    assert text.endswith("paid 0.50 EUR to oak-001 in north/hamlet, and got 0.20 EUR back")


@needs("chromium")
def test_the_page_leads_from_an_area_to_a_household(result, tables, tmp_path):
    with opened_browser(tmp_path) as browser:
        browser.open(result.report.as_uri())
        assert browser.run("DATA.regions") == ["north", "south"]
        browser.run("""document.querySelector('[data-mapped-feeder="village"]').dispatchEvent(new Event("click"))""")
        shown = shown_figures(browser)
        browser.click('#bidding-facts [data-feeder="street"]')
        browser.wait_for('[data-figure="household/elm-001"]')
        shown |= shown_figures(browser)
        browser.type("#bidding-search", "oak-001")
        assert browser.wait_for("#bidding-name") == "Feeder hamlet"
        shown |= shown_figures(browser)
        assert (browser.charts().faults, browser.errors) == ([], [])
    bills = tables["bills"]
    assert int(shown["household/elm-001"]) == bills.query("owner == 'elm-001'")["paid_micro"].sum()
    assert (
        int(shown["credit_micro/south"]) == bills.query("region in ('south', 'village', 'street')")["paid_micro"].sum()
    )
    village = tables["bidding_feeders"].query("region == 'village'")
    assert float(shown["feeder_export/village"]) == pytest.approx(village["instructed_mw"].sum())
    assert int(shown["feeder_credit/village"]) == village["credit_micro"].sum()
    assert int(shown["remitted/elm-001/oak-001"]) == 500_000
    # The gift is 0.25 in each of two hours.
    assert [int(shown[f"household_{side}/oak-001"]) for side in ("sales", "purchases")] == [500_000, 0]
    assert [int(shown[f"household_{side}/elm-001"]) for side in ("sales", "purchases")] == [0, -500_000]
    assert int(shown["household_total/oak-001"]) == int(shown["household/oak-001"]) + 500_000


@needs("chromium")
def test_the_page_draws_a_curve_with_its_cleared_point(result, tables, tmp_path):
    """The hamlet takes 100 kW, and its biogas adds 400 kW at 20. Households and losses change this by a few kW."""
    curve = tables["feeder_curves"].query("region == 'hamlet' and interval == interval.min()")
    for price, export_mw in ((19, -0.1), (21, 0.3)):
        taken = curve[curve["price_eur_per_mwh"].fillna(-1) < price]
        assert taken["power_mw"].sum() == pytest.approx(export_mw, abs=0.01)
    with opened_browser(tmp_path) as browser:
        browser.open(result.report.as_uri())
        browser.click('[data-feeder="hamlet"]')
        browser.run("choose(0)")
        point = browser.run("({...document.querySelector('#bidding-curve circle').dataset})")
        assert (float(point["clearedKw"]), float(point["price"])) == (pytest.approx(300, abs=10), pytest.approx(50))
        touches = """(() => {
            const { cx, cy } = document.querySelector("#bidding-curve circle");
            const curve = document.querySelector("#bidding-curve path[fill=none]");
            return curve.isPointInStroke(new DOMPoint(cx.baseVal.value, cy.baseVal.value));
        })()"""
        assert browser.run(touches)


def test_the_page_ranks_the_feeders_as_that_of_a_study_does(result, tmp_path):
    """The village's cable is full in both hours. The wind behind it sets 1, while the south pays up to 90."""
    market().study().simulate(output=tmp_path / "study")
    assert gridaccord("report", tmp_path / "study").code == 0
    of_run, of_study = (embedded(folder) for folder in (result.folder, tmp_path / "study"))
    assert of_study["regions"] == ["north", "south"]
    for area, totals in of_study["region_totals"].items():
        for name in ("demand_mwh", "lmp_weighted", "production_cost"):
            assert totals[name] == pytest.approx(of_run["region_totals"][area][name], abs=0.01)
    for document in (of_run, of_study):
        village, *others = document["bidding"]["feeders"]
        assert (village["name"], village["limits"], village["congested_h"]) == ("village", [["cable", 2]], 2)
        assert (village["price_difference"], village["loading"]) == pytest.approx((89, 1), abs=0.01)
        places = {one["name"]: (one["area"], one["parent"], one["head"], one["congested_h"]) for one in others}
        assert places == {"hamlet": ("north", "north", "plant", 0), "street": ("south", "village", "green", 0)}


def test_a_contract_within_a_feeder_stands_beside_the_bills(result):
    tables = read_tables(result.folder / FOLDER)
    rent = {"region": "street", "contract": "rent", "payer": "elm-001", "payee": "elm-002"}
    rows = [*tables["contracts"].to_pylist(), rent | {"paid_micro": 70}, rent | {"paid_micro": -20}]
    street = household_figures({**tables, "contracts": pa.Table.from_pylist(rows, tables["contracts"].schema)})[
        "street"
    ]
    assert {row[0]: row[-2:] for row in street} == {"elm-001": [20, 500_070], "elm-002": [70, 20]}
    metered_mwh = tables["bills"].to_pandas().query("owner == 'elm-001'")["metered_mwh"].sum()
    assert street[0][1:3] == pytest.approx([0, -metered_mwh])


def test_a_feeder_with_voltages_is_verified_and_has_the_ac_check_of_a_study(tmp_path):
    series = (SeriesRow(hour(0), "demand", "station", 0.2),)
    keys = {"organizations": 1, "cluster": {"network": "simulated"}, "devices": {"meters": 10, "flexible_share": 0}}
    study = ga.Study(feeder_case(sunny_lane(), series), voltage=True, losses=True, bid_in_parent=["lane"], **keys)
    run = study.run(output=tmp_path / "run", in_process=True).folder
    verification, _ = create_report(run, print, ac=True)
    assert verification.passed, [*verification.failures]
    assert verification.check("voltages").checked
    studied = study.simulate(ac=True)
    assert dict(run_overview(run).totals) == pytest.approx(studied.totals.to_dict(), abs=0.01)
    tables = read_tables(run / FOLDER)
    stated, solved = (tables[name].to_pandas().set_index("bus")["voltage_pu"] for name in ("voltages", "ac_buses"))
    assert stated.to_dict() == pytest.approx(solved.to_dict(), abs=1e-3)
    assert "voltage" in tables["limits"]["kind"].to_pylist()
    currents = tables["feeder_currents"].to_pandas().set_index("branch")
    loading = tables["ac_branches"].to_pandas().set_index("branch")["loading"].dropna()
    assert (currents["current_mva"] / currents["rating_mva"]).to_dict() == pytest.approx(loading.to_dict(), abs=1e-3)
    (lane,) = embedded(run)["bidding"]["feeders"]
    assert lane["loading"] == pytest.approx(loading.max(), abs=1e-3)
    assert lane["series"]["highest_pu"] == pytest.approx(lane["series"]["max_voltage_pu"], abs=1e-4)

    def lowered(schedule):
        (feeder,) = schedule.voltages.feeders
        false = replace(feeder, real_pu=(*feeder.real_pu[:-1], feeder.real_pu[-1] * 99 // 100))
        return replace(schedule, voltages=replace(schedule.voltages, feeders=(false,)))

    record = read_run(run)
    history = with_schedule(record.feeders[0].history, lowered)
    checks = DivisionChecks()
    list(checks.checked(history, divisions_of(history, FeederGrid.read(record.folder.feeders[0]))))
    assert "voltages" in failed(*checks.lines.checks)

"""A separate program finds no overload after any secured outage, with the shares that a result shows."""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.verification import security
from tests.examples.lost_power import Grid, Result, excess_after_outages, result_of_run
from tests.gridaccord.markets.support.secured_cases import LINES, written
from tests.gridaccord.support import gridaccord
from tests.support.run_records import read_run

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]
EVERYTHING = ["n-1", "units", "links"]
UNITS = {
    "hydro,north,reservoir,0,900": (10, 6),
    "block,plant,coal,0,400": (5, 0),
    "gas,mid,gas,0,200": (50, 1),
    "engine,south,gas,0,400": (80, 1),
    "wind,south,wind,0,150": (0, 0),
}
"""The marginal cost and the stated share of each unit."""
HOURS = {"00": (850, 120), "01": (820, 30)}
"""The demand in the south, and the available wind."""


def ring(folder, *, has_shares):
    """A ring with a link, a plant on a spur, and a farm on another."""
    lines = {"west": "north,mid,0,0.1,200,220", "east": "north,south,0,0.2,200,220", "low": "mid,south,0,0.1,250,280"}
    lines |= {"spur": "plant,south,0,0.02,500,500", "lane": "south,farm,0,0.1,50,50"}
    series = (
        f"2030-01-01T{hour}:00:00Z,{element},{mw}"
        for hour, values_mw in HOURS.items()
        for element, mw in zip(("demand,south", "available,wind"), values_mw, strict=True)
    )
    units = (f"{unit},{share if has_shares else ''}" for unit, (_, share) in UNITS.items())
    costs = (f"{unit.partition(',')[0]},0,{cost}" for unit, (cost, _) in UNITS.items())
    tables = {
        "buses": "id,area,demand_mw\nnorth,hill,0\nmid,hill,20\nsouth,coast,850\nplant,coast,0\nfarm,coast,5",
        "branches": LINES + "\n".join(f"{line},{values}" for line, values in lines.items()),
        "links": "id,from_bus,to_bus,min_mw,max_mw\ncable,north,south,-100,100",
        "units": "\n".join(["id,bus,kind,min_mw,max_mw,pickup_share", *units]),
        "cost_polynomials": "\n".join(["unit,c0,c1", *costs]),
        "series": "\n".join(["time,element,id,value_mw", *series]),
    }
    return written(folder / "ring", tables)


def simulated(case, outages=EVERYTHING, **keys):
    return ga.Study(case, security=outages, devices={"flexible_share": 0}, **keys).simulate()


@pytest.mark.parametrize("keys", [{}, {"commitment": True}], ids=str)
@pytest.mark.parametrize("has_shares", [True, False])
def test_no_outage_overloads_a_line_or_a_responder(tmp_path, has_shares, keys):
    case = ring(tmp_path, has_shares=has_shares)
    result = simulated(case, **keys)
    assert result.pickup_shares.sum(axis=1).tolist() == pytest.approx([1, 1])
    assert "wind" not in result.pickup_shares
    excess = excess_after_outages(Grid(case), Result(result.dispatch, result.flows, result.pickup_shares))
    assert {"unit-hydro", "link-cable", "spur", "west"} <= {*excess.outage}
    assert excess[["line_mw", "responder_mw"]].max(axis=None) == pytest.approx(0, abs=1e-3)
    if has_shares:
        assert excess.query("outage == 'unit-block'").line_mw.max() == pytest.approx(0, abs=1e-3), "a line binds"
    assert (result.totals["shed_mwh"], result.security.verdict) == (0, "secure")


def test_the_program_and_the_check_find_the_same_harm_without_these_limits(tmp_path):
    """Plain `n-1` secures no unit. The check takes the stated shares of the units that run."""
    case = ring(tmp_path, has_shares=True)
    result = simulated(case, "n-1")
    shares = (result.dispatch[["hydro", "gas", "engine"]] > 1e-3) * [6, 1, 1]
    shares = shares.loc[:, shares.any()]
    excess = excess_after_outages(Grid(case), Result(result.dispatch, result.flows, shares))
    overloads = result.security.violations.query("branch != ''").groupby("outage").excess_mw.max()
    assert "unit-block" in overloads
    assert overloads.to_dict() == pytest.approx(
        excess.query("line_mw > 1e-3").groupby("outage").line_mw.max().to_dict()
    )


def test_commands_and_stored_studies_show_the_stated_shares(tmp_path):
    case = ring(tmp_path, has_shares=True)
    stated = pytest.approx({"hydro": 6 / 8, "gas": 1 / 8, "engine": 1 / 8})
    stored = ga.Study(case, security=EVERYTHING).simulate(output=tmp_path / "study", workers=1)
    assert stored.pickup_shares.iloc[1].to_dict() == stated
    options = "--security", ",".join(EVERYTHING)
    assert gridaccord("clear", case, *options, "--json").json["pickup_shares"] == stated
    gridaccord("couple", case, *options, "--output", tmp_path / "csv")
    assert pd.read_csv(tmp_path / "csv/pickup_shares.csv").groupby("unit").share.mean().to_dict() == stated


def test_the_ledgers_of_a_run_give_the_same_check_with_and_without_its_case(tmp_path, monkeypatch):
    """A consortium has no case."""
    case = ring(tmp_path, has_shares=True)
    keys = {"organizations": 1, "devices": {"meters": 8, "flexible_share": 0}, "intervals": 1}
    run = ga.Study(case, security=EVERYTHING, **keys).run(output=tmp_path / "run", in_process=True)
    assert (run.verified, run.security.verdict, run.warnings) == (True, "secure", ())
    excess = excess_after_outages(Grid(case), result_of_run(run.folder))
    assert excess[["line_mw", "responder_mw"]].max(axis=None) == pytest.approx(0, abs=1e-3)
    assert run.security.summary == simulated(case).security.summary
    monkeypatch.setattr(security, "trusted_market", lambda _: None)
    record = read_run(run.folder)
    coverage, violations, outages = security.RunSecurity.of(record, for_ac=True).checked(record.hub.ended[0])
    assert ([*coverage], violations) == (run.security.intervals.iloc[0].tolist(), [])
    (picked_up_mw,) = (outage.unit_change_mw for outage in outages if outage.elements.id == "unit-block")
    lost_mw = run.dispatch["block"].item()
    assert picked_up_mw == pytest.approx({"hydro": 6 / 8 * lost_mw, "gas": lost_mw / 8, "engine": lost_mw / 8})

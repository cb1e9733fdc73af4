"""The verification compares day-ahead results with the grid."""

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from coordinator.scheduling.pricing.certificate import check_region, check_terms
from coordinator.scheduling.rehearsal import KnownGrid
from gridaccord.planning.market import market_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.verification.plans.grid import GridChecks
from gridaccord.verification.verdict import Check
from tests.coordinator.scheduling.markets import BRANCHES, M, priced_day, series, two_areas, written
from tests.coordinator.scheduling.test_prices import RULES, results

pytestmark = pytest.mark.slow

ANY_FLOWS = "the flows of day-ahead positions in intervals "
UNITS = {"coal": ("a", 0, 300, 20), "gas": ("d", 0, 200, 50), "oil": ("c", 0, 200, 90), "diesel": ("isle", 0, 50, 120)}
LINES = {"ab": 0.1, "ac": 0.13, "bc": 0.07, "bd": 0.2, "ce": 0.11, "de": 0.05, "cd": 0.3}


def meshed(**ratings):
    """Return five meshed buses with a phase shifter and a link, and an island. No unit is at b or e."""
    lines = (f"{n},{n[0]},{n[1]},0.01,{x},{ratings.get(n, '')},{2 * (n in ('bd', 'ce'))}\n" for n, x in LINES.items())
    return two_areas(0, UNITS) | {
        "buses.csv": "id,area\na,north\nb,north\nc,south\nd,south\ne,south\nisle,south\n",
        "branches.csv": BRANCHES.replace("\n", ",shift_deg\n") + "".join(lines),
        "links.csv": "id,from_bus,to_bus,min_mw,max_mw\ncable,a,d,-7,7\nsea,e,isle,-9,9\n",
        "series.csv": series(demand_b=[30, 20], demand_e=[150, 40], demand_isle=[20, 5]),
    }


INTERFACE = {"interfaces.csv": "id,branch,weight,min_mw,max_mw\ncut,ac,1,-70,70\ncut,bd,0.5,,\n"}
JOINT = {"contingencies.csv": "id,kind,element\ntowers,branch,ac\ntowers,branch,bc\n"}
HEAT = {
    "buses.csv": "id,area,carrier\na,north,\nb,north,\nc,south,\nd,south,\ne,south,\nisle,south,\nwarm,south,heat\n",
    "converters.csv": "id,from_bus,to_bus,efficiency,max_mw\npump,e,warm,3,20\n",
    "series.csv": series(demand_b=[30, 20], demand_e=[150, 40], demand_warm=[30, 9]),
}


def planned(folder, files, **keys):
    """Return the true network, and the day."""
    scenario = Scenario(name="day", case=written(folder, files), convention="matpower", **keys)
    market = market_of(scenario, scenario.read_case(), on_chains=False)
    return market.network_of(market.case.grid), priced_day(folder, convention="matpower", **keys)


def compared(network, priced, is_lost=False):
    """Return the failures and the gaps, as in a consortium with this grid."""
    record = SimpleNamespace(
        study=SimpleNamespace(grid=SimpleNamespace(network=network)),
        hub=SimpleNamespace(ended=[], has_outages=False),
        folder=SimpleNamespace(changes=()),
        regions=("north", "south"),
    )
    case = SimpleNamespace(is_lost=is_lost, has_forecast=False, forecast_network=lambda _: None)
    check, gaps = Check("positions", 0, ""), Counter()
    GridChecks(record, case, check, gaps).run(0, priced)
    return {one.element: one.problem for one in check.failures}, " ".join(gaps)


def priced_rows(day):
    terms = results(day)[0].terms
    pairs = zip(terms.networks[0].rows, terms.intervals[0].row_prices, strict=True)
    return [row.name for row, price in pairs if price and row.name != "balance"]


@pytest.mark.heavy(keep=["files2-keys2-branch/ac/outage/ab"])
@pytest.mark.parametrize(
    ("files", "keys", "row"),
    [
        (meshed(ac=70), {}, "branch/ac"),
        (meshed(ce=50), {}, "branch/ce"),
        (meshed(ac=110), {"security": "n-1"}, "branch/ac/outage/ab"),
        (meshed(bd=90) | JOINT, {"security": ["towers"]}, "branch/bd/outage/ac+bc"),
        (meshed() | INTERFACE, {}, "interface cut"),
        (meshed(ac=70) | HEAT, {}, "branch/ac"),
    ],
)
def test_honest_results_fit_the_grid(tmp_path, files, keys, row):
    network, day = planned(tmp_path, files, **keys)
    assert row in priced_rows(day)
    assert compared(network, results(day)) == ({}, "")


@pytest.mark.heavy(keep=["files0-keys0"])
@pytest.mark.parametrize(("files", "keys"), [(meshed(ac=110), {"security": "n-1"}), (meshed(ce=50) | HEAT, {})])
def test_honest_prices_with_losses_fit_the_grid(tmp_path, files, keys):
    network, day = planned(tmp_path, files, losses=True, **keys)
    assert compared(network, results(day)) == ({}, ANY_FLOWS + "with losses or with a missed balance")


def forged(monkeypatch, change):
    """Let the regions disclose changed rows. The stage then makes a result with a valid certificate from them."""
    honest = KnownGrid.networks.fget
    monkeypatch.setattr(KnownGrid, "networks", property(lambda known: [*map(change, honest(known))]))


def shifted(site):
    def change(rows):
        factors = rows.site_factors.copy()
        if site in rows.site_position:
            factors[rows.balances :, rows.site_position[site]] += 0.001
        return replace(rows, site_factors=factors)

    return change


def limits(**changes):
    return lambda rows: replace(
        rows, rows=(*rows.rows[: rows.balances], *(replace(one, **changes) for one in rows.rows[rows.balances :]))
    )


@pytest.mark.heavy(keep=["files4-keys4-change-b-but the grid gives"])
@pytest.mark.parametrize(
    ("files", "keys", "change", "element", "problem"),
    [
        (meshed(ac=70), {}, shifted("c"), "c", "but the grid gives"),
        (meshed(ac=70), {}, shifted("b"), "b", "but the grid gives"),
        (meshed(ac=70), {"losses": True}, shifted("b"), "b", "but the grid gives"),
        (meshed(ac=110), {"security": "n-1"}, shifted("b"), "b", "but the grid gives"),
        (meshed() | INTERFACE, {}, shifted("b"), "b", "but the grid gives"),
        (meshed(ac=70) | HEAT, {}, shifted("pump"), "pump", "but the grid gives"),
        (meshed(ac=70), {}, limits(max_w=69 * M), "branch/ac", "but the grid has 70000000 W"),
        (meshed(ac=70), {}, limits(name="branch/ac/outage/ab"), "branch/ac/outage/ab", "is no limit of the grid"),
        (
            meshed(ac=70),
            {},
            lambda rows: replace(rows, fixed_w=rows.fixed_w - 1e4 * (np.arange(len(rows.rows)) >= rows.balances)),
            "branch/ac",
            "the positions load it with",
        ),
        (
            meshed(ac=70),
            {},
            lambda rows: replace(rows, links=(replace(rows.links[0], max_w=6 * M), rows.links[1])),
            "link cable",
            "does not fit its limits",
        ),
    ],
)
def test_a_forgery_with_a_valid_certificate_is_refused(tmp_path, monkeypatch, files, keys, change, element, problem):
    forged(monkeypatch, change)
    network, day = planned(tmp_path, files, **keys)
    for region, one in day.stage.planned.items():
        check_terms(one.priced.terms, RULES)
        check_region(day.inputs[region].assets, one.plan, one.priced, RULES)
        assert "b" not in one.priced.book.sites
    assert problem in compared(network, results(day))[0][element]


def test_forged_loss_factors_are_refused_or_show_in_their_flows(tmp_path, monkeypatch):
    learn = KnownGrid.learn

    def doubled(rehearsed):
        rows = replace(rehearsed.loss_rows, factors=2 * rehearsed.loss_rows.factors)
        return replace(rehearsed, loss_rows=rows)

    monkeypatch.setattr(KnownGrid, "learn", lambda known, intervals: learn(known, [*map(doubled, intervals)]))
    network, day = planned(tmp_path, meshed(ac=70), losses=True)
    assert "but the grid gives" in compared(network, results(day))[0]["a"]

    def with_flows(priced, factor):
        flows = (replace(flow, flow_w=tuple(factor * w for w in flow.flow_w)) for flow in priced.loss_flows)
        return replace(priced, loss_flows=tuple(flows))

    assert compared(network, [with_flows(priced, 0) for priced in results(day)])[0]
    assert "taken at other flows" in compared(network, [with_flows(priced, 2) for priced in results(day)])[1]


@pytest.mark.parametrize("rating_mw", [40, 55])
def test_losses_at_the_prices_of_congested_ends_fit_the_positions(tmp_path, rating_mw):
    network, day = planned(tmp_path, meshed(ac=rating_mw), losses=True)
    assert compared(network, results(day)) == ({}, ANY_FLOWS + "with losses or with a missed balance")


def test_what_cannot_be_checked_is_named_and_no_failure(tmp_path):
    network, day = planned(tmp_path / "losses", meshed(ac=70), losses=True)
    assert compared(network, results(day)) == ({}, ANY_FLOWS + "with losses or with a missed balance")
    network, day = planned(tmp_path / "plain", meshed(ac=70))
    assert compared(network, results(day)[1:]) == ({}, ANY_FLOWS + "that not all regions have planned together")
    weaker = network.with_flow_limits(network.flow_min_w, np.where(np.array(network.branch_ids) == "ce", M, 70 * M))
    failures, gaps = compared(weaker, results(day))
    assert not failures
    assert "had to overload a line" in gaps
    other = network.without_branches(np.array([network.branch_ids.index("bd")]))
    assert compared(other, results(day))[0]
    failures, gaps = compared(other, results(day), is_lost=True)
    assert not failures
    assert "fit none of the ledgers' grids" in gaps

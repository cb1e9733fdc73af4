"""A study with losses clears without the coupling, and has the coupling's cost, dispatch, prices and refunds."""

from unittest.mock import patch

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.simulation.clearing import CoupledClearing
from gridaccord_base.release import ROOT
from tests.gridaccord.markets.support.markets import market_of, rows

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")
HOURS = 2
KINDS = ("plain", "n-1", "lost units", "islands", "twins", "free wind", "paid wind", "store", "shortage", "quadratic")
STORE_COLUMNS = ["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw", "charge_efficiency"]


def drawn_market(kind, seed):
    """Return a meshed ring in three regions. Each bus has a dear unit, so that only a `shortage` sheds demand."""
    random = np.random.default_rng([KINDS.index(kind), seed])

    def drawn(low, high, count=None):
        return np.round(random.uniform(low, high, count), 2)

    ring = [f"b{number}" for number in range(random.integers(4, 8))]
    areas = {bus: "xyz"[number % 3 if seed % 2 else 3 * number // len(ring)] for number, bus in enumerate(ring)}
    ends = [*zip(ring, [*ring[1:], ring[0]], strict=True), (ring[0], ring[2])]
    if kind == "islands":
        areas |= {"i0": "x", "i1": "y", "j0": "z", "j1": "z"}
        ends += [("i0", "i1"), ("j0", "j1")]
    lines = {f"{start}-{end}": (start, end, drawn(0.05, 0.2), drawn(60, 140)) for start, end in ends}
    units = {f"peak-{bus}": (bus, "oil", 0, 20 if kind == "shortage" else 90, 0, drawn(70, 120)) for bus in areas}
    # These prices differ by less than the marginal losses.
    units |= {f"base-{bus}": (bus, "coal", 0, drawn(40, 110), 0, drawn(30, 33)) for bus in [*areas][::2]}
    if kind == "twins":
        units |= {f"twin-{name}": (*unit[:3], unit[3] / 2, *unit[4:]) for name, unit in units.items()}
    if kind in ("free wind", "paid wind"):
        price = 0 if kind == "free wind" else -drawn(1, 30)
        units |= {f"wind-{bus}": (bus, "wind", 0, drawn(60, 260), 0, price) for bus in ring[1::2][: 1 + seed % 2]}
    series = {f"demand:{bus}": drawn(10, 70, HOURS) * (1 + (kind == "shortage")) for bus in areas}
    market = market_of(areas, units, series, lines).with_keys(losses=True, commitment=False)
    tables = market.tables
    market = market.with_tables(branches=tables["branches"].assign(resistance_pu=drawn(0.5, 4, len(lines)) / 100))
    match kind:
        case "n-1":
            return market.with_keys(security="n-1")
        case "lost units":
            return market.with_keys(security="units")
        case "islands":
            link = {"from_bus": "b1", "to_bus": "i1", "min_mw": -drawn(10, 80), "max_mw": drawn(10, 80)}
            return market.with_tables(links=pd.DataFrame(link, ["cable"]))
        case "store":
            return market.with_tables(stores=rows(STORE_COLUMNS, lake=("b1", 60, 30, 25, drawn(10, 40), 0.9)))
        case "quadratic":
            return market.with_tables(cost_polynomials=tables["cost_polynomials"].assign(c2=drawn(1, 9) / 100))
    return market


def both_ways(market):
    """Return the results of a plain study and of the coupling, and how many intervals the first has coupled."""
    study = market.study()
    with patch.object(CoupledClearing, "clear", autospec=True, side_effect=CoupledClearing.clear) as couplings:
        direct = study.simulate()
    return direct, study.simulate(coupled=True), couplings.call_count


def assert_equal(kind, seed):
    direct, coupled, couplings = both_ways(drawn_market(kind, seed))
    codes = {diagnostic.code for diagnostic in direct.diagnostics}
    assert codes == {diagnostic.code for diagnostic in coupled.diagnostics}
    assert not couplings or "local-loss-optimum" in codes
    assert direct.totals["total_cost"] == pytest.approx(coupled.totals["total_cost"], rel=1e-5, abs=0.01)
    assert direct.lmp.to_numpy() == pytest.approx(coupled.lmp.to_numpy(), abs=0.01)
    assert direct.dispatch.to_numpy() == pytest.approx(coupled.dispatch.to_numpy(), abs=0.1)
    assert direct.payments.to_numpy() == pytest.approx(coupled.payments.to_numpy(), abs=5)


@pytest.mark.parametrize("kind", KINDS)
def test_direct_clearing_equals_the_coupling(kind):
    assert_equal(kind, 1)


@pytest.mark.heavy
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(2, 30))
def test_direct_clearing_equals_the_coupling_in_more_markets(seed):
    for kind in KINDS:
        assert_equal(kind, seed)


@pytest.mark.parametrize(("seed", "couplings"), [(2, 0), (1, HOURS)], ids=["convex", "concave"])
def test_negative_prices_need_the_coupling_only_if_a_distant_dispatch_may_be_cheaper(seed, couplings):
    direct, coupled, count = both_ways(drawn_market("paid wind", seed))
    assert (direct.lmp.min(axis=1) < 0).all()
    assert count == couplings
    assert direct.dispatch.to_numpy() == pytest.approx(coupled.dispatch.to_numpy(), abs=0.1)


@pytest.mark.slow
def test_a_windy_day_with_negative_prices_in_a_corner_needs_no_coupling():
    study = ga.Study(ROOT / "examples/rts_gmlc/2020-01-27", losses=True, commitment=False, intervals=12)
    with patch.object(CoupledClearing, "clear", side_effect=AssertionError("the regions have coupled")):
        direct = study.simulate()
    coupled = study.simulate(coupled=True)
    assert direct.lmp.to_numpy().min() < -1
    assert direct.totals["total_cost"] == pytest.approx(coupled.totals["total_cost"], rel=1e-5)
    assert direct.lmp.to_numpy() == pytest.approx(coupled.lmp.to_numpy(), abs=0.01)


def test_the_last_mw_sets_the_price_if_demand_and_losses_use_up_a_unit():
    """The line delivers 49.5 MW of a flow of 50 MW, and each end loses 0.04 * 50**2 / 100 / 2 = 0.5 MW."""
    units = {"coal": ("a", "coal", 0, 50.5, 0, 20), "oil": ("b", "oil", 0, 100, 0, 80)}
    market = market_of({"a": "x", "b": "y"}, units, {"demand:b": [49.5]}, {"line": ("a", "b", 0.1, 200)})
    market = market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.04))
    direct, coupled, couplings = both_ways(market.with_keys(losses=True))
    assert not couplings
    assert direct.lmp.iloc[0].tolist() == pytest.approx([20, 20 * 1.02 / 0.98], abs=0.01)
    assert direct.lmp.to_numpy() == pytest.approx(coupled.lmp.to_numpy(), abs=0.01)

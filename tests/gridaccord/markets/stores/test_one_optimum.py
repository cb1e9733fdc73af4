"""Without strategies or forecast errors, a study is the optimum of its whole period, or states its error."""

from unittest.mock import Mock

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from benchmarks.seasonal import seasonal_network
from coordinator.scheduling.programs import look_ahead
from gridaccord.planning.storage_plans import outlook
from gridaccord.simulation import cycles
from gridaccord.simulation.clearing import DirectClearing
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.store_markets import STORE_COLUMNS, store_market
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def town_with_a_lake(hours):
    """Return a market and its prices. The lake is never empty or full, so it shaves all peaks to one level."""
    hour = np.arange(hours)
    noise_mw = np.random.default_rng(1).normal(0, 80, hours)
    demand_mw = (1100 + 300 * np.sin(hour / 3.82) + 250 * np.sin(hour / 90) + noise_mw).round(1)
    costs = 20 + 0.5 * np.arange(200)
    water_mwh = 100.0 * hours
    units = {f"g{number}": ("town", "gas", 0, 10, 0, cost) for number, cost in enumerate(costs)}
    lake = rows(STORE_COLUMNS, lake=("town", 1000 * hours, water_mwh, 0, 1000, 1, 1))
    levels_mw = np.arange(2000, 0, -0.5)
    level_mw = np.interp(water_mwh, (demand_mw - levels_mw[:, None]).clip(0).sum(axis=1), levels_mw)
    prices = costs[np.ceil(np.minimum(demand_mw, level_mw) / 10).astype(int) - 1]
    return market_of({"town": "town"}, units, {"demand:town": demand_mw}).with_tables(stores=lake), prices


def solved_by_pypsa(network):
    solved = network.copy()
    solved.optimize(io_api="direct", solver_options={"threads": 1, "output_flag": False})
    return solved


def counted(monkeypatch, owner, name):
    """Return a mock that counts the calls of a method."""
    calls = Mock()
    method = getattr(owner, name)

    def counting(*arguments, **keys):
        calls()
        return method(*arguments, **keys)

    monkeypatch.setattr(owner, name, counting)
    return calls


@pytest.mark.heavy(keep=["None"])
@pytest.mark.parametrize("part_days", [None, 14])
def test_a_lake_shaves_the_peaks_of_a_long_study_to_one_price(part_days):
    market, prices = town_with_a_lake(800)
    result = market.with_keys(strict=True, part_days=part_days).study().simulate(workers=part_days and 1)
    assert result.prices["town"].tolist() == pytest.approx(prices, abs=1e-4)
    assert result.totals["consumer_payments"] == pytest.approx(68_141_378, abs=2)
    assert result.cost_errors["stores"] == 0


@pytest.mark.heavy
def test_a_plan_in_windows_states_its_error(monkeypatch, tmp_path):
    market, prices = town_with_a_lake(96)
    lowest_cost = market.study().simulate().totals["production_cost"]
    monkeypatch.setattr(outlook, "EXACT_COLUMNS", 0)
    monkeypatch.setattr(outlook, "_COLUMNS", 0)
    study = market.with_keys(strict=True).study()
    result = study.simulate()
    assert np.abs(result.prices["town"] - prices).max() > 0.1
    assert 0 < result.totals["production_cost"] - lowest_cost <= result.cost_errors["stores"] + 0.01
    warning = raised("stores-in-windows", result.diagnostics)
    assert f"{result.cost_errors['stores']:,.2f} at most" in warning
    assert raised("stores-in-windows", study.simulate(workers=1).diagnostics) == warning
    write_csv_folder(study.case, tmp_path / "case")
    (coupled,) = gridaccord("couple", tmp_path / "case", "--hours", "96", "--json", "--quiet").json["scenarios"]
    assert any("no single program has planned the stores" in text for text in coupled["warnings"])


def test_a_cycle_that_is_optimal_for_the_offers_has_no_error():
    """The cycle is chosen for costs, where energy is worth 50. The offers make it worth 70, at the same dispatch."""

    class MarkUp(ga.Strategy):
        def offer(self, unit):
            return [(power_mw, price + 20) for power_mw, price in unit.cost]

    units = {"coal": ("town", "coal", 0, 100, 0, 10), "gas": ("town", "gas", 0, 500, 0, 50)}
    lake = rows(STORE_COLUMNS, lake=("town", 100, 50, 30, 100, 1, 1)).assign(cyclic=True)
    market = market_of({"town": "town"}, units, {"demand:town": [50, 250]}).with_tables(stores=lake)
    result = market.study().simulate(strategies={"gas": MarkUp()})
    assert result.totals["total_cost"] == pytest.approx(180 * 10 + 120 * 50, abs=0.01)
    assert result.cost_errors["stores"] == pytest.approx(0, abs=0.01)
    assert not result.diagnostics


def test_the_parts_of_a_cycle_state_the_error_of_the_whole():
    """Bounds of their own would depend on which of the optimal water values their seams have."""
    units = {"coal": ("town", "coal", 0, 100, 0, 10), "gas": ("town", "gas", 0, 150, 0, 50)}
    lake = rows(STORE_COLUMNS, lake=("town", 1000, 50, 50, 100, 0.9, 1), cell=("town", 200, 50, 50, 50, 1, 0.8))
    demand_mw = np.random.default_rng(6).choice([50, 150, 250, 350], 72)
    market = market_of({"town": "town"}, units, {"demand:town": demand_mw}).with_tables(stores=lake.assign(cyclic=True))
    whole = market.study().simulate().cost_errors["stores"]
    in_parts = market.with_keys(part_days=1).study().simulate(workers=1).cost_errors["stores"]
    assert in_parts == pytest.approx(whole, abs=1e-6)


@pytest.mark.heavy
def test_stores_invent_no_congestion():
    network = seasonal_network(1, days=42, step_h=12)
    prices = solved_by_pypsa(network).buses_t.marginal_price.filter(regex=r"\d$")
    hours = 12 * ((prices.max(axis=1) - prices.min(axis=1)) > 1e-4).sum()
    assert ga.Study(network).simulate().totals["congested_hours"] == hours > 0


@pytest.mark.parametrize("coupled", [False, True])
def test_the_wish_for_full_stores_is_no_congestion(coupled):
    """Charging early fills a line in the first hour, where all prices are 20. Only the second hour has two prices."""
    assert store_market(5).study().simulate(coupled=coupled).totals["congested_hours"] == 1


@pytest.mark.heavy
@pytest.mark.parametrize(("has_budget", "part_days"), [(False, None), (False, 7), (True, None), (True, 28)])
def test_one_program_gives_the_cycles_the_dispatch_and_the_prices(has_budget, part_days, monkeypatch):
    network = seasonal_network(1, days=28, step_h=12, buses=2)
    network.storage_units["cyclic_state_of_charge"] = True
    network.stores["e_cyclic"] = True
    if has_budget:
        network.generators.loc["bus0 nuclear", "e_sum_max"] = 100 * network.generators.p_nom["bus0 nuclear"]
    solved = solved_by_pypsa(network)
    monkeypatch.setattr(cycles, "_SHORT_CYCLE", 0)
    programs = counted(monkeypatch, look_ahead.LookAhead, "__init__")
    clearings = counted(monkeypatch, DirectClearing, "clear")
    result = ga.Study(network, part_days=part_days).simulate(workers=part_days and 1)
    assert (programs.call_count, clearings.call_count) == (1, 0)
    assert result.totals["production_cost"] == pytest.approx(solved.objective, rel=1e-7)
    buses = ["bus0", "bus1"]
    assert result.prices[buses].to_numpy() == pytest.approx(solved.buses_t.marginal_price[buses].to_numpy(), abs=1e-4)


@pytest.mark.sample(6, keep=[31, 37])
@pytest.mark.parametrize("seed", range(90))
def test_a_market_of_the_offers_clears_as_the_optimum_says(seed, monkeypatch):
    """These markets are full of equal offers, open prices and limits that are just reached.

    Five of the next 210 seeds have equally cheap dispatches or shadow prices between which no rule decides.
    """
    study = store_market(seed).study()
    read = study.simulate()
    monkeypatch.setattr(look_ahead, "planned_clearing", lambda *_: None)
    cleared = study.simulate()
    for name in ("lmp", "dispatch", "stored", "shadow_prices"):
        pd.testing.assert_frame_equal(getattr(read, name), getattr(cleared, name), atol=1e-4, obj=name)

"""A long horizon is solved in stages, with the result of one program. Its offers and series are packed."""

from __future__ import annotations

import pickle
import random
from datetime import UTC, datetime, timedelta

import pytest

from actors.fleet.curves import Curves
from coordinator.interval.chain.region_records import Resource as Placed
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from gridaccord.planning.market import market_of
from gridaccord.scenario.case_plan import buses_of_resources
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.scenario.stores import Battery, Vehicle
from gridaccord.studies.sweep import foresight as module
from tests.gridaccord.support import two_buses
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.grid import CostRow, Resource, SeriesRow
from topology.regions import cut_network

DAILY = Battery(name="daily", bus="b", power_mw=10, energy_mwh=20, efficiency=0.81, initial=0.5)
SEASONAL = Battery(name="lake", bus="a", power_mw=5, energy_mwh=300, efficiency=0.9, initial=0.0)
DEPOT = Vehicle(name="depot", bus="b", power_mw=6, energy_mwh=40, used_mwh=30, arrives=18, leaves=6)


def solver_of(folder, demand_mw, **stores):
    """Return a function that computes the foresight of a market with four units at rising prices."""
    units = [Resource(f"u{number}", "ab"[number % 2], 0.0, 40.0) for number in range(4)]
    costs = [CostRow(f"u{number}", polynomial=(0.0, 10.0 + 20 * number)) for number in range(4)]
    times = ((datetime(2030, 5, 1, tzinfo=UTC) + timedelta(hours=hour)).isoformat() for hour in range(len(demand_mw)))
    series = [SeriesRow(time, "demand", "b", power) for time, power in zip(times, demand_mw, strict=True)]
    two_buses(folder, units=units, demand_mw=50.0, rating_mw=70.0, costs=costs, series=series)
    scenario = Scenario(name="long", case=folder, devices=Devices(flexible_share=0.0), **stores)
    market = market_of(scenario, read_case(folder), on_chains=False)
    cut = cut_network(build_dc_network(market.case.grid), tuple(market.region_of_site.values()))
    resources = {name: Placed(bus, "") for name, bus in buses_of_resources(market.case, market.parameters).items()}
    return lambda: module.foresight(market, cut, market.parameters.rules, resources, market.expected_prices())


@pytest.mark.heavy(keep=["stores for a day"])
@pytest.mark.parametrize(
    ("stores", "drift_mw", "longest"),
    [
        ({}, 0, range(24, 25)),
        ({"batteries": (DAILY,), "vehicles": (DEPOT,)}, 0, range(48, 49)),
        ({"batteries": (DAILY, SEASONAL)}, 1, range(49, 131)),
    ],
    ids=["no store", "stores for a day", "a store for a week"],
)
def test_stages_give_the_optimum_of_one_program(tmp_path, monkeypatch, stores, drift_mw, longest):
    rng, lengths, program = random.Random(1), [], module._Horizon._program
    swing_mw = 10 if drift_mw else 120
    demand_mw = [20 + drift_mw * hour + swing_mw * (hour % 24 > 14) + rng.uniform(0, 15) for hour in range(130)]
    solve = solver_of(tmp_path / "case", demand_mw, **stores)
    monkeypatch.setattr(module._Horizon, "_program", lambda *given: lengths.append(len(given[2])) or program(*given))
    staged = solve()
    assert max(lengths) in longest
    monkeypatch.setattr(module, "_STAGE_HOURS", 1000)
    whole = solve()
    assert lengths[-1] == 130
    assert (staged.cost, staged.shed_mwh) == pytest.approx((whole.cost, whole.shed_mwh), rel=1e-8, abs=1e-6)
    if drift_mw:
        monkeypatch.setattr(module, "_STAGE_HOURS", 24)
        monkeypatch.setattr(module._Horizon, "_is_optimal", lambda *given: True)
        assert solve().cost > whole.cost + 1, "without the bound, stages would miss the optimum"


def test_packed_curves_stand_for_their_tuple():
    two_steps = Curve(-5, (Step(2, -(2**62)), Step(3, 7)), 9)
    curves = (two_steps, two_steps, Curve(0, ()), two_steps, Curve(2**40, (Step(1, 1),)))
    packed = pickle.loads(pickle.dumps(Curves(curves)))
    assert (packed, tuple(packed), packed[-2], packed[1:3]) == (curves, curves, curves[-2], curves[1:3])
    assert (hash(packed), repr(packed)) == (hash(curves), repr(curves))
    assert packed != curves[:-1]

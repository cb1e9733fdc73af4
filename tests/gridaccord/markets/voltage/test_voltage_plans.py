"""Plans and day-ahead positions keep the voltages of feeders."""

from dataclasses import replace

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.simulation.setting import Setting
from tests.gridaccord.support import hour
from tests.support.feeders import feeder_case, sunny_lane
from topology.grid import CostRow, Resource, SeriesRow, UnitData

pytestmark = pytest.mark.filterwarnings("error:.*(rehearsals|plan misses):gridaccord.api.studies.StudyWarning")
HOUSES = ("near", "middle", "far")


def lane_case(grid, **series):
    rows = (SeriesRow(hour(k), *key.split("__"), mw) for key, values in series.items() for k, mw in enumerate(values))
    return feeder_case(grid, tuple(rows))


def dark_lane(*units):
    grid = sunny_lane()
    grid.voltage.units.update({unit.id: UnitData.fixed(0.0) for unit in units})
    return replace(grid, resources=(grid.resources[0], *units))


def far_pu(power_mw):
    """Return the voltage at the lane's end in each interval, by a backward and forward sweep."""
    injection = np.array([power_mw.filter(like=house).sum(axis=1) for house in HOUSES])
    impedance = np.array([[complex(line.resistance_pu, line.reactance_pu)] for line in sunny_lane().branches])
    voltage = np.ones(injection.shape, complex)
    for _ in range(30):
        voltage = 1 + (impedance * np.conj(injection / voltage)[::-1].cumsum(axis=0)[::-1]).cumsum(axis=0)
    return list(abs(voltage[-1]))


@pytest.mark.slow
@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_a_dear_engine_starts_only_for_the_hour_in_which_the_voltage_needs_it(key):
    case = lane_case(dark_lane(Resource("engine", "far", 0.03, 0.05)), demand__far=[0.01, 0.06, 0.01])
    result = ga.Study(
        replace(case, costs=(case.costs[0], CostRow("engine", (0, 300)))), voltage=True, **{key: True}
    ).simulate()
    assert list(result.dispatch["engine"]) == pytest.approx([0, 0.03, 0])
    assert result.totals["shed_mwh"] == result.totals.get("quick_starts", 0) == 0


@pytest.mark.parametrize("losses", [False, pytest.param(True, marks=pytest.mark.heavy)])
def test_a_roof_sells_only_what_the_voltage_of_each_hour_allows(losses):
    case = lane_case(sunny_lane(), demand__far=[0.002] * 2, demand_mvar__far=[0, 0.004])
    result = ga.Study(case, voltage=True, day_ahead=True, losses=losses).simulate()
    assert list(1000 * result.positions["roof-far"]) == pytest.approx([26.512, 28.156], abs=0.02), "as in PYPOWER"
    assert result.day_ahead_prices.to_numpy() == pytest.approx(result.prices.to_numpy(), abs=0.5)


@pytest.mark.heavy
def test_a_strong_battery_spreads_its_trade_over_more_hours_than_there_are_rehearsals():
    case = lane_case(dark_lane(), marginal_cost__supply=[*range(10, 20), *range(200, 210)])
    battery = {"name": "far", "bus": "far", "power_mw": 0.5, "energy_mwh": 0.5, "initial": 0}
    result = ga.Study(case, voltage=True, day_ahead=True, batteries=[battery]).simulate()
    sold_pu = far_pu(result.positions)
    assert sold_pu[:10] + sold_pu[14:] == pytest.approx([0.95] * 10 + [1.05] * 6, abs=5e-6), "to 4 W, without a margin"
    assert 0.95 < min(sold_pu[10:14]) <= max(sold_pu[10:14]) < 1.05
    assert result.totals["shed_mwh"] == 0


@pytest.mark.slow
def test_a_large_grid_that_can_withdraw_changes_neither_the_choice_of_engines_nor_the_cost():
    grid = dark_lane(Resource("large", "far", 0.05, 0.06), Resource("small", "far", 0.01, 0.02))
    supply = replace(grid.resources[0], min_mw=-1000)
    case = lane_case(replace(grid, resources=(supply, *grid.resources[1:])), demand__far=[0.05])
    costs = (case.costs[0], CostRow("large", (0, 300)), CostRow("small", (0, 310)))
    study = ga.Study(replace(case, costs=costs), voltage=True, commitment=True)
    (day,) = Setting(study.scenario, study.case).days
    assert {unit.name: plan.on for _, unit, plan in day.units} == {"unit-large": (False,), "unit-small": (True,)}
    assert day.cost.cost == pytest.approx(0.257 * 100 + 0.012 * 210, abs=0.3)

"""The value of storage is the saving in net cost. The cost with perfect foresight is a lower bound."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.scenario.stores import Battery, Vehicle
from gridaccord.studies.sweep.columns import row_of
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.support import hour, two_buses
from topology.case_files import read_case
from topology.grid import CostRow, Resource, SeriesRow

pytestmark = pytest.mark.slow

DEMAND_MW = (50.0, 50.0, 120.0, 120.0)
CHEAP, DEAR = 10.0, 50.0
HILL = Battery(name="hill", bus="b", power_mw=10, energy_mwh=20, efficiency=0.81, initial=0.0)


def figures(
    folder: Path, *batteries: Battery, seed: int = 0, study: Study | None = None, vehicles: tuple[Vehicle, ...] = ()
) -> dict[str, Any]:
    """Return the row of a sweep with 100 MW at a low price and the rest at a high one."""
    units = [Resource("cheap", "a", 0.0, 100.0), Resource("dear", "b", 0.0, 100.0)]
    costs = [CostRow("cheap", polynomial=(0.0, CHEAP)), CostRow("dear", polynomial=(0.0, DEAR))]
    series = [SeriesRow(hour(number), "demand", "b", power) for number, power in enumerate(DEMAND_MW)]
    folder.mkdir(exist_ok=True)
    case = folder / "case"
    if not case.exists():
        two_buses(case, units=units, demand_mw=50.0, rating_mw=500.0, costs=costs, series=series)
    devices = Devices(flexible_share=0.0)
    scenario = Scenario(name="storage", case=case, seed=seed, devices=devices, batteries=batteries, vehicles=vehicles)
    return row_of(run_day(scenario, study or Study(), read_case(case)))


def test_a_battery_lowers_the_cost_of_the_system_by_what_it_saves(tmp_path: Path) -> None:
    without, stored = figures(tmp_path), figures(tmp_path, HILL)
    assert without["production_cost"] == pytest.approx(2 * 50 * CHEAP + 2 * (100 * CHEAP + 20 * DEAR))
    assert without["foresight_cost"] == pytest.approx(without["net_cost"]), "nothing to foresee without storage"
    charged, given = 20.0, 20.0 * 0.81
    assert stored["charged_mwh"] == pytest.approx(charged, rel=1e-6)
    assert stored["stored_mwh"] == pytest.approx(0.0, abs=1e-5)
    saved = given * DEAR - charged * CHEAP
    assert without["net_cost"] - stored["net_cost"] == pytest.approx(saved, rel=1e-5)
    assert stored["foresight_cost"] == pytest.approx(stored["net_cost"], rel=1e-6), "its forecast was good enough"


def test_used_up_first_energy_costs_the_cheapest_way_to_have_it_again(tmp_path: Path) -> None:
    slow = HILL.model_copy(update={"initial": 0.5, "power_mw": 1.0})
    found = figures(tmp_path, slow)
    refilled = figures(tmp_path, slow.model_copy(update={"min_final": 0.5}))
    assert found["net_cost"] == pytest.approx(refilled["production_cost"], abs=0.001)
    assert found["stored_value"] < 0
    assert found["net_cost"] == pytest.approx(found["production_cost"] - found["stored_value"])


@pytest.mark.heavy(keep=["400-2"])
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("energy_mwh", [20, 400])
def test_no_market_is_cheaper_than_perfect_foresight(tmp_path: Path, seed: int, energy_mwh: float) -> None:
    battery = HILL.model_copy(update={"energy_mwh": energy_mwh, "power_mw": energy_mwh / 2, "initial": 0.5})
    found, without = figures(tmp_path, battery, seed=seed), figures(tmp_path, seed=seed)
    assert found["net_cost"] < without["net_cost"], "also where the battery itself moves prices"
    assert found["foresight_cost"] <= found["net_cost"] + 1e-3
    assert found["foresight_shed_mwh"] == pytest.approx(found["shed_mwh"], abs=1e-6)


def test_a_vehicle_that_the_grid_cannot_supply_leaves_with_less(tmp_path: Path) -> None:
    """The vehicle needs 800 MWh, but the units have less than 400 MWh besides the demand."""
    depot = Vehicle(name="v", bus="b", power_mw=300, energy_mwh=900, used_mwh=800, arrives=0, leaves=3, initial=0.0)
    found = figures(tmp_path, vehicles=(depot,))
    assert found["charged_mwh"] < 800 / depot.efficiency**0.5
    assert found["foresight_cost"] is not None


def test_foresight_can_be_left_out_of_a_long_horizon(tmp_path: Path) -> None:
    found = figures(tmp_path, HILL, study=Study(foresight=False))
    assert (found["foresight_cost"], found["foresight_shed_mwh"]) == (None, None)

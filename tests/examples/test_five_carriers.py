"""The example with five carriers: units, losses of pipes and links, and a store in each carrier."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from actors.fleet.errors import FleetError
from actors.fleet.production import stored_price
from gridaccord.planning.market import market_of
from gridaccord.scenario.cases import market_intervals
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.stores import ChpPlant
from gridaccord.studies.clearing.study import Settings, Study
from gridaccord.studies.sweep import combinations
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.support import ROOT
from tests.support.operations import operations
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError

EXAMPLE = ROOT / "examples" / "five_carriers"
WINTER = read_scenario(EXAMPLE / "winter.yaml")
CASE = read_case(WINTER.case)


def changed(folder: Path, file: str, old: str, new: str) -> Path:
    """Return a copy of the winter's case with another text in one file."""
    shutil.copytree(WINTER.case, folder, dirs_exist_ok=True)
    (folder / file).write_text((folder / file).read_text(encoding="utf-8").replace(old, new), encoding="utf-8")
    return folder


@pytest.mark.slow
def test_water_and_heat_losses_are_converted_as_the_case_says(tmp_path: Path) -> None:
    grid = CASE.grid
    assert {unit.id: unit.max_mw for unit in grid.resources}["spring"] == pytest.approx(1400 * 0.004)
    assert {cost.resource: cost.polynomial for cost in CASE.costs}["tankers"] == (0, 2.5 / 0.004)
    assert {one.id: one.outputs[0].efficiency for one in grid.converters}["desalination"] == 250 * 0.004
    other = read_case(changed(tmp_path, "pipes.csv", "0.02,95", "0.02,195")).grid
    more_mw = {
        one.id: one.shunt_mw - bus.shunt_mw for one, bus in zip(other.buses, grid.buses, strict=True) if one != bus
    }
    assert more_mw == pytest.approx({"town-heat": 1, "valley-heat": 1})
    write_csv_folder(CASE, tmp_path)
    again, first = read_case(tmp_path), market_intervals(CASE, "")[0]
    assert again.grid.measures == grid.measures
    assert Study(again, Settings()).central(first).objective == pytest.approx(
        Study(CASE, Settings()).central(first).objective
    )


@pytest.mark.slow
@pytest.mark.parametrize(("ends", "used"), [("town-water,city-water", ""), ("city-water,town-water", ":back")])
def test_a_link_loses_in_both_directions(tmp_path: Path, ends: str, used: str) -> None:
    case = read_case(changed(tmp_path, "links.csv", "town-water,city-water", ends))
    result = Study(case, Settings()).couple(market_intervals(case, "")[0])
    flows = {
        link["id"]: link["flow_mw"] for link in result.links if link["id"].startswith("aqueduct") and link["flow_mw"]
    }
    assert flows == pytest.approx({f"aqueduct{used}": 6, f"aqueduct{used}:losses": 6 * 0.95})
    price = {one["bus"]: one["lmp"] for one in result.prices}
    assert price["valley-gas"] == pytest.approx(price["town-gas"] / 0.99)


@pytest.mark.parametrize(
    ("file", "old", "new", "problem"),
    [
        ("links.csv", "0.99", "1.01", "links.csv: line 2: .* the link would create energy"),
        ("links.csv", "town-gas,valley-gas", "town-gas,works", "links.csv: line 2: .* connects gas to electricity"),
        ("units.csv", "1400 m3/h", "1400 l/s", "cannot have the unit 'l/s'; give a plain number or one in m3/h"),
        ("carriers.csv", "m3,4", "m3,0", "kwh_per_unit is 0"),
        ("carriers.csv", "m3,4", "m3,4\ngas,m3,10", "water already has the unit m3"),
        ("carriers.csv", "water", "milk", "carrier 'milk' does not exist"),
        ("pipes.csv", "terminal,town-gas", "harbour,works", "bus harbour carries electricity"),
        ("pipes.csv", "0.02,95", "0.02,", "pipes.csv: line 3: inside_c is blank"),
    ],
)
def test_errors_name_what_does_not_fit(tmp_path: Path, file: str, old: str, new: str, problem: str) -> None:
    with pytest.raises(GridError, match=problem):
        read_case(changed(tmp_path, file, old, new))


@pytest.mark.slow
def test_five_carriers_reach_the_optimum_in_one_round_and_keep_offers_private() -> None:
    case = read_case(EXAMPLE / "summer")
    study, shares = Study(case, Settings()), []
    for interval in market_intervals(case, "")[:24]:
        found = study.couple(interval)
        assert found.coupling.rounds <= (1 if shares else 3), "only the first interval searches for its prices"
        # Converters draw whole watts.
        assert found.objective == pytest.approx(study.central(interval).objective, rel=1e-8)
        shares.append(found.coupling.disclosed_share)
    assert sum(shares) / len(shares) < 0.55


@pytest.mark.slow
def test_a_store_of_the_case_plans_like_one_of_the_scenario(tmp_path: Path) -> None:
    write_csv_folder(CASE, tmp_path)
    rows = "id,bus,max_mwh,charge_mw,discharge_mw,initial_mwh\nold lake,city-water,12000 m3,1000 m3/h,4,24\n"
    (tmp_path / "stores.csv").write_text(rows, encoding="utf-8")
    write_csv_folder(read_case(tmp_path), tmp_path)
    case = read_case(tmp_path)
    *_, tank, lake = market_of(WINTER.model_copy(update={"intervals": 2}), case).parameters.stores
    assert lake.store == replace(tank.store, name="storage-old_lake-9aa8f8b5")
    assert "stores" in Study(case, Settings()).further_columns
    (tmp_path / "stores.csv").write_text(rows.replace(",24", ",49"), encoding="utf-8")
    with pytest.raises(GridError, match="line 2: store old lake is not valid; initial and minimum energy must fit"):
        read_case(tmp_path)


def test_a_battery_needs_electricity() -> None:
    battery = WINTER.batteries[0].model_copy(update={"bus": "town-heat"})
    with pytest.raises(FleetError, match="battery-quay: bus town-heat has heat"):
        market_of(WINTER.model_copy(update={"batteries": (battery,)}), CASE)


@pytest.mark.slow
def test_no_store_loses_at_the_prices_of_its_carrier() -> None:
    market = market_of(WINTER, CASE)
    prices = market.expected_prices()
    assert (prices["tank-linepack"][0], prices["battery-quay"][0]) == pytest.approx((36e6, 1e6))
    for store in (site.store for site in market.parameters.stores):
        revenue = sum(target.power_w * target.price_micro_per_mwh for target in store.targets)
        assert revenue >= store.stored_wh * stored_price(prices[store.name], store), store.name
    assert market.parameters.stores[-1].store.capacity_wh == 12_000 * 4000


@pytest.mark.slow
def test_the_fuel_of_a_plant_counts_in_costs_and_in_their_bound() -> None:
    """The plant has almost no tank, and must supply 0.45 MW of heat from 1 MW of fuel."""
    costs = []
    for fuel in (100, 200):
        plant = ChpPlant(name="p", bus="market", power_mw=1, fuel_per_mwh=fuel, tank_mwh=1e-6, drawn_mw=(0.45,))
        scenario = WINTER.model_copy(update={"intervals": 2, "chp_plants": (plant,)})
        day = run_day(scenario, combinations.Study(foresight=True), CASE)
        assert day.foresight is not None
        costs.append((sum(one.production_cost for one in operations(day)), day.foresight.cost))
    assert [dear - cheap for cheap, dear in zip(*costs, strict=True)] == pytest.approx([200, 200], abs=0.01)

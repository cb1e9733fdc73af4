"""`demand_factor` multiplies each load exactly once, by every way in."""

import json
from dataclasses import replace

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.results.overview import production_totals
from tests.gridaccord.support import gridaccord, hour
from tests.support.diagnostics import codes_of
from tests.support.feeders import feeder_case, sunny_lane
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, BusData, Case, CostRow, DemandPart, Grid, LoadModel, ReactiveData, Resource
from topology.series import Actual, Series

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
TIMES = hour(0), hour(1)
GRID = Grid(
    "town", 100, (Bus("a", 10), Bus("b", 20)), (Branch("ab", "a", "b", 0, 0.1),), (Resource("gas", "a", 0, 150),)
)
TOWN = Case(GRID, (CostRow("gas", (0, 10)),), Series(TIMES, {("demand", "b"): np.array([30.0, 50.0])}))
"""The town takes 40 and 60 MW, at 10 per MWh."""


def cost(study, **options):
    return study.simulate(**options).totals["production_cost"]


def scenario_file(folder, **keys):
    write_csv_folder(TOWN, folder / "town")
    keys = {"name": "town", "case": "town", "demand_factor": 2, "devices": {"flexible_share": 0, "meters": 8}} | keys
    (folder / "town.yaml").write_text(json.dumps(keys))
    return folder / "town.yaml"


def test_loads_of_all_carriers_grow_but_injections_and_shunts_stay():
    buses = Bus("a", -4, shunt_mw=1), Bus("b", 20), Bus("h", 6, carrier="heat")
    grid = replace(GRID, buses=buses, resources=(*GRID.resources, Resource("boiler", "h", 0, 50, carrier="heat")))
    series = Series(TIMES, {("demand", "b"): np.array([30.0, -5.0]), ("demand_mvar", "b"): np.array([3.0, 1.0])})
    actual = Actual("actual.csv", lambda: (Series(TIMES, {("demand", "b"): np.array([32.0, -6.0])}), []))
    reactive = ReactiveData({"a": BusData(1), "b": BusData(4, shunt_mvar=2)})
    case = ga.Study(replace(TOWN, grid=grid, series=series, actual=actual, reactive=reactive), demand_factor=1.5).case
    assert [(bus.demand_mw, bus.shunt_mw) for bus in case.grid.buses] == [(-4, 1), (30, 0), (9, 0)]
    assert case.table.columns["demand", "b"].tolist() == [45, -5]
    assert case.table.columns["demand_mvar", "b"].tolist() == [4.5, 1]
    assert case.actual.series.columns["demand", "b"].tolist() == [48, -6]
    assert case.reactive.buses == {"a": BusData(1), "b": BusData(6, shunt_mvar=2)}


def test_a_roof_in_the_demand_keeps_its_size(tmp_path):
    """Bus b has a load of 25 MW and a roof of 5 MW. In the series, the load is 30 and 90 MW, and the roof 0 and 40."""
    profile = Series(TIMES, {("demand", "roof"): np.array([0.0, -40.0])})
    reactive = ReactiveData({"b": BusData(4)}, parts={"roof": DemandPart("b", -5, -1)}, part_series=profile)
    town = replace(TOWN, reactive=replace(reactive, loads={"b": LoadModel(current_p=0.9)}))
    case = ga.Study(town, demand_factor=2).case
    assert (case.grid.buses[1].demand_mw, case.reactive.bus("b").demand_mvar) == (45, 9)
    assert case.table.columns["demand", "b"].tolist() == [60, 140]
    assert case.reactive.loads["b"].current_p * 45 == pytest.approx(2 * 0.9 * 20)
    (tmp_path / "load.csv").write_text(f"time,load_mw\n{hour(0)},20\n{hour(1)},30\n")
    series = [{"file": tmp_path / "load.csv", "element": "demand", "id": "b"}]
    assert ga.Study(town, demand_factor=2, series=series).case.table.columns["demand", "b"].tolist() == [40, 60]


def test_the_factor_joins_a_load_profile():
    profile = {"start": hour(0), "factors": [1, 0.5]}
    study = ga.Study(replace(TOWN, series=()), load_profile=profile, demand_factor=2)
    assert cost(study) == pytest.approx(2 * 30 * 1.5 * 10)


def test_the_demand_of_feeders_grows_too(tmp_path):
    write_csv_folder(feeder_case(sunny_lane()), tmp_path / "lane")
    feeders = [{"case": tmp_path / "lane", "buses": ["b"], "external_grid": "supply"}]
    usual, grown = (ga.Study(TOWN, feeders=feeders, demand_factor=factor).case.grid.buses[2:] for factor in (1, 2))
    assert any(bus.demand_mw for bus in usual)
    assert [bus.demand_mw for bus in grown] == pytest.approx([2 * bus.demand_mw for bus in usual])


def test_the_warning_about_too_much_demand_follows_the_factor():
    assert "demand-above-capacity" in codes_of(ga.Study(TOWN, demand_factor=3).case.diagnostics)


@pytest.mark.parametrize("factor", [0, -1, 1001, float("nan")])
def test_an_impossible_factor_is_refused(factor):
    with pytest.raises(ga.GridAccordError, match="demand_factor"):
        ga.Study(TOWN, demand_factor=factor)


@pytest.mark.slow
def test_studies_apply_the_factor_once(tmp_path):
    study = ga.Study(TOWN, demand_factor=2)
    result = study.simulate()
    assert result.totals["production_cost"] == pytest.approx(2000)
    assert cost(ga.Study(study.scenario)) == pytest.approx(2000)
    assert cost(ga.Study(study.scenario, demand_factor=0.5)) == pytest.approx(500)
    assert cost(ga.Study(result.graph())) == pytest.approx(2000)
    assert cost(ga.Study(scenario_file(tmp_path), part_days=1), workers=1) == pytest.approx(2000)
    table = ga.sweep(ga.make_sweep("growth", study, {"demand_factor": [1, 1.5]}), tmp_path / "sweep", workers=1)
    assert table["production_cost"].to_pylist() == pytest.approx([1000, 1500])


@pytest.mark.slow
def test_weather_years_apply_the_factor_once(tmp_path):
    """With 80 MW at bus b in the second hour, the town takes 180 MW, and the plant has 150."""
    (tmp_path / "cold.csv").write_text(f"time,load_mw\n{hour(0)},30\n{hour(1)},80\n")
    weather = {"cold": [{"file": tmp_path / "cold.csv", "element": "demand", "id": "b"}]}
    adequacy = ga.Study(scenario_file(tmp_path)).adequacy(2, weather=weather, workers=1)
    assert adequacy.eens_mwh == pytest.approx(30)
    sun = {"add": "unit", "id": "sun", "bus": "b", "max_mw": 500, "marginal_cost": 0}
    benefit = ga.Study(TOWN, demand_factor=2, changes=[sun]).benefit(workers=1)
    assert benefit.benefit == pytest.approx(2000)


@pytest.mark.slow
def test_a_copy_has_the_grown_demand(tmp_path):
    ran = gridaccord("convert", scenario_file(tmp_path), tmp_path / "copy")
    assert "demand_factor" not in ran.out + ran.err
    assert cost(ga.Study(tmp_path / "copy")) == pytest.approx(2000)


@pytest.mark.slow
def test_a_run_applies_the_factor_once(tmp_path):
    study = ga.Study(TOWN, demand_factor=2, organizations=1, devices={"meters": 8})
    assert study.run(output=tmp_path / "run", in_process=True).verified
    assert production_totals(tmp_path / "run")["production_cost_eur"] == pytest.approx(2000)

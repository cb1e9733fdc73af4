"""An exported case costs the same in PyPSA, and again when it is read back."""

from dataclasses import replace

import pytest

from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.studies.sweep import combinations
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.support import ROOT, hour
from tests.support.operations import operations
from tests.topology.pypsa.support import HOURS, WITHOUT_ADVICE, cost_of, network_at, optimum
from topology.case_files import read_case
from topology.errors import GridError
from topology.grid import Branch, Bus, Case, ControllableLink, CostRow, Grid, Ratings, Resource, SeriesRow
from topology.pypsa.reading import case_of_network
from topology.pypsa.writing import write_pypsa

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]
LINE = Branch("ns", "north", "south", 0.0, 0.1, ratings=Ratings(100.0))
UNITS = (Resource("coal", "north", 0.0, 200.0), Resource("gas", "south", 0.0, 200.0))
GRID = Grid("two", 100.0, (Bus("north"), Bus("south", 120.0)), (LINE,), UNITS, convention="matpower")
COSTS = (CostRow("coal", points=((0.0, 500.0), (200.0, 4500.0))), CostRow("gas", (0.0, 70.0)))


def rows(series):
    return tuple(
        SeriesRow(hour(at), *key.split(" ", 1), one) for key, own in series.items() for at, one in enumerate(own)
    )


def costs_there_and_back(case, path):
    assert write_pypsa(case, path) == ()
    network = network_at(path)
    return [cost_of(case_of_network(network, "back")), optimum(network)]


@pytest.mark.heavy
def test_fixed_costs_are_kept(tmp_path):
    assert costs_there_and_back(Case(GRID, COSTS), tmp_path / "case.nc") == pytest.approx([3900, 3900])


@pytest.mark.heavy
def test_series_and_relaxed_costs_are_kept(tmp_path):
    units = (*UNITS, Resource("oil", "south", 5.0, 60.0))
    grid = replace(GRID, resources=units, links=(ControllableLink("dc", "north", "south", -9.0, 9.0),))
    series = {"rating ns": [100, 40, 10], "link_max dc": [9, 3, 20], "link_in_service dc": [0, 1, 1]}
    series |= {"marginal_cost gas": [15, 70, 90], "fixed_cost gas": [100, 400, 0], "weight all": [5, 3, 0.5]}
    series |= {"must_take coal": [30, 0, 0], "unit_in_service oil": [1, 0, 1], "quadratic_cost oil": [0.2, 0.3, 0.8]}
    case = Case(grid, (*COSTS, CostRow("oil", (200.0, 30.0))), rows(series))
    assert costs_there_and_back(case, tmp_path / "case") == pytest.approx([cost_of(case)] * 2, rel=1e-5)


@pytest.mark.heavy
def test_several_carriers_are_kept(tmp_path):
    case = read_case(ROOT / "examples/carriers/grid")
    assert costs_there_and_back(case, tmp_path / "case") == pytest.approx([cost_of(case)] * 2)


def test_an_outage_that_pypsa_cannot_hold_is_refused(tmp_path):
    with pytest.raises(GridError, match="branch_in_service of ns varies"):
        write_pypsa(Case(GRID, COSTS, rows({"branch_in_service ns": [1, 0]})), tmp_path / "case.nc")


@pytest.mark.heavy
def test_stores_come_in_save_what_they_save_in_pypsa_and_go_out_again(tmp_path):
    network, file = network_at(), tmp_path / "network.nc"
    network.set_snapshots(HOURS)
    network.add("Bus", ["grid", "cell"], carrier=["AC", "battery"])
    network.add("Load", "town", bus="grid", p_set=[10.0, 10.0, 90.0, 90.0])
    network.add("Generator", ["base", "peak"], bus="grid", p_nom=50.0, marginal_cost=[10.0, 100.0])
    network.add("Link", ["in", "out"], bus0=["grid", "cell"], bus1=["cell", "grid"], p_nom=5.0, efficiency=0.9)
    network.add("Store", "big cell", bus="cell", e_nom=20.0, e_initial=0.5)
    losses = {"efficiency_store": 0.9, "efficiency_dispatch": 0.8, "standing_loss": 0.01}
    network.add("StorageUnit", "lake", bus="grid", p_nom=8.0, max_hours=1.5, inflow=[4.0, 0.0, 1.0, 0.0], **losses)
    case, best = case_of_network(network, "stores"), optimum(network)
    assert case.warnings == write_pypsa(case, file) == ()
    scenario = Scenario(name="stores", case=file, devices=Devices(flexible_share=0))
    day = run_day(scenario, combinations.Study(foresight=False), case)
    assert sum(one.production_cost for one in operations(day)) == pytest.approx(best, rel=0.01)
    assert best < 0.9 * cost_of(case)
    assert optimum(network_at(file)) == pytest.approx(best)

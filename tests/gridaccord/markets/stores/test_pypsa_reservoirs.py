"""The reservoirs and cycles of PyPSA's networks give the values that are worked out by hand."""

import pytest

import gridaccord as ga
from benchmarks.seasonal import seasonal_network
from gridaccord.planning.storage_plans import outlook
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.run_market import stored_case
from gridaccord.simulation import cycles
from gridaccord.studies.study_folder.folder import StudyFolder
from tests.gridaccord.markets.support.pypsa_networks import cost_and_shed, town, with_dam, with_double_line
from tests.topology.pypsa.support import optimum
from topology.csv_folder import write_csv_folder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


@pytest.mark.heavy(keep=["keys0"])
@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True, "commitment": True}])
def test_a_cyclic_reservoir_uses_its_later_inflow_and_no_more(keys):
    assert cost_and_shed(ga.Study(with_dam(town(), [0, 0, 80, 80]), **keys)) == (240 * 50, 0)


def test_a_cyclic_reservoir_avoids_a_shortage_in_adequacy():
    assert ga.Study(with_dam(town(), [0, 0, 80, 80])).adequacy(2, workers=1).lole_h == 0


def test_the_cycle_is_the_studied_period():
    assert cost_and_shed(ga.Study(with_dam(town(80), [0, 50, 80, 80]), intervals=2)) == ((160 - 50) * 50, 0)


@pytest.mark.heavy
@pytest.mark.parametrize("is_coarse", [False, True])
@pytest.mark.parametrize("part_days", [None, 4])
def test_the_last_days_fill_a_reservoir_for_the_first_ones(part_days, is_coarse, monkeypatch):
    if is_coarse:
        monkeypatch.setattr(outlook, "EXACT_COLUMNS", 0)
    network = with_dam(town(80, periods=48, step_h=6), [0] * 32 + [90] * 16, max_hours=200)
    assert cost_and_shed(ga.Study(network, part_days=part_days), workers=1) == (288 * (80 - 30) * 50, 0)


def dam_between_two_dry_steps(size=1.0, order=slice(None)):
    """Two wet steps fill the dam with 50 MW for one step. 40 MW replace all oil, and 10 MW a part of the turbine."""
    network = town([size * demand_mw for demand_mw in (100, 40, 40, 80)[order]], step_h=12)
    network.add("Generator", "gas", bus="town", p_nom=60 * size, marginal_cost=50)
    network.add("Generator", "turbine", bus="town", p_nom=30 * size, p_max_pu=[0, 1, 1, 1][order], marginal_cost=70)
    network.add("Generator", "oil", bus="town", p_nom=200, marginal_cost=100)
    sizes = {"p_nom": 50 * size, "p_min_pu": 0, "max_hours": 12, "inflow": [0, 200, 200, 0]}
    network.add("StorageUnit", "dam", bus="town", cyclic_state_of_charge=True, **sizes)
    return network


@pytest.mark.heavy
@pytest.mark.parametrize("part_days", [None, 1])
@pytest.mark.parametrize("size", [1, 1.0123456789, 0.98765432])
@pytest.mark.parametrize("order", [slice(None), slice(None, None, -1)])
def test_a_cyclic_reservoir_has_one_water_value_at_both_ends(order, size, part_days):
    """With a fixed level, any price from that of gas to that of oil would fit the step without the turbine."""
    result = ga.Study(dam_between_two_dry_steps(size, order), part_days=part_days).simulate(workers=1)
    assert result.prices["town"].tolist() == pytest.approx([70, 0, 0, 70], abs=0.01)
    assert result.totals["total_cost"] == pytest.approx(12 * size * (120 * 50 + 10 * 70), abs=0.02)


@pytest.mark.heavy
@pytest.mark.parametrize("part_days", [None, 1])
@pytest.mark.parametrize(("level_wh", "excess"), [(360e6, 120 * (100 - 70)), (540e6, 60 * (70 - 50))])
def test_the_error_covers_a_poor_level_of_a_cycle(level_wh, excess, part_days, monkeypatch, tmp_path):
    """The best level is 480 MWh. A coarse pass may miss it, so that oil runs, or water replaces gas."""
    monkeypatch.setattr(cycles.LookAhead, "cycle", lambda *_, **__: ([level_wh], [70.0]))
    result = ga.Study(dam_between_two_dry_steps(), part_days=part_days).simulate(output=tmp_path, workers=1)
    assert result.totals["total_cost"] == pytest.approx(12 * 6700 + excess, abs=0.02)
    assert StudyFolder(tmp_path).cost_errors()["stores"] == pytest.approx(excess, abs=0.02)


@pytest.mark.heavy
@pytest.mark.parametrize("part_days", [None, 1])
def test_a_store_that_must_end_full_does_not_sell_in_a_shortage(part_days):
    """It would have to buy the energy back in the same shortage, with a loss of a fifth."""
    network = town([100, 100, 100, 100], step_h=12)
    network.add("Generator", "gas", bus="town", p_nom=60, marginal_cost=50)
    battery = {"add": "store", "id": "new", "bus": "town", "max_mwh": 120, "initial_mwh": 120, "charge_efficiency": 0.8}
    battery |= {"charge_mw": 20, "discharge_mw": 20}
    result = ga.Study(network, changes=[battery], part_days=part_days).benefit(workers=1)
    assert result.benefit == pytest.approx(0, abs=1)


@pytest.mark.parametrize("coupled", [False, True])
def test_a_shortage_of_energy_has_the_price_of_lost_load_in_all_its_hours(coupled):
    """The dam covers six of eight hours. In each of them, one more MWh of demand means one more MWh shed."""
    result = ga.Study(with_dam(town(periods=8), 30)).simulate(coupled=coupled)
    assert result.totals["shed_mwh"] == pytest.approx(80, abs=1e-4)
    assert result.prices["town"].tolist() == pytest.approx([10_000] * 8)


@pytest.mark.heavy
def test_a_shortage_of_energy_has_the_price_of_lost_load_on_chains(tmp_path):
    network = town(periods=4)
    network.add("Generator", "gas", bus="town", p_nom=60, marginal_cost=50)
    network.add("StorageUnit", "dam", bus="town", p_nom=50, p_min_pu=0, max_hours=3, state_of_charge_initial=120)
    run = ga.Study(network, devices={"meters": 10}).run(output=tmp_path / "run", in_process=True)
    assert run.verified
    assert run.tables["prices"]["lmp_eur_per_mwh"].to_pylist() == pytest.approx([10_000] * 4)


@pytest.mark.heavy
def test_a_benefit_chooses_cyclic_levels_without_the_coarse_pass(monkeypatch):
    monkeypatch.setattr(outlook, "_WHOLE_COLUMNS", 0)
    network = cyclic_seasons()
    battery = {"add": "store", "id": "new", "bus": "bus0", "max_mwh": 400, "charge_mw": 100, "discharge_mw": 100}
    result = ga.Study(network, changes=[battery], part_days=14).benefit(workers=1)
    costs = [optimum(network)]
    network.add("StorageUnit", "new", bus="bus0", p_nom=100, max_hours=4)
    costs.append(optimum(network))
    assert result.effects.loc["total_cost", ["without", "with"]].tolist() == pytest.approx(costs, rel=1e-7)
    assert abs(result.benefit - (costs[0] - costs[1])) <= result.benefit_error < 1e-5 * costs[0]


def cyclic_seasons():
    network = seasonal_network(1, days=28, step_h=6, buses=2)
    network.storage_units["cyclic_state_of_charge"] = True
    network.stores["e_cyclic"] = True
    return network


@pytest.mark.heavy
def test_a_case_in_csv_files_keeps_its_cyclic_stores(tmp_path):
    write_csv_folder(ga.Study(with_dam(town(), [0, 0, 80, 80])).case, tmp_path)
    assert cost_and_shed(ga.Study(tmp_path)) == (240 * 50, 0)


def test_a_run_closes_the_cycle_in_its_stored_case(tmp_path):
    with_dam(with_double_line(town()), [0, 0, 80, 80]).export_to_netcdf(tmp_path / "town.nc")
    file = tmp_path / "town.yaml"
    file.write_text(
        "name: town\ncase: town.nc\ndevices: {meters: 20}\nchanges: [{change: line, id: double, rating_mw: 80}]"
    )
    scenario = ga.read_scenario(file)
    folder = RunFolder(tmp_path / "run")
    prepare(scenario, folder, resume=False)
    case = stored_case(folder, scenario)
    assert [line.ratings.normal_mw for line in case.grid.branches] == [40, 40]
    assert (case.refilled, case.stores[0].initial_mwh > 0) == ({"dam"}, True)


@pytest.mark.heavy
def test_hydrogen_is_storage_in_adequacy():
    network = town([20, 80, 130, 130])
    network.add("Generator", "gas", bus="town", p_nom=100, marginal_cost=50)
    network.add("Bus", "cavern", carrier="H2")
    network.add("Store", "cavern", bus="cavern", e_nom=1000)
    network.add("Link", "electrolysis", bus0="town", bus1="cavern", p_nom=50, efficiency=0.6)
    network.add("Link", "fuel cell", bus0="cavern", bus1="town", p_nom=40, efficiency=0.5)
    # 50 and 20 MW make 42 MWh of hydrogen. That gives 20 MW, and then the last 1.
    result = ga.Study(network).adequacy(2, workers=1)
    assert (result.lole_h, result.eens_mwh) == pytest.approx((2, 10 + 29), abs=1e-4)
    network.add("Load", "steel", bus="cavern", p_set=1)
    with pytest.raises(ga.GridAccordError, match="bus cavern carries H2"):
        ga.Study(network).adequacy(2, workers=1)

"""A run in which a village goes upward as one offer curve."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.feeders import controlled_lane, saved
from tests.gridaccord.runs.support import METERS, run, scenario_file
from tests.gridaccord.runs.test_groups import rows
from tests.gridaccord.support import hour
from tests.support.feeders import feeder_case, sunny_lane
from tests.support.run_records import read_run
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource

pytestmark = pytest.mark.slow


def village(folder, **changes):
    """Return a scenario in which two roofs of 3 and 6 MW lie behind a cable for 6 MW."""
    scenario = scenario_file(
        folder, intervals=1, batteries=[], case="village", devices={"meters": METERS, "flexible_share": 0}, **changes
    )
    buses = [Bus("a", area="grid"), Bus("b", 60.0, area="grid"), Bus("c", area="town")]
    buses += [Bus(name, area="village") for name in ("green", "near", "far")]
    ends = [("a", "b", None), ("a", "c", None), ("b", "green", 20.0), ("green", "near", 6.0), ("near", "far", 9.0)]
    lines = [Branch(f"{a}-{b}", a, b, 0.02, 0.1, ratings=Ratings(mw)) for a, b, mw in ends]
    units = {
        "plant": ("a", 90.0, 40.0),
        "mill": ("c", 5.0, 30.0),
        "small": ("near", 3.0, 0.0),
        "large": ("far", 6.0, 0.0),
    }
    resources = (Resource(name, bus, 0.0, mw) for name, (bus, mw, _) in units.items())
    costs = (CostRow(name, polynomial=(0.0, cost)) for name, (*_, cost) in units.items())
    write_csv_folder(Case(Grid("village", 100.0, (*buses,), (*lines,), (*resources,)), (*costs,)), folder / "village")
    return scenario


def test_a_run_with_one_hub_verifies_a_curve_with_a_full_cable_and_losses(tmp_path):
    run(village(tmp_path, groups=10, losses=True, organizations=1), tmp_path / "run", "--in-process")
    (ended,) = read_run(tmp_path / "run").hub.ended
    assert ended.agreement.curves == (2,)
    assert not [gate for gate in ended.agreement.outcome.flowgates if gate.is_line]
    assert {role for (role,) in rows(tmp_path, "chains", "role")} == {"hub", "region"}
    price = dict(rows(tmp_path, "prices", "bus", "lmp_eur_per_mwh"))
    shadow_price = dict(rows(tmp_path, "flows", "branch", "shadow_price_eur_per_mwh"))
    assert 40 < price["green"] < price["b"], "the tie-line has losses too"
    assert price["near"] == pytest.approx(0, abs=0.1)
    assert shadow_price["green-near"] == pytest.approx(price["green"], abs=0.2)


@pytest.mark.heavy
def test_a_group_passes_on_the_curve_of_a_lane_whose_voltage_limit_binds(tmp_path):
    """The head of the lane is in the town, so the rows for voltages count the tie-line."""
    changes = {"voltage": True, "groups": ["town", ["lane"]], "devices": {"meters": METERS, "flexible_share": 0}}
    scenario = scenario_file(tmp_path, intervals=1, batteries=[], case="lane", **changes)
    write_csv_folder(feeder_case(sunny_lane()), tmp_path / "lane")
    run(scenario, tmp_path / "run", "--in-process")
    assert read_run(tmp_path / "run").hub.ended[0].agreement.curves == (1,)
    expected = {"station": 100, "near": 77.80, "middle": 43.27, "far": 0}
    assert dict(rows(tmp_path, "prices", "bus", "lmp_eur_per_mwh")) == pytest.approx(expected, abs=0.5)
    assert dict(rows(tmp_path, "voltages", "bus", "voltage_pu"))["far"] == pytest.approx(1.05, abs=1e-4)


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize("keys", [{"day_ahead": True}, {"groups": 10}], ids=["day ahead", "tree"])
def test_a_run_follows_reactive_profiles_without_telling_the_hub(tmp_path, keys):
    case = saved(tmp_path, demand_mvar__far=[0.004, 0, 0], voltage_pu__supply=[1, 1, 1.01])
    study = ga.Study(case, voltage=True, organizations=1, devices={"meters": METERS}, **keys)
    result = ga.run(study.scenario, tmp_path / "run", in_process=True, ac=True)
    assert result.verified, [*result.verification.failures]
    roof_kw = list(1000 * result.dispatch["roof-far"])
    assert roof_kw[:2] == pytest.approx([28.156, 26.512], abs=0.02), "as in PYPOWER's power flow"
    assert roof_kw[2] < 18
    assert ga.read_tables(result.folder)["ac_intervals"]["highest_voltage_pu"].to_pylist() == pytest.approx(
        [1.05] * 3, abs=1e-4
    )
    assert not any(ended.summaries for ended in read_run(result.folder).hub.ended)


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_the_tables_and_the_ac_check_of_a_run_have_its_controls_and_its_real_demand(tmp_path):
    case = saved(tmp_path, controlled_lane(), demand__far=[0.004], demand_mvar__far=[0.004])
    (case / "actual.csv").write_text(f"time,demand:far\n{hour(0)},0.002\n")
    study = ga.Study(case, voltage=True, day_ahead=True, organizations=1, devices={"meters": METERS})
    assert ga.run(study.scenario, tmp_path / "run", in_process=True, ac=True).verified
    assert rows(tmp_path, "taps", "branch", "position") == [("1", 1)]
    assert rows(tmp_path, "reactive_power", "resource", "reactive_mvar", "is_set_point") == [
        ("unit-roof-far", -0.004, True)
    ]
    assert dict(rows(tmp_path, "ac_buses", "bus", "voltage_pu"))["far"] == pytest.approx(1.05, abs=5e-5)


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_a_case_in_memory_has_the_ac_check_of_its_study(tmp_path):
    study = ga.Study(feeder_case(sunny_lane()), organizations=1, devices={"meters": METERS, "flexible_share": 0})
    result = ga.run(study.scenario, tmp_path / "run", in_process=True, ac=True)
    highest_pu = study.simulate(ac=True).ac.intervals["highest_voltage_pu"].tolist()
    assert result.tables["ac_intervals"]["highest_voltage_pu"].to_pylist() == pytest.approx(highest_pu, abs=1e-4)

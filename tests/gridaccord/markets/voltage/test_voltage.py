"""The key `voltage` by each way in memory, and where it is refused."""

import pickle
from dataclasses import replace

import pytest

import gridaccord as ga
from coordinator.market.errors import RoundLimitError
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support.feeders import controlled_lane, saved
from tests.gridaccord.support import gridaccord, rows
from tests.support.feeders import feeder_case, sunny_lane
from topology.grid import Bus, ReactiveData, UnitData

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")


@pytest.mark.slow
def test_clear_shows_the_parts_of_each_price(tmp_path):
    found = gridaccord("clear", saved(tmp_path), "--voltage", "--losses", "--prices", "--json").json
    for price in found["prices"]:
        assert price["energy"] + price["loss"] + price["voltage"] == pytest.approx(price["lmp"], abs=1e-5)
        assert price["congestion"] == pytest.approx(0, abs=1e-5)
    assert found["prices"][3]["voltage"] < -80 < found["prices"][3]["loss"] < -1


def test_couple_writes_the_parts_and_reports_a_limit_that_cannot_be_met(tmp_path):
    case = saved(tmp_path, sunny_lane(head_pu=1.06), demand__far=[0.002])
    ran = gridaccord("couple", case, "--voltage", "--output", tmp_path / "out")
    assert "bus near at most 1.05 pu" in next(line for line in ran.out.splitlines() if line.startswith("violated"))
    assert float(rows(tmp_path / "out" / "prices.csv")[3]["voltage"]) == pytest.approx(-100_000, rel=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize("coupled", [False, True])
def test_a_study_follows_reactive_demand_and_ratings(tmp_path, coupled):
    series = {"demand__far": [0.002] * 3, "demand_mvar__far": [0, 0.004, 0], "rating__3": [0.18, 0.18, 0.01]}
    result = ga.Study(saved(tmp_path, **series), voltage=True).simulate(coupled=coupled)
    roof_kw, parts = 1000 * result.dispatch["roof-far"], pickle.loads(pickle.dumps(result)).price_parts
    assert list(roof_kw) == pytest.approx([26.512, 28.156, 12.349], abs=0.003), "as in PYPOWER's power flow"
    assert 1000 * result.totals["curtailed_mwh"] == pytest.approx(3 * 40 - roof_kw.sum())
    assert list(result.voltages.columns) == ["near", "middle", "far"]
    assert list(result.voltages["far"][:2]) == pytest.approx([1.05, 1.05], abs=2e-5)
    assert list(parts["voltage"]["far"]) == pytest.approx([-100, -100, 0], abs=1e-4)
    assert list(parts["congestion"]["far"]) == pytest.approx([0, 0, -100], abs=1e-4)
    assert sum(parts[part] for part in ("energy", "loss", "congestion", "voltage")).to_numpy() == pytest.approx(
        result.lmp.to_numpy()
    )


@pytest.mark.slow
def test_perfect_foresight_lets_a_battery_relieve_the_voltage(tmp_path):
    case = saved(tmp_path, **{"available__roof-far": [0.04, 0]})
    battery = {"name": "shed", "bus": "far", "power_mw": 0.02, "energy_mwh": 0.1}
    sweep = ga.make_sweep("v", ga.Study(case, voltage=True), {"batteries": [[], [battery]]})
    without, helped = (run_combination(one, one.scenario.read_case()) for one in sweep.combinations)
    assert without["foresight_cost"] == pytest.approx(12.2488 + 14.9, abs=1e-3)
    assert helped["foresight_cost"] == pytest.approx(helped["net_cost"], abs=1e-3)
    assert helped["foresight_cost"] < without["foresight_cost"] - 1


@pytest.mark.parametrize(
    ("grid", "keys", "problem"),
    [
        (sunny_lane(voltage=ReactiveData()), {}, "voltage: no part of the grid hangs on a single bus"),
        (
            sunny_lane(buses=tuple(replace(bus, area=bus.id) for bus in sunny_lane().buses)),
            {},
            "`voltage` needs its buses in one region",
        ),
    ],
)
def test_what_cannot_work_is_refused_by_name(tmp_path, grid, keys, problem):
    with pytest.raises(ga.GridAccordError, match=problem):
        ga.Study(saved(tmp_path, grid), voltage=True, **keys).simulate()


def test_only_the_regions_that_voltage_names_must_lie_in_feeders():
    grid = sunny_lane()
    case = feeder_case(replace(grid, buses=(*grid.buses, Bus("island", area="town"))))

    def outside(voltage):
        diagnostics = ga.Study(case, voltage=voltage).simulate().diagnostics
        return [bus for one in diagnostics if one.code == "buses-outside-feeders" for bus in one.subjects]

    assert [outside(True), outside(["town", "lane"]), outside(["l*"])] == [["island"], ["island"], []]
    with pytest.raises(ga.GridAccordError, match="voltage: no region matches lame"):
        outside(["lame"])


def test_chains_refuse_a_feeder_whose_tie_line_changes(tmp_path):
    study = ga.Study(saved(tmp_path, rating__1=[0.1, 0.2]), voltage=True)
    with pytest.raises(ga.GridAccordError, match=r"while `voltage` is set.*ignore_series: \[rating\]"):
        prepare(study.scenario, RunFolder(tmp_path / "run"), resume=False)


@pytest.mark.slow
def test_the_ac_check_of_a_study_finds_what_a_market_without_voltages_causes(tmp_path):
    case = saved(tmp_path, demand__far=[0.002] * 2, demand_mvar__far=[0, 0.004])
    blind = ga.Study(case).simulate(ac=True).ac
    assert (blind.verdict, list(blind.intervals.violated_buses)) == ("NOT passed", [1, 1])
    kept = ga.Study(case, voltage=True).simulate(ac=True)
    checked_pu = kept.ac.buses.pivot(columns="bus", values="voltage_pu")[kept.voltages.columns]
    assert checked_pu.to_numpy() == pytest.approx(kept.voltages.to_numpy(), abs=1e-6)
    assert not kept.ac.buses.violated.any()
    ran = gridaccord("couple", case, "--ac", "--json", "--output", tmp_path / "out")
    assert ran.json["scenarios"][0]["ac"]["findings"] == blind.findings
    written_pu = [float(row["voltage_pu"]) for row in rows(tmp_path / "out" / "ac_buses.csv")]
    assert written_pu == pytest.approx(list(blind.buses.voltage_pu), abs=1e-6)
    assert "NOT passed" in gridaccord("clear", case, "--ac").out


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}])
def test_a_study_names_the_interval_that_fails_and_keeps_the_earlier_ones(tmp_path, keys):
    case = saved(tmp_path, **{"available__roof-far": [0, 0.001, 0.04, 0]})
    study = ga.Study(case, voltage=True, market={"round_limit": 2, "window_per_mwh": 1000}, **keys)
    with pytest.raises(RoundLimitError, match=r"in the interval at \S+T02:00") as failure:
        study.simulate(coupled=True)
    earlier = failure.value.result
    assert list(earlier.dispatch["roof-far"]) == [0, 0.001]
    assert earlier.totals["production_cost"] == pytest.approx(14.9 + 14.8)


def test_couple_says_where_the_intervals_before_a_failure_are(tmp_path):
    case = saved(tmp_path, **{"available__roof-far": [0, 0.001, 0.04, 0]})
    ran = gridaccord("couple", case, "--voltage", "--round-limit=2", "--output", tmp_path / "out")
    assert "T02:00" in ran.err
    assert "out has the 2 intervals before it" in ran.err
    assert len(rows(tmp_path / "out" / "intervals.csv")) == 2


@pytest.mark.heavy
def test_results_and_the_ac_check_have_the_taps_and_the_reactive_power(tmp_path):
    case = saved(tmp_path, controlled_lane(), demand__far=[0.002])
    result = ga.Study(case, voltage=True, day_ahead=True).simulate(ac=True)
    assert (result.taps["1"].item(), result.reactive_power["roof-far"].item()) == (1, -0.004)
    assert result.ac.intervals.highest_voltage_pu.item() == pytest.approx(1.05, abs=5e-5)
    assert result.positions["roof-far"].item() == pytest.approx(result.dispatch["roof-far"].item(), abs=2e-5)
    ran = gridaccord("couple", case, "--voltage", "--json", "--output", tmp_path / "out")
    assert ran.json["scenarios"][0]["interval_results"][0]["taps"] == {"1": 1}
    assert rows(tmp_path / "out" / "reactive_power.csv")[0]["reactive_mvar"] == "-0.004000"
    assert "Mvar of roof-far  -0.004000" in gridaccord("clear", case, "--voltage").out


def test_chains_refuse_a_series_that_changes_the_set_point_of_a_small_generator(tmp_path):
    grid = sunny_lane()
    grid.voltage.units["roof-far"] = UnitData(1.0, -0.004, 0.004)
    study = ga.Study(saved(tmp_path, grid, **{"voltage_pu__roof-far": [1, 1.01]}), voltage=True)
    with pytest.raises(ga.GridAccordError, match=r"of roof-far.*ignore_series: \[voltage_pu\]"):
        prepare(study.scenario, RunFolder(tmp_path / "run"), resume=False)

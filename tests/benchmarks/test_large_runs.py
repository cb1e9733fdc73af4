"""The cases of the benchmark of large runs are valid scenarios."""

import pytest
import yaml

import gridaccord
from benchmarks.large_runs import RUNS, scenario_of
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder


@pytest.mark.heavy(keep=["units"])
@pytest.mark.parametrize("name", RUNS)
def test_a_tiny_case_is_ready_to_run(name, tmp_path):
    file = tmp_path / "scenario.yaml"
    file.write_text(yaml.safe_dump(scenario_of(name, tmp_path, hours=2, tiny=True)), encoding="utf-8")
    run = prepare(gridaccord.read_scenario(file), RunFolder(tmp_path / "run"), resume=False)
    assert len(run.intervals) == 2
    assert bool(run.plans or (run.daily and run.daily.plan_next().plans)) == (name != "europe")

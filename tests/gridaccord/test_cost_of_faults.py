"""A report states the cost of faults only against a study in which they are the one difference."""

from __future__ import annotations

import json
import shutil

import pytest

import gridaccord as ga
from gridaccord.report import faults
from gridaccord.results.table_files import FOLDER, StoredTables
from tests.gridaccord.simulation.support import Markup
from tests.gridaccord.test_report import embedded
from tests.gridaccord.test_report_questions import TABLES
from tests.support.simulated_runs import simulated_runs

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]

OUTAGE = {"kind": "line_outage", "interval": 1, "region": "east", "line": "twin"}
DEVIATION = {"kind": "deviation", "interval": 1, "resource": "load-city", "extra_mw": 8}


def run_with(folder, *given, **keys):
    (folder / "case").mkdir()
    for name, text in TABLES.items():
        (folder / f"case/{name}.csv").write_text(text + "\n")
    devices = {"meters": 12, "flexible_share": 0}
    study = ga.Study(folder / "case", hours=2, organizations=1, devices=devices, faults=[*given], **keys)
    with simulated_runs():
        assert study.run(output=folder / "run", in_process=True).verified
    return folder / "run"


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    return run_with(tmp_path_factory.mktemp("outage"), OUTAGE)


def cost_of(run):
    return faults.fault_cost(run, StoredTables(run / FOLDER))


def test_an_outage_costs_the_gas_that_replaces_coal(run):
    """Both lines carry 80 MW, and `tie` alone 40. Gas costs 80, and coal 20."""
    without = 2 * (20 * (50 + 80) + 80 * 20)
    assert embedded(run)["fault_cost"] == pytest.approx({"cost": 40 * (80 - 20), "without": without}, abs=0.01)


@pytest.mark.heavy
def test_a_fault_that_changes_no_schedule_costs_nothing(tmp_path):
    late = {"kind": "late_readings", "interval": 0, "share": 0.5}
    battery = {"name": "city", "bus": "city", "power_mw": 30, "energy_mwh": 40}
    run = run_with(tmp_path, late, losses=True, security="n-1", batteries=[battery])
    assert embedded(run)["fault_cost"]["cost"] == 0


def test_a_run_without_faults_makes_no_study(tmp_path, monkeypatch):
    monkeypatch.delattr(faults, "_study_without_faults")
    assert embedded(run_with(tmp_path))["fault_cost"] is None


@pytest.mark.heavy(keep=["deviation"])
@pytest.mark.parametrize(
    ("fault", "keys", "reason"),
    [
        (DEVIATION, {}, "the grid's control has moved power"),
        ({"kind": "slow_meters", "interval": 0, "share": 0.5, "factor": 0.5}, {}, "wrong readings or bills move money"),
        (OUTAGE, {"commitment": True}, "with `commitment`"),
        (OUTAGE, {"strategies": [{"units": ["gas"], "class": Markup}]}, "with `strategies`"),
    ],
    ids=["deviation", "slow meters", "commitment", "strategies"],
)
def test_a_run_that_no_study_can_match_names_the_reason(fault, keys, reason, tmp_path):
    assert reason in embedded(run_with(tmp_path, fault, **keys))["fault_cost"]["left_out"]


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"gridaccord": "0.6.0"}, "another release"),
        ({"state": "running"}, "unfinished"),
        ({"config_hash": ""}, "changed"),
    ],
)
def test_a_folder_that_no_study_can_repeat_names_the_reason(run, changed, reason, tmp_path):
    manifest = shutil.copytree(run, tmp_path / "run") / "manifest.json"
    manifest.write_text(json.dumps(json.loads(manifest.read_text()) | changed))
    assert reason in cost_of(manifest.parent)["left_out"]


def test_a_long_study_is_left_out(run, monkeypatch):
    monkeypatch.setattr(faults, "_MOST_BUS_INTERVALS", 3)
    assert "would take too long" in cost_of(run)["left_out"]


def test_a_study_that_differs_before_the_fault_is_left_out(run, tmp_path, monkeypatch):
    dearer = ga.Study(run.parent / "case", hours=2, demand_factor=1.001).simulate()
    monkeypatch.setattr(faults, "_study_without_faults", lambda *_: dearer)
    assert "before the first fault" in cost_of(run)["left_out"]

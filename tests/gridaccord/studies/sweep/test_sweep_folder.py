"""A sweep uses finished rows again if their inputs are the same, and overwrites nothing."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from actors.cluster.sources import code_versions, library_versions
from coordinator.node.setup.errors import ServiceError
from gridaccord.studies.sweep import sweep_folder
from gridaccord.studies.sweep.combinations import Sweep, read_sweep
from gridaccord.studies.sweep.sweep_folder import SweepFolder
from gridaccord.studies.sweep.sweeping import run_combination, sweep
from gridaccord.studies.tasks.ray_queue import _call
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.studies.sweep.support import sweep_file
from tests.gridaccord.support import two_buses
from topology.case_files import read_case
from topology.grid import CostRow, Resource, SeriesRow


def small_sweep(folder: Path) -> tuple[Sweep, Path]:
    """Return a sweep with two combinations, and the folder of its case."""
    unit, cost = Resource("G", "a", 0.0, 90.0), CostRow("G", polynomial=(0.0, 10.0))
    series = [SeriesRow("2020-05-01T00:00:00+00:00", "demand", "b", 50.0)]
    folder.mkdir(exist_ok=True)
    case = two_buses(folder / "case", units=[unit], costs=[cost], demand_mw=50.0, series=series)
    (folder / "base.yaml").write_text("{name: base, case: case, devices: {meters: 3}}", encoding="utf-8")
    (folder / "sweep.yaml").write_text(
        "{name: s, scenario: base.yaml, parameters: {devices.flexible_share: [0, 0.5]}}", encoding="utf-8"
    )
    return read_sweep(folder / "sweep.yaml"), case


def keep_all(plan: Sweep, kept: SweepFolder) -> None:
    for combination in plan.combinations:
        kept.keep(combination, run_combination(combination, read_case(combination.scenario.case)))


def test_what_is_finished_is_not_run_again_and_becomes_the_table(tmp_path: Path) -> None:
    plan, _ = small_sweep(tmp_path)
    kept = SweepFolder(tmp_path / "results")
    kept.begin(plan, resume=False)
    keep_all(plan, kept)
    seen: list[tuple[int, bool]] = []
    # Ray does not start, because all combinations are finished.
    table = sweep(plan, kept.path, resume=True, listener=lambda one: seen.append((one.number, one.kept)))
    assert seen == [(0, True), (1, True)]
    assert table.column("objective").to_pylist() == pytest.approx([500.0, 500.0])
    assert kept.results.is_file()
    assert json.loads((kept.path / "manifest.json").read_text(encoding="utf-8"))["state"] == "complete"


def test_results_of_another_case_or_of_other_code_are_not_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plan, case = small_sweep(tmp_path)
    kept = SweepFolder(tmp_path / "results")
    kept.begin(plan, resume=False)
    assert kept.changes(plan.combinations) == {}, "nothing is finished"
    keep_all(plan, kept)
    assert all(kept.row(one) is not None for one in plan.combinations)
    series = case / "series.csv"
    series.write_text(series.read_text(encoding="utf-8").replace("50", "60"), encoding="utf-8")
    assert all(kept.row(one) is None for one in plan.combinations)
    assert kept.changes(plan.combinations) == {"case": 2}
    series.write_text(series.read_text(encoding="utf-8").replace("60", "50"), encoding="utf-8")
    assert all(kept.row(one) is not None for one in plan.combinations)
    now = code_versions()
    monkeypatch.setattr(sweep_folder, "code_versions", lambda: now | {"gridaccord": "0.2.0+another"})
    assert all(kept.row(one) is None for one in plan.combinations)
    assert kept.changes(plan.combinations) == {f"gridaccord {now['gridaccord']} to 0.2.0+another": 2}


def test_a_folder_that_moved_is_still_finished(tmp_path: Path) -> None:
    plan, _ = small_sweep(tmp_path / "here")
    kept = SweepFolder(tmp_path / "here" / "results")
    kept.begin(plan, resume=False)
    keep_all(plan, kept)
    before = plan.config_hash
    moved = (tmp_path / "here").rename(tmp_path / "there")
    again = read_sweep(moved / "sweep.yaml")
    assert again.config_hash == before
    assert all(SweepFolder(moved / "results").row(one) is not None for one in again.combinations)


def test_a_worker_with_other_libraries_is_refused(tmp_path: Path) -> None:
    plan, case = small_sweep(tmp_path)
    with pytest.raises(ServiceError, match=r"has numpy \S+ instead of 1\.0; install the same versions"):
        _call(library_versions() | {"numpy": "1.0"}, run_combination, plan.combinations[0], read_case(case))


def test_a_folder_is_new_or_a_sweeps(tmp_path: Path) -> None:
    plan, case = small_sweep(tmp_path)
    with pytest.raises(FileExistsError, match="not empty; give a new folder, or --resume"):
        SweepFolder(case).begin(plan, resume=False)
    with pytest.raises(ConfigurationError, match="this folder has no sweep"):
        SweepFolder(case).begin(plan, resume=True)
    assert {path.name for path in case.iterdir() if path.suffix != ".csv"} == set()


@pytest.mark.slow
def test_what_cannot_be_cleared_says_why(tmp_path: Path) -> None:
    plan = read_sweep(sweep_file(tmp_path, intervals=1, parameters={"market.round_limit": [1]}, seeds=[1]))
    (combination,) = plan.combinations
    row = run_combination(combination, read_case(combination.scenario.case))
    assert str(row["error"]).startswith("no agreement within 1 rounds")
    assert "objective" not in row

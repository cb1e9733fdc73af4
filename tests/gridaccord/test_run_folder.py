"""The folder of a run is never overwritten, and a run can continue from it after a crash at any moment."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from actors.cluster.sources import code_versions
from gridaccord.locking import locked_folder
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.release import release

SCENARIO = Scenario(name="day", case=Path("grid"), seed=3)


def new_run(folder: Path) -> RunFolder:
    run = RunFolder(folder / "run")
    run.begin(SCENARIO)
    run.consortium.mkdir()
    return run


def test_a_folder_that_is_not_empty_is_refused(tmp_path: Path) -> None:
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / "note.txt").write_text("mine")
    with pytest.raises(FileExistsError, match="--resume"):
        RunFolder(tmp_path / "run").begin(SCENARIO)


def test_a_new_run_begins_at_the_first_interval_without_snapshots(tmp_path: Path) -> None:
    run = new_run(tmp_path)
    assert run.progress().next_interval == 0
    assert run.snapshots("1", 2) == (b"", b"")
    assert run.manifest()["state"] == "running"


def test_a_run_continues_after_the_last_saved_interval(tmp_path: Path) -> None:
    run = new_run(tmp_path)
    for number in range(3):
        run.save_interval(number, {"1": 10 * number}, {"1": (b"a%d" % number, b"b%d" % number)})
    assert run.progress().next_interval == 3
    assert run.progress().heights == {"1": 20}
    assert run.snapshots("1", 2) == (b"a2", b"b2")


def test_after_a_crash_between_snapshots_and_progress_the_interval_runs_again(tmp_path: Path) -> None:
    run = new_run(tmp_path)
    run.save_interval(0, {"1": 5}, {"1": (b"after 0",)})
    progress = (run.path / "progress.json").read_bytes()
    before = {path: path.read_bytes() for path in (run.path / "fleets").iterdir()}
    run.save_interval(1, {"1": 9}, {"1": (b"after 1",)})
    (run.path / "progress.json").write_bytes(progress)
    for path, data in before.items():
        path.write_bytes(data)
    assert run.snapshots("1", 1) == (b"after 0",)


def test_a_run_of_another_scenario_cannot_be_resumed(tmp_path: Path) -> None:
    run = new_run(tmp_path)
    assert run.has_chains(SCENARIO)
    with pytest.raises(ConfigurationError, match="another scenario"):
        run.has_chains(SCENARIO.model_copy(update={"seed": 4}))


def test_a_run_that_ended_before_its_chains_existed_starts_again(tmp_path: Path) -> None:
    run = RunFolder(tmp_path / "run")
    run.begin(SCENARIO)
    (run.path / "consortium.unfinished" / "alpha").mkdir(parents=True)
    assert not run.has_chains(SCENARIO)
    run.begin(SCENARIO, again=True)
    assert not list(run.path.glob("consortium*"))


def test_a_folder_that_another_process_writes_to_is_refused(tmp_path: Path) -> None:
    run = new_run(tmp_path)
    claim = "import sys; from pathlib import Path; from gridaccord.locking import locked_folder\n"
    claim += "with locked_folder(Path(sys.argv[1])): print('claimed', flush=True); sys.stdin.read()"
    with subprocess.Popen(
        [sys.executable, "-c", claim, str(run.path)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as other:
        assert other.stdout is not None
        assert other.stdout.readline() == "claimed\n"
        with pytest.raises(ConfigurationError, match="another process is writing there"), locked_folder(run.path):
            pass
        other.kill()
    with locked_folder(run.path):
        pass


def test_an_error_names_the_missing_manifest(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"manifest\.json"):
        RunFolder(tmp_path).has_chains(SCENARIO)


def test_a_run_states_the_versions_that_began_it(tmp_path):
    run = new_run(tmp_path)
    run.complete(SCENARIO)
    assert (run.manifest()["releases"], run.versions()) == ([release()], code_versions())
    assert not run.is_of_other_release()

"""`report` keeps the tables of a release's run. `--resume` begins such a run again, and loses none of its files."""

import json
import shutil
from pathlib import Path
from unittest.mock import Mock

import pyarrow.parquet as pq
import pytest

from coordinator.consensus.journal import ERA_VIEWS
from coordinator.ledger.storage.store import Store
from gridaccord import read_scenario
from gridaccord.api.run_start import ready_to_resume
from gridaccord.report import command
from gridaccord.results import production
from gridaccord.runs.run_folder import RunFolder
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.release import release
from tests.gridaccord.support import gridaccord
from tests.releases.stored import RELEASE_0_4, RELEASE_0_9, RELEASE_0_10, RELEASES, contents, read_json
from tests.releases.test_format_2 import change

pytestmark = pytest.mark.slow


def files(folder):
    return {path.relative_to(folder): content for path, content in contents(folder).items()}


def columns(run):
    return {
        (file.stem, name): values
        for file in Path(run).glob("tables/*.parquet")
        for name, values in pq.read_table(file).to_pydict().items()
    }


def resume(folder, scenario="run"):
    return gridaccord("run", f"inputs/{scenario}.yaml", "--resume", "-o", folder, "--in-process", "--json")


def begun_again(folder):
    """Do only the first step of `--resume`, and return the end of each sentence that it says."""
    said = []
    ready_to_resume(RunFolder(Path(folder)), read_scenario("inputs/run.yaml"), said.append)
    return [line.rpartition("; ")[2] for line in said]


def is_verified(run):
    return gridaccord("report", run, "--json", "--quiet").json["verified"]


@pytest.mark.parametrize("commit", RELEASES)
def test_a_report_keeps_the_stored_tables_even_without_the_case(work_in, commit):
    work_in(commit)
    shutil.rmtree("inputs")
    before = files("run/tables")
    stored = columns("run")
    assert is_verified("run")
    assert Path("run/report.html").is_file()
    assert columns("run").items() >= stored.items()
    # The page needs tables and columns that the first three releases lack.
    assert (files("run/tables") == before) == (commit in RELEASES[3:])


def test_new_tables_have_the_row_for_outages_that_the_chains_left_out(since_0_10):
    file = Path("run/diagnostics/input.json")
    text = "outages of units or links, which the market does not secure: 1 (block)"
    stored = read_json(file)
    stored["diagnostics"].append(stored["diagnostics"][0] | {"code": "injection-outage-not-secured", "text": text})
    file.write_text(json.dumps(stored))
    shutil.rmtree("run/tables")
    assert is_verified("run")
    [row] = (row for row in pq.read_table("run/tables/warnings.parquet").to_pylist() if row["kind"] == "unsecured")
    assert (row["text"], row["intervals"]) == (text, pq.read_table("run/tables/intervals.parquet").num_rows)


def test_a_report_keeps_the_tables_of_parts(since_0_10):
    before = {path: content for path, content in files("parts").items() if path.suffix == ".parquet"}
    assert is_verified("parts")
    assert {path: content for path, content in files("parts").items() if path.suffix == ".parquet"} == before


def test_a_report_builds_a_damaged_table_again_and_keeps_the_others(work_in):
    work_in(RELEASE_0_9)
    stored = columns("run")
    Path("run/tables/prices.parquet").write_bytes(b"cut")
    bills = Path("run/tables/bills.parquet").read_bytes()
    assert is_verified("run")
    assert columns("run")["prices", "lmp_eur_per_mwh"] == stored["prices", "lmp_eur_per_mwh"]
    assert Path("run/tables/bills.parquet").read_bytes() == bills


def test_a_report_replaces_tables_that_end_before_the_ledgers(work_in):
    work_in(RELEASE_0_9)
    stored = columns("run")
    for file in map(Path("run/tables").joinpath, ("blocks.parquet", "intervals.parquet")):
        pq.write_table(pq.read_table(file).slice(0, 1), file)
    assert is_verified("run")
    assert columns("run")["intervals", "interval"] == stored["intervals", "interval"]


def test_a_new_failure_replaces_only_the_verdict(work_in):
    work_in(RELEASE_0_9)
    before = files("run/tables")
    for ledger in Path("run/consortium").glob("*/chains/hub/ledger.sqlite"):
        change(ledger, "UPDATE certificates SET certificate = flipped(certificate) WHERE height = 3")
    assert gridaccord("report", "run", "--quiet").code == 1
    assert columns("run")["failures", "check"]
    assert {path.stem for path, content in files("run/tables").items() if content != before[path]} == {
        "chains",
        "checks",
        "failures",
    }


def test_the_tables_survive_a_failed_report_and_a_killed_one(work_in, monkeypatch):
    work_in(RELEASE_0_9)
    before = files("run/tables")
    with monkeypatch.context() as failing, pytest.raises(MemoryError):
        failing.setattr(command, "verify_record", Mock(side_effect=MemoryError))
        command.create_report(Path("run"), print)
    assert files("run/tables") == before
    Path("run/tables").rename("run/tables.stored")
    assert is_verified("run")
    assert files("run/tables").items() >= before.items()
    assert not Path("run/tables.stored").exists()


def test_a_run_is_verified_although_its_scenario_is_refused_today(work_in, monkeypatch):
    refuse = Mock(side_effect=ConfigurationError("a later release refuses this"))
    work_in(RELEASE_0_4)
    monkeypatch.setattr(production, "market_of", refuse)
    monkeypatch.setattr(production, "stored_market", refuse)
    assert is_verified("day_ahead")


@pytest.mark.parametrize("run", ["plain", "commitment", "day_ahead"])
def test_an_interrupted_run_with_stores_is_verified(since_0_4, run):
    assert is_verified(run)


def test_a_recovered_run_is_verified(since_0_5):
    ledgers = list(Path("recovered/consortium/delta/chains").glob("*/ledger.sqlite"))
    assert len(ledgers) == 3
    for ledger in ledgers:
        with Store.open(ledger, read_only=True) as store:
            assert store.certificate(store.state.header.height).view > ERA_VIEWS
    assert is_verified("recovered")


@pytest.mark.parametrize("commit", RELEASES)
def test_a_run_begins_again_and_keeps_all_its_files(work_in, commit):
    """The first release has only a finished run."""
    folder = "interrupted" if (work_in(commit) / "interrupted").is_dir() else "run"
    before = files(folder)
    refused = resume(folder, "swept")
    assert "its run began with other values of" in refused.err
    assert files(folder) == before
    assert begun_again(folder) == [f"{folder}/earlier/1 has their results"]
    assert files(f"{folder}/earlier/1") == before
    assert read_json(f"{folder}/manifest.json")["releases"] == [release()]
    assert is_verified(f"{folder}/earlier/1")


@pytest.mark.heavy
def test_a_finished_run_begins_again_only_once(work_in):
    work_in(RELEASE_0_10)
    before = files("run")
    assert resume("run").json["verified"]
    assert "begins again" not in resume("run").err
    assert [path.name for path in Path("run/earlier").iterdir()] == ["1"]
    assert files("run/earlier/1") == before


def test_a_changed_case_is_refused_before_anything_moves(work_in):
    work_in(RELEASE_0_10)
    before = files("interrupted")
    for buses in Path("inputs").glob("*/buses.csv"):
        buses.write_text(buses.read_text() + "\n")
    assert "its run began with other values of case;" in resume("interrupted").err
    assert files("interrupted") == before


@pytest.mark.parametrize("left", [("manifest.json", "scenario.yaml", "stores.json"), ("manifest.json",), ()])
def test_a_move_that_was_killed_is_completed(work_in, left):
    work_in(RELEASE_0_4)
    before = files("interrupted")
    moved = [path for path in Path("interrupted").iterdir() if path.name not in left]
    Path("interrupted/earlier/1").mkdir(parents=True)
    for path in moved:
        path.rename(Path("interrupted/earlier/1", path.name))
    begun_again("interrupted")
    assert read_json("interrupted/manifest.json")["gridaccord"] == release()
    assert files("interrupted/earlier") == {"1" / path: content for path, content in before.items()}


def test_a_run_in_parts_moves_whole(since_0_10):
    before = files("parts-interrupted")
    assert resume("parts-interrupted", "parts").json["verified"]
    assert files("parts-interrupted/earlier/1") == before


def test_inputs_inside_the_folder_of_a_run_stay_there(work_in):
    work_in(RELEASE_0_10)
    case = read_scenario("inputs/run.yaml").case
    shutil.copytree(case, Path("interrupted", case.name))
    shutil.copy("inputs/run.yaml", "interrupted")
    for _ in range(2):
        assert gridaccord("run", "interrupted/run.yaml", "--resume", "-o", "interrupted", "--in-process", "--json").json
    assert not Path("interrupted/earlier/1", case.name).exists()
    assert is_verified("interrupted")
    assert is_verified("interrupted/earlier/1")

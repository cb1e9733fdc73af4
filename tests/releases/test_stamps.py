"""Stored files say their format, and the hashes that identify a run survive new keys."""

import io
import json
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

from actors.fleet.fleet import Fleet
from coordinator.ledger.machine.genesis import decode_genesis
from coordinator.node.cross_chain.escrow_index import EscrowIndex
from coordinator.node.readings.file import BatchFile
from coordinator.node.transactions.transaction_index import TransactionIndex
from gridaccord import GridAccordError, read_scenario, read_tables
from gridaccord.member.gateway.store import Store
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario import sections
from gridaccord.studies.sweep.combinations import read_sweep
from gridaccord.studies.sweep.sweep_folder import SweepFolder
from gridaccord_base.identities import counted_settings
from tests.gridaccord.support import gridaccord
from tests.releases.stored import contents, read_json


def test_a_new_key_counts_only_where_it_is_set():
    class Devices(sections.Devices):
        added: int = 7

    before = counted_settings(sections.Devices())
    assert counted_settings(Devices()) == counted_settings(Devices(added=7)) == before
    assert counted_settings(Devices(added=8)) == {**before, "added": 8}


@pytest.mark.slow
def test_released_inputs_keep_their_hashes(continuable):
    assert RunFolder(continuable / "interrupted").is_of(read_scenario("interrupted/scenario.yaml"))
    assert read_scenario("inputs/run.yaml").config_hash == read_json("interrupted/manifest.json")["config_hash"]
    assert read_sweep(Path("inputs/sweep.yaml")).config_hash == read_json("sweep/manifest.json")["config_hash"]


@pytest.mark.slow
def test_a_later_format_of_a_fleet_or_of_the_progress_is_refused(format_3):
    folder = RunFolder(format_3 / "new")
    part = prepare(read_scenario("inputs/run.yaml"), folder, resume=False).parts[0]
    fleet = Fleet(part.fleets[0], decode_genesis(part.genesis))
    later = io.BytesIO()
    np.savez(later, **{**np.load(io.BytesIO(fleet.snapshot())), "format": "gridaccord-fleet-99"})
    with pytest.raises(GridAccordError, match="upgrade GridAccord"):
        Fleet.restore(part.fleets[0], decode_genesis(part.genesis), later.getvalue())
    (folder.path / "progress.json").write_text('{"format": "gridaccord-progress-99"}')
    with pytest.raises(GridAccordError, match="upgrade GridAccord"):
        folder.progress()


@pytest.mark.slow
def test_a_released_sweep_keeps_its_results(each_release):
    sweep, folder = read_sweep(Path("inputs/sweep.yaml")), SweepFolder(Path("sweep"))
    before = contents("sweep")
    folder.begin(sweep, resume=True)
    assert folder.changes(sweep.combinations).total() == 2
    assert contents("sweep") == before
    folder.keep(sweep.combinations[0], {"objective": 1.0})
    assert folder.row(sweep.combinations[0]) == {"objective": 1.0}
    assert set(before.values()) < set(contents("sweep").values())
    assert read_json("sweep/manifest.json")["state"] == "running"


@pytest.mark.parametrize(
    ("file", "kind", "command"),
    [
        ("run/manifest.json", "run", "report run --quiet"),
        ("interrupted/manifest.json", "run", "run inputs/run.yaml --resume -o interrupted --in-process --quiet"),
        ("sweep/manifest.json", "sweep", "sweep inputs/sweep.yaml --resume -o sweep --quiet"),
        ("sweep/done/*.json", "sweep-row", "sweep inputs/sweep.yaml --resume -o sweep --quiet"),
    ],
)
def test_a_file_of_a_later_release_gets_one_line(format_3, file, kind, command):
    path = next(format_3.glob(file))
    path.write_text(json.dumps({**read_json(path), "format": f"gridaccord-{kind}-99"}))
    before = contents(format_3)
    ran = gridaccord(*command.split())
    (line,) = ran.err.splitlines()
    assert ran.code == 1
    assert path.name in line
    assert line.endswith("upgrade GridAccord")
    assert contents(format_3).items() >= before.items()


@pytest.mark.parametrize("kind", [BatchFile, EscrowIndex, TransactionIndex, Store])
def test_a_database_is_stamped_and_a_later_one_refused(kind, tmp_path):
    kind(tmp_path / "file").close()
    with closing(sqlite3.connect(tmp_path / "file")) as connection:
        assert connection.execute("PRAGMA user_version").fetchone()[0] >= 1
        connection.execute("PRAGMA user_version = 99")
    with pytest.raises(GridAccordError, match="upgrade GridAccord"):
        kind(tmp_path / "file")


@pytest.mark.slow
def test_the_tables_of_a_released_run_open_as_they_are(format_3):
    tables = read_tables("run")
    assert read_tables(folder="run") == read_tables(run="run") == tables
    assert [tables.pop(name).num_rows for name in ("outages", "limits", "voltages", "connection_limits")] == [0] * 4
    assert tables == {file.stem: pq.read_table(file) for file in Path("run/tables").iterdir()}
    assert gridaccord("compare", "run", shutil.copytree("run", "copy"), "--json").code == 0

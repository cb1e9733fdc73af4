"""A backup is whole or absent, and a restore refuses whatever would lose or mix up data."""

import json
import sqlite3
from contextlib import closing
from datetime import UTC, datetime

import pytest

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.storage.store import Store
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.home import Home
from coordinator.node.setup.interval_files import terms_folder
from coordinator.node.setup.modules import MODULES
from gridaccord.retail.invoices.ledger import ELSEWHERE
from tests.coordinator.node.setup.three_regions import OWNERS, Founding
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

LEDGER = "chains/x/ledger.sqlite"


def node(folder, names="abcd"):
    organizations = [{"name": name, "address": f"127.0.0.1:{port}"} for port, name in enumerate(names, 1)]
    settings = Consortium.model_validate({"name": "x", "organizations": organizations, "chains": [{"name": "x"}]})
    create_consortium(settings, folder, datetime.now(UTC), folder)
    genesis = Home(folder / "a").genesis("x")
    Store.create(folder / "a" / LEDGER, genesis, machine_of(genesis, MODULES, Ed25519Scheme())).close()
    return folder / "a"


def refused(problem, *arguments):
    ran = gridaccord(*arguments, "--quiet")
    assert (ran.code, len(ran.err.splitlines())) == (1, 1)
    assert problem in ran.err


def test_a_backup_has_the_committed_data_of_a_gateway_and_cannot_be_started(tmp_path):
    home, backup, again = node(tmp_path / "x"), tmp_path / "it's 100% ?", tmp_path / "again"
    (tmp_path / "disk").mkdir()
    (home / "gateway").symlink_to(tmp_path / "disk")
    with closing(sqlite3.connect(home / "gateway/gateway.sqlite")) as writer:
        writer.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 1; BEGIN; INSERT INTO t VALUES (2)")
        assert json.loads(gridaccord("backup", home, "-o", backup, "--json").out)["heights"] == {"x": 0}
    assert not (backup / "node.yaml").exists()
    assert gridaccord("restore", backup, again).code == 0
    with closing(sqlite3.connect(again / "gateway/gateway.sqlite")) as reader:
        assert reader.execute("SELECT * FROM t").fetchall() == [(1,)]
    assert Home(again).credentials() == Home(home).credentials()
    assert backup.stat().st_mode & 0o077 == again.stat().st_mode & 0o077 == 0


@pytest.mark.slow
def test_a_founding_member_gets_back_its_secrets_its_authority_and_later_terms(tmp_path):
    founding = Founding(tmp_path).prepare_all()
    owner = next(iter(OWNERS.values()))
    founding.fingerprint(owner)
    home = founding.folder / owner
    terms = terms_folder(home / "chains/hub", bytes(range(32)))
    terms.mkdir(parents=True)
    (terms / "interconnection.json").write_text("{}")
    files = [path.relative_to(home) for path in home.rglob("*") if path.is_file()]
    assert gridaccord("backup", home, "-o", tmp_path / "backup").code == 0
    assert gridaccord("restore", tmp_path / "backup", tmp_path / "again").code == 0
    for pattern in ("founding/own.part", "founding/*.secret", "authority/*.key", "hub/regions.json", "terms/*/*"):
        assert any(file.match(pattern) for file in files), pattern
    assert [file for file in files if (tmp_path / "again" / file).read_bytes() != (home / file).read_bytes()] == []


@pytest.mark.slow
def test_mistakes_and_damage_change_nothing(tmp_path):
    home, backup, other, new = node(tmp_path / "x"), tmp_path / "backup", tmp_path / "other", tmp_path / "new"
    gridaccord("backup", home, "-o", backup)
    of_three = gridaccord("backup", node(tmp_path / "y", "abc"), "-o", other, "--json")
    assert "never vote" in of_three.err
    assert raised("restore-needs-recovery", of_three.json["diagnostics"]).subjects == ("x",)
    assert "never vote" in gridaccord("restore", other, tmp_path / "small").err
    before = set(tmp_path.iterdir())
    refused("exists already", "backup", home, "-o", backup)
    refused("inside the folder to back up", "backup", home, "-o", home / "backup")
    refused("exists already", "restore", backup, home)
    refused("has no backup.json", "restore", home, new)
    refused("choose from: x", "restore", backup, home, "--chain", "y")
    refused("another consortium", "restore", backup, tmp_path / "small", "--chain", "x")
    assert "gridaccord recover" in gridaccord("restore", other, tmp_path / "small", "--chain", "x").err
    for folder in (home, backup):
        with closing(sqlite3.connect(folder / LEDGER)) as connection:
            connection.executescript("DELETE FROM state")
    refused(f"{home / LEDGER}: table state", "backup", home, "-o", new)
    refused("has changed since", "restore", backup, new)
    manifest = other / "backup.json"
    manifest.write_text(manifest.read_text().replace("member.yaml", "../member.yaml"))
    refused("is damaged", "restore", other, new)
    assert set(tmp_path.iterdir()) == before


def test_a_backup_of_invoices_names_the_node_that_has_their_ledger(tmp_path):
    home = node(tmp_path / "nodes", "a")
    folder = tmp_path / "invoices"
    folder.mkdir()
    (folder / "tariffs.yaml").touch()
    (folder / ELSEWHERE).write_text(json.dumps({"node": str(home), "chain": "x"}))
    assert str(home) in raised(
        "ledger-not-in-backup", gridaccord("backup", folder, "-o", tmp_path / "copy", "--quiet").err
    )

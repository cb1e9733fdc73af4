"""An encrypted backup writes nothing plain outside the node's folder, and succeeds only if it is whole."""

import errno
import io
import os
import signal
import sqlite3
from contextlib import closing
from pathlib import Path

import pyrage
import pytest

from coordinator.ledger.storage.files import folder_for_copy
from gridaccord.backup import folder, saving
from gridaccord.backup.folder import BackupError, encrypt
from tests.gridaccord.backup.test_folders import node
from tests.gridaccord.support import gridaccord

SECRET = b"load-mill-6"
IDENTITY = pyrage.x25519.Identity.generate()
RECIPIENT = str(IDENTITY.to_public())


@pytest.fixture
def home(tmp_path, monkeypatch):
    home = node(tmp_path / "x")
    (tmp_path / "tmp").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "tmp"))
    (home / "gateway/x").mkdir(parents=True)
    with closing(sqlite3.connect(home / "gateway/x/gateway.sqlite")) as gateway:
        gateway.executescript(f"PRAGMA journal_mode = WAL; CREATE TABLE readings AS SELECT '{SECRET.decode()}'")
    return home


def with_secret(root):
    return [file for file in root.rglob("*") if file.is_file() and SECRET in file.read_bytes()]


def test_a_backup_that_gets_sigterm_had_its_plain_copy_in_the_folder_and_leaves_nothing(home, tmp_path, monkeypatch):
    plain_files = []

    def stopped(plain, target, recipients):
        if target.name == "gateway.sqlite":
            plain_files.extend(with_secret(tmp_path))
            os.kill(os.getpid(), signal.SIGTERM)
        return encrypt(plain, target, recipients)

    monkeypatch.setattr(saving, "encrypt", stopped)
    assert gridaccord("backup", home, "-o", tmp_path / "out/backup", "--recipient", RECIPIENT).code == 143
    assert [file.is_relative_to(home) for file in plain_files] == [True, True]
    assert with_secret(tmp_path) == [home / "gateway/x/gateway.sqlite"]
    assert not [*(tmp_path / "out").iterdir()]


def test_the_next_backup_removes_the_copy_of_a_killed_one_but_not_of_a_running_one(home, tmp_path):
    with folder_for_copy(home / "gateway/x") as in_use:
        abandoned = home / "gateway/x/copy.sqlite.plain-killed"
        abandoned.mkdir()
        (abandoned / "gateway.sqlite").write_bytes(SECRET)
        manifest = saving.save(home, tmp_path / "backup", recipients=[RECIPIENT])
        assert (in_use.exists(), abandoned.exists()) == (True, False)
    assert not [name for name in manifest.sha256 if "plain" in name]


def test_a_folder_that_takes_no_copy_is_backed_up_through_memory(home, tmp_path, monkeypatch):
    def read_only(parent):
        raise OSError(errno.EROFS, os.strerror(errno.EROFS))

    monkeypatch.setattr(saving, "folder_for_copy", read_only)
    (tmp_path / "identity").write_text(str(IDENTITY))
    with closing(sqlite3.connect(home / "gateway/x/gateway.sqlite")) as writer:
        writer.executescript("INSERT INTO readings VALUES ('only in the log')")
        assert saving.save(home, tmp_path / "backup", recipients=[RECIPIENT]).heights == {"x": 0}
    assert gridaccord("restore", tmp_path / "backup", tmp_path / "again", "--identity", tmp_path / "identity").code == 0
    with closing(sqlite3.connect(tmp_path / "again/gateway/x/gateway.sqlite")) as reader:
        assert reader.execute("SELECT count(*) FROM readings").fetchone() == (2,)


@pytest.mark.parametrize("size_bytes", [0, 6_000, 2**16, 2**16 + 6_000])
@pytest.mark.parametrize(
    ("error", "problem"), [(OSError(errno.ENOSPC, "No space left"), "No space left"), (SystemExit(), "incomplete")]
)
def test_a_lost_last_write_fails_the_backup(tmp_path, monkeypatch, size_bytes, error, problem):
    encrypt(io.BytesIO(bytes(size_bytes)), tmp_path / "whole", [RECIPIENT])
    assert pyrage.decrypt(Path(tmp_path, "whole.age").read_bytes(), [IDENTITY]) == bytes(size_bytes)

    class FullDisk(folder._CheckedWriter):
        def __init__(self, stream):
            def write(data):
                if stream.tell() + len(data) > size_bytes:
                    raise error
                return stream.write(data)

            super().__init__(type("File", (), {"write": staticmethod(write)}))

    monkeypatch.setattr(folder, "_CheckedWriter", FullDisk)
    with pytest.raises(BackupError, match=problem if size_bytes % 2**16 or not size_bytes else "check the disk"):
        encrypt(io.BytesIO(bytes(size_bytes)), tmp_path / "cut", [RECIPIENT])

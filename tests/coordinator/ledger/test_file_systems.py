"""Ledgers open from folders that cannot be written to, and writes reach the drive on macOS too."""

import errno
import fcntl
import os
import shutil
import subprocess
import sys
from contextlib import closing
from unittest.mock import Mock

import pytest

from coordinator.ledger.storage.database import create_database
from coordinator.ledger.storage.journal_file import JournalFile
from gridaccord_base.errors import GridAccordError
from tests.support.programs import program

READ = """
import os, pathlib, sys
from coordinator.ledger.storage.database import copy_database, open_database
ledger, copy = map(pathlib.Path, sys.argv[1:])
assert not os.access(ledger.parent, os.W_OK)
copy_database(ledger, copy)
for path in ledger, copy:
    print(*open_database(path, read_only=True).execute("SELECT count(*) FROM state").fetchone())
"""


@pytest.mark.parametrize("left", [(), ("-wal",), ("-wal", "-shm")], ids=["stopped", "copied", "killed"])
def test_every_commit_is_read_from_a_read_only_folder(tmp_path, left):
    folder = tmp_path / "archive"
    folder.mkdir()
    with closing(create_database(tmp_path / "ledger")) as writer:
        assert writer.execute("PRAGMA fullfsync").fetchone() == (1,)
        writer.execute("PRAGMA wal_checkpoint")
        writer.execute("INSERT INTO state VALUES (x'01', x'02')")
        if not left:
            writer.close()
        for end in ("", *left):
            os.chmod(shutil.copy(tmp_path / f"ledger{end}", folder), 0o400)
    folder.chmod(0o500)
    obeying_modes = [program("setpriv"), "--bounding-set=-dac_override", "--inh-caps=-all"] if os.getuid() == 0 else []
    command = [*obeying_modes, sys.executable, "-c", READ, folder / "ledger", tmp_path / "copy"]
    assert subprocess.check_output(command, text=True).split() == ["1", "1"]


def test_a_vote_empties_the_drive_s_cache_where_the_system_has_a_call_for_it(tmp_path, monkeypatch):
    with JournalFile.create(tmp_path / "journal", bytes(32), bytes(32)) as journal:
        full, plain = Mock(side_effect=[0, OSError(errno.ENOTSUP, ""), OSError(errno.EIO, "broken")]), Mock()
        monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
        monkeypatch.setattr(fcntl, "fcntl", full)
        monkeypatch.setattr(os, "fsync", plain)
        journal.append([b"on a local drive"])
        assert (full.call_args.args[1], plain.call_count) == (51, 0)
        journal.append([b"on a network drive"])
        with pytest.raises(GridAccordError, match="broken"):
            journal.append([b"on a broken drive"])
        assert plain.call_count == 1

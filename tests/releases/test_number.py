"""A release has a number and a hash of its source, and each manifest has both."""

import re
import shutil

import pytest

from gridaccord_base import release as module
from gridaccord_base.release import VERSION, release
from tests.gridaccord.support import ROOT, gridaccord
from tests.releases.stored import read_json


@pytest.mark.slow
def test_the_command_and_a_study_name_the_release(tmp_path):
    assert re.fullmatch(rf"{re.escape(VERSION)}\+[0-9a-f]{{12}}", release())
    assert gridaccord("--version").out == f"gridaccord {release()}\n"
    printed = gridaccord("couple", ROOT / "examples/five_buses/grid", "--output", tmp_path, "--json").json
    assert printed["version"] == read_json(tmp_path / "manifest.json")["gridaccord"] == release()


def test_the_hash_follows_the_modules_and_nothing_else(tmp_path, monkeypatch):
    def after_writing(name, content=b"x = 1\n"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
        return release.__wrapped__()

    monkeypatch.setattr(module, "ROOT", tmp_path)
    first = after_writing("actors/one.py")
    assert after_writing("actors/one.py", b"x = 1\r\n") == first
    for other in ("gridaccord/examples/a/b.py", "actors/.ipynb_checkpoints/one-checkpoint.py", "tests/one.py"):
        assert after_writing(other) == first
    changed = after_writing("actors/one.py", b"x = 2\n")
    shutil.rmtree(tmp_path / "actors")
    assert len({first, changed, after_writing("actors/two.py")}) == 3

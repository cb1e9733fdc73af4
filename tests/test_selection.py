"""CI leaves out only what it says: seeds that are not drawn, and long tests with real processes."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.programs import program
from tests.support.selection import commit_of, drawn

ROOT = Path(__file__).parents[1]
SUITE = """
import pytest

def test_quick(): pass

@pytest.mark.slow
@pytest.mark.sample(2, keep=[7])
@pytest.mark.parametrize("seed", range(50))
def test_family(seed): pass

@pytest.mark.slow
@pytest.mark.processes(ci="tls")
def test_short(): pass

@pytest.mark.slow
@pytest.mark.processes
def test_long(): pass
"""


def run(folder, *options, more=""):
    shutil.copy(ROOT / "tests/conftest.py", folder)
    (folder / "pytest.ini").write_text(f"[pytest]\npythonpath = {ROOT}\nmarkers =\n slow\n sample\n processes\n")
    (folder / "test_suite.py").write_text(SUITE + more)
    command = [sys.executable, "-m", "pytest", "-n", "1", "-v", *options]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def test_each_commit_draws_other_seeds_until_all_have_run():
    draws = [drawn(range(20), 3, f"commit {number}") for number in range(60)]
    assert {len(seeds) for seeds in draws} == {3}
    assert set().union(*draws) == set(range(20))


def test_the_commit_is_read_from_loose_and_packed_references(tmp_path):
    git = [program("git"), "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for arguments in (["init"], ["commit", "--allow-empty", "--message", "Begin"]):
        subprocess.run([*git, *arguments], cwd=tmp_path, check=True, capture_output=True)
    head = subprocess.check_output([*git, "rev-parse", "HEAD"], cwd=tmp_path, text=True).strip()
    assert commit_of(tmp_path) == head
    subprocess.run([*git, "pack-refs", "--all"], cwd=tmp_path, check=True)
    assert commit_of(tmp_path) == head


@pytest.mark.slow
def test_ci_leaves_out_only_long_tests_with_real_processes(tmp_path):
    first = run(tmp_path, "--ci")
    assert first.returncode == 0, first.stdout
    assert "of 4 test functions, left out: 1\n  1: long tests with real processes" in first.stdout
    assert "PASSED test_suite.py::test_family[7]" in first.stdout
    assert " 5 passed" in first.stdout
    second = run(tmp_path, "--rest")
    assert "PASSED test_suite.py::test_long" in second.stdout
    assert " 1 passed" in second.stdout


@pytest.mark.slow
def test_a_skip_fails_ci(tmp_path):
    ran = run(tmp_path, "--ci", more="\ndef test_lazy(): pytest.skip('no mood')\n")
    assert "  1: no mood" in ran.stdout
    assert "not allowed: no mood\n" in ran.stdout
    assert ran.returncode == 1

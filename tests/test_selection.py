"""CI leaves out only what it says: heavy cases, seeds that are not drawn, and long tests with real processes."""

import re
import shutil
import subprocess
import sys
from argparse import ArgumentTypeError
from pathlib import Path

import pytest

from tests.support.programs import program
from tests.support.selection import SUBJECTS, commit_of, drawn, read_part

ROOT = Path(__file__).parents[1]
SUITE = """
import pytest
from tests.support.selection import SUBJECTS

def test_quick(): pass

@pytest.mark.slow
@pytest.mark.sample(2, keep=[7])
@pytest.mark.parametrize("seed", range(50))
def test_family(seed): pass

@pytest.mark.slow
@pytest.mark.parametrize("subject", [pytest.param(one, marks=pytest.mark.processes(ci=one)) for one in SUBJECTS])
def test_short(subject): pass

@pytest.mark.slow
@pytest.mark.processes
def test_long(): pass

@pytest.mark.heavy(keep=["small"])
@pytest.mark.sample(1, of="size", keep=["large"])
@pytest.mark.parametrize("size", ["small", "large"])
def test_sizes(size): pass

@pytest.mark.heavy
@pytest.mark.sample(1, keep=[3])
@pytest.mark.parametrize("seed", [3, 4])
def test_heavy_family(seed): pass
"""
BEYOND_CI = {
    "several hosts": """
        actors/cluster/test_confinement benchmarks/test_lost_hosts coordinator/node/setup/test_founding_hosts
        gridaccord/backup/test_failover gridaccord/runs/test_machines
    """,
    "nodes of older releases": "releases/test_live_upgrade releases/test_new_terms",
    "real nodes": """
        benchmarks/test_idle_chain benchmarks/test_tiny_runs coordinator/node/byzantine/test_validators
        coordinator/node/network/test_attacks coordinator/node/network/test_failover
        coordinator/node/network/test_interface coordinator/node/network/test_refusals
        coordinator/node/readings/test_kills coordinator/node/test_real_processes
        coordinator/extensions/treasury/test_live coordinator/extensions/treasury/test_approvers_live
        docs/test_walks examples/test_consortium examples/test_trade examples/test_founding examples/test_gateway
        gridaccord/retail/invoices/test_live gridaccord/retail/meter_imports/test_live_node
        gridaccord/member/gateway/test_live_bidding gridaccord/runs/test_interruptions
        gridaccord/runs/test_ready gridaccord/web/test_consent gridaccord/web/test_pages test_other_machines
        gridaccord/backup/test_safe_keys examples/test_county examples/test_devices examples/test_money
        examples/test_members examples/test_operate examples/test_practice examples/test_neighbours
        examples/test_unattended
    """,
    "Ray": """
        actors/cluster/test_ray_cluster actors/cluster/test_shared_disk actors/cluster/test_warming_up
        examples/test_notebooks examples/test_tutorial gridaccord/inputs/series_files/test_scenarios
        gridaccord/runs/test_daily_plans gridaccord/runs/test_examples gridaccord/runs/test_groups
        gridaccord/runs/test_processes gridaccord/runs/test_patience
        gridaccord/runs/test_committees gridaccord/runs/test_two_stages gridaccord/simulation/test_on_ray
        gridaccord/studies/adequacy/test_sampling gridaccord/studies/benefit/test_by_hand
        gridaccord/studies/parts/test_jobs gridaccord/studies/sweep/test_sweeping
        gridaccord/studies/sizing/test_workers gridaccord/markets/feeders/test_many
    """,
}
"""The files with tests of real processes that CI leaves out, by what these tests start."""


def run(folder, *options, more="", commit="a" * 40):
    (folder / ".git").mkdir(exist_ok=True)
    (folder / ".git/HEAD").write_text(commit)
    shutil.copy(ROOT / "tests/conftest.py", folder)
    (folder / "pytest.ini").write_text(
        f"[pytest]\npythonpath = {ROOT}\nmarkers =\n slow\n heavy\n sample\n processes\n"
    )
    (folder / "test_suite.py").write_text(SUITE + more)
    command = [sys.executable, "-m", "pytest", "-v", *options]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def test_each_subject_is_in_ci_and_only_listed_files_leave_tests_out():
    marks = {
        (file.relative_to(ROOT / "tests").with_suffix("").as_posix(), subject)
        for file in (ROOT / "tests").rglob("*.py")
        if file != Path(__file__)
        for subject in re.findall(r'mark\.processes(?:\(ci="(\w+)"\))?', file.read_text(encoding="utf-8"))
    }
    assert {subject for _, subject in marks if subject} == {*SUBJECTS}
    listed = set(" ".join(BEYOND_CI.values()).split())
    assert {file for file, subject in marks if not subject} == listed, "remove the mark, or update BEYOND_CI"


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
def test_ci_leaves_out_only_heavy_cases_and_long_tests_and_has_fixed_seeds(tmp_path):
    first = run(tmp_path, "--ci", "-n", "1")
    assert first.returncode == 0, first.stdout
    assert first.stdout.splitlines()[-2:] == [
        "of 6 test functions, left out: 1",
        "  1: heavy tests and long tests with real processes, which `make test ALL=1` runs",
    ]
    assert "PASSED test_suite.py::test_family[7]" in first.stdout
    assert "PASSED test_suite.py::test_heavy_family[3]" in first.stdout
    assert "PASSED test_suite.py::test_sizes[small]" in first.stdout
    assert f" {6 + len(SUBJECTS)} passed" in first.stdout
    assert "PASSED" not in run(tmp_path, "--ci", "--rest", commit="b" * 40).stdout
    second = run(tmp_path, "--rest", "-rp")
    assert "PASSED test_suite.py::test_long" in second.stdout
    assert second.stdout.count("PASSED test_suite.py::test_family[") == 2
    assert " 5 passed" in second.stdout


@pytest.mark.slow
def test_ci_and_the_parts_of_different_commits_run_each_case_once(tmp_path):
    runs = [
        run(tmp_path, "--ci"),
        run(tmp_path, "--all-seeds", "--part", "1/2"),
        run(tmp_path, "--all-seeds", "--part", "2/2", commit="b" * 40),
    ]
    passed = [re.findall(r"::(\S+) PASSED", ran.stdout) for ran in runs]
    assert min(map(len, passed)) > 10
    assert sum(map(len, passed)) == len(set().union(*passed)) == 56 + len(SUBJECTS)


@pytest.mark.parametrize("text", ["0/6", "7/6", "2", "1/0", "a/b"])
def test_a_part_that_does_not_exist_is_refused(text):
    with pytest.raises(ArgumentTypeError, match="write 2/6"):
        read_part(text)


@pytest.mark.slow
def test_a_kept_case_that_is_gone_fails_ci(tmp_path):
    ran = run(tmp_path, "--ci", more="\n@pytest.mark.heavy(keep=['old'])\ndef test_renamed(): pass\n")
    assert ran.stdout.endswith("CI lacks: test_suite.py::test_renamed[old]\n")
    assert ran.returncode == 1


@pytest.mark.slow
def test_a_skip_fails_ci(tmp_path):
    ran = run(tmp_path, "--ci", more="\ndef test_lazy(): pytest.skip('no mood')\n")
    assert "  1: no mood" in ran.stdout
    assert "not allowed: no mood\n" in ran.stdout
    assert ran.returncode == 1


@pytest.mark.slow
def test_a_subject_without_a_test_fails_ci(tmp_path):
    ran = run(tmp_path, "--ci", "-k", "not wheel")
    assert ran.stdout.endswith("no test with real processes has passed for: wheel\n")
    assert ran.returncode == 1

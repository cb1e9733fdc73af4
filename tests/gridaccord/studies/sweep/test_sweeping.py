"""Sweeps on a Ray cluster whose nodes and workers are killed; finished combinations are not run again."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from gridaccord.studies.sweep.combinations import read_sweep
from gridaccord.studies.sweep.sweeping import run_combination
from tests.actors.cluster.ray_nodes import WITHIN_S, RayNodes, descendants, end, environment, ray_nodes, title, wait
from tests.gridaccord.studies.sweep.support import sweep_file
from tests.gridaccord.support import folder_that_hides_modules
from topology.case_files import read_case

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="finds the processes of a node in /proc"),
]
GRIDACCORD = Path(sys.executable).with_name("gridaccord")
HOURS = 12
SWEEP_IN_PYTHON = """
import os, sys
from pathlib import Path
import pyarrow.parquet as pq
from gridaccord.studies.sweep.combinations import read_sweep
from gridaccord.studies.sweep.sweeping import sweep
from actors.cluster.connection import connected
from gridaccord_base.errors import GridAccordError
file, folder = map(Path, sys.argv[1:3])
os.environ["RAY_AUTH_MODE"] = "token"
os.environ["RAY_AUTH_TOKEN"] = "0123456789abcdef"
try:
    with connected(sys.argv[3]):
        pass
except GridAccordError as error:
    print(error)
del os.environ["RAY_AUTH_MODE"]
with connected("local", 1):
    pass
os.environ["RAY_AUTH_MODE"] = "disabled"
pq.write_table(sweep(read_sweep(file), folder / "results", address=sys.argv[3]), folder / "returned.parquet")
"""


@pytest.fixture(scope="module")
def nodes() -> Iterator[RayNodes]:
    with ray_nodes() as started:
        yield started


def start_sweep(nodes: RayNodes, file: Path, results: Path, *options: str) -> subprocess.Popen[str]:
    """Start `gridaccord sweep` on a cluster, in a folder with files that have the names of GridAccord's packages."""
    command = [str(GRIDACCORD), "sweep", str(file), "-o", str(results), "--json", *options]
    folder = folder_that_hides_modules(file.parent)
    surroundings = environment() | {"RAY_ADDRESS": nodes.address}
    return subprocess.Popen(
        command, cwd=folder, env=surroundings, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )


def ended(process: subprocess.Popen[str]) -> dict[str, object]:
    """Wait until the command ends without an error, and return its output."""
    out, err = process.communicate(timeout=WITHIN_S)
    assert process.returncode == 0, err
    document = json.loads(out)
    assert isinstance(document, dict)
    return document


@pytest.mark.processes
def test_a_sweep_goes_on_without_a_node_that_is_killed_and_then_with_new_seeds(nodes: RayNodes, tmp_path: Path) -> None:
    file, results = sweep_file(tmp_path, intervals=HOURS), tmp_path / "results"
    second = nodes.add()
    running = start_sweep(nodes, file, results)
    wait(lambda: any("combination" in title(one) for one in descendants(second)), "a task on the second node")
    nodes.kill(second)
    said = ended(running)
    assert (said["combinations"], said["kept"], said["failed"]) == (6, 0, 0)
    table = pq.read_table(results / "results.parquet")
    longer = sweep_file(tmp_path, intervals=HOURS, seeds=[1, 2, 3, 4, 5])
    stopped = start_sweep(nodes, longer, results, "--resume")
    wait(lambda: len(list((results / "done").glob("*.json"))) > 6 or stopped.poll() is not None, "a new combination")
    stopped.send_signal(signal.SIGINT)
    assert "interrupted; continue with: gridaccord sweep" in stopped.communicate(timeout=WITHIN_S)[1]
    assert stopped.returncode == 130
    said = ended(start_sweep(nodes, longer, results, "--resume"))
    assert said["combinations"] == 10
    assert 7 <= int(str(said["kept"])) < 10
    plan = read_sweep(longer)
    extended = {tuple(row[key] for key in ("batteries.west.energy_mwh", "seed")): row for row in rows(results)}
    for row in table.to_pylist():
        assert row["worst_gap"] <= 1e-6
        mine = extended[row["batteries.west.energy_mwh"], row["seed"]]
        assert {**mine, "combination": None} == {**row, "combination": None}, "kept as it was, seconds and all"
    for number in (0, len(plan.combinations) - 1):
        combination = plan.combinations[number]
        here = run_combination(combination, read_case(combination.scenario.case))
        there = rows(results)[number]
        assert {key: there[key] for key in here if key != "seconds"} == {k: here[k] for k in here if k != "seconds"}


@pytest.mark.processes
def test_a_combination_whose_worker_keeps_crashing_is_a_named_failure(nodes: RayNodes, tmp_path: Path) -> None:
    file, results = sweep_file(tmp_path, intervals=4, parameters={}, seeds=[1, 2]), tmp_path / "results"
    running = start_sweep(nodes, file, results)
    assert not descendants(running.pid), "RAY_ADDRESS names a cluster, so none is started"
    killed: set[int] = set()

    def kill_first() -> bool:
        found = {one for one in descendants(nodes.head) if "combination 0" in title(one)} - killed
        killed.update(found)
        for one in found:
            end(one)
        return running.poll() is not None

    wait(kill_first, "the end of the sweep")
    said = running.communicate()[1]
    assert running.returncode == 1
    assert "combination 0: its worker crashed on attempt 1 of 3: The worker died unexpectedly" in said
    first, second = rows(results)
    assert str(first["error"]).startswith("its worker crashed 3 times")
    assert second["error"] is None
    assert len(killed) == 3


@pytest.mark.processes
def test_python_warns_of_failed_combinations(nodes: RayNodes, tmp_path: Path) -> None:
    """The program has had a local Ray before, whose token it must not demand from the workers of this cluster."""
    file = sweep_file(tmp_path, intervals=1, parameters={"market.round_limit": [50, 1]}, seeds=[1])
    command = [sys.executable, "-c", SWEEP_IN_PYTHON, file, tmp_path, nodes.address]
    ran = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=WITHIN_S, check=False)
    assert ran.returncode == 0, ran.stderr
    assert re.search(r"SweepWarning: .*1 of 2 combinations failed; .* error is: no agreement within 1", ran.stderr)
    assert "uses no token, but this process demands one" in ran.stdout
    good, failed = pq.read_table(tmp_path / "returned.parquet").to_pylist()
    units = [key for key in good if key.startswith("profit_unit-")]
    assert sum(good[key] for key in units) == pytest.approx(good["profit"])
    assert {failed[key] for key in units} == {None}


def rows(folder: Path) -> list[dict[str, object]]:
    found: list[dict[str, object]] = pq.read_table(folder / "results.parquet").to_pylist()
    return found

"""A run with validators on several machines. Addresses of this machine stand for them."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from actors.cluster.machines.ports import free_ports
from tests.actors.cluster.ray_nodes import descendants, ray_nodes, title, wait
from tests.gridaccord.runs.support import PATIENT, WITHIN_S, events, of_kind, scenario_file, start_run

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="uses 127.0.0.2, and finds the processes of a node in /proc"),
]
FIRST, SECOND = "127.0.0.1", "127.0.0.2"


def validators(node: int) -> int:
    """Return the number of processes with validators on a Ray node."""
    return sum("ValidatorHost" in title(one) for one in descendants(node))


def failed(process: subprocess.Popen[bytes], folder: Path) -> str:
    """Wait until a run has failed, and return its error."""
    assert process.wait(timeout=WITHIN_S) == 1
    return folder.with_suffix(".err").read_text(encoding="utf-8")


@pytest.mark.processes
def test_validators_run_on_the_machines_of_the_scenario_or_nothing_starts(tmp_path: Path) -> None:
    with ray_nodes() as nodes:
        cluster: dict[str, object] = {"address": nodes.address, "port": min(free_ports(4))}
        cluster["hosts"] = {"alpha": FIRST, "bravo": FIRST, "charlie": SECOND, "delta": SECOND}
        cluster["folder"] = str(tmp_path / "disk")
        scenario, folder = scenario_file(tmp_path, intervals=1, cluster=cluster, market=PATIENT), tmp_path / "run"
        early = tmp_path / "early"
        assert f"no Ray node is at {SECOND}; use addresses from {FIRST}" in failed(start_run(scenario, early), early)
        second = nodes.add(SECOND)
        running = start_run(scenario, folder)
        wait(lambda: of_kind(events(folder), "interval_opened") or running.poll() is not None, "an interval", WITHIN_S)
        assert validators(second) == 2
        assert len(list(tmp_path.glob("disk/*/chains/hub/ledger.sqlite"))) == 2
        assert running.wait(timeout=WITHIN_S) == 0, folder.with_suffix(".err").read_text(encoding="utf-8")
    assert len(of_kind(events(folder), "interval_ended")) == 1
    assert len(list(folder.glob("consortium/*/chains/hub/ledger.sqlite"))) == 4
    assert not list((tmp_path / "disk").iterdir())

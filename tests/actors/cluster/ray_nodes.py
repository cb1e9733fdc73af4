"""Starts and stops a Ray cluster of several nodes on this machine."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from actors.cluster.machines.ports import free_ports

RAY = (sys.executable, str(Path(__file__).with_name("confined_ray.py")))
WITHIN_S = 600.0
"""Longest wait in seconds. The machine may be several times slower than usual."""
ENVIRONMENT = {
    "RAY_AUTH_MODE": "disabled",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_worker_niceness": "0",
    "RAY_health_check_initial_delay_ms": "0",
    "RAY_health_check_period_ms": "1000",
    "RAY_health_check_timeout_ms": "30000",
    "RAY_health_check_failure_threshold": "5",
}


def environment() -> dict[str, str]:
    """Return the environment variables for all processes that start or use a cluster."""
    return {**os.environ, **ENVIRONMENT}


class RayNodes:
    """A head node and further nodes. Drivers connect to `address`."""

    def __init__(self, head_cpus: int = 1) -> None:
        self._folder = Path(tempfile.mkdtemp(prefix="ray-"))
        self._log = (self._folder / "start.log").open("wb")
        (port,) = free_ports(1)
        self.address = f"127.0.0.1:{port}"
        head = (
            "--head",
            f"--port={port}",
            "--node-ip-address=127.0.0.1",
            "--include-dashboard=false",
            f"--temp-dir={self._folder}",
        )
        self._nodes = [self._start(*head, cpus=head_cpus)]
        try:
            wait(self._answers, "the head of the Ray cluster")
        except BaseException:
            self.close()
            raise

    @property
    def head(self) -> int:
        """The process id of the head node."""
        return self._nodes[0].pid

    def add(self, host: str = "127.0.0.1") -> int:
        """Start another node with one CPU at an address of this machine. Return its process id."""
        node = self._start(f"--address={self.address}", f"--node-ip-address={host}")
        self._nodes.append(node)
        wait(lambda: self._started() == len(self._nodes), "another node of the Ray cluster")
        return node.pid

    def kill(self, node: int) -> None:
        """Kill a node with all its processes. They cannot notify the others."""
        for process in (*descendants(node), node):
            end(process)

    def close(self) -> None:
        """Kill all nodes and remove their files."""
        for node in self._nodes:
            self.kill(node.pid)
            node.wait()
        self._log.close()
        shutil.rmtree(self._folder, ignore_errors=True)

    def _start(self, *options: str, cpus: int = 1) -> subprocess.Popen[bytes]:
        command = [*RAY, "start", "--block", f"--num-cpus={cpus}", "--object-store-memory=100000000", *options]
        return subprocess.Popen(command, env=environment(), stdout=self._log, stderr=self._log)

    def _started(self) -> int:
        """Return the number of nodes that have started."""
        return (self._folder / "start.log").read_text(errors="replace").count("Ray runtime started")

    def _answers(self) -> bool:
        if self._nodes[0].poll() is not None:
            raise AssertionError((self._folder / "start.log").read_text(errors="replace"))
        command = [*RAY, "health-check", f"--address={self.address}"]
        return subprocess.run(command, env=environment(), capture_output=True, check=False).returncode == 0


@contextmanager
def ray_nodes(head_cpus: int = 1) -> Iterator[RayNodes]:
    """Provide a cluster, and remove it at the end."""
    nodes = RayNodes(head_cpus)
    try:
        yield nodes
    finally:
        nodes.close()


def wait(condition: Callable[[], object], what: str, within_s: float = WITHIN_S) -> None:
    """Wait until a condition holds. `what` names it in the error."""
    deadline = time.monotonic() + within_s
    while not condition():
        assert time.monotonic() < deadline, f"{what}: not within {within_s} s"
        time.sleep(0.05)


def end(process: int) -> None:
    """Kill a process, unless it has already ended."""
    try:
        os.kill(process, signal.SIGKILL)
    except ProcessLookupError:
        return


def descendants(process: int) -> list[int]:
    """Return the ids of all child processes and of their children, the youngest generation first."""
    children: dict[int, list[int]] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            parent = int(stat.read_text().rpartition(")")[2].split()[1])
        except OSError, IndexError:
            continue
        children.setdefault(parent, []).append(int(stat.parent.name))
    found = [process]
    for one in found:
        found.extend(children.get(one, ()))
    return found[:0:-1]


def title(process: int) -> str:
    """Return the title of a process, or an empty text if it has ended. The title of a Ray worker names its task."""
    try:
        return Path(f"/proc/{process}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
    except OSError:
        return ""

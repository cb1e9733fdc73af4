"""Runs `gridaccord` and other programs of this checkout as processes.

`Forked` starts a program as a fork of a process that has imported the code already. That saves each node seconds.
`python -m benchmarks.processes FD` is that process.
"""

from __future__ import annotations

import faulthandler
import os
import runpy
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from functools import cache
from importlib import import_module
from multiprocessing import Pipe
from multiprocessing.connection import Connection
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SERVE = ("-c", "import typer; from gridaccord.cli.consortium.serve import serve; typer.run(serve)")
"""The arguments for Python that run a node. The folder of the node follows."""


def environment() -> dict[str, str]:
    """Return the environment for processes. With a shared cache, they compile each module only once.

    It lacks what this process has set for itself.
    """
    own = ("PYTHONDONTWRITEBYTECODE", "GRPC_SSL_CIPHER_SUITES", "GRPC_VERBOSITY")
    kept = {name: value for name, value in os.environ.items() if name not in own}
    if not sys.dont_write_bytecode:
        return kept  # The usual cache serves. Another one would compile all libraries again.
    return {"PYTHONPYCACHEPREFIX": str(Path(tempfile.gettempdir()) / f"gridaccord-cache-{os.getuid()}"), **kept}


def gridaccord(*arguments: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Run a `gridaccord` command of this checkout."""
    command = [sys.executable, "-m", "gridaccord.cli", *map(str, arguments)]
    return subprocess.run(
        command, capture_output=True, text=True, check=check, cwd=ROOT, timeout=120, env=environment()
    )


class Forked:
    """A Python program that runs, with the methods of `subprocess.Popen` that are in use.

    `arguments` are those for Python: `-c CODE ...` or `-m MODULE ...`. Standard error goes to the end of `log`.
    """

    def __init__(self, arguments: Sequence[str], log: Path) -> None:
        self._connection, other = Pipe()
        socket.send_fds(_forking()[0], [b"."], [other.fileno()])
        other.close()
        self._connection.send((list(arguments), str(log)))
        self.pid: int = self._connection.recv()
        self.returncode: int | None = None

    def poll(self) -> int | None:
        """Return the exit code, or None while the process runs."""
        return self.returncode if self.returncode is not None or not self._connection.poll() else self.wait()

    def wait(self, timeout_s: float | None = None) -> int:
        """Wait for the end of the process, and return its exit code."""
        if self.returncode is None:
            if not self._connection.poll(timeout_s):
                raise subprocess.TimeoutExpired("python", timeout_s or 0.0)
            self.returncode = int(self._connection.recv())
            self._connection.close()
        return self.returncode

    def terminate(self) -> None:
        """Ask the process to end, if it still runs."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """End the process at once, if it still runs."""
        self.send_signal(signal.SIGKILL)

    def send_signal(self, number: int) -> None:
        """Send a signal to the process, if it still runs."""
        if self.poll() is None:
            os.kill(self.pid, number)


@cache
def _forking() -> tuple[socket.socket, subprocess.Popen[bytes]]:
    """Start the process that forks, and return it with the socket to it. It ends together with this one."""
    mine, other = socket.socketpair()
    with other:
        command = [sys.executable, "-m", "benchmarks.processes", str(other.fileno())]
        process = subprocess.Popen(command, cwd=ROOT, env=environment(), pass_fds=[other.fileno()])
    return mine, process


def _fork_on_request(control: socket.socket) -> None:
    """Fork a supervisor for each connection that arrives, until the other end is closed."""
    import_module("coordinator.node.node")
    import_module("gridaccord.cli.consortium.serve")
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while descriptors := socket.recv_fds(control, 1, 1)[1]:
        if os.fork():
            os.close(descriptors[0])
        else:
            control.close()
            _supervise(Connection(descriptors[0]))
            return


def _supervise(connection: Connection) -> None:
    """Fork the program, tell its process number, and at its end its exit code."""
    arguments, log = connection.recv()
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    program = os.fork()
    if not program:
        connection.close()
        _run(arguments, log)
        return
    connection.send(program)
    connection.send(os.waitstatus_to_exitcode(os.waitpid(program, 0)[1]))


def _run(arguments: Sequence[str], log: str) -> None:
    """Run a program as Python would, with these arguments."""
    errors = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    os.dup2(os.open(os.devnull, os.O_RDWR), sys.stdout.fileno())
    os.dup2(errors, sys.stderr.fileno())
    faulthandler.enable()
    option, program, *rest = arguments
    sys.argv = [option, *rest]
    if option == "-m":
        runpy.run_module(program, run_name="__main__", alter_sys=True)
    else:
        exec(compile(program, "<string>", "exec"), {"__name__": "__main__"})


if __name__ == "__main__":
    _fork_on_request(socket.socket(fileno=int(sys.argv[1])))

"""Spares the commands of pages and benchmarks their imports. One process imports the code, and forks for each.

`programs` returns a folder for `PATH`. Its `gridaccord` and `python` are `stand_in.py`, which hands its arguments,
streams, folder and environment to a fork, passes signals on, and ends with the fork's exit code.
As in all tests, a run with `--in-process` takes place on a simulated clock, and audits in its own process.
"""

from __future__ import annotations

import atexit
import gc
import marshal
import os
import runpy
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import nullcontext, suppress
from functools import cache
from importlib import import_module
from pathlib import Path
from select import select
from shutil import rmtree
from threading import Thread

from benchmarks.processes import ROOT, environment
from gridaccord_base.release import release
from tests.support.inline_audits import inline_audits
from tests.support.simulated_runs import simulated_runs

_LARGEST_REQUEST = 2**17
_WITHOUT_CHECKOUT = f"import sys; sys.path.append('.'); from {__name__} import main; sys.path.remove('.'); main()"
"""Takes only the code of the tests from the checkout, because the installed packages come first."""


@cache
def programs(installed_python: Path | None = None) -> Path:
    """Start the process that forks, and return the folder of its programs. The process ends together with this one.

    The programs use the checkout, or else only the packages of `installed_python`.
    """
    python = installed_python or sys.executable
    start = ("-P", "-c", _WITHOUT_CHECKOUT) if installed_python else ("-m", __name__)
    folder = Path(tempfile.mkdtemp(prefix="pages-"))
    source = Path(__file__).with_name("stand_in.py").read_text(encoding="utf-8")
    for name in ("gridaccord", "python"):
        (folder / name).write_text(f"#!{python} -IS\n{source}", encoding="utf-8")
        (folder / name).chmod(0o755)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(str(folder / "socket"))
        listener.listen()
        server = subprocess.Popen(
            [python, *start, str(listener.fileno())],
            cwd=ROOT,
            env=environment() | ({"PYTHONPATH": ""} if installed_python else {}),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            pass_fds=[listener.fileno()],
        )
    atexit.register(rmtree, folder)
    atexit.register(server.communicate)
    return folder


def _import_commands() -> None:
    for _, module in import_module("gridaccord.cli").COMMANDS.values():
        import_module(module)
    for module in ("coordinator.node.node", "gridaccord.api.studies", "pandas"):
        import_module(module)
    release()  # Each fork would hash the source again.
    gc.freeze()


def _next_request(listener: socket.socket) -> socket.socket:
    """Fork for each connection, and return it in the fork. The server itself ends when its input is closed."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while sys.stdin not in select([listener, sys.stdin], [], [])[0]:
        connection, _ = listener.accept()
        if not os.fork():
            listener.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            return connection
        connection.close()
    os._exit(0)


def _become(connection: socket.socket) -> list[str]:
    """Fork the program, and return its arguments there. This process stays behind to supervise it."""
    request, streams, _, _ = socket.recv_fds(connection, _LARGEST_REQUEST, 3)
    arguments, folder, variables, umask = marshal.loads(request)
    if program := os.fork():
        for stream in streams:
            os.close(stream)
        _supervise(program, connection)
    os.setpgid(0, 0)  # Linux would give a new session its own share of the cores, whatever its priority.
    connection.close()
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    os.chdir(folder)
    os.umask(umask)
    os.environ.update(variables)
    return arguments


def _supervise(program: int, connection: socket.socket) -> None:
    """Pass signals on, and report the exit code. If the stand-in is killed, so are the program and its children."""

    def pass_signals_on() -> None:
        with suppress(OSError):
            while number := connection.recv(1):
                os.kill(program, number[0])
            os.killpg(program, signal.SIGKILL)

    Thread(target=pass_signals_on, daemon=True).start()
    code = os.waitstatus_to_exitcode(os.waitpid(program, 0)[1])
    with suppress(OSError):
        connection.send(bytes([code if code >= 0 else 128 - code]))
    os._exit(0)


def _run(program: str, *arguments: str) -> None:
    """Run `gridaccord ...`, or `python` with a file, `-m`, `-c` or `-`, as the real programs would."""
    if Path(program).name == "gridaccord":
        sys.argv = [program, *arguments]
        import_module("gridaccord.cli").main()
    elif arguments[0] == "-m":
        sys.argv = list(arguments[1:])
        sys.path.insert(0, os.getcwd())
        runpy.run_module(arguments[1], run_name="__main__", alter_sys=True)
    elif arguments[0] in ("-", "-c"):
        code = sys.stdin.read() if arguments[0] == "-" else arguments[1]
        sys.argv = [arguments[0], *arguments[1 + (arguments[0] == "-c") :]]
        sys.path.insert(0, "")
        exec(compile(code, "<string>", "exec"), {"__name__": "__main__"})
    else:
        sys.argv = list(arguments)
        sys.path.insert(0, str(Path(arguments[0]).resolve().parent))
        runpy.run_path(str(Path(arguments[0]).resolve()), run_name="__main__")
        _note_plots(Path(arguments[0]))


def _note_plots(script: Path) -> None:
    """Write the points of all lines and bars that a script has plotted beside it. `pictures.py` compares them."""
    if (pyplot := sys.modules.get("matplotlib.pyplot")) and pyplot.get_fignums():
        axes = [one for number in pyplot.get_fignums() for one in pyplot.figure(number).axes]
        points = [line.get_xydata() for one in axes for line in one.lines]
        points += [bar.get_bbox().get_points() for one in axes for bar in one.patches]
        script.with_suffix(".plotted").write_text(" ".join(f"{value:.6g}" for part in points for value in part.flat))


def main() -> None:
    gc.set_threshold(50_000)  # As in `tests/conftest.py`.
    _import_commands()
    command = _become(_next_request(socket.socket(fileno=int(sys.argv[1]))))
    with simulated_runs(), inline_audits() if "--in-process" in command else nullcontext():
        _run(*command)


if __name__ == "__main__":
    main()

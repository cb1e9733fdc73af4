"""Runs the nodes and gateways of a test as simulated processes, on the clock and the network of `actors.virtual_time`.

Inside `simulated()`, a test reads as one with real processes. Programs run whenever the test waits: in `asyncio.run`,
in `time.sleep`, in a command of `tests.gridaccord.support.gridaccord`, or for the end of a program. Work takes no time.
Keys and all other draws follow a seed. A kill drops whatever is in memory, but it never interrupts a write.
"""

from __future__ import annotations

import asyncio
import fcntl
import io
import os
import random
import selectors
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch
from urllib.error import HTTPError
from urllib.parse import urlsplit

from prometheus_client import generate_latest

from actors.virtual_time.clock import Clock
from actors.virtual_time.network import Network
from actors.virtual_time.processes import PROCESS, Process
from benchmarks.processes import SERVE, Forked
from benchmarks.week.global_clock import outside_event_loop, simulated_time
from coordinator.node.node import serve_folder
from coordinator.node.setup.log import Log
from gridaccord.cli.consortium.serve import _show_grid
from gridaccord_base.settings import read_settings
from tests.support.shortcuts import shortcuts

START_S = 1_735_689_600
"""2025-01-01T00:00Z. It is past, so a certificate with the date of the real clock is never valid by chance."""
_LATENCY_S = 0.005
_LONGEST_WAIT_S = 600.0
_flock = fcntl.flock
_sleep = time.sleep


class Simulation:
    """The programs share one event loop. Each `asyncio.run` of the test has its own, as if in another process."""

    current: Simulation | None = None

    def __init__(self, loop: asyncio.AbstractEventLoop, patches: ExitStack) -> None:
        self.loop = loop
        self.patches = patches
        self.network = Network(_LATENCY_S)
        self.programs: dict[Process, Program] = {}
        self._pages = {}
        self._thread = threading.get_ident()

    def wait(self, event: asyncio.Future, timeout_s: float) -> bool:
        """Let the programs run until an event or a timeout. Return whether the event has come."""
        with outside_event_loop():
            self.loop.run_until_complete(asyncio.wait([event], timeout=timeout_s))
        return event.done()

    def sleep(self, seconds: float) -> None:
        """Let the programs run. A thread that a library has left behind really sleeps, since it must not run them."""
        if threading.get_ident() == self._thread:
            self.wait(self.loop.create_future(), seconds)
        else:
            _sleep(seconds)

    @property
    def running(self) -> Program | None:
        """The program that asks, or None if the test asks."""
        return self.programs.get(PROCESS.get(None))

    def serve_page(self, address, registry, probes):
        self._pages[address] = registry, probes
        return SimpleNamespace(shutdown=lambda: self._pages.pop(address, None), server_close=lambda: None)

    def open_page(self, url, timeout=None):
        registry, probes = self._pages[urlsplit(url).netloc]
        probe = probes.get(urlsplit(url).path)
        if probe and (reasons := probe()):
            raise HTTPError(url, 503, "", None, io.BytesIO("\n".join(reasons).encode()))
        return io.BytesIO(b"ok" if probe else generate_latest(registry))

    def lock(self, handle, operation):
        _flock(handle, operation)
        if self.running:
            self.running.locks[handle] = os.fstat(handle)

    def end(self) -> None:
        for program in self.programs.values():
            program.kill()
        for program in self.programs.values():
            program.wait()
        while left := asyncio.all_tasks(self.loop):
            for task in left:
                task.cancel()
            self.sleep(1)


class _Waiter(selectors.SelectSelector):
    """Lets the programs run while an event loop of the test has nothing to do."""

    def __init__(self, simulation: Simulation) -> None:
        super().__init__()
        self._simulation = simulation
        self._woken: asyncio.Future | None = None

    def select(self, timeout=None):
        if timeout != 0:
            self._woken = self._simulation.loop.create_future()
            is_woken = self._simulation.wait(self._woken, timeout or _LONGEST_WAIT_S)
            self._woken = None
            assert is_woken or timeout, f"no program has answered the test within {_LONGEST_WAIT_S} s"
        return []

    def wake(self) -> None:
        if self._woken is not None and not self._woken.done():
            self._woken.set_result(None)


class _LoopOfTest(asyncio.SelectorEventLoop):
    def __init__(self, simulation: Simulation) -> None:
        self._waiter = _Waiter(simulation)
        super().__init__(self._waiter)

    def call_soon(self, callback, *args, context=None):
        self._waiter.wake()
        return super().call_soon(callback, *args, context=context)

    call_soon_threadsafe = call_soon

    async def shutdown_default_executor(self, *_):
        """Do nothing, because thread pools have started no thread."""


class Program:
    """A simulated program with the methods of `Forked`. It is also the stream of its own log."""

    def __init__(self, organization: str, main: Callable[[], Coroutine], log: Path) -> None:
        self._simulation = simulation = Simulation.current
        self._log = log.open("a", encoding="utf-8", buffering=1)
        self._killing_signal = simulation.loop.create_future()
        self._process = Process(organization, main, simulation.loop)
        self._ending = simulation.loop.create_task(self._end())
        self.returncode: int | None = None
        self.locks: dict[int, os.stat_result] = {}
        self.replaced: dict[tuple[object, str], Callable] = {}
        simulation.programs[self._process] = self

    def write(self, text: str) -> None:
        if not self._process.is_killed:
            self._log.write(text)

    def flush(self) -> None:
        """Do nothing, because each line is written at once."""

    def poll(self) -> int | None:
        return self.returncode

    def wait(self, timeout_s: float = _LONGEST_WAIT_S) -> int:
        if self.returncode is None and not self._simulation.wait(self._ending, timeout_s):
            raise subprocess.TimeoutExpired("python", timeout_s)
        self._ending.result()
        return self.returncode

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def send_signal(self, number: int) -> None:
        process = self._process
        if process.is_killed:
            return
        if number == signal.SIGSTOP:
            process.pause()
        elif number == signal.SIGCONT:
            process.resume()
        elif number in process.signal_handlers:
            process.signal_handlers[number]()
        else:
            process.is_killed = True
            process.pause()
            self._killing_signal.set_result(number)

    async def _end(self) -> None:
        """Clear up after the program, as the operating system would."""
        process = self._process
        await asyncio.wait([process.main, self._killing_signal], return_when=asyncio.FIRST_COMPLETED)
        error = process.main.exception() if process.main.done() else None
        if error:
            self.write("".join(traceback.format_exception(error)))
        process.is_killed = True
        self._simulation.network.end_broken_calls()
        process.resume()
        await process.end()
        for handle, locked in self.locks.items():
            with suppress(OSError):
                if os.path.samestat(os.fstat(handle), locked):
                    _flock(handle, fcntl.LOCK_UN)
        self._log.close()
        self.returncode = -self._killing_signal.result() if self._killing_signal.done() else int(bool(error))


def is_simulated() -> bool:
    return Simulation.current is not None


def launch(arguments: Sequence[str], log: Path) -> Forked | Program:
    """Start Python with these arguments.

    A simulation knows `serve` and `gateway`. It calls the coroutine `main` of any other module, with the arguments.
    """
    if not is_simulated():
        return Forked(arguments, log)
    if tuple(arguments[:2]) == SERVE:
        arguments = ("-m", "gridaccord.cli", "serve", *arguments[2:])
    match arguments:
        case ["-m", "gridaccord.cli", "serve", home, *options]:
            assert options in ([], ["--rejoin"])
            return Program(Path(home).name, partial(serve, home, bool(options)), log)
        case ["-m", "gridaccord.cli", "gateway", file]:
            return _gateway(Path(file), log)
        case ["-m", module, home, *rest]:
            return Program(Path(home).name, partial(import_module(module).main, home, *rest), log)
    raise AssertionError(f"cannot simulate {arguments}")


async def serve(home: str, force_rejoin: bool = False) -> None:
    """Run a node, real or simulated."""
    await serve_folder(Path(home), Log(), force_rejoin, _show_grid)


def _gateway(file: Path, log: Path) -> Program:
    from gridaccord.cli import gateway as command

    settings = read_settings(file, command.GatewaySettings)
    command.plan(settings, file.parent, is_start=True)
    state = command.state_folder(file.parent / settings.home, settings.chain)

    async def main() -> None:
        with command.locked_folder(state, create=True):
            await command.Gateway(settings, file.parent, state, Log()).run()

    return Program(Path(settings.home).name, main, log)


def replace_in_this_process(owner: object, name: str, replacement: Callable) -> None:
    """Replace a function, method or class for the program that calls this. Other simulated programs keep theirs."""
    simulation = Simulation.current
    if simulation is None:
        setattr(owner, name, replacement)
        return
    is_first = not any((owner, name) in program.replaced for program in simulation.programs.values())
    simulation.running.replaced[owner, name] = replacement
    if is_first:
        original = getattr(owner, name)

        def chosen(*arguments, **options):
            replaced = simulation.running.replaced if simulation.running else {}
            return replaced.get((owner, name), original)(*arguments, **options)

        simulation.patches.enter_context(patch.object(owner, name, chosen))


def kill_this_process() -> None:
    if is_simulated():
        Simulation.current.running.kill()
    else:
        os.kill(os.getpid(), signal.SIGKILL)


class _System:
    """The module `sys` as the module of logs sees it. Each program has its own standard error."""

    @property
    def stderr(self):
        return Simulation.current.running or sys.stderr


@contextmanager
def simulated(seed: int = 0) -> Iterator[Simulation]:
    """Simulate the programs that `launch`, `Cluster`, `Consortium` and `Pilot` start. This also decorates a test."""
    assert not is_simulated(), "a fixture of this file already runs a simulation"
    clock = Clock(START_S)
    with ExitStack() as patches:
        patches.callback(random.setstate, random.getstate())
        random.seed(seed)
        simulation = Simulation(patches.enter_context(simulated_time(clock, seed)), patches)
        for replacement in (
            shortcuts(),
            simulation.network.in_use(),
            patch.object(Simulation, "current", simulation),
            patch("asyncio.events.new_event_loop", partial(_LoopOfTest, simulation)),
            patch("time.sleep", simulation.sleep),
            patch("os.urandom", random.randbytes),
            patch("random._urandom", random.randbytes),
            patch("fcntl.flock", simulation.lock),
            patch("urllib.request.urlopen", simulation.open_page),
            patch("benchmarks.cluster.Forked", launch),
            patch("coordinator.node.setup.log.sys", _System()),
            patch("coordinator.node.node.metrics_page", simulation.serve_page),
            patch("coordinator.node.services.standby.metrics_page", simulation.serve_page),
        ):
            patches.enter_context(replacement)
        simulation.loop.create_task(simulation.network.end_silent_calls())
        try:
            yield simulation
        finally:
            simulation.end()

"""Connects this process to a Ray cluster: a new one on this machine, or one that is already running."""

from __future__ import annotations

import logging
import os
import signal
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, chdir, contextmanager, nullcontext, redirect_stdout, suppress
from functools import partial
from itertools import zip_longest
from pathlib import Path
from pkgutil import resolve_name
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import DEFAULT, patch

import grpc
import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from actors.cluster.address import OWN_CLUSTER, chosen_address, is_own_cluster
from actors.cluster.sources import source_archive
from coordinator.node.setup.errors import ServiceError
from gridaccord_base.grouping import grouped

_ENVIRONMENT = {
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_worker_niceness": "0",
    "RAY_DEDUP_LOGS": "0",
    # By default, glibc gives threads up to eight heaps for each core, and memory that is free in one stays there.
    "MALLOC_ARENA_MAX": "2",
    # `ray job submit --working-dir` also sets a working directory. Ours must replace it, because workers import code
    # from their working directory.
    "RAY_OVERRIDE_JOB_RUNTIME_ENV": "1",
}
_SEVERAL_MACHINES = "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"
"""Sets `ENABLE_RAY_CLUSTER` in the processes that Ray starts, on Linux too."""
_WITHOUT_STATISTICS = {"enable_metrics_collection": False, "event_stats": False, "task_events_report_interval_ms": 0}
"""A local cluster has no dashboard that could show them."""
_WITHOUT_WAITING = {"prestart_worker_first_driver": False}
"""Otherwise `ray.init` returns only after each core's worker has imported Ray. The driver has other work meanwhile."""
_AUTH_MODE = "RAY_AUTH_MODE"
_TOKEN_LOADER = "ray._raylet.AuthenticationTokenLoader.instance"
_ANSWER_S = 10.0
_FETCH_S = 60.0


def connect(address: str | None, own_cpus: int | None = None) -> None:
    """Connect to the cluster at `address`. The default is RAY_ADDRESS or, if that is unset, a new local cluster.

    If the cluster is already running, its workers get a copy of this source code, because their machines may have a
    different version installed. Raises ConnectionError if the cluster does not answer, and ServiceError if it does not
    start or refuses this process.

    In a new local cluster, workers import the installed package instead, which saves several seconds. The local cluster
    has `own_cpus` logical CPUs, by default one for each core. `ray.shutdown` stops it.
    """
    os.environ.update({name: os.environ.get(name, value) for name, value in _ENVIRONMENT.items()})
    chosen = chosen_address(address)
    head = os.environ.get("RAY_ADDRESS", chosen) if chosen == "auto" else chosen
    _check_answers(head)
    if is_own_cluster(address):
        # Workers search the working directory first. A user's file named `topology.py` could shadow our package,
        # so start the cluster outside the user's folder.
        with (
            _demanding_token(),
            chdir(sys.prefix),
            confined_to_machine(),
            forking_beside_grpc(),
            _without_monitors(),
            _as_batch_job(),
        ):
            settings = _WITHOUT_STATISTICS | _WITHOUT_WAITING
            # If Ray finds a TPU, it asks the cloud's metadata service about it.
            _start(chosen, num_cpus=own_cpus, resources={"TPU": 0}, _system_config=settings)
        return
    _read_environment()  # An earlier local cluster has left its demand for a token in Ray's settings.
    _check_token_modes(head)
    with TemporaryDirectory() as folder:
        sources = Path(folder) / "gridaccord.zip"
        sources.write_bytes(source_archive())
        # A machine that joins later would otherwise try to fetch the sources of finished jobs. Ray has deleted those,
        # and would remember the failure for all later jobs with the same sources.
        _start(chosen, runtime_env={"working_dir": str(sources), "config": {"eager_install": False}})
    _fetch_sources_in_turn()


def _fetch_sources_in_turn() -> None:
    """Let the nodes that share a machine fetch the sources one after another, before any worker needs them.

    They all use one folder. For its first task, each node deletes that folder and unpacks the sources again, even while
    the workers of another node import them. A node that fails or hangs here is noticed when it gets real work.
    """
    machines = grouped((node["NodeManagerHostname"], node["NodeID"]) for node in alive_nodes())
    # The worker must end with its task, because the next node deletes its working directory.
    fetch: Any = ray.remote(num_cpus=0, max_calls=1, max_retries=0)(lambda: None)
    for turn in zip_longest(*(nodes for nodes in machines.values() if len(nodes) > 1)):
        places = [NodeAffinitySchedulingStrategy(node, soft=False) for node in turn if node]
        tasks = [fetch.options(scheduling_strategy=place).remote() for place in places]
        ray.wait(tasks, num_returns=len(tasks), timeout=_FETCH_S)


def _private(name: str) -> Any:
    """Return something that is no part of Ray's public interface. Raises ServiceError if this Ray lacks it."""
    try:
        return resolve_name(name)
    except ImportError, AttributeError:
        remedy = "install the version of Ray in requirements.lock, or use `run --in-process`"
        raise ServiceError(f"Ray {ray.__version__} lacks {name}, which GridAccord needs; {remedy}") from None


def _replaced(name: str, value: Any = DEFAULT) -> AbstractContextManager[Any]:
    """Replace a private name of Ray within a `with` block, by default with a function that does nothing."""
    _private(name)
    return patch(name, value)


def _read_environment() -> None:
    # Ray has read the environment at its import, and has no public way to read it again.
    _private("ray._raylet.Config.initialize")("")
    # A process demands the token in this cache from its workers, whatever the settings say.
    _private(_TOKEN_LOADER)().reset_cache()


@contextmanager
def _demanding_token() -> Iterator[None]:
    """Keep other users out of a cluster that starts within a `with` block. Only Ray 2.60 and later do so by default."""
    with suppress(OSError):  # Ray leaves the token in this folder readable by all.
        (folder := Path.home() / ".ray").mkdir(exist_ok=True)
        folder.chmod(0o700)
    is_chosen = _AUTH_MODE in os.environ
    os.environ.setdefault(_AUTH_MODE, "token")
    _read_environment()
    try:
        yield
    finally:
        if not is_chosen:
            del os.environ[_AUTH_MODE]


def _check_token_modes(address: str) -> None:
    """Raise ServiceError if this process demands a token, but the cluster has none.

    Ray refuses such a process too, but only after many attempts, and without saying which side lacks the token.
    """
    has_port = "://" not in address and ":" in address
    demands_token = os.environ.get(_AUTH_MODE, "token") == "token"
    if not (has_port and demands_token and _answers_without_token(address)):
        return
    problem = f"the Ray cluster at {address} uses no token, but this process demands one"
    raise ServiceError(f"{problem}; start the cluster with {_AUTH_MODE}=token, or set {_AUTH_MODE}=disabled here")


def _answers_without_token(head: str) -> bool:
    with suppress(grpc.RpcError), grpc.insecure_channel(head, [("grpc.enable_http_proxy", 0)]) as channel:
        ask: Any = channel.unary_unary("/ray.rpc.NodeInfoGcsService/GetClusterId")
        ask(b"", timeout=_ANSWER_S)
        return True
    return False


@contextmanager
def confined_to_machine() -> Iterator[None]:
    """Make the Ray nodes that start within a `with` block use only the loopback address.

    Ray has no public setting for this. If a version of Ray lacks one of the patched names, nothing starts.
    """
    with (
        # The API server asks the metadata services of three clouds, even with the dashboard and usage statistics off.
        _replaced("ray._private.node.Node.start_api_server"),
        # Otherwise Ray looks up the route to a public name server to find its address, and listens on all interfaces.
        _replaced("ray._private.ray_constants.ENABLE_RAY_CLUSTER", False),
    ):
        # Restore only this variable. Ray sets others as it starts, and needs them later.
        before, os.environ[_SEVERAL_MACHINES] = os.environ.get(_SEVERAL_MACHINES), "0"
        try:
            yield
        finally:
            del os.environ[_SEVERAL_MACHINES]
            os.environ.update({} if before is None else {_SEVERAL_MACHINES: before})


@contextmanager
def forking_beside_grpc() -> Iterator[None]:
    """Let Ray start its processes within a `with` block, even if this process has an open gRPC channel.

    Ray forks, and gRPC restarts its polling thread in the child. That thread aborts the child if Python closes its file
    before `exec` (github.com/grpc/grpc/issues/43055). The files of Python and gRPC close at `exec` anyway.
    """
    if os.name == "nt":  # Windows does not fork, and Ray's class there needs its own name.
        yield
        return
    name = "ray._private.services.ConsolePopen"
    with _replaced(name, partial(_private(name), close_fds=False)):
        yield


@contextmanager
def _without_monitors() -> Iterator[None]:
    """Keep a new cluster from starting two Python processes that it does not need.

    One would add machines, and the other would forward the output of workers. Ray has no public setting for this.
    """
    with _replaced("ray._private.node.Node.start_monitor"), _replaced("ray._private.node.Node.start_log_monitor"):
        yield


@contextmanager
def _as_batch_job() -> Iterator[None]:
    """Give Linux's policy SCHED_BATCH to the processes and threads that start within a `with` block.

    They keep their share of the CPU, but a thread that wakes up no longer interrupts a running one. Otherwise each vote
    interrupts its sender if the nodes of a run share a few cores, and all work with cold caches.
    """
    with ExitStack() as stack:
        with suppress(OSError):  # A sandbox may forbid these calls.
            if sys.platform == "linux" and os.sched_getscheduler(0) == os.SCHED_OTHER:
                os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
                stack.callback(os.sched_setscheduler, 0, os.SCHED_OTHER, os.sched_param(0))
        yield


def _start(address: str, **options: Any) -> None:
    quiet: dict[str, Any] = {"include_dashboard": False, "log_to_driver": False, "logging_level": logging.ERROR}
    try:
        ray.init(address=address, **quiet, **options)
    except ConnectionError:
        raise
    except Exception as error:  # Ray reports a timeout or another version of itself with no class of its own.
        cause = " ".join(str(error).split())[:300]
        if address == OWN_CLUSTER:
            remedy = "try again when the machine is less busy, or use `--workers 1` or `run --in-process`"
            raise ServiceError(f"Ray did not start ({cause}); {remedy}") from error
        remedy = "use the cluster's versions of Python and Ray, and its token"
        raise ServiceError(f"cannot join the Ray cluster at {address} ({cause}); {remedy}") from error


def _check_answers(address: str) -> None:
    """Raise ConnectionError if nothing listens at `host:port`. Ray itself would never stop trying."""
    host, _, port = address.rpartition(":")
    if "://" in address or not port.isdecimal():
        return
    try:
        socket.create_connection((host.strip("[]"), int(port)), _ANSWER_S).close()
    except OSError as error:
        remedy = "start it, or correct --address, cluster.address or RAY_ADDRESS"
        raise ConnectionError(f"no Ray cluster answers at {address} ({error}); {remedy}") from None


def take_back_signals() -> None:
    """Restore Python's signal handlers. Ray installs its own, which end the process with a stack trace."""
    if threading.current_thread() is threading.main_thread():
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, signal.getsignal(number))


@contextmanager
def connected(address: str | None, own_cpus: int | None = None) -> Iterator[None]:
    """Connect to a cluster within a `with` block. If the process is already connected, keep that connection."""
    if ray.is_initialized():
        yield
        return
    connect(address, own_cpus)
    take_back_signals()
    try:
        # Ray prints a message when a process is killed. Send the message to stderr: stdout is only for the result.
        with redirect_stdout(sys.stderr):
            yield
    finally:
        disconnect()


def disconnect() -> None:
    """Leave the cluster. Ray then prints the repeated messages that it has held back, and stdout is for the result."""
    with redirect_stdout(sys.stderr), _stopping_without_console():
        ray.shutdown()


def _stopping_without_console() -> AbstractContextManager[Any]:
    """On Windows, Ray stops its processes with Ctrl+Break. Kill them if there is no console that could send it."""
    if os.name != "nt":
        return nullcontext()
    name = "ray._private.services.ConsolePopen.terminate"
    interrupt = _private(name)

    def terminate(process: Any) -> None:
        try:
            interrupt(process)
        except OSError:
            process.kill()

    return _replaced(name, terminate)


def alive_nodes() -> list[dict[str, Any]]:
    """Return the nodes of the cluster, as Ray describes them."""
    nodes: list[dict[str, Any]] = ray.nodes()  # type: ignore[no-untyped-call]
    return [node for node in nodes if node["Alive"]]

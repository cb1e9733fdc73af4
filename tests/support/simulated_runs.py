"""Puts `gridaccord run --in-process` and `run(in_process=True)` on a simulated clock and network."""

from __future__ import annotations

from contextlib import AbstractContextManager
from unittest.mock import patch

from gridaccord.api import running

_drive = running.drive


def simulated_runs() -> AbstractContextManager[object]:
    """Simulate the runs that this process makes without Ray."""
    return patch.object(running, "drive", _drive_simulated)


def _drive_simulated(prepared, backend, listener, auditors, run_in_loop) -> None:
    # These imports take seconds, and most tests make no run.
    from actors.backends.local_backend import LocalBackend
    from tests.support.simulated_backend import simulated_nodes

    if not isinstance(backend, LocalBackend):
        _drive(prepared, backend, listener, auditors, run_in_loop)
        return
    with simulated_nodes(prepared.folder) as run_in_simulated_loop:
        _drive(prepared, backend, listener, auditors, run_in_simulated_loop)

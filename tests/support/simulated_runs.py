"""Puts `gridaccord run --in-process` and `run(in_process=True)` on a simulated clock and network."""

from __future__ import annotations

import time
from contextlib import AbstractContextManager, nullcontext
from unittest.mock import patch

from gridaccord.api import running

_drive = running.drive


def simulated_runs() -> AbstractContextManager[object]:
    """Simulate the runs that this process makes without Ray."""
    return patch.object(running, "drive", _drive_simulated)


def _drive_simulated(prepared, backend, listener, auditors, run_in_loop) -> None:
    # These imports take seconds, and most tests make no run.
    from actors.backends.local_backend import LocalBackend
    from gridaccord.runs.simulated import simulating

    needs_simulation = isinstance(backend, LocalBackend) and not prepared.scenario.cluster.is_simulated
    with simulating(prepared, time.time()) if needs_simulation else nullcontext():
        _drive(prepared, backend, listener, auditors, run_in_loop)

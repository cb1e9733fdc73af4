"""Puts a run on the simulated computer and network, so that its scenario and seed decide every count and time."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from math import ceil

from actors.cluster.measurements import SUFFIX, read_periods
from actors.virtual_time.clock import Clock
from actors.virtual_time.computer import SimulatedComputer
from actors.virtual_time.network import Network
from gridaccord.runs.driver import Run
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.garbage import rare_collections

_FOUNDED_S = 946_684_800
"""2000-01-01T00:00Z. Anybody can derive the keys from the seed, so their certificates must never be valid for real."""
_PAUSE_S = 5
"""The time before the nodes start. It exceeds the last second of a killed node, which has no measurements."""


def founding(scenario: Scenario) -> AbstractContextManager[None]:
    """Return the context in which a run creates its keys and genesis documents. These decide the order of leaders."""
    if not scenario.cluster.is_simulated:
        return nullcontext()
    return SimulatedComputer(Clock(_FOUNDED_S), scenario.seed).in_use()


@contextmanager
def simulating(run: Run, earliest_s: float = _FOUNDED_S) -> Iterator[None]:
    """Simulate the nodes and the driver that a `with` block starts. Their clock begins soon after `earliest_s`."""
    meters = sum(len(part.meter_keys) for part in run.parts)
    computer = SimulatedComputer(Clock(_start_s(run, earliest_s)), run.scenario.seed, meters)
    with rare_collections(), computer.in_use(), Network().in_use():
        yield


def _start_s(run: Run, earliest_s: float) -> int:
    """Return a time after `earliest_s`, and after all earlier parts of the run."""
    ends_s = (period.end_s for file in run.folder.logs.glob(f"*{SUFFIX}") for period in read_periods(file))
    return ceil(max(earliest_s, max(ends_s, default=0))) + _PAUSE_S

"""The runtime of simulated nodes."""

from __future__ import annotations

from datetime import UTC, datetime
from random import Random
from typing import Any

from actors.virtual_time.clock import Clock
from actors.virtual_time.loop import InlineExecutor, SimulatedLoop
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.node.transactions.signatures import RememberedSignatures
from coordinator.runtime import Runtime

_VOTES_KEPT = 2**15


class SimulatedComputer(Runtime):
    """Its nodes share a clock, and check each valid signature once between them. Keys made here are not secret."""

    is_simulated = True
    shares_process = True
    syncs_files = False

    def __init__(self, clock: Clock, seed: int, meters: int = 0) -> None:
        self._clock = clock
        # A simulation that continues at a later time must not draw the same nonces again.
        self.random = Random(f"{seed} {clock.now_ns()}")
        # One validator may check the readings of all meters before the next validator begins.
        self._scheme = RememberedSignatures(Ed25519Scheme(), _VOTES_KEPT + meters)

    def time_s(self) -> float:
        return self._clock.now_s()

    def time_ns(self) -> int:
        return self._clock.now_ns()

    def utc_now(self) -> datetime:
        return datetime.fromtimestamp(self._clock.now_s(), UTC)

    def monotonic_s(self) -> float:
        return self._clock.monotonic_s()

    def uptime_s(self) -> float:
        return self._clock.now_s()  # A skip of the simulated clock is a suspension.

    def monotonic_ns(self) -> int:
        return self._clock.monotonic_ns()

    def new_thread(self, name: str) -> InlineExecutor:
        return InlineExecutor()

    def new_event_loop(self) -> SimulatedLoop:
        return SimulatedLoop(self._clock)

    def shared_scheme(self, own: object) -> Any:
        return self._scheme

"""Decides when a region stops waiting for the hub, so that it has a schedule before delivery begins.

The region waits as long as it can, because a coupled result is better. It gives up only if delivery is near and the
hub has stood still for a while. Times are those of the region's own blocks, so this also works while the hub is down.
"""

from __future__ import annotations

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine.registry import parameter

HUB_SILENCE = "hub_silence_s"
"""A parameter for a region with a stepper, to which no delivery is ever near. Such a region gives up if it gets no
block of the hub for this long. Without the parameter, it waits."""
_SHORTEST_CLOSURE_S = 10
"""A gate that closes later than this leaves no time both to wait for others and to clear alone before delivery."""


class Patience:
    """Watches the hub's progress for one validator of the region with this number."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._seen: tuple[Interval, Topic | None] | None = None
        self._since_s = 0
        self._last_heard: tuple[Interval, int] | None = None
        self._heard_s = 0

    def has_lost_hub(self, on_hub: HubIntervals, here: RegionIntervals, hub_height: int, now_s: int) -> bool:
        """Return whether the hub's ledger has stayed at this height for `HUB_SILENCE` since the last gate closed."""
        silence_s = parameter(here.context.view, HUB_SILENCE) or ""
        if not silence_s.isdecimal() or here.gate is None:
            return False
        if (here.gate, hub_height) != self._last_heard:
            self._last_heard = here.gate, hub_height
            self._heard_s = now_s
        has_begun = on_hub.running is not None and on_hub.running.interval == here.gate
        return not has_begun and now_s - self._heard_s >= int(silence_s)

    def has_run_out(self, on_hub: HubIntervals, here: RegionIntervals, gate: Interval, now_s: int) -> bool:
        """Return whether to clear the interval `gate` alone. Call this after each block, once the offers are final."""
        if here.parameters.stepper:
            return False
        running = on_hub.running
        seen = gate, None if running is None else running.topic
        if seen != self._seen:
            self._seen, self._since_s = seen, now_s
        closure_s = here.parameters.gate_closure_s
        is_near = now_s >= gate.start_s - min(on_hub.parameters.step_s, closure_s // 3)
        standstill_s = self._longest_standstill_s(on_hub, gate, closure_s)
        return is_near and standstill_s is not None and now_s - self._since_s >= standstill_s

    def _longest_standstill_s(self, on_hub: HubIntervals, gate: Interval, closure_s: int) -> int | None:
        """Return how long the hub may stand still, or None if the region must wait for the hub's own deadline."""
        running, rules = on_hub.running, on_hub.parameters
        if running is None or running.interval != gate or self._number in running.excluded:
            return min(rules.absent_s, closure_s // 2) if closure_s >= _SHORTEST_CLOSURE_S else rules.step_s
        # After its vote, the other regions may rely on this region's exchange.
        has_voted = running.waiting_for is Step.VOTE and on_hub.has_received(self._number)
        is_bound = running.round > 0 and (has_voted or running.waiting_for in (Step.DECISION, Step.SCHEDULE))
        return None if is_bound or closure_s <= rules.step_s else rules.absent_s

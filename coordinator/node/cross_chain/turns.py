"""Makes nodes take turns submitting an item, so that the chain usually gets only one copy.

The nodes take turns in a fixed circular order. The item's hash determines which node goes first. The first node submits
the item at once. Each further node submits the item only if it is still missing after a delay. The delay ends only when
enough seconds have passed and the target chain has made enough blocks. Counting blocks keeps nodes from submitting
duplicates just because the chain is slow. An idle chain is not slow, so there only the seconds count. Waiting times
are only in memory; after a restart a node waits again.

A node does not wait for the turns of nodes to which it has no connection.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

PATIENCE_BLOCKS = 4
Absent = Callable[[], frozenset[str]]
"""Returns the names of the nodes that are not connected now."""


class Delivery(Protocol):
    """An item that some node must submit to the hub or to a region. It must be hashable."""

    @property
    def to_hub(self) -> bool:
        """True if the item goes to the hub, False if it goes to the region."""

    @property
    def subject(self) -> str:
        """A text that identifies the item. Its hash determines which node submits first."""


@dataclass(frozen=True, slots=True)
class Moment:
    """The current time: seconds of a monotonic clock, and the last final heights of hub and region."""

    at_s: float
    hub_height: int
    region_height: int
    absent: frozenset[str] = frozenset()
    """The nodes that are not connected."""
    is_hub_idle: bool = False
    is_region_idle: bool = False

    def is_idle(self, item: Delivery) -> bool:
        """Return whether the chain that an item goes to is idle."""
        return self.is_hub_idle if item.to_hub else self.is_region_idle

    def height(self, item: Delivery) -> int:
        """Return the last final height of the chain that an item goes to."""
        return self.hub_height if item.to_hub else self.region_height


@dataclass(frozen=True, slots=True)
class _Turn:
    at_s: float
    height: int
    ahead: frozenset[str] = frozenset()
    """The nodes whose turns come first."""


class Turns[D: Delivery]:
    """The times at which one node submits its items."""

    def __init__(self, own: str, patience_s: float) -> None:
        self._own = own
        self._patience_s = patience_s
        self._turns: dict[D, _Turn] = {}
        self._size = 1

    def update(self, items: Iterable[D], ring: Sequence[str], now: Moment, others: Sequence[str] = ()) -> None:
        """Set the items that still need to be submitted. An item that was already waiting keeps its due time.

        Nodes in `ring` validate both the hub and the region; nodes in `others` validate only the region. If an item
        goes to the region, a node from either group may be first. If it goes to the hub, the nodes in `ring` try before
        those in `others`. Any other node comes last.
        """
        self._size = max(1, len(ring) + len(others))
        known = self._turns
        self._turns = {}
        for item in items:
            rings = (ring, others) if item.to_hub else (sorted((*ring, *others)),)
            self._turns[item] = known.get(item) or self._first_turn(item, rings, now)

    def _first_turn(self, item: D, rings: Iterable[Sequence[str]], now: Moment) -> _Turn:
        order: list[str] = []
        for ring in filter(None, rings):
            first = _first_index(item.subject, len(ring))
            order += [*ring[first:], *ring[:first]]
        rank = order.index(self._own) if self._own in order else max(1, len(order))
        return replace(self._after(item, rank, now), ahead=frozenset(order[:rank]))

    def _times_s(self, now: Moment) -> Iterator[tuple[D, float]]:
        """Yield the items that wait for no further block, each with the time at which it is due."""
        for item, turn in self._turns.items():
            skipped = len(turn.ahead & now.absent)
            if turn.height - skipped * PATIENCE_BLOCKS <= now.height(item) or now.is_idle(item):
                yield item, turn.at_s - skipped * self._patience_s

    def due(self, now: Moment) -> list[D]:
        """Return the items that this node must submit now, in order."""
        return [item for item, at_s in self._times_s(now) if at_s <= now.at_s]

    def __contains__(self, item: D) -> bool:
        return item in self._turns

    def submitted(self, item: D, now: Moment) -> None:
        """Schedule a retry of a submitted item. The retry is due after every other node has had its turn."""
        if item in self._turns:
            self._turns[item] = self._after(item, self._size, now)

    def postpone(self, item: D, at_s: float) -> None:
        """Make an item due at this time, whatever the height."""
        if item in self._turns:
            self._turns[item] = _Turn(at_s, 0)

    def next_s(self, now: Moment) -> float | None:
        """Return the earliest time at which an item is due, or None. Items that wait for a block do not count."""
        return min((at_s for _, at_s in self._times_s(now)), default=None)

    def _after(self, item: D, turns: int, now: Moment) -> _Turn:
        return _Turn(now.at_s + turns * self._patience_s, now.height(item) + turns * PATIENCE_BLOCKS)


def _first_index(subject: str, size: int) -> int:
    """Return the index of the node that submits first. Every node computes the same index."""
    return int.from_bytes(hashlib.sha256(subject.encode()).digest()[:8], "big") % size

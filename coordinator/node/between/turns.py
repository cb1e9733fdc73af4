"""Makes nodes take turns submitting an item, so that the chain usually gets only one copy.

The nodes take turns in a fixed circular order. The item's hash determines which node goes first. The first node submits
the item at once. Each further node submits the item only if it is still missing after a delay. The delay ends only when
enough seconds have passed and the target chain has made enough blocks. Counting blocks keeps nodes from submitting
duplicates just because the chain is slow. Waiting times are only in memory; after a restart a node waits again.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

PATIENCE_BLOCKS = 4


class Delivery(Protocol):
    """An item that some node must submit to the hub or to a region. It must be hashable."""

    @property
    def to_hub(self) -> bool:
        """True if the item goes to the hub, False if it goes to the region."""

    @property
    def subject(self) -> str:
        """A text that identifies the item. Its hash determines which node submits first."""


_D = TypeVar("_D", bound=Delivery)


@dataclass(frozen=True, slots=True)
class Moment:
    """The current time: seconds of a monotonic clock, and the last final heights of hub and region."""

    at_s: float
    hub_height: int
    region_height: int

    def height(self, item: Delivery) -> int:
        """Return the last final height of the chain that an item goes to."""
        return self.hub_height if item.to_hub else self.region_height


@dataclass(frozen=True, slots=True)
class _Turn:
    at_s: float
    height: int


class Turns(Generic[_D]):
    """The times at which one node submits its items."""

    def __init__(self, own: str, patience_s: float) -> None:
        self._own = own
        self._patience_s = patience_s
        self._turns: dict[_D, _Turn] = {}
        self._size = 1

    def update(self, items: Iterable[_D], ring: Sequence[str], now: Moment, others: Sequence[str] = ()) -> None:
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
            self._turns[item] = known.get(item) or self._after(item, self._rank(item, rings), now)

    def _rank(self, item: _D, rings: Iterable[Sequence[str]]) -> int:
        before = 0
        for ring in rings:
            if self._own in ring:
                return before + (ring.index(self._own) - _first_index(item.subject, len(ring))) % len(ring)
            before += len(ring)
        return max(1, before)

    def due(self, now: Moment) -> list[_D]:
        """Return the items that this node must submit now, in order."""
        found = self._turns.items()
        return [item for item, turn in found if turn.at_s <= now.at_s and turn.height <= now.height(item)]

    def __contains__(self, item: _D) -> bool:
        return item in self._turns

    def submitted(self, item: _D, now: Moment) -> None:
        """Schedule a retry of a submitted item. The retry is due after every other node has had its turn."""
        if item in self._turns:
            self._turns[item] = self._after(item, self._size, now)

    def postpone(self, item: _D, at_s: float) -> None:
        """Make an item due at this time, whatever the height."""
        if item in self._turns:
            self._turns[item] = _Turn(at_s, 0)

    def next_s(self, now: Moment) -> float | None:
        """Return the earliest time at which an item is due, or None. Items that wait for a block do not count."""
        return min((turn.at_s for item, turn in self._turns.items() if turn.height <= now.height(item)), default=None)

    def _after(self, item: _D, turns: int, now: Moment) -> _Turn:
        return _Turn(now.at_s + turns * self._patience_s, now.height(item) + turns * PATIENCE_BLOCKS)


def _first_index(subject: str, size: int) -> int:
    """Return the index of the node that submits first. Every node computes the same index."""
    return int.from_bytes(hashlib.sha256(subject.encode()).digest()[:8], "big") % size

"""Statements that open or close a tie-line, and the resulting state of its breakers in each interval.

Each end of a tie-line has a breaker, which only the region at that end controls. The line is in service in an interval
if both breakers are closed. Either region can therefore take the line out of service on its own. The line returns to
service once both breakers are closed again.

Each statement says in which interval it takes effect. From then on, it replaces all earlier
statements about the same breaker.
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.codec import Height, Record


@dataclass(frozen=True, slots=True)
class Outage(Record):
    """A region opens (`out` is True) or closes its breaker on a tie-line, with effect from the time `from_s`.

    This is the content of a `tie_outage` transaction on the region's chain, and the message of the OUTAGE statement
    that the region then makes on the hub.
    """

    tie: str
    from_s: Height
    out: bool

    def topic(self, duration_s: int, number: int) -> Topic:
        """Return the topic of the statement. `number` is 1 for the region's first OUTAGE statement, and so on."""
        return Topic(Interval(self.from_s, duration_s), Step.OUTAGE, 0, number)


@dataclass(frozen=True, slots=True)
class Breaker(Record):
    """The breaker at one end of a tie-line. It is closed at first.

    `changes` are pairs (from_s, is_open) in chronological order. Each one differs from the previous state.
    """

    changes: tuple[tuple[Height, bool], ...] = ()

    def is_open(self, start_s: int) -> bool:
        """Return True if the breaker is open in the interval that starts at this time."""
        return next((is_open for from_s, is_open in reversed(self.changes) if from_s <= start_s), False)

    def changed(self, from_s: int, is_open: bool, known_from_s: int) -> Breaker:
        """Return the breaker with a new state from `from_s` on. States before `known_from_s` are dropped."""
        earlier = [change for change in self.changes if change[0] < from_s]
        past = [change for change in earlier if change[0] <= known_from_s][-1:]
        kept = [change for change in past if change[1]]
        for change in (*(change for change in earlier if change[0] > known_from_s), (from_s, is_open)):
            if change[1] != (bool(kept) and kept[-1][1]):
                kept.append(change)
        return Breaker(tuple(kept))

"""Carries the positions of tap changers from each schedule to the next interval.

The positions at which an interval begins are fixed when its gate closes, so its own schedule does not change them.
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.statements.grids import TapPositions
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record

_AT_GATE_KEY = b"taps_at_gate"
_SCHEDULED_KEY = b"taps_scheduled"


@dataclass(frozen=True, slots=True)
class _Taps(Record):
    positions: TapPositions


def _stored(books: RegionIntervals, key: bytes) -> dict[str, int]:
    taps = books.records.find(key, _Taps)
    return dict(taps.positions) if taps else {}


def taps_at_gate(books: RegionIntervals) -> dict[str, int]:
    """Return the known positions, in thousandths, at the start of the interval whose gate closed last."""
    return _stored(books, _AT_GATE_KEY)


def keep_scheduled_taps(books: RegionIntervals, positions: TapPositions) -> None:
    books.records.put(_SCHEDULED_KEY, _Taps(positions).encode())


def carry_taps(books: RegionIntervals, interval: Interval) -> None:
    """Fix the positions for an interval whose gate is about to close. A new report overrides the last schedule."""
    moved = _stored(books, _SCHEDULED_KEY)
    if moved:
        books.records.delete(_SCHEDULED_KEY)
    if reports := [change for change in books.grids.at(interval.start_s) if change.taps]:
        used = books.grids.at(books.gate.start_s) if books.gate else ()
        moved.update(entry for change in reports if change not in used for entry in change.taps)
    if moved:
        books.records.put(_AT_GATE_KEY, _Taps(tuple(sorted((taps_at_gate(books) | moved).items()))).encode())

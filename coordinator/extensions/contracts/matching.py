"""The matching score: the share of an owner's consumption that is covered by certificates of origin.

A certificate counts only if its energy was produced in the same interval as the consumption.
Each score is stored in a single entry, so `gridaccord prove` can prove the score without revealing any meter data.

Key                         entry
matched/<interval><owner>   Matched: one interval, kept until its certificates expire
month/<month><owner>        Matched: the sums of a month in UTC, kept for two years
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice, takewhile

from coordinator.extensions.contracts.terms import LAST_S, month_of
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int128, Record
from coordinator.ledger.machine.view import Records

MATCHED, _MONTH = b"matched/", b"month/"
_MONTHS_KEPT, _FORGOTTEN_MAX = 24, 1000


@dataclass(frozen=True, slots=True)
class Matched(Record):
    """The energy that an owner withdrew, and the certificates claimed for that energy.

    Batteries and other storage do not count as consumers.
    """

    used_wh: Int128 = 0
    claimed_wh: Int128 = 0

    @property
    def matched_wh(self) -> int:
        """The smaller of `claimed_wh` and `used_wh`. A corrected reading can push `used_wh` below `claimed_wh`."""
        return min(self.used_wh, self.claimed_wh)


def in_interval(records: Records, owner: str, interval: Interval) -> Matched:
    """Return an owner's consumed and claimed energy in an interval."""
    return records.find(MATCHED + interval.encode() + owner.encode(), Matched) or Matched()


def in_month(records: Records, owner: str, at_s: int) -> Matched:
    """Return an owner's consumed and claimed energy in the month that contains `at_s`."""
    return records.find(_month(at_s) + owner.encode(), Matched) or Matched()


def count(records: Records, owner: str, interval: Interval, *, used_wh: int | None = None, more_wh: int = 0) -> None:
    """Update an owner's totals for an interval and its month.

    If `used_wh` is given, it replaces the interval's consumption. `more_wh` is added to the claimed energy.
    """
    before = in_interval(records, owner, interval)
    after = Matched(before.used_wh if used_wh is None else used_wh, before.claimed_wh + more_wh)
    if after == before:
        return
    month = in_month(records, owner, interval.start_s)
    total_wh, matched_wh = month.used_wh - before.used_wh, month.claimed_wh - before.matched_wh
    month = Matched(total_wh + after.used_wh, matched_wh + after.matched_wh)
    records.put(MATCHED + interval.encode() + owner.encode(), after.encode())
    records.put(_month(interval.start_s) + owner.encode(), month.encode())


def forget(records: Records, final_s: int) -> None:
    """Delete a limited number of old monthly sums.

    A sum is kept for `_MONTHS_KEPT` months after the bills of its month become final.
    Bills are final up to `final_s`.
    """
    first, keys = _month(final_s, _MONTHS_KEPT), (key for key, _ in records.items(_MONTH))
    for key in islice(takewhile(lambda key: key < first, keys), _FORGOTTEN_MAX):
        records.delete(key)


def _month(at_s: int, back: int = 0) -> bytes:
    return _MONTH + (month_of((), min(at_s, LAST_S)) - back).to_bytes(4, "big")

"""The month-to-date energy of a meter, for volume-dependent prices such as those of a block tariff.

The chain stores running totals for each interval, and keeps them until all bills of the month are final. If a bill
corrects an interval, the chain recomputes the payments of all later intervals of the month, one after another.

Key                            entry
volume/<month><id><interval>   Volume, for the contract with this id. Later intervals sort first
again/<month><id>              the next interval for which the contract's payment must be recomputed
turn                           the `again/` key that was handled last, so that contracts can take turns
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import takewhile

from coordinator.extensions.contracts.terms import Terms, month_of
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int64, Int128, Record
from coordinator.ledger.machine.view import Records

VOLUME, AGAIN, _TURN = b"volume/", b"again/", b"turn"
_MONTH_BYTES = 4
_TWO_DAYS_S = 2 * 86_400
"""Extra time for which a month's totals are kept.

A local month can end up to a day later than the month in UTC, and its last interval can extend into the next month.
"""


@dataclass(frozen=True, slots=True)
class Volume(Record):
    """Energy of an interval (positive if injected), and the month's totals up to and including that interval."""

    energy_wh: Int64 = 0
    injected_wh: Int128 = 0
    withdrawn_wh: Int128 = 0


def count(
    records: Records, contract: bytes, terms: Terms, interval: Interval, energy_wh: int, both_ways_wh: int = 0
) -> tuple[int, int]:
    """Add the net energy of an interval. Return what was injected and withdrawn earlier in the same month.

    `both_ways_wh` was injected as well as withdrawn, so the net energy lacks it.
    If this changes the totals and a later interval has already been paid, mark the later one for recomputation.
    """
    month, now = month_of(terms.offsets, interval.start_s).to_bytes(_MONTH_BYTES, "big"), interval.encode()
    prefix, again, own = VOLUME + month + contract, AGAIN + month + contract, _reversed(now)
    before = volume_before(records, contract, terms, interval)
    later, stored = _next(records, prefix, interval), records.get(prefix + own)
    injected_wh, withdrawn_wh = before.injected_wh + max(0, energy_wh), before.withdrawn_wh + max(0, -energy_wh)
    after = Volume(energy_wh, injected_wh + both_ways_wh, withdrawn_wh + both_ways_wh).encode()
    records.put(prefix + own, after)
    waiting = records.get(again)
    if later and (waiting == now or (after != stored and (waiting is None or waiting > now))):
        records.put(again, _reversed(later))
    elif waiting == now:
        records.delete(again)
    return before.injected_wh, before.withdrawn_wh


def volume_before(records: Records, contract: bytes, terms: Terms, interval: Interval) -> Volume:
    prefix = VOLUME + month_of(terms.offsets, interval.start_s).to_bytes(_MONTH_BYTES, "big") + contract
    _, earlier = next(records.items(prefix, prefix + _reversed(interval.encode())), (b"", b""))
    return Volume.decode(earlier) if earlier else Volume()


def _next(records: Records, prefix: bytes, interval: Interval) -> bytes:
    """Return the key suffix of the next interval that has an entry, or empty bytes if there is none."""
    following = prefix + _reversed(replace(interval, start_s=interval.end_s).encode())
    if records.get(following) is not None:
        return following[len(prefix) :]
    own = prefix + _reversed(interval.encode())
    later = takewhile(lambda key: key < own, (key for key, _ in records.items(prefix)))
    return max(later, default=b"")[len(prefix) :]


def _reversed(interval: bytes) -> bytes:
    """Invert the bytes of an interval, so that later intervals come first in the state. Another call undoes this."""
    return bytes(255 - byte for byte in interval)


def next_repeated(records: Records) -> tuple[bytes, Interval, Volume] | None:
    """Return the key, interval and volume of the next payment to recompute. The key ends with the contract's id.

    The contracts take turns, so that nobody can delay the corrections of others.
    """
    for after in (records.get(_TURN), None):
        for key, own in records.items(AGAIN, after):
            found = records.find(VOLUME + key[len(AGAIN) :] + _reversed(own), Volume)
            if found is not None:
                records.put(_TURN, key)
                return key, Interval.decode(own), found
    return None


def is_final(key: bytes, now_s: int, late_limit_s: int) -> bool:
    """Return whether an entry belongs to a month whose bills are all final."""
    last_s = max(0, now_s - late_limit_s - _TWO_DAYS_S)
    _, _, place = key.partition(b"/")
    return place[:_MONTH_BYTES] < month_of((), last_s).to_bytes(_MONTH_BYTES, "big")

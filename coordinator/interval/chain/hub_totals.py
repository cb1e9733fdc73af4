"""Compares the sums of a region's bills with the meters of its tie-lines, so that neighbours notice false bills.

For example, suppose a region's bills show that its customers used 5 MWh less than scheduled. If that is true, the
region has also produced or imported 5 MWh less.

Bills are private, so the region reports only two sums (TOTALS). The hub emits the event `unbilled` if the sums
contradict the meters or never arrive. This event does not affect any payment.

Key                         entry
inflow/<region><interval>   Inflow; kept until the region's sums arrive or are overdue. <region> is the region's number
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice

from coordinator.interval.chain.exchange import Exchange, TieRules
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.conduct.suspects import PER_MILLE
from coordinator.interval.statements.schedules import BillTotals, Metered, scheduled_wh
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Int128, Record
from coordinator.ledger.formats.receipt import Receipt

_EVENT, _INFLOW = "unbilled", b"inflow/"
_PATIENCE_S, _OVERDUE_AT_ONCE = 2 * 86_400, 4


@dataclass(frozen=True, slots=True)
class Inflow(Record):
    """The energy that a region imported beyond its schedule, according to the meters of its tie-lines.

    The two meters of a tie-line may disagree, so the result is a range from `least_wh` to `most_wh`. The range always
    includes the region's own readings, so a lying neighbour cannot make correct bills look wrong.

    `energy_wh` = scheduled imports + scheduled exports, over all of the region's tie-lines. Both count as positive.
    """

    least_wh: Int128
    most_wh: Int128
    energy_wh: Int128


@dataclass(frozen=True, slots=True)
class Unbilled(Record):
    """The event `unbilled`: energy that entered a region's grid, but is on no bill.

    `missing_wh` is negative if the region has billed too much, and None if it has reported no sums within two days.
    """

    interval: Interval
    region: str
    missing_wh: Int128 | None


def unbilled_in(receipts: Iterable[Receipt]) -> list[Unbilled]:
    """Return the `unbilled` events in the receipts of a hub block."""
    return [Unbilled.decode(event.payload) for one in receipts for event in one.events if event.kind == _EVENT]


def awaited(books: HubIntervals, number: int, most: int) -> list[Interval]:
    """Return the oldest intervals for which a region must still report its sums."""
    prefix = _prefix(number)
    return [Interval.decode(key[len(prefix) :]) for key, _ in islice(books.records.items(prefix), most)]


def expect(books: HubIntervals, rules: TieRules, exchange: Exchange, stated: Mapping[str, Sequence[Metered]]) -> None:
    """Store the inflow of each coupled region, and report sums that are overdue."""
    readings = {(name, row.resource): row.energy_wh for name, rows in stated.items() for row in rows}
    for number in exchange.scheduled:
        name = books.parameters.regions[number]
        if inflow := _inflow(name, rules, exchange, readings):
            books.records.put(_prefix(number) + exchange.interval.encode(), inflow.encode())
        for old in awaited(books, number, _OVERDUE_AT_ONCE):
            if old.end_s + _PATIENCE_S <= exchange.interval.start_s:
                books.records.delete(_prefix(number) + old.encode())
                books.context.emit(_EVENT, Unbilled(old, name, None).encode())


def _inflow(region: str, rules: TieRules, exchange: Exchange, readings: Mapping[tuple[str, str], int]) -> Inflow | None:
    """Return the inflow of a region, or None if both readings are missing for one of its tie-lines."""
    least_wh = most_wh = energy_wh = 0
    for line, tie in zip(rules.lines, exchange.ties, strict=True):
        signs = {end: 1 if end == region else -1 for end in (line.from_region, line.to_region)}
        if region not in signs:
            continue
        shown_wh = [sign * readings[end, line.name] for end, sign in signs.items() if (end, line.name) in readings]
        if not shown_wh:
            return None
        agreed_wh = signs[line.to_region] * scheduled_wh(tie.power_w, exchange.interval.duration_s)
        least_wh += min(shown_wh) - agreed_wh
        most_wh += max(shown_wh) - agreed_wh
        energy_wh += abs(agreed_wh)
    return Inflow(least_wh, most_wh, energy_wh)


def on_totals(books: HubIntervals, rules: TieRules | None, topic: Topic, number: int, message: bytes) -> None:
    """Apply a region's TOTALS statement. Raises Rejected."""
    key, totals = _prefix(number) + topic.interval.encode(), BillTotals.decode(message)
    inflow = books.records.find(key, Inflow)
    if rules is None or inflow is None or topic != Topic(topic.interval, Step.TOTALS):
        raise Rejected("unexpected", f"{topic}: the hub is not expecting this statement now")
    if abs(totals.deviation_wh) > INT64_MAX or not 0 <= totals.energy_wh <= INT64_MAX:
        raise Rejected("malformed", f"{topic}: the sums must be within int64, and the energy must not be negative")
    books.records.delete(key)
    missing_wh = max(totals.deviation_wh + inflow.least_wh, min(0, totals.deviation_wh + inflow.most_wh))
    passing_wh = (totals.energy_wh + inflow.energy_wh) // 2
    if abs(missing_wh) > rules.meters.tolerance_wh + passing_wh * rules.unbilled_per_mille // PER_MILLE:
        books.context.emit(_EVENT, Unbilled(topic.interval, books.parameters.regions[number], missing_wh).encode())


def _prefix(number: int) -> bytes:
    return _INFLOW + number.to_bytes(4, "big")

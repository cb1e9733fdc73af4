"""A region's awarded reserve in real time: the chain keeps it free, and notes the power that its holders have.

A day that was planned before protocol version 6 has none of this.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from coordinator.extensions.day_ahead.books import DERATE_KEY, RANGES_KEY, DayAhead, DayPlan, Derates
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Int64, Record
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from coordinator.market.offers import MarketRules
from coordinator.scheduling.bands import Band
from coordinator.scheduling.model import Output
from coordinator.scheduling.pricing.awards import Award, awards_in, with_free_reserve


@dataclass(frozen=True, slots=True)
class _Ranges(Record):
    """The name of each holder with an offer, and its lowest and highest power. The schedule deletes the offers."""

    holders: tuple[tuple[str, Int64, Int64], ...] = ()


def held_awards(books: DayAhead, planned: DayPlan, start_s: int) -> dict[str, Award]:
    """Return the awards that the chain keeps free at a time. A plan that expects trade pays for none."""
    if planned.priced is None or planned.expects_trade or not books.rules(planned.day).has(Rule.FREE_RESERVE):
        return {}
    return awards_in(planned.priced, (start_s - planned.day.start_s) // planned.priced.duration_s)


def hold_reserve(books: DayAhead, planned: DayPlan, gate: Interval, offers: Mapping[str, Curve]) -> dict[str, Curve]:
    """Note the ranges of the holders' final offers, and return these offers with their reserve kept free."""
    awards = held_awards(books, planned, gate.start_s)
    outputs = {name: Output.of(offers[name].offer("", "")) for name in awards if name in offers}
    if outputs:
        ranges = _Ranges(tuple((name, output.min_w, output.max_w) for name, output in outputs.items()))
        books.records.put(_key(RANGES_KEY, planned, gate.start_s), ranges.encode())
    rules = MarketRules() if books.rules(planned.day).has(Rule.PRICING_RUN) else MarketRules(most_miss_w=0)
    return {
        name: Curve.of(with_free_reserve(output, awards[name], rules).offer("", "")) for name, output in outputs.items()
    }


def offered_ranges(books: DayAhead, planned: DayPlan, start_s: int) -> dict[str, Band]:
    """Return the power that holders have offered in the interval at a time."""
    ranges = books.records.find(_key(RANGES_KEY, planned, start_s), _Ranges) or _Ranges()
    return {name: Band(low_w, high_w) for name, low_w, high_w in ranges.holders}


def declared_w(books: DayAhead, planned: DayPlan, start_s: int) -> dict[str, int]:
    """Return the available power that owners have declared for their units in the interval at a time."""
    prefix = _key(DERATE_KEY, planned, start_s)
    units = planned.assets.units
    entries = books.records.items(prefix)
    return {units[int.from_bytes(key.removeprefix(prefix))].name: int.from_bytes(value) for key, value in entries}


def on_derates(context: Context, content: bytes) -> None:
    """Note the available power of planned units. The latest declaration before gate closure counts."""
    region = RegionIntervals(context)
    books = DayAhead(context.records)
    derates = Derates.decode(content).derates
    planned = books.plan_at(derates[0].start_s) if derates else None
    if planned is None or not books.rules(planned.day).has(Rule.FREE_RESERVE if planned.priced else Rule.PICKUP):
        raise Rejected("not_planned", "give a time in a day planned under version 10, or sold under version 6 or later")
    day = planned.day
    starts_s = range(day.start_s, day.end_s, region.parameters.duration_s)
    place_of = {unit.name: place for place, unit in enumerate(planned.assets.units)}
    for derate in derates:
        name = derate.resource
        if name not in place_of:
            raise Rejected("not_planned", f"the plan has no unit {name[:60]!r}; name one of its units")
        resource = region.resource(name)
        if resource is None or not resource.obeys(context.signer):
            raise Rejected("not_owner", f"{context.signer} is neither the owner nor the agent of {name}")
        if derate.start_s not in starts_s:
            remedy = f"give the start of an interval between {day.start_s} s and {day.end_s} s"
            raise Rejected("no_such_interval", f"{name}: {remedy}")
        if derate.start_s < region.first_open_s:
            raise Rejected("gate_closed", f"{name}: the gate is closed; begin at {region.first_open_s} s or later")
        if derate.available_w < 0:
            raise Rejected("bad_model", f"{name}: the available power is negative; give 0 W or more")
        key = _key(DERATE_KEY, planned, derate.start_s) + place_of[name].to_bytes(4)
        context.records.put(key, derate.available_w.to_bytes(8))


def take_derates(books: DayAhead, planned: DayPlan) -> list[tuple[bytes, bytes]]:
    """Delete the derates of a day, and return them for `restore_derates`."""
    prefix = DERATE_KEY + planned.day.encode()
    entries = [*books.records.items(prefix)]
    for key, _ in entries:
        books.records.delete(key)
    return [(key.removeprefix(prefix), value) for key, value in entries]


def restore_derates(books: DayAhead, derates: Iterable[tuple[bytes, bytes]]) -> None:
    """Store derates with the plans that now cover them. A plan for the rest of a day keeps the order of the units."""
    for start_and_unit, value in derates:
        start_s = int.from_bytes(start_and_unit[:8])
        for day in (day for day in books.days() if day.start_s <= start_s < day.end_s):
            books.records.put(DERATE_KEY + day.encode() + start_and_unit, value)


def _key(prefix: bytes, planned: DayPlan, start_s: int) -> bytes:
    return prefix + planned.day.encode() + start_s.to_bytes(8)

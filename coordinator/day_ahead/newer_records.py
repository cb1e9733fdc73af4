"""Keeps the records of protocol versions 4 to 6 from chains whose nodes may be unable to decode them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache, partial
from typing import get_args, get_type_hints

from coordinator.commitment.model import INTERVALS_MAX, Store
from coordinator.consensus.errors import DecodeError
from coordinator.day_ahead.books import DayPlan
from coordinator.day_ahead.results import Result
from coordinator.ledger.formats.codec import Record, Size
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View

EARLIER_INTERVALS_MAX = 288
_fields: Callable[[type], dict[str, object]] = cache(partial(get_type_hints, include_extras=True))


def refuse_newer_record(view: View, record: Record, stores: Iterable[Store] = ()) -> None:
    """Raise DecodeError, as earlier releases do, if a record or one of its stores needs a later version."""
    if not Rule.FINE_STORED_ENERGY.applies(view) and any(store.has_fine_energy for store in stores):
        raise DecodeError(
            f"this store needs protocol version {Rule.FINE_STORED_ENERGY.since}; raise the chain's version"
        )
    may_shed = isinstance(record, DayPlan) and record.priced and record.priced.book.last_resort_in
    if may_shed and not Rule.DAY_AHEAD_SHEDDING.applies(view):
        problem = f"a plan that sheds demand needs protocol version {Rule.DAY_AHEAD_SHEDDING.since}"
        raise DecodeError(f"{problem}; raise the chain's version")
    has_loss_flows = isinstance(record, DayPlan) and record.priced and record.priced.loss_flows
    if has_loss_flows and not Rule.DAY_AHEAD_LOSSES.applies(view):
        problem = f"a plan with marginal losses needs protocol version {Rule.DAY_AHEAD_LOSSES.since}"
        raise DecodeError(f"{problem}; raise the chain's version")
    if isinstance(record, DayPlan) and record.expects_trade and not Rule.PLANS_EXPECT_TRADE.applies(view):
        problem = f"a plan that expects trade needs protocol version {Rule.PLANS_EXPECT_TRADE.since}"
        raise DecodeError(f"{problem}; raise the chain's version")
    if isinstance(record, DayPlan) and record.sharing and not Rule.SHARED_BY_DEMAND.applies(view):
        problem = f"a plan that shares its charges needs protocol version {Rule.SHARED_BY_DEMAND.since}"
        raise DecodeError(f"{problem}; raise the chain's version")
    priced = record.priced if isinstance(record, DayPlan) else None
    terms = record.terms if isinstance(record, Result) else priced and priced.terms
    if terms and terms.borders and not Rule.RENT_BY_LINE.applies(view):
        problem = f"a result with flows between regions needs protocol version {Rule.RENT_BY_LINE.since}"
        raise DecodeError(f"{problem}; raise the chain's version")
    if not Rule.LONG_DAYS.applies(view) and _is_too_long(record, None):
        problem = f"a day of over {EARLIER_INTERVALS_MAX} intervals needs protocol version {Rule.LONG_DAYS.since}"
        raise DecodeError(f"{problem}; raise the chain's version")


def _is_too_long(value: object, hint: object) -> bool:
    if isinstance(value, Record):
        return any(_is_too_long(getattr(value, name), field) for name, field in _fields(type(value)).items())
    if not isinstance(value, tuple):
        return False
    match get_args(hint):
        case (inner, Size(most=most)):
            return (most == INTERVALS_MAX and len(value) > EARLIER_INTERVALS_MAX) or _is_too_long(value, inner)
        case (inner, more) if more is Ellipsis:
            return any(_is_too_long(item, inner) for item in value)
        case hints:
            return any(map(_is_too_long, value, hints))

"""Accepts the shared result of the day-ahead market on the hub. It binds once each of its regions has signed it.

Transaction, signed by the region's operator
day_ahead_result  `Result`

Key                    entry
result/<day><region>   the digest of the result that the region has signed; kept until the day has begun
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.positions import Sales
from coordinator.interval.statements.topics import INTERVAL_BYTES, Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View
from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import CommitmentError
from coordinator.scheduling.pricing.certificate import check_terms
from coordinator.scheduling.pricing.result import Terms

RESULT, RESULT_KEY = "day_ahead_result", b"result/"
RESULTS_AHEAD_MAX = 7
_DAY_MAX_S = 7 * 86_400
MARKET_INTERVALS_MAX = 2016


@dataclass(frozen=True, slots=True)
class Result(Record):
    """A region signs the result that it shares with the other regions."""

    day: Interval
    region: str
    terms: Terms


def check_fields(view: View, terms: Terms) -> None:
    """Raise DecodeError for a field of a result that the chain cannot read yet."""
    if terms.most_miss_w and not Rule.PRICING_RUN.applies(view):
        raise DecodeError("a day-ahead result has no `most_miss_w` before protocol version 10")
    if terms.has_rehearsed_losses and not Rule.REHEARSED_AWARDS.applies(view):
        raise DecodeError("a day-ahead result has no `has_rehearsed_losses` before protocol version 10")
    if any(border.shares or border.calls for border in terms.borders) and not Rule.PICKUP.applies(view):
        raise DecodeError("a day-ahead result has no `shares` before protocol version 10")


def accept_result(context: Context, result: Result) -> None:
    """Note a region's signature. With the last one, tell the coupling of each interval what the regions have sold."""
    hub, records, day, terms = HubIntervals(context), context.records, result.day, result.terms
    _check(hub, result)
    for key, _ in records.items(RESULT_KEY):
        if Interval.of_key(key[len(RESULT_KEY) :]).start_s < hub.first_open_s:
            records.delete(key)
    prefix, digest, own = RESULT_KEY + day.encode(), terms.digest, result.region.encode()
    signed = [key for key, _ in records.items(RESULT_KEY) if key[len(RESULT_KEY) + INTERVAL_BYTES :] == own]
    if len({*signed, prefix + own}) > RESULTS_AHEAD_MAX:
        raise Rejected(
            "too_early", f"{RESULTS_AHEAD_MAX} days of region {result.region} have not begun; submit it later"
        )
    records.put(prefix + own, digest)
    if all(records.get(prefix + region.encode()) == digest for region in terms.regions):
        for number in range(len(terms.intervals)):
            span = Interval(day.start_s + number * terms.duration_s, terms.duration_s)
            _put_sales(hub, span, Sales.of(terms, number, digest))


def binding_sales(hub: HubIntervals, interval: Interval) -> Sales | None:
    """Return the sales of an interval. They lapse if one of their regions has left by then."""
    sales = hub.sales(interval)
    terms = hub.terms(interval.start_s)
    return None if sales and terms and any(sale.region in terms.departed for sale in sales.regions) else sales


def _put_sales(hub: HubIntervals, span: Interval, sales: Sales) -> None:
    """Store the sales for each market interval of a span. Only the regions of an earlier result can replace it."""
    for start_s in range(span.start_s, span.end_s, hub.parameters.duration_s):
        interval = Interval(start_s, hub.parameters.duration_s)
        earlier = binding_sales(hub, interval)
        if earlier and not {one.region for one in earlier.regions} <= {one.region for one in sales.regions}:
            raise Rejected("planned", "other regions have a result for this time; plan it again together with them")
        hub.put_sales(interval, sales)


def _check(hub: HubIntervals, result: Result) -> None:
    day, terms, parameters = result.day, result.terms, hub.parameters
    length_s = parameters.duration_s
    if day.start_s < hub.first_open_s:
        raise Rejected("gate_closed", f"the interval at {day.start_s} s has begun; plan a later day")
    if (
        (day.start_s - parameters.opens_s) % length_s
        or terms.duration_s % length_s
        or day.duration_s != terms.duration_s * len(terms.intervals)
        or not 0 < day.duration_s <= min(_DAY_MAX_S, MARKET_INTERVALS_MAX * length_s)
    ):
        limits = f"at most a week, and at most {MARKET_INTERVALS_MAX} intervals of {length_s} s"
        raise Rejected("no_such_interval", f"a day has {limits}, which begin at {parameters.opens_s} s")
    if not {result.region} < {*terms.regions} <= {parameters.regions[number] for number in hub.members(day.start_s)}:
        raise Rejected(
            "bad_result", f"the result must be that of region {result.region} and of other regions of this hub"
        )
    try:
        check_terms(terms, hub.market_rules(MarketRules()))
    except CommitmentError as error:
        raise Rejected("bad_result", str(error)) from None

"""Decides on the hub whether excluded regions keep their day-ahead schedules, and reads their outages.

A region keeps an exchange only while it has an entry `held/<region>`. The hub deletes that entry if the region lacks
collateral, or if no result is found with its exchange. `validator/fallback.py` computes the exchange itself.
"""

from __future__ import annotations

from contextlib import suppress

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.market.coupling.wire import HUB, parse
from coordinator.market.errors import ProtocolError
from coordinator.scheduling.pricing.result import Border
from protos.gridaccord.v1 import coupling_pb2 as pb

_NO_EXCHANGE = pb.BoundaryInjection(intervals=[pb.IntervalInjection()]).SerializeToString()


def planned_flows(books: HubIntervals, interval: Interval) -> Border | None:
    """Return the day-ahead flows that excluded regions keep. Only a result that all regions have signed balances."""
    has_begun = interval.start_s < books.first_open_s
    has_rule = books.rules.keeps_exchange if has_begun else Rule.KEPT_EXCHANGE.applies(books.context.view)
    sales = books.sales(interval) if has_rule and books.parameters.holds else None
    if sales is None:
        return None
    members = {books.parameters.regions[number] for number in books.members(interval.start_s)}
    return sales.flows if {sale.region for sale in sales.regions} == members else None


def hold_planned(books: HubIntervals, interval: Interval) -> None:
    """Let each region keep its day-ahead schedule in an interval that begins, even if it has no last exchange."""
    if planned_flows(books, interval) is not None:
        for number in sorted({*books.members(interval.start_s)} - books.held_injections().keys()):
            books.put_held(number, _NO_EXCHANGE)


def voted_outages(vote: bytes) -> bytes:
    """Return the `LastOutages` in a VOTE message, if it has any. The hub's validators check them before they agree."""
    with suppress(ProtocolError):
        for message in parse(pb.Vote, vote, HUB).intervals:
            return message.last_outages.SerializeToString(deterministic=True)
    return b""

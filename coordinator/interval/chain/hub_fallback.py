"""Decides on the hub whether excluded regions keep their day-ahead schedules, and their last known outages.

A region keeps an exchange only while it has an entry `held/<region>`. The hub deletes that entry if the region lacks
collateral, or if no result is found with its exchange. `party/fallback.py` computes the exchange itself.
"""

from __future__ import annotations

from contextlib import suppress

from coordinator.commitment.pricing.result import Border
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_state import Running, Session
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.market.coupling.wire import HUB, parse
from coordinator.market.errors import ProtocolError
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


def keeps_outages(books: HubIntervals, running: Running, session: Session) -> bool:
    """Return whether a session outlasts further exclusions, because it has limits for the outages of these regions."""
    if not (books.rules.has_pickup and {*session.excluded} < {*running.excluded}):
        return False
    if planned_flows(books, running.interval) is not None:
        return False
    for number, held in books.held_injections().items():
        with suppress(ProtocolError):
            stated = parse(pb.BoundaryInjection, held, HUB).intervals
            if number in running.excluded and any(message.outage_limit for message in stated):
                return True
    return False

"""Passes the hub's transfers for uplift and reserve on to a region's consumers."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from coordinator.extensions.day_ahead.books import UNBILLED_KEY, DayAhead, DayPlan
from coordinator.extensions.day_ahead.settling import pay_for_reserve, reserve_charges, scheduled_in_feeders_wh
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import RESOURCE_KEY
from coordinator.interval.chain.region.pools import Pooled, book_transfer, contribute, pass_on_uplift, transfers_in
from coordinator.interval.chain.region.sheet_books import is_on_sheet
from coordinator.interval.statements.pools import Contribution, Pool
from coordinator.interval.statements.shipments import Batch
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from topology.grid import ELECTRICITY


def shares_uplift(region: RegionIntervals, planned: DayPlan) -> bool:
    """Return whether a region states its sums for a day. Without a sheet, only planned uplift is shared."""
    return planned.sharing is not None and (is_on_sheet(region, planned.day) or planned.sharing.uplift_micro != 0)


def contribute_without_bills(context: Context) -> None:
    """Let a region that only carries power state that it has nothing to share, so that the others need not wait.

    Only its schedule tells it whether an interval has a sheet.
    """
    region = RegionIntervals(context)
    last = None if any(region.records.items(RESOURCE_KEY)) else region.scheduled_topic
    if last is None or not region.applies(Rule.GROSS_DEMAND, last.interval):
        return
    if context.records.find(UNBILLED_KEY, Interval) != last.interval:
        context.records.put(UNBILLED_KEY, last.interval.encode())
        if planned := DayAhead(context.records).plan_at(last.interval.start_s):
            _contribute_nothing(region, planned, last.interval)


def contribute_at_gate_before_v10(region: RegionIntervals, planned: DayPlan, gate: Interval) -> None:
    if not (region.applies(Rule.GROSS_DEMAND, gate) or any(region.records.items(RESOURCE_KEY))):
        _contribute_nothing(region, planned, gate)


def _contribute_nothing(region: RegionIntervals, planned: DayPlan, gate: Interval) -> None:
    if planned.sharing is None:
        return
    if planned.priced and reserve_charges(region, planned, gate, {}).parts({}, 0):
        contribute(region, gate, Contribution(Pool.RESERVE, planned.sharing.regions, ()))
    if gate.end_s == planned.day.end_s and shares_uplift(region, planned):
        contribute(region, planned.day, Contribution(Pool.UPLIFT, planned.sharing.regions, ()))


def on_delivered(context: Context, payload: bytes) -> None:
    """Pass on the transfers in a batch from the hub."""
    region = RegionIntervals(context)
    shipments = Batch.decode(payload).shipments
    for pool, pass_on in ((Pool.RESERVE, _pass_on_reserve), (Pool.UPLIFT, _pass_on_uplift)):
        for transfer in transfers_in(shipments, pool):
            book_transfer(region, replace(transfer, passed_on_micro=pass_on(region, transfer)))


def _pass_on_reserve(region: RegionIntervals, transfer: Pooled) -> int:
    interval = transfer.interval
    planned = DayAhead.of(region.context.view).plan_at(interval.start_s)
    if planned is None or planned.priced is None:
        return 0
    scheduled = region.positions(interval)
    payers = reserve_charges(region, planned, interval, scheduled_in_feeders_wh(region, interval))
    shares_micro = payers.shares_micro({transfer.subject: transfer.received_micro})
    sums_micro = Counter[str]()
    for position, share_micro in zip(planned.priced.positions, shares_micro, strict=True):
        if share_micro and position.name in scheduled:
            sums_micro[scheduled[position.name].owner] += share_micro
    for owner, amount in sorted(sums_micro.items()):
        subject = transfer.subject if planned.priced.book.is_sale_of_feeder(owner) else ELECTRICITY
        pay_for_reserve(region, owner, amount, interval, subject)
    return sums_micro.total()


def _pass_on_uplift(region: RegionIntervals, transfer: Pooled) -> int:
    return pass_on_uplift(region, transfer.interval, transfer.subject, transfer.received_micro)

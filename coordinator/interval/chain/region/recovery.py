"""Charges the owners of resources for a deficit in a region's neutral account.

The neutral account receives the payments of other regions and pays the region's bills. If metered energy differs from
the schedule, the account may pay more than it receives. This module keeps its own running balance, `position`. An
interval's income and payments enter this balance as soon as the interval is billed, even if the other regions have not
paid yet.

The module checks the balance after the first bill of each interval. If the deficit exceeds `threshold`, the owners pay
all of it. Each owner's share is proportional to the energy that its resources injected or withdrew in that interval.

A surplus stays on the account and covers later deficits. This surplus is the congestion rent of the region's lines.
Holders of transmission rights are paid from this rent, and the event `rent_paid` reports how much they got.

An owner owes a penalty if it submits a sealed (secret) offer and never reveals it. This penalty counts as income only
if it is paid at once. Otherwise owners with empty accounts could fake a surplus by running up penalties that they never
pay.

Key                  entry
threshold            owners are charged only if the deficit exceeds this sum; in micro-units, from genesis
received/<interval>  the amount due from other regions for the scheduled exchange; kept until the interval is billed
position             income minus payments, summed over all billed intervals, in micro-units

Event: `recovered`, with the interval and the sum that owners paid.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from coordinator.escrow.ledger.money import money, set_sum
from coordinator.escrow.protocol.netting import recovery_shares
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region.books import (
    BILLED_EVENT,
    DISPATCH_EVENT,
    EXCHANGED_EVENT,
    LOSS_REFUND_EVENT,
    Billed,
    Paid,
    RegionIntervals,
)
from coordinator.interval.chain.region.sealing import COLLECTED_EVENT
from coordinator.interval.statements.schedules import Dispatch
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import number_of
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context

NAME = "recovery"
RECOVERED_EVENT, RENT_EVENT = "recovered", "rent_paid"
_THRESHOLD, _RECEIVED, _POSITION = b"threshold", b"received/", b"position"


def _on_dispatch(context: Context, payload: bytes) -> None:
    """Store what other regions owe this region for its new schedule: zero if the region cleared its own market."""
    interval, books = Dispatch.decode(payload).interval, RegionIntervals.of(context.view)
    amount = books.escrow.expected_amount(books.nonce(interval), NEUTRAL, books.parameters.asset)
    set_sum(context.records, _RECEIVED + interval.encode(), amount or 0)


def _on_paid(context: Context, payload: bytes) -> None:
    _add_to_position(context, Paid.decode(payload).amount)


def _on_billed(context: Context, payload: bytes) -> None:
    billed = Billed.decode(payload)
    received = _RECEIVED + billed.interval.encode()
    _add_to_position(context, money(context.records, received) - billed.paid)
    set_sum(context.records, received, 0)
    deficit = -money(context.records, _POSITION)
    if billed.version == 1 and deficit > money(context.records, _THRESHOLD):
        _recover(context, billed.interval, deficit)


def _recover(context: Context, interval: Interval, deficit: int) -> None:
    """Charge each owner a share of the deficit. If an owner cannot pay, its share stays part of the deficit."""
    books = RegionIntervals.of(context.view)
    rows, asset = books.positions(interval), books.parameters.asset
    weights = [abs(position.metered_wh) for position in rows.values()]
    if not any(weights):
        return
    shares = Counter[str]()
    for position, share in zip(rows.values(), recovery_shares(deficit, weights)[0], strict=True):
        shares[present_name(context.view, position.owner)] += share
    paying = {o: due for o, due in sorted(shares.items()) if 0 < due <= accounts.available(context.view, o, asset)}
    for owner, due in paying.items():
        accounts.transfer(context.view, asset, owner, NEUTRAL.decode(), due)
    _add_to_position(context, sum(paying.values()))
    context.emit(RECOVERED_EVENT, Paid(interval, sum(paying.values())).encode())


def _add_to_position(context: Context, amount: int) -> None:
    set_sum(context.records, _POSITION, money(context.records, _POSITION) + amount)


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    set_sum(context.records, _THRESHOLD, number_of(section, "threshold", NAME, least=0))


RECOVERY = Module(
    name=NAME,
    handlers={},
    genesis=_genesis,
    listeners={
        DISPATCH_EVENT: _on_dispatch,
        EXCHANGED_EVENT: _on_paid,
        RENT_EVENT: _on_paid,
        LOSS_REFUND_EVENT: _on_paid,
        COLLECTED_EVENT: _on_paid,
        BILLED_EVENT: _on_billed,
    },
)
"""The ledger module. It needs the module `interval_region`."""

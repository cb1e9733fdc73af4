"""Charges the owners of resources for a deficit in a region's neutral account.

The neutral account receives the payments of other regions and pays the region's bills. If metered energy differs from
the schedule, the account may pay more than it receives. This module keeps its own running balance, `position`. An
interval's income and payments enter this balance as soon as the interval is billed, even if the other regions have not
paid yet.

The module checks the balance after the first bill of each interval. If the deficit exceeds `threshold`, the owners pay
all of it. Each owner's share is proportional to the energy that its resources injected or withdrew in that interval.

Corrections of a bill settle this again. The interval's shares follow the corrected energy.
What a correction brings in goes back to those who covered a deficit: first in that interval, then in later ones, then
in earlier ones. What it costs is charged to the owners of its own interval, if the deficit then exceeds `threshold`.

A surplus that lasts until the next first bill repays covered deficits, the newest first.
Missing energy may turn up in a later bill. The wait lets other regions claim their part of that bill.

Any other surplus covers later deficits, unless it is paid out. It is mostly the congestion rent of the region's lines.
Holders of transmission rights are paid from this rent, and the event `rent_paid` reports how much they got.

An owner owes a penalty if it submits a sealed (secret) offer and never reveals it. This penalty counts as income only
if it is paid at once. Otherwise owners with empty accounts could fake a surplus by running up penalties that they never
pay.

Key                  entry
threshold            owners are charged only if the deficit exceeds this sum; in micro-units, from genesis
received/<interval>  the amount due from other regions, less what day-ahead positions cost; kept until the first bill
position             income minus payments, summed over all billed intervals, in micro-units
returnable           what corrections have brought in, and has not yet been given back

Event: `recovered`, with the interval and the sum that owners paid. The sum is negative if they got money back.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from itertools import chain, islice

from coordinator.escrow.chain.money import money, set_sum
from coordinator.escrow.protocol.netting import recovery_shares
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region.books import (
    BILLED_EVENT,
    DISPATCH_EVENT,
    EXCHANGED_EVENT,
    LOSS_REFUND_EVENT,
    ROOM_EVENT,
    Billed,
    Paid,
    RegionIntervals,
)
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges, share
from coordinator.interval.chain.region.sealing import COLLECTED_EVENT
from coordinator.interval.chain.region.suspension import UNSETTLED_EVENT
from coordinator.interval.statements.schedules import Dispatch
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import number_of
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, Records, View

NAME = "recovery"
RECOVERED_EVENT, RENT_EVENT = "recovered", "rent_paid"
_THRESHOLD, _RECEIVED, _POSITION, _RETURNABLE = b"threshold", b"received/", b"position", b"returnable"
_INTERVALS_AT_ONCE = 16


def _on_dispatch(context: Context, payload: bytes) -> None:
    """Store what other regions owe this region for its new schedule: zero if the region cleared its own market."""
    interval, books = Dispatch.decode(payload).interval, RegionIntervals.of(context.view)
    amount = books.escrow.expected_amount(books.nonce(interval), NEUTRAL, books.parameters.asset)
    set_sum(context.records, _RECEIVED + interval.encode(), amount or 0)


def expect_payment(context: Context, interval: Interval, amount: int) -> None:
    """Note that the neutral account pays this amount with the first bill of the interval that was just scheduled."""
    records, key = context.of_module(RECOVERY.prefix).records, _RECEIVED + interval.encode()
    set_sum(records, key, money(records, key) - amount)


def _on_unsettled(context: Context, payload: bytes) -> None:
    expected = Paid.decode(payload)
    expect_payment(context, expected.interval, -expected.amount)


def _on_paid(context: Context, payload: bytes) -> None:
    _add_to_position(context, Paid.decode(payload).amount)


def _on_exchanged(context: Context, payload: bytes) -> None:
    """Book what other regions pay or get later. The bill usually comes first, so the interval's deficit follows."""
    income = Paid.decode(payload)
    _add_to_position(context, income.amount)
    positions = RegionIntervals(context).positions(income.interval)
    if not any(position.version for position in positions.values()):
        return
    if income.amount > 0:
        _refund_exchange(context, income)
    else:
        _charge_exchange(context, income)


def _refund_exchange(context: Context, income: Paid) -> None:
    """Return late income to those who covered a deficit, as far as the account now has a surplus."""
    if not Rule.EXCHANGE_REFUNDS.applies(context.view):
        return
    surplus = max(0, money(context.records, _POSITION))
    _give_back(context, income.interval, min(income.amount, surplus))


def _charge_exchange(context: Context, income: Paid) -> None:
    """Charge a late payment to the owners of its interval, if the deficit now exceeds the threshold."""
    if not RegionIntervals(context).applies(Rule.DEVIATIONS, income.interval):
        return
    if deficit := _due_deficit(context):
        _charge(context, income.interval, min(deficit, -income.amount))


def _on_billed(context: Context, payload: bytes) -> None:
    billed = Billed.decode(payload)
    received = _RECEIVED + billed.interval.encode()
    cost = billed.paid - money(context.records, received)
    _add_to_position(context, -cost)
    set_sum(context.records, received, 0)
    if not Rule.SHARES_FOLLOW_CORRECTIONS.applies(context.view):
        _recover_before_v3(context, billed)
        return
    deficit = _due_deficit(context)
    gain = max(0, -cost)
    if billed.version == 1:
        if deficit:
            _charge(context, billed.interval, deficit)
        _give_back(context, billed.interval, 0)
        _repay(context, billed.interval, earned_micro(context.view) - gain)
    else:
        back = min(_covered(context, billed.interval), gain)
        _charge(context, billed.interval, min(deficit, cost) if deficit and cost > 0 else -back)
        _give_back(context, billed.interval, gain - back)


def _due_deficit(context: Context) -> int:
    """Return the account's deficit if it exceeds the threshold, and else 0."""
    deficit = -money(context.records, _POSITION)
    return deficit if deficit > money(context.records, _THRESHOLD) else 0


def _covered(context: Context, interval: Interval) -> int:
    """Return the deficit that the owners of an interval have covered."""
    return -sum(line.amount for line in charges(RegionIntervals(context), Reason.DEFICIT, interval).values())


def _charge(context: Context, interval: Interval, more: int) -> None:
    """Let the owners of an interval cover `more` of the deficit, and share all that they cover by today's energy."""
    if not more and not _covered(context, interval):
        return
    books, energies_wh = RegionIntervals(context), Counter[str]()
    for position in books.positions(interval).values():
        energies_wh[position.payer] += abs(position.metered_wh)
    if paid := -share(books, Reason.DEFICIT, interval, energies_wh, -max(-INT64_MAX, min(more, INT64_MAX))):
        _add_to_position(context, paid)
        context.emit(RECOVERED_EVENT, Paid(interval, paid).encode())


def _give_back(context: Context, interval: Interval, more: int) -> None:
    """Return the income of corrections to those who covered deficits. A long list is continued with the next bills."""
    books, left = RegionIntervals(context), money(context.records, _RETURNABLE) + more
    later, every = (charged_intervals(books, Reason.DEFICIT, first) for first in (interval, None))
    for count, charged in enumerate(chain(later, every) if left else ()):
        if not left or count == _INTERVALS_AT_ONCE:
            break
        back = min(left, _covered(context, charged), INT64_MAX)
        _charge(context, charged, -back)
        left -= back
    else:
        left = 0
    set_sum(context.records, _RETURNABLE, left)


def _repay(context: Context, interval: Interval, surplus: int) -> None:
    """Repay the deficits before an interval from a surplus. A long list is continued with the next bills."""
    books = RegionIntervals(context)
    if not books.applies(Rule.SURPLUS_REPAYS, interval):
        return
    oldest = next(charged_intervals(books, Reason.DEFICIT), None)
    if oldest is None or surplus <= 0:
        return
    starts_s = reversed(range(oldest.start_s, interval.start_s, interval.duration_s))
    earlier = (Interval(start_s, interval.duration_s) for start_s in starts_s)
    for charged in islice((one for one in earlier if _covered(context, one)), _INTERVALS_AT_ONCE):
        back = min(surplus, _covered(context, charged), INT64_MAX)
        _charge(context, charged, -back)
        surplus -= back
        if not surplus:
            return


def earned_micro(view: View) -> int:
    """Return the account's income less its payments, without the money that must still be given back."""
    records = Records(view, RECOVERY.prefix)
    return money(records, _POSITION) - money(records, _RETURNABLE)


def spend(context: Context, amount: int) -> None:
    """Note that the account has paid out some of its surplus."""
    _add_to_position(context.of_module(RECOVERY.prefix), -amount)


def _add_to_position(context: Context, amount: int) -> None:
    set_sum(context.records, _POSITION, money(context.records, _POSITION) + amount)


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    set_sum(context.records, _THRESHOLD, number_of(section, "threshold", NAME, least=0))


def _recover_before_v3(context: Context, billed: Billed) -> None:
    """Charge the owners only after a first bill. If an owner cannot pay, its share stays in the deficit."""
    deficit = _due_deficit(context)
    if billed.version != 1 or not deficit:
        return
    interval = billed.interval
    books = RegionIntervals.of(context.view)
    rows, asset = books.positions(interval), books.parameters.asset
    weights = [abs(position.metered_wh) for position in rows.values()]
    if not any(weights):
        return
    shares = Counter[str]()
    for position, part in zip(rows.values(), recovery_shares(deficit, weights)[0], strict=True):
        shares[present_name(context.view, position.owner)] += part
    paying = {o: due for o, due in sorted(shares.items()) if 0 < due <= accounts.available(context.view, o, asset)}
    for owner, due in paying.items():
        accounts.transfer(context.view, asset, owner, NEUTRAL.decode(), due)
    _add_to_position(context, sum(paying.values()))
    context.emit(RECOVERED_EVENT, Paid(interval, sum(paying.values())).encode())


RECOVERY = Module(
    name=NAME,
    handlers={},
    genesis=_genesis,
    listeners={
        DISPATCH_EVENT: _on_dispatch,
        EXCHANGED_EVENT: _on_exchanged,
        RENT_EVENT: _on_paid,
        LOSS_REFUND_EVENT: _on_paid,
        ROOM_EVENT: _on_paid,
        COLLECTED_EVENT: _on_paid,
        UNSETTLED_EVENT: _on_unsettled,
        BILLED_EVENT: _on_billed,
    },
)
"""The ledger module. It needs the module `interval_region`."""

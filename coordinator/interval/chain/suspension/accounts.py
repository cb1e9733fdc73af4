"""The hub's account of each interval in which not all regions were coupled.

With each bill, a region ships the change of its sum. The hub matches the interval anew, and ships each region the
change of its result. Only changes travel, so nothing is paid twice, even after the hub has forgotten an interval.

Key                     entry
suspension/<interval>   Account; kept for `late_limit_s`
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from coordinator.interval.chain.hub_books import Ended, HubIntervals
from coordinator.interval.chain.hub_exchange import AmountsDue
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.suspension.debts import collect_debts, replace_debts
from coordinator.interval.chain.suspension.matching import Match, Stake, carried_over, matched
from coordinator.interval.statements.decisions import Agreed
from coordinator.interval.statements.shipments import Batch, Cargo, Shipment
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Height, Record
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context

_ACCOUNT = b"suspension/"


@dataclass(frozen=True, slots=True)
class Account(Record):
    """The stake of each region, and the time of the block that opened the account."""

    opened_s: Height
    stakes: tuple[Stake, ...]


def find_account(books: HubIntervals, interval: Interval) -> Account | None:
    """Return the account of an interval, or None."""
    return books.records.find(_ACCOUNT + interval.encode(), Account)


def add_transfers(books: HubIntervals, interval: Interval, agreed: Agreed, coupled: Collection[int]) -> None:
    """Note the transfers of a coupling, unless all regions are `coupled` and have confirmed their schedules."""
    if len(coupled) == len(agreed.regions) or not Rule.SUSPENSION.applies(books.context.view):
        return
    account = _account(books, interval)
    stakes = [
        replace(stake, was_coupled=number in coupled, prepaid=stake.prepaid + agreed.regions[number].amount)
        for number, stake in enumerate(account.stakes)
    ]
    _update(books, interval, account, stakes)


def on_metered_exchange(context: Context, payload: bytes) -> None:
    """Note the amounts for metered exchange, if their interval has an account."""
    books = HubIntervals(context)
    due = AmountsDue.decode(payload)
    if account := find_account(books, due.interval):
        pairs = zip(account.stakes, due.amounts, strict=True)
        stakes = [replace(stake, prepaid=stake.prepaid + amount) for stake, amount in pairs]
        _update(books, due.interval, account, stakes)


def add_billed(books: HubIntervals, number: int, batch: Batch) -> None:
    """Add the bills and corrections in a region's accepted batch."""
    _forget_old(books)
    for shipment in batch.shipments:
        if shipment.cargo is Cargo.BILLED:
            account = _account(books, shipment.interval)
            stakes = list(account.stakes)
            stakes[number] = replace(stakes[number], stated=(stakes[number].stated or 0) + shipment.amount)
            _update(books, shipment.interval, account, stakes)


def on_interval_end(context: Context, payload: bytes) -> None:
    """Delete old accounts, match across intervals, and collect the debts."""
    books = HubIntervals(context)
    _forget_old(books)
    for spell in _spells(books):
        _carry_over(books, spell)
    collect_debts(books, Ended.decode(payload).interval)


def all_accounts(books: HubIntervals) -> dict[Interval, Account]:
    """Return the accounts in order of time."""
    return {
        Interval.of_key(key[len(_ACCOUNT) :]): Account.decode(value) for key, value in books.records.items(_ACCOUNT)
    }


def _spells(books: HubIntervals) -> list[dict[Interval, Account]]:
    """Return the accounts in groups of consecutive intervals."""
    by_next: dict[Interval, dict[Interval, Account]] = {}
    for interval, account in all_accounts(books).items():
        spell = by_next.pop(interval, {})
        spell[interval] = account
        by_next[replace(interval, start_s=interval.end_s)] = spell
    return [*by_next.values()]


def _carry_over(books: HubIntervals, spell: dict[Interval, Account]) -> None:
    before = [account.stakes for account in spell.values()]
    if sum(_carried_sums(before)):
        return  # A deleted account had a part of what was carried, so that is final.
    after = carried_over(before)
    for (interval, account), stakes in zip(spell.items(), after, strict=True):
        if stakes != account.stakes:
            _update(books, interval, account, stakes)
    replace_debts(books, _carried_sums(before), _carried_sums(after))


def _carried_sums(spell: Sequence[tuple[Stake, ...]]) -> list[int]:
    return [sum(stake.carried for stake in of_region) for of_region in zip(*spell, strict=True)]


def _forget_old(books: HubIntervals) -> None:
    """Delete the accounts whose bills can no longer change. The clock counts too, because coupling may never resume."""
    for key, value in books.records.items(_ACCOUNT):
        market_age_s = books.first_open_s - Interval.of_key(key[len(_ACCOUNT) :]).end_s
        clock_age_s = books.now.time_ms // 1000 - Account.decode(value).opened_s
        if max(market_age_s, clock_age_s) <= reading_rules(books.context.view).late_limit_s:
            break
        books.records.delete(key)


def _account(books: HubIntervals, interval: Interval) -> Account:
    stored = find_account(books, interval)
    return stored or Account(books.now.time_ms // 1000, (Stake(),) * len(books.parameters.regions))


def _update(books: HubIntervals, interval: Interval, account: Account, stakes: Sequence[Stake]) -> None:
    books.records.put(_ACCOUNT + interval.encode(), replace(account, stakes=tuple(stakes)).encode())
    before = matched(account.stakes)
    after = matched(tuple(stakes))
    replace_debts(books, [match.received for match in before], [match.received for match in after])
    for number, region in enumerate(books.parameters.regions):
        changes = {
            Cargo.AWARD: _award(stakes[number], after[number]) - _award(account.stakes[number], before[number]),
            Cargo.SURCHARGE: after[number].surcharge - before[number].surcharge,
        }
        for cargo, amount in changes.items():
            if amount:
                channel(books, number).send(Shipment.of_suspension(cargo, region, amount, interval))


def _award(stake: Stake, match: Match) -> int:
    """Return the part of a region's stated sum that is settled."""
    return 0 if stake.stated is None else stake.prepaid + stake.carried + match.share

"""Reads from a ledger who owes whom at the bank. A debt that was not paid is carried into the next period."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time
from sqlite3 import Connection
from typing import Any

from coordinator.consensus.header import decode_header
from coordinator.extensions.treasury.balances import (
    CLOSING_EVENT,
    HUB_ACCOUNT,
    NOT_OWNERS,
    Closing,
    balances_micro,
    direct_debts_micro,
    is_hub,
)
from coordinator.extensions.treasury.bank import GROUP_ACCOUNT, ISSUER, BankPayment, Recorded, recorded_payments
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.approvals import Approved, Policy, approved_orders, policies
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.suspense import Stray, StrayCause, open_entries
from coordinator.ledger.storage.database import missing_history
from coordinator.market.offers import CENT_MICRO
from gridaccord.audit.errors import RunError
from gridaccord.audit.orders import money_text, order_text, policy_text
from gridaccord.audit.run_ledgers import ChainFile, stored_view
from gridaccord_base.text import printable, utc_text

Balances = Counter[tuple[str, str]]
"""Micro-units by party and asset."""
_CAUSES = {
    StrayCause.UNCLAIMED: "it could neither arrive nor return",
    StrayCause.ONLY_ABOVE: "after dropped blocks, only the parent or hub has booked it",
    StrayCause.ONLY_HERE: "after dropped blocks, only this chain has booked it",
    StrayCause.UNKNOWN: "after dropped blocks, the journals do not explain it",
}


@dataclass(frozen=True, slots=True)
class Line:
    """A party's account for the period, in micro-units. A negative balance is a debt. Deposits are left out.

    The closing balance is the opening balance, plus what the chain has booked, plus what the party paid at the bank.
    """

    party: str
    asset: str
    opening_micro: int
    booked_micro: int
    paid_micro: int
    closing_micro: int


@dataclass(frozen=True, slots=True)
class Transfer:
    """A payment at the bank."""

    payer: str
    payee: str
    asset: str
    amount_micro: int
    reference: str
    is_deposit: bool = False


@dataclass(frozen=True, slots=True)
class Approval:
    """An order that an organization sent with the approval of these people, in the block at `height`."""

    organization: str
    approvers: list[str]
    height: int
    id: str
    kind: str
    amounts_micro: dict[str, int]
    text: str


@dataclass(frozen=True, slots=True)
class Approvers:
    """The present approvers of an organization, and what it may spend in a day without them."""

    organization: str
    names: list[str]
    limits_micro: dict[str, int]
    text: str


@dataclass(frozen=True, slots=True)
class InSuspense:
    """An open entry of the suspense account. The amount is negative if the account lacks the money."""

    payer: str
    payee: str
    asset: str
    amount_micro: int
    cause: str
    text: str


@dataclass(frozen=True, slots=True)
class Statement:
    """The statement of one chain, which ends with the block at `height` and `time`.

    `recorded` has all payments since the period began. `to_pay` has what is still open of the closing balances.
    `approved` has the approvals that were used in the period. `suspense` has the entries that are open now.
    """

    chain: str
    height: int
    time: str
    lines: list[Line]
    recorded: list[Transfer]
    to_pay: list[Transfer]
    approvers: list[Approvers] = field(default_factory=list)
    approved: list[Approval] = field(default_factory=list)
    suspense: list[InSuspense] = field(default_factory=list)


def read_statement(chain: ChainFile, first_day: date | None = None, end_day: date | None = None) -> Statement:
    """Return the statement from the start of one UTC day to the start of another. The defaults are genesis and now."""
    with chain.reading() as connection:
        return _Ledger(chain, connection).statement(first_day, end_day)


def still_to_pay(chain: ChainFile, reference: str) -> list[Transfer]:
    """Return the open transfers of the statement with this reference, if that statement ends with a day."""
    found = re.match(rf"{re.escape(chain.name)}-([0-9]+)", reference, re.IGNORECASE)
    if found is None:
        return []
    with chain.reading() as connection:
        return _Ledger(chain, connection).still_to_pay(int(found[1]))


@dataclass(frozen=True, slots=True)
class _Standing:
    """The balances after a block. `direct` has further debts, by debtor, creditor and asset, which are not netted."""

    height: int = 0
    balances: Balances = field(default_factory=Counter)
    direct: Counter[tuple[str, str, str]] = field(default_factory=Counter)

    def totals(self) -> Balances:
        totals = self.balances.copy()
        for (debtor, creditor, asset), amount in self.direct.items():
            totals[debtor, asset] -= amount
            totals[creditor, asset] += amount
        return totals


class _Ledger:
    def __init__(self, chain: ChainFile, connection: Connection) -> None:
        self._chain = chain
        self._connection = connection
        self._view = stored_view(connection)
        self._is_hub = is_hub(self._view)
        self._payments = recorded_payments(self._view)
        self._last: int = connection.execute("SELECT max(height) FROM blocks").fetchone()[0]
        self._first: int = connection.execute("SELECT min(height) FROM blocks WHERE height > 0").fetchone()[0] or 1

    def statement(self, first_day: date | None, end_day: date | None) -> Statement:
        start = _Standing() if first_day is None else self._closing(first_day)
        end = self._now() if end_day is None else self._closing(end_day)
        opening = start.totals()
        closing = end.totals()
        settling = [entry for entry in self._payments if not entry.payment.is_deposit]
        paid = self._paid(entry for entry in settling if start.height < entry.height <= end.height)
        lines = [
            Line(*key, opening[key], closing[key] - opening[key] - paid[key], paid[key], closing[key])
            for key in sorted({*opening, *closing, *paid})
            if opening[key] or closing[key] or paid[key]
        ]
        later = [self._transfer(entry.payment) for entry in settling if entry.height > end.height]
        return Statement(
            self._chain.name,
            end.height,
            datetime.fromtimestamp(self._time_ms(end.height) // 1000, UTC).isoformat(),
            lines,
            [self._transfer(entry.payment) for entry in self._payments if entry.height > start.height],
            list(self._to_pay(end, later)),
            [_approvers(organization, policy) for organization, policy in policies(self._view).items()],
            [_approval(used) for used in approved_orders(self._view) if start.height < used.height <= end.height],
            [_in_suspense(entry) for entry in open_entries(self._view).values()],
        )

    def still_to_pay(self, height: int) -> list[Transfer]:
        if not self._first <= height <= self._last:
            return []
        day = datetime.fromtimestamp(self._time_ms(height) // 1000, UTC).date()
        try:
            closed = self.statement(None, day)
        except RunError:
            return []
        return closed.to_pay if closed.height == height else []

    def _now(self) -> _Standing:
        balances = self._without_deposits(balances_micro(self._view), self._last)
        return _Standing(self._last, balances, direct_debts_micro(self._view))

    def _closing(self, day: date) -> _Standing:
        """Return the balances after the first block of a day. Raises RunError."""
        midnight_ms = int(datetime.combine(day, time(), UTC).timestamp()) * 1000
        height = self._first + bisect_left(range(self._first, self._last + 1), midnight_ms, key=self._time_ms)
        if height > self._last:
            remedy = "choose an earlier day, or let the node catch up"
            raise RunError(f"chain {self._chain.name} has no block of {day} (UTC) or later yet; {remedy}")
        if height == 1:
            return _Standing()
        query = "SELECT receipt FROM receipts WHERE height = ? ORDER BY place DESC LIMIT 1"
        events = [
            event for (row,) in self._connection.execute(query, (height,)) for event in Receipt.decode(row).events
        ]
        parts = [Closing.decode(event.payload) for event in events if event.kind == CLOSING_EVENT]
        # The oldest block may begin a later day than the wanted one.
        if not parts or (height == self._first and self._time_ms(height) >= midnight_ms + 86_400_000):
            is_dropped = height == self._first
            reason = missing_history(self._connection) if is_dropped else "they begin with protocol version 4"
            raise RunError(f"chain {self._chain.name} has no balances for {day}: {reason}; give a later day, or none")
        balances = {(party, asset): amount for part in parts for party, asset, amount in part.rows}
        direct = Counter({row[:3]: row[3] for part in parts for row in part.direct_debts})
        return _Standing(height, self._without_deposits(balances, height), direct)

    def _time_ms(self, height: int) -> int:
        (header,) = self._connection.execute("SELECT header FROM blocks WHERE height = ?", (height,)).fetchone()
        return decode_header(header).time_ms

    def _without_deposits(self, on_chain: Mapping[tuple[str, str], int], height: int) -> Balances:
        """Return the balances under the statement's names. The money of genesis counts as a deposit."""
        balances = Balances()
        for (party, asset), amount in on_chain.items():
            balances[self._name(party), asset] += amount
        accounts: Any = () if self._is_hub else self._chain.genesis.content["accounts"]
        for account in accounts:
            if account["owner"] not in NOT_OWNERS:
                balances[self._name(account["owner"]), account["asset"]] -= account["balance"]
        deposits = (entry for entry in self._payments if entry.payment.is_deposit and entry.height <= height)
        balances.subtract(self._paid(deposits))
        return balances

    def _paid(self, entries: Iterable[Recorded]) -> Balances:
        paid = Balances()
        for payment in (entry.payment for entry in entries):
            for party, sign in ((payment.payer, 1), (payment.payee, -1)):
                if party != ISSUER:
                    paid[self._name(party), payment.asset] += sign * payment.amount
        return paid

    def _name(self, party: str) -> str:
        """Return the name that users see: REGION, or CHAIN:ACCOUNT."""
        if party in (ISSUER, GROUP_ACCOUNT):
            return self._chain.name
        if not self._is_hub:
            return f"{self._chain.name}:{present_name(self._view, party)}"
        return self._chain.name + party if party.startswith(HUB_ACCOUNT) else party

    def _transfer(self, payment: BankPayment) -> Transfer:
        parties = self._name(payment.payer), self._name(payment.payee)
        return Transfer(*parties, payment.asset, payment.amount, payment.reference, payment.is_deposit)

    def _to_pay(self, end: _Standing, later: Sequence[Transfer]) -> Iterator[Transfer]:
        region = self._chain.name
        for asset in sorted({asset for _, asset in end.totals()}):
            balances = Counter({party: amount for (party, held), amount in end.balances.items() if held == asset})
            due = Counter({key[:2]: amount for key, amount in end.direct.items() if key[2] == asset})
            debts = -balances
            claims = +balances
            for transfer in (transfer for transfer in later if transfer.asset == asset):
                direct = min(transfer.amount_micro, due[transfer.payer, transfer.payee])
                due[transfer.payer, transfer.payee] -= direct
                debts[transfer.payer] -= transfer.amount_micro - direct
                claims[transfer.payee] -= transfer.amount_micro - direct
            if self._is_hub:
                due.update(dict(_matched(_whole_cents(debts), _whole_cents(claims))))
            else:
                due.update({(owner, region): amount for owner, amount in (+debts).items()})
                due.update({(region, owner): amount for owner, amount in (+claims).items()})
            for (payer, payee), amount in _whole_cents(due).items():
                yield Transfer(payer, payee, asset, amount, f"{region}-{end.height}")


def _approvers(organization: str, policy: Policy) -> Approvers:
    text = f"{organization} has {policy_text(policy)}"
    return Approvers(organization, [name for name, _ in policy.keys], dict(policy.limits), text)


def _approval(used: Approved) -> Approval:
    order = used.order
    text = f"{' and '.join(used.approvers)} approved: {order_text(order)}, at height {used.height}"
    names = list(used.approvers)
    return Approval(order.organization, names, used.height, used.id.hex(), order.kind, dict(order.amounts), text)


def _in_suspense(entry: Stray) -> InSuspense:
    held = f"{'holds' if entry.amount > 0 else 'lacks'} {money_text(((entry.asset, abs(entry.amount)),))}"
    payment = f" of a payment from {entry.payer} to {entry.payee}" if entry.payer else ""
    text = printable(f"since {utc_text(entry.time_ms // 1000)}, :suspense {held}{payment}: {_CAUSES[entry.cause]}")
    return InSuspense(entry.payer, entry.payee, entry.asset, entry.amount, entry.cause.name.lower(), text)


def _whole_cents[Key: (str, tuple[str, str])](amounts: Mapping[Key, int]) -> dict[Key, int]:
    return {party: amount - amount % CENT_MICRO for party, amount in sorted(amounts.items()) if amount >= CENT_MICRO}


def _matched(debts: dict[str, int], claims: dict[str, int]) -> Iterator[tuple[tuple[str, str], int]]:
    """Pair debtors with creditors in the order of their names. A pair that has paid does not change the others."""
    for payer in debts:
        for payee in claims:
            if amount := min(debts[payer], claims[payee]):
                debts[payer] -= amount
                claims[payee] -= amount
                yield (payer, payee), amount

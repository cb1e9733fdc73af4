"""The closing books of a chain of format 2: its money, after every open settlement has been brought to an end.

A settlement that the hub has decided ends as decided. An undecided netting is paid, because the regions have agreed on
its amounts. An undecided payment is refunded. The hub's ledger alone determines this, so all chains end alike.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.chain.registration import is_hub, region_section
from coordinator.escrow.protocol.renetting import claims, collateral_owner
from coordinator.escrow.protocol.types import (
    HUB,
    Decided,
    Event,
    Kind,
    Leg,
    Opened,
    Outcome,
    Receipt,
    Verdict,
    decode_event,
)
from coordinator.ledger.formats.records import ACCOUNT, ESCROW, Account, Escrow, account_owner
from coordinator.ledger.storage.store import Store
from coordinator.migration.blocks import translated_receipt
from coordinator.migration.codes import PENDING_AT_MIGRATION
from coordinator.migration.predecessor import BOOKS, CLAIMS, HUB_ACCOUNTS, POSITIONS
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError

GO_ON = "let the nodes of the earlier release run for another minute, stop them, and migrate again"


class MigrationError(GridAccordError, ValueError):
    """The books of a chain cannot be carried over as they are."""


@dataclass
class ClosingBooks:
    """Accounts by owner and asset, and other amounts by book, name and asset. `notes` say what closing changed."""

    accounts: dict[tuple[str, str], Account]
    amounts: Counter[tuple[str, str, str]]
    notes: list[Diagnostic] = field(default_factory=list)

    def credit(self, owner: str, asset: str, amount: int) -> None:
        """Add an amount to an account."""
        before = self.accounts.get((owner, asset), Account())
        self.accounts[owner, asset] = replace(before, balance=before.balance + amount)


def closing_books(chain: Store, hub: Store | None) -> ClosingBooks:
    """Close the books of a chain. A region needs the ledger of its hub. Raises MigrationError."""
    tree = chain.state.tree
    books = ClosingBooks({account_owner(key): Account.decode(value) for key, value in tree.items(ACCOUNT)}, Counter())
    for book in BOOKS:
        for key, value in tree.items(book.encode()):
            name, _, asset = key.decode().removeprefix(book).partition("\0")
            books.amounts[book, name, asset] = int.from_bytes(value, "big", signed=True)
    for _, value in tree.items(ESCROW):
        held = Escrow.decode(value)
        books.credit(held.owner, held.asset, held.amount)
    section = region_section(chain.genesis)
    if section is not None:
        assert hub is not None, "a region comes with its hub"
        _close_region(books, section.region, chain, hub)
    elif is_hub(chain.genesis):
        _close_hub(books, chain)
    return books


def _events(chain: Store) -> Iterator[Event]:
    for receipt in map(translated_receipt, chain.receipts_with(ESCROW_EVENT.encode())):
        yield from (decode_event(event.payload) for event in receipt.events if event.kind == ESCROW_EVENT)


def _settlements(hub: Store) -> list[tuple[Opened, Outcome | None]]:
    events = list(_events(hub))
    outcomes = {event.sid: event.outcome for event in events if isinstance(event, Decided)}
    return [(event, outcomes.get(event.sid)) for event in events if isinstance(event, Opened)]


def _is_paid(opened: Opened, outcome: Outcome | None) -> bool:
    return opened.opening.open.kind is Kind.NETTING if outcome is None else outcome is Outcome.COMMIT


def _note(opened: Opened, outcome: Outcome | None) -> Diagnostic:
    end = "paid" if _is_paid(opened, outcome) else "cancelled"
    message = f"{opened.opening.open.kind.name.lower()} {opened.sid} was still open, and is now {end}"
    return PENDING_AT_MIGRATION(message, [str(opened.sid)])


def _close_hub(books: ClosingBooks, hub: Store) -> None:
    for opened, outcome in _settlements(hub):
        if outcome is None:
            books.notes.append(_note(opened, outcome))
            _book_on_hub(books, opened.opening.open.legs if _is_paid(opened, outcome) else ())


def _book_on_hub(books: ClosingBooks, legs: tuple[Leg, ...]) -> None:
    for leg in legs:
        holder = leg.region
        if leg.region == HUB:
            holder = collateral_owner(leg.account) or HUB
            books.amounts[HUB_ACCOUNTS, leg.account.decode(), leg.asset] += leg.amount
        books.amounts[POSITIONS, holder, leg.asset] += leg.amount
    for claim in claims(legs):
        books.amounts[CLAIMS, claim.region, claim.asset] += claim.amount


def _close_region(books: ClosingBooks, region: str, chain: Store, hub: Store) -> None:
    said = {(event.sid, event.verdict) for event in _events(chain) if isinstance(event, Receipt)}
    settlements = _settlements(hub)
    outcomes = {opened.sid: outcome for opened, outcome in settlements}
    if any(sid not in outcomes or (verdict is Verdict.APPLIED and not outcomes[sid]) for sid, verdict in said):
        raise _behind(hub, chain)
    for opened, outcome in settlements:
        legs = opened.opening.open.legs_of(region)
        if not legs or (opened.sid, Verdict.APPLIED) in said:
            continue
        if outcome is Outcome.COMMIT and (opened.sid, Verdict.YES) not in said:
            raise _behind(chain, hub)
        if outcome is None and _is_paid(opened, outcome) and (opened.sid, Verdict.NO) in said:
            raise MigrationError(f"{chain.path}: the hub has not seen that netting {opened.sid} is refused; {GO_ON}")
        books.notes.append(_note(opened, outcome))
        for leg in legs if _is_paid(opened, outcome) else ():
            books.credit(leg.account.decode(), leg.asset, leg.amount)


def _behind(chain: Store, other: Store) -> MigrationError:
    problem = f"this copy lacks blocks that chain {other.genesis.name} refers to"
    return MigrationError(f"{chain.path}: {problem}; give the folder of a node with a longer copy as --peer")

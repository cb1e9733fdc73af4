"""Changes a participant's pseudonym. The participant keeps its money, credit, debts, score and missed-payment count.

The old and the new pseudonym must both accept the agreement `new_pseudonym`. From then on, bills and contracts under
the old pseudonym use the new one's account. Only those who read the region's chain can link the two pseudonyms.
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.interval.chain.region import RegionIntervals, pay, release_owed
from coordinator.interval.chain.region.connections import is_opening
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.machine import accounts, registry
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View

NEW_PSEUDONYM = "new_pseudonym"
DEFAULTS = "defaults"
"""The name of a counter: how many contracts a participant has failed to pay on time."""


@dataclass(frozen=True, slots=True)
class NewPseudonym(Record):
    """The content of the agreement `new_pseudonym`."""

    old: str
    new: str


def change_pseudonym(context: Context, content: bytes) -> None:
    """Carry out the agreement."""
    wanted, books, view = NewPseudonym.decode(content), RegionIntervals(context), context.view
    for name in (wanted.old, wanted.new):
        found = registry.participant_of(view, name) if name in context.parties else None
        if found is None or found.frozen:
            raise Rejected("not_party", f"{name[:60]!r} must be a party to the agreement, and must not be frozen")
    _check_sealed_offers(books, wanted)
    owed = release_owed(books, wanted.old)
    books.scores.hand_over(wanted.old, wanted.new)
    registry.set_successor(view, wanted.old, wanted.new)
    registry.count(view, wanted.new, DEFAULTS, registry.reputation(view, wanted.old, DEFAULTS))
    _move_account(view, books.parameters.asset, wanted.old, wanted.new)
    pay(books, wanted.new, owed)


def _check_sealed_offers(books: RegionIntervals, wanted: NewPseudonym) -> None:
    """Raise Rejected if the new name would change which offers count, after their gate has closed."""
    if not Rule.OFFERS_BIND_AT_GATE.applies(books.context.view):
        return
    differs = books.scores.could_sell_at_gate(wanted.old) != books.scores.could_sell_at_gate(wanted.new)
    if differs and is_opening(books):
        raise Rejected(
            "gate_closed", "the new score would change which sealed offers count; try again when all are open"
        )


def _move_account(view: View, asset: str, old: str, new: str) -> None:
    before = accounts.account(view, old, asset)
    accounts.set_credit_limit(view, asset, new, accounts.account(view, new, asset).credit_limit + before.credit_limit)
    if before.balance:
        payer, payee = (old, new) if before.balance > 0 else (new, old)
        accounts.transfer(view, asset, payer, payee, abs(before.balance))
    accounts.set_credit_limit(view, asset, old, 0)

"""Records a payment that was made at a bank: the payer's balance rises, and the payee's falls.

No chain can see a bank, so only the payee can confirm a payment. A false confirmation then harms only its author.

Payee                       confirmed by                    effect
a member of a hub           a quorum of its validators      its position falls, at most to its limit
one of a hub's accounts     a quorum of the hub             the account falls, at most to zero
a region's issuer           the issuer, maybe a quorum      the paying owner gets new money
an owner in a region        the owner                       its money is burned
a feeder's issuer           the issuer, maybe a quorum      the parent's account rises, and the parent follows

Between regions, a payment first clears what the payer owes the payee directly. That part leaves positions as they are.

Transaction: `bank_payment`

Key                             entry
payment/<id>                    Recorded; kept for ever, so that no payment counts twice
confirmed/<id><public key>      the BankPayment that a validator has confirmed, until a quorum has
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.consensus.validators import ValidatorSet
from coordinator.escrow.chain.books import HubLedger
from coordinator.escrow.chain.handlers import ESCROW_GROUP, ESCROW_HUB
from coordinator.escrow.protocol.admission import exposure
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.hub_record import takes_part
from coordinator.escrow.protocol.records import Change, HubTransition
from coordinator.escrow.protocol.types import AMOUNT_MAX, HUB, NEUTRAL, AssetName
from coordinator.extensions.treasury.balances import (
    HUB_ACCOUNT,
    NOT_OWNERS,
    PREFIX,
    balances_micro,
    direct_debts_micro,
    is_hub,
    is_region,
)
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import collect_debt
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import PARENT_ACCOUNT, parent_mail, parent_of
from coordinator.interval.statements.groups import LARGER_GROUP
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Height, Int64, Record, Size
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import (
    CURRENT,
    committee,
    own_keys,
    participant_of,
    present_name,
    registered_key,
    validator_set,
)
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View

BANK_PAYMENT = "bank_payment"
ALREADY_RECORDED = "already_recorded"
ISSUER = ""
"""In a region, this party is the issuer of the asset, which keeps the region's account at the bank."""
GROUP_ACCOUNT = f"{HUB_ACCOUNT}owner/{LARGER_GROUP}"
"""On the chain of a group, this party is the group itself."""
REFERENCE_BYTES_MAX = 140
_PAYMENT = b"payment/"
_CONFIRMED = b"confirmed/"
_BALANCE_MAX = AMOUNT_MAX // 2
"""A payment leaves room in both balances, because undecided settlements may still change them."""


@dataclass(frozen=True, slots=True)
class BankPayment(Record):
    """A payment in micro-units. A deposit settles no debt: it stays with the payee until it is paid back."""

    payer: str
    payee: str
    reference: Annotated[str, Size(1, REFERENCE_BYTES_MAX)]
    asset: AssetName
    amount: Int64
    is_deposit: bool = False

    @property
    def id(self) -> bytes:
        """The same for all payments with these parties, this reference and this asset."""
        return hashlib.sha256(replace(self, amount=0, is_deposit=False).encode()).digest()


@dataclass(frozen=True, slots=True)
class Recorded(Record):
    """A payment, and the height of the block that recorded it."""

    payment: BankPayment
    height: Height


def recorded_payments(view: View) -> list[Recorded]:
    """Return all recorded payments, oldest first."""
    entries = (Recorded.decode(value) for _, value in view.items(PREFIX + _PAYMENT))
    return sorted(entries, key=lambda entry: entry.height)


def payment_key(payment: BankPayment) -> bytes:
    """Return the key under which the state has a payment, once it is recorded."""
    return PREFIX + _PAYMENT + payment.id


def on_bank_payment(context: Context, content: bytes) -> None:
    """Count the signer's confirmation, and record the payment if no other is needed. Raises Rejected."""
    payment = BankPayment.decode(content)
    if payment.amount <= 0 or payment.payer == payment.payee:
        raise Rejected("bad_amount", "a payment needs a positive amount and two different parties")
    if earlier := context.view.find(payment_key(payment), Recorded):
        problem = f"block {earlier.height} has recorded {earlier.payment.amount} micro-units under this reference"
        if earlier.payment == payment:
            raise Rejected(ALREADY_RECORDED, problem)
        raise Rejected("reference_taken", f"{problem}; another payment needs another reference")
    if is_hub(context.view):
        is_recorded = _record_on_hub(context, payment)
    elif is_region(context.view):
        is_recorded = _record_in_region(context, payment)
    else:
        raise Rejected("unexpected", "only hubs and regions record bank payments; use `mint` and `burn`")
    if is_recorded:
        context.view.put(payment_key(payment), Recorded(payment, context.block.height).encode())


def _record_on_hub(context: Context, payment: BankPayment) -> bool:
    books = HubLedger(context.of_module(ESCROW_HUB.prefix))
    balances = balances_micro(context.view)
    asset = payment.asset
    for party in (payment.payer, payment.payee):
        if (party, asset) not in balances and (party.startswith(HUB_ACCOUNT) or books.region(party) is None):
            raise Rejected("unknown_region", f"the hub has no party {party[:60]!r}; see `gridaccord bank statement`")
        if max(abs(balances[party, asset]), abs(books.claim(party, asset))) + payment.amount > _BALANCE_MAX:
            raise Rejected("overflow", f"the balance of {party} would be too large")
    direct = min(payment.amount, direct_debts_micro(context.view)[payment.payer, payment.payee, asset])
    region = None if payment.payee.startswith(HUB_ACCOUNT) else books.region(payment.payee)
    if region is None:
        validators = _own_validators(context)
        free = balances[payment.payee, asset]
    elif takes_part(region):
        validators = books.chains.validators(region.chain_id, region.epoch)
        free = books.limit(region.name, asset) - exposure(books, region.name, asset) + direct
    else:
        raise Rejected("frozen_region", f"{region.name} is frozen or not active, so it cannot confirm a payment")
    if payment.amount > free:
        raise Rejected("no_collateral", f"{payment.payee} can confirm at most {max(0, free)} micro-{asset} now")
    if not _has_quorum(context, payment, validators):
        return False
    _book_on_hub(books, (Change(payment.payer, asset, payment.amount), Change(payment.payee, asset, -payment.amount)))
    if direct:
        try:
            collect_debt(HubIntervals(context), payment.id, payment.payer, payment.payee, direct)
        except InvalidSettlement as error:
            raise Rejected("escrow_h1", str(error)) from None
    return True


def _book_on_hub(books: HubLedger, changes: Sequence[Change]) -> None:
    view = books.context.view
    for change in changes:
        if change.name.startswith(HUB_ACCOUNT):
            on_account = replace(change, name=change.name.removeprefix(HUB_ACCOUNT))
            books.apply(HubTransition(positions=(replace(change, name=HUB),), accounts=(on_account,)))
        else:
            books.apply(HubTransition(positions=(change,)))
        # A group's neutral account pays the hub above it for its members, so their payments must refill it.
        if change.name == GROUP_ACCOUNT and any(view.items(ESCROW_GROUP.prefix)):
            move = accounts.mint if change.amount < 0 else accounts.burn
            move(view, change.asset, NEUTRAL.decode(), abs(change.amount))


def _record_in_region(context: Context, payment: BankPayment) -> bool:
    view = context.view
    if ISSUER not in (payment.payer, payment.payee):
        raise Rejected("unexpected", "owners settle with their region, not with each other; use `transfer`")
    owner = present_name(view, payment.payer or payment.payee)
    if payment.payer == PARENT_ACCOUNT and parent_of(RegionIntervals(context)) is not None:
        _check_payout(RegionIntervals(context), payment)
    elif owner in NOT_OWNERS or participant_of(view, owner) is None:
        raise Rejected("unknown_participant", f"{owner[:60]!r} is not a registered owner")
    confirmer = accounts.asset_of(view, payment.asset).issuer if payment.payee == ISSUER else owner
    if confirmer == accounts.QUORUM:
        if not _has_quorum(context, payment, _own_validators(context)):
            return False
    elif context.signer != confirmer:
        raise Rejected("not_payee", f"only the payee can confirm a payment; ask {confirmer or 'an issuer'}")
    move = accounts.mint if payment.payee == ISSUER else accounts.burn
    move(view, payment.asset, owner, payment.amount)
    return True


def _check_payout(books: RegionIntervals, payment: BankPayment) -> None:
    """Raise Rejected if a feeder confirms more than its parent owes it."""
    is_market_asset = payment.asset == books.parameters.asset
    claim = max(0, -parent_mail(books).held_micro) if is_market_asset else 0
    if payment.amount > claim:
        raise Rejected("no_collateral", f"the feeder can confirm at most {claim} micro-{payment.asset} now")


def _own_validators(context: Context) -> ValidatorSet:
    return validator_set(context.view, CURRENT, context.block.chain_id, context.block.epoch)


def _seat_key(context: Context, validators: ValidatorSet) -> bytes:
    """Return the key by which these validators may know the signer.

    After a rotation, a seat keeps the former key for two epochs. So a chain finds its own validators by name, as for
    signals. A hub knows a region's validators only by their keys, because the hub's quorum controls its own names.
    It follows only those rotations that the former key has signed.
    """
    key = registered_key(context.view, context.signer)
    if validators.chain_id == context.block.chain_id and Rule.ROTATED_CONFIRMERS.applies(context.view):
        return dict(committee(context.view, CURRENT).members).get(context.signer, key)
    return next((own for own in own_keys(context.view, context.signer) if own in validators.public_keys), key)


def _has_quorum(context: Context, payment: BankPayment, validators: ValidatorSet) -> bool:
    """Store the signer's confirmation in place of its earlier one. Return whether a quorum confirms the same."""
    seat_key = _seat_key(context, validators)
    if seat_key not in validators.public_keys:
        problem = f"only the payee's validators can confirm a payment, and {context.signer} is none"
        raise Rejected("not_payee", f"{problem}; after a new seat or key, wait until its node votes with that key")
    prefix = _CONFIRMED + payment.id
    content = payment.encode()
    context.records.put(prefix + seat_key, content)
    if sum(context.records.get(prefix + key) == content for key in validators.public_keys) < validators.quorum:
        return False
    for key, _ in context.records.items(prefix):
        context.records.delete(key)
    return True

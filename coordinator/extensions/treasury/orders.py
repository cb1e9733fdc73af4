"""Finds the order in a transaction, for dual control (`coordinator/ledger/machine/approvals.py`).

`judgements.py` says which kinds need approval, and why. This module reads their amounts, and leaves out the cases that
a judgement names. A validator acts for its organization, and its signals are judged by their change.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from coordinator.escrow.chain.approving import PAYMENT
from coordinator.escrow.chain.handlers import REPLAY, NewRegion, RegionChange, Replay
from coordinator.extensions.contracts import remittances
from coordinator.extensions.contracts.chain import CONTRACTS
from coordinator.extensions.treasury.bank import BANK_PAYMENT, BankPayment
from coordinator.extensions.treasury.judgements import SIGNALS, TRANSACTIONS, Approval
from coordinator.extensions.treasury.surplus import SURPLUS, Payout
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX
from coordinator.interval.chain.region.resuming import RESUME, Resumption
from coordinator.interval.chain.region_records import Mandate
from coordinator.interval.statements.letters import NewFeeder
from coordinator.interval.statements.shipments import Cargo
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.envelope import PAYLOAD_MAX
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.agreements import AGREEMENT, Accepted, Agreement, Proposal
from coordinator.ledger.machine.approvals import (
    APPROVERS,
    LOST_APPROVERS,
    ORDER,
    Amounts,
    LostApprovers,
    Order,
    control_of,
    orders_of,
    organization_of,
    policy_of,
)
from coordinator.ledger.machine.registry import CURRENT, committee, is_pseudonym
from coordinator.ledger.machine.state import ACCEPT, PROPOSE, SIGNAL, Change
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, Records
from protos.gridaccord.v1 import ledger_pb2 as pb
from topology.grid import feeder_resource

_EXEMPT_BEFORE_V10 = frozenset(("register_participant", "escrow_region"))
_EXEMPT_CHANGES_BEFORE_V10 = frozenset(
    (
        *("replay", "resume", "invoices", "file"),
        *("interval_rules", "sealing_rules", "coupling_rules", "day_ahead_rules", "connection_limits", "limit"),
        *("terms", "ties", "sites", "departure", "thaw", "version", "frozen", "lost_approvers"),
    )
)
"""Other changes without an amount needed approval only where one validator was the whole quorum."""
_WITHOUT_MONEY = (Cargo.EXPORTED, Cargo.DEVIATED_WH, Cargo.ASSUMED_WH)


def _transferred(_context: Context, content: bytes) -> tuple[str, int]:
    message = parse(pb.Transfer, content, PAYLOAD_MAX)
    return message.asset, message.amount


def _issued(_context: Context, content: bytes) -> tuple[str, int]:
    message = parse(pb.Issue, content, PAYLOAD_MAX)
    return message.asset, message.amount


def _remitted(_context: Context, content: bytes) -> tuple[str, int]:
    remittance = remittances.Remittance.decode(content)
    return remittance.asset, remittance.amount


def _recorded(_context: Context, content: bytes) -> tuple[str, int]:
    payment = BankPayment.decode(content)
    return payment.asset, payment.amount


def _added_credit(context: Context, content: bytes) -> tuple[str, int]:
    message = parse(pb.CreditLimit, content, PAYLOAD_MAX)
    return message.asset, message.limit - accounts.account(context.view, message.owner, message.asset).credit_limit


def _added_debits(context: Context, content: bytes) -> tuple[str, int]:
    wanted = remittances.Allowance.decode(content)
    before = remittances.allowed_micro(Records(context.view, CONTRACTS.prefix), wanted.region, context.signer)
    return RegionIntervals(context).parameters.asset, wanted.amount - before


def _market_asset(context: Context) -> str:
    if context.view.get(PARAMETERS_PREFIX) is None:
        raise Rejected("unexpected", "this change needs a region with a market; choose one with --chain")
    return RegionIntervals(context).parameters.asset


def _paid_out(context: Context, content: bytes) -> tuple[str, int]:
    return _market_asset(context), Payout.decode(content).amount


def _added_collateral(context: Context, content: bytes) -> tuple[str, int]:
    terms = NewFeeder.decode(content)
    asset = _market_asset(context)
    return asset, terms.collateral - accounts.account(context.view, feeder_resource(terms.name), asset).credit_limit


def _added_limits(context: Context, content: bytes) -> Amounts:
    change = RegionChange.decode(content)
    books = HubIntervals(context).escrow
    return tuple((asset, limit - books.limit(change.name, asset)) for asset, limit in change.limits)


def _replayed(context: Context, content: bytes) -> Order:
    settlements = Replay.decode(content).settlements
    amounts = Counter[str]()
    for leg in (leg for settlement in settlements for leg in settlement.legs):
        amounts[leg.asset] += abs(leg.amount)
    # The watermark moves on while the approvers read the order.
    return _order(context, SIGNAL, amounts.items(), Change(REPLAY, Replay(None, settlements).encode()).encode())


def _resumed(context: Context, content: bytes) -> Order:
    change = Resumption.decode(content)
    shipments = [one.shipment for one in (*change.only_on_hub, *change.only_here)]
    shipments += (one for lost in change.intervals for one in lost.changes if one.cargo not in _WITHOUT_MONEY)
    amount = sum(abs(one.amount) for one in shipments) + sum(abs(lost.exchanged_micro) for lost in change.intervals)
    # The rest of the content changes with each shipment, so the approvers sign only the amount.
    return _order(context, SIGNAL, [(_market_asset(context), amount)], Change(RESUME, b"").encode())


def _new_region(context: Context, content: bytes) -> Order:
    return _order(context, "escrow_region", NewRegion.decode(content).limits, content)


COUNTED: Mapping[str, Callable[[Context, bytes], tuple[str, int]]] = {
    "transfer": _transferred,
    "mint": _issued,
    "burn": _issued,
    "credit_limit": _added_credit,
    remittances.REMIT: _remitted,
    remittances.ALLOW: _added_debits,
    BANK_PAYMENT: _recorded,
}
"""For each kind, the asset and the micro-units that a transaction moves or newly commits."""
COUNTED_CHANGES: Mapping[str, Callable[[Context, bytes], Amounts]] = {
    "mint": lambda *given: (_issued(*given),),
    "burn": lambda *given: (_issued(*given),),
    "credit_limit": lambda *given: (_added_credit(*given),),
    SURPLUS: lambda *given: (_paid_out(*given),),
    "region": _added_limits,
}
_COUNTED_CHANGES_BEFORE_V10: Mapping[str, Callable[[Context, bytes], Amounts]] = {
    **COUNTED_CHANGES,
    "feeder": lambda *given: (_added_collateral(*given),),
}
UNATTENDED: Mapping[str, Callable[[Context, bytes], Order]] = {
    "escrow_region": _new_region,
    REPLAY: _replayed,
    RESUME: _resumed,
}
"""The transactions and changes with an amount that a node sends by itself."""


def order_of(context: Context, kind: str, content: bytes) -> Order | None:
    """Return the order in a transaction, or None if it needs no approval. Raises Rejected, DecodeError."""
    signer = context.signer
    organization = organization_of(context.view, signer)
    is_v10 = Rule.APPROVED_SIGNALS.applies(context.view)
    if kind == SIGNAL:
        return _signalled(context, content) if is_v10 else _signalled_before_v10(context, organization, content)
    approval = TRANSACTIONS.get(kind)
    if approval is Approval.NEVER or kind == PAYMENT or (kind in _EXEMPT_BEFORE_V10 and not is_v10):
        return None
    if approval is Approval.COUNTED_IF_ALONE:
        return _unattended(context, kind, content)
    if kind == "mandate" and not Mandate.decode(content).agent:
        return None
    if kind == "register_participant":
        name = parse(pb.NewParticipant, content, PAYLOAD_MAX).participant
        return None if is_pseudonym(name) else Order(organization, kind, (), content)
    if approval is Approval.COUNTED:
        asset, amount = COUNTED[kind](context, content)
        return Order(organization, kind, ((asset, amount),), content) if amount > 0 else None
    if approval is None and is_v10 and signer != organization:
        return Order(organization, kind, (), b"", content)
    if control_of(context.view, signer) is None:
        return None  # The agreements and the key of a validator bind none of its organization's money.
    if kind == PROPOSE:
        return _consent(signer, Proposal((), Agreement.decode(content)))
    if kind == ACCEPT:
        proposal = context.view.find(AGREEMENT + Accepted.decode(content).agreement, Proposal)
        return None if proposal is None else _consent(signer, proposal)
    if kind == APPROVERS:
        # The approvers sign the keys too. A quorum could otherwise replace a key after they have approved the name.
        return Order(signer, kind, (), policy_of(context.view, signer, content).encode())
    return Order(signer, kind, (), content) if approval else Order(signer, kind, (), b"", content)


def _signalled(context: Context, content: bytes) -> Order | None:
    """Return the order in a signal, or None if it needs no approval."""
    change = Change.decode(content)
    approval = SIGNALS.get(change.kind)
    if approval is Approval.NEVER or _declares_own_approvers_lost(context, change):
        return None
    if approval is Approval.COUNTED_IF_ALONE:
        return _unattended(context, change.kind, change.content)
    has_openers = change.kind == "region" and RegionChange.decode(change.content).openers is not None
    is_counted = approval is Approval.COUNTED and not has_openers
    return _order(context, SIGNAL, COUNTED_CHANGES[change.kind](context, change.content) if is_counted else (), content)


def _signalled_before_v10(context: Context, organization: str, content: bytes) -> Order | None:
    if not Rule.APPROVED_VOTES.applies(context.view):
        return None
    change = Change.decode(content)
    if read_amounts := _COUNTED_CHANGES_BEFORE_V10.get(change.kind):
        amounts = tuple(added for added in read_amounts(context, change.content) if added[1] > 0)
        return Order(organization, SIGNAL, amounts, content) if amounts else None
    is_covered = committee(context.view, CURRENT).quorum == 1 and change.kind not in _EXEMPT_CHANGES_BEFORE_V10
    return Order(organization, SIGNAL, (), content) if is_covered else None


def _order(context: Context, kind: str, amounts: Iterable[tuple[str, int]], content: bytes) -> Order:
    """Return an order with the positive amounts. Without any, it always needs approval."""
    positive = tuple((asset, min(amount, INT64_MAX)) for asset, amount in amounts if amount > 0)
    return Order(organization_of(context.view, context.signer), kind, positive, content)


def _unattended(context: Context, kind: str, content: bytes) -> Order | None:
    """Return the order in what a node sends by itself, if it has an amount and no other organization must agree."""
    view = context.view
    seated = committee(view, CURRENT)
    organization = organization_of(view, context.signer)
    if sum(organization_of(view, name) == organization for name in seated.names) < seated.quorum:
        return None
    order = UNATTENDED[kind](context, content)
    return order if order.amounts else None


def _declares_own_approvers_lost(context: Context, change: Change) -> bool:
    if change.kind != LOST_APPROVERS:
        return False
    queued = orders_of(context.view, organization_of(context.view, context.signer))
    return LostApprovers.decode(change.content).order in [proposal.agreement.id for proposal in queued]


def _consent(signer: str, proposal: Proposal) -> Order | None:
    """Return the order by which the signer would become bound to an agreement, if it would."""
    agreement = proposal.agreement
    if agreement.kind == ORDER or signer not in agreement.parties or signer in proposal.accepted:
        return None
    # A repeated command proposes the same terms with a later `until_ms`.
    return Order(signer, ACCEPT, (), replace(agreement, until_ms=0, content=b"").encode(), agreement.content)

"""Judges each kind of transaction for dual control (`coordinator/ledger/machine/approvals.py`).

A kind is counted towards the daily amount, or always needs approval, or is `EXEMPT`. A kind that nobody has judged,
such as that of an outside module, always needs approval. docs/guides/approvers.md gives the reasons.

A validator acts for its organization. Its signals are judged by their change, and those about money are counted. A
change that decides who holds money, or that nobody has judged, needs approval where one validator is the whole quorum.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from coordinator.economy import remittances
from coordinator.economy.contracts import CONTRACTS, END
from coordinator.escrow.ledger.handlers import RegionChange
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX
from coordinator.interval.chain.region_records import Mandate
from coordinator.interval.statements.letters import NewFeeder
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.envelope import PAYLOAD_MAX
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.agreements import AGREEMENT, Accepted, Agreement, Proposal
from coordinator.ledger.machine.approvals import (
    APPROVERS,
    ORDER,
    Amounts,
    Order,
    control_of,
    organization_of,
    policy_of,
)
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import ACCEPT, PROPOSE, SIGNAL, Change
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, Records
from coordinator.treasury.bank import BANK_PAYMENT, BankPayment
from coordinator.treasury.surplus import SURPLUS, Payout
from protos.gridaccord.v1 import ledger_pb2 as pb
from topology.grid import feeder_resource

_MARKET = (
    *("interval_offers", "sealed_offers", "open_offers", "interval_target", "tie_outage", "grid_change"),
    *("day_ahead_models", "day_ahead_plan", "day_ahead_release", "day_ahead_instructions", "day_ahead_derates"),
    *("day_ahead_message", "day_ahead_leave", "day_ahead_result"),
    *("register_device", "rotate_device_key", "readings", "meter_events"),
)
_OWED = ("pay_debt", "escrow_suspense")
_RELAYED = (
    *("escrow_open", "escrow_event", "escrow_receipt", "escrow_boundary", "escrow_hub_boundary", "escrow_fork"),
    *("statement", "feeder_letter", "parent_letter", "evidence", "escrow_region"),
)
_WITHOUT_MONEY = (
    *("register_participant", "transfer_origin", "claim_origin", "reissue_origin", "links", "consent"),
    *("price_list", "price_series", "community", "hourly_shares", "connections", "amendments", "skip_numbers"),
    *("invoice_month", "invoice_customers", "payments", "correct_payments", "bank_orders", "order_keys"),
)
EXEMPT = frozenset((*_MARKET, *_OWED, *_RELAYED, *_WITHOUT_MONEY))
"""A payment between regions is exempt on the hub, because the paying region checks it before it votes."""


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
ALWAYS = (PROPOSE, ACCEPT, END, "mandate", "rotate_key", APPROVERS)
"""These kinds commit an unknown amount, or change who controls the money."""

COUNTED_CHANGES: Mapping[str, Callable[[Context, bytes], Amounts]] = {
    "mint": lambda *given: (_issued(*given),),
    "burn": lambda *given: (_issued(*given),),
    "credit_limit": lambda *given: (_added_credit(*given),),
    SURPLUS: lambda *given: (_paid_out(*given),),
    "feeder": lambda *given: (_added_collateral(*given),),
    "region": _added_limits,
}
EXEMPT_CHANGES = frozenset(
    (
        *("replay", "resume", "invoices", "file"),  # Nodes signal these unattended, as they sign bills.
        *("interval_rules", "sealing_rules", "coupling_rules", "day_ahead_rules", "connection_limits", "limit"),
        *("terms", "ties", "sites", "departure", "thaw", "version", "frozen", "lost_approvers"),
    )
)
"""A sole validator needs approval for all other changes. With `validators`, `participants` and `resource`, it could
hand its seat, an account or a resource's revenue to a key without approvers."""


def order_of(context: Context, kind: str, content: bytes) -> Order | None:
    """Return the order in a transaction, or None if it needs no approval. Raises Rejected, DecodeError."""
    signer = context.signer
    organization = organization_of(context.view, signer)
    if kind == SIGNAL:
        return _signalled(context, organization, content)
    if kind in EXEMPT or (kind == "mandate" and not Mandate.decode(content).agent):
        return None
    if kind in COUNTED:
        asset, amount = COUNTED[kind](context, content)
        return Order(organization, kind, ((asset, amount),), content) if amount > 0 else None
    if control_of(context.view, signer) is None:
        return None  # The other transactions of a validator bind none of its organization's money.
    if kind == PROPOSE:
        return _consent(signer, Proposal((), Agreement.decode(content)))
    if kind == ACCEPT:
        proposal = context.view.find(AGREEMENT + Accepted.decode(content).agreement, Proposal)
        return None if proposal is None else _consent(signer, proposal)
    if kind == APPROVERS:
        # The approvers sign the keys too. A quorum could otherwise replace a key after they have approved the name.
        return Order(signer, kind, (), policy_of(context.view, signer, content).encode())
    return Order(signer, kind, (), content) if kind in ALWAYS else Order(signer, kind, (), b"", content)


def _signalled(context: Context, organization: str, content: bytes) -> Order | None:
    """Return the order in a signal, or None if it needs no approval."""
    if not Rule.APPROVED_VOTES.applies(context.view):
        return None
    change = Change.decode(content)
    if change.kind in COUNTED_CHANGES:
        amounts = tuple(added for added in COUNTED_CHANGES[change.kind](context, change.content) if added[1] > 0)
        return Order(organization, SIGNAL, amounts, content) if amounts else None
    is_alone = committee(context.view, CURRENT).quorum == 1
    return Order(organization, SIGNAL, (), content) if is_alone and change.kind not in EXEMPT_CHANGES else None


def _consent(signer: str, proposal: Proposal) -> Order | None:
    """Return the order by which the signer would become bound to an agreement, if it would."""
    agreement = proposal.agreement
    if agreement.kind == ORDER or signer not in agreement.parties or signer in proposal.accepted:
        return None
    # A repeated command proposes the same terms with a later `until_ms`.
    return Order(signer, ACCEPT, (), replace(agreement, until_ms=0, content=b"").encode(), agreement.content)

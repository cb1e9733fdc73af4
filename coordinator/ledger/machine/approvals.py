"""Dual control: above a daily amount, an organization's transaction needs two of its approvers.

This follows the distributed signatures of EBICS. The organization's key only transports an order. The chain refuses a
transaction that lacks approval, and queues its `Order` as a proposal (`agreements.py`). The approvers are participants,
and `accept` that proposal. The organization then sends the transaction again, which uses up the approval. The payment
thus stays an ordinary transaction, with its usual proof. `coordinator/extensions/treasury/judgements.py` lists the
orders.

Transaction  approvers        registers, changes or removes the signer's approvers
Change       lost_approvers   a quorum approves such a change in place of approvers who have lost their keys

Key                            entry
approvers/<organization>       Control
approved/<height><order id>    Approved; kept for the bank statement
"""

from __future__ import annotations

import hashlib
from collections import Counter
from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Height, Int64, Long, Record, Size, check_ascending
from coordinator.ledger.formats.records import VALIDATOR
from coordinator.ledger.machine.accounts import asset_of
from coordinator.ledger.machine.agreements import AGREEMENT, Agreement, Proposal, close, store
from coordinator.ledger.machine.registry import QUORUM, participant_of
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import BlockContext, Context, View

APPROVERS = "approvers"
LOST_APPROVERS = "lost_approvers"
ORDER = "order_to_approve"
"""The kind of agreement whose content is an `Order`. Only the chain itself proposes one."""
NEEDS_APPROVAL = "needs_approval"
SIGNATURES = 2
_CONTROL = b"approvers/"
_APPROVED = b"approved/"
_HOUR_MS = 3_600_000
_DAY_H = 24
_OPEN_MS = 14 * _DAY_H * _HOUR_MS
_QUORUM_WAIT_MS = 7 * _DAY_H * _HOUR_MS
"""A quorum's approval counts only for an order of this age, because the organization's own node may be the quorum."""
_LIST_MAX = 16
_ORDERS_MAX = 64
_ORDER_BYTES_MAX = 2**20

Amounts = tuple[tuple[str, Int64], ...]
"""Micro-units by asset."""


@dataclass(frozen=True, slots=True)
class Approvers(Record):
    """The content of `approvers`. `limits` has the daily amounts, and that of any other asset is 0."""

    approvers: Annotated[tuple[str, ...], Size(0, _LIST_MAX)]
    limits: Annotated[Amounts, Size(0, _LIST_MAX)] = ()

    def check(self) -> None:
        """Raise DecodeError if the limits are not sorted by asset."""
        check_ascending([asset for asset, _ in self.limits], "limits")


@dataclass(frozen=True, slots=True)
class Policy(Record):
    """Approvers with their keys. Whoever gets a new key under the same name does not inherit the right to approve."""

    keys: tuple[tuple[str, Hash], ...]
    limits: Amounts


@dataclass(frozen=True, slots=True)
class Control(Record):
    """An organization's policy, and what the chain needs to enforce it.

    `spent` has the micro-units that needed no approval, by hour and asset. `orders` has the digest of each queued order
    and the id of its proposal, oldest first.
    """

    policy: Policy
    spent: tuple[tuple[Height, str, Int64], ...] = ()
    orders: tuple[tuple[Hash, Hash], ...] = ()


@dataclass(frozen=True, slots=True)
class Order(Record):
    """An act that may need approval. Without `amounts`, it always does. The `attachment` is not kept after its use."""

    organization: str
    kind: str
    amounts: Amounts
    content: Long
    attachment: Long = b""

    @property
    def digest(self) -> bytes:
        return hashlib.sha256(self.encode()).digest()


@dataclass(frozen=True, slots=True)
class Approved(Record):
    """An order whose approval was used in the block at `height`."""

    height: Height
    id: Hash
    approvers: tuple[str, ...]
    order: Order


@dataclass(frozen=True, slots=True)
class LostApprovers(Record):
    """The change `lost_approvers`: the id of a queued order for new approvers."""

    order: Hash


def control_of(view: View, organization: str) -> Control | None:
    """Return an organization's dual control, or None if it has no approvers."""
    return view.find(_CONTROL + organization.encode(), Control)


def organization_of(view: View, signer: str) -> str:
    """Return the organization behind a validator, if its approvers cover that validator. Else return the signer."""
    organization = signer.removesuffix(VALIDATOR)
    is_covered = organization != signer and control_of(view, organization) and Rule.APPROVED_VOTES.applies(view)
    return organization if is_covered else signer


def policies(view: View) -> dict[str, Policy]:
    """Return the policy of each organization that has approvers."""
    return {key.removeprefix(_CONTROL).decode(): Control.decode(value).policy for key, value in view.items(_CONTROL)}


def orders_of(view: View, organization: str) -> list[Proposal]:
    """Return the proposals of an organization's queued orders, oldest first."""
    control = control_of(view, organization)
    found = (view.find(AGREEMENT + number, Proposal) for _, number in (control.orders if control else ()))
    return [proposal for proposal in found if proposal]


def approved_orders(view: View) -> list[Approved]:
    """Return the approvals that were used, oldest first."""
    return [Approved.decode(value) for _, value in view.items(_APPROVED)]


def policy_of(view: View, organization: str, content: bytes) -> Policy:
    """Return the policy that an `approvers` transaction asks for. Raises Rejected, DecodeError."""
    wanted = Approvers.decode(content)
    names = sorted(wanted.approvers)
    if (names or wanted.limits) and len({*names}) < max(SIGNATURES, len(names)):
        remedy = "to remove all approvers, give neither names nor limits"
        raise Rejected("bad_approvers", f"give at least {SIGNATURES} approvers, each once; {remedy}")
    keys = []
    for name in names:
        if name in (organization, organization + VALIDATOR):
            raise Rejected("bad_approvers", f"the node holds the key of {name}; an approver needs a key of its own")
        approver = participant_of(view, name)
        if approver is None or approver.frozen:
            raise Rejected("unknown_participant", f"approver {name[:60]!r} is frozen or not registered on this chain")
        keys.append((name, approver.public_key))
    for asset, limit in wanted.limits:
        asset_of(view, asset)
        if limit < 0:
            raise Rejected("bad_amount", f"the daily amount of {asset} is {limit}; it must be 0 or more")
    return Policy(tuple(keys), wanted.limits)


def on_approvers(context: Context, content: bytes) -> None:
    """Carry out `approvers`. All queued orders lapse, because a former approver may have signed them."""
    view = context.view
    policy = policy_of(view, context.signer, content)
    before = control_of(view, context.signer) or Control(policy)
    for _, proposal in _queued(view, context.block, before):
        close(view, proposal.agreement)
    if policy.keys:
        _put(view, context.signer, Control(policy, before.spent))
    else:
        view.delete(_CONTROL + context.signer.encode())


def on_lost_approvers(context: Context, content: bytes) -> None:
    """Carry out `lost_approvers`."""
    proposal = _proposal(context.view, context.block, LostApprovers.decode(content).order)
    if proposal is None or proposal.agreement.kind != ORDER or order_in(proposal).kind != APPROVERS:
        raise Rejected("no_agreement", "there is no such order for new approvers; the organization must submit it")
    if QUORUM not in proposal.accepted:
        store(context.view, replace(proposal, accepted=(*proposal.accepted, QUORUM)))


def order_in(proposal: Proposal) -> Order:
    """Return the order in a proposal of the kind ORDER."""
    return Order.decode(proposal.agreement.content)


def release(view: View, block: BlockContext, order: Order) -> bool:
    """Use up an order's approval, or else a part of the daily amount. Return False if neither suffices."""
    control = control_of(view, order.organization)
    if control is None:
        return True
    proposal = queued_order(view, block, order)
    if proposal and (approvers := _approvers(view, block, control.policy, proposal)):
        used = Approved(block.height, proposal.agreement.id, approvers, replace(order, attachment=b""))
        view.put(_APPROVED + block.height.to_bytes(8) + used.id, used.encode())
    elif counted := _counted(control, order.amounts, block.time_ms // _HOUR_MS):
        _put(view, order.organization, counted)
    else:
        return False
    if proposal:
        close(view, proposal.agreement)
    return True


def enqueue(view: View, block: BlockContext, order: Order) -> Proposal:
    """Queue an order that `release` has refused, unless it waits already. Return its proposal. Raises Rejected."""
    if waiting := queued_order(view, block, order):
        return waiting
    control = control_of(view, order.organization)
    assert control is not None, "an organization without approvers has no order to queue"
    content = order.encode()
    if len(content) > _ORDER_BYTES_MAX:
        raise Rejected("too_long", f"the order has {len(content):,} bytes; approvers take {_ORDER_BYTES_MAX:,}")
    queued = _queued(view, block, control)
    if len(queued) >= _ORDERS_MAX:
        # A full queue must not block the order that ends a theft, so the oldest of the least signed orders gives way.
        oldest = min(queued, key=lambda entry: len(entry[1].accepted))
        queued.remove(oldest)
        close(view, oldest[1].agreement)
    parties = tuple(sorted((order.organization, *dict(control.policy.keys))))
    # The time is a part of the id, so a signature of an earlier order never fits a repeated one.
    proposal = Proposal((order.organization,), Agreement(parties, block.time_ms + _OPEN_MS, ORDER, content))
    store(view, proposal)
    orders = tuple((digest, entry.agreement.id) for digest, entry in (*queued, (order.digest, proposal)))
    _put(view, order.organization, replace(control, orders=orders))
    return proposal


def queued_order(view: View, block: BlockContext, order: Order) -> Proposal | None:
    """Return the open proposal of an order, or None."""
    control = control_of(view, order.organization)
    number = dict(control.orders).get(order.digest) if control else None
    return None if number is None else _proposal(view, block, number)


def instructions(proposal: Proposal) -> str:
    """Return what the sender of a queued order must do."""
    number = proposal.agreement.id.hex()
    names = ", ".join(name for name in proposal.agreement.parties if name != order_in(proposal).organization)
    step = f"`gridaccord contract accept FOLDER {number}`"
    return f"the order waits until {SIGNATURES} of {names} have run {step}; then repeat the command"


def _approvers(view: View, block: BlockContext, policy: Policy, proposal: Proposal) -> tuple[str, ...]:
    """Return who has approved an order, or nothing if they do not suffice. A frozen or replaced key does not count."""
    names = tuple(
        name
        for name, key in policy.keys
        if name in proposal.accepted
        and (approver := participant_of(view, name))
        and approver.public_key == key
        and not approver.frozen
    )
    if len(names) >= SIGNATURES:
        return names
    age_ms = block.time_ms - (proposal.agreement.until_ms - _OPEN_MS)
    return (*names, QUORUM) if QUORUM in proposal.accepted and age_ms >= _QUORUM_WAIT_MS else ()


def _counted(control: Control, amounts: Amounts, hour: int) -> Control | None:
    """Return the control with these amounts spent, or None if a daily amount would be exceeded.

    This hour and the 24 before it count. Calendar days would let two halves of a payment pass around midnight.
    """
    spent = Counter({(at, asset): amount for at, asset, amount in control.spent if at >= hour - _DAY_H})
    limits = dict(control.policy.limits)
    for asset, amount in amounts:
        spent[hour, asset] += amount
        if sum(part for (_, held), part in spent.items() if held == asset) > limits.get(asset, 0):
            return None
    rows = tuple((at, asset, amount) for (at, asset), amount in sorted(spent.items()))
    return replace(control, spent=rows) if amounts else None


def _queued(view: View, block: BlockContext, control: Control) -> list[tuple[bytes, Proposal]]:
    """Return the digest and the proposal of each order that is still open."""
    return [(digest, proposal) for digest, number in control.orders if (proposal := _proposal(view, block, number))]


def _proposal(view: View, block: BlockContext, number: bytes) -> Proposal | None:
    proposal = view.find(AGREEMENT + number, Proposal)
    return proposal if proposal and block.time_ms <= proposal.agreement.until_ms else None


def _put(view: View, organization: str, control: Control) -> None:
    view.put(_CONTROL + organization.encode(), control.encode())

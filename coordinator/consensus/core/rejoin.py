"""Lets a validator that may have lost journal records resume voting safely.

The validator follows the chain, but does not vote in any view in which it may already have voted. The highest such view
is called the floor. The validator votes again once a view above the floor is final.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.core import guards, repair, voting
from coordinator.consensus.core.state import Rejoin, State
from coordinator.consensus.errors import InvalidCertificate
from coordinator.consensus.journal import FloorRecord
from coordinator.consensus.messages import ViewReply, ViewRequest
from coordinator.consensus.validators import ValidatorSet

NEVER = (1 << 64) - 1
"""Placeholder for a floor that is not known yet. It is so high that the node cannot vote."""


def begin(state: State, nonce: int) -> None:
    """Ask the peers for their views.

    Before asking, write to the journal that records were lost, so that this node still knows it after a crash.
    """
    state.floor = NEVER
    state.rejoin_nonce = nonce
    state.rejoin_next_epoch_too = True
    state.persist(FloorRecord(state.epoch, NEVER, nonce))
    resume(state)


def resume(state: State) -> None:
    """Ask the peers for their views.

    If the node restarts while rejoining, the nonce stays the same. Replies from before the restart are still safe to
    use: any reply with this nonce was sent after the records were lost.
    """
    assert state.rejoin_nonce is not None, "only a node that lost records asks"
    state.rejoin = Rejoin(state.rejoin_nonce, {}, state.now_ns)
    state.dirty = True


def has_other_members(validators: ValidatorSet, coming: ValidatorSet) -> bool:
    """Return True if the next epoch has a different set of validators, ignoring their order."""
    return sorted(validators.public_keys) != sorted(coming.public_keys)


def begin_next_epoch(state: State, must_ask: bool) -> None:
    """Decide whether a node that lost records also needs a floor in the epoch that now begins.

    Before the loss, this node may have been ahead of its peers, and may have voted in view 1 of the new epoch. It could
    have reached view 2 only after a quorum had entered the new epoch. But no quorum had entered it: even after the
    loss, a quorum of peers still replied from the old epoch. So this node cannot have reached view 2. The floor in the
    new epoch is 1, and later epochs need no floor.

    This argument holds only if both epochs have the same validators. If the validators differ, or if a quorum has not
    answered yet, this node asks the peers for their views again.
    """
    nonce, next_epoch_too = state.rejoin_nonce, state.rejoin_next_epoch_too
    state.rejoin, state.rejoin_nonce = None, None
    if nonce is None or not next_epoch_too:
        return
    if must_ask:
        begin(state, nonce)
        return
    state.floor, state.rejoin_nonce, state.rejoin_next_epoch_too = 1, nonce, False
    state.persist(FloorRecord(state.epoch, state.floor, nonce, next_epoch_too=False))


def restore(state: State, record: FloorRecord) -> None:
    """Restore the floor from the journal.

    The record can belong to another epoch if this node crashed during a change of epochs. No floor is needed if the
    record is from an earlier epoch and its `next_epoch_too` is False. This node then cannot have lost a vote of the
    current epoch. Otherwise the node asks its peers for their views again.
    """
    if record.epoch == state.epoch:
        state.floor, state.rejoin_nonce, state.rejoin_next_epoch_too = record.view, record.nonce, record.next_epoch_too
    elif record.epoch > state.epoch or record.next_epoch_too:
        state.floor, state.rejoin_nonce, state.rejoin_next_epoch_too = NEVER, record.nonce, True
    else:
        state.floor, state.rejoin_nonce, state.rejoin_next_epoch_too = -1, None, False


def may_have_lost_votes(state: State) -> bool:
    return not guards.is_above_floor(state)


def ask_views(state: State) -> None:
    """Ask all peers for their views. Repeat this until a quorum has answered."""
    if state.rejoin is not None and guards.is_request_due(state.rejoin.next_at_ns, state.now_ns):
        state.broadcast(ViewRequest(state.epoch, state.rejoin.nonce))
        state.rejoin.next_at_ns = state.now_ns + 4 * state.config.delta_ns
    if state.rejoin is not None:
        repair.wake(state, state.rejoin.next_at_ns)


def on_view_request(state: State, sender: bytes, request: ViewRequest) -> None:
    """Reply with this node's view and a certificate proving that the view has begun."""
    if not repair.may_answer(state, sender):
        return
    view, certificate = provable_view(state)
    state.send(sender, ViewReply(state.epoch, request.nonce, view, certificate))


def provable_view(state: State) -> tuple[int, Certificate | None]:
    """Return the latest view whose start this node can prove, and the proof.

    The proof is the previous view's certificate. View 1 needs no proof.
    """
    for view, before in sorted(state.rounds.items(), reverse=True):
        certificate = before.nullification or before.notarization
        if certificate is not None and state.final_view < view < state.view:
            return view + 1, certificate
    return max(1, state.final_view + 1), state.final_certificate


def on_view_reply(state: State, sender: bytes, reply: ViewReply) -> None:
    """Record a peer's view. Once a quorum of peers has replied, the floor is one above their highest view.

    Suppose that this node voted in view w before the loss. To get there, it needed the votes of a whole quorum in the
    previous view, w - 1. The peers that replied are also a quorum, so the two groups share an honest validator. That
    validator has voted in view w - 1, so it reports this view or a later one. So w is at most one above the highest
    view in the replies. Each reported view needs a proof, so faulty peers cannot raise the floor.

    A reply from an earlier epoch is treated as view 0. A reply from a later epoch is ignored: this node must first
    catch up to that epoch, and then ask again.
    """
    rejoining = state.rejoin
    if rejoining is None or reply.nonce != rejoining.nonce or reply.epoch > state.epoch:
        return
    if state.validators.index_of(sender) is None:
        return
    view = reply.view if reply.epoch == state.epoch else 0
    if view > 1 and not is_proved(state, view, reply.certificate):
        state.fault(sender, "its view is not proved by its certificate")
        return
    rejoining.views[sender] = max(view, rejoining.views.get(sender, 0))
    if guards.is_quorum(state, len(rejoining.views)):
        state.floor = max(rejoining.views.values()) + 1
        state.rejoin = None
        state.persist(FloorRecord(state.epoch, state.floor, rejoining.nonce, state.rejoin_next_epoch_too))


def is_proved(state: State, view: int, certificate: Certificate | None) -> bool:
    """Return True if the certificate is valid and belongs to the view before `view`."""
    if certificate is None or certificate.view != view - 1:
        return False
    try:
        voting.verify(state, state.rounds.get(certificate.view), certificate)
    except InvalidCertificate:
        return False
    return True

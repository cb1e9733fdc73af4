"""Lets a validator return after it may have lost journal records.

The validator follows the chain, but votes only in views in which it cannot have voted before. The floor is the highest
view in which it may have voted. It votes again once a view above the floor is final.

`coordinator.consensus` explains rules (R), pitfalls (P), the kinds of votes, and sources such as commonware.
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
"""The value of the floor as long as it is not known, so that the node does not vote."""


def begin(state: State, nonce: int) -> None:
    """Ask the peers for their views.

    Before that, write to the journal that records were lost, so that a crash cannot make this node forget it.
    """
    state.floor = NEVER
    state.rejoin_nonce = nonce
    state.rejoin_next_epoch_too = True
    state.persist(FloorRecord(state.epoch, NEVER, nonce))
    resume(state)


def resume(state: State) -> None:
    """Ask the peers for their views.

    After a further restart, the nonce stays the same. A reply from before that restart still counts, because the peer
    sent it after the records were lost.
    """
    assert state.rejoin_nonce is not None, "only a node that lost records asks"
    state.rejoin = Rejoin(state.rejoin_nonce, {}, state.now_ns)
    state.dirty = True


def has_other_members(validators: ValidatorSet, coming: ValidatorSet) -> bool:
    """Return True if the next epoch has other validators, whatever their order."""
    return sorted(validators.public_keys) != sorted(coming.public_keys)


def begin_next_epoch(state: State, must_ask: bool) -> None:
    """Enter the next epoch as a node that lost records. The node may have voted there as well.

    Before the loss, this node may have been the first to know that the old epoch was over, and may have voted in view 1
    of the next one. It cannot have voted in a later view or epoch, because these begin only after a quorum has voted in
    view 1. If that had happened, no quorum could have answered this node from the old epoch. If a quorum has answered,
    the floor in the next epoch is therefore 1, and later epochs need none.

    This argument needs the same validators in both epochs. If they differ, or if a quorum has not answered yet, this
    node asks again.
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

    If the record is of another epoch, this node may have crashed before it wrote the record of the present epoch. It
    then asks its peers again, if it may have lost votes of the present epoch.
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
    """Send a peer this node's view and the certificate that proves it."""
    if not repair.may_answer(state, sender):
        return
    view, certificate = provable_view(state)
    state.send(sender, ViewReply(state.epoch, request.nonce, view, certificate))


def provable_view(state: State) -> tuple[int, Certificate | None]:
    """Return the highest view that this node can prove, and the certificate of the previous view, which proves it.

    View 1 needs no proof.
    """
    for view in range(state.view, state.final_view + 1, -1):
        before = state.rounds.get(view - 1)
        certificate = None if before is None else before.nullification or before.notarization
        if certificate is not None:
            return view, certificate
    return max(1, state.final_view + 1), state.final_certificate


def on_view_reply(state: State, sender: bytes, reply: ViewReply) -> None:
    """Take a peer's view. Once a quorum of peers has replied, the floor is one above their highest view.

    This node can have voted in view w only after a quorum had voted in view w - 1. Any quorum of replies includes an
    honest validator that voted there, and that is now in view w - 1 or later. So w is at most one above the highest
    view in the replies. Each view needs a proof, so faulty peers cannot raise the floor.

    A peer in an earlier epoch counts as a peer in view 0. A peer in a later epoch does not count, because this node has
    to follow it there and ask again.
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

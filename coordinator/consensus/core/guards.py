"""The conditions that ensure safety, liveness and bounded memory. Each condition is a separate function.

Other modules call them as `guards.name`. Tests can therefore remove one condition at a time, and show that some test
fails without it.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from itertools import pairwise

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.core.round import Round
from coordinator.consensus.core.state import State
from coordinator.consensus.header import Header
from coordinator.consensus.messages import Proposal
from coordinator.consensus.signing import VoteKind

_MISSING_VIEWS_MAX = 16


def may_vote(state: State, view: int) -> bool:
    """Return True if this node may vote in a view.

    The node must be a validator of this epoch. The view must not be final, and the epoch must not be over. If the
    journal lost records, the node must have finished rejoining.
    """
    return state.me is not None and view > state.final_view and not state.is_over and is_above_floor(state)


def is_above_floor(state: State) -> bool:
    """Return False if the journal lost records and it is not safe to vote yet.

    Voting is safe once the last final view is higher than every view in which this node might have voted. A pledge
    works like a floor.
    """
    return state.rejoin is None and state.final_view > state.floor and not is_bound_by_pledge(state)


def is_bound_by_pledge(state: State) -> bool:
    """Return True if this node has pledged to go on after a disaster, and no round at or after the pledge is final."""
    return state.pledge is not None and (state.epoch, state.final_view) < state.pledge.plan.round


def may_notarize(current: Round) -> bool:
    """R3: allow one notarize vote per view, and none after a nullify vote."""
    return current.my_notarize is None and not current.my_nullify


def may_nullify(current: Round) -> bool:
    """R7: allow one nullify vote per view (P7), and none after a finalize vote."""
    return current.my_finalize is None and not current.my_nullify


def may_finalize(current: Round) -> bool:
    """R4: allow one finalize vote per view, and none after a nullify vote (P1)."""
    return current.my_finalize is None and not current.my_nullify


def is_quorum(state: State, count: int) -> bool:
    return count >= state.validators.quorum


def is_from_leader(state: State, sender: bytes, proposal: Proposal) -> bool:
    """R3: return True if the leader of the view sent the proposal. No other validator may propose in that view."""
    return sender == state.validators.leader_key(proposal.view)


def is_second_proposal(current: Round, proposal: Proposal) -> bool:
    """R3: return True if the view already has a different proposal. If so, the leader has contradicted itself."""
    return current.proposal is not None and current.proposal.value != proposal.value


def is_parent_below(state: State, proposal: Proposal) -> bool:
    """R3: return True if last final view <= parent's view < proposal's view."""
    return state.final_view <= proposal.parent_view < proposal.view


def missing_nullifications(state: State, parent_view: int, view: int) -> list[int]:
    """R2, R3: return the first views between `parent_view` and `view` for which this node has no nullification.

    A proposal that skips such a view could fork the chain (P2). After a disaster, billions of views may be missing.
    """
    rounds = state.rounds
    missing = []
    for between in range(parent_view + 1, view):
        skipped = rounds.get(between)
        if skipped is None or skipped.nullification is None:
            missing.append(between)
            if len(missing) == _MISSING_VIEWS_MAX:
                break
    return missing


def fault_of_child(state: State, header: Header, parent: Header) -> str | None:
    """Return the reason why `header` cannot be a child of `parent`, or None if it can.

    All validators come to the same result.
    """
    if header.digest == parent.digest:
        return None if is_boundary(state, parent) else "only the last block of an epoch may be proposed again"
    if is_boundary(state, parent):
        return "it builds on the last block of an epoch before that block is final"
    if header.parent_digest != parent.digest or header.height != parent.height + 1:
        return "its height or parent digest does not follow from its parent"
    if header.time_ms <= parent.time_ms:
        return "its time is not after its parent's"
    return fault_of_identity(state, header)


def is_boundary(state: State, header: Header) -> bool:
    """R12: return True for the last block of the epoch."""
    return header.height == state.last_height


def fault_of_identity(state: State, header: Header) -> str | None:
    """Return the reason why a header does not belong to this epoch, or None if it does."""
    if header.chain_id != state.validators.chain_id or header.epoch != state.epoch:
        return "it belongs to another chain or epoch"
    if header.version != state.version:
        return f"its version is {header.version}, but the epoch uses version {state.version}"
    if header.validators_root != state.validators.root:
        return "its validators_root does not match the validators of the epoch"
    coming = state.epochs.get(state.epoch + 1)
    if coming is not None and header.next_validators_root != coming.validators.root:
        return "its next_validators_root does not match the validators announced for the next epoch"
    return None


def is_vote_in_window(state: State, view: int) -> bool:
    """Return True if this node should keep votes for this view (P13).

    For example, in view 10 with `tally_views` = 3, the node keeps votes for views 8 to 10, and for the next view, 11.
    It never keeps votes at or below the last final view.
    """
    return max(state.final_view, state.view - state.config.tally_views) < view <= state.view + 1


def is_certificate_in_window(state: State, certificate: Certificate) -> bool:
    """Return True if this node should keep the certificate. Its view must be above the last final one.

    A notarization may be at most `certificate_views` ahead of this node's view. Nullifications and finalizations need
    no such limit, because they make this node jump past the certified view at once.
    """
    if certificate.view <= state.final_view:
        return False
    ahead = certificate.view > state.view + state.config.certificate_views
    return not (ahead and certificate.kind is VoteKind.NOTARIZE)


def is_request_due(next_at_ns: int, now_ns: int) -> bool:
    """R10: return True if the same request may be sent again.

    Without this limit, slow replies would cause more and more requests.
    """
    return now_ns >= next_at_ns


def is_hash_chain(headers: tuple[Header, ...]) -> bool:
    """Return True if each header is the parent of the next."""
    return all(after.parent_digest == before.digest for before, after in pairwise(headers))

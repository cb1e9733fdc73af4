"""R2, R13: proposes a block if this node leads the current view.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.core import certify, guards, nullify, repair, view_entry, voting
from coordinator.consensus.core.round import Round
from coordinator.consensus.core.state import State
from coordinator.consensus.effects import Build, SendPayload, StorePayload, TimerKind
from coordinator.consensus.errors import LocalMisuse
from coordinator.consensus.header import Header, payload_digest
from coordinator.consensus.inputs import Built
from coordinator.consensus.messages import MAX_JUSTIFICATION, MAX_PAYLOAD_BYTES, Proposal
from coordinator.consensus.signing import VoteKind

_NS_PER_MS = 1_000_000


def try_propose(state: State) -> None:
    """R2: if this node is the leader and a new block is due, start building it on the best parent.

    Source: Simplex (Chan, Pass 2023); commonware voter `should_propose`.
    """
    view = state.view
    if view == 0 or state.validators.leader(view) != state.me:
        return
    current = state.round(view)
    if current.proposal is not None or current.building:
        return
    if not guards.may_vote(state, view) or not guards.may_notarize(current):
        return
    found = find_parent(state, view)
    if found is None:
        return
    parent_view, parent = found
    if guards.is_boundary(state, parent):
        propose_again(state, current, parent_view, parent)
    elif is_time_to_build(state, parent):
        current.building = True
        state.out.append(template(state, view, parent))


def find_parent(state: State, view: int) -> tuple[int, Header] | None:
    """R2: return the view and the header of the best parent, or None if this node must wait.

    The best parent is the latest usable block. A final block is usable. A notarized block is usable once the
    application has found it valid. All skipped views must be nullified: to build in view 8 on a block from view 5,
    these are views 6 and 7. A missing certificate is requested from any peer.
    """
    for candidate in range(view - 1, state.final_view - 1, -1):
        digest = usable_digest(state, candidate)
        header = None if digest is None else state.header_by_digest(digest)
        if header is not None:
            return candidate, header
        current = state.rounds.get(candidate)
        if current is None or current.nullification is None:
            if candidate > state.final_view and (current is None or current.notarization is None):
                repair.ask_view(state, candidate, ())
            return None
    return None


def usable_digest(state: State, view: int) -> bytes | None:
    """Return the digest of a view's block if a leader may build on it, else None."""
    digest = digest_at(state, view)
    return digest if digest is not None and certify.is_certified(state, digest) else None


def digest_at(state: State, view: int) -> bytes | None:
    """Return the digest of the block that is final or notarized in a view, or None."""
    if view == state.final_view:
        return state.final_digest
    current = state.rounds.get(view)
    certificate = None if current is None else current.notarization
    return None if certificate is None else certificate.digest


def is_time_to_build(state: State, parent: Header) -> bool:
    """R13: return True if the leader may build now. Otherwise set a timer.

    The leader always waits for the minimum interval between blocks. If no transactions are pending, it also waits until
    an empty block (a heartbeat) is due. On an idle chain, it waits until the rest is over (R14).
    """
    config = state.config
    pause_ns = config.minimum_interval_ns
    if not state.work_waiting:
        pause_ns = max(pause_ns, config.heartbeat_ns)
    due_ns = min(parent.time_ms * _NS_PER_MS, state.entered_at_ns) + pause_ns
    if view_entry.may_rest(state) and not state.work_waiting:
        due_ns = max(due_ns, min(parent.time_ms * _NS_PER_MS, state.block_at_ns) + config.idle_ns)
    if state.now_ns >= due_ns:
        return True
    paced = state.round(state.view).paced
    if due_ns not in paced:
        paced[due_ns] = None
        state.set_timer(TimerKind.PACING, due_ns, state.view)
    return False


def template(state: State, view: int, parent: Header) -> Build:
    """Return the effect that asks the application to build a block on this parent."""
    time_ms = max(parent.time_ms + 1, state.now_ns // _NS_PER_MS)
    return Build(view, parent, state.version, state.epoch, parent.height + 1, time_ms, state.validators.root)


def on_built(state: State, built: Built) -> None:
    """Accept the block that the application built. Send and store its payload at once.

    This node votes for the block only once the payload is on disk. Raise LocalMisuse if the block is not as requested.
    """
    current = state.rounds.get(built.view)
    if built.view != state.view or current is None or not current.building or current.my_nullify:
        return
    parent = state.header_by_digest(built.header.parent_digest)
    fault = "its parent is not the one asked for" if parent is None else None
    if parent is not None:
        fault = guards.fault_of_child(state, built.header, parent)
    if built.header.payload_digest != payload_digest(built.payload) or len(built.payload) > MAX_PAYLOAD_BYTES:
        fault = f"the payload does not match the header, or is longer than {MAX_PAYLOAD_BYTES} bytes"
    if fault is not None:
        raise LocalMisuse(f"Built for view {built.view}: {fault}; return a block that fits the request")
    found = find_parent(state, built.view)
    if found is None or found[1] != parent:
        current.building = False
        state.dirty = True
        return
    block = state.add_block(built.header)
    assert block is not None, "a new block is above the delivered one"
    block.own = True
    current.proposal = Proposal(state.epoch, built.view, found[0], built.header, b"")
    if not block.stored:
        if state.recipients:
            state.out.append(SendPayload(built.payload, state.recipients))
        state.out.append(StorePayload(built.header.payload_digest, built.payload))
    state.dirty = True


def on_build_failed(state: State, view: int) -> None:
    """R2: vote to nullify the view if the application cannot build. The other validators then do the same (R7)."""
    current = state.rounds.get(view)
    if view == state.view and current is not None and current.building:
        nullify.nullify(state, view)


def propose_again(state: State, current: Round, parent_view: int, parent: Header) -> None:
    """R12: propose the epoch's last block again if it is not final yet. New blocks must wait until it is final."""
    if parent.digest != state.final_digest:
        current.proposal = Proposal(state.epoch, current.view, parent_view, parent, b"")
        state.dirty = True


def vote_and_propose(state: State, current: Round) -> None:
    """R2: send the proposal, with the leader's notarize vote and the certificates that prove its ancestry (P10)."""
    proposal = current.proposal
    assert proposal is not None
    signature = voting.record_vote(state, current, VoteKind.NOTARIZE, proposal.value)
    current.proposal = signed_proposal(state, proposal, signature)
    state.broadcast(current.proposal)


def signed_proposal(state: State, proposal: Proposal, signature: bytes) -> Proposal:
    """Return the proposal with its signature and its certificates."""
    certificates = justification(state, proposal.parent_view, proposal.view)
    return Proposal(proposal.epoch, proposal.view, proposal.parent_view, proposal.header, signature, certificates)


def justification(state: State, parent_view: int, view: int) -> tuple[Certificate, ...]:
    """Return certificates that prove a proposal's ancestry: the parent's certificate and the newest nullifications.

    A proposal has room for MAX_JUSTIFICATION certificates. Validators request any that do not fit.
    """
    certificates: list[Certificate | None] = []
    if parent_view == state.final_view:
        certificates.append(state.final_certificate)
    elif parent_view in state.rounds:
        certificates.append(state.rounds[parent_view].notarization)
    newest = range(max(parent_view + 1, view - MAX_JUSTIFICATION + 1), view)
    certificates += [state.rounds[between].nullification for between in newest if between in state.rounds]
    return tuple(certificate for certificate in certificates if certificate is not None)

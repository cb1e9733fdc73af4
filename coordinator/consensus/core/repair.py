"""R9: requests missing data, answers requests from peers, and helps lagging peers, all at a limited rate.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.core import guards
from coordinator.consensus.core.round import Round
from coordinator.consensus.core.state import Request, State
from coordinator.consensus.effects import ServeBlock, ServePayload, ServeRange, TimerKind
from coordinator.consensus.epochs import boundary_height
from coordinator.consensus.messages import (
    MAX_HEADERS,
    Blocks,
    GetBlock,
    GetPayload,
    GetRange,
    Hello,
    Message,
    Want,
)
from coordinator.consensus.signing import VoteKind

ANSWERS_PER_DELTA = 64
"""Maximum number of answers that one peer gets within one network delay."""
_REMEMBERED_PEERS = 4096
_REMEMBERED_REQUESTS = 512
_BEHIND_VIEWS = 4
_OWN_VIEW_KEY = "settled"


def ask(
    state: State, key: tuple[str, bytes | int], message: Message, candidates: Sequence[bytes], delay_ns: int = 0
) -> None:
    """R10, P3: request data from one peer at a time. Try the likely sources (`candidates`) first, then any peer.

    The interval between requests grows, and is never less than one network delay. This follows the TON blockchain,
    where the interval grows by half each time, up to 30 s. Asking only the proposer is not enough (commonware #4625).
    """
    request = state.requests.get(key)
    if request is None:
        if len(state.requests) >= _REMEMBERED_REQUESTS:
            state.requests.clear()
        request = state.requests[key] = Request(state.now_ns + delay_ns, state.config.delta_ns, 0)
    if guards.is_request_due(request.next_at_ns, state.now_ns):
        to = _next_peer(state, candidates, request.attempts)
        if to is not None:
            state.send(to, message)
        request.attempts += 1
        request.next_at_ns = state.now_ns + request.interval_ns
        request.interval_ns = min(state.config.repair_cap_ns, request.interval_ns * 3 // 2)
    wake(state, request.next_at_ns)


def _next_peer(state: State, candidates: Sequence[bytes], attempts: int) -> bytes | None:
    # A peer that has dropped the next block would stay silent. By lying about this, a peer only excludes itself.
    lacking = {peer for peer, height in state.oldest_heights.items() if height > state.delivered.height + 1}
    candidates = [peer for peer in candidates if peer not in lacking]
    others = [peer for peer in state.others if peer not in lacking] or state.others
    if attempts < len(candidates):
        return candidates[(state.rotation + attempts) % len(candidates)]
    if not others:
        return None
    state.rotation += 1
    return others[(state.rotation + (state.me or 0)) % len(others)]


def wake(state: State, at_ns: int) -> None:
    """Set a timer to evaluate the rules again, unless an earlier one is set."""
    if state.repair_at_ns is None or at_ns < state.repair_at_ns:
        state.repair_at_ns = at_ns
        state.set_timer(TimerKind.REPAIR, at_ns)


def on_repair_timer(state: State) -> None:
    """Evaluate the rules again. Each rule requests the data that it still lacks."""
    if state.repair_at_ns is not None and state.repair_at_ns <= state.now_ns:
        state.repair_at_ns = None
        state.dirty = True


def ask_view(state: State, view: int, candidates: Sequence[bytes]) -> None:
    """Request the certificates of a view."""
    ask(state, ("view", view), Want(state.epoch, view), candidates)


def ask_block(state: State, digest: bytes, candidates: Sequence[bytes]) -> None:
    """Request the header of a block that a certificate refers to.

    Most signers of the certificate are honest, and they have the header.
    """
    ask(state, ("block", digest), GetBlock(digest), candidates)


def ask_payload(state: State, digest: bytes, candidates: Sequence[bytes], delay_ns: int) -> None:
    """Request a payload, but wait `delay_ns` first: usually the payload is already on its way from the leader."""
    ask(state, ("payload", digest), GetPayload(digest), candidates, delay_ns)


def may_answer(state: State, peer: bytes) -> bool:
    """Return True if the peer has not used up its quota (ANSWERS_PER_DELTA). This bounds outgoing traffic."""
    since, count = state.answers.get(peer, (state.now_ns, 0))
    if state.now_ns - since >= state.config.delta_ns:
        since, count = state.now_ns, 0
    if len(state.answers) >= _REMEMBERED_PEERS:
        state.answers.clear()
    state.answers[peer] = (since, count + 1)
    return count < ANSWERS_PER_DELTA


def may_answer_stale(state: State, peer: bytes) -> bool:
    """Return True if the peer may get an unrequested certificate now. The limit is one per network delay."""
    last = state.stale_answers.get(peer)
    if last is not None and state.now_ns - last < state.config.delta_ns:
        return False
    if len(state.stale_answers) >= _REMEMBERED_PEERS:
        state.stale_answers.clear()
    state.stale_answers[peer] = state.now_ns
    return True


def best_certificate(state: State, view: int) -> Certificate | None:
    """R9: return the best certificate that ends a view, or None.

    The order of preference is the highest finalization, the view's notarization, and the view's nullification. Source:
    Ava Simplex #306, #599.
    """
    if state.final_certificate is not None and state.final_view >= view:
        return state.final_certificate
    current = state.rounds.get(view)
    if current is None:
        return None
    return current.notarization or current.nullification


def answer_stale(state: State, sender: bytes, current: Round) -> None:
    """R9: help a peer whose vote comes late: more than one network delay after this node left the view (P12)."""
    cleared = current.ended_at_ns
    if cleared is not None and state.now_ns - cleared >= state.config.delta_ns:
        help_forward(state, sender, current.view)


def on_vote_outside(state: State, sender: bytes, view: int) -> None:
    """R9: handle a vote that this node does not keep, because its view is too old or too far ahead.

    If the sender lags, help it. If this node lags, ask the sender for certificates.
    """
    if view > state.view:
        ask(state, (_OWN_VIEW_KEY, state.view), Want(state.epoch, state.view), (sender,))
        return
    if view + _BEHIND_VIEWS < state.view or state.now_ns - state.final_at_ns >= state.config.delta_ns:
        help_forward(state, sender, view)


def help_forward(state: State, peer: bytes, view: int) -> None:
    """R9: send a peer the best certificate that ends `view`."""
    certificate = best_certificate(state, view)
    if certificate is not None and may_answer_stale(state, peer):
        state.send(peer, certificate)


def nudge_leader(state: State, view: int) -> None:
    """R9: if the leader has not proposed in time, send it the certificate that began the view.

    The leader may not know that the view has begun. For example, faulty validators may have sent their votes to only a
    few nodes. Those nodes see a quorum and move on, while the leader keeps waiting. The Simplex paper avoids this
    problem by having everybody relay every certificate. Source: commonware #4332, #1078.
    """
    if view != state.view or state.is_over or state.validators.leader(view) == state.me:
        return
    current = state.rounds.get(view)
    entry = entry_certificate(state, view)
    if entry is not None and (current is None or current.proposal is None):
        state.send(state.validators.leader_key(view), entry)


def entry_certificate(state: State, view: int) -> Certificate | None:
    """R8: return the best certificate that let this node enter a view, or None.

    The certificate belongs to the previous view. The order of preference is finalization, nullification, notarization.
    """
    if state.final_view == view - 1:
        return state.final_certificate
    before = state.rounds.get(view - 1)
    if before is None:
        return None
    return before.nullification or before.notarization


def on_want(state: State, sender: bytes, want: Want) -> None:
    """Answer a request for the certificates of a view.

    If that view or a later one is final, send the highest finalization. Otherwise send the view's notarization and its
    nullification, if this node has them.
    """
    if not is_this_epoch(state, sender, want.epoch) or not may_answer(state, sender):
        return
    if state.final_certificate is not None and state.final_view >= want.view:
        state.send(sender, state.final_certificate)
        return
    current = state.rounds.get(want.view)
    if current is None:
        return
    for kind in (VoteKind.NOTARIZE, VoteKind.NULLIFY):
        certificate = current.certificates.get(kind)
        if certificate is not None:
            state.send(sender, certificate)


def is_this_epoch(state: State, sender: bytes, epoch: int) -> bool:
    """Return True if a message belongs to this epoch. Messages from other epochs do not count (P13).

    If the message is from an older epoch, its sender gets the certificate that ended that epoch. If the message is from
    a later epoch, this node asks the sender for a certificate.
    """
    if epoch == state.epoch:
        return True
    if epoch < state.epoch:
        if epoch + 1 < state.epoch or state.now_ns - state.opened_at_ns >= state.config.delta_ns:
            answer_old_epoch(state, sender, epoch)
    else:
        ask(state, (_OWN_VIEW_KEY, state.view), Want(state.epoch, state.view), (sender,))
    return False


def answer_old_epoch(state: State, sender: bytes, epoch: int) -> None:
    """R12: send the certificate that ended an epoch.

    If the certificate is no longer in memory, the host sends it from the block store.
    """
    if not may_answer_stale(state, sender):
        return
    certificate = state.boundaries.get(epoch)
    if certificate is not None:
        state.send(sender, certificate)
    else:
        height = boundary_height(epoch, state.config.epoch_length)
        state.out.append(ServeRange(sender, height, 1))


def on_get_block(state: State, sender: bytes, request: GetBlock) -> None:
    """Answer with a header from memory, or let the host look in its store."""
    if not may_answer(state, sender):
        return
    header = state.header_by_digest(request.digest)
    if header is not None:
        state.send(sender, Blocks((header,), None))
    else:
        state.out.append(ServeBlock(sender, request.digest))


def on_get_payload(state: State, sender: bytes, request: GetPayload) -> None:
    """Let the host answer from its store."""
    if may_answer(state, sender):
        state.out.append(ServePayload(sender, request.digest))


def on_get_range(state: State, sender: bytes, request: GetRange) -> None:
    """Let the host send the requested headers from its store. One reply never spans two epochs."""
    start, length = request.from_height, state.config.epoch_length
    if 1 <= start <= state.delivered.height and may_answer(state, sender):
        end = min(state.delivered.height, boundary_height((start - 1) // length, length))
        state.out.append(ServeRange(sender, start, min(MAX_HEADERS, end - start + 1)))


def greet(state: State, peer: bytes) -> None:
    state.send(peer, own_hello(state))


def own_hello(state: State) -> Hello:
    config = state.config
    chain_id = state.validators.chain_id
    return Hello(chain_id, state.epoch, state.view, state.final_view, config.lowest_version, config.highest_version)


def on_hello(state: State, sender: bytes, hello: Hello) -> None:
    """Compare the progress of a peer with that of this node.

    If this node is ahead, it sends a certificate that helps the peer (source: README of Ava Simplex). If this node is
    behind, it asks the peer for a certificate.
    """
    if hello.chain_id != state.validators.chain_id:
        state.fault(sender, "it belongs to another chain: disconnect")
        return
    if hello.epoch == state.epoch and not hello.lowest_version <= state.version <= hello.highest_version:
        state.fault(sender, f"it does not speak protocol version {state.version} of this epoch: it must be upgraded")
    if hello.epoch < state.epoch:
        answer_old_epoch(state, sender, hello.epoch)
    elif hello.epoch > state.epoch:
        ask(state, (_OWN_VIEW_KEY, state.view), Want(state.epoch, state.view), (sender,))
    elif hello.final_view < state.final_view:
        help_forward(state, sender, state.final_view)
    elif hello.view < state.view:
        help_forward(state, sender, state.view - 1)
    elif hello.view > state.view or hello.final_view > state.final_view:
        ask(state, (_OWN_VIEW_KEY, state.view), own_hello(state), (sender,))

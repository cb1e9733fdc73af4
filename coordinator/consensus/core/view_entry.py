"""Rule R1: when a node enters a view, it sets the view's timeouts.

If the leader has long been silent, the node skips the leader instead.

Rule R14 lets an idle chain rest between blocks, and wakes it as soon as one validator needs a block. A rest changes
only when leaders propose and when views time out, so safety does not depend on it.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.core import guards, nullify
from coordinator.consensus.core.state import State
from coordinator.consensus.effects import TimerKind


def enter(state: State, view: int) -> None:
    """R1: enter a higher view. Set its timeouts, or skip a silent leader.

    Source: commonware simplex, voter `enter_view`.
    """
    if view <= state.view:
        return
    for current in state.rounds.values():
        if current.view < view and current.ended_at_ns is None:
            current.ended_at_ns = state.now_ns
    _begin_rest(state, view)
    state.view = view
    state.entered_at_ns = state.now_ns
    state.dirty = True
    if not state.is_over:
        arm(state)


def arm(state: State) -> None:
    """Set the timeouts of the current view.

    If this node has already voted to nullify the view, for example before a restart, it only sets the timer to send
    that vote again.
    """
    if state.round(state.view).my_nullify:
        nullify.set_retry(state)
        return
    if guards.may_vote(state, state.view) and should_skip_leader(state):
        nullify.nullify(state, state.view)
        return
    set_timeouts(state)


def set_timeouts(state: State) -> None:
    """Set the timers for the nudge, the proposal and the end of the current view."""
    for kind, at_ns in timeouts_ns(state).items():
        state.set_timer(kind, max(at_ns, state.now_ns), state.view)


def timeouts_ns(state: State) -> dict[TimerKind, int]:
    """Return the time of each timer of the current view."""
    leader_at, advance_at = deadlines_ns(state)
    return {TimerKind.NUDGE: leader_at - state.delta_ns, TimerKind.LEADER: leader_at, TimerKind.ADVANCE: advance_at}


def deadlines_ns(state: State) -> tuple[int, int]:
    """Return the deadline for the leader's proposal, and the deadline for the whole view.

    A leader without transactions may pause (R13) or rest (R14) before it proposes. Both deadlines allow for this.
    """
    leader_at = max(state.entered_at_ns + state.config.pause_ns, state.rest_until_ns) + 2 * state.delta_ns
    return leader_at, leader_at + state.delta_ns


def on_idle(state: State, is_idle: bool) -> None:
    """R14: begin or end a rest, and move the timeouts of the current view accordingly.

    A rest ends one network delay later, because the leader may learn the reason later than this node.
    """
    before = deadlines_ns(state)
    state.is_idle = is_idle
    if is_idle:
        state.rest_until_ns = state.block_at_ns + state.config.idle_ns
    else:
        state.rest_until_ns = min(state.rest_until_ns, state.now_ns + state.delta_ns)
        state.dirty = True
    if deadlines_ns(state) != before and not state.is_over:
        set_timeouts(state)


def is_outdated(state: State, kind: TimerKind) -> bool:
    """R14: return True if a rest has moved this timeout of the current view to a later time."""
    return _rested_ns(state, state.rest_until_ns) > 0 and state.now_ns < timeouts_ns(state).get(kind, 0)


def _rested_ns(state: State, until_ns: int) -> int:
    """Return by how much a rest has prolonged the current view up to this time."""
    return max(0, min(until_ns, state.rest_until_ns) - state.entered_at_ns - state.config.pause_ns)


def _begin_rest(state: State, view: int) -> None:
    """R14: begin the next rest if the last view had a block. Call this just before entering `view`.

    A nullified view begins no new rest, so failed leaders do not add up their rests. Validators send nothing during a
    rest, so its time does not count as their silence (R1).
    """
    if silence_ns := _rested_ns(state, state.now_ns):
        state.last_message_ns = [min(state.now_ns, at_ns + silence_ns) for at_ns in state.last_message_ns]
    before = state.rounds.get(view - 1)
    if before is None or before.nullification is None:
        state.block_at_ns = state.now_ns
        state.rest_until_ns = state.now_ns + state.config.idle_ns if state.is_idle else 0


def may_rest(state: State) -> bool:
    """R14: return True if this node, the leader, knows of nobody who needs a block."""
    return state.is_idle and not state.round(state.view).is_nudged


def note_nudge(state: State, sender: bytes, certificate: Certificate) -> None:
    """R14: end the leader's rest if a validator nudges it (R9), which shows that this validator is not idle."""
    is_nudge = certificate.view == state.view - 1 and state.validators.leader(state.view) == state.me
    if is_nudge and state.validators.index_of(sender) is not None:
        state.round(state.view).is_nudged = True
        state.dirty = state.dirty or state.is_idle


def should_skip_leader(state: State) -> bool:
    """R1: return True if the leader was silent for a long time while a quorum, including this node, was active.

    A leader that has proposed already is not skipped. If this node has not heard from a quorum, its own connection is
    probably at fault, so it skips nobody. Source: commonware batcher `is_active`.
    """
    validators = state.validators
    leader = validators.leader(state.view)
    current = state.rounds.get(state.view)
    if leader == state.me or (current is not None and current.proposal is not None):
        return False
    since_ns = state.now_ns - state.config.skip_timeout_ns
    if state.last_message_ns[leader] >= since_ns:
        return False
    active = sum(1 for i, last_ns in enumerate(state.last_message_ns) if i == state.me or last_ns >= since_ns)
    return guards.is_quorum(state, active)

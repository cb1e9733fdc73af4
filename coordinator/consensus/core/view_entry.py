"""Rule R1: when a node enters a view, it sets the view's timeouts.

If the leader has long been silent, the node skips the leader instead.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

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
    leader_at, advance_at = deadlines_ns(state)
    state.set_timer(TimerKind.NUDGE, leader_at - state.delta_ns, state.view)
    state.set_timer(TimerKind.LEADER, leader_at, state.view)
    state.set_timer(TimerKind.ADVANCE, advance_at, state.view)


def deadlines_ns(state: State) -> tuple[int, int]:
    """Return the deadline for the leader's proposal, and the deadline for the whole view.

    A leader without transactions may pause before it proposes (R13). Both deadlines allow for this pause.
    """
    leader_at = state.entered_at_ns + state.config.pause_ns + 2 * state.delta_ns
    return leader_at, leader_at + state.delta_ns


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

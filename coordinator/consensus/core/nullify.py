"""R7, R8: votes to nullify a view, and repeats the vote until the view ends.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from coordinator.consensus.core import guards, repair, voting
from coordinator.consensus.core.round import NO_VALUE
from coordinator.consensus.core.state import State
from coordinator.consensus.effects import Timer, TimerKind
from coordinator.consensus.signing import VoteKind


def nullify(state: State, view: int) -> None:
    """R7: vote to nullify the view, unless this node has voted to finalize the view's block.

    An earlier notarize vote does not matter. Source: Simplex (Chan, Pass 2023), TON rules 3 and 6, commonware
    `construct_nullify`.
    """
    current = state.round(view)
    if not guards.may_vote(state, view) or not guards.may_nullify(current):
        return
    voting.cast(state, current, VoteKind.NULLIFY, NO_VALUE)
    if view == state.view:
        set_retry(state)


def set_retry(state: State) -> None:
    """R8: set the timer to send the nullify vote of the current view again."""
    state.set_timer(TimerKind.RETRY, state.now_ns + 4 * state.delta_ns, state.view)


def on_timeout(state: State, timer: Timer) -> None:
    """R7: vote to nullify the current view when it times out.

    A view has two timers. The first is the deadline for the proposal, and is ignored if a proposal has arrived. The
    second is the deadline for the whole view. A rejoining node cannot vote yet, so it restarts the timer and tries
    again later.
    """
    if timer.view != state.view:
        return
    current = state.round(timer.view)
    if timer.kind is TimerKind.LEADER and current.proposal is not None:
        return
    if not guards.is_above_floor(state):
        state.set_timer(timer.kind, state.now_ns + state.delta_ns, timer.view)
    nullify(state, timer.view)


def follow_leader(state: State) -> None:
    """R7: if the leader has voted to nullify its own view, do the same at once. There is no point in waiting."""
    if state.view == 0:
        return
    tally = state.round(state.view).tallies.get(VoteKind.NULLIFY)
    if tally is not None and state.validators.leader(state.view) in tally.ballots:
        nullify(state, state.view)


def on_retry(state: State, timer: Timer) -> None:
    """R8: if this node is still in a view that it voted to nullify, send its vote again.

    Also send the certificate that let this node enter the view. Without the retry, one lost vote would stall the view
    forever. Source: commonware voter `handle_timeout` (retry).
    """
    if timer.view != state.view or state.is_over:
        return
    current = state.round(timer.view)
    if not current.my_nullify:
        return
    state.broadcast(voting.own_vote(state, current, VoteKind.NULLIFY, NO_VALUE))
    entry = repair.entry_certificate(state, timer.view)
    if entry is not None:
        state.broadcast(entry)
    set_retry(state)

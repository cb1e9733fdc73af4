"""A region's turn: it decides about its own units.

reading   reads the disclosures of all regions
search    the search for a commitment and its bound, within an effort
deciding  a turn, with the plans of all regions once they have decided
"""

from coordinator.commitment.turn.deciding import (
    Say,
    dispatch_again,
    headed,
    misses_gap,
    next_turn,
    quiet,
    required_reserve_w,
    with_new_bound,
    without_loss_margins,
)
from coordinator.commitment.turn.reading import OWN_CHECKS, Checks, MessageError, read_disclosures
from coordinator.commitment.turn.search import effort_for

__all__ = [
    "OWN_CHECKS",
    "Checks",
    "MessageError",
    "Say",
    "dispatch_again",
    "effort_for",
    "headed",
    "misses_gap",
    "next_turn",
    "quiet",
    "read_disclosures",
    "required_reserve_w",
    "with_new_bound",
    "without_loss_margins",
]

"""A region's turn: it decides about its own units.

reading   reads the disclosures of all regions
search    the search for a commitment and its bound, within an effort
deciding  a turn, with the plans of all regions once they have decided
"""

from coordinator.scheduling.turn.deciding import (
    Say,
    dispatch_again,
    headed,
    next_turn,
    quiet,
    required_reserve_w,
)
from coordinator.scheduling.turn.reading import OWN_CHECKS, Checks, MessageError, read_disclosures

__all__ = [
    "OWN_CHECKS",
    "Checks",
    "MessageError",
    "Say",
    "dispatch_again",
    "headed",
    "next_turn",
    "quiet",
    "read_disclosures",
    "required_reserve_w",
]

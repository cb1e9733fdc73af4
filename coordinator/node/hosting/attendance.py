"""Learns from the messages of other validators which of them vote, and what their clocks show."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass
from statistics import median_high, median_low

from coordinator.consensus.config import Config
from coordinator.consensus.messages import Message, Proposal, Vote
from coordinator.consensus.signing import VoteKind

_REPEATED_S = 1.0
"""A peer repeats its old proposals together, so they all arrive within this time."""


@dataclass(slots=True)
class _Clock:
    """A peer's proposals since it connected. Times of arrival are those of a monotonic clock."""

    first_at_s: float
    last_round: tuple[int, int]
    read_at_s: float | None = None
    ahead_s: float = 0.0


class Attendance:
    """The votes and clocks of one chain's validators."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._clocks: dict[bytes, _Clock] = {}
        self._voted_at_heights: dict[bytes, int] = {}
        self._heard_at_s: dict[bytes, float] = {}

    def forget(self, peer: bytes) -> None:
        """Forget a peer that has connected anew. It may have lost its disk or changed its clock."""
        self._clocks.pop(peer, None)
        self._voted_at_heights.pop(peer, None)
        self._heard_at_s.pop(peer, None)

    def note(self, peer: bytes, message: Message, height: int, at_s: float, utc_s: float) -> None:
        """Take a message that arrives at this node's final `height`, at the monotonic time `at_s`."""
        self._heard_at_s[peer] = at_s
        if isinstance(message, Proposal):
            ahead_s = utc_s - message.header.time_ms / 1000
            self._read_clock(peer, message, at_s, ahead_s)
            is_vote = abs(ahead_s) * 1e9 <= self._config.max_clock_drift_ns
        else:
            # A validator with a wrong clock still votes to nullify and to finalize, but helps to make no block.
            is_vote = isinstance(message, Vote) and message.kind is VoteKind.NOTARIZE
        if is_vote:
            self._voted_at_heights[peer] = height

    def _read_clock(self, peer: bytes, proposal: Proposal, at_s: float, ahead_s: float) -> None:
        """Read a peer's clock from a new proposal. An old one shows only how long the chain has stood still."""
        this_round = proposal.epoch, proposal.view
        clock = self._clocks.setdefault(peer, _Clock(at_s, this_round))
        is_new = this_round > clock.last_round and at_s - clock.first_at_s >= _REPEATED_S
        clock.last_round = max(clock.last_round, this_round)
        # The last block of an epoch keeps its time when it is proposed again.
        if is_new and proposal.header.height % self._config.epoch_length:
            clock.read_at_s = at_s
            clock.ahead_s = ahead_s

    def runs_chain(self, peer: bytes) -> bool:
        """Return whether a peer has sent any message of this chain since it last connected."""
        return peer in self._heard_at_s

    def was_heard(self, peer: bytes, since_s: float) -> bool:
        """Return whether a peer has sent any message of this chain since a monotonic time."""
        return peer in self._heard_at_s and self._heard_at_s[peer] >= since_s

    def has_voted(self, peer: bytes, since_height: int) -> bool:
        """Return whether a peer has voted for a block since this height, and since it last connected."""
        return peer in self._voted_at_heights and self._voted_at_heights[peer] >= since_height

    def clock_ahead_s(self, peers: Container[bytes], since_s: float) -> float:
        """Return by how much this node's clock is ahead of those of these peers, in their proposals since a time."""
        clocks = (clock for peer, clock in self._clocks.items() if peer in peers)
        ahead_s = [one.ahead_s for one in clocks if one.read_at_s is not None and one.read_at_s >= since_s] or [0.0]
        # If the peers are split, this node's own clock decides. Their mean would be a time that no clock shows.
        return median_low([median_low(ahead_s), 0.0, median_high(ahead_s)])

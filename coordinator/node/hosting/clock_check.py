"""Compares the node's clock with those of its peers, after a start and after a jump of the clock.

A chain's time never falls, so one block from the future stops the chain until then. Several validators refuse such a
block, but a sole validator has nobody to do so. Its `ChainHost` therefore asks `ClockCheck.allows_block` first.

    the peers                                                  the sole validator
    most clocks, counting its own, are earlier, or are later   waits until that changes
    otherwise, one agrees                                      goes on, and asks no more until its clock jumps
    none agrees                                                goes on after `WAIT_S`, and keeps asking

If the clock has jumped ahead and no peer agrees, the blocks go on from the time before the jump (`ClockCheck.lead_s`).
A single peer is never a majority, so it cannot stop a chain. The node never takes its time from a peer.
"""

from __future__ import annotations

import hashlib
import math
import struct
from collections.abc import Callable

from coordinator.consensus.errors import DecodeError
from coordinator.node.network.transport import Chain, Transport
from coordinator.runtime import runtime

CLOCK_CHANNEL = hashlib.sha256(b"gridaccord/v1/clocks").digest()
"""A reserved chain id. Releases up to 0.6.0 ignore its messages, and so count as peers that do not answer."""
TOLERANCE_S = 30.0
"""Clocks within this time agree. An error of this size stops a chain for no longer than a restart does."""
WAIT_S = 15.0
"""A running peer dials at least every 5 s. A node that hears nothing for three times as long is cut off."""
_ROUND_TRIP_MAX_S = 10.0
_MESSAGE = struct.Struct(">?qq")
"""Whether this is a reply, the asker's monotonic time in ms, and the sender's UTC time in ms."""


class ClockCheck(Chain):
    """Asks the peers for their time, and answers their questions. `on_reply` is called when a peer has answered."""

    def __init__(self, transport: Transport, on_reply: Callable[[], None]) -> None:
        self._transport = transport
        self._on_reply = on_reply
        self._origin_s = _monotonic_origin_s()
        self._boot_s = _boot_s()
        """The UTC time of the computer's start, by the clock as it was before any unconfirmed jump."""
        self._asked_since_s = math.inf
        self._is_confirmed = False
        self._peer_origins_s: dict[str, float] = {}
        """The origin of this node's monotonic clock, by the clock of each organization. Each has one vote."""

    def allows_block(self, last_block_s: float) -> bool:
        """Return whether a sole validator may make a block now. `last_block_s` is the UTC time of its last one."""
        self._notice_jump()
        if self._is_confirmed or not self._transport.links:
            return True
        # So soon after the last block, the clock cannot be far ahead. A quick restart thus waits for nobody.
        is_harmless = abs(runtime().time_s() - last_block_s) <= TOLERANCE_S
        return not self.is_outvoted and (is_harmless or self._has_waited)

    def lead_s(self, last_block_s: float) -> float:
        """Return the seconds by which the clock has jumped ahead, unless a peer has confirmed its time.

        Blocks leave out this lead, because a late chain can catch up, but an early one must wait.
        """
        lead_s = _boot_s() - self._boot_s
        # If the time before the jump lies before the last block, it was the wrong one.
        is_correction = runtime().time_s() - lead_s < last_block_s - TOLERANCE_S
        self._notice_jump()
        return 0.0 if self._is_confirmed or lead_s <= TOLERANCE_S or is_correction else lead_s

    @property
    def is_outvoted(self) -> bool:
        """True if most of the known clocks, counting this node's, contradict it in the same direction."""
        offsets_s = self._ahead_s().values()
        earlier = sum(ahead_s > TOLERANCE_S for ahead_s in offsets_s)
        later = sum(ahead_s < -TOLERANCE_S for ahead_s in offsets_s)
        return 2 * max(earlier, later) > len(offsets_s) + 1

    def disputes_s(self) -> dict[str, float]:
        """Return by how much the clock is ahead of each organization that contradicts it, if the doubt is lasting."""
        self._notice_jump()
        if self._is_confirmed or not (self.is_outvoted or self._has_waited):
            return {}
        return {name: ahead_s for name, ahead_s in self._ahead_s().items() if abs(ahead_s) > TOLERANCE_S}

    def ask(self) -> None:
        """Ask all peers, unless the clock is confirmed. Call this regularly; the first call begins the wait."""
        self._notice_jump()
        self._asked_since_s = min(self._asked_since_s, runtime().monotonic_s())
        for peer in self._transport.links:
            self.connected(peer)

    def connected(self, peer: bytes) -> None:
        """Ask a peer, if a comparison is under way."""
        if not self._is_confirmed and self._asked_since_s < math.inf:
            self._send(peer, math.ceil(runtime().monotonic_s() * 1000), is_reply=False)

    async def receive(self, peer: bytes, data: bytes) -> None:
        """Answer a question, or take a reply. Raises DecodeError."""
        if len(data) != _MESSAGE.size:
            raise DecodeError(f"a message about the time has {len(data)} bytes; send {_MESSAGE.size}")
        is_reply, asked_ms, utc_ms = _MESSAGE.unpack(data)
        if not is_reply:
            self._send(peer, asked_ms, is_reply=True)
        elif link := self._transport.links.get(peer):
            self._take_reply(link.peer.organization, asked_ms / 1000, utc_ms / 1000)

    def _send(self, peer: bytes, asked_ms: int, *, is_reply: bool) -> None:
        self._transport.post(CLOCK_CHANNEL, peer, _MESSAGE.pack(is_reply, asked_ms, round(runtime().time_s() * 1000)))

    def _take_reply(self, organization: str, asked_s: float, utc_s: float) -> None:
        self._notice_jump()
        now_s = runtime().monotonic_s()
        # A slow reply, or one from before a jump, would make a right clock seem to be ahead.
        if self._is_confirmed or asked_s < max(self._asked_since_s, now_s - _ROUND_TRIP_MAX_S):
            return
        self._peer_origins_s[organization] = utc_s - (asked_s + now_s) / 2
        self._is_confirmed = abs(self._ahead_s()[organization]) <= TOLERANCE_S and not self.is_outvoted
        if self._is_confirmed:
            self._boot_s = _boot_s()
        self._on_reply()

    def _ahead_s(self) -> dict[str, float]:
        origin_s = _monotonic_origin_s()
        return {name: origin_s - peer_origin_s for name, peer_origin_s in self._peer_origins_s.items()}

    @property
    def _has_waited(self) -> bool:
        return runtime().monotonic_s() - self._asked_since_s >= WAIT_S

    def _notice_jump(self) -> None:
        """Begin anew after a jump. Earlier replies are useless, because the machine may have been suspended."""
        origin_s = _monotonic_origin_s()
        if abs(origin_s - self._origin_s) > TOLERANCE_S:
            self._origin_s = origin_s
            self._asked_since_s = math.inf
            self._is_confirmed = False
            self._peer_origins_s.clear()


def _boot_s() -> float:
    return runtime().time_s() - runtime().uptime_s()


def _monotonic_origin_s() -> float:
    """Return the UTC time at which the monotonic clock showed 0. It changes only if the time of day jumps."""
    return runtime().time_s() - runtime().monotonic_s()

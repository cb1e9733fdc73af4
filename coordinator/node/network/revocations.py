"""Passes the lists of revoked certificates from node to node, so that no member copies them by hand.

Each list is signed by the authority that issued its certificates, and an older list never replaces a newer one. So a
node need not trust the peer that brings it. The lists use the streams between peers, and not a chain, because a
revocation must also arrive while a thief keeps the hub from making blocks.
"""

from __future__ import annotations

import hashlib
import math
from contextlib import suppress
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from coordinator.node.network.access import Trust
from coordinator.node.network.transport import Chain, Transport
from coordinator.node.setup.authorities import REVOKED, add_revocations
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.identity import pem_blocks, read_revocations
from coordinator.runtime import runtime

REVOCATION_CHANNEL = hashlib.sha256(b"gridaccord/v1/revocations").digest()
"""A reserved chain id. Releases up to 0.10.0 ignore its messages."""
_REPEAT_S = 600.0
"""A peer drops the list of an authority that it does not trust yet, so the node repeats its lists."""
_LIST_BYTES = 2**17
"""This suffices for about 2,000 certificates. A longer list is not passed on, and needs `tls install` at each node."""
_WAITING_LISTS = 64
"""The most lists of one peer that wait for `exchange`. This bounds the work that a peer can cause."""


class Revocations(Chain):
    """Sends this node's lists to its peers, and stores theirs."""

    def __init__(self, home: Path, trust: Trust, transport: Transport) -> None:
        self._home = home
        self._trust = trust
        self._transport = transport
        self._own: list[bytes] = []
        self._sent: frozenset[int] = frozenset()
        self._sent_s = -math.inf
        self._received: dict[bytes, list[bytes]] = {}

    def connected(self, peer: bytes) -> None:
        for revoked in self._own:
            self._transport.post(REVOCATION_CHANNEL, peer, revoked)

    async def receive(self, peer: bytes, data: bytes) -> None:
        waiting = self._received.setdefault(peer, [])
        if len(data) <= _LIST_BYTES and len(waiting) < _WAITING_LISTS and data not in self._own:
            waiting.append(data)

    def exchange(self) -> None:
        """Store the lists that revoke further certificates, and send ours if they have changed. Raises OSError."""
        for revoked in dict.fromkeys(one for waiting in self._received.values() for one in waiting):
            with suppress(PeerRefused, ValueError, x509.InvalidVersion, UnsupportedAlgorithm):
                if read_revocations(revoked, self._trust.credentials.authority) - self._trust.revoked:
                    add_revocations(self._home, revoked)
        self._received.clear()
        now_s = runtime().monotonic_s()
        if self._trust.revoked and (self._trust.revoked != self._sent or now_s - self._sent_s > _REPEAT_S):
            self._own = [one for one in pem_blocks((self._home / REVOKED).read_bytes()) if len(one) <= _LIST_BYTES]
            self._sent = self._trust.revoked
            self._sent_s = now_s
            for peer in self._transport.links:
                self.connected(peer)

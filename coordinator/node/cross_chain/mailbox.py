"""The signature messages from peers, on their way to the engine that they concern."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field

from coordinator.node.cross_chain.signature_exchange import PeerMessage, decode_signature_message
from coordinator.node.network.transport import Chain
from coordinator.node.network.waiting import Notice

_MESSAGES_MAX, _MESSAGES_BYTES_MAX = 1_024, 16 * 2**20
"""A peer's queue is full once it has reached this number or size of messages."""


@dataclass(slots=True)
class _Waiting:
    messages: deque[PeerMessage] = field(default_factory=deque)
    size_bytes: int = 0


class Mailbox(Chain):
    """Signature messages that wait for the engine. If a peer sends too many at once, the later ones are dropped."""

    def __init__(self) -> None:
        self.has_messages = Notice()
        self._waiting: dict[bytes, _Waiting] = {}

    async def receive(self, peer: bytes, data: bytes) -> None:
        """Store a message of a peer. Raises DecodeError if it is malformed, which is the peer's fault."""
        self.put(peer, decode_signature_message(data), len(data))

    def put(self, peer: bytes, message: PeerMessage, size_bytes: int) -> None:
        """Store a decoded message."""
        waiting = self._waiting.setdefault(peer, _Waiting())
        if len(waiting.messages) < _MESSAGES_MAX and waiting.size_bytes < _MESSAGES_BYTES_MAX:
            waiting.messages.append(message)
            waiting.size_bytes += size_bytes
            self.has_messages.set()

    def take(self) -> list[tuple[bytes, PeerMessage]]:
        """Remove and return the waiting messages."""
        self.has_messages.clear()
        taken, self._waiting = self._waiting, {}
        return [(peer, message) for peer, waiting in taken.items() for message in waiting.messages]


class Mailboxes(Chain):
    """The mailboxes of a node's engines, by the id of the chain whose validators sign."""

    def __init__(self, of_chain: Mapping[bytes, Mailbox]) -> None:
        self._of_chain = of_chain

    async def receive(self, peer: bytes, data: bytes) -> None:
        """Pass on a message of a peer. Raises DecodeError if it is malformed, which is the peer's fault."""
        message = decode_signature_message(data)
        if (mailbox := self._of_chain.get(message.chain_id)) is not None:
            mailbox.put(peer, message, len(data))

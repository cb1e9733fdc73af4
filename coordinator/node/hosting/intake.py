"""Queues the messages of each peer until the core processes them.

Each queue has a limit, and the core takes one message from each in turn.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from coordinator.consensus.messages import Message, Payload

_PEER_MESSAGES_MAX = 1024
_PEER_BYTES = 16 * 2**20


@dataclass(slots=True)
class _Inbox:
    messages: deque[Message] = field(default_factory=deque)
    transactions: deque[bytes] = field(default_factory=deque)
    room: asyncio.Event = field(default_factory=asyncio.Event)
    size_bytes: int = 0
    """The size of the payloads and transactions. Other messages are short."""

    @property
    def is_full(self) -> bool:
        return len(self.messages) + len(self.transactions) >= _PEER_MESSAGES_MAX or self.size_bytes >= _PEER_BYTES


def _payload_bytes(message: Message) -> int:
    return len(message.payload) if isinstance(message, Payload) else 0


class Intake:
    """One queue per peer.

    While a queue is full, the node does not read from that peer, so HTTP/2 slows the peer down.
    """

    def __init__(self, wake: asyncio.Event) -> None:
        self._wake = wake
        self._inboxes: defaultdict[bytes, _Inbox] = defaultdict(_Inbox)

    async def put(self, peer: bytes, message: Message) -> None:
        """Queue a message, once there is room."""
        inbox = await self._room(peer)
        inbox.messages.append(message)
        inbox.size_bytes += _payload_bytes(message)
        self._wake.set()

    async def put_transaction(self, peer: bytes, transaction: bytes) -> None:
        """Queue a transaction, once there is room."""
        inbox = await self._room(peer)
        inbox.transactions.append(transaction)
        inbox.size_bytes += len(transaction)
        self._wake.set()

    async def _room(self, peer: bytes) -> _Inbox:
        inbox = self._inboxes[peer]
        while inbox.is_full:
            inbox.room.clear()
            self._wake.set()
            await inbox.room.wait()
        return inbox

    def messages(self) -> Iterator[tuple[bytes, Message]]:
        """Yield the next message of each peer that has one."""
        for peer, inbox in list(self._inboxes.items()):
            if inbox.messages:
                inbox.size_bytes -= _payload_bytes(inbox.messages[0])
                yield peer, inbox.messages.popleft()

    def transactions(self, limit: int) -> Iterator[bytes]:
        """Yield at most `limit` transactions."""
        for inbox in list(self._inboxes.values()):
            while inbox.transactions and limit:
                limit -= 1
                inbox.size_bytes -= len(inbox.transactions[0])
                yield inbox.transactions.popleft()

    def resume_streams(self) -> bool:
        """Resume the streams whose queues have room again. Return True if any queue still holds something."""
        waits = False
        for inbox in self._inboxes.values():
            if not inbox.is_full:
                inbox.room.set()
            waits = waits or bool(inbox.messages or inbox.transactions)
        return waits

"""Packs messages into the frames of a stream.

Small messages share a frame. Long messages are split into parts, so that votes can overtake them.

Both sides use limited memory. An outbox drops its oldest small messages if the peer is too slow; consensus recovers
from the loss. The receiver's `Assembly` holds one long message at a time and checks its hash.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterator, Sequence

from coordinator.consensus.messages import MAX_MESSAGE_BYTES
from coordinator.node.setup.errors import PeerRefused
from protos.gridaccord.v1 import service_pb2 as pb

SMALL_BYTES = 16 * 2**10
CHUNK_BYTES = 64 * 2**10
FRAME_BYTES = 128 * 2**10
TRANSACTIONS_BYTES = 1 * 2**20 + 4096
STREAM_MESSAGE_BYTES = max(FRAME_BYTES, TRANSACTIONS_BYTES) + CHUNK_BYTES + 4096
"""Size limit of a frame, with room for one extra chunk of meter readings. gRPC refuses any longer frame."""
REPLY_BYTES = MAX_MESSAGE_BYTES + 4 * 2**20
"""Size limit of a reply to a client: the longest block or entry, with its proof."""
_SMALL_MAX = 4_096
_LONG_BYTES_MAX = 16 * 2**20
"""An outbox takes no further long message while this much waits."""
_TRANSACTION_BYTES_MAX = 16 * 2**20
_BATCH_FRAMES_MAX = 48
_MESSAGES_PER_FRAME = 256


def chunks_of(message: bytes, chain_id: bytes = b"", is_transaction: bool = False) -> Iterator[pb.Chunk]:
    """Yield the parts of a long message."""
    digest = hashlib.sha256(message).digest()
    for offset in range(0, len(message), CHUNK_BYTES):
        data = message[offset : offset + CHUNK_BYTES]
        yield pb.Chunk(
            chain_id=chain_id, digest=digest, size=len(message), offset=offset, data=data, is_transaction=is_transaction
        )


class Outbox:
    """The messages that wait to be sent to one peer."""

    def __init__(self) -> None:
        self._small: deque[tuple[bytes, bytes]] = deque()
        self._long: deque[Iterator[pb.Chunk]] = deque()
        self._transactions: deque[tuple[bytes, bytes]] = deque()
        self._batch_frames: deque[pb.Frame] = deque()
        self._long_bytes = self._transaction_bytes = 0
        self.dropped = 0

    def __len__(self) -> int:
        return len(self._small) + len(self._long) + len(self._transactions) + len(self._batch_frames)

    def put(self, chain_id: bytes, message: bytes) -> None:
        """Queue a consensus message."""
        if len(message) <= SMALL_BYTES:
            if len(self._small) >= _SMALL_MAX:
                self._small.popleft()
                self.dropped += 1
            self._small.append((chain_id, message))
        else:
            self._put_long(chain_id, message, is_transaction=False)

    def _put_long(self, chain_id: bytes, message: bytes, is_transaction: bool) -> None:
        if self._long_bytes < _LONG_BYTES_MAX:
            self._long.append(chunks_of(message, chain_id, is_transaction))
            self._long_bytes += len(message)
        else:
            self.dropped += 1

    def put_transaction(self, chain_id: bytes, transaction: bytes) -> None:
        """Queue a transaction."""
        if len(transaction) > TRANSACTIONS_BYTES:
            self._put_long(chain_id, transaction, is_transaction=True)
        elif self._transaction_bytes + len(transaction) > _TRANSACTION_BYTES_MAX:
            self.dropped += 1
        else:
            self._transactions.append((chain_id, transaction))
            self._transaction_bytes += len(transaction)

    def put_batch_frame(self, frame: pb.Frame) -> bool:
        """Queue a request for readings or a part of a reply. Return whether there was room."""
        if len(self._batch_frames) >= _BATCH_FRAMES_MAX:
            self.dropped += 1
            return False
        self._batch_frames.append(frame)
        return True

    def next_frame(self) -> pb.Frame | None:
        """Return the next frame, or None if no message waits.

        Small messages, such as votes, go first. Parts of long messages come next, and transactions last. Requests and
        replies about meter readings have a separate queue. One entry of that queue is added to each frame that has no
        small messages.
        """
        frame, size = pb.Frame(), 0
        while self._small and size < SMALL_BYTES and len(frame.messages) < _MESSAGES_PER_FRAME:
            chain_id, message = self._small.popleft()
            frame.messages.add(chain_id=chain_id, consensus=message)
            size += len(message)
        if size:
            # Each frame costs a call to gRPC at both ends, so short transactions join the votes.
            if not self._long:
                self._take_transactions(frame, size, SMALL_BYTES)
            return frame
        if not (self._long or self._transactions or self._batch_frames):
            return None
        if self._batch_frames:
            frame = self._batch_frames.popleft()
        if self._long:
            frame.chunk.CopyFrom(self._next_chunk())
        elif self._transactions:
            self._take_transactions(frame, 0, CHUNK_BYTES)
        return frame

    def _next_chunk(self) -> pb.Chunk:
        chunk = next(self._long[0])
        if chunk.offset + CHUNK_BYTES >= chunk.size:
            self._long.popleft()
            self._long_bytes -= chunk.size
        return chunk

    def _take_transactions(self, frame: pb.Frame, size: int, most_bytes: int) -> None:
        """Add transactions to a frame with `size` bytes, up to `most_bytes`. An empty frame takes at least one."""
        entry = None
        while self._transactions and len(frame.messages) < _MESSAGES_PER_FRAME:
            chain_id, transaction = self._transactions[0]
            if size and size + len(transaction) > most_bytes:
                break
            if entry is None or entry.chain_id != chain_id:
                entry = frame.messages.add(chain_id=chain_id)
            entry.transactions.append(transaction)
            self._transactions.popleft()
            size += len(transaction)
            self._transaction_bytes -= len(transaction)


class Assembly:
    """Reassembles long messages from their parts."""

    def __init__(self) -> None:
        self._received = bytearray()
        self._current: tuple[bytes, bytes, int] | None = None

    def add(self, chunk: pb.Chunk) -> tuple[bytes, bytes] | None:
        """Add a part. If it completes a message, return the chain ID and the message. Raises PeerRefused."""
        key = (chunk.chain_id, chunk.digest, chunk.size)
        if chunk.offset == 0:
            if chunk.size > MAX_MESSAGE_BYTES:
                raise PeerRefused(f"a message of {chunk.size} bytes is too long; send at most {MAX_MESSAGE_BYTES}")
            self._current = key
            self._received.clear()
        if key != self._current or chunk.offset != len(self._received) or not 0 < len(chunk.data) <= CHUNK_BYTES:
            raise PeerRefused("the parts of a long message are not in order")
        self._received += chunk.data
        if len(self._received) > chunk.size:
            raise PeerRefused("a long message has more bytes than it declares")
        if len(self._received) < chunk.size:
            return None
        message = bytes(self._received)
        self._current = None
        self._received.clear()
        if hashlib.sha256(message).digest() != chunk.digest:
            raise PeerRefused("a long message does not match its hash")
        return chunk.chain_id, message


def messages_of(frame: pb.Frame, assembly: Assembly) -> Iterator[tuple[bytes, bytes]]:
    """Yield the chain ID and the bytes of each consensus message that ends in this frame. Raises PeerRefused."""
    for entry in frame.messages:
        if entry.consensus:
            yield entry.chain_id, entry.consensus
    if frame.HasField("chunk") and not frame.chunk.is_transaction:
        whole = assembly.add(frame.chunk)
        if whole is not None:
            yield whole


def transactions_in(frame: pb.Frame, assembly: Assembly) -> Iterator[tuple[bytes, Sequence[bytes]]]:
    """Yield the transactions that end in this frame, with the ID of their chain. Raises PeerRefused."""
    for entry in frame.messages:
        if entry.transactions:
            yield entry.chain_id, entry.transactions
    if frame.chunk.is_transaction and (whole := assembly.add(frame.chunk)):
        chain_id, transaction = whole
        yield chain_id, [transaction]

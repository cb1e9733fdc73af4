"""Blocks: a header and a payload of transactions. The header contains the payload's hash."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import HEADER_BYTES, Header, decode_header, payload_digest
from coordinator.ledger.formats.envelope import ENVELOPE_MAX
from coordinator.ledger.formats.history import leaves_root
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.sizes import LARGE, SMALL
from coordinator.ledger.formats.transaction import SignedTransaction, decode_transaction
from protos.gridaccord.v1 import ledger_pb2 as pb

PAYLOAD_MAX = LARGE.block_bytes
TRANSACTIONS_MAX = 10_000
_BLOCK_MAX = PAYLOAD_MAX + HEADER_BYTES + 64
_ENTRY_OVERHEAD = 8


@dataclass(frozen=True, slots=True)
class Block:
    """A header and the bytes of its payload. The payload is not decoded."""

    header: Header
    payload: bytes

    def encode(self) -> bytes:
        """Encode as protobuf."""
        return pb.Block(header=self.header.encode(), payload=self.payload).SerializeToString()


def decode_block(data: bytes) -> Block:
    """Decode a block. Raises DecodeError if it is malformed, or if its payload does not match its header."""
    message = parse(pb.Block, data, _BLOCK_MAX)
    if len(message.payload) > PAYLOAD_MAX:
        raise DecodeError(f"the payload has {len(message.payload)} bytes; send at most {PAYLOAD_MAX}")
    header = decode_header(message.header)
    if payload_digest(message.payload) != header.payload_digest:
        raise DecodeError("the payload of the block does not match the hash in its header")
    return Block(header, message.payload)


def encode_payload(transactions: Sequence[SignedTransaction]) -> bytes:
    """Encode transactions as the payload of a block."""
    return pb.BlockPayload(transactions=[signed.encoded for signed in transactions]).SerializeToString()


def decode_payload(payload: bytes) -> tuple[SignedTransaction, ...]:
    """Decode the transactions in a payload. Raises DecodeError."""
    message = parse(pb.BlockPayload, payload, PAYLOAD_MAX)
    if len(message.transactions) > TRANSACTIONS_MAX:
        raise DecodeError(f"the payload has {len(message.transactions)} transactions; send at most {TRANSACTIONS_MAX}")
    return tuple(decode_transaction(encoded) for encoded in message.transactions)


def fits(transactions: Sequence[SignedTransaction], most_bytes: int = SMALL.block_bytes) -> int:
    """Return the largest n such that the first n transactions fit into one block."""
    size = 0
    for number, signed in enumerate(transactions):
        size += len(signed.encoded) + _ENTRY_OVERHEAD
        if size > most_bytes or number >= TRANSACTIONS_MAX:
            return number
    return len(transactions)


def transactions_root(chain_id: bytes, transactions: Sequence[SignedTransaction]) -> bytes:
    """Return the Merkle root of the digests of these transactions."""
    return leaves_root([signed.digest(chain_id) for signed in transactions])


assert ENVELOPE_MAX + _ENTRY_OVERHEAD <= PAYLOAD_MAX, "any transaction fits a block"

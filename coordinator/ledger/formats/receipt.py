"""Receipts: the outcome of each transaction, and events that can be proved to other chains.

A block has one receipt per transaction, plus one more for its end-of-block rules. The encoded receipts are the leaves
of a Merkle tree, and the block's header holds the tree's root. All validators compute this root themselves and must get
the same value. Each receipt therefore has exactly one encoding. A receipt includes the chain id, the block height, and
its own index in the block. Its `detail` is for people and is not hashed.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.codec import BYTES_MAX, Comment, Hash, Height, Record, Size, Uint32

HASH_SIZE = 32
END_OF_BLOCK = bytes(HASH_SIZE)
DONE = ""
EVENT_PAYLOAD_MAX = BYTES_MAX
EVENTS_MAX = 1024
"""The maximum number of events that one transaction or end-of-block rule may emit."""
_RECEIPT_EVENTS_MAX = 64 * EVENTS_MAX


@dataclass(frozen=True, slots=True)
class Event(Record):
    """An event in a block. The module that emits it defines the format of its payload."""

    kind: str
    payload: bytes


@dataclass(frozen=True, slots=True)
class Receipt(Record):
    """The outcome of a transaction, or of the rules at the end of a block.

    `code` is empty if the transaction was carried out. Otherwise `code` gives the reason for the rejection, and there
    are no events. `transaction` is the digest of the transaction, or 32 zero bytes for the end of the block.
    """

    chain_id: Hash
    height: Height
    place: Uint32
    transaction: Hash
    code: str
    events: Annotated[tuple[Event, ...], Size(0, _RECEIPT_EVENTS_MAX)]
    detail: Comment = ""

    def check(self) -> None:
        """Raise DecodeError if a rejected transaction has events."""
        if self.code and self.events:
            raise DecodeError("the receipt of a rejected transaction must not have events")

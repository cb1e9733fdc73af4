"""Counts the messages that a node sends to its peers. A message to three peers counts three times."""

from __future__ import annotations

from collections import Counter

TRANSACTION, READINGS = "transaction", "readings"
"""The kinds of messages beside those of consensus."""
BLOCK = "block"
"""A final block for a node that follows the chain."""
Channel = tuple[bytes, str]
"""The id of a chain, and a kind of message."""


class Traffic:
    """The number and the size of the messages since the node's start. Frames and TLS add further bytes."""

    def __init__(self) -> None:
        self.messages = Counter[Channel]()
        self.size_bytes = Counter[Channel]()

    def count(self, chain_id: bytes, kind: str, size_bytes: int) -> None:
        """Count a message to one peer."""
        self.messages[chain_id, kind] += 1
        self.size_bytes[chain_id, kind] += size_bytes

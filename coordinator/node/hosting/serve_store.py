"""Reads the ledger file to answer peers that are catching up. These functions run in the disk thread."""

from __future__ import annotations

from coordinator.consensus.messages import Blocks, Message
from coordinator.ledger.storage.store import Store


def serve_block(store: Store, digest: bytes) -> Message | None:
    """Return the final header with this digest, or None."""
    header = store.header_by_digest(digest)
    return None if header is None else Blocks((header,), None)


def serve_range(store: Store, from_height: int, limit: int) -> Message | None:
    """Return at most `limit` headers, starting at `from_height`.

    The range ends at the last header that has its own certificate.
    """
    headers = list(store.headers(from_height, limit))
    if headers and headers[0].height != from_height:
        return None
    while headers:
        certificate = store.certificate(headers[-1].height)
        if certificate is not None:
            return Blocks(tuple(headers), certificate)
        headers.pop()
    return None

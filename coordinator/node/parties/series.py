"""Finds the evidence for many readings of one meter. One proof covers the readings that are neighbours in a batch."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache

from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.column import COLUMN_READINGS_MAX, Reading
from coordinator.ledger.storage.store import Store
from coordinator.ledger.verification.proof_file import Found


def ranges_of(store: Store, readings: Sequence[Reading]) -> Iterator[Found]:
    """Yield the ranges that have these stored readings, in their order, and no others. Raises InvalidProof."""

    @lru_cache(2)
    def leaves_of(height: int, place: int) -> list[bytes]:
        batch = store.readings.batch_arrays(height, place)
        if batch is None:
            raise InvalidProof(f"the readings of block {height} were deleted")
        return list(batch.leaves())

    done = 0
    while done < len(readings):
        height, place, first = store.readings.place_of(readings[done])
        leaves, count = leaves_of(height, place), 1
        most = min(COLUMN_READINGS_MAX, len(readings) - done, len(leaves) - first)
        while count < most and Reading.of_leaf(leaves[first + count]) == readings[done + count]:
            count += 1
        yield Found(store.receipts(height)[place], first, leaves, count)
        done += count

"""Finds the evidence for many readings of one meter. One proof covers the readings that are neighbours in a batch."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.column import COLUMN_READINGS_MAX, Reading
from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash
from coordinator.ledger.proofs.proof_file import Found, Range
from coordinator.ledger.storage.store import Store
from coordinator.runtime import runtime


def ranges_of(store: Store, readings: Sequence[Reading], within_s: float = math.inf) -> Iterator[tuple[Found, int]]:
    """Yield ranges with these stored readings and no others, each with the number of readings so far.

    A large batch takes a second to rebuild. After `within_s`, stop before the next one. Raises InvalidProof.
    """
    batches, done, end_s = (
        dict[tuple[int, int], tuple[MerkleTree, list[bytes]]](),
        0,
        runtime().monotonic_s() + within_s,
    )
    while done < len(readings):
        height, place, first = store.readings.place_of(readings[done])
        if (height, place) not in batches:
            if done and runtime().monotonic_s() > end_s:
                return
            if (batch := store.readings.batch_arrays(height, place)) is None:
                raise InvalidProof(f"the readings of block {height} were deleted")
            leaves = list(batch.leaves())
            batches[height, place] = MerkleTree(list(map(leaf_hash, leaves))), leaves
        (tree, leaves), count = batches[height, place], 1
        most = min(COLUMN_READINGS_MAX, len(readings) - done, len(leaves) - first)
        while count < most and Reading.of_leaf(leaves[first + count]) == readings[done + count]:
            count += 1
        done += count
        yield Found(store.receipts(height)[place], range=Range.of(tree, leaves, first, count)), done

"""The history of a chain: the append-only Merkle tree of RFC 9162 over the digests of its headers.

The tree consists of complete subtrees whose sizes are powers of two: 13 headers form subtrees of 8, 4 and 1. `Frontier`
keeps only the roots of these subtrees (a Merkle mountain range), which is enough to append a header. `HistoryTree`
creates proofs from stored nodes. A tree of n headers has fewer than 2n nodes, and a proof reads O(log n) nodes. Both
classes compute the tree hash of RFC 9162, section 2.1.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash, node_hash, verify_opening

EMPTY_ROOT = hashlib.sha256(b"").digest()
DEPTH_MAX = 64

Node = tuple[int, int, bytes]
"""A complete subtree: its level (0: leaves), its place in the level, its hash."""


@dataclass(frozen=True, slots=True)
class Frontier:
    """A tree's size and its peaks: the roots of its complete subtrees, the largest first."""

    size: int = 0
    peaks: tuple[bytes, ...] = ()

    def __post_init__(self) -> None:
        assert len(self.peaks) == self.size.bit_count(), "a frontier has one peak for each 1 bit of its size"

    def append(self, leaf: bytes) -> Frontier:
        """Return the tree with one more leaf."""
        return self.grown(leaf)[0]

    def grown(self, leaf: bytes) -> tuple[Frontier, tuple[Node, ...]]:
        """Return the tree with one more leaf, and the subtrees that this leaf completes."""
        peaks = list(self.peaks)
        level, place, current = 0, self.size, leaf_hash(leaf)
        nodes = [(level, place, current)]
        while place & 1:
            current = node_hash(peaks.pop(), current)
            level, place = level + 1, place >> 1
            nodes.append((level, place, current))
        return Frontier(self.size + 1, (*peaks, current)), tuple(nodes)

    @property
    def root(self) -> bytes:
        """The tree hash."""
        if not self.peaks:
            return EMPTY_ROOT
        root = self.peaks[-1]
        for peak in reversed(self.peaks[:-1]):
            root = node_hash(peak, root)
        return root


def peak_places(size: int) -> Iterator[tuple[int, int]]:
    """Yield the level and place of each peak in a tree of this size, the largest first."""
    start = 0
    for level in reversed(range(size.bit_length())):
        if size >> level & 1:
            yield level, start >> level
            start += 1 << level


@dataclass(frozen=True, slots=True)
class HistoryTree:
    """Creates proofs about a tree of `size` leaves. `node(level, place)` returns the hash of a complete subtree."""

    size: int
    node: Callable[[int, int], bytes]

    @property
    def root(self) -> bytes:
        """The tree hash."""
        return self._hash(0, self.size) if self.size else EMPTY_ROOT

    def prove_inclusion(self, place: int, size: int) -> tuple[bytes, ...]:
        """Prove that a leaf is in the tree of the first `size` leaves (RFC 9162, section 2.1.3.1)."""
        assert 0 <= place < size <= self.size, f"leaf {place} of {size} in a tree of {self.size}"
        return tuple(reversed([self._hash(*span) for span in _siblings(place, size)]))

    def prove_consistency(self, first: int, second: int) -> tuple[bytes, ...]:
        """Prove that the tree of size `first` is a prefix of the tree of size `second` (RFC 9162, section 2.1.4.1)."""
        assert 0 < first <= second <= self.size, f"from {first} to {second} in a tree of {self.size}"
        return tuple(reversed([self._hash(*span) for span in _subproof(first, second)]))

    def _hash(self, start: int, end: int) -> bytes:
        """Return the tree hash of the leaves from `start` to `end`.

        The range must be aligned to a power of two. For example, a range with 5, 6, 7 or 8 leaves must start at a
        multiple of 8.
        """
        frontier = []
        while start < end:
            level = (end - start).bit_length() - 1
            frontier.append(self.node(level, start >> level))
            start += 1 << level
        root = frontier.pop()
        while frontier:
            root = node_hash(frontier.pop(), root)
        return root


@dataclass(slots=True)
class MemoryNodes:
    """A tree with its nodes in memory, for tests and small trees."""

    frontier: Frontier = field(default_factory=Frontier)
    nodes: dict[tuple[int, int], bytes] = field(default_factory=dict)

    def append(self, leaf: bytes) -> None:
        """Add a leaf."""
        self.frontier, new = self.frontier.grown(leaf)
        self.nodes.update(((level, place), value) for level, place, value in new)

    @property
    def tree(self) -> HistoryTree:
        """The current tree, for proofs."""
        return HistoryTree(self.frontier.size, lambda level, place: self.nodes[level, place])


def verify_inclusion(root: bytes, size: int, place: int, leaf: bytes, proof: Sequence[bytes]) -> None:
    """Verify an inclusion proof (RFC 9162, section 2.1.3.2). Raises OpeningError."""
    verify_opening(root, size, {place: leaf_hash(leaf)}, proof)


def _siblings(place: int, size: int) -> Iterator[tuple[int, int]]:
    """Walk from the root to a leaf. At each node, yield the range of leaves in the branch that is not taken."""
    start, end = 0, size
    while end - start > 1:
        middle = start + _split(end - start)
        if place < middle:
            yield middle, end
            end = middle
        else:
            yield start, middle
            start = middle


def _subproof(first: int, size: int) -> Iterator[tuple[int, int]]:
    """Yield the spans of leaves in a consistency proof, from the root down.

    The last span is a subtree that both trees share. It is left out if it is the whole old tree, because the verifier
    has that root.
    """
    start, end = 0, size
    while first < end:
        middle = start + _split(end - start)
        if first <= middle:
            yield middle, end
            end = middle
        else:
            yield start, middle
            start = middle
    if start:
        yield start, end


def _split(size: int) -> int:
    """Return the largest power of two below `size`."""
    return 1 << (size - 1).bit_length() - 1


def leaves_root(leaves: Sequence[bytes]) -> bytes:
    """Return the Merkle root of these leaves, such as the transactions or receipts of a block."""
    return MerkleTree([leaf_hash(leaf) for leaf in leaves]).root


def prove_leaf(leaves: Sequence[bytes], place: int) -> tuple[bytes, ...]:
    """Return the inclusion proof of one of these leaves."""
    return tuple(MerkleTree([leaf_hash(leaf) for leaf in leaves]).open([place]))

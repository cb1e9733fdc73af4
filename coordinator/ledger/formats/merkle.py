"""Merkle trees as in RFC 6962 section 2.1, with proofs for several leaves at once, and salts for the leaves.

The hash of a leaf is SHA-256(0x00 || leaf), and the hash of a node is SHA-256(0x01 || left || right). Each level pairs
the nodes of the level below. An unpaired last node moves up unchanged, which gives the same tree as the RFC.
`MerkleTree.open` proves any set of leaves. In a tree of n leaves, the proof of a contiguous range has at most 2 log2 n
hashes.

A `SaltTree` derives one 16-byte salt per leaf from a secret. Every node has a seed, from which the seeds of its two
children are derived. The root's seed is the secret, and the leaves' seeds are the salts. One seed thus reveals all
salts below it. Revealing the salts of a contiguous range of leaves takes at most 2 log2 n seeds. No other salt can be
derived from those seeds (Goldreich, Goldwasser, Micali, "How to construct random functions", J. ACM 33(4), 1986).
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence

from coordinator.ledger.errors import OpeningError

SALT_SIZE = 16
HASH_SIZE = 32


def leaf_hash(leaf: bytes) -> bytes:
    """Return the hash of a leaf."""
    return hashlib.sha256(b"\x00" + leaf).digest()


def node_hash(left: bytes, right: bytes) -> bytes:
    """Return the hash of an inner node."""
    return hashlib.sha256(b"\x01" + left + right).digest()


class MerkleTree:
    """A Merkle tree over leaf hashes. The root of an empty tree is SHA-256 of the empty string."""

    def __init__(self, leaf_hashes: Sequence[bytes]) -> None:
        self._levels = [list(leaf_hashes)]
        while len(self._levels[-1]) > 1:
            below = self._levels[-1]
            above = list(map(node_hash, below[::2], below[1::2]))
            self._levels.append(above + below[len(above) * 2 :])

    @property
    def size(self) -> int:
        """Number of leaves."""
        return len(self._levels[0])

    @property
    def root(self) -> bytes:
        """The RFC 6962 tree hash."""
        return self._levels[-1][0] if self._levels[-1] else hashlib.sha256(b"").digest()

    def open(self, leaves: Iterable[int]) -> list[bytes]:
        """Return the hashes that prove these leaves, level by level, from left to right."""
        known = sorted(set(leaves))
        proof: list[bytes] = []
        for level in self._levels[:-1]:
            members = set(known)
            proof.extend(level[i ^ 1] for i in known if (i ^ 1) not in members and (i ^ 1) < len(level))
            known = sorted({i // 2 for i in known})
        return proof


def verify_opening(root: bytes, size: int, leaf_hashes: Mapping[int, bytes], proof: Sequence[bytes]) -> None:
    """Raise OpeningError unless the proof shows that these leaves are in the tree with this size and root."""
    if not leaf_hashes:
        if proof:
            raise OpeningError("the proof has hashes but no leaves to prove; send no hashes")
        return
    if min(leaf_hashes) < 0 or max(leaf_hashes) >= size:
        raise OpeningError(f"a leaf is outside the tree, which has {size} leaves")
    if any(len(value) != HASH_SIZE for value in (*leaf_hashes.values(), *proof)):
        raise OpeningError(f"a hash is not {HASH_SIZE} bytes; send SHA-256 hashes")
    remaining = iter(proof)
    known = dict(sorted(leaf_hashes.items()))
    width = size
    try:
        while width > 1:
            known = _parents(known, width, remaining)
            width = (width + 1) // 2
    except StopIteration:
        raise OpeningError("the proof has too few hashes; send every sibling that the verifier needs") from None
    if next(remaining, None) is not None:
        raise OpeningError("the proof has too many hashes; send only the siblings that the verifier needs")
    if known[0] != root:
        raise OpeningError("the leaves do not match the committed root; publish the leaves that were committed")


def _parents(known: Mapping[int, bytes], width: int, remaining: Iterable[bytes]) -> dict[int, bytes]:
    """Return the nodes one level up. Raises StopIteration if a sibling is missing."""
    supply = iter(remaining)
    siblings = {i ^ 1: next(supply) for i in known if (i ^ 1) not in known and (i ^ 1) < width}
    level = {**known, **siblings}
    above = {}
    for i in known:
        left, right = i & ~1, i | 1
        above[i // 2] = node_hash(level[left], level[right]) if right < width else level[left]
    return above


class SaltTree:
    """Salts for `size` leaves from one secret seed."""

    def __init__(self, seed: bytes, size: int) -> None:
        self._depth = _depth(size)
        self._levels = [[seed[:SALT_SIZE]]]
        for level in range(self._depth):
            below = _children(self._levels[-1])
            self._levels.append(below[: _width(size, self._depth - level - 1)])

    @property
    def salts(self) -> list[bytes]:
        """The salts, one per leaf."""
        return self._levels[-1]

    def reveal(self, leaves: Iterable[int]) -> list[bytes]:
        """Return the seeds from which `revealed_salts` can derive the salts of these leaves, and of no others."""
        chosen = set(leaves)
        size = len(self.salts)
        return [self._levels[level][index] for level, index in _cover(chosen, size, self._depth)]


def revealed_salts(leaves: Iterable[int], size: int, seeds: Sequence[bytes]) -> dict[int, bytes]:
    """Return the salts of these leaves from revealed seeds. Raises OpeningError if the number of seeds is wrong."""
    chosen = set(leaves)
    depth = _depth(size)
    cover = _cover(chosen, size, depth)
    if len(cover) != len(seeds):
        raise OpeningError(f"{len(seeds)} salt seeds are given; send {len(cover)}")
    salts: dict[int, bytes] = {}
    for (level, index), seed in zip(cover, seeds, strict=True):
        block = [seed]
        for _ in range(depth - level):
            block = _children(block)
        first = index << (depth - level)
        salts.update((first + offset, salt) for offset, salt in enumerate(block) if first + offset < size)
    return salts


def _children(seeds: Iterable[bytes]) -> list[bytes]:
    return [hashlib.sha256(b"\x02" + seed + bit).digest()[:SALT_SIZE] for seed in seeds for bit in (b"\x00", b"\x01")]


def _depth(size: int) -> int:
    return max(0, (size - 1).bit_length())


def _width(size: int, height: int) -> int:
    """Return the number of nodes at a height above the leaves. At height 0 these are the leaves themselves."""
    return -(-size // (1 << height))


def _cover(chosen: set[int], size: int, depth: int) -> list[tuple[int, int]]:
    """Return (level, index) of the largest subtrees that contain only leaves in `chosen`.

    The subtrees are sorted from the leaves upwards, and from left to right.
    """
    cover: list[tuple[int, int]] = []
    full = chosen
    for level in range(depth, 0, -1):
        width = _width(size, depth - level)
        parents = {i // 2 for i in full if (i ^ 1) in full or (i ^ 1) >= width}
        cover.extend((level, i) for i in sorted(full) if i // 2 not in parents)
        full = parents
    cover.extend((0, i) for i in sorted(full))
    return cover

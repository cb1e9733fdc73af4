"""The state of a chain: a map from keys to values with one root hash. It is a crit-bit tree (Morrison's PATRICIA).

A key is read as a string of bits and padded with zeros. An extra 1 is inserted before each byte, so that a real zero
byte differs from the padding. Each inner node stores a bit position: the first one at which the keys in its subtree
differ. The shape therefore depends only on the set of keys, not on the order of writes, and keys are sorted by their
bytes.

    leaf   SHA-256(0x02 || length of key || key || SHA-256(salt || value))
    inner  SHA-256(0x03 || bit || hash of the 0 side || hash of the 1 side)
    empty  32 zero bytes

Each key has its own salt, which is derived from the chain's secret. A proof shows the hashes of other entries, but not
their salts. Without the salt, nobody can find an entry's value by hashing guesses.

To look up a key, start at the root. At each inner node, the key's bit at the stored position selects the 0 side or the
1 side. A proof is the path of such a lookup. If the key exists, the path ends at its leaf. A path that ends at another
key's leaf therefore proves that the key is absent. Trees are immutable and share their nodes. A write copies one path,
and only copied nodes are hashed again when `root` is read.

A subtree can be paged out. Only its hash stays in memory, and its entries are loaded whenever a lookup reaches it. A
small subtree can also be packed: its entries stay in memory as one string of bytes, in a fifth of the room.
"""

from __future__ import annotations

import hashlib
import marshal
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import filterfalse, pairwise
from typing import Annotated

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import OpeningError
from coordinator.ledger.formats.codec import Hash, Record, Salt, Size, Uint32
from coordinator.ledger.formats.merkle import HASH_SIZE, SALT_SIZE
from coordinator.ledger.formats.sizes import LARGE

KEY_MAX = 128
VALUE_MAX = LARGE.transaction_bytes
EMPTY_ROOT = bytes(HASH_SIZE)
NO_SALT = bytes(SALT_SIZE)
UNSALTED = b"unsalted"
"""The secret of the chains of ledger format 2, whose states have no salts."""
_BITS = 9
DEPTH_MAX = KEY_MAX * _BITS + 1
_PAGE_MIN, _PAGE_MAX = 16, 128
"""The number of entries in a page."""
_PACKED_MIN, _PACKED_MAX = 4, 32
"""The number of entries in a packed subtree. A lookup decodes all of them."""
_LOOKUPS_KEPT = 512
_UNUSED_KEPT = 48
_LOOKUPS_INHERITED = 128
"""Copying more lookups at each write would cost more than it saves."""

Entry = tuple[bytes, bytes]
LoadPage = Callable[[], "StateTree"]
"""Returns a tree with the entries of a page."""
KnownPage = Callable[[Sequence[Entry]], tuple[bytes, LoadPage] | None]
"""Saves the entries of a subtree as a page if it knows the hash of that subtree. Returns the hash and the page."""


class _Leaf:
    __slots__ = ("hash", "key", "value")

    def __init__(self, key: bytes, value: bytes) -> None:
        self.key = key
        self.value = value
        self.hash: bytes | None = None


class _Inner:
    __slots__ = ("bit", "hash", "one", "zero")

    def __init__(self, bit: int, zero: _Node, one: _Node) -> None:
        self.bit = bit
        self.zero = zero
        self.one = one
        self.hash: bytes | None = None


class _Paged(_Inner):
    """An inner node whose subtree is paged out. Its slots `zero` and `one` are empty, so reading them loads it."""

    __slots__ = ("_load",)

    def __init__(self, bit: int, hashed: bytes, load: LoadPage) -> None:
        self.bit = bit
        self.hash = hashed
        self._load = load

    def __getattr__(self, side: str) -> object:
        return getattr(self._load().part(b""), side)


class _Packed(_Inner):
    """An inner node whose subtree is a string of bytes. Reading `zero` or `one` builds its nodes again."""

    __slots__ = ("_data",)

    def __init__(self, bit: int, hashed: bytes, entries: Sequence[Entry]) -> None:
        self.bit = bit
        self.hash = hashed
        self._data = marshal.dumps(dict(entries))

    def entries(self) -> dict[bytes, bytes]:
        """Return the entries, sorted by key."""
        found: dict[bytes, bytes] = marshal.loads(self._data)
        return found

    def __getattr__(self, side: str) -> object:
        return getattr(_unpacked(self), side)

    def __getstate__(self) -> tuple[int, bytes | None, bytes]:
        """Let the subtree stay packed on its way to another process."""
        return self.bit, self.hash, self._data

    def __setstate__(self, state: tuple[int, bytes | None, bytes]) -> None:
        self.bit, self.hash, self._data = state


@lru_cache(16)
def _unpacked(node: _Packed) -> object:
    return tree_of(node.entries().items()).part(b"")


_Node = _Leaf | _Inner


@dataclass(frozen=True, slots=True)
class StateProof(Record):
    """The path of a key's lookup: the bit position and sibling hash at each inner node, and the leaf where it ends.

    `leaf_key` is None in an empty tree. The proof contains only the hash of the leaf's value. A proof of absence ends
    at another key's leaf, and omits the salt to keep that key's value secret.
    """

    bits: Annotated[tuple[Uint32, ...], Size(0, DEPTH_MAX)]
    siblings: Annotated[tuple[Hash, ...], Size(0, DEPTH_MAX)]
    leaf_key: bytes | None
    leaf_value_hash: Hash
    salt: Salt = NO_SALT

    def check(self) -> None:
        """Raise DecodeError for a path that no tree can have."""
        if len(self.bits) != len(self.siblings) or any(bit >= DEPTH_MAX for bit in self.bits):
            raise DecodeError(
                f"a state path needs one hash per bit position, and each position must be below {DEPTH_MAX}"
            )
        if self.leaf_key is None and (self.bits or self.leaf_value_hash + self.salt != bytes(HASH_SIZE + SALT_SIZE)):
            raise DecodeError("the state proof of an empty tree must not have a path or a leaf")


class StateTree:
    """An immutable map from keys to values with a root hash. `set` and `delete` return a new tree.

    All salts are derived from `secret`.
    """

    __slots__ = ("_parts", "_root", "_unused", "_values", "secret")

    def __init__(self, root: _Node | None = None, secret: bytes = b"") -> None:
        self._root = root
        self.secret = secret
        self._values: dict[bytes, bytes | None] = {}
        self._parts: dict[bytes, _Node] = {}
        """The results of recent lookups. Each region of a node reads the same few entries after every block."""
        self._unused: tuple[bytes, ...] = ()
        """Some prefixes that no key has. At the end of each block, most modules look for work and find none."""

    def get(self, key: bytes) -> bytes | None:
        values = self._values
        if key in values:
            return values[key]
        node = self._root and _holder(self._root, key, DEPTH_MAX)
        if type(node) is _Packed:
            return node.entries().get(key)
        value = node.value if type(node) is _Leaf and node.key == key else None
        if len(values) < _LOOKUPS_KEPT:
            values[key] = value
        return value

    def _under(self, root: _Node, prefix: bytes) -> _Node:
        """Return the node that holds all entries under a prefix."""
        node = self._parts.get(prefix)
        if node is None:
            node = _holder(root, prefix, len(prefix) * _BITS)
            if len(self._parts) < _LOOKUPS_KEPT:
                self._parts[prefix] = node
        return node

    def get_each(self, keys: Iterable[bytes]) -> Iterator[bytes | None]:
        """Yield `get` of each key. This is much faster for packed entries whose keys come in their order."""
        near: dict[bytes, bytes] = {}
        for key in keys:
            if key not in near and type(node := self._root and _holder(self._root, key, DEPTH_MAX)) is _Packed:
                near = node.entries()
            yield near.get(key) or self.get(key)

    def set(self, key: bytes, value: bytes) -> StateTree:
        """Return the tree with this entry."""
        assert len(key) <= KEY_MAX, f"a key of {len(key)} bytes; at most {KEY_MAX}"
        assert len(value) <= VALUE_MAX, f"a value of {len(value)} bytes; at most {VALUE_MAX}"
        if self._root is None:
            return StateTree(_Leaf(key, value), self.secret)
        path, node = _descend(self._root, key, DEPTH_MAX)
        assert isinstance(node, _Leaf)
        if node.key == key and node.value == value:
            return self
        new: _Node = _Leaf(key, value)
        if node.key != key:
            bit = _first_difference(node.key, key)
            while path and path[-1].bit > bit:
                node = path.pop()
            new = _Inner(bit, node, new) if _bit(key, bit) else _Inner(bit, new, node)
        return self._changed(_rebuilt(path, key, new), key, value)

    def delete(self, key: bytes) -> StateTree:
        """Return the tree without this key."""
        if self._root is None:
            return self
        path, node = _descend(self._root, key, DEPTH_MAX)
        if not isinstance(node, _Leaf) or node.key != key:
            return self
        if not path:
            return StateTree(secret=self.secret)
        parent = path.pop()
        rest = parent.zero if _bit(key, parent.bit) else parent.one
        return self._changed(_rebuilt(path, key, rest), key, None)

    def _changed(self, root: _Node, key: bytes, value: bytes | None) -> StateTree:
        """Return a tree that differs in one key. It inherits the recent lookups, which a block mostly repeats."""
        tree = StateTree(root, self.secret)
        if len(self._values) < _LOOKUPS_INHERITED:
            tree._values = self._values.copy()
        tree._values[key] = value
        unused = self._unused
        tree._unused = tuple(filterfalse(key.startswith, unused)) if key.startswith(unused) else unused
        return tree

    def extended(self, entries: Iterable[Entry], known: KnownPage | None = None) -> StateTree:
        """Return the tree with more entries. Their keys must sort after all keys of this tree."""
        # In sorted order, each key joins the path from the root to the previous key. Only this path is copied, once.
        path: list[_Inner] = []
        last = self._root
        while isinstance(last, _Inner):
            path.append(_Inner(last.bit, last.zero, last.one))
            last = path[-1].one
        for parent, child in pairwise(path):
            parent.one = child
        last_key = last.key if last else b""
        for key, node in _joining(sorted(dict(entries).items()), known):
            if last is not None:
                bit = _first_difference(last_key, key)
                lower: _Node = last
                while path and path[-1].bit > bit:
                    lower = path.pop()
                fork = _Inner(bit, lower, node)
                if path:
                    path[-1].one = fork
                path.append(fork)
            last = node
            last_key = key
        return StateTree(path[0] if path else last, self.secret)

    def page_out(self, prefix: bytes, save: Callable[[Sequence[Entry], bytes], LoadPage]) -> None:
        """Give the entries under a prefix to `save`, page by page with its hash, and drop them from memory.

        All trees that share these nodes lose them, but no tree's content changes. Other threads may read meanwhile.
        """
        self._shrink(prefix, _PAGE_MIN, _PAGE_MAX, lambda bit, hashed, page: _Paged(bit, hashed, save(page, hashed)))

    def pack(self, prefix: bytes) -> None:
        """Pack the entries under a prefix. As with `page_out`, no tree's content changes, and threads may read."""
        self._shrink(prefix, _PACKED_MIN, _PACKED_MAX, _Packed)

    def _shrink(
        self, prefix: bytes, least: int, most: int, stand_in: Callable[[int, bytes, Sequence[Entry]], _Node]
    ) -> None:
        """Replace the largest subtrees under a prefix that have `least` to `most` entries."""
        if self._root is None or not any(self.items(prefix)):
            return
        top = _descend(self._root, prefix, len(prefix) * _BITS)[1]
        forks = [top] if type(top) is _Inner else []
        for fork in forks:
            forks.extend(child for child in (fork.zero, fork.one) if type(child) is _Inner)
        sizes: dict[int, int] = {}

        def size_of(node: _Node) -> int:
            return 1 if isinstance(node, _Leaf) else sizes.get(id(node), most + 1)

        def shrunk(node: _Node) -> _Node:
            if isinstance(node, _Leaf) or not least <= size_of(node) <= most:
                return node
            return stand_in(node.bit, _hashed(node, self.secret), list(StateTree(node).items()))

        for fork in reversed(forks):
            sizes[id(fork)] = size_of(fork.zero) + size_of(fork.one)
            if size_of(fork) > most:
                fork.zero, fork.one = shrunk(fork.zero), shrunk(fork.one)
        self._parts = {}

    def items(self, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries whose key starts with a prefix, sorted by key.

        If `after` is given, yield only the keys that sort after it. `after` must itself start with `prefix`.
        """
        if self._root is None or prefix in self._unused:
            return
        stack = [self._under(self._root, prefix)] if after is None else _behind(self._root, after)
        while stack:
            node = stack.pop()
            if type(node) is _Packed:
                for entry in node.entries().items():
                    if entry[0].startswith(prefix):
                        yield entry
                    elif entry[0] > prefix:
                        return
            elif isinstance(node, _Inner):
                stack += (node.one, node.zero)
            elif node.key.startswith(prefix):
                yield node.key, node.value
            else:
                # All keys below the node of a prefix begin alike, so this leaf is the first.
                if after is None:
                    self._unused = (*self._unused[-_UNUSED_KEPT:], prefix)
                return

    def shares(self, other: StateTree, prefix: bytes) -> bool:
        """Return True if both trees certainly have the same entries under a prefix.

        False means only that the entries might differ.
        """
        # The part of a prefix without entries is some neighbour, which may change in every block.
        return self.part(prefix) is other.part(prefix) or not (any(self.items(prefix)) or any(other.items(prefix)))

    def part(self, prefix: bytes) -> object:
        """Return an object that stands for all entries under a prefix.

        If two trees return the same object, they have the same entries under that prefix.
        """
        return self._root and self._under(self._root, prefix)

    @property
    def root(self) -> bytes:
        """The root hash. Only changed nodes are hashed again."""
        return EMPTY_ROOT if self._root is None else _hashed(self._root, self.secret)

    def prove(self, key: bytes) -> StateProof:
        """Return the proof that a key has its value, or that it is absent."""
        if self._root is None:
            return StateProof((), (), None, bytes(HASH_SIZE))
        _hashed(self._root, self.secret)
        path, leaf = _descend(self._root, key, DEPTH_MAX)
        assert isinstance(leaf, _Leaf)
        siblings = tuple(_hashed(node.zero if _bit(key, node.bit) else node.one, self.secret) for node in path)
        salt = salt_of(self.secret, leaf.key)
        shown = salt if leaf.key == key else NO_SALT
        return StateProof(tuple(node.bit for node in path), siblings, leaf.key, value_hash(salt, leaf.value), shown)


def verify_state(root: bytes, key: bytes, value: bytes | None, proof: StateProof) -> None:
    """Raise OpeningError unless the proof shows that a key has this value, or is absent if `value` is None."""
    if proof.leaf_key is None:
        if root != EMPTY_ROOT or proof.bits or value is not None:
            raise OpeningError("the proof is for an empty state, but this state is not empty")
        return
    if value is None and (proof.leaf_key == key or proof.salt != NO_SALT):
        raise OpeningError("expected a proof of absence, but this is a proof of inclusion")
    if len(proof.salt) != SALT_SIZE:
        raise OpeningError(f"the salt must have {SALT_SIZE} bytes; otherwise it is unclear where the value begins")
    if value is not None and (proof.leaf_key != key or proof.leaf_value_hash != value_hash(proof.salt, value)):
        raise OpeningError("the proof is for another entry")
    _verify_path(root, key, proof)


def _verify_path(root: bytes, key: bytes, proof: StateProof) -> None:
    assert proof.leaf_key is not None
    if list(proof.bits) != sorted(set(proof.bits)) or len(proof.bits) != len(proof.siblings):
        raise OpeningError("the bit positions of a state path are not in ascending order")
    if any(_bit(key, bit) != _bit(proof.leaf_key, bit) for bit in proof.bits):
        raise OpeningError("a state path does not follow the bits of the key")
    current = _leaf_hash(proof.leaf_key, proof.leaf_value_hash)
    for bit, sibling in zip(reversed(proof.bits), reversed(proof.siblings), strict=True):
        pair = (sibling, current) if _bit(key, bit) else (current, sibling)
        current = _inner_hash(bit, *pair)
    if current != root:
        raise OpeningError("a state path does not lead to the root")


def tree_of(entries: Iterable[tuple[bytes, bytes]], secret: bytes = b"") -> StateTree:
    """Return the tree with these entries.

    Its root matches the chain's state root only if `secret` is the chain's secret.
    """
    return StateTree(secret=secret).extended(entries)


def _joining(entries: Sequence[Entry], known: KnownPage | None) -> Iterator[tuple[bytes, _Node]]:
    """Yield a leaf for each of these sorted entries, but one node for each known page. Each comes with a key in it."""
    ranges = [(0, len(entries))]
    while ranges:
        start, stop = ranges.pop()
        if known and stop - start >= _PAGE_MIN:
            bit = _first_difference(entries[start][0], entries[stop - 1][0])
            if stop - start > _PAGE_MAX:
                middle = _first_with(bit, entries, start, stop)
                ranges += ((middle, stop), (start, middle))
                continue
            # A subtree at either end may have further entries outside these.
            if start > 0 and stop < len(entries) and (page := known(entries[start:stop])):
                yield entries[start][0], _Paged(bit, *page)
                continue
        for key, value in entries[start:stop]:
            assert len(key) <= KEY_MAX, f"a key of {len(key)} bytes; at most {KEY_MAX}"
            assert len(value) <= VALUE_MAX, f"a value of {len(value)} bytes; at most {VALUE_MAX}"
            yield key, _Leaf(key, value)


def _first_with(bit: int, entries: Sequence[Entry], start: int, stop: int) -> int:
    return bisect_left(entries, True, start, stop, key=lambda entry: _bit(entry[0], bit))


_PLACES = tuple((bit // _BITS, 1 << 8 - bit % _BITS) for bit in range(DEPTH_MAX))
"""For each bit: the index of its byte in the key, and its mask.

Each byte counts as nine bits: a leading 1 that distinguishes it from padding, then its own eight bits.
"""


def _bit(key: bytes, bit: int) -> bool:
    place, mask = _PLACES[bit]
    return place < len(key) and (key[place] | 256) & mask != 0


_BITS_OF_BYTE = tuple(bytes(map(int, f"1{byte:08b}")) for byte in range(256))


@lru_cache(2048)
def _sides(key: bytes) -> bytes:
    """Return `_bit` of a key at every position. Walks need it at each node, and mostly for the same few keys."""
    return b"".join([_BITS_OF_BYTE[byte] for byte in key]).ljust(DEPTH_MAX, b"\0")


def _first_difference(left: bytes, right: bytes) -> int:
    """Return the first bit in which two keys differ, or DEPTH_MAX if they are equal."""
    shared = min(len(left), len(right))
    difference = int.from_bytes(left[:shared], "big") ^ int.from_bytes(right[:shared], "big")
    if not difference:
        return DEPTH_MAX if len(left) == len(right) else shared * _BITS
    leading = shared * 8 - difference.bit_length()
    return leading // 8 * _BITS + leading % 8 + 1


def _holder(node: _Node, key: bytes, limit: int) -> _Node:
    """Follow a key to a leaf, to a packed subtree, or to a node that branches at bit `limit` or later."""
    sides = _sides(key[: KEY_MAX + 1])
    while (type(node) is _Inner or type(node) is _Paged) and (bit := node.bit) < limit:
        node = node.one if sides[bit] else node.zero
    return node


def _descend(node: _Node, key: bytes, limit: int) -> tuple[list[_Inner], _Node]:
    """Follow a key down the tree. Return the inner nodes passed, and the node at which the walk stops.

    The walk stops at a leaf, or at a node that branches at bit `limit` or later.
    """
    path = []
    sides = _sides(key[: KEY_MAX + 1])
    while isinstance(node, _Inner) and (bit := node.bit) < limit:
        path.append(node)
        node = node.one if sides[bit] else node.zero
    return path, node


def _behind(root: _Node, key: bytes) -> list[_Node]:
    """Return the nodes that together hold all keys greater than `key`. The last node has the lowest keys."""
    leaf = _descend(root, key, DEPTH_MAX)[1]
    assert isinstance(leaf, _Leaf)
    difference = _first_difference(leaf.key, key)
    path, node = _descend(root, key, difference)
    found = [parent.one for parent in path if not _bit(key, parent.bit)]
    return [*found, node] if difference < DEPTH_MAX and not _bit(key, difference) else found


def _rebuilt(path: Sequence[_Inner], key: bytes, new: _Node) -> _Node:
    """Copy the path of a key from the root, with the node `new` at its end. Return the new root."""
    sides = _sides(key)
    for parent in reversed(path):
        bit = parent.bit
        new = _Inner(bit, parent.zero, new) if sides[bit] else _Inner(bit, new, parent.one)
    return new


def _hashed(top: _Node, secret: bytes) -> bytes:
    """Return the hash of a node. Store the hashes of this node and of all nodes below it.

    This does not use recursion, because the tree can be deep if keys share long prefixes.
    """
    stack = [top]
    while stack:
        node = stack[-1]
        if node.hash is not None:
            stack.pop()
        elif isinstance(node, _Leaf):
            node.hash = _leaf_hash(node.key, value_hash(salt_of(secret, node.key), node.value))
            stack.pop()
        elif (zero := node.zero.hash) is None:
            stack.append(node.zero)
        elif (one := node.one.hash) is None:
            stack.append(node.one)
        else:
            node.hash = _inner_hash(node.bit, zero, one)
            stack.pop()
    assert top.hash is not None
    return top.hash


def salt_of(secret: bytes, key: bytes) -> bytes:
    """Return the salt of a key. It reveals neither the secret nor other salts."""
    return b"" if secret == UNSALTED else hashlib.sha256(secret + key).digest()[:SALT_SIZE]


def value_hash(salt: bytes, value: bytes) -> bytes:
    """Return the salted hash of an entry's value."""
    return hashlib.sha256(salt + value).digest()


def _leaf_hash(key: bytes, value_hash: bytes) -> bytes:
    return hashlib.sha256(b"\x02" + len(key).to_bytes(2, "big") + key + value_hash).digest()


def _inner_hash(bit: int, zero: bytes, one: bytes) -> bytes:
    return hashlib.sha256(b"\x03" + bit.to_bytes(2, "big") + zero + one).digest()

"""The validators of one epoch: their keys, how many may be faulty, and the leader of each view."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from functools import lru_cache

from coordinator.consensus.wire import HASH_BYTES

_DOMAIN = b"gridaccord/consensus/v1/validators"
MAX_VALIDATORS = 1024


def max_faulty(size: int) -> int:
    """Return f, the largest number of faulty validators that a set of `size` validators tolerates."""
    return (size - 1) // 3


def quorum(size: int) -> int:
    """Return q = n - f, the number of votes in a quorum.

    Any two quorums share an honest validator, and the honest validators alone are a quorum.
    """
    return size - max_faulty(size)


@dataclass(frozen=True, slots=True)
class ValidatorSet:
    """The validators of an epoch. The index of a validator is the position of its key (Ed25519) in `public_keys`."""

    chain_id: bytes
    epoch: int
    public_keys: tuple[bytes, ...]
    root: bytes = field(init=False, repr=False, compare=False)
    """SHA-256 of a fixed prefix, the number of keys and the keys. Each block header contains this hash."""
    _index: dict[bytes, int] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        if len(self.chain_id) != HASH_BYTES:
            raise ValueError(f"chain_id has {len(self.chain_id)} bytes, it must be a 32-byte hash")
        if not 1 <= len(self.public_keys) <= MAX_VALIDATORS:
            raise ValueError(f"{len(self.public_keys)} validators; an epoch has 1 to {MAX_VALIDATORS}")
        if any(len(key) != HASH_BYTES for key in self.public_keys):
            raise ValueError("a validator's public key is not 32 bytes")
        index = {key: i for i, key in enumerate(self.public_keys)}
        if len(index) != len(self.public_keys):
            raise ValueError("a public key is used twice in one validator set")
        if self.epoch < 0:
            raise ValueError(f"epoch {self.epoch} is negative")
        content = _DOMAIN + len(self.public_keys).to_bytes(2, "big") + b"".join(self.public_keys)
        object.__setattr__(self, "root", hashlib.sha256(content).digest())
        object.__setattr__(self, "_index", index)

    @property
    def size(self) -> int:
        """Number of validators, n."""
        return len(self.public_keys)

    @property
    def max_faulty(self) -> int:
        """Number of validators that may be faulty, f."""
        return max_faulty(len(self.public_keys))

    @property
    def quorum(self) -> int:
        """Number of votes in a quorum, q."""
        return quorum(len(self.public_keys))

    def leader(self, view: int) -> int:
        """Return the index of a view's leader. No validator can influence the choice (P13 in test_pitfalls.py)."""
        return (view + self.epoch) % len(self.public_keys)

    def leader_key(self, view: int) -> bytes:
        """Return the public key of a view's leader."""
        return self.public_keys[self.leader(view)]

    def index_of(self, public_key: bytes) -> int | None:
        """Return the index of a validator, or None for any other key."""
        return self._index.get(public_key)


known_set = lru_cache(1024)(ValidatorSet)
"""Returns a `ValidatorSet`, and remembers it. Every block and every statement needs the same few."""

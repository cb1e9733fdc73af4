"""The state machine of simulated chains: a registry of validators, and the application's data (the books).

Some operations in blocks change the registry. All other operations change the books. In escrow
simulations, the books hold accounts. In other simulations, the books only count dummy operations, called notes.

Execution is a pure function of the parent's state and the block. Each block is therefore executed only once, and all
nodes share the result. At the end of the run, all blocks are executed again from genesis, and must give the same
result.

A change of validators that is made in epoch 5 takes effect in epoch 7. The headers of epoch 6 announce the new
validators, as a hash in `next_validators_root`.
"""

from __future__ import annotations

import hashlib
import random
from dataclasses import dataclass, replace
from typing import Protocol

from coordinator.consensus.effects import Build
from coordinator.consensus.epochs import EpochConfig
from coordinator.consensus.header import Header, payload_digest
from coordinator.consensus.signing import (
    Ed25519Scheme,
    Ed25519Signer,
    Scheme,
    Signer,
    SimulatedScheme,
    SimulatedSigner,
)
from coordinator.consensus.validators import ValidatorSet
from coordinator.ledger.formats.history import Frontier, leaves_root
from coordinator.ledger.formats.receipt import DONE, END_OF_BLOCK, Event, Receipt
from gridaccord.fault_injection.options import Options

Seat = tuple[int, int]
"""A validator: the node's number, and how many times its key has been replaced (the generation of the key)."""
Seats = tuple[Seat, ...]
Operations = tuple[bytes, ...]

ROTATE, SWAP, INVALID = b"rotate", b"swap", b"invalid"
EVENT_KIND = "simulated"
_ZERO = bytes(32)
_VERSION = 1


class Books(Protocol):
    """The application data in a chain's state, excluding the validators. Books are immutable."""

    def root(self) -> bytes:
        """Return the hash of the books, which goes into the header's state root."""

    def execute(self, operations: Operations, height: int, epoch: int) -> tuple[Books, tuple[bytes, ...]] | None:
        """Return the books and events after a block's operations, or None if the block is invalid."""


@dataclass(frozen=True, slots=True)
class Notes:
    """The simplest books: every operation is a note, and the state is the number of notes."""

    count: int = 0

    def root(self) -> bytes:
        """Return the number of notes."""
        return self.count.to_bytes(32, "big")

    def execute(self, operations: Operations, height: int, epoch: int) -> tuple[Books, tuple[bytes, ...]] | None:
        """Count the operations. The first one becomes the block's only event."""
        return Notes(self.count + len(operations)), operations[:1]


@dataclass(frozen=True, slots=True)
class Registry:
    """The validators of three consecutive epochs: `current` (the epoch of the next block), `coming` and `pending`.

    `generations` holds the latest key generation of each node, whether or not the node is a validator.
    """

    current: Seats
    coming: Seats
    pending: Seats
    generations: tuple[int, ...]

    def root(self) -> bytes:
        """Return a hash of all fields."""
        return hashlib.sha256(repr((self.current, self.coming, self.pending, self.generations)).encode()).digest()

    def epoch_ended(self) -> Registry:
        """Return the registry after the last block of an epoch."""
        return replace(self, current=self.coming, coming=self.pending)

    def changed(self, operation: bytes) -> Registry | None:
        """Return the registry after an operation, or None if the operation is invalid.

        `rotate SEAT` replaces the key of a validator. `swap SEAT NODE` gives the seat of a validator to another node.
        """
        words = operation.split()
        seat = int(words[1])
        if not seat < len(self.pending):
            return None
        generations = list(self.generations)
        node = self.pending[seat][0]
        if words[0] == SWAP:
            node = int(words[2])
            if any(sitting == node for sitting, _ in self.pending):
                return None
        else:
            generations[node] += 1
        seats = (*self.pending[:seat], (node, generations[node]), *self.pending[seat + 1 :])
        return replace(self, pending=seats, generations=tuple(generations))


@dataclass(frozen=True, slots=True)
class ChainState:
    """The state after a block. `history` covers all headers up to this block. `events` has only this block's events."""

    header: Header
    registry: Registry
    history: Frontier
    books: Books
    events: tuple[bytes, ...] = ()


def encode_operations(operations: Operations) -> bytes:
    """Encode operations as a payload. Each operation is prefixed with its length."""
    return b"".join(len(operation).to_bytes(4, "big") + operation for operation in operations)


def decode_operations(payload: bytes) -> Operations:
    """Decode a payload. A truncated payload raises no error here, but its block later fails the hash checks."""
    operations, offset = [], 0
    while offset + 4 <= len(payload):
        end = offset + 4 + int.from_bytes(payload[offset : offset + 4], "big")
        operations.append(payload[offset + 4 : end])
        offset = end
    return tuple(operations)


def receipts(chain_id: bytes, height: int, events: tuple[bytes, ...]) -> list[bytes]:
    """Return the leaves of a block's receipts tree: one receipt per event."""
    return [
        Receipt(chain_id, height, place, END_OF_BLOCK, DONE, (Event(EVENT_KIND, event),)).encode()
        for place, event in enumerate(events)
    ]


class Application:
    """One chain's genesis, keys, validator sets and execution."""

    def __init__(self, name: str, options: Options, seed: int, books: Books) -> None:
        self.name = name
        self.chain_id = hashlib.sha256(f"simulated chain {name} of seed {seed}".encode()).digest()
        self.length = options.epoch_length
        self.nodes = options.validators + options.spares
        self._real = options.real_signatures
        self.scheme: Scheme = Ed25519Scheme() if self._real else SimulatedScheme()
        self._signers: dict[Seat, Signer] = {}
        self._sets: dict[tuple[int, Seats], EpochConfig] = {}
        self._states: dict[bytes, ChainState | None] = {}
        seats = tuple((node, 0) for node in range(options.validators))
        self._first = Registry(seats, seats, seats, (0,) * self.nodes)
        self.genesis = self._genesis(self._first, books)

    def set_genesis_books(self, books: Books) -> None:
        """Replace the books at genesis. Call this before anything runs."""
        self.genesis = self._genesis(self._first, books)

    def _genesis(self, registry: Registry, books: Books) -> ChainState:
        header = Header(
            _VERSION,
            self.chain_id,
            0,
            0,
            0,
            _ZERO,
            _ZERO,
            _state_root(registry, books),
            leaves_root(()),
            Frontier().root,
            self.epoch_config(0, registry.current).validators.root,
            self.epoch_config(1, registry.coming).validators.root,
            payload_digest(b""),
        )
        return ChainState(header, registry, Frontier().append(header.digest), books)

    def signer(self, node: int, generation: int) -> Signer:
        """Return a node's signer for one generation of its key."""
        seat = (node, generation)
        if seat not in self._signers:
            secret = hashlib.sha256(f"{self.name} {node} {generation}".encode()).digest()
            self._signers[seat] = Ed25519Signer(secret) if self._real else SimulatedSigner(secret)
        return self._signers[seat]

    def epoch_config(self, epoch: int, seats: Seats) -> EpochConfig:
        """Return the configuration of an epoch with these validators."""
        key = (epoch, seats)
        if key not in self._sets:
            keys = tuple(self.signer(*seat).public_key for seat in seats)
            self._sets[key] = EpochConfig(ValidatorSet(self.chain_id, epoch, keys), _VERSION)
        return self._sets[key]

    def epochs_after(self, state: ChainState) -> tuple[EpochConfig, EpochConfig]:
        """Return the configurations of the next block's epoch and of the epoch after it."""
        epoch = state.header.height // self.length
        registry = state.registry
        return self.epoch_config(epoch, registry.current), self.epoch_config(epoch + 1, registry.coming)

    def build(self, parent: ChainState, template: Build, operations: Operations) -> tuple[Header, bytes]:
        """Build a block on a parent, leaving out invalid operations."""
        kept = tuple(operation for operation in operations if _applies(parent, operation))
        payload = encode_operations(kept)
        after = self._execute(parent, kept, template.height, template.epoch)
        if after is None:
            kept, payload = (), encode_operations(())
            after = self._execute(parent, (), template.height, template.epoch)
        assert after is not None, "an empty block is valid"
        return self._header(parent, template, kept, payload, after), payload

    def build_invalid(self, parent: ChainState, template: Build) -> tuple[Header, bytes]:
        """Build a well-formed block that every honest application rejects."""
        payload = encode_operations((INVALID,))
        empty = self._execute(parent, (), template.height, template.epoch)
        assert empty is not None, "an empty block is valid"
        return self._header(parent, template, (INVALID,), payload, empty), payload

    def _header(
        self, parent: ChainState, template: Build, operations: Operations, payload: bytes, after: _Executed
    ) -> Header:
        registry, books, events = after
        current, coming = self.epochs_after(parent)
        return Header(
            version=template.version,
            chain_id=self.chain_id,
            epoch=template.epoch,
            height=template.height,
            time_ms=template.time_ms,
            parent_digest=parent.header.digest,
            transactions_root=leaves_root(operations),
            state_root=_state_root(registry, books),
            receipts_root=leaves_root(receipts(self.chain_id, template.height, events)),
            history_root=parent.history.root,
            validators_root=current.validators.root,
            next_validators_root=coming.validators.root,
            payload_digest=payload_digest(payload),
        )

    def execute(self, parent: ChainState, header: Header, payload: bytes) -> ChainState | None:
        """Return the state after a block, or None if it is invalid. Each block is executed only once per run."""
        if header.digest not in self._states:
            self._states[header.digest] = self.execute_anew(parent, header, payload)
        return self._states[header.digest]

    def execute_anew(self, parent: ChainState, header: Header, payload: bytes) -> ChainState | None:
        """Execute a block like `execute`, but without its cache."""
        operations = decode_operations(payload)
        after = self._execute(parent, operations, header.height, header.epoch)
        if after is None or header.payload_digest != payload_digest(payload):
            return None
        registry, books, events = after
        receipts_root = leaves_root(receipts(self.chain_id, header.height, events))
        roots = (leaves_root(operations), _state_root(registry, books), receipts_root, parent.history.root)
        stated = (header.transactions_root, header.state_root, header.receipts_root, header.history_root)
        current, coming = self.epochs_after(parent)
        sets = (header.validators_root, header.next_validators_root)
        if roots != stated or sets != (current.validators.root, coming.validators.root):
            return None
        return ChainState(header, registry, parent.history.append(header.digest), books, events)

    def state(self, digest: bytes) -> ChainState | None:
        """Return the state after a block that a node has executed, or None."""
        if digest == self.genesis.header.digest:
            return self.genesis
        return self._states.get(digest)

    def _execute(self, parent: ChainState, operations: Operations, height: int, epoch: int) -> _Executed | None:
        registry = parent.registry
        business = []
        for operation in operations:
            if operation == INVALID:
                return None
            if operation.startswith((ROTATE, SWAP)):
                changed = registry.changed(operation)
                if changed is None:
                    return None
                registry = changed
            else:
                business.append(operation)
        if height % self.length == 0:
            registry = registry.epoch_ended()
        after = parent.books.execute(tuple(business), height, epoch)
        return None if after is None else (registry, *after)


_Executed = tuple[Registry, Books, tuple[bytes, ...]]


def _state_root(registry: Registry, books: Books) -> bytes:
    return hashlib.sha256(registry.root() + books.root()).digest()


def _applies(parent: ChainState, operation: bytes) -> bool:
    """Return whether an operation is valid in a block built on `parent`.

    A block has at most one registry change, so it is enough to check against the parent's registry.
    """
    if operation.startswith((ROTATE, SWAP)):
        return parent.registry.changed(operation) is not None
    return operation != INVALID


def draw_change(rng: random.Random, registry: Registry) -> bytes:
    """Draw an operation that changes the validators.

    The operation replaces the key of a validator, or gives the seat of a validator to a spare node.
    """
    seat = rng.randrange(len(registry.pending))
    seated = [node for node, _ in registry.pending]
    spares = [node for node in range(len(registry.generations)) if node not in seated]
    if spares and rng.random() < 0.5:
        return b"%s %d %d" % (SWAP, seat, rng.choice(spares))
    return b"%s %d" % (ROTATE, seat)

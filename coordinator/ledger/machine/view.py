"""Reading and writing the state while a block is executed. Handlers and end-of-block rules get a `Context`."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import LONG_BYTES, Record, remembering
from coordinator.ledger.formats.receipt import EVENT_PAYLOAD_MAX, EVENTS_MAX, Event
from coordinator.ledger.formats.records import PROTOCOL, Protocol
from coordinator.ledger.formats.sizes import SMALL, Sizes, sizes_of
from coordinator.ledger.formats.state_tree import KEY_MAX, StateTree


@remembering(4096)
def _decoded[R: Record](kind: type[R], data: bytes) -> R:
    """Return the record that an entry encodes. Results are cached, as some entries are read in every block."""
    return kind.decode(data)


class View:
    """Reads and writes a state.

    `tree` is the state's current version. To undo writes, set `tree` to an earlier version.
    """

    def __init__(self, tree: StateTree) -> None:
        self.tree = tree
        self._touched: dict[bytes, None] = {}

    def get(self, key: bytes) -> bytes | None:
        return self.tree.get(key)

    def find[R: Record](self, key: bytes, kind: type[R]) -> R | None:
        """Return the record under a key, or None."""
        data = self.tree.get(key)
        if data is not None and len(data) > LONG_BYTES:
            return kind.decode(data)
        return None if data is None else _decoded(kind, data)

    def put(self, key: bytes, value: bytes) -> None:
        self.tree = self.tree.set(key, value)
        self._touched[key] = None

    def delete(self, key: bytes) -> None:
        """Remove an entry if it exists."""
        self.tree = self.tree.delete(key)
        self._touched[key] = None

    def items(self, prefix: bytes, after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries whose keys start with `prefix`, sorted. Writes after the call do not change the result.

        If `after` is given, yield only the keys that sort after it. `after` must itself start with `prefix`.
        """
        return self.tree.items(prefix, after)

    @property
    def sizes(self) -> Sizes:
        """The limits in force: in the block being executed, or else in the next."""
        protocol = self.find(PROTOCOL, Protocol)
        return SMALL if protocol is None else sizes_of(protocol.version)

    @property
    def touched(self) -> tuple[bytes, ...]:
        """All written keys in the order of their first write, including writes that were undone."""
        return tuple(self._touched)


@dataclass(frozen=True, slots=True)
class Records:
    """A module's own entries. All keys get the module's prefix, so that modules cannot change each other's entries."""

    view: View
    prefix: bytes

    def get(self, key: bytes) -> bytes | None:
        return self.view.get(self.prefix + key)

    def find[R: Record](self, key: bytes, kind: type[R]) -> R | None:
        """Return the record under a key, or None."""
        return self.view.find(self.prefix + key, kind)

    def put(self, key: bytes, value: bytes) -> None:
        """Write an entry. Raises Rejected if it is too long."""
        most_bytes = (SMALL if len(value) <= SMALL.transaction_bytes else self.view.sizes).transaction_bytes
        if len(self.prefix) + len(key) > KEY_MAX or len(value) > most_bytes:
            sizes = f"a key of {len(self.prefix) + len(key)} bytes and a value of {len(value)} bytes"
            raise Rejected("too_long", f"an entry has {sizes}; at most {KEY_MAX} and {most_bytes} are allowed")
        self.view.put(self.prefix + key, value)

    def delete(self, key: bytes) -> None:
        """Remove an entry if it exists."""
        self.view.delete(self.prefix + key)

    def items(self, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries whose keys start with `prefix`, sorted. Writes after the call do not change the result.

        If `after` is given, yield only the keys that sort after it. `after` must itself start with `prefix`.
        """
        skip, start = len(self.prefix), None if after is None else self.prefix + after
        return ((key[skip:], value) for key, value in self.view.items(self.prefix + prefix, start))


@dataclass(frozen=True, slots=True)
class BlockContext:
    """The facts about a block that handlers and end-of-block rules may use. All validators agree on them."""

    chain_id: bytes
    height: int
    epoch: int
    time_ms: int
    version: int
    scheme: Scheme
    parent_time_ms: int = 0


@dataclass(slots=True)
class Context:
    """The argument of a handler or end-of-block rule: the state, the current block, and the events emitted so far.

    `signer` is empty outside of transactions. If an agreement is being carried out, `parties` lists its parties.
    """

    view: View
    block: BlockContext
    records: Records
    signer: str = ""
    parties: tuple[str, ...] = ()
    events: list[Event] = field(default_factory=list)

    def of_module(self, prefix: bytes) -> Context:
        """Return the same context for the module whose entries have this prefix. Both emit to the same receipt."""
        return Context(self.view, self.block, Records(self.view, prefix), self.signer, self.parties, self.events)

    def emit(self, kind: str, payload: bytes) -> None:
        """Add an event to the receipt. Anyone can prove the event to another chain (`proofs/proofs.py`)."""
        if len(self.events) >= EVENTS_MAX or len(payload) > EVENT_PAYLOAD_MAX:
            limits = f"at most {EVENTS_MAX} events of {EVENT_PAYLOAD_MAX} bytes each"
            raise Rejected("too_long", f"event {kind} does not fit: a receipt can hold {limits}")
        self.events.append(Event(kind, payload))


class _NoScheme:
    """Accepts no signature. Code that only reads a state never needs to verify signatures."""

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        return False


_NO_BLOCK = BlockContext(b"", 0, 0, 0, 0, _NoScheme())


def reading_context(view: View) -> Context:
    """Return a context for reading a state outside of a block, for use with functions that expect a `Context`."""
    return Context(view, _NO_BLOCK, Records(view, b""))

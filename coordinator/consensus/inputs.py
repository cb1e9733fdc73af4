"""Inputs of the core: messages, events and replies from its host. The transport authenticates peers by public key."""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.consensus.effects import Timer
from coordinator.consensus.epochs import EpochConfig
from coordinator.consensus.header import Header
from coordinator.consensus.journal import Record
from coordinator.consensus.messages import Message


@dataclass(frozen=True, slots=True)
class Recovered:
    """The records of the journal, in order. The host passes them to the core once, before Start.

    The core accepts no other input before Start (P15 in test_pitfalls.py).
    """

    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Start:
    """Start the core. If the node has run before, Recovered must come first.

    Set `rejoin_nonce` to a new random number if the journal may have lost records, for example because a backup was
    restored. Peers echo this number, so the node can ignore replies to requests that it sent before the loss. The node
    then follows the chain, but does not vote until it is past every view in which it might already have voted.

    If the node restarts while it is still rejoining, it resumes the rejoin automatically and needs no new number.
    """

    rejoin_nonce: int | None = None


@dataclass(frozen=True, slots=True)
class Received:
    """A message from an authenticated peer, decoded by `messages.decode`."""

    sender: bytes
    message: Message


@dataclass(frozen=True, slots=True)
class TimerFired:
    """A timer requested with SetTimer is due."""

    timer: Timer


@dataclass(frozen=True, slots=True)
class Built:
    """Reply to Build: the application's block."""

    view: int
    header: Header
    payload: bytes


@dataclass(frozen=True, slots=True)
class BuildFailed:
    """Reply to Build: the application cannot build a block."""

    view: int


@dataclass(frozen=True, slots=True)
class PayloadStored:
    """Reply to StorePayload: the bytes are durable."""

    digest: bytes


@dataclass(frozen=True, slots=True)
class Certified:
    """Reply to Certify: whether the block is valid. The answer must never change."""

    digest: bytes
    ok: bool


@dataclass(frozen=True, slots=True)
class WorkWaiting:
    """Tells the core whether the application has transactions for a block.

    Without transactions, a leader waits for `Config.heartbeat_ns` before it proposes.
    """

    waiting: bool


@dataclass(frozen=True, slots=True)
class Idle:
    """Tells the core whether the application can do without blocks for `Config.idle_ns`. At first it cannot."""

    is_idle: bool


@dataclass(frozen=True, slots=True)
class EpochKnown:
    """The validators and the protocol version of a later epoch.

    They are known a whole epoch in advance. For example, those of epoch 5 are fixed when epoch 3 ends.
    """

    config: EpochConfig


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """A peer has become reachable, for the first time or again."""

    peer: bytes


@dataclass(frozen=True, slots=True)
class OldestBlocks:
    """The height of each peer's oldest block, as that peer states it. This only decides whom the core asks."""

    heights: dict[bytes, int]


Input = (
    Recovered
    | Start
    | Received
    | TimerFired
    | Built
    | BuildFailed
    | PayloadStored
    | Certified
    | WorkWaiting
    | Idle
    | EpochKnown
    | PeerConnected
    | OldestBlocks
)

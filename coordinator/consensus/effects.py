"""Effects: requests from the core to its host. Each type states what the host must do.

Some effects must be durable (safe on the disk) before the host sends anything. One sync may cover several of them.
A step is the handling of one input to the core. `host.DurabilityCheck` checks the following order:

    Persist, Deliver    durable before the next Broadcast or Send, and at the latest at the end of the step
    Broadcast, Send     only when all earlier Persist and Deliver effects are durable
    all others          at any time, in any order
"""

from __future__ import annotations

import enum
from dataclasses import dataclass

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.evidence import Evidence
from coordinator.consensus.header import Header
from coordinator.consensus.journal import Record
from coordinator.consensus.messages import Message


class TimerKind(enum.Enum):
    """The purpose of a timer."""

    NUDGE = "nudge"
    LEADER = "leader"
    ADVANCE = "advance"
    RETRY = "retry"
    STANDSTILL = "standstill"
    REPAIR = "repair"
    PACING = "pacing"


@dataclass(frozen=True, slots=True)
class Timer:
    """Identity of a timer. Timers are never cancelled: the core ignores those that are no longer relevant."""

    kind: TimerKind
    epoch: int
    view: int


@dataclass(frozen=True, slots=True)
class Persist:
    """Append a record to the journal.

    The record must be durable before the next message is sent, and at the latest by the end of the step (P6 in
    test_pitfalls.py).
    """

    record: Record


@dataclass(frozen=True, slots=True)
class Broadcast:
    """Send a message to every peer in `recipients`, once all earlier records and blocks are durable.

    Recipients are public keys. The node itself is not among them.
    """

    message: Message
    recipients: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Send:
    """Send a message to the peer with this public key, once all earlier records and blocks are durable."""

    to: bytes
    message: Message


@dataclass(frozen=True, slots=True)
class SendPayload:
    """Send the application's newly built payload to `recipients`.

    Nothing needs to be durable first, because a payload carries no vote.
    """

    payload: bytes
    recipients: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class SetTimer:
    """Pass TimerFired(timer) to the core at `at_ns` or later."""

    at_ns: int
    timer: Timer


@dataclass(frozen=True, slots=True)
class StorePayload:
    """Store the bytes under their digest. Reply with PayloadStored(digest) once they are durable."""

    digest: bytes
    payload: bytes


@dataclass(frozen=True, slots=True)
class Build:
    """Ask the application to build a block on `parent` for the proposal in `view`. Reply with Built or BuildFailed.

    The header must have exactly this version, epoch, height, validators_root and parent digest, and a time of at least
    `time_ms`. The application determines the other roots. The parent is final, or the application has found it valid.
    """

    view: int
    parent: Header
    version: int
    epoch: int
    height: int
    time_ms: int
    validators_root: bytes


@dataclass(frozen=True, slots=True)
class Certify:
    """Ask the application whether the block is valid. Reply with Certified(digest, ok).

    The payload is durable already. The parent is final, or the application has found it valid. The answer must depend
    only on the block and its ancestors, and must never change. If the application cannot decide yet, it must wait
    rather than answer False. After a restart, the core may ask about the same block again, so that the application can
    rebuild that block's state.
    """

    header: Header


@dataclass(frozen=True, slots=True)
class Deliver:
    """Store and apply the next final block. Blocks come in order of height, each exactly once per run.

    The payload is durable already. `certificate` finalizes this block, or is None if the block became final through the
    certificate of a descendant. The block must be durable before the next message is sent, because the core continues
    from the last delivered block after a restart. A lagging node may deliver a block that its application has not
    checked yet.
    """

    header: Header
    certificate: Certificate | None


@dataclass(frozen=True, slots=True)
class ServeBlock:
    """Send `Blocks((header,), None)` to a peer if the store has a final block with this digest."""

    to: bytes
    digest: bytes


@dataclass(frozen=True, slots=True)
class ServePayload:
    """Send `Payload(bytes)` to a peer if the store has a payload with this digest."""

    to: bytes
    digest: bytes


@dataclass(frozen=True, slots=True)
class ServeRange:
    """Send a `Blocks` message to a peer: headers of final blocks, and the certificate that finalizes the last of them.

    Read up to `limit` headers, starting at `from_height`. Not every final block has its own certificate, so cut the
    list after the last header that has one. If none has, send nothing.
    """

    to: bytes
    from_height: int
    limit: int


@dataclass(frozen=True, slots=True)
class EpochBegun:
    """Epoch `epoch` has begun: connect to its validators.

    Give the core the validators of the next epoch (EpochKnown) before this epoch ends.
    """

    epoch: int


@dataclass(frozen=True, slots=True)
class PeerFault:
    """A peer broke the protocol, is on another chain, or does not support the protocol version.

    `evidence`, if there is any, proves the fault to anyone. Keep the evidence and submit it to the chain.
    """

    peer: bytes
    reason: str
    evidence: Evidence | None


Effect = (
    Persist
    | Broadcast
    | Send
    | SendPayload
    | SetTimer
    | StorePayload
    | Build
    | Certify
    | Deliver
    | ServeBlock
    | ServePayload
    | ServeRange
    | EpochBegun
    | PeerFault
)

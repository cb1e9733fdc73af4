"""Everything that a validator holds in memory.

A block is "delivered" once the core has handed it to the host as final. To bound the memory, the state drops delivered
blocks, and all views before the last final one.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.config import Config
from coordinator.consensus.core.round import Round
from coordinator.consensus.effects import Broadcast, Effect, PeerFault, Persist, Send, SetTimer, Timer, TimerKind
from coordinator.consensus.epochs import EpochConfig, boundary_height
from coordinator.consensus.errors import LocalMisuse
from coordinator.consensus.evidence import Evidence
from coordinator.consensus.header import Header
from coordinator.consensus.journal import PledgeRecord, Record, VoteRecord
from coordinator.consensus.messages import Message
from coordinator.consensus.signing import KeyRing, Scheme, Signer

STORED_PAYLOADS = 256
"""Number of stored payloads whose digests are remembered. If a digest is forgotten, its payload is requested again."""


class Block:
    """A block that is not delivered yet: its header, and what this node knows about it."""

    __slots__ = ("asked", "header", "own", "stored", "verdict", "was_valid")

    def __init__(self, header: Header, stored: bool) -> None:
        self.header = header
        self.stored = stored
        self.verdict: bool | None = None
        self.was_valid = False
        """True if the application found the block valid before a restart. The block is checked again all the same."""
        self.asked = False
        """True once the application has been asked whether the block is valid."""
        self.own = False
        """True if this node's application built the block. Such a block needs no validity check."""


@dataclass(slots=True)
class Request:
    """A request for missing data: when it may be sent again, and how many times it has been sent."""

    next_at_ns: int
    interval_ns: int
    attempts: int


@dataclass(slots=True)
class Rejoin:
    """This node's pending request for its peers' views. The node asks when it may have lost records of its votes.

    Requests and replies contain `nonce`, so that old replies do not count. `views` has the replies by peer.
    """

    nonce: int
    views: dict[bytes, int]
    next_at_ns: int


@dataclass(frozen=True, slots=True)
class Anchor:
    """The latest data in the host's block store, from which the core starts.

    `header` belongs to the last delivered block, or to genesis. `certificate` is the latest finalization.
    `epochs` lists the known epoch configurations, starting with the epoch of the next block.
    """

    header: Header
    certificate: Certificate | None
    epochs: tuple[EpochConfig, ...]


class State:
    """The memory of one validator. Rules are functions that read and change it, and append effects to `out`."""

    def __init__(self, config: Config, signer: Signer, scheme: Scheme, anchor: Anchor) -> None:
        self.config = config
        self._ring = KeyRing.of(signer)
        self.scheme = scheme
        self.now_ns = 0
        self.out: list[Effect] = []
        self.dirty = False
        """True if something changed that a rule may act on."""
        self.epochs: dict[int, EpochConfig] = {known.epoch: known for known in anchor.epochs}
        self.boundaries: dict[int, Certificate] = {}
        """Certificates that finalized the last blocks of recent epochs, by epoch."""
        self.delivered = anchor.header
        self.work_waiting = False
        self.is_idle = False
        self.block_at_ns = 0
        """The time at which this node left the last view that was not nullified."""
        self.rest_until_ns = 0
        """R14: until this time, the leader need not propose."""
        self.stored_payloads: dict[bytes, None] = {}
        self.rejoin: Rejoin | None = None
        self.rejoin_nonce: int | None = None
        """The nonce with which this node began to rejoin. The node may need it again in the next epoch.

        The nonce is set only if the node may have lost the records of its votes in the current epoch.
        """
        self.rejoin_next_epoch_too = False
        self.later_votes: list[VoteRecord] = []
        """Votes that this node cast in later epochs before a crash. They are restored when it reaches those epochs."""
        self.pledge: PledgeRecord | None = None
        """This node's vote to go on after a disaster (`coordinator.consensus.disaster`)."""
        self.later_agreements: list[Certificate] = []
        """Certificates that end a disaster in a later epoch. They are applied when this node reaches that epoch."""
        self.answers: dict[bytes, tuple[int, int]] = {}
        self.stale_answers: dict[bytes, int] = {}
        self.rotation = 0
        self.oldest_heights: dict[bytes, int] = {}
        self.open_epoch(anchor.header.height // config.epoch_length)
        self._take_finalization(anchor)

    def open_epoch(self, epoch: int) -> None:
        """Reset the state for an epoch: clear views, votes and certificates, but keep the last delivered block."""
        known = self.epochs.get(epoch)
        if known is None:
            raise LocalMisuse(f"the validators of epoch {epoch} are not known: give its EpochConfig with the anchor")
        self.epoch = epoch
        self.validators = known.validators
        self.version = known.version
        self.last_height = boundary_height(epoch, self.config.epoch_length)
        self.signer = self._ring.among(self.validators.public_keys)
        """The only key with which this node votes in this epoch."""
        self.me = self.validators.index_of(self.signer.public_key)
        self.others = tuple(key for key in self.validators.public_keys if key != self.signer.public_key)
        self.set_recipients()
        self.rounds: dict[int, Round] = {}
        self.view = 0
        self.entered_at_ns = self.now_ns
        self.opened_at_ns = self.now_ns
        self.final_view = 0
        at_start = self.delivered.height == epoch * self.config.epoch_length
        self.final_digest: bytes | None = self.delivered.digest if at_start else None
        self.final_certificate: Certificate | None = None
        self.final_at_ns = self.now_ns
        self.floor = -1
        """The highest view in which this node may have voted before it lost its records, or -1 if it lost none.

        The node does not vote again until a later view is final.
        """
        self.blocks: dict[bytes, Block] = {}
        self.direct: dict[bytes, Certificate] = {}
        """Finalization certificates of undelivered blocks, by block digest."""
        self.to_deliver: deque[Header] = deque()
        self.uncertified: dict[int, None] = {}
        """Views with a notarized block that still awaits the application's check, in order of notarization."""
        self.formed: deque[Certificate] = deque()
        self.requests: dict[tuple[str, bytes | int], Request] = {}
        self.repair_at_ns: int | None = None
        self.last_message_ns = [self.now_ns] * self.validators.size
        self.standstills = 0
        self.standstill_view = 0

    def _take_finalization(self, anchor: Anchor) -> None:
        certificate = anchor.certificate
        if certificate is not None and certificate.epoch == self.epoch:
            self.final_view = certificate.view
            self.final_digest = certificate.digest
            self.final_certificate = certificate
        elif certificate is not None:
            self.boundaries[certificate.epoch] = certificate

    def set_recipients(self) -> None:
        """Set the recipients of broadcasts: the other validators of this epoch and of the next one.

        The next epoch's validators receive broadcasts early, so that they are ready when their epoch begins.
        """
        coming = self.epochs.get(self.epoch + 1)
        keys = dict.fromkeys(self.others)
        if coming is not None:
            keys.update(dict.fromkeys(coming.validators.public_keys))
        own_keys = self._ring.public_keys
        self.recipients = tuple(key for key in keys if key not in own_keys)

    def round(self, view: int) -> Round:
        """Return the round of a view. Create it if there is none."""
        found = self.rounds.get(view)
        if found is None:
            found = self.rounds[view] = Round(view)
        return found

    @property
    def is_over(self) -> bool:
        """True if the epoch's last block is delivered. Nothing is proposed or voted on after that."""
        return self.delivered.height == self.last_height

    @property
    def delta_ns(self) -> int:
        """R11: the assumed network delay. It grows with each view since the last final one.

        The first two views are not counted, because even a healthy network has two views in progress. Only a new
        finalization resets the delay. The formula is from rule 6 of TON: after n views, the initial delay is multiplied
        by alpha^n. TON 4.2 calls a reset without a finalization a bug.
        """
        deltas = self.config.deltas_ns
        since = views_without_finality(self)
        return deltas[min(since, len(deltas) - 1)]

    def header_by_digest(self, digest: bytes) -> Header | None:
        """Return the header of the last delivered block or of a block above it, or None if it is unknown."""
        if digest == self.delivered.digest:
            return self.delivered
        block = self.blocks.get(digest)
        return None if block is None else block.header

    def add_block(self, header: Header) -> Block | None:
        """Keep a header and return its block. Return None if the block is not above the last delivered one."""
        block = self.blocks.get(header.digest)
        if block is None and header.height > self.delivered.height:
            block = self.blocks[header.digest] = Block(header, header.payload_digest in self.stored_payloads)
            self.dirty = True
        return block

    # Effects that the rules append to `out`.

    def persist(self, record: Record) -> None:
        self.out.append(Persist(record))

    def broadcast(self, message: Message) -> None:
        """Append a Broadcast to all recipients, unless there are none."""
        if self.recipients:
            self.out.append(Broadcast(message, self.recipients))

    def send(self, to: bytes, message: Message) -> None:
        self.out.append(Send(to, message))

    def set_timer(self, kind: TimerKind, at_ns: int, view: int = 0) -> None:
        self.out.append(SetTimer(at_ns, Timer(kind, self.epoch, view)))

    def fault(self, peer: bytes, reason: str, evidence: Evidence | None = None) -> None:
        self.out.append(PeerFault(peer, reason, evidence))

    def keys_of(self, signers: Sequence[int]) -> tuple[bytes, ...]:
        """Return the public keys of validators by index, without this node's own."""
        return tuple(self.validators.public_keys[i] for i in signers if i != self.me)


def views_without_finality(state: State) -> int:
    """Return the number of views since the last final one.

    The first two views are not counted, because even a healthy network has two views in progress.
    """
    return max(0, state.view - state.final_view - 2)

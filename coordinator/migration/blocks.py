"""The transactions and events of format 2, in today's encodings.

In format 2, each validator confirmed a statement with a transaction of its own. The confirmation that completed the
quorum becomes today's single `statement`. Translated blocks are for reading: their hashes and signatures do not fit.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import dataclass, replace

from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.protocol.types import Authorisation, Kind, Leg, Open, Opened, Replaced, SettlementId, seal
from coordinator.interval.chain.exchange_before_v10 import EXCHANGE_EVENT, AmountsDue
from coordinator.interval.chain.hub_agreement import END_EVENT
from coordinator.interval.chain.hub_books import Ended
from coordinator.interval.chain.region import OFFERS
from coordinator.interval.statements.decisions import Blamed, Numbers
from coordinator.interval.statements.schedules import Bill, Metered, Offers, TieMeters
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import HUB_STEPS, Interval, Step, Topic
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.codec import Hash, Height, Int64, Long, Record, Rest, Uint32
from coordinator.ledger.formats.receipt import DONE, Event, Receipt
from coordinator.ledger.formats.transaction import Transaction
from coordinator.ledger.proofs.proofs import decode_event_proof
from coordinator.migration.state import StoredCurve

_STATED_EVENT = "interval"


class Translator:
    """Translates the blocks of one chain, which it must get in order."""

    def __init__(self) -> None:
        self._proposed: dict[tuple[Topic, bytes], tuple[bytes, int]] = {}
        """The messages that wait for a quorum, each with the height at which it was first proposed."""

    def done(self, block: Block, receipts: Sequence[Receipt]) -> tuple[tuple[Transaction, Receipt], ...]:
        """Return the transactions that were carried out, with their receipts."""
        pairs = zip(decode_payload(block.payload), receipts, strict=False)
        return tuple(
            (self._transaction(one.transaction, receipt), receipt) for one, receipt in pairs if receipt.code == DONE
        )

    def _transaction(self, old: Transaction, receipt: Receipt) -> Transaction:
        if old.kind == OFFERS:
            offers = _Offers.decode(old.content)
            curves = tuple((name, stored.curve) for name, stored in offers.curves)
            return replace(old, content=Offers(offers.interval, curves).encode())
        statement = None
        if old.kind == "interval_message":
            statement = _relayed(_Relayed.decode(old.content))
        elif old.kind in ("confirm_hub", "confirm_region"):
            statement = self._confirmed(_Confirmation.decode(old.content), receipt)
        return old if statement is None else replace(old, kind=STATEMENT, content=statement.encode())

    def _confirmed(self, given: _Confirmation, receipt: Receipt) -> Statement | None:
        topic, digest = given.stated.topic, given.stated.digest
        if given.message is not None:
            self._proposed.setdefault((topic, digest), (given.message, receipt.height))
        if not any(event.kind == _STATED_EVENT for event in receipt.events):
            return None
        return _statement(receipt.chain_id, topic, *self._proposed.pop((topic, digest)))


def _relayed(given: _Relayed) -> Statement:
    proof = decode_event_proof(given.proof)
    stated = _Stated.decode(Receipt.decode(proof.receipt).events[proof.event].payload)
    return _statement(proof.header.chain_id, stated.topic, given.message, proof.header.height)


def _statement(chain_id: bytes, topic: Topic, message: bytes, height: int) -> Statement:
    if topic.step in (Step.METERED, Step.TIES):
        rows = tuple(Metered(*row) for row in _Metered.decode(message).rows)
        # The proposer knew only the readings of the blocks before its proposal.
        message = (TieMeters(rows) if topic.step is Step.TIES else Bill(height - 1, rows)).encode()
    elif topic.step in HUB_STEPS and message.startswith(Blamed.MAGIC):
        blamed = _Blamed.decode(message)
        message = Blamed(blamed.regions, blamed.reason).encode()
    return Statement(chain_id, 0, topic, message)


def translated_receipt(receipt: Receipt) -> Receipt:
    """Return a receipt whose events about intervals and settlements have today's encodings."""
    return replace(receipt, events=tuple(Event(one.kind, _payload(one, receipt.height)) for one in receipt.events))


def _payload(event: Event, height: int) -> bytes:
    if event.kind == END_EVENT:
        end = _Ended.decode(event.payload)
        return Ended(end.interval, end.coupled, _numbers(end.excluded), height).encode()
    if event.kind == EXCHANGE_EVENT:
        due = _AmountsDue.decode(event.payload)
        return AmountsDue(due.interval, due.amounts, _numbers(due.uncovered)).encode()
    if event.kind != ESCROW_EVENT:
        return event.payload
    if not event.payload.startswith(_Opened.MAGIC):
        return b"GAEV\x02" + event.payload.removeprefix(b"GAEV\x01")
    old = _Opened.decode(event.payload)
    return Opened(
        old.sid, seal(Open(*old.open.head, old.open.legs, old.open.replaces, old.open.authorisations))
    ).encode()


def _numbers(data: bytes) -> tuple[int, ...]:
    return tuple(number for (number,) in struct.iter_unpack(">I", data))


# The encodings of format 2.


@dataclass(frozen=True, slots=True)
class _Offers(Record):
    interval: Interval
    curves: tuple[tuple[str, StoredCurve], ...]


@dataclass(frozen=True, slots=True)
class _Stated(Record):
    interval: Interval
    step: Uint32
    attempt: Uint32
    round: Uint32
    digest: Hash

    @property
    def topic(self) -> Topic:
        return Topic(self.interval, Step(self.step), self.attempt, self.round)


@dataclass(frozen=True, slots=True)
class _Confirmation(Record):
    stated: _Stated
    message: Rest | None


@dataclass(frozen=True, slots=True)
class _Relayed(Record):
    proof: Long
    message: Rest


@dataclass(frozen=True, slots=True)
class _Metered(Record):
    rows: tuple[tuple[str, Int64, bool], ...]


@dataclass(frozen=True, slots=True)
class _Blamed(Record):
    MAGIC = Blamed.MAGIC
    reason: str
    regions: Numbers


@dataclass(frozen=True, slots=True)
class _Ended(Record):
    interval: Interval
    coupled: bool
    excluded: Rest


@dataclass(frozen=True, slots=True)
class _AmountsDue(Record):
    interval: Interval
    amounts: tuple[Int64, ...]
    uncovered: Rest


@dataclass(frozen=True, slots=True)
class _Open(Record):
    MAGIC = b"GAEO\x01"
    head: tuple[Hash, Hash, Kind, Height]
    replaces: Replaced | None
    legs: tuple[Leg, ...]
    authorisations: tuple[Authorisation, ...]


@dataclass(frozen=True, slots=True)
class _Opened(Record):
    MAGIC = b"GAEV\x01\x01"
    sid: SettlementId
    open: _Open

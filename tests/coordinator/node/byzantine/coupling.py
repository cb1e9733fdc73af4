"""A validator that attacks the coupling: the real node, which lies on the hub and in every region.

    python -m tests.coordinator.node.byzantine.coupling HOME

It equivocates in consensus all the time. In addition, it attacks each interval in a different way, in this order:

lie         asks others to sign false messages before its turn, and sends wrong signatures
forge       submits statements whose signatures are wrong, missing, or belong to other messages
withhold    signs and submits nothing
replay      repeats its own and other validators' requests and statements from this and earlier intervals
"""

from __future__ import annotations

import asyncio
import random
import sys
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import ClassVar

from coordinator.escrow.chain.missing import Item
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.decisions import Agreed, Blamed, Computed, NextRound, decode_hub_message
from coordinator.interval.statements.schedules import Bill, Schedule
from coordinator.interval.statements.signed import Statement, statements_in
from coordinator.interval.statements.topics import HUB_STEPS, Step, Topic
from coordinator.interval.validator.rehearsal import Pass
from coordinator.interval.validator.transcript import FinalBlock
from coordinator.node.cross_chain import interregional
from coordinator.node.cross_chain.interval_engine import IntervalEngine
from coordinator.node.cross_chain.relay import Relay, Side
from coordinator.node.cross_chain.signature_exchange import PeerMessage, SignatureReply, SignatureRequest
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.node.byzantine import validators as byzantine
from tests.support.simulation import replace_in_this_process

MODES = ("lie", "forge", "withhold", "replay")
_STOLEN = 1_000_000
_KEPT = 500
_REPLAYED_PER_ROUND = 3
Messages = Sequence[tuple[bytes, PeerMessage]]
Submissions = list[tuple[Side, Statement]]


def false_hub_message(message: bytes, number: int) -> bytes:
    """Return a false message for the same step. `number` selects the kind of lie."""
    decoded = decode_hub_message(message)
    if number % 3 == 0:
        return Blamed((number % 2,), "its numbers do not add up").encode()
    match decoded:
        case Computed(text):
            return Computed(_false_numbers(text)).encode()
        case Agreed():
            giver, taker, *others = decoded.regions
            moved = (replace(giver, amount=giver.amount - _STOLEN), replace(taker, amount=taker.amount + _STOLEN))
            half = decoded.objective_micro_per_h // 2
            return replace(decoded, regions=(*moved, *others), objective_micro_per_h=half).encode()
        case NextRound():
            return replace(decoded, objecting=(0,)).encode()
        case Blamed():
            return replace(decoded, reason="another one").encode()
    raise AssertionError("there are no other hub messages")


def _false_numbers(text: bytes) -> bytes:
    """Return a result with false prices, or a boundary state with false angles."""
    result, state = pb.CouplingResult(), pb.BoundaryState()
    for message, name in ((result, "energy_price"), (state, "angle")):
        try:
            message.ParseFromString(text)
        except Exception:  # It is the other kind of message.
            continue
        values = getattr(message.intervals[0], name) if message.intervals else []
        if values:
            values[0] += 2**40
            return bytes(message.SerializeToString())
    return text + b"\x00"


def false_region_message(topic: Topic, message: bytes) -> bytes:
    """Return a false message of a region."""
    if topic.step is Step.SCHEDULE and message:
        schedule = Schedule.decode(message)
        return replace(schedule, transfer=schedule.transfer + _STOLEN).encode()
    if topic.step is Step.METERED:
        bill = Bill.decode(message)
        rows = tuple(replace(row, energy_wh=2 * row.energy_wh + 1) for row in bill.rows)
        return replace(bill, rows=rows).encode()
    return message + b"\x00" if message else b"\x01"


def false_message(topic: Topic, message: bytes) -> bytes:
    """Return a false message in place of a correct one."""
    if topic.step in HUB_STEPS:
        return false_hub_message(message, int(topic.step) + topic.interval.start_s // 60)
    return false_region_message(topic, message)


def false_signature_message(sent: PeerMessage) -> PeerMessage:
    """Return a request to sign a false message, a reply with an invalid signature, or a false pass."""
    if isinstance(sent, Pass):
        return replace(sent, message=sent.message + b"\x00")
    if isinstance(sent, SignatureReply):
        return replace(sent, signature=random.randbytes(64))
    statement = sent.statement
    return SignatureRequest(sent.target, replace(statement, message=false_message(statement.topic, statement.message)))


def forged(statement: Statement) -> Iterator[Statement]:
    """Yield invalid variants of a signed statement."""
    (first, signature), *others = statement.signatures
    yield replace(statement, message=false_message(statement.topic, statement.message))
    yield replace(statement, signatures=tuple(others))
    yield replace(statement, signatures=((first, random.randbytes(64)), *others))
    yield replace(statement, signatures=tuple((place, signature) for place, _ in statement.signatures))
    yield replace(statement, epoch=statement.epoch + 1)
    yield replace(statement, chain_id=random.randbytes(32))


class HostileEngine(IntervalEngine):
    """An interval engine that attacks."""

    _sent: ClassVar[deque[tuple[bytes, PeerMessage]]] = deque(maxlen=_KEPT)
    """Messages of the honest engine, with their recipients."""
    _statements: ClassVar[deque[tuple[Side, Statement]]] = deque(maxlen=_KEPT)
    """Statements of all validators, with the chains that they are for."""
    _forged: ClassVar[set[tuple[bytes, Topic]]] = set()
    """Statements that were forged already: once is enough, because this attack is not a flood."""

    @property
    def mode(self) -> str:
        """The current attack, which depends on the hub's current or next interval."""
        books = HubIntervals.of(self._hub.side.host.durable_state.view)
        parameters = books.parameters
        running, last = books.running, books.last
        start_s = running.interval.start_s if running else last.end_s if last else parameters.opens_s
        return MODES[(start_s - parameters.opens_s) // parameters.duration_s % len(MODES)]

    def _round(self, received: Messages) -> tuple[Messages, Submissions]:
        for side, blocks in self._coming():
            statements = (one for block, receipts in blocks for one, _ in statements_in(block, receipts))
            self._statements.extend((side, one) for one in statements)
        messages, submissions = super()._round(received)
        self._sent.extend(messages)
        match self.mode:
            case "withhold":
                return [], []
            case "replay":
                return [*messages, *_some(self._sent)], [*submissions, *_some(self._statements)]
            case "forge":
                return messages, list(self._forge(self._statements))
        lies = [(peer, false_signature_message(sent)) for peer, sent in messages]
        return [*lies, *self._early()], [(side, next(forged(statement))) for side, statement in submissions]

    def _coming(self) -> Iterator[tuple[Side, Iterable[FinalBlock]]]:
        yield self._hub.side, [block for blocks, _ in self._hub._waiting for block in blocks]
        for seat in self.seats:
            yield seat.side, [(final.block, final.applied.receipts) for final in seat.blocks]

    def _forge(self, known: Iterable[tuple[Side, Statement]]) -> Iterator[tuple[Side, Statement]]:
        for side, statement in tuple(known):
            if (statement.chain_id, statement.topic) not in self._forged:
                self._forged.add((statement.chain_id, statement.topic))
                yield from ((side, one) for one in forged(statement))

    def _early(self) -> Iterator[tuple[bytes, PeerMessage]]:
        """Yield requests to sign a false message, although it is another validator's turn."""
        running = HubIntervals.of(self._hub.state.view).running
        if running is None or running.topic.step not in HUB_STEPS or self._duty is None:
            return
        message = self._duty._party.propose(running.topic)
        if message is None:
            return
        validators = self._hub.state.epoch_configs()[0].validators
        lie = false_message(running.topic, message)
        for key in validators.public_keys:
            statement = Statement(self._hub.chain_id, validators.epoch, running.topic, lie)
            yield key, SignatureRequest(self._hub.chain_id, statement)


def _some[A, B](known: deque[tuple[A, B]]) -> list[tuple[A, B]]:
    return random.sample(list(known), min(_REPLAYED_PER_ROUND, len(known)))


class IdleRelay(Relay):
    """A relay that submits nothing."""

    async def carry(self, item: Item, target: Side) -> None:
        """Do nothing."""
        await asyncio.sleep(1.0)


async def main(home: str) -> None:
    """Run the node."""
    replace_in_this_process(interregional, "IntervalEngine", HostileEngine)
    replace_in_this_process(interregional, "Relay", IdleRelay)
    await byzantine.main(home, "equivocate")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))

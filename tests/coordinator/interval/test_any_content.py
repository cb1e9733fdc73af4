"""No transaction stops a chain, whatever its content. An error that is not `Rejected` would stop all of its nodes.

The contents have the right types, but random values: extreme numbers, and names of things that exist or do not. Regions
send the hub statements and receipts that a quorum of their validators has signed.
"""

from __future__ import annotations

import types
from collections.abc import Callable
from dataclasses import dataclass, fields, replace
from enum import IntEnum
from functools import cache
from random import Random
from typing import Annotated, Any, Union, get_args, get_origin, get_type_hints

import pytest
from google.protobuf.message import Message

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.chain.chains import ESCROW_EVENT, Fork, ProvenEntry
from coordinator.escrow.chain.handlers import Claim, NewRegion, RegionChange
from coordinator.escrow.protocol.types import Open
from coordinator.escrow.protocol.types import Receipt as Verdict
from coordinator.interval.chain.region import CONNECTION
from coordinator.interval.chain.region.letters import FromFeeder
from coordinator.interval.chain.region_records import Mandate, NamedResource
from coordinator.interval.statements.changes import CouplingChange, IntervalChange, SealingChange
from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.decisions import Committed
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.schedules import Bill, BillTotals, Offers, Schedule, TieMeters
from coordinator.interval.statements.sealed import OpenedOffers, SealedOffers
from coordinator.interval.statements.topics import Amount, Interval, Step, Topic
from coordinator.ledger.formats.codec import Hash, Record, Signature
from coordinator.ledger.formats.history import leaves_root
from coordinator.ledger.formats.receipt import Event, Receipt
from coordinator.ledger.machine.agreements import Accepted, Agreement
from coordinator.ledger.machine.meter_log import MeterEvents
from coordinator.ledger.machine.order_keys import UsedKeys
from coordinator.ledger.machine.state import Change
from coordinator.ledger.proofs.proofs import EventProof
from coordinator.market.offers import Step as OfferStep
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_hub import HOUR, NEXT, Net
from tests.coordinator.interval.test_sealing import sealing_region
from tests.coordinator.ledger.support import VALIDATORS

pytestmark = pytest.mark.slow

ROUNDS = 1_500
NUMBERS = (-(2**63), 1 - 2**63, -1, 0, 1, 2, 3600, 7200, 10**6, 2**31, 2**32 - 1, 2**40, 2**63 - 1, 2**64 - 1)
TEXTS = (
    "A",
    "B",
    "alice",
    "bob",
    "EUR",
    "unit",
    "load",
    "t",
    "neutral",
    "rounding",
    "hub",
    "",
    "a\0b",
    "é" * 20,
    "x" * 99,
)
hints_of = cache(get_type_hints)
SIGNERS = ("alice", "bob", "carol", *VALIDATORS)
MESSAGES: dict[str, type[Message]] = {
    "transfer": pb.Transfer,
    "mint": pb.Issue,
    "burn": pb.Issue,
    "credit_limit": pb.CreditLimit,
    "register_participant": pb.NewParticipant,
    "register_device": pb.NewDevice,
    "rotate_key": pb.NewKey,
    "rotate_device_key": pb.NewKey,
    "readings": pb.ReadingsCommitment,
    "escrow_boundary": pb.Boundary,
    "escrow_event": pb.EventProof,
}
CHANGES: dict[str, type[Message]] = {
    "validators": pb.Validators,
    "version": pb.Version,
    "participants": pb.Participants,
    "frozen": pb.Freeze,
    "limit": pb.Limit,
    "mint": pb.Issue,
    "burn": pb.Issue,
    "credit_limit": pb.CreditLimit,
}
RULES: dict[str, type[Record]] = {
    "region": RegionChange,
    "coupling_rules": CouplingChange,
    "interval_rules": IntervalChange,
    "sealing_rules": SealingChange,
    "connection_limits": LimitRules,
    "resource": NamedResource,
}
RECORDS: dict[str, type[Record]] = {
    "interval_offers": Offers,
    "sealed_offers": SealedOffers,
    "open_offers": OpenedOffers,
    "interval_target": Interval,
    "tie_outage": Outage,
    "grid_change": GridChange,
    "escrow_open": Open,
    "escrow_region": NewRegion,
    "escrow_suspense": Claim,
    "escrow_fork": Fork,
    "accept": Accepted,
    "mandate": Mandate,
    "meter_events": MeterEvents,
    "order_keys": UsedKeys,
    "feeder_letter": FromFeeder,
    "parent_letter": ProvenEntry,
}
STATEMENTS: dict[Step, type[Record]] = {
    Step.COMMIT: Committed,
    Step.SCHEDULE: Schedule,
    Step.METERED: Bill,
    Step.TIES: TieMeters,
    Step.TOTALS: BillTotals,
    Step.ACCEPT: Amount,
    Step.REPAY: Amount,
    Step.OUTAGE: Outage,
}


@dataclass
class Maker:
    """Makes random contents."""

    random: Random
    hashes: tuple[bytes, ...]

    def record[R: Record](self, kind: type[R]) -> R:
        hints = hints_of(kind, include_extras=True)
        return kind(*(self.value(hints[field.name]) for field in fields(kind)))  # type: ignore[arg-type]

    def value(self, hint: Any) -> Any:
        """Return a value for a field of a record."""
        if hint in (Hash, Signature):
            return self.random.choice(self.hashes) if hint == Hash else bytes(64)
        if get_origin(hint) is Annotated:
            hint = get_args(hint)[0]
        if get_origin(hint) in (Union, types.UnionType):
            return self.random.choice((None, self.value(get_args(hint)[0])))
        if get_origin(hint) is tuple:
            items = get_args(hint)
            if items[-1] is not Ellipsis:
                return tuple(map(self.value, items))
            return tuple(sorted({self.value(items[0]) for _ in range(self.random.randrange(4))}, key=repr))
        if hint is OfferStep:
            return OfferStep(self.value(int), self.value(int))
        if issubclass(hint, Record):
            return self.record(hint) if hint is not Interval else self.random.choice((HOUR, NEXT))
        choices = {int: NUMBERS, str: TEXTS, bytes: tuple(map(str.encode, TEXTS)), bool: (False, True)}
        return self.random.choice(tuple(hint) if issubclass(hint, IntEnum) else choices[hint])

    def message(self, kind: type[Message]) -> bytes:
        """Return an encoded protobuf message."""
        made = kind()
        for field in kind.DESCRIPTOR.fields:
            choices = {field.CPPTYPE_STRING: TEXTS if field.type == field.TYPE_STRING else self.hashes}
            value = self.random.choice(choices.get(field.cpp_type, NUMBERS))
            try:
                if field.is_repeated:
                    getattr(made, field.name).append(value)
                else:
                    setattr(made, field.name, value)
            except ValueError, TypeError, AttributeError, OverflowError:
                continue  # The number does not fit the field, or it is a message.
        return made.SerializeToString()

    def change(self) -> Change:
        """Return a change that validators can signal."""
        kind = self.random.choice((*CHANGES, *RULES))
        return Change(kind, self.message(CHANGES[kind]) if kind in CHANGES else self.record(RULES[kind]).encode())

    def connection(self) -> bytes:
        """Return the content of an agreement about a resource."""
        return self.record(NamedResource).encode()

    def statement(self, net: Net, signing: IntervalChain, chain: IntervalChain) -> bytes:
        """Return a statement that a quorum of a region has signed."""
        step = self.random.choice(tuple(Step))
        topic = net.waits_for or Topic(HOUR, Step.COMMIT)
        if self.random.random() < 0.7:
            topic = Topic(self.random.choice((HOUR, NEXT)), step, self.random.randrange(2), self.random.randrange(3))
        message = self.record(STATEMENTS[topic.step]).encode() if topic.step in STATEMENTS else b""
        return signing.statement(topic, message, chain)[1]

    def receipt(self, region: IntervalChain, hub: IntervalChain) -> bytes:
        """Return the proof of an event that a region's validators have invented."""
        event = replace(self.record(Verdict), hub_chain_id=hub.chain_id, region=region.name, epoch=0).encode()
        last = region.state.header
        leaf = Receipt(region.chain_id, last.height, 0, bytes(32), "", (Event(ESCROW_EVENT, event),)).encode()
        header = replace(last, receipts_root=leaves_root([leaf]))
        certificate = region.certificate(header, region.state.epoch_configs()[0].validators)
        return EventProof(certificate, header, (), header, leaf, (), 1, 0).encode()


def content(maker: Maker, net: Net, chain: IntervalChain, kind: str) -> bytes:
    """Return a content for a transaction of this kind."""
    region = maker.random.choice(tuple(net.regions.values()))
    others: dict[str, Callable[[], bytes]] = {
        "statement": lambda: maker.statement(net, region if chain is net.hub else chain, chain),
        "escrow_receipt": lambda: maker.receipt(region, net.hub),
        "evidence": lambda: maker.random.randbytes(500),
        "signal": lambda: maker.change().encode(),
        "propose": lambda: replace(maker.record(Agreement), kind=CONNECTION, content=maker.connection()).encode(),
    }
    if kind in MESSAGES:
        return maker.message(MESSAGES[kind])
    return maker.record(RECORDS[kind]).encode() if kind in RECORDS else others[kind]()


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("seed", range(3))
def test_no_content_stops_a_chain(seed: int) -> None:
    net, sealing = Net(ties={"t": ("A", "B")}), sealing_region()
    maker = Maker(Random(seed), (bytes(32), net.hub.chain_id, *(net.hub.key(name) for name in SIGNERS)))
    carried_out = set()
    for _ in range(ROUNDS):
        chain = maker.random.choice((net.hub, net.regions["A"], sealing))
        kind = maker.random.choice(sorted(chain.machine.kinds))
        try:
            made = content(maker, net, chain, kind)
        except DecodeError:
            continue  # The record cannot be encoded.
        (code,) = chain.block((kind, made), signer=maker.random.choice(SIGNERS))
        if not code:
            carried_out.add(kind)
    assert len(carried_out) > 2, "some contents are valid"

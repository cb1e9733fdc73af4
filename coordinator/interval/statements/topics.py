"""The topic of a statement: an interval, a step of its coupling, and the attempt and round of that step."""

from __future__ import annotations

import hashlib
import struct
from dataclasses import dataclass
from enum import IntEnum

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.protocol.netting import interval_nonce
from coordinator.ledger.formats.codec import INT64_MAX, Height, Int64, Record, Uint32
from protos.gridaccord.v1 import coupling_pb2 as pb

DAY_AHEAD, INTRADAY, REAL_TIME = 1, 2, 3
_RUNS = (DAY_AHEAD, INTRADAY, REAL_TIME)
_INTERVAL = struct.Struct(">QII")


class Step(IntEnum):
    """The steps of an interval, in their order. The steps from SUBMIT to DECISION form a round.

    After a rehearsal, a round 0 comes first. It has only VOTE and DECISION.

    The description of each step begins with the author of its statement: a region or the hub.
    """

    GATE = 1
    """Region, on its own chain: the gate is closed, and offers are final."""
    COMMIT = 2
    """Region: the Merkle root of its offers."""
    SUBMIT = 3
    """Region: the totals of its offers, and the individual offers near the expected price."""
    RESULT = 4
    """Hub: prices and accepted quantities."""
    INJECT = 5
    """Region: its injections, expressed as equivalent injections at its boundary buses."""
    STATE = 6
    """Hub: voltage angles and prices at boundary buses."""
    VOTE = 7
    """Region: accepts the result or objects."""
    DECISION = 8
    """Hub: an agreement and its transfers, or the next round."""
    SCHEDULE = 9
    """Region: its schedule is set, and it agrees to its part of the netting."""
    METERED = 10
    """Region, on its own chain: metered energy. In this step, `Topic.round` holds the bill's version number."""
    TIES = 11
    """Region, after the interval: metered energy at its ends of tie-lines. `Topic.round` is the version."""
    ACCEPT = 12
    """Region: it agrees to pay or be paid for unscheduled energy on its tie-lines."""
    REPAY = 13
    """Region: it agrees to settle the balance of its collateral account at the hub."""
    OUTAGE = 14
    """Region: it disconnects or reconnects a tie-line from this interval on. `Topic.round` is a sequence number."""
    SUSPECTS = 15
    """Region, on its own chain: the meters suspected of showing too little energy, as of this interval's end."""
    SHIPMENTS = 16
    """Region: a batch of shipments. Outgoing batches go on the hub's chain, incoming ones on the region's own."""
    TOTALS = 17
    """Region, on the hub: the sums of its bills, which the hub compares with the meters of its tie-lines."""
    CURVE = 18
    """A bidding feeder, on its own chain: its offer in the parent region. This replaces COMMIT to DECISION."""


HUB_STEPS = (Step.RESULT, Step.STATE, Step.DECISION)
"""Steps in which the hub's validators make a statement."""
REGION_STEPS = (Step.COMMIT, Step.SUBMIT, Step.INJECT, Step.VOTE, Step.SCHEDULE)
"""Steps in which the hub waits for statements of the regions."""
SETTLEMENT_STEPS = (Step.TIES, Step.ACCEPT, Step.REPAY)
"""Steps in which regions settle past intervals. The hub accepts them while another interval is under way."""


@dataclass(frozen=True, slots=True, order=True)
class Interval(Record):
    """A market time unit: UTC start and length in seconds, and the market run, such as DAY_AHEAD."""

    start_s: Height
    duration_s: Uint32
    run: Uint32 = DAY_AHEAD

    @property
    def end_s(self) -> int:
        """UTC time in seconds at which the interval ends and the next one may start."""
        return self.start_s + self.duration_s

    def encode(self) -> bytes:
        """Return the encoding of a `Record` in one step, because most keys of the state begin with it."""
        try:
            return _INTERVAL.pack(self.start_s, self.duration_s, self.run)
        except struct.error:
            return Record.encode(self)  # Its error names the field.

    def check(self) -> None:
        """Raise DecodeError if the interval has no length, ends beyond int64 or has an unknown market run."""
        if self.duration_s == 0 or self.end_s > INT64_MAX or self.run not in _RUNS:
            raise DecodeError(
                f"invalid interval: start {self.start_s} s, length {self.duration_s} s, market run {self.run}"
            )

    @classmethod
    def of_key(cls, key: bytes) -> Interval:
        """Return the interval at the start of a key."""
        return cls.decode(key[:INTERVAL_BYTES])


INTERVAL_BYTES = len(Interval(0, 1).encode())
"""Length of an encoded interval. Keys that begin with an interval sort chronologically."""
_EXCHANGE, _CLAIM = b"gridaccord/v1/escrow/exchange\x00", b"gridaccord/v1/escrow/claim\x00"


def netting_nonce(interval: Interval, topology: bytes, asset: str) -> bytes:
    """Return the nonce of an interval's netting. The hub and each region compute the same one."""
    return interval_nonce(interval.start_s, interval.duration_s, interval.run, topology, asset)


def exchange_nonce(interval: Interval, topology: bytes, asset: str) -> bytes:
    """Return the nonce of the netting that pays for an interval's unscheduled energy on tie-lines."""
    return hashlib.sha256(_EXCHANGE + netting_nonce(interval, topology, asset)).digest()


def claim_nonce(interval: Interval, topology: bytes, asset: str, region: str) -> bytes:
    """Return the nonce of the netting that settles the balance of a region's collateral account in an interval."""
    return hashlib.sha256(_CLAIM + netting_nonce(interval, topology, asset) + region.encode()).digest()


def agreed_nonce(topic: Topic, topology: bytes, asset: str, region: str) -> bytes:
    """Return the nonce of the netting that a region's ACCEPT or REPAY statement approves."""
    if topic.step is Step.ACCEPT:
        return exchange_nonce(topic.interval, topology, asset)
    return claim_nonce(topic.interval, topology, asset, region)


@dataclass(frozen=True, slots=True)
class Amount(Record):
    """ACCEPT and REPAY: the sum that the region receives, in micro-units. If it is negative, the region pays."""

    amount: Int64


ALONE = 2**32 - 1
"""A special value of `Topic.attempt`. It marks the schedule of a region that cleared its own market."""
FILLS_GAP = 1
"""The attempt of a bill that spreads a gap in the readings, if the hub can settle this with the other regions."""
DEVIATES = 2
"""The attempt of another bill whose net energy differs from the schedule, if the hub can settle this."""
MISSED = 1
"""The `Topic.round` of such a schedule, if the region's chain stood still until it was too late for a dispatch."""


@dataclass(frozen=True, slots=True, order=True)
class Topic(Record):
    """The topic of a statement.

    If an attempt fails, the next one starts again at COMMIT. The new attempt excludes the regions that caused the
    failure.
    """

    interval: Interval
    step: Step
    attempt: Uint32 = 0
    round: Uint32 = 0

    def __str__(self) -> str:
        return f"{self.step.name} {self.attempt}.{self.round} of {self.interval.start_s} s"


def message_interval(interval: Interval) -> pb.Interval:
    """Return the interval in the form that the coupling's messages use."""
    run = pb.MarketRun.Name(pb.MarketRun.ValueType(interval.run))
    return pb.Interval(start_s=interval.start_s, duration_s=interval.duration_s, run=run)

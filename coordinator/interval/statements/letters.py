"""The letters between a bidding feeder and its parent region.

Each side keeps its latest letter in its own state, and replaces that letter when it has news. Anybody can prove the
letter to the other chain, whose light client checks the proof. Neither side sees the other's blocks.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated

from coordinator.consensus.validators import MAX_VALIDATORS
from coordinator.escrow.protocol.types import RegionName
from coordinator.interval.statements.positions import ForPositions
from coordinator.interval.statements.schedules import RESOURCE_MAX_W, Curve
from coordinator.interval.statements.shipments import JOURNAL_MAX, Batch, Passed
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Hash, Height, Int64, Int128, Record, Size, Uint32

GAPS_MAX = 8
"""A letter repeats the gaps of this many intervals, because the parent may have missed earlier letters."""


class Basis(IntEnum):
    """How a parent has found the power of a feeder."""

    CURVE = 1
    """The market has cleared the feeder's curve."""
    NO_CURVE = 2
    """No valid curve came in time. The power is only a forecast, and the metered energy is billed at the price."""
    SUSPENSION = 3
    """The power is within the curve, but the price is that of a suspended market."""


@dataclass(frozen=True, slots=True)
class OwnCurve(Record):
    """The curve that a feeder's validators sign, with the least and the most power that an outage can take from it."""

    ADDED = 1
    curve: Curve
    lost_w: tuple[Int64, Int64] | None = None


@dataclass(frozen=True, slots=True)
class Bid(Record):
    """A feeder's `OwnCurve` for an interval."""

    ADDED = 1
    interval: Interval
    curve: Curve
    lost_w: tuple[Int64, Int64] | None = None


@dataclass(frozen=True, slots=True)
class Instruction(Record):
    """A feeder's export at its head, and the price there in 2**-20 micro-units per MWh.

    A parent that is itself a feeder may have divided its power with a gap. Its instructions can cost as much.
    If the day-ahead positions of the feeder's resources count, the parent will pay the amount `for_positions`.
    """

    ADDED = 1
    interval: Interval
    power_w: Int64
    price: Int64
    basis: Basis
    parent_gap_micro_per_h: Height = 0
    for_positions: ForPositions | None = None


@dataclass(frozen=True, slots=True)
class Gap(Record):
    """How much more a feeder and all feeders below it could have earned at the prices of their parents.

    `unproven` counts those of them that have not divided a cleared curve, or have not yet said so.
    """

    interval: Interval
    micro_per_h: Height
    unproven: Uint32


@dataclass(frozen=True, slots=True)
class Letter(Record):
    """A feeder fills `bid` and `gaps`, and its parent fills `instruction`.

    `refusal` says why the sender has refused the other side's last bid or instruction. While one side `leaves`, the
    parent takes no bid.
    `number` rises with each letter. It follows the time of the sender's blocks, so it also rises after a recovery.
    `account_micro` is the sender's account for the receiver, after all that the sender has shipped and received.

    From protocol version 9 on, a parent states the sum of its bills and charges in `booked_micro`. While a feeder
    `asks_journal`, because one chain has dropped blocks, the parent also sends its `journal`.
    """

    ADDED = 3
    feeder: RegionName
    parent_chain_id: Hash
    number: Height = 0
    shipments: Batch = Batch(0, 0, ())  # noqa: RUF009
    bid: Bid | None = None
    gaps: Annotated[tuple[Gap, ...], Size(0, GAPS_MAX)] = ()
    instruction: Instruction | None = None
    refusal: Annotated[str, Size(0, 64)] = ""
    leaves: bool = False
    account_micro: Int128 = 0
    booked_micro: Int128 | None = None
    asks_journal: bool = False
    journal: Annotated[tuple[Passed, ...], Size(0, JOURNAL_MAX)] | None = None


@dataclass(frozen=True, slots=True)
class Departure(Record):
    """A region gives notice to its parent or to one of its feeders, or takes its notice back."""

    name: RegionName
    leaves: bool = True


@dataclass(frozen=True, slots=True)
class NewFeeder(Record):
    """The terms on which a region lets a feeder bid at one of its buses.

    The feeder's chain begins with these validators. Its account may fall `collateral` micro-units below zero.
    `lost_w` has the least and the most that its outages can ever take, if it secures any that take power.
    """

    ADDED = 1
    name: RegionName
    head: str
    epoch_length: Height
    public_keys: Annotated[tuple[Hash, ...], Size(1, MAX_VALIDATORS)]
    collateral: Height
    withdraws_w: Height = RESOURCE_MAX_W
    injects_w: Height = RESOURCE_MAX_W
    lost_w: tuple[Int64, Int64] | None = None

"""Records on a region's own chain: offers, the schedule and prices of its resources, and metered energy.

Power is in W and energy in W*s or Wh; injection is positive. Prices are in 2**-20 micro-units per MWh, money is in
micro-units.
"""

from __future__ import annotations

import struct
from bisect import insort
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated, ClassVar

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_MWH, WATT_SECONDS_PER_WH
from coordinator.interval.statements.connection_limits import ScheduledLimits
from coordinator.interval.statements.positions import ForPositions
from coordinator.interval.statements.sheets import Borders
from coordinator.interval.statements.suspension import Suspension
from coordinator.interval.statements.topics import Interval
from coordinator.interval.statements.voltages import ScheduledVoltages
from coordinator.ledger.formats.codec import (
    Form,
    Hash,
    Height,
    Int64,
    Int128,
    Reader,
    Record,
    Rest,
    Salt,
    Size,
    Uint32,
    check_ascending,
)
from coordinator.ledger.formats.state_tree import salt_of
from coordinator.market.errors import OfferError
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.offers import MICRO, MarketRules, Offer, check_offer
from coordinator.market.offers import Step as OfferStep

ROWS_MAX = 2**15
STEPS_MAX = 256
RESOURCE_MAX_W = 2**40
"""Maximum power of a resource. At this power, the payment for a whole day still fits into an int64."""
_STEP = struct.Struct(">qq")
_Step = Annotated[
    OfferStep, Form(lambda step: _STEP.pack(*step), lambda reader: OfferStep(*_STEP.unpack(reader.take(_STEP.size))))
]


@dataclass(frozen=True, slots=True)
class Curve(Record):
    """An offer of a resource: a fixed injection, plus steps of additional power at rising prices.

    `fixed_cost_micro_per_h` is the cost of the fixed injection. It counts towards the system cost but sets no price.
    """

    fixed_w: Int64
    steps: Annotated[tuple[_Step, ...], Size(0, STEPS_MAX)]
    fixed_cost_micro_per_h: Int64 = 0

    @property
    def lowest_w(self) -> int:
        """The lowest possible power in W, reached if no offer step is accepted and any fixed injection is curtailed."""
        return min(self.fixed_w, 0)

    @property
    def highest_w(self) -> int:
        """The highest possible injection in W: `fixed_w` plus all steps, but at least 0, because a load can be shed."""
        return max(self.fixed_w + sum(step.width_w for step in self.steps), 0)

    @property
    def anchor_micro_per_mwh(self) -> int | None:
        """The price of the step without width, if there is one."""
        return next((price for width_w, price in self.steps if not width_w), None)

    def anchored_at(self, price_micro_per_mwh: int | None) -> Curve:
        """Return the curve with an anchor at this price instead of its own, or without an anchor."""
        steps = [step for step in self.steps if step.width_w]
        if price_micro_per_mwh is not None:
            insort(steps, OfferStep(0, price_micro_per_mwh), key=lambda step: step.price_micro_per_mwh)
        return Curve(self.fixed_w, tuple(steps), self.fixed_cost_micro_per_h)

    @staticmethod
    def of(offer: Offer) -> Curve:
        """Return the curve of an offer."""
        return Curve(offer.fixed_w, offer.steps, offer.fixed_cost_micro_per_h)

    def offer(self, name: str, bus: str) -> Offer:
        """Return this curve as the offer of a resource at a bus."""
        return Offer(name, bus, self.fixed_w, self.steps, self.fixed_cost_micro_per_h)


def check_curve(name: str, bus: str, curve: Curve, rules: MarketRules, *, anchors: int = 0) -> None:
    """Raise OfferError if the offer breaks the market rules or its fixed cost is too large.

    The limit is: |fixed cost| <= offered power * price cap. This limit is needed because the coupling accepts nearly
    optimal results, and its tolerance is a fraction of the total cost. A huge fixed cost would widen this tolerance,
    and let poor results pass.
    """
    check_offer(curve.offer(name, bus), rules, anchors=anchors)
    offered_w = abs(curve.fixed_w) + sum(step.width_w for step in curve.steps)
    limit = offered_w * rules.price_cap_micro_per_mwh // MICRO
    if abs(curve.fixed_cost_micro_per_h) > limit:
        raise OfferError(
            f"offer {name} at bus {bus}: the fixed cost of {curve.fixed_cost_micro_per_h} micro-units per hour exceeds "
            f"the limit of {limit} (offered power times price cap); lower the fixed cost"
        )


@dataclass(frozen=True, slots=True)
class Offers(Record):
    """The content of an `interval_offers` transaction: curves of resources, in the order of their names."""

    interval: Interval
    curves: Annotated[tuple[tuple[str, Curve], ...], Size(0, ROWS_MAX)]

    def check(self) -> None:
        """Raise DecodeError unless resources are in ascending order."""
        check_ascending([name for name, _ in self.curves], "resources")


@dataclass(frozen=True, slots=True)
class Scheduled(Record):
    """A resource's schedule: its net injection, and the price at its bus.

    `reactive_var` is its injection of reactive power, if the market has chosen that within a range.
    A responder gets `room_micro` for the interval: the shadow price of its room, times its highest power.
    """

    ADDED: ClassVar[int] = 2
    resource: str
    power_w: Int64
    price: Int64
    reactive_var: Int64 | None = None
    room_micro: Int64 = 0


@dataclass(frozen=True, slots=True)
class _Appendix(Record):
    rows: Annotated[tuple[Scheduled, ...], Size(1, ROWS_MAX)]


_Numbers = Annotated[tuple[Int64, ...], Size(0, 4 * ROWS_MAX)]


@dataclass(frozen=True, slots=True)
class ScheduledLosses(Record):
    """The losses that a schedule produces, and the rows that priced them (see `coordinator.market.losses`).

    `surplus` is what the prices collect for marginal losses beyond the cost of the losses, in micro-units. The first
    two lists have an entry for each line end in the region, and the others for each connected part of the region.

    From protocol version 6 on, day-ahead positions add `of_positions`. The regions `shared_among` pool their sums.
    """

    MAGIC: ClassVar[bytes] = b"\xffL"
    ADDED: ClassVar[int] = 2
    surplus: Int64
    around_w: _Numbers
    near_w: _Numbers
    limit_w: _Numbers
    passes: _Numbers
    loss_w: _Numbers
    shadow_price: _Numbers
    of_positions: Int64 = 0
    shared_among: tuple[str, ...] = ()

    def check(self) -> None:
        """Raise DecodeError unless the lists fit together."""
        per_zone = (self.limit_w, self.passes, self.loss_w, self.shadow_price)
        if len(self.around_w) != len(self.near_w) or len({*map(len, per_zone)}) != 1:
            raise DecodeError("the lists about losses differ in length")


@dataclass(frozen=True, slots=True)
class ScheduledDivision(Record):
    """A bidding feeder's export at its head, after its losses, and its parent's price there.

    `gap_micro_per_h` is how much more the feeder could have earned at this price.
    """

    MAGIC: ClassVar[bytes] = b"\xffD"
    export_w: Int64
    price: Int64
    gap_micro_per_h: Height


@dataclass(frozen=True, slots=True)
class FeederRoom(Record):
    """What the room for the stated losses of bidding feeders costs a region in both stages. No price collects it.

    If such room has a price, each coupled region states this, even without a cost of its own. Their demand shares it.
    """

    MAGIC: ClassVar[bytes] = b"\xffF"
    cost_micro: Int64


def _read_appendix(reader: Reader) -> tuple[Scheduled, ...]:
    """No number of rows begins like the `MAGIC` of the later parts."""
    return () if reader.peek(1) in (b"", b"\xff") else _Appendix.read(reader).rows


_Appended = Annotated[
    tuple[Scheduled, ...], Form(lambda rows: _Appendix(rows).encode() if rows else b"", _read_appendix)
]
"""Rows that take no bytes if there are none. Schedules of protocol version 1 therefore keep their encoding."""


def _if_marked(kind: type[Record]) -> Form:
    """Return the form of an optional record that takes no bytes if it is absent. Its `MAGIC` announces it."""
    return Form(
        lambda record: b"" if record is None else record.encode(),
        lambda reader: kind.read(reader) if reader.peek(len(kind.MAGIC)) == kind.MAGIC else None,
    )


@dataclass(frozen=True, slots=True)
class Schedule(Record):
    """SCHEDULE: the schedule of each resource, and the `transfer` that the region receives from the other regions.

    If the transfer is negative, the region pays. `unoffered` has the prices of the resources without an offer. These
    get no instruction, and their metered energy is billed against a schedule of 0. The transfer includes the amount
    `for_positions`.
    """

    transfer: Int64
    rows: Annotated[tuple[Scheduled, ...], Size(0, ROWS_MAX)]
    unoffered: _Appended = ()
    losses: Annotated[ScheduledLosses | None, _if_marked(ScheduledLosses)] = None
    limits: Annotated[ScheduledLimits | None, _if_marked(ScheduledLimits)] = None
    for_positions: Annotated[ForPositions | None, _if_marked(ForPositions)] = None
    voltages: Annotated[ScheduledVoltages | None, _if_marked(ScheduledVoltages)] = None
    suspension: Annotated[Suspension | None, _if_marked(Suspension)] = None
    division: Annotated[ScheduledDivision | None, _if_marked(ScheduledDivision)] = None
    feeder_room: Annotated[FeederRoom | None, _if_marked(FeederRoom)] = None
    borders: Annotated[Borders | None, _if_marked(Borders)] = None

    def check(self) -> None:
        """Raise DecodeError unless resources are in ascending order."""
        check_ascending([row.resource for row in self.rows], "resources")
        check_ascending([row.resource for row in self.unoffered], "resources")

    @property
    def surplus_micro(self) -> int:
        """What demand gets back, or pays if negative: the surplus from losses, less the cost of `feeder_room`."""
        of_losses_micro = self.losses.surplus + self.losses.of_positions if self.losses else 0
        return of_losses_micro - (self.feeder_room.cost_micro if self.feeder_room else 0)

    @property
    def bought_losses_w(self) -> int:
        """All losses that the region buys. Its net export is the sum of its rows less these."""
        at_border_w = sum(self.suspension.border_losses_w) if self.suspension else 0
        return at_border_w + (sum(self.losses.loss_w) if self.losses else 0)


@dataclass(frozen=True, slots=True)
class Stuck(Record):
    """A register that is stuck at `register_wh` in an interval, or just before or after it. Injection is positive.

    `scheduled_wh` is its equal part of the schedule among the resource's `points`. Once the register has caught up,
    `share_wh` is the interval's share of the rise, and replaces `counted_wh`.
    """

    device: str
    register_wh: Height
    points: Uint32
    scheduled_wh: Int64
    stands_still: bool = True
    counted_wh: Int64 = 0
    share_wh: Int64 | None = None

    @property
    def billed_wh(self) -> int:
        return self.scheduled_wh if self.share_wh is None else self.share_wh

    def check(self) -> None:
        """Raise DecodeError if the resource has no point."""
        if not self.points:
            raise DecodeError("a stuck register needs a metering point")


@dataclass(frozen=True, slots=True)
class Metered(Record):
    """The metered energy of a resource or a tie-line, injection positive.

    `substituted` is True if the energy includes an estimate, because readings are missing or a meter is suspected.
    `estimated_wh` says how much is estimated, and is never negative. This amount has two parts: the scheduled energy
    that replaces missing readings, and the corrections for suspected meters.
    """

    ADDED: ClassVar[int] = 1
    resource: str
    energy_wh: Int64
    substituted: bool = False
    estimated_wh: Int64 = 0
    stuck: tuple[Stuck, ...] = ()


@dataclass(frozen=True, slots=True)
class Flows(Record):
    """The injected and the withdrawn energy of some resources in a bill, in Wh.

    A resource has one pair for every `step_s` seconds without a schedule before the interval, and one for the interval.
    """

    step_s: Height
    rows: tuple[tuple[str, tuple[tuple[Height, Height], ...]], ...]


@dataclass(frozen=True, slots=True)
class Bill(Record):
    """METERED: metered energy, computed from the readings in the region's blocks up to `readings_height`.

    From protocol version 3 on, `flows` may hold encoded `Flows`.
    """

    readings_height: Height
    rows: Annotated[tuple[Metered, ...], Size(0, ROWS_MAX)]
    flows: Rest = b""

    def check(self) -> None:
        """Raise DecodeError unless resources are in ascending order."""
        check_ascending([row.resource for row in self.rows], "resources")


@dataclass(frozen=True, slots=True)
class TieMeters(Record):
    """TIES: metered energy at the region's ends of tie-lines."""

    rows: Annotated[tuple[Metered, ...], Size(0, ROWS_MAX)]

    def check(self) -> None:
        """Raise DecodeError unless the rows are plain readings, in ascending order of their tie-lines."""
        if any(row.stuck for row in self.rows):
            raise DecodeError("only a bill can name stuck registers")
        check_ascending([row.resource for row in self.rows], "tie-lines")


@dataclass(frozen=True, slots=True)
class BillTotals(Record):
    """TOTALS: two sums over the bills of all resources in an interval.

    `deviation_wh` is the billed injection minus the scheduled injection. `energy_wh` adds up the absolute values of the
    billed energy.
    """

    deviation_wh: Int128
    energy_wh: Int128


def credit(power_w: int, price: int, metered_wh: int, duration_s: int, imbalance_spread: int) -> int:
    """Return what a resource receives for an interval, in micro-units. A negative amount means that it pays.

        scheduled * LMP + (metered - scheduled) * imbalance price

    If the resource injects more than scheduled, the imbalance price is the LMP minus the spread. If it injects less,
    the price is the LMP plus the spread. A deviation therefore never earns more than the LMP. The result is rounded
    once, half to even.
    """
    scheduled = power_w * duration_s
    deviation = metered_wh * WATT_SECONDS_PER_WH - scheduled
    imbalance_price = price - imbalance_spread if deviation > 0 else price + imbalance_spread
    exact = scheduled * price + deviation * imbalance_price
    return divide_half_even(exact, WATT_SECONDS_PER_MWH << PRICE_BITS)


def worth_micro(energy_wh: int, price: int) -> int:
    """Return energy times a price, rounded once, half to even."""
    return divide_half_even(energy_wh * WATT_SECONDS_PER_WH * price, WATT_SECONDS_PER_MWH << PRICE_BITS)


def is_plausible(energy_wh: int, duration_s: int) -> bool:
    """Return True if a resource could have injected or withdrawn this much energy.

    Implausible readings are treated as missing.
    """
    return abs(energy_wh) * WATT_SECONDS_PER_WH <= RESOURCE_MAX_W * duration_s


def scheduled_wh(power_w: int, duration_s: int, silent: int = 1, points: int = 1) -> int:
    """Return the scheduled energy in Wh that replaces missing readings.

    The result is scheduled energy * silent / points. For example, if 1 of 4 metering points has no reading, it is a
    quarter of the scheduled energy.
    """
    return divide_half_even(power_w * duration_s * silent, WATT_SECONDS_PER_WH * points)


@dataclass(frozen=True, slots=True)
class Setpoint(Record):
    """The instruction to one resource for one interval.

    The instructions form a Merkle tree, and `Dispatch` holds its root. The Merkle proof of one instruction contains
    hashes of other instructions. Without the salt, the recipient could discover those instructions by hashing guesses.
    """

    ADDED: ClassVar[int] = 1
    interval: Interval
    resource: str
    power_w: Int64
    price: Int64
    salt: Salt
    reactive_var: Int64 | None = None


def setpoints(interval: Interval, rows: Iterable[Scheduled], secret: bytes) -> list[bytes]:
    """Return the encoded instructions of a schedule, in row order. `secret` is the secret of the region's chain."""
    salts = ((row, salt_of(secret, interval.encode() + row.resource.encode())) for row in rows)
    return [
        Setpoint(interval, row.resource, row.power_w, row.price, salt, row.reactive_var).encode() for row, salt in salts
    ]


@dataclass(frozen=True, slots=True)
class Dispatch(Record):
    """The event `dispatch` of a region's chain: the number of instructions for an interval, and their Merkle root.

    The event `limits` says the same about the interval's `LimitOrder`s.
    """

    interval: Interval
    root: Hash
    count: Uint32

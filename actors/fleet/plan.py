"""The plan of a fleet: its resources and their offers, stores, meters, and the devices that misbehave.

Two fleets with the same plan and the same instructions have the same keys, offers and readings. This remains true if a
plan is divided among several fleets (see `shards`), because each random number depends only on the seed and the name of
a device or resource.

Power is in W, and is positive for injection. Energy is in Wh, and prices are in micro-units per MWh.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from functools import cached_property
from typing import NamedTuple

from actors.fleet.errors import FleetError
from coordinator.interval.conduct.meter_names import INJECTED, WITHDRAWN
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import INT64_MAX

PER_MILLE = 1000
MILLION = 1_000_000
LOAD, UNIT, BATTERY, CONVERTER = "load-", "unit-", "battery-", "converter-"
"""The names of loads, units, batteries and converters begin with these prefixes."""
TANK, CHP = "tank-", "chp-"
STORES = (BATTERY, TANK, CHP, "vehicle-", "heat-pump-", "electrolyser-", "water-pump-", "storage-")
"""The names of stores begin with one of these prefixes."""


class Lie(IntEnum):
    """Common ways in which a meter is wrong. The ledger detects and refuses all of them except SLOW."""

    REPEATED = 1
    """The meter repeats its register value and its timestamp from the previous interval."""
    SENTINEL = 2
    """The register shows 2**32 - 1 Wh, which broken meters send for "no value"."""
    BACKWARDS = 3
    """The register falls while energy flows."""
    FORGED = 4
    """The reading is signed with a wrong key."""
    SLOW = 5
    """The register counts only a part of the energy. The readings of a single meter do not reveal this."""


@dataclass(frozen=True, slots=True)
class Lying:
    """A fault in which some household meters send false readings, in the intervals that start in [from_s, until_s).

    `share_ppm` is the share of household meters that lie, in millionths. Each lying meter picks one entry of `lies` and
    sticks to it. `shown_per_mille` applies to slow meters: at 500, they show half of the energy.
    """

    share_ppm: int
    lies: tuple[Lie, ...] = (Lie.REPEATED, Lie.SENTINEL, Lie.BACKWARDS, Lie.FORGED)
    from_s: int = 0
    until_s: int = INT64_MAX
    shown_per_mille: int = PER_MILLE // 2

    def __post_init__(self) -> None:
        _check_share(self.share_ppm)
        if not self.lies:
            raise FleetError("lying: name at least one way to lie")
        if not 0 <= self.shown_per_mille <= PER_MILLE:
            raise FleetError(f"lying: shown_per_mille is {self.shown_per_mille}; give 0 to {PER_MILLE}")


@dataclass(frozen=True, slots=True)
class Late:
    """A fault in which some household meters deliver readings late, in the intervals that start in [from_s, until_s).

    `share_ppm` is the share of household meters that are late, in millionths. The late meters are chosen at random for
    each interval. A meter delivers its late readings together with the next reading that is on time. No meter is late
    in the last interval of the plan, so no reading is lost.
    """

    share_ppm: int
    from_s: int = 0
    until_s: int = INT64_MAX

    def __post_init__(self) -> None:
        _check_share(self.share_ppm)


@dataclass(frozen=True, slots=True)
class PlannedStrategy:
    """A user's class that makes the offers of a unit, see `strategies`.

    `unit` is the id of a unit or the name of a store. `code` is the module's source, or None for an installed module.
    The units of a `firm` share one object. With `prices_minimum`, the mark-up of an offer's first step also applies to
    the unit's fixed power. Gateways offer that power at cost.
    """

    unit: str
    module: str
    class_name: str
    parameters: Mapping[str, object]
    code: str | None = None
    firm: tuple[str, ...] = field(default=(), kw_only=True)
    prices_minimum: bool = field(default=False, kw_only=True)


class PlannedPrice(NamedTuple):
    """The power and the price that a plan expects of a unit. The market may miss that power by `slack_w`."""

    power_w: int
    price_micro_per_mwh: int
    slack_w: int


@dataclass(frozen=True, slots=True)
class Position:
    """What a unit has sold a day ahead for an interval. `price` has the unit of schedules.

    `forecast_w` is the most power that it expected. The day-ahead market may have held the unit below or above its
    best power, for reserve or for a later ramp. `held` is then -1 or 1, and the unit moves towards that power only at a
    price beyond `held_micro_per_mwh`.

    A ramp may be exceeded by `tolerance_w` to reach the position, which is rounded. As far as its ramps allow, the
    unit stays in `corridor_w`, from which it can follow its later schedule. If no offer is marginal at the positions,
    one unit `anchors` the day-ahead price. A unit at the end of a ramp offers that price as `planned`.
    """

    power_w: int
    price: int
    forecast_w: int
    reserve_micro_per_h: int = 0
    held: int = 0
    held_micro_per_mwh: int = 0
    tolerance_w: int = 0
    corridor_w: tuple[int, int] | None = None
    anchors: bool = False
    planned: PlannedPrice | None = None


@dataclass(frozen=True, slots=True)
class Course:
    """A unit's course through a market in two stages. All tables are by the number of the interval.

    `ramps_w` is the most by which its power rises and falls from one interval to the next, beginning at `before_w`.
    `ahead` has the true costs for which a strategy offers a day ahead, at the first interval of each day.
    If a planned unit has a strategy, `running` has its true costs if it runs, without regard to its later schedule.
    """

    positions: dict[int, Position] = field(default_factory=dict)
    ramps_w: tuple[int, int] | None = None
    before_w: int | None = None
    ahead: dict[int, tuple[tuple[Interval, Curve], ...]] = field(default_factory=dict)
    running: dict[int, Curve] = field(default_factory=dict)


class Settled(NamedTuple):
    """A resource in one interval of a simulation. `price` has the unit of schedules, and `profit` is in money."""

    power_w: int
    price: int
    profit: float


@dataclass(frozen=True, slots=True)
class PlannedResource:
    """A unit or a load with one offer for each interval.

    `curves` has these offers. If the unit has a `strategy`, `curves` only describes the unit's true cost, and the
    strategy makes the actual offers.

    `injected` is true if the resource has a meter for injection. `withdrawn` is the number of its meters for
    withdrawal. If there are several, each belongs to a household. If `feeder` is true, a feeder meter also measures the
    households' total.

    A unit with a `course` has sold a day ahead. Its `curves` are its true costs before its ramps narrow them.
    If a plan narrows the `curves` of a unit with a strategy, `running` has its true costs in its whole range.
    """

    name: str
    curves: Sequence[Curve]
    injected: bool
    withdrawn: int = 0
    feeder: bool = False
    strategy: PlannedStrategy | None = None
    course: Course | None = None
    running: Sequence[Curve] = ()
    planned_prices: Mapping[int, PlannedPrice] = field(default_factory=dict)
    """By the number of each interval in which a plan holds the unit for a ramp or for reserve."""

    @property
    def meters(self) -> int:
        return self.injected + self.withdrawn + self.feeder

    def during(self, numbers: range) -> PlannedResource:
        """Return a resource without a `course` or `running` in some intervals."""
        prices = {at - numbers.start: self.planned_prices[at] for at in numbers if at in self.planned_prices}
        return replace(self, curves=tuple(self.curves[at % len(self.curves)] for at in numbers), planned_prices=prices)


class StoreCosts(NamedTuple):
    """The costs of a store in micro-units: per MWh at its bus, per spilled MWh, and per MWh that it holds for an hour.

    `shadow` acts like `holding` in plans and offers. It stands for the price of a budget, and nobody pays it.
    `fixed` is a cost per hour. Each of the `kinks` has an injection in W, and the extra cost of each MWh that is
    farther from zero. A store has the same kinks in all intervals.
    """

    charge: int = 0
    discharge: int = 0
    spill: int = 0
    holding: int = 0
    shadow: int = 0
    fixed: int = 0
    kinks: tuple[tuple[int, int], ...] = ()

    def marginal_at(self, power_w: int) -> StoreCosts:
        """Return the costs whose price for the direction of this injection is its marginal cost."""
        if not self.kinks:
            return self
        charge = self.charge + sum(rise for kink_w, rise in self.kinks if power_w < kink_w < 0)
        discharge = self.discharge + sum(rise for kink_w, rise in self.kinks if 0 < kink_w < power_w)
        return self._replace(charge=charge, discharge=discharge, kinks=())

    def per_h(self, power_w: float, spill_w: float, level_wh: float) -> float:
        """Return the money per hour of an interval that ends at this level."""
        moved = self.discharge * max(power_w, 0) + self.charge * max(-power_w, 0)
        for kink_w, rise in self.kinks:
            moved += rise * max(power_w - kink_w if kink_w > 0 else kink_w - power_w, 0)
        return (moved + self.spill * spill_w + self.holding * level_wh + self.fixed * MILLION) / MILLION**2


NO_COSTS = StoreCosts()


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of a store in one interval.

    The store can withdraw up to `charge_w` and inject up to `discharge_w`. `used_wh` is the energy that its owner
    consumes in the interval, for example by driving. A negative value adds energy. At the end, the store must hold at
    least `least_wh`. `solar_w` is the output of any solar panels behind the same meter.

    A store that `is_sealed` may spill its inflow, but must discharge any other energy for which it will have no room.
    """

    charge_w: int
    discharge_w: int = 0
    used_wh: int = 0
    least_wh: int = 0
    solar_w: int = 0
    costs: StoreCosts = NO_COSTS
    is_sealed: bool = False

    @property
    def may_spill_early(self) -> bool:
        """True if spilling the inflow can pay before the store is full."""
        return self.used_wh < 0 and (self.is_sealed or any(self.costs))


class Physics(NamedTuple):
    """The capacity of a store in one interval, its efficiencies, and the share of its energy that it keeps."""

    capacity_wh: int
    charge_ppm: int
    discharge_ppm: int
    kept_ppm: int


class Target(NamedTuple):
    """The plan of a store for one interval. Levels are in thousandths of a watt-second.

    The store expects to inject `power_w` at `price_micro_per_mwh`, and to end at `level`. The market cannot serve later
    demand if it ends below `reserved_level`, and the store cannot keep its own later limits below `lowest_level`.

    `value_micro_per_mwh` is the marginal value of its energy: the water value. `highest_micro_per_mwh` is the highest
    such value before the store next runs empty, and `lowest_micro_per_mwh` the lowest before it is next full.

    With losses or voltages, the market may miss the power by `tolerance_w`.
    The store `meets_feeder_rows` if a voltage or a current limits it in some interval of its plan.
    Behind such a limit, the market may miss the price by `tolerance_micro_per_mwh`.

    If the plan knows that a strategy will add `mark_up_micro_per_mwh`, the price lacks that amount.
    Runs store a target as a list, so `until_bound` and `unplanned_w` of earlier releases keep their places.
    """

    power_w: int
    price_micro_per_mwh: int
    level: int
    reserved_level: int
    lowest_level: int
    value_micro_per_mwh: int
    highest_micro_per_mwh: int
    lowest_micro_per_mwh: int
    tolerance_w: int = 0
    until_bound: int = 0
    meets_feeder_rows: bool = False
    mark_up_micro_per_mwh: int = 0
    unplanned_w: int = 0
    tolerance_micro_per_mwh: int = 0


class Handover(NamedTuple):
    """The level with which a store begins a part of a run, and the price at which the whole run values its energy."""

    level: int
    value_micro_per_mwh: int


@dataclass(frozen=True, slots=True)
class PlannedStore:
    """A device that can withdraw energy now and use it later, such as a battery, a vehicle or a heat pump.

    `limits` has one entry per interval and repeats: with 24 hourly entries, every day has the same limits. `stored_wh`
    is the energy at the start. `charge_per_mille` and `discharge_per_mille` are the efficiencies of charging and
    discharging, in thousandths. `kept_ppm` models self-discharge: at 990,000, the store loses 1% of its energy in each
    interval. If `expected_micro_per_mwh` is set, the store always expects this price, whatever the forecast says.

    `fuel_micro_per_mwh` is set for a store that burns fuel, such as a combined heat and power plant with a heat tank.
    It is the fuel cost of each injected MWh. Such a plant fills its tank while it injects electricity, and cannot turn
    the stored heat back into electricity.

    Every store has one meter for injection and one for withdrawal. A `strategy` can change its offers.

    A store that follows the look-ahead has `physics`, which repeats like `limits` and is finer than the fields above.
    In a run, it also has `targets`, one for each interval. Any other store is a price taker, and plans alone.

    In a part of a run, the store begins with its `handover`. `stored_wh` is then the first energy of the whole run.
    """

    name: str
    limits: tuple[Limits, ...]
    capacity_wh: int
    stored_wh: int
    charge_per_mille: int = 950
    discharge_per_mille: int = 950
    kept_ppm: int = MILLION
    expected_micro_per_mwh: int | None = None
    fuel_micro_per_mwh: int | None = None
    strategy: PlannedStrategy | None = None
    physics: tuple[Physics, ...] = ()
    targets: tuple[Target, ...] = ()
    handover: Handover | None = None

    def __post_init__(self) -> None:
        if self.capacity_wh <= 0 or any(min(one.charge_w, one.discharge_w, one.solar_w) < 0 for one in self.limits):
            raise FleetError(f"{self.name}: capacity must be positive, and power limits must not be negative")
        if not 0 <= self.stored_wh <= self.capacity_wh:
            raise FleetError(f"{self.name}: it cannot start with {self.stored_wh} Wh; give 0 to {self.capacity_wh} Wh")
        if self.charge_per_mille <= 0 or not 0 < self.discharge_per_mille <= PER_MILLE:
            raise FleetError(
                f"{self.name}: efficiencies must be positive, and discharge_per_mille must not exceed {PER_MILLE}"
            )
        if self.charge_per_mille > PER_MILLE and any(one.discharge_w for one in self.limits):
            raise FleetError(f"{self.name}: it would inject more than it withdraws; lower the efficiency of charging")
        if not 0 < self.kept_ppm <= MILLION:
            raise FleetError(f"{self.name}: it loses all its energy in an interval; lower its losses")

    @property
    def direction(self) -> int:
        """The sign of the power while the store fills up.

        It is normally -1 (withdrawal). For a store that burns fuel it is 1, because its tank fills while it injects.
        """
        return -1 if self.fuel_micro_per_mwh is None else 1

    def charging_price(self, price_micro_per_mwh: int) -> int:
        """Return the cost of charging one MWh at this market price. A negative cost counts as zero.

        For a store that burns fuel, this is the cost of the fuel less the revenue for the electricity.
        """
        return max(0, (self.fuel_micro_per_mwh or 0) - self.direction * price_micro_per_mwh)

    def limits_in(self, number: int) -> Limits:
        """Return the limits in the interval with this number."""
        return self.limits[number % len(self.limits)]

    def physics_in(self, number: int) -> Physics:
        """Return the capacity and the losses in the interval with this number."""
        if self.physics:
            return self.physics[number % len(self.physics)]
        charge_ppm = self.charge_per_mille * PER_MILLE
        return Physics(self.capacity_wh, charge_ppm, self.discharge_per_mille * PER_MILLE, self.kept_ppm)

    @property
    def has_costs(self) -> bool:
        return any(limits.costs != NO_COSTS for limits in self.limits)

    @property
    def first_level(self) -> int:
        """The energy before the first interval, in thousandths of a watt-second."""
        return self.handover.level if self.handover else self.stored_wh * 3600 * PER_MILLE

    def during(self, numbers: range) -> PlannedStore:
        """Return the store in some intervals. It keeps `stored_wh`, from which the value of its last energy counts."""
        limits = tuple(map(self.limits_in, numbers))
        physics = tuple(map(self.physics_in, numbers)) if self.physics else ()
        return replace(self, limits=limits, physics=physics, targets=self.targets[numbers.start : numbers.stop])

    def ending_below(self, most_wh: int, count: int) -> PlannedStore:
        """Return the store that may hold at most this energy after the last of `count` intervals."""
        *physics, last = map(self.physics_in, range(count))
        return replace(self, physics=(*physics, last._replace(capacity_wh=min(last.capacity_wh, most_wh))))

    @property
    def is_price_taker(self) -> bool:
        return not self.physics

    @property
    def planned_prices(self) -> tuple[int, ...]:
        return tuple(target.price_micro_per_mwh for target in self.targets)

    def as_price_taker(self) -> PlannedStore:
        return replace(self, physics=())

    @property
    def injected(self) -> bool:
        return True

    @property
    def withdrawn(self) -> int:
        return 1

    @property
    def feeder(self) -> bool:
        return False

    @property
    def meters(self) -> int:
        return 2


Planned = PlannedResource | PlannedStore


@dataclass(frozen=True, slots=True)
class PlannedTie:
    """The meter at this region's end of a tie-line.

    The meter can be faulty in the intervals that start in [from_s, until_s). If `shown_per_mille` is 500, it shows only
    half of the energy in those intervals.
    """

    name: str
    shown_per_mille: int = PER_MILLE
    from_s: int = 0
    until_s: int = INT64_MAX

    @property
    def registers(self) -> tuple[str, str]:
        """The names of the two registers that measure the energy flowing into and out of this region's grid."""
        return self.name + INJECTED, self.name + WITHDRAWN


@dataclass(frozen=True)
class FleetPlan:
    """The resources of one region for consecutive intervals.

    `owner` submits the offers of all resources. It owns most of them, and acts as the agent of the other owners.

    `forecast_micro_per_mwh` maps the name of each store to the prices that it expects, one per interval.
    """

    region: str
    owner: str
    seed: int
    intervals: tuple[Interval, ...]
    resources: tuple[PlannedResource, ...]
    stores: tuple[PlannedStore, ...] = ()
    forecast_micro_per_mwh: Mapping[str, tuple[int, ...]] = field(default_factory=dict)
    lying: tuple[Lying, ...] = ()
    late: tuple[Late, ...] = ()
    ties: tuple[PlannedTie, ...] = ()
    """The metered tie-lines. Most runs have none."""
    identity: bytes = b""
    """The digest of the plan before it got the offers of a day, or empty bytes."""
    strategy_forecasts: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """The prices that the strategy of a resource may read, in micro-units per MWh for each interval."""
    rehearsed: Mapping[str, Sequence[Settled]] = field(default_factory=dict)
    """The results of each resource with a strategy in its run's rehearsal, if any."""

    def __post_init__(self) -> None:
        count = len(self.intervals)
        if not count:
            raise FleetError(f"fleet of {self.region}: the plan has no interval; give at least one")
        if any(
            later.start_s != earlier.end_s for earlier, later in zip(self.intervals, self.intervals[1:], strict=False)
        ):
            raise FleetError(f"fleet of {self.region}: intervals must follow one another without gaps")
        if len({interval.duration_s for interval in self.intervals}) != 1:
            raise FleetError(f"fleet of {self.region}: all intervals must have the same length")
        for resource in self.resources:
            if len(resource.curves) != count:
                raise FleetError(
                    f"{resource.name}: {len(resource.curves)} curves for {count} intervals; give one for each"
                )
        price_takers = (store for store in self.stores if store.is_price_taker)
        if any(len(self.forecast_micro_per_mwh.get(store.name, ())) != count for store in price_takers):
            raise FleetError(f"fleet of {self.region}: stores need a forecast price for each of {count} intervals")
        if len({entry.name for entry in self.entries}) != len(self.entries):
            raise FleetError(f"fleet of {self.region}: a resource is given twice; remove one")

    @property
    def duration_s(self) -> int:
        """The length of an interval."""
        return self.intervals[0].duration_s

    @property
    def entries(self) -> tuple[Planned, ...]:
        """Resources and stores, sorted by the bytes of their names. Offers and schedules have the same order."""
        return tuple(sorted((*self.resources, *self.stores), key=lambda entry: entry.name.encode()))

    @property
    def meters(self) -> int:
        """The number of meters of all resources."""
        return sum(entry.meters for entry in self.entries)

    @cached_property
    def digest(self) -> bytes:
        """The SHA-256 of the whole plan."""
        return self.identity or hashlib.sha256(repr(self).encode()).digest()

    def during(self, numbers: range) -> FleetPlan:
        """Return the plan of a fleet without strategies in some intervals. Its devices and their keys stay."""
        cut = slice(numbers.start, numbers.stop)
        return replace(
            self,
            intervals=self.intervals[cut],
            resources=tuple(resource.during(numbers) for resource in self.resources),
            stores=tuple(store.during(numbers) for store in self.stores),
            forecast_micro_per_mwh={name: prices[cut] for name, prices in self.forecast_micro_per_mwh.items()},
        )

    def position(self, interval: Interval) -> int:
        """Return the index of an interval in the plan. Raises FleetError if the plan does not have it."""
        offset = interval.start_s - self.intervals[0].start_s
        place = offset // self.duration_s
        if not 0 <= place < len(self.intervals) or self.intervals[place] != interval:
            raise FleetError(f"fleet of {self.region}: {interval} is not in its plan")
        return place

    def draw(self, purpose: str, name: str, size: int) -> bytes:
        """Return pseudo-random bytes for a device or resource. They are the same in every shard of the plan."""
        return drawn(self.seed, self.region, purpose, name, size)


def drawn(seed: int, place: str, purpose: str, name: str, size: int) -> bytes:
    """Return pseudo-random bytes that depend on all arguments."""
    head = f"gridaccord/fleet/{seed}/{place}/{purpose}/".encode()
    return hashlib.shake_256(head + name.encode()).digest(size)


def shards(plan: FleetPlan, count: int) -> tuple[FleetPlan, ...]:
    """Divide a plan into at most `count` shards with about the same number of meters. Shard 0 has the tie-lines.

    Raises FleetError if `count` is below 1.

    A resource stays in one shard with all its meters, so there are never more shards than resources. A plan without
    resources has one shard.
    """
    if count < 1:
        raise FleetError(f"fleet of {plan.region}: it cannot be divided into {count} shards; give 1 or more")
    entries = sorted(plan.entries, key=lambda entry: (-entry.meters, entry.name))
    members: list[set[str]] = [set() for _ in range(min(count, len(entries)) or 1)]
    meters = [0] * len(members)
    for entry in entries:
        lightest = meters.index(min(meters))
        members[lightest].add(entry.name)
        meters[lightest] += entry.meters
    first, *others = (_part(plan, names) for names in members)
    return (first, *(replace(other, ties=()) for other in others))


def _part(plan: FleetPlan, names: set[str]) -> FleetPlan:
    resources = tuple(entry for entry in plan.resources if entry.name in names)
    return replace(plan, resources=resources, stores=tuple(entry for entry in plan.stores if entry.name in names))


def _check_share(share_ppm: int) -> None:
    if not 0 <= share_ppm <= MILLION:
        raise FleetError(f"a share of {share_ppm} millionths is out of range; give 0 to {MILLION}")

"""Units, stores and their plan for one day, in integers. All of them are records, so they have one encoding.

Power is in W, energy in Wh, and money in micro-units. Times are counted in intervals, and ramps are per interval.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, NamedTuple

from coordinator.ledger.formats.codec import Int64, Record, Size, Uint32
from coordinator.market.offers import Offer, Step
from gridaccord_base.errors import GridAccordError

INTERVALS_MAX = 300
"""Five-minute intervals in the day of 25 hours on which the clocks go back."""
NO_LIMIT_W = 1 << 40
MILLION = 1_000_000
SECONDS_PER_HOUR = 3600
LARGE_FROM = 4000
"""A day is large if its units times its intervals exceed this."""
SMALL_UP_TO = 240
"""A day is small if its units times its intervals, with those of the look-ahead, are at most this."""
SEARCHED_UP_TO = 1000
"""One search covers several days if their units times their intervals are at most this."""
DEFAULT_NODES = 200
NODES_MAX = 10**9
GAP_MAX = 0.2
LARGE_GAP = 0.01
"""The gap that a large day is to reach if none is asked for."""
UNSEEN_GAP = 5e-5
"""A gap that is shown as 0.00%. The tolerances of the solver may cause it."""

Powers = Annotated[tuple[Int64, ...], Size(1, INTERVALS_MAX)]
"""One power for each interval of the day."""
Series = Annotated[tuple[Int64, ...], Size(0, INTERVALS_MAX)]
"""A value for each interval, or a single value for all. Without any, a default applies."""
Kinks = Annotated[tuple[tuple[Int64, Int64], ...], Size(0, 256)]
"""Each kink has an injection in W, and the extra price of each MWh that is farther from zero."""


class CommitmentError(GridAccordError, ValueError):
    """A unit, a plan or a message of the day-ahead stage breaks a rule."""


@dataclass(frozen=True, slots=True)
class Output(Record):
    """What a running unit can produce: `min_w` at `min_cost_micro_per_h`, and steps (width in W, price) above it."""

    min_w: Int64
    steps: Annotated[tuple[tuple[Int64, Int64], ...], Size(0, 256)] = ()
    min_cost_micro_per_h: Int64 = 0

    @property
    def max_w(self) -> int:
        return self.min_w + sum(width_w for width_w, _ in self.steps)

    @staticmethod
    def of(offer: Offer) -> Output:
        return Output(
            offer.fixed_w, tuple((width, price) for width, price in offer.steps), offer.fixed_cost_micro_per_h
        )

    def offer(self, name: str, bus: str, asset: str = "EUR") -> Offer:
        return Offer(name, bus, self.min_w, tuple(Step(*step) for step in self.steps), self.min_cost_micro_per_h, asset)


@dataclass(frozen=True, slots=True)
class State(Record):
    """A unit as the day begins: it has been on, or off, for `intervals`.

    `power_w` has the lowest and the highest power that a running unit may have then. With None, no ramp limits the
    first interval.
    """

    on: bool
    intervals: Uint32
    power_w: tuple[Int64, Int64] | None = None


@dataclass(frozen=True, slots=True)
class Unit(Record):
    """A unit that is switched on and off, or whose ramps are limited.

    * outputs      one for each interval, or a single one for all. With None, the unit cannot run in that interval
    * start_costs  pairs of (intervals off, cost), both ascending. The first cost also holds after a shorter time
    * start_w      the most power, with reserve, in the interval of a start
    * stop_w       the most power, with reserve, in the last interval before a stop
    * must_run     the unit is on in each interval in which it can run; `must_run_in` lists single such intervals
    * min_times_s  the minimum up and down time before rounding, for a market whose intervals are shorter

    Reserve is power that the unit could add within the interval, so it counts towards `ramp_up_w`.
    """

    ADDED = 1
    name: str
    outputs: Annotated[tuple[Output | None, ...], Size(1, INTERVALS_MAX)]
    before: State
    min_up: Uint32 = 1
    min_down: Uint32 = 1
    ramp_up_w: Int64 = NO_LIMIT_W
    ramp_down_w: Int64 = NO_LIMIT_W
    start_w: Int64 = NO_LIMIT_W
    stop_w: Int64 = NO_LIMIT_W
    start_costs: Annotated[tuple[tuple[Uint32, Int64], ...], Size(0, 16)] = ()
    stop_cost_micro: Int64 = 0
    must_run: bool = False
    max_reserve_w: Int64 = NO_LIMIT_W
    must_run_in: Annotated[tuple[Uint32, ...], Size(0, INTERVALS_MAX)] = ()
    min_times_s: tuple[Uint32, Uint32] | None = None

    def output(self, number: int) -> Output | None:
        """Return what the unit can produce in the interval with this number."""
        return self.outputs[number if len(self.outputs) > 1 else 0]

    def with_outputs(self, outputs: Sequence[Output | None]) -> Unit:
        """Return the unit with these outputs. If all intervals have the same output, it keeps only one."""
        return replace(self, outputs=tuple(outputs if len(set(outputs)) > 1 else outputs[:1]))

    def has_to_run(self, number: int) -> bool:
        return (self.must_run or number in self.must_run_in) and self.output(number) is not None


class StoreInterval(NamedTuple):
    """A store in one interval. Prices are per MWh: at its bus, spilled, or held for an hour."""

    min_wh: int
    max_wh: int
    charge_ppm: int
    discharge_ppm: int
    kept_ppm: int
    solar_w: int = 0
    charge_price: int = 0
    discharge_price: int = 0
    spill_price: int = 0
    holding_price: int = 0

    @property
    def prices(self) -> tuple[int, int, int, int]:
        return self.charge_price, self.discharge_price, self.spill_price, self.holding_price


@dataclass(frozen=True, slots=True)
class Store(Record):
    """A store. It must end the day with at least `final_wh`. Inflow that does not fit is spilled.

    Efficiencies are in parts per million. `kept_ppm` is the share of the energy that is left after one interval.
    Unless a store `has_fine_energy`, each interval rounds its energy down to a Wh, as before protocol version 4.

    * series      none, or one for each field of `StoreInterval`. An empty series leaves the store's own value, or 0
    * burns_fuel  the store injects while it fills, and a cooler removes the heat that does not fit
    * is_sealed   the store must discharge the energy for which it will have no room

    If it `has_true_room`, downward reserve that replaces a discharge needs room for the spared losses too.
    """

    ADDED = 6
    name: str
    min_wh: Int64
    max_wh: Int64
    initial_wh: Int64
    final_wh: Int64
    charge_w: Powers
    discharge_w: Powers
    inflow_w: Powers
    charge_ppm: Uint32 = MILLION
    discharge_ppm: Uint32 = MILLION
    kept_ppm: Uint32 = MILLION
    has_fine_energy: bool = False
    series: Annotated[tuple[Series, ...], Size(0, len(StoreInterval._fields))] = ()
    kinks: Kinks = ()
    burns_fuel: bool = False
    is_sealed: bool = False
    has_true_room: bool = False

    @property
    def is_plain(self) -> bool:
        """True if the store has no costs and no source of its own, and its limits and losses never change."""
        return not (self.series or self.kinks or self.burns_fuel or self.is_sealed)

    def at(self, number: int) -> StoreInterval:
        """Return the limits, losses and prices in the interval with this number."""
        usual = StoreInterval(self.min_wh, self.max_wh, self.charge_ppm, self.discharge_ppm, self.kept_ppm)
        if not self.series:
            return usual
        pairs = zip(self.series, usual, strict=True)
        return StoreInterval._make([values[number % len(values)] if values else default for values, default in pairs])

    @property
    def intervals(self) -> list[StoreInterval]:
        return [*map(self.at, range(len(self.inflow_w)))]

    def least_wh(self, number: int) -> int:
        """Return the lowest energy after an interval."""
        return self.final_wh if number == len(self.inflow_w) - 1 else self.at(number).min_wh

    def with_intervals(self, intervals: Sequence[StoreInterval]) -> Store:
        """Return the store with these values, in as few series as possible."""
        pairs = zip(zip(*intervals, strict=True), replace(self, series=()).at(0), strict=True)
        series = tuple(values if len({*values}) > 1 else tuple({*values} - {usual}) for values, usual in pairs)
        return replace(self, series=series if any(series) else ())


@dataclass(frozen=True, slots=True)
class Unused(Record):
    """The least that a store spills in each interval, and the solar power that it curtails. An empty series is 0."""

    spilled_w: Series = ()
    curtailed_w: Series = ()

    def at(self, number: int) -> tuple[int, int]:
        return self.spilled_w[number] if self.spilled_w else 0, self.curtailed_w[number] if self.curtailed_w else 0


ALL_USED = Unused()


@dataclass(frozen=True, slots=True)
class Worth(Record):
    """The value of the energy that a store has left when the look-ahead ends.

    Energy up to `least_wh` is worth the price cap. `steps` has the width in Wh and the price of the energy above it.
    `day_end_price` is the water value as the day itself ends. It only chooses among equally good day-ahead prices.
    """

    ADDED = 1
    least_wh: Int64 = 0
    steps: Annotated[tuple[tuple[Int64, Int64], ...], Size(0, 256)] = ()
    day_end_price: Int64 = 0


@dataclass(frozen=True, slots=True)
class Assets(Record):
    """The units and stores of one region, for a day of `count` intervals."""

    count: Uint32
    duration_s: Uint32
    units: tuple[Unit, ...]
    stores: tuple[Store, ...] = ()


def is_large(regions: Iterable[Assets]) -> bool:
    return sum(len(assets.units) * assets.count for assets in regions) > LARGE_FROM


def is_small(unit_intervals: int) -> bool:
    return 0 < unit_intervals <= SMALL_UP_TO


class Effort(NamedTuple):
    """A region's turn ends once its plan is within the share `gap` of the bound, or its searches have used `nodes`."""

    gap: float | None = None
    nodes: int = DEFAULT_NODES


USUAL_EFFORT = Effort()


def gap_between(cost: float, bound: float) -> float:
    return max(cost - bound, 0) / (max(abs(cost), abs(bound)) or 1)


@dataclass(frozen=True, slots=True)
class UnitPlan(Record):
    """For each interval: whether a unit runs, its expected power, and the reserve that it holds.

    `end_w` has the lowest and the highest power in the last interval from which the unit can follow its look-ahead.
    """

    ADDED = 1
    on: Annotated[tuple[bool, ...], Size(1, INTERVALS_MAX)]
    power_w: Powers
    reserve_w: Powers
    end_w: tuple[Int64, Int64] | None = None


@dataclass(frozen=True, slots=True)
class Plan(Record):
    """A region's plan, in the order of its `Assets`. The power of a store is positive if it injects.

    `unused` has an entry for each store, or none if all of them use what they can.
    """

    ADDED = 1
    units: tuple[UnitPlan, ...]
    stores: tuple[Powers, ...] = ()
    unused: tuple[Unused, ...] = ()

    @staticmethod
    def of(units: Iterable[UnitPlan], stores: Sequence[tuple[Powers, Unused]]) -> Plan:
        unused = tuple(unused for _, unused in stores)
        return Plan(tuple(units), tuple(power_w for power_w, _ in stores), unused if {*unused} - {ALL_USED} else ())

    @property
    def store_plans(self) -> list[tuple[Powers, Unused]]:
        return [*zip(self.stores, self.unused or [ALL_USED] * len(self.stores), strict=False)]

    def reserve_w(self, number: int) -> int:
        """Return the reserve that the region holds in the interval with this number."""
        return sum(unit.reserve_w[number] for unit in self.units)


class Directive(NamedTuple):
    """What a unit is to do in an interval of real time: be `on`, and perhaps leave its planned power for a setpoint.

    `output` has its costs if it is to give power that it has not registered, as after an early repair.
    """

    on: bool
    setpoint_w: int | None = None
    output: Output | None = None

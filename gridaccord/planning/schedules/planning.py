"""Plans the days of a case in this process. Each day begins in the state in which the day before ends."""

from __future__ import annotations

import hashlib
from bisect import bisect_right
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import accumulate, pairwise
from statistics import fmean
from types import MappingProxyType
from typing import NamedTuple

from actors.fleet.bidders import held_prices
from actors.fleet.plan import PlannedPrice
from coordinator.extensions.day_ahead.books import DayPlan, SidePayment
from coordinator.interval.statements.schedules import STEPS_MAX
from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.curved_losses import NOTABLE_ERROR_PER_MWH
from coordinator.market.offers import MarketRules, Offer
from coordinator.scheduling.bands import (
    Band,
    begun,
    continued,
    state_after,
    tight_intervals,
    within,
)
from coordinator.scheduling.costs import day_cost_micro, switching_costs_micro
from coordinator.scheduling.disclosure import RegionDay, Turn, disclosed_order
from coordinator.scheduling.model import (
    LARGE_GAP,
    MILLION,
    UNSEEN_GAP,
    Assets,
    Output,
    Unit,
    UnitPlan,
    gap_between,
    is_small,
)
from coordinator.scheduling.pricing.planned import prices_of_assets
from coordinator.scheduling.pricing.refinement import with_focus, with_true_cost
from coordinator.scheduling.pricing.result import Priced
from coordinator.scheduling.pricing.sharing import planned_uplift_micro
from coordinator.scheduling.rehearsal import planned_outputs
from coordinator.scheduling.stage import Planned, Say, quiet
from coordinator.scheduling.turn import headed
from coordinator.scheduling.whole_day import Stage, plan_day
from gridaccord.planning.schedules.handover import UnitStates, remembered, taken_over
from gridaccord.planning.schedules.inputs import days
from gridaccord.planning.schedules.reserves import shortfall
from gridaccord.planning.schedules.stores import with_reachable_limits
from gridaccord.scenario import codes
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.scenario.shares import Responding
from gridaccord_base.copies import SharedByCopies
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError
from gridaccord_base.grouping import grouped
from gridaccord_base.text import count_of, some_of
from topology.regions import RegionCut
from topology.validation import counted
from topology.varying import Values, of_network

_SMALL_GAP = 0.002
"""A small day is searched to its optimum. Later losses or finer steps can open a gap, and this much is accepted."""
_USUAL_LOSS_ERROR_PER_MWH = 1.0
_UNSEEN_COST = 0.005


class Account(NamedTuple):
    """The money of a unit's day, counted as often as its intervals. `cost` includes `switching_cost`."""

    unit: str
    region: str
    cost: float
    switching_cost: float
    revenue: float
    side_payment: float


class PlanCost(NamedTuple):
    """The expected cost of a plan in the `hours` of its day and its look-ahead. No plan costs less than `bound`."""

    time: str
    hours: float
    cost: float
    bound: float

    @staticmethod
    def of(time: str, day: RegionDay, turn: Turn, others: Iterable[RegionDay] = ()) -> PlanCost | None:
        """Return the figures of a day's last turn, or None if it has no bound.

        A turn counts a unit that can withdraw from its lowest power on. Here, those of `day` and `others` count from 0.
        """
        if turn.bound_micro is None:
            return None
        hours = day.horizon * day.assets.duration_s / SECONDS_PER_HOUR
        spans = (span for region in (day, *others) for span in (region, region.ahead) if span)
        withdrawing = (offer for span in spans for offers in span.offers for offer in offers if offer.fixed_w < 0)
        lowest_micro = sum(offer.fixed_cost_micro_per_h for offer in withdrawing) * hours / day.horizon
        bound_micro = min(turn.bound_micro, turn.cost_micro)
        return PlanCost(time, hours, (turn.cost_micro + lowest_micro) / MILLION, (bound_micro + lowest_micro) / MILLION)

    @property
    def gap(self) -> float:
        """The share of the cost that a better plan could save at most. It is 0 if rounding explains it."""
        gap = gap_between(self.cost, self.bound)
        return gap if gap > UNSEEN_GAP and self.cost - self.bound > _UNSEEN_COST else 0.0

    def __str__(self) -> str:
        bound = f"the best possible plan costs at least {self.bound:,.2f} (gap {self.gap:.2%})"
        return f"{self.hours:g} hours cost {self.cost:,.2f}; {bound}"


def gap_warning(day: RegionDay, turn: Turn, others: Iterable[RegionDay] = ()) -> Diagnostic | None:
    """Return a warning if a plan misses the gap that is asked for, or else the usual gap of a day of its size."""
    wanted = day.effort.gap
    if wanted is None:
        unit_intervals = sum(len(running) for decision in turn.decisions for running in decision.on)
        wanted = _SMALL_GAP if is_small(unit_intervals) else LARGE_GAP
    figures = PlanCost.of("", day, turn, others)
    if figures is None or (gap := figures.gap) <= wanted + UNSEEN_GAP:
        return None
    remedy = "give `plan_gap` and enough `plan_nodes`" if day.effort.gap is None else "raise `plan_nodes` or `plan_gap`"
    return codes.PLAN_GAP(f"the plan has a gap of {gap:.2%}, and misses that of {100 * wanted:g}%", remedy=remedy)


def loss_price_warning(planned: Iterable[Planned]) -> Diagnostic | None:
    """Return a diagnostic if the day-ahead prices of these regions miss the marginal losses of the positions.

    Operators price with the loss factors of an earlier power flow too, so their usual error is only a note.
    """
    error_per_mwh = max(region.loss_price_error_per_mwh for region in planned)
    if error_per_mwh <= NOTABLE_ERROR_PER_MWH:
        return None
    code = codes.DAY_AHEAD_LOSS_PRICE if error_per_mwh >= _USUAL_LOSS_ERROR_PER_MWH else codes.DAY_AHEAD_LOSS_FACTORS
    return code(f"day-ahead prices miss a line's marginal losses by {error_per_mwh:.2f} per MWh")


def ramps_note(units: Sequence[str]) -> Diagnostic:
    code = codes.PRICES_WITHOUT_RAMPS
    return code(f"the ramps of {some_of(units)} bind, but the prices leave out their cost", units, code.remedy)


@dataclass(frozen=True)
class PlannedDay(SharedByCopies):
    """The inputs and plans of all regions for the intervals of one day.

    `cut_off` names the units whose series force them to break a rule as the day begins. `true_outputs` has the
    costs of the units for which `inputs` has a strategy's offers. After a day without positions, `final_outputs` has
    what strategies have really offered in each interval. `steered_stores` follow their strategies instead of the plan.
    With two stages, `in_feeders` has the honest offers behind the curves of feeders, in the day and its look-ahead.
    """

    intervals: Sequence[MarketInterval]
    inputs: Mapping[str, RegionDay]
    stage: Stage
    cut_off: tuple[str, ...] = ()
    true_outputs: Mapping[str, tuple[Output | None, ...]] = field(default_factory=dict)
    final_outputs: Mapping[str, Sequence[Output]] = field(default_factory=dict)
    in_feeders: Sequence[Sequence[Offer]] = ()
    steered_stores: tuple[str, ...] = ()

    def at_true_costs(self, true: Mapping[str, RegionDay]) -> PlannedDay:
        """Return the day that knows these costs, which differ from its offers."""
        offered = {unit.name: unit.outputs for _, unit, _ in self.units}
        refined = {name for day in self.inputs.values() for name in day.curved}
        units = (unit for day in true.values() for unit in day.assets.units if unit.name not in refined)
        return replace(self, true_outputs={one.name: one.outputs for one in units if one.outputs != offered[one.name]})

    def with_shared_uplift(self) -> PlannedDay:
        """Return a day whose plans have changed. All regions follow these plans, so they share their starts too."""
        planned = self.stage.planned
        if not (sharing := next(iter(planned.values())).sharing):
            return self
        forced = (
            planned_uplift_micro(self.inputs[region].assets, own.plan, None, sharing.lowest_price)
            for region, own in planned.items()
        )
        sharing = replace(sharing, uplift_micro=sum(map(sum, forced)))
        planned = {region: own._replace(sharing=sharing) for region, own in planned.items()}
        return replace(self, stage=replace(self.stage, planned=planned))

    def last_states(self, left: UnitStates) -> UnitStates:
        """Return the states in which units end the day. After a warm-up, the part before has `left` the true states."""
        return {unit.name: taken_over(unit, state_after(unit, plan), left) for _, unit, plan in self.units}

    def after(self, last: PlannedDay | None, left: UnitStates = MappingProxyType({})) -> PlannedDay:
        """Return the day that knows which units are `cut_off` from the state in which the day before has left them."""
        if last is None or last.intervals[-1].end_s != self.intervals[0].start_s:
            return self
        states = last.last_states(left)
        return replace(self, cut_off=tuple(unit.name for _, unit, _ in self.units if unit.before != states[unit.name]))

    @cached_property
    def outputs(self) -> dict[str, list[Output]]:
        """What each planned unit and store offers in each interval, by the name of its resource."""
        plans = ((day, self.stage.planned[region].plan) for region, day in self.inputs.items())
        return {name: own for day, plan in plans for name, own in planned_outputs(day, plan).items()}

    @cached_property
    def _honest_outputs(self) -> dict[str, list[Output]]:
        """The `outputs` at true costs."""
        honest = dict(self.outputs)
        for _, unit, plan in self.units:
            if unit.name in self.true_outputs:
                true = self.true_unit(unit)
                honest[unit.name] = [
                    within(cost, Band(offer.min_w, offer.max_w)) if is_on and (cost := true.output(number)) else offer
                    for number, (offer, is_on) in enumerate(zip(self.outputs[unit.name], plan.on, strict=True))
                ]
        return honest

    def true_unit(self, unit: Unit) -> Unit:
        """Return a planned unit with its true costs."""
        return replace(unit, outputs=self.true_outputs.get(unit.name, unit.outputs))

    def covered_assets(self, region: str) -> Assets:
        """Return a region's assets with the costs that uplift covers.

        These are the lower of the planned and the final offers. A minimum power counts at no more than its cost,
        because its mark-up only steers the plan.
        """
        assets = self.inputs[region].assets

        def covered(unit: Unit) -> Unit:
            true = self.true_unit(unit)
            outputs = tuple(_covered(unit.output(number), true.output(number)) for number in range(assets.count))
            if final := self.final_outputs.get(unit.name):
                outputs = tuple(planned and _lower(planned, last) for planned, last in zip(outputs, final, strict=True))
            return unit.with_outputs(outputs)

        strategic = {*self.true_outputs, *self.final_outputs}
        return replace(assets, units=tuple(covered(one) if one.name in strategic else one for one in assets.units))

    def offers(self, number: int) -> dict[str, Offer]:
        """Return the honest offers of planned units and stores in an interval, by the names of their resources."""
        return {name: self.offer(name, number, own[number]) for name, own in self._honest_outputs.items()}

    def offer(self, name: str, number: int, cost: Output) -> Offer:
        """Return the honest offer of a unit or store. Without positions, a clearing may refine its quadratic cost."""
        day = self._inputs_of[name]
        offer = cost.offer(name, day.site_of[name])
        return with_true_cost(day, number, offer) if day.reserves is None else offer

    @cached_property
    def _inputs_of(self) -> dict[str, RegionDay]:
        return {name: day for day in self.inputs.values() for name in day.site_of}

    def focus_w(self, start_s: int) -> dict[str, int]:
        """Return the expected dispatch of the resources with quadratic costs, in the interval with this start."""
        number = (start_s - self.intervals[0].start_s) // self.intervals[0].duration_s
        named = (next(iter(self.stage.planned.values())).focus_w or {}).items()
        return {name: power_w for name, in_day in named if (power_w := in_day[number]) is not None}

    @property
    def units(self) -> Iterator[tuple[str, Unit, UnitPlan]]:
        """Each planned unit with its region and its plan."""
        for region, day in self.inputs.items():
            for unit, plan in zip(day.assets.units, self.stage.planned[region].plan.units, strict=True):
                yield region, unit, plan

    def responding(self, number: int) -> Responding:
        """Return the shares of an interval of the horizon, and the whole range of each planned unit that has one."""
        shares = self.stage.shares[number] if self.stage.shares else {}
        available_w = {}
        for day in self.inputs.values():
            span, place = day.span_of(number)
            for unit in span.assets.units:
                if (site := day.site_of[unit.name]) in shares and (output := unit.output(place)):
                    available_w[site] = output.min_w, output.max_w
        return Responding(shares, available_w)

    @cached_property
    def ramping_units(self) -> list[str]:
        """The units that use up a ramp in a day without day-ahead prices."""
        return [] if self.priced else [unit.name for _, unit, plan in self.units if any(tight_intervals(unit, plan))]

    @property
    def has_prices(self) -> bool:
        """True if units can offer the prices of the plan."""
        return bool(self.stage.prices)

    def planned_prices(self, name: str) -> Sequence[int]:
        """Return the price that the plan expects at a unit or store in each interval, if it has found any."""
        return self.stage.prices.get(self._inputs_of[name].site_of[name], ())[: len(self.intervals)]

    @cached_property
    def held_units(self) -> list[dict[str, PlannedPrice]]:
        """For each interval: the units whose bands hide a ramp or reserve from the market, with their prices."""
        held: list[dict[str, PlannedPrice]] = [{} for _ in self.intervals]
        sold_at = {site: prices for priced in self.priced.values() for site, prices in priced.prices}
        for region, unit, plan in self.units if self.has_prices else ():
            prices = sold_at.get(self.inputs[region].site_of[unit.name]) or self.planned_prices(unit.name)
            # A position holds its reserve to the watt, which suffices without losses.
            is_exact = sold_at and not self.stage.has_losses
            banded = replace(plan, reserve_w=(0,) * len(plan.on)) if is_exact else plan
            for number, price in held_prices(unit, banded, prices, self.stage.rules, self.stage.has_losses).items():
                held[number][unit.name] = price
        return held

    def foreseeing(self, day: RegionDay) -> RegionDay:
        """Return a region's next day with the prices that the look-ahead of this day has found."""
        later = {site: own[len(self.intervals) :] for site, own in prices_of_assets(day, self.stage.prices).items()}
        return replace(day, foreseen={site: prices for site, prices in later.items() if prices})

    @property
    def cost(self) -> PlanCost | None:
        """The expected cost and its bound. The plans of earlier releases have none."""
        day, *others = self.inputs.values()
        planned = self.stage.planned[day.region]
        return PlanCost.of(self.intervals[0].time, day, planned.turn, others)

    @cached_property
    def gap_cost(self) -> float:
        """The most that a better plan could save, counted as often as the day's intervals."""
        figures = self.cost
        return (figures.cost - figures.bound) * self.scale * MILLION if figures and figures.gap else 0.0

    @property
    def missed_gap(self) -> Diagnostic | None:
        """The `gap_warning`, if any."""
        day, *others = self.inputs.values()
        return gap_warning(day, self.stage.planned[day.region].turn, others)

    @cached_property
    def scale(self) -> float:
        """The money in totals for each micro-unit of this day. Weights can make a day count several times."""
        return fmean(one.hours for one in self.intervals) * SECONDS_PER_HOUR / self.intervals[0].duration_s / MILLION

    @property
    def priced(self) -> dict[str, Priced]:
        """The day-ahead market of each region, if the day has one."""
        return {region: one.priced for region, one in self.stage.planned.items() if one.priced}

    @property
    def switching_micro(self) -> dict[str, int]:
        """The cost of each unit's planned starts and stops."""
        return {unit.name: sum(switching_costs_micro(unit, plan.on)) for _, unit, plan in self.units}

    def account(self, region: str, unit: Unit, real: UnitPlan, credit: SidePayment) -> Account:
        """Return the money of a unit that has its true costs, given how it has run."""
        duration_s = (self.intervals[-1].end_s - self.intervals[0].start_s) // len(real.on)
        cost = day_cost_micro(unit, real.on, real.power_w, duration_s)
        money = (cost, sum(switching_costs_micro(unit, real.on)), credit.revenue, credit.amount)
        return Account(unit.name, region, *(amount * self.scale for amount in money))

    @property
    def missing_w(self) -> int:
        """The most by which the plans miss demand, a limit or the reserve."""
        return next(iter(self.stage.planned.values())).turn.missing_w

    @property
    def misses(self) -> bool:
        """Whether the plans miss more than rounding explains."""
        return next(iter(self.stage.planned.values())).misses

    @property
    def warnings(self) -> Iterator[Diagnostic]:
        """What the plans could not achieve."""
        return plan_warnings([self])


def _covered(offer: Output | None, cost: Output | None) -> Output | None:
    if offer is None or cost is None:
        return offer
    return replace(offer, min_cost_micro_per_h=min(offer.min_cost_micro_per_h, cost.min_cost_micro_per_h))


def _lower(planned: Output, final: Output) -> Output:
    """Return the planned output, in which no power costs more than in the final offer."""
    if final.min_w != planned.min_w:
        return planned
    planned_ends_w, final_ends_w = ([*accumulate(width_w for width_w, _ in one.steps)] for one in (planned, final))
    cuts_w = {0, *planned_ends_w, *(end_w for end_w in final_ends_w if end_w < planned.max_w - planned.min_w)}
    widths_w: dict[tuple[int, int], int] = {}
    for low_w, high_w in pairwise(sorted(cuts_w)):
        place = bisect_right(planned_ends_w, low_w)
        offered = (planned.steps[place], *final.steps[bisect_right(final_ends_w, low_w) :][:1])
        step = place, min(price for _, price in offered)
        widths_w[step] = widths_w.get(step, 0) + high_w - low_w
    steps = tuple((width_w, price) for (_, price), width_w in widths_w.items())
    min_cost = min(planned.min_cost_micro_per_h, final.min_cost_micro_per_h)
    return Output(planned.min_w, steps if len(steps) <= STEPS_MAX else planned.steps, min_cost)


def plan_warnings(planned: Sequence[PlannedDay]) -> Iterator[Diagnostic]:
    """Yield what the plans could not achieve. Each kind of problem gets one line, about its first day."""

    def line(affected: Sequence[PlannedDay], problem: Diagnostic) -> Diagnostic:
        others = len(affected) - 1
        more = f" (and in {count_of(others, 'more [day|days]')})" if others else ""
        starts = [day.intervals[0].time.replace(" ", "T", 1) for day in affected if day.intervals[0].time]
        message = f"in the day from {affected[0].intervals[0].time or 'the start'}, {problem.message}{more}"
        return problem.changed(message=message, subjects=problem.subjects or starts)

    if short := [day for day in planned if day.misses]:
        problem = shortfall(next(iter(short[0].stage.planned.values())), short[0].inputs.values())
        yield line(short, codes.PLAN_SHORTFALL(problem))
    if unsettled := [day for day in planned if not next(iter(day.stage.planned.values())).is_settled]:
        problem = "limits or losses still changed in the last pass of the plan"
        yield line(unsettled, codes.PLAN_NOT_SETTLED(problem))
    mispriced = [(day, warning) for day in planned if (warning := loss_price_warning(day.stage.planned.values()))]
    for of_code in grouped((warning.code, (day, warning)) for day, warning in mispriced).values():
        yield line([day for day, _ in of_code], of_code[0][1])
    if (wide := [day for day in planned if day.missed_gap]) and (first_gap := wide[0].missed_gap):
        yield line(wide, first_gap)
    if stores := next((day.steered_stores for day in planned if day.steered_stores and any(day.units)), ()):
        code = codes.STORE_STRATEGY_OUTSIDE_PLAN
        yield code(f"plans cannot move {some_of(stores)} against a strategy", stores, code.remedy)
    if banded := [day for day in planned if not day.has_prices and day.ramping_units]:
        yield line(banded, ramps_note(banded[0].ramping_units))
    if cut := [day for day in planned if day.cut_off]:
        problem = counted("[unit has|units have] series that break a ramp or minimum time at once", cut[0].cut_off)
        yield line(cut, codes.SERIES_BREAK_UNIT_RULES(problem, (unit for day in cut for unit in day.cut_off)))


def plans_for_chains(day: PlannedDay) -> dict[str, DayPlan]:
    """Return each region's plan as its chain takes it."""
    span = Interval(day.intervals[0].start_s, day.intervals[-1].end_s - day.intervals[0].start_s)
    return {
        region: DayPlan(
            span,
            day.covered_assets(region),
            day.stage.planned[region].plan,
            tuple(own.reserve_w),
            day.priced.get(region),
            sharing=day.stage.planned[region].sharing,
            shares=_shares_of(own, day.stage.shares),
        )
        for region, own in day.inputs.items()
    }


def _shares_of(day: RegionDay, shares: Sequence[Mapping[str, int]]) -> tuple[tuple[str, tuple[int, ...]], ...]:
    """Return the series of each resource of a region that has a share in its day."""
    in_day = shares[: day.assets.count]
    site_of = {offer.id: offer.bus for offers in day.offers for offer in offers} | {**day.site_of}
    series = ((name, tuple(own.get(site, 0) for own in in_day)) for name, site in sorted(site_of.items()))
    return tuple((name, own) for name, own in series if any(own))


class DayPlans(Mapping[int, Mapping[str, Offer]]):
    """The offers that plans set, by the start of the interval. A day is planned when it is first needed."""

    def __init__(self, days: Iterable[PlannedDay]) -> None:
        self._days = iter(days)
        self.reached: list[PlannedDay] = []
        self._place_of: dict[int, tuple[PlannedDay, int]] = {}

    def days(self) -> Iterator[PlannedDay]:
        """Yield all days."""
        number = 0
        while number < len(self.reached) or self._reach():
            yield self.reached[number]
            number += 1

    def place(self, start_s: int) -> tuple[PlannedDay, int]:
        """Return the day of an interval, and its number in that day. Raises KeyError."""
        while start_s not in self._place_of and self._reach():
            pass
        return self._place_of[start_s]

    def _reach(self) -> bool:
        if (day := next(self._days, None)) is not None:
            self.reached.append(day)
            self._place_of |= {one.start_s: (day, number) for number, one in enumerate(day.intervals)}
        return day is not None

    def __getitem__(self, start_s: int) -> Mapping[str, Offer]:
        day, number = self.place(start_s)
        return day.offers(number)

    def __iter__(self) -> Iterator[int]:
        return (one.start_s for day in self.days() for one in day.intervals)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __bool__(self) -> bool:
        return any(self.days())


def planned_days(
    intervals: Sequence[MarketInterval],
    inputs_of: Callable[[int, int], Mapping[str, RegionDay]],
    cut_with: Callable[[Values], RegionCut],
    rules: MarketRules,
    say: Say = quiet,
    seams_s: Container[int] = (),
    done: Sequence[PlannedDay] = (),
    as_offered: Callable[[RegionDay, int], RegionDay] | None = None,
    left_at: Mapping[int, UnitStates] = MappingProxyType({}),
    known: Mapping[str, PlannedDay] = MappingProxyType({}),
) -> Iterator[PlannedDay]:
    """Yield the plans of each day after those that are `done`.

    `inputs_of` takes the number of the day's first interval, and the count of its intervals. The days that it returns
    may have a look-ahead. `cut_with` returns the regions of the network with these values of its series.
    At the times `seams_s`, stores begin as these days say, and not as the day before leaves them.
    At the times in `left_at`, units begin in the states that another part of the study has left.
    `as_offered` takes a day and its first interval, and puts offers in place of costs. A day is not planned again
    if its `beginning` is among the `known` plans.

    Raises CommitmentError, OfferError, InfeasibleError, SolverError, RoundLimitError.
    """
    last = done[-1] if done else None
    all_days = days(intervals)
    for count, numbers in enumerate(all_days[len(done) :], start=len(done) + 1):
        true = inputs_of(numbers.start, len(numbers))
        start_s = intervals[numbers.start].start_s
        before = last if last is not None and last.intervals[-1].end_s == start_s else None
        left = left_at.get(start_s, {})
        begin = partial(_continued_day, last=before, left=left, is_seam=start_s in seams_s)
        inputs = {region: begin(day) for region, day in true.items()}
        if as_offered:
            # The first state decides what a unit can withhold. An offer of less power may then ease that state.
            inputs = {region: begin(as_offered(day, numbers.start)) for region, day in inputs.items()}
        day_say = headed(f"day {count} of {len(all_days)}: ", say)
        if known and (found := known.get(beginning(start_s, inputs))):
            day = _with_first_states(found, inputs)
        else:
            day = planned_day(intervals[numbers.start :], inputs, cut_with, rules, day_say)
        last = day.after(last, left)
        last = last.at_true_costs(true) if as_offered else last
        yield last


def beginning(start_s: int, inputs: Mapping[str, RegionDay]) -> str:
    """Return a digest of all that the plan of a day takes from the day before. Equal beginnings give equal plans.

    The time that no rule looks back on still orders equal units, and their order can decide between equal plans.
    """
    states = [
        (
            [remembered(unit, unit.before) for unit in day.assets.units],
            [store.initial_wh for store in day.assets.stores],
            disclosed_order(day),
            sorted(day.foreseen.items()),
        )
        for day in inputs.values()
    ]
    return hashlib.sha256(repr((start_s, states)).encode()).hexdigest()


def guessed_days(
    intervals: Sequence[MarketInterval],
    inputs: Iterable[Mapping[str, RegionDay]],
    cut_with: Callable[[Values], RegionCut],
    rules: MarketRules,
    last: PlannedDay | None,
    known: Container[str],
) -> dict[str, PlannedDay]:
    """Plan the first days of some intervals after a guess of the day before. Return the plans by their `beginning`.

    This ends at a beginning that is `known`, because the later plans are then known too. It also ends at an error,
    which only the guess may have caused. If the error is real, `planned_days` meets it again.
    """
    found = {}
    with suppress(GridAccordError):
        for true in inputs:
            day = {region: _continued_day(own, last, {}, is_seam=False) for region, own in true.items()}
            if (key := beginning(intervals[0].start_s, day)) in known:
                break
            found[key] = last = planned_day(intervals, day, cut_with, rules)
            intervals = intervals[len(last.intervals) :]
    return found


def _with_first_states(day: PlannedDay, inputs: Mapping[str, RegionDay]) -> PlannedDay:
    """Return a known day whose units have been on or off for as long as in these inputs."""
    before = {unit.name: unit.before for own in inputs.values() for unit in own.assets.units}

    def continuing(own: RegionDay) -> RegionDay:
        units = tuple(replace(unit, before=before[unit.name]) for unit in own.assets.units)
        return replace(own, assets=replace(own.assets, units=units))

    return replace(day, inputs={region: continuing(own) for region, own in day.inputs.items()})


def _continued_day(day: RegionDay, last: PlannedDay | None, left: UnitStates, is_seam: bool) -> RegionDay:
    if last is None:
        return day
    assets = day.assets
    if not is_seam:
        assets = continued(assets, last.inputs[day.region].assets, last.stage.planned[day.region].plan)
    if is_seam or left:
        states = last.last_states(left)
        assets = replace(assets, units=tuple(begun(unit, states[unit.name]) for unit in day.assets.units))
    return last.foreseeing(replace(day, assets=assets))


def planned_day(
    intervals: Sequence[MarketInterval],
    inputs: Mapping[str, RegionDay],
    cut_with: Callable[[Values], RegionCut],
    rules: MarketRules,
    say: Say = quiet,
) -> PlannedDay:
    """Plan the day with which these intervals begin. Raises the errors of `planned_days`."""
    inputs = {region: replace(day, assets=with_reachable_limits(day.assets)) for region, day in inputs.items()}
    day = next(iter(inputs.values()))
    networks = [tuple(of_network(one.changes).items()) for one in intervals[: day.horizon]]
    # A rehearsal only looks for limits, so the usual price caps serve every case.
    usual = MarketRules()
    violation = min(usual.line_violation_micro_per_mwh, rules.line_violation_micro_per_mwh)
    rehearsed = replace(usual, line_violation_micro_per_mwh=violation)
    session_of = {key: CouplingSession(cut_with(dict(key)), rehearsed) for key in dict.fromkeys(networks)}
    sessions = [session_of[key] for key in networks]
    in_order = [inputs[region.name] for region in sessions[0].cut.members]
    stage = plan_day(in_order, sessions, rules, say)
    offered = {region: with_focus(own, stage.planned[region].focus_w, rules) for region, own in inputs.items()}
    planned = PlannedDay(intervals[: day.assets.count], offered, stage)
    say(str(planned.cost))
    return planned

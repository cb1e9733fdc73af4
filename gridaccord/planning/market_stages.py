"""The day-ahead stage of a market: the plan of each day, and how its forecast relates to real time."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from statistics import fmean

import numpy as np

from coordinator.interval.statements.schedules import Curve
from coordinator.scheduling.disclosure import Decided, RegionDay
from coordinator.scheduling.model import LARGE_FROM, MILLION, USUAL_EFFORT, Effort, Worth
from coordinator.scheduling.stage import Say, quiet
from gridaccord.planning.market_model import NewerForecast, ScenarioMarket
from gridaccord.planning.schedules import planning
from gridaccord.planning.schedules.actual import in_parts, series_of
from gridaccord.planning.schedules.inputs import (
    committed_units,
)
from gridaccord.planning.schedules.look_ahead import days_seen, hours_after, looking_ahead
from gridaccord.planning.schedules.offered import with_marked_up_stores, with_strategies
from gridaccord.planning.schedules.outages import with_outages
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.planning.storage_plans.outlook import MixedInterval
from gridaccord.scenario.cases import (
    MarketInterval,
)
from topology.arrays import FloatArray
from topology.regions import RegionCut
from topology.varying import Values, varied_grid

_LEAST_WEIGHT = 0.001
_BRIEF_EFFORT = Effort(gap=0.02, nodes=1)
_BRIEF_FROM = 600
"""With fewer choices, a full search is quick. A large day needs its nodes to find any good plan."""
Update = Callable[[MarketInterval], MarketInterval]
"""Adds to the forecast of an interval what has become known since."""


@dataclass(frozen=True, slots=True)
class DayPlanner:
    """Plans the days of a market from the offers that it expects. Raises the errors of `planning.planned_days`."""

    market: ScenarioMarket

    @property
    def takes_long(self) -> bool:
        """Whether a day to plan is large, or the user has chosen the effort."""
        settings = self.market.planning
        return settings.is_committed and (self._choices > LARGE_FROM or settings.effort != USUAL_EFFORT)

    def planned_days(self, say: Say = quiet, done: tuple[PlannedDay, ...] = ()) -> Iterator[PlannedDay]:
        market = self.market
        revision = market.expectation.revision
        seams_s = {*market.levels_wh, *([market.intervals[revision.first].start_s] if revision else ())}
        as_offered = self.as_offered if market.expectation.previews or market.allotment else None
        inputs_of: Callable[[int, int], Mapping[str, RegionDay]] = self.inputs
        known: Mapping[str, PlannedDay] = {}
        if guessed_plans := market.expectation.guessed_plans:
            inputs_of = cache(self.inputs)
            known = guessed_plans(market, [inputs_of(day.start, len(day)) for day in market.days])
        inputs = market.upper.intervals(market.intervals), inputs_of, self._cut_with, market.parameters.rules
        seam_s = market.planning.warm_up_until_s
        left_at = {seam_s: market.planning.left[0]} if seam_s is not None and market.planning.left else {}
        days = planning.planned_days(*inputs, say, seams_s, done, as_offered, left_at, known)
        return (self._with_steered_stores(day) for day in days)

    def guessed_days(
        self, first: int, inputs: Sequence[Mapping[str, RegionDay]], last: PlannedDay | None, known: Container[str]
    ) -> dict[str, PlannedDay]:
        """Return the `planning.guessed_days` from the interval `first` on. This needs no look-ahead of the stores."""
        market = self.market
        horizon = sum(next(iter(day.values())).horizon for day in inputs)
        intervals = market.upper.intervals(market.intervals[first : first + horizon])
        return planning.guessed_days(intervals, inputs, self._cut_with, market.parameters.rules, last, known)

    def planned_day(
        self,
        numbers: range,
        begin: Callable[[RegionDay], RegionDay],
        update: Update,
        levels: Mapping[str, int],
        say: Say = quiet,
    ) -> PlannedDay:
        """Plan a day, or its rest. `begin` gives each region its first state; `levels` has the energy in each store."""
        market = self.market
        horizon = range(numbers.start, self.look_ahead(numbers).stop)
        newer = self.updated(horizon, update, levels)
        inputs = {region: begin(day) for region, day in self.inputs(numbers.start, len(numbers), newer).items()}
        intervals = market.upper.intervals(newer.market.intervals[horizon.start : horizon.stop])
        day = planning.planned_day(intervals, inputs, self._cut_with, market.parameters.rules, say)
        if sites := market.upper.feeder_sites:
            offers = (market.offers_and_bids(number, newer) for number in horizon)
            day = replace(day, in_feeders=[[offer for offer in own if offer.bus in sites] for own in offers])
        return self._with_steered_stores(day)

    def _with_steered_stores(self, day: PlannedDay) -> PlannedDay:
        return replace(day, steered_stores=tuple(sorted(self.market.outlook().steered)))

    def updated(self, numbers: range, update: Update, levels: Mapping[str, int]) -> NewerForecast:
        """Return a newer forecast of these intervals, given the real `levels` as they begin."""
        intervals = list(self.market.intervals)
        intervals[numbers.start : numbers.stop] = (update(self.market.intervals[number]) for number in numbers)
        known = replace(self.market, intervals=tuple(intervals))
        return NewerForecast(known, self.market.outlook().revised_powers(numbers, known.outlook(), levels))

    @property
    def _choices(self) -> int:
        """The committed units times the intervals of a day."""
        return len(committed_units(self.market.case)) * max(map(len, (self.market.ahead or self.market).days))

    def _effort_in(self, number: int) -> Effort:
        """Return the effort for the plan of an interval. A warm-up only has to show which units run as it ends."""
        settings = self.market.planning
        until_s = settings.warm_up_until_s
        is_warm_up = until_s is not None and self.market.intervals[number].start_s < until_s
        if is_warm_up and settings.effort == USUAL_EFFORT and _BRIEF_FROM < self._choices <= LARGE_FROM:
            return _BRIEF_EFFORT
        return settings.effort

    def look_ahead(self, day: range) -> range:
        market = self.market
        hours = market.planning.look_ahead_h
        return hours_after(market.intervals, day, hours, days_seen(hours))

    def inputs(self, first: int, count: int, newer: NewerForecast | None = None) -> dict[str, RegionDay]:
        """Return each region's day of `count` intervals from the number `first` on, with its look-ahead."""
        market = self.market
        given = market.region_days(first, count, newer, self._effort_in(first))
        later = self.look_ahead(range(first, first + count))
        ahead = market.region_days(later.start, len(later), newer, self._effort_in(later.start)) if later else {}
        day_h = self._mean_weight_h(first, count)
        worth_of = self._worths(later, self._mean_weight_h(min(later.stop, len(market.intervals) - 1), count) / day_h)
        given = self._weighted(given, range(first, first + count), day_h)
        ahead = self._weighted(ahead, later, day_h)
        for day in given.values() if later else ():
            # A strategy may count its calls, so its copy must hear of the day before the look-ahead.
            self.as_offered(day, first)
        ahead = {region: self.as_offered(day, later.start, is_ahead=True) for region, day in ahead.items()}
        days = {region: looking_ahead(day, ahead.get(region), worth_of) for region, day in given.items()}
        mixed = () if newer else market.outlook().mixed(range(first, later.stop))
        is_decided = mixed and all(interval.is_binding for interval in mixed)
        return {region: self._as_mixed(day, mixed) for region, day in days.items()} if is_decided else days

    def _as_mixed(self, day: RegionDay, mixed: Sequence[MixedInterval]) -> RegionDay:
        """Return a day with the commitment and the prices for which the stores of many feeders have planned."""
        in_day = mixed[: day.assets.count]
        on = {unit.name: tuple(unit.name in interval.running for interval in mixed) for unit in day.assets.units}
        heads = (head for head in mixed[0].prices_micro_per_mwh if self.market.region_of_site[head] == day.region)
        anchors = [(head, tuple(interval.prices_micro_per_mwh[head] for interval in in_day)) for head in heads]
        return replace(day, anchors=anchors, decided=Decided(on, sum(interval.gap_micro for interval in in_day)))

    def _mean_weight_h(self, first: int, count: int) -> float:
        return fmean(timed.hours for timed in self.market.intervals[first : first + count]) or 1.0

    def _weighted(self, days: Mapping[str, RegionDay], numbers: range, day_h: float) -> dict[str, RegionDay]:
        """Return inputs whose intervals count relative to the planned day. Even one without a weight needs a plan."""
        shares = (max(self.market.intervals[number].hours / day_h, _LEAST_WEIGHT) for number in numbers)
        weights_ppm = [round(share * MILLION) for share in shares]
        return {region: replace(day, weights_ppm=weights_ppm) for region, day in days.items()}

    def _worths(self, later: range, weight: float) -> Mapping[str, Worth]:
        """Return the value of the energy after a look-ahead. A plan of the whole period prescribes that energy."""
        market = self.market
        if market.allotment and (outline := market.allotment.outline):
            day_end, end = (outline[market.intervals[stop - 1].start_s].worths for stop in (later.start, later.stop))
            if end:
                return {name: replace(day_end[name], least_wh=worth.least_wh) for name, worth in end.items()}
        return market.outlook().recorded_values(later.stop, later.start if market.planning.is_priced else None, weight)

    def as_offered(self, day: RegionDay, first: int, *, is_ahead: bool = False) -> RegionDay:
        """Return the day that begins with this interval, with the previews of strategies and budgets' prices."""
        previews = self.market.expectation.previews
        if previews is None and not self.market.allotment:
            return day
        units = {unit.name for unit in day.assets.units}
        stores = {site.store.name for site in self.market.parameters.stores}
        names = (*units, *(offer.id for offer in day.offers[0] if offer.id not in stores))

        def ask(name: str, period: int, cost: Curve) -> Curve:
            if previews and name in previews:
                cost = previews.offer(name, first + period, cost, is_running=name in units)
            return self.market.within_budgets(name, first + period, cost)

        strategic = {name for name in names if previews and name in previews}
        offered = with_strategies(day, {*strategic, *self.market.budgeted}, ask)
        offered = with_marked_up_stores(offered, self.market.outlook().mark_ups)
        unrefined = {*strategic, *self.market.marked_up_in_plans}
        if allotment := self.market.allotment:
            assets = allotment.committed(
                offered.assets, self.market.intervals[first].start_s, self.market.parameters.rules, is_ahead=is_ahead
            )
            offered = replace(offered, assets=assets)
        return replace(offered, curved={name: costs for name, costs in day.curved.items() if name not in unrefined})

    def _cut_with(self, values: Values) -> RegionCut:
        """Return the regions. The ends of an open tie-line stay on the boundary, because it may close in real time."""
        market = self.market
        grid = market.case.grid
        region_of = market.upper.region_of_site
        lines = (line for line in grid.branches if line.from_bus in region_of and line.to_bus in region_of)
        ties = (line for line in lines if region_of[line.from_bus] != region_of[line.to_bus])
        ends = {bus for line in ties for bus in (line.from_bus, line.to_bus)}
        return market.cut_of(market.upper.network(market.network_of(varied_grid(grid, values))), ends)


def outages_before(market: ScenarioMarket, period: int) -> Values:
    """Return the forced outages that a day-ahead plan knows if it begins with this period."""
    first = period * market.parts
    follows = first and market.intervals[first - 1].end_s == market.intervals[first].start_s
    return market.forced_outages.get(first - 1, {}) if follows else {}


def as_sold(market: ScenarioMarket) -> ScenarioMarket | None:
    """Return the market `ahead`, in which each day has the outages that its plan knew."""
    if (ahead := market.ahead) is None:
        return None
    known = (with_outages(ahead.intervals[at], outages_before(market, day.start)) for day in ahead.days for at in day)
    return replace(ahead, intervals=tuple(known))


def forecast_and_actual(market: ScenarioMarket) -> tuple[dict[str, FloatArray], dict[str, FloatArray]]:
    """Return the expected and the real MW of each series of demand and available power, in each real interval."""
    grid, known = market.case.grid, market.ahead or market
    usual = {("demand", bus.id): bus.demand_mw for bus in grid.buses}
    usual |= {("available", unit.id): unit.max_mw for unit in grid.resources}
    expected = in_parts(market.case, known.intervals, market.parts)
    real = series_of(market.intervals)
    keys = [key for key in real if key in usual]
    return (
        {":".join(key): expected.get(key, np.full(len(market.intervals), usual[key])) for key in keys},
        {":".join(key): real[key] for key in keys},
    )

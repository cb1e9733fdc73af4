"""Turns all intervals of a market into one program, and its optimum into an allotment of the budgets."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import compress, pairwise
from math import ceil, inf

import numpy as np

from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.offers import MICRO, StepKind
from coordinator.scheduling.model import SEARCHED_UP_TO, SECONDS_PER_HOUR, Worth
from coordinator.scheduling.programs.period_reserves import PlacedReserves
from coordinator.scheduling.programs.periods import StoreLimits
from coordinator.scheduling.programs.whole_period import (
    BudgetPeriod,
    BudgetPlan,
    BudgetProgram,
    BudgetRow,
    PlacedUnit,
)
from gridaccord.planning.allotment import Allotment, LastLevel, Outline, Shares
from gridaccord.planning.market_model import ScenarioMarket
from gridaccord.planning.schedules.inputs import committed_units, units_at_sites, unplanned_holders
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.planning.schedules.reserves import market_reserves, reserve_rows
from gridaccord.planning.schedules.stores import recorded_worth
from gridaccord.planning.storage_plans.coarse import columns_of
from gridaccord.planning.storage_plans.outlook import EXACT_COLUMNS, Optimum
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.horizon import gaps
from gridaccord.scenario.store_sites import first_energies_wh, store_limits
from gridaccord.simulation.offers import OfferTables
from topology.arrays import FloatArray, IntArray
from topology.budgets import can_be_broken, has_users, in_intervals, use_per_mwh
from topology.grid import Budget

_GOLDEN_RATIO = 0.6180339887
"""Its multiples spread evenly, so a sample does not lock onto one hour of the day."""


class BudgetHorizon:
    """The program of a market that has no allotment yet. The stores named in `cyclic` choose their first energy.

    If the program would be too large, a sample of the intervals stands for all, and the horizon is not `is_exact`.
    Only an exact horizon `has_units` with all their rules, and with the reserves that they must hold. They run as in
    the `days`, or else the program commits them.
    """

    def __init__(
        self,
        market: ScenarioMarket,
        cyclic: Collection[str] = (),
        *,
        has_units: bool = False,
        days: Sequence[PlannedDay] = (),
        apart: Sequence[str] = (),
    ) -> None:
        """The resources named in `apart` share no column with others. Their places are their positions in it."""
        case = market.case
        if has_units:
            market = market.with_idle_units()
        self._market = market
        self._tables = OfferTables(market, ())
        self.sites = self._tables.outlook.followers
        self._is_cyclic = np.array([site.store.name in cyclic for site in self.sites], dtype=np.bool_)
        self._hours = np.array([interval.hours for interval in market.intervals])
        self._places = {name: place for place, name in enumerate(apart)}
        self._per_mwh: list[dict[int, FloatArray]] = []
        stride = ceil(len(self._hours) * columns_of(self._tables.outlook.period(0), self.sites) / EXACT_COLUMNS)
        self.is_exact = stride <= 1
        self._groups = list(_groups(market.intervals, max(stride, 1)))
        self._rows = [self._add_row(budget) for budget in case.budgets]
        self._budgeted_places = dict(self._places)
        self._units = list(self._placed_units(days)) if has_units else []
        self._held = self._placed_reserves() if has_units and reserve_rows(case) else PlacedReserves()
        # Starts count as often as their day.
        self._day_weights = np.ones(len(self._hours))
        for day in market.days if has_units else ():
            self._day_weights[day] = self._hours[day].mean() * SECONDS_PER_HOUR / market.intervals[0].duration_s
        self._unit_of_resource = np.array([self._places.get(name, -1) for name in self._tables.names])
        self._resource_of_unit = np.array([*map(self._tables.names.index, self._places)], dtype=np.int64)
        self._periods = [self._period(place, group) for place, group in enumerate(self._groups)]

    def program(self) -> BudgetProgram:
        limits = store_limits([site.store for site in self.sites], range(len(self._hours)))
        if not self.is_exact:
            limits = StoreLimits.joined([limits.merged(group) for group in self._groups])
        rules = self._market.parameters.rules
        first_wh = first_energies_wh(self.sites)
        return BudgetProgram(
            self._periods, self._rows, self.sites, limits, first_wh, self._is_cyclic, rules, self._units, self._held
        )

    def optimum(self, program: BudgetProgram, plan: BudgetPlan) -> Optimum | None:
        """Return the plan that a program has just found, if the stores of the market can follow it as it is."""
        market = self._market
        if not (self.sites and self.is_exact and market.is_as_planned) or gaps(market.intervals):
            return None
        return Optimum([site.store.name for site in self.sites], plan.stores, program.clearings())

    @property
    def highest_per_mwh(self) -> FloatArray:
        """The highest use of each budget by one MWh of any unit, or 1 if the budget has no units."""
        highest = (max((np.abs(values).max() for values in units.values()), default=0) for units in self._per_mwh)
        return np.array([value or 1.0 for value in highest])

    def allotment(self, plan: BudgetPlan) -> Allotment:
        """Return the allotment of a plan. The mark-up of a unit is the sum of shadow price * use per MWh."""
        market = self._market
        mark_up_per_mwh = np.zeros((len(self._hours), len(self._places)))
        for price, units in zip(plan.prices, self._per_mwh, strict=True):
            for place, per_mwh in units.items():
                mark_up_per_mwh[:, place] += price * per_mwh
        power_w = np.rint(plan.power_w).astype(np.int64).repeat([*map(len, self._groups)], axis=0)
        mark_up_micro = np.rint(mark_up_per_mwh * MICRO).astype(np.int64)
        shares = map(Shares, power_w, mark_up_micro, self._co2_price_parts(plan.prices))
        by_start = dict(zip((interval.start_s for interval in market.intervals), shares, strict=True))
        return Allotment(self._budgeted_places, by_start, tuple(plan.prices.tolist()), dict(self._last_levels(plan)))

    def committed_allotment(self, plan: BudgetPlan, days: Sequence[PlannedDay] = ()) -> Allotment:
        """Return an `allotment` that also tells each day which units run, and what it leaves in the stores."""
        if days:
            running = [
                frozenset(unit.name for _, unit, own in day.units if own.on[at])
                for day in days
                for at in range(len(day.intervals))
            ]
        else:
            running = [frozenset(compress(self._places, is_on)) for is_on in plan.is_on]
        outline = {}
        for number, timed in enumerate(self._market.intervals):
            worths = {}
            for column, site in enumerate(self.sites if self.is_exact else ()):
                value_micro = round(plan.stores.value_per_mwh[number, column] * MICRO)
                worths[site.store.name] = recorded_worth(
                    site.store, Worth(int(plan.stores.level_wh[number, column])), value_micro
                )
            power_w = {name: round(plan.power_w[number, self._places[name]]) for name in running[number] if self._units}
            outline[timed.start_s] = Outline(running[number], worths, power_w)
        return replace(self.allotment(plan), outline=outline)

    def _placed_units(self, days: Sequence[PlannedDay]) -> Iterator[PlacedUnit]:
        market = self._market
        is_on = defaultdict[str, list[bool]](list)
        for _, unit, own in (entry for day in days for entry in day.units):
            is_on[unit.name] += own.on
        for stretch in _groups(market.intervals, len(market.intervals)):
            numbers = range(stretch[0], stretch[-1] + 1)
            intervals = market.intervals[numbers.start : numbers.stop]
            for unit, site in units_at_sites(
                market.case, intervals, market.parameters.rules, market.parameters.segments
            ):
                decided = is_on[unit.name][numbers.start : numbers.stop] if days else None
                place = self._places.setdefault(unit.name, len(self._places))
                yield PlacedUnit(unit, place, market.case.grid.site_position[site], numbers, decided)

    def _placed_reserves(self) -> PlacedReserves:
        """Return the reserves. Each holder that is no store gets a place, so that its steps stay apart."""
        market = self._market
        reserves = market_reserves(
            market.case,
            market.intervals,
            [*map(market.offers, range(len(market.intervals)))],
            [placed.unit for placed in self._units],
            {site.store.name: site.bus for site in self.sites},
            unplanned_holders(market.case) if market.planning.is_priced else None,
        )
        stores = {site.store.name: place for place, site in enumerate(self.sites)}
        for holder in reserves.holders:
            if holder.name not in stores:
                self._places.setdefault(holder.name, len(self._places))
        return PlacedReserves(reserves, self._places, stores)

    def _co2_price_parts(self, prices: FloatArray) -> Sequence[float | None]:
        per_t = [
            price * in_intervals(budget.per_t, budget.weights_h, self._hours)
            for budget, price in zip(self._market.case.budgets, prices, strict=True)
            if budget.per_t is not None
        ]
        if not per_t:
            return [None] * len(self._hours)
        return [*map(float, np.sum(per_t, axis=0) * self._hours / self._hours.sum())]

    def _last_levels(self, plan: BudgetPlan) -> Iterator[tuple[str, LastLevel]]:
        for column, site in enumerate(self.sites):
            per_mwh = np.array([row.per_stored_mwh[column] for row in self._rows])
            if per_mwh.any():
                # Each MWh that is left saves its use of the budgets.
                shadow_micro = round(-float(plan.prices @ per_mwh) / (self._hours[-1] or inf) * MICRO)
                yield site.store.name, LastLevel(round(plan.stores.level_wh[-1, column]), shadow_micro)

    def _add_row(self, budget: Budget) -> BudgetRow:
        case = self._market.case
        per_mwh: dict[int, FloatArray] = {}
        self._per_mwh.append(per_mwh)
        if not (has_users(budget, case) and can_be_broken(budget, case)):
            return BudgetRow({}, np.zeros(len(self.sites)), -inf, inf)
        for unit, values in use_per_mwh(budget, case, self._hours).items():
            per_mwh[self._places.setdefault(case.grid.resource_names[unit], len(self._places))] = values
        firsts = [group[0] for group in self._groups]
        per_mw = {place: np.add.reduceat(values * self._hours, firsts) for place, values in per_mwh.items()}
        of_store = {row.resource: budget.per_stored_mwh.get(row.id, 0.0) for row in case.stores}
        per_stored_mwh = np.array([of_store.get(site.store.name, 0.0) for site in self.sites])
        return BudgetRow(per_mw, per_stored_mwh, budget.lowest, budget.highest)

    def _period(self, place: int, group: IntArray) -> BudgetPeriod:
        """Return the period for a group of intervals."""
        intervals = self._market.intervals
        number = group.item(int(place * _GOLDEN_RATIO % 1 * len(group)))
        book = self._tables.expected_book(number)
        # A period merges steps of the same site and price. A tag in the price keeps the units with budgets apart.
        tags = len(self._places) + 1
        tagged_micro = book.price_micro_per_mwh * tags + self._unit_of_resource[book.owner] + 1
        tagged = self._tables.at_sites(replace(book, price_micro_per_mwh=tagged_micro))
        period = self._tables.outlook.period(number, book=tagged)
        steps = period.steps
        price_micro, tag = np.divmod(steps.price_micro_per_mwh, np.where(steps.kind == StepKind.OFFER, tags, 1))
        period = period._replace(
            steps=replace(steps, price_micro_per_mwh=price_micro),
            hours=period.hours * len(group),
            weight_h=float(self._hours[group].sum()),
        )
        follows_gap = place > 0 and intervals[group.item(0) - 1].end_s != intervals[group.item(0)].start_s
        return BudgetPeriod(
            period, tag - 1, book.fixed_w[self._resource_of_unit], follows_gap, self._day_weights.item(number)
        )


def searched_program(
    market: ScenarioMarket, cyclic: Collection[str]
) -> tuple[BudgetHorizon, BudgetProgram, float] | None:
    """Commit all units over the whole period. Return the horizon, its program and a bound, or None if that fails.

    It fails if the search would be too large, or if the series of a unit break its rules between two days.
    """
    choices = len(committed_units(market.case)) * len(market.intervals)
    if market.planning.is_committed and 0 < choices <= SEARCHED_UP_TO:
        with suppress(InfeasibleError, SolverError):
            if (horizon := BudgetHorizon(market, cyclic, has_units=True)).is_exact:
                program = horizon.program()
                return horizon, program, program.commit(market.planning.effort)
    return None


def _groups(intervals: Sequence[MarketInterval], length: int) -> Iterator[IntArray]:
    """Yield the numbers of up to `length` intervals without a gap."""
    for start, stop in pairwise([0, *gaps(intervals), len(intervals)]):
        yield from (np.arange(first, min(first + length, stop)) for first in range(start, stop, length))

"""The targets of stores in real time. They are the day-ahead positions, as long as these are optimal.

The look-ahead is then solved again from the real levels, with the offers of the open interval and all that is expected
until the day's look-ahead ends.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set
from copy import copy, deepcopy
from dataclasses import replace
from functools import partial
from math import ceil

import numpy as np

from actors.fleet.bidders import Store
from actors.fleet.plan import PER_MILLE, PlannedStore, Target
from actors.fleet.storage import UNITS_PER_WH, lowest_levels
from actors.fleet.store_offers import tolerated_w, with_callable_reserve
from coordinator.market.offers import MICRO, build_book
from coordinator.scheduling.model import SECONDS_PER_HOUR, Assets
from coordinator.scheduling.programs.look_ahead import OUTAGE_DOUBT, LookAhead
from coordinator.scheduling.programs.periods import Period, StoreLimits
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.schedules.planning import PlannedDay, loss_price_warning
from gridaccord.planning.schedules.stores import beginning_at
from gridaccord.planning.storage_plans.coarse import columns_of
from gridaccord.planning.storage_plans.targets import Trajectory, in_whole_watts, targets_of
from gridaccord.scenario.store_sites import store_limits
from gridaccord.simulation.two_settlement.expected_starts import Solved, with_likely_starts
from gridaccord.simulation.two_settlement.schedules import Expected
from topology.arrays import FloatArray

_COLUMNS_PER_INTERVAL = 4000
"""A larger program is not solved in every interval, unless an outage calls for it. Offers bridge the time between."""
Expect = Callable[[], list[Expected]]


class RunningStores:
    """The stores of a market in two stages that follow the look-ahead. `bidders` know their real levels."""

    def __init__(self, market: ScenarioMarket) -> None:
        assert market.ahead is not None
        self._market = market
        self._outlook = market.ahead.outlook()
        self._duration_s = market.intervals[0].duration_s
        real = {site.store.name: site.store for site in market.parameters.stores}
        self._forecast = [site.store for site in self._outlook.followers]
        self._stores = [real[store.name] for store in self._forecast]
        self._lowest = [lowest_levels(store, range(len(market.intervals)), self._duration_s) for store in self._stores]
        self.bidders: Mapping[str, Store] = {}
        self.targets: dict[str, list[Target]] = {store.name: [] for store in self._stores}

    def __deepcopy__(self, memo: dict[int, object]) -> RunningStores:
        memo[id(self)] = twin = copy(self)
        twin.targets = {name: list(targets) for name, targets in self.targets.items()}
        twin.bidders = deepcopy(self.bidders, memo)
        return twin

    def follow(self, market: ScenarioMarket) -> None:
        """Take the water values of a market that differs only in its plans."""
        assert market.ahead is not None
        self._outlook = market.ahead.outlook()

    @property
    def levels(self) -> dict[str, int]:
        return {name: bidder.level for name, bidder in self.bidders.items()}

    def target(self, name: str, number: int) -> Target:
        return self.targets[name][number]

    def in_real_state(self, assets: Assets, number: int) -> Assets:
        """Return the assets of a plan from an interval on, with stores that begin at their real levels."""
        store_of = {store.name: store for store in self._forecast}
        records = (
            beginning_at(record, store_of[record.name], self._level_without_spare(record.name, number))
            for record in assets.stores
        )
        return replace(assets, stores=tuple(records))

    def _level_without_spare(self, name: str, number: int) -> int:
        """Return the level before an interval, less what the tolerance at a feeder's limit has left in the store.

        If the store has kept just the energy that it needs, these few watt-hours would make all of it worthless.
        """
        level = self.bidders[name].level
        if not number or not (target := self.target(name, number - 1)).meets_feeder_rows:
            return level
        is_spare = 0 < level - target.level <= target.tolerance_w * self._duration_s * PER_MILLE
        return target.level if is_spare else level

    def begin_day(self, day: PlannedDay, numbers: range) -> None:
        """Note what each store has sold for the intervals with these numbers, and at what prices."""
        self._numbers = numbers
        self._next_plan = numbers.start
        sold_w = {sold.name: sold.power_w for priced in day.priced.values() for sold in priced.positions}
        # Positions at prices with wrong marginal losses are not the optimum, so real time must find that. But stores
        # keep theirs despite the usual error. The look-ahead knows ramps and reserve less well than the sale did.
        mispriced = loss_price_warning(day.stage.planned.values())
        self._has_optimal_positions = not mispriced or mispriced.is_note
        self._position_w = np.array([sold_w[store.name] for store in self._stores], dtype=np.float64).T
        prices = {site: prices for priced in day.priced.values() for site, prices in priced.prices}
        self._price_per_mwh = np.array([prices[site.bus] for site in self._outlook.followers]).T / MICRO
        self._awards = {is_down: self._awards_of(day, is_down=is_down) for is_down in (False, True)}
        self._recorded = {record.name for region in day.inputs.values() for record in region.assets.stores}
        self._unused = {sold.name: sold.unused for priced in day.priced.values() for sold in priced.positions}

    def _awards_of(self, day: PlannedDay, *, is_down: bool) -> tuple[FloatArray, FloatArray]:
        """Return the stores' reserve in one direction, and its price per MW and hour, by period and store."""
        periods = range(len(day.intervals))
        award_w, price_per_mwh = np.zeros((2, len(periods), len(self._stores)))
        column_of = {store.name: column for column, store in enumerate(self._stores)}
        for priced in day.priced.values():
            sides = priced.book.reserves.sides()
            for sold in (sold for sold in priced.positions if sold.name in column_of and sold.name in sides):
                products = sides[sold.name][is_down].counts_for
                column = column_of[sold.name]
                award_w[:, column] = sold.down_w if is_down else sold.up_w
                price_per_mwh[:, column] = [priced.terms.shadow_price(period, products) / MICRO for period in periods]
        return award_w, price_per_mwh

    def open(
        self, number: int, expect: Expect, *, has_deviated: bool, is_urgent: bool, quick: Set[str] = frozenset()
    ) -> None:
        """Set the targets from this interval on, if they need it. `expect` returns it and the later periods.

        The `quick` units may start just to save money.
        """
        if not self._stores:
            return
        begins_day = number == self._numbers.start
        if begins_day or is_urgent or (number >= self._next_plan and (has_deviated or self._has_left_plan(number))):
            # A strategy would change a position once more, so its store needs the target of an honest one.
            is_as_planned = begins_day and not (has_deviated or self._outlook.is_steered)
            self._plan(number, expect(), quick, keeps_positions=is_as_planned and self._has_optimal_positions)

    def _has_left_plan(self, number: int) -> bool:
        """Return whether a level is further from its target than rounding, spare energy and the tolerance explain."""
        reached = ((self.bidders[name].level, targets[number - 1]) for name, targets in self.targets.items())
        return any(
            abs(level - target.level) > tolerated_w(target) * self._duration_s * PER_MILLE for level, target in reached
        )

    def _limits(self, number: int, period_count: int) -> StoreLimits:
        """Return the real limits in the rest of the present period, and the expected ones after it."""
        first, passed = divmod(number, self._market.parts)
        left = self._market.parts - passed
        now = store_limits(self._stores, range(number, number + left)).merged(np.arange(left))
        return StoreLimits.joined([now, store_limits(self._forecast, range(first + 1, first + period_count))])

    def _rest_of_day(self, number: int) -> slice:
        return slice((number - self._numbers.start) // self._market.parts, None)

    def _callable_down_to_wh(self, number: int, limits: StoreLimits) -> FloatArray:
        """Return the lowest level after a call of reserve, by store and by period of the rest of the day."""
        first = number // self._market.parts
        least_wh = limits.least_wh[: self._numbers.stop // self._market.parts - first].copy()
        for column, store in enumerate(self._forecast):
            # A call of reserve may take the energy that a recorded store keeps only for the end of the day.
            if store.name in self._recorded:
                least_wh[-1, column] = min(
                    least_wh[-1, column], store.limits_in(max(first + len(least_wh) - 2, 0)).least_wh
                )
        return least_wh

    def _solve(
        self, number: int, limits: StoreLimits, levels: Sequence[int], expected: Sequence[Expected], *, is_priced: bool
    ) -> Solved:
        """Solve the look-ahead. Its first period is the rest of the present one."""
        first, passed = divmod(number, self._market.parts)
        left = self._market.parts - passed
        stop = first + len(expected)
        periods = [*map(self._period, range(first, stop), expected)]
        periods[0] = periods[0]._replace(hours=periods[0].hours * left, weight_h=periods[0].weight_h * left)
        initial_wh = np.array([level / UNITS_PER_WH for level in levels])
        terminal = list(self._outlook.terminal_values(stop).values())
        sites = self._outlook.followers
        doubt = OUTAGE_DOUBT if self._market.forced_outages.get(number) else 0.0
        program = LookAhead(periods, sites, limits, initial_wh, terminal, self._outlook.rules, doubt=doubt)
        rest_of_day = self._rest_of_day(number)
        program.prefer(self._position_w[rest_of_day])
        if number:
            values = [self.target(store.name, number - 1).value_micro_per_mwh for store in self._stores]
            program.remember_values(np.array(values) / MICRO)
        least_wh = self._callable_down_to_wh(number, limits)
        for is_down, (award_w, reserve_price) in self._awards.items():
            program.keep_awards(award_w[rest_of_day], reserve_price[rest_of_day], least_wh, is_down=is_down)
        return Solved(periods, program, program.plan(prices_last_mw=is_priced))

    def _plan(self, number: int, expected: Sequence[Expected], quick: Set[str], *, keeps_positions: bool) -> None:
        """Set the targets for the rest of the day."""
        parts = self._market.parts
        rules = self._outlook.rules
        first = number // parts
        expected = expected[: self._outlook.within_stretch(range(first, first + len(expected))).stop - first]
        limits = self._limits(number, len(expected))
        levels = [max(self.bidders[store.name].level, 0) for store in self._stores]
        solve = partial(self._solve, number, limits, levels, is_priced=not keeps_positions)
        # Positions come from a plan that has weighed its starts.
        periods, program, plan = (
            solve(expected) if keeps_positions else with_likely_starts(expected, solve, quick, rules)
        )
        rest_of_day = self._rest_of_day(number)
        position_w = self._position_w[rest_of_day]
        least_wh = self._callable_down_to_wh(number, limits)
        reserved_wh = program.reserved_wh(plan)
        power_w = position_w if keeps_positions else plan.power_w
        price_per_mwh = self._price_per_mwh if keeps_positions else plan.price_per_mwh
        period_of = np.arange(number, self._numbers.stop) // parts - first
        whole_w = in_whole_watts(power_w)
        for column, store in enumerate(self._stores):
            sold_spill_w = self._unused[store.name].spilled_w if keeps_positions else ()
            trajectory = Trajectory(
                power_w[period_of, column].tolist(),
                price_per_mwh[period_of, column].tolist(),
                reserved_wh[period_of, column].tolist(),
                float(plan.value_per_mwh[period_of[-1], column]),
                spilled_wh=[
                    sold_spill_w[period] * self._duration_s / SECONDS_PER_HOUR for period in period_of if sold_spill_w
                ],
                whole_w=whole_w[period_of, column].tolist(),
                mark_up_micro_per_mwh=self._outlook.mark_ups.get(store.name, 0) if keeps_positions else 0,
            ).with_tolerance_of(plan, column, period_of)
            if keeps_positions:
                trajectory = trajectory.as_committed(store)
            lowest = self._lowest[column][number : self._numbers.stop]
            targets = targets_of(store, number, levels[column], trajectory, lowest, self._duration_s)
            up_w = self._awards[False][0][rest_of_day][period_of, column]
            self.targets[store.name][number:] = self._with_reserve(
                store, number, targets, up_w, least_wh[period_of, column]
            )
        effort = ceil(len(periods) * columns_of(periods[0], self._outlook.followers) / _COLUMNS_PER_INTERVAL)
        self._next_plan = number + (1 if keeps_positions or effort == 1 else effort * parts)

    def _with_reserve(
        self, store: PlannedStore, first: int, targets: list[Target], up_w: FloatArray, least_wh: FloatArray
    ) -> list[Target]:
        """Return the targets from the interval `first` on, with which a store offers its upward awards."""
        if store.name not in self._recorded:
            return targets
        return [
            with_callable_reserve(
                store, number, target, int(award_w), int(lowest_wh), self._duration_s, self._outlook.rules
            )
            for number, (target, award_w, lowest_wh) in enumerate(zip(targets, up_w, least_wh, strict=True), first)
        ]

    def _period(self, period: int, expected: Expected) -> Period:
        book = build_book(expected.offers, {}, self._market.case.grid.site_position, self._outlook.rules)
        return self._outlook.period(period, expected.interval, book, expected.responding)

"""Plans the stores over a horizon of any length, in windows that overlap. A window is solved when it is first needed.

Each window ends with the water values of the coarse pass, so the work grows only in proportion to the horizon.
Windows keep the cost near the optimum, but not each price. So a horizon that is not too large is one window, if a store
lasts for days or if the plan is to be exact.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from itertools import pairwise
from math import ceil
from types import MappingProxyType
from typing import NamedTuple

import numpy as np

from actors.fleet.plan import Target
from actors.fleet.storage import UNITS_PER_WH, lowest_levels, stored_after
from actors.fleet.store_offers import daily_energy
from coordinator.market.offers import MICRO, MarketRules, Offer
from coordinator.scheduling.model import SECONDS_PER_HOUR, Worth
from coordinator.scheduling.programs.clearings import PlannedClearing
from coordinator.scheduling.programs.look_ahead import LookAhead, Plan
from coordinator.scheduling.programs.periods import Period, Spreads, StoreLimits
from gridaccord.planning.storage_plans.bound import buy_first_energy, selling_at, stage_cost
from gridaccord.planning.storage_plans.coarse import CoarsePlan, coarse_program, columns_of, lasts_a_day
from gridaccord.planning.storage_plans.targets import Trajectory, in_whole_watts, targets_of
from gridaccord.planning.storage_plans.terminal import probed_values, steering_value
from gridaccord.scenario.store_sites import StoreSite, first_energies_wh, store_limits
from topology.arrays import BoolArray, FloatArray
from topology.units import W_PER_MW

_COLUMNS = 16_000
"""A window has about this many columns, but covers two days at least."""
_WHOLE_COLUMNS = 150_000
"""Up to this size, a horizon can be one window. The time of a program grows faster than its size."""
EXACT_COLUMNS = 1_000_000
"""The same for an exact plan with a large store. It then takes up to a minute, and a gigabyte."""
_SECONDS_PER_DAY = 86_400
_PROBED_DAYS = 1.5
_STEERING_DAYS = 14
"""A store that ends a window this many days of full power below the coarse level values its energy twice as much."""
_MOST_PASSES = 8
_SAME_PER_MWH = 0.005
SpreadsOf = Callable[[range, Plan | None], Spreads]
"""Returns the spreads of some intervals: those of a small trade, or of a plan's. NaN means that a store has none."""


class Guide(NamedTuple):
    """The powers that a day's commitment expects of each store, and its water value as that day ends."""

    powers_w: Sequence[Sequence[int]]
    values_micro_per_mwh: Sequence[int]
    prices_micro_per_mwh: Sequence[Sequence[int]] = ()
    """If the commitment has planned all stores: the prices at which each is to offer these powers."""
    mark_ups_micro_per_mwh: Sequence[int] = ()
    """The part of these prices that each store's strategy adds."""


class SeamState(NamedTuple):
    """The level and the water value of each store at a time."""

    levels_wh: Sequence[int]
    values_per_mwh: Sequence[float]


class MixedInterval(NamedTuple):
    """What a plan with answering feeders has decided above them: the units that run, and the price at each head."""

    running: frozenset[str]
    prices_micro_per_mwh: Mapping[str, int]
    gap_micro: int
    """The interval's share of the most that a better plan of its day could save."""
    leeway: Mapping[str, Sequence[Offer]]
    """By region: how far the stores at each head could leave their plan, offered at the planned price."""
    is_binding: bool = True
    """If False, the units are committed once more."""


class Excerpt(NamedTuple):
    """Some intervals of a longer plan: the targets of each store, and the cost and any clearing of each interval."""

    targets: Sequence[Sequence[Target]]
    costs: Sequence[float]
    excess_cost: float | None
    """Their share of the excess of the longer plan, if that plan is one program."""
    clearings: Sequence[PlannedClearing | None] = ()
    mixed: Sequence[MixedInterval] = ()


class Optimum(NamedTuple):
    """The plan of a whole horizon that has chosen its cycles or kept its budgets. `stores` names its columns."""

    stores: Sequence[str]
    plan: Plan
    clearings: Sequence[PlannedClearing | None]

    def plan_of(self, stores: Sequence[str]) -> Plan:
        """Return the plan with its columns in this order."""
        plan = self.plan
        order = [*map(self.stores.index, stores)]
        return plan._replace(
            power_w=plan.power_w[:, order],
            level_wh=plan.level_wh[:, order],
            price_per_mwh=plan.price_per_mwh[:, order],
            value_per_mwh=plan.value_per_mwh[:, order],
            initial_wh=plan.initial_wh[order],
            spilled_wh=plan.spilled_wh[:, order],
            tolerance_w=plan.tolerance_w[order],
            meets_feeder_rows=plan.meets_feeder_rows[order],
            tolerance_per_mwh=plan.tolerance_per_mwh[:, order],
        )


def most_columns(sites: Sequence[StoreSite], *, is_exact: bool) -> int:
    """Return the size up to which one program covers a whole horizon."""
    return EXACT_COLUMNS if is_exact and any(map(lasts_a_day, sites)) else _WHOLE_COLUMNS


class Outlook:
    """The plan of some stores for the intervals with these `numbers`, which have no gap.

    What is left at the end is worth nothing. The stores named in `final_wh` are to end with that energy instead.
    If `guide_from` returns the day that begins with an interval, each window is such a day, and ends at its levels.
    A plan that revises an `earlier` one has short windows, and keeps its coarse pass.
    With `spreads_of`, stores plan for the prices of a pricing rule.
    At a seam of a longer horizon, `first_values` and `final_values` have its water values per MWh.
    The ends of a horizon that `is_undivided` are such a seam for cyclic stores, with the values of their cycles.
    With an `excerpt` of that horizon's plan, nothing is planned again. A plan that `is_exact` avoids windows.
    If the market `is_certain` to clear as planned, stores need not reserve energy against surprises. The plan of a
    single window then also has the clearings, and a known `optimum` is that plan.
    """

    def __init__(
        self,
        numbers: range,
        duration_s: int,
        period_of: Callable[[int], Period],
        sites: Sequence[StoreSite],
        rules: MarketRules,
        guide_from: Callable[[int], Guide] | None = None,
        *,
        final_wh: Mapping[str, int] = MappingProxyType({}),
        earlier: Outlook | None = None,
        spreads_of: SpreadsOf | None = None,
        first_values: Mapping[str, float] = MappingProxyType({}),
        final_values: Mapping[str, float] = MappingProxyType({}),
        is_undivided: bool = True,
        excerpt: Excerpt | None = None,
        is_exact: bool = False,
        is_certain: bool = False,
        optimum: Optimum | None = None,
    ) -> None:
        self._optimum = optimum if is_certain else None
        self._clearings = excerpt.clearings if excerpt else ()
        self._mixed = excerpt.mixed if excerpt else ()
        self._is_certain = is_certain
        self._earlier = earlier
        self._spreads_of = spreads_of
        self.numbers = numbers
        self._duration_s = duration_s
        self._period_of = period_of
        self._sites = sites
        self._stores = [site.store for site in sites]
        self._first_wh = first_energies_wh(sites)
        self._rules = rules
        self._guide_from = guide_from
        self._final = [
            Worth(max(store.limits_in(numbers[-1]).least_wh, final_wh.get(store.name, 0))) for store in self._stores
        ]
        self._step_wh = ceil(duration_s / SECONDS_PER_HOUR)
        self._first_values = self._by_column(first_values)
        self._final_values = self._by_column(final_values)
        # The level of a cycle is rounded down, so a store may well have a little more at the end.
        steps_above = 2 if is_undivided else 1
        self._final = [
            worth if np.isnan(value) else self._held_at(worth.least_wh, round(value * MICRO), steps_above)
            for worth, value in zip(self._final, self._final_values.tolist(), strict=True)
        ]
        self._has_seam = bool(first_values or final_values)
        self._is_cycle = is_undivided and bool(first_values) and first_values.keys() == final_values.keys()
        self._excerpt = excerpt
        self._is_exact = is_exact
        self._costs = list(excerpt.costs) if excerpt else []
        self._spreads: list[FloatArray] = []
        self._targets: list[list[Target]] = [*map(list, excerpt.targets)] if excerpt else [[] for _ in sites]
        self._probed: dict[int, list[Worth]] = {}

    def target(self, column: int, number: int) -> Target:
        """Return the target of the store with this place among the sites. Raises SolverError."""
        while number - self.numbers.start >= len(self._targets[column]):
            self._plan_window()
        return self._targets[column][number - self.numbers.start]

    def clearing(self, number: int) -> PlannedClearing | None:
        """Return the clearing of an interval, if the plan has it. Raises SolverError."""
        self.target(0, number)
        return self._clearings[number - self.numbers.start] if self._clearings else None

    def mixed(self, number: int) -> MixedInterval | None:
        return self._mixed[number - self.numbers.start] if self._mixed else None

    def terminal_values(self, stop: int) -> list[Worth]:
        """Return what the energy in each store is worth to a shorter plan that ends before the interval `stop`."""
        if stop == self.numbers.stop or not self._sites:
            return self._final
        if stop not in self._probed:
            self._probed[stop] = self._probe(stop)
        return self._probed[stop]

    def excess_cost(self) -> float:
        """Return how much more the plan can cost than the optimum of all intervals. Raises SolverError.

        At a seam, the optimum may trade any energy at the water values. So the excesses of all parts add up.
        """
        last_wh = self._levels_wh(self.numbers.stop)
        first_values = self._first_values
        final_values = self._final_values
        if self._excerpt and self._excerpt.excess_cost is not None:
            return self._excerpt.excess_cost
        if self._is_optimal:
            return 0.0
        cuts = [] if self._is_one_window else list(self.numbers[self._window_length :: self._window_length])
        coarse = None
        if cuts and self._is_large.any():
            coarse = self._trading_coarse() if self._has_seam else self._coarse
        inner = [self._values_per_mwh(cut, coarse) for cut in cuts]
        stages = [range(*ends) for ends in pairwise([self.numbers.start, *cuts, self.numbers.stop])]
        is_one_cycle = self._is_cycle and not cuts
        bound = 0.0
        repetitions = None
        for stage, first, last in zip(stages, [first_values, *inner], [*inner, final_values], strict=True):
            periods = [*map(self._period_of, stage)]
            repetitions = repetitions or sum(at.weight_h for at in periods) / sum(at.hours for at in periods) or 1.0
            rows = slice(stage.start - self.numbers.start, stage.stop - self.numbers.start)
            spreads = Spreads(*np.hstack(self._spreads)[:, rows]) if self._spreads else None
            trades = first, last, self._final
            bound += stage_cost(
                stage, periods, self._sites, *trades, self._rules, repetitions, spreads, is_cycle=is_one_cycle
            )
        bought = np.nansum(self._first_wh * first_values)
        sold = np.nansum(last_wh * final_values)
        return max(float(sum(self._costs) + (bought - sold) * (repetitions or 1.0) / W_PER_MW - bound), 0.0)

    def excerpt(self, numbers: range) -> Excerpt | None:
        """Return the plan of these intervals, or None if only the days at seams are planned. Raises SolverError."""
        if not self._plans_all_days:
            return None
        self.target(0, numbers[-1])
        rows = slice(numbers.start - self.numbers.start, numbers.stop - self.numbers.start)
        targets = [of_store[rows] for of_store in self._targets]
        excess = None if self._excess_per_interval is None else self._excess_per_interval * len(numbers)
        return Excerpt(targets, self._costs[rows], excess, self._clearings[rows], self._mixed[rows])

    @cached_property
    def _excess_per_interval(self) -> float | None:
        # Water values need not be unique, so the bounds of the parts could exceed that of the whole many times.
        is_one_program = self._is_optimal or (self._is_one_window and not self._guide_from)
        is_known = self._excerpt and self._excerpt.excess_cost is not None
        return self.excess_cost() / len(self.numbers) if is_one_program or is_known else None

    def states_around(self, seams: Sequence[tuple[range, range]]) -> dict[int, SeamState]:
        """Return the states before, between and after each pair of days, by the number of the next interval.

        They are those of the undivided plan. If that is long and no store lasts a day, only the pairs are planned.
        Raises SolverError.
        """
        if not self._plans_all_days:
            return self._states_of_pairs(seams)
        coarse = self._coarse if self._is_large.any() and not self._is_one_window else None
        stops = {stop for before, after in seams for stop in (before.start, after.start, after.stop)}
        return {
            stop: self._state(stop, self._levels_wh(stop), self._values_per_mwh(stop, coarse))
            for stop in sorted(stops - {self.numbers.start})
        }

    def _states_of_pairs(self, seams: Sequence[tuple[range, range]]) -> dict[int, SeamState]:
        states: dict[int, SeamState] = {}
        for before, after in seams:
            window = range(before.start, after.stop)
            initial_wh = self._first_wh
            if window.start in states:
                initial_wh = np.array(states[window.start].levels_wh, dtype=np.float64)
            elif window.start != self.numbers.start:
                coarse_wh = np.array([self._coarse.before(window.start, at)[0] for at in range(len(self._stores))])
                initial_wh = np.array(self._allowed_wh(window.start, coarse_wh), dtype=np.float64)
            limits = store_limits(self._stores, window)
            terminal = self.steering_values(window.stop, self._coarse)
            periods = [*map(self._period_of, window)]
            plan = LookAhead(periods, self._sites, limits, initial_wh, terminal, self._rules).plan()
            if window.start != self.numbers.start:
                states.setdefault(window.start, self._state(window.start, initial_wh, plan.value_per_mwh[0]))
            for stop in (after.start, after.stop):
                row = stop - 1 - window.start
                states[stop] = self._state(stop, plan.level_wh[row], plan.value_per_mwh[row])
        return states

    def _state(self, stop: int, levels_wh: FloatArray, values_per_mwh: FloatArray) -> SeamState:
        return SeamState(self._allowed_wh(stop, levels_wh), self._within_cap(values_per_mwh).tolist())

    def _levels_wh(self, stop: int) -> FloatArray:
        return np.array([self.target(column, stop - 1).level / UNITS_PER_WH for column in range(len(self._stores))])

    def _values_per_mwh(self, stop: int, coarse: CoarsePlan | None) -> FloatArray:
        """Return the water values before an interval. Only the coarse ones of a large store agree across windows."""
        values = [self._before(stop, at, coarse if is_large else None)[2] for at, is_large in enumerate(self._is_large)]
        return self._within_cap(np.array(values))

    def _within_cap(self, values_per_mwh: FloatArray) -> FloatArray:
        return values_per_mwh.clip(0, (self._rules.price_cap_micro_per_mwh - 1) / MICRO)

    def _trading_coarse(self) -> CoarsePlan:
        terminal = selling_at(self._final_values, self._sites, self.numbers.stop, self._final)
        program, ends, lasts = coarse_program(self.numbers, self._period_of, self._sites, terminal, self._rules)
        buy_first_energy(program, self._first_values, self._sites, self.numbers.start)
        return CoarsePlan(program, ends, lasts, self._first_wh)

    def _by_column(self, by_name: Mapping[str, float]) -> FloatArray:
        return np.array([by_name.get(store.name, np.nan) for store in self._stores])

    def _held_at(self, level_wh: int, value_micro: int, steps_above: int = 1) -> Worth:
        """A fixed level leaves prices open where the store is marginal. A tiny step makes them its water value."""
        return Worth(level_wh - self._step_wh, (((1 + steps_above) * self._step_wh, value_micro),))

    def _allowed_wh(self, stop: int, levels_wh: FloatArray) -> list[int]:
        least_wh = (ceil(lowest[stop - 1 - self.numbers.start] / UNITS_PER_WH) for lowest in self._lowest)
        most_wh = (store.physics_in(stop - 1).capacity_wh for store in self._stores)
        return [
            min(max(round(level), least), most) for level, least, most in zip(levels_wh, least_wh, most_wh, strict=True)
        ]

    def steering_values(self, stop: int, coarse: CoarsePlan | None = None) -> list[Worth]:
        """Return values that lead a shorter plan towards the levels before the interval `stop`. Raises SolverError."""
        if stop == self.numbers.stop:
            return self._final
        return [self._steering(at, stop, *self._before(stop, at, coarse)) for at in range(len(self._stores))]

    def _probe(self, first: int) -> list[Worth]:
        later = range(first, self.numbers.stop)[: ceil(_PROBED_DAYS * _SECONDS_PER_DAY / self._duration_s)]
        limits = store_limits(self._stores, later)
        level_wh = self._levels_wh(first)
        least_wh = np.array([float(worth.least_wh) for worth in self.steering_values(first)])
        reach_wh = np.array([_PROBED_DAYS * daily_energy(store, first) / UNITS_PER_WH for store in self._stores])
        terminal = self.steering_values(later.stop)
        program = LookAhead([*map(self._period_of, later)], self._sites, limits, level_wh, terminal, self._rules)
        return probed_values(program, level_wh, least_wh, limits.most_wh[0], reach_wh, self._rules)

    def _before(self, stop: int, column: int, coarse: CoarsePlan | None) -> tuple[float, float, float]:
        """Return the figures of `CoarsePlan.before`. Without a coarse plan, they are those of the store's target."""
        if coarse:
            return coarse.before(stop, column)
        target = self.target(column, stop - 1)
        return target.level / UNITS_PER_WH, target.reserved_level / UNITS_PER_WH, target.value_micro_per_mwh / MICRO

    def _steering(self, column: int, stop: int, level_wh: float, reserved_wh: float, value_per_mwh: float) -> Worth:
        store = self._stores[column]
        least_wh = max(ceil(self._lowest[column][stop - 1 - self.numbers.start] / UNITS_PER_WH), round(reserved_wh))
        days = min(ceil((self.numbers.stop - stop) * self._duration_s / _SECONDS_PER_DAY), _STEERING_DAYS)
        scale_wh = min(days * daily_energy(store, stop) // UNITS_PER_WH, store.capacity_wh)
        value_micro = round(value_per_mwh * MICRO)
        capacity_wh = store.physics_in(stop - 1).capacity_wh
        return steering_value(round(level_wh), value_micro, least_wh, capacity_wh, scale_wh, self._rules)

    @cached_property
    def _is_large(self) -> BoolArray:
        return np.array([*map(lasts_a_day, self._sites)])

    @cached_property
    def _columns(self) -> int:
        return columns_of(self._period_of(self.numbers.start), self._sites)

    @property
    def _all_columns(self) -> int:
        return len(self.numbers) * self._columns

    @property
    def _plans_all_days(self) -> bool:
        return bool(self._optimum or self._excerpt or self._is_large.any() or self._all_columns <= _WHOLE_COLUMNS)

    @property
    def _window_length(self) -> int:
        two_days = 2 * ceil(_SECONDS_PER_DAY / self._duration_s)
        return two_days if self._earlier else max(_COLUMNS // self._columns, two_days)

    @property
    def _overlap(self) -> int:
        return max(self._window_length // 4, ceil(_SECONDS_PER_DAY / self._duration_s))

    @property
    def _is_one_window(self) -> bool:
        is_short = len(self.numbers) <= self._window_length + self._overlap
        needs_one = self._is_exact or bool(self._is_large.any())
        return is_short or bool(self._optimum) or (not self._earlier and self._fits_one_program and needs_one)

    @cached_property
    def _fits_one_program(self) -> bool:
        return self._all_columns <= most_columns(self._sites, is_exact=self._is_exact)

    @property
    def _is_optimal(self) -> bool:
        if self._excerpt:
            return False
        return bool(self._optimum) or (self._is_one_window and not (self._guide_from or self._has_seam))

    @cached_property
    def _lowest(self) -> list[list[int]]:
        if self._earlier:
            return [lowest[-len(self.numbers) :] for lowest in self._earlier._lowest]
        return [lowest_levels(store, self.numbers, self._duration_s) for store in self._stores]

    @cached_property
    def _coarse(self) -> CoarsePlan:
        if self._earlier:
            return self._earlier._coarse
        merged = coarse_program(self.numbers, self._period_of, self._sites, self._final, self._rules)
        return CoarsePlan(*merged, self._first_wh)

    def _plan_window(self) -> None:
        done = len(self._targets[0])
        rest = self.numbers[done:]
        levels = [
            max(targets[-1].level, 0) if targets else store.stored_wh * UNITS_PER_WH
            for store, targets in zip(self._stores, self._targets, strict=True)
        ]
        guide = self._guide_from(rest.start) if self._guide_from else None
        window, binding, terminal = self._guided_window(rest, levels, guide) if guide else self._free_window(rest)
        limits = store_limits(self._stores, window)
        reserved_wh = limits.least_wh
        if self._optimum:
            plan = self._optimum.plan_of([store.name for store in self._stores])
            spreads = None
            self._clearings = self._optimum.clearings
        else:
            initial_wh = np.array([level / UNITS_PER_WH for level in levels])
            program, plan, spreads = self._solved(window, limits, initial_wh, terminal, guide)
            if not self._is_certain:
                reserved_wh = program.reserved_wh(plan)
            elif window == self.numbers:
                self._clearings = program.clearings()
        self._costs += plan.cost[:binding].tolist()
        self._spreads += [np.array(spreads)[:, :binding]] if spreads else []
        whole_w = in_whole_watts(plan.power_w)
        for column, store in enumerate(self._stores):
            trajectory = Trajectory.of(plan, reserved_wh, column)._replace(whole_w=whole_w[:, column].tolist())
            if guide:
                trajectory = trajectory._replace(last_value_per_mwh=guide.values_micro_per_mwh[column] / MICRO)
            if guide and guide.prices_micro_per_mwh:
                prices = [price / MICRO for price in guide.prices_micro_per_mwh[column]]
                trajectory = trajectory._replace(power_w=guide.powers_w[column], price_per_mwh=prices, whole_w=())
                trajectory = trajectory._replace(mark_up_micro_per_mwh=guide.mark_ups_micro_per_mwh[column])
                trajectory = trajectory.as_committed(store)
            if spreads:
                trajectory = trajectory._replace(spreads_per_mwh=np.array(spreads)[:, :, column].T.tolist())
            lowest = self._lowest[column][done : done + len(window)]
            targets = targets_of(store, window.start, levels[column], trajectory, lowest, self._duration_s)
            self._targets[column] += targets[:binding]

    def _solved(
        self, window: range, limits: StoreLimits, initial_wh: FloatArray, terminal: Sequence[Worth], guide: Guide | None
    ) -> tuple[LookAhead, Plan, Spreads | None]:
        """Return the program of a window, its plan, and the spreads that this plan assumes."""
        periods = [*map(self._period_of, window)]
        spreads = self._spreads_of(window, None) if self._spreads_of else None
        for passes in range(1, _MOST_PASSES + 1):
            program = LookAhead(periods, self._sites, limits, initial_wh, terminal, self._rules)
            if guide:
                program.prefer(np.array(guide.powers_w, dtype=np.float64).T)
                is_first = window.start == self.numbers.start
                program.remember_values(self._first_values if is_first else self._values_per_mwh(window.start, None))
            elif window.start == self.numbers.start:
                program.trade_initial_energy(initial_wh - self._step_wh, initial_wh + self._step_wh, self._first_values)
            if spreads:
                program.settle_with(spreads)
            plan = program.plan(prices_last_mw=True)
            if not spreads or passes == _MOST_PASSES or not (worse := self._worse_spreads(window, plan, spreads)):
                break
            spreads = worse
        return program, plan, spreads

    def _worse_spreads(self, window: range, plan: Plan, assumed: Spreads) -> Spreads | None:
        """Return the spreads with which to plan again if the plan's own trades get worse prices than it assumes."""
        assert self._spreads_of is not None
        real = self._spreads_of(window, plan)
        worse = Spreads(np.fmax(assumed.buying, real.buying), np.fmin(assumed.selling, real.selling))
        return worse if np.abs(np.subtract(worse, assumed)).max() > _SAME_PER_MWH else None

    def _free_window(self, rest: range) -> tuple[range, int, list[Worth]]:
        """Return the intervals of the next window, how many of them are final, and its terminal values."""
        length = self._window_length
        if self._is_one_window or len(rest) <= length + self._overlap:
            return rest, len(rest), self._final
        return rest[:length], length - self._overlap, self.steering_values(rest[length], self._coarse)

    def _guided_window(self, rest: range, levels: Sequence[int], guide: Guide) -> tuple[range, int, list[Worth]]:
        window = rest[: len(guide.powers_w[0])]
        if window == rest:
            return rest, len(rest), self._final
        terminal = []
        for store, first_level, powers_w, value_micro in zip(self._stores, levels, *guide[:2], strict=True):
            level = first_level
            for number, power_w in zip(window, powers_w, strict=True):
                level = stored_after(store, number, level, power_w, self._duration_s)
            terminal.append(self._held_at(level // UNITS_PER_WH, value_micro))
        return window, len(window), terminal

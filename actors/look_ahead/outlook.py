"""Plans the stores over a horizon of any length, in windows that overlap. A window is solved when it is first needed.

Each window ends with the water values of the coarse pass, so the work grows only in proportion to the horizon.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from math import ceil
from types import MappingProxyType
from typing import NamedTuple

import numpy as np

from actors.fleet.plan import Target
from actors.fleet.storage import UNITS_PER_WH, lowest_levels, stored_after
from actors.fleet.store_offers import daily_energy
from actors.look_ahead.coarse import CoarsePlan, columns_of, lasts_a_day
from actors.look_ahead.periods import Period, Spreads, StoreLimits, StoreSite
from actors.look_ahead.program import LookAhead, Plan
from actors.look_ahead.targets import Trajectory, targets_of
from actors.look_ahead.terminal import probed_values, steering_value
from coordinator.commitment.model import SECONDS_PER_HOUR, Worth
from coordinator.market.offers import MICRO, MarketRules
from topology.arrays import FloatArray

_COLUMNS = 16_000
"""A window has about this many columns, but covers two days at least."""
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


class Outlook:
    """The plan of some stores for the intervals with these `numbers`, which have no gap.

    What is left at the end is worth nothing. The stores named in `final_wh` are to end with that energy instead.
    If `guide_from` returns the day that begins with an interval, each window is such a day, and ends at its levels.
    A plan that revises an `earlier` one has short windows, and keeps its coarse pass.
    With `spreads_of`, stores plan for the prices of a pricing rule.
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
    ) -> None:
        self._earlier = earlier
        self._spreads_of = spreads_of
        self.numbers = numbers
        self._duration_s = duration_s
        self._period_of = period_of
        self._sites = sites
        self._stores = [site.store for site in sites]
        self._rules = rules
        self._guide_from = guide_from
        self._final = [
            Worth(max(store.limits_in(numbers[-1]).least_wh, final_wh.get(store.name, 0))) for store in self._stores
        ]
        self._targets: list[list[Target]] = [[] for _ in sites]
        self._probed: dict[int, list[Worth]] = {}

    def target(self, column: int, number: int) -> Target:
        """Return the target of the store with this place among the sites. Raises SolverError."""
        while number - self.numbers.start >= len(self._targets[column]):
            self._plan_window()
        return self._targets[column][number - self.numbers.start]

    def terminal_values(self, stop: int) -> list[Worth]:
        """Return what the energy in each store is worth to a shorter plan that ends before the interval `stop`."""
        if stop == self.numbers.stop or not self._sites:
            return self._final
        if stop not in self._probed:
            self._probed[stop] = self._probe(stop)
        return self._probed[stop]

    def levels_around(self, seams: Sequence[tuple[range, range]]) -> dict[int, list[int]]:
        """Return the levels in Wh before, between and after each pair of days, by the number of the next interval.

        Large stores have their coarse level between the days. The coarse pass knows no time of day, so each pair is
        planned in full for the others. Raises SolverError.
        """
        is_large = np.array([*map(lasts_a_day, self._sites)])
        cuts = [after.start for _, after in seams] if is_large.any() else []
        coarse = CoarsePlan(self.numbers, self._period_of, self._sites, self._final, self._rules, cuts)

        def coarse_wh(stop: int) -> FloatArray:
            return np.array([coarse.before(stop, column)[0] for column in range(len(self._stores))])

        levels_wh = {self.numbers.start: [store.stored_wh for store in self._stores]}
        for before, after in seams:
            window = range(before.start, after.stop)
            first_wh = levels_wh.get(window.start) or self._allowed_wh(window.start, coarse_wh(window.start))
            initial_wh = np.array(first_wh, dtype=np.float64)
            limits = StoreLimits.of(self._stores, window)
            terminal = self._towards_coarse(coarse, window.stop)
            program = LookAhead([*map(self._period_of, window)], self._sites, limits, initial_wh, terminal, self._rules)
            between_wh, last_wh = program.plan().level_wh[[len(before) - 1, -1]]
            shift_wh = (coarse_wh(after.start) - between_wh) * is_large
            if window.start not in levels_wh:
                levels_wh[window.start] = self._allowed_wh(window.start, initial_wh + shift_wh)
            levels_wh[after.start] = self._allowed_wh(after.start, between_wh + shift_wh)
            levels_wh[after.stop] = self._allowed_wh(after.stop, last_wh + shift_wh)
        return levels_wh

    def _allowed_wh(self, stop: int, levels_wh: FloatArray) -> list[int]:
        least_wh = (ceil(lowest[stop - 1 - self.numbers.start] / UNITS_PER_WH) for lowest in self._lowest)
        most_wh = (store.physics_in(stop - 1).capacity_wh for store in self._stores)
        return [
            min(max(round(level), least), most) for level, least, most in zip(levels_wh, least_wh, most_wh, strict=True)
        ]

    def _towards_coarse(self, coarse: CoarsePlan, stop: int) -> list[Worth]:
        if stop == self.numbers.stop:
            return self._final
        return [self._steering(at, stop, *coarse.before(stop, at)) for at in range(len(self._stores))]

    def _probe(self, first: int) -> list[Worth]:
        later = range(first, self.numbers.stop)[: ceil(_PROBED_DAYS * _SECONDS_PER_DAY / self._duration_s)]
        limits = StoreLimits.of(self._stores, later)
        level_wh = np.array([self.target(at, first - 1).level / UNITS_PER_WH for at in range(len(self._stores))])
        least_wh = np.array([float(worth.least_wh) for worth in self._towards_targets(first)])
        reach_wh = np.array([_PROBED_DAYS * daily_energy(store, first) / UNITS_PER_WH for store in self._stores])
        terminal = self._towards_targets(later.stop)
        program = LookAhead([*map(self._period_of, later)], self._sites, limits, level_wh, terminal, self._rules)
        return probed_values(program, level_wh, least_wh, limits.most_wh[0], reach_wh, self._rules)

    def _towards_targets(self, stop: int) -> list[Worth]:
        if stop == self.numbers.stop:
            return self._final
        values = []
        for column in range(len(self._stores)):
            target = self.target(column, stop - 1)
            levels_wh = target.level / UNITS_PER_WH, target.reserved_level / UNITS_PER_WH
            values.append(self._steering(column, stop, *levels_wh, target.value_micro_per_mwh / MICRO))
        return values

    def _steering(self, column: int, stop: int, level_wh: float, reserved_wh: float, value_per_mwh: float) -> Worth:
        store = self._stores[column]
        least_wh = max(ceil(self._lowest[column][stop - 1 - self.numbers.start] / UNITS_PER_WH), round(reserved_wh))
        days = min(ceil((self.numbers.stop - stop) * self._duration_s / _SECONDS_PER_DAY), _STEERING_DAYS)
        scale_wh = min(days * daily_energy(store, stop) // UNITS_PER_WH, store.capacity_wh)
        value_micro = round(value_per_mwh * MICRO)
        capacity_wh = store.physics_in(stop - 1).capacity_wh
        return steering_value(round(level_wh), value_micro, least_wh, capacity_wh, scale_wh, self._rules)

    @cached_property
    def _lowest(self) -> list[list[int]]:
        if self._earlier:
            return [lowest[-len(self.numbers) :] for lowest in self._earlier._lowest]
        return [lowest_levels(store, self.numbers, self._duration_s) for store in self._stores]

    @cached_property
    def _coarse(self) -> CoarsePlan:
        if self._earlier:
            return self._earlier._coarse
        return CoarsePlan(self.numbers, self._period_of, self._sites, self._final, self._rules)

    def _plan_window(self) -> None:
        done = len(self._targets[0])
        rest = self.numbers[done:]
        levels = [
            max(targets[-1].level, 0) if targets else store.stored_wh * UNITS_PER_WH
            for store, targets in zip(self._stores, self._targets, strict=True)
        ]
        guide = self._guide_from(rest.start) if self._guide_from else None
        window, binding, terminal = self._guided_window(rest, levels, guide) if guide else self._free_window(rest)
        initial_wh = np.array([level / UNITS_PER_WH for level in levels])
        limits = StoreLimits.of(self._stores, window)
        periods = [*map(self._period_of, window)]
        spreads = self._spreads_of(window, None) if self._spreads_of else None
        for passes in range(1, _MOST_PASSES + 1):
            program = LookAhead(periods, self._sites, limits, initial_wh, terminal, self._rules)
            if guide:
                program.prefer(np.array(guide.powers_w, dtype=np.float64).T)
            if spreads:
                program.settle_with(spreads)
            plan = program.plan()
            if not spreads or passes == _MOST_PASSES or not (worse := self._worse_spreads(window, plan, spreads)):
                break
            spreads = worse
        reserved_wh = program.reserved_wh(plan)
        for column, store in enumerate(self._stores):
            trajectory = Trajectory.of(plan, reserved_wh, column)
            if guide:
                trajectory = trajectory._replace(last_value_per_mwh=guide.values_micro_per_mwh[column] / MICRO)
            if spreads:
                trajectory = trajectory._replace(spreads_per_mwh=np.array(spreads)[:, :, column].T.tolist())
            lowest = self._lowest[column][done : done + len(window)]
            targets = targets_of(store, window.start, levels[column], trajectory, lowest, self._duration_s)
            self._targets[column] += targets[:binding]

    def _worse_spreads(self, window: range, plan: Plan, assumed: Spreads) -> Spreads | None:
        """Return the spreads with which to plan again if the plan's own trades get worse prices than it assumes."""
        assert self._spreads_of is not None
        real = self._spreads_of(window, plan)
        worse = Spreads(np.fmax(assumed.buying, real.buying), np.fmin(assumed.selling, real.selling))
        return worse if np.abs(np.subtract(worse, assumed)).max() > _SAME_PER_MWH else None

    def _free_window(self, rest: range) -> tuple[range, int, list[Worth]]:
        """Return the intervals of the next window, how many of them are final, and its terminal values."""
        per_day = ceil(_SECONDS_PER_DAY / self._duration_s)
        length = max(_COLUMNS // columns_of(self._period_of(rest.start), self._sites), 2 * per_day)
        length = 2 * per_day if self._earlier else length
        overlap = max(length // 4, per_day)
        if len(rest) <= length + overlap:
            return rest, len(rest), self._final
        return rest[:length], length - overlap, self._towards_coarse(self._coarse, rest[length])

    def _guided_window(self, rest: range, levels: Sequence[int], guide: Guide) -> tuple[range, int, list[Worth]]:
        window = rest[: len(guide.powers_w[0])]
        if window == rest:
            return rest, len(rest), self._final
        terminal = []
        step_wh = ceil(self._duration_s / SECONDS_PER_HOUR)
        for store, first_level, powers_w, value_micro in zip(self._stores, levels, *guide, strict=True):
            level = first_level
            for number, power_w in zip(window, powers_w, strict=True):
                level = stored_after(store, number, level, power_w, self._duration_s)
            # A fixed last level leaves prices open where the store is marginal. A tiny step makes them its water value.
            terminal.append(Worth(level // UNITS_PER_WH - step_wh, ((2 * step_wh, value_micro),)))
        return window, len(window), terminal

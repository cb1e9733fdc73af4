"""A coarse pass over a whole horizon. It says where the levels of stores should be, and what their energy is worth.

The horizon is cut into blocks of a day or more. The intervals of a block are sorted by scarcity and merged into a few
periods, like a load duration curve. Plain means would hide the peaks for which a reservoir must keep its water.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise

import numpy as np

from coordinator.market.offers import MarketRules, StepKind, StepLoads, StepTable
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.look_ahead import LookAhead
from coordinator.scheduling.programs.periods import Period, StoreLimits
from gridaccord.scenario.store_sites import StoreSite, first_energies_wh, store_limits
from topology.arrays import FloatArray, IntArray

_MOST_BLOCKS = 52
_LEAST_BLOCKS = 12
_LEAST_INTERVALS = 8
_MOST_COLUMNS = 100_000
_QUANTILES = (0, 0.2, 0.45, 0.7, 0.87, 0.96, 1)
_MOST_STEPS_READ = 1_000_000
_STRIDE = 7
"""If a horizon has more steps, and no store lasts for a day, only every seventh interval is read."""
_HOURS_PER_DAY = 24


class CoarsePlan:
    """The levels and water values of some stores at the end of each block."""

    def __init__(self, program: LookAhead, ends: Sequence[int], lasts: list[int], initial_wh: FloatArray) -> None:
        """Solve a `coarse_program`. Raises SolverError."""
        self._ends = ends
        plan = program.plan()
        reserved_wh = program.reserved_wh(plan)
        self._level_wh = np.vstack([initial_wh, plan.level_wh[lasts]])
        self._reserved_wh = np.vstack([np.minimum(initial_wh, reserved_wh[0]), reserved_wh[lasts]])
        self._value_per_mwh = plan.value_per_mwh[[0, *lasts]]

    def before(self, number: int, column: int) -> tuple[float, float, float]:
        """Return the level and the reserved level of a store in Wh as an interval begins, and its value per MWh."""
        tables = self._level_wh, self._reserved_wh, self._value_per_mwh
        level_wh, reserved_wh, value = (float(np.interp(number, self._ends, table[:, column])) for table in tables)
        return level_wh, reserved_wh, value


def coarse_program(
    numbers: range,
    period_of: Callable[[int], Period],
    sites: Sequence[StoreSite],
    terminal: Sequence[Worth],
    rules: MarketRules,
) -> tuple[LookAhead, list[int], list[int]]:
    """Return the program of the merged periods, the edges of its blocks in intervals, and each block's last period."""
    stores = [site.store for site in sites]
    first = period_of(numbers.start)
    per_day = max(round(_HOURS_PER_DAY / first.hours), 1)
    affordable = _MOST_COLUMNS // (len(_QUANTILES) * columns_of(first, sites))
    blocks = min(max(affordable, _LEAST_BLOCKS), _MOST_BLOCKS)
    length = -(-max(len(numbers) // blocks, _LEAST_INTERVALS) // per_day) * per_day
    is_sampled = len(numbers) * first.steps.count > _MOST_STEPS_READ and not any(map(lasts_a_day, sites))
    periods: list[Period] = []
    limits = []
    lasts = []
    ends = [*numbers[::length], numbers.stop]
    for start, stop in pairwise(ends):
        stride = _STRIDE if is_sampled else 1
        read = [period_of(number) for number in range(start, stop, stride)]
        fine = [read[place // stride] for place in range(stop - start)]
        groups = _by_scarcity(fine)
        periods += (_merged([fine[place] for place in group]) for group in groups)
        limits.append(_limits_of_block(store_limits(stores, range(start, stop)), groups, len(fine) / per_day))
        lasts.append(len(periods) - 1)
    return LookAhead(periods, sites, StoreLimits.joined(limits), first_energies_wh(sites), terminal, rules), ends, lasts


def columns_of(period: Period, sites: Sequence[StoreSite]) -> int:
    """Return about how many columns a period adds to a program."""
    return period.steps.count + 6 * len(sites)


def lasts_a_day(site: StoreSite) -> bool:
    power_w = max(min(limits.charge_w, limits.discharge_w or limits.charge_w) for limits in site.store.limits)
    return site.store.capacity_wh > _HOURS_PER_DAY * power_w


def _by_scarcity(periods: Sequence[Period]) -> list[IntArray]:
    order = np.array(sorted(range(len(periods)), key=lambda place: _scarcity(periods[place].steps)))
    cuts = np.unique((np.array(_QUANTILES) * len(order)).astype(np.int64))
    return [order[start:stop] for start, stop in pairwise(cuts)]


def _scarcity(steps: StepTable) -> tuple[int, int]:
    """Return the price without the limits of lines, and the demand less all that is offered."""
    order = np.argsort(steps.price_micro_per_mwh)
    demand_w = int(steps.withdrawal_w.sum())
    marginal = order[np.searchsorted(np.cumsum(steps.width_w[order]), demand_w) :][:1]
    offered_w = int(steps.width_w[steps.kind != StepKind.SHED].sum())
    return int(steps.price_micro_per_mwh[marginal].sum()), demand_w - offered_w


def _merged(periods: Sequence[Period]) -> Period:
    """Return a period with the mean offers of these. Steps at a site whose prices are within about 3 % become one."""
    tables = [period.steps for period in periods]
    columns = ((at.bus, at.kind, at.width_w, at.price_micro_per_mwh, at.loads_or_shed.width_w) for at in tables)
    site, kind, width_w, price, load_w = map(np.concatenate, zip(*columns, strict=True))
    rank = np.rint(np.sign(price) * np.log1p(np.abs(price)) * 32).astype(np.int64)
    _, firsts, step = np.unique(((site * len(StepKind) + kind) << 16) + rank, return_index=True, return_inverse=True)
    total_w = np.bincount(step, width_w)
    mean_price = np.bincount(step, width_w * price.astype(np.float64)) / np.maximum(total_w, 1)

    def mean(total: FloatArray | IntArray) -> IntArray:
        return np.ceil(total / len(tables)).astype(np.int64)

    withdrawal_w = mean(np.sum([at.withdrawal_w for at in tables], axis=0))
    of_loads_w = mean(np.sum([at.loads_or_shed.withdrawal_w for at in tables], axis=0))
    loads = StepLoads(mean(np.bincount(step, load_w)), of_loads_w)
    steps = StepTable(site[firsts], mean(total_w), mean_price.astype(np.int64), kind[firsts], withdrawal_w, 0, loads)
    hours = sum(period.hours for period in periods)
    return Period(periods[len(periods) // 2].network, steps, hours, sum(period.weight_h for period in periods))


def _limits_of_block(fine: StoreLimits, groups: Sequence[IntArray], days: float) -> StoreLimits:
    """The periods of a block are not in the order of time. Until it ends, a store has room for a cycle each day."""
    merged = StoreLimits.joined([fine.merged(group) for group in groups])
    room_wh = fine.most_wh.max(axis=0) * max(days - 1, 0) / 2 + np.abs(fine.used_wh).sum(axis=0)
    merged.least_wh[:] = fine.least_wh.min(axis=0) - room_wh
    merged.most_wh[:] = fine.most_wh.max(axis=0) + room_wh
    merged.least_wh[-1] = fine.least_wh[-1]
    merged.most_wh[-1] = fine.most_wh[-1]
    return merged

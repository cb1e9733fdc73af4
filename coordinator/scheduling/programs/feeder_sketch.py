"""The sketch of the feeders at one head: a single bus with their summed offers, and a few summed stores.

A sketch can do all that its feeders can, and at no higher cost. So a search on sketches gives a true bound. Of their
limits and losses, it knows only the most export. But each round of answers gives it a cut: at those prices, it earns no
more than they do.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import MILLION, Worth
from coordinator.scheduling.programs.periods import Period, StoreLimits
from coordinator.scheduling.programs.solver import Program
from coordinator.scheduling.programs.store_rows import StoreColumns
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray, IntArray

_SUMMED = ("charge_w", "discharge_w", "solar_w", "used_wh", "least_wh", "most_wh")
_BEST_IF_HIGH = ("charge_efficiency", "discharge_efficiency", "kept")


class Sketch(NamedTuple):
    """A feeder's offers and its highest export in each period, and its stores. The record shows no line."""

    periods: Sequence[Period]
    limits: StoreLimits
    initial_wh: FloatArray
    terminal: Sequence[Worth]
    most_export_mw: FloatArray


class Cut(NamedTuple):
    """The most that some feeders can earn if each MW of export in a period brings `money_per_mw`.

    `extremes` is 1 where that is the price cap, and -1 at the floor. So `extremes @ export` is at most `most_mw`.
    """

    money_per_mw: FloatArray
    profit: float
    extremes: FloatArray
    most_mw: float


class SketchColumns:
    """The summed sketches of some feeders in a program. They feed the given row of each period."""

    def __init__(self, program: Program, rows: Sequence[int], sketches: Sequence[Sketch], rules: MarketRules) -> None:
        self._program = program
        self._export = np.array(program.columns_in(rows, 1.0))
        most_mw = np.sum([sketch.most_export_mw for sketch in sketches], axis=0)
        first = program.column_count
        stores = self._add_stores(sketches, rules)
        for number, export in enumerate(self._export.tolist()):
            periods = [sketch.periods[number] for sketch in sketches]
            terms = [(column, 1.0) for column in self._add_steps(periods).tolist()]
            terms += (term for store in range(len(stores.initial)) for term in stores.power(number, store))
            taken_mw = sum(int(period.steps.withdrawal_w.sum()) for period in periods) / MILLION
            # The offers of converters and of other carriers add any part of their power to the export, or take it.
            doubt_mw = sum(period.steps.width_w.sum() for period in periods if period.network.conversions.ids) / MILLION
            program.row([*terms, (export, -1.0)], taken_mw - doubt_mw, taken_mw + doubt_mw)
            # A sketch has no losses that could take a part of its fixed power.
            most_mw[number] = max(most_mw[number], -taken_mw)
        program.bound(self._export, np.full(len(rows), -np.inf), most_mw)
        periods = [period for sketch in sketches for period in sketch.periods]
        program.column(1, 1, sum(period.steps.offset_micro_per_h * period.weight_h for period in periods) / MILLION)
        # What the feeders cost beyond their sketch.
        program.column(0, np.inf, 1.0)
        costs = enumerate(program.variables.cost[first:].tolist(), first)
        self._costs = [(column, cost) for column, cost in costs if cost]

    def add_cut(self, cut: Cut) -> None:
        """Add the row: money for the exports - cost <= profit. A shortage costs over the cap, so it gets a row too."""
        sales = zip(self._export.tolist(), (-cut.money_per_mw).tolist(), strict=True)
        self._program.row([*self._costs, *sales], -cut.profit)
        if cut.extremes.any():
            self._program.row([*zip(self._export.tolist(), cut.extremes.tolist(), strict=True)], high=cut.most_mw)

    def _add_steps(self, periods: Sequence[Period]) -> IntArray:
        prices = np.concatenate([period.steps.price_micro_per_mwh for period in periods])
        distinct, step = np.unique(prices, return_inverse=True)
        width_w = np.bincount(step, np.concatenate([period.steps.width_w for period in periods]))
        return self._program.columns(0, width_w / MILLION, distinct * periods[0].weight_h / MILLION)

    def _add_stores(self, sketches: Sequence[Sketch], rules: MarketRules) -> StoreColumns:
        limits = StoreLimits(*map(np.hstack, zip(*(sketch.limits for sketch in sketches), strict=True)))
        initial_wh = np.concatenate([sketch.initial_wh for sketch in sketches])
        worths = [worth for sketch in sketches for worth in sketch.terminal]
        groups = _alike(limits)
        hours, weight_h = np.array([(period.hours, period.weight_h) for period in sketches[0].periods]).T[:, :, None]
        first_wh = np.array([initial_wh[group].sum() for group in groups])
        stores = StoreColumns(self._program, _summed(limits, groups), first_wh, [()] * len(groups), hours, weight_h)
        cap_per_mwh = np.full(len(groups), rules.price_cap_micro_per_mwh / MILLION)
        stores.add_terminal_values([_summed_worth([worths[at] for at in group]) for group in groups], 1.0, cap_per_mwh)
        cost, _, high = self._program.variables
        # A store with losses can take more power than its group at the best efficiency, so a group may lose energy.
        high[np.append(stores.overflow, stores.missing)] = np.inf
        cost[stores.missing] = rules.value_of_lost_load_micro_per_mwh / MILLION * weight_h / hours
        return stores


def _alike(limits: StoreLimits) -> list[list[int]]:
    """Return the stores in groups that last for the same whole hours, and that work in a similar way."""
    power_w = np.maximum(limits.charge_w, limits.discharge_w).max(axis=0).clip(1)
    kinds = (
        np.rint(limits.most_wh.max(axis=0) / power_w),
        np.rint(limits.charge_efficiency[0]),
        np.sign(limits.discharge_w.max(axis=0)),
        limits.burns_fuel[0],
        limits.holding_per_mwh_h[0],
    )
    return [*grouped((kind, store) for store, kind in enumerate(zip(*kinds, strict=True))).values()]


def _summed(limits: StoreLimits, groups: Sequence[Sequence[int]]) -> StoreLimits:
    """Return a store for each group, with the sums of its limits, its best efficiencies and its lowest costs."""

    def merged(name: str, values: FloatArray) -> FloatArray:
        merge = np.add if name in _SUMMED else np.maximum if name in _BEST_IF_HIGH else np.minimum
        return np.column_stack([merge.reduce(values[:, group], axis=1) for group in groups])

    return StoreLimits(*map(merged, StoreLimits._fields, limits))


def _summed_worth(worths: Sequence[Worth]) -> Worth:
    widths_wh = grouped((price, width_wh) for worth in worths for width_wh, price in worth.steps)
    steps = tuple((sum(widths_wh[price]), price) for price in sorted(widths_wh, reverse=True))
    return Worth(sum(worth.least_wh for worth in worths), steps)

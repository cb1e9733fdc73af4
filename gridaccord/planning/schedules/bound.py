"""How much more daily plans can cost than one commitment of all their days.

The program of a day covers up to a week here. At a cut between two stages, units may begin in any state, and stores
trade any energy at one water value. Both only add choices, so the bounds of the stages add up to a bound of all days.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import reduce
from itertools import chain

import numpy as np

from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.last_mw import MOST_GRAIN_W
from coordinator.scheduling.disclosure import (
    RegionDay,
    disclosed_order,
)
from coordinator.scheduling.horizon import joined_days
from coordinator.scheduling.model import LARGE_FROM, MILLION, SEARCHED_UP_TO, Worth
from coordinator.scheduling.pricing.last_resort import with_last_resort
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.true_grid import TrueGrid
from coordinator.scheduling.storage import discharged_w, last_energies_wh
from coordinator.scheduling.turn.search import SMALL_DAY_LOSS_SHARE
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.planning.schedules.store_outlook import StoreOutlook
from gridaccord.planning.storage_plans.outlook import MixedInterval
from topology.arrays import FloatArray

_MOST_DAYS = 7
_NODES = 30
_GAP = 1e-6
_NEAR_W = 2000
"""A plan is rounded, and keeps a margin of up to 1 kW from limits. The same number applies to Wh."""


def excess_cost(outlook: StoreOutlook, days: Sequence[PlannedDay]) -> float:
    """Return the cost of these plans less a bound, counted as often as their days. Raises SolverError."""
    if not (days and any(days[0].units)):
        return 0.0
    is_short = any(day.misses for day in days)
    planned = sum(_Stage(outlook, [day], is_planned=True, is_short=is_short).planned_cost() for day in days)
    return max(planned - sum(_bound(outlook, stage, is_short=is_short) for stage in _stages(days)), 0.0)


def _stages(days: Sequence[PlannedDay]) -> Iterator[list[PlannedDay]]:
    """Yield consecutive days of one weight. With many units, they are fewer."""
    choices = len([*days[0].units]) * max(len(day.intervals) for day in days)
    most_days = min(max(LARGE_FROM // choices, 1), _MOST_DAYS)
    stage = [days[0]]
    for day in days[1:]:
        if len(stage) == most_days or (day.intervals[0].start_s, day.scale) != (
            stage[-1].intervals[-1].end_s,
            stage[-1].scale,
        ):
            yield stage
            stage = []
        stage.append(day)
    yield stage


def _bound(outlook: StoreOutlook, days: Sequence[PlannedDay], *, is_short: bool) -> float:
    try:
        return _Stage(outlook, days, is_planned=False, is_short=is_short).bound()
    except InfeasibleError:
        # An outage may cut a unit off between two days.
        return sum(_Stage(outlook, [day], is_planned=False, is_short=is_short).bound() for day in days)


def _with_leeway(day: RegionDay, mixed: Sequence[MixedInterval]) -> RegionDay:
    """Return a region in which the stores that answer prices may leave their plan, and so save a start.

    Their plan is optimal at its prices, so each other MWh costs at least that price.
    """
    intervals = zip(day.offers, mixed, strict=True)
    return replace(day, offers=[[*own, *interval.leeway.get(day.region, ())] for own, interval in intervals])


class _Stage:
    """The program of some days without a look-ahead. If it `is_planned`, it has one day, whose units run as planned.

    If any day of the study `is_short`, all stages may shed demand at the penalties of the market.
    """

    def __init__(self, outlook: StoreOutlook, days: Sequence[PlannedDay], *, is_planned: bool, is_short: bool) -> None:
        self._days = days
        self._scale = days[0].scale * MILLION
        start_s = days[0].intervals[0].start_s
        first_values = outlook.traded_values(start_s)
        last_values = outlook.traded_values(days[-1].intervals[-1].end_s)
        regions = [self._inputs(region, last_values) for region in sorted(days[0].inputs)]
        first = bisect_left(outlook.intervals, start_s, key=lambda timed: timed.start_s)
        mixed = () if is_planned else outlook.mixed(range(first, first + len(regions[0].offers)))
        if mixed:
            regions = [_with_leeway(day, mixed) for day in regions]
        self._plans = next(iter(days[0].stage.planned.values())).turn.plans
        decided = {
            day.region: [unit.on for unit in plan.units]
            for day, plan in zip(regions, self._plans, strict=True)
            if is_planned
        }
        begins_anyhow = not is_planned and outlook.number_after_cut(start_s) is not None
        networks = [network for day in days for network in day.stage.networks[: len(day.intervals)]]
        if is_short:
            regions = [with_last_resort(day, tuple(range(len(day.offers))), outlook.rules) for day in regions]
        grid = TrueGrid(regions, networks, outlook.rules)
        grid.is_short = is_short
        self._day = DayProgram(
            grid.disclosures,
            decided,
            outlook.rules,
            True,
            begins_anyhow=begins_anyhow,
            grid=grid,
            loss_share=SMALL_DAY_LOSS_SHARE,
        )
        program = self._day.program
        for interval, weight_h in zip(mixed, self._day.weight_h, strict=False):
            # The offers begin at the stores' lowest power, but the planned power is to cost nothing.
            offers = chain.from_iterable(interval.leeway.values())
            micro_per_h = sum(offer.fixed_w * offer.steps[0].price_micro_per_mwh for offer in offers) / MILLION
            program.column(1, 1, micro_per_h * weight_h / MILLION)
        for region, disclosure, stores in zip(regions, self._day.disclosures, self._day.stores, strict=True):
            bought = self._by_store(region, first_values)
            sold = np.nan_to_num(self._by_store(region, last_values))
            if not is_planned:
                records = disclosure.assets.stores
                least_wh = np.array([store.min_wh * store.is_plain for store in records])
                stores.trade_initial_energy(
                    np.minimum(least_wh, stores.initial_wh),
                    np.array([store.max_wh for store in records], dtype=np.float64),
                    bought,
                )
            program.variables.cost[stores.level[-1]] -= sold
            program.column(1, 1, float((np.nan_to_num(bought) - sold) @ stores.initial_wh) / MILLION)

    def planned_cost(self) -> float:
        """Return the cost if units and stores end the day as planned."""
        day = self._day
        for region, plan, units, stores in zip(day.disclosures, self._plans, day.units, day.stores, strict=True):
            for unit, own in zip(units, plan.units, strict=True):
                day.program.row(
                    unit.power[-1], (own.power_w[-1] - _NEAR_W) / MILLION, (own.power_w[-1] + _NEAR_W) / MILLION
                )
            left = stores.as_level(np.array(last_energies_wh(region.assets, plan), dtype=np.float64))
            _, low, high = day.program.variables
            # Each store keeps its planned directions, so that it wastes no energy.
            charges = np.array(
                [
                    [
                        discharged_w(store, number, power_w[number], unused) < 0
                        for store, (power_w, unused) in zip(region.assets.stores, plan.store_plans, strict=True)
                    ]
                    for number in range(region.assets.count)
                ]
            )
            closed = np.where(charges, stores.discharge, stores.charge)
            np.minimum.at(high, closed, MOST_GRAIN_W / MILLION)
            np.maximum.at(low, stores.level[-1], left - _NEAR_W / MILLION)
            np.minimum.at(high, stores.level[-1], left + _NEAR_W / MILLION)
        return day.relaxed().cost * self._scale

    def bound(self) -> float:
        """Return the cost of the relaxation. A brief search tightens that of a small stage."""
        day = self._day
        relaxed = day.relaxed()
        on = np.array([column for units in day.units for unit in units for column in unit.on])
        if len(on) <= SEARCHED_UP_TO and not np.allclose(relaxed.values[on], relaxed.values[on].round()):
            with suppress(SolverError):
                return day.program.search(on, None, _GAP * abs(relaxed.cost), _NODES).bound * self._scale
        return relaxed.cost * self._scale

    def _inputs(self, region: str, last_values: Mapping[str, float]) -> RegionDay:
        """Return a region's days as one. Only a store that cannot sell its last energy must keep some."""
        day = reduce(joined_days, (day.inputs[region] for day in self._days))
        last = self._days[-1].inputs[region]
        stores = (
            replace(store, final_wh=end.at(-1).min_wh if store.name in last_values else end.final_wh)
            for store, end in zip(day.assets.stores, last.assets.stores, strict=True)
        )
        worth_of = {name: Worth(worth.least_wh) for name, worth in last.worth_of.items() if name not in last_values}
        return replace(
            day, assets=replace(day.assets, stores=tuple(stores)), ahead=None, worth_of=worth_of, listed_as=day.listed
        )

    def _by_store(self, region: RegionDay, values_per_mwh: Mapping[str, float]) -> FloatArray:
        names = disclosed_order(region)[len(region.assets.units) :]
        return np.array([values_per_mwh.get(name, np.nan) for name in names]) / (self._scale or 1.0)

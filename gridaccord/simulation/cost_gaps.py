"""Bounds on what the approximations of a simulation have cost. A study states them as its accuracy."""

from __future__ import annotations

from collections.abc import Collection

from actors.fleet.bidders import Store
from coordinator.market.offers import MICRO, MarketRules
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.setting import Setting
from topology.arrays import FloatArray
from topology.units import W_PER_MW


class CostGaps:
    """The sums of the bounds over the intervals so far."""

    def __init__(self) -> None:
        self.feeder_gap_cost = 0.0
        """The most that the feeders that bid in their parents could have earned in addition, since any warm-up."""
        self.planned_price_gap_cost = 0.0
        self.loss_doubt_cost = 0.0
        self.store_tolerance_cost = 0.0
        """The most that stores could have saved by meeting their targets to the watt, since any warm-up."""

    def add(
        self,
        setting: Setting,
        number: int,
        outcome: ClearedOutcome,
        stores: Collection[Store],
        lmp_per_mwh: FloatArray,
        rules: MarketRules,
    ) -> None:
        """Add the interval that has just run. `stores` are the real ones, and `lmp_per_mwh` is by resource."""
        cleared = outcome.cleared
        hours = setting.market.intervals[number].hours
        self.feeder_gap_cost += cleared.feeder_gap_per_h * hours
        if setting.market.expectation.mixed_plan:
            gap_per_h = _forecast_gap_per_h(setting, number, cleared.power_w, outcome.price_paid)
            self.planned_price_gap_cost += gap_per_h * hours
        if setting.market.bidding_feeders:
            self.loss_doubt_cost += cleared.loss_doubt_per_h(rules) * hours
        if stores:
            self.store_tolerance_cost += _tolerance_cost_per_h(stores, number, cleared.power_w, lmp_per_mwh) * hours


def _tolerance_cost_per_h(
    stores: Collection[Store], number: int, power_w: FloatArray, lmp_per_mwh: FloatArray
) -> float:
    """Return the most that the tolerances of all stores have cost in the interval that has just run."""
    return sum(
        store.tolerance_cost_per_h(number, power_w.item(place), lmp_per_mwh.item(place))
        for place, store in enumerate(stores, len(power_w) - len(stores))
    )


def _forecast_gap_per_h(setting: Setting, number: int, power_w: FloatArray, price_per_mwh: FloatArray) -> float:
    """Return the most that the stores could have gained in the last interval by foreseeing their prices.

    A plan is optimal at its own prices. A better plan gains at most each price's error times the power left.
    """
    stores = setting.market.parameters.stores
    gap_per_h = 0.0
    for place, site in enumerate(stores, len(power_w) - len(stores)):
        limits = site.store.limits_in(number)
        planned_per_mwh = setting.target(site.store.name, number).price_micro_per_mwh / MICRO
        error_per_mwh = price_per_mwh.item(place) - planned_per_mwh
        best_w = limits.discharge_w if error_per_mwh > 0 else -limits.charge_w
        gap_per_h += max(error_per_mwh * (best_w - power_w.item(place)), 0.0) / W_PER_MW
    return gap_per_h

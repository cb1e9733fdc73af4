"""Reads the clearing of a period from the optimum of a look-ahead, so that no market has to find it again.

Some periods have no such clearing, and their market must clear the offers:

- The fair rule must share power between equal steps at several sites.
- A full line has no row, although the price rule could give it the shadow price of another limit.
- A price is at the floor or the cap. Only the offers of the stores can tell the cause.
- A limit has the violation price, so it may be exceeded.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.clearing import results_of_limits
from coordinator.market.direct.fair_shares import balance_of_sites
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.last_mw import MOST_GRAIN_W
from coordinator.market.limits import LimitResult, Limits
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.sites import values_at_sites
from coordinator.scheduling.programs.periods import Period
from topology.arrays import FloatArray, IntArray, to_whole
from topology.dc import DcNetwork

_SAME_PER_MWH = 1e-7
_NEAR_PER_MWH = 1e-4


class LimitPrices(NamedTuple):
    """The shadow prices per MWh of some rows of a kind of limits. Without a `kind`, `places` has the lines."""

    kind: type[Limits] | None
    places: Sequence[int]
    per_mwh: FloatArray


class PeriodOptimum(NamedTuple):
    """The part of an optimum that belongs to one period. `kinds` has the rows that the period has needed."""

    accepted_w: FloatArray
    lmp: FloatArray
    flow_w: FloatArray
    link_w: FloatArray
    kinds: Sequence[Limits]
    prices: Sequence[LimitPrices]


class PlannedClearing(NamedTuple):
    """The power of the offers with these `names`, which are no stores, and what a clearing states about the grid."""

    names: Sequence[str]
    power_w: FloatArray
    lmp: FloatArray
    flow_w: FloatArray
    link_w: FloatArray
    limits: tuple[LimitResult, ...]
    line_price: IntArray | None


def planned_clearing(period: Period, optimum: PeriodOptimum, rules: MarketRules) -> PlannedClearing | None:
    """Return the clearing of a period, or None if its market must clear the offers."""
    steps = period.steps
    owners = steps.loads and steps.loads.owners
    highest_per_mwh = max((np.abs(prices.per_mwh).max() for prices in optimum.prices), default=0.0)
    is_congested = highest_per_mwh >= _SAME_PER_MWH
    is_extreme = (
        max(optimum.lmp.max(), highest_per_mwh) > rules.price_cap_micro_per_mwh / MICRO - _NEAR_PER_MWH
        or highest_per_mwh > rules.line_violation_micro_per_mwh / MICRO - _NEAR_PER_MWH
        or optimum.lmp.min() < rules.price_floor_micro_per_mwh / MICRO + _NEAR_PER_MWH
    )
    if not owners or is_extreme or _has_ties(period, optimum.lmp):
        return None
    if is_congested and _lacks_full_line(period.network, optimum):
        return None
    # The offers that were merged into a step share its power pro rata.
    accepted_share = optimum.accepted_w / np.maximum(steps.width_w, 1)
    parts_w = owners.width_w * accepted_share[owners.step]
    power_w = np.rint(owners.lowest_w + np.bincount(owners.owner, parts_w, len(owners.names)))
    limits, line_price = _limit_results(period.network, optimum) if is_congested else ((), None)
    return PlannedClearing(owners.names, power_w, optimum.lmp, optimum.flow_w, optimum.link_w, limits, line_price)


def _has_ties(period: Period, lmp: FloatArray) -> bool:
    """Return whether two marginal steps have the same price and the same balance."""
    steps = period.steps
    margin_per_mwh = steps.price_micro_per_mwh / MICRO - values_at_sites(period.network, lmp)[steps.bus]
    is_marginal = np.abs(margin_per_mwh) < _NEAR_PER_MWH
    prices = steps.price_micro_per_mwh[is_marginal].tolist()
    if len(set(prices)) == len(prices):
        return False
    balances = balance_of_sites(period.network)[steps.bus[is_marginal]].tolist()
    return len(set(zip(prices, balances, strict=True))) < len(prices)


def _lacks_full_line(network: DcNetwork, optimum: PeriodOptimum) -> bool:
    room_w = np.minimum(network.flow_max_w - optimum.flow_w, optimum.flow_w - network.flow_min_w)
    for prices in optimum.prices:
        if prices.kind is None:
            room_w[prices.places] = np.inf
    return bool((room_w < MOST_GRAIN_W).any())


def _limit_results(network: DcNetwork, optimum: PeriodOptimum) -> tuple[tuple[LimitResult, ...], IntArray]:
    """Return the limits that bind, and the shadow price that all of them together put on each line."""

    def shadow_prices(kind: type[Limits] | None, count: int) -> IntArray:
        per_mwh = np.zeros(count)
        for prices in optimum.prices:
            if prices.kind is kind:
                per_mwh[prices.places] = prices.per_mwh
        return to_whole(per_mwh * (np.abs(per_mwh) >= _SAME_PER_MWH) * (MICRO << PRICE_BITS))

    lines = network.branch_count
    of_lines = shadow_prices(None, lines)
    kinds = [
        limits.solved(shadow_prices(type(limits), len(limits)), np.zeros(len(limits), np.int64))
        for limits in optimum.kinds
    ]
    results = results_of_limits(network, to_whole(optimum.flow_w), of_lines, np.zeros_like(of_lines), kinds)
    return results, sum((limits.line_price(lines) for limits in kinds if limits.shadow_price.any()), of_lines)

"""The prices of a day and its look-ahead: the shadow prices of the program that has dispatched its units.

Suppose that a unit at 20 ramps up as fast as it can, while a unit at 70 fills the gap in the next two hours. One more
MW now costs 20, and saves 50 twice, so its price is -80. The market of one interval cannot see that. It finds the
price because the unit offers its planned power at the planned price.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import accumulate

import numpy as np

from coordinator.market.last_mw import SolvedMarket, Supply
from coordinator.market.offers import MarketRules
from coordinator.scheduling.bands import held_intervals
from coordinator.scheduling.disclosure import Disclosure, RegionDay, Turn, site_aliases
from coordinator.scheduling.model import MILLION
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.disclosed_rows import has_tangents
from coordinator.scheduling.programs.solver import Solved
from topology.arrays import FloatArray, IntArray, to_whole

_ROUNDED_STORE_W = 4
SitePrices = dict[str, tuple[int, ...]]
"""The prices at some sites in each interval of a day and of its look-ahead, in micro-units per MWh.

Each reserve that is bought counts as a further site, because a ramp links its price with those of energy.
"""
_RESERVE = ":reserve/"
_NO_ROW = -1


def needs_prices(disclosures: Sequence[Disclosure], turn: Turn) -> bool:
    """Return False if no store and no band links the intervals of a day that is not sold ahead."""
    regions = zip(disclosures, turn.plans, strict=True)
    units = (pair for region, plan in regions for pair in zip(region.assets.units, plan.units, strict=True))
    is_linked = any(plan.stores for plan in turn.plans) or any(held_intervals(*pair) for pair in units)
    return is_linked or disclosures[0].reserves is not None


def planned_prices(program: DayProgram, days: Sequence[RegionDay], rules: MarketRules) -> SitePrices:
    """Return the prices at the disclosed sites of these days. The program must have its commitment, and is used up.

    Among optimal prices, stores and the day before get those that they expect. Raises InfeasibleError, SolverError.
    """
    counts = [region.site_count for region in program.disclosures]
    first = dict(zip((region.region for region in program.disclosures), accumulate([0, *counts]), strict=False))
    place_of = {site: first[day.region] + alias for day in days for (site, _), alias in site_aliases(day).items()}
    by_site = np.array(program.site_rows, dtype=np.int64).T
    rows = {site: by_site[place] for site, place in place_of.items()}
    for (name, number), row in program.requirement_rows.items():
        rows.setdefault(_RESERVE + name, np.full(len(program.weight_h), _NO_ROW))[number] = row
    anchors = {
        (number, int(rows[place][number])): price
        for day in days
        for place, prices in (*day.anchors, *day.foreseen.items())
        for number, price in enumerate(prices[: day.horizon])
        if place in rows and rows[place][number] != _NO_ROW
    }
    table = np.array([*rows.values()])
    per_mwh = np.where(table == _NO_ROW, 0, _shadow_prices(program, anchors, rules)[table]) / program.weight_h
    return dict(zip(rows, map(tuple, to_whole(per_mwh * MILLION).tolist()), strict=True))


def prices_of_assets(day: RegionDay, prices: Mapping[str, tuple[int, ...]]) -> SitePrices:
    """Return the prices on which a region's units and stores rely: those at their sites, and those of reserves."""
    reserves = [place for place in prices if place.startswith(_RESERVE) and day.site_of]
    return {place: prices[place] for place in (*day.site_of.values(), *reserves) if place in prices}


def anchored_day(day: RegionDay, prices: SitePrices) -> RegionDay:
    """Return a day whose units and stores bring their planned prices into its sale, which has no look-ahead."""
    if not (day.ahead or day.foreseen):
        return day
    in_day = {place: own[: day.assets.count] for place, own in prices_of_assets(day, prices).items()}
    reserves = [place for place in in_day if place.startswith(_RESERVE)]
    of_reserves = [(place.removeprefix(_RESERVE), in_day.pop(place)) for place in reserves]
    return replace(day, anchors=[*(dict(day.anchors) | in_day).items()], reserve_anchors=of_reserves)


def _shadow_prices(day: DayProgram, anchors: Mapping[tuple[int, int], int], rules: MarketRules) -> FloatArray:
    """Return the duals that are nearest to the `anchors`, and then those of the last MW.

    `anchors` has the expected prices by the number of the interval and the row.
    """
    program = day.program
    day.drop_preferences()
    day.relaxed()
    anchored = np.array(program.columns_in([row for _, row in anchors], 1), np.int64)
    lost = rules.value_of_lost_load_micro_per_mwh
    weight_h = np.array(day.weight_h)
    expected = np.array([*anchors.values()]).clip(-lost, lost) / MILLION
    program.set_costs(anchored, expected * weight_h[[number for number, _ in anchors]])
    solved = program.relaxed()
    step_count = sum(region.rounded_inputs for region in day.disclosures)
    market = replace(
        _market(day, solved, anchored),
        most_miss_w=rules.most_miss_w,
        step_count=step_count,
        has_rehearsed_losses=has_tangents(day.disclosures[0]),
    )
    return program.chosen_duals(market, solved.values, len(weight_h))


def _market(day: DayProgram, solved: Solved, anchors: IntArray) -> SolvedMarket:
    """Tell the price rule what the rows and columns of a program mean."""
    matrix, sides = day.program.all_rows()
    of_stores = np.concatenate([stores.balances.ravel() for stores in day.stores])
    of_stores = np.concatenate([of_stores, *(stores.terminals for stores in day.stores)])
    energy = Supply.of(matrix[of_stores])
    supply = [*zip(of_stores[energy.row].tolist(), energy.column.tolist(), energy.ratio.tolist(), strict=True)]
    minimums = {column for units in day.units for unit in units for column in unit.on}
    for balances, feeds in zip(day.rows.balances, day.feed_terms, strict=True):
        for row, factors in balances:
            terms = ((feed, term) for feed in np.flatnonzero(factors).tolist() for term in feeds[feed])
            supply += ((row, column, sign * factors[feed]) for feed, (column, sign) in terms if column not in minimums)
    is_offer = np.ones(len(solved.values), dtype=np.bool_)
    is_offer[day.penalties] = False
    accepted_w = solved.values * MILLION
    # A store's energy is given, so its power does not fall with the demand.
    for stores in day.stores:
        accepted_w[np.append(stores.charge, stores.discharge)] = 0
    rows, columns, ratios = np.array(supply).reshape(-1, 3).T
    return SolvedMarket(
        balances=np.array([balance.row for balances in day.rows.balances for balance in balances]),
        limits=np.flatnonzero(sides[0] < sides[1]),
        name_of_limit=lambda limit: day.soft.names.get(limit, ""),
        supply=Supply(rows.astype(np.int64), columns.astype(np.int64), ratios),
        is_offer=is_offer,
        accepted_w=accepted_w,
        anchors=anchors,
        # The energy with which each store begins is rounded too.
        rounded_inputs=_ROUNDED_STORE_W * sum(len(stores.initial) for stores in day.stores),
    )

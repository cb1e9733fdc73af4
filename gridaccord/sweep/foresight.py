"""Computes the lowest possible cost of a scenario, with one linear program that knows all intervals in advance.

A real market costs at least as much, because its stores have only a forecast of later prices. A sweep's table
shows this lower bound next to the cost of the simulated market.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

import numpy as np
import scipy.sparse as sp

from actors.fleet.plan import MILLION, PER_MILLE, PlannedStore
from actors.fleet.production import stored_price
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.party.dispatch import offered
from coordinator.market.central import MAXIMUM_ROUNDS, UNSETTLED, NeededRows, angle_program
from coordinator.market.clearing import Problem
from coordinator.market.coupling.session import combined_table
from coordinator.market.errors import SolverError
from coordinator.market.flowgate_program import POWER_UNIT_W
from coordinator.market.linear_program import LinearProgram, ProgramArrays
from coordinator.market.offers import MICRO, MarketRules, StepKind
from gridaccord.scenario.market import ScenarioMarket
from topology.arrays import FloatArray
from topology.regions import RegionCut
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW


@dataclass(frozen=True, slots=True)
class Foresight:
    """The optimum over all intervals, in money and MWh.

    `cost` = production cost + value of the demand that customers gave up - value of the energy added to stores. It
    includes no penalty for unserved demand.
    """

    cost: float
    shed_mwh: float


def foresight(
    market: ScenarioMarket,
    cut: RegionCut | Sequence[RegionCut],
    rules: MarketRules,
    resources: Mapping[str, Resource],
    prices_micro_per_mwh: Mapping[str, Sequence[int]],
) -> Foresight:
    """Solve all intervals in one program, with all regions coupled. `cut` may have a network for each interval.

    `prices_micro_per_mwh` has a series of prices for each store. The mean of a series determines the value of the
    energy that is left in the store at the end.

    Raises SolverError if no proven optimum is found.
    """
    length_h, weights_h = market.intervals[0].duration_s / SECONDS_PER_HOUR, [one.hours for one in market.intervals]
    cuts = [cut] * len(weights_h) if isinstance(cut, RegionCut) else cut
    problems = [_problem(market, one, rules, resources, place) for place, one in enumerate(cuts)]
    position = {bus: place for place, bus in enumerate(cuts[0].network.bus_ids)}
    stores = [store for plan in market.plans.values() for store in plan.stores]
    buses = [position[resources[store.name].bus] for store in stores]
    worth = [stored_price(prices_micro_per_mwh[store.name], store) * market.repetitions / MICRO for store in stores]
    lost_per_mwh = rules.value_of_lost_load_micro_per_mwh / MICRO
    blocks, columns = _solved(
        problems, lambda blocks: _with_stores(blocks, stores, buses, worth, length_h, weights_h, lost_per_mwh)
    )
    offering = [one for plan in market.plans.values() for one in plan.resources]
    curves = (pair for one in offering for pair in zip(weights_h, one.curves, strict=True))
    cost = sum(hours * curve.fixed_cost_micro_per_h for hours, curve in curves if curve.fixed_w >= 0) / MICRO
    shed_mwh, first = 0.0, 0
    for hours, problem, block in zip(weights_h, problems, blocks, strict=True):
        steps, start = problem.steps, first + problem.network.bus_count
        accepted_mw, is_offer = columns[start : start + steps.count], steps.kind == StepKind.OFFER
        cost += hours * float(accepted_mw[is_offer] @ steps.price_micro_per_mwh[is_offer]) / MICRO
        shed_mwh += hours * float(accepted_mw[steps.kind == StepKind.SHED].sum())
        first += len(block.cost)
    charged_mw = columns[first:].reshape(len(blocks), 5, len(stores))[:, 0]
    cost += float((charged_mw * _fuel_per_mwh(stores)).sum(axis=1) @ weights_h)
    stored_mwh = columns[len(columns) - len(stores) :].tolist()
    for store, price, left_mwh in zip(stores, worth, stored_mwh, strict=True):
        cost -= (left_mwh - store.stored_wh / W_PER_MW) * price
    return Foresight(cost, shed_mwh)


def _solved(
    problems: Sequence[Problem], joined: Callable[[Sequence[ProgramArrays]], ProgramArrays]
) -> tuple[list[ProgramArrays], FloatArray]:
    """Solve until every interval is secure and produces its losses. Return their programs, and all columns in MW."""
    needed = [NeededRows(problem) for problem in problems]
    for _ in range(MAXIMUM_ROUNDS):
        blocks = [angle_program(one.problem, elastic=True, outages=one.outages) for one in needed]
        columns = LinearProgram(*joined(blocks), algorithm="ipm").solve().columns
        parts = np.split(columns, np.cumsum([len(block.cost) for block in blocks]))
        if not sum(one.extend(part) for one, part in zip(needed, parts, strict=False)):
            return blocks, columns * (POWER_UNIT_W / W_PER_MW)
    raise SolverError(UNSETTLED)


def _problem(
    market: ScenarioMarket, cut: RegionCut, rules: MarketRules, resources: Mapping[str, Resource], place: int
) -> Problem:
    """Return the clearing problem of an interval, with all offers except those of stores."""
    tables = []
    for region in cut.regions:
        curves = {one.name: one.curves[place] for one in market.plans[region.name].resources}
        tables.append(offered(curves, resources, region.network, rules).table.steps)
    return Problem(cut.network, combined_table(cut, tables), rules)


def _with_stores(
    blocks: Sequence[ProgramArrays],
    stores: Sequence[PlannedStore],
    buses: Sequence[int],
    worth: Sequence[float],
    hours: float,
    weights_h: Sequence[float],
    lost_per_mwh: float,
) -> ProgramArrays:
    """Return one program for all intervals (`blocks`), connected by the energy in stores.

    The columns of all blocks come first. Then come five columns for each store and interval: charging power,
    discharging power, solar power, missing energy and stored energy. This constraint links consecutive intervals:

        stored <= kept * stored before - used + missing + hours * (efficiency * charged - discharged / efficiency)

    `kept` is the share of energy left after self-discharge, and `used` is the owner's consumption. Energy is missing
    only if the grid cannot deliver what a store needs. Each missing MWh is priced at the value of lost load.
    """
    count, length = len(stores), len(blocks)
    up = np.array([store.charge_per_mille for store in stores]) / PER_MILLE
    down = np.array([store.discharge_per_mille for store in stores]) / PER_MILLE
    kept = np.array([store.kept_ppm for store in stores]) / MILLION
    nothing, one = sp.csr_matrix((count, count)), sp.identity(count, format="csr")
    own = sp.csr_matrix(sp.hstack([-hours * sp.diags(up), hours * sp.diags(1 / down), nothing, -one, one]))
    before = sp.csr_matrix(sp.hstack([sp.csr_matrix((count, 4 * count)), -sp.diags(kept)]))
    storage = sp.kron(sp.identity(length), own) + sp.kron(sp.eye(length, k=-1), before)
    moved = (np.array([store.direction for store in stores] + [1.0] * 2 * count), ([*buses] * 3, range(3 * count)))
    taken = [sp.csr_matrix(moved, (len(block.row_lower), 5 * count)) for block in blocks]
    inside = sp.block_diag([block.matrix for block in blocks])
    apart = sp.csr_matrix((count * length, inside.shape[1]))
    limits = [store.limits_in(number) for number in range(length) for store in stores]
    left = -_scaled([one.used_wh for one in limits])
    left[:count] += kept * _scaled([store.stored_wh for store in stores])
    capacities = [store.capacity_wh for store in stores] * length
    pairs = zip(limits, capacities, strict=True)
    most = _scaled([(one.charge_w, one.discharge_w, one.solar_w, np.inf, capacity) for one, capacity in pairs])
    least = _scaled([(0, 0, 0, 0, one.least_wh) for one in limits])
    missing = lost_per_mwh * max(weights_h) / hours
    prices = [(weight * fuel, 0, 0, missing, 0) for weight in weights_h for fuel in _fuel_per_mwh(stores)]
    price = _by_column(np.array(prices), length)
    price[len(price) - count :] = np.negative(worth)
    return ProgramArrays(
        cost=np.concatenate([*(weight * block.cost for weight, block in zip(weights_h, blocks, strict=True)), price]),
        matrix=sp.vstack([sp.hstack([inside, sp.block_diag(taken)]), sp.hstack([apart, storage])], format="csc"),
        row_lower=np.concatenate([*(block.row_lower for block in blocks), np.full_like(left, -np.inf)]),
        row_upper=np.concatenate([*(block.row_upper for block in blocks), left]),
        column_lower=np.concatenate([*(block.column_lower for block in blocks), _by_column(least, length)]),
        column_upper=np.concatenate([*(block.column_upper for block in blocks), _by_column(most, length)]),
    )


def _fuel_per_mwh(stores: Sequence[PlannedStore]) -> list[float]:
    return [(store.fuel_micro_per_mwh or 0) / MICRO for store in stores]


def _by_column(values: FloatArray, length: int) -> FloatArray:
    """Reorder the stores' values to match the program's columns: by interval, then by variable, then by store."""
    return values.reshape(length, -1, 5).transpose(0, 2, 1).reshape(-1)


def _scaled(quantities: Sequence[int] | Sequence[tuple[float, ...]]) -> FloatArray:
    return np.array(quantities, dtype=np.float64) / POWER_UNIT_W

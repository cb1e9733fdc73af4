"""Computes the lowest possible cost of a scenario, if all intervals are known in advance.

A real market costs at least as much, because its stores have only a forecast of later prices. A sweep's table
shows this lower bound next to the cost of the simulated market.

Only stores connect the intervals, so the optimum is found in stages of a day. Each stage looks as far ahead again as it
is long, and hands the stored energy and its marginal value to the next. That stage is solved once more, free to buy
any initial energy at this value. These relaxed stages add up to a lower bound (Lagrangian duality). If none of them is
cheaper, the result is the optimum of one program over all intervals. Otherwise two stages become one, so memory grows
only with the time for which stores really hold their energy.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np
import scipy.sparse as sp

from actors.fleet.plan import LOAD, MILLION, PER_MILLE, PlannedStore
from actors.fleet.production import profit, stored_price
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve
from coordinator.market.central import MAXIMUM_ROUNDS, UNSETTLED, NeededRows
from coordinator.market.clearing import Problem
from coordinator.market.errors import SolverError
from coordinator.market.flowgate_program import POWER_UNIT_W
from coordinator.market.linear_program import LinearProgram, ProgramArrays, Solution
from coordinator.market.offers import MICRO, MarketRules, StepKind, build_book, tabulate
from gridaccord.scenario.market import ScenarioMarket
from topology.arrays import FloatArray
from topology.regions import RegionCut
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

_STAGE_HOURS = _STAGE_INTERVALS_MIN = 24
_GAP = 1e-9
"""The relative difference at which a stage counts as equal to its lower bound."""
_MW = POWER_UNIT_W / W_PER_MW


@dataclass(frozen=True, slots=True)
class Foresight:
    """The optimum over all intervals, in money and MWh.

    `cost` = production cost + value of the demand that customers gave up - value of the energy added to stores -
    value of the energy that units withdrew. It includes no penalty for unserved demand.
    """

    cost: float
    shed_mwh: float


@dataclass(frozen=True, slots=True)
class _Boundary:
    """The energy of each store before an interval, its marginal value, and the results of all earlier intervals."""

    number: int
    stored: FloatArray
    value_per_mwh: FloatArray
    cost: float = 0.0
    shed_mwh: float = 0.0


def foresight(
    market: ScenarioMarket,
    cut: RegionCut | Sequence[RegionCut],
    rules: MarketRules,
    resources: Mapping[str, Resource],
    prices_micro_per_mwh: Mapping[str, Sequence[int]],
) -> Foresight:
    """Return the optimum of all intervals, with all regions coupled. `cut` may have a network for each interval.

    `prices_micro_per_mwh` has a series of prices for each store. The mean of a series determines the value of the
    energy that is left in the store at the end.

    Raises SolverError if no proven optimum is found.
    """
    horizon, count = _Horizon(market, cut, rules, resources, prices_micro_per_mwh), len(market.intervals)
    length = max(_STAGE_INTERVALS_MIN, round(_STAGE_HOURS / horizon.length_h))
    first = _Boundary(0, _scaled([store.stored_wh for store in horizon.stores]), np.zeros(len(horizon.stores)))
    boundaries, stop = [first], length
    while boundaries[-1].number < count:
        if (reached := horizon.stage(boundaries[-1], stop)) is not None:
            boundaries.append(reached)
            stop = reached.number + length
        else:
            stop = max(stop, 2 * boundaries.pop().number - boundaries[-1].number)
    last, fixed = boundaries[-1], sum(horizon.fixed_cost.values())
    return Foresight(fixed + last.cost - float((last.stored - first.stored) @ horizon.worth) * _MW, last.shed_mwh)


class _Horizon:
    """All intervals of a market, and the programs of their stages. Power and energy are in `POWER_UNIT_W`."""

    def __init__(
        self,
        market: ScenarioMarket,
        cut: RegionCut | Sequence[RegionCut],
        rules: MarketRules,
        resources: Mapping[str, Resource],
        prices_micro_per_mwh: Mapping[str, Sequence[int]],
    ) -> None:
        self._market, self._rules = market, rules
        self.fixed_cost: dict[int, float] = {}
        self.length_h = market.intervals[0].duration_s / SECONDS_PER_HOUR
        self.weights_h = [one.hours for one in market.intervals]
        self._cuts = [cut] * len(self.weights_h) if isinstance(cut, RegionCut) else cut
        self.stores = stores = [site.store for site in market.parameters.stores]
        position = {bus: place for place, bus in enumerate(self._cuts[0].network.bus_ids)}
        self._buses = [position[resources[store.name].bus] for store in stores]
        self._kept = np.array([store.kept_ppm for store in stores]) / MILLION
        prices = [stored_price(prices_micro_per_mwh[store.name], store) for store in stores]
        self.worth = np.array(prices, dtype=np.float64) * market.repetitions / MICRO
        self._missing_per_mwh = rules.value_of_lost_load_micro_per_mwh / MICRO * max(self.weights_h) / self.length_h

    def stage(self, first: _Boundary, stop: int) -> _Boundary | None:
        """Solve the intervals from `first` to `stop`, or to the end if it is near.

        Return None if these intervals show that the earlier stage should have left other energy.
        """
        count, total = len(self.stores), len(self.weights_h)
        end = min(total, 2 * stop - first.number if count else stop)
        numbers = range(first.number, end)
        problems = [*map(self._problem, numbers)]
        blocks, solution = self._solved(first, problems)
        length = len(numbers) if end == total else stop - first.number
        widths = [len(block.cost) for block in blocks]
        inside = solution.columns[: sum(widths[:length])]
        own = solution.columns[sum(widths) :][: 5 * count * length].reshape(length, 5, count)
        duals = solution.duals[len(solution.duals) - count * (len(numbers) - length) :][:count]
        value_per_mwh = self.worth if length == len(numbers) else -self._kept * duals
        columns = np.concatenate([inside, own.reshape(-1), first.stored])
        if first.number and count and not self._is_optimal(first, blocks[:length], value_per_mwh, columns):
            return None
        weights_h = self.weights_h[first.number : first.number + length]
        cost = first.cost + float((own[:, 0] * _fuel_per_mwh(self.stores)).sum(axis=1) @ weights_h) * _MW
        shed_mwh, parts = first.shed_mwh, np.split(inside, np.cumsum(widths[: length - 1], dtype=np.int64))
        for hours, problem, part in zip(weights_h, problems, parts, strict=False):
            steps = problem.steps
            accepted_mw, is_offer = part[problem.network.bus_count :][: steps.count] * _MW, steps.kind == StepKind.OFFER
            cost += hours * float(accepted_mw[is_offer] @ steps.price_micro_per_mwh[is_offer]) / MICRO
            shed_mwh += hours * float(accepted_mw[steps.kind == StepKind.SHED].sum())
        return _Boundary(first.number + length, own[-1, 4].copy(), value_per_mwh, cost, shed_mwh)

    def _problem(self, number: int) -> Problem:
        """Return the problem of an interval without stores, and note its cost if no step is accepted."""
        offers = self._market.offers(number)
        lowest = ((Curve.of(one), one.fixed_w) for one in offers if not one.id.startswith(LOAD))
        self.fixed_cost[number] = -self.weights_h[number] * sum(profit(*one, 0.0) for one in lowest)
        book = build_book(offers, {}, self._market.case.grid.site_position, self._rules)
        return Problem(self._cuts[number].network, tabulate(book, self._rules).steps, self._rules)

    def _solved(self, first: _Boundary, problems: Sequence[Problem]) -> tuple[list[ProgramArrays], Solution]:
        """Solve until every interval keeps all its limits. Return their programs, and the solution."""
        needed = [NeededRows(problem) for problem in problems]
        for _ in range(MAXIMUM_ROUNDS):
            blocks = [one.program(elastic=True) for one in needed]
            program = self._joined(first, blocks, self.worth, first.stored, first.stored)
            solution = LinearProgram(*program, algorithm="ipm").solve()
            parts = np.split(solution.columns, np.cumsum([len(block.cost) for block in blocks]))
            of_stores = np.split(parts[-1][: 5 * len(self.stores) * len(blocks)], len(blocks))
            added_w = (self._taken(problems[0].network.bus_count) @ own * POWER_UNIT_W for own in of_stores)
            if not sum(one.extend(*solved) for one, *solved in zip(needed, parts, added_w, strict=False)):
                return blocks, solution
        raise SolverError(UNSETTLED)

    def _taken(self, rows: int) -> sp.csr_matrix:
        """Return what the columns of an interval's stores inject. The first `rows` are the buses."""
        count = len(self.stores)
        signs = np.array([store.direction for store in self.stores] + [1.0] * 2 * count)
        return sp.csr_matrix((signs, (self._buses * 3, range(3 * count))), (rows, 5 * count))

    def _is_optimal(
        self, first: _Boundary, blocks: Sequence[ProgramArrays], worth: FloatArray, columns: FloatArray
    ) -> bool:
        """Return whether these columns stay optimal if the stores may buy any initial energy at its value."""
        least = _scaled([store.limits_in(first.number - 1).least_wh for store in self.stores])
        program = self._joined(first, blocks, worth, least, _scaled([store.capacity_wh for store in self.stores]))
        bound = LinearProgram(*program, algorithm="ipm").solve().objective
        return float(program.cost @ columns) - bound <= _GAP * (1 + float(abs(program.cost) @ abs(columns)))

    def _joined(
        self, first: _Boundary, blocks: Sequence[ProgramArrays], worth: FloatArray, low: FloatArray, high: FloatArray
    ) -> ProgramArrays:
        """Return one program for consecutive intervals (`blocks`), connected by the energy in stores.

        The columns of all blocks come first. Then come five columns for each store and interval: charging power,
        discharging power, solar power, missing energy and stored energy. The last columns have the initial energy,
        which lies between `low` and `high`. This constraint links consecutive intervals:

            stored <= kept * stored before - used + missing + hours * (efficiency * charged - discharged / efficiency)

        `kept` is the share of energy left after self-discharge, and `used` is the owner's consumption. Energy is
        missing only if the grid cannot deliver what a store needs. Each missing MWh costs the value of lost load.
        """
        stores, hours, count, length = self.stores, self.length_h, len(self.stores), len(blocks)
        weights_h = self.weights_h[first.number : first.number + length]
        up = np.array([store.charge_per_mille for store in stores]) / PER_MILLE
        down = np.array([store.discharge_per_mille for store in stores]) / PER_MILLE
        nothing, one = sp.csr_matrix((count, count)), sp.identity(count, format="csr")
        own = sp.csr_matrix(sp.hstack([-hours * sp.diags(up), hours * sp.diags(1 / down), nothing, -one, one]))
        before = sp.csr_matrix(sp.hstack([sp.csr_matrix((count, 4 * count)), -sp.diags(self._kept)]))
        storage = sp.kron(sp.identity(length), own) + sp.kron(sp.eye(length, k=-1), before)
        initial = sp.kron(sp.eye(length, 1), -sp.diags(self._kept))
        taken = sp.block_diag([self._taken(len(block.row_lower)) for block in blocks])
        inside = sp.block_diag([block.matrix for block in blocks])
        upper = sp.hstack([inside, taken, sp.csr_matrix((inside.shape[0], count))])
        lower = sp.hstack([sp.csr_matrix((count * length, inside.shape[1])), storage, initial])
        limits = [store.limits_in(first.number + number) for number in range(length) for store in stores]
        left = -_scaled([one.used_wh for one in limits])
        pairs = zip(limits, [store.capacity_wh for store in stores] * length, strict=True)
        most = _scaled([(one.charge_w, one.discharge_w, one.solar_w, np.inf, capacity) for one, capacity in pairs])
        least = _scaled([(0, 0, 0, 0, one.least_wh) for one in limits])
        fuels = _fuel_per_mwh(stores)
        prices = [(weight * fuel, 0, 0, self._missing_per_mwh, 0) for weight in weights_h for fuel in fuels]
        price = _by_column(np.array(prices), length)
        price[len(price) - count :] = -worth
        costs = (weight * block.cost for weight, block in zip(weights_h, blocks, strict=True))
        return ProgramArrays(
            cost=np.concatenate([*costs, price, first.value_per_mwh]),
            matrix=sp.vstack([upper, lower], format="csc"),
            row_lower=np.concatenate([*(block.row_lower for block in blocks), np.full_like(left, -np.inf)]),
            row_upper=np.concatenate([*(block.row_upper for block in blocks), left]),
            column_lower=np.concatenate([*(block.column_lower for block in blocks), _by_column(least, length), low]),
            column_upper=np.concatenate([*(block.column_upper for block in blocks), _by_column(most, length), high]),
        )


def _fuel_per_mwh(stores: Sequence[PlannedStore]) -> list[float]:
    return [(store.fuel_micro_per_mwh or 0) / MICRO for store in stores]


def _by_column(values: FloatArray, length: int) -> FloatArray:
    """Reorder the stores' values to match the program's columns: by interval, then by variable, then by store."""
    return values.reshape(length, -1, 5).transpose(0, 2, 1).reshape(-1)


def _scaled(quantities: Sequence[int] | Sequence[tuple[float, ...]]) -> FloatArray:
    return np.array(quantities, dtype=np.float64) / POWER_UNIT_W

"""The program of one weather year. A size moves only the bounds of its candidate's columns:

    bound = offset + slope * size

So the least cost of the year is convex in the sizes, and the reduced costs of these columns give a Benders cut.
A new line that need not be built also has a switch. While that is 0, a bypass cancels the flow of the line.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import MICRO
from gridaccord.scenario.market import market_of
from gridaccord.simulation.budget_horizon import BudgetHorizon
from gridaccord.studies import codes
from gridaccord.studies.parts.inputs import SentScenario
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray, IntArray
from topology.budgets import is_whole_period
from topology.composites import circuits_named
from topology.dc import splitting_branches
from topology.expansion import Candidate
from topology.grid import Case
from topology.series import Series
from topology.units import W_PER_MW
from topology.varying import SEALED

_LEEWAY_MW = 1e-5
_NO_RATING_MW = 1e9


class YearInput(NamedTuple):
    """A weather year. Its `case` has the `candidates`, but its scenario does not."""

    name: str
    scenario: SentScenario
    case: Case
    candidates: Sequence[Candidate]


class YearFacts(NamedTuple):
    """The weighted `hours` of a year, the candidate lines that lie in a loop, and the diagnostics of its market."""

    hours: float
    intervals: int
    lost_load_per_mwh: float
    meshed_lines: tuple[str, ...]
    diagnostics: tuple[Diagnostic, ...]


class Trial(NamedTuple):
    """The sizes and then the switches to try, and the most that a MWh of shed demand costs meanwhile."""

    variables: FloatArray
    shed_price: float


class Cut(NamedTuple):
    """The least operating cost of a year in a `Trial`, and its slope in each size and switch.

    `cost` values the same dispatch at the true value of lost load. `penalty` is its part for broken limits.
    The same dispatch would be possible with sizes that are only as large as `used`.
    """

    trial_cost: float
    cost: float
    slopes: FloatArray
    used: FloatArray
    shed_mwh: float
    penalty: float


class _Bounds(NamedTuple):
    """The bounds of some columns follow one variable. `offsets` and `slopes` have a row for each side."""

    variable: int
    columns: IntArray
    offsets: FloatArray
    slopes: FloatArray


class SizedYear:
    """Keeps its basis from one set of sizes to the next. Raises GridAccordError."""

    def __init__(self, year: YearInput) -> None:
        self._candidates = year.candidates
        units = [unit for candidate in year.candidates if candidate.kind == "unit" for unit in candidate.parts]
        with year.scenario.opened() as scenario:
            self._market = market_of(scenario, _for_search(year.case, units), on_chains=False, with_plans=False)
        market = self._market
        case = market.case
        cyclic = {row.resource for row in case.stores if row.cyclic}
        horizon = BudgetHorizon(market, cyclic, apart=[case.grid.resource_names[unit] for unit in units])
        hours = sum(interval.hours for interval in market.intervals)
        self._check(horizon, hours)
        self._program = horizon.program()
        # The tiny reward for full stores would count from a first energy that belongs to the largest size.
        self._program.variables.cost[self._program.stores.level] = self._program.stores.holding_cost
        self._place_of_unit = {unit: place for place, unit in enumerate(units)}
        self._place_of_store = {site.store.name: place for place, site in enumerate(horizon.sites)}
        self._bypasses: dict[str, IntArray] = {}
        bounds = [*self._switch_bounds()]
        for number, candidate in enumerate(year.candidates):
            bounds += (_Bounds(number, *part) for part in self._size_bounds(candidate))
        self._columns = np.concatenate([part.columns for part in bounds])
        self._variable = np.concatenate([np.full(len(part.columns), part.variable) for part in bounds])
        self._offsets = np.hstack([np.broadcast_to(part.offsets, (2, len(part.columns))) for part in bounds])
        self._slopes = np.hstack([np.broadcast_to(part.slopes, (2, len(part.columns))) for part in bounds])
        lost_load_per_mwh = market.parameters.rules.value_of_lost_load_micro_per_mwh / MICRO
        self._shed_price = lost_load_per_mwh
        diagnostics = (*case.diagnostics, *market.notes, *self._free_energy(cyclic))
        self.facts = YearFacts(hours, len(market.intervals), lost_load_per_mwh, self._meshed_lines(), diagnostics)

    def cut(self, trial: Trial) -> Cut:
        """Raises SolverError."""
        variables = trial.variables
        if (shed_price := min(trial.shed_price, self.facts.lost_load_per_mwh)) != self._shed_price:
            self._shed_price = shed_price
            self._program.set_shed_price(shed_price)
        low, high = self._offsets + self._slopes * variables[self._variable]
        self._program.set_bounds(self._columns, np.minimum(low, high), high)
        margins = self._program.margins()
        reduced = margins.reduced_costs[self._columns]
        slopes = np.bincount(self._variable, reduced * np.where(reduced > 0, *self._slopes), len(variables))
        widens = self._slopes * [[-1], [1]] > 0
        needed = (margins.values[self._columns] - self._offsets) / np.where(widens, self._slopes, np.inf)
        used = np.zeros(len(variables))
        np.maximum.at(used, self._variable, needed.max(axis=0))
        cost = margins.cost + margins.shed_mwh * (self.facts.lost_load_per_mwh - shed_price)
        return Cut(margins.cost, cost, np.asarray(slopes, np.float64), used, margins.shed_mwh, margins.penalty)

    def _check(self, horizon: BudgetHorizon, hours: float) -> None:
        market = self._market
        partial = [budget.subject for budget in market.case.budgets if not is_whole_period(budget, hours)]
        alone = [site.store.name for site in market.parameters.stores if site.store.is_price_taker]
        refusals = (
            (not horizon.is_exact, "a year that is too large for one program", "use longer or fewer intervals"),
            (market.is_saved, "a saved dispatch", "give costs, and set `saved` to false"),
            (market.case.grid.terminals, "`security` against outages of units or links", "secure only branches"),
            (partial, f"the limit `{', '.join(partial)}` in a part of its period", "study all intervals of the case"),
            (alone, f"a store that plans alone ({', '.join(alone)})", "leave out `plans_ahead`"),
        )
        for is_refused, subject, remedy in refusals:
            if is_refused:
                raise ConfigurationError(f"sizing cannot follow {subject}; {remedy}")

    def _switch_bounds(self) -> Iterator[_Bounds]:
        """-largest flow * (1 - switch) <= bypass <= largest flow * (1 - switch)"""
        optional = (candidate for candidate in self._candidates if candidate.is_optional)
        for variable, candidate in enumerate(optional, len(self._candidates)):
            largest_mw = np.array([[-candidate.size], [candidate.size]])
            for line in circuits_named(self._market.case.grid, candidate.id):
                self._bypasses[line.id] = self._program.add_bypass_columns(line.id)
                yield _Bounds(variable, self._bypasses[line.id], largest_mw, -largest_mw)

    def _size_bounds(self, candidate: Candidate) -> Iterator[tuple[IntArray, FloatArray, FloatArray]]:
        """Yield columns with the offsets and the slopes of their bounds."""
        of_kind = {"unit": self._of_unit, "link": self._of_link, "line": self._of_line}
        for part in candidate.parts:
            for columns, offsets, at_size in of_kind.get(candidate.kind, self._of_store)(candidate, part):
                yield columns, offsets, at_size / (candidate.size or 1.0)

    # Each of these methods yields columns, their bounds at the size 0, and what the case's size adds to these bounds.

    def _of_unit(self, candidate: Candidate, unit: str) -> Iterator[tuple[IntArray, FloatArray, FloatArray]]:
        """The power is the fixed power of the case and the steps. So a step also takes back the excess fixed power."""
        columns, periods, fixed_mw = self._program.steps_of_unit(self._place_of_unit[unit])
        cost = next((cost for cost in self._market.case.costs if cost.resource == unit), None)
        has_one_price = cost is None or not (cost.points or any(cost.polynomial[:1]) or any(cost.polynomial[2:]))
        has_fixed_part = fixed_mw.any() or not self._market.parameters.relax_minimum
        if (has_fixed_part and not has_one_price) or np.delete(fixed_mw, periods).any():
            problem = "sizing cannot follow a unit with a fixed power and several costs, or a fixed withdrawal"
            raise ConfigurationError(f"candidate {candidate.id}: {problem}; give it one marginal cost and a range")
        fixed_mw = fixed_mw[periods]
        yield columns, -np.array([fixed_mw, fixed_mw]), fixed_mw + self._bounds_of(columns)

    def _of_link(self, _: Candidate, link: str) -> Iterator[tuple[IntArray, FloatArray, FloatArray]]:
        columns = self._program.columns_of_link(link)
        yield columns, np.zeros((2, 1)), self._bounds_of(columns)

    def _of_line(self, _: Candidate, name: str) -> Iterator[tuple[IntArray, FloatArray, FloatArray]]:
        """Limits of angles do not follow the size. The program adds their rows as for any other line."""
        intervals = self._market.intervals
        for line in circuits_named(self._market.case.grid, name):
            if not line.in_service:
                continue
            forward_mw = [interval.changes.get(("rating", line.id), line.ratings.normal_mw) for interval in intervals]
            reverse_mw = [
                interval.changes.get(("reverse_rating", line.id), line.reverse.normal_mw if line.reverse else usual_mw)
                for interval, usual_mw in zip(intervals, forward_mw, strict=True)
            ]
            columns = self._program.add_flow_columns(line.id, self._bypasses.get(line.id))
            ratings_mw = np.nan_to_num(np.array([reverse_mw, forward_mw], np.float64), nan=_NO_RATING_MW)
            yield columns, np.zeros((2, 1)), ratings_mw * [[-1], [1]]

    def _of_store(self, candidate: Candidate, name: str) -> Iterator[tuple[IntArray, FloatArray, FloatArray]]:
        """Levels count from the first energy. That energy, the inflow and the levels that are set do not scale."""
        row = next(row for row in self._market.case.stores if row.id == name)
        stores = self._program.stores
        place = self._place_of_store[row.resource]
        limits_mwh = np.array([stores.limits.least_wh[:, place], stores.limits.most_wh[:, place]]) / W_PER_MW
        is_set = candidate.has_targets & (limits_mwh[0] == limits_mwh[1])
        offsets_mwh = limits_mwh * is_set - stores.initial_wh[place] / W_PER_MW
        scaled_mwh = limits_mwh * ~is_set
        yield stores.level[:, place], offsets_mwh, scaled_mwh
        if row.cyclic:
            yield stores.initial[[place]], offsets_mwh[:, -1:], scaled_mwh[:, -1:]
        for columns in (stores.charge[:, place], stores.discharge[:, place]) if candidate.kind == "store" else ():
            yield columns, np.zeros((2, 1)), self._bounds_of(columns)

    def _bounds_of(self, columns: IntArray) -> FloatArray:
        _, low, high = self._program.variables
        return np.array([low[columns], high[columns]])

    def _free_energy(self, cyclic: Container[str]) -> Iterator[Diagnostic]:
        """A simulation charges for the first energy that a store uses up, if that store can charge."""
        stores = self._program.stores
        is_free = (stores.initial_wh > stores.limits.least_wh[-1]) & stores.limits.charge_w.any(axis=0)
        ids = {row.resource: row.id for row in self._market.case.stores}
        if names := [name for name, place in self._place_of_store.items() if is_free[place] and name not in cyclic]:
            problem = "[store uses up its|stores use up their] first energy for free, but a simulation charges for it"
            yield codes.SIZES_USE_FIRST_ENERGY.counted(problem, [ids.get(name, name) for name in names])

    def _meshed_lines(self) -> tuple[str, ...]:
        """Only in a loop does a reactance change any flow."""
        grid = self._market.case.grid
        network = self._market.network_of(grid)
        meshed = {
            line for line, splits in zip(network.branch_ids, splitting_branches(network), strict=True) if not splits
        }
        lines = (candidate for candidate in self._candidates if candidate.kind == "line")
        return tuple(candidate.id for candidate in lines if meshed.intersection(candidate.parts))


def _for_search(case: Case, units: Sequence[str]) -> Case:
    """Return the case in which cycles close exactly, and each of these units has a step whenever it must run.

    A sealed store also pays a penalty for first energy that does not fit, so that any size has a solution.
    """
    if not case.series:
        return case
    columns = dict(case.table.columns)
    for store in case.stores:
        if ("max_mwh", store.id) not in columns:
            columns[SEALED, store.id] = np.ones(len(case.table.times))
    for unit in case.grid.resources:
        if unit.id in units and ("must_take", unit.id) in columns:
            least_mw = columns["must_take", unit.id]
            below_most_mw = np.maximum(columns.get(("available", unit.id), unit.max_mw) - _LEEWAY_MW, 0)
            columns["must_take", unit.id] = np.minimum(least_mw, below_most_mw)
    return replace(case, series=Series(case.table.times, columns))

"""The program of one weather year. A size moves only the bounds of its candidate's columns:

    bound = offset + slope * size

So the least cost of the year is convex in the sizes, and the reduced costs of these columns give a Benders cut.
The limits of a grid with candidate lines are rows of the search's own, with a fixed column for each variable.

Those rows stay true for other circuits only while flows keep their limits. With a low violation price, a cut therefore
claims for any other choice of circuits just the cost without any limit of the grid.
"""

from __future__ import annotations

import itertools
import zlib
from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import MICRO
from coordinator.scheduling.programs.whole_period import Margins
from gridaccord.planning.market import market_of
from gridaccord.simulation.budget_horizon import BudgetHorizon
from gridaccord.studies import codes
from gridaccord.studies.parts.inputs import SentScenario
from gridaccord.studies.sizing.layouts import SizedLine, layouts_of
from gridaccord.studies.sizing.outline import Block, Outline, SizedColumns
from gridaccord.studies.sizing.overloads import LimitRows, TriedGrid
from gridaccord_base.diagnostics import Diagnostic, without
from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray, IntArray
from topology.budgets import is_whole_period, without_budgets
from topology.codes import COMMITMENT_IGNORED
from topology.composites import circuits_named
from topology.expansion import Candidate, Ramp
from topology.grid import Branch, Case
from topology.islanding import splitting_branches
from topology.series import Series
from topology.units import W_PER_MW
from topology.varying import SEALED

_LEEWAY_MW = 1e-5


class YearInput(NamedTuple):
    """A weather year of the period with this number. Its `case` has the `candidates`, but its scenario does not."""

    name: str
    period: int
    scenario: SentScenario
    case: Case
    candidates: Sequence[Candidate]
    ramps: Sequence[Ramp]


class YearFacts(NamedTuple):
    """The weighted `hours` of a year, the candidate lines that lie in a loop, and the diagnostics of its market.

    `starts_s` and `cost_hours` have an entry for each interval. `circuit_ends` has the variable and the positions of
    both `buses`, for each branch whose flow a `Cut` keeps. If `overloads_may_pay`, trials must have whole
    circuits.
    """

    hours: float
    intervals: int
    lost_load_per_mwh: float
    meshed_lines: tuple[str, ...]
    diagnostics: tuple[Diagnostic, ...]
    buses: tuple[str, ...]
    starts_s: IntArray
    cost_hours: FloatArray
    circuit_ends: tuple[tuple[int, int, int], ...]
    overloads_may_pay: bool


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
    packed: bytes
    """The `table`, in millionths. A search keeps it for all rounds."""

    def table(self, intervals: int) -> FloatArray:
        """Return a row for each interval, with the price at each bus, and then the flow on each whole circuit."""
        return np.frombuffer(zlib.decompress(self.packed), np.int64).reshape(intervals, -1) / MICRO


def has_own_switch(candidate: Candidate) -> bool:
    """Return whether a candidate needs a second variable, which is 1 if its line is built."""
    return candidate.is_optional and not candidate.is_one_circuit


class SizedYear:
    """Keeps its basis from one set of sizes to the next. Raises GridAccordError."""

    def __init__(self, year: YearInput) -> None:
        self.period = year.period
        self._candidates = year.candidates
        units = [unit for candidate in year.candidates if candidate.kind == "unit" for unit in candidate.parts]
        units = [*dict.fromkeys((*units, *(ramp.unit for ramp in year.ramps)))]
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
        self._count = len(year.candidates) + sum(map(has_own_switch, year.candidates))
        self._lines = [*self._sized_lines()]
        # Rows depend on the variables through these columns.
        self._copies = self._program.add_columns(self._count if self._lines or year.ramps else 0)
        self._sized = self._sized_columns()
        self._add_ramps(year.ramps)
        networks = self._program.hand_over_limits(self._add_limits) if self._lines else []
        self._layouts = [*layouts_of(networks, self._lines, self._program.most_transfer_mw)] if networks else []
        violation_per_mwh = self._program.low_violation_per_mwh
        if violation_per_mwh and (held := [line for layout in self._layouts for line in layout.held_by_angle]):
            problem = f"a low `violation_price` with the angle limit of line {held[0]}, whose rating grows"
            raise ConfigurationError(f"sizing cannot follow {problem}; give it `circuits: true`, or no such limit")
        self._outline = None
        if any(candidate.is_optional for candidate in year.candidates):
            self._outline = Outline(
                self._program.dispatching(), self._sized, self._layouts, self._count, violation_per_mwh
            )
        self._variables = np.zeros(self._count)
        self._is_built: list[bool] | None = None
        self._grids: list[TriedGrid] = []
        self._limits: list[IntArray] = []
        self._unlimited = (0.0, np.zeros(self._count))
        """The offset and the slopes of a cut without any limit of the grid."""
        self._circuits = [line for line in self._lines if year.candidates[line.size].is_one_circuit]
        lost_load_per_mwh = market.parameters.rules.value_of_lost_load_micro_per_mwh / MICRO
        self._shed_price = lost_load_per_mwh
        ends = {line.id: (line.from_bus, line.to_bus) for line in case.grid.branches}
        place_of = case.grid.bus_position
        diagnostics = without_budgets((*case.diagnostics, *market.notes), case)
        self.facts = YearFacts(
            hours,
            len(market.intervals),
            lost_load_per_mwh,
            self._meshed_lines(),
            # The reader cannot know that a search keeps ramps. It refuses all other rules of commitment.
            (
                *without(diagnostics, *[COMMITMENT_IGNORED] * bool(year.ramps)),
                *self._free_energy(cyclic),
            ),
            tuple(place_of),
            np.array([interval.shown_start_s for interval in market.intervals]),
            self._program.hours,
            tuple((line.size, place_of[ends[line.id][0]], place_of[ends[line.id][1]]) for line in self._circuits),
            bool(self._outline and violation_per_mwh),
        )

    def cut(self, trial: Trial) -> Cut:
        """Raises SolverError."""
        variables = trial.variables
        sized = self._sized
        if (shed_price := min(trial.shed_price, self.facts.lost_load_per_mwh)) != self._shed_price:
            self._shed_price = shed_price
            self._program.set_shed_price(shed_price)
        low, high = sized.offsets + sized.slopes * variables[sized.variable]
        self._program.set_bounds(sized.columns, np.minimum(low, high), high)
        self._build(variables)
        margins = self._program.margins()
        self._program.release_memory()
        slopes = self._slopes(margins)
        if self.facts.overloads_may_pay:
            slopes = self._for_these_circuits(margins.cost, slopes)
        widens = (sized.slopes * [[-1], [1]] > 0) & ~np.isin(sized.columns, self._copies)
        needed = (margins.values[sized.columns] - sized.offsets) / np.where(widens, sized.slopes, np.inf)
        used = np.max(
            [self._ramped * variables, *(grid.needed(margins.injection_mw, self._count) for grid in self._grids)],
            axis=0,
        )
        np.maximum.at(used, sized.variable, needed.max(axis=0))
        if self._outline:
            periods, states = np.hstack(self._limits)
            self._outline.learn(margins.lmp, periods, states, margins.shadow_prices)
        cost = margins.cost + margins.shed_mwh * (self.facts.lost_load_per_mwh - shed_price)
        table = np.hstack([margins.lmp, self._circuit_flows_mw(margins.injection_mw)])
        packed = zlib.compress(np.rint(table * MICRO).astype(np.int64).tobytes(), 1)
        return Cut(margins.cost, cost, slopes, used, margins.shed_mwh, margins.penalty, packed)

    def block(self, most_branches: int) -> Block | None:
        """Return the year's outline, if it has circuits to choose."""
        return self._outline.block(most_branches) if self._outline else None

    def _slopes(self, margins: Margins) -> FloatArray:
        sized = self._sized
        reduced = margins.reduced_costs[sized.columns]
        slopes = np.bincount(sized.variable, reduced * np.where(reduced > 0, *sized.slopes), self._count)
        return np.asarray(slopes, np.float64)

    def _for_these_circuits(self, cost: float, slopes: FloatArray) -> FloatArray:
        """Return slopes with which any change of a switch takes the cut below the one without limits, at all sizes."""
        variables = self._variables
        switch_on = {line.switch: line.switch_on for line in self._lines if line.switch >= 0}
        offset, unlimited = self._unlimited
        steeper = slopes - unlimited
        steeper[[*switch_on]] = 0
        most = np.zeros(self._count)
        most[: len(self._candidates)] = [candidate.most for candidate in self._candidates]
        above = cost - offset - unlimited @ variables + ((steeper > 0) * most - variables) @ steeper
        slopes = slopes.copy()
        for switch, on in switch_on.items():
            slopes[switch] = max(above, 0.0) / on * (1 if variables[switch] else -1)
        return slopes

    def _build(self, variables: FloatArray) -> None:
        """Take the circuits of a trial. While any switch is a fraction, all are like links beside the existing grid."""
        self._variables = variables
        shares = [variables[line.switch] / line.switch_on for line in self._lines if line.switch >= 0]
        is_whole = all(share in (0, 1) for share in shares)
        if (is_built := [is_whole and share == 1 for share in shares]) != self._is_built:
            self._is_built = is_built
            self._program.forget_limits()
            self._limits = [np.zeros((2, 0), np.int64)]
            if self.facts.overloads_may_pay:
                self._grids = []
                margins = self._program.margins()
                slopes = self._slopes(margins)
                self._unlimited = margins.cost - float(slopes @ variables), slopes
            self._grids = [TriedGrid(layout, is_whole & (variables[layout.switches] > 0)) for layout in self._layouts]

    def _add_limits(self, injection_mw: FloatArray) -> bool:
        if found := [rows for grid in self._grids for rows in grid.broken(injection_mw, self._variables)]:
            rows = LimitRows(*map(np.concatenate, zip(*found, strict=True)))
            self._program.add_limits(
                rows.periods, rows.factors, self._copies, rows.of_variables, rows.sides, rows.is_balance
            )
            self._limits.append(np.array([rows.periods, rows.states]))
        return bool(found)

    def _circuit_flows_mw(self, injection_mw: FloatArray) -> FloatArray:
        flows_mw = np.zeros((len(injection_mw), len(self._circuits)))
        for layout, grid in zip(self._layouts, self._grids, strict=True) if self._circuits else ():
            of_branch = dict(zip(layout.network.branch_ids, grid.flows_mw(injection_mw), strict=True))
            for column, line in enumerate(self._circuits):
                flows_mw[layout.periods, column] = of_branch.get(line.id, 0.0)
        return flows_mw

    def _add_ramps(self, ramps: Sequence[Ramp]) -> None:
        number_of = {candidate.id: number for number, candidate in enumerate(self._candidates)}
        self._ramped = np.isin(np.arange(self._count), [number_of.get(ramp.candidate, -1) for ramp in ramps])
        for ramp in ramps:
            size = self._copies.item(number_of.get(ramp.candidate, 0))
            for sign, share in ((1.0, ramp.up), (-1.0, ramp.down)):
                most_mw, per_mw = (0.0, share) if ramp.candidate else (share * ramp.size_mw, 0.0)
                if not np.isnan(share):
                    self._program.add_ramp(self._place_of_unit[ramp.unit], sign, most_mw, per_mw, size, ramp.before_mw)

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

    def _sized_lines(self) -> Iterator[SizedLine]:
        market = self._market
        switches = itertools.count(len(self._candidates))
        for number, candidate in enumerate(self._candidates):
            switch, switch_on = (next(switches), 1.0) if has_own_switch(candidate) else (number, candidate.module)
            for line in self._branches_of(candidate):
                changes = [interval.changes for interval in market.intervals]
                forward_mw = [changed.get(("rating", line.id), line.ratings.normal_mw) for changed in changes]
                reverse_mw = [
                    changed.get(("reverse_rating", line.id), line.reverse.normal_mw if line.reverse else usual_mw)
                    for changed, usual_mw in zip(changes, forward_mw, strict=True)
                ]
                ratings_mw = np.nan_to_num(np.array([forward_mw, reverse_mw], np.float64), nan=np.inf)
                own_switch = switch if candidate.is_optional else -1
                yield SizedLine(
                    line.id,
                    number,
                    candidate.size or 1.0,
                    own_switch,
                    switch_on,
                    None if candidate.is_one_circuit else ratings_mw,
                )

    def _branches_of(self, candidate: Candidate) -> list[Branch]:
        grid = self._market.case.grid
        named = (line for part in candidate.parts if candidate.kind == "line" for line in circuits_named(grid, part))
        return [line for line in named if line.in_service and line.id in (candidate.circuits or [line.id])]

    def _sized_columns(self) -> SizedColumns:
        of_kind = {"unit": self._of_unit, "link": self._of_link, "store": self._of_store, "energy": self._of_store}
        ones = np.ones((2, len(self._copies)))
        parts = [SizedColumns(np.arange(len(self._copies)), self._copies, 0 * ones, ones)]
        for number, candidate in enumerate(self._candidates):
            for part in candidate.parts if candidate.kind in of_kind else ():
                for columns, offsets, at_size in of_kind[candidate.kind](candidate, part):
                    bounds = np.broadcast_arrays(offsets, at_size / (candidate.size or 1.0))
                    parts.append(SizedColumns(np.full(len(columns), number), columns, *bounds))
        return SizedColumns(*map(np.hstack, zip(*parts, strict=True)))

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
        """Only in a loop does a reactance change any flow. A whole circuit has just its own."""
        grid = self._market.case.grid
        network = self._market.network_of(grid)
        meshed = {
            line for line, splits in zip(network.branch_ids, splitting_branches(network), strict=True) if not splits
        }
        lines = (
            candidate for candidate in self._candidates if candidate.kind == "line" and not candidate.is_one_circuit
        )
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

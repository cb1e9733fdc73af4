"""The candidates as projects: where they are, and what each chosen one is worth.

The benefit follows ENTSO-E's method "take out one at a time", and costs one more round for each project:

    benefit = operating cost of the plan without this project - operating cost of the plan

The first cost is exact. The second is that of the search's best round, which its gap bounds.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.errors import SolverError
from gridaccord.studies.sizing.inputs import Inputs
from gridaccord.studies.sizing.pathway import DIGITS, Stage
from gridaccord.studies.sizing.rules import NamedSizes
from gridaccord.studies.sizing.year import YearFacts, has_own_switch
from topology.arrays import FloatArray
from topology.composites import circuits_named
from topology.expansion import HOURS_PER_YEAR, Candidate
from topology.grid import ELECTRICITY, INSIDE, Bus, Case, real_bus

MOST_VALUED = 20
"""Only the dearest projects get a round, so that hundreds of them cannot take longer than their search."""

Operation = tuple[float, float, float]
"""The operating cost of a year, its shed demand in MWh, and the part of its cost that pays for broken limits."""
Operate = Callable[[Mapping[int, FloatArray]], Mapping[int, Operation]]
"""Returns the operation of some years, by their numbers, with these sizes and switches."""


class Project(NamedTuple):
    """A candidate at its `buses`. It `is_chosen` if its size differs from the existing one in any period.

    `benefit` and `avoided_shed_mwh` count as the total cost does, but energy is not discounted. `avoided_penalty` is
    the part of the benefit that broken limits would cost without the project. If a chosen project has no benefit,
    `left_out` has the reason: `not_asked`, `count`, `time`, `fixed_line` or `no_dispatch`.
    """

    id: str
    buses: tuple[str, ...]
    module: float
    yearly_cost_per_unit: float
    is_chosen: bool
    benefit: float | None = None
    benefit_error: float | None = None
    avoided_shed_mwh: float | None = None
    avoided_penalty: float | None = None
    left_out: str = ""


class GridMap(NamedTuple):
    """The buses of a plan, and the pairs of them that a line or link joins without any project."""

    buses: tuple[Bus, ...] = ()
    corridors: tuple[tuple[str, str], ...] = ()


def projects_of(inputs: Inputs, named: NamedSizes, stages: Sequence[Stage]) -> tuple[Project, ...]:
    """Return each candidate without a benefit. Its place and cost are those of its last period."""
    chosen = {
        name
        for stage in stages
        for variables in [stage.chosen]
        for period in stage.periods
        for name, candidate in named.in_period[period].items()
        if round(named.size(name, period).at(variables) - candidate.existing, DIGITS)
    }
    last_period = {name: period for period, candidates in enumerate(named.in_period) for name in candidates}
    projects = []
    for name, period in last_period.items():
        candidate = named.in_period[period][name]
        buses = tuple(dict.fromkeys(_buses(candidate, inputs.years[inputs.periods[period].years[0]].case)))
        yearly_cost = candidate.cost * HOURS_PER_YEAR / candidate.cost_hours
        left_out = "not_asked" * (name in chosen)
        projects.append(Project(name, buses, candidate.module, yearly_cost, name in chosen, left_out=left_out))
    return tuple(projects)


def _buses(candidate: Candidate, case: Case) -> Iterator[str]:
    grid = case.grid
    parts = candidate.parts
    if candidate.kind == "line":
        lines = (line for part in parts for line in circuits_named(grid, part))
        sites = [bus for line in lines for bus in (line.from_bus, line.to_bus)]
    elif candidate.kind == "link":
        sites = [bus for link in grid.links if link.id in parts for bus in (link.from_bus, link.to_bus)]
    elif candidate.kind == "unit":
        inside = {bus.id for bus in grid.buses if bus.carrier == INSIDE}
        ends = {
            one.id: [one.from_bus, *(end.bus for end in one.outputs if end.bus not in inside)]
            for one in grid.converters
        }
        sites = [bus for unit in grid.resources if unit.id in parts for bus in ends.get(unit.bus, [unit.bus])]
    else:
        sites = [store.bus for store in case.stores if store.id in parts]
    return (real_bus(grid.link_ends.get(site, site)) for site in sites)


def grid_map(inputs: Inputs, projects: Sequence[Project]) -> GridMap:
    """Return the grid of the first period. A bus of another carrier is on it only if it has a project."""
    grid = inputs.years[0].case.grid
    used = {bus for project in projects for bus in project.buses}
    buses = {bus.id: bus for bus in grid.buses if bus.carrier == ELECTRICITY and bus.id not in grid.link_ends}
    buses |= {
        bus.id: bus
        for period in inputs.periods
        for bus in inputs.years[period.years[0]].case.grid.buses
        if bus.id in used
    }
    new = {(one.kind, part) for one in inputs.periods[0].candidates if not one.existing for part in one.parts}
    lines = [line for line in grid.branches if not new & {("line", line.id), ("line", line.circuit_of)}]
    links = [link for link in grid.links if ("link", link.id) not in new]
    ends = [(line.from_bus, line.to_bus) for line in lines if line.in_service]
    ends += ((link.from_bus, grid.link_ends.get(link.to_bus, link.to_bus)) for link in links if link.in_service)
    corridors = {(min(pair), max(pair)) for pair in ends if buses.keys() >= {*pair}}
    return GridMap(tuple(buses.values()), tuple(sorted(corridors)))


class TakeOuts:
    """Values the projects of the plan that these stages have chosen."""

    def __init__(
        self, inputs: Inputs, facts: Sequence[YearFacts], named: NamedSizes, stages: Sequence[Stage], operate: Operate
    ) -> None:
        self._inputs = inputs
        self._meshed = {line for year in facts for line in year.meshed_lines}
        self._named = named
        self._stages = stages
        self._operate = operate
        bounds = [stage.outcome.bounds for stage in stages]
        self._error = sum((one.cost or 0.0) - one.lower_bound for one in bounds)

    def valued(self, projects: Sequence[Project], costs: Mapping[str, float], end_s: float) -> Iterator[Project]:
        """Yield the chosen projects, the dearest first. No round begins after `end_s` on the monotonic clock."""
        rounds = 0
        for project in sorted((one for one in projects if one.is_chosen), key=lambda one: -abs(costs[one.id])):
            if self._is_fixed_line(project.id):
                yield project._replace(left_out="fixed_line")
            elif rounds >= MOST_VALUED:
                yield project._replace(left_out="count")
            elif time.monotonic() >= end_s:
                yield project._replace(left_out="time")
            else:
                rounds += 1
                yield self._valued(project)

    def _is_fixed_line(self, name: str) -> bool:
        """A new line without a switch would still tie the angles of its ends at the size 0, which matters in a loop."""
        parts = (own.get(part) for own in self._named.decisions.candidates for part in self._named.parts(name))
        new = (part for part in parts if part and not (part.existing or part.is_optional))
        return any(part.is_one_circuit or part.id in self._meshed for part in new)

    def _valued(self, project: Project) -> Project:
        inputs = self._inputs
        try:
            operations = self._operate(dict(self._sizes_without(project.id)))
        except SolverError:
            return project._replace(left_out="no_dispatch")
        cuts = {year: cut for stage in self._stages for year, cut in stage.outcome.best.cuts.items()}
        benefit = 0.0
        avoided_mwh = 0.0
        avoided_penalty = 0.0
        for year, (cost, shed_mwh, penalty) in operations.items():
            period = inputs.periods[inputs.years[year].period].period
            benefit += inputs.weights[year] * (cost - cuts[year].cost)
            avoided_mwh += inputs.weights[year] * period.years / period.weight * (shed_mwh - cuts[year].shed_mwh)
            avoided_penalty += inputs.weights[year] * (penalty - cuts[year].penalty)
        return project._replace(
            benefit=benefit,
            benefit_error=self._error,
            avoided_shed_mwh=avoided_mwh,
            avoided_penalty=avoided_penalty,
            left_out="",
        )

    def _sizes_without(self, name: str) -> Iterator[tuple[int, FloatArray]]:
        """Yield each year that has the project, and its sizes and switches if that candidate stays as it exists."""
        parts = self._named.parts(name)
        for stage in self._stages:
            for period in stage.periods:
                years = self._inputs.periods[period].years
                candidates = self._inputs.periods[period].expansion.candidates
                switched = [one for one in candidates if has_own_switch(one)]
                is_out = [one.id in parts for one in (*candidates, *switched)]
                existing = [*(one.existing for one in candidates), *(0.0 for _ in switched)]
                chosen = stage.variables.views[years[0]].at(stage.chosen)
                sizes = np.where(is_out, existing, chosen)
                if not np.array_equal(sizes, chosen):
                    yield from ((year, sizes) for year in years)

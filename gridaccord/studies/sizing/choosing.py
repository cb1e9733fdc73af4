"""Runs a whole search for sizes, and stores its result."""

from __future__ import annotations

import io
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from hashlib import sha256
from math import inf
from operator import attrgetter, methodcaller
from pathlib import Path

import numpy as np
import yaml

from coordinator.ledger.storage.files import replace_file
from coordinator.scheduling.stage import Say
from gridaccord.locking import locked_folder
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.adequacy.inputs import WeatherSource
from gridaccord.studies.sizing.alternatives import Alternative, NearlyBest
from gridaccord.studies.sizing.decisions import View
from gridaccord.studies.sizing.inputs import Inputs, inputs_of
from gridaccord.studies.sizing.journal import Journal
from gridaccord.studies.sizing.outline import Block
from gridaccord.studies.sizing.pathway import Stage, period_costs
from gridaccord.studies.sizing.projects import Operation, Project, TakeOuts
from gridaccord.studies.sizing.result import Sizing, sizing_of
from gridaccord.studies.sizing.rules import NamedSizes
from gridaccord.studies.sizing.search import Bounds, Search
from gridaccord.studies.sizing.variables import Round, Variables
from gridaccord.studies.sizing.workers import Ask, held_years
from gridaccord.studies.sizing.year import Cut, SizedYear, Trial, YearFacts
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of
from topology.arrays import FloatArray
from topology.grid import Case
from topology.tables.text import write_rows

SUMMARY = "sizing.json"
SIZED_SCENARIO = "sized.yaml"
PRICES = "prices.csv"
_PAUSE_S = 5.0
_TAKE_OUT_SHARE = 0.25
"""The benefits of the projects may take this share of `sizing_time_s`, after the search."""

WritePage = Callable[[Sizing, Path], None]


def period_scenario(year: int | str) -> str:
    """Return the name of the file with a period's scenario."""
    return f"sized-{year}.yaml"


def choose_sizes(
    scenario: Scenario,
    case: Case,
    output: Path | None,
    tasks: TaskOptions,
    weather: WeatherSource | None = None,
    write_page: WritePage | None = None,
) -> Sizing:
    """Return the best sizes for a scenario whose `case` has its candidates. `output` keeps the rounds and the result.

    With `write_page`, it also gets the page, for which the projects are valued.
    Raises GridAccordError, FileExistsError, ConnectionError.
    """
    end_s = time.monotonic() + (scenario.sizing_time_s or inf)
    inputs = inputs_of(scenario, case, weather)
    named = inputs.named_sizes()
    if scenario.alternatives:
        named.matching(scenario.alternatives.of, "alternatives.of")
    with locked_folder(output, create=True) if output else nullcontext():
        journal = Journal(output, inputs.identity(), resume=tasks.resume, say=tasks.say) if output else None
        kept = journal.rounds if journal else []
        resumed = f", after {count_of(len(kept), '[round|rounds]')}" * bool(kept)
        years = count_of(len(inputs.years), "weather [year|years]")
        if (periods := len(inputs.periods)) > 1:
            years = f"{periods} periods" + f", with {years} in all" * (len(inputs.years) > periods)
        tasks.say(f"sizing {count_of(len(named.all), '[candidate|candidates]')} in {years}{resumed}")
        with held_years(inputs.years, tasks) as ask:
            planner = _Planner(inputs, named, ask, journal, tasks.say, end_s)
            try:
                planner.run()
                if output and write_page:
                    planner.value_projects()
            except KeyboardInterrupt:
                if output and (sizing := planner.result()):
                    _write(sizing, output, write_page)
                    tasks.say(f"{output / SUMMARY} has the best sizes so far, with a gap of {_share(sizing.gap)}")
                raise
        sizing = planner.result()
        assert sizing, "a search ends with allowed sizes"
        if output:
            _write(sizing, output, write_page)
        return sizing


class _Planner:
    """Runs the search of each stage, and then those for the alternatives."""

    def __init__(
        self, inputs: Inputs, named: NamedSizes, ask: Ask, journal: Journal | None, say: Say, end_s: float
    ) -> None:
        self._inputs = inputs
        self._named = named
        self._journal = journal
        self._say = say
        self._end_s = end_s
        self._years = _AskedYears(inputs, named.decisions.views(), ask, journal)
        self._course = {bounds.round: bounds for bounds in journal.course} if journal else {}
        self._stages: list[Stage] = []
        self._running: tuple[range, Variables, Search] | None = None
        self._alternatives: list[Alternative] = []
        self._valued: dict[str, Project] = {}

    def run(self) -> None:
        scenario = self._inputs.scenario
        every = range(len(self._inputs.periods))
        for periods in [every] if scenario.foresight else [every[period : period + 1] for period in every]:
            variables = self._variables(periods)
            weights = self._weights(periods)
            # The stored bounds of a plan without foresight belong to several stages.
            bounds = (bounds.lower_bound for bounds in self._course.values() if periods == every)
            show = self._showing(len(weights))
            search = Search(variables, self._years, weights, show, self._end_s, max(bounds, default=-inf))
            self._running = periods, variables, search
            search.run(scenario.sizing_gap)
            self._end_stage()
        if wanted := scenario.alternatives:
            best = self._stages[0].outcome.best
            plans = NearlyBest(variables, self._years, weights, best, wanted.within)
            for found in plans.extremes(self._named, wanted, scenario.sizing_gap, self._end_s):
                self._say(f"round {len(self._years.rounds)}: the {found.extreme} of {found.of} is {found.size:z,.4g}")
                self._alternatives.append(found)

    def value_projects(self) -> None:
        """Take out each chosen project. Call this after `run`, so that these rounds cannot steer the search."""
        sizing = self.result()
        assert sizing, "a search ends with allowed sizes"
        end_s = time.monotonic() + _TAKE_OUT_SHARE * (self._inputs.scenario.sizing_time_s or inf)
        costs = {str(name): cost for name, cost in sizing.candidates["cost"].items()}
        take_outs = TakeOuts(self._inputs, self._years.facts, self._named, self._stages, self._years.operate)
        said_s = time.monotonic()
        for project in take_outs.valued(sizing.projects, costs, end_s):
            self._valued[project.id] = project
            if time.monotonic() - said_s >= _PAUSE_S:
                said_s = time.monotonic()
                self._say(f"valued {count_of(len(self._valued), '[project|projects]')}")

    def result(self) -> Sizing | None:
        """Return the best plan so far, or None if a period has no allowed sizes yet."""
        self._end_stage()
        if not self._stages or self._stages[-1].periods.stop < len(self._inputs.periods):
            return None
        course = [*self._course.values()]
        sizing = sizing_of(self._inputs, self._years.facts, self._named, self._stages, course, self._alternatives)
        return replace(sizing, projects=tuple(self._valued.get(project.id, project) for project in sizing.projects))

    def _end_stage(self) -> None:
        if self._running:
            periods, variables, search = self._running
            if outcome := search.outcome():
                self._keep(outcome.bounds)
                self._stages.append(Stage(periods, variables, outcome))
        self._running = None

    def _variables(self, periods: range) -> Variables:
        inputs = self._inputs
        decisions = self._named.decisions
        costs = (
            inputs.periods[period].period.weight * period_costs(inputs, self._years.facts, decisions, period)
            for period in periods
        )
        held = self._stages[-1].chosen if self._stages else None
        return Variables(decisions, self._years.views, periods, np.sum([*costs], axis=0), held)

    def _weights(self, periods: range) -> dict[int, float]:
        return {year: self._inputs.weights[year] for period in periods for year in self._inputs.periods[period].years}

    def _showing(self, years: int) -> Callable[[Bounds, int], None]:
        show_progress = _progress(self._say, years)

        def show(bounds: Bounds, of_years: int) -> None:
            show_progress(bounds, of_years)
            if of_years == years:
                self._keep(bounds)

        return show

    def _keep(self, bounds: Bounds) -> None:
        self._course[bounds.round] = bounds
        if self._journal:
            self._journal.keep_bounds(bounds)


class _AskedYears:
    """The `Years` of a search, whose rounds a journal may keep. `views` has the view of each year's period."""

    def __init__(self, inputs: Inputs, views: Sequence[View], ask: Ask, journal: Journal | None) -> None:
        self.periods: Sequence[int] = [year.period for year in inputs.years]
        self.views = [views[period] for period in self.periods]
        self._ask = ask
        self._journal = journal
        self.rounds = [*journal.rounds] if journal else []
        self.facts: Sequence[YearFacts] = [*ask(attrgetter("facts"), range(len(self.periods))).values()]

    def attempt(self, trial: Trial, numbers: Sequence[int]) -> Round:
        trials = {
            self.periods[year]: trial._replace(variables=self.views[year].at(trial.variables)) for year in numbers
        }
        tried = Round(*trial, self._ask(partial(_cut, trials), numbers))
        self.rounds.append(tried)
        if self._journal:
            self._journal.keep(tried)
        return tried

    def operate(self, sizes: Mapping[int, FloatArray]) -> dict[int, Operation]:
        """An `Operate`, at the true value of lost load. It adds nothing to the `rounds`."""
        known = self._journal.take_outs if self._journal else {}
        keys = {year: f"{year} {sha256(own.tobytes()).hexdigest()}" for year, own in sizes.items()}
        if missing := [year for year, key in keys.items() if key not in known]:
            trials = {self.periods[year]: Trial(sizes[year], inf) for year in missing}
            for year, cut in self._ask(partial(_cut, trials), missing).items():
                known[keys[year]] = cut.cost, cut.shed_mwh, cut.penalty
            if self._journal:
                self._journal.keep_take_outs()
        return {year: known[key] for year, key in keys.items()}

    def blocks(self, most_branches: int, numbers: Iterable[int]) -> Mapping[int, Block]:
        blocks = self._ask(methodcaller("block", most_branches), [*numbers])
        return {year: block for year, block in blocks.items() if block}


def _cut(trials: Mapping[int, Trial], year: SizedYear) -> Cut:
    return year.cut(trials[year.period])


def _share(gap: float) -> str:
    return f"{100 * gap:.2g} %" if gap < 0.99 else "over 99 %"


def _progress(say: Callable[[str], None], years: int) -> Callable[[Bounds, int], None]:
    said_s = -_PAUSE_S

    def show(bounds: Bounds, of_years: int) -> None:
        nonlocal said_s
        if bounds.gap is not None and time.monotonic() - said_s >= _PAUSE_S:
            said_s = time.monotonic()
            first = f", with {of_years} of {years} years" * (of_years < years)
            first += ", with fractions of modules" * bounds.is_relaxed
            say(f"round {bounds.round}{first}: the cost is {bounds.cost:,.0f}, and the gap {_share(bounds.gap)}")

    return show


def _write(sizing: Sizing, folder: Path, write_page: WritePage | None) -> None:
    """No file can name a case in memory, so such a study gets no scenario."""
    replace_file(folder / SUMMARY, json_text(sizing.summary(), indent=2, allow_nan=False).encode() + b"\n")
    prices = io.StringIO()
    write_rows(prices, [[*sizing.prices.index.names, *sizing.prices.columns]])
    write_rows(prices, ([*index, *row] for index, *row in sizing.prices.itertuples(name=None)))
    replace_file(folder / PRICES, prices.getvalue().encode())
    if sizing.scenario.held_case is None:
        files = {period_scenario(year): scenario for year, scenario in sizing.scenarios.items()}
        for name, scenario in (files | {SIZED_SCENARIO: sizing.scenario}).items():
            keys = scenario.model_dump(mode="json", exclude_defaults=True)
            replace_file(folder / name, yaml.safe_dump(keys, sort_keys=False, allow_unicode=True).encode())
    if write_page:
        write_page(sizing, folder)

"""Runs a whole search for sizes, and stores its result."""

from __future__ import annotations

import io
import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from math import inf
from operator import attrgetter, methodcaller
from pathlib import Path

import numpy as np
import yaml

from coordinator.ledger.storage.files import replace_file
from gridaccord.locking import locked_folder
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.adequacy.inputs import WeatherSource
from gridaccord.studies.sizing.inputs import inputs_of
from gridaccord.studies.sizing.journal import Journal
from gridaccord.studies.sizing.master import Round, Variables
from gridaccord.studies.sizing.outline import Block
from gridaccord.studies.sizing.result import Sizing, cost_share, sizing_of
from gridaccord.studies.sizing.search import Bounds, Outcome, Search
from gridaccord.studies.sizing.workers import Ask, held_years
from gridaccord.studies.sizing.year import Trial, YearFacts
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of
from topology.grid import Case
from topology.tables.text import write_rows

SUMMARY = "sizing.json"
SIZED_SCENARIO = "sized.yaml"
PRICES = "prices.csv"
_PAUSE_S = 5.0


def choose_sizes(
    scenario: Scenario, case: Case, output: Path | None, tasks: TaskOptions, weather: WeatherSource | None = None
) -> Sizing:
    """Return the best sizes for a scenario whose `case` has its candidates. `output` keeps the rounds and the result.

    Raises GridAccordError, FileExistsError, ConnectionError.
    """
    end_s = time.monotonic() + (scenario.sizing_time_s or inf)
    inputs = inputs_of(scenario, case, weather)
    with locked_folder(output, create=True) if output else nullcontext():
        journal = Journal(output, inputs.identity(), resume=tasks.resume, say=tasks.say) if output else None
        kept = journal.rounds if journal else []
        resumed = f", after {count_of(len(kept), '[round|rounds]')}" * bool(kept)
        years = count_of(len(inputs.years), "weather [year|years]")
        tasks.say(f"sizing {count_of(len(inputs.candidates), '[candidate|candidates]')} in {years}{resumed}")
        course = {bounds.round: bounds for bounds in journal.course} if journal else {}
        show_progress = _progress(tasks.say, len(inputs.years))

        def show(bounds: Bounds, of_years: int) -> None:
            show_progress(bounds, of_years)
            if of_years == len(inputs.years):
                course[bounds.round] = bounds
                if journal:
                    journal.keep_bounds(bounds)

        with held_years(inputs.years, tasks) as ask:
            asked = _AskedYears(inputs.weights, ask, journal)
            hours = float(np.dot(inputs.weights, [year.hours for year in asked.facts]))
            costs = [
                candidate.cost * cost_share(candidate.cost_hours, hours) for candidate in inputs.expansion.candidates
            ]
            variables = Variables(inputs.expansion, costs)
            bound = max((bounds.lower_bound for bounds in course.values()), default=-inf)
            search = Search(variables, asked, show, end_s, bound)

            def written(outcome: Outcome) -> Sizing:
                show(outcome.bounds, len(inputs.years))
                sizing = sizing_of(inputs, asked.facts, variables, outcome, [*course.values()])
                if output:
                    _write(sizing, output)
                return sizing

            try:
                search.run(scenario.sizing_gap)
            except KeyboardInterrupt:
                if output and (outcome := search.outcome()):
                    tasks.say(
                        f"{output / SUMMARY} has the best sizes so far, with a gap of {_share(written(outcome).gap)}"
                    )
                raise
        outcome = search.outcome()
        assert outcome, "a search ends with allowed sizes"
        return written(outcome)


class _AskedYears:
    """The `Years` of a search, whose rounds a journal may keep."""

    def __init__(self, weights: Sequence[float], ask: Ask, journal: Journal | None) -> None:
        self.weights = weights
        self._ask = ask
        self._journal = journal
        self.rounds = [*journal.rounds] if journal else []
        self.facts: Sequence[YearFacts] = [*ask(attrgetter("facts"), range(len(weights))).values()]

    def attempt(self, trial: Trial, numbers: Sequence[int]) -> Round:
        tried = Round(*trial, self._ask(methodcaller("cut", trial), numbers))
        self.rounds.append(tried)
        if self._journal:
            self._journal.keep(tried)
        return tried

    def blocks(self, most_branches: int) -> Sequence[Block]:
        return [*self._ask(methodcaller("block", most_branches), range(len(self.weights))).values()]


def _share(gap: float) -> str:
    return f"{100 * gap:.2g} %" if gap < 0.99 else "over 99 %"


def _progress(say: Callable[[str], None], years: int) -> Callable[[Bounds, int], None]:
    said_s = -_PAUSE_S

    def show(bounds: Bounds, of_years: int) -> None:
        nonlocal said_s
        if bounds.gap is not None and time.monotonic() - said_s >= _PAUSE_S:
            said_s = time.monotonic()
            first = f", with {of_years} of {years} years" * (of_years < years)
            say(f"round {bounds.round}{first}: the cost is {bounds.cost:,.0f}, and the gap {_share(bounds.gap)}")

    return show


def _write(sizing: Sizing, folder: Path) -> None:
    """No file can name a case in memory, so such a study gets no scenario."""
    replace_file(folder / SUMMARY, json_text(sizing.summary(), indent=2, allow_nan=False).encode() + b"\n")
    prices = io.StringIO()
    write_rows(prices, [[*sizing.prices.index.names, *sizing.prices.columns]])
    write_rows(prices, ([*index, *row] for index, *row in sizing.prices.itertuples(name=None)))
    replace_file(folder / PRICES, prices.getvalue().encode())
    if sizing.scenario.held_case is None:
        keys = sizing.scenario.model_dump(mode="json", exclude_defaults=True)
        replace_file(folder / SIZED_SCENARIO, yaml.safe_dump(keys, sort_keys=False, allow_unicode=True).encode())

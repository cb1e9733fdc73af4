"""Runs a whole search for sizes, and stores its result."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext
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
from gridaccord.studies.sizing.result import Sizing, cost_share, sizing_of
from gridaccord.studies.sizing.search import Bounds, Search
from gridaccord.studies.sizing.workers import held_years
from gridaccord.studies.sizing.year import Trial, YearFacts
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of
from topology.grid import Case

SUMMARY = "sizing.json"
SIZED_SCENARIO = "sized.yaml"
_PAUSE_S = 5.0


def choose_sizes(
    scenario: Scenario, case: Case, output: Path | None, tasks: TaskOptions, weather: WeatherSource | None = None
) -> Sizing:
    """Return the best sizes for a scenario whose `case` has its candidates. `output` keeps the rounds and the result.

    Raises GridAccordError, FileExistsError, ConnectionError.
    """
    inputs = inputs_of(scenario, case, weather)
    candidates = inputs.expansion.candidates
    with locked_folder(output, create=True) if output else nullcontext():
        journal = Journal(output, inputs.identity(), resume=tasks.resume, say=tasks.say) if output else None
        kept = journal.rounds if journal else []
        resumed = f", after {count_of(len(kept), '[round|rounds]')}" * bool(kept)
        years = count_of(len(inputs.years), "weather [year|years]")
        tasks.say(f"sizing {count_of(len(candidates), '[candidate|candidates]')} in {years}{resumed}")
        course = {bounds.round: bounds for bounds in journal.course} if journal else {}
        show_progress = _progress(tasks.say, len(inputs.years))

        def show(bounds: Bounds, of_years: int) -> None:
            show_progress(bounds, of_years)
            if of_years == len(inputs.years):
                course[bounds.round] = bounds
                if journal:
                    journal.keep_bounds(bounds)

        with held_years(inputs.years, tasks) as ask:

            def attempt(trial: Trial, numbers: Sequence[int]) -> Round:
                tried = Round(*trial, ask(trial, numbers))
                if journal:
                    journal.keep(tried)
                return tried

            facts: list[YearFacts] = [*ask(None, range(len(inputs.years))).values()]
            hours = float(np.dot(inputs.weights, [year.hours for year in facts]))
            costs = [candidate.cost * cost_share(candidate.cost_hours, hours) for candidate in candidates]
            variables = Variables(inputs.expansion, costs)
            search = Search(variables, inputs.weights, facts, kept, attempt, show)
            outcome = search.run(scenario.sizing_gap)
        sizing = sizing_of(inputs, facts, variables, outcome, [*course.values()])
        if output:
            _write(sizing, output)
    return sizing


def _progress(say: Callable[[str], None], years: int) -> Callable[[Bounds, int], None]:
    said_s = -_PAUSE_S

    def show(bounds: Bounds, of_years: int) -> None:
        nonlocal said_s
        if bounds.gap is not None and time.monotonic() - said_s >= _PAUSE_S:
            said_s = time.monotonic()
            first = f", with {of_years} of {years} years" * (of_years < years)
            gap = f"{100 * bounds.gap:.2g} %" if bounds.gap < 0.99 else "over 99 %"
            say(f"round {bounds.round}{first}: the cost is {bounds.cost:,.0f}, and the gap {gap}")

    return show


def _write(sizing: Sizing, folder: Path) -> None:
    """No file can name a case in memory, so such a study gets no scenario."""
    replace_file(folder / SUMMARY, json_text(sizing.summary(), indent=2, allow_nan=False).encode() + b"\n")
    if sizing.scenario.held_case is None:
        keys = sizing.scenario.model_dump(mode="json", exclude_defaults=True)
        replace_file(folder / SIZED_SCENARIO, yaml.safe_dump(keys, sort_keys=False, allow_unicode=True).encode())

"""Keeps the programs of the weather years between rounds: in this process, or in Ray actors.

Each year has an actor of its own if there are enough cores. Otherwise years share actors, because a process costs
seconds and memory. An actor that is lost is replaced, and one that begins late takes over some years. These years then
lose their bases, but no cut is lost.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from gridaccord.studies.sizing.year import SizedYear, YearInput
from gridaccord.studies.tasks.holders import Holder, Holders
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord_base.errors import ConfigurationError, GridAccordError

Question = Callable[[SizedYear], Any]
Ask = Callable[[Question, Sequence[int]], dict[int, Any]]
"""Returns the answers of some years, by their numbers."""


class YearHolder(Holder):
    """Builds the program of each of its years when that is first needed."""

    def __init__(self, years: Mapping[int, YearInput]) -> None:
        self._inputs = dict(years)
        self._programs: dict[int, SizedYear] = {}

    def hold(self, years: Mapping[int, YearInput]) -> dict[int, Any]:
        """Keep only these years from now on. Return no answers."""
        self._inputs = dict(years)
        self._programs = {number: program for number, program in self._programs.items() if number in years}
        return {}

    def ask(
        self, question: Question, numbers: Sequence[int], libraries: Mapping[str, str] | None = None
    ) -> dict[int, Any]:
        """An `Ask`. On another machine, the `libraries` must have the versions of the caller."""
        if libraries and not self._programs:
            from gridaccord.studies.tasks.task import check_libraries

            check_libraries(libraries)
        answers = {}
        for number in numbers:
            year = self._inputs[number]
            try:
                if number not in self._programs:
                    self._programs[number] = SizedYear(year)
                answers[number] = question(self._programs[number])
            except GridAccordError as error:
                if year.name:
                    error.args = (f"weather year {year.name}: {error}",)
                raise
        return answers


@contextmanager
def held_years(years: Sequence[YearInput], tasks: TaskOptions) -> Iterator[Ask]:
    """Provide the years. Raises ConfigurationError, ConnectionError, ServiceError."""
    workers = tasks.workers
    if workers is not None and (not isinstance(workers, int) or workers < 1):
        raise ConfigurationError(f"workers: {workers!r} is not a number of workers; give 1 or more")
    has_cluster = (tasks.address or os.environ.get("RAY_ADDRESS") or "local") != "local"
    if not has_cluster and 1 in (workers, len(years)):
        yield YearHolder(dict(enumerate(years))).ask
        return
    from actors.cluster.connection import connected  # Ray takes a second to import.

    with connected(tasks.address, workers):
        actors = _Actors(years, tasks)
        try:
            actors.places(range(len(years)))
            yield actors.ask
        finally:
            actors.close()


class _Actors(Holders[int]):
    """The actors of the years, which go by their numbers."""

    def __init__(self, years: Sequence[YearInput], tasks: TaskOptions) -> None:
        def shown(numbers: Sequence[int]) -> str:
            return "weather year " + ", ".join(years[number].name or "1" for number in numbers)

        super().__init__(YearHolder, ({},), len(years), shown, tasks)
        self._years = years
        self._sent: dict[int, tuple[object, tuple[int, ...]]] = {}
        """For each place, the actor that has got years, and their numbers."""

    def ask(self, question: Question, numbers: Sequence[int]) -> dict[int, Any]:
        """An `Ask`. Raises the errors of the years, and ServiceError if an actor is lost again and again."""
        from actors.cluster.sources import library_versions

        held = self.places(numbers)

        def called(place: int) -> Iterator[Any]:
            handle = self.handles[place]
            own = self.held_at(place)
            holder, sent = self._sent.get(place, (None, ()))
            if holder is not handle or sent != own:
                self._sent[place] = handle, own
                yield handle.hold.remote({number: self._years[number] for number in own})
            yield handle.ask.remote(question, held[place], library_versions())

        answers = self.answers(held, called, "if memory is short, resume with fewer years or more machines")
        return dict(sorted(pair for answer in answers for pair in answer.items()))

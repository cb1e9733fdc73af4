"""Keeps the programs of the weather years between rounds: in this process, or in Ray actors.

Each year has an actor of its own if there are enough cores. Otherwise years share actors, because a process costs
seconds and memory. An actor that is lost is replaced. Its years then lose their bases, but no cut is lost.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from coordinator.node.setup.errors import ServiceError
from gridaccord.studies.sizing.year import SizedYear, Trial, YearInput
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord_base.errors import ConfigurationError, GridAccordError

Ask = Callable[[Trial | None, Sequence[int]], dict[int, Any]]
"""Returns the `Cut` of some years in a trial, by their numbers. Without a trial, it returns `YearFacts`."""
_TRIES = 3


class YearHolder:
    """Builds the program of each of its years when that is first needed."""

    def __init__(self, years: Mapping[int, YearInput]) -> None:
        self._inputs = dict(years)
        self._programs: dict[int, SizedYear] = {}

    def ask(
        self, trial: Trial | None, numbers: Sequence[int], libraries: Mapping[str, str] | None = None
    ) -> dict[int, Any]:
        """An `Ask`. On another machine, the `libraries` must have the versions of the caller."""
        if libraries and not self._programs:
            from gridaccord.studies.tasks.pool import check_libraries

            check_libraries(libraries)
        answers = {}
        for number in numbers:
            year = self._inputs[number]
            try:
                if number not in self._programs:
                    self._programs[number] = SizedYear(year)
                program = self._programs[number]
                answers[number] = program.facts if trial is None else program.cut(trial)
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
    import ray  # It takes a second to import.

    from actors.cluster.connection import connected

    with connected(tasks.address, workers):
        cores = int(ray.available_resources().get("CPU", 0))  # type: ignore[no-untyped-call]
        actors = _Actors(years, max(1, min(len(years), cores, workers or cores)), tasks.say)
        try:
            yield actors.ask
        finally:
            for actor in actors.handles:
                ray.kill(actor)


class _Actors:
    """Each of `count` actors has every `count`-th year."""

    def __init__(self, years: Sequence[YearInput], count: int, say: Callable[[str], None]) -> None:
        self._years = years
        self._count = count
        self._say = say
        self.handles = [self._started(place, cpus=1) for place in range(count)]

    def ask(self, trial: Trial | None, numbers: Sequence[int]) -> dict[int, Any]:
        """An `Ask`. Raises the errors of the years, and ServiceError if an actor is lost again and again."""
        import ray
        from ray.exceptions import RayError, RayTaskError

        from actors.cluster.sources import library_versions

        def called(place: int) -> Any:
            held = [number for number in numbers if number % self._count == place]
            return self.handles[place].ask.remote(trial, held, library_versions())

        running = {called(place): place for place in {number % self._count for number in numbers}}
        losses = [0] * self._count
        answers: dict[int, Any] = {}
        while running:
            [reference], _ = ray.wait([*running])
            place = running.pop(reference)
            try:
                answers |= ray.get(reference)
            except RayTaskError as error:
                raise error.cause from None
            except RayError as error:
                losses[place] += 1
                names = ", ".join(year.name or "1" for year in self._years[place :: self._count])
                reason = re.split(r"\n|\. ", str(error).strip())[0]
                if losses[place] == _TRIES:
                    problem = f"the worker of weather year {names} was lost {_TRIES} times in one round ({reason})"
                    raise ServiceError(
                        f"{problem}; if memory is short, resume with fewer years or more machines"
                    ) from None
                self._say(f"the worker of weather year {names} was lost, so another one takes over ({reason})")
                ray.kill(self.handles[place])
                # Its machine may be gone, and the other actors never give back their cores. So it shares one.
                self.handles[place] = self._started(place, cpus=0)
                running[called(place)] = place
        return dict(sorted(answers.items()))

    def _started(self, place: int, cpus: int) -> Any:
        import ray

        actor: Any = ray.remote(YearHolder)
        years = {number: self._years[number] for number in range(place, len(self._years), self._count)}
        return actor.options(num_cpus=cpus, scheduling_strategy="SPREAD").remote(years)

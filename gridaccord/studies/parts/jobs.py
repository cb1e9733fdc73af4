"""Runs the parts that the folders of some studies lack, and stores each part as soon as it is finished.

The inputs of a part follow from the study and from the final result of the part before it. So neither the number of
workers nor an interruption changes a result.

A part that begins before the one before has ended must guess its state, and runs again if the guess was wrong. So each
worker takes consecutive parts, and only the first of them guesses.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from typing import Any, cast

from actors.cluster.address import OWN_CLUSTER
from coordinator.scheduling.stage import Say, quiet
from gridaccord.locking import locked_folder
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.kept_rules import kept_in_parts, without_kept_rules
from gridaccord.studies.parts.accuracy import cost_errors, with_budget_errors
from gridaccord.studies.parts.inputs import Inputs, sent_case
from gridaccord.studies.parts.notices import study_diagnostics
from gridaccord.studies.parts.seams import due_parts
from gridaccord.studies.parts.spans import Span, divide
from gridaccord.studies.parts.worker import Notes, Observe, run_part
from gridaccord.studies.study_folder.cost_errors import distance_warnings
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.study_folder.part import Part
from gridaccord.studies.tasks.feeders import spread_feeders
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.studies.tasks.progress import Progress
from gridaccord.studies.tasks.task import Crash
from gridaccord_base.errors import GridAccordError, ServiceError
from topology.budgets import Usage, without_kept_budgets
from topology.grid import Case


@dataclass(eq=False)
class Job:
    """A study and its folder. `made_from` identifies its inputs, and `errors` has those of its failed parts."""

    name: str
    inputs: Inputs
    case: Case
    folder: StudyFolder
    made_from: Mapping[str, Any]
    resume: bool = False
    observe: Observe | None = None
    spans: Sequence[Span] = field(default=(), init=False)
    errors: dict[int, GridAccordError] = field(default_factory=dict, init=False)
    rounds: int = field(default=0, init=False)

    @property
    def error(self) -> GridAccordError | None:
        """The error of the earliest part that has failed."""
        return self.errors[min(self.errors)] if self.errors else None

    def notes(self) -> list[Notes]:
        return [cast(Notes, self.folder.notes(number)) for number in range(len(self.spans))]

    def due(self) -> dict[int, Span]:
        """Return the `due_parts`, each in the state that the part before has left."""
        missing = set(self.folder.missing())
        notes = [None if at in missing else cast(Notes, self.folder.notes(at)) for at in range(len(self.spans))]
        pairs = zip(self.spans, [None, *notes[:-1]], strict=True)
        spans = [_following(span, before) if before else span for span, before in pairs]
        are_current = [_has_begun_as(own, span) if own else None for own, span in zip(notes, spans, strict=True)]
        return {number: spans[number] for number in due_parts(are_current, self.rounds)}

    def finish(self) -> None:
        notes = self.notes()
        totals = self.folder.totals()
        errors = cost_errors([part["accuracy"] for part in notes], totals)
        kept = kept_in_parts([part.get("kept_rules", ({}, {})) for part in notes])
        diagnostics = without_kept_rules(study_diagnostics(notes, totals), kept)
        if budgets := self.spans[0].budgets:
            usages = [*map(Usage.joined, zip(*(part["budgets"] for part in notes), strict=True))]
            allotment = self.spans[0].allotment
            case = replace(self.case, budgets=budgets)
            diagnostics = without_kept_budgets(diagnostics, case, usages, allotment.prices if allotment else ())
            if allotment:
                errors = with_budget_errors(errors, budgets, usages, allotment)
        with self.inputs.scenario.opened() as scenario:
            distance = distance_warnings(errors, totals["total_cost"], dict(scenario))
        self.folder.finish(diagnostics=[*diagnostics, *distance], errors=errors)


def _following(span: Span, before: Notes) -> Span:
    """Return a span that begins in the state that the part before has left."""
    return replace(span, taps=before.get("last_taps"), units=before["last_units"]).beginning_with(before["last_stores"])


def _has_begun_as(notes: Notes, span: Span) -> bool:
    has_units = span.units is None or span.units["states"] == notes["first_units"]["states"]
    return has_units and notes["span"] == span.digest and span.taps in (None, notes.get("first_taps"))


class JobRunner:
    """Runs jobs in a pool. The caller must hold the locks of their folders. `say` gets the progress."""

    def __init__(self, jobs: Sequence[Job], pool: TaskPool, say: Say = quiet) -> None:
        self._jobs = jobs
        self._pool = pool
        self._say = say
        self._cases: dict[int, object] = {}
        self._days_left: dict[Job, dict[int, float]] = {}
        """For each part that waits or runs."""
        self._all_days_left = 0.0
        self._held: dict[Job, dict[int, Span]] = {}
        """The parts that are due, but wait for the part before or for a free worker."""

    def finished(self) -> Iterator[Job]:
        """Yield each job once its folder is complete, or once all parts that do not fail are stored.

        Raises FileExistsError, StudyFolderError, ServiceError, ConnectionError.
        """
        self._divide()
        yield from (job for job in self._jobs if not self._advance(job))
        days = sum(span.days for job in self._jobs for span in job.spans)
        parts = sum(len(job.spans) for job in self._jobs)
        if parts:
            self._say(f"{sum(map(len, self._days_left.values())):,} of {parts:,} parts to run")
        progress = Progress(days, "days", self._say, kept=days - self._all_days_left)

        def on_step(key: tuple[Job, int], days_done: float) -> None:
            job, number = key
            self._set_days_left(job, number, job.spans[number].days - days_done)
            progress.show(days - self._all_days_left)

        for (job, number), result in self._pool.results(on_step):
            self._keep(job, number, result)
            self._start_next(job, number, result)
            if self._days_left[job]:
                continue
            if self._advance(job):
                numbers = ", ".join(map(str, self._days_left[job]))
                self._say(f"{job.name}: other states were left at their seams, so these parts run again: {numbers}")
            else:
                yield job

    def _divide(self) -> None:
        """A single study is divided here, so that its mistakes show before Ray starts."""
        if len(self._jobs) == 1:
            divided = [(job, _spans_or_error(job.inputs, job.case)) for job in self._jobs]
        else:
            for job in self._jobs:
                self._pool.submit(job, f"{job.name}, coarse pass", _spans_or_error, job.inputs, self._shared(job.case))
            divided = list(self._pool.results())
        for job, spans in divided:
            if isinstance(spans, list):
                job.spans = spans
                job.folder.begin(job.name, job.made_from, len(spans), resume=job.resume, say=self._say)
            else:
                job.errors[0] = _as_error(spans, "coarse pass")

    def _advance(self, job: Job) -> bool:
        """Start the parts that are due, or else finish the job. Return whether any part runs."""
        if job.errors:
            return False
        due = job.due()
        job.rounds += 1
        for number, span in due.items():
            self._set_days_left(job, number, span.days)
        self._held[job] = dict(due)
        width = min(self._pool.width or len(due), len(due))
        numbers = [*due]
        for place in range(width):
            self._start(job, numbers[place * len(numbers) // width])
        if not due:
            job.finish()
        return bool(due)

    def _start_next(self, job: Job, ended: int, result: Part | GridAccordError | Crash) -> None:
        """Let a free worker continue with the following part, or else take over half of the parts that wait."""
        held = self._held[job]
        if not held:
            return
        if ended + 1 in held:
            number = ended + 1
            if isinstance(result, Part):
                held[number] = _following(job.spans[number], cast(Notes, job.folder.notes(ended)))
        else:
            # A part that follows none of the unfinished ones needs no guess.
            ready = (number for number in held if number - 1 not in self._days_left[job])
            number = next(ready, [*held][len(held) // 2])
        # It goes before the parts of later jobs, so that the jobs end one after the other.
        self._start(job, number, is_next=True)

    def _start(self, job: Job, number: int, *, is_next: bool = False) -> None:
        arguments = job.inputs, self._shared(job.case), self._held[job].pop(number), job.observe
        self._pool.submit((job, number), f"{job.name}, part {number}", _part_or_error, *arguments, is_next=is_next)

    def _keep(self, job: Job, number: int, result: Part | GridAccordError | Crash) -> None:
        self._all_days_left -= self._days_left[job].pop(number)
        if isinstance(result, Part):
            job.folder.keep(number, result)
            return
        job.errors[number] = _as_error(result, f"part {number}")
        if len(job.errors) == 1 and self._days_left[job]:
            self._say(f"{job.name}: part {number} has failed, and the others go on: {job.error}")

    def _set_days_left(self, job: Job, number: int, days: float) -> None:
        days_left = self._days_left.setdefault(job, {})
        self._all_days_left += days - days_left.get(number, 0)
        days_left[number] = days

    def _shared(self, case: Case) -> object:
        if id(case) not in self._cases:
            self._cases[id(case)] = self._pool.shared(case)
        return self._cases[id(case)]


def run_study(
    scenario: Scenario,
    case: Case,
    folder: StudyFolder,
    inputs: Inputs,
    made_from: Mapping[str, Any],
    tasks: TaskOptions,
) -> Sequence[Span]:
    """Complete the folder of a single study, and return its parts. Raises the errors of these and of `JobRunner`."""
    job = Job(scenario.name, inputs, sent_case(scenario, case), folder, made_from, tasks.resume)
    pool = TaskPool(tasks.address, tasks.workers if scenario.part_days else 1, tasks.say)
    feeders: AbstractContextManager[None] = nullcontext()
    if scenario.spreads_feeders:
        # The only part runs in this process, and hands the work of its feeders to the workers.
        pool = TaskPool(OWN_CLUSTER, 1, tasks.say)
        feeders = spread_feeders(tasks)
    with locked_folder(folder.path, create=True), pool, feeders:
        for finished in JobRunner([job], pool, tasks.say).finished():
            if finished.error:
                raise finished.error
    return job.spans


def _as_error(failure: GridAccordError | Crash, task: str) -> GridAccordError:
    if isinstance(failure, Crash):
        return ServiceError(f"{task}: {failure.reason}; {failure.remedy}")
    return failure


def _spans_or_error(inputs: Inputs, case: Case) -> list[Span] | GridAccordError:
    try:
        return divide(inputs, case)
    except GridAccordError as error:
        return error


def _part_or_error(*arguments: Any) -> Generator[float, None, Part | GridAccordError]:
    try:
        return (yield from run_part(*arguments))
    except GridAccordError as error:
        return error

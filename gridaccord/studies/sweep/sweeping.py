"""Runs the combinations of a sweep as Ray tasks, and stores each result as soon as it is finished."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

import pyarrow as pa
from pydantic import JsonValue

from actors.cluster.address import OWN_CLUSTER
from actors.fleet.errors import FleetError
from coordinator.market.errors import CertificateError, OfferError, RoundLimitError, SolverError
from coordinator.scheduling.model import CommitmentError
from coordinator.scheduling.stage import Say, quiet
from gridaccord.inputs.series_files.codes import SERIES_GAPS_FILLED
from gridaccord.locking import locked_folder
from gridaccord.planning.stated_rules import keeping_rules
from gridaccord.scenario.scenario import SIZING_KEYS, Scenario
from gridaccord.simulation.pricing import nodal
from gridaccord.studies.merging import merged
from gridaccord.studies.parts.inputs import SentScenario, sent_case
from gridaccord.studies.parts.jobs import Job, JobRunner
from gridaccord.studies.study_folder.folder import StudyFolder, StudyFolderError
from gridaccord.studies.sweep.chains import Runs, pool_for, run_rows
from gridaccord.studies.sweep.columns import FIGURES, FOLDER, row_of, table_of
from gridaccord.studies.sweep.combinations import Combination, Sweep
from gridaccord.studies.sweep.diagnostics import (
    diagnostics_by_row,
    error_cells,
    failure_diagnostics,
    placement_diagnostics,
    row_diagnostics,
)
from gridaccord.studies.sweep.hourly import job_of, row_of_job
from gridaccord.studies.sweep.market_day import run_day
from gridaccord.studies.sweep.sweep_folder import SweepFolder
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.studies.tasks.progress import Progress
from gridaccord.studies.tasks.task import Crash
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.verdicts import DiagnosticWarning, StrictError
from topology.errors import GridError
from topology.grid import Case

_FAILURES = (
    ConfigurationError,
    GridError,
    OfferError,
    FleetError,
    SolverError,
    CertificateError,
    RoundLimitError,
    CommitmentError,
    StrictError,
)
"""These errors affect only the combination that raised them. The other combinations continue."""
_OF_CASE = ("case", "plan", "allow_unread", "series", "changes", "feeders", "demand_factor", "day_ahead", *SIZING_KEYS)
Row = dict[str, JsonValue]


class SweepWarning(DiagnosticWarning):
    """Some combinations of a sweep have no results, or results with a warning."""


@dataclass(frozen=True, slots=True)
class Finished:
    """A finished combination. `error` is empty on success. `kept` is true if a saved result was reused."""

    number: int
    row: Row
    error: str = ""
    kept: bool = False


def run_combination(combination: Combination, case: Case) -> Row:
    """Run a combination and return its row of results. Apart from `seconds`, every run gives the same row."""
    given: Row = {**combination.parameters}
    if combination.scenario.part_days:
        with TemporaryDirectory() as folder, TaskPool(OWN_CLUSTER, workers=1) as pool:
            (job,) = JobRunner([job_of(combination, case, Path(folder))], pool).finished()
            return given | row_of_job(job)
    try:
        return {**given, **row_of(run_day(combination.scenario, combination.study, case, combination.rule))}
    except _FAILURES as error:
        return given | error_cells(error)


def sweep(
    plan: Sweep,
    folder: Path,
    *,
    address: str | None = None,
    resume: bool = False,
    listener: Callable[[Finished], None] = lambda _: None,
    notice: Callable[[str], None] = quiet,
    workers: int | None = None,
    runs: Runs | None = None,
) -> pa.Table:
    """Run the combinations that have no saved result in `folder`. Return the table of all combinations.

    The table is also written to `results.parquet` in the folder. `address` selects a Ray cluster: `local` starts one on
    this machine and stops it at the end, and `auto` finds a running one. The default is the environment variable
    RAY_ADDRESS, or else `local`. At most `workers` tasks run at a time. A plan with `chains` needs `runs`.

    `listener` is called with each finished combination. `notice` is called with a message when a worker crashes,
    when saved results are out of date, and with the time left.

    Issues a SweepWarning if any combination fails or has warnings. A strict combination with a doubtful input does not
    run. Any doubt about a strict combination raises a StrictError at the end, whose `result` is the table.
    Raises FileExistsError, ConfigurationError, ServiceError, GridError, ConnectionError.
    """
    if plan.chains and runs is None:
        raise ConfigurationError(f"sweep {plan.name}: this function makes no runs on chains; use `gridaccord.sweep`")
    plan = with_stages(plan)
    if runs is None:
        kept = SweepFolder(folder)
        pool = TaskPool(address, workers, notice)
    else:
        kept = SweepFolder(folder, {"in_process": runs.in_process})
        pool = pool_for(runs, [one.scenario for one in plan.combinations], address, workers, notice)

    def rows_of(waiting: Mapping[int, Combination]) -> Iterator[tuple[int, Row]]:
        if runs is not None:
            return run_rows(runs, waiting, kept.study, pool, address, notice)
        return _study_rows(waiting, kept, pool, notice) if plan.has_studies else _rows(waiting, pool, notice)

    with locked_folder(folder, create=True), pool:
        rows = _sweep(plan, kept, rows_of, resume, listener, notice)
        table = table_of(plan, rows, FIGURES if runs is None else runs.columns)
        kept.finish(plan, table)
    SweepWarning.issue(f"sweep {plan.name}", [*row_diagnostics(table), *failure_diagnostics(table)], stacklevel=2)
    _check_strictly(plan, table)
    return table


def with_stages(plan: Sweep) -> Sweep:
    """Return the sweep in which each combination keeps the rules of its case. Its identity depends on these stages."""
    combinations = list(plan.combinations)
    undecided = {number: one for number, one in enumerate(combinations) if one.scenario.has_open_stages}
    while undecided:
        # A wrong combination stays as it is, and fails when its turn comes.
        with suppress(ConfigurationError, GridError):
            for number, one, case in _with_cases(dict(undecided), lambda case: case):
                is_nodal = None if one.rule is None else one.rule is nodal
                scenario = keeping_rules(one.scenario, case, on_chains=one.chains, is_nodal=is_nodal)
                combinations[number] = replace(one, scenario=scenario)
                del undecided[number]
        undecided = dict(islice(undecided.items(), 1, None))
    return replace(plan, combinations=tuple(combinations))


def _check_strictly(plan: Sweep, table: pa.Table) -> None:
    """Raise StrictError if any row has a doubt that its scenario does not accept. Rows that were kept count too."""
    of_placement = [*placement_diagnostics(table)]
    by_row = {
        f"row {number}": plan.combinations[number].scenario.strictness.refused([*diagnostics, *of_placement])
        for number, diagnostics in enumerate(diagnostics_by_row(table))
    }
    if refused := merged(by_row):
        raise StrictError(refused, table)


def _sweep(
    plan: Sweep,
    kept: SweepFolder,
    rows_of: Callable[[Mapping[int, Combination]], Iterator[tuple[int, Row]]],
    resume: bool,
    listener: Callable[[Finished], None],
    notice: Callable[[str], None],
) -> list[Row]:
    kept.begin(plan, resume=resume, say=notice)
    rows: dict[int, Row] = {}
    waiting: dict[int, Combination] = {}
    without_row = []
    has_folders = plan.has_studies or plan.chains
    for number, combination in enumerate(plan.combinations):
        row = kept.row(combination)
        if row is None:
            without_row.append(combination)
        if row is None or (has_folders and not _is_complete(combination, kept.study(combination))):
            waiting[number] = combination
        else:
            rows[number] = {**row, **combination.parameters}
            listener(Finished(number, rows[number], kept=True))
    for change, count in kept.changes(without_row).items():
        notice(f"{count} of the finished combinations must run again (changed: {change})")
    for number, row in rows_of(waiting):
        rows[number] = {**waiting[number].parameters, **row}
        error = str(row.get("error") or "")
        if not error:
            kept.keep(waiting[number], rows[number])
        listener(Finished(number, rows[number], error))
    ordered: list[Row] = [{"combination": number, **rows[number]} for number in range(len(plan.combinations))]
    if has_folders:
        for row, combination in zip(ordered, plan.combinations, strict=True):
            folder = kept.study(combination)
            # The folder of a failed run has the logs of its nodes.
            is_useful = folder.is_dir() if plan.chains else not row.get("error")
            row[FOLDER.name] = folder.relative_to(kept.path).as_posix() if is_useful else None
    return ordered


def _is_complete(combination: Combination, folder: Path) -> bool:
    if combination.chains:
        return folder.is_dir()  # The row of a run is stored after all its files.
    try:
        StudyFolder(folder).check()
    except StudyFolderError:
        return False
    return True


def _rows(combinations: Mapping[int, Combination], pool: TaskPool, notice: Say) -> Iterator[tuple[int, Row]]:
    """Run each combination as one task, and yield its number and its row."""
    for number, combination, case in _with_cases(combinations, pool.shared):
        bare = replace(combination, scenario=combination.scenario.holding(None))
        pool.submit(number, f"combination {number}", _run_sent, bare, SentScenario(combination.scenario), case)
    progress = Progress(len(combinations), "combinations", notice)
    for done, (number, result) in enumerate(pool.results(), start=1):
        yield number, {"error": result.reason} if isinstance(result, Crash) else result
        progress.show(done)


def _run_sent(combination: Combination, sent: SentScenario, case: Case) -> Row:
    with sent.opened() as scenario:
        return run_combination(replace(combination, scenario=scenario), case)


def _study_rows(
    combinations: Mapping[int, Combination], kept: SweepFolder, pool: TaskPool, notice: Say
) -> Iterator[tuple[int, Row]]:
    """Run the parts of all combinations side by side, and yield the number and the row of each."""
    jobs: dict[Path, Job] = {}
    # Combinations share a folder if they differ only in the names of files with the same content.
    numbers: dict[Path, list[int]] = {}
    for number, combination, case in _with_cases(combinations, lambda case: case):
        folder = kept.study(combination)
        jobs.setdefault(folder, job_of(combination, case, folder))
        numbers.setdefault(folder, []).append(number)
    for job in JobRunner(list(jobs.values()), pool, notice).finished():
        for number in numbers[job.folder.path]:
            yield number, row_of_job(job)


def _with_cases(
    combinations: Mapping[int, Combination], share: Callable[[Case], Case]
) -> Iterator[tuple[int, Combination, Case]]:
    """Yield each combination with its case. Each case is read and shared once."""

    def read(scenario: Scenario) -> Case:
        return sent_case(scenario, scenario.read_case())

    cases: dict[str, Case] = {}
    read_whole: set[str] = set()
    for number, combination in combinations.items():
        scenario = combination.scenario
        key = repr([getattr(scenario, name) for name in _OF_CASE])
        key += repr(scenario.co2_limit_t is None)  # A limit refuses a case in which nothing emits.
        if scenario.feeders:
            key += repr((scenario.load_profile, any(entry.varies for entry in scenario.feeders) and str(scenario.seed)))
        if key not in read_whole and scenario.series:
            read_whole.add(key)
            with suppress(GridError):
                whole = read(scenario.model_copy(update={"start": None, "intervals": None}))
                if all(diagnostic.code != SERIES_GAPS_FILLED.name for diagnostic in whole.diagnostics):
                    cases[key] = share(whole)
        if key not in cases:
            # Files with gaps give each period a case of its own. A filled gap casts doubt only on its period.
            key += repr((scenario.start, scenario.intervals)) if scenario.series else ""
            cases[key] = cases[key] if key in cases else share(read(scenario))
        yield number, combination, cases[key]

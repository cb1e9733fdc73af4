"""Runs the combinations of a sweep as Ray tasks, and stores each result as soon as it is finished.

Ray sends the grid data to each task, so other machines need no files. If a worker crashes or its machine is lost, the
task is tried again a few times.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import pyarrow as pa
from pydantic import JsonValue

from actors.fleet.errors import FleetError
from coordinator.commitment.model import CommitmentError
from coordinator.market.errors import CertificateError, OfferError, RoundLimitError, SolverError
from coordinator.node.setup.errors import ConfigurationError
from gridaccord.runner.locking import locked_folder
from gridaccord.sweep.columns import row_of, table_of
from gridaccord.sweep.combinations import Combination, Sweep
from gridaccord.sweep.market_day import run_day
from gridaccord.sweep.sweep_folder import SweepFolder
from gridaccord.tasks.pool import Crash, TaskPool, check_libraries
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
)
"""These errors affect only the combination that raised them. The other combinations continue."""
_WARNINGS_SHOWN = 10
Row = dict[str, JsonValue]


class SweepWarning(UserWarning):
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
    try:
        return {**given, **row_of(run_day(combination.scenario, combination.study, case, combination.rule))}
    except _FAILURES as error:
        return {**given, "error": " ".join(str(error).split())}


def run_on_worker(combination: Combination, case: Case, libraries: Mapping[str, str]) -> Row:
    """Return the row of a combination. Raises ServiceError if this machine has different library versions."""
    check_libraries(libraries)
    return run_combination(combination, case)


def sweep(
    plan: Sweep,
    folder: Path,
    *,
    address: str | None = None,
    resume: bool = False,
    listener: Callable[[Finished], None] = lambda _: None,
    notice: Callable[[str], None] = lambda _: None,
) -> pa.Table:
    """Run the combinations that have no saved result in `folder`. Return the table of all combinations.

    The table is also written to `results.parquet` in the folder. `address` selects a Ray cluster: `local` starts one on
    this machine and stops it at the end, and `auto` finds a running one. The default is the environment variable
    RAY_ADDRESS, or else `local`.

    `listener` is called with each finished combination. `notice` is called with a message when a worker crashes,
    when saved results are out of date, and for each warning of a combination.

    Issues a SweepWarning if any combination fails or has warnings.
    Raises FileExistsError, ConfigurationError, ServiceError, GridError, ConnectionError.
    """
    with locked_folder(folder, create=True):
        table = _sweep(plan, SweepFolder(folder), address, resume, listener, notice)
    for text in shown_warnings(table.column("warnings").to_pylist()):
        notice(f"warning: {text}")
        warnings.warn(f"sweep {plan.name}: {text}", SweepWarning, stacklevel=2)
    if errors := table.column("error").drop_null().to_pylist():
        failed = f"{len(errors)} of {len(table)} combinations failed; see the column `error`"
        warnings.warn(f"sweep {plan.name}: {failed}. The first error is: {errors[0]}", SweepWarning, stacklevel=2)
    return table


def shown_warnings(by_row: Sequence[str | None]) -> list[str]:
    """Return each warning once. Of those that only some rows have, return the first few, with their rows."""
    rows_of: dict[str, list[int]] = {}
    for number, lines in enumerate(by_row):
        for text in (lines or "").splitlines():
            rows_of.setdefault(text, []).append(number)
    common = [text for text, rows in rows_of.items() if len(rows) == len(by_row)]
    others = [
        f"{text} (row {rows[0]}{f' and {len(rows) - 1:,} more' if rows[1:] else ''})"
        for text, rows in rows_of.items()
        if len(rows) < len(by_row)
    ]
    if len(others) > _WARNINGS_SHOWN:
        others[_WARNINGS_SHOWN:] = [f"and {len(others) - _WARNINGS_SHOWN:,} more, in the column `warnings`"]
    return [*common, *others]


def _sweep(
    plan: Sweep,
    kept: SweepFolder,
    address: str | None,
    resume: bool,
    listener: Callable[[Finished], None],
    notice: Callable[[str], None],
) -> pa.Table:
    kept.begin(plan, resume=resume)
    rows: dict[int, Row] = {}
    waiting: dict[int, Combination] = {}
    for number, combination in enumerate(plan.combinations):
        row = kept.row(combination)
        if row is None:
            waiting[number] = combination
        else:
            rows[number] = {**row, **combination.parameters}
            listener(Finished(number, rows[number], kept=True))
    for change, count in kept.changes(waiting.values()).items():
        notice(f"{count} of the finished combinations must run again (changed: {change})")
    if waiting:
        with TaskPool(address, notice=notice) as pool:
            for finished in _results(waiting, pool):
                rows[finished.number] = finished.row
                if not finished.error:
                    kept.keep(waiting[finished.number], finished.row)
                listener(finished)
    ordered: list[Row] = [{"combination": number, **rows[number]} for number in range(len(plan.combinations))]
    table = table_of(plan.name, plan.keys, ordered)
    kept.finish(plan, table)
    return table


def _results(combinations: Mapping[int, Combination], pool: TaskPool) -> Iterator[Finished]:
    cases: dict[object, object] = {}
    for number, combination in combinations.items():
        scenario = combination.scenario
        key = scenario.case, scenario.plan, scenario.allow_unread, repr((scenario.series, scenario.changes))
        if key not in cases:
            cases[key] = pool.shared(scenario.read_case())
        sent = replace(combination, scenario=scenario.holding(None))
        pool.submit(number, f"combination {number}", run_combination, sent, cases[key])
    for number, result in pool.results():
        row = {**combinations[number].parameters, "error": result.reason} if isinstance(result, Crash) else result
        yield Finished(number, row, str(row.get("error") or ""))

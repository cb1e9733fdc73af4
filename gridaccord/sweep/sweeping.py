"""Runs the combinations of a sweep as Ray tasks, and stores each result as soon as it is finished.

Ray sends the grid data to each task, so other machines need no files. If a worker crashes or its machine is lost, the
task is tried again a few times.
"""

from __future__ import annotations

import platform
import re
import warnings
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pyarrow as pa
import ray
from pydantic import JsonValue
from ray.exceptions import RayError, RayTaskError

from actors.cluster.connection import alive_nodes, connected
from actors.cluster.sources import library_versions
from actors.fleet.errors import FleetError
from coordinator.commitment.model import CommitmentError
from coordinator.market.errors import CertificateError, OfferError, RoundLimitError, SolverError
from coordinator.node.setup.errors import ConfigurationError, ServiceError
from gridaccord.runner.locking import locked_folder
from gridaccord.sweep.columns import row_of, table_of
from gridaccord.sweep.combinations import Combination, Sweep
from gridaccord.sweep.market_day import run_day
from gridaccord.sweep.sweep_folder import SweepFolder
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
_TRIES = 3
"""Number of attempts for a combination whose worker crashes."""
_IDLE_S = 60.0
"""After this time without a result, check that the cluster can run tasks at all."""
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
    here = library_versions()
    if here != libraries:
        others = [name for name in here if here[name] != libraries[name]]
        problem = ", ".join(f"{name} {here[name]} instead of {libraries[name]}" for name in others)
        raise ServiceError(f"machine {platform.node()} has {problem}; install the same versions on every machine")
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
        with connected(address):
            for finished in _Tasks(waiting, notice).results():
                rows[finished.number] = finished.row
                if not finished.error:
                    kept.keep(waiting[finished.number], finished.row)
                listener(finished)
    ordered: list[Row] = [{"combination": number, **rows[number]} for number in range(len(plan.combinations))]
    table = table_of(plan.name, plan.keys, ordered)
    kept.finish(plan, table)
    return table


class _Tasks:
    """The Ray tasks of all combinations. A task starts again if its worker crashes."""

    def __init__(self, combinations: Mapping[int, Combination], notice: Callable[[str], None]) -> None:
        self._combinations = combinations
        self._notice = notice
        self._cases: dict[tuple[Path, bool, bool, str], Any] = {}
        self._crashes: Counter[int] = Counter()
        self._running = {self._begin(number): number for number in combinations}

    def results(self) -> Iterator[Finished]:
        """Yield each combination once it has a result or has crashed too often."""
        while self._running:
            done, _ = ray.wait(list(self._running), timeout=_IDLE_S)
            if not done:
                _check_cpus()
            for reference in done:
                number = self._running.pop(reference)
                row = self._row(number, reference)
                if row is None:
                    self._running[self._begin(number)] = number
                else:
                    yield Finished(number, row, str(row.get("error") or ""))

    def _begin(self, number: int) -> Any:
        combination = self._combinations[number]
        scenario = combination.scenario
        key = scenario.case, scenario.plan, scenario.allow_unread, repr((scenario.series, scenario.changes))
        if key not in self._cases:
            self._cases[key] = ray.put(scenario.read_case())
        # Turn off Ray's retries. They are silent, and they never end if the worker keeps running out of memory.
        task = ray.remote(run_on_worker).options(num_cpus=1, max_retries=0, name=f"combination {number}")
        return task.remote(replace(combination, scenario=scenario.holding(None)), self._cases[key], library_versions())

    def _row(self, number: int, reference: Any) -> Row | None:
        """Return the row of a task, or None if its worker crashed and the task must start again."""
        try:
            found: Row = ray.get(reference)
        except RayTaskError as error:
            raise error.cause from None
        except RayError as error:
            self._crashes[number] += 1
            times, reason = self._crashes[number], re.split(r"\n|\. ", str(error).strip())[0]
            self._notice(f"combination {number}: its worker crashed on attempt {times} of {_TRIES}: {reason}")
            if times < _TRIES:
                return None
            return {**self._combinations[number].parameters, "error": f"its worker crashed {times} times: {reason}"}
        return found


def _check_cpus() -> None:
    """Raise ServiceError if no machine of the cluster has a CPU for a task."""
    if not any(node["Resources"].get("CPU", 0) >= 1 for node in alive_nodes()):
        raise ServiceError("no machine of the Ray cluster has a CPU for tasks; add one with `ray start --address=...`")

"""Runs a scenario to a verified report, for programs and for the command `gridaccord run`."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, nullcontext, redirect_stdout, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, cast

from coordinator.ledger.storage.files import require_posix
from coordinator.runtime import runtime
from gridaccord.api.files import AnyPath, new_results_folder, read_scenario, read_tables
from gridaccord.audit.errors import RunError
from gridaccord.locking import locked_folder
from gridaccord.planning.stated_rules import keeping_rules
from gridaccord.results.table_files import FOLDER
from gridaccord.scenario.faults import FaultKind, check_kills
from gridaccord.scenario.scenario import Scenario, first_organizations
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.terminal import show_diagnostics
from gridaccord_base.combinations import Option
from gridaccord_base.diagnostics import Diagnostic, restored, warning_texts
from gridaccord_base.errors import ConfigurationError

if TYPE_CHECKING:
    import pandas as pd
    import pyarrow as pa

    from actors.backends.backend import Backend
    from actors.cluster.machines.workers import Worker
    from gridaccord.audit.joint_optimum import JointOptimum
    from gridaccord.runs.driver import Run
    from gridaccord.runs.events import Value
    from gridaccord.runs.run_folder import RunFolder
    from gridaccord.runs.workers import Workers
    from gridaccord.simulation.security.frames import SecurityResult
    from gridaccord.verification.audits import Auditors
    from gridaccord.verification.verdict import Verification

_PLANNING = "the areas first decide which units run"
_OF_THE_REPORT = ("gridaccord.report.command", "scipy.optimize")
"""NetworkX imports the second only when it draws the grid."""


@dataclass(frozen=True, slots=True)
class RunResult:
    """A finished run. `report` is its HTML page, and `totals` has the sums that `gridaccord run` prints."""

    folder: Path
    report: Path
    totals: Mapping[str, float | None]
    verification: Verification = field(repr=False)
    warnings: tuple[str, ...] = ()
    """The texts of the `diagnostics`, without the notes on defaults."""
    diagnostics: tuple[Diagnostic, ...] = field(default=(), repr=False)
    """How far the result can be trusted: all that was found about its input, its plans and its intervals."""
    member: Path | None = None
    """With `committee`, the folder of the member that has made `member_proof` from its own ledgers."""
    member_proof: JointOptimum | None = None

    @property
    def verified(self) -> bool:
        """True if every check passed. Otherwise, `verification.failures` lists the reasons."""
        return self.verification.passed

    @property
    def tables(self) -> dict[str, pa.Table]:
        """The tables of the run by name, read from its folder."""
        return read_tables(self.folder)

    @property
    def security(self) -> SecurityResult | None:
        """The check of the schedules against all outages, as in a `StudyResult`. This needs the key `security`."""
        from gridaccord.report.security import read_security

        return read_security(self.folder)

    @property
    def prices(self) -> pd.DataFrame:
        """The LMP per MWh, with a row for each interval and a column for each bus, as in a `StudyResult`."""
        return self._by_interval("prices", "bus", "lmp_eur_per_mwh")

    @property
    def dispatch(self) -> pd.DataFrame:
        """The injection of each resource in MW. Units have their ids, without the prefix `unit-`."""
        frame = self._by_interval("dispatch", "resource", "power_mw")
        ids = {name: re.sub("^(unit|converter)-", "", name) for name in frame.columns}
        return frame.rename(columns={name: unit for name, unit in ids.items() if unit not in ids})

    def _by_interval(self, table: str, column: str, value: str) -> pd.DataFrame:
        import pandas as pd  # Commands that need no data frames start without it.

        rows = pd.read_parquet(self.folder / FOLDER / f"{table}.parquet", columns=["interval", column, value])
        rows["interval"] = rows["interval"].dt.tz_convert(UTC).dt.as_unit("us")
        return rows.pivot(index="interval", columns=column, values=value)[list(rows[column].unique())]


class RunListener:
    """Receives the progress of a run. Override the methods that you need."""

    def say(self, line: str) -> None:
        """Receive a sentence about the step that begins."""

    def heading(self, prepared: Run) -> None:
        """Receive the run before its first interval. By default, print the warnings about its case."""
        show_diagnostics(prepared.warnings, in_full=True)

    def warning(self, text: str) -> None:
        """Receive a warning about the plan of a later day, or about the results. By default, print it."""
        show_diagnostics([restored(text)], in_full=True)

    def event(self, kind: str, fields: Mapping[str, Value]) -> None:
        """Receive an event, as the run's file of events has it."""


class SilentListener(RunListener):
    """Prints no warnings, for a caller that reports them itself."""

    def heading(self, prepared: Run) -> None:
        pass

    def warning(self, text: str) -> None:
        pass


def run(
    scenario: Scenario | AnyPath,
    output: AnyPath | None = None,
    *,
    resume: bool = False,
    in_process: bool = False,
    listener: RunListener | None = None,
    ac: bool = False,
    address: str | None = None,
    workers: int | None = None,
) -> RunResult:
    """Run a scenario from offers to payments, verify the result, and write tables and a report.

    `output` is a new folder, by default one in `results/`. With `resume`, the run in that folder continues.
    If other versions began it, it moves to `earlier/`, and begins again.
    `in_process` runs without Ray, as `cluster.network: simulated` always does. A failed check raises no error: look at
    `verified` of the result. `ac` adds the AC check to the tables and the report.

    With the key `part_days`, parts run side by side: on this machine, or on the Ray cluster at `address`, and at most
    `workers` at a time. The `listener` then gets only sentences and warnings.

    A `strict` scenario raises StrictError at its first doubt. If the report is written by then, the error has `result`.
    """
    if resume and output is None:
        raise ConfigurationError("resume needs `output`, the folder of the run to continue")
    given = scenario if isinstance(scenario, Scenario) else read_scenario(scenario)
    if not given.part_days and (address, workers) != (None, None):
        remedy = "add `part_days`, or give the cluster of an undivided run as `cluster.address`"
        raise ConfigurationError(f"`address` and `workers` are for the parts of a run; {remedy}")
    # These imports take seconds, and an error in the scenario should not wait for them.
    require_posix()
    from gridaccord.api.run_start import ready_to_resume
    from gridaccord.runs.run_folder import RunFolder
    from gridaccord.verification.audits import Auditors

    if ac:
        from gridaccord.verification.ac import check_ac_inputs

        check_ac_inputs(given.held_case or given.case)
    folder = RunFolder(new_results_folder(given.name) if output is None else Path(output))
    listener = listener or RunListener()
    if given.part_days:
        return _run_in_parts(
            given, folder, listener, TaskOptions(listener.say, address, workers, resume), in_process, ac
        )
    is_simulated = given.cluster.is_simulated
    in_process = in_process or is_simulated
    # The last validator of a region is the least likely to sit on a hub.
    member = folder.home(first_organizations(given.organizations, given.committee)[-1]) if given.committee else None
    with locked_folder(folder.path, create=not resume), ExitStack() as stack:
        auditors = stack.enter_context(closing(Auditors(in_process=is_simulated)))
        doing = "continuing the run" if resume else "creating keys, ledgers and devices"
        listener.say(f"{given.name}: {doing} in {folder.path}")
        given = ready_to_resume(folder, given, listener.say) if resume else keeping_rules(given, on_chains=True)
        backend, processes = stack.enter_context(_backend(given, folder, in_process, listener))
        _run_intervals(given, folder, resume, backend, processes, listener, auditors)
        from gridaccord.report.command import create_report

        verification, _ = create_report(folder.path, listener.say, ac, auditors, processes, member)
        return _result(given, folder, verification, listener, member)


def _run_in_parts(
    scenario: Scenario, folder: RunFolder, listener: RunListener, tasks: TaskOptions, in_process: bool, ac: bool
) -> RunResult:
    from actors.cluster.address import OWN_CLUSTER
    from gridaccord.api.run_parts import run_in_parts
    from gridaccord.api.run_start import ready_to_resume
    from gridaccord.runs.seams import check_part_keys

    check_part_keys(scenario)
    if in_process and (tasks.address or tasks.workers not in (None, 1)):
        raise ConfigurationError("`--in-process` runs one part after the other; leave out `--address` and `--workers`")
    tasks = tasks._replace(address=tasks.address or scenario.cluster.address)
    tasks = tasks._replace(address=OWN_CLUSTER, workers=1) if in_process else tasks
    with locked_folder(folder.path, create=not tasks.resume):
        listener.say(f"{scenario.name}: {'continuing' if tasks.resume else 'planning'} the parts in {folder.path}")
        if tasks.resume:
            scenario = ready_to_resume(folder, scenario, listener.say)
        scenario = keeping_rules(scenario, on_chains=True)
        verification = run_in_parts(scenario, folder, tasks, _trade_part, listener.warning, ac)
        return _result(scenario, folder, verification, listener)


def _trade_part(prepared: Run) -> None:
    from actors.backends.local_backend import LocalBackend

    _trade(prepared, LocalBackend(prepared.folder.logs, prepared.scenario.cluster), SilentListener(), None)


def _result(
    given: Scenario, folder: RunFolder, verification: Verification, listener: RunListener, member: Path | None = None
) -> RunResult:
    """Return the result of a run that has its report, and announce its new warnings. Raises StrictError."""
    from gridaccord.report.command import REPORT
    from gridaccord.report.incidents import read_diagnostics
    from gridaccord.results.overview import production_totals
    from gridaccord.runs.stored_diagnostics import Origin, stored_diagnostics

    diagnostics = tuple(read_diagnostics(folder.path))
    announced = {*stored_diagnostics(folder.path, Origin.INPUT, Origin.PLANS)}
    totals = production_totals(folder.path)
    for diagnostic in diagnostics:
        if not (diagnostic.is_note or diagnostic in announced):
            listener.warning(diagnostic)
    warnings = tuple(warning_texts(diagnostics))
    result = RunResult(folder.path, folder.path / REPORT, totals, verification, warnings, diagnostics)
    if member is not None and verification.passed:
        result = _with_member_proof(result, member)
    given.strictness.check(diagnostics, result)
    return result


def _with_member_proof(result: RunResult, member: Path) -> RunResult:
    from gridaccord.audit.market_audit import member_proof

    # Only a copy that differs from the verified one needs a replay of its own.
    proof = result.verification.member_proof or member_proof(member)
    if proof.failures:
        raise RunError(f"{proof.failures[0]}; restore the folder of {member.name}")
    return replace(result, member=member, member_proof=proof)


@contextmanager
def _backend(
    scenario: Scenario, folder: RunFolder, in_process: bool, listener: RunListener
) -> Iterator[tuple[Backend, Workers]]:
    """Provide the backend of a run, and its workers. Once these have started, Ray runs until the block ends."""
    from gridaccord.runs.workers import IN_THIS_PROCESS, Workers

    if in_process:
        from actors.backends.local_backend import LocalBackend

        # A resumed run does not repeat the faults of its finished intervals.
        check_kills(scenario.faults, Option.IN_PROCESS, ConfigurationError, folder.progress().next_interval)
        yield LocalBackend(folder.logs, scenario.cluster), IN_THIS_PROCESS
        return
    from actors.backends.ray_backend import RayBackend

    kills = (fault for fault in scenario.faults if fault.kind is FaultKind.KILL_VALIDATORS)
    killed = [fault.validators for fault in kills if fault.validators]
    with ThreadPoolExecutor(1, "imports") as importing, ExitStack() as stack:
        # Once the nodes run, this process mostly waits: for the solver of the first plan, and then for them.
        load_report = partial(importing.map, import_module, _OF_THE_REPORT)
        backend = RayBackend(scenario.cluster, folder.logs, killed, load_report)

        def start() -> list[Worker]:
            with redirect_stdout(sys.stderr):
                return stack.enter_context(backend.workers())

        yield backend, Workers(start, backend.host_of, listener.say)


def _run_intervals(
    scenario: Scenario,
    folder: RunFolder,
    resume: bool,
    backend: Backend,
    workers: Workers,
    listener: RunListener,
    auditors: Auditors,
) -> None:
    from actors.cluster.machines.packing import FEW_NODES
    from gridaccord.runs.prepare import prepare

    def begin_planning() -> Callable[[str], None]:
        listener.say(_PLANNING)
        # The chains depend on the plans, but the processes that will run them do not.
        workers.started()
        return lambda line: listener.say(f"  {line}")

    prepared = prepare(scenario, folder, resume=resume, begin_planning=begin_planning, workers=workers)
    # Audits during the trading need further processes. These pay only if the nodes leave a core idle at times,
    # as a few nodes do while they wait for each other.
    has_idle_core = not workers.started() or len(prepared.validators) <= max(FEW_NODES, (os.cpu_count() or 1) - 1)
    following = auditors if has_idle_core and not scenario.cluster.is_simulated else None
    _trade(prepared, backend, listener, following)


def _trade(prepared: Run, backend: Backend, listener: RunListener, auditors: Auditors | None) -> None:
    from gridaccord.runs.simulated import simulating

    with simulating(prepared) if prepared.scenario.cluster.is_simulated else nullcontext():
        drive(prepared, backend, listener, auditors, _run_in_thread if _has_event_loop() else _run_here)
    prepared.folder.complete(prepared.scenario)


def drive(
    prepared: Run,
    backend: Backend,
    listener: RunListener,
    auditors: Auditors | None,
    run_in_loop: Callable[[Coroutine[None, None, None]], None],
) -> None:
    """Run the remaining intervals in the event loop that `run_in_loop` provides, and write their events."""
    from gridaccord.audit.run_ledgers import copies_of_chains
    from gridaccord.runs.driver import Driver
    from gridaccord.runs.events import Events

    first = prepared.folder.progress().next_interval
    waits_for_plan = bool(prepared.daily and prepared.daily.planned_intervals == first < len(prepared.intervals))
    if waits_for_plan:
        listener.say(f"{_PLANNING}, while the nodes start")
    else:
        listener.heading(prepared)

    def on_event(kind: str, fields: Mapping[str, Value]) -> None:
        if kind == "planning":
            listener.say(f"  {fields['step']}")
        elif kind == "day_planned":
            warnings = cast("list[Diagnostic]", fields["warnings"])
            if fields["number"] == first:
                listener.heading(replace(prepared, warnings=(*prepared.warnings, *warnings)))
            else:
                for text in warnings:
                    listener.warning(text)
        elif kind == "chains_ready" and auditors is not None:
            # The report prefers the first copy of each chain. Hubs and ledgers on other machines come afterwards.
            with suppress(RunError):
                copies = copies_of_chains(prepared.folder.path)
                auditors.follow([copies[part.region][0] for part in prepared.parts if part.region in copies])
        listener.event(kind, fields)

    async def go() -> None:
        task = asyncio.ensure_future(Driver(prepared, backend, events).run())
        if threading.current_thread() is threading.main_thread():
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
        await task

    # Ray reports killed processes on standard output, which is reserved for the result. Redirect Ray's messages.
    with Events(prepared.folder.events, on_event) as events, redirect_stdout(sys.stderr):
        events.add("run_started", scenario=prepared.scenario.name, config_hash=prepared.scenario.config_hash)
        run_in_loop(go())
        events.add("run_ended", seconds=round(events.elapsed_s, 1))


def _has_event_loop() -> bool:
    with suppress(RuntimeError):
        return asyncio.get_running_loop().is_running()
    return False


def _run_here(work: Coroutine[None, None, None]) -> None:
    with asyncio.Runner(loop_factory=runtime().new_event_loop) as runner:
        runner.run(work)


def _run_in_thread(work: Coroutine[None, None, None]) -> None:
    """Do the work beside a notebook's event loop. If the user interrupts it, wait until the nodes have stopped."""
    loop = runtime().new_event_loop()
    task = loop.create_task(work)

    def finish() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.get_loop().run_until_complete(task)

    with ThreadPoolExecutor(1) as pool:
        try:
            pool.submit(finish).result()
        except KeyboardInterrupt:
            loop.call_soon_threadsafe(task.cancel)
            raise

"""Runs the parts of a run with `part_days` as tasks, and keeps each as soon as it is verified.

A part trades and verifies on one worker, and returns its whole folder. Its first state follows from the study in
memory and from the part before. So neither the number of workers nor an interruption changes a result.
"""

from __future__ import annotations

import asyncio
import hashlib
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from pathlib import Path

from pydantic import TypeAdapter

from actors.cluster.sources import code_versions
from coordinator.ledger.storage.files import replace_file
from coordinator.node.setup.errors import ServiceError
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.stage import Say, quiet
from gridaccord.audit.run_ledgers import LEDGER, PARTS
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.report.command import create_report, report_of_parts
from gridaccord.results.table_files import FOLDER
from gridaccord.runs.driver import Run
from gridaccord.runs.parts import RunPart, prepare_part, studied_parts, without_planners
from gridaccord.runs.prepare import PlannedRun, plan_run
from gridaccord.runs.run_folder import RUNNING, RunFolder
from gridaccord.runs.seams import parts_of
from gridaccord.runs.stored_diagnostics import Origin, stored_diagnostics
from gridaccord.scenario.case_hashes import HeldCase
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies import resuming
from gridaccord.studies.parts.inputs import sent_case
from gridaccord.studies.parts.seams import due_parts
from gridaccord.studies.resuming import FolderKind, how_to_start
from gridaccord.studies.sweep.chains import RunFiles, RunInputs, Workspace, named_files, store_files
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.studies.tasks.progress import Progress
from gridaccord.studies.tasks.task import Crash
from gridaccord.verification.audits import Auditors
from gridaccord.verification.verdict import Verification
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format
from gridaccord_base.text import count_of

_KIND = FolderKind("run in parts")
_FORMAT = Format("run-parts")
_VERDICT = "verdict.json"
"""In the folder of a part. It is written last, so it marks the part as complete."""
_LEFT_FOR_NEXT_ROUND = 0.75
"""If a larger share of the parts has to be planned again, rounds do not pay. A seasonal store never forgets."""
Trade = Callable[[Run], None]
"""Runs all intervals of a prepared run in this process."""


@dataclass(frozen=True, slots=True)
class _Verdict:
    """The verification of a part, and the digest of the files from which it follows."""

    digest: str
    verification: Verification


_VERDICTS = TypeAdapter(_Verdict)


def run_in_parts(
    scenario: Scenario,
    folder: RunFolder,
    tasks: TaskOptions,
    trade: Trade,
    warn: Callable[[Diagnostic], None],
    ac: bool,
) -> Verification:
    """Complete the folder of a run in parts, with its report. Raises the errors of a run and of its `TaskPool`."""
    inputs = scenario.identity | {"--ac": ac}
    if tasks.resume and (folder.path / PARTS).is_dir():
        _check_inputs(folder.path / PARTS, inputs)
    with TaskPool(tasks.address, tasks.workers, tasks.say) as pool:
        guessed_plans = None if pool.is_in_process else partial(_guessed_plans, scenario, pool, tasks.say)
        planned = plan_run(scenario, folder, tasks.resume, partial(_planning, tasks.say), guessed_plans)
        diagnostics = stored_diagnostics(folder.path, Origin.INPUT, Origin.PLANS)
        for diagnostic in diagnostics:
            warn(diagnostic)
        scenario.strictness.check(diagnostics)
        _store_origin(folder.path / PARTS, inputs)
        parts = _studied(planned, tasks.say)
        folder.write_manifest(scenario, RUNNING, parts=len(parts))
        verifications = _PartRunner(planned, parts, folder, pool, tasks.say).verifications(trade, ac)
    folder.complete(scenario)
    return report_of_parts(folder.path, verifications, tasks.say)[0]


def _check_inputs(parts_folder: Path, inputs: Mapping[str, object]) -> None:
    """Raise ConfigurationError if the stored parts had other inputs. Their versions are those of the whole run."""

    def read_origin() -> resuming.Origin:
        return resuming.Origin(**_FORMAT.read_json(parts_folder / _KIND.manifest))

    how_to_start(parts_folder, _KIND, inputs, read_origin, resume=True)


def _store_origin(parts_folder: Path, inputs: Mapping[str, object]) -> None:
    parts_folder.mkdir(exist_ok=True)
    origin = _FORMAT.stamped({"inputs": inputs, "versions": code_versions()})
    replace_file(parts_folder / _KIND.manifest, json_text(origin, indent=2).encode())


def _planning(say: Say) -> Say:
    say("the areas first decide which units run")
    return lambda line: say(f"  {line}")


def _guessed_plans(
    scenario: Scenario, pool: TaskPool, say: Say, market: ScenarioMarket, inputs: Sequence[Mapping[str, RegionDay]]
) -> dict[str, PlannedDay]:
    """Plan the days of all parts side by side, and return the plans by their beginnings.

    At first, each part begins as the run does. Then it begins as the part before has ended, until it meets one of its
    earlier plans: a commitment soon forgets how it began. A part that meets none sends the next part into a further
    round. The caller takes a plan only if its beginning is the true one, and plans any other day itself. So these
    guesses save time, but change no plan.
    """
    length = scenario.part_days or len(inputs)
    if len(inputs) <= length:
        return {}
    planner = pool.shared(DayPlanner(replace(_sent_market(scenario, market), plans={})))
    days = market.days
    known: dict[str, PlannedDay] = {}
    before: dict[int, PlannedDay | None] = dict.fromkeys(range(0, len(inputs), length))
    for rounds in count():
        say(f"  round {rounds + 1} plans {count_of(len(before), '[part|parts]')}")
        for first, last in before.items():
            arguments = planner, days[first].start, inputs[first : first + length], last, {*known}
            pool.submit(first, f"plans of part {first // length}", DayPlanner.guessed_days, *arguments)
        progress = Progress(len(before), "parts planned", say)
        ended: dict[int, PlannedDay | None] = {}
        for done, (first, result) in enumerate(pool.results(), start=1):
            plans = {} if isinstance(result, Crash) else result
            known |= plans
            if len(plans) == length and first + length < len(inputs):
                ended[first + length] = [*plans.values()][-1]
            progress.show(done)
        if not ended or (rounds and len(ended) > _LEFT_FOR_NEXT_ROUND * len(before)):
            break
        before = ended
    return known


def _studied(planned: PlannedRun, say: Say) -> list[RunPart]:
    numbers = parts_of(planned.scenario, planned.market)
    say(f"a study in memory finds the first state of {count_of(len(numbers), '[part|parts]')}")
    progress = Progress(len(numbers), "parts studied", say)
    parts = []
    for part in studied_parts(planned, numbers):
        parts.append(part)
        progress.show(len(parts))
    return parts


class _PartRunner:
    """Runs the parts that a folder lacks, and those that began with other levels than the part before has left."""

    def __init__(
        self, planned: PlannedRun, parts: Sequence[RunPart], folder: RunFolder, pool: TaskPool, say: Say
    ) -> None:
        self._planned = planned
        self._parts = parts
        self._folder = folder
        self._pool = pool
        self._say = say
        self._done = [_kept(folder.part(number)) for number in range(len(parts))]

    def verifications(self, trade: Trade, ac: bool) -> list[Verification]:
        """Return the verification of each part. If one fails to run, keep the others, and raise its error."""
        shared = None
        rounds = 0
        while due := due_parts([*map(self._is_current, range(len(self._parts)))], rounds):
            if rounds:
                self._say(f"other levels were left at their seams, so these parts run again: {str(due)[1:-1]}")
            else:
                self._say(f"{len(due):,} of {len(self._parts):,} parts to run")
            shared = shared or self._pool.shared(_sent(self._planned))
            for number in due:
                arguments = shared, self._wanted(number), trade, ac, self._pool.is_in_process
                self._pool.submit(number, f"part {number}", _run_part, *arguments)
            self._keep_results(len(due))
            rounds += 1
        return [verification for verification in self._done if verification]

    def _wanted(self, number: int) -> RunPart:
        """Return a part that begins as the part before has ended. Within rounding, the levels of the study stay."""
        part = self._parts[number]
        before = self._done[number - 1] if number else None
        left = before.edges.stores if before and before.edges else {}
        if not any(store.excess_wh(part.levels[name]) for name, store in left.items()):
            return part
        return replace(part, levels={name: store.last_level for name, store in left.items()})

    def _is_current(self, number: int) -> bool | None:
        if (done := self._done[number]) is None:
            return None
        stores = done.edges.stores if done.edges else {}
        return all(store.first_level == self._wanted(number).levels[name] for name, store in stores.items())

    def _keep_results(self, due: int) -> None:
        errors: dict[int, str] = {}
        progress = Progress(due, "parts", self._say)
        for done, (number, result) in enumerate(self._pool.results(), start=1):
            outcome, files = (f"{result.reason}; {result.remedy}", {}) if isinstance(result, Crash) else result
            folder = self._folder.part(number)
            store_files(files, folder.path)
            if isinstance(outcome, str):
                errors[number] = f"{folder.path}: {outcome}"
                self._say(f"part {number} has failed, and the others go on: {outcome}")
                continue
            replace_file(folder.path / _VERDICT, _VERDICTS.dump_json(_Verdict(_digest(folder), outcome)))
            self._done[number] = outcome
            self._say(f"part {number} is {'verified' if outcome.passed else 'NOT verified'}")
            progress.show(done)
        if errors:
            raise ServiceError(f"{errors[min(errors)]}; the other parts are kept for --resume")


def _kept(part: RunFolder) -> Verification | None:
    """Return the verification of a stored part, or None if the part is missing, incomplete or changed."""
    with suppress(OSError, ValueError):
        verdict = _VERDICTS.validate_json((part.path / _VERDICT).read_bytes())
        return verdict.verification if verdict.digest == _digest(part) else None
    return None


def _digest(part: RunFolder) -> str:
    """Return a digest of a part's ledgers, stores and tables. A later report adds at most the tables of `--ac`."""
    digest = hashlib.sha256()
    files = [*part.consortium.glob(f"*/chains/*/{LEDGER}"), part.path / "stores.json"]
    files += (table for table in (part.path / FOLDER).iterdir() if not table.name.startswith("ac_"))
    for file in sorted(files):
        with file.open("rb") as stream:
            digest.update(hashlib.file_digest(stream, "sha256").digest())
    return digest.hexdigest()


def _sent(planned: PlannedRun) -> tuple[PlannedRun, RunInputs]:
    """Return all that the parts share, for machines that have none of the user's files."""
    assert planned.case is not None
    scenario = planned.scenario
    case = sent_case(scenario, planned.case)
    inputs = RunInputs(HeldCase(case, scenario.case_hashes), {one: one.read_bytes() for one in named_files(scenario)})
    # Only the whole run is strict. A part would see doubts that the other parts remove.
    lenient = scenario.model_copy(update={"strict": False}).holding(None)
    return replace(planned, scenario=lenient, case=case, market=_sent_market(scenario, planned.market), days=()), inputs


def _sent_market(scenario: Scenario, market: ScenarioMarket) -> ScenarioMarket:
    return replace(without_planners(market), case=sent_case(scenario, market.case))


def _run_part(
    shared: tuple[PlannedRun, RunInputs], part: RunPart, trade: Trade, ac: bool, is_in_driver: bool
) -> tuple[Verification | str, RunFiles]:
    """Trade and verify a part on this machine. Return its verification or its error, and its files."""
    whole, inputs = shared
    outcome: Verification | str
    with closing(Workspace(whole.scenario, inputs)) as place, closing(Auditors(in_process=True)) as auditors:
        try:
            trade(prepare_part(replace(whole, scenario=place.scenario), part, RunFolder(place.folder)))
            # The tables have these rows.
            outcome = replace(create_report(place.folder, quiet, ac, auditors)[0], outages=(), limits=())
        except (GridAccordError, OSError) as error:
            outcome = place.with_users_paths(str(error))
        except asyncio.CancelledError:
            if is_in_driver:
                raise
            # The part has taken a SIGTERM that was meant for its worker. The task of an ended worker begins again.
            raise SystemExit(128 + signal.SIGTERM) from None
        return outcome, place.files()

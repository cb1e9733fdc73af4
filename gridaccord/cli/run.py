"""The command `gridaccord run`: runs a scenario on Ray or in this process, and shows its progress and result."""

from __future__ import annotations

import asyncio
import shlex
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, cast

import typer

from gridaccord.api import running
from gridaccord.api.files import new_results_folder
from gridaccord.cli.task_options import INTERRUPTED, Address, NewFolder, PartDays, Workers
from gridaccord.results.events import event_diagnostics
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.reading import read_scenario
from gridaccord.studies.clearing.day_ahead import COMMITTED
from gridaccord.studies.clearing.summary import commitment_note
from gridaccord.studies.tasks.progress import Progress
from gridaccord.terminal import Accept, Quiet, Strict, echo, progress_printer, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json, note_texts, restored
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of, some_of
from gridaccord_base.verdicts import StrictError

if TYPE_CHECKING:
    from gridaccord.runs.driver import Run
    from gridaccord.runs.events import Value

_FAULT_VERBS = {"fault": "begins", "recovered": "ends"}
_SMALL_MW = 10
"""If the demand is below this value, progress lines show power to the nearest kilowatt."""
_SILENCE_S = 60.0
"""After so long without a line, the next step of a plan is shown."""


def run(
    scenario: Annotated[
        Path, typer.Argument(metavar="SCENARIO", help="A YAML file. `gridaccord example` lists some to begin with.")
    ],
    output: NewFolder = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue the run in --output.")] = False,
    in_process: Annotated[
        bool, typer.Option("--in-process", help="Run everything in this process, without Ray. For small scenarios.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object at the end.")] = False,
    quiet: Quiet = False,
    ac: Annotated[bool, typer.Option("--ac", help="Also check the schedules with an AC power flow.")] = False,
    strict: Strict = False,
    accept: Accept = None,
    part_days: PartDays = None,
    address: Address = None,
    workers: Workers = None,
) -> None:
    """Run a scenario from offers to payments, verify the result, and write a report."""
    given = read_scenario(scenario).with_strictness(strict, accept)
    given = given.model_copy(update={"part_days": part_days}) if part_days else given
    if resume and output is None:
        raise typer.BadParameter("--resume needs --output, the folder of the run to continue")
    folder = output or new_results_folder(scenario.stem)
    progress = _Progress(quiet)
    options = [*(["--strict"] if strict else []), *(f"--accept={code}" for code in accept or ())]
    options += [flag for flag, is_given in (("--in-process", in_process), ("--ac", ac)) if is_given]
    of_parts = {"--part-days": part_days, "--address": address, "--workers": workers}
    options += [f"{option}={value}" for option, value in of_parts.items() if value]
    again = shlex.join(["gridaccord", "run", str(scenario), "--resume", "-o", str(folder), *options])
    try:
        result = running.run(
            given,
            folder,
            resume=resume,
            in_process=in_process,
            listener=progress,
            ac=ac,
            address=address,
            workers=workers,
        )
    except KeyboardInterrupt, asyncio.CancelledError:
        echo(f"interrupted; continue with: {again}", err=True)
        raise typer.Exit(INTERRUPTED) from None
    except StrictError as error:
        if isinstance(error.result, running.RunResult):
            _show(error.result, as_json, _commitment_note(RunFolder(folder)), progress.shown)
        else:
            progress.show_new(error.diagnostics)
        if RunFolder(folder).consortium.is_dir() or RunFolder(folder).part(0).path.is_dir():
            echo(f"the run is kept; continue with: {again} --accept CODE", err=True)
        raise
    _show(result, as_json, _commitment_note(RunFolder(result.folder)), progress.shown)
    if not result.verified:
        raise typer.Exit(1)


def _commitment_note(folder: RunFolder) -> str:
    """Return the text that tells users which units run."""
    scenario = read_scenario(folder.path / "scenario.yaml")
    return COMMITTED if scenario.commitment else commitment_note(bool(folder.manifest().get("relaxed_minimum")))


def _show(result: running.RunResult, as_json: bool, commitment: str, printed: Collection[Diagnostic]) -> None:
    from gridaccord.report.ac import read_ac_summary
    from gridaccord.report.command import show, verdict
    from gridaccord.report.security import read_security_summary

    if as_json:
        document = {
            "run": str(result.folder),
            "report": str(result.report),
            "commitment": commitment,
            "totals": result.totals,
            **verdict(result.verification),
            "member_proof": result.member_proof and {"member": str(result.member), **asdict(result.member_proof)},
            "security": read_security_summary(result.folder),
            "ac": read_ac_summary(result.folder),
            **diagnostics_json(result.diagnostics),
            "notes": note_texts(result.diagnostics),
        }
        echo(json_text(document, indent=2, allow_nan=False))
    else:
        show(result.verification, result.report, printed=printed, proof=[*_proof_lines(result)])


def _proof_lines(result: running.RunResult) -> Iterator[str]:
    """Yield what one member proves, and whom it trusts. Its audit has the exact claim."""
    from gridaccord.audit.joint_optimum import gap_text
    from gridaccord.results.overview import read_table, run_overview

    proof = result.member_proof
    if not (result.member and proof):
        return
    if proof.proven_intervals:
        excluded = read_table(result.folder, "intervals", "excluded")["excluded"]
        intervals = f"{proof.proven_intervals:,} of {count_of(len(excluded), '[interval|intervals]')}"
        gap = gap_text(max(1, proof.gap_micro_per_h), run_overview(result.folder).currency)
        claim = f"sees only one area and the hub, yet proves {intervals} optimal within {gap}"
        yield f"{'proof':<16} {result.member.name} {claim}"
        if excluded.map(len).any() or proof.unproven_feeders:
            yield f"{'':<16} this leaves out excluded areas, and feeders that have proven nothing"
        unchecked = some_of(proof.unchecked_hubs)
        hubs = f"and the hubs whose ledgers it lacks: {unchecked}" if unchecked else "but not the hub"
        yield f"{'':<16} it trusts the validators of each area or feeder about their own offers and grid, {hubs}"
    else:
        yield f"{'proof':<16} {proof.claim}"
    yield f"{'repeat it':<16} {shlex.join(['gridaccord', 'audit', str(result.member)])}"


class _Progress(running.RunListener):
    """Prints the progress of the run on standard error."""

    def __init__(self, quiet: bool) -> None:
        self._print = progress_printer(quiet)
        self._columns = ""
        self._last_step = ""
        self._shown_s = time.monotonic()
        self._time_left: list[str] = []
        self._done = 0
        self._count = 0
        self._pace: Progress | None = None
        self.shown: dict[Diagnostic, None] = {}
        self._fault_lines: list[tuple[int, str]] = []
        """The lines that are not printed yet, each with the number of its interval."""

    def show_new(self, diagnostics: Iterable[Diagnostic]) -> None:
        """Print the diagnostics that have not been printed yet, even if progress output is turned off."""
        new = [diagnostic for diagnostic in diagnostics if diagnostic not in self.shown]
        self.shown |= dict.fromkeys(new)
        show_diagnostics(new)

    def say(self, line: str) -> None:
        """Print a line, unless progress output is turned off.

        An indented line is a step of a plan. Only the last one, with the result, and those after a silence appear.
        """
        if not line.startswith(" "):
            self._show(line)
        elif time.monotonic() - self._shown_s < _SILENCE_S:
            self._last_step = line
        else:
            self._last_step = ""
            self._show(line)

    def _show(self, line: str) -> None:
        self._print(f"{self._last_step}\n{line}" if self._last_step else line)
        self._last_step = ""
        self._shown_s = time.monotonic()

    def heading(self, prepared: Run) -> None:
        """Print the size of the run and the warnings about its case."""
        feeders = prepared.committees.parents
        regions = [part.region for part in prepared.parts if part.region not in feeders]
        count = len(prepared.intervals)
        self._done = prepared.folder.progress().next_interval
        traders = count_of(len(regions), "[area trades|areas trade]")
        if feeders:
            traders = f"{count_of(len(regions), '[area|areas]')} and {count_of(len(feeders), '[feeder|feeders]')} trade"
        checkers = count_of(len(prepared.validators), "[organization checks|organizations check] every step")
        if committee := prepared.scenario.committee:
            checkers += f" in committees of {committee}"
        self.say(f"{traders} in {count_of(count, 'market [interval|intervals]')}, and {checkers}")
        self.show_new(prepared.warnings)
        # The verdict says whether committed units have kept their limits.
        if (note := _commitment_note(prepared.folder)) != COMMITTED:
            self.say(note)
        if self._done:
            self.say(f"{count - self._done} of {count_of(count, 'market [interval follows|intervals follow]')}")
        columns = "".join(f"{_area(region):>{_price_width(region)}}" for region in regions)
        self._columns = f"{'':<26}{'demand MW':>10}{'traded MW':>11}{columns}  {prepared.scenario.market.asset}/MWh"
        self._count = count

    def warning(self, text: str) -> None:
        """The result shows its warnings beside the verdict. A run in parts has no `heading`, and must warn earlier."""
        if not self._columns:
            self.show_new([restored(text)])

    def event(self, kind: str, fields: Mapping[str, Value]) -> None:
        """Print a line about an event. A warning is printed even if progress output is turned off."""
        self.show_new(event_diagnostics(kind, fields))
        if kind == "day_planned":
            self.show_new(cast("list[Diagnostic]", fields["warnings"]))
        elif kind == "chains_ready":
            self._show(self._columns)
            self._pace = Progress(self._count, "intervals", self._time_left.append, self._done)
        elif kind == "interval_ended":
            self._done = int(str(fields["number"])) + 1
            if self._pace is not None:
                self._pace.show(self._done)
            self._show(_interval_line(fields) + (f"  ({self._time_left.pop()})" if self._time_left else ""))
        elif kind in _FAULT_VERBS:
            line = f"  fault {_FAULT_VERBS[kind]}: {fields['fault']} {fields['target']}"
            self._fault_lines.append((int(str(fields["number"])), line))
        # An interval opens before the previous interval has its row, so the lines of its faults wait for that row.
        while self._fault_lines and self._fault_lines[0][0] <= self._done:
            self._show(self._fault_lines.pop(0)[1])


def _area(region: str) -> str:
    """Return the name of a region for display. A number becomes a name: `1` is shown as `area 1`."""
    return f"area {region}" if region.isdecimal() else region


def _price_width(region: str) -> int:
    return max(10, len(_area(region)) + 2)


def _interval_line(fields: Mapping[str, Value]) -> str:
    prices, alone = fields["prices_per_mwh"], fields["alone"]
    assert isinstance(prices, Mapping)
    assert isinstance(alone, list)
    shown = "".join(
        f"{'-' if price is None else f'{price:z.2f}':>{_price_width(region)}}" for region, price in prices.items()
    )
    apart = f"  without trade: {', '.join(_area(str(region)) for region in alone)}" if alone else ""
    demand_mw, traded_mw = (float(str(fields[name])) for name in ("demand_mw", "traded_mw"))
    decimals = 0 if demand_mw >= _SMALL_MW else 3
    return f"{fields['interval']:<26}{demand_mw:>10,.{decimals}f}{traded_mw:>11,.{decimals}f}{shown}{apart}"

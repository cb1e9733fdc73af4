"""The command `gridaccord run`: runs a scenario on Ray or in this process, and shows its progress and result."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import Mapping
from contextlib import redirect_stdout
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from gridaccord.runner.locking import locked_folder
from gridaccord.scenario.scenario import Scenario, read_scenario
from gridaccord.study.summary import RELAXED_COMMITMENT

if TYPE_CHECKING:
    from actors.cluster.backend import Backend
    from gridaccord.runner.driver import Run
    from gridaccord.runner.events import Value
    from gridaccord.runner.run_folder import RunFolder

_INTERRUPTED = 130
_SMALL_MW = 10
"""If the demand is below this value, progress lines show power to the nearest kilowatt."""


def run(
    scenario: Annotated[
        Path, typer.Argument(metavar="SCENARIO", help="A YAML file, such as examples/five_buses/day.yaml.")
    ],
    output: Annotated[
        Path | None,
        typer.Option("-o", "--output", metavar="DIR", help="A new folder. Default: one in results/."),
    ] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue the run in --output.")] = False,
    in_process: Annotated[
        bool, typer.Option("--in-process", help="Run everything in this process, without Ray. For small scenarios.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object at the end.")] = False,
    quiet: Annotated[bool, typer.Option("--quiet", help="Show no progress.")] = False,
) -> None:
    """Run a scenario from offers to payments, verify the result, and write a report."""
    given = read_scenario(scenario)
    if resume and output is None:
        raise typer.BadParameter("--resume needs --output, the folder of the run to continue")
    from gridaccord.runner.prepare import prepare
    from gridaccord.runner.run_folder import RunFolder

    folder = RunFolder(output or _new_folder(scenario.stem))
    progress = _Progress(quiet)
    with locked_folder(folder.path, create=not resume):
        doing = "continuing the run" if resume else "creating keys, ledgers and devices"
        progress.say(f"{given.name}: {doing} in {folder.path}")
        prepared = prepare(given, folder, resume=resume)
        progress.heading(prepared)
        try:
            _drive(prepared, _backend(given, folder, in_process), progress)
        except (KeyboardInterrupt, asyncio.CancelledError):
            typer.echo(f"interrupted; continue with: gridaccord run {scenario} --resume -o {folder.path}", err=True)
            raise typer.Exit(_INTERRUPTED) from None
        _finish(prepared, progress, as_json)


def _new_folder(stem: str) -> Path:
    return Path("results") / f"{stem}-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"


def _backend(scenario: Scenario, folder: RunFolder, in_process: bool) -> Backend:
    if in_process:
        from actors.cluster.local_backend import LocalBackend

        return LocalBackend(folder.logs)
    from actors.cluster.ray_backend import RayBackend

    return RayBackend(scenario.cluster, folder.logs)


def _drive(prepared: Run, backend: Backend, progress: _Progress) -> None:
    from gridaccord.runner.driver import Driver
    from gridaccord.runner.events import Events

    async def go() -> None:
        task = asyncio.ensure_future(Driver(prepared, backend, events).run())
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
        await task

    # Ray reports killed processes on standard output, which is reserved for the result. Redirect Ray's messages.
    with Events(prepared.folder.events, progress.event) as events, redirect_stdout(sys.stderr):
        events.add("run_started", scenario=prepared.scenario.name, config_hash=prepared.scenario.config_hash)
        asyncio.run(go())
        events.add("run_ended", seconds=round(events.elapsed_s, 1))


def _finish(prepared: Run, progress: _Progress, as_json: bool) -> None:
    """Write the tables and the report, and verify the run. Exit with code 1 if a check fails."""
    from gridaccord.report.command import REPORT, create_report, show, verdict
    from gridaccord.results.production import production_totals

    folder = prepared.folder
    folder.complete(prepared.scenario)
    verification, _ = create_report(folder.path, progress.say)
    report = folder.path / REPORT
    if as_json:
        document = {
            "run": str(folder.path),
            "report": str(report),
            "commitment": RELAXED_COMMITMENT,
            "totals": production_totals(folder.path),
            **verdict(verification),
        }
        typer.echo(json.dumps(document, indent=2, allow_nan=False))
    else:
        show(verification, report)
    if not verification.passed:
        raise typer.Exit(1)


class _Progress:
    """Prints the progress of the run on standard error."""

    def __init__(self, quiet: bool) -> None:
        self._quiet = quiet
        self._columns = ""

    def say(self, line: str) -> None:
        """Print a line, unless progress output is turned off."""
        if not self._quiet:
            typer.echo(line, err=True)

    def heading(self, prepared: Run) -> None:
        """Print the size of the run and the warnings about its case."""
        regions, asset = [part.region for part in prepared.parts], prepared.scenario.market.asset
        meters = sum(len(part.meter_keys) for part in prepared.parts)
        validators = len(prepared.scenario.organizations)
        self.say(
            f"{len(regions)} areas trade electricity, {validators} organizations check every step, {meters:,} meters"
            " sign their readings"
        )
        for warning in prepared.warnings:
            self.say(f"warning: {warning}")
        self.say(RELAXED_COMMITMENT)
        columns = "".join(f"{_area(region):>{_price_width(region)}}" for region in regions)
        self._columns = f"{'':<26}{'demand MW':>10}{'traded MW':>11}{columns}  {asset}/MWh"
        self.say(f"{len(prepared.intervals)} market intervals follow; starting the nodes")

    def event(self, kind: str, fields: Mapping[str, Value]) -> None:
        """Print a line about an event. A warning is printed even if progress output is turned off."""
        if kind == "validators_absent":
            text = f"warning: the node of {fields['organization']} does not answer; its log says why: {fields['log']}"
            typer.echo(text, err=True)
        show = {
            "chains_ready": lambda: f"the chains are ready after {fields['seconds']} s\n{self._columns}",
            "interval_ended": lambda: _interval_line(fields),
            "fault": lambda: f"  fault begins: {fields['fault']} {fields['target']}",
            "recovered": lambda: f"  fault ends: {fields['fault']} {fields['target']}",
            "bills_open": lambda: f"  {_area(str(fields['region']))}: {fields['reason']}; its last bills are not final",
        }.get(kind)
        if show is not None:
            self.say(show())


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
        f"{'-' if price is None else f'{price:.2f}':>{_price_width(region)}}" for region, price in prices.items()
    )
    apart = f"  without trade: {', '.join(_area(str(region)) for region in alone)}" if alone else ""
    demand_mw, traded_mw = (float(str(fields[name])) for name in ("demand_mw", "traded_mw"))
    decimals = 0 if demand_mw >= _SMALL_MW else 3
    return f"{fields['interval']:<26}{demand_mw:>10,.{decimals}f}{traded_mw:>11,.{decimals}f}{shown}{apart}"

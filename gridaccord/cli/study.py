"""`gridaccord study`: simulates the market of a scenario without chains, and stores the results of every interval."""

from __future__ import annotations

import json
import shlex
import time
from pathlib import Path
from typing import Annotated

import typer

from gridaccord.studies.tasks.options import INTERRUPTED, Address, Workers
from gridaccord.terminal import echo

_SHOWN = ("total_cost", "net_cost", "production_cost", "consumer_payments", "shed_mwh", "curtailed_mwh", "co2_t")


def study(
    scenario: Annotated[Path, typer.Argument(metavar="SCENARIO", help="A scenario, or a case in any format.")],
    output: Annotated[
        Path | None, typer.Option("-o", "--output", metavar="DIR", help="A new folder. Default: one in results/.")
    ] = None,
    part_days: Annotated[
        int | None, typer.Option(min=1, help="Run parts of this many days side by side. Default: the key `part_days`.")
    ] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue the study in --output.")] = False,
    address: Address = None,
    workers: Workers = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object at the end.")] = False,
    quiet: Annotated[bool, typer.Option("--quiet", help="Show no progress.")] = False,
) -> None:
    """Simulate days or years of a market without chains, on many cores, and store the results of every interval."""
    if resume and output is None:
        raise typer.BadParameter("--resume needs --output, the folder of the study to continue")
    from gridaccord.api.files import new_results_folder
    from gridaccord.api.studies import Study
    from gridaccord.studies.parts.inputs import Inputs, SentScenario
    from gridaccord.studies.parts.jobs import run_study
    from gridaccord.studies.study_folder.folder import StudyFolder

    def say(line: str) -> None:
        if not quiet:
            echo(line, err=True)

    started_s = time.monotonic()
    source = Study(scenario, part_days=part_days) if part_days else Study(scenario)
    settings = source.scenario
    folder = StudyFolder(output or new_results_folder(settings.name))
    inputs = Inputs(SentScenario(settings))
    made_from = inputs.identity(settings)
    say(f"writing to {folder.path}")
    try:
        spans = run_study(
            settings, source.case, folder, inputs, made_from, resume=resume, address=address, workers=workers, say=say
        )
    except KeyboardInterrupt:
        echo(f"interrupted; repeat the command with: --resume -o {shlex.quote(str(folder.path))}", err=True)
        raise typer.Exit(INTERRUPTED) from None
    totals = folder.totals()
    summary = {
        "study": settings.name,
        "days": sum(span.days for span in spans),
        "parts": len(spans),
        "seconds": round(time.monotonic() - started_s, 1),
        "folder": str(folder.path),
    }
    for text in folder.warnings():
        echo(f"warning: {text}", err=True)
    if as_json:
        seams = [seam._asdict() for seam in folder.seams()]
        results = {"totals": totals, "seams": seams, "warnings": folder.warnings(), "notes": folder.notes_on_defaults()}
        echo(json.dumps(summary | results, indent=2))
        return
    for name, value in (summary | {name: f"{totals[name]:z,.2f}" for name in _SHOWN}).items():
        echo(f"{name:<18} {value}")
    for note in folder.notes_on_defaults():
        echo(f"{'note':<18} {note}")

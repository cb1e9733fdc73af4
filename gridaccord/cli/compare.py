"""`gridaccord compare`: prints the figures of several runs or studies side by side, and writes them as a page."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from gridaccord.audit.errors import RunError
from gridaccord.report.compare.figures import Comparison, compare_runs
from gridaccord.report.compare.gains import aligned, gain_rows, with_error
from gridaccord.report.compare.page import page
from gridaccord.report.compare.sweeps import SweepFigures, sweep_figures
from gridaccord.strictness import strictness_of
from gridaccord.terminal import Accept, AsJson, Strict, echo, show_caution, show_diagnostics
from gridaccord_base.diagnostics import (
    diagnostics_json,
    note_texts,
    records,
)
from gridaccord_base.json_text import json_text

_MARK = "<title>GridAccord: comparison of runs</title>"


def compare(
    runs: Annotated[
        list[Path],
        typer.Argument(metavar="RUN RUN...", help="The folders of two or more runs or studies, or of a sweep."),
    ],
    output: Annotated[Path, typer.Option("--output", "-o", help="The page to write.")] = Path("comparison.html"),
    as_json: AsJson = False,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Compare runs or studies in a table and on an HTML page, or plot a sweep's figures against its parameters."""
    strictness = strictness_of(strict, accept)
    sweep = sweep_figures(runs)
    comparison = compare_runs(runs) if sweep is None or sweep.has_studies else Comparison(())
    if output.exists() and not _is_comparison(output):
        raise RunError(f"{output}: it exists and is not a comparison; give another file with --output")
    output.parent.mkdir(parents=True, exist_ok=True)
    output.write_text(page(comparison, sweep), encoding="utf-8")
    if sweep and not comparison.runs:
        _show_sweep(sweep, output, as_json)
        strictness.check(sweep.diagnostics, sweep)
    else:
        _show_comparison(comparison, output, as_json)
        strictness.check(comparison.diagnostics, comparison)


def _show_comparison(comparison: Comparison, output: Path, as_json: bool) -> None:
    if as_json:
        found = {run.name: {"verified": run.is_verified, **run.values} for run in comparison.runs}
        releases = {run.name: run.releases for run in comparison.runs}
        document: dict[str, object] = {
            "runs": found,
            "currency": comparison.currency,
            "notes": comparison.notes,
            "releases": releases,
            "warnings": comparison.warnings,
            "diagnostics": records(comparison.diagnostics),
            "page": str(output),
            "savings": {name: saving._asdict() for name, saving in comparison.savings.items()},
            "differences": {name: [pair._asdict() for pair in own] for name, own in comparison.differences.items()},
        }
        if comparison.gains or any(run.is_study for run in comparison.runs):
            document |= {"gains": comparison.gains, "adequacy_changes": comparison.adequacy_changes}
        echo(json_text(document, indent=2, allow_nan=False))
        return
    show_diagnostics(diagnostic for diagnostic in comparison.diagnostics if not diagnostic.is_note)
    show_caution(comparison.diagnostics)
    echo("\n".join((*_lines(comparison), "", f"page: {output}")))


def _show_sweep(sweep: SweepFigures, output: Path, as_json: bool) -> None:
    if as_json:
        document = {
            "parameters": sweep.parameters,
            "rows": sweep.rows,
            **diagnostics_json(sweep.diagnostics),
            "notes": note_texts(sweep.diagnostics),
            "page": str(output),
        }
        echo(json_text(document, indent=2, allow_nan=False))
        return
    show_diagnostics(sweep.diagnostics)
    show_caution(sweep.diagnostics)
    echo(f"{sweep.name}: the figures of {len(sweep.rows)} combinations against {', '.join(sweep.parameters)}")
    if not sweep.has_chains:
        echo("For gains by region and for prices over time, repeat the sweep with --hourly --resume.")
    echo(f"page: {output}")


def _is_comparison(file: Path) -> bool:
    if not file.is_file():
        return False
    with file.open("rb") as stream:
        return _MARK.encode() in stream.read(2000)


def _lines(comparison: Comparison) -> list[str]:
    def after_first(cells: list[tuple[str, str]]) -> list[str]:
        return [cells[0][0], *(text for pair in cells[1:] for text in pair)]

    rows = [
        ["", "", *after_first([(run.name, "change") for run in comparison.runs])],
        ["verified", "", *after_first([("yes" if run.is_verified else "no", "") for run in comparison.runs])],
        *([one.label, one.unit, *after_first(comparison.cells(one))] for one in comparison.figures),
    ]
    lines = aligned(rows, text_columns=2)
    first = comparison.runs[0].name
    for name in (run.name for run in comparison.runs[1:]):
        if name in comparison.differences:
            differing = [[pair.key, pair.text] for pair in comparison.differences[name]]
            heading = f"other inputs of {name} against {first}" if differing else f"{name} has the inputs of {first}"
            lines += ["", heading, *aligned(differing, text_columns=2)]
        if saving := comparison.savings.get(name):
            lines += ["", f"saving of {name}: {with_error(saving.saving, saving.saving_error, comparison.currency)}"]
            lines += [saving.doubt] if saving.doubt else []
            heading = f"gains of {name} against {first}, in {comparison.currency}"
            lines += ["", heading, *aligned(gain_rows(comparison.gains[name]), text_columns=1)]
    return [*lines, "", *comparison.notes] if comparison.notes else lines

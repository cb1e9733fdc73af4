"""`gridaccord compare`: prints the figures of several runs or studies side by side, and writes them as a page."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated

import typer

from gridaccord.ledgers.errors import RunError
from gridaccord.report.compare.figures import Comparison, compare_runs
from gridaccord.report.compare.gains import gain_rows
from gridaccord.report.compare.page import page
from gridaccord.terminal import echo

_MARK = "<title>GridAccord: comparison of runs</title>"


def compare(
    runs: Annotated[
        list[Path],
        typer.Argument(metavar="RUN RUN...", help="The folders of two or more runs or studies, or of a sweep."),
    ],
    output: Annotated[Path, typer.Option("--output", "-o", help="The page to write.")] = Path("comparison.html"),
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Compare runs or studies in a table and on an HTML page. Differences refer to the first one."""
    comparison = compare_runs(runs)
    if output.exists() and not _is_comparison(output):
        raise RunError(f"{output}: it exists and is not a comparison; give another file with --output")
    output.parent.mkdir(parents=True, exist_ok=True)
    output.write_text(page(comparison), encoding="utf-8")
    if as_json:
        found = {run.name: {"verified": run.is_verified, **run.values} for run in comparison.runs}
        releases = {run.name: run.releases for run in comparison.runs}
        document: dict[str, object] = {
            "runs": found,
            "currency": comparison.currency,
            "notes": comparison.notes,
            "releases": releases,
            "warnings": comparison.warnings,
            "page": str(output),
        }
        if comparison.gains or any(run.is_study for run in comparison.runs):
            document |= {"gains": comparison.gains, "adequacy_changes": comparison.adequacy_changes}
        echo(json.dumps(document, indent=2, allow_nan=False))
        return
    for warning in comparison.warnings:
        echo(f"warning: {warning}", err=True)
    echo("\n".join((*_lines(comparison), "", f"page: {output}")))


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
    lines = _aligned(rows, text_columns=2)
    for name, gains in comparison.gains.items():
        heading = f"gains of {name} against {comparison.runs[0].name}, in {comparison.currency}"
        lines += ["", heading, *_aligned(gain_rows(gains), text_columns=1)]
    return [*lines, "", *comparison.notes] if comparison.notes else lines


def _aligned(rows: list[list[str]], text_columns: int) -> list[str]:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "  ".join(
            f"{cell:{'<' if place < text_columns else '>'}{widths[place]}}" for place, cell in enumerate(row)
        ).rstrip()
        for row in rows
    ]

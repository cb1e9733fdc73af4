"""The page of a comparison: one HTML file that works offline."""

from __future__ import annotations

import json
from importlib.resources import files

import pandas as pd

from gridaccord.compare.figures import Comparison, RunFigures

_OF_REPORT = ("style.css", "values.js", "charts.js")


def page(comparison: Comparison) -> str:
    """Return the HTML of a comparison. Charts have a step for each time at which an interval of any run starts."""
    runs = comparison.runs
    starts = pd.DatetimeIndex(sorted({start for run in runs for start in run.intervals.index}))
    document = {
        "intervals": [{"interval": start.isoformat()} for start in starts],
        "regions": [run.name for run in runs],
        "mix": {},
        "verified": [run.is_verified for run in runs],
        "warnings": comparison.warnings,
        "figures": [{**figure._asdict(), "cells": comparison.cells(figure)} for figure in comparison.figures],
        **{column: [_at(starts, run, column) for run in runs] for column in ("price", "cost")},
    }
    text = files("gridaccord.compare").joinpath("page.html").read_text(encoding="utf-8")
    for part in _OF_REPORT:
        text = text.replace("{{" + part + "}}", files("gridaccord.report").joinpath(part).read_text(encoding="utf-8"))
    return text.replace("{{figures.json}}", json.dumps(document, allow_nan=False).replace("<", "\\u003c"))


def _at(starts: pd.DatetimeIndex, run: RunFigures, column: str) -> list[float | None]:
    """Return a run's value at each time, or None outside its intervals."""
    if run.intervals.empty:
        return [None] * len(starts)
    rows = run.intervals.assign(
        end=run.intervals.index + pd.to_timedelta(run.intervals["hours"], unit="h").dt.round("s")
    )
    rows = rows.reindex(starts, method="ffill")
    return [None if pd.isna(value) else value for value in rows[column].where(rows["end"] > starts).tolist()]

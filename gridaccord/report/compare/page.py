"""The page of a comparison: one HTML file that works offline."""

from __future__ import annotations

import pandas as pd

from gridaccord.report.compare.figures import Comparison, RunFigures
from gridaccord.report.compare.gains import gain_rows, rounded
from gridaccord.report.compare.sweeps import SweepFigures
from gridaccord.report.diagnostics import page_diagnostics
from gridaccord.report.page import filled
from gridaccord.report.steps import Steps

_DRAWN = ("price", "cost", "total_cost")


def page(comparison: Comparison, sweep: SweepFigures | None = None) -> str:
    """Return the HTML of a comparison. Charts follow each time at which an interval of any run starts.

    Times have the offsets of the first run that knows those of its case.
    """
    runs = comparison.runs
    starts = pd.DatetimeIndex(sorted({start for run in runs for start in run.intervals.index}))
    steps = Steps(starts, next((run.case_times for run in runs if run.case_times), ()))
    diagnostics = sweep.diagnostics if sweep and not runs else comparison.diagnostics
    document = {
        **steps.document,
        "period": steps.period(starts[0], starts[-1]) if len(starts) else "",
        "only_studies": all(run.is_study for run in runs),
        "currency": comparison.currency,
        "notes": comparison.notes,
        "has_common_times": len({run.has_case_times for run in runs}) == 1,
        "has_flow_rents": all(run.loop_flow_payments for run in runs),
        "gains": [{"name": name, "rows": gain_rows(gains)} for name, gains in comparison.gains.items()],
        "regions": [run.name for run in runs],
        "mix": {},
        "verified": [run.is_verified for run in runs],
        **page_diagnostics(diagnostics),
        "variants": [_variant(comparison, run.name) for run in runs[1:]],
        "sweep": sweep and sweep.document,
        "figures": [{**figure._asdict(), "cells": comparison.cells(figure)} for figure in comparison.figures],
        **{column: [steps.values(_at(starts, run, column)) for run in runs] for column in _DRAWN},
    }
    return filled("gridaccord.report.compare", "page.html", document)


def _variant(comparison: Comparison, name: str) -> dict[str, object]:
    saving = comparison.savings.get(name)
    differing = comparison.differences.get(name)
    return {
        "name": name,
        "saving": saving and saving._asdict(),
        "saving_texts": rounded(saving.saving, saving.saving_error) if saving and saving.saving_error else None,
        "differences": None if differing is None else [(pair.key, pair.text) for pair in differing],
    }


def _at(starts: pd.DatetimeIndex, run: RunFigures, column: str) -> pd.Series[float]:
    """Return a run's value at each time, or NaN outside its intervals."""
    if run.intervals.empty:
        return pd.Series(index=starts, dtype=float)
    rows = run.intervals.assign(
        end=run.intervals.index + pd.to_timedelta(run.intervals["hours"], unit="h").dt.round("s")
    )
    rows = rows.reindex(starts, method="ffill")
    return rows[column].where(rows["end"] > starts)

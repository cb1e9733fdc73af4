"""The report of a study's folder. A study has no ledgers, so its report shows results and verifies nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

import numpy as np
import pandas as pd

from gridaccord.adequacy.folder import adequacy_with_warnings
from gridaccord.figures.tables import LEAST_SHADOW_PRICE_PER_MWH
from gridaccord.report.page import filled
from gridaccord.report.steps import MOST_STEPS, Steps, shortened
from gridaccord.report.totals import total_lines, totals_json
from gridaccord.study_folder.overview import StoredStudy
from gridaccord_base.errors import GridAccordError

_MOST_DRAWN = 12
_PRINTED = ("production_cost", "total_cost", "lmp_weighted", "shed_mwh", "curtailed_mwh", "co2_t")


def study_summary(study: StoredStudy) -> dict[str, Any]:
    """Return the results as `report --json` prints them."""
    warnings = [f"{study.progress}; all figures cover only these"] if study.progress else []
    try:
        adequacy, doubts = adequacy_with_warnings(study.folder.path)
    except GridAccordError as error:
        adequacy = None
        doubts = [f"adequacy is left out: {error}"]
    return {
        "verified": False,
        "complete": not study.progress,
        "parts": len(study.numbers),
        **totals_json(study.overview),
        "notes": study.folder.notes_on_defaults(),
        "seams": [seam._asdict() for seam in study.folder.seams()],
        "adequacy": adequacy.summary() if adequacy else None,
        "warnings": [*warnings, *doubts, *study.folder.warnings()],
    }


def study_lines(study: StoredStudy, summary: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each line in the terminal."""
    yield "length", f"{study.overview.hours.sum():,.2f} h"
    yield from total_lines(study.overview, _PRINTED)
    if adequacy := summary["adequacy"]:
        yield "LOLE", f"{adequacy['lole_h']:,.2f} ± {adequacy['lole_h_error']:,.2f} h"
        yield "EENS", f"{adequacy['eens_mwh']:,.2f} ± {adequacy['eens_mwh_error']:,.2f} MWh"
    yield "not verified", "this is a simulation, and no chain has verified it"
    if summary["complete"] and summary["parts"] > 1:
        broken = len({seam["start_s"] for seam in summary["seams"]})
        yield (
            "seams",
            f"{broken} of {summary['parts'] - 1} do not join; the report lists them" if broken else "all join",
        )
    for note in summary["notes"]:
        yield "note", note
    for warning in summary["warnings"]:
        yield "warning", warning


def study_page(study: StoredStudy, summary: Mapping[str, Any]) -> str:
    """Return the HTML of the report. Its size hardly depends on the length of the study."""
    manifest = study.folder.manifest()
    starts = study.intervals.index
    hours = study.intervals["hours"]
    steps = Steps(starts)
    end = datetime.fromtimestamp(starts[-1].timestamp() + study.intervals["duration_s"].iloc[-1], UTC)
    prices = study.overview.by_region("lmp_weighted")
    mix_mw = study.table("mix")
    stored_mwh = study.table("stored")
    document = {
        **steps.document,
        "summary": summary,
        "title": manifest["name"],
        "period": f"{starts[0]:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M} UTC",
        "facts": manifest["versions"],
        "regions": list(prices),
        "prices": [steps.values(prices[region]) for region in prices],
        "price_duration": [_duration_curve(prices[region], hours) for region in prices],
        "mix": {
            region: {kind: steps.values(power_mw) for kind, power_mw in mix_mw[region].items()}
            for region in mix_mw.columns.unique("region")
        },
        **{
            name: steps.values(study.overview.by_region(f"{name}_mwh").sum(axis=1) / hours)
            for name in ("curtailed", "shed")
        },
        "stores": [_band(steps, stored_mwh[name]) for name in _largest(stored_mwh.max())],
        "limits": _limits(study, steps),
    }
    return filled("gridaccord.report", "study.html", document)


def _largest(sizes: pd.Series[float]) -> list[str]:
    return list(sizes[sizes > 0].sort_values(ascending=False, kind="stable").index[:_MOST_DRAWN])


def _band(steps: Steps, series: pd.Series[float]) -> dict[str, object]:
    statistics = {"values": "mean", "low": "min", "high": "max"}
    return {"name": series.name, **{key: steps.values(series, statistic) for key, statistic in statistics.items()}}


def _duration_curve(values: pd.Series[float], hours: pd.Series[float]) -> list[float | None]:
    """Return the values from the highest to the lowest, at equal shares of the time."""
    ordered = values.sort_values(ascending=False)
    passed_h = hours.reindex(ordered.index).cumsum().to_numpy()
    count = min(len(values), MOST_STEPS)
    return shortened(ordered.to_numpy()[np.searchsorted(passed_h, np.linspace(0, passed_h[-1], count))])


def _limits(study: StoredStudy, steps: Steps) -> list[dict[str, object]]:
    """Return the limits at which one more MW would have saved most."""
    hours = study.intervals["hours"]
    binds = study.shadow_prices >= LEAST_SHADOW_PRICE_PER_MWH
    saving_per_mw = study.shadow_prices.where(binds, 0.0).mul(hours, axis=0).sum()
    return [
        {
            "name": name,
            "hours": float(hours[binds[name]].sum()),
            "saving_per_mw": float(saving_per_mw[name]),
            "binding_share": steps.values(binds[name]),
        }
        for name in _largest(saving_per_mw)
    ]

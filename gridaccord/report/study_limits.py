"""The limits of a study at which more room would have saved most.

Parallel circuits, or lines in a row, can be full at the same time. The solver then gives their whole shadow price to
any one of them, although more room at only that one saves nothing. So such lines have one row.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import networkx as nx
import numpy as np
import pandas as pd

from gridaccord.figures.tables import LEAST_CONGESTION_PER_MWH
from gridaccord.report.steps import Steps
from gridaccord.studies.study_folder.overview import StoredStudy

_MOST_LISTED = 12
_AFTER_OUTAGE = re.compile(r"branch (?P<line>.+?) after the outage of (?P<outage>.+)")
_ROUNDING = 1e-5
"""Loadings that differ by less are equal."""

Line = Mapping[str, Any]


def dearest_limits(study: StoredStudy, lines: Sequence[Line], steps: Steps) -> list[dict[str, object]]:
    """Return the limits with their saving for one more MW. `lines` are those of the study's outline."""
    prices = study.shadow_prices.where(study.shadow_prices >= LEAST_CONGESTION_PER_MWH, 0.0)
    prices = prices.loc[:, prices.any()]
    places = {name: _line_and_outage(name) for name in prices.columns}
    joined = _joined_lines(study, lines, {line for line, _ in places.values()})
    ratings_mw = {line["branch"]: line["limits_mw"][0] for line in lines}
    by_name: dict[str, pd.Series[float]] = {}
    for name, (line, outage) in places.items():
        together = joined.get(line, ())
        # If each line gets one more MW, the largest gains the smallest share, and its share is all that they can use.
        used_mw = ratings_mw[line] / max(ratings_mw[other] for other in together) if together else 1.0
        shown = _joint_name(together, outage) if together else name
        by_name[shown] = used_mw * prices[name] + by_name.get(shown, 0.0)
    savings = {name: float(price @ study.cost_hours) for name, price in by_name.items()}
    return [
        {
            "name": name,
            "hours": float(study.intervals["hours"][by_name[name] > 0].sum()),
            "saving_per_mw": savings[name],
            "binding_share": steps.values((by_name[name] > 0).astype(float)),
        }
        for name in sorted(savings, key=lambda name: -savings[name])[:_MOST_LISTED]
    ]


def _line_and_outage(limit: str) -> tuple[str, str | None]:
    match = _AFTER_OUTAGE.fullmatch(limit)
    return (match["line"], match["outage"]) if match else (limit, None)


def _joint_name(lines: Sequence[str], outage: str | None) -> str:
    name = f"{', '.join(lines[:-1])} and {lines[-1]} together"
    return f"{name}, after the outage of {'one of them' if outage in lines else outage}" if outage else name


def _joined_lines(study: StoredStudy, lines: Sequence[Line], binding: set[str]) -> dict[str, list[str]]:
    """Return for a line all lines that meet it or each other, and have its loading in every interval."""
    rated = [line for line in lines if line["limits_mw"][0] and line["branch"] not in study.varying_limits_mw]
    if not (waiting := [line for line in rated if line["branch"] in binding]):
        return {}
    flows_mw = study.table("flows")

    def loading(line: Line) -> pd.Series[float]:
        return flows_mw[str(line["branch"])].abs() / float(line["limits_mw"][0])

    equal: nx.Graph[str] = nx.Graph()
    while waiting:
        line = waiting.pop()
        ends = {line["from_bus"], line["to_bus"]}
        for other in rated:
            meets = other is not line and not ends.isdisjoint((other["from_bus"], other["to_bus"]))
            if meets and np.allclose(loading(line), loading(other), rtol=0, atol=_ROUNDING):
                waiting += [other] * (other["branch"] not in equal)
                equal.add_edge(line["branch"], other["branch"])
    return {name: sorted(group) for group in nx.connected_components(equal) for name in group}

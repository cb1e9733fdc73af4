"""The limits of a study at which more room would have saved most.

Parallel circuits, or lines in a row, can be full at the same time. The solver then gives their whole shadow price to
any one of them, although more room at only that one saves nothing. So such lines have one row.

A study stores only the flows of the intact grid, so it cannot tell which limits are full together after an outage. Such
a limit has its shadow price, but no saving. Only lines with equal flows and ratings are then named together.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import networkx as nx
import numpy as np
import pandas as pd

from gridaccord.figures.tables import LEAST_CONGESTION_PER_MWH
from gridaccord.report.limits import Binding, Limit, limit_table
from gridaccord.report.steps import Steps
from gridaccord.studies.study_folder.overview import StoredStudy

_MOST_LISTED = 20
_AFTER_OUTAGE = re.compile(r"branch (?P<line>.+?) after the outage of (?P<outage>.+)")
_ROUNDING = 1e-5
"""Loadings that differ by less are equal."""

Line = Mapping[str, Any]


def dearest_limits(study: StoredStudy, lines: Sequence[Line], steps: Steps) -> dict[str, object]:
    """Return the `limit_table` with the saving of one more MW. `lines` are those of the study's outline."""
    prices = study.shadow_prices.where(study.shadow_prices >= LEAST_CONGESTION_PER_MWH, 0.0)
    prices = prices.loc[:, prices.any()]
    places = {name: _line_and_outage(name) for name in prices.columns}
    joined = _joined_lines(study, lines, {line for line, _ in places.values()})
    line_of = {line["branch"]: line for line in lines}
    by_limit: dict[Limit, pd.Series[float]] = {}
    for name, (line, outage) in places.items():
        together: Sequence[str] = joined.get(line, ())
        if outage and len({line_of[other]["limits_mw"][0] for other in together}) > 1:
            together = ()
        used_mw = 1.0
        if together:
            # If each gets one more MW, the largest gains the smallest share, and its share is all that they can use.
            used_mw = line_of[line]["limits_mw"][0] / max(line_of[other]["limits_mw"][0] for other in together)
        limit = Limit(
            _kind(line_of.get(line)), tuple(together) or (line,), "one of them" if outage in together else outage
        )
        by_limit[limit] = used_mw * prices[name] + by_limit.get(limit, 0.0)
    bindings = (_binding(study, steps, limit, price) for limit, price in by_limit.items())
    return limit_table(
        bindings, {name: (line["from_bus"], line["to_bus"]) for name, line in line_of.items()}, _MOST_LISTED
    )


def _kind(line: Line | None) -> str | None:
    """The name of any other limit already says what it is."""
    if line is None:
        return None
    return "link" if line["is_link"] else "line"


def _binding(study: StoredStudy, steps: Steps, limit: Limit, price: pd.Series[float]) -> Binding:
    hours = study.intervals["hours"]
    binding_h = float(hours[price > 0].sum())
    shares = {step: share for step, share in enumerate(steps.values((price > 0).astype(float))) if share}
    # Intervals with a weight of zero count for no hours.
    shadow_price = float(price @ hours) / binding_h if binding_h else 0.0
    saving_per_mw = None if limit.outage else float(price @ study.cost_hours)
    return Binding(limit, binding_h, shadow_price, [*shares], [*shares.values()], saving_per_mw)


def _line_and_outage(limit: str) -> tuple[str, str | None]:
    match = _AFTER_OUTAGE.fullmatch(limit)
    return (match["line"], match["outage"]) if match else (limit, None)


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

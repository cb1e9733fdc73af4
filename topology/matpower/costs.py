"""Reads the tables `gencost` and `dclinecost`, which have the same columns."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby, pairwise

import numpy as np

from topology.errors import GridError
from topology.grid import CostRow
from topology.matpower.tables import Table

_COST_START = 4
_OWNERS = {"gencost": ("gen", "generator"), "dclinecost": ("dc", "DC line")}


def read_costs(table: Table, units: int) -> Sequence[CostRow]:
    """Return the cost of each of the `units` generators or DC lines, or nothing if the table is empty."""
    owner = _OWNERS[table.name][1]
    if len(table) not in (0, units, 2 * units):
        problem = f"has {len(table)} rows for {units} {owner}s"
        remedy = f"give a row per {owner}, or two rows if reactive power has costs too"
        raise GridError(table.source, f"mpc.{table.name}", problem, remedy)
    models, counts = table.ids("MODEL")[:units], table.ids("NCOST")[:units]
    rows = table.values[:units, _COST_START:].tolist()
    return [
        _cost(table, number, model, int(count), row)
        for number, (model, count, row) in enumerate(zip(models, counts, rows, strict=True), start=1)
    ]


def _cost(table: Table, number: int, model: str, count: int, values: Sequence[float]) -> CostRow:
    """Return the cost in a row. NCOST determines how many cells are used; the rest are padding."""
    if model not in ("1", "2"):
        raise table.error(number, f"MODEL is {model}", "give 1 (piecewise linear) or 2 (polynomial)")
    needed = 2 * count if model == "1" else count
    if not 1 <= needed <= len(values):
        problem = f"NCOST is {count} but the row has {len(values)} cost cells"
        raise table.error(number, problem, "correct NCOST or complete the row")
    used = values[:needed]
    if not np.isfinite(used).all():
        raise table.error(number, "a cost is NaN or infinite", "give finite numbers")
    unit = f"{_OWNERS[table.name][0]}{number}"
    if model == "1":
        points = _points(table, number, used)
        return CostRow(unit, points=points) if len(points) > 1 else CostRow(unit, polynomial=(points[0][1],))
    return CostRow(unit, polynomial=_polynomial(table, number, used))


def _points(table: Table, number: int, values: Sequence[float]) -> tuple[tuple[float, float], ...]:
    points = tuple(point for point, _ in groupby(zip(values[::2], values[1::2], strict=True)))
    if len(values) == 2:
        raise table.error(number, "a piecewise cost has one point", "give at least two points")
    if any(left[0] >= right[0] for left, right in pairwise(points)):
        raise table.error(number, "the points are not in ascending MW", "sort them, and give one cost for each power")
    return points


def _polynomial(table: Table, number: int, values: Sequence[float]) -> tuple[float, ...]:
    """Return the coefficients with the constant first. The file has the highest order first."""
    coefficients = tuple(reversed(values))
    degree = max((power for power, value in enumerate(coefficients) if value), default=0)
    if degree > 2:
        problem = f"the cost has degree {degree}, but costs are read only up to degree 2 (quadratic)"
        raise table.error(number, problem, "fit a quadratic (NCOST 3) or give piecewise points (MODEL 1)")
    return coefficients[:3]

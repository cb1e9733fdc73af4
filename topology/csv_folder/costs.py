"""Reads `costs.csv` and `cost_polynomials.csv`."""

from __future__ import annotations

from collections.abc import Iterable

from topology.csv_folder.rows import Row
from topology.grid import (
    CostRow,
    Grid,
)


def read_costs(grid: Grid, point_rows: Iterable[Row], polynomial_rows: Iterable[Row]) -> tuple[CostRow, ...]:
    units = {unit.id for unit in grid.resources}
    points: dict[str, list[tuple[float, float]]] = {}
    last_row: dict[str, Row] = {}
    for row in point_rows:
        unit = row.known("unit", units)
        curve = points.setdefault(unit, [])
        point = (row.number("power_mw"), row.number("cost_per_h"))
        if curve and point[0] <= curve[-1][0]:
            problem = f"power_mw {point[0]:g} of unit {unit} is not above the previous value, {curve[-1][0]:g}"
            raise row.error(problem, "sort the points of a unit by power_mw, and remove duplicates")
        curve.append(point)
        last_row[unit] = row
    for unit, curve in points.items():
        if len(curve) < 2:
            raise last_row[unit].error(f"unit {unit} has one cost point", "give at least two points")

    polynomials: dict[str, tuple[float, ...]] = {}
    for row in polynomial_rows:
        unit = row.known("unit", units)
        if unit in points:
            raise row.error(f"unit {unit} has points in costs.csv too", "keep the points or the polynomial")
        if unit in polynomials:
            raise row.error(f"unit {unit} has two polynomials", "keep one of the two")
        polynomials[unit] = _polynomial(row)

    costs = (CostRow(u.id, polynomials.get(u.id, ()), tuple(points.get(u.id, ()))) for u in grid.resources)
    return tuple(cost for cost in costs if cost.polynomial or cost.points)


def _polynomial(row: Row) -> tuple[float, ...]:
    """Return the coefficients up to the last one that is given."""
    columns = ("c0", "c1", "c2")
    given = max((place for place, column in enumerate(columns, start=1) if row.cells.get(column)), default=1)
    return tuple(row.number(column) for column in columns[:given])

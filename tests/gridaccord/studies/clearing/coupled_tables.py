"""Converts the results of `couple` to the tables of a run, so that the report can show them."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import combinations

import pyarrow as pa

from gridaccord.results.tables import PROOFS, TABLES
from gridaccord.scenario.cases import run_intervals
from gridaccord.studies.clearing.coupled import TIE, IntervalResult
from gridaccord.studies.clearing.study import Settings, Study
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow

Row = dict[str, object]


def many_areas(areas: int, ties: int, intervals: int, scale: float = 1.0) -> Case:
    """Return a case with tie-lines between many areas. Each area has three buses, and a wind, a coal and a gas unit."""
    names = [f"Area {letter}" for letter in "ABCDEFGHIJKLMNOP"[:areas]]
    buses = [Bus(f"{name[-1]}{number}", area=name) for name in names for number in range(3)]
    lines = [(f"{name[-1]}{one}", f"{name[-1]}{other}", 900.0) for name in names for one, other in ((0, 1), (1, 2))]
    pairs = list(combinations(names, 2))
    for number in range(ties if pairs else 0):
        one, other = pairs[number % len(pairs)]
        lines.append((f"{one[-1]}{number % 3}", f"{other[-1]}{number // len(pairs)}", 60.0 + 25 * (number % 4)))
    branches = [
        Branch(str(n), a, b, 0.0, 0.05 / scale, ratings=Ratings(mw * scale)) for n, (a, b, mw) in enumerate(lines, 1)
    ]
    units, costs, series = [], [], []
    for number, name in enumerate(names):
        for place, (kind, most, price) in enumerate((("wind", 260, 0), ("coal", 300, 22), ("gas", 400, 40))):
            unit = Resource(f"{name[-1]}-{kind}", f"{name[-1]}{place}", 0.0, most * scale, kind=kind)
            units.append(unit)
            costs.append(CostRow(unit.id, polynomial=(0.0, price + 3.0 * number)))
        for hour in range(intervals):
            time = f"2035-02-{1 + hour // 24:02}T{hour % 24:02}:00:00+01:00"
            wind = 130 + 130 * ((hour + 5 * number) % 13) / 12 * (number % 3) / 2
            demand = 260 + 40 * (number % 4) + 90 * abs((hour + 18) % 24 - 12) / 12
            series.append(SeriesRow(time, "available", f"{name[-1]}-wind", wind * scale))
            series.append(SeriesRow(time, "demand", f"{name[-1]}1", demand * scale))
    grid = Grid(f"{areas} areas", 100.0, tuple(buses), tuple(branches), tuple(units))
    return Case(grid, tuple(costs), tuple(series))


def coupled_tables(case: Case) -> dict[str, pa.Table]:
    """Couple all intervals of a case and return the tables of a run. The tables about chains are empty."""
    study, rows = Study(case, Settings()), dict[str, list[Row]]()
    for interval in run_intervals(case, "", None):
        result = study.couple(interval)
        start = {"interval": datetime.fromtimestamp(interval.start_s, UTC)}
        for table, row in _rows(case, result):
            rows.setdefault(table, []).append(start | row)
    return {table.name: _table(table.schema, rows.get(table.name, [])) for table in (*TABLES, *PROOFS)}


def _table(schema: pa.Schema, rows: list[Row]) -> pa.Table:
    return pa.Table.from_pylist([dict.fromkeys(schema.names) | row for row in rows], schema=schema)


def _rows(case: Case, result: IntervalResult) -> Iterator[tuple[str, Row]]:
    area, kind = {bus.id: bus.area for bus in case.grid.buses}, {unit.id: unit.kind for unit in case.grid.resources}
    interval = result.interval
    costs = {"objective_eur_per_h": result.objective, "gap_eur_per_h": result.gap}
    yield (
        "intervals",
        {"case_time": interval.time, "duration_s": interval.duration_s, "coupled": True, "excluded": [], "attempts": 1}
        | {"rounds": result.coupling.rounds, "message_bytes": result.bytes_sent, **costs},
    )
    for region in result.regions:
        lmps = {f"lmp_{name}_eur_per_mwh": region[f"lmp_{name}"] for name in ("weighted", "min", "max")}
        yield "regions", {"region": region["name"], "demand_mw": region["demand_mw"], **lmps}
    for price in result.prices:
        yield (
            "prices",
            {
                "region": price["region"],
                "bus": price["bus"],
                "carrier": price["carrier"],
                "lmp_eur_per_mwh": price["lmp"],
            },
        )
    for unit in result.dispatch:
        yield (
            "dispatch",
            {
                "region": area[unit["bus"]],
                "resource": unit["unit"],
                "kind": kind[unit["unit"]],
                "power_mw": unit["dispatched_mw"],
            },
        )
    for flow in result.branches:
        row = {"branch": flow["id"], "from_bus": flow["from_bus"], "to_bus": flow["to_bus"], "flow_mw": flow["flow_mw"]}
        row |= {"limit_mw": flow["limit_mw"] and abs(flow["limit_mw"]), "binding": flow["shadow_price"] >= 1e-6}
        row |= {"shadow_price_eur_per_mwh": flow["shadow_price"]}
        yield "flows", row | {"region": None if flow["kind"] == TIE else area[flow["from_bus"]]}
        if flow["kind"] == TIE:
            yield "tie_lines", row | {"from_region": area[flow["from_bus"]], "to_region": area[flow["to_bus"]]}

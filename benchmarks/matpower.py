"""Clear the case files of a folder, such as MATPOWER's `data`, and compare with the exact quadratic program.

    python -m benchmarks.matpower FOLDER [--most-buses 3000]

Each case is cleared as by `gridaccord clear`. The exit code is 1 if a case fails, or if its cost or a price differs.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import typer

from benchmarks.cases import Column, Criterion, Row, conclude, print_table, progress, values
from benchmarks.exact_dispatch import exact_dispatch
from coordinator.market.offers import MICRO, MarketRules
from gridaccord.scenario.cases import MarketInterval
from gridaccord.studies.clearing.study import Settings, Study
from gridaccord_base.errors import GridAccordError
from topology.case_files import read_case
from topology.grid import Case

LIMITS = {"cost": 1e-5, "price": 0.01}
COLUMNS = (
    Column("case", "case"),
    Column("objective per h", "objective", ",.4f"),
    Column("relative difference", "cost", ".1e"),
    Column("largest price difference", "price", ".1e"),
    Column("not compared", "reason"),
    Column("error", "error"),
)


def compare(case: Case) -> Row:
    """Return the objective of a case, and its differences from the exact solution or the reason why there are none."""
    result = Study(case, Settings(convention="matpower")).couple(MarketInterval())
    floor = MarketRules().price_floor_micro_per_mwh / MICRO
    obstacles = {
        "no costs": not case.costs,
        "piecewise costs or DC lines": case.grid.links or any(cost.points for cost in case.costs),
        # Units without a cost may be curtailed at a usual price. Only a refused minimum has a price below the floor.
        "infeasible": result.shed or result.violations or (result.curtailed and result.figures["lmp_min"] < floor),
    }
    if reasons := [reason for reason, holds in obstacles.items() if holds]:
        return {"objective": result.objective, "reason": reasons[0]}
    cost, prices = exact_dispatch(case)
    return {
        "objective": result.objective,
        "cost": abs(result.objective - cost) / max(abs(cost), 1.0),
        "price": max(abs(one["lmp"] - prices[one["bus"]]) for one in result.prices),
    }


def _rows(folder: Path, most_buses: int) -> Iterator[Row]:
    for path in sorted(folder.glob("case*.m")):
        progress(path.name)
        try:
            case = read_case(path)
            if len(case.grid.buses) <= most_buses:
                yield {"case": path.stem, **compare(case)}
        except (GridAccordError, ArithmeticError) as error:
            yield {"case": path.stem, "error": str(error)}


def main(folder: Path, most_buses: int = 3000) -> None:
    """Clear every case*.m in a folder, and compare costs and prices with those of Clarabel."""
    rows = list(_rows(folder, most_buses))
    print_table("MATPOWER cases", COLUMNS, rows)
    cleared = sum("error" not in row for row in rows)
    criteria = [Criterion("all cases clear", 0 < cleared == len(rows), f"{cleared} of {len(rows)}")]
    for field, limit in LIMITS.items():
        found = list(values(rows, field))
        worst = max(found, default=float("inf"))
        criteria.append(Criterion(f"{field} within {limit:g}", worst <= limit, f"{worst:.1e} in {len(found)} cases"))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

"""Compare eight committed weeks of RTS-GMLC in four parts, on two workers, with the undivided study.

    python -m benchmarks.parts RTS-GMLC [--undivided FILE.json] [--weeks 8] [--parts 4] [--workers 2]

RTS-GMLC is a copy of its repository. Neither side counts reading it. The parts count their wall time, with the coarse
pass, the start of Ray and the writing of the tables, so they need idle cores. The undivided study counts its CPU time.
It takes over twenty minutes, so `--undivided` keeps its figures in a file, and uses them again.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from pathlib import Path
from typing import TypedDict

import numpy as np
from threadpoolctl import threadpool_limits

from benchmarks.stages import is_met
from gridaccord import Study

START = "2020-10-05T00:00:00Z"
MOST_DIFFERENCE = 0.005
LEAST_SPEED_UP_PER_WORKER = 0.8


class Figures(TypedDict):
    cpu_s: float
    wall_s: float
    totals: dict[str, float]
    cost_by_day: list[float]


def measured(repository: Path, days: int, part_days: int | None = None, workers: int | None = None) -> Figures:
    study = Study(repository, commitment=True, start=START, intervals=24 * days, part_days=part_days)
    started_cpu_s = time.process_time()
    started_s = time.monotonic()
    with threadpool_limits(1):
        result = study.simulate(workers=workers)
    return Figures(
        cpu_s=time.process_time() - started_cpu_s,
        wall_s=time.monotonic() - started_s,
        totals=dict(result.totals),
        cost_by_day=result.costs.to_numpy().reshape(days, -1).sum(axis=1).tolist(),
    )


def _undivided(repository: Path, days: int, file: Path | None) -> Figures:
    if file and file.exists():
        figures: Figures = json.loads(file.read_text(encoding="utf-8"))
        if len(figures["cost_by_day"]) != days:
            sys.exit(f"{file} has another number of days; give a new file")
        return figures
    figures = measured(repository, days)
    if file:
        file.write_text(json.dumps(figures), encoding="utf-8")
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("repository", type=Path, metavar="RTS-GMLC")
    parser.add_argument("--undivided", type=Path, metavar="FILE.json")
    parser.add_argument("--weeks", type=int, default=8)
    parser.add_argument("--parts", type=int, default=4)
    parser.add_argument("--workers", type=int, default=2)
    arguments = parser.parse_args()
    days = 7 * arguments.weeks
    part_days = -(-days // arguments.parts)
    whole = _undivided(arguments.repository, days, arguments.undivided)
    divided = measured(arguments.repository, days, part_days, arguments.workers)
    print(f"{'':10}{'net cost':>14} {'shed MWh':>9} {'seconds':>8}  cost of each part's days")
    for name, figures, seconds in (("undivided", whole, whole["cpu_s"]), ("in parts", divided, divided["wall_s"])):
        totals = figures["totals"]
        costs = " ".join(f"{cost:,.0f}" for cost in np.add.reduceat(figures["cost_by_day"], range(0, days, part_days)))
        print(f"{name:10}{totals['net_cost']:14,.0f} {totals['shed_mwh']:9,.1f} {seconds:8.0f}  {costs}")
    difference = divided["totals"]["net_cost"] / whole["totals"]["net_cost"] - 1
    speed_up = whole["cpu_s"] / divided["wall_s"]
    met = [
        is_met(f"the cost differs by {difference:+.2%}", abs(difference) <= MOST_DIFFERENCE),
        is_met(f"parts are {speed_up:.2f} times as fast", speed_up >= LEAST_SPEED_UP_PER_WORKER * arguments.workers),
    ]
    sys.exit(not all(met))


if __name__ == "__main__":
    main()

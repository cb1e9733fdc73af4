"""Compare the day-ahead stage with a central program, on the twelve days of RTS-GMLC in PGLib-UC.

    python -m benchmarks.commitment [--days 2020-01-27 ...] [--nodes 0] [--secure]
    python -m benchmarks.commitment --beside-pypsa case_ACTIVSg2000.m

Each day has 24 hours, three regions, the reserve, and the limits of lines. The cost and the limits of units are
computed from the market's dispatch by `central_commitment`. The cost is compared with a lower bound of the central
optimum, so the true difference is smaller. `--secure` adds N-1 and losses to the stage only, to show its time.

`--beside-pypsa` plans a day of a large MATPOWER case instead, as `large_commitment` describes.
"""

from __future__ import annotations

import argparse
import runpy
import sys
import time
from datetime import UTC
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np

from benchmarks import central_commitment as central
from benchmarks.large_commitment import compare_with_pypsa
from gridaccord.scenario.cases import run_intervals
from gridaccord.studies.clearing.study import Settings, Study
from topology.grid import Case, Grid

HOURS = 24
MOST_EXCESS = 0.01
CONVERT = Path(__file__).parent.parent / "examples" / "rts_gmlc" / "convert.py"


class Found(NamedTuple):
    """What the market's dispatch costs and breaks, and the CPU time and the size of the messages of the stage.

    `bound` is the one that the stage gives for its first day and its look-ahead.
    """

    cost: float
    broken: list[str]
    highest_price: float
    seconds: float
    bytes_sent: int
    bound: float


def staged(case: Case, instance: central.Instance, hours: int, settings: Settings) -> Found:
    """Plan and clear the first hours of a case, and judge the dispatch by the instance."""
    intervals = run_intervals(case, case.grid.name, hours)
    started, study = time.process_time(), Study(case, settings, intervals)
    assert study.day_ahead is not None
    plans = [{row.unit: row.reserve_mw for row in study.day_ahead.plan_rows(one)} for one in intervals]
    seconds, results = time.process_time() - started, [study.couple(one) for one in intervals]
    dispatch = [{unit["unit"]: unit["dispatched_mw"] for unit in result.dispatch} for result in results]
    broken = [f"{power['name']} in {one.interval.time}" for one in results for power in (*one.shed, *one.violations)]
    broken += [
        f"reserve in hour {hour}"
        for hour, one in enumerate(plans)
        if sum(one.values()) < instance["reserves"][hour] - 1e-5
    ]
    cost = 0.0
    for name, unit in instance["thermal_generators"].items():
        power_mw, reserve_mw = ([one[name] for one in table] for table in (dispatch, plans))
        broken += [f"{name}: {limit}" for limit in central.broken_limits(unit, power_mw, reserve_mw)]
        cost += central.cost(unit, power_mw)
    report = study.day_ahead.report()
    lmp_max = max(one.figures["lmp_max"] for one in results)
    return Found(cost, broken, lmp_max, seconds, report.bytes, report.plans[0]["bound"])


def network_of(grid: Grid) -> central.Network:
    """Return the factors of a grid in PGLib's convention, by dense linear algebra."""
    ends = np.zeros((len(grid.branches), len(grid.buses)))
    for row, line in zip(ends, grid.branches, strict=True):
        row[grid.bus_position[line.from_bus]], row[grid.bus_position[line.to_bus]] = 1, -1
    susceptance = np.array([one.reactance_pu / (one.resistance_pu**2 + one.reactance_pu**2) for one in grid.branches])
    weighted = ends * susceptance[:, None]
    factors, demand_mw = weighted @ np.linalg.pinv(ends.T @ weighted), np.array([bus.demand_mw for bus in grid.buses])
    by_angle_mw = grid.base_mva * susceptance * np.radians([one.angle_max_deg or np.inf for one in grid.branches])
    limit_mw = np.minimum([one.ratings.normal_mw or np.inf for one in grid.branches], by_angle_mw)
    of_unit = {unit.id: factors[:, grid.bus_position[unit.bus]] for unit in grid.resources}
    return central.Network(of_unit, factors @ demand_mw / demand_mw.sum(), limit_mw)


def main() -> None:
    example = runpy.run_path(str(CONVERT))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--days", nargs="+", default=sorted(one.stem for one in example["INSTANCES"].glob("*.json")))
    parser.add_argument(
        "--nodes", type=int, default=0, help="nodes of the central search; with 0, the bound is the relaxation"
    )
    parser.add_argument("--secure", action="store_true", help="add N-1 and losses, and compare with nothing")
    parser.add_argument(
        "--beside-pypsa", type=Path, metavar="FILE", help="plan a day of this case, and let PyPSA do so"
    )
    arguments = parser.parse_args()
    if arguments.beside_pypsa:
        sys.exit(not compare_with_pypsa(arguments.beside_pypsa))
    settings = Settings(commitment=True, security="n-1" if arguments.secure else (), losses=arguments.secure)
    print("day              cost      bound  above  central  broken  top price  CPU s    kB")
    excesses, broken = [], []
    for day in arguments.days:
        case, instance = example["convert"](day, 1.0, UTC), example["read_instance"](day)
        found, comparison = staged(case, instance, HOURS, settings), f"{'-':>10} {'-':>6} {'-':>8}"
        if not arguments.secure:
            best = central.solve(instance, HOURS, network_of(case.grid), 1e-3, arguments.nodes)
            excesses.append(found.cost / best.bound - 1)
            comparison = f"{best.bound:10,.0f} {excesses[-1]:6.2%} {f'{best.cost:,.0f}' if best.cost else '-':>8}"
        broken += [f"{day}: {limit}" for limit in found.broken]
        figures = (
            f"{len(found.broken):7} {found.highest_price:10.2f} {found.seconds:6.1f} {found.bytes_sent / 1e3:5.0f}"
        )
        print(f"{day} {found.cost:10,.0f} {comparison} {figures}", flush=True)
    if excesses:
        print(f"cost above the bound: mean {fmean(excesses):.2%}, most {max(excesses):.2%}")
    print(f"broken limits: {len(broken)}", *broken[:10], sep="\n")
    sys.exit(bool(broken) or (bool(excesses) and fmean(excesses) > MOST_EXCESS))


if __name__ == "__main__":
    main()

"""Compare the day-ahead stage with the central optimum, on random cases with three regions.

    python -m benchmarks.random_commitment [--cases 100]

Each region has two to four units, wind and a bus. Three lines join the buses. A case lasts 8 to 36 hours, so the
longest have two days. `central_commitment` solves it as a whole, and computes the cost of the market's dispatch. That
cost is compared with the central search's bound, which is within 0.1 % of the optimum. Cases without a solution are
left out.
"""

from __future__ import annotations

import argparse
import json
import math
import random
import sys
from collections.abc import Iterator
from dataclasses import replace
from itertools import count, islice
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from benchmarks import central_commitment as central
from benchmarks.commitment import Found, network_of, staged
from gridaccord.studies.clearing.study import Settings
from topology.case_files import read_case
from topology.grid import Branch, Bus, Case, Ratings
from topology.series import Series

REGIONS = ("north", "east", "south")
MOST_MEAN, MOST_WORST = 0.01, 0.03
_HOURS = (8, 8, 12, 12, 24, 36)
_CENTRAL_GAP = 1e-3


class Compared(NamedTuple):
    seed: int
    hours: int
    found: Found
    best: central.Central

    @property
    def excess(self) -> float:
        """The share by which the stage costs more than the proven bound of the central optimum."""
        return self.found.cost / self.best.bound - 1

    @property
    def is_bound_true(self) -> bool:
        return self.best.cost is not None and self.found.bound <= self.best.cost * (1 + 1e-6)


def _unit(draw: random.Random, is_on: bool) -> dict[str, Any]:
    most = draw.choice((40, 60, 100, 150, 250))
    least, price, down = round(most * draw.uniform(0.2, 0.6)), draw.randint(15, 90), draw.randint(1, 6)
    at_least, ramp = least * price * draw.uniform(1, 1.6), round(most * draw.choice((0.3, 0.5, 1)))
    hot = most * draw.randint(2, 40)
    return {
        "must_run": 0,
        "power_output_minimum": least,
        "power_output_maximum": most,
        **{f"ramp_{way}_limit": ramp for way in ("up", "down")},
        **{f"ramp_{step}_limit": max(least, ramp) for step in ("startup", "shutdown")},
        "time_up_minimum": draw.randint(1, 6),
        "time_down_minimum": down,
        "unit_on_t0": int(is_on),
        "power_output_t0": is_on * least,
        "time_up_t0": is_on * draw.randint(1, 8),
        "time_down_t0": (not is_on) * draw.randint(1, 8),
        "startup": [{"lag": down, "cost": hot}, {"lag": down + 3, "cost": round(1.5 * hot)}],
        "piecewise_production": [
            {"mw": least + mw, "cost": at_least + mw * price * (1 + mw / most / 4)}
            for mw in (0, (most - least) / 2, most - least)
        ],
    }


def random_case(seed: int) -> tuple[central.Instance, Case]:
    """Return an instance of PGLib-UC, and the same as a case with a grid."""
    draw = random.Random(seed)
    hours, phase = draw.choice(_HOURS), draw.uniform(-1, 1)
    units = {f"{bus}-{number}": _unit(draw, number % 2 == 0) for bus in REGIONS for number in range(draw.randint(2, 4))}
    total_mw = sum(unit["power_output_maximum"] for unit in units.values())
    shape = (0.5 - 0.17 * math.cos(phase + 2 * math.pi * hour / min(hours, 24)) for hour in range(hours))
    demand = [round(total_mw * (share + draw.uniform(-0.04, 0.04)), 1) for share in shape]
    winds = {f"{bus}-wind": [round(total_mw * draw.uniform(0, 0.05), 1) for _ in demand] for bus in REGIONS}
    instance = {
        "time_periods": hours,
        "demand": demand,
        "reserves": [round(0.03 * mw, 1) for mw in demand],
        "thermal_generators": units,
        "renewable_generators": {
            name: {"power_output_minimum": [0] * hours, "power_output_maximum": most} for name, most in winds.items()
        },
    }
    with TemporaryDirectory() as folder:
        (file := Path(folder) / "day.json").write_text(json.dumps(instance))
        case = read_case(file)
    weights = [draw.uniform(1, 2) for _ in REGIONS]
    buses = tuple(Bus(bus, weight / sum(weights), area=bus) for bus, weight in zip(REGIONS, weights, strict=True))
    lines = tuple(
        Branch(f"{near}-{far}", near, far, 0.0, 0.1, ratings=Ratings(round(total_mw * draw.uniform(0.06, 0.25))))
        for near, far in zip(REGIONS, REGIONS[1:] + REGIONS[:1], strict=True)
    )
    placed = tuple(replace(unit, bus=unit.id.partition("-")[0]) for unit in case.grid.resources)
    columns = {key: values for key, values in case.table.columns.items() if key[0] != "demand"}
    (demand_mw,) = case.table.of_element("demand").values()
    columns |= {("demand", bus.id): bus.demand_mw * demand_mw for bus in buses}
    grid = replace(case.grid, buses=buses, branches=lines, resources=placed)
    return instance, replace(case, grid=grid, series=Series(case.table.times, columns))


def comparisons(first_seed: int = 0) -> Iterator[Compared]:
    """Yield the result of each case that has a solution."""
    for seed in count(first_seed):
        instance, case = random_case(seed)
        hours = instance["time_periods"]
        best = central.solve(instance, hours, network_of(case.grid), _CENTRAL_GAP, 100_000)
        if best.cost is not None:
            yield Compared(seed, hours, staged(case, instance, hours, Settings(commitment=True)), best)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", type=int, default=100)
    found = []
    print("seed hours       cost    optimum  above  printed bound  broken  CPU s")
    for one in islice(comparisons(), parser.parse_args().cases):
        found.append(one)
        figures = f"{one.found.cost:10,.0f} {one.best.bound:10,.0f} {one.excess:6.2%} {one.found.bound:14,.0f}"
        print(f"{one.seed:4} {one.hours:5} {figures} {len(one.found.broken):7} {one.found.seconds:6.1f}", flush=True)
    mean, worst = fmean(one.excess for one in found), max(one.excess for one in found)
    untrue, broken = sum(not one.is_bound_true for one in found), sum(len(one.found.broken) for one in found)
    below = fmean(1 - one.found.bound / one.best.bound for one in found)
    print(f"cost above the optimum: mean {mean:.2%}, worst {worst:.2%}; broken limits: {broken}")
    print(f"printed bounds: {below:.2%} below the optimum on average; above it: {untrue}")
    sys.exit(mean > MOST_MEAN or worst > MOST_WORST or bool(untrue or broken))


if __name__ == "__main__":
    main()

"""A market that couples within a second: three regions of two buses each, in a ring whose tie-lines may be congested.

A seed determines the offers. The reference is the optimum of one central market, solved separately.
"""

from __future__ import annotations

import csv
import random
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from coordinator.market.offers import MarketRules, Offer, Step, build_book, tabulate
from tests.coordinator.interval.test_intervals import Hour
from tests.coordinator.node.consortium_harness import REGIONS
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.regions import RegionCut, cut_network

OPENS_S, DURATION_S = 1_580_083_200, 60
_MEGA = _MICRO = 10**6
_CASE = """\
function mpc = ring
mpc.version = '2';
mpc.baseMVA = 100;
mpc.bus = [
    1 3 0 0 0 0 1 1 0 110 1 1.1 0.9;
    2 1 40 0 0 0 1 1 0 110 1 1.1 0.9;
    3 2 0 0 0 0 1 1 0 110 1 1.1 0.9;
    4 1 60 0 0 0 1 1 0 110 1 1.1 0.9;
    5 2 0 0 0 0 1 1 0 110 1 1.1 0.9;
    6 1 50 0 0 0 1 1 0 110 1 1.1 0.9;
];
mpc.gen = [
    1 0 0 0 0 1 100 1 120 0;
    3 0 0 0 0 1 100 1 120 0;
    5 0 0 0 0 1 100 1 120 0;
];
mpc.branch = [
    1 2 0 0.10 0 80 0 0 0 0 1 -360 360;
    3 4 0 0.12 0 80 0 0 0 0 1 -360 360;
    5 6 0 0.15 0 80 0 0 0 0 1 -360 360;
    2 3 0 0.20 0 30 0 0 0 0 1 -360 360;
    4 5 0 0.25 0 30 0 0 0 0 1 -360 360;
    6 1 0 0.30 0 30 0 0 0 0 1 -360 360;
];
mpc.gencost = [
    2 0 0 2 20 0;
    2 0 0 2 30 0;
    2 0 0 2 40 0;
];
"""
LOADS = {"north": "load-2", "south": "load-4", "west": "load-6"}
"""The load of each region."""
_REGION_OF_BUS = {"1": "north", "2": "north", "3": "south", "4": "south", "5": "west", "6": "west"}


def write_grid(folder: Path) -> dict[str, Any]:
    """Write the grid files into a folder, and return the section `intervals` for a consortium file there."""
    (folder / "ring.m").write_text(_CASE, encoding="utf-8")
    with (folder / "regions.csv").open("w", encoding="utf-8") as stream:
        writer = csv.writer(stream)
        writer.writerow(["bus", "region"])
        writer.writerows(_REGION_OF_BUS.items())
    times = {"opens": "2020-01-27T00:00:00+00:00", "duration_s": DURATION_S}
    # Tests recompute balances from bills alone, so the neutral account is never evened out; see `test_recovery`.
    return {"grid": "ring.m", "regions": "regions.csv", "recovery_threshold": 10**15, **times}


@cache
def _cut(folder: Path) -> tuple[RegionCut, dict[str, int], dict[str, str]]:
    """Return the cut grid, the positions of its buses, and the bus of each resource. `init` names the resources so."""
    grid = read_case(folder / "ring.m").grid
    network = build_dc_network(grid)
    cut = cut_network(network, tuple(_REGION_OF_BUS[bus] for bus in network.bus_ids))
    resources = {f"unit-{unit.id}": unit.bus for unit in grid.resources}
    resources |= {f"load-{bus.id}": bus.id for bus in grid.buses if bus.demand_mw}
    return cut, dict(grid.bus_position), resources


def cut_grid(folder: Path) -> RegionCut:
    """Return the grid, cut into its regions."""
    return _cut(folder)[0]


def interval_of(number: int) -> Interval:
    """Return an interval of the market, counted from 0."""
    return Interval(OPENS_S + number * DURATION_S, DURATION_S)


def curves_of(folder: Path, rng: random.Random) -> dict[str, dict[str, Curve]]:
    """Return the offers by region and resource: fixed loads, and units in two steps of rising price."""
    _, _, resources = _cut(folder)
    found: dict[str, dict[str, Curve]] = {name: {} for name in REGIONS}
    for name, bus in sorted(resources.items()):
        if name.startswith("load-"):
            curve = Curve(-rng.randint(20 * _MEGA, 60 * _MEGA), ())
        else:
            price = rng.randint(10 * _MICRO, 50 * _MICRO)
            dearer = price + rng.randint(1, 20 * _MICRO)
            widths = (rng.randint(30 * _MEGA, 60 * _MEGA), rng.randint(30 * _MEGA, 60 * _MEGA))
            curve = Curve(0, (Step(widths[0], price), Step(widths[1], dearer)))
        found[_REGION_OF_BUS[bus]][name] = curve
    return found


def optimum_of(folder: Path, curves: Mapping[str, Mapping[str, Curve]]) -> float:
    """Return the objective of one central market, in micro-units per hour."""
    cut, position, resources = _cut(folder)
    rules = MarketRules()
    named = [(name, curve) for region in curves.values() for name, curve in region.items()]
    offers = [Offer(name, resources[name], curve.fixed_w, curve.steps) for name, curve in named]
    book = build_book(offers, {}, position, rules)
    central = solve_central(Problem(cut.network, tabulate(book, rules).steps, rules))
    return central.objective_micro_per_h - book.fixed_cost_micro_per_h


def small_hours(folder: Path, seed: int, count: int) -> tuple[tuple[str, ...], list[Hour]]:
    """Return the regions in their order, and `count` intervals with their offers and optimum."""
    cut, _, resources = _cut(folder)
    names, rng, found = cut.interconnection.region_names, random.Random(seed), []
    for number in range(count):
        curves = curves_of(folder, rng)
        regions = [{name: (resources[name], curve) for name, curve in curves[region].items()} for region in names]
        found.append((interval_of(number), regions, optimum_of(folder, curves)))
    return names, found

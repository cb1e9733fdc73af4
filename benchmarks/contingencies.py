"""The overloads after each outage of a branch, compared with pypowsybl's DC security analysis in its fast mode.

    python -m benchmarks.contingencies [--cases 14_ieee,118_ieee]

Both get the optimal dispatch of the intact grid, and limits that are 5 % above the normal ratings. pypowsybl imports
the MATPOWER tables itself. Outages that split the grid are left out. CPU time starts once the grid is in memory.
"""

from __future__ import annotations

import time
from collections import Counter
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import typer
from scipy.io import savemat

from benchmarks.cases import Column, Criterion, Row, case_path, conclude, print_table, progress, read_case, values
from coordinator.market.central import rounded_clearing, solve_central_flowgates
from coordinator.market.clearing import Problem
from coordinator.market.costs import offer_from_cost
from coordinator.market.direct.overloads import overloads
from coordinator.market.offers import MarketRules, build_book, tabulate
from topology.arrays import FloatArray
from topology.dc import build_dc_network
from topology.grid import Case, Grid, Ratings
from topology.matpower.reading import read_tables
from topology.units import W_PER_MW, watts

pypowsybl: Any = import_module("pypowsybl")  # Its type hints omit its public functions.
_CASES = "5_pjm,14_ieee,24_ieee_rts,30_ieee,39_epri,57_ieee,89_pegase,118_ieee,162_ieee_dtc,300_ieee,2869_pegase"
_HEADROOM, _SAME_MW = 1.05, 1e-3
_COLUMNS = (
    Column("case", "case"),
    Column("outages", "outages"),
    Column("overloads", "overloads"),
    Column("found by one only", "unmatched"),
    Column("largest difference MW", "difference", ".1e"),
    Column("CPU s", "cpu_s", ".2f"),
    Column("pypowsybl CPU s", "peer_s", ".2f"),
)


def _optimal_injection_w(case: Case) -> FloatArray:
    grid, rules, costs = case.grid, MarketRules(), {cost.resource: cost for cost in case.costs}
    offers = [offer_from_cost(unit, costs.get(unit.id)) for unit in grid.resources if unit.in_service]
    demand_w = {bus.id: watts(bus.demand_mw + bus.shunt_mw) for bus in grid.buses}
    steps = tabulate(build_book(offers, demand_w, grid.site_position, rules), rules).steps
    problem = Problem(build_dc_network(grid), steps, rules)
    return rounded_clearing(problem, solve_central_flowgates(problem)).injection_w(problem).astype(np.float64)


def _peer_network(name: str, grid: Grid, injection_w: FloatArray) -> tuple[Any, dict[str, str]]:
    """Return pypowsybl's network with this dispatch and our limits, and its id for each of our branches."""
    bus, gen, branch = (table.values.copy() for table in read_tables(case_path(name), "bus", "gen", "branch"))
    bus[:, 2], bus[:, 4], gen[:, 1], branch[:, 5:8] = -injection_w / W_PER_MW, 0, 0, 0
    with TemporaryDirectory() as folder:
        tables = {"version": "2", "baseMVA": grid.base_mva, "bus": bus, "gen": gen, "branch": branch}
        savemat(path := Path(folder) / "case.mat", {"mpc": tables})
        network = pypowsybl.network.load(str(path))
    known, seen, ids = set(network.get_branches().index), Counter[str](), {}
    for one in grid.branches:
        kinds = ("TWT", "LINE") if one.transformer else ("LINE", "TWT")
        stem = next(stem for kind in kinds if (stem := f"{kind}-{one.from_bus}-{one.to_bus}") in known)
        ids[one.id] = f"{stem}#{seen[stem] - 1}" if seen[stem] else stem
        seen[stem] += 1
    rated = [one for one in grid.branches if one.ratings.emergency_mw is not None]
    same = {"side": "ONE", "name": "permanent", "type": "ACTIVE_POWER", "acceptable_duration": -1}
    network.create_operational_limits(
        element_id=[ids[one.id] for one in rated],
        value=[one.ratings.emergency_mw for one in rated],
        **{key: [value] * len(rated) for key, value in same.items()},
    )
    return network, ids


def _peer_overloads(network: Any, outages: list[str]) -> dict[tuple[str, str], float]:
    analysis = pypowsybl.security.create_analysis()
    analysis.add_single_element_contingencies(outages)
    flow = pypowsybl.loadflow.Parameters(dc=True, distributed_slack=False)
    parameters = pypowsybl.security.Parameters(flow, provider_parameters={"dcFastMode": "true"})
    found = analysis.run_dc(network, parameters).limit_violations
    return dict(zip(found.index, found["value"].abs(), strict=True))


def measure(name: str) -> Row:
    """Return the comparison for one PGLib case."""
    case = read_case(name).with_convention("matpower")
    injection_w = _optimal_injection_w(case)
    rated = (
        replace(one, ratings=Ratings(mw and mw * _HEADROOM), angle_min_deg=None, angle_max_deg=None)
        for one in case.grid.branches
        for mw in one.ratings[:1]
    )
    grid = replace(case.grid, branches=tuple(rated), security="n-1")
    started = time.process_time()
    found = overloads(grid, injection_w)
    cpu_s, (network, ids) = time.process_time() - started, _peer_network(name, grid, injection_w)
    outages = [ids[one.id] for one in grid.branches if one.in_service and one.id not in found.left_out]
    started = time.process_time()
    theirs, peer_s = _peer_overloads(network, outages), time.process_time() - started
    ours = {(ids.get(one.outage, ""), ids[one.branch]): abs(one.flow_mw) for one in found.found}
    limit_mw = {ids[one.id]: one.ratings.emergency_mw for one in grid.branches}
    alone = {key: mw for key, mw in (ours | theirs).items() if key not in ours or key not in theirs}
    return {
        "case": name,
        "outages": len(outages),
        "overloads": len(ours),
        "unmatched": sum(mw - (limit_mw[branch] or 0) > _SAME_MW for (_, branch), mw in alone.items()),
        "difference": max((abs(ours[key] - theirs[key]) for key in ours.keys() & theirs.keys()), default=0.0),
        "cpu_s": cpu_s,
        "peer_s": peer_s,
    }


def main(cases: str = _CASES) -> None:
    """Compare the overloads after outages with pypowsybl's."""
    rows = []
    for name in cases.split(","):
        progress(name)
        rows.append(measure(name))
    print_table("Overloads after outages", _COLUMNS, rows)
    unmatched, difference = sum(values(rows, "unmatched")), max(values(rows, "difference"))
    share = next(values(rows[-1:], "cpu_s")) / next(values(rows[-1:], "peer_s"))
    conclude(
        [
            Criterion("both find the same overloads", unmatched == 0, f"{unmatched:.0f} differ"),
            Criterion("flows agree within 1 kW", difference <= _SAME_MW, f"{difference:.1e} MW"),
            Criterion("at most a third of the CPU time on the last case", share <= 1 / 3, f"{share:.2f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)

"""The overloads after each outage of a branch, compared with pypowsybl's DC security analysis in its fast mode.

    python -m benchmarks.contingencies [--cases 14_ieee,118_ieee]

Both get the optimal dispatch of the intact grid, and limits that are 5 % above the normal ratings. pypowsybl imports
the MATPOWER tables itself. Outages that split the grid are left out. CPU time starts once the grid is in memory.

    python -m benchmarks.contingencies --secured [--cases 118_ieee,300_ieee]

With `--secured`, each case gets an HVDC link from its cheapest bus to its dearest, and a study secures all units and
the link. pypowsybl checks the dispatch with its default parameters. Its slack is then distributed by `max_mw`, among
the units that run and have room. So the study lets all units run, and keeps their part of the largest outage free.
"""

from __future__ import annotations

import time
import warnings
from collections import Counter
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import typer
from scipy.io import savemat

import gridaccord
from benchmarks.cases import Column, Criterion, Row, case_path, conclude, print_table, progress, read_case, values
from coordinator.market.central import rounded_clearing, solve_central_flowgates
from coordinator.market.clearing import Problem
from coordinator.market.costs import offer_from_cost
from coordinator.market.direct.overloads import overloads
from coordinator.market.offers import MarketRules, build_book, tabulate
from topology.arrays import FloatArray
from topology.dc import build_dc_network
from topology.grid import Case, ControllableLink, Grid, Ratings, load_name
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


_SECURED_CASES = "73_ieee_rts__api,118_ieee,300_ieee"
_LINK = "hvdc"
_LINK_SHARE_OF_DEMAND = 0.03
_LEAST_RUNNING_MW = 1.0
_SECURED_COLUMNS = (
    Column("case", "case"),
    Column("outages", "outages"),
    Column("overloads, unsecured", "unsecured"),
    Column("of these after the link's outage", "of_link"),
    Column("worst MW", "unsecured_mw", ".1f"),
    Column("overloads, secured", "secured"),
    Column("limits that bind", "binding"),
    Column("their flows differ by, MW", "difference", ".1e"),
    Column("shed MW", "shed_mw", ".1f"),
    Column("overloads, secured without headroom", "full"),
    Column("worst MW", "full_mw", ".1f"),
)


def _optimal_injection_w(case: Case) -> FloatArray:
    grid, rules, costs = case.grid, MarketRules(), {cost.resource: cost for cost in case.costs}
    offers = [offer_from_cost(unit, costs.get(unit.id)) for unit in grid.resources if unit.in_service]
    demand_w = {bus.id: watts(bus.demand_mw + bus.shunt_mw) for bus in grid.buses}
    steps = tabulate(build_book(offers, demand_w, grid.site_position, rules), rules).steps
    problem = Problem(build_dc_network(grid), steps, rules)
    return rounded_clearing(problem, solve_central_flowgates(problem)).injection_w(problem).astype(np.float64)


def _peer_network(
    name: str, grid: Grid, demand_mw: FloatArray, unit_mw: FloatArray | float = 0.0
) -> tuple[Any, dict[str, str]]:
    """Return pypowsybl's network with this dispatch and our limits, and its id for each of our branches."""
    bus, gen, branch = (table.values.copy() for table in read_tables(case_path(name), "bus", "gen", "branch"))
    bus[:, 2], bus[:, 4], gen[:, 1], branch[:, 5:8] = demand_mw, 0, unit_mw, 0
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
    cpu_s, (network, ids) = time.process_time() - started, _peer_network(name, grid, -injection_w / W_PER_MW)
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


def _studied(case: Case, security: str = "") -> gridaccord.StudyResult:
    with warnings.catch_warnings(action="ignore"):
        return gridaccord.Study(case, security=security, minimums="kept", devices={"flexible_share": 0}).simulate()


def _with_link(case: Case) -> Case:
    prices = _studied(case).lmp.iloc[0]
    most_mw = round(_LINK_SHARE_OF_DEMAND * sum(bus.demand_mw for bus in case.grid.buses))
    link = ControllableLink(_LINK, str(prices.idxmin()), str(prices.idxmax()), 0, most_mw)
    return replace(case, grid=replace(case.grid, links=(link,)))


def _with_headroom(case: Case) -> Case:
    """Return the case in which each unit that can move runs, states its size as its share, and has room for it."""
    sizes_mw = {unit.id: unit.max_mw for unit in case.grid.producers if unit.min_mw < unit.max_mw}
    largest_mw = max(unit.max_mw for unit in case.grid.producers)
    usable = 1 - largest_mw / (sum(sizes_mw.values()) - largest_mw)
    units = (
        replace(unit, min_mw=max(unit.min_mw, _LEAST_RUNNING_MW), max_mw=usable * size_mw, pickup_share=size_mw)
        if (size_mw := sizes_mw.get(unit.id))
        else unit
        for unit in case.grid.resources
    )
    return replace(case, grid=replace(case.grid, resources=tuple(units)))


def _add_peer_link(network: Any, link: ControllableLink, flow_mw: float) -> None:
    buses = [f"BUS-{bus}" for bus in (link.from_bus, link.to_bus)]
    network.create_vsc_converter_stations(
        id=["rectifier", "inverter"],
        voltage_level_id=network.get_bus_breaker_view_buses().voltage_level_id[buses].tolist(),
        bus_id=buses,
        loss_factor=[0.0, 0.0],
        voltage_regulator_on=[False, False],
        target_q=[0.0, 0.0],
    )
    network.create_hvdc_lines(
        id=link.id,
        converter_station1_id="rectifier",
        converter_station2_id="inverter",
        converters_mode="SIDE_1_RECTIFIER_SIDE_2_INVERTER",
        r=0.0,
        nominal_v=400.0,
        max_p=float(link.max_mw),
        target_p=max(flow_mw, 0.0),
    )


def _peer_excess_mw(name: str, grid: Grid, result: gridaccord.StudyResult) -> dict[tuple[str, str], float]:
    """Return each flow's MW beyond its limit after each outage of a unit or the link, by our names of both."""
    dispatch_mw = result.dispatch.iloc[0]
    demand_mw = np.array([-dispatch_mw.get(load_name(bus.id), 0.0) for bus in grid.buses])
    unit_mw = np.array([dispatch_mw.get(unit.id, 0.0) for unit in grid.resources])
    network, ids = _peer_network(name, grid, demand_mw, unit_mw)
    _add_peer_link(network, grid.links[0], result.flows[_LINK].iloc[0])
    outages = {_LINK: f"link-{_LINK}"}
    seen = Counter[str]()
    for unit in grid.resources:
        if unit in grid.producers:
            outages[f"GEN-{unit.bus}" + (f"#{seen[unit.bus] - 1}" if seen[unit.bus] else "")] = f"unit-{unit.id}"
        seen[unit.bus] += 1
    rated = {ids[one.id]: (one.id, mw) for one in grid.branches if one.in_service and (mw := one.ratings.emergency_mw)}
    analysis = pypowsybl.security.create_analysis()
    analysis.add_single_element_contingencies([*outages])
    analysis.add_monitored_elements(branch_ids=[*rated])
    found = analysis.run_dc(network)
    statuses = [one.status.name for one in found.post_contingency_results.values()]
    if len(statuses) != len(outages) or set(statuses) - {"CONVERGED", "NO_IMPACT"}:
        raise RuntimeError(f"{name}: pypowsybl has not solved all {len(outages)} outages: {Counter(statuses)}")
    return {
        (rated[branch][0], outages[outage]): abs(flow_mw) - rated[branch][1]
        for (outage, _, branch), flow_mw in found.branch_results["p1"].items()
        if outage
    }


def measure_secured(name: str) -> Row:
    """Return what pypowsybl finds with and without security against units and links, for one PGLib case."""
    case = _with_link(read_case(name).with_convention("matpower"))
    with_headroom = _with_headroom(case)
    secured = _studied(with_headroom, "units,links")
    results = {"unsecured": _studied(with_headroom), "secured": secured, "full": _studied(case, "units,links")}
    excess_mw = {key: _peer_excess_mw(name, case.grid, result) for key, result in results.items()}
    prices = secured.shadow_prices.iloc[0]
    binding = [
        abs(mw)
        for (branch, outage), mw in excess_mw["secured"].items()
        if f"branch {branch} after the outage of {outage}" in prices
    ]
    return {
        "case": name,
        "outages": len(case.grid.producers) + 1,
        **{key: sum(mw > _SAME_MW for mw in own.values()) for key, own in excess_mw.items()},
        **{f"{key}_mw": max(0.0, *own.values()) for key, own in excess_mw.items()},
        "of_link": sum(mw > _SAME_MW for (_, outage), mw in excess_mw["unsecured"].items() if _LINK in outage),
        "binding": len(binding),
        "difference": max(binding, default=np.inf),
        "shed_mw": secured.totals["shed_mwh"],
    }


def _check_secured(cases: str) -> None:
    rows = []
    for name in cases.split(","):
        progress(name)
        rows.append(measure_secured(name))
    print_table("Outages of units and links, in pypowsybl", _SECURED_COLUMNS, rows)
    fewest = min(values(rows, "unsecured"))
    left = sum(values(rows, "secured"))
    difference = max(values(rows, "difference"))
    conclude(
        [
            Criterion("each unsecured dispatch has overloads", fewest > 0, f"at least {fewest:.0f}"),
            Criterion("no secured dispatch has an overload", left == 0, f"{left:.0f}"),
            Criterion("limits that bind are full within 1 kW", difference <= _SAME_MW, f"{difference:.1e} MW"),
        ]
    )


def main(cases: str = "", secured: bool = False) -> None:
    """Compare the overloads after outages with pypowsybl's."""
    if secured:
        _check_secured(cases or _SECURED_CASES)
        return
    rows = []
    for name in (cases or _CASES).split(","):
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

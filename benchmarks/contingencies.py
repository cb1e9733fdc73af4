"""The overloads after each outage of a branch, compared with pypowsybl's DC security analysis in its fast mode.

    python -m benchmarks.contingencies [--cases 14_ieee,118_ieee]

Both get the optimal dispatch of the intact grid, and limits that are 5 % above the normal ratings. pypowsybl imports
the MATPOWER tables itself. Outages that split the grid are left out. CPU time starts once the grid is in memory.

    python -m benchmarks.contingencies --secured [--cases 118_ieee,rts]

With `--secured`, studies clear PGLib cases as they are published, and each hour of the RTS day, with `n-1` and with
`n-1,units`. pypowsybl then takes each dispatch through every outage of a branch or unit, and distributes the slack as
our rule does: by the market's shares, or else by the units' room. The security check must have listed each overload
that pypowsybl finds. Flows are not compared if the check reports missing power, or if pypowsybl finds no solution.
"""

from __future__ import annotations

import time
import warnings
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import typer
from scipy.io import savemat

import gridaccord
from benchmarks.cases import Column, Criterion, Row, case_path, conclude, print_table, progress, read_case, values
from coordinator.market.central_flowgates import solve_central_flowgates
from coordinator.market.central_solution import rounded_clearing
from coordinator.market.clearing import Problem
from coordinator.market.costs import offer_from_cost
from coordinator.market.offers import MarketRules, build_book, tabulate
from gridaccord.scenario.cases import MarketInterval, market_intervals
from gridaccord.studies.clearing.saved import check_saved_point
from topology.arrays import FloatArray
from topology.dc_builder import build_dc_network
from topology.grid import Case, Grid, Ratings, load_name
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


_SECURED_CASES = (
    "5_pjm,14_ieee,24_ieee_rts,30_ieee,39_epri,57_ieee,60_c,73_ieee_rts,89_pegase,118_ieee,162_ieee_dtc,300_ieee,rts"
)
_RTS_DAY = Path(__file__).parents[1] / "examples/rts_gmlc/2020-01-27"
_SURE_MW = 0.01
_TINY_MW = 2e-4
_SECURED_COLUMNS = (
    Column("case", "case"),
    Column("security", "security"),
    Column("verdict", "verdict"),
    Column("outages compared", "outages"),
    Column("listed with missing power", "lacking"),
    Column("others that pypowsybl cannot solve", "unsolved"),
    Column("its overloads", "overloads"),
    Column("not listed", "unlisted"),
    Column("listed only by us", "unconfirmed"),
    Column("largest difference MW", "difference", ".1e"),
)


def _optimal_injection_w(case: Case) -> FloatArray:
    grid, rules, costs = case.grid, MarketRules(), {cost.resource: cost for cost in case.costs}
    offers = [offer_from_cost(unit, costs.get(unit.id)) for unit in grid.resources if unit.in_service]
    demand_w = {bus.id: watts(bus.demand_mw + bus.shunt_mw) for bus in grid.buses}
    steps = tabulate(build_book(offers, demand_w, grid.site_position, rules), rules).steps
    problem = Problem(build_dc_network(grid), steps, rules)
    return rounded_clearing(problem, solve_central_flowgates(problem)).injection_w(problem).astype(np.float64)


def _published_tables(name: str) -> list[FloatArray]:
    return [table.values.copy() for table in read_tables(case_path(name), "bus", "gen", "branch")]


def _tables_of_hour(grid: Grid, timed: MarketInterval) -> list[FloatArray]:
    """Return the MATPOWER tables of a CSV case. Each unit has the limits that its series give it."""
    buses = [[int(bus.id), 2, 0, 0, 0, 0, 1, 1, 0, bus.base_kv, 1, 1.1, 0.9] for bus in grid.buses]
    buses[0][1] = 3
    units = []
    for unit in grid.resources:
        must_take_mw = timed.must_take_mw.get(unit.id)
        highest_mw = timed.available_mw.get(unit.id, unit.max_mw) if must_take_mw is None else must_take_mw
        lowest_mw = min(must_take_mw or unit.min_mw, highest_mw)
        units.append([int(unit.bus), 0, 0, 999, -999, 1, 100, unit.in_service, highest_mw, lowest_mw, *[0] * 11])
    branches = []
    for line in grid.branches:
        ends = int(line.from_bus), int(line.to_bus)
        branches.append([*ends, 0, line.reactance_pu, 0, 0, 0, 0, line.tap * line.transformer, 0, 1, -360, 360])
    return [np.array(table, dtype=np.float64) for table in (buses, units, branches)]


def _peer_network(
    tables: Sequence[FloatArray], grid: Grid, demand_mw: FloatArray, unit_mw: FloatArray | float = 0.0
) -> tuple[Any, dict[str, str]]:
    """Return pypowsybl's network with this dispatch and our limits, and its id for each of our branches."""
    bus, gen, branch = tables
    bus[:, 2], bus[:, 4], gen[:, 1], branch[:, 5:8] = demand_mw, 0, unit_mw, 0
    with TemporaryDirectory() as folder:
        content = {"version": "2", "baseMVA": grid.base_mva, "bus": bus, "gen": gen, "branch": branch}
        savemat(path := Path(folder) / "case.mat", {"mpc": content})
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
    net_mw = zip(case.grid.buses, (injection_w / W_PER_MW).tolist(), strict=True)
    buses = tuple(replace(bus, demand_mw=-injection_mw, shunt_mw=0.0) for bus, injection_mw in net_mw)
    grid = replace(case.grid, buses=buses, resources=(), branches=tuple(rated), security="n-1")
    started = time.process_time()
    found = check_saved_point(Case(grid))
    cpu_s = time.process_time() - started
    network, ids = _peer_network(_published_tables(name), grid, -injection_w / W_PER_MW)
    outages = [ids[one.id] for one in grid.branches if one.in_service and one.id not in found.left_out]
    started = time.process_time()
    theirs, peer_s = _peer_overloads(network, outages), time.process_time() - started
    ours = {(ids.get(one.outage, ""), ids[one.branch]): abs(one.flow_mw or 0) for one in found.overloads}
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


def _peer_excess_mw(
    tables: Sequence[FloatArray], grid: Grid, dispatch_mw: pd.Series[float], shares: Mapping[str, float]
) -> dict[str, dict[str, float] | None]:
    """Return the overloads after each outage, by our names. They are None if pypowsybl finds no solution."""
    demand_mw = np.array([-dispatch_mw.get(load_name(bus.id), 0.0) for bus in grid.buses])
    # pypowsybl lets no unit respond that has exactly 0 MW.
    unit_mw = np.array([dispatch_mw.get(unit.id, 0.0) or _TINY_MW * (unit.id in shares) for unit in grid.resources])
    network, ids = _peer_network(tables, grid, demand_mw, unit_mw)
    lines = {ids[line.id]: line for line in grid.branches if line.in_service}
    outages = {peer_id: line.id for peer_id, line in lines.items()}
    seen = Counter[str]()
    for unit, (highest_mw, lowest_mw) in zip(grid.resources, tables[1][:, 8:10].tolist(), strict=True):
        peer_id = f"GEN-{unit.bus}" + (f"#{seen[unit.bus] - 1}" if seen[unit.bus] else "")
        seen[unit.bus] += 1
        if unit in grid.producers:
            outages[peer_id] = f"unit-{unit.id}"
        share = shares.get(unit.id, 0.0)
        control: dict[str, float] = {"participate": share > 0, "participation_factor": share} if shares else {}
        if lowest_mw < highest_mw < unit.max_mw:
            # The weather limits the power of a farm, but does not change its size.
            network.update_generators(id=peer_id, max_p=unit.max_mw)
            control["max_target_p"] = highest_mw
        if control:
            network.create_extensions("activePowerControl", id=peer_id, **{"participate": True} | control)
    analysis = pypowsybl.security.create_analysis()
    analysis.add_single_element_contingencies([*outages])
    excess_mw: dict[str, dict[str, float] | None] = dict.fromkeys(outages.values())
    # By default, pypowsybl hides up to 10 % of overload on a line that is full before the outage.
    reporting = pypowsybl.security.IncreasedViolationsParameters(1e-7, 0, 0, 0, 0)
    balance = pypowsybl.loadflow.BalanceType
    slack = (
        balance.PROPORTIONAL_TO_GENERATION_PARTICIPATION_FACTOR
        if shares
        else balance.PROPORTIONAL_TO_GENERATION_REMAINING_MARGIN
    )
    flow = pypowsybl.loadflow.Parameters(balance_type=slack)
    parameters = pypowsybl.security.Parameters(flow, increased_violations_parameters=reporting)
    for peer_id, after in analysis.run_dc(network, parameters).post_contingency_results.items():
        if after.status.name in ("CONVERGED", "NO_IMPACT"):
            overloaded = (row for row in after.limit_violations if row.subject_id in lines)
            excess_mw[outages[peer_id]] = {lines[row.subject_id].id: abs(row.value) - row.limit for row in overloaded}
    return excess_mw


def measure_secured(name: str, security: str) -> Row:
    """Compare the security check with pypowsybl, in each interval of a PGLib case or of `rts`."""
    case = (gridaccord.read_case(_RTS_DAY) if name == "rts" else read_case(name)).with_convention("matpower")
    with warnings.catch_warnings(action="ignore"):
        result = gridaccord.Study(case, security=security, commitment=False, devices={"flexible_share": 0}).simulate()
    assert result.security is not None
    violations = result.security.violations
    counts = Counter(dict.fromkeys(("outages", "lacking", "unsolved", "overloads", "unlisted", "unconfirmed"), 0))
    difference_mw = 0.0
    for timed, (start, dispatch_mw) in zip(market_intervals(case, name), result.dispatch.iterrows(), strict=True):
        listed_mw: dict[str, dict[str, float]] = {}
        for row in violations[violations.index == start].to_dict("records"):
            listed_mw.setdefault(row["outage"], {})[row["branch"]] = row["excess_mw"]
        tables = _tables_of_hour(case.grid, timed) if name == "rts" else _published_tables(name)
        awarded = result.pickup_shares[result.pickup_shares.index == start]
        shares = {str(unit): float(share) for unit, share in awarded.sum().items() if share}
        for outage, theirs_mw in _peer_excess_mw(tables, case.grid, dispatch_mw, shares).items():
            ours_mw = listed_mw.get(outage, {})
            if "" in ours_mw or theirs_mw is None:
                counts["lacking" if "" in ours_mw else "unsolved"] += 1
                continue
            overloaded = {line for line, excess_mw in theirs_mw.items() if excess_mw > _SURE_MW}
            counts["outages"] += 1
            counts["overloads"] += len(overloaded)
            counts["unlisted"] += len(overloaded - ours_mw.keys())
            # pypowsybl omits an overload of the intact grid, unless the outage makes it worse.
            only_ours = ours_mw.keys() - theirs_mw.keys() - listed_mw.get("", {}).keys()
            counts["unconfirmed"] += sum(ours_mw[line] > _SURE_MW for line in only_ours)
            for line in overloaded & ours_mw.keys():
                difference_mw = max(difference_mw, abs(ours_mw[line] - theirs_mw[line]))
    return {
        "case": name,
        "security": security,
        "verdict": result.security.verdict,
        "difference": difference_mw,
        **counts,
    }


def _check_secured(cases: str) -> None:
    rows: list[Row] = []
    for name in cases.split(","):
        progress(name)
        rows += (measure_secured(name, security) for security in ("n-1", "n-1,units"))
    print_table("The security check and pypowsybl", _SECURED_COLUMNS, rows)
    peer_overloads, unlisted, unconfirmed = (sum(values(rows, key)) for key in ("overloads", "unlisted", "unconfirmed"))
    difference_mw = max(values(rows, "difference"))
    conclude(
        [
            Criterion("pypowsybl finds overloads", peer_overloads > 0, f"{peer_overloads:.0f}"),
            Criterion("each of its overloads is listed", unlisted == 0, f"{unlisted:.0f} are not"),
            Criterion("it confirms each listed overload", unconfirmed == 0, f"all but {unconfirmed:.0f}"),
            Criterion("overloads agree within 10 kW", difference_mw <= _SURE_MW, f"{difference_mw:.1e} MW"),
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

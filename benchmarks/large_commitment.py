"""A day of a large MATPOWER case with `day_ahead`, beside PyPSA with HiGHS. Both have one thread and a gap of 1 %.

The load follows a cosine, the costs of starts are drawn, and larger units have longer minimum times. HiGHS takes no
quadratic costs with integers, so both get each cost as a straight line. GridAccord also plans with the true costs.

CPU time counts from the case in memory to the plan. GridAccord's includes the rehearsals, the prices and their
certificate. PyPSA's includes building its model, and is cut off at a multiple of GridAccord's.
"""

from __future__ import annotations

import json
import math
import random
import signal
import subprocess
import sys
import time
from dataclasses import replace
from os import environ
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cases import Column, Row, print_table, progress
from benchmarks.stages import is_met
from benchmarks.studies import ONE_THREAD, PEERS
from gridaccord import Study
from gridaccord.planning.market import market_of
from gridaccord.planning.market_stages import DayPlanner
from topology.case_files import read_case
from topology.grid import Case, CostRow, SeriesRow, UnitRules
from topology.pypsa.writing import write_pypsa

GAP = 0.01
_TIMES_QUICKER = 5
_PATIENCE = 5.5
_PEER_MOST_S = 480
_RAMP_SHARE = 0.6
_COLUMNS = (
    Column("plan", "name"),
    Column("cost", "cost", ",.0f"),
    Column("bound", "bound", ",.0f"),
    Column("CPU s", "cpu_s", ".1f"),
)
Figures = dict[str, float]


def with_day(case: Case) -> Case:
    """Return a case with 24 hours of demand, and rules for each unit with a minimum."""
    draw = random.Random(1)
    shares = [0.765 + 0.135 * math.cos((hour - 17) * math.pi / 12) for hour in range(24)]
    series = tuple(
        SeriesRow(f"2030-07-01T{hour:02}:00:00+00:00", "demand", bus.id, round(share * bus.demand_mw, 3))
        for hour, share in enumerate(shares)
        for bus in case.grid.buses
        if bus.demand_mw
    )
    rules = []
    for unit in case.grid.resources:
        if unit.in_service and 0 < unit.min_mw < unit.max_mw:
            hours = 8 if unit.max_mw > 400 else 4 if unit.max_mw > 100 else 1
            ramp = _RAMP_SHARE * unit.max_mw
            starts = ((0.0, round(unit.max_mw * draw.uniform(20, 60))),)
            timed = UnitRules(unit.id, min_up_h=hours, min_down_h=hours, start_costs=starts)
            rules.append(timed._replace(ramp_up_mw_per_h=ramp, ramp_down_mw_per_h=ramp))
    return replace(case, series=series, commitment=replace(case.commitment, units=tuple(rules)))


def with_straight_costs(case: Case) -> Case:
    """Return a case whose costs are the chords between each unit's minimum and maximum."""
    units = {unit.id: unit for unit in case.grid.resources}

    def chord(cost: CostRow) -> CostRow:
        constant, linear, quadratic, *_ = (*cost.polynomial, 0.0, 0.0)
        unit = units[cost.resource]
        slope = linear + quadratic * (unit.min_mw + unit.max_mw)
        return CostRow(unit.id, (constant - quadratic * unit.min_mw * unit.max_mw, slope))

    return replace(case, costs=tuple(map(chord, case.costs)))


def planned(case: Case) -> Figures:
    started_s = time.process_time()
    study = Study(case, day_ahead=True, plan_gap=GAP)
    market = market_of(study.scenario, study.case, on_chains=False, with_plans=False).focused().ahead
    assert market is not None
    (day,) = DayPlanner(market).planned_days(lambda line: progress(f"{time.process_time() - started_s:5.1f} s  {line}"))
    assert day.cost is not None
    return {"cost": day.cost.cost, "bound": day.cost.bound, "cpu_s": time.process_time() - started_s}


def _generators(case: Case) -> dict[str, Row]:
    """Return PyPSA's attributes of each unit."""
    costs = {cost.resource: cost.polynomial for cost in case.costs}
    rules_of = {rules.id: rules for rules in case.commitment.units}
    generators: dict[str, Row] = {}
    for unit in case.grid.resources:
        if unit.in_service and unit.max_mw:
            generators[unit.id] = {
                "bus": unit.bus,
                "p_nom": unit.max_mw,
                "p_min_pu": unit.min_mw / unit.max_mw,
                "committable": unit.min_mw > 0,
                "stand_by_cost": costs[unit.id][0],
                "marginal_cost": costs[unit.id][1],
            }
        if rules := rules_of.get(unit.id):
            first_share = max(_RAMP_SHARE, unit.min_mw / unit.max_mw)
            generators[unit.id] |= {
                "start_up_cost": rules.start_costs[0][1],
                **dict.fromkeys(("min_up_time", "min_down_time", "up_time_before"), rules.min_up_h),
                **dict.fromkeys(("ramp_limit_up", "ramp_limit_down"), _RAMP_SHARE),
                **dict.fromkeys(("ramp_limit_start_up", "ramp_limit_shut_down"), first_share),
            }
    return generators


def planned_by_pypsa(case: Case, most_s: int) -> Figures:
    """Return PyPSA's figures, or only the time if it was cut off. Its log goes to standard error."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        write_pypsa(case, folder / "grid.nc")
        (folder / "generators.json").write_text(json.dumps(_generators(case)))
        command = [sys.executable, str(PEERS / "commit_with_pypsa.py"), name, str(GAP), str(most_s)]
        done = subprocess.run(command, stdout=sys.stderr, env=environ | ONE_THREAD, check=False)
        if done.returncode == -signal.SIGPROF:
            return {"cpu_s": most_s}
        done.check_returncode()
        return dict(json.loads((folder / "figures.json").read_text()))


def compare_with_pypsa(path: Path) -> bool:
    """Print the figures of all three plans, and return whether all criteria are met."""
    case = with_day(read_case(path))
    straight = with_straight_costs(case)
    curved = planned(case)
    ours = planned(straight)
    theirs = planned_by_pypsa(straight, min(math.ceil(_PATIENCE * max(ours["cpu_s"], curved["cpu_s"])), _PEER_MOST_S))
    rows = {
        "GridAccord, quadratic": curved,
        "GridAccord": ours,
        "PyPSA" if "cost" in theirs else "PyPSA, cut off": theirs,
    }
    print_table(f"A day of {case.grid.name}", _COLUMNS, [{"name": name, **row} for name, row in rows.items()])
    gap = max(1 - plan["bound"] / plan["cost"] for plan in (ours, curved))
    share = ours["cpu_s"] / theirs["cpu_s"]
    criteria = [
        is_met(f"gap {gap:.3%}, under {GAP:.0%}", gap < GAP),
        is_met(f"{share:.2f} of PyPSA's time, at most 1/{_TIMES_QUICKER}", share * _TIMES_QUICKER <= 1),
    ]
    if "cost" in theirs:
        margin = min(ours["cost"] - theirs["bound"], theirs["cost"] - ours["bound"]) / ours["cost"]
        criteria.append(is_met("neither cost is below the other's bound", margin > -1e-6))
    return all(criteria)

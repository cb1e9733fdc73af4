"""Unit commitment as one central program, after the model that PGLib-UC publishes. It shares no code with GridAccord.

It reads an instance's JSON. A `Network` adds the limits of lines, each in the hours in which a solution exceeds it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

import highspy
import numpy as np

Instance = Mapping[str, Any]


class Network(NamedTuple):
    """The flow on each line for 1 MW of each unit, and for 1 MW of total demand."""

    of_unit: Mapping[str, Any]
    of_demand: Any
    limit_mw: Any


class Central(NamedTuple):
    """No commitment costs less than `bound`. `cost` is that of the best one found, if any keeps all limits."""

    relaxation: float
    bound: float
    cost: float | None


def solve(
    instance: Instance, hours: int, network: Network | None, gap: float, nodes: int, tight: bool = True
) -> Central:
    """Return the linear relaxation, and the result of a search that stops at this gap or number of nodes.

    `tight` adds inequalities that every commitment keeps (Knueven, Ostrowski and Watson, 2020). They raise the bound.
    """
    highs = highspy.Highs()
    for option, value in (("output_flag", False), ("threads", 1), ("mip_rel_gap", gap), ("mip_max_nodes", nodes)):
        highs.setOptionValue(option, value)
    thermal = {name: _add_unit(highs, unit, hours, tight) for name, unit in instance["thermal_generators"].items()}
    power = {name: own for name, (_, own, _) in thermal.items()}
    for name, unit in instance["renewable_generators"].items():
        ranges = zip(unit["power_output_minimum"][:hours], unit["power_output_maximum"], strict=False)
        power[name] = [highs.addVariable(low, high) for low, high in ranges]
    for hour in range(hours):
        highs.addConstr(highs.qsum(own[hour] for own in power.values()) == instance["demand"][hour])
        highs.addConstr(highs.qsum(own[hour] for _, _, own in thermal.values()) >= instance["reserves"][hour])
    limited: set[tuple[int, int]] = set()

    def add_limits() -> bool:
        """Add the limits that the solution nearly reaches, and return whether it exceeds one."""
        if network is None:
            return False
        values, is_exceeded = np.array(highs.getSolution().col_value), False
        for hour, demand_mw in enumerate(instance["demand"][:hours]):
            base = network.of_demand * demand_mw
            flow = sum(network.of_unit[name] * values[own[hour].index] for name, own in power.items()) - base
            is_exceeded |= bool((abs(flow) > network.limit_mw + 1e-4).any())
            for line in np.flatnonzero(abs(flow) > 0.8 * network.limit_mw).tolist():
                if (hour, line) not in limited:
                    limited.add((hour, line))
                    factors = [network.of_unit[name][line] for name in power]
                    columns, most = [own[hour].index for own in power.values()], network.limit_mw[line]
                    highs.addRow(base[line] - most, base[line] + most, len(columns), columns, factors)
        return is_exceeded

    while True:
        highs.run()
        if highs.getModelStatus() != highspy.HighsModelStatus.kOptimal:
            return Central(np.inf, np.inf, None)
        relaxation = highs.getObjectiveValue()
        if not add_limits():
            break
    if not nodes:
        return Central(relaxation, relaxation, None)
    for on, _, _ in thermal.values():
        highs.setInteger(on)
    while True:
        highs.run()
        info = highs.getInfo()
        bound, cost = max(info.mip_dual_bound, relaxation), info.objective_function_value
        if info.primal_solution_status != 2:
            return Central(relaxation, bound, None)
        if not add_limits():
            return Central(relaxation, bound, cost)


def _add_unit(highs: Any, unit: Instance, hours: int, tight: bool) -> tuple[list[Any], list[Any], list[Any]]:
    """Add a thermal unit. Return its variables for being on, its power and its reserve."""
    least, most, points = unit["power_output_minimum"], unit["power_output_maximum"], unit["piecewise_production"]
    was_on, up, down = unit["unit_on_t0"], max(unit["time_up_minimum"], 1), max(unit["time_down_minimum"], 1)
    held = up - unit["time_up_t0"] if was_on else down - unit["time_down_t0"]
    ranges = [(was_on, was_on) if hour < held else (unit["must_run"], 1) for hour in range(hours)]
    on = [highs.addVariable(*ends, points[0]["cost"]) for ends in ranges]
    start, stop = ([highs.addVariable(0, 1) for _ in on] for _ in range(2))
    reserve, power = ([highs.addVariable(0, most) for _ in on] for _ in range(2))
    start_mw, stop_mw = min(unit["ramp_startup_limit"], most), min(unit["ramp_shutdown_limit"], most)
    if was_on and unit["power_output_t0"] > stop_mw:
        highs.addConstr(stop[0] <= 0)
    on_before, above_before = was_on, was_on * (unit["power_output_t0"] - least)
    for hour in range(hours):
        highs.addConstr(on[hour] - on_before == start[hour] - stop[hour])
        highs.addConstr(highs.qsum(start[max(0, hour + 1 - up) : hour + 1]) <= on[hour])
        highs.addConstr(highs.qsum(stop[max(0, hour + 1 - down) : hour + 1]) <= 1 - on[hour])
        kinds = [highs.addVariable(0, 1, kind["cost"]) for kind in unit["startup"]]
        highs.addConstr(highs.qsum(kinds) == start[hour])
        for kind, (_, colder) in zip(kinds, pairwise(unit["startup"]), strict=False):
            if was_on or unit["time_down_t0"] + hour >= colder["lag"]:
                highs.addConstr(kind <= sum(stop[max(0, hour + 1 - colder["lag"]) : hour]))
        edges = [(start[hour], start_mw), *((one, stop_mw) for one in stop[hour + 1 : hour + 2])]
        groups = [edges] if up > 1 else [[edge] for edge in edges]
        rise, fall = unit["ramp_up_limit"], unit["ramp_down_limit"]
        starts = [
            (one, start_mw + past * rise) for past, one in enumerate(start[hour::-1]) if start_mw + past * rise < most
        ]
        stops = [
            (one, stop_mw + left * fall) for left, one in enumerate(stop[hour + 1 :]) if stop_mw + left * fall < most
        ]
        part_groups = groups
        if tight and len(starts) + len(stops) <= up:
            groups, part_groups = [starts + stops[:1]], [starts + stops]
        parts = []
        for left, right in pairwise(points):
            width = right["mw"] - left["mw"]
            parts.append(highs.addVariable(0, width, (right["cost"] - left["cost"]) / width))
            for group in part_groups:
                lost = sum(one * min(max(right["mw"] - mw, 0), width) for one, mw in group)
                highs.addConstr(parts[-1] + lost <= width * on[hour])
        above = power[hour] - least * on[hour]
        highs.addConstr(above == sum(parts))
        for group in groups:
            highs.addConstr(
                above + reserve[hour] + sum(one * (most - mw) for one, mw in group) <= (most - least) * on[hour]
            )
        highs.addConstr(
            above + reserve[hour] - above_before + tight * max(least + rise - start_mw, 0) * start[hour]
            <= rise * on[hour]
        )
        highs.addConstr(above_before - above + tight * max(least + fall - stop_mw, 0) * stop[hour] <= fall * on_before)
        on_before, above_before = on[hour], above
    return on, power, reserve


def broken_limits(unit: Instance, power_mw: Sequence[float], reserve_mw: Sequence[float]) -> Iterator[str]:
    """Yield each limit of a thermal unit that a dispatch breaks. A unit is on if it has power."""
    least, slack = unit["power_output_minimum"], 1e-5
    was_on, before_mw, held_mw = bool(unit["unit_on_t0"]), unit["power_output_t0"], 0.0
    lasted = unit["time_up_t0"] if was_on else unit["time_down_t0"]
    for hour, (mw, more_mw) in enumerate(zip(power_mw, reserve_mw, strict=True)):
        is_on = mw > slack
        rise_mw = mw - is_on * least - (before_mw - was_on * least)
        tests = {
            "minimum": is_on and mw < least - slack,
            "maximum": mw + more_mw > is_on * unit["power_output_maximum"] + slack,
            "must run": unit["must_run"] and not is_on,
            "minimum time": is_on != was_on and lasted < unit["time_up_minimum" if was_on else "time_down_minimum"],
            "start": is_on > was_on and mw + more_mw > unit["ramp_startup_limit"] + slack,
            "stop": is_on < was_on and before_mw + held_mw > unit["ramp_shutdown_limit"] + slack,
            "ramp": rise_mw + more_mw > unit["ramp_up_limit"] + slack or -rise_mw > unit["ramp_down_limit"] + slack,
        }
        yield from (f"{name} in hour {hour}" for name, is_broken in tests.items() if is_broken)
        was_on, before_mw, held_mw, lasted = is_on, mw, more_mw, lasted + 1 if is_on == was_on else 1


def cost(unit: Instance, power_mw: Sequence[float]) -> float:
    """Return the cost of a thermal unit's production and starts."""
    points, total = unit["piecewise_production"], 0.0
    off_h = 0 if unit["unit_on_t0"] else unit["time_down_t0"]
    for mw in power_mw:
        if mw > 1e-5:
            total += float(np.interp(mw, [one["mw"] for one in points], [one["cost"] for one in points]))
            total += max((one["cost"] for one in unit["startup"] if one["lag"] <= off_h), default=0.0)
        off_h = 0 if mw > 1e-5 else off_h + 1
    return total

"""Builds the DC model of a grid: its susceptances, flow limits, phase shifters, interfaces and converters.

`topology.dc` describes the model and its two conventions.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import compress
from math import inf, ldexp, nan, radians

import numpy as np

from topology.arrays import integers
from topology.contingencies import joint_outage, security_of, selected_outages, terminal_outages
from topology.dc import RESISTANCE_BITS, RESISTANCE_LIMIT, Conversions, DcNetwork, FlowSum, Shifter
from topology.errors import GridError
from topology.grid import (
    ELECTRICITY,
    RETURN,
    STATED,
    Branch,
    Convention,
    Grid,
    Interface,
    Terminal,
)
from topology.susceptances import Fitted, Line, fit_susceptances
from topology.units import RATIO_BITS, UNLIMITED_W, W_PER_MW, WEIGHT_BITS, watts

_IDLE_W_PER_RAD = 1 << 30
"""An ordinary susceptance, for a branch that carries nothing."""
_REAL_LINE_MW_PER_RAD, _REAL_LINE_RAD = 100.0, 1.0
"""Unless a line's impedance is unrealistically high, its angle stays below 1 rad, whatever its rating says."""


def _matpower_physics(branches: Sequence[Branch]) -> list[tuple[float, float]]:
    """Return the susceptance per unit and the phase shift in rad of each branch."""
    return [(1 / (one.reactance_pu * one.tap) if one.reactance_pu else inf, radians(one.shift_deg)) for one in branches]


def _series_susceptance_pu(branch: Branch) -> float:
    return branch.reactance_pu / (branch.resistance_pu**2 + branch.reactance_pu**2) if branch.reactance_pu**2 else inf


def _pglib_physics(branches: Sequence[Branch]) -> list[tuple[float, float]]:
    """Like `_matpower_physics`, for the model of PowerModels.jl, which computes the results that PGLib publishes.

    That program gives parallel branches one direction. To reverse a transformer, it multiplies the impedance by the
    square of the tap. Its choice of branch is arbitrary. Reversing the one that starts at the higher bus number
    reproduces the published results.
    """
    directions, found = {(one.from_bus, one.to_bus) for one in branches}, []
    for one in branches:
        susceptance = _series_susceptance_pu(one)
        descends = (len(one.from_bus), one.from_bus) > (len(one.to_bus), one.to_bus)
        is_reversed = descends and (one.to_bus, one.from_bus) in directions
        found.append((susceptance / one.tap**2 if is_reversed else susceptance, 0.0))
    return found


_PHYSICS = {"pglib": _pglib_physics, "matpower": _matpower_physics}


def _fitted(
    grid: Grid, branches: Sequence[Branch], physics: Sequence[tuple[float, float]], outside: Collection[str]
) -> Fitted:
    position, lines = grid.bus_position, []
    supply_mw = sum(max(unit.max_mw, 0.0) for unit in grid.resources) + sum(abs(bus.demand_mw) for bus in grid.buses)
    # Series can give power to idle units. A grid without units has no market, so its angles stay the real ones.
    supply_mw = supply_mw or (inf if grid.resources else 0.0)
    for branch, (per_unit, shift_rad) in zip(branches, physics, strict=True):
        mw_per_rad, rating_mw = per_unit * grid.base_mva, branch.ratings.normal_mw
        span_rad = min(supply_mw, rating_mw or inf, UNLIMITED_W / W_PER_MW) / abs(mw_per_rad)
        if abs(mw_per_rad) > _REAL_LINE_MW_PER_RAD:
            span_rad = min(span_rad, _REAL_LINE_RAD)
        ends = position[branch.from_bus], position[branch.to_bus]
        lines.append(Line(*ends, mw_per_rad * W_PER_MW, span_rad + abs(shift_rad)))
    # As a loop of couplers, the two branches of a terminal would weaken real couplers. So they share one strength.
    returns = {terminal.id + RETURN for terminal in grid.terminals if terminal.kind == STATED}
    is_fitted = np.array([branch.id not in returns for branch in branches], dtype=np.bool_)
    fitted = fit_susceptances([*compress(lines, is_fitted)], len(position), [position[bus] for bus in outside])
    halves = np.array([1 + (branch.id in returns or branch.id + RETURN in returns) for branch in branches])
    # A return directly follows the branch of its terminal.
    strengths = np.array(fitted.susceptance_w_per_rad)[np.cumsum(is_fitted) - 1] / halves
    return fitted._replace(susceptance_w_per_rad=strengths.tolist())


def _angle_window_w(branch: Branch, susceptance_w: float, shift_w: int) -> tuple[int, int]:
    """Return the flow limits in W that follow from the angle-difference limits."""
    ends = []
    for angle_deg, unlimited in ((branch.angle_min_deg, -UNLIMITED_W), (branch.angle_max_deg, UNLIMITED_W)):
        if angle_deg is None:
            ends.append(unlimited if susceptance_w > 0 else -unlimited)
        else:
            ends.append(round(susceptance_w * radians(angle_deg)) + shift_w)
    return min(ends), max(ends)


def flow_limits_w(branch: Branch, susceptance_w: float, shift_w: int) -> tuple[int, int]:
    """Return the limits of a branch's flow that follow from its ratings and its angle limits."""
    forward = branch.ratings.normal_mw
    backward = forward if branch.reverse is None else branch.reverse.normal_mw
    low, high = _angle_window_w(branch, susceptance_w, shift_w)
    if backward is not None:
        low = max(low, -watts(backward))
    if forward is not None:
        high = min(high, watts(forward))
    return max(low, -UNLIMITED_W), min(high, UNLIMITED_W)


def build_dc_network(grid: Grid, convention: Convention | None = None, outside: Collection[str] = ()) -> DcNetwork:
    """Return the integer DC model of the in-service part of a grid.

    Without `convention`, the grid's own applies. Raise GridError if the limits of a branch contradict each other.
    If the grid is that of one region, `outside` has the far buses of its tie-lines (see `fit_susceptances`).
    """
    position = grid.bus_position
    branches = [branch for branch in grid.branches if branch.in_service]
    physics = _PHYSICS[convention or grid.convention](branches)
    fitted, scales = _fitted(grid, branches, physics, outside)
    susceptances, shifts, lows, highs = [], [], [], []
    # Opposite shifts on the two branches of a terminal make a flow that injects nothing.
    fixed_w = {loss.terminal: watts(loss.lost_mw) for loss in grid.stated_losses}
    fixed_w |= {terminal + RETURN: -flow_w for terminal, flow_w in fixed_w.items()}
    for branch, w_per_rad, (_, shift_rad) in zip(branches, fitted, physics, strict=True):
        scale = scales[position[branch.from_bus]]
        susceptance_w = round(w_per_rad) or 1
        shift_w = round(-w_per_rad * scale * shift_rad) + fixed_w.get(branch.id, 0)
        low, high = flow_limits_w(branch, susceptance_w * scale, shift_w)
        if low > high:
            raise GridError(
                grid.name,
                branch.label,
                f"its rating and angle limits conflict: the flow must be at least {low} W but at most {high} W",
                "correct the rating or the angle limits",
            )
        susceptances.append(susceptance_w)
        shifts.append(shift_w)
        lows.append(low)
        highs.append(high)
    links = [link for link in grid.links if link.in_service]
    selected = selected_outages(grid)
    outages = [one for one in selected if not (one.units or one.links)]
    joints = (found for one in outages if len(one.branches) > 1 and (found := joint_outage(grid, one)))
    network = DcNetwork(
        name=grid.name,
        bus_ids=tuple(bus.id for bus in grid.buses),
        branch_ids=tuple(branch.id for branch in branches),
        branch_labels=tuple(branch.label for branch in branches),
        from_bus=integers(position[branch.from_bus] for branch in branches),
        to_bus=integers(position[branch.to_bus] for branch in branches),
        susceptance_w_per_rad=integers(susceptances),
        shift_flow_w=integers(shifts),
        flow_min_w=integers(lows),
        flow_max_w=integers(highs),
        link_ids=tuple(link.id for link in links),
        link_owners=tuple(link.owner for link in links),
        link_from=integers(position[link.from_bus] for link in links),
        link_to=integers(position[link.to_bus] for link in links),
        link_min_w=integers(watts(link.min_mw) for link in links),
        link_max_w=integers(watts(link.max_mw) for link in links),
        conversions=_conversions(grid),
        carriers=tuple(bus.carrier for bus in grid.buses),
        measures=grid.measures,
        angle_scales=tuple(scales) if set(scales) != {1.0} else (),
        security=security_of(grid, outages, branches) if grid.security else None,
        resistance=integers(_resistance(grid, branch) for branch in branches) if grid.losses else None,
        sums=tuple(map(_interface, grid.interfaces)),
        joint_outages=(*joints, *terminal_outages(grid, selected)),
        secures_groups=grid.security == "n-1" and any(one.outage_group for one in branches),
        terminals=grid.terminals,
        lost_parts=grid.lost_parts,
        load_sites=grid.load_sites,
    )
    for inner in grid.shifters:
        network = _with_idle_shifter(network, inner)
        if inner.element in network.branch_ids:
            line = network.branch_ids.index(inner.element)
            network = _through_last_shifter(network, branches[line], line)
    return network


def _with_idle_shifter(network: DcNetwork, inner: Terminal) -> DcNetwork:
    """Join the inner bus of a phase shifter to its real bus, by a branch without limits and a link without room."""
    start, end = map(network.bus_ids.index, (inner.id, inner.bus))
    scales = list(network.angle_scales)
    if scales:
        scales[start] = scales[end]
    return replace(
        network.with_free_branch(inner.id, f"phase shifter {inner.element}", start, end, _IDLE_W_PER_RAD),
        link_ids=(*network.link_ids, inner.id),
        link_owners=(*network.link_owners, ""),
        link_from=np.append(network.link_from, start),
        link_to=np.append(network.link_to, end),
        link_min_w=np.append(network.link_min_w, 0),
        link_max_w=np.append(network.link_max_w, 0),
        angle_scales=tuple(scales),
        shifters=(*network.shifters, Shifter(inner.element, nan, 0.0)),
    )


def _through_last_shifter(network: DcNetwork, branch: Branch, line: int) -> DcNetwork:
    """Let a branch end at the last inner bus, and give that link its range. This changes the arrays of `network`."""
    low_deg, high_deg = branch.shift_range_deg or (branch.shift_deg, branch.shift_deg)
    rest_deg = min(max(branch.shift_deg, low_deg), high_deg)
    w_per_rad = network.susceptance_w_per_rad.item(line) * network.angle_scale(network.from_bus[line])
    shift_w = round(-w_per_rad * radians(rest_deg))
    w_per_deg = -2 * w_per_rad * radians(1)
    ends_w = [round((end_deg - rest_deg) * w_per_deg) for end_deg in (low_deg, high_deg)]
    network.to_bus[line] = network.from_bus[-1]
    network.susceptance_w_per_rad[[line, -1]] = 2 * network.susceptance_w_per_rad[line]
    network.shift_flow_w[line] = 2 * shift_w
    network.link_min_w[-1] = min(ends_w)
    network.link_max_w[-1] = max(ends_w)
    sums = network.sums
    if (rated := replace(branch, angle_min_deg=None, angle_max_deg=None)) != branch:
        # The angle across both halves follows the mean of their flows.
        network.flow_min_w[line], network.flow_max_w[line] = flow_limits_w(rated, w_per_rad, shift_w)
        halves = branch.id, network.branch_ids[-1]
        window_w = _angle_window_w(branch, w_per_rad, shift_w)
        sums += (FlowSum("angle", branch.id, halves, (1 << WEIGHT_BITS - 1,) * 2, *window_w),)
    return replace(network, sums=sums, shifters=(*network.shifters[:-1], Shifter(branch.id, rest_deg, 1 / w_per_deg)))


def _interface(interface: Interface) -> FlowSum:
    branches, weights = zip(*interface.weights, strict=True)
    low_w, high_w = (
        unlimited_w if mw is None else max(-UNLIMITED_W, min(watts(mw), UNLIMITED_W))
        for mw, unlimited_w in ((interface.min_mw, -UNLIMITED_W), (interface.max_mw, UNLIMITED_W))
    )
    fixed = tuple(round(ldexp(weight, WEIGHT_BITS)) for weight in weights)
    return FlowSum("interface", interface.id, branches, fixed, low_w, high_w)


def _resistance(grid: Grid, branch: Branch) -> int:
    """Return a branch's resistance. Pipes have none."""
    per_unit = branch.resistance_pu if grid.carrier_of[branch.from_bus] == ELECTRICITY else 0.0
    resistance = round(ldexp(per_unit / (grid.base_mva * W_PER_MW), RESISTANCE_BITS))
    if abs(resistance) >= RESISTANCE_LIMIT:
        raise GridError(grid.name, branch.label, "its resistance would lose all of 256 W", "give it in per unit")
    return resistance


def _conversions(grid: Grid) -> Conversions:
    position, one = grid.bus_position, 1 << RATIO_BITS
    ends = [
        (number, position[bus], round(ratio * one))
        for number, converter in enumerate(grid.converters)
        for bus, ratio in ((converter.from_bus, -1), *converter.outputs)
    ]
    columns = np.array(ends, dtype=np.int64).reshape(-1, 3)
    return Conversions(tuple(converter.id for converter in grid.converters), *columns.T)

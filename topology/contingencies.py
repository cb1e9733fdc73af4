"""The outages that `security` selects, the branches that fail in each, and the limits that hold afterwards."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from gridaccord_base.grouping import grouped
from gridaccord_base.text import suggestion
from topology.arrays import BoolArray, IntArray, component_labels, integers
from topology.composites import BACK
from topology.errors import GridError
from topology.grid import (
    ELECTRICITY,
    STATED,
    Branch,
    Grid,
    NamedOutage,
    Ratings,
    Terminal,
)
from topology.units import UNLIMITED_W, watts

MOST_FAILING = 64
"""The most branches that fail together."""


@dataclass(frozen=True)
class Security:
    """For each branch: whether a dispatch must survive its outage, and its flow limits after another one's outage."""

    can_fail: BoolArray
    flow_min_w: IntArray
    flow_max_w: IntArray

    def __getitem__(self, branches: IntArray) -> Security:
        return Security(self.can_fail[branches], self.flow_min_w[branches], self.flow_max_w[branches])

    def without_outages(self, is_left_out: BoolArray) -> Security:
        """Return the same limits, without the outages of these branches."""
        return replace(self, can_fail=self.can_fail & ~is_left_out)

    def is_tighter_than(self, flow_min_w: IntArray, flow_max_w: IntArray) -> BoolArray:
        """Return True for each branch whose emergency limits allow less than these limits."""
        return np.asarray((self.flow_min_w > flow_min_w) | (self.flow_max_w < flow_max_w))


@dataclass(frozen=True)
class JointOutage:
    """Branches that fail together, by their ids. Each of the `choices` gives the same flows.

    Several choices exist if the outage cuts off idle buses, such as the star point of a transformer. One branch can
    then stay in service, because it carries nothing.

    `cut_off` has those ends of the branches that lose their supply, if units must replace the power behind them.
    """

    name: str
    choices: tuple[tuple[str, ...], ...]
    cut_off: tuple[str, ...] = ()

    def places(self, line_ids: Sequence[str], choice: int = 0) -> IntArray:
        """Return the positions of the failing branches among these lines. Others are out of service anyway."""
        return integers(line_ids.index(one) for one in self.choices[choice] if one in line_ids)


class SplitRule(NamedTuple):
    """What decides about the outages that split a grid. The first two fields are by bus, except for later ones.

    The part with the highest mean demand stays in operation. Such an outage is secured if the input has `named` it, if
    a unit or link fails in it, or if it cuts off a plant. Only `units` in `security` makes the failing units plants.
    """

    demand_w: tuple[int, ...] = ()
    has_plant: tuple[bool, ...] = ()
    named: tuple[str, ...] = ()

    @staticmethod
    def of_parts(rule: SplitRule | None, place: IntArray, size: int) -> SplitRule:
        """Return the rule in which each bus counts towards its `place` among `size` buses, unless that is negative."""
        demand_w = [0] * size
        has_plant = [False] * size
        rule = rule or SplitRule()
        for own, own_w, is_plant in zip(place.tolist(), rule.demand_w, rule.has_plant, strict=False):
            if own >= 0:
                demand_w[own] += own_w
                has_plant[own] |= is_plant
        return SplitRule(tuple(demand_w), tuple(has_plant), rule.named)

    @staticmethod
    def joined(rules: Iterable[SplitRule]) -> SplitRule:
        """Return the rule for the buses of all these rules, one after the other."""
        return SplitRule(*(sum(column, ()) for column in zip(*rules, strict=True)))


def terminal_outages(grid: Grid, outages: Sequence[NamedOutage]) -> list[JointOutage]:
    """Return the outages in which terminals fail. If several have the same branches, the first one counts."""
    found: dict[frozenset[str], JointOutage] = {}
    for outage in (one for one in outages if one.units or one.links):
        elements = set(outage.elements)
        terminals = tuple(one.id for one in grid.terminals if (one.kind, one.element) in elements)
        if not terminals:
            continue
        joint = joint_outage(grid, outage) if outage.branches else None
        choices = tuple((*branches, *terminals) for branches in (joint.choices if joint else [()]))
        if len(choices[0]) > MOST_FAILING:
            problem = f"it has {len(choices[0])} branches, units and ends of links"
            raise GridError(grid.name, f"outage {outage.id}", problem, f"give at most {MOST_FAILING}")
        found.setdefault(frozenset(choices[0]), JointOutage(outage.id, choices))
    return [*found.values(), *stated_joints(grid.terminals)]


def stated_joints(terminals: Iterable[Terminal]) -> list[JointOutage]:
    """Return the outages of those terminals whose flow is a stated loss."""
    return [JointOutage(one.element, ((one.id,),)) for one in terminals if one.kind == STATED]


def selected_outages(grid: Grid) -> list[NamedOutage]:
    """Return the outages that `grid.security` selects. Raises GridError.

    A branch in a group stands for its group, a line for each of its circuits, and `n-1` for all branches and named
    outages. `unit-ID` and `link-ID` are the outages of one element, and `units` and `links` stand for all of these.
    The ids of the case come first.
    A store counts as a unit, under the name of its resource. An upstream grid fails only if it is named.
    """
    if not grid.security:
        return []
    added = {*grid.load_sites, *(branch for terminal in grid.terminals for branch in terminal.branches)}
    electric = [one for one in grid.branches if grid.carrier_of[one.from_bus] == ELECTRICITY and one.id not in added]
    members = grouped((branch.outage_group, branch.id) for branch in electric)
    known = {group: NamedOutage(group, tuple(ids)) for group, ids in members.items() if group}
    known |= {one.id: known.get(one.outage_group) or NamedOutage(one.id, (one.id,)) for one in electric}
    for named in grid.named_outages:
        whole = dict.fromkeys(branch for name in named.branches for branch in known[name].branches)
        known[named.id] = replace(named, branches=tuple(whole))
    if grid.security == "n-1":
        return list(dict.fromkeys(known.values()))
    links = (one.id.removesuffix(BACK) for one in grid.links if grid.carrier_of[one.from_bus] == ELECTRICITY)
    of_links = [NamedOutage(f"link-{link}", links=(link,)) for link in links]
    of_units = [NamedOutage(f"unit-{unit.id}", units=(unit.id,)) for unit in grid.producers]
    of_plants = [outage for outage, unit in zip(of_units, grid.producers, strict=True) if not unit.is_upstream_grid]
    of_stores = [NamedOutage(store.resource, units=(store.id,)) for store in grid.devices if store.can_fail]
    meant = {"n-1": list(known.values()), "links": of_links, "units": of_plants + of_stores}
    meant |= {one.id: [one] for one in (*of_links, *of_stores, *of_units)}
    meant |= {name: [outage] for name, outage in known.items()}
    for line, circuits in grouped((one.circuit_of, known[one.id]) for one in electric if one.circuit_of).items():
        meant[line] = [*meant.get(line, ()), *circuits]
    for name in grid.security:
        if name not in meant:
            remedy = suggestion(name, meant).removeprefix("; ")
            kind = next((kind for kind in ("unit", "link") if name.startswith(f"{kind}-")), "branch")
            problem = f"there is no electric {kind} {name.removeprefix(f'{kind}-')}"
            raise GridError(grid.name, "security", problem, remedy)
    return list(dict.fromkeys(outage for name in grid.security for outage in meant[name]))


def outages_by_name(grid: Grid) -> set[str]:
    """Return the selected outages of branches that the input names, and for which `n-1` does not merely stand.

    Each has its name in the network, which is the branch's id if a branch fails alone.
    """
    requested = (grid.security,) if isinstance(grid.security, str) else grid.security
    names = [name for name in requested if name and name != "n-1"]
    names += (outage.id for outage in grid.named_outages if "n-1" in requested)
    return {
        outage.id if outage.branches[1:] or outage.units or outage.links else outage.branches[0]
        for outage in selected_outages(replace(grid, security=tuple(names)))
        if outage.branches
    }


def joint_outage(grid: Grid, outage: NamedOutage, *, has_pickup: bool = False) -> JointOutage | None:
    """Return the failing branches of an outage, or None if their loss changes no flow.

    Only a market with pick-up counts the `varying_demand_mw`, because the grid of chains knows no series.
    """
    place, in_service = grid.bus_position, [one for one in grid.branches if one.in_service]
    ends = grid.ends_of(in_service)
    fails = np.array([one.id in outage.branches for one in in_service], dtype=np.bool_)
    part = component_labels(ends[~fails, 0], ends[~fails, 1], len(place))
    used = [bus.id for bus in grid.buses if bus.demand_mw or bus.shunt_mw]
    used += [bus for bus, _ in grid.varying_demand_mw if has_pickup or grid.terminals]
    used += [unit.bus for unit in grid.resources if unit.in_service]
    used += [bus for one in grid.links for bus in (one.from_bus, one.to_bus)]
    used += [bus for one in grid.converters for bus in (one.from_bus, *(end.bus for end in one.outputs))]
    # All parts with power count as one, so that only idle parts get a branch back.
    has_power = np.isin(part, part[integers(place[bus] for bus in used if bus in place)])
    node, ids = np.where(has_power, -1, part)[ends[fails]].tolist(), [in_service[at].id for at in np.flatnonzero(fails)]
    if len(ids) > MOST_FAILING:
        raise GridError(grid.name, f"outage {outage.id}", f"it has {len(ids)} branches", f"give at most {MOST_FAILING}")
    choices = dict[tuple[str, ...], None]()
    for first in range(len(ids)):
        joined, kept = {end: {end} for pair in node for end in pair}, set()
        for line in (*range(first, len(ids)), *range(first)):
            near, far = (joined[end] for end in node[line])
            if near is not far:
                joined |= dict.fromkeys(near | far, near | far)
                kept.add(line)
        choices[tuple(name for line, name in enumerate(ids) if line not in kept)] = None
    return JointOutage(outage.id, tuple(choices)) if any(choices) else None


def branch_levels_kv(grid: Grid) -> dict[str, float]:
    """Return the voltage level of each branch, which is that of its lower end. It is 0 if an end has none."""
    kv = {bus.id: bus.base_kv for bus in grid.buses}
    return {one.id: min(kv[one.from_bus], kv[one.to_bus]) for one in grid.branches}


def monitored_branches(grid: Grid) -> set[str]:
    """Return the branches that have limits after an outage. An unknown voltage counts as high. Raises GridError."""
    listed, from_kv, _ = grid.monitoring
    known = {one.id for one in grid.branches}
    for name in listed:
        if name not in known:
            remedy = suggestion(name, sorted(known)).removeprefix("; ")
            raise GridError(grid.name, "monitored", f"there is no branch {name}", remedy)
    named = {one.id for one in grid.branches if one.id in listed or one.circuit_of in listed}
    if from_kv is None:
        return named or known
    return {*named, *(name for name, kv in branch_levels_kv(grid).items() if not 0 < kv < from_kv)}


def security_of(grid: Grid, outages: Sequence[NamedOutage], branches: Sequence[Branch]) -> Security:
    failing = {one.branches[0] for one in outages if len(one.branches) == 1}
    monitored = monitored_branches(grid)

    def limit_w(branch: Branch, ratings: Ratings) -> int:
        limit_mw = grid.emergency_limit_mw(ratings) if branch.id in monitored else None
        return UNLIMITED_W if limit_mw is None else min(watts(limit_mw), UNLIMITED_W)

    return Security(
        can_fail=np.array([one.id in failing for one in branches], dtype=np.bool_),
        flow_min_w=-integers(limit_w(one, one.reverse or one.ratings) for one in branches),
        flow_max_w=integers(limit_w(one, one.ratings) for one in branches),
    )

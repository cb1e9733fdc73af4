"""Lists the outages of a network for the security check, with the buses that each cuts off."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from itertools import compress
from typing import NamedTuple

import numpy as np

from gridaccord.simulation.security.bus_tree import BusTree
from topology.arrays import BoolArray, FloatArray, IntArray, component_labels
from topology.composites import BACK
from topology.contingencies import JointOutage, selected_outages
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY, Grid, NamedOutage
from topology.lost_infeed import cut_off_buses, lost_infeeds
from topology.pickup import stays_supplied

_NO_BUSES = np.zeros(0, dtype=np.int64)


class Outage(NamedTuple):
    """Elements that fail together. `opened` has the failing lines whose flow finds another way."""

    elements: NamedOutage
    is_selected: bool
    is_secured: bool
    opened: tuple[int, ...]
    cut_off: IntArray

    @property
    def is_of_lines(self) -> bool:
        return not (self.elements.units or self.elements.links)

    @property
    def is_plain(self) -> bool:
        """True if one line fails, and every injection stays as it is."""
        return len(self.opened) == 1 and self.is_of_lines and not self.cut_off.size


def outages_of_grid(grid: Grid) -> dict[NamedOutage, bool]:
    """Return the outage of each branch, group, plant and link, and whether `security` selects it."""
    possible = selected_outages(replace(grid, security=("n-1", "links", "units")))
    return dict.fromkeys(possible, False) | dict.fromkeys(selected_outages(grid), True)


def outages_of_network(network: DcNetwork, units: Iterable[str]) -> dict[NamedOutage, bool]:
    """Like `outages_of_grid`, for the ledgers of a consortium, which have no case."""
    assert network.security is not None, "only a secure network has outages"
    is_electric = np.array(network.carriers) == ELECTRICITY
    can_fail = network.security.can_fail
    fails_alone = can_fail if network.secures_groups else is_electric[network.from_bus]
    lines = compress(zip(network.branch_ids, can_fail.tolist(), strict=True), fails_alone[: network.real_branch_count])
    links = (link.removesuffix(BACK) for link in compress(network.link_ids, is_electric[network.link_from]))
    outages = {NamedOutage(line, (line,)): is_selected for line, is_selected in lines}
    outages |= {NamedOutage(f"link-{link}", links=(link,)): False for link in links}
    outages |= {NamedOutage(f"unit-{unit}", units=(unit,)): False for unit in units}
    return outages | dict.fromkeys(_joint_elements(network).values(), True)


def _joint_elements(network: DcNetwork) -> dict[JointOutage, NamedOutage]:
    """Return the branches, units and links that fail in each joint outage of a market's network."""
    terminal_of = {terminal.id: terminal for terminal in network.terminals}
    elements = {}
    for joint in network.joint_outages:
        terminals = [terminal_of[branch] for branch in joint.choices[0] if branch in terminal_of]
        elements[joint] = NamedOutage(
            joint.name,
            branches=tuple(branch for branch in joint.choices[0] if branch not in terminal_of),
            units=tuple(terminal.element for terminal in terminals if terminal.kind == "unit"),
            links=tuple(dict.fromkeys(terminal.element for terminal in terminals if terminal.kind == "link")),
        )
    return elements


class SecuredOutages:
    """The outages that the network of a market secures."""

    def __init__(self, market: DcNetwork, stated: frozenset[str] = frozenset()) -> None:
        """The `stated` outages lie in bidding feeders, and the market secures the largest of them."""
        assert market.security is not None, "only a secure network has outages"
        self._market = market
        self.stated = stated
        self._in_service = set(market.branch_ids)
        self._can_fail = market.security.can_fail
        self._of_lines: dict[str, JointOutage] = {}
        self._infeeds: dict[Hashable, JointOutage] = {}
        taking_power = {outage.name for outage in lost_infeeds(market)}
        for joint, elements in _joint_elements(market).items():
            if joint.name in taking_power:
                self._infeeds |= dict.fromkeys(self._keys(elements), joint)
            elif not (joint.cut_off or elements.units or elements.links):
                self._of_lines[joint.name] = joint

    def _keys(self, outage: NamedOutage) -> tuple[Hashable, Hashable]:
        """The market may list the same elements under another name, or keep a line of an outage that it names."""
        injections = frozenset(outage.elements) - {("branch", branch) for branch in outage.branches}
        return (outage.id, injections), (frozenset(self._in_service.intersection(outage.branches)), injections)

    def infeed(self, outage: NamedOutage) -> JointOutage | None:
        """Return the joint outage by which the market secures the power that an outage takes from an island."""
        return next((self._infeeds[key] for key in self._keys(outage) if key in self._infeeds), None)

    def cut_off(self, infeed: JointOutage) -> IntArray:
        """Return the real buses that the market lets such an outage cut off."""
        return np.flatnonzero(cut_off_buses(self._market, infeed)[: self._market.real_bus_count])

    def has_lines(self, outage: NamedOutage, failing: tuple[int, ...], opened: tuple[int, ...]) -> bool:
        """Return whether the market secures an outage of lines that takes no power from any island."""
        if outage.units or outage.links:
            return False
        if len(failing) == len(opened) == 1 and self._can_fail[failing[0]]:
            return True
        # The market keeps a line to each idle part, such as the star point of a transformer.
        joint = self._of_lines.get(outage.id)
        return joint is not None and len(self._in_service.intersection(joint.choices[0])) == len(opened)


class Splits:
    """Finds the buses that failing lines cut off, by the rule of `stays_supplied`."""

    def __init__(self, network: DcNetwork, demand_w: FloatArray) -> None:
        self._network = network
        self._demand_w = demand_w
        self._tree = BusTree(network)
        self._demand_below_w = self._tree.sums_below(np.maximum(demand_w, 0), np.arange(network.bus_count))

    def after(self, failing: tuple[int, ...]) -> tuple[tuple[int, ...], IntArray]:
        """Return the fields `opened` and `cut_off` of an outage of these lines."""
        if len(failing) > 1:
            return self._after_several(failing)
        if failing and self._tree.is_bridge[failing[0]]:
            return (), self._behind(failing[0])
        return failing, _NO_BUSES

    def _behind(self, bridge: int) -> IntArray:
        tree = self._tree
        lower = tree.lower_bus[bridge]
        top = tree.firsts[self._network.components[lower]]
        below = self._demand_below_w[lower], tree.buses_below[lower]
        above = self._demand_below_w[top] - below[0], tree.buses_below[top] - below[1]
        return tree.subtree(lower) if below <= above else np.setdiff1d(tree.subtree(top), tree.subtree(lower))

    def _after_several(self, failing: tuple[int, ...]) -> tuple[tuple[int, ...], IntArray]:
        network = self._network
        ends = np.stack([network.from_bus, network.to_bus])
        from_bus, to_bus = np.delete(ends, failing, axis=1)
        part = component_labels(from_bus, to_bus, network.bus_count)
        cut_off = np.flatnonzero(~stays_supplied(network.components, part, self._demand_w, network.bus_count))
        opened = []
        for line in failing:
            near, far = part[ends[:, line]]
            if near == far:
                opened.append(line)
            else:
                # A part that is cut off injects nothing. One line to it can stay, which keeps the flows solvable.
                part[part == near] = far
        return tuple(opened), cut_off


def placed_outages(
    network: DcNetwork,
    outages: Mapping[NamedOutage, bool],
    secured: SecuredOutages,
    demand_w: FloatArray,
    has_supply: BoolArray,
) -> Iterator[Outage]:
    """Yield the outages that have an element in service. `network` has only real buses.

    `has_supply` marks the buses with a unit or the end of a link.
    """
    line_of = {branch: line for line, branch in enumerate(network.branch_ids)}
    splits = Splits(network, demand_w)
    splits_by_supply = cache(lambda: Splits(network, has_supply.astype(np.float64)))
    supply_in = np.bincount(network.components, has_supply)
    seen = set()
    for elements in sorted(outages, key=lambda outage: not outages[outage]):
        failing = tuple(sorted(line_of[branch] for branch in elements.branches if branch in line_of))
        key = failing, elements.units, elements.links
        if key in seen or not any(key):
            continue
        seen.add(key)
        opened, cut_off = splits.after(failing)
        infeed = secured.infeed(elements)
        is_secured = infeed is not None or secured.has_lines(elements, failing, opened)
        if infeed and infeed.cut_off:
            cut_off = secured.cut_off(infeed)
        elif cut_off.size and not is_secured and has_supply[cut_off].sum() == supply_in[network.components[cut_off[0]]]:
            # Most of the demand loses all of its supply, which no dispatch can prevent. So the other part goes on.
            cut_off = splits_by_supply().after(failing)[1] if has_supply[cut_off].any() else cut_off
        is_secured |= elements.id in secured.stated
        yield Outage(elements, outages[elements], is_secured, opened, cut_off)

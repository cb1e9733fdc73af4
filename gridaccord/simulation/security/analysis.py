"""The contingency analysis of one network in the DC model.

An outage first takes away the power of its units, its links and the buses that it cuts off. Each responder adds its
fixed part (see `topology.pickup`), and what exceeds its range is missing. The flows of the failing lines then move to
other lines, by the market's own `OutageFactors`.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import chain, compress
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.outages import Joint, OutageFactors
from gridaccord.simulation.security.bus_tree import BusTree
from gridaccord.simulation.security.outages import Outage
from gridaccord.simulation.security.responders import Responders
from gridaccord.simulation.security.small_cuts import Infeeds, SmallCuts
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.grid import ELECTRICITY
from topology.units import UNLIMITED_W

TOLERANCE_W = 1_000
"""A flow may exceed its limit by this much, and this much power may be missing. The market rounds to less."""
_BLOCK_ENTRIES = 1 << 17
"""Outages are solved in blocks that fit into the processor's cache."""


class OperatingPoint(NamedTuple):
    """A dispatch. `injection_w` and `demand_w` are by bus."""

    flow_w: FloatArray
    injection_w: FloatArray
    demand_w: FloatArray
    infeeds: Infeeds
    responders: Responders


class Rebalanced(NamedTuple):
    """A row for each of some outages: the change at each bus and at each responder, and the power that is missing."""

    change_w: FloatArray
    picked_up_w: FloatArray
    missing_w: FloatArray


class Finding(NamedTuple):
    """The flow on a line after an outage. If `line` is None, `power_w` is the power that no unit picks up."""

    outage: Outage
    line: int | None
    power_w: float


class ContingencyAnalysis:
    """Finds the flows that outages drive beyond their limits."""

    def __init__(self, network: DcNetwork, outages: Sequence[Outage], *, trusts_market: bool) -> None:
        """If it `trusts_market`, a secured plain outage is solved only if the market reports an overload after it."""
        assert network.security is not None, "only a secure network has outages"
        self.network = network
        self.outages = outages
        self.security = network.security
        self._is_tighter = self.security.is_tighter_than(network.flow_min_w, network.flow_max_w)
        self._transfer = PowerTransferFactors(network)
        self._tree = BusTree(network)
        plain = [outage for outage in outages if outage.is_plain]
        self._trusted = [outage for outage in plain if trusts_market and outage.is_secured]
        self._screened = {outage.opened[0]: outage for outage in plain if not (trusts_market and outage.is_secured)}
        self._others = [outage for outage in outages if not outage.is_plain]
        self._small_cuts = SmallCuts(network, self._tree, self._others)
        self._watched = replace(self.security, can_fail=np.isin(np.arange(network.branch_count), [*self._screened]))

    @cached_property
    def unlimited_branches(self) -> set[str]:
        """The electric branches without a limit after an outage."""
        network = self.network
        lines = np.flatnonzero(self.security.flow_max_w >= UNLIMITED_W).tolist()
        return {network.branch_ids[line] for line in lines if network.carriers[network.from_bus[line]] == ELECTRICITY}

    @cached_property
    def _screen(self) -> OutageFactors:
        return self._factors(())

    def _factors(self, joints: Sequence[Joint]) -> OutageFactors:
        susceptance = self.network.susceptance_w_per_rad.astype(np.float64)
        return OutageFactors(self._transfer.response, susceptance, self._watched, self._is_tighter, joints)

    def findings(self, point: OperatingPoint, reported: Container[str]) -> Iterator[Finding]:
        """Yield the high flows and the missing power. The market has `reported` overloads after these outages."""
        if self._screened:
            columns = (column.tolist() for column in self._screen.overloaded(point.flow_w, TOLERANCE_W))
            for line, failing, after_w in zip(*columns, strict=True):
                yield Finding(self._screened[failing], line, after_w)
        dispatch = point.injection_w, point.infeeds, point.responders
        others = compress(self._others, ~self._small_cuts.are_harmless(*dispatch, *self._room_w(point)))
        is_any_tighter = self._is_tighter.any()
        outages = [outage for outage in others if is_any_tighter or _has_effect(outage, point)]
        outages += (outage for outage in self._trusted if outage.elements.id in reported)
        size = 1 + _BLOCK_ENTRIES // self.network.bus_count
        for first in range(0, len(outages), size):
            yield from self._solved(outages[first : first + size], point)

    def _room_w(self, point: OperatingPoint) -> tuple[FloatArray, FloatArray]:
        """Return the highest and the lowest change of each flow that is no overload."""
        rise_w = self._watched.flow_max_w + TOLERANCE_W - point.flow_w
        fall_w = self._watched.flow_min_w - TOLERANCE_W - point.flow_w
        return rise_w, fall_w

    def _moved_w(self, outages: Sequence[Outage], point: OperatingPoint, change_w: FloatArray) -> FloatArray:
        """Return the change of each flow, with a column for each outage. The lines that it opens have NaN."""
        moved_w = self._tree.flows(change_w.T)
        for row, outage in enumerate(outages):
            if outage.opened:
                opened = np.array(outage.opened)
                factors = self._factors([Joint(outage.elements.id, opened)]).of_joint(0)[1]
                moved_w[:, row] += factors @ (point.flow_w[opened] + moved_w[opened, row])
        return moved_w

    def _solved(self, outages: Sequence[Outage], point: OperatingPoint) -> Iterator[Finding]:
        change_w, _, missing_w = self.rebalanced(outages, point)
        for row in np.flatnonzero(missing_w > TOLERANCE_W).tolist():
            yield Finding(outages[row], None, missing_w.item(row))
        moved_w = self._moved_w(outages, point, change_w)
        rise_w, fall_w = self._room_w(point)
        for entry in np.flatnonzero((moved_w > rise_w[:, None]) | (moved_w < fall_w[:, None])).tolist():
            line, row = divmod(entry, len(outages))
            # An overload of the intact grid is not listed again for each outage that leaves it as it is.
            if abs(moved_w.item(entry)) > 1 or self._is_tighter[line]:
                yield Finding(outages[row], line, point.flow_w.item(line) + moved_w.item(entry))

    def rebalanced(self, outages: Sequence[Outage], point: OperatingPoint) -> Rebalanced:
        """Return how the injections change after each of these outages."""
        units = point.responders
        island_of = self.network.components
        change_w = np.zeros((len(outages), self.network.bus_count))
        is_supplied = np.ones(change_w.shape, dtype=np.bool_)
        survives = np.ones((len(outages), len(units.ids)), dtype=np.bool_)
        for row, outage in enumerate(outages):
            for bus, power_w in _lost_infeeds(outage, point):
                change_w[row, bus] -= power_w
            for unit in outage.elements.units:
                if unit in units.ids:
                    survives[row, units.ids.index(unit)] = False
            if outage.cut_off.size:
                change_w[row, outage.cut_off] = -point.injection_w[outage.cut_off]
                is_supplied[row, outage.cut_off] = False
        survives &= is_supplied[:, units.bus]
        if any(kind == "link" for kind, _ in point.infeeds):
            in_island = sp.eye(len(self.network.references), format="csr")[island_of]
            unreplaced_w = -(change_w @ in_island) * (survives @ in_island[units.bus] == 0)
            for row in np.flatnonzero((unreplaced_w > 1).any(axis=1)).tolist():
                change_w[row] += self._cut_exports_w(outages[row], point, unreplaced_w[row], is_supplied[row])
        picked_up_w = np.zeros(survives.shape)
        missing_w = np.zeros(len(outages))
        for island in np.unique(island_of[change_w.any(axis=0)]).tolist():
            is_inside = island_of == island
            lost_w = -(change_w @ is_inside.astype(np.float64))
            parts_w = units.parts_w(lost_w, survives & is_inside[units.bus])
            own_w = parts_w.clip(-units.room_w(-1), units.room_w(1))
            picked_up_w += own_w
            _add_at_buses(change_w, units.bus, own_w)
            rest_w = lost_w - own_w.sum(axis=1)
            missing_w += np.maximum(rest_w, 0)
            for row in np.flatnonzero(np.abs(rest_w) > 1).tolist():
                change_w[row] += _last_resort_w(point, change_w[row], is_inside & is_supplied[row], rest_w[row])
        return Rebalanced(change_w, picked_up_w, missing_w)

    def _cut_exports_w(
        self, outage: Outage, point: OperatingPoint, lost_w: FloatArray, is_supplied: BoolArray
    ) -> FloatArray:
        """Return how the links change that export from an island without responders, such as an offshore wind farm.

        Their converters hold the island's frequency, so they export less by what it loses. `lost_w` is by island.
        """
        island_of = self.network.components
        cut_w = np.zeros(len(island_of))
        for island in np.flatnonzero(lost_w > 1).tolist():
            exports = [
                ends
                for (kind, name), ends in point.infeeds.items()
                if kind == "link" and name not in outage.elements.links and all(is_supplied[bus] for bus, _ in ends)
                if sum(end_w for bus, end_w in ends if island_of[bus] == island) < -1
            ]
            export_w = -sum(end_w for ends in exports for bus, end_w in ends if island_of[bus] == island)
            for bus, end_w in chain(*exports):
                cut_w[bus] -= end_w * min(lost_w[island] / export_w, 1)
        return cut_w


def _add_at_buses(change_w: FloatArray, bus: IntArray, power_w: FloatArray) -> None:
    buses, place = np.unique(bus, return_inverse=True)
    at_bus = sp.csc_matrix((np.ones(len(bus)), place, np.arange(len(bus) + 1)), shape=(len(buses), len(bus)))
    change_w[:, buses] += np.asarray(at_bus @ power_w.T).T


def _last_resort_w(point: OperatingPoint, change_w: FloatArray, remains: BoolArray, rest_w: float) -> FloatArray:
    """Return the change that balances an island whose responders cannot give their parts.

    If power is missing, relays shed all demand by the same share. With a surplus, all supply falls by the same share.
    """
    supply_w = point.injection_w + change_w + point.demand_w
    weights = remains * (point.demand_w + np.maximum(-supply_w, 0) if rest_w > 0 else np.maximum(supply_w, 0))
    return np.asarray(rest_w * weights / (weights.sum() or 1))


def _lost_infeeds(outage: Outage, point: OperatingPoint) -> Iterator[tuple[int, float]]:
    for kind, names in (("unit", outage.elements.units), ("link", outage.elements.links)):
        for name in names:
            yield from point.infeeds.get((kind, name), ())


def _has_effect(outage: Outage, point: OperatingPoint) -> bool:
    if outage.opened or any(power_w for _, power_w in _lost_infeeds(outage, point)):
        return True
    return bool(outage.cut_off.size and np.abs(point.injection_w[outage.cut_off]).max() > 1)

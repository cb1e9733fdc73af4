"""The money that chains move besides bills: the payments between regions, and the refunds of the surplus of losses."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO
from gridaccord.figures.tables import Resources, summed_by_group
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.pricing import nodal
from gridaccord.simulation.setting import Setting
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork
from topology.units import W_PER_MW

Stack = Callable[[str], FloatArray]
"""Returns an attribute of some outcomes, with a row for each."""


def _loss_surpluses_per_h(cleared: Dispatch) -> list[float]:
    """Return what each region's prices collect beyond the cost of its losses. Without losses, return a single zero."""
    rows = [clearing.losses for clearing in cleared.coupling.clearings] if cleared.coupling else [None]
    return [0.0 if losses is None else losses.surplus_exact() / (MICRO**2 << PRICE_BITS) for losses in rows]


def loss_refunds_per_h(cleared: Dispatch, resources: Resources) -> FloatArray:
    """Return each resource's part of the surplus of its region's loss prices, as in `chain.region.loss_surplus`."""
    refunds = np.zeros(len(cleared.power_w))
    for region, surplus in enumerate(_loss_surpluses_per_h(cleared)):
        withdrawn_w = np.maximum(-cleared.power_w, 0) * (resources.region == region)
        refunds += max(surplus, 0) * withdrawn_w / (withdrawn_w.sum() or 1)
    return refunds


class Transfers:
    """Computes what each region receives from the others. Tables have a row for each interval."""

    def __init__(self, setting: Setting, resources: Resources) -> None:
        market = setting.market
        self._resources = resources
        self._is_nodal = setting.rule is nodal
        places = (resources.regions.index(market.region_of_site[bus.id]) for bus in market.case.grid.buses)
        self._region_of_bus = np.fromiter(places, np.int64)

    def of_one_stage(self, dispatches: Sequence[Dispatch], stack: Stack, hours: FloatArray) -> FloatArray:
        """Follow the rules of `coupling.congestion_rent`. All `dispatches` have the same network.

        Flows are paid at the mean price of their ends. With LMPs, the rent then moves to the lines that are full.
        """
        network = dispatches[0].network
        assert network is not None, "a simulation's dispatch has its network"
        from_bus = np.append(network.from_bus, network.link_from)
        to_bus = np.append(network.to_bus, network.link_to)
        prices = stack("prices")
        flow_w = stack("cleared.flow_w")
        flow_mw = np.hstack([flow_w, stack("cleared.link_w")]) / W_PER_MW
        is_tie = self._region_of_bus[from_bus] != self._region_of_bus[to_bus]
        paid = np.where(is_tie, flow_mw * (prices[:, from_bus] + prices[:, to_bus]) / 2, 0.0)
        per_h = self._at_buses(paid, from_bus) - self._at_buses(paid, to_bus)
        if self._is_nodal:
            beyond_limits = prices[:, network.from_bus] - prices[:, network.to_bus]
            for row, cleared in enumerate(dispatches):
                if cleared.line_price is not None:
                    beyond_limits[row] -= cleared.line_price / (MICRO << PRICE_BITS)
            moved = beyond_limits * (flow_w - network.shift_flow_w) / W_PER_MW
            per_h += self._in_halves(moved, (network.from_bus, network.to_bus))
            if network.resistance is not None:
                per_h += [self._own_loss_rents_per_h(network, cleared) for cleared in dispatches]
        return _balanced(per_h * hours)

    def _own_loss_rents_per_h(self, network: DcNetwork, cleared: Dispatch) -> FloatArray:
        """Return what changes because each region keeps the rent of its own losses, and not half of a tie-line's."""
        changes = np.zeros(len(self._resources.regions))
        flow_mw = (cleared.flow_w - network.shift_flow_w) / W_PER_MW
        for losses in (rows for rows in cleared.rows if isinstance(rows, Losses)):
            for region in range(len(changes)):
                is_own = np.isin(np.arange(len(losses)), losses.zone[self._region_of_bus == region])
                line_price = losses.solved(losses.shadow_price * is_own, losses.violation_w).line_price(len(flow_mw))
                rents = -line_price / (MICRO << PRICE_BITS) * flow_mw
                changes[region] += rents.sum()
                changes -= self._in_halves(rents[None], (network.from_bus, network.to_bus))[0]
        return changes

    def of_two_stages(self, dispatches: Sequence[Dispatch], stack: Stack, hours: FloatArray) -> FloatArray:
        """Pay each region for its sales, its deviation and its links, as in `statements.positions`.

        A region keeps the surplus of its loss prices. That of real time stands in for the day-ahead one.
        """
        network = dispatches[0].network
        assert network is not None, "a simulation's dispatch has its network"
        lmp = stack("lmp")
        link_ends = network.link_from, network.link_to
        is_tie = self._region_of_bus[network.from_bus] != self._region_of_bus[network.to_bus]
        borders = np.concatenate([network.from_bus[is_tie], network.to_bus[is_tie], *link_ends])
        counts = np.bincount(self._region_of_bus[borders], minlength=len(self._resources.regions))
        border_price = self._at_buses(lmp[:, borders], borders) / np.maximum(counts, 1)
        deviation_mw = self._by_region(stack("power_mw") - stack("sold.position_mw"))
        link_rent = stack("cleared.link_w") / W_PER_MW * (lmp[:, link_ends[1]] - lmp[:, link_ends[0]])
        sold = self._by_region(stack("sold.day_ahead_payment") + stack("sold.reserve_payment"))
        if network.resistance is not None:
            sold += np.array([*map(_loss_surpluses_per_h, dispatches)]) * hours
        return _balanced(sold + (deviation_mw * border_price + self._in_halves(link_rent, link_ends)) * hours)

    def _by_region(self, of_resources: FloatArray) -> FloatArray:
        return summed_by_group(of_resources, self._resources.region, len(self._resources.regions))

    def _at_buses(self, amounts: FloatArray, buses: IntArray) -> FloatArray:
        return summed_by_group(amounts, self._region_of_bus[buses], len(self._resources.regions))

    def _in_halves(self, amounts: FloatArray, ends: Sequence[IntArray]) -> FloatArray:
        return (self._at_buses(amounts, ends[0]) + self._at_buses(amounts, ends[1])) / 2


def _balanced(transfers: FloatArray) -> FloatArray:
    """The regions share equally what is left. With one stage, that is only an error of rounding."""
    return np.asarray(transfers - transfers.mean(axis=1, keepdims=True))

"""The money that chains move besides bills: the payments between regions for their flows and positions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from coordinator.interval.statements.positions import for_flows
from coordinator.market.coupling.crossings import Crossing, worth_of_flows
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS
from coordinator.market.limits import LimitResult
from coordinator.market.offers import MICRO
from coordinator.market.outages import OutageLimits, with_factors_of_shares
from coordinator.market.sites import injection_at_buses
from coordinator.scheduling.pricing.result import Border
from coordinator.scheduling.pricing.sold_power import SoldPower
from gridaccord.figures.tables import Resources, summed_by_group
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.commitment import Sold
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.pricing import nodal
from gridaccord.simulation.setting import Setting
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

Stack = Callable[[str], FloatArray]
"""Returns an attribute of some outcomes, with a row for each."""
_PER_MWH = MICRO << PRICE_BITS
_ROUNDING_SHARE = 1e-6


class Transfers:
    """Computes what each region receives from the others. Tables have a row for each interval."""

    def __init__(self, setting: Setting, resources: Resources) -> None:
        market = setting.market
        self._resources = resources
        self._grid = market.case.grid
        self._is_nodal = setting.rule is nodal
        number_of = {region: number for number, region in enumerate(resources.regions)}
        places = (number_of[market.region_of_site[bus.id]] for bus in market.case.grid.buses)
        self._region_of_bus = np.fromiter(places, np.int64)
        feeders = market.bidding_feeders
        self._feeders = feeders
        self._feeder_regions = np.array([number_of[feeder.name] for feeder in feeders], np.int64)
        self._feeder_heads = np.array([self._grid.bus_position[feeder.head] for feeder in feeders], np.int64)

    def _owning_ends(self, network: DcNetwork) -> tuple[IntArray, IntArray]:
        """Return the buses whose regions own the two halves of each branch. A feeder that bids owns its tie-lines."""
        head_of_region = np.full(len(self._resources.regions), -1)
        head_of_region[self._feeder_regions] = self._feeder_heads
        head = head_of_region[self._region_of_bus]
        start = network.from_bus
        end = network.to_bus
        return np.where(head[end] == start, end, start), np.where(head[start] == end, start, end)

    def _for_feeders_per_h(self, dispatches: Sequence[Dispatch], prices: FloatArray) -> FloatArray:
        """Return what each region receives because parents pay their feeders the LMP of the head."""
        export_mw = np.array([cleared.feeder_export_w for cleared in dispatches]) / W_PER_MW
        paid = export_mw * prices[:, self._feeder_heads]
        received = summed_by_group(paid, self._feeder_regions, len(self._resources.regions))
        return received - self._at_buses(paid, self._feeder_heads)

    def of_one_stage(self, dispatches: Sequence[Dispatch], stack: Stack, hours: FloatArray) -> FloatArray:
        """Follow the rules of `coupling.congestion_rent`. All `dispatches` have the same network.

        Flows are paid at the mean price of their ends. With LMPs, the rent then moves to the lines that are full.
        If another rule pays out just what it collects, as pay-as-bid does, no operator keeps or lacks anything.
        """
        network = dispatches[0].solved_network
        from_bus, to_bus = map(np.append, self._owning_ends(network), (network.link_from, network.link_to))
        prices = stack("prices")
        flow_w = stack("cleared.flow_w")
        flow_mw = np.hstack([flow_w, stack("cleared.link_w")]) / W_PER_MW
        is_tie = self._region_of_bus[from_bus] != self._region_of_bus[to_bus]
        paid = np.where(is_tie, flow_mw * (prices[:, from_bus] + prices[:, to_bus]) / 2, 0.0)
        per_h = self._at_buses(paid, from_bus) - self._at_buses(paid, to_bus)
        per_h += self._for_feeders_per_h(dispatches, prices)
        if (has_lmps := (prices == stack("lmp")).all(axis=1, keepdims=True)).any():
            moved_per_h = self._to_full_lines_per_h(network, dispatches, prices, flow_w)
            if network.resistance is not None:
                moved_per_h += [self._own_loss_rents_per_h(network, cleared) for cleared in dispatches]
            per_h += moved_per_h * has_lmps
        if self._is_nodal:
            per_h += np.array([*map(self._for_room_per_h, dispatches)])
            return _balanced(per_h * hours)
        resources = self._resources
        by_rule = self._by_rule(stack("payment") - stack("side_payment"))
        of_regions = summed_by_group(by_rule, resources.region, len(resources.regions))
        return _balanced(np.where(_is_pooled(by_rule)[:, None], of_regions, per_h * hours))

    def _for_room_per_h(self, cleared: Dispatch, sold_w: FloatArray | None = None) -> FloatArray:
        """Return what each region receives because the rent of room moves from failing lines to the responders.

        The flows in `sold_w` replace those of the dispatch. All demand shares the room for feeders instead.
        """
        received = np.zeros(len(self._resources.regions))
        network = cleared.solved_network
        shared = cleared.feeder_room
        for limit in (limit for limit in cleared.room if limit not in shared):
            lines = [network.branch_ids.index(branch) for branch, _ in limit.terms]
            parts_w = (cleared.flow_w if sold_w is None else sold_w)[lines] * [factor for _, factor in limit.terms]
            rents = parts_w[None] * limit.shadow_price_per_mwh / W_PER_MW
            received -= self._in_halves(rents, [ends[lines] for ends in self._owning_ends(network)])[0]
            received[self._region_of_bus[network.from_bus[lines[0]]]] += rents.sum()
        return received

    def for_loop_flows(self, outcomes: Sequence[ClearedOutcome], hours: FloatArray) -> FloatArray:
        """Return what each region receives in some intervals, because rent moves to the lines that are full.

        Without this amount, a region has flow * price difference on its own lines, and half of that on its tie-lines.
        """
        dispatches = [outcome.cleared for outcome in outcomes]
        network = dispatches[0].solved_network
        prices = np.array([outcome.prices for outcome in outcomes])
        flow_w = np.array([cleared.flow_w for cleared in dispatches], np.float64)
        has_lmps = (prices == np.array([outcome.lmp for outcome in outcomes])).all(axis=1, keepdims=True)
        per_h = self._to_full_lines_per_h(network, dispatches, prices, flow_w) * has_lmps
        if not self._is_nodal:
            per_h[_is_pooled(self._by_rule(np.array([one.payment - one.side_payment for one in outcomes])))] = 0.0
        for row, outcome in enumerate(outcomes):
            if outcome.sold and outcome.sold.sales and (sold := outcome.sold.sales.flows):
                per_h[row] += self._for_sold_loop_flows_per_h(sold, outcome.sold.prices, outcome.cleared)
        return np.asarray(_balanced(per_h * hours).sum(axis=0))

    def _for_sold_loop_flows_per_h(self, sold: Border, prices: FloatArray, cleared: Dispatch) -> list[float]:
        """The day-ahead flows are sold at their `prices`, and bought back at those of real time."""
        in_real_time = list(self._crossings(sold, cleared, cleared.lmp))
        worth = Counter(dict(sold.worth))
        worth.subtract(_at_mean_prices(self._crossings(sold, cleared, prices)))
        worth.subtract(worth_of_flows(in_real_time))
        worth.update(_at_mean_prices(in_real_time))
        return [worth[region] / MICRO / W_PER_MW for region in self._resources.regions]

    def _to_full_lines_per_h(
        self, network: DcNetwork, dispatches: Sequence[Dispatch], prices: FloatArray, flow_w: FloatArray
    ) -> FloatArray:
        beyond_limits = prices[:, network.from_bus] - prices[:, network.to_bus]
        for row, cleared in enumerate(dispatches):
            if cleared.line_price is not None:
                beyond_limits[row] -= cleared.line_price / _PER_MWH
        moved = beyond_limits * (flow_w - network.shift_flow_w) / W_PER_MW
        return self._in_halves(moved, self._owning_ends(network))

    def _by_rule(self, payment: FloatArray) -> FloatArray:
        return payment * ~self._resources.is_link_loss

    def _own_loss_rents_per_h(self, network: DcNetwork, cleared: Dispatch) -> FloatArray:
        """Return what changes because each region keeps the rent of its own losses, and not half of a tie-line's."""
        changes = np.zeros(len(self._resources.regions))
        flow_mw = (cleared.flow_w - network.shift_flow_w) / W_PER_MW
        ends = self._owning_ends(network)
        for region, line_price in self._loss_prices(cleared):
            rents = -line_price / _PER_MWH * flow_mw
            changes[region] += rents.sum()
            changes -= self._in_halves(rents[None], ends)[0]
        return changes

    def _loss_prices(self, cleared: Dispatch) -> Iterator[tuple[int, IntArray]]:
        """Yield each region with the shadow price that its rows for losses put on each line."""
        return enumerate(losses.line_price(len(cleared.flow_w)) for losses in cleared.regional_losses)

    def for_positions(self, cleared: Dispatch, sold: Sold) -> list[float]:
        """Return what each region receives per hour for the day-ahead market, as on the chains."""
        sales = sold.sales
        if sales is None or sales.flows is None:
            return [0.0] * len(self._resources.regions)
        crossings = [*self._crossings(sales.flows, cleared, cleared.lmp)]
        as_sold = cleared if sold.flow_w is None else replace(cleared, room=sold.room)
        room_per_h = self._for_room_per_h(as_sold, sold.flow_w)
        room = zip(self._resources.regions, room_per_h.tolist(), strict=True)
        due = for_flows(sales, crossings, SECONDS_PER_HOUR, {name: round(per_h * MICRO) for name, per_h in room})
        amounts = {name: own.amount / MICRO for name, own in due.items()}
        # A feeder owns its tie-lines. So it gets `export * (day-ahead price - LMP)` at its head, and no half of a rent.
        worth = Counter(dict(sales.flows.worth))
        worth.subtract(worth_of_flows(crossings))
        for feeder, head in zip(self._feeders, self._feeder_heads, strict=True):
            if feeder.name in amounts:
                signs = {(feeder.name, feeder.parent): 1, (feeder.parent, feeder.name): -1}
                export_mw = sum(signs.get(one.regions, 0) * one.flow_w for one in crossings) / W_PER_MW
                more = export_mw * (sold.prices[head] - cleared.lmp[head]) - worth[feeder.name] / MICRO / W_PER_MW
                amounts[feeder.name] += more
                amounts[feeder.parent] -= more
                worth[feeder.parent] += worth[feeder.name]
        return [amounts.get(region, 0.0) for region in self._resources.regions]

    def _crossings(self, sold: Border, cleared: Dispatch, lmp: FloatArray) -> Iterator[Crossing]:
        network = cleared.solved_network

        def crossing(ends: Sequence[str], flow_w: int) -> Crossing:
            near, far = (self._grid.bus_position[bus] for bus in ends)
            names = self._resources.regions
            prices = round(lmp[near] * _PER_MWH), round(lmp[far] * _PER_MWH)
            return Crossing((names[self._region_of_bus[near]], names[self._region_of_bus[far]]), prices, flow_w)

        angle_at = dict(sold.angles)
        flows_w = dict(sold.tie_flows_w)
        own_rows = [(self._resources.regions[region], price) for region, price in self._loss_prices(cleared)]
        from_bus, to_bus = self._owning_ends(network)
        for line in np.flatnonzero(self._region_of_bus[from_bus] != self._region_of_bus[to_bus]):
            ends = network.bus_ids[network.from_bus[line]], network.bus_ids[network.to_bus[line]]
            yield crossing(ends, flows_w.pop(network.branch_ids[line], 0))._replace(
                angles=(angle_at[ends[0]], angle_at[ends[1]]),
                susceptance_w_per_rad=network.susceptance_w_per_rad.item(line),
                shadow_price=0 if cleared.line_price is None else cleared.line_price.item(line),
                own_prices=[(owner, prices.item(line)) for owner, prices in own_rows],
            )
        for lines, sold_w in ((self._grid.branches, flows_w), (self._grid.links, dict(sold.link_flows_w))):
            for element in (element for element in lines if element.id in sold_w) if sold_w else ():
                yield crossing((element.from_bus, element.to_bus), sold_w[element.id])

    def _at_buses(self, amounts: FloatArray, buses: IntArray) -> FloatArray:
        return summed_by_group(amounts, self._region_of_bus[buses], len(self._resources.regions))

    def _in_halves(self, amounts: FloatArray, ends: Sequence[IntArray]) -> FloatArray:
        return (self._at_buses(amounts, ends[0]) + self._at_buses(amounts, ends[1])) / 2


def sold_flows_w(sold: SoldPower, network: DcNetwork) -> FloatArray:
    """Return the flow that the positions of all regions cause on each branch, and the stated losses of the plan."""
    site_w = sold.injections_w(
        (link, network.bus_ids[bus], sign)
        for buses, sign in ((network.link_from, -1), (network.link_to, 1))
        for link, bus in zip(network.link_ids, buses.tolist(), strict=True)
    )
    at_sites_w = np.array([site_w[site] for site in network.site_ids], dtype=np.int64)
    injection_w = injection_at_buses(network, at_sites_w) + network.shift_injection_w
    flow_w = np.asarray(network.transfer.flows(injection_w[:, None])[:, 0] + network.shift_flow_w)
    stated_w = dict(sold.stated_w)
    for terminal, line in network.stated_lines.items():
        flow_w[line] = stated_w.get(terminal, 0)
    return flow_w


def sold_room(sold: SoldPower, cleared: Dispatch) -> Sequence[LimitResult]:
    """Return the limits on room, with the factors that the shares of the day-ahead market gave them."""
    network = cleared.solved_network
    shares = sold.shares_at(network.terminals)
    if shares == {responder.terminal: responder.share for responder in network.shares.responders}:
        return cleared.room
    lines = ([network.branch_ids.index(branch) for branch, _ in limit.terms] for limit in cleared.room)
    # A joint outage of a single branch repeats that branch.
    rows = OutageLimits.of_rows([(line, failing * (1 + (len(failing) == 1)), ()) for line, *failing in lines])
    rows = with_factors_of_shares(rows, network, shares)
    limits = []
    for row, limit in enumerate(cleared.room):
        own, *failing = limit.terms
        factors = (factor / (1 << FACTOR_BITS) for factor in rows.factors_of(row))
        limits.append(limit._replace(terms=(own, *zip((branch for branch, _ in failing), factors, strict=False))))
    return limits


def _at_mean_prices(crossings: Iterable[Crossing]) -> Counter[str]:
    return worth_of_flows(crossing._replace(susceptance_w_per_rad=0) for crossing in crossings)


def _is_pooled(payment: FloatArray) -> BoolArray:
    return np.asarray(np.abs(payment.sum(axis=1)) <= _ROUNDING_SHARE * np.abs(payment).sum(axis=1))


def _balanced(transfers: FloatArray) -> FloatArray:
    """The regions share equally what rounding leaves."""
    return np.asarray(transfers - transfers.mean(axis=1, keepdims=True))

"""Clears a market of price zones. Their trade is limited by capacities, or by the margins of a flow-based domain."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import compress
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp
from scipy.sparse.csgraph import connected_components

from coordinator.market.component_balance import ComponentBalance
from coordinator.market.direct.program import Optimum, Rows, StepProgram
from coordinator.market.errors import InfeasibleError
from coordinator.market.last_mw import NO_ANCHORS
from coordinator.market.leftovers import least_leftover_w
from coordinator.market.link_directions import Directions, opposite_links
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.sites import component_at_sites, converted_steps, values_at_sites
from gridaccord.simulation.book import Book, Columns, accepted_columns_w
from gridaccord.simulation.flow_based import Domain, FlowRules, first_of
from topology.arrays import FloatArray, IntArray
from topology.composites import LOSSES
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network
from topology.grid import ELECTRICITY, Branch, ControllableLink, Grid, Interface
from topology.units import W_PER_MW

_PREFERENCE_PER_MWH = 1e-5
"""Among equal offers, the market prefers those that need no redispatch, by this amount."""
_AMPLE_MW, _SHORT_PU = 1e6, 1e-3
_NEW_LIMITS = 8
"""A program gets this many of the exceeded margins at a time. Most lines never need a row."""

Borders = Mapping[tuple[str, str], float]
"""The most MW that one zone may send to another."""


class ZonalResult(NamedTuple):
    """The market before redispatch. Prices and net positions are those of electricity, for each of `zones`.

    `margins_mw` has a forward and a reverse margin for each branch of the grid. They are NaN unless it is critical.
    """

    zones: tuple[str, ...]
    prices: FloatArray
    net_position_mw: FloatArray
    margins_mw: FloatArray


class _Trade(NamedTuple):
    """The number of each bus's price zone, and the buses and limits of each line or link between two of them.

    The lines of the `domain` are not among these. `name` has the zone that users know, or None for another carrier.
    `ids` tell the two directions of a link with losses.
    """

    zone: IntArray
    start: IntArray
    end: IntArray
    low_w: FloatArray
    high_w: FloatArray
    domain: Domain | None
    name: list[str | None]
    ids: list[str]


def _trade(
    network: DcNetwork,
    zone_of_bus: Sequence[str],
    tie_share: float,
    link_ends: Mapping[str, str],
    limits: Borders | FlowRules,
) -> _Trade:
    """Parts of a zone that neither lines nor links join, such as two carriers, get their own prices."""
    position = {bus: place for place, bus in enumerate(network.bus_ids)}
    real = np.array([position[link_ends.get(bus, bus)] for bus in position], dtype=np.int64)
    name, carrier = (np.array(one)[real] for one in (zone_of_bus, network.carriers))
    start, end = np.r_[network.from_bus, network.link_from], np.r_[network.to_bus, network.link_to]
    joined = connected_components(sp.coo_matrix((np.ones(len(start)), (start, real[end])), (len(real),) * 2))[1][real]
    # Between zones, a link keeps its losses, and so the extra bus at which it ends keeps a price of its own.
    is_between, apart = name[start] != name[end], np.full(len(real), -1)
    lossy = end[is_between & (real[end] != end)]
    apart[lossy] = lossy
    numbers = (np.unique(one, return_inverse=True)[1] for one in (name, carrier))
    zone = np.unique([*numbers, joined, apart], axis=1, return_inverse=True)[1].ravel()
    ties, is_electric, domain = zone[start] != zone[end], carrier == ELECTRICITY, None
    ratings_w = np.array([np.r_[network.flow_min_w, network.link_min_w], np.r_[network.flow_max_w, network.link_max_w]])
    ratings_w = ratings_w.clip(-_AMPLE_MW * W_PER_MW, _AMPLE_MW * W_PER_MW)
    ends_w = ratings_w * np.where(is_between, tie_share, 1.0)
    if isinstance(limits, FlowRules):
        domain = Domain(network, zone, limits)
        ties[: network.branch_count] &= ~is_electric[network.from_bus]
    else:
        for (sender, receiver), most_mw in limits.items():
            # The lines and links of a border share its capacity by their ratings in this direction.
            back, forth = ((name[a] == sender) & (name[b] == receiver) for a, b in ((end, start), (start, end)))
            carries = np.array([back & (ratings_w[0] < 0), forth & (ratings_w[1] > 0)]) & is_electric[start]
            ends_w[carries] = ratings_w[carries] * most_mw * W_PER_MW / np.abs(ratings_w[carries]).sum()
            ends_w[0, carries[1]], ends_w[1, carries[0]] = ends_w.min(0)[carries[1]], ends_w.max(0)[carries[0]]
    shown = [str(one) if counts else None for one, counts in zip(name, is_electric, strict=True)]
    ids = [*map(str, range(network.branch_count)), *(f"link {link}" for link in network.link_ids)]
    return _Trade(zone, start[ties], end[ties], ends_w[0, ties], ends_w[1, ties], domain, shown, [*compress(ids, ties)])


def zonal_grid(grid: Grid, zone_of_bus: Sequence[str], tie_share: float, limits: Borders | FlowRules) -> Grid:
    """Return a grid whose LMPs are the zonal prices: lines without limits inside each zone, and links between zones.

    In a flow-based domain, one line carries the export of each zone, and interfaces keep the margins.
    """
    trade = _trade(network := build_dc_network(grid), zone_of_bus, tie_share, grid.link_ends, limits)
    ids, centre, domain = network.bus_ids, first_of(trade.zone), trade.domain
    ties = [*zip(trade.start, trade.end, trade.low_w / W_PER_MW, trade.high_w / W_PER_MW, strict=True)]
    parent, interfaces = centre, tuple[Interface, ...]()
    if domain:
        ties += ((part, centre[part], -_AMPLE_MW, _AMPLE_MW) for part in np.setdiff1d(domain.centre, centre))
        parent, interfaces = domain.centre.copy(), tuple(_interfaces(grid, network, domain))
        parent[domain.start] = domain.end
    branches = tuple(
        Branch(bus, bus, ids[at], 0.0, _SHORT_PU) for bus, at in zip(ids, parent, strict=True) if ids[at] != bus
    )
    names = [*trade.ids, *(f"part {number}" for number in range(len(trade.ids), len(ties)))]
    links = tuple(
        ControllableLink(name, ids[start], ids[end], float(low_mw), float(high_mw))
        for name, (start, end, low_mw, high_mw) in zip(names, ties, strict=True)
    )
    return Grid(
        grid.name, grid.base_mva, grid.buses, branches, grid.resources, links, grid.converters, interfaces=interfaces
    )


def _interfaces(grid: Grid, network: DcNetwork, domain: Domain) -> Iterator[Interface]:
    demand_w = np.array([bus.demand_mw + bus.shunt_mw for bus in grid.buses]) * W_PER_MW
    margins_mw = (domain.margins_w(demand_w) / W_PER_MW).clip(max=_AMPLE_MW).T.tolist()
    exports = [network.bus_ids[bus] for bus in domain.start]
    for line, factors, (forward_mw, reverse_mw) in zip(
        domain.critical, domain.factors.tolist(), margins_mw, strict=True
    ):
        if any(factors) and min(forward_mw, reverse_mw) < _AMPLE_MW:
            yield Interface(
                network.branch_ids[line], tuple(zip(exports, factors, strict=True)), -reverse_mw, forward_mw
            )


class ZonalMarket:
    """The zones of one network."""

    def __init__(
        self,
        network: DcNetwork,
        site: IntArray,
        zone_of_bus: Sequence[str],
        tie_share: float,
        rules: MarketRules,
        link_ends: Mapping[str, str] | None = None,
        limits: Borders | FlowRules | None = None,
    ) -> None:
        """Trade may use `tie_share` of each line and link between two zones, unless `limits` say otherwise.

        `site` is that of each resource, and `link_ends` is that of the grid.
        """
        trade = _trade(network, zone_of_bus, tie_share, link_ends or {}, limits or {})
        self._zone, start, end, low_w, high_w, self._domain, name, ids = trade
        self._directions = self._open = Directions.of(rules, ids)
        # Inside a zone, power passes a link without its losses. Its converters could only waste energy.
        links = (network.link_ids[link] for link in opposite_links(network.link_ids).ravel())
        inner = {link + LOSSES for link in links if f"link {link}" not in ids}
        self._may_sell = np.array([one not in inner for one in network.site_ids])
        self._site, self._sites, self._rules = site, len(network.site_ids), rules
        self._ties, self._lines, self._margins_w = len(start), np.zeros(0, dtype=np.int64), np.zeros((2, 0))
        if domain := self._domain:
            start, end, ample_w = np.r_[start, domain.start], np.r_[end, domain.end], _AMPLE_MW * W_PER_MW
            low_w, high_w = (
                np.r_[one_w, [most_w] * len(domain.start)] for one_w, most_w in ((low_w, -ample_w), (high_w, ample_w))
            )
            self.set_demand(np.zeros(network.bus_count))
        in_zone = np.asarray(np.unique(self._zone)[:, None] == self._zone, dtype=np.float64)
        self._zero = zero = np.zeros(len(in_zone))
        balances = Rows(values_at_sites(network, in_zone), in_zone[:, end] - in_zone[:, start], zero, zero)
        penalty = rules.line_violation_micro_per_mwh / MICRO
        self._pricing, self._dispatching = (StepProgram(balances, low_w, high_w, penalty) for _ in range(2))
        self._network = network
        self._link_zones = self._zone[start], self._zone[end]
        self._link_bounds_w = low_w, high_w
        is_own = np.array([bus not in (link_ends or {}) for bus in network.bus_ids])
        is_own[network.real_bus_count :] = False
        self._names = tuple(one for one in dict.fromkeys(name) if one is not None)
        in_named = np.array([[one == zone for one in name] for zone in self._names], np.float64).reshape(-1, len(name))
        self._exports = values_at_sites(network, in_named)[:, site]
        self._means = in_named * is_own / (in_named @ is_own)[:, None]

    def set_demand(self, demand_w: FloatArray) -> None:
        """Derive the margins of a flow-based domain from the demand at each bus."""
        if self._domain:
            self._margins_w = self._domain.margins_w(demand_w)

    def clear(self, book: Book, final_w: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return the price per MWh at each bus, and the power that each resource sells. Raises SolverError.

        Among the optimal results, this is the one that is closest to the dispatch `final_w`.
        """
        columns = Columns.of(book, self._rules)
        site, price = self._site[columns.owner], columns.price_per_mwh
        width_w = columns.width_w * self._may_sell[site]
        fixed_w = np.asarray(np.bincount(self._site, columns.lowest_w, self._sites), dtype=np.float64)
        try:
            optimum = self._solve(self._pricing, site, width_w, price, fixed_w, book.anchors)
        except InfeasibleError:
            fixed_w = self._without_leftovers_w(site, width_w, fixed_w)
            optimum = self._solve(self._pricing, site, width_w, price, fixed_w, book.anchors)
        prices = self._pricing.with_chosen_prices(optimum, self._rules).duals[self._zone]
        kept_w = np.minimum(accepted_columns_w(book, final_w), width_w)
        preferred = np.concatenate([price - _PREFERENCE_PER_MWH, price + _PREFERENCE_PER_MWH])
        parts = self._solve(self._dispatching, np.tile(site, 2), np.r_[kept_w, width_w - kept_w], preferred, fixed_w)
        return prices, np.rint(columns.power_w(parts.accepted_w.reshape(2, -1).sum(axis=0)))

    def result(self, prices: FloatArray, sold_w: FloatArray, branches: Sequence[Branch]) -> ZonalResult:
        """Return the figures of the zones, given what `clear` has returned and the branches of the grid."""
        margins_mw = np.full((2, len(branches)), np.nan)
        if self._domain:
            margins_mw[:, np.flatnonzero([one.in_service for one in branches])[self._domain.critical]] = (
                self._margins_w / W_PER_MW
            )
        return ZonalResult(self._names, self._means @ prices, self._exports @ sold_w / W_PER_MW, margins_mw)

    def _without_leftovers_w(self, site: IntArray, width_w: FloatArray, fixed_w: FloatArray) -> FloatArray:
        """Return the fixed injection of each site, less the leftover of each zone at its first bus."""
        zones = len(self._zero)
        zone_of_step = component_at_sites(self._zone, zones, self._network)[site]
        converted = converted_steps(self._network, site, self._zone)
        balance = ComponentBalance.of(zones, zone_of_step, *self._link_zones, converted)
        base_w = self._pricing.rows.at_site[:zones] @ fixed_w
        low_w, high_w = self._link_bounds_w
        bounds_w = np.append(np.zeros_like(width_w), low_w), np.append(width_w, high_w)
        leftover_w = least_leftover_w(self._rules, balance, base_w, *bounds_w)
        first_bus = np.unique(self._zone, return_index=True)[1]
        return fixed_w - np.bincount(first_bus, leftover_w, self._sites)

    def _solve(
        self,
        program: StepProgram,
        site: IntArray,
        width_w: FloatArray,
        price: FloatArray,
        fixed_w: FloatArray,
        anchors: IntArray = NO_ANCHORS,
    ) -> Optimum:
        """Return the optimum in which each link has one direction. The dispatch keeps the directions of the prices."""
        if program is self._pricing and self._directions.closed.size:
            self._direct_links(self._open)
        while True:
            optimum = self._within_margins(program, site, width_w, price, fixed_w, anchors)
            if (directions := self._directions.following(optimum.link_w)) is None:
                return optimum
            self._direct_links(directions)

    def _direct_links(self, directions: Directions) -> None:
        self._directions = directions
        low_w, high_w = self._link_bounds_w
        for program in (self._pricing, self._dispatching):
            program.change(program.rows, low_w, high_w * directions.is_open(len(high_w)))

    def _within_margins(
        self,
        program: StepProgram,
        site: IntArray,
        width_w: FloatArray,
        price: FloatArray,
        fixed_w: FloatArray,
        anchors: IntArray = NO_ANCHORS,
    ) -> Optimum:
        """Return the optimum within all margins. A line gets a row only after trade has exceeded its margin."""
        forward_w, reverse_w = self._margins_w
        while True:
            low_w, high_w = np.r_[self._zero, -reverse_w[self._lines]], np.r_[self._zero, forward_w[self._lines]]
            program.rows = program.rows._replace(low_w=low_w, high_w=high_w)
            optimum = program.solve(site, width_w, price, fixed_w, anchors=anchors)
            if self._domain is None:
                return optimum
            flow_w = self._domain.factors @ optimum.link_w[self._ties :]
            excess_w = np.maximum(flow_w - forward_w, -flow_w - reverse_w)
            excess_w[self._lines] = -np.inf
            worst = np.argsort(-excess_w, kind="stable")[:_NEW_LIMITS]
            if not (new := worst[excess_w[worst] > (self._rules.overload_w() if anchors.size else 1)]).size:
                return optimum
            self._lines, at_link = np.r_[self._lines, new], np.pad(self._domain.factors[new], ((0, 0), (self._ties, 0)))
            for one in (self._pricing, self._dispatching):
                one.add_limits(Rows(np.zeros((len(new), self._sites)), at_link, -reverse_w[new], forward_w[new]))

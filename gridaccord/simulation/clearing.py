"""Finds the optimal dispatch of an interval and its LMPs.

`DirectClearing` solves one program for the whole grid, which is many times faster than coupling the regions. It knows
neither outages nor losses, nor the price rule that chooses among equally good prices. `CoupledClearing` does the rest.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from coordinator.interval.chain.region_records import Resource
from coordinator.interval.party.dispatch import offered, scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.market.errors import SolverError
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, from_fixed
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.sites import site_matrix, values_at_sites
from gridaccord.simulation.book import Book, Columns
from gridaccord.simulation.program import Optimum, Rows, StepProgram
from gridaccord.study.market import RegionalMarket
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import UNLIMITED_W, DcNetwork, PowerTransferFactors

_NEAR_LIMIT_W = 2_000
_SAME_PRICE_PER_MWH = 1e-7
_REVIEW_INTERVALS = 100
"""After this many intervals, the program drops the limits that have not been binding since the last review."""


@dataclass(frozen=True, slots=True)
class Dispatch:
    """The power of each resource, the LMP per MWh of each bus, and the flow on each branch and link."""

    power_w: FloatArray
    lmp: FloatArray
    flow_w: FloatArray
    link_w: FloatArray


class DirectClearing:
    """Clears the intervals of one network. A line gets a constraint only after its flow has reached its limit."""

    def __init__(self, network: DcNetwork, site: IntArray, rules: MarketRules) -> None:
        """`site` has the site of each resource."""
        self._network, self._site, self._rules = network, site, rules
        self._transfer, self._is_checked = PowerTransferFactors(network), _distinct(network)
        self._at_bus = site_matrix(network, np.arange(len(network.site_ids)))
        self._factors = np.asarray(np.unique(network.components)[:, None] == network.components, dtype=np.float64)
        self._balances, zero = len(self._factors), np.zeros(len(self._factors))
        low_w, high_w = (one.astype(np.float64) for one in (network.link_min_w, network.link_max_w))
        penalty = rules.line_violation_micro_per_mwh / MICRO
        self._program = StepProgram(self._rows(self._factors, zero, zero), low_w, high_w, penalty)
        self._gates, self._cleared = np.zeros(0, dtype=np.int64), 0
        self._has_bound = np.zeros(network.branch_count, dtype=np.bool_)

    def clear(self, book: Book) -> Dispatch | None:
        """Return the optimum, or None if other prices might be optimal too, or if the solver has found none."""
        network, columns = self._network, Columns.of(book, self._rules)
        site, fixed_w = self._site[columns.owner], self._by_site(columns.lowest_w.astype(np.float64))
        self._review()
        while True:
            try:
                optimum = self._program.solve(site, columns.width_w, columns.price_per_mwh, fixed_w)
            except SolverError:
                return None
            flow_w = self._flow_w(columns.power_w(optimum.accepted_w), optimum.link_w)
            is_full = np.maximum(flow_w - network.flow_max_w, network.flow_min_w - flow_w) > -_NEAR_LIMIT_W
            self._has_bound |= is_full
            is_full[self._gates] = False
            if not (new := np.flatnonzero(is_full & self._is_checked)).size:
                break
            self._add_gates(new)
        if not optimum.is_unique:
            return None
        lmp = optimum.duals @ self._factors
        return Dispatch(self._shared_w(columns, site, optimum, lmp), lmp, flow_w, optimum.link_w)

    def _by_site(self, power_w: FloatArray) -> FloatArray:
        return np.asarray(np.bincount(self._site, power_w, self._at_bus.shape[1]), dtype=np.float64)

    def _flow_w(self, power_w: FloatArray, link_w: FloatArray) -> FloatArray:
        network, injection_w = self._network, self._at_bus @ self._by_site(power_w)
        np.add.at(injection_w, network.link_to, link_w)
        np.subtract.at(injection_w, network.link_from, link_w)
        return _flow_at(network, self._transfer.angles_rad(injection_w))

    def _rows(self, factors: FloatArray, low_w: FloatArray, high_w: FloatArray) -> Rows:
        at_link = factors[:, self._network.link_to] - factors[:, self._network.link_from]
        return Rows(values_at_sites(self._network, factors), at_link, low_w, high_w)

    def _add_gates(self, gates: IntArray) -> None:
        network, factors = self._network, self._transfer.rows(gates)
        shift_w = network.shift_flow_w[gates] + factors @ network.shift_injection_w
        low_w, high_w = (limits_w(one[gates]) - shift_w for one in (network.flow_min_w, network.flow_max_w))
        self._program.add_limits(self._rows(factors, low_w, high_w))
        self._gates, self._factors = np.concatenate([self._gates, gates]), np.vstack([self._factors, factors])

    def _review(self) -> None:
        self._cleared += 1
        if self._cleared % _REVIEW_INTERVALS == 0:
            kept = np.flatnonzero(self._has_bound[self._gates])
            self._program.keep_limits(kept)
            self._factors = self._factors[np.concatenate([np.arange(self._balances), self._balances + kept])]
            self._gates, self._has_bound = self._gates[kept], np.zeros_like(self._has_bound)

    def _shared_w(self, columns: Columns, site: IntArray, optimum: Optimum, lmp: FloatArray) -> FloatArray:
        """Return the power of each resource. As on a chain, steps with the same site and price share pro rata."""
        margin = columns.price_per_mwh - values_at_sites(self._network, lmp)[site]
        tied = np.flatnonzero((np.abs(margin) < _SAME_PRICE_PER_MWH) & (columns.width_w > 0))
        accepted_w, width_w, at = optimum.accepted_w.copy(), columns.width_w[tied], site[tied]
        accepted_w[tied] = width_w * np.bincount(at, accepted_w[tied])[at] / np.bincount(at, width_w)[at]
        return np.rint(columns.power_w(accepted_w))


def limits_w(limit_w: IntArray) -> FloatArray:
    """Return flow limits with infinity for no limit."""
    return np.where(np.abs(limit_w) >= UNLIMITED_W, np.copysign(np.inf, limit_w), limit_w)


def _flow_at(network: DcNetwork, angle_rad: FloatArray) -> FloatArray:
    drop_rad = angle_rad[network.from_bus] - angle_rad[network.to_bus]
    return np.asarray(network.susceptance_w_per_rad * drop_rad + network.shift_flow_w)


def _distinct(network: DcNetwork) -> BoolArray:
    """Return False for each repetition of a parallel circuit. Its limit would add nothing but a choice of duals."""
    ends = (network.from_bus, network.to_bus, network.susceptance_w_per_rad, network.shift_flow_w)
    _, first = np.unique(np.stack([*ends, network.flow_min_w, network.flow_max_w]), axis=1, return_index=True)
    return np.isin(np.arange(network.branch_count), first)


class CoupledClearing:
    """Clears the intervals of one network as the regions of a run do."""

    def __init__(self, market: RegionalMarket, names: Sequence[str], sites: Sequence[str]) -> None:
        """`names` and `sites` have an entry for each resource."""
        self._market, self._place = market, {name: place for place, name in enumerate(names)}
        self._resources = {name: Resource(site, "") for name, site in zip(names, sites, strict=True)}
        in_regions = [set(region.network.site_ids) for region in market.cut.regions]
        ordered = sorted(names, key=str.encode)
        self._members = [[name for name in ordered if self._resources[name].bus in own] for own in in_regions]

    def clear(self, interval: Interval, book: Book) -> Dispatch:
        """Return the optimum. Raises OfferError, RoundLimitError, CertificateError, SolverError."""
        cut, curves = self._market.cut, book.curves()
        given = [
            offered({name: curves[self._place[name]] for name in own}, self._resources, one.network, self._market.rules)
            for own, one in zip(self._members, cut.regions, strict=True)
        ]
        outcome = self._market.couple(interval, [one.table.steps for one in given])
        power_w, (lmp, angle_rad) = np.zeros(len(curves)), np.zeros((2, cut.network.bus_count))
        for region, own, clearing in zip(cut.regions, given, outcome.clearings, strict=True):
            lmp[region.buses] = from_fixed(clearing.price, PRICE_BITS) / MICRO
            angle_rad[region.buses] = from_fixed(clearing.angle, ANGLE_BITS)
            for row in scheduled(own, clearing):
                power_w[self._place[row.resource]] = row.power_w
        return Dispatch(power_w, lmp, _flow_at(cut.network, angle_rad), outcome.public.link_w.astype(np.float64))

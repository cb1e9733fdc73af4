"""Shares the surplus of losses and the cost of the room for feeders in a study, as the chains and the hub's pool do."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

import numpy as np

from coordinator.interval.statements.pools import Pool, PoolPart
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.sites import electric_shares, values_at_sites
from coordinator.scheduling.pricing.settlement import amount_micro
from coordinator.scheduling.pricing.sharing import SoldLosses
from gridaccord.figures.tables import Resources
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.feeder_shares import FeederShares
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.shared_costs import transfers_within_grids
from gridaccord_base.copies import SharedByCopies
from topology.arrays import FloatArray
from topology.series import SECONDS_PER_HOUR


class LossRefunds(SharedByCopies):
    def __init__(self, setting: Setting, resources: Resources) -> None:
        self._setting = setting
        self._resources = resources

    def per_h(
        self, cleared: Dispatch, sold: Mapping[str, SoldLosses], feeder_room_per_h: FloatArray | None
    ) -> tuple[FloatArray, FloatArray]:
        """Return each resource's refund, and what each region receives for it. `sold` has one interval, by region.

        `feeder_room_per_h` has the cost of each resource's room for the losses of feeders, if such room has a price.
        """
        regions = self._resources.regions
        parties = self._parties
        region_of = parties.region
        power_w = parties.power_w(cleared)
        demand_w, surplus_micro, parts = self._sums(cleared, sold, feeder_room_per_h)
        total_w = np.bincount(region_of, demand_w, len(regions))
        received_micro = np.zeros(len(regions))
        market = self._setting.market
        # A feeder that bids is on no hub.
        feeders = {feeder.name for feeder in market.bidding_feeders}
        pooled = {name: own for name, own in parts.items() if name not in feeders}
        transfers = transfers_within_grids(Pool.LOSSES, pooled, cleared.solved_network, market.region_of_site)
        for (name, _), amount in transfers.items():
            received_micro[regions.index(name)] = amount
        micro_per_w = (surplus_micro + received_micro) / np.where(total_w > 0, total_w, 1)
        refund, from_parents = parties.passed_on(demand_w * micro_per_w[region_of] / MICRO, demand_w, np.abs(power_w))
        return refund, received_micro / MICRO + from_parents

    def _sums(
        self, cleared: Dispatch, sold: Mapping[str, SoldLosses], feeder_room_per_h: FloatArray | None
    ) -> tuple[FloatArray, FloatArray, dict[str, list[PoolPart]]]:
        """Return the demand of each party in W, and each region's surplus per hour and its part of the pool."""
        network = cleared.solved_network
        regions = self._resources.regions
        parties = self._parties
        region_of = parties.region
        site = parties.site
        electric_w = parties.power_w(cleared) * np.array([*electric_shares(network).values()])[site]
        demand_w = parties.gross(np.maximum(-electric_w, 0) * parties.is_demand)
        lmp = np.nan_to_num(cleared.lmp)
        total_w = np.bincount(region_of, demand_w, len(regions))
        worth_micro = np.bincount(region_of, demand_w * values_at_sites(network, lmp)[site], len(regions))
        lmps = dict(zip(network.bus_ids, map(round, lmp * (MICRO << PRICE_BITS)), strict=True)) if sold else {}
        surplus_micro = np.zeros(len(regions))
        if feeder_room_per_h is not None:
            surplus_micro -= np.bincount(self._resources.region, feeder_room_per_h * MICRO, len(regions)).round()
        for number, losses in enumerate(cleared.regional_losses):
            own_micro = amount_micro(losses.surplus_exact(), SECONDS_PER_HOUR, PRICE_BITS)
            if positions := sold.get(regions[number]):
                prices = dict(zip(network.branch_ids, losses.line_price(network.branch_count).tolist(), strict=True))
                own_micro += positions.added_surplus_micro(0, prices, lmps, SECONDS_PER_HOUR)
            surplus_micro[number] += own_micro
        parts = {}
        for region, *sums in zip(regions, surplus_micro.tolist(), total_w.tolist(), worth_micro.tolist(), strict=True):
            parts[region] = [PoolPart.of_losses(*map(round, sums), has_feeder_room=feeder_room_per_h is not None)]
        return demand_w, surplus_micro, parts

    @cached_property
    def _parties(self) -> FeederShares:
        tables = self._setting.tables
        return FeederShares(self._setting.market, tables.names, tables.sites, of_plans=False)

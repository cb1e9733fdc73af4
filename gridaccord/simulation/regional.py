"""Sums up each interval of a simulation by region: energy, costs, and the surplus of each group.

Each payment leaves one group and reaches another. So the surpluses of all groups in all regions add up to
-(net cost + cost of shed demand), and the gains of a variant add up to its saving.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np
import pandas as pd

from actors.fleet.plan import BATTERY, CONVERTER, LOAD, STORES, TANK
from coordinator.market.offers import MICRO
from coordinator.market.sites import electric_shares, values_at_sites
from gridaccord.simulation.book import shed_w
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import ClearedOutcome
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.grid import LINK_LOSSES, Branch, ControllableLink
from topology.units import W_PER_MW


class RegionalAccounts:
    """The sums of each region in the intervals so far."""

    def __init__(self, setting: Setting) -> None:
        market = setting.market
        grid = market.case.grid
        names = setting.tables.names
        self._setting = setting
        self._regions = list(market.regions)
        region_at = {site: self._regions.index(region) for site, region in market.region_of_site.items()}
        self._region_of = np.array([region_at[site] for site in setting.tables.sites], np.int64)
        kinds = _kinds(setting)
        pairs = [(self._regions[region], kind) for region, kind in zip(self._region_of, kinds, strict=True)]
        self._mix_columns = {pair: column for column, pair in enumerate(sorted(set(pairs)))}
        self._mix_column_of = np.array([self._mix_columns[pair] for pair in pairs], np.int64)
        self._is_converter = np.array([name.startswith(CONVERTER) for name in names], np.bool_)
        self._can_be_demand = np.array([not name.startswith((BATTERY, TANK)) for name in names], np.bool_)
        self._is_link_loss = np.array([kind == LINK_LOSSES for kind in kinds], np.bool_)
        self._is_producer = ~(setting.is_load | setting.is_store | self._is_link_loss)
        lines: Sequence[Branch | ControllableLink] = (*grid.branches, *grid.links)
        ends = [[line.from_bus for line in lines], [line.to_bus for line in lines]]
        self._end_buses = np.array([[grid.bus_position[bus] for bus in end] for end in ends], np.int64)
        self._end_regions = np.array([[region_at[bus] for bus in end] for end in ends], np.int64)
        self._network: DcNetwork | None = None
        self._electric_share = np.ones(len(names))
        self._quantities: list[str] = []
        self._sums: list[FloatArray] = []
        self._mix_mw: list[FloatArray] = []

    def add(self, outcome: ClearedOutcome, hours: float) -> None:
        setting = self._setting
        network = outcome.cleared.network
        assert network is not None, "a simulation's dispatch has its network"
        if network is not self._network:
            self._network = network
            self._electric_share = np.array([*electric_shares(network).values()])[setting.site]
        power_w = outcome.cleared.power_w
        electric_mw = outcome.power_mw * self._electric_share
        is_priced = (self._electric_share != 0) & ~self._is_converter
        demand_mw = np.maximum(-outcome.power_mw, 0) * (is_priced & self._can_be_demand)
        curtailed_w = outcome.honest.curtailed_w(power_w) * ~(setting.is_store | self._is_converter)
        shed_mwh = shed_w(outcome.book, power_w) * ~setting.is_store * (hours / W_PER_MW)
        shed_cost = shed_mwh * (setting.market.parameters.rules.value_of_lost_load_micro_per_mwh / MICRO)
        surplus = outcome.payment + outcome.value * setting.is_unit - outcome.cost - shed_cost
        if outcome.flexed_cost:
            surplus -= outcome.honest.money_per_h(power_w)[2] * setting.is_load * hours
        by_resource = {
            "demand_mwh": demand_mw * hours,
            "wanted_mwh": -outcome.honest.fixed_w * setting.is_load * (hours / W_PER_MW),
            "shed_mwh": shed_mwh,
            "curtailed_mwh": curtailed_w * (hours / W_PER_MW),
            "co2_t": outcome.co2_t,
            "production_cost": outcome.cost,
            "shed_cost": shed_cost,
            "consumer_surplus": surplus * setting.is_load,
            "producer_surplus": surplus * self._is_producer,
            "store_surplus": surplus * setting.is_store,
            "congestion_rent": surplus * self._is_link_loss - outcome.payment,
        }
        sums = {quantity: self._by_region(values) for quantity, values in by_resource.items()}
        sums["congestion_rent"] += self._export_revenue_per_h(outcome) * hours
        # As in `actors.fleet.area_price`, a region without demand has the plain mean of its LMPs.
        weights = np.where(sums["demand_mwh"][self._region_of] > 0, demand_mw, is_priced)
        lmp = values_at_sites(network, outcome.lmp)[setting.site]
        with np.errstate(invalid="ignore"):
            sums["lmp_weighted"] = self._by_region(lmp * weights) / self._by_region(weights)
        self._quantities = list(sums)
        self._sums.append(np.concatenate([*sums.values()]))
        self._mix_mw.append(np.asarray(np.bincount(self._mix_column_of, electric_mw), np.float64))

    def regions(self, index: pd.Index, stored_values: Mapping[str, float]) -> pd.DataFrame:
        """Return the sums by quantity and region. The value that each store has gained counts in the last interval."""
        sums = np.array(self._sums).reshape(len(index), len(self._quantities), -1)
        gained = np.array([stored_values.get(name, 0.0) for name in self._setting.tables.names])
        sums[-1, self._quantities.index("store_surplus")] += self._by_region(gained)
        columns = pd.MultiIndex.from_product([self._quantities, self._regions], names=("quantity", "region"))
        return pd.DataFrame(sums.reshape(len(index), -1), index, columns)

    def mix(self, index: pd.Index) -> pd.DataFrame:
        """Return the injection of electricity in MW, by region and kind of resource."""
        columns = pd.MultiIndex.from_tuples(list(self._mix_columns), names=("region", "kind"))
        return pd.DataFrame(np.array(self._mix_mw), index, columns)

    def _by_region(self, of_resources: FloatArray) -> FloatArray:
        return np.asarray(np.bincount(self._region_of, of_resources, len(self._regions)), np.float64)

    def _export_revenue_per_h(self, outcome: ClearedOutcome) -> FloatArray:
        """Return what each region receives from the others. The sum is zero.

        A flow is paid at the mean of the prices at its ends, so each side of a tie-line gets half of its rent.
        """
        prices = outcome.prices
        revenue = np.zeros(len(self._regions))
        if sold := outcome.sold:
            # Only a region's deviation from its positions is traded at the price of real time.
            prices = np.where(np.isnan(sold.prices), prices, sold.prices)
            deviation_mw = self._by_region(outcome.power_mw - sold.position_mw)
            revenue += (deviation_mw - deviation_mw.mean()) * (outcome.prices - prices).mean()
        from_region, to_region = self._end_regions
        paid = np.where(from_region != to_region, outcome.flow_mw * prices[self._end_buses].mean(axis=0), 0.0)
        np.add.at(revenue, from_region, paid)
        np.subtract.at(revenue, to_region, paid)
        return revenue


def _kinds(setting: Setting) -> list[str]:
    """Return the kind of each resource, such as `wind`, `load` or `heat pump`."""
    grid = setting.market.case.grid
    of_units = {grid.resource_names[unit.id]: unit.kind for unit in grid.resources}
    prefixes = {prefix: prefix.replace("-", " ").strip() for prefix in (LOAD, CONVERTER, *STORES)}
    return [
        of_units.get(name) or next((kind for prefix, kind in prefixes.items() if name.startswith(prefix)), "unit")
        for name in setting.tables.names
    ]

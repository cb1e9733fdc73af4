"""Sums up each interval of a simulation by region: energy, costs, and the surplus of each group.

Each payment leaves one group and reaches another. So the surpluses of all groups in all regions add up to
-(net cost + cost of shed demand), and the gains of a variant add up to its saving.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from operator import attrgetter

import numpy as np
import pandas as pd

from actors.fleet.plan import BATTERY, CONVERTER, LOAD, STORES, TANK
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.sites import electric_shares, values_at_sites
from gridaccord.simulation.book import shed_w
from gridaccord.simulation.pricing import nodal
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import ClearedOutcome
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork
from topology.grid import LINK_LOSSES
from topology.units import W_PER_MW

_CELLS_AT_A_TIME = 10_000
"""Up to this many resources times intervals are summed together. One by one, they would slow a small study."""


class RegionalAccounts:
    """The sums of each region in the intervals so far. Tables have a row for each interval."""

    def __init__(self, setting: Setting) -> None:
        market = setting.market
        names = setting.tables.names
        self._setting = setting
        self._regions = list(market.regions)
        region_at = {site: self._regions.index(region) for site, region in market.region_of_site.items()}
        self._region_of = np.array([region_at[site] for site in setting.tables.sites], np.int64)
        self._region_of_bus = np.array([region_at[bus.id] for bus in market.case.grid.buses], np.int64)
        kinds = _kinds(setting)
        pairs = [(self._regions[region], kind) for region, kind in zip(self._region_of, kinds, strict=True)]
        self._mix_columns = {pair: column for column, pair in enumerate(sorted(set(pairs)))}
        self._mix_column_of = np.array([self._mix_columns[pair] for pair in pairs], np.int64)
        self._is_converter = np.array([name.startswith(CONVERTER) for name in names], np.bool_)
        self._weights_price = np.array([not name.startswith((BATTERY, TANK)) for name in names], np.bool_)
        self._gives_back = np.isin(names, [store.resource for store in market.case.stores if store.discharge_mw])
        self._is_link_loss = np.array([kind == LINK_LOSSES for kind in kinds], np.bool_)
        self._is_producer = ~(setting.is_load | setting.is_store | self._is_link_loss)
        self._waiting: list[ClearedOutcome] = []
        """The outcomes that are not summed yet. They have the same network."""
        self._waiting_h: list[float] = []
        self._quantities: list[str] = []
        self._sums: list[FloatArray] = []
        self._mix_mw: list[FloatArray] = []

    def add(self, outcome: ClearedOutcome, hours: float) -> None:
        is_full = len(self._waiting) * len(self._region_of) >= _CELLS_AT_A_TIME
        if self._waiting and (is_full or outcome.cleared.network is not self._waiting[0].cleared.network):
            self._sum_waiting()
        self._waiting.append(outcome)
        self._waiting_h.append(hours)

    def regions(self, index: pd.Index, stored_values: Mapping[str, float]) -> pd.DataFrame:
        """Return the sums by quantity and region. The value that each store has gained counts in the last interval."""
        self._sum_waiting()
        sums = np.vstack(self._sums).reshape(len(index), len(self._quantities), -1)
        gained = np.array([[stored_values.get(name, 0.0) for name in self._setting.tables.names]])
        sums[-1, self._quantities.index("store_surplus")] += self._by_region(gained)[0]
        columns = pd.MultiIndex.from_product([self._quantities, self._regions], names=("quantity", "region"))
        return pd.DataFrame(sums.reshape(len(index), -1), index, columns)

    def mix(self, index: pd.Index) -> pd.DataFrame:
        """Return the injection of electricity in MW, by region and kind of resource."""
        self._sum_waiting()
        columns = pd.MultiIndex.from_tuples(list(self._mix_columns), names=("region", "kind"))
        return pd.DataFrame(np.vstack(self._mix_mw), index, columns)

    def _table(self, attribute: str) -> FloatArray:
        return np.array([*map(attrgetter(attribute), self._waiting)], np.float64)

    def _sum_waiting(self) -> None:
        if not self._waiting:
            return
        setting = self._setting
        network = self._waiting[0].cleared.network
        assert network is not None, "a simulation's dispatch has its network"
        hours = np.array(self._waiting_h)[:, None]
        power_mw = self._table("power_mw")
        payment = self._table("payment")
        cost = self._table("cost")
        electric_share = np.array([*electric_shares(network).values()])[setting.site]
        is_priced = (electric_share != 0) & ~self._is_converter
        withdrawn_mwh = np.maximum(-power_mw, 0) * (is_priced & self._weights_price) * hours
        shed_mwh = np.zeros_like(power_mw)
        forgone = np.zeros_like(power_mw)
        for row, outcome in enumerate(self._waiting):
            if outcome.shed_mwh:
                shed_mw = shed_w(outcome.book, outcome.cleared.power_w) * ~setting.is_store / W_PER_MW
                shed_mwh[row] = shed_mw * hours[row]
            if outcome.flexed_cost:
                forgone[row] = outcome.honest.money_per_h(outcome.cleared.power_w)[2] * setting.is_load * hours[row]
        shed_cost = shed_mwh * (setting.market.parameters.rules.value_of_lost_load_micro_per_mwh / MICRO)
        surplus = payment + self._table("value") * setting.is_unit - cost - shed_cost - forgone
        by_resource = {
            "demand_mwh": withdrawn_mwh * ~self._gives_back,
            "storage_charging_mwh": withdrawn_mwh * self._gives_back,
            "wanted_mwh": -self._table("honest.fixed_w") * setting.is_load * (hours / W_PER_MW),
            "shed_mwh": shed_mwh,
            "curtailed_mwh": self._table("curtailed_w") * (hours / W_PER_MW),
            "co2_t": self._table("co2_t"),
            "production_cost": cost,
            "shed_cost": shed_cost,
            "consumer_surplus": surplus * setting.is_load,
            "producer_surplus": surplus * self._is_producer,
            "store_surplus": surplus * setting.is_store,
            "congestion_rent": surplus * self._is_link_loss - payment,
        }
        sums = {quantity: self._by_region(values) for quantity, values in by_resource.items()}
        transfers = self._of_two_stages(network, hours) if self._waiting[0].sold else self._per_h(network) * hours
        # The regions share equally what is left. With one stage, that is only an error of rounding.
        sums["congestion_rent"] += transfers - transfers.mean(axis=1, keepdims=True)
        # As in `actors.fleet.area_price`, a region without demand has the plain mean of its LMPs.
        weights = np.where(self._by_region(withdrawn_mwh)[:, self._region_of] > 0, withdrawn_mwh, is_priced)
        lmp = values_at_sites(network, self._table("lmp"))[:, setting.site]
        with np.errstate(invalid="ignore"):
            sums["lmp_weighted"] = self._by_region(lmp * weights) / self._by_region(weights)
        self._quantities = list(sums)
        self._sums.append(np.hstack([*sums.values()]))
        self._mix_mw.append(_summed(power_mw * electric_share, self._mix_column_of, len(self._mix_columns)))
        self._waiting = []
        self._waiting_h = []

    def _by_region(self, of_resources: FloatArray) -> FloatArray:
        return _summed(of_resources, self._region_of, len(self._regions))

    def _at_buses(self, amounts: FloatArray, buses: IntArray) -> FloatArray:
        return _summed(amounts, self._region_of_bus[buses], len(self._regions))

    def _in_halves(self, amounts: FloatArray, ends: Sequence[IntArray]) -> FloatArray:
        return (self._at_buses(amounts, ends[0]) + self._at_buses(amounts, ends[1])) / 2

    def _per_h(self, network: DcNetwork) -> FloatArray:
        """Return what each region receives from the others, by the rules of `coupling.congestion_rent`.

        Flows are paid at the mean price of their ends. With LMPs, the rent then moves to the lines that are full.
        """
        from_bus = np.append(network.from_bus, network.link_from)
        to_bus = np.append(network.to_bus, network.link_to)
        prices = self._table("prices")
        flow_w = self._table("cleared.flow_w")
        flow_mw = np.hstack([flow_w, self._table("cleared.link_w")]) / W_PER_MW
        is_tie = self._region_of_bus[from_bus] != self._region_of_bus[to_bus]
        paid = np.where(is_tie, flow_mw * (prices[:, from_bus] + prices[:, to_bus]) / 2, 0.0)
        transfers = self._at_buses(paid, from_bus) - self._at_buses(paid, to_bus)
        if self._setting.rule is not nodal:
            return transfers
        beyond_limits = prices[:, network.from_bus] - prices[:, network.to_bus]
        for row, outcome in enumerate(self._waiting):
            if outcome.cleared.line_price is not None:
                beyond_limits[row] -= outcome.cleared.line_price / (MICRO << PRICE_BITS)
        moved = beyond_limits * (flow_w - network.shift_flow_w) / W_PER_MW
        return transfers + self._in_halves(moved, (network.from_bus, network.to_bus))

    def _of_two_stages(self, network: DcNetwork, hours: FloatArray) -> FloatArray:
        """Return what each region receives for its sales, its deviation and its links, as in `statements.positions`."""
        lmp = self._table("lmp")
        link_ends = network.link_from, network.link_to
        is_tie = self._region_of_bus[network.from_bus] != self._region_of_bus[network.to_bus]
        borders = np.concatenate([network.from_bus[is_tie], network.to_bus[is_tie], *link_ends])
        counts = np.bincount(self._region_of_bus[borders], minlength=len(self._regions))
        border_price = self._at_buses(lmp[:, borders], borders) / np.maximum(counts, 1)
        deviation_mw = self._by_region(self._table("power_mw") - self._table("sold.position_mw"))
        link_rent = self._table("cleared.link_w") / W_PER_MW * (lmp[:, link_ends[1]] - lmp[:, link_ends[0]])
        sold = self._by_region(self._table("sold.day_ahead_payment") + self._table("sold.reserve_payment"))
        return sold + (deviation_mw * border_price + self._in_halves(link_rent, link_ends)) * hours


def _summed(table: FloatArray, group_of_column: IntArray, groups: int) -> FloatArray:
    cells = np.arange(len(table))[:, None] * groups + group_of_column
    return np.asarray(np.bincount(cells.ravel(), table.ravel(), len(table) * groups), np.float64).reshape(-1, groups)


def _kinds(setting: Setting) -> list[str]:
    """Return the kind of each resource, such as `wind`, `load` or `heat pump`."""
    grid = setting.market.case.grid
    of_units = {grid.resource_names[unit.id]: unit.kind for unit in grid.resources}
    prefixes = {prefix: prefix.replace("-", " ").strip() for prefix in (LOAD, CONVERTER, *STORES)}
    return [
        of_units.get(name) or next((kind for prefix, kind in prefixes.items() if name.startswith(prefix)), "unit")
        for name in setting.tables.names
    ]

"""Clears a market of price zones. Lines inside a zone have no limit, and trade between zones follows no physics."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp
from scipy.sparse.csgraph import connected_components

from coordinator.market.direct.program import Rows, StepProgram
from coordinator.market.offers import MarketRules
from coordinator.market.sites import values_at_sites
from gridaccord.simulation.book import Book, Columns, accepted_columns_w
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork, build_dc_network
from topology.grid import Branch, ControllableLink, Grid
from topology.units import W_PER_MW

_LESS_DEMAND_W = 50.0
"""Prices are those of slightly less demand. If several prices clear a zone, its last accepted offer then decides."""
_PREFERENCE_PER_MWH = 1e-5
"""Among equal offers, the market prefers those that need no redispatch, by this amount."""
_AMPLE_MW, _SHORT_PU = 1e6, 1e-3


class _Trade(NamedTuple):
    """The number of each bus's price zone, and the buses and limits of each line or link between two of them."""

    zone: IntArray
    start: IntArray
    end: IntArray
    low_w: FloatArray
    high_w: FloatArray


def _trade(network: DcNetwork, zone_of_bus: Sequence[str], tie_share: float, link_ends: Mapping[str, str]) -> _Trade:
    """Parts of a zone that neither lines nor links join, such as two carriers, get their own prices."""
    position = {bus: place for place, bus in enumerate(network.bus_ids)}
    real = np.array([position[link_ends.get(bus, bus)] for bus in position], dtype=np.int64)
    name, carrier = (np.unique(np.array(one), return_inverse=True)[1][real] for one in (zone_of_bus, network.carriers))
    start, end = np.r_[network.from_bus, network.link_from], np.r_[network.to_bus, network.link_to]
    joined = connected_components(sp.coo_matrix((np.ones(len(start)), (start, real[end])), (len(real),) * 2))[1][real]
    # Between zones, a link keeps its losses, and so the extra bus at which it ends keeps a price of its own.
    is_between, apart = name[start] != name[end], np.full(len(real), -1)
    lossy = end[is_between & (real[end] != end)]
    apart[lossy] = lossy
    zone = np.unique([name, carrier, joined, apart], axis=1, return_inverse=True)[1].ravel()
    share, ties = np.where(is_between, tie_share, 1.0), zone[start] != zone[end]
    low_w, high_w = (
        (np.r_[flow_w, link_w].clip(-_AMPLE_MW * W_PER_MW, _AMPLE_MW * W_PER_MW) * share)[ties]
        for flow_w, link_w in ((network.flow_min_w, network.link_min_w), (network.flow_max_w, network.link_max_w))
    )
    return _Trade(zone, start[ties], end[ties], low_w, high_w)


def zonal_grid(grid: Grid, zone_of_bus: Sequence[str], tie_share: float) -> Grid:
    """Return a grid whose LMPs are the zonal prices: lines without limits inside each zone, and links between zones."""
    trade, ids = _trade(build_dc_network(grid), zone_of_bus, tie_share, grid.link_ends), list(grid.bus_position)
    centre = np.unique(trade.zone, return_index=True)[1][trade.zone].tolist()
    branches = (
        Branch(bus, ids[at], bus, 0.0, _SHORT_PU) for bus, at in zip(ids, centre, strict=True) if ids[at] != bus
    )
    links = (
        ControllableLink(str(number), ids[start], ids[end], low_w / W_PER_MW, high_w / W_PER_MW)
        for number, (start, end, low_w, high_w) in enumerate(zip(*(part.tolist() for part in trade[1:]), strict=True))
    )
    return Grid(grid.name, grid.base_mva, grid.buses, tuple(branches), grid.resources, tuple(links), grid.converters)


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
    ) -> None:
        """Trade may use `tie_share` of each line and link between two zones. `site` is that of each resource.

        `link_ends` is that of the grid.
        """
        self._zone, start, end, low_w, high_w = _trade(network, zone_of_bus, tie_share, link_ends or {})
        self._site, self._sites, self._rules = site, len(network.site_ids), rules
        in_zone = np.asarray(np.unique(self._zone)[:, None] == self._zone, dtype=np.float64)
        zero = np.zeros(len(in_zone))
        balances = Rows(values_at_sites(network, in_zone), in_zone[:, end] - in_zone[:, start], zero, zero)
        self._pricing, self._dispatching = (StepProgram(balances, low_w, high_w, 0.0) for _ in range(2))

    def clear(self, book: Book, final_w: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return the price per MWh at each bus, and the power that each resource sells. Raises SolverError.

        Among the optimal results, this is the one that is closest to the dispatch `final_w`.
        """
        columns = Columns.of(book, self._rules)
        site, width_w, price = self._site[columns.owner], columns.width_w, columns.price_per_mwh
        fixed_w = np.asarray(np.bincount(self._site, columns.lowest_w, self._sites), dtype=np.float64)
        demand_w = np.bincount(self._zone, -fixed_w[: len(self._zone)])[self._zone]
        lowered_w = fixed_w.copy()
        lowered_w[: len(self._zone)] *= 1 - _LESS_DEMAND_W / np.maximum(demand_w, _LESS_DEMAND_W)
        prices = self._pricing.solve(site, width_w, price, lowered_w).duals[self._zone]
        kept_w = accepted_columns_w(book, final_w)
        preferred = np.concatenate([price - _PREFERENCE_PER_MWH, price + _PREFERENCE_PER_MWH])
        parts = self._dispatching.solve(np.tile(site, 2), np.r_[kept_w, width_w - kept_w], preferred, fixed_w)
        return prices, np.rint(columns.power_w(parts.accepted_w.reshape(2, -1).sum(axis=0)))

"""Clears a market of price zones. Lines inside a zone have no limit, and trade between zones follows no physics."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from coordinator.market.offers import MarketRules
from coordinator.market.sites import values_at_sites
from gridaccord.simulation.book import Book, Columns, accepted_columns_w
from gridaccord.simulation.clearing import limits_w
from gridaccord.simulation.program import Rows, StepProgram
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork

_LESS_DEMAND_W = 50.0
"""Prices are those of slightly less demand. If several prices clear a zone, its last accepted offer then decides."""
_PREFERENCE_PER_MWH = 1e-5
"""Among equal offers, the market prefers those that need no redispatch, by this amount."""


class ZonalMarket:
    """The zones of one network. Parts of a zone that no AC line joins, such as two carriers, get their own prices."""

    def __init__(
        self, network: DcNetwork, site: IntArray, zone_of_bus: Sequence[str], tie_share: float, rules: MarketRules
    ) -> None:
        """Trade may use `tie_share` of the rating of each line between two zones. `site` is that of each resource."""
        labels = np.stack([np.unique(np.array(zone_of_bus), return_inverse=True)[1], network.components])
        self._zone = np.unique(labels, axis=1, return_inverse=True)[1].reshape(-1)
        self._site, self._sites, self._rules = site, len(network.site_ids), rules
        in_zone = np.asarray(np.unique(self._zone)[:, None] == self._zone, dtype=np.float64)
        ties = np.flatnonzero(self._zone[network.from_bus] != self._zone[network.to_bus])
        start, end = np.r_[network.from_bus[ties], network.link_from], np.r_[network.to_bus[ties], network.link_to]
        low_w, high_w = (
            np.r_[limits_w(flow_w[ties]) * tie_share if tie_share else np.zeros(len(ties)), link_w]
            for flow_w, link_w in ((network.flow_min_w, network.link_min_w), (network.flow_max_w, network.link_max_w))
        )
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

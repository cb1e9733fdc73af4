"""Passes the amounts that a parent pays or charges to a bidding feeder on to the resources inside that feeder.

In its parent, a feeder is one resource, which holds a position. The gross demand of its consumers counts when uplift,
reserve and the surplus of losses are shared. A street is such a resource in its feeder.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from gridaccord.planning.market import ScenarioMarket
from gridaccord.simulation.clearing import Dispatch
from gridaccord_base.copies import SharedByCopies
from topology.arrays import FloatArray, IntArray
from topology.grid import feeder_resource


class FeederShares(SharedByCopies):
    """The parties of a market: its resources, and then one party for each of its `bidding_feeders`, at the head."""

    def __init__(
        self, market: ScenarioMarket, names: Sequence[str], sites: Sequence[str], *, of_plans: bool = True
    ) -> None:
        """`names` and `sites` are those of all resources.

        A feeder that joins the plans pays the amounts `of_plans` as a region, and not as a party in its parent.
        """
        joined = market.joined_feeders if of_plans else ()
        feeders = market.bidding_feeders
        number_of = {region: number for number, region in enumerate(market.regions)}
        self.resources = slice(len(names))
        self.names = (*names, *(feeder_resource(feeder.name) for feeder in feeders))
        self.sites = (*sites, *(feeder.head for feeder in feeders))
        self.is_demand = [
            *(market.identities[name].is_demand for name in names),
            *(feeder.name not in joined for feeder in feeders),
        ]
        self.heads = np.array([market.case.grid.bus_position[feeder.head] for feeder in feeders], np.int64)
        self.site = np.array([market.case.grid.site_position[site] for site in self.sites], np.int64)
        self.region = np.array([number_of[market.region_of_site[site]] for site in self.sites], np.int64)
        self._region_count = len(number_of)
        order = np.argsort(self.region, kind="stable")
        members = np.split(order, np.searchsorted(self.region[order], range(1, len(number_of))))
        regions = ((party, number_of[feeder.name]) for party, feeder in enumerate(feeders, len(names)))
        self._parents_first = [(party, region, members[region]) for party, region in regions if self.is_demand[party]][
            ::-1
        ]

    def power_w(self, cleared: Dispatch) -> FloatArray:
        """Return the power of each party. That of a feeder is what arrives at its head."""
        return np.append(cleared.power_w, cleared.feeder_export_w)

    def traded_w(self, power_w: IntArray) -> FloatArray:
        """Return the weights for a position: the injections in a feeder that exports, and else the withdrawals.

        These parties cause the position. By demand alone, one house could bear the position of a wind farm beside it.
        """
        exports = np.bincount(self.region, power_w) > 0
        return np.maximum(np.where(exports[self.region], power_w, -power_w), 0).astype(np.float64)

    def gross[Number: (np.int64, np.float64)](self, demand: NDArray[Number]) -> NDArray[Number]:
        """Return the parties' demand, in which each feeder has the sum of its own. The last axis has the parties."""
        demand = demand.copy()
        for party, _, members in reversed(self._parents_first):
            demand[..., party] = demand[..., members].sum(axis=-1)
        return demand

    def passed_on(self, amounts: FloatArray, demand: FloatArray, energy: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return what each resource gets of the parties' amounts, and what each region receives for that.

        A feeder divides its amount by the `demand` of its parties. If they have none, it divides by their absolute
        `energy`. If they have none of that either, its operator keeps the amount.
        """
        amounts = amounts.copy()
        received = np.zeros(self._region_count)
        for party, region, members in self._parents_first:
            if amount := amounts.item(party):
                weights = demand[members] if demand[members].any() else energy[members]
                amounts[members] += amount * weights / (weights.sum() or 1)
                received[region] += amount
                received[self.region[party]] -= amount
        return amounts[self.resources], received

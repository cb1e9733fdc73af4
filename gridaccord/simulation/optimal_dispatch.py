"""Takes the dispatch and the prices of an interval from the optimum of the whole period.

A market of honest offers would only find that optimum again. So its stores need no offers, and no program is solved.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from actors.fleet.bidders import Store
from coordinator.market.direct.least_shifts import LeastShifts
from coordinator.market.offers import MarketRules, Offer
from coordinator.scheduling.programs.clearings import PlannedClearing
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.offers import OfferTables
from topology.arrays import IntArray
from topology.dc import DcNetwork


class OptimalDispatch:
    """Turns the clearings that a plan has found on one network into dispatches."""

    def __init__(self, tables: OfferTables, network: DcNetwork, rules: MarketRules) -> None:
        self._tables = tables
        self._network = network
        self._least_shifts = LeastShifts(network, rules)
        self._place_of = {name: place for place, name in enumerate(tables.names)}
        self._names: Sequence[str] = ()
        self._places: IntArray = np.zeros(0, np.int64)

    def of(self, number: int, stores: Mapping[str, Store]) -> tuple[dict[str, Offer], Dispatch] | None:
        """Return fixed offers for the stores, and the dispatch. Return None if the market must clear the interval."""
        clearing = self._tables.outlook.clearing(number)
        if clearing is None:
            return None
        power_w = np.zeros(len(self._place_of))
        power_w[self._places_in(clearing)] = clearing.power_w
        offers = {}
        for site in self._tables.market.parameters.stores:
            name = site.store.name
            if (planned_w := stores[name].planned_power_w(number)) is None:
                return None
            power_w[self._place_of[name]] = planned_w
            # Only its real offer shows how much solar power a store leaves unused.
            if not site.store.limits_in(number).solar_w:
                offers[name] = Offer(name, site.bus, planned_w, ())
        flows_w = self._least_shifts.flows_w(clearing.flow_w, clearing.link_w)
        return offers, Dispatch(
            power_w,
            clearing.lmp.copy(),
            *flows_w,
            clearing.limits,
            network=self._network,
            line_price=clearing.line_price,
        )

    def _places_in(self, clearing: PlannedClearing) -> IntArray:
        if clearing.names != self._names:
            self._names = clearing.names
            self._places = np.array([self._place_of[name] for name in clearing.names], np.int64)
        return self._places

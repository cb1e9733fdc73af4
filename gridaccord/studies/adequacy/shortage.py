"""Clears an interval for the least unserved power, with the market's own clearing.

Prices only express an order. Units come first, then less charging, then discharging, and then shedding. Small
differences within each kind make the result of each store and region unique:

* The store that would last longest discharges first, and charges last.
* A region's deficit is the demand beyond its own units and stores. Deficits are shed before any other demand, so a
  region does not shed in order to export. The largest deficit is shed first. Equal ones go by the order of names.
"""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

import numpy as np

from coordinator.market.direct.clearing import DirectClearing
from coordinator.market.errors import SolverError
from coordinator.market.offers import MICRO, MarketRules
from gridaccord.studies.adequacy.networks import KEPT_NETWORKS, Networks, NetworkState
from gridaccord.studies.adequacy.stores import Room
from gridaccord.studies.adequacy.year import Year
from topology.arrays import FloatArray

_CHARGE_PRICE = 1e-4
_DISCHARGE_PRICE = 0.1
_SHED_PRICE = 100.0
_PREFERENCE = 0.005
"""Prices of shedding differ by less than twice this, so the unserved power is within 0.01 % of the least."""
_RULES = MarketRules(line_violation_micro_per_mwh=1_000_000 * MICRO)
_ROUNDING_W = 10
"""Less than this is neither a shortage nor an overload."""


class Shortage(NamedTuple):
    """The unserved power of each region, the power that each store takes, and whether a limit had to be broken."""

    unserved_w: FloatArray
    taken_w: FloatArray
    is_overloaded: bool


class ShortageClearing:
    """Clears the intervals of a weather year."""

    def __init__(self, year: Year, networks: Networks) -> None:
        self._year = year
        self._clearing = lru_cache(KEPT_NETWORKS)(lambda state: DirectClearing(networks.in_state(state), _RULES))
        buses = np.arange(len(year.grid.buses))
        sites = [np.arange(len(year.grid.site_position)), year.stores.bus, year.stores.bus, buses, buses]
        self._site = np.concatenate(sites)
        self._kind_ends = np.cumsum([len(kind) for kind in sites[:-1]])
        self._is_shared = np.zeros(len(self._site), dtype=np.bool_)

    def clear(self, state: NetworkState, supply_w: FloatArray, demand_w: FloatArray, room: Room) -> Shortage:
        """Return the outcome, given the supply of each site and the demand of each bus. Raises SolverError."""
        region = self._year.region_of_bus
        store_bus = self._year.stores.bus
        buses = len(demand_w)
        capacity_w = supply_w[:buses] + np.bincount(store_bus, room.discharge_w, buses)
        deficit_w = np.maximum(np.bincount(region, demand_w - capacity_w), 0)
        uncovered_w = demand_w * (deficit_w / np.maximum(np.bincount(region, demand_w), 1))[region]
        region_rank = _ranks(deficit_w)[region]
        store_rank = _ranks(room.lasts_h)
        steps = (
            (supply_w, np.zeros(len(supply_w))),
            (room.charge_w, _CHARGE_PRICE * (1 + store_rank)),
            (room.discharge_w, _DISCHARGE_PRICE * (1 + store_rank)),
            (uncovered_w, _SHED_PRICE + _PREFERENCE * region_rank),
            (demand_w - uncovered_w, _SHED_PRICE + _PREFERENCE * (1 + region_rank)),
        )
        width_w, price = np.hstack(steps)
        fixed_w = np.zeros(len(supply_w))
        fixed_w[:buses] = -demand_w - np.bincount(store_bus, room.charge_w, buses)
        solved = self._clearing(state).dispatch(self._site, width_w, price, fixed_w, self._is_shared)
        if solved is None:
            raise SolverError("the solver found no dispatch; check the grid for extreme reactances and ratings")
        optimum, _ = solved
        _, not_charged_w, discharged_w, deficit_shed_w, other_shed_w = np.split(optimum.accepted_w, self._kind_ends)
        unserved_w = np.rint(np.bincount(region, deficit_shed_w + other_shed_w))
        return Shortage(
            np.where(unserved_w < _ROUNDING_W, 0.0, unserved_w),
            np.rint(room.charge_w - not_charged_w - discharged_w),
            bool((optimum.overload_w >= _ROUNDING_W).any()),
        )


def _ranks(values: FloatArray) -> FloatArray:
    """Return distinct numbers from 0 for the largest value to less than 1 for the smallest."""
    return np.argsort(np.argsort(-values, kind="stable")) / len(values)

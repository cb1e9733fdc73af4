"""Clears an interval for the least unserved power, and lets each region serve its own demand first.

As in Antares' adequacy patch, what a region lacks by itself is both its limit and the key by which regions share.
"""

from __future__ import annotations

from functools import lru_cache

from gridaccord.studies.adequacy.networks import KEPT_NETWORKS, Networks, NetworkState
from gridaccord.studies.adequacy.shedding import SheddingProgram, Shortage
from gridaccord.studies.adequacy.stores import Room
from gridaccord.studies.adequacy.year import Year
from topology.arrays import FloatArray


class ShortageClearing:
    """Clears the intervals of a weather year."""

    def __init__(self, year: Year, networks: Networks) -> None:
        self._ties = year.ties
        self._program = lru_cache(KEPT_NETWORKS)(lambda state: SheddingProgram(year, networks.in_state(state)))

    def clear(self, state: NetworkState, supply_w: FloatArray, demand_w: FloatArray, room: Room) -> Shortage:
        """Return the outcome, given the supply of each site and the demand of each bus. Raises SolverError."""
        together = self._program(state)
        shortage = together.least(supply_w, demand_w, room)
        if not shortage.unserved_w.any() or self._ties <= state.outages:
            return shortage
        alone = self._program(state._replace(outages=state.outages | self._ties))
        alone.least(supply_w, demand_w, room)
        return together.shared(alone.shed_mw)

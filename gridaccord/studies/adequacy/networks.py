"""The network that remains after the outages of lines and links. It may fall into islands."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

import numpy as np

from gridaccord.studies.adequacy.year import LINE_SWITCH, LINK_SWITCH, Year
from topology.arrays import BoolArray, FloatArray
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network
from topology.series import Key
from topology.varying import varied_grid

KEPT_NETWORKS = 8
"""The size of each cache that holds something for a network."""


class NetworkState(NamedTuple):
    """A value for each of a year's `network_series`, and the switches of the lines and links that are out."""

    values: tuple[float, ...]
    outages: frozenset[Key]

    @staticmethod
    def at(number: int, series: Iterable[FloatArray], outages: Mapping[Key, BoolArray]) -> NetworkState:
        """Return the state in the interval with this number."""
        values = tuple(float(column[number]) for column in series)
        return NetworkState(values, frozenset(switch for switch, is_out in outages.items() if is_out[number]))


class Networks:
    """Builds the networks of a weather year."""

    def __init__(self, year: Year) -> None:
        self._year = year
        self._intact = lru_cache(KEPT_NETWORKS)(self._built)

    def in_state(self, state: NetworkState) -> DcNetwork:
        """Return a network in which any link may also stand idle. Raises GridError."""
        network = self._intact(state.values)
        failed = np.flatnonzero([(LINE_SWITCH, line) in state.outages for line in network.branch_ids])
        works = np.array([(LINK_SWITCH, link) not in state.outages for link in network.link_ids], dtype=np.int64)
        return replace(
            network.without_branches(failed),
            link_min_w=np.minimum(network.link_min_w, 0) * works,
            link_max_w=np.maximum(network.link_max_w, 0) * works,
        )

    def _built(self, values: tuple[float, ...]) -> DcNetwork:
        return build_dc_network(varied_grid(self._year.grid, dict(zip(self._year.network_series, values, strict=True))))

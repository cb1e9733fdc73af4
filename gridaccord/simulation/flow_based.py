"""The flow-based domain: how the exports of zones load each line, and the margin that the line has for them."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from coordinator.market.direct.program import limits_w
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.grid import ELECTRICITY

_NO_FACTOR = 1e-9


class FlowRules(NamedTuple):
    """The settings of `pricing.FlowBased`, with the shift key and the capacity of the units at each bus."""

    shift_keys: FloatArray
    capacity_mw: FloatArray
    min_margin: float
    reliability_margin: float
    min_factor: float


def first_of(group: IntArray) -> IntArray:
    """Return, for each entry, the position of the first entry in its group."""
    _, first, number = np.unique(group, return_index=True, return_inverse=True)
    return np.asarray(first[number], dtype=np.int64)


class Domain:
    """The limits on trade over electric lines.

    A zone has a part in each AC island. `centre` has the first bus of each bus's part. Each part exports from the bus
    `start` to the first bus of its island, `end`. `factors` has the flow on each line in `critical` for each export.
    """

    def __init__(self, network: DcNetwork, zone: IntArray, rules: FlowRules) -> None:
        self._network, self._rules, self._transfer = network, rules, PowerTransferFactors(network)
        is_electric = np.array(network.carriers) == ELECTRICITY
        island = np.where(is_electric, network.components, -1)
        self.centre = first_of(np.unique([zone, island], axis=1, return_inverse=True)[1].ravel())
        hub = np.where(is_electric, first_of(island), self.centre)
        self.start = np.unique(self.centre[self.centre != hub])
        self.end = hub[self.start]
        self._keys = np.ones(network.bus_count)
        self._keys[network.real_bus_count :] = 0
        for keys in (rules.capacity_mw, rules.shift_keys):
            self._keys = np.where(self._of_part(keys) > 0, keys, self._keys)
        self._keys /= self._of_part(self._keys)
        factors = np.zeros((network.branch_count, len(self.start)))
        for number, (start, end) in enumerate(zip(self.start, self.end, strict=True)):
            sent_w = self._keys * (self.centre == start) - self._keys * (self.centre == end)
            factors[:, number] = self._flow_w(self._transfer.solve(sent_w))
        between_zones = factors.max(axis=1, initial=0) - factors.min(axis=1, initial=0)
        is_tie = zone[network.from_bus] != zone[network.to_bus]
        is_loaded = between_zones >= np.where(is_tie, 0, rules.min_factor)
        is_line = np.arange(network.branch_count) < network.real_branch_count
        self.critical = np.flatnonzero(is_electric[network.from_bus] & is_line & is_loaded)
        self.factors = np.where(np.abs(factors) < _NO_FACTOR, 0, factors)[self.critical]

    def margins_w(self, demand_w: FloatArray) -> FloatArray:
        """Return the forward and the reverse margin of each critical line, given the demand at each bus.

        In the base case, each part serves its own demand by its shift keys.
        """
        network, rules = self._network, self._rules
        angle_rad = self._transfer.angles_rad(self._keys * self._of_part(demand_w) - demand_w)
        base_w = (self._flow_w(angle_rad) + network.shift_flow_w)[self.critical]
        rating_w = np.array([limits_w(network.flow_max_w), -limits_w(network.flow_min_w)])[:, self.critical]
        finite_w = np.nan_to_num(rating_w, posinf=0)
        left_w = rating_w - rules.reliability_margin * finite_w - [base_w, -base_w]
        return np.asarray(np.maximum(left_w, rules.min_margin * finite_w.clip(min=0)))

    def _of_part(self, at_bus: FloatArray) -> FloatArray:
        return np.asarray(np.bincount(self.centre, at_bus)[self.centre], dtype=np.float64)

    def _flow_w(self, angle_rad: FloatArray) -> FloatArray:
        return np.asarray(self._network.susceptance_w_per_rad * (self._network.incidence @ angle_rad))

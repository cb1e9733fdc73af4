"""Turns phase shifters back towards their stated angles, as far as a dispatch allows.

A shift costs nothing, so a solver returns any of the optimal angles. The dispatch stays as it is, and no limit is
exceeded further. The result is therefore optimal too, and has the same prices.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property

import numpy as np
import scipy.sparse as sp

from coordinator.market.direct.fair_shares import bounds_in
from coordinator.market.direct.program import limits_w
from coordinator.market.limits import FlowSums, Limits
from coordinator.market.linear_program import LinearProgram
from coordinator.market.offers import MarketRules
from coordinator.market.outages import OutageLimits
from topology.arrays import FloatArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.units import W_PER_MW

_NO_EFFECT_W_PER_DEG = 0.01
_ROUNDING_W = 0.01
_WEIGHT_OF_LARGEST = 1e-3
"""The largest move counts a little more, so that equal shifters side by side take the same angle."""


class LeastShifts:
    """Minimizes the sum of the degrees by which the shifters of one network have moved."""

    def __init__(self, network: DcNetwork, rules: MarketRules) -> None:
        self._network = network
        self._rules = rules
        deg_per_w = np.array([shifter.deg_per_w for shifter in network.shifters])
        self._links = network.real_link_count + np.flatnonzero(deg_per_w)
        self._deg_per_w = deg_per_w[deg_per_w != 0]

    @cached_property
    def _flow_w_per_deg(self) -> FloatArray:
        """The effect of each shifter on each branch, with the shape (branches, shifters)."""
        network = self._network
        halves = self._links - len(network.link_ids) + network.branch_count
        # A link takes its power where the branch beside it starts, and returns it where that branch ends.
        per_w = -PowerTransferFactors(network).response(halves) / network.susceptance_w_per_rad[halves]
        return np.asarray(per_w / self._deg_per_w)

    @cached_property
    def _outage_search(self) -> Callable[[OutageLimits, FloatArray], OutageLimits | None]:
        return OutageLimits.search(self._network, self._rules)

    def flows_w(self, flow_w: FloatArray, link_w: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return the flows on branches and links with the least shifts, given optimal flows. Raises SolverError."""
        if not (self._links.size and link_w[self._links].any()):
            return flow_w, link_w
        network = self._network
        moved_deg = link_w[self._links] * self._deg_per_w
        sums = FlowSums.of(network.sums, network.branch_ids)
        outages = OutageLimits.first(network)
        while True:
            kinds = [limits for limits in (sums, outages) if limits]
            least_deg = self._least_deg(flow_w, moved_deg, kinds)
            least_flow_w = flow_w + self._flow_w_per_deg @ (least_deg - moved_deg)
            if outages is None or (outages := self._outage_search(outages, least_flow_w)) is None:
                break
        least_link_w = link_w.copy()
        least_link_w[self._links] = least_deg / self._deg_per_w
        return least_flow_w, least_link_w

    def _least_deg(self, flow_w: FloatArray, moved_deg: FloatArray, kinds: Sequence[Limits]) -> FloatArray:
        """Return the least moves that keep the ratings and these limits, or exceed them no more than before."""
        network = self._network
        of_branches = sp.identity(len(flow_w), format="csr")
        weights = sp.vstack([of_branches, *(limits.matrix(len(flow_w)) for limits in kinds)], format="csr")
        fall_w, rise_w = limits_w(np.array(bounds_in(network, kinds))) - weights @ flow_w
        effect = weights @ self._flow_w_per_deg
        effect[np.abs(effect) < _NO_EFFECT_W_PER_DEG] = 0
        low_w = effect @ moved_deg + np.minimum(fall_w, 0) - _ROUNDING_W
        high_w = effect @ moved_deg + np.maximum(rise_w, 0) + _ROUNDING_W
        if ((low_w <= 0) & (high_w >= 0)).all():
            return np.zeros_like(moved_deg)
        ends_deg = np.array([network.link_min_w, network.link_max_w])[:, self._links] * self._deg_per_w
        can_bind = np.abs(effect) @ np.abs(ends_deg).max(axis=0) > np.minimum(-low_w, high_w)
        effect_mw = effect[can_bind] / W_PER_MW
        count = len(moved_deg)
        # The columns are each move upwards, each move downwards, and the largest move.
        matrix = np.block(
            [
                [effect_mw, -effect_mw, np.zeros((len(effect_mw), 1))],
                [np.eye(count), np.eye(count), -np.ones((count, 1))],
            ]
        )
        program = LinearProgram(
            cost=np.append(np.ones(2 * count), _WEIGHT_OF_LARGEST),
            matrix=sp.csc_matrix(matrix),
            row_lower=np.append(low_w[can_bind] / W_PER_MW, np.full(count, -np.inf)),
            row_upper=np.append(high_w[can_bind] / W_PER_MW, np.zeros(count)),
            column_lower=np.zeros(2 * count + 1),
            column_upper=np.r_[
                ends_deg.max(axis=0).clip(min=moved_deg), -ends_deg.min(axis=0).clip(max=moved_deg), np.inf
            ],
            presolve=False,
        )
        up_deg, down_deg = program.solve().columns[:-1].reshape(2, count)
        return np.asarray(up_deg - down_deg)

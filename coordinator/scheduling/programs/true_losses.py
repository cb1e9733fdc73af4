"""The losses of one interval in a program over time: their tangents at some flows, and cuts for their curvature.

A line loses resistance * flow**2, half at each end. Around the flows `centre`, a bus therefore withdraws

    losses at the centre + sum of resistance * centre * move + excess,    move = flow - centre

where the sum covers its line ends. The true excess is the sum of resistance * move**2 / 2. The program knows only that
it is not negative, and gets cuts on the sum of all buses' excesses, weighted by their prices. Each cut is a tangent
of a convex function, so the program's optimum is a lower bound while losses cost money. Power is in MW.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import scipy.sparse as sp
from scipy.sparse.linalg import splu

from coordinator.market.losses import Losses
from coordinator.scheduling.model import MILLION
from topology.arrays import FloatArray, to_whole
from topology.dc import RESISTANCE_BITS, DcNetwork


class Cut(NamedTuple):
    """The tangent of the excess at the flows `flow_mw`. `weights` has the share of each bus."""

    flow_mw: FloatArray
    weights: FloatArray


class LinearFlow:
    """The power flow of a network whose losses are linear around the flows `centre_mw`.

    Methods take the injection of each bus before the losses, less its excess.
    """

    def __init__(self, network: DcNetwork, losses: Losses, centre_mw: FloatArray) -> None:
        self.centre_mw = centre_mw
        self._network = network
        self._ends = ends = losses.ends
        self._resistance = np.ldexp(ends.resistance.astype(np.float64), -RESISTANCE_BITS) * MILLION
        centre_w = to_whole(centre_mw * MILLION)
        slope = self._resistance * losses.marginal_flow_w(centre_w) / MILLION
        loss_mw = self._at_buses(self._resistance * centre_mw[ends.line] ** 2 / 2)
        if losses.of_feeders is not None:
            loss_mw = losses.true_at_buses_w(centre_w) / MILLION
        # The share of a line's flow that leaves the bus at each of its ends, with the marginal losses there.
        leaving = np.repeat([1.0, -1.0], network.branch_count) + slope
        self._shift_mw = network.shift_flow_w / MILLION
        fixed_at_ends_mw = leaving * self._shift_mw[ends.line] - slope * centre_mw[ends.line]
        self._fixed_mw = loss_mw + self._at_buses(fixed_at_ends_mw)
        per_angle = leaving * network.susceptance_w_per_rad[ends.line]
        angles = np.append(network.from_bus[ends.line], network.to_bus[ends.line])
        entries = np.append(per_angle, -per_angle), (np.tile(ends.bus, 2), angles)
        # The angle of a reference bus is 0. Its column takes up the imbalance of its island instead.
        is_kept = ~np.isin(angles, network.references)
        rows, columns = (np.append(part[is_kept], network.references) for part in entries[1])
        values = np.append(entries[0][is_kept], np.ones(len(network.references)))
        self._jacobian = splu(sp.csc_matrix((values, (rows, columns)), (network.bus_count,) * 2))

    def _at_buses(self, at_ends: FloatArray) -> FloatArray:
        return np.bincount(self._ends.bus, at_ends, self._network.bus_count).astype(np.float64)

    def flow_mw(self, injection_mw: FloatArray) -> FloatArray:
        network = self._network
        angle = self._jacobian.solve(injection_mw - self._fixed_mw)
        angle[network.references] = 0
        return np.asarray(network.susceptance_w_per_rad * (network.incidence @ angle) + self._shift_mw)

    def balances(self) -> tuple[FloatArray, FloatArray]:
        """Return factors and constants, so that `factors @ injection + constant` is the imbalance of each island."""
        references = self._network.references
        return self._on_injections((references[:, None] == np.arange(self._network.bus_count)).astype(np.float64))

    def sums(self, weights: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return the same for weighted sums of flows. `weights` has a row for each sum."""
        network = self._network
        per_angle = np.asarray((weights * network.susceptance_w_per_rad) @ network.incidence)
        per_angle[:, network.references] = 0
        factors, constant_mw = self._on_injections(per_angle)
        return factors, constant_mw + weights @ self._shift_mw

    def _on_injections(self, per_angle: FloatArray) -> tuple[FloatArray, FloatArray]:
        factors = self._jacobian.solve(np.ascontiguousarray(per_angle.T), "T").T
        return factors, -factors @ self._fixed_mw

    def excess_mw(self, move_mw: FloatArray) -> FloatArray:
        """Return what each bus loses beyond its tangent, if the flows are this far from the centre."""
        return self._at_buses(self._resistance * move_mw[self._ends.line] ** 2 / 2)

    def gross_mw(self, flow_mw: FloatArray) -> FloatArray:
        """Return the losses of each bus at these flows. A negative resistance cancels no other."""
        return self._at_buses(np.abs(self._resistance) * flow_mw[self._ends.line] ** 2 / 2)

    def row_of(self, cut: Cut) -> tuple[FloatArray, float]:
        """Return the factors and the limit of the row `weights @ excess + factors @ injection >= limit`."""
        move_mw = cut.flow_mw - self.centre_mw
        slope = move_mw * np.bincount(self._ends.line, self._resistance * cut.weights[self._ends.bus], len(move_mw))
        factors, constant_mw = self.sums(slope[None])
        return -factors[0], constant_mw.item(0) - float(slope @ (self.centre_mw + move_mw / 2))

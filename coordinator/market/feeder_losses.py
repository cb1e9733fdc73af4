"""The AC losses of the lines in feeders, in integers. They follow from the voltages, which the certificate proves.

A branch loses g |V_tail - V_head|**2 in its series conductance, and g |V|**2 at each end, as in a transformer's core.
The head of a feeder may be in another region, which knows only active flows. A line's end at the head therefore keeps
the DC model, and the other end bears the whole difference.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from coordinator.market.fixed_point import scaled
from coordinator.market.voltages import Voltages
from topology.arrays import IntArray
from topology.feeder_model import PU_BITS, SHUNT_BITS, Feeder
from topology.units import RATIO_BITS, UNLIMITED_W

_HEAD = -1
"""Stands for the bus of an end that bears nothing, so that it equals no position."""


class FeederLosses(NamedTuple):
    """The AC losses at one dispatch, with an entry for each line end.

    An end bears 0, 1 or 2 `halves` of its line's difference from the DC model. `line_w` is the whole line's loss.
    `per_square` is 1 / |V|**2 on the line, in 2**-24.
    """

    halves: IntArray
    line_w: IntArray
    per_square: IntArray

    @staticmethod
    def of(voltages: Voltages, line: IntArray, bus: IntArray) -> FeederLosses | None:
        """Return the losses at the ends with these lines and buses, or None if no feeder has any."""
        parts = []
        for placed, settings, voltage_pu in voltages.states_for_losses():
            feeder = placed.feeder.fixed_at(settings)
            halves = 2 // np.count_nonzero(feeder.ends, axis=0)
            below_head = np.append(_HEAD, placed.bus)[feeder.ends]
            parts.append(np.array([placed.line, *below_head, halves, *_of_branches(feeder, voltage_pu)]))
        if not (parts and line.size):
            return None
        branches = np.hstack(parts)
        branches = branches[:, branches[0] >= 0]
        by_line = np.full((len(branches), max(line.max(), branches[0].max(initial=0)) + 1), _HEAD)
        by_line[:, branches[0]] = branches
        _, first_bus, second_bus, *of_line = by_line[:, line]
        return FeederLosses(*(np.array(of_line) * ((bus == first_bus) | (bus == second_bus))))

    def added_w(self, dc_line_w: IntArray) -> IntArray:
        """Return twice the losses that each end bears beyond the DC model, given its line's losses in that model."""
        return self.halves * (self.line_w - dc_line_w)

    def marginal_flow_w(self, flow_w: IntArray) -> IntArray:
        """Return the flows that have the same marginal losses at 1 pu. A further watt loses 2 r flow / |V|**2."""
        return flow_w + self.halves * (scaled(flow_w, self.per_square) - flow_w)


def _of_branches(feeder: Feeder, voltage_pu: IntArray) -> tuple[list[int], list[int]]:
    """Return the loss of each branch in W, and its `per_square`."""
    tail, head = (voltage_pu[:, end].astype(object) for end in feeder.ends)
    turns = feeder.turns.astype(object)
    inner = np.array([tail[0] * turns[0] - tail[1] * turns[1], tail[0] * turns[1] + tail[1] * turns[0]]) >> PU_BITS
    squares = (inner**2 + head**2).sum(axis=0)
    in_series = feeder.series_va[0].astype(object) * ((inner - head) ** 2).sum(axis=0)
    to_ground = feeder.end_fine[0].astype(object) * squares >> SHUNT_BITS
    one_square = 1 << 2 * PU_BITS
    loss_w = (in_series + to_ground + one_square // 2) // one_square
    # The bounds matter only for false voltages, which their own check refuses.
    per_square = (2 * one_square << RATIO_BITS) // np.maximum(squares, one_square // 2)
    return loss_w.clip(-UNLIMITED_W, UNLIMITED_W).tolist(), per_square.tolist()

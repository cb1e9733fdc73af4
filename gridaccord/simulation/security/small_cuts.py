"""Rules out the outages that cut off only a little power. Each line of each feeder is such an outage.

The outage of a bridge takes the power P of the buses below it away. Its effect on any other line has a simple bound:

    a bridge above it   carries between 0 and P less towards the root
    a line in a loop    changes by at most |P|
    any other bridge    carries what the units below it pick up

If all lines have room for these bounds, the outage needs no power flow.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from gridaccord.simulation.security.bus_tree import BusTree
from gridaccord.simulation.security.outages import Outage
from topology.arrays import BoolArray, FloatArray
from topology.dc import DcNetwork
from topology.pickup import Responders

_MOST_SHARE_OF_ROOM = 1e-3
"""Only cuts up to this share of all units' room are judged. A larger cut would widen the bounds of all others."""


class SmallCuts:
    """Judges those of the `outages` that cut off the buses below one bridge, in a network with one island."""

    def __init__(self, network: DcNetwork, tree: BusTree, outages: Sequence[Outage]) -> None:
        self._network = network
        self._tree = tree
        self._count = len(outages)
        # With a negative reactance, a line in a loop can change by more than P.
        has_bounds = len(tree.firsts) == 1 and bool((network.susceptance_w_per_rad > 0).all())
        heads = set(tree.lower_bus[tree.is_bridge].tolist()) if has_bounds else set()
        cuts = {
            number: outage.cut_off.item(0)
            for number, outage in enumerate(outages)
            if outage.is_of_lines and not outage.opened and outage.cut_off.size and outage.cut_off.item(0) in heads
            if np.array_equal(outage.cut_off, tree.subtree(outage.cut_off.item(0)))
        }
        self._numbers = np.array([*cuts], dtype=np.int64)
        self._heads = np.array([*cuts.values()], dtype=np.int64)

    def are_harmless(
        self, injection_w: FloatArray, units: Responders, power_w: FloatArray, rise_w: FloatArray, fall_w: FloatArray
    ) -> BoolArray:
        """Return True for outages that surely overload no line, and whose power the `units` pick up.

        `power_w` is by unit. Each line's flow may change by `rise_w` upwards, and by the negative `fall_w` downwards.
        """
        is_harmless = np.zeros(self._count, dtype=np.bool_)
        if not self._heads.size or (rise_w < 0).any() or (fall_w > 0).any():
            return is_harmless
        tree = self._tree
        lower = tree.lower_bus[tree.is_bridge]
        leads_up = self._network.from_bus[tree.is_bridge] == lower
        up_w = np.where(leads_up, rise_w[tree.is_bridge], -fall_w[tree.is_bridge])
        down_w = np.where(leads_up, -fall_w[tree.is_bridge], rise_w[tree.is_bridge])
        in_loops_w = np.minimum(rise_w, -fall_w)[~tree.is_bridge].min(initial=np.inf)
        cut_w = tree.sums_below(injection_w, self._heads)
        for sign, for_pickup_w, for_cut_w in ((1, up_w, down_w), (-1, down_w, up_w)):
            lost_w = sign * cut_w
            room_w = units.room_w(sign, power_w) * units.is_running(power_w)
            # Units that are cut off pick up nothing. The others give no more than if all replaced that room too.
            needed_w = lost_w + tree.sums_below(self._at_buses(units, room_w), self._heads)
            is_small = (lost_w >= 0) & (needed_w <= _MOST_SHARE_OF_ROOM * room_w.sum())
            most_w = sign * needed_w[is_small].max(initial=0)
            picked_up_w = units.picked_up_w(most_w, power_w, np.ones(len(power_w), dtype=np.bool_))
            if (tree.sums_below(self._at_buses(units, sign * picked_up_w), lower) <= for_pickup_w).all():
                above_w = tree.least_above(lower, for_cut_w)[self._heads]
                is_harmless[self._numbers] |= is_small & (lost_w <= np.minimum(above_w, in_loops_w))
        return is_harmless

    def _at_buses(self, units: Responders, power_w: FloatArray) -> FloatArray:
        return np.bincount(units.bus, power_w, self._network.bus_count).astype(np.float64)

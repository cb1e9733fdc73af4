"""Rules out the outages that cut off only a little power. Each line of each feeder is such an outage.

The outage of a bridge takes the power P of the buses below it away. Its effect on any other line has a simple bound:

    a bridge above it   carries between 0 and P less towards the root
    a line in a loop    changes by at most |P|
    any other bridge    carries what the units below it pick up

The same bounds hold for the outage of a unit with the power P, such as a roof. If all lines have room for these bounds,
the outage needs no power flow.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from gridaccord.simulation.security.bus_tree import BusTree
from gridaccord.simulation.security.outages import Outage
from gridaccord.simulation.security.responders import Responders
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork

_MOST_SHARE_OF_ROOM = 1e-3
"""Only cuts up to this share of all units' room are judged. A larger cut would widen the bounds of all others."""
Infeeds = Mapping[tuple[str, str], Sequence[tuple[int, float]]]
"""For the kind and the id of each unit and link: its buses, each with the W that it injects there."""


class SmallCuts:
    """Judges those of the `outages` that take one unit or the buses below one bridge, in a network with one island."""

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
        self._units = {
            number: outage.elements.units[0]
            for number, outage in enumerate(outages if heads else ())
            if len(outage.elements.units) == 1 and not (outage.elements.links or outage.opened or outage.cut_off.size)
        }

    def are_harmless(
        self,
        injection_w: FloatArray,
        infeeds: Infeeds,
        units: Responders,
        rise_w: FloatArray,
        fall_w: FloatArray,
    ) -> BoolArray:
        """Return True for outages that surely overload no line, and whose power the `units` pick up.

        Each line's flow may change by `rise_w` upwards, and by the negative `fall_w` downwards.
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
        numbers, heads, cut_w = self._cuts(injection_w, infeeds)
        for sign, for_pickup_w, for_cut_w in ((1, up_w, down_w), (-1, down_w, up_w)):
            lost_w = sign * cut_w
            room_w = units.room_w(sign)
            shares = units.shares(sign)
            if not shares.any():
                continue
            # Each unit adds level * share. No level may take a unit beyond its range.
            fitting_level = (room_w[shares > 0] / shares[shares > 0]).min()
            most_level = min(fitting_level, _MOST_SHARE_OF_ROOM * room_w.sum() / shares.sum())
            # At worst, the outage takes all shares below its head with it.
            at_buses = self._at_buses(units, shares)
            remaining = shares.sum() - tree.sums_below(at_buses, heads)
            level = np.divide(lost_w, remaining, out=np.full(len(heads), np.inf), where=remaining > 0)
            is_small = (lost_w >= 0) & (level <= most_level)
            if (level[is_small].max(initial=0) * tree.sums_below(at_buses, lower) <= for_pickup_w).all():
                above_w = tree.least_above(lower, for_cut_w)[heads]
                is_harmless[numbers] |= is_small & (lost_w <= np.minimum(above_w, in_loops_w))
        return is_harmless

    def _cuts(self, injection_w: FloatArray, infeeds: Infeeds) -> tuple[IntArray, IntArray, FloatArray]:
        """Return the number of each judged outage, the highest bus at which it takes power, and that power."""
        of_units = ((number, infeeds.get(("unit", name), ())) for number, name in self._units.items())
        lost = np.array([(number, *at[0]) for number, at in of_units if len(at) == 1]).reshape(-1, 3)
        numbers = np.append(self._numbers, lost[:, 0].astype(np.int64))
        heads = np.append(self._heads, lost[:, 1].astype(np.int64))
        return numbers, heads, np.append(self._tree.sums_below(injection_w, self._heads), lost[:, 2])

    def _at_buses(self, units: Responders, values: FloatArray) -> FloatArray:
        return np.bincount(units.bus, values, self._network.bus_count).astype(np.float64)

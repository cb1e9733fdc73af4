"""The units that pick up lost power in the security check, by the rule of `topology.pickup`.

A market that secures such outages has shares for each interval. The check of any other dispatch takes the stated shares
of the running units. If no unit states one, it shares by their room, as an award would.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from itertools import compress
from typing import NamedTuple

import numpy as np

from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.book import Book
from gridaccord.simulation.incidents.facts import Roster
from gridaccord.simulation.setting import Setting
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.pickup import usual_shares

_RUNNING_W = 100
"""A unit runs from this power on, and may be this far below its minimum."""


class Responders(NamedTuple):
    """The responders of one dispatch, at their real buses. Without a `share`, each has its room as its share."""

    ids: Sequence[str]
    bus: IntArray
    power_w: FloatArray
    lowest_w: FloatArray
    highest_w: FloatArray
    share: FloatArray | None = None

    @staticmethod
    def of_market(network: DcNetwork, site: IntArray, power_w: FloatArray) -> Responders:
        """Return the responders in the `shares` of a network. `site` and `power_w` are by resource."""
        added = enumerate(network.terminals, network.real_bus_count)
        place_of = {terminal.id: (terminal.element, bus) for bus, terminal in added}
        terminals, shares, lowest_w, highest_w = zip(*network.shares.responders, strict=True)
        units, buses = zip(*map(place_of.__getitem__, terminals), strict=True)
        return Responders(
            ids=units,
            bus=network.real_site[[*buses]],
            power_w=np.bincount(site, power_w, network.bus_count)[[*buses]].astype(np.float64),
            lowest_w=np.array(lowest_w, dtype=np.float64),
            highest_w=np.array(highest_w, dtype=np.float64),
            share=np.array(shares, dtype=np.float64),
        )

    def running(self) -> Responders:
        """Return the units that make power, and have reached their minimum.

        A unit that can also withdraw, such as a neighbouring grid, always runs.
        """
        runs = (self.lowest_w < 0) | (self.power_w >= np.maximum(self.lowest_w - _RUNNING_W, _RUNNING_W))
        return Responders(
            ids=tuple(compress(self.ids, runs)),
            bus=self.bus[runs],
            power_w=self.power_w[runs],
            lowest_w=self.lowest_w[runs],
            highest_w=self.highest_w[runs],
            share=None if self.share is None else self.share[runs],
        )

    def room_w(self, sign: int) -> FloatArray:
        """Return how far each unit could go up, or down if the `sign` is negative."""
        return np.asarray(np.maximum(self.highest_w - self.power_w if sign > 0 else self.power_w - self.lowest_w, 0))

    def shares(self, sign: int) -> FloatArray:
        """Return the shares in a loss of power, or in a surplus if the `sign` is negative."""
        return self.room_w(sign) if self.share is None else self.share

    def parts_w(self, lost_w: FloatArray, remains: BoolArray) -> FloatArray:
        """Return the part of each unit, with a row for each outage. `remains` marks the units that are in the island.

        part[j] = lost power * share[j] / sum of the remaining shares
        """
        shares = np.where(lost_w[:, None] > 0, self.shares(1), self.shares(-1)) * remains
        total = shares.sum(axis=1, keepdims=True)
        return np.asarray(np.divide(lost_w[:, None] * shares, total, out=np.zeros(shares.shape), where=total > 0))


class ResponderRanges:
    """Finds the responders of a dispatch without shares, from the case, its series and the offers."""

    def __init__(self, roster: Roster, planned: Container[str]) -> None:
        """`planned` has the resources whose offers follow a plan."""
        assert roster.case is not None, "shares and limits come from the case"
        grid = roster.case.grid
        self.roster = roster
        # The units in a bidding feeder pick up nothing.
        with_terminal = {terminal.element for terminal in grid.terminals if terminal.share != 0}
        shares = {
            unit: share for unit, share in usual_shares(grid).items() if unit in with_terminal or not grid.terminals
        }
        names = [grid.resource_names[unit] for unit in shares]
        self._ids = tuple(shares)
        self._share = None if None in shares.values() else np.array([*shares.values()], dtype=np.float64)
        self._places = np.array([roster.place[name] for name in names], dtype=np.int64)
        self._is_planned = np.array([name in planned for name in names], dtype=np.bool_)

    @staticmethod
    def of(setting: Setting) -> ResponderRanges:
        roster = Roster(setting.identity_of, setting.market.parameters.rules, (), setting.market.case)
        return ResponderRanges(roster, setting.committed_units if setting.scenario.commitment else ())

    def at(self, timed: MarketInterval, book: Book, bus: IntArray, power_w: FloatArray) -> Responders:
        """Return the responders of an interval. `bus` and `power_w` are by resource.

        A unit can go up to the end of its offer.
        """
        places = self._places
        ranges_w = [self.roster.range_w(place, timed) for place in places.tolist()]
        lowest_w, available_w = np.array(ranges_w, dtype=np.float64).reshape(-1, 2).T
        offered_w = (book.fixed_w + book.offered_w)[places]
        # A plan narrows the offer of a running unit, which can still give all its available power.
        highest_w = np.where(self._is_planned & (offered_w > 0), np.maximum(available_w, offered_w), offered_w)
        lowest_w = np.minimum(lowest_w, highest_w)
        return Responders(self._ids, bus[places], power_w[places], lowest_w, highest_w, self._share).running()

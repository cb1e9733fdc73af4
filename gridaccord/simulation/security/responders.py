"""Finds the range within which each unit can pick up lost power, from the series and the offers of an interval."""

from __future__ import annotations

from collections.abc import Container

import numpy as np

from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.book import Book
from gridaccord.simulation.incidents.facts import Roster
from gridaccord.simulation.setting import Setting
from topology.pickup import Responders


class ResponderRanges:
    """`places` has the position of each responder among the resources of the `roster`."""

    def __init__(self, roster: Roster, planned: Container[str]) -> None:
        """`planned` has the resources whose offers follow a plan."""
        assert roster.case is not None, "shares and limits come from the case"
        grid = roster.case.grid
        self.roster = roster
        self._usual = Responders.of(grid)
        names = [grid.resource_names[unit] for unit in self._usual.ids]
        self.places = np.array([roster.place[name] for name in names], dtype=np.int64)
        self._is_planned = np.array([name in planned for name in names], dtype=np.bool_)

    @staticmethod
    def of(setting: Setting) -> ResponderRanges:
        roster = Roster(setting.identity_of, setting.market.parameters.rules, (), setting.market.case)
        return ResponderRanges(roster, setting.committed_units if setting.scenario.commitment else ())

    def at(self, timed: MarketInterval, book: Book) -> Responders:
        """Return the responders of an interval. A unit can go up to the end of its offer."""
        ranges_w = [self.roster.range_w(place, timed) for place in self.places.tolist()]
        lowest_w, available_w = np.array(ranges_w, dtype=np.float64).reshape(-1, 2).T
        offered_w = (book.fixed_w + book.offered_w)[self.places]
        # A plan narrows the offer of a running unit, which can still give all its available power.
        highest_w = np.where(self._is_planned & (offered_w > 0), np.maximum(available_w, offered_w), offered_w)
        return self._usual._replace(lowest_w=np.minimum(lowest_w, highest_w), highest_w=highest_w)

"""Prepares the day-ahead stage for `init`: the section `day_ahead` of a consortium file."""

from __future__ import annotations

from coordinator.extensions.day_ahead import board
from coordinator.node.setup.home import without_unused
from coordinator.node.setup.interval_genesis import CutGrid, PublicMarket
from coordinator.node.setup.roles import Sections
from coordinator.settings.chains import Seconds
from gridaccord_base.settings import Strict


class DayAheadSettings(Strict):
    """How long regions wait for each other while they plan a day."""

    join_s: Seconds = 600
    """After a region has joined a day, the hub waits this long for the next one."""
    round_s: Seconds = 1800
    """The hub waits this long for a region's message. Allow for the slowest solver."""
    without_feeders: bool = False
    """Let no bidding feeder register its units in its parent's plans."""

    _dump = without_unused("without_feeders")

    def hub_sections(self, grid: PublicMarket | CutGrid) -> Sections:
        """Return the sections of the hub's genesis document."""
        operators = [{"region": name, "operator": grid.settings.owners.get(name, grid.first)} for name in grid.names]
        return {board.NAME: {"operators": operators, "join_s": self.join_s, "round_s": self.round_s}}

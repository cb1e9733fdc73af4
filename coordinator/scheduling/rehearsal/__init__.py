"""Regions couple the intervals of a day in advance, to learn which limits matter and what the lines lose.

This is the market's ordinary coupling, so it covers whatever the market enforces, such as limits after outages.

coupling       the offers of a rehearsal, and its outcome
feeder_limits  the rows that keep the voltages and currents of feeders
known_grid     all rows that the rehearsals of a day have found
pickups        the responders and the losses of power that a region discloses
"""

from coordinator.scheduling.rehearsal.coupling import (
    OperatingPoint,
    Rehearsal,
    Rehearsed,
    extreme_rehearsal,
    planned_outputs,
    rehearsal,
    rehearsal_at_prices,
    rehearse,
    step_table,
)
from coordinator.scheduling.rehearsal.known_grid import KnownGrid
from coordinator.scheduling.rehearsal.pickups import disclosed_pickups

__all__ = [
    "KnownGrid",
    "OperatingPoint",
    "Rehearsal",
    "Rehearsed",
    "disclosed_pickups",
    "extreme_rehearsal",
    "planned_outputs",
    "rehearsal",
    "rehearsal_at_prices",
    "rehearse",
    "step_table",
]

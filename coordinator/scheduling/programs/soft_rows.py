"""The constraints that a day's program may miss at a high cost, so that every day has a plan."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import MILLION
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.programs.solver import Program
from coordinator.scheduling.reserves import shortage_price
from topology.arrays import FloatArray

MISSED_RESERVE, MISSED_BALANCE, MISSED_LIMIT = 5, 10, 20
"""Costs, as multiples of the value of lost load."""
_SHED_FIRST = 1 + 1e-8
_LATER_SHARE = 0.7
"""A miss in the look-ahead costs only this share, so that stores serve the day first, despite their losses."""


class Balance(NamedTuple):
    """The row of an island's balance, and its factor on the power of each site and link."""

    row: int
    factors: FloatArray


class Miss(NamedTuple):
    """A column by which the interval `number` misses a row."""

    column: int
    number: int


class SoftRows:
    """Adds such rows to a program whose first `binding` intervals are the day. `lost` is the cost of a MW of lost load.

    `names` has the name of each limit of the grid, by its row. A plan avoids a shortage at nearly any cost. If it
    `is_short` anyway, it has the penalties of the market, and so gives up what the market will give up.
    """

    def __init__(
        self, program: Program, binding: int, weight_h: Sequence[float], rules: MarketRules, *, is_short: bool
    ) -> None:
        self.program = program
        self.binding = binding
        self.weight_h = weight_h
        self.lost = rules.value_of_lost_load_micro_per_mwh * max(weight_h) / MILLION
        lost_micro = rules.value_of_lost_load_micro_per_mwh
        of_market = {
            MISSED_RESERVE: shortage_price(rules) / lost_micro,
            MISSED_BALANCE: _SHED_FIRST,
            MISSED_LIMIT: rules.line_violation_micro_per_mwh / lost_micro,
        }
        self._multiples = of_market if is_short else {}
        self.misses: list[Miss] = []
        self.names: dict[int, str] = {}
        self._room_per_mwh = shortage_price(rules) / MILLION
        self._overload_per_room = rules.line_violation_micro_per_mwh / shortage_price(rules)
        self.missing_rooms: list[int] = []
        """The columns of the room that responders lack. The market does without it too, so it is no miss."""

    @cached_property
    def one(self) -> int:
        """A column that is fixed at 1."""
        return self.program.column(1, 1)

    def missing_room(self, number: int, share: float = 1.0) -> int:
        """Add a column for the room that responders lack, at this share of the price of missing reserve."""
        self.missing_rooms.append(self.program.column(0, np.inf, share * self._room_per_mwh * self.weight_h[number]))
        return self.missing_rooms[-1]

    def add_room(self, number: int, terms: Terms, low: float, high: float) -> int:
        """Add a weighted limit on room. As in the market, a miss costs the price of an overload times that weight."""
        missing = [(self.missing_room(number, self._overload_per_room), sign) for sign in (1, -1)]
        return self.program.row([*terms, *missing], low, high)

    def add(self, number: int, terms: Terms, low: float, high: float, weight: int) -> int:
        """Add the row `low <= terms + under - over <= high`, and return its position."""
        cost = self._multiples.get(weight, weight) * self.lost * (1 if number < self.binding else _LATER_SHARE)
        under = self.program.column(0, np.inf, cost)
        over = self.program.column(0, np.inf, cost)
        self.misses += (Miss(under, number), Miss(over, number))
        return self.program.row([*terms, (under, 1), (over, -1)], low, high)

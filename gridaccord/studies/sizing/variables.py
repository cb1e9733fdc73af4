"""The decisions of a search as arrays, with their costs and limits."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from copy import copy
from math import prod
from typing import NamedTuple

import numpy as np

from gridaccord.studies.sizing.decisions import Decisions, Row, View
from gridaccord.studies.sizing.year import Cut
from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray

ROUNDING = 1e-9
_OF_FREE_SIZE = 1e-3
"""A size without a cost is as easy to move as one with this share of the usual cost."""


class Round(NamedTuple):
    """The variables and the price of shed demand that were tried, and the cut of each year in it, by its number."""

    variables: FloatArray
    shed_price: float
    cuts: Mapping[int, Cut]


class Variables:
    """The variables of a search over some consecutive `periods`. `views` has the view of each weather year.

    Each unit of a variable has its `cost` in these periods. What other periods decide stays at the values `held`.
    Raises ConfigurationError.
    """

    def __init__(
        self, decisions: Decisions, views: Sequence[View], periods: range, cost: FloatArray, held: FloatArray | None
    ) -> None:
        self.views = views
        self.cost = cost
        self.has_earlier_choices = held is not None
        self.has_circuits = any(one.is_optional for period in periods for one in decisions.candidates[period].values())
        columns = ((one.existing, one.low, one.high, one.module, one.module_base) for one in decisions.all)
        self.existing, low, high, self.module, self.base = np.array([*columns], np.float64).reshape(-1, 5).T
        self.is_whole = self.module > 0
        self.low = np.where(self.is_whole, self._size(np.ceil(self._modules(low) - ROUNDING)), low)
        self.high = np.where(self.is_whole, self._size(np.floor(self._modules(high) + ROUNDING)), high)
        for number in np.flatnonzero(self.low > self.high).tolist():
            problem = f"no size{' of whole modules' * bool(self.module[number])} lies between its limits"
            raise ConfigurationError(f"candidate {decisions.all[number].candidate}: {problem}; widen them")
        usual_cost = np.median(np.abs(cost[cost != 0])) if cost.any() else 1.0
        self.money = np.where(cost == 0, _OF_FREE_SIZE * usual_cost, np.abs(cost))
        """Distances count in money. A switch counts as much as the variable that it opens, at its largest."""
        for number, decision in enumerate(decisions.all):
            if decision.switched is not None:
                self.money[number] = self.money[decision.switched] * max(self.high[decision.switched], 1)
        is_open = [decision.made_in is None or decision.made_in in periods for decision in decisions.all]
        held = self.start if held is None else held
        self.low, self.high = (np.where(is_open, end, held) for end in (self.low, self.high))
        self.limits = np.zeros((0, len(cost)))
        self.sides = np.zeros(0)
        """limits @ variables <= sides"""
        self.limit_names: list[str] = []
        self._add_rows([row for row in decisions.rows if row.period < periods.stop])

    @property
    def start(self) -> FloatArray:
        return np.asarray(self.existing.clip(self.low, self.high))

    @property
    def choice_count(self) -> int:
        """The combinations of modules within their bounds."""
        return prod(round(count) + 1 for count in (self._modules(self.high) - self._modules(self.low))[self.is_whole])

    def _add_rows(self, rows: Sequence[Row]) -> None:
        sided: list[FloatArray] = []
        for total, lowest, highest, _, name in rows:
            weights = total.dense(len(self.cost))
            if weights.any():
                sided += (np.append(weights, highest - total.constant), -np.append(weights, lowest - total.constant))
            elif name and not lowest <= total.constant <= highest:
                raise ConfigurationError(f"no sizes keep the limit {name}, because nothing in it can change; widen it")
        table = np.array([row for row in sided if np.isfinite(row[-1])]).reshape(-1, len(self.cost) + 1)
        self.limits = np.vstack([self.limits, table[:, :-1]])
        self.sides = np.append(self.sides, table[:, -1])
        self.limit_names = [*dict.fromkeys((*self.limit_names, *(row.name for row in rows if row.name)))]

    def with_row(self, row: Row) -> Variables:
        limited = copy(self)
        limited._add_rows([row])
        return limited

    def holding(self, chosen: FloatArray) -> Variables:
        """Return the variables of a search in which only the sizes without modules can leave these values."""
        held = copy(self)
        held.low, held.high = (np.where(self.is_whole, chosen, end) for end in (self.low, self.high))
        held.is_whole = np.zeros_like(self.is_whole)
        held.has_circuits = False
        return held

    def _modules(self, variables: FloatArray) -> FloatArray:
        return np.asarray((variables - self.base) / np.where(self.is_whole, self.module, 1))

    def _size(self, modules: FloatArray) -> FloatArray:
        return np.asarray(self.base + self.module * modules)

    def rounded(self, variables: FloatArray) -> FloatArray:
        """Return the nearest whole modules."""
        return np.where(self.is_whole, self._size(self._modules(variables).round()), variables)

    def trimmed(self, tried: Round) -> FloatArray:
        """Return the variables without the new capacity that is free and unused. The search leaves it to chance."""
        used = np.maximum(self.low, self.existing)
        for year, cut in tried.cuts.items():
            # Each living vintage keeps what it would need alone.
            matrix, offset = self.views[year]
            needed = cut.used - offset - matrix @ tried.variables.clip(max=0)
            used = np.maximum(used, (matrix * needed[:, None]).max(axis=0, initial=0))
        trimmed = np.where((self.cost == 0) & ~self.is_whole, np.minimum(used, tried.variables), tried.variables)
        return trimmed if self.allows(trimmed, whole=True) else tried.variables

    def allows(self, variables: FloatArray, *, whole: bool) -> bool:
        leeway = 1e-7 * (np.abs(self.limits) @ np.abs(variables) + 1)
        has_modules = not whole or np.array_equal(self.rounded(variables), variables)
        return has_modules and bool((self.limits @ variables <= self.sides + leeway).all())

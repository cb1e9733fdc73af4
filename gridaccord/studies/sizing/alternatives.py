"""Finds how little and how much of some candidates a plan can have that costs little more than the best.

This is known as modelling to generate alternatives. A bisection limits the size, and asks the search whether some plan
within that limit keeps the budget. All cuts stay valid, so most questions need few rounds, or none.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from math import inf
from typing import NamedTuple

from gridaccord.inputs.variants.pathways import Alternatives
from gridaccord.studies.sizing.decisions import Row, Sum
from gridaccord.studies.sizing.master import Master
from gridaccord.studies.sizing.rules import NamedSizes
from gridaccord.studies.sizing.search import Bounds, Search, Years
from gridaccord.studies.sizing.variables import Round, Variables
from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray

_TOLERANCE_SHARE = 1e-3
_TOLERANCE_MW = 0.01
"""The bisection ends once a size is known within this share, or within this power."""


class Alternative(NamedTuple):
    """The plan with the `least` or the `most` `size` of the candidates `of`. No plan in the budget passes `bound`."""

    of: str
    extreme: str
    size: float
    bound: float
    total_cost: float
    variables: FloatArray


class _DecidedError(Exception):
    """Ends a search, because it is known whether a plan keeps the budget."""


class NearlyBest:
    """The plans whose total cost is at most `within` above that of the round `best`."""

    def __init__(
        self, variables: Variables, years: Years, weights: Mapping[int, float], best: Round, within: float
    ) -> None:
        self._variables = variables
        self._years = years
        self._weights = weights
        self._master = Master(variables, weights, ())
        self._budget = self._master.total_cost(best) + within * self._master.scale(best)

    def extremes(self, named: NamedSizes, wanted: Alternatives, gap: float, end_s: float) -> Iterator[Alternative]:
        """Yield the least and the most of each size in the last period. After `end_s`, their bounds stay wide."""
        last = len(named.in_period) - 1
        for pattern in wanted.of:
            names = [name for name in named.matching([pattern], "alternatives.of") if name in named.in_period[last]]
            size = Sum.of((1.0, named.size(name, last)) for name in names)
            for extreme, sign in (("least", 1.0), ("most", -1.0)):
                end = sum(getattr(named.in_period[last][name], extreme) for name in names)
                found, bound = self._lowest(Sum.of([(sign, size)]), sign * end, gap, end_s)
                cost = self._master.total_cost(found)
                yield Alternative(pattern, extreme, size.at(found.variables), sign * bound, cost, found.variables)

    def _lowest(self, aim: Sum, bound: float, gap: float, end_s: float) -> tuple[Round, float]:
        """Return the round with the lowest aim, and a value that no plan in the budget is below."""
        limit = bound
        while True:
            best = min(self._affordable(), key=lambda tried: (aim.at(tried.variables), self._master.total_cost(tried)))
            value = aim.at(best.variables)
            tolerance = max(_TOLERANCE_SHARE * abs(value), _TOLERANCE_MW)
            if value - bound <= tolerance or time.monotonic() >= end_s:
                return best, min(bound, value)
            if value <= limit + tolerance / 2 or limit < bound:
                limit = (bound + value) / 2
            self._decide(Row(aim, -inf, limit, name="alternatives"), gap, end_s)
            is_reached = any(aim.at(tried.variables) <= limit + tolerance / 4 for tried in self._affordable())
            if not is_reached and time.monotonic() < end_s:
                bound = limit
                limit = -inf

    def _affordable(self) -> Iterator[Round]:
        for tried in self._years.rounds:
            is_plan = tried.cuts.keys() >= self._weights.keys() and self._variables.allows(tried.variables, whole=True)
            if is_plan and self._master.total_cost(tried) <= self._budget:
                yield tried

    def _decide(self, row: Row, gap: float, end_s: float) -> None:
        """Search until a plan keeps the row and the budget, or until the cuts show that none does."""

        def check(bounds: Bounds, _: int) -> None:
            is_found = bounds.cost is not None and bounds.cost <= self._budget and not bounds.is_relaxed
            if is_found or bounds.lower_bound > self._budget:
                raise _DecidedError

        # The master program refuses a row that the other limits contradict.
        with suppress(_DecidedError, ConfigurationError):
            Search(self._variables.with_row(row), self._years, self._weights, check, end_s).run(gap)

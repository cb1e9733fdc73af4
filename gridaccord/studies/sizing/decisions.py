"""The variables of the master program, and the sizes that they give to each period.

A candidate in a single period is one variable: its size. In a plan with periods, each period may add a **vintage**,
which keeps its cost and lives for the candidate's lifetime. It may also close existing capacity for good:

    size in a period = existing size + sum of the living vintages - all that was closed so far

Each step of a cost has its own variables. A **switch** is 0 or 1, and lets other variables grow only if it is 1.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from math import floor, inf, isclose
from typing import NamedTuple

import numpy as np

from gridaccord.studies.sizing.year import has_own_switch
from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray
from topology.expansion import Candidate, Expansion, SizeLimit


class Decision(NamedTuple):
    """A variable. It adds its value less `existing` to the size of its `candidate`, in the periods in which it `lives`.

    The period `made_in` chooses it. A switch has no candidate, and any period may set it.
    """

    candidate: str
    existing: float
    low: float
    high: float
    module: float = 0.0
    module_base: float = 0.0
    cost: float = 0.0
    cost_hours: float = 1.0
    lives: Sequence[int] = ()
    made_in: int | None = None
    switched: int | None = None
    """For a switch: the first variable that it opens."""


class Sum(NamedTuple):
    """A constant, and the weights of variables by their numbers."""

    weights: Mapping[int, float]
    constant: float = 0.0

    @staticmethod
    def of(terms: Iterable[tuple[float, Sum]]) -> Sum:
        """Return the sum of these sums, each times its factor."""
        weights: dict[int, float] = {}
        constant = 0.0
        for factor, term in terms:
            constant += factor * term.constant
            for number, weight in term.weights.items():
                weights[number] = weights.get(number, 0.0) + factor * weight
        return Sum(weights, constant)

    def dense(self, count: int) -> FloatArray:
        weights = np.zeros(count)
        weights[[*self.weights]] = [*self.weights.values()]
        return weights

    def at(self, variables: FloatArray) -> float:
        return float(self.dense(len(variables)) @ variables + self.constant)


class Row(NamedTuple):
    """The constraint lowest <= total <= highest, which holds from its `period` on. Users know it by its `name`."""

    total: Sum
    lowest: float
    highest: float
    period: int = 0
    name: str = ""


class View(NamedTuple):
    """The sizes and switches that a period's programs get are offset + matrix @ variables."""

    matrix: FloatArray
    offset: FloatArray

    def at(self, variables: FloatArray) -> FloatArray:
        return np.asarray((self.offset + self.matrix @ variables).clip(0))


class Decisions:
    """The variables and `rows` for the candidates of each period. Raises ConfigurationError.

    Without `years`, each candidate has one size, in all periods that have it.
    """

    def __init__(self, periods: Sequence[Expansion], years: Sequence[int] = ()) -> None:
        self.all: list[Decision] = []
        self.rows: list[Row] = []
        self.candidates = [{candidate.id: candidate for candidate in period.candidates} for period in periods]
        self._years = years
        self._numbers: dict[str, list[int]] = {}
        for name in dict.fromkeys(name for own in self.candidates for name in own):
            first = len(self.all)
            self._add_candidate({period: own[name] for period, own in enumerate(self.candidates) if name in own})
            self._numbers[name] = [number for number in range(first, len(self.all)) if self.all[number].candidate]
        self._own: list[list[Sum]] = []
        for period, expansion in enumerate(periods):
            self._add_period(period, expansion)

    def living(self, name: str, period: int) -> list[int]:
        """Return the variables that make up a candidate's size in a period."""
        return [number for number in self._numbers.get(name, ()) if period in self.all[number].lives]

    def growing(self, name: str) -> list[int]:
        """Return the variables with which a candidate can grow in any period."""
        return [number for number in self._numbers[name] if self.all[number].high > self.all[number].existing]

    def added(self, numbers: Iterable[int]) -> Sum:
        """Return the capacity that these variables add."""
        return Sum.of((1.0, Sum({number: 1.0}, -self.all[number].existing)) for number in numbers)

    def size(self, name: str, period: int) -> Sum:
        candidate = self.candidates[period].get(name)
        existing = Sum({}, candidate.existing if candidate else 0.0)
        return Sum.of([(1.0, existing), (1.0, self.added(self.living(name, period)))])

    def switch(self, opened: Iterable[int]) -> Sum:
        """Add a switch, without which these variables add no capacity."""
        numbers = [*opened]
        switch = self._new_switch(numbers[0])
        for number in numbers:
            room = self.all[number].high - self.all[number].existing
            self.rows.append(Row(Sum.of([(1.0, self.added([number])), (-room, switch)]), -inf, 0.0))
        return switch

    def add_lasting_limit(self, limit: SizeLimit) -> None:
        """Add a limit on candidates that each have one size, but may live in different periods.

        A period without foresight must leave room for the later candidates. So each period that adds one gets a row.
        """
        first = {name: next(at for at, own in enumerate(self.candidates) if name in own) for name in limit.weights}
        for period in sorted({*first.values()}):
            terms = []
            lowest = limit.lowest
            highest = limit.highest
            for name, weight in limit.weights.items():
                if first[name] <= period:
                    terms.append((weight, self.size(name, first[name])))
                    continue
                later = self.candidates[first[name]][name]
                lowest -= max(weight * later.least, weight * later.most)
                highest -= min(weight * later.least, weight * later.most)
            self.rows.append(Row(Sum.of(terms), lowest, highest, period, limit.name))

    def views(self) -> list[View]:
        """Return the view of each period. Call this after the last `switch`."""
        count = len(self.all)
        return [
            View(
                np.array([total.dense(count) for total in own]).reshape(-1, count),
                np.array([total.constant for total in own]),
            )
            for own in self._own
        ]

    def _new(self, decision: Decision) -> int:
        self.all.append(decision)
        return len(self.all) - 1

    def _new_switch(self, switched: int) -> Sum:
        return Sum({self._new(Decision("", 0.0, 0.0, 1.0, module=1.0, switched=switched)): 1.0})

    def _add_candidate(self, in_period: Mapping[int, Candidate]) -> None:
        periods = [*in_period]
        first = in_period[periods[0]]
        if not self._years:
            vintages = [self._add_steps(first, periods, first.existing, first.least)]
        else:
            vintages = [
                self._add_vintage(in_period, period)
                for period in periods
                if self._years[period] >= (first.first_year or 0)
            ]
            self._exclude_swaps(vintages, self._add_closings(in_period))
        if len(vintages) > 1 or first.cost_steps:
            for period, candidate in in_period.items():
                self._order_steps(candidate, period, vintages)

    def _add_vintage(self, in_period: Mapping[int, Candidate], period: int) -> list[int]:
        """As in PyPSA, capacity counts in a whole period if it still lives in that period's first year."""
        candidate = in_period[period]
        end = self._years[period] + (candidate.lifetime_years or inf)
        lives = [later for later in in_period if later >= period and self._years[later] < end]
        return self._add_steps(candidate._replace(module_base=0.0), lives, 0.0, 0.0)

    def _add_steps(self, candidate: Candidate, lives: Sequence[int], existing: float, least: float) -> list[int]:
        """Add a variable for each step of the cost. The first of them begins at `existing`."""
        (first_width, _), *further = _steps(candidate)
        high = existing + first_width if further or self._years else candidate.most
        decision = Decision(
            candidate.id,
            existing,
            min(least, high) if further else least,
            high,
            candidate.module,
            candidate.module_base,
            candidate.cost,
            candidate.cost_hours,
            lives,
            made_in=lives[0],
        )
        later = (
            decision._replace(existing=0.0, low=0.0, high=width, module_base=0.0, cost=cost) for width, cost in further
        )
        return [*map(self._new, (decision, *later))]

    def _add_closings(self, in_period: Mapping[int, Candidate]) -> list[int]:
        """Closed capacity saves the yearly cost that it had in its first period, whatever new capacity costs later.

        The existing size can differ between periods. So it is cut into layers, and a closing counts only while its
        layer would exist. Otherwise a part that is closed early and retires later would leave twice.
        """
        first = next(iter(in_period.values()))
        closable = {period: own.existing - own.least for period, own in in_period.items() if own.existing > own.least}
        if closable and first.cost_steps:
            problem = "with `periods`, it cannot both close and have `cost_steps`"
            raise ConfigurationError(f"candidate {first.id}: {problem}; give the new capacity a candidate of its own")
        closings: list[int] = []
        below: list[int] = []
        for bottom, top in pairwise(sorted({0.0, *(own.existing for own in in_period.values())})):
            existing_in = [period for period, own in in_period.items() if own.existing >= top]
            layer = []
            for period in sorted(closable.keys() & existing_in):
                lives = [later for later in existing_in if later >= period]
                most = min(top - bottom, closable[period])
                closing = Decision(first.id, 0.0, -most, 0.0, first.module, 0.0, first.cost, first.cost_hours, lives)
                layer.append(self._new(closing._replace(made_in=period)))
                self.rows.append(Row(self.added(layer), bottom - top, inf, period))
                self._close_first(layer, top - bottom, [at for at in below if self.all[at].made_in == period])
            closings += layer
            below = layer
        for period, most in closable.items():
            living = (number for number in closings if period in self.all[number].lives)
            self.rows.append(Row(self.added(living), -most, inf, period))
        return closings

    def _close_first(self, layer: Sequence[int], width: float, below: Sequence[int]) -> None:
        """What retires sooner closes first. A period without foresight would otherwise leave that order to chance."""
        module = self.all[layer[0]].module
        whole = floor(round(width / module, 9)) * module if module else width
        for number in below:
            is_closed = self._new_switch(number)
            self.rows.append(Row(Sum.of([(1.0, self.added(layer)), (whole, is_closed)]), -inf, 0.0))
            self.rows.append(Row(Sum.of([(1.0, self.added([number])), (-self.all[number].low, is_closed)]), 0.0, inf))

    def _exclude_swaps(self, vintages: Sequence[Sequence[int]], closings: Sequence[int]) -> None:
        """A candidate grows or closes in a period. Doing both would save a fall of its cost, and change nothing."""
        for vintage, *_ in vintages:
            new = self.all[vintage]
            dearer = [at for at in closings if self.all[at].made_in == new.made_in and self.all[at].cost > new.cost]
            if dearer and new.high > 0:
                grows = self.switch([vintage])
                for number in dearer:
                    low = self.all[number].low
                    self.rows.append(Row(Sum.of([(1.0, self.added([number])), (low, grows)]), low, inf))

    def _order_steps(self, candidate: Candidate, period: int, vintages: Sequence[Sequence[int]]) -> None:
        """All living vintages share the width of each step. Only rising costs fill the steps in their order anyway."""
        living = [own for own in vintages if period in self.all[own[0]].lives]
        steps = _steps(candidate)
        has_order = all(cost <= later for (_, cost), (_, later) in pairwise(steps))
        newest = [own for own in living if self.all[own[0]].made_in == period]
        for step, (width, _) in enumerate(steps):
            numbers = [own[step] for own in living]
            filled = self.added(numbers)
            if len(numbers) > 1:
                self.rows.append(Row(filled, -inf, width, period))
            if not has_order and newest and step + 1 < len(steps):
                switch = self.switch([newest[0][step + 1]])
                lowest = sum(self.all[number].low - self.all[number].existing for number in numbers)
                self.rows.append(Row(Sum.of([(1.0, filled), (lowest - width, switch)]), lowest, inf, period))

    def _add_period(self, period: int, expansion: Expansion) -> None:
        """Add the limits on the sizes of a period, and the switches of its lines."""
        sizes = {candidate.id: self.size(candidate.id, period) for candidate in expansion.candidates}
        switches = []
        for candidate in expansion.candidates:
            size = sizes[candidate.id]
            if self._years or candidate.cost_steps:
                self.rows.append(Row(size, candidate.least, candidate.most, period))
            if has_own_switch(candidate):
                switches.append(self._new_switch(min(size.weights)) if size.weights else Sum({}))
                self.rows.append(Row(Sum.of([(1.0, size), (-candidate.most, switches[-1])]), -inf, 0.0, period))
        for limit in expansion.limits:
            total = Sum.of((weight, sizes[name]) for name, weight in limit.weights.items())
            self.rows.append(Row(total, limit.lowest, limit.highest, period, limit.name))
        self._own.append([*sizes.values(), *switches])


def _steps(candidate: Candidate) -> list[tuple[float, float]]:
    """Return the width and the cost of each step above the existing size. Raises ConfigurationError."""
    edges = candidate.existing, *(size for size, _ in candidate.cost_steps), candidate.most
    widths = [high - low for low, high in pairwise(edges)]
    modules = [width / candidate.module for width in widths[:-1] if candidate.module]
    if any(width <= 0 for width in widths[:-1]) or not all(isclose(count, round(count)) for count in modules):
        remedy = f"let each begin above the existing {candidate.existing:,g} MW" + ", at a whole module" * bool(modules)
        raise ConfigurationError(f"candidate {candidate.id}: its `cost_steps` do not fit its sizes; {remedy}")
    return [*zip(widths, (candidate.cost, *(cost for _, cost in candidate.cost_steps)), strict=True)]

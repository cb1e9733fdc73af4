"""The rounds of the search. Plain Benders would try the optimum of the master program, which jumps between extremes.

The level method instead tries the sizes that are nearest to the last ones, among those for which the cuts
promise a given saving (Lemarechal, Nemirovskii and Nesterov, 1995). Short steps also let each year reuse its basis.

The value of lost load makes the cost steep wherever sizes do not suffice, and steep cuts say little. So shed demand
is cheap at first, and its price rises as the gap closes. A cut with a lower price is still a lower bound.
Circuits are chosen by the master program with the outlines of the years. Each choice then gets its own search for
the sizes without modules. If the outlines are too coarse, rounds with fractions of circuits raise the lower bound.
All that the search knows is in its rounds, so it can continue from stored ones.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from math import ceil, inf
from typing import NamedTuple, Protocol

import numpy as np

from coordinator.market.errors import SolverError
from gridaccord.studies.sizing.master import Master, Optimum
from gridaccord.studies.sizing.outline import Block
from gridaccord.studies.sizing.variables import Round, Variables
from gridaccord.studies.sizing.year import Trial, YearFacts
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray

_ROUGH_GAP = 1e-2
_YEARS_PER_FIRST = 10
"""A few years find the neighbourhood of the optimum, so that the others need no long steps."""
_RELAXED_GAP = 1e-3
"""Modules may be fractions until this gap, as in Antares-Xpansion. The cuts so far stay valid."""
_MOST_OF_GAP = 0.5
_FIRST_SAVING = 2e-3
_MOST_ROUNDS = 5000
_EXACT_ROUNDS = 30
_NO_GAP = 1e-9
_SMALL = 1000
"""Rounds cost nearly nothing with this many intervals times candidates. So the search goes on to the very optimum."""
_PRICE_FACTOR = 8
_OUTLINED_BRANCHES = 4000
"""The outlines of all years have this many branches in all their states. The master program then takes seconds."""
_FEW_CHOICES = 256
"""A coarse outline misses most penalties for overloads, and rules out little. So few plans are tried without it."""


class Bounds(NamedTuple):
    """After a round: the total cost of the best sizes so far, if any are allowed, and a cost that none are below.

    While the search `is_relaxed`, the best sizes may have fractions of modules.
    """

    round: int
    cost: float | None
    lower_bound: float
    gap: float | None
    is_relaxed: bool


class Outcome(NamedTuple):
    """The best round with its bounds, and the optimum of the cuts that support it."""

    best: Round
    bounds: Bounds
    optimum: Optimum


class Years(Protocol):
    """The weather years of all periods. `periods` has the number of each year's period."""

    periods: Sequence[int]
    facts: Sequence[YearFacts]
    rounds: list[Round]

    def attempt(self, trial: Trial, numbers: Sequence[int]) -> Round:
        """Return the round of some years in a trial, and append it to the `rounds`."""

    def blocks(self, most_branches: int, numbers: Iterable[int]) -> Mapping[int, Block]:
        """Return the outline of each of these years that has circuits to choose."""


class Search:
    """A search over the years that have `weights`.

    `show` gets the bounds of some years. No sizes cost less than `bound`, as an earlier search has shown.

    After `end_s` on the monotonic clock, the search ends as soon as it has allowed sizes.
    """

    def __init__(
        self,
        variables: Variables,
        years: Years,
        weights: Mapping[int, float],
        show: Callable[[Bounds, int], None],
        end_s: float = inf,
        bound: float = -inf,
    ) -> None:
        self._variables = variables
        self._years = years
        self._weights = dict(weights)
        self._show = show
        self._end_s = end_s
        self._bound = bound
        facts = [years.facts[year] for year in weights]
        self._is_small = sum(year.intervals for year in facts) * np.sum(variables.low < variables.high) <= _SMALL
        self._overloads_may_pay = any(year.overloads_may_pay for year in facts)
        self._lost_load = max(year.lost_load_per_mwh for year in facts)
        # At the first price, a usual MW pays for itself in one interval of shortage.
        first_price = float(np.median(variables.money)) / sum(weights.values())
        first_price *= facts[0].intervals / (facts[0].hours or 1.0)
        self._shed_price = self._rounds[-1].shed_price if self._rounds else min(first_price, self._lost_load)

    @property
    def _rounds(self) -> list[Round]:
        """The rounds within the bounds of the variables. Those of other circuits give other prices."""
        low, high = self._variables.low, self._variables.high
        return [tried for tried in self._years.rounds if ((tried.variables == low) | (low < high)).all()]

    def run(self, gap: float) -> None:
        """Search until the gap is reached, no round brings news, or the time is over."""
        variables = self._variables
        start = variables.start
        if variables.has_circuits:
            self._choose_circuits(start, gap)
            return
        saving = _MOST_OF_GAP
        first_years = self._first_years()
        if first_years != self._weights and not any(
            tried.cuts.keys() >= self._weights.keys() for tried in self._rounds
        ):
            first = self._master(first_years, start)
            start = self._descend(first, _ROUGH_GAP, saving, whole=False, is_rough=True).variables
        if any(tried.cuts.keys() & self._weights.keys() for tried in self._rounds):
            saving = _FIRST_SAVING
        master = self._master(self._weights, start)
        whole = bool(variables.is_whole.any())
        if whole and not self._allowed(master, whole=True):
            self._descend(master, max(gap, _RELAXED_GAP), saving, whole=False, is_rough=True)
        self._descend(master, gap, saving, whole=whole)
        if self._is_small:
            self._shed_price = self._lost_load
            # The gap is reached already. Near the very optimum, the solver may fail on sizes that just suffice.
            with suppress(SolverError):
                self._descend(master, _NO_GAP, None, whole=whole)

    def outcome(self) -> Outcome | None:
        """Return the best sizes so far, or None if none are allowed yet."""
        master = Master(self._variables, self._weights, self._rounds)
        if (best := min(self._allowed(master, whole=True), key=master.total_cost, default=None)) is None:
            return None
        bound = self._bound if self._bound > -inf else master.optimum(best).bound
        bounds = self._bounds(master, best, bound, whole=True)
        if self._variables.has_circuits:
            held = self._holding(best.variables)
            master = Master(held._variables, self._weights, held._rounds)
        return Outcome(best, bounds, master.optimum(best, is_held=self._variables.is_whole))

    def _choose_circuits(self, start: FloatArray, gap: float) -> None:
        """Try the master's choice in each round. The outlines have the true price of shed demand from the start."""
        variables = self._variables
        self._shed_price = self._lost_load
        self._master(self._weights, start)
        last_round = len(self._rounds) + _MOST_ROUNDS
        is_relaxed = False
        while True:
            master = Master(variables, self._weights, self._rounds)
            best = min(self._allowed(master, whole=True), key=master.total_cost, default=None)
            if self._bound > -inf:
                bounds = self._bounds(master, best, self._bound, whole=True)
                self._show(bounds, len(self._weights))
                if best and (bounds.gap or 0.0) <= gap:
                    break
            if best and (self._is_late or len(self._rounds) >= last_round):
                break
            blocks = self._years.blocks(_OUTLINED_BRANCHES // len(self._weights), self._weights)
            is_coarse = any(block.is_full for block in blocks.values())
            if is_coarse and not is_relaxed and not self._overloads_may_pay:
                is_relaxed = True
                self._descend(master, max(gap / 2, _RELAXED_GAP), _MOST_OF_GAP, whole=False, is_rough=True)
            seconds = max(self._end_s - time.monotonic(), 0.0)
            tries_all = is_coarse and self._overloads_may_pay and variables.choice_count <= _FEW_CHOICES
            chosen = None if tries_all else master.choice(blocks, gap / 4, seconds)
            trial, bound = chosen or master.optimum(best or self._rounds[-1], whole=True)[:2]
            self._bound = max(self._bound, bound)
            is_known = self._is_known(master, trial)
            if not is_known:
                self._try(master, trial)
            if is_known or is_relaxed:
                count = len(self._rounds)
                self._holding(trial).run(gap / 2)
                if is_known and count == len(self._rounds):
                    break
        best = min(self._allowed(master, whole=True), key=master.total_cost)
        self._holding(best.variables).run(gap / 2)

    def _holding(self, chosen: FloatArray) -> Search:
        """Return the search for the other sizes, with these modules. Its bounds hold for no other modules."""
        return Search(self._variables.holding(chosen), self._years, self._weights, lambda *_: None, self._end_s)

    @property
    def _is_late(self) -> bool:
        return time.monotonic() >= self._end_s

    def _first_years(self) -> dict[int, float]:
        """Return the likeliest years of each period, which share the weight of that period."""
        weights = self._weights
        first: dict[int, float] = {}
        for years in grouped((self._years.periods[year], year) for year in weights).values():
            likeliest = sorted(years, key=weights.__getitem__, reverse=True)[: ceil(len(years) / _YEARS_PER_FIRST)]
            factor = sum(map(weights.__getitem__, years)) / sum(map(weights.__getitem__, likeliest))
            first |= {year: weights[year] * factor for year in likeliest}
        return first

    def _master(self, weights: dict[int, float], start: FloatArray) -> Master:
        """Return a master program in which each year has a cut."""
        master = Master(self._variables, weights, self._rounds)
        if not self._complete(master):
            self._try(master, start)
        return master

    def _descend(
        self, master: Master, gap: float, saving: float | None, *, whole: bool, is_rough: bool = False
    ) -> Round:
        """Return the best round. If it `is_rough`, the present price of shed demand may stand for the true one.

        `saving` is the first share of the cost to aim at. Without it, each round tries the master's optimum.
        """
        variables = self._variables
        is_free = (variables.low < variables.high) & ~(variables.is_whole & whole)
        last_round = len(self._rounds) + (_EXACT_ROUNDS if saving is None else _MOST_ROUNDS)
        while True:
            allowed = self._allowed(master, whole=whole)
            best = min(allowed, key=master.total_cost, default=None)
            centre = min(allowed or self._complete(master), key=lambda tried: master.cost_at(tried, self._shed_price))
            optimum = master.optimum(centre, whole=whole)
            if len(master.weights) == len(self._weights):
                self._bound = max(self._bound, optimum.bound) if variables.has_circuits else optimum.bound
            bounds = self._bounds(master, best, optimum.bound, whole=whole)
            self._show(bounds, len(master.weights))
            if best and ((bounds.gap or 0.0) <= gap or len(self._rounds) >= last_round or self._is_late):
                return best
            cost = master.cost_at(centre, self._shed_price)
            scale = master.scale(centre)
            left = max(cost - optimum.bound, 0.0) / scale
            # Shedding is too cheap if the best sizes rely on it for more money than is still in doubt.
            relies = self._shed_price * master.shed_mwh(centre) > max(left, gap) * scale
            if best and is_rough and left <= gap and not (relies and self._shed_price < self._lost_load):
                return centre
            if best and (relies or left <= _MOST_OF_GAP * gap) and self._raise_price():
                continue
            trial = None
            if saving is not None:
                # A saving far below the gap would prove nothing that the search needs.
                saving = max(min(saving, _MOST_OF_GAP * left), _MOST_OF_GAP**2 * gap)
                level = cost - saving * scale if best else max(optimum.bound + saving * scale, cost)
                trial = master.nearest(np.where(is_free, self._rounds[-1].variables, optimum.variables), level, is_free)
            if trial is None or self._is_known(master, trial) or not variables.allows(trial, whole=whole):
                trial = optimum.variables
            if best and self._is_known(master, trial):
                if not self._raise_price():
                    return best
            elif cost - master.cost_at(self._try(master, trial), self._shed_price) > (saving or 0.0) * scale / 2:
                saving = saving and 2 * saving

    def _bounds(self, master: Master, best: Round | None, lower_bound: float, *, whole: bool) -> Bounds:
        is_relaxed = bool(self._variables.is_whole.any()) and not whole
        if best is None:
            return Bounds(len(self._years.rounds), None, lower_bound, None, is_relaxed)
        cost = master.total_cost(best)
        lower_bound = min(lower_bound, cost)
        return Bounds(len(self._years.rounds), cost, lower_bound, (cost - lower_bound) / master.scale(best), is_relaxed)

    def _raise_price(self) -> bool:
        """Return False if shed demand has its true price already."""
        was_lower = self._shed_price < self._lost_load
        self._shed_price = min(_PRICE_FACTOR * self._shed_price, self._lost_load)
        return was_lower

    def _try(self, master: Master, variables: FloatArray) -> Round:
        tried = self._years.attempt(Trial(variables, self._shed_price), [*master.weights])
        master.add(tried)
        return tried

    def _complete(self, master: Master) -> list[Round]:
        return [tried for tried in self._rounds if tried.cuts.keys() >= master.weights.keys()]

    def _allowed(self, master: Master, *, whole: bool) -> list[Round]:
        return [tried for tried in self._complete(master) if self._variables.allows(tried.variables, whole=whole)]

    def _is_known(self, master: Master, variables: FloatArray) -> bool:
        alike = (tried for tried in self._complete(master) if tried.shed_price == self._shed_price)
        return any(np.array_equal(tried.variables, variables) for tried in alike)

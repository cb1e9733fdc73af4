"""The rounds of the search. Plain Benders would try the optimum of the master program, which jumps between extremes.

The level method instead tries the sizes that are nearest to the best ones so far, among those for which the cuts
promise a given saving (Lemarechal, Nemirovskii and Nesterov, 1995). Short steps also let each year reuse its basis.
All that the search knows is in its rounds, so it can continue from stored ones.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np

from gridaccord.studies.sizing.master import Master, Round, Variables
from topology.arrays import FloatArray

_ROUGH_GAP = 1e-2
"""One year finds the neighbourhood of the optimum, so that the others need no long steps."""
_RELAXED_GAP = 1e-3
"""Modules may be fractions until this gap, as in Antares-Xpansion. The cuts so far stay valid."""
_MOST_OF_GAP = 0.5
_FIRST_SAVING = 2e-3
_MOST_ROUNDS = 5000
_EXACT_ROUNDS = 30
_NO_GAP = 1e-9


class Bounds(NamedTuple):
    """After a round: the total cost of the best sizes so far, if any are allowed, and a cost that none are below."""

    round: int
    cost: float | None
    lower_bound: float
    gap: float | None


class Outcome(NamedTuple):
    """The best round, the income of each MW there, and the `course` of the rounds that all years have taken part in."""

    best: Round
    incomes: FloatArray
    course: Sequence[Bounds]


class Search:
    """`attempt` returns the round of some years at some variables, and `show` gets the progress."""

    def __init__(
        self,
        variables: Variables,
        weights: Sequence[float],
        rounds: Sequence[Round],
        attempt: Callable[[FloatArray, Sequence[int]], Round],
        show: Callable[[Bounds, int], None],
    ) -> None:
        self._variables = variables
        self._weights = dict(enumerate(weights))
        self.rounds = [*rounds]
        self._attempt = attempt
        self._show = show
        self._course: list[Bounds] = []

    def run(self, gap: float, *, is_small: bool) -> Outcome:
        """Search until the gap is reached, or no round brings news. A search that `is_small` goes on to the optimum."""
        variables = self._variables
        start = variables.existing.clip(variables.low, variables.high)
        saving = _MOST_OF_GAP
        if len(self._weights) > 1 and all(len(tried.cuts) == 1 for tried in self.rounds):
            likeliest = max(self._weights, key=self._weights.__getitem__)
            start = self._descend(self._master({likeliest: 1.0}, start), _ROUGH_GAP, saving, whole=False).variables
        if self.rounds:
            saving = _FIRST_SAVING
        master = self._master(self._weights, start)
        whole = bool(variables.is_whole.any())
        if whole and self._best(master, whole=True) is None:
            self._descend(master, max(gap, _RELAXED_GAP), saving, whole=False)
        best = self._descend(master, gap, saving, whole=whole, is_last=True)
        if is_small:
            best = self._descend(master, _NO_GAP, None, whole=whole, is_last=True)
        return Outcome(best, master.optimum(best, is_held=variables.is_whole).incomes, self._course)

    def _master(self, weights: dict[int, float], start: FloatArray) -> Master:
        """Return a master program in which each year has a cut."""
        master = Master(self._variables, weights)
        for tried in self.rounds:
            master.add(tried)
        if not self._complete(master):
            self._try(master, start)
        return master

    def _descend(
        self, master: Master, gap: float, saving: float | None, *, whole: bool, is_last: bool = False
    ) -> Round:
        """Return the best round. `saving` is the first share to aim at. Without it, try the master's optima."""
        variables = self._variables
        is_free = (variables.low < variables.high) & ~(variables.is_whole & whole)
        last_round = len(self.rounds) + (_EXACT_ROUNDS if saving is None else _MOST_ROUNDS)
        while True:
            best = self._best(master, whole=whole)
            centre = best or min(self._complete(master), key=master.total_cost)
            optimum = master.optimum(centre, whole=whole)
            cost = master.total_cost(centre)
            scale = master.scale(centre)
            left = max(cost - optimum.bound, 0.0) / scale
            bounds = Bounds(
                len(self.rounds),
                cost if best else None,
                min(optimum.bound, cost) if best else optimum.bound,
                left if best else None,
            )
            self._show(bounds, len(master.weights))
            if is_last:
                self._course = [*(earlier for earlier in self._course if earlier.round < bounds.round), bounds]
            if best and (left <= gap or len(self.rounds) >= last_round):
                return best
            trial = None
            if saving is not None:
                # A saving below the gap would prove nothing that the search needs.
                saving = max(min(saving, _MOST_OF_GAP * left), _MOST_OF_GAP * gap)
                level = cost - saving * scale if best else max(optimum.bound + saving * scale, cost)
                trial = master.nearest(np.where(is_free, centre.variables, optimum.variables), level, is_free)
            if trial is None or self._is_known(master, trial) or not variables.allows(trial, whole=whole):
                trial = optimum.variables
                if best and self._is_known(master, trial):
                    return best
            saved = (cost - master.total_cost(self._try(master, trial))) / scale
            if saving is not None and best:
                saving *= 2.0 if saved > saving / 2 else 1.0 if saved > 0 else 0.8

    def _try(self, master: Master, variables: FloatArray) -> Round:
        tried = self._attempt(variables, [*master.weights])
        self.rounds.append(tried)
        master.add(tried)
        return tried

    def _complete(self, master: Master) -> list[Round]:
        return [tried for tried in self.rounds if tried.cuts.keys() >= master.weights.keys()]

    def _best(self, master: Master, *, whole: bool) -> Round | None:
        cheapest_first = sorted(self._complete(master), key=master.total_cost)
        return next((tried for tried in cheapest_first if self._variables.allows(tried.variables, whole=whole)), None)

    def _is_known(self, master: Master, variables: FloatArray) -> bool:
        return any(np.array_equal(tried.variables, variables) for tried in self._complete(master))

"""Previews: what strategies would offer in later intervals. Plans ask for them, because they must expect these offers.

Copies answer, so that a strategy learns nothing from the questions, and never sees the costs of later intervals.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from random import Random

from actors import codes
from actors.fleet.copies import copy_of
from actors.fleet.plan import FleetPlan, Position
from actors.fleet.strategies import StrategyOffers
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from gridaccord_base.copies import SharedByCopies
from gridaccord_base.diagnostics import Diagnostic

_Copies = dict[str, StrategyOffers]


class Previews(SharedByCopies):
    """The offers of some strategies as these are now, by the names of their resources. An answer never changes."""

    def __init__(
        self, strategies: Mapping[str, StrategyOffers], intervals: Sequence[Interval], parts: int | None = None
    ) -> None:
        """With `parts`, the `intervals` are those of a day-ahead market, and each has so many in real time."""
        self._intervals = intervals
        self._parts = parts
        self._originals = _copied(strategies)
        uncopied = [strategy.name for name, strategy in strategies.items() if name not in self._originals]
        problem = "[unit offers|units offer] at cost in plans, because `copy.deepcopy` fails on [its|their] strategy"
        self.warnings = (codes.UNCOPYABLE_STRATEGY.counted(problem, uncopied),) if uncopied else ()
        # A plan asks about a running unit, and stores about one without a minimum. Each question has its own copies,
        # so that a strategy that counts its calls gets one for each interval.
        self._copies: dict[bool, _Copies] = {}
        self._answers: dict[tuple[str, int, Curve, Position | None, bool], Curve] = {}

    def __contains__(self, name: object) -> bool:
        return name in self._originals

    def offer(
        self, name: str, number: int, cost: Curve, sold: Position | None = None, *, is_running: bool = False
    ) -> Curve:
        """Return the offer of any resource, given its true cost. Raises FleetError."""
        if (original := self._originals.get(name)) is None:
            return cost
        if original.user is None:
            return self._ask(original, number, cost, sold, is_running)
        question = name, number, cost, sold, is_running
        if question not in self._answers:
            if is_running not in self._copies:
                self._copies[is_running] = _copied(self._originals)
            self._answers[question] = self._ask(self._copies[is_running][name], number, cost, sold, is_running)
        return self._answers[question]

    def _ask(
        self, strategy: StrategyOffers, number: int, cost: Curve, sold: Position | None, is_running: bool
    ) -> Curve:
        if self._parts is None:
            return strategy.offer(self._intervals[number], cost, sold, number, is_running=is_running)
        return strategy.offer_ahead(self._intervals[number], cost, number * self._parts, is_running=is_running)


def preview_warnings(plans: Iterable[FleetPlan]) -> tuple[Diagnostic, ...]:
    """Return the warnings that previews of the strategies in these plans would have. Raises FleetError."""
    entries = (entry for plan in plans for entry in plan.entries if entry.strategy)
    return Previews({entry.name: StrategyOffers(entry.strategy, Random(0)) for entry in entries}, ()).warnings


def _copied(strategies: Mapping[str, StrategyOffers]) -> _Copies:
    """Return the copies that can be made. The units of a firm still share their object."""
    firms: dict[int, _Copies] = {}
    for name, strategy in strategies.items():
        firms.setdefault(id(strategy.user and strategy.user.made), {})[name] = strategy
    copies: _Copies = {}
    for members in firms.values():
        try:
            # Results never change, so the copies share them.
            copies |= copy_of(members, {id(strategy.past): list(strategy.past) for strategy in members.values()})
        except Exception:  # An object with a generator, for example, has no copy.
            continue
    for strategy in copies.values():
        strategy.is_preview = True
    return copies

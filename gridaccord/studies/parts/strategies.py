"""Refuses strategies that learn. A part cannot know what they would have learned in the parts before it.

A strategy learns if it has a method `operate`, reads `unit.past`, or changes its attributes after its first offer.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import wraps
from pickle import PicklingError
from random import Random
from types import SimpleNamespace
from typing import NoReturn

import cloudpickle

from actors.fleet.errors import FleetError
from actors.fleet.plan import PlannedStrategy
from actors.fleet.strategies import Result, Steps, Strategy, Unit, UnitOffer, UserObject, Withheld
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.strategy_owners import Owner


def memoryless_strategies(setting: Setting) -> dict[Owner, object]:
    """Return the strategies that replace those of a scenario with `part_days`."""
    scenario = setting.scenario
    planned = setting.strategies if scenario.part_days else {}
    return {strategy.firm or unit: without_memory(strategy, scenario.seed) for unit, strategy in planned.items()}


def without_memory(planned: PlannedStrategy, seed: int) -> object:
    """Return a strategy that raises FleetError as soon as it learns.

    Its random numbers depend on the interval, because each part would otherwise repeat the same ones.
    """
    strategy = UserObject(planned, "offer").made
    if getattr(type(strategy), "operate", Strategy.operate) is not Strategy.operate:
        _refuse(f"{planned.class_name} of unit {planned.unit} has a method `operate`")
    past = _UnknownPast(planned.class_name)
    states: set[object] = set()

    @wraps(strategy.offer)
    def offer(unit: Unit) -> Steps | UnitOffer:
        random = Random(f"{seed} {unit.name} {unit.start} {unit.stage}")
        answer = strategy.offer(replace(unit, past=past, random=random))
        offered = replace(answer, steps=list(answer.steps)) if isinstance(answer, UnitOffer) else list(answer)
        states.add(_state(strategy))
        if len(states) > 1:
            _refuse(f"{planned.class_name} changes its attributes")
        return answer if isinstance(answer, Withheld) else offered

    return SimpleNamespace(offer=offer)


class _UnknownPast(Sequence[Result]):
    def __init__(self, class_name: str) -> None:
        self._reason = f"{class_name} reads `unit.past`"

    def __len__(self) -> int:
        _refuse(self._reason)

    def __getitem__(self, _: object) -> NoReturn:
        _refuse(self._reason)


def _state(strategy: object) -> object:
    attributes = strategy.__getstate__()
    try:
        return cloudpickle.dumps(attributes)
    except TypeError, PicklingError:  # It holds an open file or the like.
        return repr(attributes)


def _refuse(reason: str) -> NoReturn:
    raise FleetError(f"`part_days` does not work with a strategy that learns: {reason}; leave out `part_days`")

"""The strategies of a simulation by their owners, which are units or firms, and what each is told in advance."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from copy import deepcopy
from typing import Any

from actors.fleet.errors import FleetError
from actors.fleet.plan import PlannedStrategy
from actors.fleet.strategies import LiveStrategy
from gridaccord.simulation.offers import Strategies
from gridaccord.simulation.setting import Setting
from gridaccord_base.errors import ConfigurationError

Owner = str | tuple[str, ...]
"""The id of a unit, store or load, or the ids of those that belong to a firm."""


def named_strategies(strategies: Mapping[Any, object]) -> dict[Owner, object]:
    """Return the strategies with ids as text. Raises ConfigurationError for one that cannot make offers."""
    if not isinstance(strategies, Mapping):
        raise ConfigurationError("strategies: give a dictionary from the ids of units or stores to their strategies")
    for unit, given in strategies.items():
        if not callable(getattr(given, "offer", None)):
            raise ConfigurationError(f"strategies[{unit!r}]: {given!r} has no method `offer`; give a Strategy")
    if () in strategies:
        raise ConfigurationError("strategies: a firm has no unit; name its units")
    named = {tuple(map(str, key)) if isinstance(key, tuple) else str(key): given for key, given in strategies.items()}
    for unit, count in Counter(units_of(named)).items():
        if count > 1:
            raise ConfigurationError(f"strategies: unit {unit} is listed twice; give it only one strategy")
    return named


def units_of(owners: Iterable[Owner]) -> list[str]:
    return [unit for owner in owners for unit in ((owner,) if isinstance(owner, str) else owner)]


def own_object(unit: Owner, given: object) -> object:
    try:
        return given() if isinstance(given, type) else deepcopy(given)
    except Exception as error:
        remedy = "give an object that `copy.deepcopy` accepts, or a class without arguments"
        raise FleetError(f"strategy of unit {unit}: {type(error).__name__}: {error}; {remedy}") from error


def strategies_of(setting: Setting, objects: Mapping[Owner, object]) -> Strategies:
    """Return the strategies of the scenario and these `objects` by resource, with their briefings."""
    planned: dict[str, PlannedStrategy] = dict(setting.strategies)
    for owner, made in objects.items():
        firm = () if isinstance(owner, str) else owner
        planned |= {unit: LiveStrategy.of(unit, made, firm) for unit in units_of([owner])}
    by_resource = {setting.steerable[unit]: strategy for unit, strategy in planned.items()}
    names = (setting.steerable[unit] for unit in (*planned, *setting.steered))
    classes = {name: by_resource.get(name) for name in names}
    briefings = {}
    for name, own in classes.items():
        members = (unit for unit, other in planned.items() if own and own.firm and other.firm == own.firm)
        briefings[name] = setting.foreknowledge.briefing(name, {unit: setting.steerable[unit] for unit in members})
    return Strategies(classes, briefings, setting.foreknowledge.running)

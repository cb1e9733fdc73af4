"""Forced outages: the units and lines with less capacity than their forecast. Plans assume that an outage lasts."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from gridaccord.scenario.cases import MarketInterval
from topology.arrays import FloatArray
from topology.grid import Grid
from topology.series import Key
from topology.varying import QUANTITIES, Values

_MOST_CHANGES_PER_DAY = 6
"""A capacity that changes more often follows the weather, like that of a solar thermal plant or a dynamic rating."""
_IN_SERVICE = "branch_in_service"


def forced_outages(
    grid: Grid, forecast: Mapping[Key, FloatArray], actual: Mapping[Key, FloatArray], day_count: float
) -> dict[int, Values]:
    """Return the actual values that are outages or derates, by the number of each interval that has some."""
    outages = defaultdict[int, dict[Key, float]](dict)
    weather = renewables(grid, forecast)
    for key, nominal in nominal_capacities(grid).items():
        if key not in actual or key in weather:
            continue
        expected = forecast.get(key, np.array([nominal]))
        changes = max(np.count_nonzero(np.diff(values)) for values in (expected, actual[key]))
        if changes > _MOST_CHANGES_PER_DAY * max(day_count, 1) and not QUANTITIES[key[0]].is_switch:
            continue
        lacking = (np.minimum(expected, nominal) if key[0] == "available" else expected) - actual[key]
        for number in np.flatnonzero((-lacking if key[0] == "link_min" else lacking).round(6) > 0).tolist():
            outages[number][key] = actual[key].item(number)
    return dict(outages)


def with_closed_switches(
    grid: Grid, outages: Mapping[int, Values], forecast: Sequence[MarketInterval], actual: Sequence[MarketInterval]
) -> dict[int, Values]:
    """Return the outages with the normally open branches that are closed, against the forecast, while a branch is out.

    Such a switch lasts as long as the outage. Plans would otherwise expect an island where the supply is restored.
    """
    switches = [(_IN_SERVICE, branch.id) for branch in grid.branches if not branch.in_service]
    found = dict(outages)
    for number, values in outages.items():
        if any(quantity == _IN_SERVICE for quantity, _ in values):
            expected = forecast[number * len(forecast) // len(actual)].changes
            closed = (key for key in switches if actual[number].changes.get(key) and not expected.get(key))
            found[number] = {**values, **dict.fromkeys(closed, 1.0)}
    return found


def is_closed_switch(key: Key, value: float) -> bool:
    """Return whether an entry among the outages is a switch that bypasses them."""
    return key[0] == _IN_SERVICE and bool(value)


def renewables(grid: Grid, forecast: Mapping[Key, FloatArray]) -> set[Key]:
    """Return the series of the units without a minimum whose forecast is not just all or nothing."""
    most_mw = {("available", unit.id): unit.max_mw for unit in grid.resources if unit.min_mw <= 0}
    return {key for key, mw in forecast.items() if key in most_mw and ((mw > 0) & (mw < most_mw[key])).any()}


def nominal_capacities(grid: Grid) -> dict[Key, float]:
    """Return the value that each capacity of a unit or a line has without a series."""
    nominal: dict[Key, float] = {}
    for unit in (unit for unit in grid.resources if unit.in_service):
        nominal["available", unit.id] = unit.max_mw
        nominal["unit_in_service", unit.id] = 1
    for branch in grid.branches:
        nominal["rating", branch.id] = branch.ratings.normal_mw or math.inf
        nominal["reverse_rating", branch.id] = (branch.reverse or branch.ratings).normal_mw or math.inf
        nominal[_IN_SERVICE, branch.id] = branch.in_service
    for link in grid.links:
        nominal["link_min", link.id] = link.min_mw
        nominal["link_max", link.id] = link.max_mw
        nominal["link_in_service", link.id] = link.in_service
    return nominal


def _tighter(key: Key, first: float, second: float) -> float:
    return max(first, second) if key[0] == "link_min" else min(first, second)


def has_returned(earlier: Values, later: Values) -> bool:
    """Return whether some of the capacity that was out is back."""
    return any(key not in later or _tighter(key, value, later[key]) != later[key] for key, value in earlier.items())


def with_outages(forecast: MarketInterval, outages: Values) -> MarketInterval:
    """Return the forecast of an interval if these outages last until then."""
    if not outages:
        return forecast
    available_mw = dict(forecast.available_mw)
    changes = dict(forecast.changes)
    for key, value in outages.items():
        if key[0] == "available":
            available_mw[key[1]] = min(value, available_mw.get(key[1], value))
        elif is_closed_switch(key, value):
            changes[key] = value
        else:
            changes[key] = _tighter(key, value, changes.get(key, value))
    must_take_mw = {unit: min(mw, available_mw.get(unit, mw)) for unit, mw in forecast.must_take_mw.items()}
    return replace(forecast, available_mw=available_mw, must_take_mw=must_take_mw, changes=changes)

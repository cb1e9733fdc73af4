"""Collects every figure that a way in reports, and compares two such collections.

A collection maps (figure, owner) to a number, or to a number for each interval. The owner is a resource, a bus, a line,
a region, or "" for the whole market. A new frame of `StudyResult` or a new entry of `FIGURES` joins by itself.
"""

import warnings
from dataclasses import fields

import numpy as np
import pandas as pd

from gridaccord.figures.definitions import ENERGY, FIGURES, MONEY, PRICE

_FRAMES_BY_UNIT = {
    PRICE: "prices lmp own_lmp shadow_prices energy_values day_ahead_prices reserve_prices",
    ENERGY: "dispatch redispatch flows stored spilled overloads emissions positions reserves downward_reserves"
    " forecasts actuals mix",
    "h": "intervals quick_starts",
    "share": "pickup_shares",
}
_UNITS = {name: unit for unit, names in _FRAMES_BY_UNIT.items() for name in names.split()}
SECOND_CIRCUIT = "-second"
_TOLERANCES = {MONEY: 0.05, PRICE: 0.001, ENERGY: 0.001, "share": 1e-6}


def unit_of(figure):
    """Return how a figure scales. Power and emissions do so like energy, and whatever is not listed like money."""
    unit = FIGURES[figure].unit if figure in FIGURES else _UNITS.get(figure, MONEY)
    return ENERGY if unit == "t" else unit


def simulated(market, pricing=None):
    """Return the figures of a study."""
    with warnings.catch_warnings(action="ignore"):
        result = market.study().simulate(market.strategies, pricing)
    figures = {(name, ""): total for name, total in result.totals.items()}
    for name in (field.name for field in fields(result)):
        frame = getattr(result, name)
        for column in frame if isinstance(frame, pd.DataFrame) else ():
            owner = "/".join(column) if isinstance(column, tuple) else column
            figures[column if name == "regions" else (name, owner)] = frame[column].to_numpy()
    # Two full circuits may share their shadow price in any way. Its mean is the saving of one more MW on both.
    for key in [key for key in figures if key[0] == "shadow_prices" and key[1].endswith(SECOND_CIRCUIT)]:
        first = key[0], key[1].removesuffix(SECOND_CIRCUIT)
        figures[first] = (figures[first] + figures.pop(key)) / 2
    return figures


def differences(found, expected, size=1, price_level=1):
    """Return a line for each figure that differs. One that a side lacks must be zero. The rest scales tolerances."""
    lines = []
    for key in sorted(found.keys() | expected.keys()):
        unit = unit_of(key[0])
        tolerance = _TOLERANCES.get(unit, 0) * (price_level if unit == PRICE else size)
        values = found.get(key, 0.0), expected.get(key, 0.0)
        if not np.allclose(*values, rtol=1e-5, atol=tolerance, equal_nan=True):
            lines.append(f"{key}: {np.round(values[0], 4)}, not {np.round(values[1], 4)}")
    return lines


def assert_same(found, expected, size=1):
    lines = differences(found, expected, size)
    assert not lines, "\n".join(lines)


def scaled(figures, factors):
    """Return the figures times the factor of their unit."""
    return {key: values * factors.get(unit_of(key[0]), 1) for key, values in figures.items()}


def renamed(figures, names):
    """Return the figures with other names for their owners."""
    return {
        (figure, "/".join(names.get(part, part) for part in owner.split("/"))): values
        for (figure, owner), values in figures.items()
    }

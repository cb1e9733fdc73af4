"""The reserves in the program of a whole study, whose days will have to hold them with the units that it commits."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import MICRO, MarketRules
from coordinator.scheduling.model import MILLION
from coordinator.scheduling.programs.formulation import Formulation, Terms
from coordinator.scheduling.programs.reserve_rows import AwardTerms
from coordinator.scheduling.reserves import Reserves, Side, shortage_price
from topology.arrays import FloatArray, IntArray

AddAwards = Callable[[str, int, tuple[Side, Side]], AwardTerms]
"""Adds the awards of a holder in a period, within its power."""


class PlacedReserves(NamedTuple):
    """The reserves of all periods, and the places of the units and stores by their names."""

    reserves: Reserves = Reserves()
    units: Mapping[str, int] = {}
    stores: Mapping[str, int] = {}


def add_reserves(
    program: Formulation, reserves: Reserves, add_awards: AddAwards, weights: FloatArray, rules: MarketRules
) -> IntArray:
    """Add the awards and the rows `awards + missing >= requirement`. Return the columns of both kinds.

    As in the market, an award costs its holder's offer, and missing reserve costs the price of a shortage.
    """
    columns = []
    held = defaultdict[tuple[str, int], Terms](list)
    for holder, sides in reserves.sides().items():
        for number, weight in enumerate(weights.tolist()):
            for side, award in zip(sides, add_awards(holder, number, sides), strict=True):
                for column, _ in award:
                    program.add_cost(column, side.price * weight / MICRO)
                    columns.append(column)
                for name in side.counts_for:
                    held[name, number] += award
    for requirement in reserves.requirements:
        for number in np.flatnonzero(requirement.required_w).tolist():
            missing = program.column(0, np.inf, shortage_price(rules) * weights.item(number) / MICRO)
            program.row([*held[requirement.name, number], (missing, 1)], low=requirement.required_w[number] / MILLION)
            columns.append(missing)
    return np.array(columns, dtype=np.int64)

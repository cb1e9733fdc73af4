"""Some figures of each interval of a sweep's combination, as powers and as money per hour."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from gridaccord.studies.sweep.market_day import MarketDay


class Operation(NamedTuple):
    """The figures of all regions together. The cost has no starts and stops."""

    production_cost: float
    curtailed_mw: float
    flexed_mw: float
    shed_mw: float
    charged_mw: float
    discharged_mw: float


def operations(day: MarketDay) -> list[Operation]:
    energies = [day.figures[f"{name}h"] for name in Operation._fields[1:]]
    sums = np.array([day.figures["production_cost"] - day.figures["switching_cost"], *energies]).sum(axis=2)
    sums[1:] *= [interval.discount_factor for interval in day.intervals]
    return [Operation(*row) for row in (sums / [interval.hours for interval in day.intervals]).T.tolist()]

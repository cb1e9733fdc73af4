"""Turns the benefit of the studied intervals into that of a year, for each investment period of the case."""

from __future__ import annotations

import numpy as np
import pandas as pd

from gridaccord.planning.market import market_of
from gridaccord.studies.benefit.appraisal import periods_per_year
from gridaccord.studies.benefit.variants import Variant
from gridaccord.studies.study_folder.overview import StoredStudy
from topology.series import SECONDS_PER_HOUR, WEIGHT

_ROUNDING_SHARE = 0.01


def period_costs(variant: Variant, study: StoredStudy) -> pd.DataFrame:
    """Return the total `cost`, the `hours` and the `weight` of each investment period, by its first year.

    The cost and the hours include the weight. A case without periods has a single row.
    """
    periods = variant.case.investment_periods
    hours = study.cost_hours
    table = pd.DataFrame({"cost": study.overview.by_region("total_cost").sum(axis=1), "hours": hours})
    table = table.assign(year=0, weight=1.0)
    if periods:
        market = market_of(variant.scenario, variant.case, on_chains=False, with_plans=False)
        starts_s = [interval.shown_start_s for interval in (market.ahead or market).intervals]
        later_starts_s = [period.start_s for period in periods[1:]]
        places = np.searchsorted(later_starts_s, starts_s, side="right").repeat(market.parts)
        table["year"] = [periods[place].year for place in places]
        table["weight"] = [periods[place].weight for place in places]
    return table[hours > 0].groupby("year").agg({"cost": "sum", "hours": "sum", "weight": "first"})


def yearly_factors(periods: pd.DataFrame) -> pd.Series[float]:
    """Return the factor that turns an amount of each period into that of one year.

    PyPSA's weight of a period has its number of years, and often a discount. Both are taken out here.
    """
    return (periods["hours"] / periods["weight"]).map(periods_per_year) / periods["weight"]


def sampled_hours(variant: Variant, periods: pd.DataFrame) -> float | None:
    """Return the real length of the studied intervals, if weights let them stand for a longer time."""
    series = variant.case.table
    if WEIGHT not in series.columns or WEIGHT[0] in variant.scenario.ignore_series:
        return None
    studied_share = periods["hours"].sum() / np.nansum(series.weights_h)
    length_h = float(studied_share * sum(series.durations_s) / SECONDS_PER_HOUR)
    return length_h if length_h < (1 - _ROUNDING_SHARE) * (periods["hours"] / periods["weight"]).sum() else None

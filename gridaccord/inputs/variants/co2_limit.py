"""Turns a scenario's `co2_limit_t` into a budget of its case. A market calls it once it knows its intervals.

    sum over intervals and units of (hours * tonnes per MWh * MW) <= co2_limit_t * share of a year

These hours are weighted, but not discounted.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from math import inf

import numpy as np

from gridaccord.inputs.variants.keys import Change
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import some_of
from topology.budgets import budget_doubt
from topology.errors import GridError
from topology.expansion import share_of_hours
from topology.grid import Budget, Case
from topology.series import DISCOUNT
from topology.varying import CO2, FIXED_CO2, STORE_CO2, Emissions, Values

KEY = "co2_limit_t"


def check_emits(key: str, cases: Sequence[Case], entries: Iterable[Change]) -> None:
    """Raise GridError if a limit or a price has nothing to count, in the `cases` before and after these entries.

    A unit counts even if an entry removes it, because the last period of a plan may have retired all that emits.
    """
    has_emissions = (emissions.usual_t_per_mwh or emissions.stores for emissions in map(Emissions, cases))
    if not (any(entry.co2_t_per_mwh for entry in entries) or any(has_emissions)):
        raise GridError(cases[0].grid.name, key, "no unit in this case emits CO2", f"give units a `{CO2}`")


def with_co2_limit(case: Case, limit_t: float, hours: Sequence[float], values: Sequence[Values]) -> Case:
    """Return the case with the budget of the intervals that have these weighted `hours` and these `values` of series.

    Raises ConfigurationError.
    """
    emissions = Emissions(case)
    _check_countable(case, emissions, values)
    weights_h = np.array(hours)
    per_t = 1 / np.array([of_interval.get(DISCOUNT, 1.0) for of_interval in values])
    years = share_of_hours(float(weights_h @ per_t))
    # A budget would read a series of rates from the case's first time on, but the intervals may begin later.
    per_mwh = {
        unit: per_t * np.array([of_interval[CO2, unit] for of_interval in values])
        for unit in emissions.usual_t_per_mwh
        if (CO2, unit) in values[0]
    }
    budget = Budget(KEY, -inf, limit_t * years, weights_h, per_mwh, {}, per_t)
    return replace(case, budgets=(*case.budgets, budget), warnings=(*case.warnings, budget_doubt(KEY)))


def _check_countable(case: Case, emissions: Emissions, values: Sequence[Values]) -> None:
    """A budget is linear in the powers of units, and is one sum over all intervals."""

    def having(quantity: str, names: Iterable[str]) -> list[str]:
        return [name for name in names if (quantity, name) in values[0] and any(row[quantity, name] for row in values)]

    bent = [unit.id for unit in case.grid.resources if unit.id in emissions.usual_t_per_mwh and unit.part_load_co2]
    fixed = having(FIXED_CO2, emissions.usual_t_per_mwh)
    stores = having(STORE_CO2, (store.id for store in emissions.stores))
    years = [str(year) for year in dict.fromkeys(period.year for period in case.investment_periods)]
    as_rate = f"give only a `{CO2}`, or use `co2_price`"
    refusals = (
        (bent, "emissions at part load", as_rate),
        (fixed, f"the series `{FIXED_CO2}`", as_rate),
        (stores, "stores of fuel", f"give the `{CO2}` to the units that burn it, or use `co2_price`"),
        (years if len(years) > 1 else [], "several investment periods", "give each a global constraint in PyPSA"),
    )
    for names, subject, remedy in refusals:
        if names:
            raise ConfigurationError(f"`{KEY}` cannot follow {subject} ({some_of(names)}); {remedy}")

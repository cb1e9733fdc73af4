"""The sizes, costs, prices and incomes of each period, from the outcome of its search."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pandas as pd

from gridaccord.studies.sizing.decisions import Decisions
from gridaccord.studies.sizing.inputs import Inputs
from gridaccord.studies.sizing.rules import NamedSizes
from gridaccord.studies.sizing.search import Outcome
from gridaccord.studies.sizing.variables import Variables
from gridaccord.studies.sizing.year import YearFacts
from topology.arrays import FloatArray
from topology.expansion import share_of_hours

DIGITS = 6
"""A market counts whole watts."""


class Stage(NamedTuple):
    """The search of some periods. With foresight, one stage has them all."""

    periods: range
    variables: Variables
    outcome: Outcome

    @property
    def chosen(self) -> FloatArray:
        return self.variables.trimmed(self.outcome.best)


def period_hours(inputs: Inputs, facts: Sequence[YearFacts], period: int) -> float:
    """Return the weighted hours that are studied in a period, as the mean of its weather years."""
    years = inputs.periods[period].years
    return float(np.average([facts[year].hours for year in years], weights=[inputs.weights[year] for year in years]))


def period_costs(inputs: Inputs, facts: Sequence[YearFacts], decisions: Decisions, period: int) -> FloatArray:
    """Return what each unit of each variable costs in the studied hours of a period."""
    hours = period_hours(inputs, facts, period)
    return np.array([one.cost * share_of_hours(hours, one.cost_hours) * (period in one.lives) for one in decisions.all])


def supporting_prices(inputs: Inputs, facts: Sequence[YearFacts], stages: Sequence[Stage]) -> list[FloatArray]:
    """Return each year's mean of the prices in its cuts, weighted by their duals.

    The same mean of the years' duals is a dual optimum of the one program for sizes and dispatch, up to the gap.
    """
    prices = [np.zeros((year.intervals, len(year.buses))) for year in facts]
    for year, dual, cut in (row for stage in stages for row in stage.outcome.optimum.support):
        prices[year] += dual / inputs.weights[year] * cut.table(facts[year].intervals)[:, : len(facts[year].buses)]
    return [own.round(DIGITS) + 0.0 for own in prices]


def candidates_in(
    inputs: Inputs,
    facts: Sequence[YearFacts],
    named: NamedSizes,
    stage: Stage,
    period: int,
    prices: Sequence[FloatArray],
) -> pd.DataFrame:
    """Return a row for each candidate of a period. Money is for its studied hours, and is not discounted."""
    decisions = named.decisions
    chosen = stage.chosen
    costs = period_costs(inputs, facts, decisions, period)
    hours = period_hours(inputs, facts, period)
    incomes = dict(zip(decisions.candidates[period], _incomes(inputs, facts, stage, period, prices), strict=False))
    rows = {}
    for name, candidate in named.in_period[period].items():
        living = named.living(name, period)
        added = chosen[living] - stage.variables.existing[living]
        is_new = [decisions.all[number].made_in == period for number in living]
        first = decisions.candidates[period][named.parts(name)[0]]
        rows[name] = {
            "kind": candidate.kind,
            "unit": candidate.unit,
            "existing": candidate.existing,
            "size": round(named.size(name, period).at(chosen), DIGITS) + 0.0,
            "built": round(float(added @ is_new), DIGITS) + 0.0,
            "cost_per_unit": first.cost * share_of_hours(hours, first.cost_hours),
            "income_per_unit": incomes[first.id] + 0.0,
            "cost": float(costs[living] @ added) + 0.0,
            "income": incomes[first.id] * float(added.sum()) + 0.0,
        }
    return pd.DataFrame.from_dict(rows, orient="index").rename_axis("id")


def _incomes(
    inputs: Inputs, facts: Sequence[YearFacts], stage: Stage, period: int, prices: Sequence[FloatArray]
) -> FloatArray:
    """Return the income of each MW. A whole circuit has no marginal MW, so it earns the price difference on its flow.

    If it is not built, this is the most that it could earn at these prices.
    """
    years = inputs.periods[period].years
    outcome = stage.outcome
    sizes = stage.variables.views[years[0]].at(outcome.best.variables)
    incomes = np.zeros(len(sizes))
    for number, dual, cut in outcome.optimum.support:
        incomes -= dual * cut.slopes if number in years else 0
    incomes[[variable for variable, _, _ in facts[years[0]].circuit_ends]] = 0
    for number in years:
        year = facts[number]
        flows_mw = outcome.best.cuts[number].table(year.intervals)[:, len(year.buses) :]
        branches = Counter(variable for variable, _, _ in year.circuit_ends)
        for (variable, start, end), flow_mw in zip(year.circuit_ends, flows_mw.T, strict=True):
            spread = prices[number][:, end] - prices[number][:, start]
            per_mw = spread * flow_mw / sizes[variable] if sizes[variable] else np.abs(spread) / branches[variable]
            incomes[variable] += inputs.weights[number] * year.cost_hours @ per_mw
    return incomes / inputs.periods[period].period.weight

"""The chosen sizes, with their costs and incomes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import isclose
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from gridaccord.scenario.scenario import Scenario
from gridaccord.studies import codes
from gridaccord.studies.merging import merged
from gridaccord.studies.sizing.inputs import Inputs
from gridaccord.studies.sizing.master import Optimum, Variables
from gridaccord.studies.sizing.search import Bounds, Outcome
from gridaccord.studies.sizing.year import YearFacts
from gridaccord_base.diagnostics import Diagnostic, records
from topology.arrays import FloatArray
from topology.budgets import without_budgets

_DIGITS = 6
"""A market counts whole watts."""
_LEAST_MWH = 0.005
_LEAP_DAY_SHARE = 0.006


@dataclass(frozen=True, eq=False)
class Sizing:
    """The sizes with the least expected cost. Money is for the studied period, as the years' weighted mean."""

    name: str
    currency: str
    hours: float
    """The weighted length of the studied period."""
    sizes: dict[str, float]
    """The size of each candidate in MW, or in MWh for a `Store` of PyPSA. A scenario takes them as its key `sizes`."""
    total_cost: float
    """`operating_cost` and `investment_cost` together. For a PyPSA network, this is `n.objective`."""
    gap: float
    """No sizes are cheaper by more than this share of the total cost."""
    lower_bound: float = field(repr=False)
    operating_cost: float = field(repr=False)
    """It includes the value of shed demand."""
    investment_cost: float = field(repr=False)
    """The cost of all capacity beyond the existing sizes, less that of retired capacity."""
    candidates: pd.DataFrame = field(repr=False)
    """By id: `kind`, `unit`, `existing`, `size`, `cost_per_unit`, `income_per_unit`, and the `cost` and `income` of
    the added size. An income is net of running costs, at the prices that support the optimum."""
    years: pd.DataFrame = field(repr=False)
    """The `weight`, `operating_cost` and `shed_mwh` of each weather year. Without weather, one year has no name."""
    rounds: pd.DataFrame = field(repr=False)
    """After each round of all years: the least `cost` so far, the `lower_bound` and the `gap`. While a round
    `is_relaxed`, modules may be fractions."""
    scenario: Scenario = field(repr=False)
    """The scenario with these `sizes`, for any later study. It has the series of the likeliest weather year."""
    diagnostics: tuple[Diagnostic, ...] = field(repr=False)
    prices: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The prices that support the optimum, per MWh. It has a row for each weather year and time, and a column for each
    bus. At these prices, a candidate that is sized freely earns just its cost."""
    circuits: tuple[str, ...] = field(repr=False, default=())
    """The candidates that are whole circuits. The `prices` are those with the chosen ones, and need not cover their
    cost. Their income is the price difference on their flow."""

    def summary(self) -> dict[str, Any]:
        """Return what `gridaccord study --json` prints."""
        figures = (
            "currency",
            "hours",
            "sizes",
            "total_cost",
            "gap",
            "lower_bound",
            "operating_cost",
            "investment_cost",
        )
        return {
            "study": self.name,
            **{name: getattr(self, name) for name in figures},
            "circuits": list(self.circuits),
            "candidates": self.candidates.reset_index().to_dict("records"),
            "years": self.years.to_dict("index"),
            "rounds": self.rounds.astype(object).where(self.rounds.notna(), None).reset_index().to_dict("records"),
            "diagnostics": records(self.diagnostics),
        }


def sizing_of(
    inputs: Inputs, facts: Sequence[YearFacts], variables: Variables, outcome: Outcome, course: Sequence[Bounds]
) -> Sizing:
    scenario = inputs.scenario
    candidates = inputs.candidates
    table = pd.DataFrame(
        [(candidate.id, candidate.kind, candidate.unit, candidate.existing) for candidate in candidates],
        columns=["id", "kind", "unit", "existing"],
    ).set_index("id")
    prices = _supporting_prices(facts, inputs.weights, outcome.optimum)
    incomes = _incomes(inputs, facts, outcome, prices)
    values = variables.trimmed(outcome.best)
    places_of = iter(range(len(values)))
    places = [[next(places_of) for _ in candidate.circuits or [candidate]] for candidate in candidates]
    chosen = np.array(
        [values[own].sum() + one.existing * bool(one.circuits) for one, own in zip(candidates, places, strict=True)]
    )
    firsts = [own[0] for own in places]
    table["size"] = chosen.round(_DIGITS) + 0.0
    table["cost_per_unit"] = variables.cost[firsts]
    table["income_per_unit"] = incomes[firsts] + 0.0
    added = chosen - table["existing"]
    table["cost"] = table["cost_per_unit"] * added
    table["income"] = table["income_per_unit"] * added + 0.0
    cuts = [outcome.best.cuts[number] for number in range(len(inputs.years))]
    years = pd.DataFrame(
        {
            "weight": inputs.weights,
            "operating_cost": [cut.cost for cut in cuts],
            "shed_mwh": [cut.shed_mwh for cut in cuts],
        },
        pd.Index([year.name for year in inputs.years], name="weather_year"),
    )
    last = outcome.bounds
    assert last.cost is not None and last.gap is not None, "a search ends with allowed sizes"  # noqa: PT018
    hours = float(np.dot(inputs.weights, [year.hours for year in facts]))
    penalty = float(np.dot(inputs.weights, [cut.penalty for cut in cuts]))
    of_markets = {
        f"weather year {year.name}": without_budgets(of_year.diagnostics, year.case)
        for year, of_year in zip(inputs.years, facts, strict=True)
    }
    # A later study needs one weather. Without it, a new wind farm would always have its full power.
    likeliest = int(np.argmax(inputs.weights))
    in_weather = inputs.in_weather[likeliest].with_series_at(Path.resolve)
    diagnostics = (
        *_of_search(inputs, table, last.gap, penalty, abs(last.cost)),
        *_of_model(inputs, facts, years, hours),
        *_of_weather(scenario, in_weather, inputs.years[likeliest].name, len(inputs.years)),
        *merged(of_markets),
        *scenario.devices.notes_on_defaults,
    )
    sizes = {str(name): float(size) for name, size in table["size"].items()}
    return Sizing(
        name=scenario.name,
        currency=scenario.market.asset,
        hours=hours,
        sizes=sizes,
        total_cost=last.cost,
        gap=last.gap,
        lower_bound=last.lower_bound,
        operating_cost=float((years["weight"] * years["operating_cost"]).sum()),
        investment_cost=float(table["cost"].sum()),
        candidates=table,
        years=years,
        rounds=pd.DataFrame(course).set_index("round").astype({"cost": float, "gap": float}),
        scenario=in_weather.model_copy(update={"sizes": sizes}),
        diagnostics=tuple(dict.fromkeys(diagnostics)),
        circuits=tuple(one.id for one in candidates if one.circuits or one.is_one_circuit),
        prices=pd.concat(
            {
                year.name: pd.DataFrame(own, pd.to_datetime(of_year.starts_s, unit="s", utc=True), of_year.buses)
                for year, of_year, own in zip(inputs.years, facts, prices, strict=True)
            },
            names=["weather_year", "time"],
        ),
    )


def _supporting_prices(facts: Sequence[YearFacts], weights: Sequence[float], optimum: Optimum) -> list[FloatArray]:
    """Return each year's mean of the prices in its cuts, weighted by their duals.

    The same mean of the years' duals is a dual optimum of the one program for sizes and dispatch, up to the gap.
    """
    prices = [np.zeros((year.intervals, len(year.buses))) for year in facts]
    for year, dual, cut in optimum.support:
        prices[year] += dual / weights[year] * cut.table(facts[year].intervals)[:, : len(facts[year].buses)]
    return [own.round(_DIGITS) + 0.0 for own in prices]


def _incomes(inputs: Inputs, facts: Sequence[YearFacts], outcome: Outcome, prices: Sequence[FloatArray]) -> FloatArray:
    """Return the income of each MW. A whole circuit has no marginal MW, so it earns the price difference on its flow.

    If it is not built, this is the most that it could earn at these prices.
    """
    incomes = outcome.optimum.incomes.copy()
    incomes[[variable for variable, _, _ in facts[0].circuit_ends]] = 0
    for number, (year, weight, own) in enumerate(zip(facts, inputs.weights, prices, strict=True)):
        flows_mw = outcome.best.cuts[number].table(year.intervals)[:, len(year.buses) :]
        branches = Counter(variable for variable, _, _ in year.circuit_ends)
        for (variable, start, end), flow_mw in zip(year.circuit_ends, flows_mw.T, strict=True):
            spread = own[:, end] - own[:, start]
            size_mw = outcome.best.variables[variable]
            per_mw = spread * flow_mw / size_mw if size_mw else np.abs(spread) / branches[variable]
            incomes[variable] += weight * year.cost_hours @ per_mw
    return incomes


def _of_weather(scenario: Scenario, in_weather: Scenario, year: str, count: int) -> Iterator[Diagnostic]:
    own = scenario.with_series_at(Path.resolve).series
    if count > 1 or any(entry not in own for entry in in_weather.series):
        problem = f"the scenario with these sizes has the series of weather year {year}"
        yield codes.SIZED_IN_ONE_WEATHER(problem, [year], codes.SIZED_IN_ONE_WEATHER.remedy)


def _of_search(inputs: Inputs, table: pd.DataFrame, gap: float, penalty: float, cost: float) -> Iterator[Diagnostic]:
    wanted = inputs.scenario.sizing_gap
    if gap > wanted:
        yield codes.SIZING_GAP(f"the search has stopped at a gap of {gap:.2g}, and misses {wanted:g}")
    if penalty > wanted * cost:
        problem = f"the cost has a penalty of {penalty:,.0f}, because even the best sizes break a limit"
        yield codes.SIZES_BREAK_LIMIT(problem, remedy=codes.SIZES_BREAK_LIMIT.remedy)
    would_grow = table["income_per_unit"] > table["cost_per_unit"]
    capped = [
        candidate.id
        for candidate, size, pays in zip(inputs.candidates, table["size"], would_grow, strict=True)
        if candidate.is_unbounded and pays and size > (1 - wanted) * candidate.most - candidate.module
    ]
    if capped:
        problem = "[candidate has|candidates have] the size that only stands for no limit"
        yield codes.SIZE_WITHOUT_LIMIT.counted(problem, capped, codes.SIZE_WITHOUT_LIMIT.remedy)


def _of_model(inputs: Inputs, facts: Sequence[YearFacts], years: pd.DataFrame, hours: float) -> Iterator[Diagnostic]:
    if lines := facts[0].meshed_lines:
        problem = "[line keeps its|lines keep their] reactance at any size, although more circuits would lower it"
        yield codes.FIXED_REACTANCE.counted(problem, lines, codes.FIXED_REACTANCE.remedy)
    if (shed_mwh := float((years["weight"] * years["shed_mwh"]).sum())) >= _LEAST_MWH:
        problem = (
            f"the sizes leave {shed_mwh:,.2f} MWh of demand unserved, at {facts[0].lost_load_per_mwh:,.0f} per MWh"
        )
        yield codes.SIZES_SHED_DEMAND(problem, remedy=codes.SIZES_SHED_DEMAND.remedy)
    lengths_h = [year.hours for year in facts]
    if not isclose(min(lengths_h), max(lengths_h), rel_tol=_LEAP_DAY_SHARE):
        problem = (
            f"the weather years last from {min(lengths_h):,g} to {max(lengths_h):,g} h, but count by their weights"
        )
        yield codes.UNEQUAL_WEATHER_YEARS(problem, remedy=codes.UNEQUAL_WEATHER_YEARS.remedy)
    shares = {cost_share(candidate.cost_hours, hours) for candidate in inputs.expansion.candidates}
    for share in sorted(shares - {1.0}):
        yield codes.SCALED_PERIOD(f"the {hours:,g} studied hours bear {share:.4g} of the candidates' stated costs")


def cost_share(cost_hours: float, hours: float) -> float:
    """Return the share of a cost that the studied hours bear. 52 weeks and a leap year bear the cost of a year."""
    return 1.0 if isclose(hours, cost_hours, rel_tol=_LEAP_DAY_SHARE) else hours / cost_hours

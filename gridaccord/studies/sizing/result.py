"""The chosen sizes, with their costs and incomes."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from math import isclose
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from gridaccord.scenario.scenario import Scenario
from gridaccord.studies import codes
from gridaccord.studies.merging import merged
from gridaccord.studies.sizing.alternatives import Alternative
from gridaccord.studies.sizing.inputs import Inputs
from gridaccord.studies.sizing.pathway import DIGITS, Stage, candidates_in, period_hours, supporting_prices
from gridaccord.studies.sizing.projects import GridMap, Project, grid_map, projects_of
from gridaccord.studies.sizing.rules import NamedSizes
from gridaccord.studies.sizing.search import Bounds
from gridaccord.studies.sizing.year import YearFacts
from gridaccord_base.diagnostics import Diagnostic, records
from topology.codes import FORMAT_CONVENTION
from topology.expansion import LEAP_DAY_SHARE, share_of_hours

_LEAST_MWH = 0.005


@dataclass(frozen=True, eq=False)
class Sizing:
    """The sizes with the least expected cost. Money is for the studied hours, as the years' weighted mean.

    In a plan with periods, money is the present value of these hours in all years. Sizes are those of the last period.
    In a PyPSA network with investment periods, each element has one size for its whole life, and `sizes` has them all.
    """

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
    periods: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """By the first year of each period: its `years`, its `weight` in the present value, and its yearly
    `operating_cost`, `investment_cost` and `shed_mwh`. Without periods, this and the next two are empty."""
    pathway: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """By period and id: the columns of `candidates` with yearly money, and the size that is `built` in that period.
    Closed capacity counts as negative."""
    scenarios: dict[int, Scenario] = field(repr=False, default_factory=dict)
    """The scenario of each period, with its `sizes`. For a PyPSA network, `scenario` has all periods instead."""
    alternatives: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """By the name `of` some candidates and the `extreme` (least or most): the `size` of a nearly optimal plan, its
    `total_cost`, and all its `sizes`. No plan within the stated share of the least cost goes beyond the `bound`."""
    projects: tuple[Project, ...] = field(repr=False, default=())
    """Each candidate with its `buses`. If the search has an output folder, the chosen ones have their `benefit`."""
    grid_map: GridMap = field(repr=False, default_factory=GridMap)
    stated: Scenario | None = field(repr=False, default=None)
    """The scenario of the search, with its periods and rules."""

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
            **{name: _records(getattr(self, name)) for name in ("periods", "pathway", "alternatives")},
            "projects": [project._asdict() | {"buses": [*project.buses]} for project in self.projects],
            "diagnostics": records(self.diagnostics),
        }


def _records(table: pd.DataFrame) -> list[dict[Hashable, Any]]:
    return [] if table.empty else table.reset_index().to_dict("records")


def sizing_of(
    inputs: Inputs,
    facts: Sequence[YearFacts],
    named: NamedSizes,
    stages: Sequence[Stage],
    course: Sequence[Bounds],
    alternatives: Sequence[Alternative] = (),
) -> Sizing:
    scenario = inputs.scenario
    prices = supporting_prices(inputs, facts, stages)
    tables = [
        candidates_in(inputs, facts, named, stage, period, prices) for stage in stages for period in stage.periods
    ]
    table = _of_all_periods(inputs, tables)
    of_year = {year: cut for stage in stages for year, cut in stage.outcome.best.cuts.items()}
    cuts = [of_year[number] for number in range(len(inputs.years))]
    years = pd.DataFrame(
        {
            "weight": inputs.weights,
            "operating_cost": [cut.cost for cut in cuts],
            "shed_mwh": [cut.shed_mwh for cut in cuts],
        },
        pd.Index([year.name for year in inputs.years], name="weather_year"),
    )
    cost = sum(stage.outcome.bounds.cost or 0.0 for stage in stages)
    gap = max(stage.outcome.bounds.gap or 0.0 for stage in stages)
    penalty = float(np.dot(inputs.weights, [cut.penalty for cut in cuts]))
    of_markets = {
        f"weather year {year.name}": of_year.diagnostics for year, of_year in zip(inputs.years, facts, strict=True)
    }
    diagnostics = [*_of_search(inputs, tables, gap, penalty, abs(cost)), *_of_model(inputs, facts, years)]
    scenarios = []
    taken_years = []
    for own, sized in zip(inputs.periods, tables, strict=True):
        # A later study needs one weather. Without it, a new wind farm would always have its full power.
        likeliest = max(own.years, key=inputs.weights.__getitem__)
        in_weather = inputs.in_weather[likeliest].with_series_at(Path.resolve)
        if len(own.years) > 1 or _has_other_series(in_weather, own.period.scenario):
            taken_years.append(inputs.years[likeliest].name.removeprefix(f"{own.period.year} "))
        scenarios.append(in_weather.model_copy(update={"sizes": _sizes(sized)}))
    diagnostics += _of_weather([*dict.fromkeys(taken_years)], len(scenarios))
    diagnostics += (*merged(of_markets), *scenario.devices.notes_on_defaults)
    projects = projects_of(inputs, named, stages)
    sizing = Sizing(
        name=scenario.name,
        currency=scenario.market.asset,
        hours=period_hours(inputs, facts, 0),
        sizes=_sizes(table if inputs.network else tables[-1]),
        total_cost=cost,
        gap=gap,
        lower_bound=sum(stage.outcome.bounds.lower_bound for stage in stages),
        operating_cost=float((years["weight"] * years["operating_cost"]).sum()),
        investment_cost=float(table["cost"].sum()),
        candidates=table,
        years=years,
        rounds=pd.DataFrame(course).set_index("round").astype({"cost": float, "gap": float}),
        scenario=scenarios[-1],
        diagnostics=tuple(dict.fromkeys(diagnostics)),
        circuits=tuple(one.id for one in named.all.values() if one.circuits or one.is_one_circuit),
        prices=pd.concat(
            {
                year.name: pd.DataFrame(own, pd.to_datetime(of_year.starts_s, unit="s", utc=True), of_year.buses)
                for year, of_year, own in zip(inputs.years, facts, prices, strict=True)
            },
            names=["weather_year", "time"],
        ),
        alternatives=_alternatives(inputs, named, alternatives),
        projects=projects,
        grid_map=grid_map(inputs, projects),
        stated=scenario,
    )
    first_years = [own.period.year for own in inputs.periods if own.period.year is not None]
    if not first_years:
        return sizing
    pathway = pd.concat(dict(zip(first_years, tables, strict=True)), names=["period", "id"])
    sizing = replace(sizing, periods=_periods(inputs, years, tables), pathway=pathway)
    if inputs.network:
        return replace(sizing, scenario=sizing.scenario.holding(scenario).model_copy(update={"sizes": sizing.sizes}))
    return replace(sizing, scenarios=dict(zip(first_years, scenarios, strict=True)))


def _sizes(table: pd.DataFrame) -> dict[str, float]:
    return {str(name): float(size) for name, size in table.get("size", {}).items()}


def _of_all_periods(inputs: Inputs, tables: Sequence[pd.DataFrame]) -> pd.DataFrame:
    """Return the candidates with their first existing size, their last size, and the present value of their money."""
    money = ["cost", "income"]
    weighted = (
        table.assign(**table[money] * own.period.weight)
        for own, table in zip(inputs.periods, tables, strict=True)
        if not table.empty
    )
    by_id = pd.concat(weighted).drop(columns="built").groupby("id", sort=False)
    table = by_id.last().assign(existing=by_id["existing"].first(), **by_id[money].sum())
    return table if inputs.network else table.assign(size=table["size"] * table.index.isin(tables[-1].index))


def _periods(inputs: Inputs, years: pd.DataFrame, tables: Sequence[pd.DataFrame]) -> pd.DataFrame:
    rows = {}
    for own, table in zip(inputs.periods, tables, strict=True):
        of_period = years.iloc[[*own.years]]
        operating_cost, shed_mwh = np.average(of_period[["operating_cost", "shed_mwh"]], 0, of_period["weight"])
        rows[own.period.year] = {
            "years": own.period.years,
            "weight": own.period.weight,
            "operating_cost": operating_cost,
            "investment_cost": float(np.sum(table.get("cost", 0.0))),
            "shed_mwh": shed_mwh,
        }
    return pd.DataFrame.from_dict(rows, orient="index").rename_axis("period")


def _alternatives(inputs: Inputs, named: NamedSizes, alternatives: Sequence[Alternative]) -> pd.DataFrame:
    if not alternatives:
        return pd.DataFrame()
    periods = [*enumerate(named.in_period)][0 if inputs.network else -1 :]
    last = {name: period for period, names in periods for name in names}
    sizes = [
        {name: round(named.size(name, period).at(one.variables), DIGITS) + 0.0 for name, period in last.items()}
        for one in alternatives
    ]
    table = (
        pd.DataFrame(alternatives).drop(columns="variables").assign(sizes=pd.Series(sizes)).set_index(["of", "extreme"])
    )
    return table.assign(**table[["size", "bound"]].round(DIGITS) + 0.0)


def _has_other_series(in_weather: Scenario, scenario: Scenario) -> bool:
    own = scenario.with_series_at(Path.resolve).series
    return any(entry not in own for entry in in_weather.series)


def _of_weather(years: Sequence[str], period_count: int) -> Iterator[Diagnostic]:
    if years:
        subject = "the scenario with these sizes" if period_count == 1 else "the scenario of each period"
        problem = f"{subject} has the series of weather year {' or '.join(years)}"
        yield codes.SIZED_IN_ONE_WEATHER(problem, years, codes.SIZED_IN_ONE_WEATHER.remedy)


def _of_search(
    inputs: Inputs, tables: Sequence[pd.DataFrame], gap: float, penalty: float, cost: float
) -> Iterator[Diagnostic]:
    wanted = inputs.scenario.sizing_gap
    if gap > wanted:
        yield codes.SIZING_GAP(f"the search has stopped at a gap of {gap:.2g}, and misses {wanted:g}")
    if penalty > wanted * cost:
        problem = f"the cost has a penalty of {penalty:,.0f}, because even the best sizes break a limit"
        yield codes.SIZES_BREAK_LIMIT(problem, remedy=codes.SIZES_BREAK_LIMIT.remedy)
    capped = [
        candidate.id
        for period, table in zip(inputs.periods, tables, strict=True)
        for candidate, row in zip(period.candidates, table.to_dict("records"), strict=True)
        if candidate.is_unbounded
        and row["income_per_unit"] > row["cost_per_unit"]
        and row["size"] > (1 - wanted) * candidate.most - candidate.module
    ]
    if capped:
        problem = "[candidate has|candidates have] the size that only stands for no limit"
        yield codes.SIZE_WITHOUT_LIMIT.counted(problem, [*dict.fromkeys(capped)], codes.SIZE_WITHOUT_LIMIT.remedy)


def _of_model(inputs: Inputs, facts: Sequence[YearFacts], years: pd.DataFrame) -> Iterator[Diagnostic]:
    meshed = dict.fromkeys(line for year in facts for line in year.meshed_lines)
    listed = {entry.id for entry in inputs.scenario.candidates}
    # A PyPSA network itself states that an extendable line has one reactance at any size.
    if lines := [line for line in meshed if line not in listed]:
        yield FORMAT_CONVENTION.counted("[line keeps its|lines keep their] reactance at any size, as in PyPSA", lines)
    if lines := [line for line in meshed if line in listed]:
        problem = "[line keeps its|lines keep their] reactance at any size, although more circuits would lower it"
        yield codes.FIXED_REACTANCE.counted(problem, lines, codes.FIXED_REACTANCE.remedy)
    # Energy is not discounted, so each period counts with the number of its years.
    repeats = [own.period.years / own.period.weight for own in inputs.periods for _ in own.years]
    if (shed_mwh := float((years["weight"] * repeats * years["shed_mwh"]).sum())) >= _LEAST_MWH:
        problem = (
            f"the sizes leave {shed_mwh:,.2f} MWh of demand unserved, at {facts[0].lost_load_per_mwh:,.0f} per MWh"
        )
        yield codes.SIZES_SHED_DEMAND(problem, remedy=codes.SIZES_SHED_DEMAND.remedy)
    lengths_h = [year.hours for year in facts]
    if not isclose(min(lengths_h), max(lengths_h), rel_tol=LEAP_DAY_SHARE):
        problem = (
            f"the weather years last from {min(lengths_h):,g} to {max(lengths_h):,g} h, but count by their weights"
        )
        yield codes.UNEQUAL_WEATHER_YEARS(problem, remedy=codes.UNEQUAL_WEATHER_YEARS.remedy)
    for number, own in enumerate(inputs.periods):
        hours = period_hours(inputs, facts, number)
        for share in sorted({share_of_hours(hours, candidate.cost_hours) for candidate in own.candidates} - {1.0}):
            yield codes.SCALED_PERIOD(f"the {hours:,g} studied hours bear {share:.4g} of the candidates' stated costs")

"""Turns a scenario into weather years. Each of its keys is used, refused by name, or reported as unused."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import groupby
from os import PathLike
from pathlib import Path
from typing import Annotated, Any

from pydantic import Field, JsonValue, model_validator

from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT
from gridaccord.inputs.series_files.codes import SERIES_IN_OTHER_CURRENCY
from gridaccord.inputs.series_files.keys import SeriesFile
from gridaccord.planning.market import market_of
from gridaccord.refusals import WITHOUT_PYPSAS_PLAN, refuse
from gridaccord.scenario import codes as market_codes
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.scenario.pypsa_plan import with_plan_doubt
from gridaccord.scenario.scenario import SEARCH_KEYS, SIZING_KEYS, STORE_KEYS, Scenario
from gridaccord.scenario.sections import Devices, Market
from gridaccord.simulation.cycles import with_closed_cycles
from gridaccord.studies import codes
from gridaccord.studies.adequacy.year import Year
from gridaccord_base.diagnostics import (
    Diagnostic,
    without,
)
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict, read_settings, validated
from gridaccord_base.text import count_of
from topology import codes as grid_codes
from topology.csv_folder.reading import with_files_used
from topology.errors import GridError
from topology.grid import ELECTRICITY, Case, follows_weather
from topology.series import DISCOUNT
from topology.validation import outage_rate_problem

USED_KEYS = (
    *("name", "case", "allow_unread", "convention", "changes", "feeders", "regions", "seed"),
    *("load_profile", "series", "ignore_series", "start", "intervals", "batteries", "idle_stores"),
    *("demand_factor", "strict", "accept", *SIZING_KEYS, *SEARCH_KEYS),
)
_AS_SERIES = "leave this key out, and give their power as a series of demand or of a unit"
REFUSED_KEYS = {
    **{key: f"these devices; {_AS_SERIES}" for key in STORE_KEYS if key not in USED_KEYS},
    "households": f"households; {_AS_SERIES}",
    "plan": "PyPSA's plan, which knows no outages; leave this key out",
}
"""The keys that would change demand or supply. All other keys are reported as unused."""
_OF_A_PLAIN_CASE = {
    "devices": Devices(flexible_share=0),
    "market": Market(round_limit=DEFAULT_ROUND_LIMIT),
    "commitment": False,
    "day_ahead": False,
}
"""These settings ask for nothing. A study of a case without a scenario has the first two."""
SHORTEST_YEAR_H = 364 * 24
LONGEST_YEAR_H = 366 * 24
_USUAL_LINE_OUTAGE_RATE = 0.1
_LOST_LOAD_PER_MWH = 3000
_USUAL_DEMAND_RATIO = 2
"""Weather alone does not change the demand of a region by more than this factor."""
_WITHOUT_EFFECT = (
    grid_codes.UNIT_WITHOUT_COST,
    grid_codes.CASE_WITHOUT_COSTS,
    grid_codes.ZERO_EFFICIENCY,
    grid_codes.COST_NOT_CONVEX,
    grid_codes.COMMITMENT_IGNORED,
    market_codes.FIXED_COST_IN_OFFER,
    market_codes.TIED_INVERTERS,
    market_codes.UNBOUGHT_RESERVES,
    market_codes.UNUSED_COMMITMENT_FOLDER,
    SERIES_IN_OTHER_CURRENCY,
)
"""In a shortage, every available unit runs and reserve is used, whatever that costs or emits."""

WeatherSource = str | PathLike[str] | Mapping[Any, Any]
"""The path of a file of `Weather`, its content, or only its `years`."""


class Weather(Strict):
    """The weather years from which each sample draws one."""

    years: Annotated[dict[str, tuple[SeriesFile, ...]], Field(min_length=1)]
    """For the name of each year, the `series` that replace those of the scenario. Paths are relative to this file."""
    weights: dict[str, Annotated[float, Field(gt=0, allow_inf_nan=False)]] | None = None
    """For `study`: how often each year occurs, in any unit. Without this key, all count alike."""

    @model_validator(mode="after")
    def _weighs_each_year(self) -> Weather:
        if self.weights is not None and (unmatched := sorted(self.weights.keys() ^ self.years.keys())):
            raise ValueError(
                f"weights: {unmatched[0]} is only in `weights` or only in `years`; give each year a weight"
            )
        return self


@dataclass(frozen=True)
class Inputs:
    """All that the samples depend on. `in_weather` has the scenario with the series of each entry of `Weather`."""

    years: tuple[Year, ...]
    scenario: Scenario
    in_weather: Mapping[str, Scenario]
    warnings: tuple[Diagnostic, ...]

    def identity(self) -> dict[str, JsonValue]:
        """Return the settings and the hashes of the files. For a large case in memory, this takes seconds."""
        weather: JsonValue = {name: varied.identity.get("series") for name, varied in self.in_weather.items()}
        return self.scenario.identity | {"weather": weather}


def inputs_of(scenario: Scenario, case: Case, weather: WeatherSource | None = None) -> Inputs:
    """Return the weather years of a scenario, whose `case` has its series and changes. Raises GridAccordError."""
    scenario, warnings = _with_used_keys(scenario)
    if len(set(weather_weights(weather).values())) > 1:
        raise ConfigurationError("weather: `adequacy` draws all years alike; leave out `weights`")
    # PyPSA's plan would keep an element off or idle in a shortage.
    if case.planned_by_pypsa and scenario.held_case is None:
        scenario = scenario.model_copy(update={"plan": "never"})
        case = scenario.read_case()
        refuse(WITHOUT_PYPSAS_PLAN, case.diagnostics, scenario.strictness)
    warnings += with_plan_doubt((), case, ["adequacy"])
    warnings += _checked(case)
    years = []
    in_weather = {}
    for name, varied, content in [("", scenario, case)] if weather is None else in_each_weather(scenario, weather):
        try:
            market = market_of(varied, with_closed_cycles(varied, content), on_chains=False, with_plans=False)
        except (ConfigurationError, GridError) as error:
            if weather is None:
                raise
            raise ConfigurationError(f"with the series of weather year {name}: {error}") from None
        periods = _periods(market.intervals)
        years += [Year(f"{name} {label}".strip(), market, numbers) for label, numbers in periods.items()]
        warnings += _about_adequacy(market.notes)
        if left_out := len(market.intervals) - sum(map(len, periods.values())):
            problem = count_of(left_out, "[interval is|intervals are] left out, because only whole weather years count")
            warnings.append(codes.PARTIAL_WEATHER_YEAR(problem))
        if weather is not None:
            in_weather[name] = varied
    _check_lengths(years)
    warnings += _unequal_demand(years)
    if not years[0].has_outages:
        warnings.append(codes.NO_OUTAGE_RATES("nothing ever fails, because no unit, line or link has an `outage_rate`"))
    return Inputs(tuple(years), scenario, in_weather, tuple(dict.fromkeys(warnings)))


def _about_adequacy(of_market: Sequence[Diagnostic]) -> Iterator[Diagnostic]:
    """Yield the diagnostics of a market as they apply to the loss of load."""
    for diagnostic in without(of_market, *_WITHOUT_EFFECT):
        yield diagnostic.changed(affects=["adequacy"]) if diagnostic.affects else diagnostic


def _with_used_keys(scenario: Scenario) -> tuple[Scenario, list[Diagnostic]]:
    """Return the scenario with defaults for the unused keys, and warnings about these. Raises ConfigurationError."""
    for key, reason in REFUSED_KEYS.items():
        if getattr(scenario, key) and getattr(scenario, key) != "never":
            raise ConfigurationError(f"{key}: `adequacy` cannot follow {reason}")
    fields = Scenario.model_fields
    defaults = {key: fields[key].get_default(call_default_factory=True) for key in fields if key not in USED_KEYS}
    del defaults["plan"]
    unused = [
        key
        for key, default in defaults.items()
        if getattr(scenario, key) not in (default, _OF_A_PLAIN_CASE.get(key, default))
    ]
    if not all(battery.plans_ahead for battery in scenario.batteries):
        unused.append("plans_ahead")
    listed = ", ".join(f"`{key}`" for key in unused)
    warnings = [grid_codes.UNUSED_KEY(f"`adequacy` does not use {listed}", unused)] if unused else []
    return scenario.model_copy(update=defaults | {"saved": False}), warnings


def _checked(case: Case) -> Iterator[Diagnostic]:
    """Yield warnings about a grid. Raises ConfigurationError or GridError if it cannot be sampled."""
    grid = case.grid
    if error := outage_rate_problem(grid):
        raise error
    _check_carriers(case)
    if shedding := [unit.id for unit in grid.resources if unit.in_service and unit.sheds_load]:
        yield codes.SHEDDING_UNITS.counted("load-shedding [unit does|units do] not count as supply", shedding)
    costly = {cost.resource for cost in case.costs if sum(cost.polynomial[1:2]) >= _LOST_LOAD_PER_MWH}
    if doubtful := [unit.id for unit in grid.resources if unit.in_service and unit.id in costly - {*shedding}]:
        problem = "[unit counts|units count] as supply at the cost of lost load, as [its|their] kind is not `load`"
        yield codes.UNIT_AT_LOST_LOAD_COST.counted(problem, doubtful)
    consumers = [unit for unit in grid.resources if unit.in_service and unit.min_mw < min(unit.max_mw, 0)]
    for unit in consumers:
        if unit.bus not in grid.bus_position:
            problem = f"converter {unit.id} can run backwards, which `adequacy` cannot follow"
            raise ConfigurationError(f"{grid.name}: {problem}; declare a link instead")
    if consumers:
        problem = "[unit consumes|units consume] flexibly, which does not count as demand"
        yield codes.FLEXIBLE_CONSUMPTION.counted(problem, [unit.id for unit in consumers])
    if frail := [line.id for line in grid.branches if (line.outage_rate or 0) > _USUAL_LINE_OUTAGE_RATE]:
        problem = f"[line has|lines have] an `outage_rate` above {_USUAL_LINE_OUTAGE_RATE}, as if it were a percentage"
        yield codes.HIGH_LINE_OUTAGE_RATE.counted(problem, frail)
    if grid.named_outages:
        problem = "[contingency is|contingencies are] not sampled"
        yield codes.UNDRAWN_CONTINGENCIES.counted(problem, [outage.id for outage in grid.named_outages])


def _check_carriers(case: Case) -> None:
    """Raise ConfigurationError unless each other carrier only stores electricity, as hydrogen in PyPSA-Eur does."""
    grid = case.grid
    carrier_of = {bus.id: bus.carrier for bus in grid.buses}
    stored = {carrier_of[store.bus] for store in case.stores}
    # A store that was not built leaves only its converters.
    supplied = {carrier_of.get(unit.bus) for unit in grid.resources}
    stored |= {carrier_of[converter.from_bus] for converter in grid.converters} - supplied
    # A by-product that nobody takes would keep its converter from running.
    joint = {output.bus for converter in grid.converters if len(converter.outputs) > 1 for output in converter.outputs}
    used = joint.union(case.load_buses)
    for bus in grid.buses:
        if bus.carrier != ELECTRICITY and (bus.carrier not in stored or bus.id in used):
            problem = f"bus {bus.id} carries {bus.carrier}, but `adequacy` knows other carriers only as storage"
            remedy = "give them a store and no demand, and converters with one output, or leave them out"
            raise ConfigurationError(f"{grid.name}: {problem}; {remedy}")


def in_each_weather(scenario: Scenario, source: WeatherSource) -> Iterator[tuple[str, Scenario, Case]]:
    """Yield the name, the scenario and the case of each weather year. Raises GridAccordError."""
    years: dict[str, list[SeriesFile]] = loaded_weather(source)["years"]
    case = scenario.with_extendable_sizes(
        scenario.model_copy(update={"series": (), "changes": (), "candidates": ()}).read_bare_case(
            may_grow=scenario.has_additions
        )
    )
    if scenario.held_case is None:
        names = {entry.file.name for entries in (scenario.series, *years.values()) for entry in entries}
        case = with_files_used(case, scenario.case, names)
    given = {(entry.element, entry.id, entry.area) for entries in years.values() for entry in entries}
    for name, entries in sorted(years.items()):
        replaced = {(entry.element, entry.id, entry.area) for entry in entries}
        varied = with_series_replaced(scenario, entries)
        try:
            yield name, varied, _with_lacking_series(varied.completed(case), case, given - replaced)
        except ConfigurationError as error:
            raise ConfigurationError(f"weather year {name}: {error}") from None


def with_series_replaced(scenario: Scenario, entries: Sequence[SeriesFile]) -> Scenario:
    """Return the scenario in which these entries replace its `series` of the same quantities and elements."""
    replaced = {(entry.element, entry.id, entry.area) for entry in entries}
    kept = [entry for entry in scenario.series if (entry.element, entry.id, entry.area) not in replaced]
    return scenario.model_copy(update={"series": (*entries, *kept)})


def _with_lacking_series(case: Case, bare: Case, lacking: set[tuple[str, str | None, str | None]]) -> Case:
    """Return a year's case with a note on the series that only other years give. Raises ConfigurationError.

    A plant with fuel may have its full power in one year. A unit of the weather or without a kind may not.
    """
    steady = {unit.id for unit in bare.grid.resources if unit.kind and not follows_weather(unit.kind)}
    for unit in case.grid.resources:
        is_full = unit.in_service and ("available", unit.id) not in case.table.columns
        if is_full and ("available", unit.id, None) in lacking and unit.id not in steady:
            problem = f"it lacks the series `available` of {unit.id}, which would always have its full power"
            raise ConfigurationError(f"{problem}; give each year that series")
    if not (names := sorted(f"{element}:{name or area}" for element, name, area in lacking)):
        return case
    note = codes.YEAR_WITHOUT_SERIES.counted("series of other years [is|are] as in the scenario or the case", names)
    return replace(case, warnings=(*case.diagnostics, note))


def weather_weights(source: WeatherSource | None) -> dict[str, float]:
    """Return the probability of each weather year, or nothing if no weights are stated. Raises GridAccordError."""
    weights = (source is not None and _weather_of(source).weights) or {}
    return {name: weight / sum(weights.values()) for name, weight in weights.items()}


def _weather_of(source: WeatherSource) -> Weather:
    if isinstance(source, str | PathLike):
        return read_settings(Path(source), Weather, refuse_repeats=True)
    is_whole = isinstance(source, Mapping) and isinstance(source.get("years"), Mapping)
    return validated(Weather, source if is_whole else {"years": source}, "weather: ")


def loaded_weather(source: WeatherSource) -> dict[str, Any]:
    """Return a source that needs no further reading, with the paths of its files. Raises GridAccordError."""
    weather = _weather_of(source)
    folder = Path(source).parent if isinstance(source, str | PathLike) else Path()
    years = {
        name: [entry.model_copy(update={"file": folder / entry.file}) for entry in entries]
        for name, entries in weather.years.items()
    }
    return {"years": years, "weights": weather.weights}


def _periods(intervals: Sequence[MarketInterval]) -> dict[str, range]:
    """Return the intervals of each whole year since the first interval. Without a whole year, all are one period."""
    whole = {"": range(len(intervals))}
    # Discounted years are investment periods. They add up, and are no samples of the weather.
    if (
        DISCOUNT in intervals[0].changes
        or intervals[-1].end_s - intervals[0].start_s <= LONGEST_YEAR_H * SECONDS_PER_HOUR
    ):
        return whole
    first = intervals[0].local_start

    def year_of(number: int) -> int:
        start = datetime.fromtimestamp(intervals[number].start_s, first.tzinfo)
        is_before_anniversary = (start.month, start.day, start.time()) < (first.month, first.day, first.time())
        return start.year - is_before_anniversary

    periods = {}
    for year, members in groupby(range(len(intervals)), year_of):
        numbers = list(members)
        if round(sum(intervals[number].hours for number in numbers)) >= SHORTEST_YEAR_H:
            periods[str(year)] = range(numbers[0], numbers[-1] + 1)
    return periods or whole


def _check_lengths(years: Sequence[Year]) -> None:
    """Raise ConfigurationError if weather years differ by more than a leap day can explain."""
    hours = {year.name: year.weights_h.sum() for year in years}
    shortest = min(hours, key=hours.__getitem__)
    longest = max(hours, key=hours.__getitem__)
    if hours[longest] * SHORTEST_YEAR_H > hours[shortest] * LONGEST_YEAR_H:
        problem = f"weather year {shortest} has {hours[shortest]:,g} hours, but {longest} has {hours[longest]:,g}"
        raise ConfigurationError(f"{problem}; give files of the same length, or set the key `intervals`")


def _unequal_demand(years: Sequence[Year]) -> Iterator[Diagnostic]:
    """Yield a warning for each region whose demand differs so much between years that a file may be misread."""
    for position, region in enumerate(years[0].regions):
        demand_w = {year.name: year.demand_w[year.region_of_bus == position].mean() for year in years}
        lowest = min(demand_w, key=demand_w.__getitem__)
        highest = max(demand_w, key=demand_w.__getitem__)
        if demand_w[highest] > _USUAL_DEMAND_RATIO * demand_w[lowest]:
            share = demand_w[lowest] / demand_w[highest]
            problem = f"in weather year {lowest}, region {region} has {100 * share:.2g} % of its demand in {highest}"
            yield codes.UNEQUAL_WEATHER_DEMAND(problem, [region], codes.UNEQUAL_WEATHER_DEMAND.remedy)

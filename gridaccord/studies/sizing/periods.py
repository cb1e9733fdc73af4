"""Gives each period of a plan an ordinary scenario, and the weight of its years in the present value."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from math import ceil
from typing import Any, NamedTuple

from gridaccord.inputs.variants.candidates import CandidateEntry
from gridaccord.inputs.variants.pathways import PlanPeriod
from gridaccord.scenario.scenario import PLAN_KEYS, Scenario
from gridaccord.studies.adequacy.inputs import WeatherSource, loaded_weather, with_series_replaced
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.grid import Case

_OF_THE_MARKET = ("demand_factor", "co2_limit_t", "co2_price")


class Period(NamedTuple):
    """A period of `years` that begins in `year`. The present value counts its yearly costs `weight` times.

    A search without periods has one, whose `year` is None.
    """

    year: int | None
    years: int
    weight: float
    scenario: Scenario
    weather: WeatherSource | None


def has_own_periods(case: Case) -> bool:
    """Return whether a case is a PyPSA network whose investment periods are those of the search."""
    return any(period.case for period in case.investment_periods)


def periods_of(scenario: Scenario, case: Case, weather: WeatherSource | None) -> Iterator[Period]:
    """Yield the periods of a search. Raises GridAccordError."""
    weather = None if weather is None else loaded_weather(weather)
    if has_own_periods(case):
        _check_beside_own_periods(scenario, case)
        for period in case.investment_periods:
            yield Period(period.year, ceil(period.years), period.weight, scenario.holding(period.case), weather)
        return
    if not scenario.periods:
        yield Period(None, 1, 1.0, scenario, weather)
        return
    first_year = scenario.periods[0].year
    defaults = {key: Scenario.model_fields[key].default for key in PLAN_KEYS}
    lasting = scenario.model_copy(update=defaults)
    for number, (entry, years) in enumerate(zip(scenario.periods, _lengths(scenario.periods), strict=True)):
        lasting = _changed(lasting, entry, f"periods[{number}]")
        weather = loaded_weather(entry.weather) if entry.weather else weather
        # As in PyPSA, each year is discounted to the first year of the plan: weight = sum of 1 / (1 + rate)**age.
        ages = range(entry.year - first_year, entry.year - first_year + years)
        weight = sum((1 + scenario.discount_rate) ** -age for age in ages)
        yield Period(entry.year, years, weight, _with_candidates_of(lasting, entry.year), weather)


def _check_beside_own_periods(scenario: Scenario, case: Case) -> None:
    if scenario.periods:
        raise ConfigurationError("periods: the PyPSA network has its own investment periods; leave this key out")
    if scenario.start or scenario.intervals:
        problem = "sizing cannot follow `start` or `intervals` in a network with investment periods"
        raise ConfigurationError(f"{problem}; choose the snapshots of each period in PyPSA")
    # Without foresight, each period is solved alone, as in PyPSA's myopic runs. So each closes its own cycles.
    if scenario.foresight and case.expansion and (stores := case.expansion.long_cycles):
        problem = f"sizing cannot follow a store whose cycle spans several investment periods ({', '.join(stores)})"
        remedy = "set `cyclic_state_of_charge_per_period` or `e_cyclic_per_period`, or give `foresight: false`"
        raise ConfigurationError(f"{problem}; {remedy}")


def _lengths(periods: Sequence[PlanPeriod]) -> list[int]:
    lengths = [following.year - period.year for period, following in pairwise(periods)]
    return [*lengths, periods[-1].years or (lengths[-1] if lengths else 1)]


def _changed(scenario: Scenario, entry: PlanPeriod, place: str) -> Scenario:
    ids = [candidate.id for candidate in scenario.candidates]
    for name in entry.yearly_costs_per_mw:
        if name not in ids:
            problem = f"`candidates` has no entry {name}{suggestion(name, ids)}"
            raise ConfigurationError(f"{place}.yearly_costs_per_mw: {problem}")
    keys: dict[str, Any] = {key: value for key in _OF_THE_MARKET if (value := getattr(entry, key)) is not None}
    keys["changes"] = (*scenario.changes, *entry.changes)
    keys["candidates"] = tuple(
        candidate.costing(entry.yearly_costs_per_mw.get(candidate.id, candidate.yearly_cost_per_mw))
        for candidate in scenario.candidates
    )
    return with_series_replaced(scenario, entry.series).model_copy(update=keys)


def _with_candidates_of(scenario: Scenario, year: int) -> Scenario:
    """A retired element is no candidate any more. A least size holds only from the candidate's first year on."""
    removed = {(change.kind, change.id) for change in scenario.changes if change.remove}

    def of_year(entry: CandidateEntry) -> CandidateEntry:
        return entry if year >= (entry.first_year or year) else entry.model_copy(update={"least_mw": None})

    kept = (of_year(entry) for entry in scenario.candidates if entry.add or (entry.kind, entry.id) not in removed)
    return scenario.model_copy(update={"candidates": tuple(kept)})

"""Turns a scenario into the weather years of a search, and refuses by name what the search cannot follow."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from coordinator.settings.security import PENALTY_KEYS
from gridaccord.scenario.market_checks import penalties_per_mwh
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.units import has_quadratic_costs
from gridaccord.studies.adequacy.inputs import WeatherSource, in_each_weather, weather_weights
from gridaccord.studies.parts.inputs import SentScenario, market_identity, sent_case
from gridaccord.studies.refilling import with_first_energy_kept
from gridaccord.studies.sizing.year import YearInput
from gridaccord_base.errors import ConfigurationError
from topology.expansion import Expansion
from topology.grid import Case

_LATER = "leave it out for the search, and study the chosen `sizes` with it"
_NOT_LINEAR = ("day_ahead", "commitment", "strategies", "losses", "voltage", "bid_in_parent")
"""With these keys, the cost of a year is not that of one linear program."""


class Inputs(NamedTuple):
    """`weights` has the probability of each of the `years`. `in_weather` has their scenarios."""

    scenario: Scenario
    expansion: Expansion
    years: Sequence[YearInput]
    weights: Sequence[float]
    in_weather: Sequence[Scenario]

    def identity(self) -> dict[str, Any]:
        """Return all that the cuts depend on. For a large case in memory, this takes seconds."""
        settings = {key: value for key, value in market_identity(self.scenario).items() if key != "sizing_gap"}
        series = (scenario.identity.get("series") for scenario in self.in_weather)
        weather = {year.name: files for year, files in zip(self.years, series, strict=True)}
        return settings | {"weather": weather, "weights": self.weights, "bounds": repr(self.expansion[:2])}


def inputs_of(scenario: Scenario, case: Case, weather: WeatherSource | None) -> Inputs:
    """Return the years of a scenario whose `case` has its candidates. Raises GridAccordError."""
    if not (scenario.lacks_sizes and case.expansion):
        remedy = "leave out `sizes`" if scenario.sizes is not None else "add `candidates`, or `extendable: true`"
        raise ConfigurationError(f"{scenario.name} has no sizes to choose; {remedy}")
    _check(scenario, case, case.expansion)
    of_search: dict[str, object] = {"candidates": (), "extendable": False}
    of_search |= zip(PENALTY_KEYS, penalties_per_mwh(scenario), strict=True)
    variants = [("", scenario, case)] if weather is None else [*in_each_weather(scenario, weather)]
    years = []
    for name, varied, content in variants:
        assert content.expansion, "each year has the candidates of the scenario"
        sent = SentScenario(varied.model_copy(update=of_search))
        # As in a benefit, a battery's first energy is no gift that could replace new capacity. In PyPSA, it is.
        refilled = content if scenario.extendable else with_first_energy_kept(varied, content, content)
        years.append(YearInput(name, sent, sent_case(varied, refilled), content.expansion.candidates))
    stated = weather_weights(weather)
    weights = [stated.get(year.name, 1 / len(years)) for year in years]
    return Inputs(scenario, case.expansion, years, weights, [varied for _, varied, _ in variants])


def _check(scenario: Scenario, case: Case, expansion: Expansion) -> None:
    kinds = {candidate.kind for candidate in expansion.candidates}
    optional = {line for candidate in expansion.candidates if candidate.is_optional for line in candidate.parts}
    summed = [limit.id for limit in case.grid.interfaces if optional.intersection(dict(limit.weights))]
    refusals = (
        *((getattr(scenario, key), f"`{key}`", _LATER) for key in _NOT_LINEAR),
        (scenario.bidders, "`feeders` that bid", "give them `bids: false` for the search"),
        (scenario.pricing != "nodal", f"`pricing: {scenario.pricing}`", _LATER),
        (case.planned_by_pypsa, "elements that follow PyPSA's plan", "set `plan` to never"),
        (len({period.year for period in case.investment_periods}) > 1, "several investment periods", "give one"),
        ("line" in kinds and scenario.security, "`security` together with a candidate line", _LATER),
        ("line" in kinds and scenario.violation_price, "`violation_price` together with a candidate line", _LATER),
        (summed, f"a line in interface {', '.join(summed)} that need not be built", "give that line a `least_mw`"),
        (scenario.idle_stores and kinds & {"store", "energy"}, "`idle_stores` with a candidate store", "leave it out"),
        (has_quadratic_costs(case) and not scenario.segments, "quadratic costs", "cut them into steps with `segments`"),
    )
    for is_refused, subject, remedy in refusals:
        if is_refused:
            raise ConfigurationError(f"sizing cannot follow {subject}; {remedy}")

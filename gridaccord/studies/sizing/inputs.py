"""Turns a scenario into the weather years of a search, and refuses by name what the search cannot follow."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from math import ceil, inf
from typing import Any, NamedTuple

from coordinator.settings.security import PENALTY_KEYS
from gridaccord.planning.market_checks import penalties_per_mwh
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.units import has_quadratic_costs
from gridaccord.studies.adequacy.inputs import WeatherSource, in_each_weather, weather_weights
from gridaccord.studies.parts.inputs import SentScenario, market_identity, sent_case
from gridaccord.studies.refilling import with_first_energy_kept
from gridaccord.studies.sizing.decisions import Decisions
from gridaccord.studies.sizing.periods import Period, has_own_periods, periods_of
from gridaccord.studies.sizing.rules import NamedSizes, add_rules
from gridaccord.studies.sizing.year import YearInput
from gridaccord_base.errors import ConfigurationError, GridAccordError
from gridaccord_base.grouping import grouped
from topology.expansion import Candidate, Expansion, SizeLimit
from topology.grid import Case

_KEEP_ROUNDS = ("alternatives", "sizing_gap", "sizing_time_s")
"""A search can resume with other values of these keys."""
_LATER = "leave it out for the search, and study the chosen `sizes` with it"
_FIRST_GUESS = "sizes that are chosen without it can cost far more, so compare several `sizes` in studies with it"
_NOT_LINEAR = ("day_ahead", "strategies", "losses", "voltage", "bid_in_parent")
"""With these keys, the cost of a year is not that of one linear program."""


class PeriodInputs(NamedTuple):
    """A period with the `candidates` that users name. In its `expansion`, each circuit is a candidate of its own.

    `years` has the numbers of its weather years.
    """

    period: Period
    candidates: Sequence[Candidate]
    expansion: Expansion
    years: range


class Inputs(NamedTuple):
    """The weather `years` of all periods, and their scenarios `in_weather`.

    The weight of a year is its probability times the weight of its period.
    If the periods are those of a PyPSA `network`, each of its candidates has one size, and its limits span them all.
    """

    scenario: Scenario
    periods: Sequence[PeriodInputs]
    years: Sequence[YearInput]
    weights: Sequence[float]
    in_weather: Sequence[Scenario]
    network: Expansion | None = None

    def identity(self) -> dict[str, Any]:
        """Return all that the rounds depend on. For a large case in memory, this takes seconds."""
        settings = {key: value for key, value in market_identity(self.scenario).items() if key not in _KEEP_ROUNDS}
        if self.scenario.periods:
            # The files of a period count with its weather years.
            entries = (entry.model_dump(mode="json", exclude={"series", "weather"}) for entry in self.scenario.periods)
            settings["periods"] = [*entries]
        series = (scenario.identity.get("series") for scenario in self.in_weather)
        weather = {year.name: files for year, files in zip(self.years, series, strict=True)}
        bounds = repr([period.expansion[:2] for period in self.periods])
        if self.network:
            bounds += repr(self.network.limits)
            settings["periods"] = [period.period.scenario.case_hashes for period in self.periods]
        return settings | {"weather": weather, "weights": self.weights, "bounds": bounds}

    def named_sizes(self) -> NamedSizes:
        """Return the candidates with their decisions and rules. Raises ConfigurationError."""
        years = [entry.year for entry in self.scenario.periods]
        decisions = Decisions([period.expansion for period in self.periods], years)
        for limit in self.network.limits if self.network else ():
            decisions.add_lasting_limit(limit)
        named = NamedSizes(decisions, [period.candidates for period in self.periods])
        add_rules(named, self.scenario.rules, [period.period.year for period in self.periods])
        return named


def inputs_of(scenario: Scenario, case: Case, weather: WeatherSource | None) -> Inputs:
    """Return the years of a scenario whose `case` has its candidates. Raises GridAccordError."""
    if not (scenario.lacks_sizes and case.expansion):
        remedy = "leave out `sizes`" if scenario.sizes is not None else "add `candidates`, or `extendable: true`"
        raise ConfigurationError(f"{scenario.name} has no sizes to choose; {remedy}")
    periods: list[PeriodInputs] = []
    years: list[YearInput] = []
    weights: list[float] = []
    in_weather: list[Scenario] = []
    for number, period in enumerate(periods_of(scenario, case, weather)):
        variants = _variants(period, case)
        stated = weather_weights(period.weather)
        for name, varied, content in variants:
            years.append(_year_input(f"{period.year or ''} {name}".strip(), number, varied, content))
            weights.append(period.weight * stated.get(name, 1 / len(variants)))
            in_weather.append(varied)
        numbers = range(len(years) - len(variants), len(years))
        given = variants[0][2].expansion or Expansion()
        limits = (*given.limits, *_orders(in_weather[numbers.start :], given.candidates, scenario))
        periods.append(PeriodInputs(period, given.candidates, Expansion((*years[-1].candidates,), limits), numbers))
    return Inputs(scenario, periods, years, weights, in_weather, case.expansion if has_own_periods(case) else None)


def _variants(period: Period, case: Case) -> list[tuple[str, Scenario, Case]]:
    """Return the name, the scenario and the case of each weather year. `case` is that of the whole scenario."""
    try:
        if period.weather is not None:
            return [*in_each_weather(period.scenario, period.weather)]
        return [("", period.scenario, case if period.year is None else period.scenario.read_case())]
    except GridAccordError as error:
        if period.year is not None:
            error.args = (f"period {period.year}: {error}",)
        raise


def _year_input(name: str, period: int, scenario: Scenario, case: Case) -> YearInput:
    expansion = case.expansion or Expansion()
    _check(scenario, case, expansion)
    of_search: dict[str, object] = {"candidates": (), "extendable": False}
    of_search |= zip(PENALTY_KEYS, penalties_per_mwh(scenario), strict=True)
    sent = SentScenario(scenario.model_copy(update=of_search))
    searched = sent_case(scenario, as_in_search(scenario, case))
    return YearInput(name, period, sent, searched, [*_single_circuits(expansion.candidates)], expansion.ramps)


def as_in_search(scenario: Scenario, case: Case) -> Case:
    """Return the case in which a battery's first energy is no gift that could replace new capacity. In PyPSA, it is."""
    return case if scenario.extendable else with_first_energy_kept(scenario, case, case)


def _single_circuits(candidates: Sequence[Candidate]) -> Iterator[Candidate]:
    """Yield the candidates, but one for each module that is a whole circuit. Such a one has the id of its branch."""
    for candidate in candidates:
        if not candidate.circuits:
            yield candidate
            continue
        module = candidate.module
        needed = ceil(round((candidate.least - candidate.existing) / module, 6))
        single = candidate._replace(size=module, existing=0.0, most=module, module_base=0.0, cost_steps=())
        for number, branch in enumerate(candidate.circuits):
            is_needed = number < needed
            below_mw = candidate.existing + number * module
            yield single._replace(
                id=branch,
                circuits=(branch,),
                least=module * is_needed,
                is_optional=not is_needed,
                cost=candidate.mean_cost(below_mw, below_mw + module),
            )


def _orders(in_weather: Sequence[Scenario], candidates: Sequence[Candidate], plan: Scenario) -> Iterator[SizeLimit]:
    """Yield limits that build equal circuits in their order. The search would otherwise try each of their orders."""
    scenario = in_weather[0]
    named = {*scenario.security, *scenario.monitored, *(entry.id for varied in in_weather for entry in varied.series)}
    single = {one.id for one in candidates if one.is_optional and one.is_one_circuit and not one.circuits} - named
    if plan.periods or plan.rules or plan.alternatives:
        # These keys can tell equal candidates apart.
        single = set()
    alike = grouped(
        (repr(entry.model_dump(exclude={"id"})), entry.id) for entry in scenario.candidates if entry.id in single
    )
    for ids in (*alike.values(), *(candidate.circuits for candidate in candidates)):
        yield from (SizeLimit("", {first: 1.0, second: -1.0}, 0.0, inf) for first, second in pairwise(ids))


def _check(scenario: Scenario, case: Case, expansion: Expansion) -> None:
    kinds = {candidate.kind for candidate in expansion.candidates}
    refusals = (
        (scenario.commitment, "`commitment`", _FIRST_GUESS),
        *((getattr(scenario, key), f"`{key}`", _LATER) for key in _NOT_LINEAR),
        (scenario.bidders, "`feeders` that bid", "give them `bids: false` for the search"),
        (scenario.pricing != "nodal", f"`pricing: {scenario.pricing}`", _LATER),
        (case.planned_by_pypsa, "elements that follow PyPSA's plan", "set `plan` to never"),
        (
            len({period.year for period in case.investment_periods}) > 1,
            "several investment periods without `extendable`",
            "add that key, and make the candidates extendable in PyPSA",
        ),
        (scenario.idle_stores and kinds & {"store", "energy"}, "`idle_stores` with a candidate store", "leave it out"),
        (has_quadratic_costs(case) and not scenario.segments, "quadratic costs", "cut them into steps with `segments`"),
    )
    for is_refused, subject, remedy in refusals:
        if is_refused:
            raise ConfigurationError(f"sizing cannot follow {subject}; {remedy}")

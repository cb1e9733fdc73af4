"""Turns a scenario's `rules` between candidates into rows of the master program."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from math import inf

from gridaccord.inputs.variants.pathways import SizeRule
from gridaccord.studies.sizing.decisions import Decisions, Row, Sum
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.expansion import HOURS_PER_YEAR, Candidate


class NamedSizes:
    """The candidates as users name them. In the `decisions`, each circuit of such a candidate is one of its own."""

    def __init__(self, decisions: Decisions, periods: Sequence[Sequence[Candidate]]) -> None:
        self.decisions = decisions
        self.in_period = [{candidate.id: candidate for candidate in own} for own in periods]
        self.all: Mapping[str, Candidate] = {name: one for own in self.in_period for name, one in own.items()}

    def matching(self, patterns: Iterable[str], place: str) -> list[str]:
        """Return the ids that any of these ids or patterns means. Raises ConfigurationError."""
        found = []
        for pattern in patterns:
            names = [pattern] if pattern in self.all else [name for name in self.all if fnmatchcase(name, pattern)]
            if not names:
                raise ConfigurationError(f"{place}: there is no candidate {pattern}{suggestion(pattern, self.all)}")
            found += names
        return [*dict.fromkeys(found)]

    def parts(self, name: str) -> Sequence[str]:
        return self.all[name].circuits or (name,)

    def living(self, name: str, period: int) -> list[int]:
        return [number for part in self.parts(name) for number in self.decisions.living(part, period)]

    def size(self, name: str, period: int) -> Sum:
        candidate = self.in_period[period].get(name)
        existing = Sum({}, candidate.existing if candidate else 0.0)
        return Sum.of([(1.0, existing), (1.0, self.decisions.added(self.living(name, period)))])


def add_rules(named: NamedSizes, rules: Sequence[SizeRule], years: Sequence[int | None]) -> None:
    """Add the rows of these rules to the decisions. `years` has the first year of each period."""
    decisions = named.decisions
    for number, rule in enumerate(rules):
        place = f"rules[{number}]"
        if unknown := [year for year in rule.years if year not in years]:
            raise ConfigurationError(f"{place}.years: no period begins in {unknown[0]}; give the `year` of a period")
        if rule.one_of:
            decisions.rows.append(Row(_count_of_grown(named, rule.one_of, place), -inf, 1.0, name=rule.name))
            continue
        limits = -inf if rule.at_least is None else rule.at_least, inf if rule.at_most is None else rule.at_most
        for period, year in enumerate(years):
            if year in rule.years or not rule.years:
                decisions.rows.append(Row(_total(named, rule, period, place), *limits, period, rule.name))


def _count_of_grown(named: NamedSizes, patterns: Sequence[str], place: str) -> Sum:
    decisions = named.decisions
    names = named.matching(patterns, place)
    if len(names) < 2:
        raise ConfigurationError(f"{place}.one_of: only {names[0]} is meant; name at least two candidates")
    growing = ([number for part in named.parts(name) for number in decisions.growing(part)] for name in names)
    return Sum.of([(1.0, decisions.switch(numbers)) for numbers in growing if numbers])


def _total(named: NamedSizes, rule: SizeRule, period: int, place: str) -> Sum:
    if rule.sizes:
        return Sum.of(
            (factor, named.size(name, period))
            for pattern, factor in rule.sizes.items()
            for name in named.matching([pattern], place)
        )
    decisions = named.decisions
    living = (number for name in named.matching(rule.cost_of or (), place) for number in named.living(name, period))
    return Sum.of(
        (decisions.all[number].cost * HOURS_PER_YEAR / decisions.all[number].cost_hours, decisions.added([number]))
        for number in living
    )

"""The contracts of a scenario. Some are listed in its file. Others are created for its communities and events.

The payer or payee of a contract can be a group of households. Each household then gets its own copy of the contract. If
the group also appears in `resources`, each copy applies to the load of its own household.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from actors.fleet.plan import LOAD
from coordinator.extensions.contracts.baseline import DAY_S
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from coordinator.settings.contract_file import ContractTerms
from gridaccord.runs import codes
from gridaccord.scenario.parties import MEMBERS_MAX, Community, Event, HouseholdGroup
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import count_of, suggestion


class _BuiltInTerms(ContractTerms):
    IS_BUILT_IN = True


def contracts_of(scenario: Scenario, intervals: Sequence[Interval]) -> tuple[ContractTerms, ...]:
    """Return all contracts of a scenario. Raises ConfigurationError if a group or an interval does not exist."""
    groups = {group.name: group for group in scenario.households}
    found = [one for given in scenario.contracts for one in _for_each(given, groups)]
    for number, community in enumerate(scenario.communities):
        chosen = [_group(f"communities[{number}]", name, groups) for name in community.households]
        members = [name for group in chosen for name in group.members]
        if len(members) > MEMBERS_MAX:
            problem = f"{len(members)} households are too many; a community has at most {MEMBERS_MAX}"
            raise ConfigurationError(f"communities[{number}].households: {problem}")
        found += _shares(community, members, intervals)
    for number, event in enumerate(scenario.events):
        group = _group(f"events[{number}]", event.households, groups)
        if event.caller not in scenario.organizations:
            problem = f"there is no organization {event.caller}{suggestion(event.caller, scenario.organizations)}"
            raise ConfigurationError(f"events[{number}].caller: {problem}")
        if event.interval + event.intervals > len(intervals):
            problem = f"the event ends after the last interval, which is {len(intervals) - 1} (the first is 0)"
            raise ConfigurationError(f"events[{number}].interval: {problem}")
        found += _responses(event, group, intervals)
    return tuple(found)


def period_warnings(scenario: Scenario, intervals: Sequence[Interval]) -> list[Diagnostic]:
    """Return a warning for each contract that applies to no interval of the run."""
    starts = [_time(interval.start_s) for interval in intervals]
    period = f"the run's intervals start from {starts[0].isoformat()} to {starts[-1].isoformat()}"
    return [
        codes.CONTRACT_OUTSIDE_RUN(
            f"contracts[{number}]: {contract.name} pays nothing, because of its `begins` and `ends`; {period}",
            [contract.name],
        )
        for number, contract in enumerate(scenario.contracts)
        if not any(contract.begins <= start < contract.ends for start in starts)
    ]


def baseline_warnings(scenario: Scenario, intervals: Sequence[Interval]) -> list[Diagnostic]:
    """Return a warning for each event that has too few earlier days for its baseline."""
    warnings = []
    for number, event in enumerate(scenario.events):
        alike = [one for one in scenario.events if (one.caller, one.households) == (event.caller, event.households)]
        event_days = {at.start_s // DAY_S for place, at in enumerate(intervals) for one in alike if one.lasts(place)}
        for interval in intervals[event.interval : event.interval + 1]:
            earlier_s = range(interval.start_s - DAY_S, intervals[0].start_s - 1, -DAY_S)
            days = sum(at_s // DAY_S not in event_days for at_s in earlier_s)
            if days < event.baseline_days:
                earlier = count_of(days, "earlier [day|days]")
                problem = f"the run has this time on {earlier} without an event, and the baseline needs"
                place = f"events[{number}]"
                remedy = "begin later, or it pays no premium"
                warnings.append(codes.SHORT_BASELINE(f"{place}: {problem} {event.baseline_days}", [place], remedy))
    return warnings


def _group(key: str, name: str, groups: Mapping[str, HouseholdGroup]) -> HouseholdGroup:
    if name not in groups:
        raise ConfigurationError(f"{key}.households: there is no group {name}{suggestion(name, groups)}")
    return groups[name]


def _for_each(given: ContractTerms, groups: Mapping[str, HouseholdGroup]) -> list[ContractTerms]:
    """If the payer or payee is a group, return a copy of the contract for each household. Otherwise return `given`."""
    named = next((groups[side] for side in (given.payer, given.payee) if side in groups), None)
    if named is None:
        return [given]

    def written(text: str, household: str) -> str:
        return household if text == named.name else text

    return [
        given.model_copy(
            update={
                "payer": written(given.payer, name),
                "payee": written(given.payee, name),
                "resources": tuple(written(resource, LOAD + name) for resource in given.resources),
            }
        )
        for name in named.members
    ]


def _shares(community: Community, members: Sequence[str], intervals: Sequence[Interval]) -> list[ContractTerms]:
    """Return the contract of each member with its community, for the whole run."""
    template, meters = TEMPLATES["community"], [LOAD + name for name in members]
    return [
        _BuiltInTerms(
            name=community.name,
            payer=name,
            payee=community.name,
            resources=(LOAD + name, *(meter for meter in meters if meter != LOAD + name)),
            begins=_time(intervals[0].start_s),
            ends=_time(intervals[-1].end_s),
            formula=template.formula,
            values={"shared_price": round(community.price_per_mwh * MICRO)},
            covers_percent=100,
        )
        for name in members
    ]


def _responses(event: Event, group: HouseholdGroup, intervals: Sequence[Interval]) -> list[ContractTerms]:
    """Return the contract of each household for an event."""
    first, last = intervals[event.interval], intervals[event.interval + event.intervals - 1]
    return [
        _BuiltInTerms(
            name=f"event {_time(first.start_s):%Y-%m-%d %H:%M}",
            payer=event.caller,
            payee=name,
            resources=(LOAD + name,),
            begins=_time(first.start_s),
            ends=_time(last.end_s),
            noticed=_time(intervals[event.interval - 1].start_s),
            baseline_days=event.baseline_days,
            formula=TEMPLATES["demand_response"].formula,
            values={"premium": round(event.premium_per_mwh * MICRO), "wanted_w": round(event.wanted_kw * 1000)},
        )
        for name in group.members
    ]


def _time(at_s: int) -> datetime:
    return datetime.fromtimestamp(at_s, UTC)

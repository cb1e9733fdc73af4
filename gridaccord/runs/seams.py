"""Divides the days of a run into parts, and refuses what cannot cross a seam: the time at which two parts meet.

Each part has new chains, which know nothing of the days before. Only the levels of stores and the day-ahead plans, with
the states of their units, pass from one part to the next.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from gridaccord.planning.market import ScenarioMarket
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.combinations import IN_ONE_PIECE, Option, check_combination
from gridaccord_base.errors import ConfigurationError

_FACTS_OF_EARLIER_DAYS = (
    *("month_injected_wh", "month_withdrawn_wh", "baseline_wh"),
    *("mark_price", "earlier_mark_price", "earlier_remaining_s"),
)


def parts_of(scenario: Scenario, market: ScenarioMarket) -> list[range]:
    """Return the numbers of the intervals in each part."""
    firsts = [day.start for day in market.days[:: scenario.part_days]]
    return [range(*ends) for ends in pairwise([*firsts, len(market.intervals)])]


def check_part_keys(scenario: Scenario) -> None:
    """Raise ConfigurationError for a key that a run in parts cannot follow. This reads no file."""
    used = {
        Option.PARTS_ON_CHAINS: True,
        Option.DAY_AHEAD: scenario.day_ahead,
        Option.STRATEGIES: scenario.strategies,
        Option.EVENTS: scenario.events,
        Option.FAULTS: scenario.faults,
        Option.WALL_CLOCK: scenario.clock == "wall",
    }
    check_combination(ConfigurationError, used)
    for key in scenario.cluster.model_dump(include={"host", "hosts", "port", "spread"}, exclude_defaults=True):
        problem = "each part runs in one process, on any machine"
        raise ConfigurationError(f"`part_days` does not work with `cluster.{key}`: {problem}; leave out one of the two")
    for key in scenario.cluster.model_dump(include={"processes", "actors"}, exclude_defaults=True):
        raise ConfigurationError(f"`part_days` does not work with `cluster.{key}`: give `--workers` instead")


def check_seams(scenario: Scenario, market: ScenarioMarket) -> None:
    """Raise ConfigurationError if something in the market cannot cross a seam."""
    for what, reason in _obstacles(scenario, market):
        raise ConfigurationError(f"`part_days` on chains does not work with {what}: {reason}; {IN_ONE_PIECE}")


def _obstacles(scenario: Scenario, market: ScenarioMarket) -> Iterator[tuple[str, str]]:
    for number, contract in enumerate(scenario.contracts):
        for fact in filter(contract.terms().uses, _FACTS_OF_EARLIER_DAYS):
            yield f"`contracts[{number}]` ({contract.name})", f"its `{fact}` needs the ledger of earlier days"
    for store in (site.store for site in market.parameters.stores if site.store.is_price_taker):
        yield f"the store {store.name}", "it follows no plan of the market, as with `plans_ahead: false`"
    for feeder in market.network_of(market.case.grid).feeders:
        for tap in feeder.taps:
            yield f"the tap changer of {tap.branch}", "new chains do not know where it stands"
    for part in parts_of(scenario, market)[1:]:
        for outage in (outage for outage in market.outages if outage.lasts(part.start)):
            time = market.intervals[part.start].time
            yield f"the outage of {outage.line} at {time}", "a part begins then, and cannot announce it ahead"

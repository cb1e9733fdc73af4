"""The starts on which stores may count when they plan again in real time.

Their linear program lets an idle unit give any power at its average cost. A real start needs a whole minimum for a
minimum time, and has a cost of its own. Stores that counted on a start which does not pay would run empty too early.
So the starts of that relaxation are rounded up, and compared with a plan that has no further start.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence, Set
from itertools import groupby
from typing import NamedTuple

from actors.fleet.bidders import as_curve
from actors.fleet.store_offers import ROUNDING_W
from coordinator.market.offers import MICRO, MarketRules, Offer
from coordinator.scheduling.model import Output
from coordinator.scheduling.programs.look_ahead import LookAhead, Plan
from coordinator.scheduling.programs.periods import Period
from gridaccord.simulation.two_settlement.schedules import Expected


class Solved(NamedTuple):
    """A look-ahead with its optimum."""

    periods: Sequence[Period]
    program: LookAhead
    plan: Plan

    @property
    def cost(self) -> float:
        """The objective, with the fixed costs of the offers."""
        fixed_micro = sum(period.steps.offset_micro_per_h * period.weight_h for period in self.periods)
        return self.plan.objective + fixed_micro / MICRO


def with_likely_starts(
    expected: Sequence[Expected], solve: Callable[[Sequence[Expected]], Solved], quick: Set[str], rules: MarketRules
) -> Solved:
    """Return the look-ahead that stores should follow. Only the `quick` units may start just to save money."""
    relaxed = solve(expected)
    called = _called_units(expected, relaxed)
    if not any(called):
        return relaxed
    as_planned = [_with_running(period, (), rules) for period in expected]
    without_starts = solve(as_planned)
    # A shortage starts any unit, whether that pays or not. Its average cost is then the best guess of the price.
    if any(_called_units(as_planned, without_starts)):
        return relaxed
    running = _for_minimum_times(expected, [names & quick for names in called])
    if not any(running):
        return without_starts
    with_starts = solve([_with_running(period, names, rules) for period, names in zip(expected, running, strict=True)])
    switching_cost = _switching_cost(expected, with_starts.periods, running)
    return with_starts if with_starts.cost + switching_cost < without_starts.cost else without_starts


def _called_units(expected: Sequence[Expected], solved: Solved) -> list[set[str]]:
    """Return the idle units from which a plan takes power, by period."""
    called = []
    for known, period, accepted_w in zip(expected, solved.periods, solved.plan.accepted_w, strict=True):
        # The program merges offers with the same site and price into one step, so these two identify a unit's step.
        is_taken = accepted_w > ROUNDING_W
        sites = (period.network.site_ids[site] for site in period.steps.bus[is_taken])
        taken = set(zip(sites, period.steps.price_micro_per_mwh[is_taken].tolist(), strict=True))
        steps = ((offer, step) for offer in known.offers if offer.id in known.idle for step in offer.steps)
        called.append({offer.id for offer, step in steps if (offer.bus, step.price_micro_per_mwh) in taken})
    return called


def _with_running(period: Expected, names: Collection[str], rules: MarketRules) -> Expected:
    """Return a period in which these idle units run. The other idle units start only in a shortage."""

    def decided(offer: Offer) -> Offer:
        output = period.idle[offer.id].output
        if offer.id not in names:
            output = Output(0, ((output.max_w, rules.price_cap_micro_per_mwh),))
        return as_curve(output).offer(offer.id, offer.bus)

    return period._replace(offers=[decided(offer) if offer.id in period.idle else offer for offer in period.offers])


def _for_minimum_times(expected: Sequence[Expected], called: Sequence[set[str]]) -> list[set[str]]:
    """Return the idle units that run in each period, if each start lasts for its minimum up time."""
    running = [set(names) for names in called]
    for first, names in enumerate(called):
        already_on = running[first - 1] | expected[first - 1].running if first else set()
        for name in names - already_on:
            for later in range(first, min(first + expected[first].idle[name].min_up, len(expected))):
                if name in expected[later].idle:
                    running[later].add(name)
    return running


def _switching_cost(expected: Sequence[Expected], periods: Sequence[Period], running: Sequence[set[str]]) -> float:
    """Return the cost of the further starts and stops. A unit that only starts earlier or stops later adds none."""
    cost = 0.0
    for name in sorted(set().union(*running)):
        is_on = [name in names or name in period.running for names, period in zip(running, expected, strict=True)]
        for runs, group in groupby(range(len(expected)), is_on.__getitem__):
            spell = list(group)
            if runs and not any(name in expected[number].running for number in spell):
                first = spell[0]
                repetitions = periods[first].weight_h / periods[first].hours
                cost += expected[first].idle[name].switching_cost_micro / MICRO * repetitions
    return cost

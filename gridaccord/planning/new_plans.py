"""Plans the rest of a day again when a forced outage begins or ends, in a market without positions.

Bands hold the units to their plan, so the state before an outage is known without a clearing. The old and the new plan
become one plan, from which the day's bands and its uplift follow.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from coordinator.scheduling.disclosure import Decision, RegionDay, Turn, disclosed_order
from coordinator.scheduling.splice import continuing, spliced
from coordinator.scheduling.stage import Say, quiet
from gridaccord.planning.market_model import ScenarioMarket
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.outages import with_outages
from gridaccord.planning.schedules.planning import PlannedDay


def days_with_outages(
    market: ScenarioMarket, say: Say = quiet, done: tuple[PlannedDay, ...] = ()
) -> Iterator[PlannedDay]:
    """Yield the plan of each day after those that are `done`. Raises the errors of `DayPlanner`."""
    if not (outages := market.forced_outages):
        yield from DayPlanner(market).planned_days(say, done)
        return
    for numbers in market.days[len(done) :]:
        day = next(DayPlanner(market).planned_days(say, done))
        changes = [number for number in numbers[1:] if outages.get(number) != outages.get(number - 1)]
        # A new plan may hold a unit in the interval before it, which then offers the first plan's price.
        if numbers.start in outages or (changes and not day.has_prices):
            changes.insert(0, numbers.start)
        for number in changes:
            say(f"committing units again at {market.intervals[number].time}")
            day = _with_rest(day, _rest_of_day(market, day, range(number, numbers.stop)))
        done += (day,)
        yield day


def _rest_of_day(market: ScenarioMarket, day: PlannedDay, numbers: range) -> PlannedDay:
    """Plan the last intervals of a day. The plan assumes that the present outages last."""
    planner = DayPlanner(market)
    passed = len(day.intervals) - len(numbers)

    def in_planned_state(rest: RegionDay) -> RegionDay:
        plan = day.stage.planned[rest.region].plan
        assets = continuing(rest.assets, day.inputs[rest.region].assets, plan, passed, is_exact=True)
        return replace(rest, assets=assets)

    def begin(rest: RegionDay) -> RegionDay:
        rest = in_planned_state(planner.as_offered(in_planned_state(rest), numbers.start))
        return replace(rest, foreseen={} if passed else day.inputs[rest.region].foreseen, wants_prices=True)

    outlook = market.outlook()
    stores = (site.store for site in outlook.followers)
    levels = {
        store.name: outlook.target(store.name, numbers.start - 1).level if numbers.start else store.first_level
        for store in stores
    }
    known = partial(with_outages, outages=market.forced_outages.get(numbers.start, {}))
    return planner.planned_day(numbers, begin, known, levels)


def _with_rest(day: PlannedDay, rest: PlannedDay) -> PlannedDay:
    passed = len(day.intervals) - len(rest.intervals)
    inputs = {region: _inputs_with_rest(own, passed, rest.inputs[region]) for region, own in day.inputs.items()}
    first = next(iter(day.stage.planned.values()))
    last = next(iter(rest.stage.planned.values()))
    focus_w = last.focus_w and {
        name: [*(first.focus_w or {}).get(name, [None] * passed)[:passed], *later]
        for name, later in last.focus_w.items()
    }
    shared = first._replace(
        turn=_turn_with_rest(day, rest),
        is_settled=first.is_settled and last.is_settled,
        focus_w=focus_w,
    )
    planned = {
        region: shared._replace(plan=spliced(own.plan, passed, rest.stage.planned[region].plan))
        for region, own in day.stage.planned.items()
    }
    prices = {site: (*day.stage.prices.get(site, ())[:passed], *later) for site, later in rest.stage.prices.items()}
    shares = (*day.stage.shares[:passed], *rest.stage.shares)
    stage = replace(day.stage, planned=planned, prices=prices, shares=shares)
    return replace(day, inputs=inputs, stage=stage).with_shared_uplift()


def _inputs_with_rest(day: RegionDay, passed: int, rest: RegionDay) -> RegionDay:
    """Return a day with the offers for which its rest was planned. Their steps are narrowest at the new powers."""
    units = (
        unit.with_outputs([*map(unit.output, range(passed)), *map(later.output, range(rest.assets.count))])
        for unit, later in zip(day.assets.units, rest.assets.units, strict=True)
    )
    assets = replace(day.assets, units=tuple(units))
    offers = [*day.offers[:passed], *rest.offers]
    return replace(day, assets=assets, offers=offers, ahead=rest.ahead, listed_as=day.listed)


def _turn_with_rest(day: PlannedDay, rest: PlannedDay) -> Turn:
    """Return the decisions of both plans. The expected cost stays that of the first, and their gaps add up."""
    passed = len(day.intervals) - len(rest.intervals)
    first, last = (next(iter(plan.stage.planned.values())).turn for plan in (day, rest))
    later = {
        name: on
        for decision in last.decisions
        for name, on in zip(disclosed_order(rest.inputs[decision.region]), decision.on, strict=False)
    }
    decisions = []
    for decision in first.decisions:
        named = zip(disclosed_order(day.inputs[decision.region]), decision.on, strict=False)
        decisions.append(Decision(decision.region, tuple(on[:passed] + later[name] for name, on in named)))
    if not passed:
        return replace(last, decisions=tuple(decisions), plans=())
    gap_micro = 0 if last.bound_micro is None else max(last.cost_micro - last.bound_micro, 0)
    bound_micro = None if first.bound_micro is None else first.bound_micro - gap_micro
    return Turn(tuple(decisions), (), first.cost_micro, max(first.missing_w, last.missing_w), bound_micro)

"""Plans the rest of a day again after a unit's failure or a change of the grid.

The operator that sees such news begins the rounds on the hub. The other operators find them there, and join.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from coordinator.extensions.day_ahead import board, books
from coordinator.extensions.day_ahead.board import Board
from coordinator.extensions.day_ahead.books import DayAhead, DayPlan
from coordinator.extensions.day_ahead.talking import Outcome
from coordinator.interval.chain import hub_books, region_grids
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_outages import BREAKER_KEY
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX, PREFIX, SCHEDULED_KEY
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.node.network.day_ahead_calls import HubRounds, instruct, read_day_ahead, set_plan
from coordinator.node.setup.errors import CallFailed
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.daily import NEEDED_S, WAITING_SHARE
from gridaccord.member.daily_plans.day import Request, Result
from gridaccord.member.daily_plans.planner import Planner
from gridaccord.member.daily_plans.rest_of_day import RestInPlanning
from gridaccord.member.daily_plans.states import Reports
from gridaccord.member.daily_plans.terms import Views
from gridaccord.member.daily_plans.timetable import PlanSettings, Timetable
from gridaccord_base.errors import ConfigurationError

_LOOK_MOST_S = 60.0
_LOOKS_PER_JOIN = 4
_ANSWER_S = 3.0
_NOTABLE_W = 10**6
"""A failure outside the plan counts from this size on. Smaller ones, such as a roof's, are errors of the forecast."""
_OF_REGION = (
    PARAMETERS_PREFIX,
    PREFIX + SCHEDULED_KEY,
    PREFIX + region_grids.PLANNED_KEY,
    books.PREFIX + books.RELEASED_KEY,
    books.PREFIX + books.FAILED_KEY,
)
_OF_HUB = (board.PREFIX + board.RULES_KEY, board.PREFIX + board.DAY_KEY, hub_books.PREFIX + BREAKER_KEY)
_Grid = tuple[tuple[GridChange, ...], tuple[str, ...]]
"""The changes of the region's grid in an interval, and the tie-lines that are out of service."""
_USUAL_GRID: _Grid = ((), ())


class _Facts(NamedTuple):
    """The resources that have failed, and the grid by the start of each period."""

    failed: frozenset[str]
    grids: Mapping[int, _Grid]

    def outdate(self, known: _Facts) -> bool:
        """Return whether a plan that knows other facts is out of date."""
        changed = (grid != known.grids.get(start_s, _USUAL_GRID) for start_s, grid in self.grids.items())
        return self.failed != known.failed or any(changed)


class _Failure(NamedTuple):
    """An attempt that has failed. The next one waits for the next period, or for other facts."""

    span: Interval
    facts: _Facts
    error: Exception


class NewPlans:
    """The new plans of one gateway. `folder` has its configuration, and `reports` returns the news from its devices."""

    def __init__(self, planner: Planner, settings: PlanSettings, folder: Path, reports: Callable[[], Reports]) -> None:
        self._planner = planner
        self._settings = settings
        self._folder = folder
        self._reports = reports
        self._next_s = 0.0
        self._seen: object = None
        self._known: dict[int, _Facts] = {}
        """What the plan of each day knows, by the day's end. After a restart, any failure or change is news again."""
        self._failure: _Failure | None = None

    async def has_news(self) -> bool:
        """Return whether a few entries of the chains have changed. They are read often enough to join in time."""
        if time.time() < self._next_s or not self._planner.can_set_plans:
            return False
        self._next_s = time.time() + _LOOK_MOST_S
        try:
            async with asyncio.timeout(_ANSWER_S):
                region = await self._planner.calls.view(*_OF_REGION)
                if RegionIntervals.of(region).parameters.operator != self._planner.calls.organization:
                    return False
                hub = await self._planner.hub.view(*_OF_HUB)
        except CallFailed, TimeoutError:
            return False  # Other parts of the gateway alert if a chain does not answer.
        self._next_s = time.time() + min(Board.of(hub).rules.join_s / _LOOKS_PER_JOIN, _LOOK_MOST_S)
        seen = [*region.items(b"")], [*hub.items(b"")], self._reports().available_w
        has_changed = seen != self._seen
        self._seen = seen
        return has_changed

    def note_plan(self, planned: DayPlan, views: Views) -> None:
        """Note that a plan has just been made from these chains, and from the reports of the devices."""
        failed = frozenset(self._reported(planned, views))
        self._known = {end_s: known for end_s, known in self._known.items() if end_s > time.time()}
        self._known[planned.day.end_s] = _Facts(failed, _grids(views, planned.day, planned.assets.duration_s))

    async def work(self) -> tuple[str, Result] | None:
        """Make a new plan if any region needs it. Return its start and its result. Raises GridAccordError."""
        planner = self._planner
        views = await planner.views()
        if not (Rule.NEW_PLANS.applies(views.region) and Rule.NEW_PLANS.applies(views.hub)):
            return None
        region = RegionIntervals.of(views.region)
        on_chain = await read_day_ahead(planner.calls)
        called = await self._called(views, on_chain)
        span = called or _next_rest(region, on_chain)
        if span is None or (own := on_chain.plan_at(span.start_s)) is None:
            return None
        running = on_chain.joint_plan(own.day) or own
        course = await Course.read(planner.calls, region, on_chain, span)
        # The region has no schedules of its feeders' units, so their states follow from the joint plans.
        course = replace(course, plans=[on_chain.joint_plan(planned.day) or planned for planned in course.plans])
        failed = {*self._reported(running, views), *on_chain.released_names(running.day)}
        if running.priced:
            failed.update(_units_without_offers(own, course), on_chain.failed_in_feeders(running.day))
        facts = _Facts(frozenset(failed), _grids(views, span, running.assets.duration_s))
        failure = self._failure if self._failure and self._failure.span.end_s == span.end_s else None
        if failure and not called and (failure.span, failure.facts) == (span, facts):
            raise failure.error.with_traceback(None)
        if not (called or failure or facts.outdate(self._known.get(span.end_s, _Facts(frozenset(), {})))):
            return None
        try:
            result = await self._plan(span, running, facts, views, course)
        except Exception as error:
            self._failure = _Failure(span, facts, error)
            raise
        self._failure = None
        self._known[span.end_s] = facts
        return Timetable(self._settings, region.parameters).local(span.start_s).isoformat(), result

    async def _called(self, views: Views, on_chain: DayAhead) -> Interval | None:
        """Return the rest of a planned day for which another region waits."""
        first_open_s = RegionIntervals.of(views.region).first_open_s
        for span, rounds in Board.of(views.hub).days().items():
            if rounds.round or span.start_s < first_open_s or (running := on_chain.plan_at(span.start_s)) is None:
                continue
            fits = span.end_s == running.day.end_s and not span.duration_s % running.assets.duration_s
            if fits and await HubRounds(self._planner.hub, self._planner.region, span).is_joined_as_rest():
                return span
        return None

    def _reported(self, planned: DayPlan, views: Views) -> Iterator[str]:
        """Yield the failures that devices report. A plan without prices learns of its own ones by their release."""
        region = RegionIntervals.of(views.region)
        for name in self._reports().available_w:
            if name in planned.names:
                yield from (name,) if planned.priced else ()
            elif (resource := region.resource(name)) and resource.highest_w >= _NOTABLE_W:
                yield name

    async def _plan(self, span: Interval, running: DayPlan, facts: _Facts, views: Views, course: Course) -> Result:
        planner = self._planner
        later = filter(None, (course.books.plan(day) for day in course.books.days() if day.start_s >= span.end_s))
        if not running.priced and any(planned.priced for planned in later):
            raise ConfigurationError("it would drop a later day that is sold; keep `day_ahead` the same on all days")
        now_s = time.time()
        forecast = await asyncio.to_thread(self._settings.read_forecast, self._folder)
        timetable = Timetable(self._settings, course.parameters)
        tomorrow = timetable.day_at(timetable.day_at(int(now_s)).end_s)
        # The plan of a later day must not wait for regions that are absent here.
        due_s = (timetable.due_s(day) for day in (tomorrow, timetable.day_at(tomorrow.end_s)))
        give_up_s = min([now_s + WAITING_SHARE * (timetable.gate_s(span) - now_s), *(at for at in due_s if at > now_s)])
        request = Request(
            replace(forecast, is_priced=running.priced is not None),
            span,
            reports=Reports(self._reports().levels, dict.fromkeys(facts.failed, 0)),
            give_up_s=give_up_s,
            foreseen=planner.foreseen(course, span),
        )
        inputs = planner.calls.organization, planner.terms(views), request, course, planner.say, running
        rest = await asyncio.to_thread(RestInPlanning, *inputs)
        begin = await asyncio.to_thread(rest.prepared, course.books)
        rounds = HubRounds(planner.hub, planner.region, span, is_rest=True)
        try:
            outcome = await planner.talk(request, rounds, begin)
            _check_partners(running, outcome)
            if running.priced:
                await instruct(planner.calls, [*rest.instructions(outcome.planned.plan, course.books)])
            else:
                planned = rest.plan_of(outcome)
                planner.kept_prices.keep(planned, outcome.planned.prices or {})
                await set_plan(planner.calls, planned)
        finally:
            await rounds.leave()
        return rest.result_of(outcome, running)


def _next_rest(region: RegionIntervals, on_chain: DayAhead) -> Interval | None:
    """Return the part of a planned day that begins with the first period whose gate leaves time for a plan."""
    closure_s = region.parameters.gate_closure_s
    for day in on_chain.days():
        planned = on_chain.joint_plan(day)
        assert planned is not None
        # The plan must reach the feeders too. Their gates close earlier, but by less than an interval.
        of_feeders = (
            sent.gate_closure_s for name, sent in on_chain.feeder_days(day).items() if name in planned.feeders
        )
        earliest_s = min(max([closure_s, *of_feeders]), closure_s + region.parameters.duration_s)
        from_s = max(region.first_open_s, int(time.time()) + earliest_s + NEEDED_S)
        if first := next((period for period in planned.intervals if period.start_s >= from_s), None):
            is_next = first.start_s < from_s + first.duration_s or first.start_s == region.first_open_s
            return Interval(first.start_s, day.end_s - first.start_s) if is_next else None
    return None


def _grids(views: Views, span: Interval, period_s: int) -> dict[int, _Grid]:
    region = RegionIntervals.of(views.region)
    outages = HubIntervals.of(views.hub).outages
    return {at_s: (region.grids.at(at_s), outages.ties_out(at_s)) for at_s in range(span.start_s, span.end_s, period_s)}


def _units_without_offers(running: DayPlan, course: Course) -> Iterator[str]:
    """Yield the units that have offered no power since the last interval in which they had sold some."""
    starts_s = sorted((start_s for start_s in course.schedules if start_s >= running.day.start_s), reverse=True)
    for unit, sold in zip(running.assets.units, running.plan.units, strict=True):
        for step in (Interval(start_s, course.parameters.duration_s) for start_s in starts_s):
            position = course.schedules[step.start_s].get(unit.name)
            if position and position.available_w > 0:
                break
            is_due, _ = course.planned(unit.name, step) or (False, None)
            if is_due and sold.power_w[(step.start_s - running.day.start_s) // running.assets.duration_s]:
                yield unit.name
                break


def _check_partners(running: DayPlan, outcome: Outcome) -> None:
    """Raise ConfigurationError if a new plan could be worse than the old one, because regions are absent.

    Regions that share their uplift must also end a day without prices together.
    """
    partners = running.sharing.regions if running.sharing and not running.priced else ()
    if outcome.ignores_trade or outcome.left_out.keys() & partners:
        problem = f"it would be planned without {', '.join(outcome.left_out)}"
        raise ConfigurationError(f"{problem}; check that the hub and all operators' gateways run")

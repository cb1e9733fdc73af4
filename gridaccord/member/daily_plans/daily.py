"""Plans each day by the clock. The chains say what is left to do, so the process may stop at any moment."""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from coordinator.extensions.day_ahead import board
from coordinator.extensions.day_ahead.board import Board
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.node.network.day_ahead_calls import HubRounds, read_day_ahead
from coordinator.node.setup.errors import CallFailed
from gridaccord.member import codes
from gridaccord.member.daily_plans.day import Request, Result
from gridaccord.member.daily_plans.forecast import Forecast
from gridaccord.member.daily_plans.planner import OWNERS_WAIT_S, Planner
from gridaccord.member.daily_plans.states import Reports
from gridaccord.member.daily_plans.terms import Views
from gridaccord.member.daily_plans.timetable import PlanSettings, Timetable
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError

_RETRY_S = 60.0
_LOOK_S = 1.0
NEEDED_S = 120
"""A late plan begins with an interval whose gate stays open this long."""
WAITING_SHARE = 0.75
"""A region waits for others for this share of the time until the gate. It needs the rest to plan by itself."""
_TOO_LATE = "the gateway was too late for its first gate"
_NOT_SENT = "the parent has sent none; check that its operator's gateway runs, with the same section `plan`"


class Skipped(NamedTuple):
    """A time that stays without a plan."""

    span: Interval
    cause: str


class DailyPlanner:
    """The plans of one gateway. `folder` has its configuration, and `reports` returns the news from its devices."""

    def __init__(self, planner: Planner, settings: PlanSettings, folder: Path, reports: Callable[[], Reports]) -> None:
        self._planner = planner
        self._settings = settings
        self._folder = folder
        self._reports = reports
        self._retry_s = min(_RETRY_S, settings.lead_s / 8) if settings.lead_s else _RETRY_S
        self._next_s = 0.0
        self._finished: Interval | None = None
        self._first_try_s: dict[Interval, float] = {}
        self.skipped: Skipped | None = None
        """The next time that the operator could not plan. It may be over."""
        self._usual_cause = _TOO_LATE if planner.can_set_plans else _NOT_SENT
        self._cause_of_delay = self._usual_cause
        self._awaits_parent = False

    @property
    def is_due(self) -> bool:
        """Whether there may be work."""
        return time.time() >= self._next_s

    def look_again(self) -> None:
        """Read the chain at once, because a new plan has dropped those of later days."""
        self._next_s = 0.0
        self._finished = None

    async def work(self) -> AsyncIterator[tuple[str, Result]]:
        """Plan the rest of a day without a plan, and the next day once it is due. Yield each start and result.

        Raises GridAccordError, and is then due again soon.
        """
        try:
            async for planned in self._plan_due_days():
                yield planned
        except GridAccordError as error:
            self._cause_of_delay = str(error)
            raise
        self._cause_of_delay = self._usual_cause

    async def _plan_due_days(self) -> AsyncIterator[tuple[str, Result]]:
        self._next_s = time.time() + self._retry_s
        views = await self._planner.views()
        region = RegionIntervals.of(views.region)
        timetable = Timetable(self._settings, region.parameters)
        is_operator = self._planner.can_set_plans and self._planner.calls.organization == region.parameters.operator
        books = await read_day_ahead(self._planner.calls)
        free_s = region.first_open_s
        for planned in filter(None, map(books.plan, books.days()[-1:])):
            if is_operator and planned.day != self._finished and planned.day.start_s >= free_s:
                await self._planner.finish(planned)
                self._finished = planned.day
            free_s = max(free_s, planned.day.end_s)
        now_s = int(time.time())
        today = timetable.day_at(max(now_s, free_s))
        timetable.check(today)
        needed_s = min(NEEDED_S, (timetable.gate_s(today) - timetable.due_s(today)) // 2)
        from_s = max(free_s, now_s + region.parameters.gate_closure_s + needed_s)
        first = timetable.day_at(from_s)
        days = [day for day in (first, timetable.day_at(first.end_s)) if timetable.due_s(day) <= now_s]
        needs_plans = is_operator or self._awaits_parent
        unplanned_s = _unplanned_s(books.days(), max(now_s, region.parameters.opens_s)) if needs_plans else range(0)
        if not days:
            self._skip(unplanned_s, from_s, self._cause_of_delay)
            self._next_s = timetable.due_s(first)
            return
        forecast = await asyncio.to_thread(self._settings.read_forecast, self._folder)
        warnings: list[Diagnostic] = []
        terms = self._planner.terms(views)
        # The chain keeps an owner's models for one day only.
        parts = [(day, part) for day in (days if is_operator else days[-1:]) for part in terms.parts(forecast, day)]
        span: Interval | None = None
        for day, part in parts:
            reaching = forecast if part == day else replace(forecast, reaches_s=day.end_s)
            fitted = reaching.fitted(part, region.parameters.duration_s)
            after = span if part.start_s > day.start_s else None
            span = self._span(fitted, part, range(free_s, from_s), views)
            if part.start_s <= from_s < part.end_s:
                self._skip(unplanned_s, span.start_s if span else part.end_s, self._cause_of_delay)
            if span is None or span == self._finished:
                continue
            request = replace(self._request(fitted, span, timetable, views), after=after)
            earlier_s = range(max(free_s, part.start_s), span.start_s) if is_operator else range(0)
            try:
                result = await self._plan_unless_begun(request, earlier_s)
            except GridAccordError as error:
                # The next day must not wait for the rest of this one, which a new forecast may lack.
                if day == days[-1]:
                    raise
                self._skip(unplanned_s, part.end_s, str(error))
                start = timetable.local(part.start_s).isoformat()
                warnings.append(codes.DAY_NOT_PLANNED(f"the day before stays without a plan: {error}", [start]))
                continue
            if result is None:
                self._next_s = 0.0
                return
            self._finished = span
            self._awaits_parent = result.awaits_parent
            result = replace(result, diagnostics=(*result.diagnostics, *warnings))
            yield timetable.local(span.start_s).isoformat(), result
        self._next_s = min(self._next_s, timetable.due_s(timetable.day_at(days[-1].end_s)))

    async def _plan_unless_begun(self, request: Request, earlier_s: range) -> Result | None:
        """Plan a day, or return None as soon as another region waits for a longer rest that begins in `earlier_s`.

        Late gateways can choose different rests before either has joined on the hub. Each would then plan alone.
        """
        if not earlier_s:
            return await self._planner.plan(request)
        planning = asyncio.create_task(self._planner.plan(request))
        watching = asyncio.create_task(self._await_longer_rest(request.day, earlier_s))
        try:
            await asyncio.wait([planning, watching], return_when=asyncio.FIRST_COMPLETED)
            if planning.done():
                return planning.result()
            watching.result()
        finally:
            planning.cancel()
            watching.cancel()
        await HubRounds(self._planner.hub, self._planner.region, request.day).leave()
        return None

    async def _await_longer_rest(self, span: Interval, earlier_s: range) -> None:
        """Return once a longer rest is open to join, unless the rounds of this span have begun with other regions."""
        has_begun = False
        while True:
            await asyncio.sleep(_LOOK_S)
            with suppress(CallFailed):
                days = Board.of(await self._planner.hub.view(board.PREFIX + board.DAY_KEY)).days()
                has_begun |= span in days and days[span].round > 0
                joinable = (day for day, rounds in days.items() if day.end_s == span.end_s and not rounds.round)
                if not has_begun and any(day.start_s in earlier_s for day in joinable):
                    return

    def _skip(self, unplanned_s: range, until_s: int, cause: str) -> None:
        """Note that no plan will begin before `until_s`. A time that is noted already keeps its cause."""
        end_s = min(unplanned_s.stop, until_s)
        if end_s <= unplanned_s.start:
            self.skipped = None
        elif self.skipped is None or self.skipped.span.end_s != end_s:
            self.skipped = Skipped(Interval(unplanned_s.start, end_s - unplanned_s.start), cause)

    @staticmethod
    def _span(forecast: Forecast, day: Interval, close_s: range, views: Views) -> Interval | None:
        """Return the part of a day that can still be planned. It begins in `close_s` only if others have begun so."""
        start_s = max(day.start_s, close_s.stop)
        start_s = next((timed.end_s for timed in forecast.intervals if timed.start_s < start_s < timed.end_s), start_s)
        begun = (span for span in Board.of(views.hub).days() if span.end_s == day.end_s)
        start_s = min([start_s, *(span.start_s for span in begun if span.start_s >= max(close_s.start, day.start_s))])
        return Interval(start_s, day.end_s - start_s) if start_s < day.end_s else None

    def _request(self, forecast: Forecast, span: Interval, timetable: Timetable, views: Views) -> Request:
        now_s = time.time()
        self._first_try_s = {day: at_s for day, at_s in self._first_try_s.items() if day.start_s > now_s}
        first_try_s = self._first_try_s.setdefault(span, now_s)
        left_s = timetable.gate_s(span) - first_try_s
        give_up_s = first_try_s + WAITING_SHARE * left_s
        on_board = Board.of(views.hub).days()
        is_sold = HubIntervals.of(views.hub).sales(Interval(span.start_s, timetable.parameters.duration_s)) is not None
        # A newcomer begins with the later plan, so it has skipped nothing.
        later = (name for day, rounds in on_board.items() if day.start_s == span.end_s for name in rounds.joined)
        has_later_begun = not self._planner.terms(views).members(span.start_s).isdisjoint(later)
        have_others_gone_on = span not in on_board and (is_sold or has_later_begun)
        rounds = on_board.get(span)
        return Request(
            forecast,
            span,
            self._settings.without,
            reports=self._reports(),
            resumes=rounds is not None and rounds.round > 0 and self._planner.region in rounds.present,
            owners_wait_s=min(OWNERS_WAIT_S, left_s / 8),
            give_up_s=now_s if have_others_gone_on else give_up_s,
        )


def _unplanned_s(planned_days: Sequence[Interval], from_s: int) -> range:
    """Return the first time without a plan, from `from_s` on. It ends with the next plan, or never."""
    for day in planned_days:
        if from_s < day.start_s:
            return range(from_s, day.start_s)
        from_s = max(from_s, day.end_s)
    return range(from_s, sys.maxsize)

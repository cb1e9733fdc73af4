"""The part of a gateway that plans each day, and alerts if that fails."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Log
from gridaccord.member import codes
from gridaccord.member.daily_plans.daily import DailyPlanner
from gridaccord.member.daily_plans.day import Result
from gridaccord.member.daily_plans.feeder_planner import planner_of
from gridaccord.member.daily_plans.new_plans import NewPlans
from gridaccord.member.daily_plans.states import Reports
from gridaccord.member.daily_plans.timetable import PlanSettings, Timetable
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord.member.gateway.bidding.bidding import Bidding
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError

_FIRST_REPORTS_S = 3
"""After a start, devices get this long to report their levels."""
_FAILURE = "failure"
_NEW_PLAN = "new plan"
_REGIONS = "regions"
_SHORTAGE = "shortage"


def plan_lines(
    timetable: Timetable, organization: str, folder: Path | None, warn: Callable[[Diagnostic], None]
) -> Iterator[str]:
    """Describe the next plan, and try the forecast in a folder. That may still arrive, so its faults are warnings.

    Raises ConfigurationError.
    """
    parameters = timetable.parameters
    day = timetable.day_at(max(timetable.day_at(int(time.time())).end_s, parameters.opens_s))
    timetable.check(day)
    task = "plans" if organization == parameters.operator else "registers for"
    start = timetable.local(day.start_s).isoformat()
    yield f"plan: {task} the day from {start} at {timetable.local(timetable.due_s(day)).isoformat()}"
    if folder is None:
        return
    forecast = None
    try:
        forecast = timetable.settings.read_forecast(folder)
        for diagnostic in forecast.warnings:
            warn(diagnostic)
        forecast.fitted(day, parameters.duration_s).numbers(day)
    except GridAccordError as error:
        warn(codes.FORECAST_NOT_READY(str(error), [str(timetable.settings.forecast)]))
    if forecast:
        forecast.check_series()


class DayPlanning:
    """The plans of a gateway. They take levels, failures and strategies from its `bidding`."""

    def __init__(
        self, settings: PlanSettings, folder: Path, home: Home, calls: NodeCalls, alerts: Alerts, bidding: Bidding
    ) -> None:
        self._planner = planner_of(home, calls.genesis.name, calls=calls)
        self._daily = DailyPlanner(self._planner, settings, folder, self._reports)
        self._new_plans = NewPlans(self._planner, settings, folder, self._reports)
        self._alerts = alerts
        self._bidding = bidding
        self._ready_s = time.monotonic() + _FIRST_REPORTS_S

    def _reports(self) -> Reports:
        bidding = self._bidding
        strategies = {name: partial(bidding.offer_ahead, name) for name in bidding.strategic}
        return Reports(bidding.levels(), bidding.available_w(), strategies)

    async def close(self) -> None:
        """Close the connections."""
        await self._planner.close()

    async def plan(self, log: Log) -> None:
        """Make the plans that are due. No failure, not even a defect, may stop metering and control."""
        self._report_skipped()
        if time.monotonic() < self._ready_s:
            return
        if self._daily.is_due:
            with self._alerting(_FAILURE, "the day cannot be planned"):
                async for start, result in self._daily.work():
                    self._report(start, result, log)
                    if result.planned and result.views:
                        self._new_plans.note_plan(result.planned, result.views)
        if await self._new_plans.has_news():
            with self._alerting(_NEW_PLAN, "the rest of the day cannot be planned again"):
                if planned := await self._new_plans.work():
                    start, result = planned
                    log.info("planned_again", start=start)
                    for line in result.warnings:
                        log.warning("plan", start=start, reason=line)
                    self._daily.look_again()

    @contextmanager
    def _alerting(self, subject: str, consequence: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            text = str(error) if isinstance(error, GridAccordError) else f"{error!r}; report this error"
            problem, _, remedy = text.partition("; ")
            remedy = f"{remedy or 'check the forecast and the node'}. The gateway keeps trying"
            self._alerts.report(Kind.PLANNING, subject, f"{consequence} ({problem})", remedy)
        else:
            self._alerts.clear(Kind.PLANNING, subject)

    def _report_skipped(self) -> None:
        skipped = self._daily.skipped
        if skipped is None or skipped.span.end_s <= time.time():
            self._alerts.clear(Kind.MISSED_PLAN, "")
            return
        cause, _, remedy = skipped.cause.partition("; ")
        problem = f"there is no plan from {when(skipped.span.start_s)} to {when(skipped.span.end_s)} ({cause})"
        remedy = remedy or "keep the gateway running before each day"
        self._alerts.report(Kind.MISSED_PLAN, "", problem, f"{remedy}. Real time settles this time")

    def _report(self, start: str, result: Result, log: Log) -> None:
        log.info("planned" if result.planned else "registered", start=start)
        for line in result.warnings:
            log.warning("plan", start=start, reason=line)
        self._alerts.clear(Kind.PLANNING, _REGIONS)
        self._alerts.clear(Kind.PLANNING, _SHORTAGE)
        if result.left_out:
            regions = ", ".join(f"region {name} ({reason})" for name, reason in result.left_out.items())
            remedy = "check that the hub and all operators' gateways run, with the same days, times and forecast steps"
            self._alerts.report(Kind.PLANNING, _REGIONS, f"the day from {start} was planned without {regions}", remedy)
        if result.misses:
            problem = f"the plan from {start} misses demand, a limit or the reserve"
            self._alerts.report(
                Kind.PLANNING, _SHORTAGE, problem, "check the forecast, failed units and announced outages"
            )

"""Plans the days of a run one after another, each while the day before trades.

Each day is saved as soon as it is planned, so an interrupted run never plans it again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain, pairwise

from actors.fleet.day_offers import DayOffers
from actors.fleet.plan import Target
from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.interval.statements.schedules import Curve
from coordinator.node.setup.pauses import return_free_pages
from coordinator.runtime import runtime
from coordinator.scheduling.stage import Say, quiet
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.new_plans import days_with_outages
from gridaccord.planning.schedules.planning import DayPlans, PlanCost, PlannedDay, plan_warnings
from gridaccord.runs.day_ahead import check_sizes, plans_on_chains, store_plans, stored_plans
from gridaccord.runs.events import Events
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.stored_diagnostics import Origin, store_diagnostics
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError


@dataclass(frozen=True, slots=True)
class NextDay:
    """The plans of a day for the regions' chains, and its offers for the fleets."""

    plans: Mapping[str, DayPlan]
    offers: DayOffers
    warnings: tuple[Diagnostic, ...]
    cost: PlanCost | None = None


class DailyPlans:
    """The plans of a run whose devices need nothing from the plans of later days. `days` has those made so far."""

    def __init__(self, folder: RunFolder, market: ScenarioMarket) -> None:
        """Continue after the days that the folder has. Raises ConfigurationError."""
        self._folder = folder
        self._numbers = market.days
        self._market = replace(market, plans={})
        kept = stored_plans(folder, market, may_lack_days=True)
        self.days = [*kept[:1], *(day.after(last) for last, day in pairwise(kept))]
        self._say: Say = quiet
        coming = days_with_outages(self._market, lambda line: self._say(line), tuple(self.days))
        self._plans = DayPlans(chain(tuple(self.days), coming))
        self._planned = self._market.with_plans(self._plans)
        self._stores = [site.store for site in market.parameters.stores]
        stored = {store.name: store.targets for store in folder.stores()} if self.days else {}
        self._targets: dict[str, tuple[Target, ...]] = {
            store.name: stored.get(store.name, ())[: self.planned_intervals] for store in self._stores
        }
        if any(len(targets) != self.planned_intervals for targets in self._targets.values()):
            raise ConfigurationError(f"{folder.path / 'stores.json'}: the file is missing or damaged; restore it")

    @property
    def planned_intervals(self) -> int:
        """The number of intervals that have a plan."""
        return self._numbers[len(self.days) - 1].stop if self.days else 0

    @property
    def is_complete(self) -> bool:
        return len(self.days) == len(self._numbers)

    def offers(self) -> Iterator[DayOffers]:
        """Yield the offers of the days that are planned so far."""
        return map(self._offers_in, self._numbers[: len(self.days)])

    def plan_next(self, say: Say = quiet) -> NextDay:
        """Plan and save the next day. Raises CommitmentError, DayAheadRefused, SolverError, and what `say` raises."""
        self._say = say
        numbers = self._numbers[len(self.days)]
        day, _ = self._plans.place(self._market.intervals[numbers.start].start_s)
        # The solver has freed hundreds of MB, which the process would keep while the day trades.
        return_free_pages()
        check_sizes([day])
        outlook = self._planned.outlook()
        for name, targets in self._targets.items():
            self._targets[name] = (*targets, *(outlook.target(name, number) for number in numbers))
        self._save(day)
        return NextDay(plans_on_chains(day, self._market), self._offers_in(numbers), tuple(day.warnings), day.cost)

    def _save(self, day: PlannedDay) -> None:
        # The plans come last. After a crash before them, the day is planned again, and its targets are replaced.
        self._folder.write_stores([replace(store, targets=self._targets[store.name]) for store in self._stores])
        store_diagnostics(self._folder.path, Origin.PLANS, plan_warnings([*self.days, day]))
        store_plans(self._folder, [*self.days, day])
        self.days.append(day)

    def _offers_in(self, numbers: range) -> DayOffers:
        offers = [self._planned.parameters.planned_in(self._market.intervals[number]) for number in numbers]
        curves = {name: [Curve.of(of_interval[name]) for of_interval in offers] for name in offers[0]}
        held = {number: self._planned.held_units(number) for number in numbers}
        return DayOffers(numbers.start, curves, dict(self._targets), held)


class _Stopped(Exception):
    """Ends the planning of a run that has ended."""


class PlanningThread:
    """Plans one day ahead of the market. Its steps become events while the market waits for them."""

    def __init__(self, daily: DailyPlans, events: Events, first: int) -> None:
        """Begin with the first day that has no plan. The market begins with the interval `first`."""
        self._daily = daily
        self._events = events
        self._loop = asyncio.get_running_loop()
        self._thread = runtime().new_thread("planning")
        self._is_awaited = daily.planned_intervals == first
        self._is_stopped = False
        self._first = 0
        self._next: asyncio.Future[NextDay] | None = None
        self.go_on()

    def go_on(self) -> None:
        """Begin to plan the next day, unless one is under way or all have a plan."""
        if self._next is None and not self._daily.is_complete:
            self._first = self._daily.planned_intervals
            self._next = self._loop.run_in_executor(self._thread, self._daily.plan_next, self._say)

    async def day_from(self, number: int) -> NextDay | None:
        """Wait for the new day that begins with an interval, if one does. Raises the errors of `plan_next`."""
        if self._next is None or number != self._first:
            return None
        self._is_awaited = True
        day = await self._next
        self._is_awaited = False
        self._next = None
        expected = day.cost._asdict() if day.cost else None
        self._events.add("day_planned", number=number, warnings=[*day.warnings], expected=expected)
        return day

    async def stop(self) -> None:
        """End the planning at its next step, and wait for that."""
        self._is_stopped = True
        if self._next is not None and not self._next.cancel() and not self._next.cancelled():
            self._next.exception()  # A resumed run meets this error again.
        await asyncio.to_thread(self._thread.shutdown)

    def _say(self, step: str) -> None:
        if self._is_stopped:
            raise _Stopped
        if not runtime().is_simulated:
            self._loop.call_soon_threadsafe(self._report, step)
            return
        # A simulated computer plans within the driver's task, so the market waits, and cannot call `stop`.
        driver = asyncio.current_task()
        if driver is not None and driver.cancelling():
            raise _Stopped
        self._events.add("planning", step=step)

    def _report(self, step: str) -> None:
        if self._is_awaited and not self._is_stopped:
            self._events.add("planning", step=step)

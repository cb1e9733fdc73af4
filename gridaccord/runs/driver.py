"""Runs the intervals of a scenario one after another, injects its faults, and saves the progress."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import asdict, dataclass
from functools import partial
from itertools import starmap
from pathlib import Path
from typing import Any

from actors.backends.backend import Backend
from actors.cluster.machines.homes import elsewhere, set_hosts
from actors.regions.feeder_mail import Letters
from actors.regions.part import Part
from actors.regions.region_gateway import RegionGateway, RegionInterval
from coordinator.extensions.day_ahead.books import DayPlan, Instruction
from coordinator.interval.chain.hub_books import NAME as HUB_MODULE
from coordinator.interval.statements.changes import WAIT_MAX_S
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.responders import PlannedShares
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.file_digests import Digests, digests_in
from coordinator.node.setup.bound_files import checked_files
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home
from coordinator.runtime import runtime
from coordinator.scheduling.pricing.availability import Derate
from gridaccord.runs.committees import Committees
from gridaccord.runs.consortium import HUB, PATIENT_PACE, is_patient
from gridaccord.runs.daily_plans import DailyPlans, NextDay, PlanningThread
from gridaccord.runs.events import Events
from gridaccord.runs.grid_control import GridControl
from gridaccord.runs.losses import Losses
from gridaccord.runs.network import CATCH_UP_S, Network
from gridaccord.runs.partitions import cut_off_throughout, silent_in
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.turns import Turns, arrived_letters
from gridaccord.scenario.faults import LASTING, OUTAGES, Fault, FaultKind, faults_at
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError
from gridaccord_base.text import some_of

_BILLS_S, _BILLS_WITHOUT_READINGS_S = 120.0, 15.0
"""How long to wait for the last interval's bills.

If a chain has refused readings, the bills may never come. The run then uses the shorter timeout.
"""
_BILLS_S_PER_METER = 0.001
_BILLS_S_PER_RESOURCE = 0.05
_HUB_S = 180.0
_REST_S = 20.0
_SLOW_NODE_S = 300.0
"""At the end of a patient run, nodes get this much longer for each step. A node that needs more is broken."""
_STUCK_BLOCKS = 1_000
"""An interval takes some tens of blocks."""
_KILLS = (FaultKind.KILL_VALIDATORS, FaultKind.KILL_FLEET)
_DISHONEST = (FaultKind.BYZANTINE, FaultKind.FALSE_BILLS)
"""These faults last to the end of a run. Nodes start honest, so a resumed run causes these faults again."""
_DELAYING = (*_KILLS, FaultKind.BYZANTINE, FaultKind.PARTITION, FaultKind.DELAY)
"""From their start on, these faults explain a late curve."""
_Step = tuple[str, Callable[[], Awaitable[None]]]
"""A region, and a call of its gateway."""


@dataclass(frozen=True, slots=True)
class Run:
    """A prepared run. `times` holds each interval's start as it is written in the grid case (ISO 8601)."""

    scenario: Scenario
    folder: RunFolder
    intervals: tuple[Interval, ...]
    times: tuple[str, ...]
    parts: tuple[Part, ...]
    committees: Committees
    control: GridControl
    warnings: tuple[Diagnostic, ...] = ()
    """The diagnostics about the input, and about the plans so far."""
    outages: tuple[Fault, ...] = ()
    """The outages in the series of the case."""
    grid_changes: tuple[tuple[str, GridChange], ...] = ()
    """The other changes of the network, each with the region that announces it."""
    plans: tuple[Mapping[str, DayPlan], ...] = ()
    """The day-ahead plans of each day, by region, apart from those that `daily` has yet to make."""
    instructions: tuple[Instruction, ...] = ()
    """What the operators of all regions tell their units in real time."""
    daily: DailyPlans | None = None
    derates: tuple[Derate, ...] = ()
    """The available power that the owners of all regions declare."""
    shares: tuple[PlannedShares, ...] = ()
    """The shares in the pick-up of all regions, for the intervals that differ from the sold plan."""
    is_new: bool = False
    """True if the folders of the nodes have just been created."""

    @property
    def validators(self) -> tuple[str, ...]:
        """The organizations that run a node."""
        return self.committees.validators


class Driver:
    """Runs a prepared scenario on a backend."""

    def __init__(self, run: Run, backend: Backend, events: Events) -> None:
        self._run = run
        self._backend = backend
        self._events = events
        self._regions: Mapping[str, RegionGateway] = {}
        self._lacks_readings = False
        self._overlaps = False
        self._ending: asyncio.Future[None] | None = None
        """The end of the previous interval, whose readings are delivered while the next one trades."""
        self._slow_node_s = _SLOW_NODE_S if is_patient(run.scenario) else 0.0
        self._network = Network(run.scenario, backend, events, run.committees, CATCH_UP_S + self._slow_node_s)
        self._plans = list(run.plans)
        self._planning: PlanningThread | None = None
        self._homes = {name: run.folder.home(name) for name in run.validators}
        self._parents = run.committees.parents
        self._losses = Losses(self._parents, events, run.folder.logs)
        self._snapshots = {part.region: part.snapshots for part in run.parts}
        self._late_feeders = set[str]()
        self._step_s, self._longest_s = _limits_s(run, self._parents)
        self._extra_s = self._longest_s if is_patient(run.scenario) else 0.0
        """The further wait for the last bills and the hub. Without faults, they will come unless the run is stuck."""

    async def run(self) -> None:
        """Run the remaining intervals. Stop the backend at the end, even if the run fails."""
        run, progress = self._run, self._run.folder.progress()
        heights = dict(progress.heights) or {part.region: 1 for part in run.parts}
        # A lost feeder has no height. Its devices cannot skip intervals, so it stays out of a resumed run too.
        self._losses.feeders |= self._parents.keys() - heights.keys()
        try:
            await self._start_and_plan(progress.next_interval)
            for fault in run.scenario.faults:
                if fault.kind in _DISHONEST and fault.interval < progress.next_interval:
                    await self._cause(fault)
            opens = runtime().monotonic_s()
            for number in range(progress.next_interval, len(run.intervals)):
                try:
                    day = await self._next_day(number)
                except GridAccordError:
                    # A resumed run would meet this error again, so the day before gets its bills now.
                    await self._finish(number, heights)
                    raise
                await self._follow(day)
                await asyncio.sleep(max(0.0, opens - runtime().monotonic_s()))
                opens += self._pace_s()
                async with self._unless_stuck(number, heights):
                    heights = await self._interval(number, heights)
            await self._finish(len(run.intervals), heights)
        finally:
            if self._ending is not None:
                self._ending.cancel()
                await asyncio.gather(self._ending, return_exceptions=True)
            self._network.close()
            stopping = [] if self._planning is None else [self._planning.stop()]
            await asyncio.gather(*stopping, self._backend.stop())
        for name, home in self._homes.items():
            if place := elsewhere(home):
                self._events.add("ledgers_left", organization=name, place=str(place))

    @asynccontextmanager
    async def _unless_stuck(self, number: int, heights: Mapping[str, int]) -> AsyncIterator[None]:
        """Raise ServiceError if an interval does not end, although the chains of the regions make blocks."""
        deadline = asyncio.timeout(self._longest_s)
        try:
            async with deadline:
                yield
        except TimeoutError:
            if not deadline.expired():
                raise
            seconds = f"{self._longest_s:,.0f} {'simulated ' * runtime().is_simulated}seconds"
            chains = some_of(await self._awaited_chains(self._run.intervals[number], heights))
            problem = f"interval {number} has not ended after {seconds}, and waits for the chain of {chains}"
            raise ServiceError(f"{problem}; see {self._run.folder.logs}, and continue with --resume") from None

    async def _awaited_chains(self, interval: Interval, heights: Mapping[str, int]) -> list[str]:
        """Return the regions that should close their gates next, or the hub if all gates are closed."""
        names = [name for name in self._regions if name not in self._losses.feeders]
        are_open = [name for name in names if not await self._regions[name].has_closed_gate(interval, heights[name])]
        waiting = {self._parents.get(name) for name in are_open}
        return [name for name in are_open if name in self._parents and name not in waiting] or are_open or [HUB]

    async def _on_each(self, steps: Iterable[_Step]) -> None:
        """Take these steps at once, apart from those of lost feeders."""
        await asyncio.gather(*starmap(self._losses.unless_lost, steps))

    def _pace_s(self) -> float:
        """Return the shortest time in seconds between the openings of two intervals."""
        scenario = self._run.scenario
        return 0.0 if scenario.clock == "simulated" else scenario.interval_s or self._run.intervals[0].duration_s

    async def _start_and_plan(self, first: int) -> None:
        """Start the nodes, and meanwhile plan the day of the first interval, if that has no plan yet."""
        run = self._run
        if run.daily is not None:
            await self._backend.connect()
            self._planning = PlanningThread(run.daily, self._events, first)
        with _started([self._start()]) as (starting,), _started([self._next_day(first)]) as (planning,):
            try:
                (seconds, absent), day = await asyncio.gather(starting, planning)
            except Exception:
                # A backend can stop only what it has started, so an error in the plan waits for the nodes.
                await asyncio.wait([starting])
                raise
        await self._follow(day)
        self._events.add("chains_ready", seconds=seconds)
        for name in absent:
            self._events.add("validators_absent", organization=name, log=str(run.folder.logs / f"{name}.log"))

    async def _next_day(self, number: int) -> NextDay | None:
        day = None if self._planning is None else await self._planning.day_from(number)
        self._run.scenario.strictness.check(day.warnings if day else ())
        return day

    async def _follow(self, day: NextDay | None) -> None:
        """Give a new day to the fleets, and begin to plan the one after it."""
        if day is not None and self._planning is not None:
            self._plans.append(day.plans)
            await self._on_each((name, partial(region.follow, day.offers)) for name, region in self._regions.items())
            self._planning.go_on()

    async def _start(self) -> tuple[float, list[str]]:
        """Start the backend. Return the seconds that this took, and the organizations whose nodes do not answer."""
        run, started = self._run, runtime().monotonic_s()
        _check_files(() if run.is_new else self._homes.values())
        # An earlier part of the run may have used other machines.
        hosts = {name: run.scenario.cluster.host_of(name) for name in self._homes}
        for home in () if run.is_new else self._homes.values():
            set_hosts(home, hosts)
        self._regions = await self._backend.start(self._homes, run.parts)
        # A fault in the first interval must hit chains that already run.
        first = (self._regions[name] for name in self._backend.first_regions())
        absent = await asyncio.gather(*(region.ready(bool(run.scenario.faults)) for region in first))
        self._overlaps = all(await asyncio.gather(*(one.can_overlap() for one in self._regions.values())))
        return round(runtime().monotonic_s() - started, 3), sorted({name for names in absent for name in names})

    async def _interval(self, number: int, heights: Mapping[str, int]) -> dict[str, int]:
        run, started = self._run, runtime().monotonic_s()
        interval, silent = run.intervals[number], self._silent(number)
        self._events.add("interval_opened", interval=run.times[number], number=number, silent=[*silent])
        self._report_lasting_faults(number)
        await self._set_plans(interval)
        await self._network.enter(number)
        await self._announce(number, heights)
        cut_off = cut_off_throughout(run.committees, run.scenario.faults, number)
        has_deadline = run.scenario.faults or "step_s" in run.scenario.market.model_fields_set
        patience_s = self._step_s if has_deadline else WAIT_MAX_S
        control = partial(run.control.real_power, number, events=self._events)
        absent = silent, cut_off, patience_s, self._losses
        turns = Turns(self._regions, self._parents, interval, heights, *absent, control, bool(run.scenario.faults))
        with _started(turns.trade(name, overlaps=self._overlaps) for name in self._regions) as work:
            await self._inject(faults_at(run.scenario.faults, number))
            done = [one for one in await asyncio.gather(*work) if one]
        self._report_late(number, turns.late)
        await self._end_previous()
        self._ending = asyncio.ensure_future(self._end(number, done, started))
        if not self._overlaps:
            await self._end_previous()
        return {one.region: one.height for one in done}

    def _report_late(self, number: int, feeders: Sequence[str]) -> None:
        is_scripted = any(fault.kind in _DELAYING and fault.interval <= number for fault in self._run.scenario.faults)
        for feeder in feeders:
            self._events.add("curve_missing", region=feeder, number=number)
            if not (is_scripted or feeder in self._late_feeders):
                self._late_feeders.add(feeder)
                self._events.add("feeder_late", region=feeder, number=number)

    async def _end_previous(self) -> None:
        ending, self._ending = self._ending, None
        if ending is not None:
            await ending

    async def _end(self, number: int, traded: Sequence[RegionInterval], started: float) -> None:
        """Deliver the readings that are left. Only then is the interval saved, so a resumed run loses none."""
        offers_first = not self._pace_s() and number + 1 < len(self._run.intervals)

        async def delivered(one: RegionInterval) -> RegionInterval:
            if not one.undelivered:
                return one
            deliver = partial(self._regions[one.region].deliver, one.undelivered, one.height, offers_first)
            outcome = await self._losses.unless_lost(one.region, deliver)
            return one if outcome is None else one.after(outcome)

        with _started(map(delivered, traded)) as work:
            done = await asyncio.gather(*work)
        self._lacks_readings |= any(one.refused for one in done)
        self._snapshots |= {one.region: one.snapshots for one in done}
        reached = {one.region: one.height for one in done if one.region not in self._losses.feeders}
        self._run.folder.save_interval(number, reached, self._snapshots)
        self._report_interval(number, done, runtime().monotonic_s() - started)

    async def _set_plans(self, interval: Interval) -> None:
        """Put the plans that begin with this interval on the regions' chains."""
        plans = [pair for day in self._plans for pair in day.items() if pair[1].day.start_s == interval.start_s]
        orders = self._run.instructions, self._run.derates, self._run.shares
        await self._on_each((name, partial(self._regions[name].set_plan, plan, *orders)) for name, plan in plans)

    def _silent(self, number: int) -> list[str]:
        """Return the regions that are silent in this interval."""
        named = silent_in(self._run.scenario.faults, number)
        return [region for region in self._regions if region in named]

    async def _announce(self, number: int, heights: Mapping[str, int]) -> None:
        """Announce the outages and other changes of the grid that begin in the interval after this one.

        A region announces them before it closes this interval's gate. If a resumed run finds that gate closed, it must
        not repeat them: the next gate may be closed too, and the chain would move them to a later interval.
        """

        async def unless_closed(name: str, announce: Callable[[], Awaitable[None]]) -> None:
            if not await self._regions[name].has_closed_gate(self._run.intervals[number], heights[name]):
                await announce()

        for name, announce in (*self._outages(number + 1), *self._grid_changes(number)):
            await self._losses.unless_lost(name, partial(unless_closed, name, announce))

    def _outages(self, number: int) -> Iterator[_Step]:
        """Yield the outages that begin in interval `number`. Each cuts one tie-line or isolates a whole region."""
        starts = dict(enumerate(interval.start_s for interval in self._run.intervals))
        for fault in faults_at((*self._run.scenario.faults, *self._run.outages), number):
            if fault.kind in OUTAGES and fault.region is not None and number in starts:
                until_s = starts.get(number + fault.intervals)
                yield fault.region, partial(self._regions[fault.region].open_ties, starts[number], until_s, fault.line)

    def _grid_changes(self, number: int) -> Iterator[_Step]:
        """Yield the changes that begin in the next interval. Those of the first interval cannot come earlier."""
        starts_s = [one.start_s for one in self._run.intervals[number + 1 if number else 0 : number + 2]]
        for region, change in self._run.grid_changes:
            if change.from_s in starts_s:
                yield region, partial(self._regions[region].change_grid, change)

    def _report_lasting_faults(self, number: int) -> None:
        for fault in self._run.scenario.faults:
            if fault.kind in LASTING and number in (fault.interval, fault.interval + fault.intervals):
                kind = "fault" if number == fault.interval else "recovered"
                self._events.add(kind, fault=fault.kind, target=fault.target, number=number)

    async def _inject(self, faults: Sequence[Fault]) -> None:
        for fault in faults:
            if fault.kind in (*_KILLS, *_DISHONEST):
                self._events.add("fault", fault=fault.kind, target=fault.target, number=fault.interval)
                await self._cause(fault)

    async def _cause(self, fault: Fault) -> None:
        backend = self._backend
        if fault.kind is FaultKind.KILL_VALIDATORS and fault.validators is not None:
            await backend.kill_validators(fault.validators)
        elif fault.kind is FaultKind.BYZANTINE and fault.validators is not None:
            await backend.turn_byzantine(fault.validators)
        elif fault.kind is FaultKind.KILL_FLEET and fault.region is not None:
            await backend.kill_fleet(fault.region)
        elif fault.kind is FaultKind.FALSE_BILLS and fault.region is not None and fault.factor is not None:
            await backend.collude(fault.region, fault.factor, self._run.intervals[fault.interval].start_s)

    def _report_interval(self, number: int, done: Sequence[RegionInterval], seconds: float) -> None:
        run = self._run
        for one in done:
            for refused in one.refused:
                fields = {"device": refused.device, "reason": refused.reason}
                self._events.add("refused_readings", region=one.region, number=number, **fields)
            for refusal in one.not_obeyed:
                fields = {"resource": refusal.resource, "reason": refusal.reason.value, "detail": refusal.detail}
                self._events.add("refused_dispatch", region=one.region, number=number, **fields)
        phases = [asdict(one.phases) for one in done]
        slowest = {name: round(max(phase[name] for phase in phases), 3) for name in phases[0]}
        areas = {one.region: one for one in done if one.region not in self._parents}
        coupled = [one for one in areas.values() if one.is_coupled]
        self._events.add(
            "interval_ended",
            interval=run.times[number],
            number=number,
            seconds=round(seconds, 3),
            phases=slowest,
            rounds=max((one.rounds for one in coupled), default=0),
            attempts=max((one.attempts for one in coupled), default=0),
            alone=[one.region for one in done if not one.is_coupled],
            prices_per_mwh={name: one.lmp for name, one in areas.items()},
            demand_mw=round(sum(one.demand_mw for one in done), 3),
            traded_mw=round(sum(max(0.0, one.exported_mw) for one in areas.values()), 3),
            readings=sum(one.readings for one in done),
        )

    async def _finish(self, count: int, heights: Mapping[str, int]) -> None:
        """Wait until the first `count` intervals are billed and settled, on the ledgers of all organizations."""
        last = self._run.intervals[count - 1]
        # Lingering saves blocks, and costs no real time on a simulated computer.
        with _started(map(self._backend.hurry, () if runtime().is_simulated else self._run.validators)):
            await self._end_previous()
            await self._network.enter(count)
            await self._bills(last, heights)
            await self._settlement(last)
        await self._network.catch_up()

    async def _settlement(self, last: Interval) -> None:
        """Wait until the hub has ended the last interval, and no letter of a feeder is on its way.

        A payment can pass from a feeder through the hub to another feeder, so both must be at rest together.
        """
        letters = await self._letters()
        while True:
            await self._hub_settlement(last)
            # A gateway sees neither the payments of other regions, nor those that nodes have yet to send.
            await self._network.come_to_rest()
            before = letters
            letters = await self._letters()
            if letters is None or letters == before:
                return

    async def _letters(self) -> Mapping[str, Letters] | None:
        """Return the latest letters once all have arrived, or None if some stay out."""
        patience_s = self._slow_node_s or self._step_s
        letters, late = await arrived_letters(self._regions, self._parents, patience_s, self._losses)
        for feeder in late:
            self._events.add("bills_open", region=feeder, reason="a letter to or from its parent has not arrived")
        return None if late else letters

    async def _hub_settlement(self, last: Interval) -> None:
        """Wait until the hub has ended the last interval. Raises ServiceError if it does not."""
        try:
            async with asyncio.timeout(_HUB_S + self._run.scenario.market.step_s + self._extra_s):
                watching = (name for name in self._backend.first_regions() if name not in self._parents)
                rest_s = _REST_S + self._slow_node_s
                await self._on_each((name, partial(self._regions[name].settled, last, rest_s)) for name in watching)
        except TimeoutError:
            remedy = f"see {self._run.folder.logs}, and continue with --resume"
            raise ServiceError(f"the hub has not ended the last interval; {remedy}") from None

    async def _bills(self, last: Interval, heights: Mapping[str, int]) -> None:
        """Wait, with a timeout, until every region has billed the last interval."""
        started = runtime().monotonic_s()
        longest_s = _BILLS_WITHOUT_READINGS_S if self._lacks_readings else _BILLS_S + self._extra_s
        longest_s += _BILLS_S_PER_METER * sum(len(part.meter_keys) for part in self._run.parts)
        longest_s += _BILLS_S_PER_RESOURCE * sum(
            len(fleet.entries) for part in self._run.parts for fleet in part.fleets
        )
        hint = ", perhaps because readings were refused" if self._lacks_readings else " (see the logs of its nodes)"
        # A region that only carries power has nothing to bill.
        billing = [part.region for part in self._run.parts if any(fleet.entries for fleet in part.fleets)]
        billing = [name for name in dict.fromkeys((*billing, *self._parents.values())) if name in heights]
        waiting = {name: partial(self._regions[name].billed, last, heights[name]) for name in billing}
        tasks = {name: asyncio.ensure_future(self._losses.unless_lost(name, one)) for name, one in waiting.items()}
        _, late = await asyncio.wait(tasks.values(), timeout=longest_s, return_when=asyncio.FIRST_EXCEPTION)
        for task in late:
            task.cancel()
        await asyncio.gather(*(task for task in tasks.values() if task not in late))
        for name, task in tasks.items():
            if task in late:
                self._events.add("bills_open", region=name, reason=f"no bill came within {longest_s:.0f} s{hint}")
        self._events.add("bills_made", seconds=round(runtime().monotonic_s() - started, 3))


def _check_files(homes: Iterable[Path]) -> None:
    """Raise FileChanged for a file that a node would refuse. The run would otherwise wait minutes for that node."""
    digests: dict[str, Digests] = {}
    for folder in (genesis.parent for home in homes for genesis in home.glob("chains/*/genesis.json")):
        if folder.name not in digests:
            parameters: Any = Home(folder.parents[1]).genesis(folder.name).content["parameters"]
            digests[folder.name] = digests_in(parameters)
        checked_files(folder, digests[folder.name])


def _limits_s(run: Run, feeders: Container[str]) -> tuple[int, float]:
    """Return the hub's `step_s`, and a time within which an interval ends, also if the hub waits for each region."""
    home = Home(next(part.home for part in run.parts if part.region not in feeders))
    chains = (*home.settings.chains, *home.settings.follows)
    hub = next(genesis for chain in chains if (genesis := home.genesis(chain.name)).has_module(HUB_MODULE))
    modules: Any = hub.content["modules"]
    step_s, absent_s = (modules[HUB_MODULE][key] for key in ("step_s", "absent_s"))
    waits_s = len(run.parts) * max((wait_s for wait_s in (step_s, absent_s) if wait_s < WAIT_MAX_S), default=0)
    block_ms = max(max(one.pace.heartbeat_ms, one.pace.minimum_interval_ms) + one.pace.delay_ms for one in chains)
    # The hub's waits count at most a second for each block. Only real machines need time to compute.
    shortest_ms = 1000 if runtime().is_simulated else PATIENT_PACE["heartbeat_ms"]
    return step_s, (_STUCK_BLOCKS + waits_s) * max(shortest_ms, block_ms) / 1000


@contextmanager
def _started[Result](steps: Iterable[Awaitable[Result]]) -> Iterator[list[asyncio.Task[Result]]]:
    """Start some steps, and cancel those that still run when the block ends."""
    work = [asyncio.ensure_future(step) for step in steps]
    try:
        yield work
    finally:
        for task in work:
            task.cancel()

"""Delays and cuts the links between organizations, as the scenario demands, and waits for nodes that lag."""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress

from actors.backends.backend import Backend
from actors.cluster.settings import Cluster
from gridaccord.runs import codes
from gridaccord.runs.committees import Committees
from gridaccord.runs.events import Events
from gridaccord.runs.partitions import Partition
from gridaccord.scenario.faults import Fault, FaultKind
from gridaccord.scenario.scenario import PACE_KEYS, Scenario
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import some_of, suggestion

CATCH_UP_S = 30.0
_LOOK_S = 0.2
_FIRST_LOOK_S = 0.05
"""The pause between two looks at nodes that seem to be at rest. Busy nodes get the longer one."""
_PARTING = (FaultKind.PARTITION, FaultKind.SILENT)


def check_network_faults(scenario: Scenario, committees: Committees) -> None:
    """Raise ConfigurationError if a fault names an unknown organization, or if a partition could never end."""
    if problem := scenario.cluster.misfit(committees.organizations):
        raise ConfigurationError(problem)
    known = committees.validators
    untimed = [one for one in scenario.faults if one.kind in _PARTING and one.seconds is None]
    for number, fault in enumerate(scenario.faults):
        place, named = f"faults[{number}].organizations", set(fault.organizations or ())
        if unknown := min(named - {*known}, default=None):
            raise ConfigurationError(f"{place}: there is no organization {unknown}{suggestion(unknown, known)}")
        if fault.kind is FaultKind.PARTITION and named == {*known}:
            raise ConfigurationError(f"{place}: no organization is left on the other side; list only one side")
        together = Partition(committees, [other for other in untimed if other.lasts(fault.interval)])
        if fault in untimed and (problem := together.obstacle() or _without_price(committees, together, fault)):
            remedy = "add `seconds` to end the partition"
            place = place if named else f"faults[{number}]"
            raise ConfigurationError(f"{place}: {problem}, so interval {fault.interval} cannot end; {remedy}")


def _without_price(committees: Committees, partition: Partition, fault: Fault) -> str:
    """Return a problem if a feeder is cut off before its first instruction, whose price it would go on with."""
    feeders = [] if fault.interval else [name for name in partition.cut_off() if name in committees.parents]
    return f"{some_of(feeders)} would never get a price from the parent" if feeders else ""


def network_warnings(scenario: Scenario, committees: Committees) -> list[Diagnostic]:
    """Return a warning for each timeout that is too short for the delay, and for each setting without an effect."""
    peers = committees.peers()
    if links := [(name, other) for name, others in peers.items() for other in others]:
        return [*_about_timeouts(scenario, links), *_about_places(scenario.cluster, links)]
    places = ["cluster.delay_ms"] if scenario.cluster.delay_ms else []
    between = (FaultKind.DELAY, FaultKind.BYZANTINE)
    places += [f"faults[{number}]" for number, fault in enumerate(scenario.faults) if fault.kind in between]
    problem = "has no effect, because one organization sends no messages to others"
    return [codes.UNUSED_NETWORK_SETTING(f"{place} {problem}", [place]) for place in places]


def _about_timeouts(scenario: Scenario, links: Collection[tuple[str, str]]) -> Iterator[Diagnostic]:
    delays = [fault for fault in scenario.faults if fault.kind is FaultKind.DELAY]
    together = [[other for other in delays if other.lasts(fault.interval)] for fault in delays]
    slowest_s = max((link_delay_s(scenario, faults, *link) for faults in together for link in links), default=0)
    effect = "so validators ask again for blocks that are still on their way, and may give up on them"
    for pace in PACE_KEYS:
        key = f"{pace}.delay_ms"
        expected_ms = getattr(scenario, pace).delay_ms
        if expected_ms < scenario.cluster.longest_delay_ms:
            yield codes.TIMEOUT_BELOW_DELAY(f"{key} is below cluster.delay_ms, {effect}", [key], "raise it")
        elif expected_ms / 1000 < slowest_s:
            problem = f"{key} is {expected_ms}, but a fault delays links by up to {slowest_s * 1000:.0f} ms in all"
            yield codes.FAULT_BEYOND_TIMEOUT(f"{problem}, {effect}", [key], "raise it, unless you study the timeouts")


def _about_places(cluster: Cluster, links: Collection[tuple[str, str]]) -> Iterator[Diagnostic]:
    ends = ({*map(cluster.place_of, link)} for link in links if cluster.delay_between_ms(*link) is None)
    # Within one place, messages take no time unless the scenario says so.
    if pairs := sorted({" to ".join(sorted(places)) for places in ends if len(places) > 1}):
        problem = f"cluster.delay_ms lacks {some_of(pairs)}, so those messages take no time"
        yield codes.LINK_WITHOUT_DELAY(problem, pairs, "give each pair a delay, or 0")
    if unused := sorted(cluster.places.keys() - cluster.named_ends):
        yield codes.UNUSED_NETWORK_SETTING(f"cluster.places: no delay is given for {some_of(unused)}", unused)


def link_delay_s(scenario: Scenario, faults: Collection[Fault], one: str, other: str) -> float:
    """Return the one-way delay between two organizations during these faults. It is infinite if the link is cut."""
    delay_ms = scenario.cluster.delay_between_ms(one, other) or 0
    for fault in faults:
        ends = len({one, other} & {*(fault.organizations or ())})
        if fault.kind is FaultKind.PARTITION and ends == 1:
            return math.inf
        if ends:
            delay_ms += fault.delay_ms or 0
    return delay_ms / 1000


class Network:
    """The links between the nodes of a run."""

    def __init__(
        self,
        scenario: Scenario,
        backend: Backend,
        events: Events,
        committees: Committees,
        catch_up_s: float = CATCH_UP_S,
    ) -> None:
        """The waits for nodes end after `catch_up_s` without progress."""
        self._catch_up_s = catch_up_s
        self._scenario = scenario
        self._committees = committees
        self._was_cut_off = False
        self._backend = backend
        self._events = events
        self._coming = {place: fault for place, fault in enumerate(scenario.faults) if fault.organizations}
        self._active: dict[int, Fault] = {}
        self._is_used = bool(self._coming or scenario.cluster.delay_ms)
        self._timers: list[asyncio.Task[None]] = []
        self._number = 0

    async def enter(self, number: int) -> None:
        """Begin and end the faults for the interval with this number."""
        self._number = number
        for place, fault in tuple(self._active.items()):
            if not fault.lasts(number):
                self._end(place)
        if self._was_cut_off:
            # A run has no pause between intervals, in which a region would find its hub again.
            await self._apply()
            await self.catch_up()
        for place, fault in tuple(self._coming.items()):
            if fault.lasts(number):
                self._active[place] = self._coming.pop(place)
                self._events.add("fault", fault=fault.kind, target=fault.target, number=number)
                if fault.seconds is not None:
                    self._timers.append(asyncio.create_task(self._end_after(place, fault.seconds)))
        self._was_cut_off = bool(self._partition().cut_off())
        await self._apply()

    async def catch_up(self) -> None:
        """Wait until each node that reaches a quorum has stored the blocks that are final now.

        A quorum does not wait for a slow node. If that node takes too long here too, the verification names its gap.
        """
        names = self._committees.validators
        with suppress(TimeoutError):
            async with asyncio.timeout(self._catch_up_s) as deadline:
                heights = await self._heights(names)
                highest = Counter[str]()
                for of_node in heights.values():
                    highest |= Counter(of_node)
                fewest_missing = math.inf
                while missing := self._missing_blocks(heights, highest):
                    # Many nodes on a core need long, so the time counts from their last progress.
                    if missing.total() < fewest_missing:
                        fewest_missing = missing.total()
                        deadline.reschedule(asyncio.get_running_loop().time() + self._catch_up_s)
                    await asyncio.sleep(_LOOK_S)
                    heights = await self._heights([*missing])

    async def come_to_rest(self) -> None:
        """Wait until no node has anything to send to a chain, or until the busy nodes make no more progress.

        A block can bring new work to the nodes that still lack it, so all must be idle before and after they catch up.
        """
        names = self._committees.validators
        seen = set[tuple[bool, ...]]()
        idle_looks = 0
        look_s = _FIRST_LOOK_S
        with suppress(TimeoutError):
            async with asyncio.timeout(self._catch_up_s) as deadline:
                while idle_looks < 2:
                    await self.catch_up()
                    await asyncio.sleep(look_s)
                    are_busy = tuple(await asyncio.gather(*map(self._backend.has_due_work, names)))
                    idle_looks = 0 if any(are_busy) else idle_looks + 1
                    look_s = _FIRST_LOOK_S if idle_looks else _LOOK_S
                    if are_busy not in seen:
                        seen.add(are_busy)
                        deadline.reschedule(asyncio.get_running_loop().time() + self._catch_up_s)

    async def _heights(self, names: Sequence[str]) -> dict[str, dict[str, int]]:
        return dict(zip(names, await asyncio.gather(*map(self._backend.heights, names)), strict=True))

    def _missing_blocks(self, heights: Mapping[str, Mapping[str, int]], highest: Counter[str]) -> Counter[str]:
        """Return how many blocks each organization lacks, of those that it can get."""
        partition = self._partition()
        missing = Counter[str]()
        for name, of_node in heights.items():
            for chain, height in of_node.items():
                if height < highest[chain] and partition.reaches_quorum(name, chain):
                    missing[name] += highest[chain] - height
        return missing

    def _partition(self) -> Partition:
        return Partition(self._committees, [*self._active.values()])

    def close(self) -> None:
        """Stop the timers."""
        for timer in self._timers:
            timer.cancel()

    async def _end_after(self, place: int, seconds: float) -> None:
        await asyncio.sleep(seconds)
        self._end(place)
        await self._apply()

    def _end(self, place: int) -> None:
        if fault := self._active.pop(place, None):
            self._events.add("recovered", fault=fault.kind, target=fault.target, number=self._number)

    async def _apply(self) -> None:
        if not self._is_used:
            return
        scenario, faults = self._scenario, self._active.values()
        for one, others in self._committees.peers().items():
            await self._backend.impair(one, {other: link_delay_s(scenario, faults, one, other) for other in others})

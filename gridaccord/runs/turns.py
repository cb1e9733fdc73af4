"""The order in which the regions of a run trade an interval. On live nodes, the clock gives this order.

A parent closes its gate after the curves of its feeders have arrived. It reads its meters after the feeders' devices
have run. Silent regions close their gates only after the market above them has gone on.

If the schedules may not add up, all devices wait until the grid's control has seen all of them.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial

from actors.regions.feeder_mail import Letters
from actors.regions.region_gateway import Intention, RealPower, RegionGateway, RegionInterval
from coordinator.interval.statements.topics import Interval
from coordinator.runtime import runtime
from gridaccord.runs.losses import Losses
from gridaccord_base.grouping import grouped

_LOOK_S = 0.2
_LOOK_FOR_LOST_S = 60.0
"""A parent that waits for curves learns after this time that a feeder is lost."""


class Turns:
    """One interval. Call `trade` for all regions at once. `parents` has the parent of each bidding feeder."""

    def __init__(
        self,
        regions: Mapping[str, RegionGateway],
        parents: Mapping[str, str],
        interval: Interval,
        heights: Mapping[str, int],
        silent: Sequence[str],
        cut_off: Collection[str],
        patience_s: float,
        losses: Losses,
        control: Callable[[Mapping[str, Intention]], Mapping[str, RealPower]],
        has_faults: bool,
    ) -> None:
        """A parent waits for feeders that are not `silent`, `cut_off` or lost, until none has bid for `patience_s`."""
        self._control = control
        self._needs_control = True if has_faults or losses.feeders else None
        """Without faults, the first schedule of a hub's region decides for all regions."""
        self._has_decided = asyncio.Event()
        self._intentions: dict[str, Intention] = {}
        self._real: Mapping[str, RealPower] | None = None
        self._absent = {*silent, *cut_off}
        self._losses = losses
        self._regions = regions
        self._parents = parents
        self._feeders_in = grouped((parent, feeder) for feeder, parent in parents.items())
        self._interval = interval
        self._heights = heights
        self._silent = silent
        self._patience_s = patience_s
        self._areas = [name for name in regions if name not in parents and name not in silent]
        self._has_curves = defaultdict[str, asyncio.Event](asyncio.Event)
        self._has_schedule = defaultdict[str, asyncio.Event](asyncio.Event)
        self._has_intention = defaultdict[str, asyncio.Event](asyncio.Event)
        self._has_traded = defaultdict[str, asyncio.Event](asyncio.Event)
        self._heads_w: dict[str, int] = {}
        self.late: list[str] = []
        """The feeders for whose curves a parent has waited in vain."""

    async def trade(self, name: str, *, overlaps: bool) -> RegionInterval | None:
        """Run the interval in a region when its turn has come. If it `overlaps`, leave the readings undelivered.

        Return None for a lost feeder.
        """
        result = await self._losses.unless_lost(name, partial(self._trade, name, overlaps))
        self._has_curves[name].set()
        self._has_intention[name].set()
        self._has_traded[name].set()
        return result

    async def _trade(self, name: str, overlaps: bool) -> RegionInterval:
        gateway = self._regions[name]
        feeders = self._feeders_in.get(name, [])
        await self._wait_for_curves(name, [feeder for feeder in feeders if feeder not in self._absent])
        await self._wait_for_gate(name)
        is_coupled = await gateway.clear(self._interval, self._heights[name])
        self._has_schedule[name].set()
        if name in self._parents:
            await self._has_decided.wait()
        elif self._needs_control is None:
            self._needs_control = bool(self.late) or not is_coupled
        self._has_decided.set()
        real = await self._balanced(name) if self._needs_control else None
        await _all_of(self._has_traded, feeders)
        step = gateway.trade if overlaps else gateway.run_interval
        # The devices of a lost feeder do not run, so nothing flows at its head.
        heads_w = {feeder: self._heads_w.get(feeder, 0) for feeder in feeders}
        result = await step(self._interval, self._heights[name], heads_w, real)
        if result.head_w is not None:
            self._heads_w[name] = result.head_w
        return result

    async def _balanced(self, name: str) -> RealPower:
        self._intentions[name] = await self._regions[name].intention(self._interval, self._heights[name])
        self._has_intention[name].set()
        await _all_of(self._has_intention, self._regions)
        if self._real is None:
            running = (region for region in self._regions if region not in self._losses.feeders)
            self._real = self._control({region: self._intentions[region] for region in running})
        return self._real[name]

    async def _wait_for_curves(self, name: str, feeders: Sequence[str]) -> None:
        # A feeder that waits for its own streets is not late.
        await _all_of(self._has_curves, feeders)
        waited_s = 0.0
        while (feeders := [one for one in feeders if one not in self._losses.feeders]) and waited_s < self._patience_s:
            look_s = min(_LOOK_FOR_LOST_S, self._patience_s - waited_s)
            missing = await self._regions[name].missing_curves(self._interval, self._heights[name], feeders, look_s)
            waited_s = look_s + (waited_s if missing == feeders else 0.0)
            feeders = missing
        self.late += feeders
        self._has_curves[name].set()

    async def _wait_for_gate(self, name: str) -> None:
        if name in self._parents:
            if name in self._silent:
                await self._has_schedule[self._parents[name]].wait()
        elif name in self._silent:
            # By then the hub has excluded the region, so it clears its own market.
            before = (other for other in self._silent[: self._silent.index(name)] if other not in self._parents)
            await _all_of(self._has_schedule, (*self._areas, *before))
        else:
            # The hub would exclude an area that waits for its feeders much longer than the others do.
            await _all_of(self._has_curves, (area for area in self._areas if area in self._feeders_in))


async def _all_of(events: Mapping[str, asyncio.Event], names: Iterable[str]) -> None:
    for name in names:
        await events[name].wait()


async def arrived_letters(
    regions: Mapping[str, RegionGateway], parents: Mapping[str, str], patience_s: float, losses: Losses
) -> tuple[dict[str, Letters], list[str]]:
    """Wait until each feeder and its parent have read each other's latest letters, while any letter arrives.

    Return the letters by region, and the feeders that are still waiting for one, or whose parent is. Lost feeders
    count in neither.
    """
    names = [*dict.fromkeys((*parents, *parents.values()))]
    letters: dict[str, Letters] = {}
    deadline = 0.0
    while True:
        before = letters
        found = await asyncio.gather(*(losses.unless_lost(name, regions[name].letters) for name in names))
        letters = {name: one for name, one in zip(names, found, strict=True) if one and name not in losses.feeders}
        if letters != before:
            deadline = runtime().monotonic_s() + patience_s
        pairs = ((name, parent) for name, parent in parents.items() if name in letters)
        late = [name for name, parent in pairs if letters[name].parent != letters[parent].feeders[name][::-1]]
        if not late or runtime().monotonic_s() > deadline:
            return letters, late
        await asyncio.sleep(runtime().pause_s(_LOOK_S))

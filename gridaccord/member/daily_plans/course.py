"""The time before a day, as a region's chain knows it: by its bills, or else its schedules, or else its plans."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from coordinator.extensions.day_ahead.books import DayAhead, DayPlan
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import PREFIX, SCHEDULE_KEY, SUSPENDED_KEY
from coordinator.interval.chain.region_records import Parameters, Position
from coordinator.interval.statements.topics import Interval
from coordinator.node.network.node_calls import NodeCalls
from gridaccord.scenario.cases import SECONDS_PER_HOUR

_RECALLED_S = 50 * SECONDS_PER_HOUR
_RECALLED_INTERVALS = 600
_METER_ROUNDING_WH = 2


@dataclass(frozen=True)
class Course:
    """`plans` has those that begin before the day, in order. `schedules` has the recent ones, by their start."""

    parameters: Parameters
    books: DayAhead
    plans: Sequence[DayPlan]
    schedules: Mapping[int, Mapping[str, Position]]
    suspended_s: frozenset[int]
    """The starts of the schedules that were made without the other regions."""

    @staticmethod
    async def read(calls: NodeCalls, region: RegionIntervals, books: DayAhead, day: Interval) -> Course:
        """Read the recent schedules. Raises CallFailed."""
        parameters = region.parameters
        length_s = parameters.duration_s
        count = min(-(-_RECALLED_S // length_s), _RECALLED_INTERVALS)
        starts_s = range(parameters.opens_s, region.first_open_s, length_s)[-count:]
        intervals = [Interval(start_s, length_s) for start_s in starts_s]
        prefixes = (PREFIX + SCHEDULE_KEY + interval.encode() for interval in intervals)
        recent = RegionIntervals.of(await calls.view(PREFIX + SUSPENDED_KEY, *prefixes))
        suspended_s = frozenset(interval.start_s for interval in intervals if recent.is_suspended(interval))
        schedules = {interval.start_s: rows for interval in intervals if (rows := recent.positions(interval))}
        plans = (books.plan(earlier) for earlier in books.days() if earlier.start_s < day.start_s)
        return Course(parameters, books, list(filter(None, plans)), schedules, suspended_s)

    def steps(self, from_s: int, until_s: int) -> Iterator[Interval]:
        """Yield the market's intervals between two times. The first may be a part of one."""
        length_s = self.parameters.duration_s
        while from_s < until_s:
            step = Interval(from_s, length_s - (from_s - self.parameters.opens_s) % length_s)
            yield step
            from_s = step.end_s

    def last_plan(self, name: str) -> DayPlan | None:
        """Return the last plan with a unit or store."""
        return next((planned for planned in reversed(self.plans) if name in planned.names), None)

    def real_w(self, name: str, step: Interval) -> int | None:
        """Return a resource's metered or else its scheduled power, if it has a schedule."""
        length_s = self.parameters.duration_s
        position = self.schedules.get(step.end_s - length_s, {}).get(name)
        if position is None:
            return None
        deviation_wh = abs(position.metered_wh - position.power_w * length_s / SECONDS_PER_HOUR)
        if position.version and not position.substituted and deviation_wh > _METER_ROUNDING_WH:
            return position.metered_wh * SECONDS_PER_HOUR // length_s
        return position.power_w

    def planned(self, name: str, step: Interval) -> tuple[bool, int | None] | None:
        """Return whether a unit or store is to be on, and its power, if it follows a plan or an instruction."""
        for planned in self.plans:
            if planned.day.start_s <= step.start_s < planned.day.end_s and name in planned.names:
                released = self.books.released(planned.day, name)
                if released and released.start_s <= step.start_s:
                    return None
                number = (step.start_s - planned.day.start_s) // planned.assets.duration_s
                place = planned.names.index(name)
                units = planned.plan.units
                if place < len(units):
                    instructed_on = self._instructed_on.get((name, step.end_s), units[place].on[number])
                    if instructed_on != units[place].on[number]:
                        return instructed_on, None
                    return units[place].on[number], units[place].power_w[number]
                return True, planned.plan.stores[place - len(units)][number]
        return None

    @cached_property
    def _instructed_on(self) -> dict[tuple[str, int], bool]:
        """The latest instructions, by the unit and the end of the interval."""
        return {
            (order.resource, step.end_s): order.on
            for planned in self.plans
            for order in self.books.instructions(planned.day)
            for step in self.steps(order.start_s, order.end_s)
        }

    def has_failed(self, name: str) -> bool:
        """Return whether a unit was released from the last plan, and has offered nothing since."""
        released = self.books.released(self.plans[-1].day, name) if self.plans else None
        if released is None:
            return False
        last_s = max(self.schedules, default=0)
        position = self.schedules[last_s].get(name) if last_s >= released.start_s else None
        return position is None or position.available_w <= 0

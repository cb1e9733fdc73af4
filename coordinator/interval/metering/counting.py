"""The energy that each meter counted in a period, from its readings and its log.

Readings and events are marks on a meter's time line, and the energy between two neighbouring marks is known. If a
period begins or ends between two marks, that energy is spread evenly over their time. The shares are rounded so that
they add up exactly. Periods follow each other without gaps, so every watt-hour belongs to exactly one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from sys import intern

from coordinator.interval.chain.region.books import Period
from coordinator.interval.chain.region.ceilings import MarketMeters
from coordinator.interval.metering.energy import Meters, RegistersWh
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.meter_log import UNEVENTFUL, Happened, Life, Mark, MeterFacts, logs
from coordinator.ledger.machine.view import View

AroundWh = Callable[[Sequence[str], int], Mapping[str, Mapping[int, int]]]
"""A function that returns each device's nearest registers on both sides of a time, keyed by their times."""


@dataclass(slots=True)
class Counted:
    """The energy of the meters for which it is known.

    For meters in `spread`, the total is measured, but the share of this interval is an estimate. Meters in `held` have
    marks that contradict each other or the ceiling.
    """

    energy_wh: dict[str, int] = field(default_factory=dict)
    spread: set[str] = field(default_factory=set)
    held: set[str] = field(default_factory=set)

    def renew(self, devices: Collection[str], again: Counted) -> None:
        """Replace the results of some devices with those of a new count."""
        for name in devices:
            self.energy_wh.pop(name, None)
        self.energy_wh |= again.energy_wh
        self.spread = self.spread.difference(devices) | again.spread
        self.held = self.held.difference(devices) | again.held

    @property
    def measured_wh(self) -> dict[str, int]:
        """The energy of the meters that have marks at both ends of the interval."""
        found = self.energy_wh.copy()
        for name in self.spread:
            found.pop(name, None)
        return found


class Counting:
    """Counts energy by the logs and ceilings in one state of a region's chain.

    `newest_s` has the time of each device's last reading, as far as `add_marks` has learned it. It saves most searches
    in the ledger. Whoever calls `add_marks` must therefore call it for all new readings.
    """

    def __init__(
        self, view: View, registers_wh: RegistersWh, around_wh: AroundWh | None = None, earlier: Counting | None = None
    ) -> None:
        """`earlier` counted in an earlier state. This object takes over what it has learned."""
        self.newest_s: dict[str, int] = {} if earlier is None else earlier.newest_s
        self._registers_wh = registers_wh
        self._around_wh = around_wh or (lambda devices, at_s: {})
        self._ceilings: MarketMeters = MarketMeters(view, None if earlier is None else earlier._ceilings)
        self._no_ceilings = MeterFacts(view)
        self.logs = logs(view)
        self._lives = {name: log.life for name, log in self.logs.items() if log.entries}

    def count(self, devices: Sequence[str], interval: Interval, period: Period | None = None) -> Counted:
        """Return the energy in an interval's period. Without a period, nothing is spread and no ceiling applies."""
        from_s, until_s = interval.start_s if period is None else period.from_s, interval.end_s
        facts, reach_s = (self._no_ceilings, 0) if period is None else (self._ceilings, period.reach_s)
        devices = [name for name in devices if self.newest_s.get(name, until_s) >= until_s or name in self._lives]
        first, last = self._registers_wh(devices, from_s), self._registers_wh(devices, until_s)
        counted, others = Counted(), []
        for name, most_wh in zip(devices, facts.most_each_wh(devices, from_s, until_s), strict=True):
            if name in self._lives or name not in first or name not in last or from_s < interval.start_s:
                others.append(name)
            elif 0 <= last[name] - first[name] <= most_wh:
                counted.energy_wh[name] = last[name] - first[name]
            else:
                counted.held.add(name)
        oldest_s, ends = interval.start_s - reach_s, ((from_s, first), (until_s, last))
        near = [self._around_wh(others, at_s) for at_s in (max(from_s, oldest_s), until_s) if others and reach_s]
        for name in others:
            registers_wh = {at_s: found[name] for at_s, found in ends if name in found}
            for found_wh in near:
                registers_wh.update(found_wh.get(name, ()))
            marks = self._life(name).marks({at_s: wh for at_s, wh in registers_wh.items() if at_s >= oldest_s})
            # A meter's very first mark may lie in the time without a schedule that precedes the interval.
            begins_s = max(from_s, min(marks[0].at_s, interval.start_s)) if marks else from_s
            self._add_spans(counted, name, marks, range(begins_s, until_s), reach_s, facts)
            if begins_s < interval.start_s and counted.energy_wh.get(name):
                counted.spread.add(name)
        return counted

    def is_behind(self, device: str, at_s: int) -> bool:
        """Return True if a device is known to have no reading yet at this time. False may also mean unknown."""
        return self.newest_s.get(device, at_s) < at_s and device not in self.logs

    def serves(self, device: str, at_s: int) -> bool:
        """Return whether a meter is in service just after a time."""
        return self._life(device).serves(at_s)

    def last_mark(self, device: str, at_s: int) -> Mark | None:
        """Return a meter's last reading or event up to a time, or None."""
        marks = self._life(device).marks(self._around_wh([device], at_s).get(device, {}))
        return next((mark for mark in reversed(marks) if mark.at_s <= at_s), None)

    def unconfirmed_wh(self, device: str, interval: Interval) -> int | None:
        """Return the register at an interval's start. Return None if a correction confirms that value at its end."""
        mark = self.last_mark(device, interval.start_s)
        later = (event for event in self._life(device).events if event.at_s >= interval.end_s)
        confirmed_wh = {event.before_wh for event in later if event.kind is Happened.CORRECTED}
        return None if mark is None or mark.after_wh in confirmed_wh else mark.after_wh

    def _add_spans(
        self, counted: Counted, name: str, marks: Sequence[Mark], seconds: range, reach_s: int, facts: MeterFacts
    ) -> None:
        """Add a meter's energy in these seconds to `counted`, if the marks cover all of its time in service."""
        life, total_wh, is_spread = self._life(name), 0, False
        if not marks or (marks[0].at_s > seconds.start and life.serves(seconds.start)):
            return
        if marks[-1].at_s < seconds.stop and life.serves(marks[-1].at_s):
            return
        for earlier, later in pairwise(marks):
            span_s = later.at_s - earlier.at_s
            first_s, last_s = max(seconds.start - earlier.at_s, 0), min(seconds.stop - earlier.at_s, span_s)
            if first_s >= last_s or not life.serves(earlier.at_s):
                continue
            increase_wh, is_part = life.increase_wh(earlier, later), last_s - first_s < span_s
            if increase_wh is None or (is_part and span_s > reach_s):
                return
            if not 0 <= increase_wh <= facts.most_wh(name, earlier.at_s, later.at_s):
                counted.held.add(name)
                return
            total_wh += increase_wh * last_s // span_s - increase_wh * first_s // span_s
            is_spread |= is_part and increase_wh > 0
        counted.energy_wh[name] = total_wh
        if is_spread:
            counted.spread.add(name)

    def in_service(self, meters: Meters, interval: Interval, period: Period, known: Collection[str]) -> Meters:
        """Return the meters that count in a period. `known` are those whose energy is known.

        Nothing is estimated for a meter that was registered after gate closure, unless its log says that it was there.
        """

        def counts(name: str) -> bool:
            log, life = self.logs.get(name), self._life(name)
            if log is None:
                return True
            is_expected = log.registered_height <= period.gate_height or life.has_installation or name in known
            return is_expected and life.serves_within(period.from_s, interval.end_s)

        found = {}
        for resource, points in meters.items() if self.logs else ():
            registers = (tuple(register for register in point if counts(register.device)) for point in points)
            if left := [point for point in registers if point]:
                found[resource] = left
        return found if self.logs else meters

    def edited(self, meters: Meters, interval: Interval) -> set[str]:
        """Return the resources with a meter whose log has an entry for the time of an interval."""
        within_s = range(interval.start_s, interval.end_s + 1)
        names = {name for name in self._lives if any(one.event.at_s in within_s for one in self.logs[name].entries)}
        return resources_with(names, meters)

    def add_marks(self, devices: Sequence[str], from_s: int, until_s: int) -> tuple[int, int]:
        """Note that devices have new readings that end from `from_s` to `until_s`. Return `affected_s`."""
        newest_s, first_s, others = self.newest_s, from_s, []
        for name in devices:
            if (last_s := newest_s.get(name, from_s)) < from_s and name not in self._lives:
                newest_s[name] = until_s
                # The energy up to the last reading stays the same, so a period that ends there is not affected.
                if last_s < first_s:
                    first_s = last_s + 1
            else:
                others.append(name)
        if not others:
            return first_s, until_s
        near = (self._around_wh(others, from_s - 1), self._around_wh(others, until_s + 1))
        for name in others:
            if max(near[1].get(name, ()), default=None) == until_s:
                newest_s[intern(name)] = until_s
            else:
                newest_s.pop(name, None)
        before_s, last_s = self._reach_s(others, from_s, until_s, near)
        return min(first_s, before_s), last_s

    def affected_s(self, devices: Sequence[str], from_s: int, until_s: int) -> tuple[int, int]:
        """Return the time whose energy can change if these devices get new marks from `from_s` to `until_s`."""
        near = (self._around_wh(devices, from_s - 1), self._around_wh(devices, until_s + 1))
        return self._reach_s(devices, from_s, until_s, near)

    def _reach_s(
        self, devices: Sequence[str], from_s: int, until_s: int, near: Sequence[Mapping[str, Mapping[int, int]]]
    ) -> tuple[int, int]:
        first_s, last_s = from_s, until_s
        for name in devices:
            times = [*near[0].get(name, ()), *near[1].get(name, ()), *self._life(name).by_time]
            first_s = min(first_s, max((at_s for at_s in times if at_s < from_s), default=from_s))
            last_s = max(last_s, min((at_s for at_s in times if at_s > until_s), default=until_s))
        return first_s, last_s

    def unbroken_wh(self, devices: Sequence[str], at_s: int) -> Mapping[str, int]:
        """Return registers that can be subtracted from each other: those since each meter's register last jumped."""
        found = dict(self._registers_wh(devices, at_s))
        for name in found.keys() & self._lives.keys():
            life = self._lives[name]
            jumps_s = [event.at_s for event in life.events if event.kind is not Happened.CORRECTED]
            if at_s in life.by_time or at_s < max(jumps_s, default=0):
                del found[name]
        return found

    def _life(self, device: str) -> Life:
        return self._lives.get(device, UNEVENTFUL)


def resources_with(devices: Collection[str], meters: Meters) -> set[str]:
    """Return the resources that have one of these devices."""
    own = meters.items() if devices else ()
    return {name for name, points in own if any(register.device in devices for point in points for register in point)}

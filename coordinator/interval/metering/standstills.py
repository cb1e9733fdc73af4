"""Follows each stuck register until it counts again, and shares the energy with which it catches up.

The estimates stay if the register only resumes, or is exchanged at its old value. A register rarely stops or resumes
at the end of an interval, so the intervals on both sides may then need an estimate too.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.stuck import stuck_rows
from coordinator.interval.metering.counting import Counting
from coordinator.interval.statements.schedules import Stuck, scheduled_wh
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.costs import shares_micro

_WHOLE_PERCENT = 90
"""A register that shows this much of its schedule is taken to have counted for the whole interval."""


@dataclass(slots=True)
class Standstill:
    """A register that was stuck at one value, with its entries in the latest bills, in the order of time."""

    resource: str
    device: str
    register_wh: int
    billed: dict[Interval, Stuck] = field(default_factory=dict)

    @property
    def still(self) -> dict[Interval, Stuck]:
        return {interval: stuck for interval, stuck in self.billed.items() if stuck.stands_still}


def standstills(books: RegionIntervals) -> list[Standstill]:
    """Return the standstills that the region's bills name, in the order of time."""
    found: dict[tuple[str, int], Standstill] = {}
    for interval, row in stuck_rows(books):
        for stuck in row.stuck:
            key = stuck.device, stuck.register_wh
            found.setdefault(key, Standstill(row.resource, *key)).billed[interval] = stuck
    return sorted((one for one in found.values() if one.still), key=lambda standstill: min(standstill.still))


class Sequel:
    """The readings after a standstill. `later` has the intervals after the last one in which the register was stuck."""

    def __init__(
        self, books: RegionIntervals, counting: Counting, standstill: Standstill, later: Sequence[Interval]
    ) -> None:
        self._books = books
        self._counting = counting
        self._standstill = standstill
        self._first = next(iter(standstill.still.values()))
        self._sign = 1 if self._first.scheduled_wh > 0 else -1
        self._quiet: list[Interval] = []
        self._resumed_wh: dict[Interval, int] = {}
        """The energy from the last mark with the old value to the first mark with another."""
        self._is_known = True
        for interval, energy_wh in self._energies_wh(later):
            if energy_wh is None:
                self._is_known = False
            elif energy_wh or self._resumed_wh:
                self._resumed_wh[interval] = energy_wh
                mark = counting.last_mark(standstill.device, interval.end_s)
                if mark is not None and mark.at_s > min(self._resumed_wh).start_s:
                    return
            else:
                self._quiet.append(interval)
        self._is_known = False

    @property
    def has_resumed(self) -> bool:
        return bool(self._resumed_wh)

    def onset(self, final_until_s: int) -> dict[Interval, Stuck]:
        """Return the interval before the standstill if it counted too little: the register may have stopped in it."""
        earlier = preceding(min(self._standstill.still), 1)
        if earlier and earlier[0].start_s < final_until_s:
            return {at: stuck for at, stuck in self._standstill.billed.items() if at in earlier}
        entries = {at: self._entry(at, energy_wh) for at, energy_wh in self._energies_wh(earlier) if energy_wh}
        return entries if _excess_wh(entries) < 0 else {}

    def shares(self, onset: dict[Interval, Stuck]) -> dict[Interval, Stuck]:
        """Return the entries for the bills once the register counts again. They have shares if it has caught up."""
        still = self._standstill.still
        if not self._is_known or any(map(self._awaits_bill, [*preceding(min(still), 1), *self._quiet])):
            return {}
        entries = still | {at: self._entry(at, energy_wh) for at, energy_wh in self._resumed_wh.items()}
        # The register has caught up if it has made up for more than half of the energy that it had missed.
        if 2 * _excess_wh(entries) <= _excess_wh(still):
            resumed = {at: entries[at] for at in self._resumed_wh if at.start_s == max(still).end_s}
            return {at: replace(stuck, share_wh=None) for at, stuck in (onset | resumed).items() if _is_partial(stuck)}
        if abs(_excess_wh(onset | entries)) < abs(_excess_wh(entries)):
            entries = onset | entries
        total_wh = sum(abs(stuck.counted_wh) for stuck in entries.values())
        shares_wh = shares_micro(total_wh, [abs(stuck.scheduled_wh) for stuck in entries.values()])
        pairs = zip(entries.items(), shares_wh, strict=True)
        return {interval: replace(stuck, share_wh=self._sign * share_wh) for (interval, stuck), share_wh in pairs}

    def _entry(self, interval: Interval, energy_wh: int) -> Stuck:
        position = self._books.position(interval, self._standstill.resource)
        power_w = position.power_w if position and position.power_w * self._sign > 0 else 0
        due_wh = scheduled_wh(power_w, interval.duration_s, 1, self._first.points)
        return replace(self._first, scheduled_wh=due_wh, stands_still=False, counted_wh=self._sign * energy_wh)

    def _energies_wh(self, intervals: Sequence[Interval]) -> Iterator[tuple[Interval, int | None]]:
        device = self._standstill.device
        for interval in intervals:
            if self._books.position(interval, self._standstill.resource) is not None:
                counted = self._counting.count([device], interval, self._books.period(interval))
                yield interval, counted.energy_wh.get(device)

    def _awaits_bill(self, interval: Interval) -> bool:
        """Return whether late readings may still add an interval to the standstill, which would change all shares."""
        position = self._books.position(interval, self._standstill.resource)
        if position is None or not position.power_w:
            return False
        is_estimate = position.estimated_wh == abs(scheduled_wh(position.power_w, interval.duration_s)) > 0
        return (is_estimate or not position.version) and dict(self._energies_wh([interval]))[interval] == 0


def _is_partial(stuck: Stuck) -> bool:
    return 100 * abs(stuck.counted_wh) < _WHOLE_PERCENT * abs(stuck.scheduled_wh)


def _excess_wh(entries: Mapping[Interval, Stuck]) -> int:
    """Return how much more a register has counted than was scheduled."""
    return sum(abs(stuck.counted_wh) - abs(stuck.scheduled_wh) for stuck in entries.values())


def preceding(interval: Interval, count: int) -> list[Interval]:
    """Return this many intervals before one, newest first."""
    starts_s = range(interval.start_s - interval.duration_s, -1, -interval.duration_s)
    return [replace(interval, start_s=start_s) for start_s in starts_s[:count]]

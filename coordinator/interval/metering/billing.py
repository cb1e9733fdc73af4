"""Finds the next bill that is due in a region. Also reads the meters at this region's end of each tie-line.

The result is cached. The search runs again if devices, resources, readings or schedules change, if a gate closes, or if
a deadline passes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from coordinator.interval.chain.region import BILLING_PREFIXES, RESOURCES_PREFIX, RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.meter_names import CHECK
from coordinator.interval.metering.energy import (
    Meters,
    Point,
    RegistersWh,
    behind,
    devices,
    feeders,
    metered,
    meters_by_owner,
    meters_of_owners,
    point_energies_wh,
)
from coordinator.interval.metering.suspicion import estimated, suspicion
from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import DEVICE
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Finalized

_RECENT = 4
"""Number of recent intervals whose tie-line readings the hub may still need."""
_OLDER_AT_ONCE = 8
"""Number of older intervals that are examined in one call.

After a restart, many old intervals must be examined. Without this limit, they would delay the current interval.
"""
_NEVER_MS = 2**63


@dataclass(frozen=True, slots=True)
class DueBill:
    """A version of an interval's bill that the region's validators must sign."""

    interval: Interval
    version: int
    rows: tuple[Metered, ...]


class Billing:
    """The billing of one region on a node."""

    def __init__(self, registers_wh: RegistersWh) -> None:
        self._registers_wh = registers_wh
        self._recent: deque[Interval] = deque(maxlen=_RECENT)
        self._unsettled: dict[Interval, bool] = {}
        """Intervals that can still get a bill. The value is True if a new bill may be due."""
        self._meters: Meters = {}
        self._by_owner: Mapping[tuple[str, str], Sequence[Point]] = {}
        self._feeders: frozenset[str] = frozenset()
        self._ties: Meters = {}
        self._tie_increases_wh: dict[Interval, Mapping[str, int]] = {}
        self._increases_wh: dict[Interval, Mapping[str, int]] = {}
        self._last_tree: StateTree | None = None
        self._has_new_readings = False
        self._due: DueBill | None = None
        self._again_ms = _NEVER_MS
        """From this time on, a bill can be due even if nothing has changed."""

    def on_block(self, final: Finalized) -> None:
        """Process the region's next final block: readings in the block can change the bills of past intervals."""
        for batch in final.batches.values():
            self._has_new_readings = True
            from_s = min(signed.column.start_s for signed in batch.columns)
            until_s = max(signed.column.end_s for signed in batch.columns)
            for interval in {*self._unsettled, *self._recent}:
                if interval.start_s <= until_s and from_s <= interval.end_s:
                    self._examine(interval)

    def _examine(self, interval: Interval) -> None:
        """Drop an interval's cached readings, so that the next search checks whether a new bill is due."""
        self._increases_wh.pop(interval, None)
        self._tie_increases_wh.pop(interval, None)
        if interval in self._unsettled:
            self._unsettled[interval] = True

    def due(self, view: View, time_ms: int) -> DueBill | None:
        """Return a bill that is due at this time, or None. `view` is the latest final state of the region's chain."""
        last_tree, self._last_tree = self._last_tree, view.tree
        prefixes = (DEVICE, RESOURCES_PREFIX, *BILLING_PREFIXES)
        is_same = [last_tree is not None and view.tree.shares(last_tree, prefix) for prefix in prefixes]
        if not all(is_same[:2]):
            books, metered_before = RegionIntervals.of(view), self._meters.keys()
            self._by_owner, self._feeders = meters_by_owner(view), feeders(view)
            all_meters, ties = meters_of_owners(books, self._by_owner), books.ties.owners()
            self._ties = {name: points for name, points in all_meters.items() if name in ties}
            self._meters = {name: points for name, points in all_meters.items() if name not in ties}
            if self._meters.keys() - metered_before:
                # Bills of resources without meters were treated as final. A new meter's readings may correct them.
                self._unsettled = dict.fromkeys(books.scheduled(), True) | self._unsettled
            for interval in {*self._unsettled, *self._recent}:
                self._examine(interval)
        if not all(is_same) or self._has_new_readings or time_ms >= self._again_ms:
            self._has_new_readings = False
            self._due = self._find(RegionIntervals.of(view), time_ms)
        return self._due

    def _find(self, books: RegionIntervals, time_ms: int) -> DueBill | None:
        """Return a due bill or None. Recent intervals come before older ones."""
        self._again_ms = _NEVER_MS
        self._add_intervals(books)
        changed = [interval for interval, may_have_bill in self._unsettled.items() if may_have_bill]
        older = [interval for interval in changed if interval not in self._recent]
        for interval in (*(one for one in changed if one in self._recent), *older[:_OLDER_AT_ONCE]):
            bill = self._bill_of(interval, books, time_ms)
            if bill is not None:
                return bill
        if older[_OLDER_AT_ONCE:]:
            self._again_ms = 0
        return None

    def _add_intervals(self, books: RegionIntervals) -> None:
        gate = books.gate
        if not self._unsettled and not self._recent:
            self._unsettled = dict.fromkeys(books.scheduled(), True)
            self._recent.extend(self._unsettled)
        if gate is not None and gate not in self._recent:
            self._recent.append(gate)
            self._unsettled[gate] = True
            self._tie_increases_wh = {at: found for at, found in self._tie_increases_wh.items() if at in self._recent}

    def _bill_of(self, interval: Interval, books: RegionIntervals, time_ms: int) -> DueBill | None:
        """Return an interval's next bill if it is due now, or None.

        The first version of a bill covers all resources. It is due once all meters have readings, or once the deadline
        for readings has passed. Later versions cover only the resources whose readings came late.
        """
        positions = books.positions(interval)
        keys = {name: (name, position.owner) for name, position in positions.items()}
        own = {name: self._by_owner[key] for name, key in keys.items() if key in self._by_owner}
        if not _is_open(positions, own):
            if positions or interval != books.gate:
                del self._unsettled[interval]
                self._increases_wh.pop(interval, None)
            return None
        read, rows = self._rows(books.context.view, interval, own, positions)
        first = [row for row in rows if positions[row.resource].version == 0]
        if first:
            lacks_readings = any(row.substituted and row.resource in own for row in read)
            return None if self._waits(interval, books, time_ms, lacks_readings) else DueBill(interval, 1, tuple(first))
        late = [row for row in rows if _is_better(row, positions[row.resource])]
        if not late:
            self._unsettled[interval] = False
            del self._increases_wh[interval]
            return None
        version = min(positions[row.resource].version for row in late) + 1
        following = (row for row in late if positions[row.resource].version + 1 == version)
        return DueBill(interval, version, tuple(following))

    def _rows(
        self, view: View, interval: Interval, own: Meters, positions: Mapping[str, Position]
    ) -> tuple[list[Metered], list[Metered]]:
        """Return the metered energy and the energy to bill. The bill uses estimates for meters suspected of theft."""
        areas = behind(self._feeders, own)
        found = suspicion(view, interval, areas)
        others = [*areas, *(() if found is None else (name + CHECK for name in found.checked))]
        increase_wh = self._register_increases(self._increases_wh, [*devices(own), *others], interval)
        read = metered(increase_wh, own, interval, positions)
        return read, read if found is None else estimated(increase_wh, own, interval, positions, areas, found)

    def _waits(self, interval: Interval, books: RegionIntervals, time_ms: int, lacks_readings: bool) -> bool:
        """Return True if it is too early for the first bill: the interval is not over, or readings may still come.

        In some regions a participant (the `stepper`) closes the gates, regardless of the clock. Readings may then come
        until the next gate is closed.
        """
        parameters = books.parameters
        if parameters.stepper:
            return lacks_readings and interval == books.gate
        from_ms = 1000 * (interval.end_s + (parameters.billing_delay_s if lacks_readings else 0))
        if time_ms < from_ms:
            self._again_ms = min(self._again_ms, from_ms)
        return time_ms < from_ms

    @property
    def recent(self) -> tuple[Interval, ...]:
        """The recent intervals, as of the last call of `due`."""
        return tuple(self._recent)

    def tie_rows(self, interval: Interval, *, is_urgent: bool) -> tuple[Metered, ...] | None:
        """Return the energy at the region's tie-lines in a recent interval, or None while readings are missing.

        With `is_urgent`, return the available rows even if some tie-lines still lack readings.
        """
        if not self._ties:
            return None
        increase_wh, rows = self._register_increases(self._tie_increases_wh, devices(self._ties), interval), []
        for name, points in sorted(self._ties.items()):
            energies = point_energies_wh(increase_wh, points, interval)
            if len(energies) == len(points):
                rows.append(Metered(name, sum(energies)))
        is_urgent |= len(self._recent) == _RECENT and interval == self._recent[0]
        return tuple(rows) if len(rows) == len(self._ties) or (rows and is_urgent) else None

    def increases_wh(self, names: Sequence[str], interval: Interval) -> Mapping[str, int]:
        """Return the increase of each register in `names`. Registers without readings are left out.

        The result also includes all registers that are cached for this interval, even those not in `names`.
        """
        known = self._increases_wh.get(interval, {})
        others = [name for name in names if name not in known]
        return {**known, **self._register_increases({}, others, interval)} if others else known

    def _register_increases(
        self, cache: dict[Interval, Mapping[str, int]], names: Sequence[str], interval: Interval
    ) -> Mapping[str, int]:
        """Return the increase of each register that was read at both ends of the interval, in Wh."""
        if interval not in cache:
            before, after = (self._registers_wh(names, at_s) for at_s in (interval.start_s, interval.end_s))
            cache[interval] = {name: after[name] - before[name] for name in before.keys() & after.keys()}
        return cache[interval]


def _is_open(positions: Mapping[str, Position], meters: Meters) -> bool:
    """Return True if a bill is missing, or if late readings could still replace an estimate in a bill."""
    return any(
        position.version == 0 or (position.substituted and name in meters) for name, position in positions.items()
    )


def _is_better(row: Metered, billed: Position) -> bool:
    """Return True if readings have arrived that were missing in the last bill."""
    return billed.substituted and not (row.substituted and row.energy_wh == billed.metered_wh)

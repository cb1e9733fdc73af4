"""Validates the readings of an interval before `billing` uses them: a stuck register is a gap.

A verdict also depends on other intervals and on the hub. `Validation` tells the billing which bills to examine again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from coordinator.interval.chain.before_v10.accounts import ACCOUNT_KEY
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.sites import site_of_resource
from coordinator.interval.chain.region.stuck import STUCK_PREFIX, stuck_rows
from coordinator.interval.chain.region_records import Position
from coordinator.interval.chain.sheets.books import SHEET_KEY
from coordinator.interval.metering.balance import Balance, deviation_of_others_wh, stuck_among
from coordinator.interval.metering.counting import Counting
from coordinator.interval.metering.energy import Meters, devices, point_energies_wh
from coordinator.interval.metering.standstills import Sequel, Standstill, preceding, standstills
from coordinator.interval.statements.schedules import Metered, Stuck, scheduled_wh
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from topology.grid import ELECTRICITY

RowsOf = Callable[[Mapping[str, int]], list[Metered]]
"""A function that returns the rows of a bill, given the energy of each register."""
_HUB_KEYS = (SHEET_KEY, ACCOUNT_KEY)
_POINTS_MAX = 8
"""The schedule of a resource with more points, such as a street, says too little about a single point."""
_LAST_DIGIT_WH = 1000
"""A register may count in whole kWh."""
_COMPARED = 3
"""This many earlier intervals show how much energy the grid usually lacks."""


class Validation:
    """The stuck registers of one region on a node. It finds no new ones before it has seen the hub's state."""

    _books: RegionIntervals
    _counting: Counting

    def __init__(self) -> None:
        self.lasting: tuple[Standstill, ...] = ()
        """The registers that are still stuck. Any thread may read this."""
        self._hub: HubIntervals | None = None
        self._ties: Meters = {}
        self._entries: object = None
        self._standstills: list[Standstill] = []
        self._since: dict[tuple[str, int], Interval] = {}
        """The first interval in which each device was stuck at a value."""
        self._shares: dict[Interval, dict[str, Stuck]] = {}
        self._watched: dict[Interval, list[bytes]] = {}
        """The intervals with a register that stands still, each with the hub's entries that its verdict has used."""
        self._final_until_s = 0
        """Verdicts before this time stay as billed, because nodes are about to delete their evidence."""

    def follow_hub(self, view: View) -> list[Interval]:
        """Take the hub's latest state. Return the intervals for which it has news."""
        before = self._hub
        self._hub = HubIntervals.of(view)
        prefixes = (self._hub.records.prefix + key for key in _HUB_KEYS)
        if before and self._watched and all(view.tree.shares(before.context.view.tree, one) for one in prefixes):
            return []
        return [interval for interval, used in self._watched.items() if used != self._accounts(interval)]

    def follow_region(self, books: RegionIntervals, counting: Counting, ties: Meters, time_ms: int) -> None:
        """Take the region's latest state, and the meters of its tie-lines."""
        self._books = books
        self._counting = counting
        self._ties = ties
        if now := books.due(time_ms) or books.gate:
            late_s = reading_rules(books.context.view).late_limit_s
            self._final_until_s = now.end_s - late_s + _COMPARED * now.duration_s

    def follow_standstills(self, intervals: Collection[Interval]) -> set[Interval]:
        """Look for registers that count again. Return those of the billable `intervals` whose bills may change."""
        outdated: set[Interval] = set()
        self._watched = {interval: used for interval, used in self._watched.items() if interval in intervals}
        entries = self._books.context.view.tree.part(STUCK_PREFIX)
        if entries is not self._entries:
            self._entries = entries
            self._standstills = standstills(self._books)
        since = {(one.device, one.register_wh): min(one.still) for one in self._standstills}
        if changed := [first for _, first in since.items() ^ self._since.items()]:
            outdated.update(interval for interval in self._watched if interval >= min(changed))
        self._since = since
        before = self._shares
        self._share(intervals)
        outdated.update(at for at in before.keys() | self._shares.keys() if before.get(at) != self._shares.get(at))
        return {interval for interval in outdated if interval in intervals}

    def _share(self, intervals: Collection[Interval]) -> None:
        self._shares = {}
        lasting = []
        for standstill in self._standstills:
            last = max(standstill.still)
            if last.start_s < self._final_until_s:
                billed = standstill.billed.items()
                shares = {at: stuck for at, stuck in billed if stuck.share_wh is not None or not stuck.stands_still}
            else:
                sequel = Sequel(self._books, self._counting, standstill, [at for at in intervals if at > last])
                onset = sequel.onset(self._final_until_s)
                is_taken = any(standstill.device in self._caught_up(interval) for interval in onset)
                shares = sequel.shares({} if is_taken else onset)
                if not sequel.has_resumed and self._counting.serves(standstill.device, self._books.first_open_s):
                    lasting.append(standstill)
            for interval, stuck in shares.items():
                self._shares.setdefault(interval, {})[stuck.device] = stuck
        self.lasting = tuple(lasting)

    def _caught_up(self, interval: Interval) -> dict[str, Stuck]:
        return {device: stuck for device, stuck in self._shares.get(interval, {}).items() if stuck.share_wh is not None}

    def depending_on(self, interval: Interval) -> list[Interval]:
        """Return the later intervals whose verdicts use the balance of this one."""
        starts_s = (interval.end_s + number * interval.duration_s for number in range(_COMPARED))
        return [later for start_s in starts_s if (later := Interval(start_s, interval.duration_s)) in self._watched]

    def rows(
        self,
        interval: Interval,
        own: Meters,
        positions: Mapping[str, Position],
        energy_wh: Mapping[str, int],
        rows_of: RowsOf,
    ) -> list[Metered]:
        """Return the rows of a bill, given the energy that each register has counted."""
        self._watched.pop(interval, None)
        if not self._books.applies(Rule.STUCK_REGISTERS, interval):
            return rows_of(energy_wh)
        shares = self._caught_up(interval)
        found = {device: stuck for device, stuck in shares.items() if not stuck.stands_still}
        # These registers may have stood still for a part of the interval.
        still = {device: stuck for device, stuck in self._shares.get(interval, {}).items() if device not in shares}
        still |= {stuck.device: stuck for stuck in self._standing_still(interval, own, positions, energy_wh)}
        if still:
            self._watched[interval] = self._accounts(interval)
            for device in self._judged(interval, positions, rows_of(_replaced(energy_wh, found)), still):
                found[device] = replace(still[device], share_wh=shares[device].share_wh if device in shares else None)
        if not found:
            return rows_of(energy_wh)
        rows = []
        for row in rows_of(_replaced(energy_wh, found)):
            names = sorted(found.keys() & devices({row.resource: own.get(row.resource, ())}))
            rows.append(replace(row, substituted=True, stuck=tuple(found[name] for name in names)) if names else row)
        return rows

    def _standing_still(
        self, interval: Interval, own: Meters, positions: Mapping[str, Position], energy_wh: Mapping[str, int]
    ) -> Iterator[Stuck]:
        """Yield the registers that should have counted, at points that show no energy in either direction."""
        for name, points in own.items():
            if len(points) > _POINTS_MAX:
                continue
            idle = [one for point in points if all(energy_wh.get(one.device) == 0 for one in point) for one in point]
            if not idle:
                continue
            due_wh = scheduled_wh(positions[name].promised_w, interval.duration_s, 1, len(points))
            shown_wh = sum(point_energies_wh(energy_wh, points, interval))
            for register in idle:
                # The resource's other points may have taken over.
                is_short = 2 * register.sign * (len(points) * due_wh - shown_wh) > abs(due_wh)
                if (
                    register.sign * due_wh > _LAST_DIGIT_WH
                    and is_short
                    and site_of_resource(self._books, name, interval) == Site()
                ):
                    register_wh = self._counting.unconfirmed_wh(register.device, interval)
                    if register_wh is not None:
                        yield Stuck(register.device, register_wh, len(points), due_wh)

    def _judged(
        self, interval: Interval, positions: Mapping[str, Position], rows: Sequence[Metered], still: Mapping[str, Stuck]
    ) -> set[str]:
        if self._hub is None or interval.start_s < self._final_until_s:
            return still.keys() & {stuck.device for _, row in stuck_rows(self._books, interval) for stuck in row.stuck}
        known = {name for name, one in still.items() if self._since.get((name, one.register_wh), interval) < interval}
        known = {name for name in known if still[name].stands_still}
        known |= still.keys() & self._caught_up(interval).keys()
        balance = self._balance(interval, positions, {row.resource: row.energy_wh for row in rows})
        doubt_wh = min(self._usual_lacks_wh(interval), default=0)
        for row in (row for row in rows if row.substituted):
            # A resource without readings may have made up for a real stop, with all the power that it has.
            position = positions[row.resource]
            doubt_wh += max(
                row.estimated_wh or abs(row.energy_wh), scheduled_wh(position.available_w, interval.duration_s)
            )
        missed_wh = {name: stuck.scheduled_wh - stuck.counted_wh for name, stuck in still.items()}
        return stuck_among(missed_wh, known, balance, doubt_wh)

    def _usual_lacks_wh(self, interval: Interval) -> Iterator[int]:
        for earlier in preceding(interval, _COMPARED):
            positions = self._books.positions(earlier)
            # Bills that only repeat the schedule show no losses.
            if any(position.version and not position.substituted for position in positions.values()):
                billed_wh = {name: position.metered_wh for name, position in positions.items()}
                if balance := self._balance(earlier, positions, billed_wh):
                    yield abs(balance.from_grid_wh)

    def _balance(
        self, interval: Interval, positions: Mapping[str, Position], energies_wh: Mapping[str, int]
    ) -> Balance | None:
        """Return the balance with these energies of the resources, or None if the exchange is unknown."""
        books = self._books
        injected_wh = 0
        lacking_wh = 0
        for name, energy_wh in energies_wh.items():
            site = site_of_resource(books, name, interval)
            due_wh = scheduled_wh(positions[name].power_w, interval.duration_s)
            injected_wh += site.by_carrier(energy_wh).get(ELECTRICITY, 0)
            lacking_wh += site.by_carrier(due_wh - energy_wh).get(ELECTRICITY, 0)
        ties = {name: self._ties.get(name, ()) for name in books.ties.owners()}
        if not ties:
            return Balance(lacking_wh, lacking_wh)
        points = [point for of_tie in ties.values() for point in of_tie]
        imports_wh = point_energies_wh(self._counting.count(devices(ties), interval).energy_wh, points, interval)
        if all(ties.values()) and len(imports_wh) == len(points):
            return Balance(lacking_wh, -injected_wh - sum(imports_wh))
        if self._hub is None or books.is_suspended(interval):
            return None
        others_wh = deviation_of_others_wh(self._hub, books.escrow.region, interval)
        return None if others_wh is None else Balance(lacking_wh, lacking_wh - others_wh)

    def _accounts(self, interval: Interval) -> list[bytes]:
        used = (interval, *preceding(interval, _COMPARED))
        prefixes = (key + one.encode() for key in _HUB_KEYS for one in used)
        return (
            [] if self._hub is None else [value for prefix in prefixes for _, value in self._hub.records.items(prefix)]
        )


def _replaced(energy_wh: Mapping[str, int], found: Mapping[str, Stuck]) -> dict[str, int]:
    """Leave out the stuck registers, or give them their shares."""
    valid_wh = {device: own_wh for device, own_wh in energy_wh.items() if device not in found}
    return valid_wh | {device: abs(stuck.share_wh) for device, stuck in found.items() if stuck.share_wh is not None}

"""Checks that the energy in a region's bills follows from the meter readings in its ledger."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from fractions import Fraction
from functools import cache
from math import inf

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.ceilings import ceilings_of
from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.meter_names import CHECK, parse_register_name
from coordinator.interval.statements.schedules import Stuck
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.meter_log import Happened, MeterEvent, logs
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.results.region_history import Bill, RegionHistory
from gridaccord.verification.bill_rules import Point, Street, billed_wh, energy_wh, metering_points
from gridaccord.verification.meter_rules import (
    CeilingsW,
    counted_wh,
    events_in_force,
    is_possible,
    service_times,
)
from gridaccord.verification.registers import Registers
from gridaccord.verification.stuck_rules import (
    has_caught_up,
    is_partly_stuck,
    missed_wh,
    point_schedule_wh,
    share_wh,
)
from gridaccord.verification.verdict import Check

_SIGNED_WITHIN = 16
"""A validator signs a bill if it gets the same rows at most this many blocks after `readings_height`."""


def check_energy(check: Check, chain: ChainFile, region: RegionHistory, from_s: int = 0) -> Bill | None:
    """Check the energy of bills against the meters, readings and logs that were in the ledger at billing time.

    Intervals before `from_s` are left out, because the ledger may lack their readings. Of an interval under protocol
    version 1, only the latest bill of each resource is checked. Return the first wrong bill, or None.
    """
    by_interval: dict[Interval, list[Bill]] = {}
    for bill in region.bills:
        if bill.interval.start_s >= from_s:
            by_interval.setdefault(bill.interval, []).append(bill)
    meters, wrong = _Meters(region, Registers(chain, by_interval), from_s), None
    for interval, bills in by_interval.items():
        positions = meters.books.positions(interval)
        for bill in bills if positions else ():
            for name, miss_wh in _misses_wh(meters, bill, positions):
                check.add_deviation(miss_wh, interval, region.name, name)
                if miss_wh and wrong is None:
                    wrong = bill
    return wrong


def readable_from_s(view: View) -> int:
    """Return the time from which on a ledger that has lost old readings still has those of each bill."""
    gate = RegionIntervals.of(view).gate
    return gate.start_s - reading_rules(view).late_limit_s + 2 * gate.duration_s if gate else 0


def _misses_wh(meters: _Meters, bill: Bill, positions: Mapping[str, Position]) -> Iterator[tuple[str, int]]:
    """Yield the difference between the billed and the expected energy for each row that can be checked."""
    has_period = meters.books.period(bill.interval) is not None
    expected = cache(lambda height: _Expected(meters, bill, positions, height))
    heights = range(bill.readings_height, min(bill.readings_height + _SIGNED_WITHIN + 1, bill.height))
    for row in bill.rows:
        name = row.resource
        if not has_period and bill.version < positions[name].version:
            continue
        first = expected(bill.readings_height)
        if any(row.energy_wh == expected(height).energy_wh(name) for height in heights):
            yield name, 0
        elif has_period or meters.registers.last_height(first.sources(name), bill.interval) <= bill.readings_height:
            yield name, abs(row.energy_wh - first.energy_wh(name))


def _point_wh(point: Point, billed: Mapping[str, int | None]) -> int | None:
    total_wh = 0
    for device, sign in point.items():
        shown_wh = billed[device]
        if shown_wh is None:
            return None
        total_wh += sign * shown_wh
    return total_wh


class _Meters:
    """All meters that a region has ever had, and what they show."""

    def __init__(self, region: RegionHistory, registers: Registers, from_s: int) -> None:
        self.from_s = from_s
        with_stuck = {bill.interval for bill in region.bills if any(row.stuck for row in bill.rows)}
        self.bills_with_stuck = [bill for bill in region.bills if bill.interval in with_stuck]
        self.region, self.registers = region, registers
        self.books, self.logs = RegionIntervals.of(region.view), logs(region.view)
        found = region.view.items(DEVICE)
        self.owners = {key[len(DEVICE) :].decode(): Device.decode(value).owner for key, value in found}
        self._points: dict[frozenset[tuple[str, str]], dict[str, list[Point]]] = {}
        self._ceilings = {
            device: [
                (step.height, step.from_s, step.injected_w if parsed[2] > 0 else step.withdrawn_w)
                for step in ceilings_of(region.view, parsed[0]).steps
            ]
            for device in self.owners
            if (parsed := parse_register_name(device.removesuffix(CHECK)))
        }

    def points(self, owners: Mapping[str, str]) -> Mapping[str, Sequence[Point]]:
        """Return the metering points of each resource. `owners` maps each resource to its owner."""
        key = frozenset(owners.items())
        if key not in self._points:
            self._points[key] = metering_points(self.owners, owners)
        return self._points[key]

    def ceilings(self, device: str, height: int) -> CeilingsW:
        return [(from_s, power_w) for set_at, from_s, power_w in self._ceilings.get(device, ()) if set_at <= height]


class _Expected:
    """The energy that a bill must have, going by the blocks up to `height`."""

    def __init__(self, meters: _Meters, bill: Bill, positions: Mapping[str, Position], height: int) -> None:
        self._meters, self._positions, self._height = meters, positions, height
        self._bill = bill
        self._interval, self._period = bill.interval, meters.books.period(bill.interval)
        self._operator = meters.region.parameters.operator if bill.operator is None else bill.operator
        registered = meters.region.registered
        self._owners = {name: owner for name, owner in meters.owners.items() if registered.get(name, 0) <= height}
        self._points: dict[str, list[Point]] = {}
        self._bills_withdrawal = meters.books.applies(Rule.WITHDRAWAL_BILLED_ALONE, bill.interval)
        of_owners = meters.points({name: position.owner for name, position in positions.items()})
        for name, own in self._with_operators_points(of_owners).items():
            counting = ({meter: sign for meter, sign in point.items() if self._counts(meter)} for point in own)
            self._points[name] = [point for point in counting if point]
        self._billed_wh, self._sources = self._billed(self._points)

    def energy_wh(self, resource: str) -> int:
        position = self._positions[resource]
        points, billed_wh = self._points.get(resource, ()), self._billed_wh
        points_wh = [_point_wh(point, billed_wh) for point in points]
        silent = (
            point
            for point, point_wh in zip(points, points_wh, strict=True)
            if point_wh is None and self._bills_withdrawal
        )
        taken_wh = [
            wh for point in silent for meter in point if point[meter] < 0 and (wh := billed_wh[meter]) is not None
        ]
        return energy_wh(points_wh, position.power_w, self._interval.duration_s, position.distrust_per_mille, taken_wh)

    def sources(self, resource: str) -> list[str]:
        """Return the devices on which a resource's energy depends."""
        own = (meter for point in self._points.get(resource, ()) for meter in point)
        return [device for meter in own for device in self._sources.get(meter, (meter,))]

    def _with_operators_points(self, of_owners: Mapping[str, Sequence[Point]]) -> Mapping[str, Sequence[Point]]:
        """Let the operator's meters count for each resource whose owner has none that counts yet."""
        if not self._meters.books.applies(Rule.OPERATOR_METERS, self._interval):
            return of_owners
        found = dict(self._meters.points(dict.fromkeys(self._positions, self._operator)))
        for name, own in of_owners.items():
            if self._has_any(own) and not (self._has_any(found.get(name, ())) and self._waits_for_gate(own)):
                found[name] = own
        return found

    def _waits_for_gate(self, points: Sequence[Point]) -> bool:
        """Return whether an owner's first meter came too late to replace those of the operator in this interval."""
        if not (self._period and self._meters.books.applies(Rule.OWN_METERS_FROM_GATE, self._interval)):
            return False
        registered = self._meters.region.registered
        return min(registered.get(meter, 0) for point in points for meter in point) > self._period.gate_height

    def _has_any(self, points: Sequence[Point]) -> bool:
        """Return whether any of these meters was registered before the bill."""
        return any(self._owners.keys() & point for point in points)

    def _events(self, meter: str) -> Sequence[MeterEvent]:
        log = self._meters.logs.get(meter)
        return () if log is None else events_in_force(log, self._height)

    def _counts(self, meter: str) -> bool:
        """Return whether a meter is part of the bill."""
        if meter not in self._owners or self._period is None or meter not in self._meters.logs:
            return meter in self._owners
        service = service_times(self._events(meter))
        is_new = self._meters.region.registered.get(meter, 0) > self._period.gate_height and service[0][0] == -inf
        is_in_service = any(begins < self._interval.end_s and self._period.from_s < ends for begins, ends in service)
        return is_in_service and not (is_new and self._shown_wh(meter) is None)

    def _shown_wh(self, meter: str, other: Interval | None = None) -> int | None:
        """Return what a meter has counted in the bill's interval, or in an `other` one."""
        interval = other or self._interval
        period = self._meters.books.period(other) if other else self._period
        registers = self._meters.registers
        events = self._events(meter)
        from_s, reach_s, height = (
            (period.from_s, period.reach_s, self._height) if period else (interval.start_s, 0, INT64_MAX)
        )
        ceilings = self._meters.ceilings(meter, height) if period else ()
        increase_wh = None if events or from_s < interval.start_s else registers.increase_wh(meter, interval, height)
        if increase_wh is not None:
            return increase_wh if is_possible(increase_wh, from_s, interval.end_s, ceilings) else None
        ends_s = (max(from_s, interval.start_s - reach_s), interval.end_s)
        first, last = (registers.around_wh(meter, at_s, height) for at_s in ends_s)
        return counted_wh(first | last, events, ceilings, interval, from_s, reach_s)

    def _stuck_wh(self, resource: str, stuck: Stuck, sign: int) -> int | None:
        """Return the energy of a register that the bill calls stuck. If that cannot be true, its readings count."""
        shown_wh = self._shown_wh(stuck.device)
        points = len(self._points[resource])
        due_wh = point_schedule_wh(self._positions[resource].power_w, self._interval, points, sign)
        if stuck.stands_still:
            if shown_wh != 0 or (stuck.points, stuck.scheduled_wh) != (points, sign * due_wh):
                return shown_wh
            if stuck.share_wh is None:
                return None
        meters = self._meters
        missed = missed_wh((bill for bill in meters.bills_with_stuck if bill.height <= self._height), resource, stuck)
        first = min(missed, default=self._interval)
        onset = Interval(max(0, first.start_s - first.duration_s), first.duration_s)
        if onset.start_s < meters.from_s or meters.books.is_settled(onset) or meters.region.snapshot_height:
            return None if stuck.share_wh is None else abs(stuck.share_wh)
        if stuck.share_wh is None:
            return None if is_partly_stuck(self._interval, shown_wh or 0, due_wh, missed) else shown_wh
        total_wh, resumed = self._resumption(resource, stuck, sign, max(missed, default=self._interval))
        if not has_caught_up(total_wh, missed, resumed):
            return shown_wh
        shares_wh = [share_wh(self._interval, total_wh, missed | resumed)]
        if position := meters.books.position(onset, resource):  # The register may have stopped in this interval.
            resumed[onset] = point_schedule_wh(position.power_w, onset, stuck.points, sign)
            total_wh += self._shown_wh(stuck.device, onset) or 0
            shares_wh.append(share_wh(self._interval, total_wh, missed | resumed))
        return abs(stuck.billed_wh) if abs(stuck.billed_wh) in shares_wh else shown_wh

    def _resumption(self, resource: str, stuck: Stuck, sign: int, last: Interval) -> tuple[int, dict[Interval, int]]:
        """Return a register's first rise after the interval `last`, and the scheduled energies during that rise."""
        total_wh = 0
        due_wh: dict[Interval, int] = {}
        for interval in (later for later in self._meters.region.schedules if later > last):
            position = self._meters.books.position(interval, resource)
            if position is None:
                continue
            total_wh += self._shown_wh(stuck.device, interval) or 0
            if total_wh:
                due_wh[interval] = point_schedule_wh(position.power_w, interval, stuck.points, sign)
                marks_s = [event.at_s for event in self._events(stuck.device) if event.kind is not Happened.ROLLED_OVER]
                marks_s += self._meters.registers.around_wh(stuck.device, interval.end_s, self._height)
                if any(min(due_wh).start_s < at_s <= interval.end_s for at_s in marks_s):
                    break
        return total_wh, due_wh

    def _billed(self, points: Mapping[str, Sequence[Point]]) -> tuple[dict[str, int | None], dict[str, Sequence[str]]]:
        """Return two dictionaries: the energy to bill for each meter, and the devices on which that energy depends.

        Usually a meter's energy depends on no other device, and the second dictionary omits the meter. The exception is
        a street with a meter that is suspected of showing too little. There, each bill can depend on all meters of the
        street, including the feeder meter that measures their total.
        """
        all_meters = [meter for own in points.values() for point in own for meter in point]
        billed = {meter: self._shown_wh(meter) for meter in all_meters}
        for name, stuck in ((row.resource, stuck) for row in self._bill.rows for stuck in row.stuck):
            for point in (point for point in points.get(name, ()) if stuck.device in point):
                billed[stuck.device] = self._stuck_wh(name, stuck, point[stuck.device])
        sources: dict[str, Sequence[str]] = {}
        suspects = self._meters.books.suspects
        missing, rules = suspects.at(self._interval).missing_per_mille, suspects.rules
        if rules is None or not missing:
            return billed, sources
        for feeder, behind in sorted(self._streets(points), key=lambda street: -len(street[0])):
            checks = {meter: f"{meter}.check" for meter in behind if self._is_checked(meter, rules.accredited)}
            read = {meter: self._shown_wh(check) for meter, check in checks.items()}
            street = Street(
                self._shown_wh(feeder),
                {meter: billed[meter] for meter in behind},
                {meter: shown for meter, shown in read.items() if shown is not None},
                {meter: Fraction(missing[meter], 1000) for meter in behind if meter in missing},
                feeder in missing,
            )
            if street.missing or street.is_short:
                billed |= billed_wh(street, rules)
                sources |= dict.fromkeys(behind, (feeder, *behind, *checks.values()))
        return billed, sources

    def _streets(self, points: Mapping[str, Sequence[Point]]) -> Iterator[tuple[str, list[str]]]:
        """Yield the feeder meters of the grid's operator, each with the withdrawal meters behind it."""
        for feeder, owner in self._owners.items():
            name, _, kind = feeder.rpartition(".")
            if kind == "feeder" and owner == self._operator:
                own = [found for resource, found in points.items() if f"{resource}.".startswith(f"{name}.")]
                yield feeder, [meter for found in own for point in found for meter in point if point[meter] < 0]

    def _is_checked(self, meter: str, accredited: Sequence[str]) -> bool:
        checker = self._owners.get(f"{meter}.check")
        return checker in accredited and checker != self._owners[meter]

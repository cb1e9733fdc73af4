"""Checks that the energy in a region's bills follows from the meter readings in its ledger."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from fractions import Fraction

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import DEVICE, Device
from gridaccord.results.checks.bill_rules import Point, Street, billed_wh, energy_wh, metering_points
from gridaccord.results.checks.registers import Registers
from gridaccord.results.checks.verdict import Check
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.run_ledgers import ChainFile


def check_energy(check: Check, chain: ChainFile, region: RegionHistory, from_s: int = 0) -> None:
    """Check the energy of the latest bills against the readings that were in the ledger at billing time.

    Intervals before `from_s` are left out, because the ledger may lack their readings.
    """
    latest = {(bill.interval, row.resource): (row, bill) for bill in region.bills for row in bill.rows}
    intervals = [interval for interval in {bill.interval: None for bill in region.bills} if interval.start_s >= from_s]
    meters = _Meters(region, Registers(chain, intervals))
    for interval in intervals:
        positions = RegionIntervals.of(region.view).positions(interval)
        points = meters.points({name: position.owner for name, position in positions.items()})
        billed, sources = meters.billed(interval, points)
        for name, position in positions.items():
            own = points.get(name, ())
            points_wh = [_point_wh(point, billed) for point in own]
            row, bill = latest[interval, name]
            expected_wh = energy_wh(points_wh, position.power_w, interval.duration_s, position.distrust_per_mille)
            miss = abs(row.energy_wh - expected_wh)
            used = [device for point in own for meter in point for device in sources.get(meter, (meter,))]
            if not miss or meters.registers.last_height(used, interval) <= bill.readings_height:
                check.add_deviation(miss, interval, region.name, name)


def _point_wh(point: Point, billed: Mapping[str, int | None]) -> int | None:
    total_wh = 0
    for device, sign in point.items():
        shown_wh = billed[device]
        if shown_wh is None:
            return None
        total_wh += sign * shown_wh
    return total_wh


class _Meters:
    """The meters of a region, and what they show."""

    def __init__(self, region: RegionHistory, registers: Registers) -> None:
        self.registers = registers
        self._operator = region.parameters.operator
        self._suspects = RegionIntervals.of(region.view).suspects
        found = region.view.items(DEVICE)
        self._owners = {key[len(DEVICE) :].decode(): Device.decode(value).owner for key, value in found}
        self._points: dict[frozenset[tuple[str, str]], dict[str, list[Point]]] = {}

    def points(self, owners: Mapping[str, str]) -> Mapping[str, Sequence[Point]]:
        """Return the metering points of each resource. `owners` maps each resource to its owner."""
        key = frozenset(owners.items())
        if key not in self._points:
            self._points[key] = metering_points(self._owners, owners)
        return self._points[key]

    def billed(
        self, interval: Interval, points: Mapping[str, Sequence[Point]]
    ) -> tuple[dict[str, int | None], dict[str, Sequence[str]]]:
        """Return two dictionaries: the energy to bill for each meter, and the devices on which that energy depends.

        Usually a meter's energy depends on no other device, and the second dictionary omits the meter. The exception is
        a street with a meter that is suspected of showing too little. There, each bill can depend on all meters of the
        street, including the feeder meter that measures their total.
        """
        all_meters = [meter for own in points.values() for point in own for meter in point]
        billed = {meter: self.registers.increase_wh(meter, interval) for meter in all_meters}
        sources: dict[str, Sequence[str]] = {}
        missing, rules = self._suspects.at(interval).missing_per_mille, self._suspects.rules
        if rules is None or not missing:
            return billed, sources
        for feeder, behind in sorted(self._streets(points), key=lambda street: -len(street[0])):
            checks = {meter: f"{meter}.check" for meter in behind if self._is_checked(meter, rules.accredited)}
            read = {meter: self.registers.increase_wh(check, interval) for meter, check in checks.items()}
            street = Street(
                self.registers.increase_wh(feeder, interval),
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

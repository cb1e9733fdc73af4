"""Converts meter readings to the energy of each resource and each end of a tie-line in an interval.

A resource has any number of metering points. A point has a register for injected energy, one for withdrawn energy, or
both. Each register is a separate device that the resource's owner has registered under one of these names:

    <resource>.injected    <resource>.injected.<point>
    <resource>.withdrawn   <resource>.withdrawn.<point>

`<point>` must not contain a dot, and must not be `injected` or `withdrawn`. Each device name then has one meaning, even
if the resource's name contains dots.

The value of a register never decreases. In an interval, a point's energy = increase of `injected` - increase of
`withdrawn`. The energy of a resource is the sum over its points.

A point is not usable if it lacks a reading or its energy is implausible. Its energy is then estimated as the resource's
scheduled energy / number of points. The result is marked as substituted. If the score of the resource or its owner
is low, the assumed energy includes a penalty (`Position.substitute_w`). A resource without any meters is billed by its
schedule, without a penalty.

A point that lacks only its injection is billed for its measured withdrawal. The schedule then replaces only injection:
the point's share if the resource was to inject, and otherwise nothing.

The operator of the grid can install a feeder meter, `<name>.feeder`, which measures the total of several meters.

The registers of a tie-line are named like those of a resource, with the tie-line's name instead of `<resource>`. The
register `injected` counts this region's imports over the tie-line, and `withdrawn` counts its exports.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from sys import intern

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.meter_names import FEEDER, parse_register_name
from coordinator.interval.statements.schedules import Metered, is_plausible, scheduled_wh
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.meter_log import log_of
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View


@dataclass(frozen=True, slots=True)
class Register:
    """A device that counts energy in one direction: sign 1 for injection, -1 for withdrawal."""

    device: str
    sign: int


Point = tuple[Register, ...]
RegistersWh = Callable[[Sequence[str], int], Mapping[str, int]]
"""A function that returns the registers' values at a UTC time. It omits registers that have no reading."""
Meters = Mapping[str, Sequence[Point]]
"""The metering points of each resource or tie-line that has any."""
Metering = Callable[[Mapping[str, int], Meters, Interval, Mapping[str, Position]], list[Metered]]
"""A function like `metered`."""


class _Points(list[Point]):
    """Metering points that never change. They remember their devices, which every bill needs."""

    @staticmethod
    def of(points: Sequence[Point]) -> _Points:
        return points if isinstance(points, _Points) else _Points(points)

    @cached_property
    def devices(self) -> list[str]:
        return [register.device for point in self for register in point]

    @cached_property
    def injected(self) -> list[str]:
        return [register.device for point in self for register in point if register.sign > 0]

    @cached_property
    def withdrawn(self) -> list[str]:
        return [register.device for point in self for register in point if register.sign < 0]

    def whole_wh(self, increase_wh: Mapping[str, int], interval: Interval) -> int | None:
        """Return the energy of all points. None means that some point may be unusable."""
        try:
            sides = [list(map(increase_wh.__getitem__, names)) for names in (self.injected, self.withdrawn)]
        except KeyError:
            return None
        most_wh = sum(max(map(abs, side), default=0) for side in sides)
        return sum(sides[0]) - sum(sides[1]) if is_plausible(most_wh, interval.duration_s) else None


def meters(view: View) -> Meters:
    """Return the meters of all resources and tie-lines."""
    return meters_of_owners(RegionIntervals.of(view), meters_by_owner(view))


def meters_of_owners(
    books: RegionIntervals,
    found: Mapping[tuple[str, str], Sequence[Point]],
    owners: Mapping[str, str] | None = None,
    interval: Interval | None = None,
) -> Meters:
    """Return the meters in `found` that belong to the owner of their resource. By default, that is today's owner.

    When a resource is sold, the old meters stay registered to the seller and must be ignored. A tie-line's meters get a
    new owner only when the grid gets a new operator. The meters of the grid's operator count for a resource whose owner
    has none, or had none when the gate of `interval` closed.
    """
    if owners is None:
        owners = {name: resource.owner for name, resource in books.resources().items()} | books.ties.owners()
    if interval is not None and not books.applies(Rule.OWN_METERS_FROM_GATE, interval):
        return _meters_before_v8(books, found, owners, interval)
    operator = books.parameters.operator
    period = None if interval is None else books.period(interval)

    def points_of(name: str, owner: str) -> Sequence[Point] | None:
        own = found.get((name, owner))
        of_operator = None if owner == operator else found.get((name, operator))
        if own and of_operator and period:
            # Otherwise an owner could void the operator's measurements of the past, just by registering a meter.
            heights = (log_of(books.context.view, device).registered_height for device in _Points.of(own).devices)
            return own if any(height <= period.gate_height for height in heights) else of_operator
        return own or of_operator

    return {name: points for name, owner in owners.items() if (points := points_of(name, owner))}


def meters_by_owner(view: View) -> Mapping[tuple[str, str], Sequence[Point]]:
    """Return the meters, keyed by (resource, meter owner). A former owner of the resource can still own meters."""
    registers: dict[tuple[str, str], dict[str, list[Register]]] = {}
    for key, value in view.items(DEVICE):
        device = intern(key[len(DEVICE) :].decode())  # All caches of a node share one copy of each name.
        parsed = parse_register_name(device)
        if parsed is not None:
            resource, point, sign = parsed
            points = registers.setdefault((resource, Device.owner_in(value)), {})
            points.setdefault(point, []).append(Register(device, sign))
    return {key: _Points(map(tuple, points.values())) for key, points in registers.items()}


def devices(meters: Meters) -> list[str]:
    """Return the device names of all registers."""
    return list(chain.from_iterable(_Points.of(points).devices for points in meters.values()))


def suspected_resources(view: View, interval: Interval) -> frozenset[str]:
    """Return the resources that have a suspected meter in an interval."""
    parsed = (parse_register_name(row.meter) for row in RegionIntervals.of(view).suspects.at(interval).rows)
    return frozenset(one[0] for one in parsed if one is not None)


def feeders(view: View) -> frozenset[str]:
    """Return the feeder meters, which belong to the operator of the region's grid."""
    operator = RegionIntervals.of(view).parameters.operator
    found = ((key[len(DEVICE) :].decode(), value) for key, value in view.items(DEVICE))
    return frozenset(name for name, value in found if name.endswith(FEEDER) and Device.decode(value).owner == operator)


def behind(feeder_meters: Collection[str], meters: Meters) -> dict[str, list[str]]:
    """Return the registers of withdrawn energy behind each feeder meter.

    `street.feeder` measures the resource `street`, and all resources whose names begin with `street.`.
    """
    found: dict[str, list[str]] = {}
    for resource, points in meters.items():
        registers, area = _Points.of(points).withdrawn, resource
        while area:
            if registers and area + FEEDER in feeder_meters:
                found.setdefault(area + FEEDER, []).extend(registers)
            area = area.rpartition(".")[0]
    return found


def metering_of(books: RegionIntervals, interval: Interval) -> Metering:
    """Return the function that turns the readings of an interval into the rows of its bill."""
    return metered if books.applies(Rule.WITHDRAWAL_BILLED_ALONE, interval) else _metered_before_v3


def metered(
    increase_wh: Mapping[str, int], meters: Meters, interval: Interval, positions: Mapping[str, Position]
) -> list[Metered]:
    """Return one row for each resource, in the order of `positions`.

    `increase_wh` has the increase of each register that was read at both ends of the interval.
    """
    rows = []
    for name, position in positions.items():
        points = meters.get(name, ())
        whole_wh = _Points.of(points).whole_wh(increase_wh, interval) if len(points) > 1 else None
        energies = point_energies_wh(increase_wh, points, interval) if whole_wh is None else [whole_wh]
        missing = len(points) - len(energies) if whole_wh is None else 0
        imports = _lone_imports_wh(increase_wh, points, interval) if missing else []
        guessed = missing - len(imports) * (position.power_w < 0)
        share = (interval.duration_s, guessed, len(points))
        total = sum(energies) + sum(imports) + (scheduled_wh(position.substitute_w, *share) if guessed else 0)
        if not (energies or imports) or not is_plausible(total, interval.duration_s):
            missing, share = 1, (interval.duration_s, 1, 1)
            total = scheduled_wh(position.substitute_w if points else position.power_w, *share)
        estimated = scheduled_wh(position.power_w, *share) if missing and points else 0
        rows.append(Metered(name, total, missing > 0, abs(estimated)))
    return rows


def _lone_imports_wh(increase_wh: Mapping[str, int], points: Sequence[Point], interval: Interval) -> list[int]:
    """Return the withdrawal, as negative energy, of each point that lacks only its injection."""
    return point_energies_wh(increase_wh, [(register,) for register in _lone_registers(increase_wh, points)], interval)


def _lone_registers(increase_wh: Mapping[str, int], points: Sequence[Point]) -> list[Register]:
    """Return the registers of withdrawal at the points whose register of injection has no reading."""
    lacking = (point for point in points if any(one.sign > 0 and one.device not in increase_wh for one in point))
    return [register for point in lacking for register in point if register.sign < 0]


def point_energies_wh(increase_wh: Mapping[str, int], points: Sequence[Point], interval: Interval) -> list[int]:
    """Return the energies of the points that have plausible readings."""
    energies = (_energy_wh(increase_wh, point, interval) for point in points)
    return [energy for energy in energies if energy is not None]


def _energy_wh(increase_wh: Mapping[str, int], point: Point, interval: Interval) -> int | None:
    energy = 0
    for register in point:
        if register.device not in increase_wh:
            return None
        energy += increase_wh[register.device] * register.sign
    return energy if is_plausible(energy, interval.duration_s) else None


def _meters_before_v8(
    books: RegionIntervals,
    found: Mapping[tuple[str, str], Sequence[Point]],
    owners: Mapping[str, str],
    interval: Interval,
) -> Meters:
    """Prefer an owner's meters, however late they were registered. Before version 3, no others count."""
    if books.applies(Rule.OPERATOR_METERS, interval):
        return meters_of_owners(books, found, owners)
    return {name: points for name, owner in owners.items() if (points := found.get((name, owner)))}


def _metered_before_v3(
    increase_wh: Mapping[str, int], meters: Meters, interval: Interval, positions: Mapping[str, Position]
) -> list[Metered]:
    """Ignore the withdrawal of a point that lacks its injection, so that the schedule replaces the whole point."""
    ignored = {register.device for points in meters.values() for register in _lone_registers(increase_wh, points)}
    usable_wh = {device: energy_wh for device, energy_wh in increase_wh.items() if device not in ignored}
    return metered(usable_wh, meters, interval, positions)

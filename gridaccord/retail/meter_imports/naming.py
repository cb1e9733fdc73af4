"""Decides which device each series of a meter file belongs to."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from coordinator.extensions.retail.records import PARTS, part_device
from coordinator.interval.conduct.meter_names import CHECK, FEEDER, parse_register_name
from gridaccord.inputs.meter_files.codes import (
    BLANK_METER_VALUES,
)
from gridaccord.inputs.meter_files.parts import completed, total_of
from gridaccord.inputs.meter_files.series import SHARED, Direction, MeterFormat, MeterSeries
from gridaccord.inputs.meter_files.units import without_unit
from gridaccord.inputs.meter_files.words import without_rate
from gridaccord.retail.meter_imports.own_meters import MeterError
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped


@dataclass(frozen=True)
class Naming:
    """What the user says about the meters in a file."""

    targets: Mapping[str, str] = field(default_factory=dict)
    """Maps `METER` or `METER/CHANNEL` to a device or resource. The key "" stands for the file's only meter."""
    resource: str = ""
    """The resource of which the file's other meters are metering points."""
    direction: Direction | None = None
    """The direction of the series for which the file gives none."""
    remembered: Mapping[str, str] = field(default_factory=dict)
    """The `targets` of earlier files. They count for the meters about which nothing else is said."""
    how_to_set: str = MeterFormat.how_to_set

    def setting(self, key: str, value: str) -> str:
        return MeterFormat(how_to_set=self.how_to_set).notation.setting(key, value)


def is_meter_name(name: str) -> bool:
    """Return whether bills or checks use a device with this name."""
    return name.endswith(FEEDER) or parse_register_name(name.removesuffix(CHECK)) is not None


def by_device(
    series: Sequence[MeterSeries],
    naming: Naming,
    resources: Collection[str],
    registered: Collection[str],
    warn: Callable[[Diagnostic], None] = lambda warning: None,
) -> dict[str, MeterSeries]:
    """Return the series by device. A meter may be named like a device, a resource, or a registered metering point.

    The rates or channels of a meter that get the same device are added up.
    """
    points = grouped((parsed[1], name) for name in registered if (parsed := parse_register_name(name)) and parsed[1])
    for name in sorted(naming.targets.keys() - {name for one in series for name in _names(one)}):
        raise MeterError(f"--meter: the file has no meter {name!r}; its first one is {_label(series[0])!r}")
    summed = with_sums(series, {**naming.remembered, **naming.targets})
    found = grouped((_device(one, naming, resources, points), one) for one in summed if one.rate != SHARED)
    return {device: some[0] if len(some) == 1 else _added(device, some, naming, warn) for device, some in found.items()}


def with_sums(series: Sequence[MeterSeries], targets: Mapping[str, str]) -> list[MeterSeries]:
    """Add up the columns to which the user gives one device, each by its own name. They must cover the same time."""
    groups: dict[object, list[MeterSeries]] = {}
    for column in series:
        target = targets.get(_label(column), "")
        if is_meter_name(target) and not column.rate and column.part_of is None and len(column.end_s):
            span_s = column.start_s[0], column.end_s[-1]
            groups.setdefault((target, column.direction, column.kind, span_s), []).append(column)
    added = [group for group in groups.values() if len(group) == len({*map(_label, group)}) > 1]
    parts = {column for group in added for column in group}
    sums = (replace(total_of(group), channel=group[0].channel) for group in added)
    return [*(column for column in series if column not in parts), *sums]


def parts_by_device(series: Sequence[MeterSeries], naming: Naming, meters: Collection[str]) -> dict[str, MeterSeries]:
    """Return the series that divide a meter's total for invoices: its rates, if it has several, and its shared part."""
    of_total = grouped((_device(part, naming, meters, {}), part) for part in series if part.rate)
    devices: dict[str, MeterSeries] = {}
    for total, parts in of_total.items():
        meter, point, sign = parse_register_name(total) or ("", "", 0)
        by_name = {"3" if part.rate == "shoulder" else part.rate: part for part in parts}
        if meter and not point and len(by_name) == len(parts):
            names = PARTS if len(by_name.keys() - {SHARED}) > 1 else (SHARED,)
            devices |= {
                part_device(meter, name, is_export=sign > 0): by_name[name] for name in names if name in by_name
            }
    return devices


def _added(
    device: str, series: Sequence[MeterSeries], naming: Naming, warn: Callable[[Diagnostic], None]
) -> MeterSeries:
    names = " and ".join(repr(_names(one)[0]) for one in series[:4])
    parts, totals = ([one for one in series if (one.part_of is None) == is_total] for is_total in (False, True))
    meters = {(_whole_meter(one), one.kind) for one in series}
    is_one_meter = len(meters) == 1 and len({one.part_of for one in parts}) == 1
    added = total_of(parts) if is_one_meter and len(totals) < 2 else None
    if added is not None and totals:
        added = completed(totals[0], added)
    if added is None or not len(added.end_s):
        choose = naming.setting("column", "NAME to choose one")
        raise MeterError(f"{names} would all be {device}, but do not add up; give each its own device, or {choose}")
    if any(_extent(one) > _extent(added) for one in parts):
        problem = f"{names} are added up; the times at which one of them has no value stay gaps"
        warn(BLANK_METER_VALUES(problem, device))
    return added


def _whole_meter(series: MeterSeries) -> str:
    """Return the name that the rates of a meter share, also if each rate has its own sensor or column."""
    total = without_rate(series.meter)
    return total if total == series.part_of or _is_named_by_channel(series) else series.meter


def _extent(series: MeterSeries) -> int:
    return len(series.end_s) if series.kind == "register" else int((series.end_s - series.start_s).sum())


def lasting_targets(series: Sequence[MeterSeries], targets: Mapping[str, str]) -> dict[str, str]:
    """Return the targets that later files can use: those of named meters, if the file also states their direction."""
    lasting = [one for one in series if one.meter and one.direction and not _is_named_by_channel(one)]
    named = {name: one.meter for one in lasting for name in _names(one)}
    return {name or named[name]: target for name, target in targets.items() if name in named}


def _is_named_by_channel(series: MeterSeries) -> bool:
    """Return whether a series has only the name of its column, such as `Index HC`, which other meters have too."""
    return series.meter == without_unit(series.channel)


def _label(series: MeterSeries) -> str:
    return series.meter or series.channel


def _names(series: MeterSeries) -> tuple[str, ...]:
    channels = series.channel, series.part_of or series.channel
    return *(f"{series.meter}/{channel}".strip("/") for channel in channels), _label(series), ""


def _device(series: MeterSeries, naming: Naming, resources: Collection[str], points: Mapping[str, list[str]]) -> str:
    label, direction = _label(series), series.direction or naming.direction
    is_known = naming.resource or label in resources or label in points or is_meter_name(label)
    said = naming.targets, {} if is_known else naming.remembered
    target = next((targets[name] for targets in said for name in _names(series) if name in targets), label)
    if is_meter_name(target):
        if not _counts(target, series.direction):
            raise MeterError(
                f"{label!r} has {series.direction} energy, which {target} does not count; name the resource"
            )
        return target
    known = [device for device in points.get(target, ()) if _counts(device, direction)]
    if target in resources:
        resource, point = target, ""
    elif naming.resource:
        resource, point = naming.resource, f".{target}" if series.meter else ""
    elif len(known) == 1:
        return known[0]
    else:
        remedy = f"give --meter '{label}=DEVICE', or --resource if the file's meters are points of one resource"
        raise MeterError(f"{target!r} is not the name of one resource, device or metering point; {remedy}")
    if direction is None:
        remedy = naming.setting("direction", "withdrawn or injected")
        raise MeterError(f"the file does not say whether {label!r} counts withdrawal or injection; {remedy}")
    device = f"{resource}.{direction}{point}"
    if (parse_register_name(device) or ("",))[0] != resource:
        raise MeterError(f"{target!r} cannot be the name of a metering point; give --meter '{label}=DEVICE'")
    return device


def _counts(device: str, direction: Direction | None) -> bool:
    parsed = parse_register_name(device.removesuffix(CHECK))
    return parsed is None or direction is None or (parsed[2] > 0) == (direction == "injected")

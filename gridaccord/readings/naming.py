"""Decides which device each series of a meter file belongs to."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from coordinator.interval.conduct.meter_names import CHECK, FEEDER, parse_register_name
from gridaccord.meter_files.series import Direction, MeterSeries
from gridaccord.readings.own_meters import MeterError


@dataclass(frozen=True)
class Naming:
    """What the user says about the meters in a file."""

    targets: Mapping[str, str] = field(default_factory=dict)
    """Maps `METER` or `METER/CHANNEL` to a device or resource. The key "" stands for the file's only meter."""
    resource: str = ""
    """The resource of which the file's other meters are metering points."""
    direction: Direction | None = None
    """The direction of the series for which the file gives none."""


def is_meter_name(name: str) -> bool:
    """Return whether bills or checks use a device with this name."""
    return name.endswith(FEEDER) or parse_register_name(name.removesuffix(CHECK)) is not None


def by_device(
    series: Sequence[MeterSeries], naming: Naming, resources: Collection[str], registered: Collection[str]
) -> dict[str, MeterSeries]:
    """Return the series by device. A meter may be named like a device, a resource, or a registered metering point."""
    points: dict[str, list[str]] = {}
    for device in registered:
        if (parsed := parse_register_name(device)) and parsed[1]:
            points.setdefault(parsed[1], []).append(device)
    for name in sorted(naming.targets.keys() - {name for one in series for name in _names(one)}):
        raise MeterError(f"--meter: the file has no meter {name!r}; its first one is {_label(series[0])!r}")
    found: dict[str, MeterSeries] = {}
    for one in series:
        device = _device(one, naming, resources, points)
        if device in found:
            both = f"{_names(found[device])[0]!r} and {_names(one)[0]!r} would both be {device}"
            raise MeterError(f"{both}; give each its device with --meter NAME=DEVICE, or choose one with --column")
        found[device] = one
    return found


def _label(series: MeterSeries) -> str:
    return series.meter or series.channel


def _names(series: MeterSeries) -> tuple[str, ...]:
    return f"{series.meter}/{series.channel}".strip("/"), _label(series), ""


def _device(series: MeterSeries, naming: Naming, resources: Collection[str], points: Mapping[str, list[str]]) -> str:
    label, direction = _label(series), series.direction or naming.direction
    target = next((naming.targets[name] for name in _names(series) if name in naming.targets), label)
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
        raise MeterError(f"the file does not say whether {label!r} counts withdrawal or injection; give --direction")
    device = f"{resource}.{direction}{point}"
    if (parse_register_name(device) or ("",))[0] != resource:
        raise MeterError(f"{target!r} cannot be the name of a metering point; give --meter '{label}=DEVICE'")
    return device


def _counts(device: str, direction: Direction | None) -> bool:
    parsed = parse_register_name(device.removesuffix(CHECK))
    return parsed is None or direction is None or (parsed[2] > 0) == (direction == "injected")

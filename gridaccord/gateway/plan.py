"""Checks a configuration against the chain, and describes what the gateway would do."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.topics import Interval
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import Home
from gridaccord.gateway.ledger import RegionLedger
from gridaccord.gateway.offering import checked_curve, next_open, own_resource
from gridaccord.gateway.settings import DeviceSettings, GatewaySettings, MeterConnection


def plan(settings: GatewaySettings, folder: Path) -> list[str]:
    """Return a line for each thing that the gateway would do. Raises ConfigurationError, which names the resource."""
    home = Home(folder / settings.home)
    ledger = RegionLedger(home, settings.chain)
    resources, interval = ledger.resources(), next_open(ledger.parameters, time.time())
    lines: list[str] = []
    for name, device in settings.devices.items():
        found = [_describe_meter(register, connection, interval) for register, connection in device.meters.items()]
        if device.control or device.offer:
            resource = own_resource(name, resources, home.settings.organization)
            found += _describe(name, device, resource, interval, folder)
        _check_keys(name, device, ledger, home)
        lines += [f"{name}  {line}" for line in found]
    meters = [f"{name}.{register}" for name, device in settings.devices.items() for register in device.meters]
    ledger.check_meter_names(meters, home.settings.organization)
    return lines


def _describe_meter(register: str, connection: MeterConnection, interval: Interval) -> str:
    work = "reads and signs" if connection.public_key is None else "forwards the signed readings of"
    return f"{work} {register} every {interval.duration_s} s"


def _check_keys(name: str, device: DeviceSettings, ledger: RegionLedger, home: Home) -> None:
    """Raise ConfigurationError if a meter has its own signing key, but the chain does not know this key."""
    for register, connection in device.meters.items():
        if connection.public_key is None:
            continue
        meter = f"{name}.{register}"
        known, wanted = ledger.devices([meter]).get(meter), (home.settings.organization, connection.public_key)
        if known is None or (known.owner, known.public_key.hex()) != wanted:
            remedy = f"register it with `gridaccord submit {home.path} register_device`"
            raise ConfigurationError(f"devices.{name}.meters.{register}: the chain does not have this key; {remedy}")


def _describe(name: str, device: DeviceSettings, resource: Resource, interval: Interval, folder: Path) -> Iterator[str]:
    control = device.control
    if control is not None and not resource.lowest_w <= control.lowest_w <= control.highest_w <= resource.highest_w:
        limits = f"its grid connection allows {resource.lowest_w} to {resource.highest_w} W"
        raise ConfigurationError(f"devices.{name}.control: {limits}; correct lowest_w and highest_w")
    if device.offer is not None:
        curve = checked_curve(name, device, resource, interval, folder)
        yield f"offers {curve.lowest_w:,} to {curve.highest_w:,} W"
    if control is not None:
        limits = f"from {control.lowest_w:,} to {control.highest_w:,} W"
        yield f"obeys instructions {limits}; runs at {control.safe_w:,} W without a valid one"

"""Checks a configuration against the chain, and describes what the gateway would do."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

from actors.gateway.ledger import RegionLedger
from actors.gateway.offering import checked_curve, next_open, own_resource
from actors.gateway.settings import DeviceSettings, GatewaySettings
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.topics import Interval
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import Home


def plan(settings: GatewaySettings, folder: Path) -> list[str]:
    """Return a line for each thing that the gateway would do. Raises ConfigurationError, which names the resource."""
    home = Home(folder / settings.home)
    ledger = RegionLedger(home, settings.chain)
    resources, interval = ledger.resources(), next_open(ledger.parameters, time.time())
    lines: list[str] = []
    for name, device in settings.devices.items():
        resource = own_resource(name, resources, home.settings.organization)
        _check_keys(name, device, ledger, home)
        lines += [f"{name}  {line}" for line in _describe(name, device, resource, interval, folder)]
    return lines


def _check_keys(name: str, device: DeviceSettings, ledger: RegionLedger, home: Home) -> None:
    """Raise ConfigurationError if a meter has its own signing key, but the chain does not know this key."""
    for register, connection in device.meters.items():
        if connection.public_key is None:
            continue
        known, wanted = ledger.device(f"{name}.{register}"), (home.settings.organization, connection.public_key)
        if known is None or (known.owner, known.public_key.hex()) != wanted:
            remedy = f"register it with `gridaccord submit {home.path} register_device`"
            raise ConfigurationError(f"devices.{name}.meters.{register}: the chain does not have this key; {remedy}")


def _describe(name: str, device: DeviceSettings, resource: Resource, interval: Interval, folder: Path) -> Iterator[str]:
    control = device.control
    if control is not None and not resource.lowest_w <= control.lowest_w <= control.highest_w <= resource.highest_w:
        limits = f"its connection allows {resource.lowest_w} to {resource.highest_w} W"
        raise ConfigurationError(f"devices.{name}.control: {limits}; correct lowest_w and highest_w")
    for register, connection in device.meters.items():
        work = "reads and signs" if connection.public_key is None else "forwards the signed readings of"
        yield f"{work} {register} every {interval.duration_s} s"
    if device.offer is not None:
        curve = checked_curve(name, device, resource, interval, folder)
        yield f"offers {curve.lowest_w:,} to {curve.highest_w:,} W"
    if control is not None:
        yield f"obeys instructions from {control.lowest_w:,} to {control.highest_w:,} W, else {control.safe_w:,} W"

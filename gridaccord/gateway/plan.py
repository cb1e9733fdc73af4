"""Checks a configuration against the chain, and describes what the gateway would do."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.topics import Interval
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import GRID, Home
from gridaccord.gateway.ledger import RegionLedger
from gridaccord.gateway.offering import checked_curve, next_open, own_resource
from gridaccord.gateway.settings import Control, DeviceSettings, GatewaySettings, MeterConnection
from topology.region_files import read_region


def plan(settings: GatewaySettings, folder: Path) -> list[str]:
    """Return a line for each thing that the gateway would do. Raises ConfigurationError, which names the resource."""
    home = Home(folder / settings.home)
    ledger = RegionLedger(home, settings.chain)
    resources, interval = ledger.resources(), next_open(ledger.parameters, time.time())
    rules, lines = ledger.limit_rules, list[str]()
    feeders = read_region(home.chain_folder(settings.chain) / GRID).network.feeders if rules else ()
    limited = {bus for feeder in feeders for bus in feeder.bus_ids[1:]}
    for name, device in settings.devices.items():
        found = [_describe_meter(register, connection, interval) for register, connection in device.meters.items()]
        if device.control or device.offer:
            resource = own_resource(name, resources, home.settings.organization)
            found += _describe(name, device, resource, interval, folder)
            if device.control and rules and resource.bus in limited:
                found.append(_describe_limit(device.control, rules))
        _check_keys(name, device, ledger, home)
        lines += [f"{name}  {line}" for line in found]
    for name in settings.connections:
        own_resource(name, resources, home.settings.organization, "connections")
        lines += [f"{name}  {line}" for line in _describe_connection(name, settings, resources, rules)]
        if (bus := resources[name].bus) not in limited:
            raise ConfigurationError(
                f"connections.{name}: its bus {bus} is in no feeder, and gets no limits; remove it"
            )
    meters = [f"{name}.{register}" for name, device in settings.devices.items() for register in device.meters]
    ledger.check_meter_names(meters, home.settings.organization)
    return lines


def _describe_connection(
    name: str, settings: GatewaySettings, resources: Mapping[str, Resource], rules: LimitRules | None
) -> Iterator[str]:
    own, place, here = settings.connections[name], f"connections.{name}", resources[name]
    if rules is None:
        raise ConfigurationError(f"{place}: the chain gives no limits; its validators must set `connection_limits`")
    sharing = [other for other, one in resources.items() if (one.bus, one.owner) == (here.bus, here.owner)]
    for other in sorted((settings.connections.keys() - {name}) & set(sharing)):
        raise ConfigurationError(f"{place}: {other} has the same owner and bus, and so the same limits; join the two")
    scheduled = {one: control for one in sharing if (control := settings.devices.get(one, DeviceSettings()).control)}
    controls = [*scheduled.values(), *own.devices.values()]
    if not controls and not own.outputs:
        raise ConfigurationError(f"{place}: nothing gets the limits; give `devices`, `export_limit` or `import_limit`")
    if own.meter and not (controls and all(one.sunspec for one in controls)):
        remedy = "control all its devices by sunspec, or leave the meter out"
        raise ConfigurationError(f"{place}.meter: the gateway must also read the power of each device; {remedy}")
    for sign, floor_w, word in ((1, rules.export_floor_w, "export"), (-1, rules.import_floor_w, "import")):
        if (safe_w := sum(max(sign * one.safe_w, 0) for one in controls)) > floor_w:
            problem = f"in their safe states, its devices {word} {safe_w:,} W, but the floor is {floor_w:,} W"
            raise ConfigurationError(f"{place}: {problem}; bring `safe_w` closer to 0")
    yield f"has one export and one import limit for {', '.join(sharing)}"
    yield from (f"passes on the {key.removesuffix('_w')} limit" for key in own.outputs)
    if controls:
        measured = "at the meter" if own.meter else "without a meter, so other loads and generators come on top"
        yield f"keeps {', '.join([*scheduled, *own.devices])} within the limits, {measured}"
    floors = f"{rules.export_floor_w:,} W of export and {rules.import_floor_w:,} W of import"
    yield f"falls back to {floors} if a schedule is {rules.hold_s} s late"


def _describe_limit(control: Control, rules: LimitRules) -> str:
    is_safe = -rules.import_floor_w <= control.safe_w <= rules.export_floor_w
    beyond = "; its safe_w is beyond the floor, and is not safe if the gateway is killed"
    return f"stays within the limits of its connection{'' if is_safe else beyond}"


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

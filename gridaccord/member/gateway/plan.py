"""Checks a configuration against the chain, and describes what the gateway would do."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from coordinator.extensions.day_ahead.books import NAME as DAY_AHEAD
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.grids import FOREVER_S
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import LOAD
from coordinator.node.cross_chain.paying import hub_of
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import GRID, LATER_TERMS, Home
from coordinator.node.setup.interval_files import files_of_region, grid_file
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.member import codes
from gridaccord.member.daily_plans.planner import hub_copy, planned_region
from gridaccord.member.daily_plans.timetable import Timetable
from gridaccord.member.gateway.adapters.adapter import Adapter, DeviceError, Unsteerable
from gridaccord.member.gateway.adapters.connections import Control, MeterConnection
from gridaccord.member.gateway.adapters.sunspec import Inverter
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord.member.gateway.bidding.bidding import Bidding
from gridaccord.member.gateway.bidding.resource import offer_settings
from gridaccord.member.gateway.day_planning import plan_lines
from gridaccord.member.gateway.metering import READERS
from gridaccord.member.gateway.offering import checked_curve, next_open, offered_interval, own_resource
from gridaccord.member.gateway.region_copy import RegionCopy
from gridaccord.member.gateway.settings import DeviceSettings, GatewaySettings
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import some_of
from topology.grid import real_bus
from topology.region_files import read_region

ALERT = "ALERT: "


class NoNode(ConfigurationError):
    """A gateway that has never run cannot reach its node."""


def plan(
    settings: GatewaySettings,
    folder: Path,
    *,
    is_start: bool = False,
    warn: Callable[[Diagnostic], None] = lambda diagnostic: None,
) -> list[str]:
    """Return a line for each thing that the gateway would do. Raises ConfigurationError, which names the resource.

    For a start, no forecast or report is read. Their problems become alerts, and must not keep the meters waiting.
    `warn` gets each diagnostic about strategies, and about the forecast of the next plan.
    """
    home = Home(folder / settings.home)
    alerts = Alerts()
    ledger = _current_copy(settings, folder, alerts, is_start=is_start)
    resources, interval = ledger.resources(), next_open(ledger.parameters, time.time())
    rules, lines = ledger.limit_rules, list[str]()
    limited = _limited_buses(home, settings.chain, ledger) if rules else set()
    steered = _steering_lines(settings, folder)
    offered = {} if is_start else asyncio.run(_trial(settings, folder, ledger, home, alerts))
    for name, device in settings.devices.items():
        found = [_describe_meter(register, connection, interval) for register, connection in device.meters.items()]
        if device.control or device.reactive or device.bids:
            resource = own_resource(name, resources, home.settings.organization)
            _check_limits(name, device, resource)
            if device.offer and not (is_start and device.offer.forecast):
                checked_curve(name, device, resource, interval, folder)
            found += [*offered.get(name, ()), *_describe(device, resource), *steered[f"devices.{name}"]]
            if device.control and rules and resource.bus in limited:
                found.append(_describe_limit(device.control, rules))
        _check_keys(name, device, ledger, home)
        lines += [f"{name}  {line}" for line in found]
    for name in settings.connections:
        own_resource(name, resources, home.settings.organization, "connections")
        lines += [f"{name}  {line}" for line in _describe_connection(name, settings, resources, rules)]
        lines += [f"{name}  {line}" for line in steered[f"connections.{name}"]]
        if (bus := resources[name].bus) not in limited:
            raise ConfigurationError(
                f"connections.{name}: its bus {bus} is in no feeder, and gets no limits; remove it"
            )
    if strategic := _with_incomplete_profit(settings, home, resources):
        code = codes.STRATEGY_PROFIT_INCOMPLETE
        problem = f"the profit that a strategy is told lacks starts, uplift and shared charges ({some_of(strategic)})"
        warn(code(problem, strategic, code.remedy))
    if settings.plan:
        planned_region(home, settings.chain)
        timetable = Timetable(settings.plan, ledger.parameters)
        lines += plan_lines(timetable, home.settings.organization, None if is_start else folder, warn)
    meters = [f"{name}.{register}" for name, device in settings.devices.items() for register in device.meters]
    ledger.check_meter_names(meters, home.settings.organization)
    return lines + [f"{ALERT}{alert.text}" for alert in alerts.current]


def _with_incomplete_profit(settings: GatewaySettings, home: Home, resources: Mapping[str, Resource]) -> list[str]:
    """Return the resources with a strategy that can have starts and uplift, or share charges as loads."""
    has_plans = home.genesis(settings.chain).has_module(DAY_AHEAD)
    strategic = (name for name, device in settings.devices.items() if device.offer and device.offer.strategy)
    return [name for name in strategic if has_plans or name.startswith(LOAD)]


def _current_copy(settings: GatewaySettings, folder: Path, alerts: Alerts, *, is_start: bool) -> RegionCopy:
    """Return the region's state. A start leaves it in the gateway's folder, and needs no node if it finds one there."""
    copy = RegionCopy(settings, folder)
    if copy.is_beside_node:
        return copy
    try:
        asyncio.run(copy.fetch())
    except CallFailed as error:
        if not copy.has_state:
            remedy = "start the node with `gridaccord serve`, or give its address under `nodes`"
            problem = "no node sends the region's state" if settings.nodes else "there is no ledger yet"
            raise NoNode(f"{folder / settings.home}: {problem}; {remedy} ({error})") from None
        problem = f"no node answers, so this check has the state of {when(copy.last_block_s())}"
        alerts.report(Kind.GATEWAY, "", problem, str(error))
    if is_start:
        copy.save()
    return copy


def _limited_buses(home: Home, chain: str, ledger: RegionCopy) -> set[str]:
    """Return the buses whose connections get limits, under the latest terms."""
    folder = home.chain_folder(chain)
    file = folder / GRID
    if (folder / LATER_TERMS).exists():
        try:
            hub = asyncio.run(hub_copy(home, hub_of(home), ledger.node))
        except CallFailed:  # Devices must get their safe states also while the node is away.
            return {resource.bus for resource in ledger.resources().values()}
        with ledger.view() as view:
            file = grid_file(folder, view, files_of_region(hub, chain, view, FOREVER_S))
    return {bus for feeder in read_region(file).network.feeders for bus in feeder.bus_ids[1:]}


def _steering_lines(settings: GatewaySettings, folder: Path) -> dict[str, list[str]]:
    """Ask all SunSpec devices how they are steered. Raises ConfigurationError for one that answers, but cannot be."""
    controls: list[tuple[str, str, Control, Adapter]] = []
    for name, device in settings.devices.items():
        if device.control and device.control.sunspec:
            controls.append((f"devices.{name}", "control", device.control, device.control.connect(folder)))
        if device.reactive and device.reactive.sunspec:
            controls.append((f"devices.{name}", "reactive", device.reactive.control, device.reactive.connect(folder)))
    for name, own in settings.connections.items():
        listed = ((key, control) for key, control in own.devices.items() if control.sunspec)
        controls += [
            (f"connections.{name}", f"devices.{key}", control, control.connect(folder)) for key, control in listed
        ]

    def ask(place: str, key: str, control: Control, adapter: Adapter) -> str:
        assert isinstance(adapter, Inverter), "only SunSpec devices tell their controls"
        try:
            return f"{key}: writes {adapter.check_control(control.lowest_w, control.highest_w)}"
        except Unsteerable as error:
            raise ConfigurationError(f"{place}.{key}: the gateway cannot steer {error}") from None
        except DeviceError as error:
            return f"{key}: NOT CHECKED; {error}"

    lines = defaultdict[str, list[str]](list)
    with ThreadPoolExecutor(READERS) as pool:
        for place, answer in [(entry[0], pool.submit(ask, *entry)) for entry in controls]:
            lines[place].append(answer.result())
    return lines


async def _trial(
    settings: GatewaySettings, folder: Path, ledger: RegionLedger, home: Home, alerts: Alerts
) -> dict[str, list[str]]:
    """Read the devices and make the next offers, without sending them. Return lines for each resource."""
    bidding = Bidding(settings.devices, folder, ledger, home.settings.organization, alerts)
    await bidding.try_devices()
    with ledger.view() as view:
        interval = offered_interval(RegionIntervals.of(view), time.time())
    lines = defaultdict[str, list[str]](list)
    with bidding.market(interval) as market:
        bidding.observe(market)
        for name, (_, level_wh) in bidding.levels().items():
            lines[name].append(f"holds {level_wh:,.0f} Wh")
        for name, curve in (await bidding.offers(market)).curves:
            lines[name].append(f"offers {curve.lowest_w:,} to {curve.highest_w:,} W")
            if curve.fixed_w > 0:
                lines[name].append(f"injects {curve.fixed_w:,} W at any price")
            if (planned_w := market.planned_w(name, interval.start_s)) is not None:
                lines[name].append(f"has {planned_w:,} W in the plan for {when(interval.start_s)}")
    return lines


def _describe_connection(
    name: str, settings: GatewaySettings, resources: Mapping[str, Resource], rules: LimitRules | None
) -> Iterator[str]:
    own, place, here = settings.connections[name], f"connections.{name}", resources[name]
    if rules is None:
        raise ConfigurationError(f"{place}: the chain gives no limits; its validators must set `connection_limits`")
    connection = real_bus(here.bus), here.owner
    sharing = [other for other, one in resources.items() if (real_bus(one.bus), one.owner) == connection]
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


def _check_limits(name: str, device: DeviceSettings, resource: Resource) -> None:
    control = device.control
    if control is not None and not resource.lowest_w <= control.lowest_w <= control.highest_w <= resource.highest_w:
        limits = f"its grid connection allows {resource.lowest_w} to {resource.highest_w} W"
        raise ConfigurationError(f"devices.{name}.control: {limits}; correct lowest_w and highest_w")
    allowed = control or resource
    if (store := device.store) and not allowed.lowest_w <= -store.charge_w <= store.discharge_w <= allowed.highest_w:
        limits = f"the limits are {allowed.lowest_w} to {allowed.highest_w} W"
        raise ConfigurationError(f"devices.{name}.store: {limits}; lower charge_w or discharge_w")


def _describe(device: DeviceSettings, resource: Resource) -> Iterator[str]:
    offer = offer_settings(device, resource.kind)
    control = device.control
    if offer.forecast:
        yield f"takes its fixed power from {offer.forecast}"
    if offer.available:
        yield f"offers at most the power in {offer.available}"
    if device.store and (ready := device.store.ready):
        yield f"charges to {ready.level_wh:,} Wh by {ready.at:%H:%M} in {ready.time_zone}"
    if offer.strategy:
        yield f"asks the strategy {offer.strategy.class_path}"
    if device.in_service:
        yield "is offered only while it is in service"
    if control is not None:
        limits = f"from {control.lowest_w:,} to {control.highest_w:,} W"
        yield f"obeys instructions {limits}; runs at {control.safe_w:,} W without a valid one"
    if reactive := device.reactive:
        limits = f"from {reactive.lowest_var:,} to {reactive.highest_var:,} var"
        yield f"obeys reactive set points {limits}; gives {reactive.safe_var:,} var without a valid one"

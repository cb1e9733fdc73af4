"""Verifies and applies instructions and limits. A device without a valid instruction goes to its safe state.

At a connection with limits, an interval's limits and instructions stay valid while the next schedule is a little late.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from threading import Lock

from actors.fleet.orders import (
    DispatchOrder,
    InstructionRefused,
    make_order,
    order_of_leaves,
    verified_dispatch,
    verified_limits,
    verified_setpoint,
)
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain.region import DISPATCH_EVENT
from coordinator.interval.chain.region.books import LIMITS_EVENT
from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.statements.connection_limits import ConnectionLimit, LimitOrder
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.signed import Statement
from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.genesis import Genesis
from coordinator.node.network.node_calls import event_proof
from coordinator.node.setup.log import Log
from gridaccord.gateway.adapters.adapter import REPEAT_S, Adapter, DeviceError, problem_of
from gridaccord.gateway.adapters.sunspec import Inverter
from gridaccord.gateway.ledger import interval_at
from gridaccord.gateway.limiting import Flow, Site, within
from gridaccord.gateway.settings import Control
from gridaccord.gateway.store import Store
from protos.gridaccord.v1 import service_pb2 as pb

_STOP_PAUSES_S = (0, 1, 2)
"""The pause before each attempt to reach the safe states when the gateway stops."""
_DEAD_BAND = 50
"""A device that follows a meter gets more power only in steps of this fraction of its range, to spare its memory."""


def order_of(
    statement: Statement, proof: pb.ReceiptProof, resources: Collection[str], secret: bytes
) -> DispatchOrder | None:
    """Build the dispatch order for the given resources, or None if the schedule has none of them.

    `proof` shows that the chain has accepted the schedule. `secret` comes from the region's genesis.
    """
    rows = Schedule.decode(statement.message).rows
    if not any(row.resource in resources for row in rows):
        return None
    return make_order(*_proven(proof, DISPATCH_EVENT), statement.topic.interval, rows, resources, secret)


def limits_of(
    statement: Statement, proof: pb.ReceiptProof, resources: Collection[str], secret: bytes
) -> DispatchOrder | None:
    """Like `order_of`, for the limits of the resources' connections."""
    limits = Schedule.decode(statement.message).limits
    if limits is None:
        return None
    leaves = [one.encode() for one in limits.orders(statement.topic.interval, secret)]
    place_of = {name: place for place, row in enumerate(limits.rows) for name in row.resources}
    return order_of_leaves(*_proven(proof, LIMITS_EVENT), leaves, place_of, resources)


def _proven(proof: pb.ReceiptProof, kind: str) -> tuple[bytes, tuple[bytes, ...]]:
    event = [event.kind for event in Receipt.decode(proof.receipt).events].index(kind)
    return event_proof(proof, event), tuple(proof.finality.boundaries)


@dataclass(slots=True)
class Controlled:
    """A device, and the last power that it has confirmed."""

    control: Control
    adapter: Adapter
    power_w: int | None = None
    written_s: float = 0.0
    problem: str = ""
    wanted_w: int = 0
    _writing: Lock = field(default_factory=Lock, compare=False)

    def write(self) -> None:
        """Send `wanted_w`. A thread outlives its cancelled task, and must not overwrite a later set point."""
        with self._writing:
            self.adapter.write(self.wanted_w)


class Dispatching:
    """The controlled devices of a gateway, by resource. Those of `sites` have the names that these give them."""

    def __init__(
        self,
        devices: Mapping[str, Controlled],
        parameters: Parameters,
        genesis: Genesis,
        store: Store,
        sites: Mapping[str, Site] | None = None,
    ) -> None:
        self._devices = devices
        self._parameters = parameters
        self._genesis = genesis
        self._store = store
        self._sites = sites or {}
        others = {name for one in self._sites.values() for name in (*one.devices, *one.outputs.values())}
        self._scheduled = [name for name in devices if name not in others]
        self._orders: dict[str, LimitOrder] = {}

    @property
    def resources(self) -> Collection[str]:
        """The resources whose devices are controlled, and those that name a connection."""
        return dict.fromkeys([*self._scheduled, *self._sites]).keys()

    def accept_limits(self, order: DispatchOrder, log: Log) -> None:
        """Verify and save the limits of connections, as `accept` does with instructions."""
        try:
            event = verified_dispatch(order, self._genesis, Ed25519Scheme(), LIMITS_EVENT)
            proven = {one.resource: verified_limits(one, event) for one in order.instructions}
        except InstructionRefused as error:
            log.error("limits refused", reason=f"{error.reason}: {error}")
            return
        for name in self._sites.keys() - proven.keys():
            log.warning("no limits", resource=name, reason="its bus is in no feeder, so it keeps the floors")
        for limit in {one.limit for one in proven.values() if one.limit.is_below_floor}:
            log.warning("floor not safe", connection=limit.name, export_w=limit.export_w, import_w=limit.import_w)
        self._store.add_limits(event.interval, proven)

    def accept(self, order: DispatchOrder, log: Log) -> None:
        """Verify an order's proof against the chain's genesis, and save the order's instructions."""
        try:
            dispatch = verified_dispatch(order, self._genesis, Ed25519Scheme())
            proven = {one.resource: verified_setpoint(one, dispatch).power_w for one in order.instructions}
        except InstructionRefused as error:
            log.error("instructions refused", reason=f"{error.reason}: {error}")
            return
        for name in proven.keys() & self._scheduled - self._within_limits(proven).keys():
            control = self._devices[name].control
            limits = f"the limits are {control.lowest_w} to {control.highest_w} W"
            log.warning("instruction refused", resource=name, power_w=proven[name], reason=limits)
        self._store.add_instructions(dispatch.interval, proven)

    def _within_limits(self, instructions: Mapping[str, int]) -> dict[str, int]:
        """Return the instructions that are within the currently configured limits."""
        return {
            name: instructions[name]
            for name, device in self._devices.items()
            if name in instructions and device.control.lowest_w <= instructions[name] <= device.control.highest_w
        }

    async def control(self, log: Log) -> None:
        """Apply each device's valid instruction and limits. A device without an instruction goes to its safe state."""
        now_s = time.time()
        try:
            self._orders = {name: order for name in self.resources if (order := self._store.limits(name, now_s))}
            instructed_w = self._instructed_w(now_s)
        except StoreError:
            await self.stop(log)
            raise
        wanted_w = self._safe_w() | instructed_w
        for site in self._sites.values():
            for name in site.devices:
                instructed_w[name] = self._devices[name].control.highest_w or self._devices[name].control.lowest_w
        limited = (self._limited(*one, wanted_w | instructed_w, log) for one in self._connections(now_s))
        for power_w in await asyncio.gather(*limited):
            wanted_w |= power_w
        is_valid = {name for name, order in self._orders.items() if now_s < order.until_s}
        falling_back = {
            one
            for name, site in self._sites.items()
            if name not in is_valid
            for one in (*site.devices, *site.outputs.values())
        }
        is_safe = {*self._scheduled} - instructed_w.keys() | falling_back
        await asyncio.gather(*(self._set(name, power_w, name in is_safe, log) for name, power_w in wanted_w.items()))

    def _instructed_w(self, now_s: float) -> dict[str, int]:
        """Return the instructions of the present interval, or else those that came with limits that still hold."""
        held = {name: order.interval for name, order in self._orders.items() if now_s < order.until_s}
        stored = {one: self._store.instructions(one) for one in set(held.values())}
        late_w = {name: stored[one][name] for name, one in held.items() if name in stored[one]}
        return self._within_limits(late_w | self._store.instructions(interval_at(self._parameters, now_s)))

    def _safe_w(self) -> dict[str, int]:
        return {name: device.control.safe_w for name, device in self._devices.items()}

    def _connections(self, now_s: float) -> list[tuple[ConnectionLimit, Site]]:
        """Return the limits in force at each connection, and what the gateway has there."""
        found = {name: site.before for name, site in self._sites.items()}
        found |= {name: one.limit if now_s < one.until_s else one.fallback for name, one in self._orders.items()}
        sites = {limit: Site(limit) for limit in found.values()} | {
            found[name]: one for name, one in self._sites.items()
        }
        return list(sites.items())

    async def _limited(
        self, limit: ConnectionLimit, site: Site, wanted_w: Mapping[str, int], log: Log
    ) -> dict[str, int]:
        """Return the power of each device at a connection, and the value of each output."""
        names = (*(name for name in self._scheduled if name in limit.resources), *site.devices)
        flow = await self._flow(limit, site, names, log) if site.meter else None
        allowed_w = within(limit, {name: wanted_w[name] for name in names}, flow)
        for name, power_w in allowed_w.items():
            control, last_w = self._devices[name].control, self._devices[name].power_w
            band_w = (control.highest_w - control.lowest_w) // _DEAD_BAND if flow and power_w != wanted_w[name] else 0
            is_calm = last_w is not None and last_w * power_w >= 0 and 0 < abs(power_w) - abs(last_w) < band_w
            allowed_w[name] = min(max(last_w or 0 if is_calm else power_w, control.lowest_w), control.highest_w)
        return allowed_w | {name: getattr(limit, key) for key, name in site.outputs.items()}

    async def _flow(self, limit: ConnectionLimit, site: Site, names: Collection[str], log: Log) -> Flow | None:
        """Read the power at a connection's meter and at its devices. Return None if one of them does not answer."""
        sources = [site.meter, *(self._devices[name].adapter for name in names)]
        try:
            if not all(isinstance(one, Inverter) for one in sources):
                raise DeviceError("only SunSpec devices report their power")
            reads = (asyncio.to_thread(one.power_w) for one in sources if isinstance(one, Inverter))
            net_w, *device_w = await asyncio.gather(*reads)
        except Exception as error:
            if site.problem != problem_of(error):
                log.warning("power not read", connection=limit.name, reason=problem_of(error))
            site.problem = problem_of(error)
            return None
        site.problem = ""
        return Flow(site.sign * net_w, dict(zip(names, device_w, strict=True)))

    async def stop(self, log: Log) -> None:
        """Put all devices into their safe states, because the gateway is about to stop controlling them."""
        safe_w = self._safe_w()
        for limit, site in self._connections(math.inf):
            safe_w |= await self._limited(limit, replace(site, meter=None), safe_w, log)
        for pause_s in _STOP_PAUSES_S:
            await asyncio.sleep(pause_s)
            await asyncio.gather(*(self._set(name, power_w, True, log) for name, power_w in safe_w.items()))
            unsafe = {name: device.problem for name, device in self._devices.items() if device.power_w is None}
            if not unsafe:
                return
        for name, problem in unsafe.items():
            log.error("safe state not reached", resource=name, reason=problem)

    async def _set(self, resource: str, power_w: int, is_safe_state: bool, log: Log) -> None:
        device = self._devices[resource]
        is_new = power_w != device.power_w
        if not is_new and time.monotonic() < device.written_s + REPEAT_S:
            return
        device.power_w, device.wanted_w = None, power_w
        try:
            await asyncio.to_thread(device.write)
        except Exception as error:
            problem = problem_of(error)
            if device.problem != problem:
                log.warning("device not set", resource=resource, power_w=power_w, reason=problem)
            device.problem = problem
            return
        device.power_w, device.written_s, device.problem = power_w, time.monotonic(), ""
        if is_new:
            log.info("device set", resource=resource, power_w=power_w, is_safe_state=is_safe_state)

"""Verifies and applies instructions and limits. A device without a valid instruction goes to its safe state.

At a connection with limits, an interval's limits and instructions stay valid while the next schedule is a little late.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Collection, Mapping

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
from coordinator.interval.chain.region import DISPATCH_EVENT, RegionIntervals
from coordinator.interval.chain.region.books import LIMITS_EVENT
from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.statements.connection_limits import ConnectionLimit, LimitOrder
from coordinator.interval.statements.schedules import Schedule, Setpoint
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.view import View
from coordinator.node.network.node_calls import event_proof
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.log import Log
from gridaccord.audit.node_ledger import interval_at
from gridaccord.member.gateway.adapters.adapter import REPEAT_S, Unsteerable, problem_of
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord.member.gateway.clock_watch import ClockWatch
from gridaccord.member.gateway.controlled import REACTIVE, Controlled
from gridaccord.member.gateway.limiting import Site, limited_w
from gridaccord.member.gateway.store import Store
from gridaccord_base.text import some_of
from protos.gridaccord.v1 import service_pb2 as pb

_STOP_PAUSES_S = (0, 1, 2)
"""The pause before each attempt to write the last set points when the gateway stops."""
_UNREACHED_S = 60
"""Writes to a device may fail for this long without an alert, as while it restarts."""
_UNREACHED = "set points"


def instructed(view: View, interval: Interval, resources: Collection[str]) -> set[str]:
    """Return the resources that are to follow their schedule. A device that obeyed its forecast could never change."""
    region = RegionIntervals.of(view)
    positions = {name: region.position(interval, name) for name in resources}
    return {name for name, position in positions.items() if not (position and position.is_forecast)}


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


def _unit(device: str) -> str:
    return "var" if device.endswith(REACTIVE) else "W"


def _logged(device: str, power: int) -> dict[str, str | int]:
    return {"resource": device, "reactive_var" if device.endswith(REACTIVE) else "power_w": power}


class Dispatching:
    """The controlled devices of a gateway, by resource. `sites` are the connections that its configuration lists."""

    def __init__(
        self,
        devices: Mapping[str, Controlled],
        parameters: Parameters,
        genesis: Genesis,
        store: Store,
        sites: Mapping[str, Site] | None = None,
        alerts: Alerts | None = None,
        patience_s: float | None = None,
        clock: ClockWatch | None = None,
    ) -> None:
        """A round of `control` waits for its writes, but at most `patience_s`. Slower ones then go on by themselves."""
        self._patience_s = patience_s
        self._clock = clock
        self._alerts = alerts or Alerts()
        self._scheduled = devices
        self._parameters = parameters
        self._genesis = genesis
        self._store = store
        self._sites = sites or {}
        self._devices = dict(devices)
        for site in self._sites.values():
            self._devices |= site.devices | site.outputs
        self._orders: dict[str, LimitOrder] = {}
        self._setting: dict[str, asyncio.Task[None]] = {}
        """The writes that may still be under way, by device."""
        self._unreached_since_s: dict[str, float] = {}
        self.running = set(self._devices)
        """The devices that may be outside their safe states. At first, any may have an earlier gateway's set point."""

    @property
    def resources(self) -> Collection[str]:
        """The resources whose devices are controlled, and those that name a connection."""
        return dict.fromkeys(name.removesuffix(REACTIVE) for name in (*self._scheduled, *self._sites)).keys()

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
            setpoints = [verified_setpoint(instruction, dispatch) for instruction in order.instructions]
        except InstructionRefused as error:
            log.error("instructions refused", reason=f"{error.reason}: {error}")
            return
        proven = {setpoint.resource: setpoint.power_w for setpoint in setpoints} | self._reactive_var(setpoints)
        for name in (proven.keys() & self._scheduled.keys()) - self._within_limits(proven).keys():
            control = self._devices[name].control
            limits = f"the limits are {control.lowest_w} to {control.highest_w} {_unit(name)}"
            log.warning("instruction refused", **_logged(name, proven[name]), reason=limits)
        self._store.add_instructions(dispatch.interval, proven)

    def _reactive_var(self, setpoints: Collection[Setpoint]) -> dict[str, int]:
        """Return the reactive set points by device. The voltages count on them, so report any that no device takes."""
        wanted_var = {
            point.resource + REACTIVE: point.reactive_var for point in setpoints if point.reactive_var is not None
        }
        taken = self._within_limits(wanted_var)
        for setpoint in setpoints:
            device = setpoint.resource + REACTIVE
            if setpoint.reactive_var and device not in taken:
                problem = f"{setpoint.resource} cannot be set to the {setpoint.reactive_var:,} var of its schedule"
                self._alerts.report(
                    Kind.UNIT, device, problem, "give it `reactive`, with the range in the region's grid"
                )
            else:
                self._alerts.clear(Kind.UNIT, device)
        return wanted_var

    def _within_limits(self, instructions: Mapping[str, int]) -> dict[str, int]:
        """Return the instructions that are within the currently configured limits."""
        return {
            name: instructions[name]
            for name, device in self._scheduled.items()
            if name in instructions and device.control.lowest_w <= instructions[name] <= device.control.highest_w
        }

    async def control(self, log: Log) -> None:
        """Apply each device's valid instruction and limits. A device without an instruction goes to its safe state."""
        now_s = self._trusted_time_s()
        try:
            wanted_w, is_safe = self._wanted(now_s)
        except StoreError:
            await self.stop(log)
            raise
        wanted_w = await self._limited_w(wanted_w, now_s, log)
        await self._set_all(wanted_w, is_safe, log)
        self._show_unreached(time.time())

    def _trusted_time_s(self) -> float:
        """Return the time. If the clock is behind, return infinity, at which all instructions and limits have ended."""
        now_s = time.time()
        return math.inf if self._clock and self._clock.is_behind(now_s) else now_s

    def _wanted(self, now_s: float) -> tuple[dict[str, int], set[str]]:
        """Return each device's power before limits, and the devices that lack an instruction. Raises StoreError."""
        self._orders = {name: order for name in self.resources if (order := self._store.limits(name, now_s))}
        instructed_w = self._instructed_w(now_s) if now_s < math.inf else {}
        wanted_w, is_safe = self._safe_w() | instructed_w, self._scheduled.keys() - instructed_w.keys()
        for name, site in self._sites.items():
            wanted_w |= site.full_w
            if name not in self._orders or now_s >= self._orders[name].until_s:
                is_safe |= {*site.devices, *site.outputs}
        return wanted_w, is_safe

    def _show_unreached(self, now_s: float) -> None:
        """Begin or end the one alert about all devices whose writes keep failing."""
        lost = [name for name, since_s in self._unreached_since_s.items() if now_s >= since_s + _UNREACHED_S]
        if not lost:
            self._alerts.clear(Kind.UNIT, _UNREACHED)
            return
        first = min(lost)
        cause = f"since {when(self._unreached_since_s[first])}, {self._devices[first].problem}"
        remedy = "check the device and its connection. It may still run at its last set point"
        self._alerts.report(Kind.UNIT, _UNREACHED, f"no set point reaches {some_of(sorted(lost))} ({cause})", remedy)

    async def _set_all(self, wanted_w: Mapping[str, int], is_safe: Collection[str], log: Log) -> None:
        """Set the devices that are not busy with an earlier write.

        Failing devices are tried again only together, so that they do not keep a shared address busy without a pause.
        """
        for name in [name for name, task in self._setting.items() if task.done()]:
            self._setting.pop(name).result()
        is_retrying = any(self._devices[name].problem for name in self._setting)
        started = {
            name: asyncio.create_task(self._set(name, power_w, name in is_safe, log))
            for name, power_w in wanted_w.items()
            if name not in self._setting and not (is_retrying and self._devices[name].problem)
        }
        self._setting |= started
        if started:
            await asyncio.wait(started.values(), timeout=self._patience_s)

    def _instructed_w(self, now_s: float) -> dict[str, int]:
        """Return the instructions of the present interval, or else those that came with limits that still hold."""
        held = {name: order.interval for name, order in self._orders.items() if now_s < order.until_s}
        stored = {one: self._store.instructions(one) for one in set(held.values())}
        late_w = {name: stored[one][name] for name, one in held.items() if name in stored[one]}
        return self._within_limits(late_w | self._store.instructions(interval_at(self._parameters, now_s)))

    def _safe_w(self) -> dict[str, int]:
        return {name: device.control.safe_w for name, device in self._devices.items()}

    async def _limited_w(
        self, wanted_w: Mapping[str, int], now_s: float, log: Log, *, follows_meters: bool = True
    ) -> dict[str, int]:
        """Return the wanted powers as far as the limits at that time allow them."""
        limits = {name: site.floors for name, site in self._sites.items()}
        for name, order in self._orders.items():
            limits[name] = order.limit if now_s < order.until_s else order.fallback
        site_of = {limits[name]: site for name, site in self._sites.items()}

        async def at_connection(limit: ConnectionLimit) -> dict[str, int]:
            devices = {name: self._scheduled[name] for name in limit.resources if name in self._scheduled}
            if (site := site_of.get(limit)) is None:
                return limited_w(limit, devices, wanted_w)
            devices |= site.devices
            flow = await site.flow(devices, log) if follows_meters else None
            return limited_w(limit, devices, wanted_w, flow) | site.output_w(limit)

        found = await asyncio.gather(*map(at_connection, set(limits.values())))
        return {name: power_w for part in (wanted_w, *found) for name, power_w in part.items()}

    async def stop(self, log: Log) -> None:
        """Put all devices into their safe states, because the gateway is about to stop controlling them."""
        for name in await self._leave_at(self._safe_w(), self._devices, math.inf, log):
            log.error("safe state not reached", resource=name, reason=self._devices[name].problem)

    async def hand_over(self, log: Log) -> None:
        """Leave the devices at their verified set points, for a gateway that is about to start."""
        now_s = self._trusted_time_s()
        try:
            wanted_w, is_safe = self._wanted(now_s)
        except StoreError:
            await self.stop(log)
            return
        for device in self._devices.values():
            device.written_s = -math.inf  # Another write gives the next gateway the whole time of a revert timer.
        await self._leave_at(wanted_w, is_safe, now_s, log)

    async def _leave_at(
        self, wanted_w: Mapping[str, int], is_safe: Collection[str], time_s: float, log: Log
    ) -> list[str]:
        """Write the last set points, within the limits of that time. Return the devices that have not taken theirs."""
        while self._setting:
            self._setting.popitem()[1].cancel()
        # Nobody follows the meters from now on, so no device may count on what its site uses.
        last_w = await self._limited_w(wanted_w, time_s, log, follows_meters=False)
        for pause_s in _STOP_PAUSES_S:
            await asyncio.sleep(pause_s)
            await asyncio.gather(*(self._set(name, power_w, name in is_safe, log) for name, power_w in last_w.items()))
            unreached = [name for name, device in self._devices.items() if device.power_w is None]
            if not unreached:
                break
        return unreached

    async def _set(self, resource: str, power_w: int, is_safe_state: bool, log: Log) -> None:
        device = self._devices[resource]
        is_harmless = is_safe_state or power_w == device.control.safe_w
        # A write that fails may still have arrived, so only a confirmed one counts as safe.
        if not is_harmless:
            self.running.add(resource)
        if power_w != device.power_w or time.monotonic() >= device.written_s + REPEAT_S:
            await self._write(resource, power_w, is_safe_state, log)
        if is_harmless and device.power_w == power_w:
            self.running.discard(resource)

    async def _write(self, resource: str, power_w: int, is_safe_state: bool, log: Log) -> None:
        device = self._devices[resource]
        is_new = power_w != device.power_w
        device.power_w, device.wanted_w = None, power_w
        try:
            await asyncio.to_thread(device.write)
        except Exception as error:
            problem = problem_of(error)
            if device.problem != problem:
                log.warning("device not set", **_logged(resource, power_w), reason=problem)
            if isinstance(error, Unsteerable):
                self._alerts.report(Kind.UNIT, f"{resource} control", f"{resource} cannot be steered", problem)
                self._unreached_since_s.pop(resource, None)
            else:
                self._unreached_since_s.setdefault(resource, time.time())
            device.problem = problem
            return
        if device.problem:
            self._unreached_since_s.pop(resource, None)
            self._alerts.clear(Kind.UNIT, f"{resource} control")
        device.power_w, device.written_s, device.problem = power_w, time.monotonic(), ""
        if is_new:
            log.info("device set", **_logged(resource, power_w), is_safe_state=is_safe_state)

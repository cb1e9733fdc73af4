"""Verifies and applies instructions. A device with no instruction for the current interval goes to its safe state."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from threading import Lock

from actors.fleet.orders import DispatchOrder, InstructionRefused, make_order, verified_dispatch, verified_setpoint
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain.region import DISPATCH_EVENT
from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.signed import Statement
from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.genesis import Genesis
from coordinator.node.network.node_calls import event_proof
from coordinator.node.setup.log import Log
from gridaccord.gateway.adapters.adapter import REPEAT_S, Adapter, problem_of
from gridaccord.gateway.ledger import interval_at
from gridaccord.gateway.settings import Control
from gridaccord.gateway.store import Store
from protos.gridaccord.v1 import service_pb2 as pb

_STOP_PAUSES_S = (0, 1, 2)
"""The pause before each attempt to reach the safe states when the gateway stops."""


def order_of(
    statement: Statement, proof: pb.ReceiptProof, resources: Collection[str], secret: bytes
) -> DispatchOrder | None:
    """Build the dispatch order for the given resources, or None if the schedule has none of them.

    `proof` shows that the chain has accepted the schedule. `secret` comes from the region's genesis.
    """
    rows = Schedule.decode(statement.message).rows
    if not any(row.resource in resources for row in rows):
        return None
    event = [event.kind for event in Receipt.decode(proof.receipt).events].index(DISPATCH_EVENT)
    boundaries = tuple(proof.finality.boundaries)
    return make_order(event_proof(proof, event), boundaries, statement.topic.interval, rows, resources, secret)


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
    """The controlled devices of a gateway, by resource."""

    def __init__(
        self, devices: Mapping[str, Controlled], parameters: Parameters, genesis: Genesis, store: Store
    ) -> None:
        self._devices = devices
        self._parameters = parameters
        self._genesis = genesis
        self._store = store

    @property
    def resources(self) -> Collection[str]:
        """The resources whose devices are controlled."""
        return self._devices.keys()

    def accept(self, order: DispatchOrder, log: Log) -> None:
        """Verify an order's proof against the chain's genesis, and save the order's instructions."""
        try:
            dispatch = verified_dispatch(order, self._genesis, Ed25519Scheme())
            proven = {one.resource: verified_setpoint(one, dispatch).power_w for one in order.instructions}
        except InstructionRefused as error:
            log.error("instructions refused", reason=f"{error.reason}: {error}")
            return
        for name in proven.keys() - self._within_limits(proven):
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
        """Apply each device's instruction for the current interval. A device without one goes to its safe state."""
        interval = interval_at(self._parameters, time.time())
        try:
            instructions = self._within_limits(self._store.instructions(interval))
        except StoreError:
            await self.stop(log)
            raise
        await asyncio.gather(*(self._set(name, instructions.get(name), log) for name in self._devices))

    async def stop(self, log: Log) -> None:
        """Put all devices into their safe states, because the gateway is about to stop controlling them."""
        for pause_s in _STOP_PAUSES_S:
            await asyncio.sleep(pause_s)
            await asyncio.gather(*(self._set(name, None, log) for name in self._devices))
            unsafe = {name: device.problem for name, device in self._devices.items() if device.power_w is None}
            if not unsafe:
                return
        for name, problem in unsafe.items():
            log.error("safe state not reached", resource=name, reason=problem)

    async def _set(self, resource: str, instruction_w: int | None, log: Log) -> None:
        device = self._devices[resource]
        power_w = device.control.safe_w if instruction_w is None else instruction_w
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
            log.info("device set", resource=resource, power_w=power_w, is_safe_state=instruction_w is None)

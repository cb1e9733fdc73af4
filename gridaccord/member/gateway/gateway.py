"""Runs the parts of a gateway concurrently: metering, making offers, following the chain and controlling devices.

A part that fails is retried, so the gateway keeps running if a node, a broker or a device is temporarily unreachable.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.records import Device
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.network.reading_intake import BatchMaker
from coordinator.node.services.gateway_alerts import ALERTS_FILE
from coordinator.node.setup.credential_files import has_gateway_key
from coordinator.node.setup.errors import CallFailed, ServiceError
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Log
from coordinator.node.setup.mirror_files import check_not_replaced
from gridaccord.audit.meter_keys import key_transaction, meter_key, meter_secret
from gridaccord.member.gateway.adapters.connections import MeterConnection
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.clock_watch import ClockWatch
from gridaccord.member.gateway.contact import Contact
from gridaccord.member.gateway.controlled import REACTIVE, Controlled
from gridaccord.member.gateway.day_planning import DayPlanning
from gridaccord.member.gateway.dispatch import Dispatching, instructed, limits_of, order_of
from gridaccord.member.gateway.limiting import Site
from gridaccord.member.gateway.metering import READERS, Meter, Metering, SigningMeter
from gridaccord.member.gateway.offering import Offering
from gridaccord.member.gateway.region_copy import RegionCopy
from gridaccord.member.gateway.restarting import due_back_s, wait_before_restart_s
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord.member.gateway.store import STORE_FILE, Store
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

_PAUSE_S = 1.0
"""Each part rests for this long between its rounds."""
_PATIENCE_S = 2.0
"""How long a round waits for its devices. A silent one takes far longer, and must not keep others at old set points."""
_REPORT_S = 5.0
_REREAD_BLOCKS = 256
"""After a mirror has taken over, the gateway reads this many blocks again, because others may have replaced them."""
_Part = Callable[[Log], Awaitable[None]]


def controlled_devices(
    settings: GatewaySettings, folder: Path, rules: LimitRules | None
) -> tuple[dict[str, Controlled], dict[str, Site]]:
    """Connect the controls of resources and the listed connections. `plan` refuses connections without `rules`."""
    controls = {name: device.control for name, device in settings.devices.items() if device.control}
    sites = {name: Site(name, own, rules, folder) for name, own in settings.connections.items()} if rules else {}
    controlled = {name: Controlled(control, control.connect(folder)) for name, control in controls.items()}
    for name, device in settings.devices.items():
        if device.reactive:
            controlled[name + REACTIVE] = Controlled(device.reactive.control, device.reactive.connect(folder))
    return controlled, sites


class _Calls(NodeCalls):
    """Returns the outcome of a transaction only when the gateway's copy of the region shows its effect."""

    def __init__(self, home: Path, chain: str, copy: RegionCopy) -> None:
        super().__init__(home, chain, node_signs=has_gateway_key(home), own_node=copy.node)
        self._copy = copy

    async def send(self, kind: str, content: bytes) -> pb.SubmitReply:
        reply = await super().send(kind, content)
        await self._copy.reach(reply.height)
        return reply


class Gateway:
    """The gateway of one organization in one region. `folder` contains the configuration file."""

    def __init__(
        self, settings: GatewaySettings, folder: Path, state: Path, log: Log, *, has_new_keys: bool = False
    ) -> None:
        """If `has_new_keys` is set, create a new key for every meter whose readings the gateway signs.

        Raises ConfigurationError, StoreError.
        """
        self._log = log
        self._alerts = Alerts(log)
        self._state = state
        self._has_new_keys = has_new_keys
        home = folder / settings.home
        self._only_node = None if settings.nodes else home
        """The folder of the node, if the gateway knows no other one."""
        if self._only_node:
            check_not_replaced(self._only_node)
        self._ledger = RegionCopy(settings, folder)
        self._calls = _Calls(home, settings.chain, self._ledger)
        self._secret = meter_secret(home, self._calls.genesis.chain_id)
        self._store = Store(state / STORE_FILE)
        if settings.nodes[1:] or (self._store.height or 0) > self._ledger.height:
            self._ledger.rewound.set()  # The chain may have dropped blocks while the gateway was off.
        parameters, devices = self._ledger.parameters, settings.devices
        self._meters = [
            self._meter(f"{name}.{register}", connection, folder)
            for name, device in devices.items()
            for register, connection in device.meters.items()
        ]
        self._unregistered = [meter for meter in self._meters if isinstance(meter, Meter)]
        maker = BatchMaker(home, settings.chain, node_signs=self._calls.node_signs)
        self._metering = Metering(
            self._meters,
            parameters,
            self._ledger,
            self._store,
            self._calls,
            maker,
            self._alerts,
            self._ledger.fetch_readings,
        )
        self._offering = Offering(devices, folder, self._ledger, self._store, self._calls, self._alerts)
        self._bidding = self._offering.bidding
        controlled, sites = controlled_devices(settings, folder, self._ledger.limit_rules)
        clock = ClockWatch(self._ledger.last_block_s, self._alerts)
        self._dispatching = Dispatching(
            controlled, parameters, self._calls.genesis, self._store, sites, self._alerts, _PATIENCE_S, clock
        )
        self._alerts.take_over(state, self._dispatching.running)
        self._contact = Contact(settings.chain, self._ledger, self._alerts)
        self._reported = b""
        self._restarting = asyncio.Event()
        self._planning = settings.plan and DayPlanning(
            settings.plan, folder, Home(home), self._calls, self._alerts, self._bidding
        )

    def _meter(self, device: str, connection: MeterConnection, folder: Path) -> Meter | SigningMeter:
        if connection.public_key is not None:
            return SigningMeter(
                device, connection.messages(folder), bytes.fromhex(connection.public_key), connection.rollover_wh
            )
        key = meter_key(self._state, device, is_new=self._has_new_keys, secret=self._secret)
        return Meter(device, connection.connect(folder), key, connection.rollover_wh)

    async def run(self) -> None:
        """Run as the only work of a process, until SIGTERM or SIGINT. SIGUSR1 ends it for a planned restart."""
        loop = asyncio.get_running_loop()
        stopping = asyncio.Event()
        loop.set_default_executor(ThreadPoolExecutor(2 * READERS))  # Leaves spare threads to control devices.
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, stopping.set)
        loop.add_signal_handler(signal.SIGUSR1, self._restarting.set)
        await self.run_until(stopping)

    async def run_until(self, stopping: asyncio.Event) -> None:
        """Run until an event is set. Then put all devices into their safe states, and withdraw sealed offers.

        A planned restart differs only in its moment, and in that devices keep their set points.
        """
        parts: tuple[_Part, ...] = (
            self._dispatching.control,
            self._ledger.follow,
            self._ledger.watch_successor,
            self._metering.read,
            self._deliver,
            self._bidding.read_devices,
            self._offering.seal,
            self._follow,
            self._contact.watch,
            self._publish_alerts,
            *([self._planning.plan] if self._planning else ()),
        )
        running = [asyncio.create_task(self._repeat(part)) for part in parts]
        if self._only_node:
            running.append(asyncio.create_task(self._end_when_replaced(self._only_node)))
        self._log.info("started", meters=len(self._meters))
        ending = asyncio.create_task(stopping.wait())
        restarting = asyncio.create_task(self._wait_for_restart())
        back_s: float | None = None
        try:
            done, _ = await asyncio.wait((ending, restarting, *running), return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            if not stopping.is_set():
                back_s = due_back_s(self._ledger.parameters, time.time())
        finally:
            for task in (ending, restarting, *running):
                task.cancel()
            leave_devices = self._dispatching.stop if back_s is None else self._dispatching.hand_over
            await asyncio.gather(leave_devices(self._log), self._offering.stop(self._log))
            if back_s is not None and stopping.is_set():  # A demand for the safe states overrides a restart.
                back_s = None
                await self._dispatching.stop(self._log)
            if self._planning:
                await self._planning.close()
            await self._calls.close()
            self._store.close()
            with suppress(OSError, ServiceError):  # The node then finds the gateway silent.
                self._alerts.publish_stop(self._state, self._dispatching.running, back_s)
                await self._report_alerts()
            with suppress(OSError):
                self._ledger.save()
        self._log.info("stopped")

    async def _end_when_replaced(self, home: Path) -> None:
        """Raise ConfigurationError once a mirror has replaced the node. The stored instructions are then void."""
        while True:
            await asyncio.sleep(_PAUSE_S)
            if not self._ledger.is_connected:
                check_not_replaced(home)

    async def _wait_for_restart(self) -> None:
        await self._restarting.wait()
        wait_s = wait_before_restart_s(self._ledger.parameters, time.time())
        self._log.info("restart planned", wait_s=round(wait_s))
        await asyncio.sleep(wait_s)

    async def _repeat(self, part: _Part) -> None:
        """Run a part again and again. If the same failure repeats, log it only once."""
        problem = ""
        while True:
            try:
                await part(self._log)
                problem = ""
            except (ServiceError, StoreError, OSError) as error:
                if str(error) != problem:
                    self._log.warning("trying again", part=part.__name__.strip("_"), reason=str(error))
                problem = str(error)
            # All gateways act on the same ticks, so both ends of a tie-line are read together.
            await asyncio.sleep(_PAUSE_S - time.time() % _PAUSE_S)

    async def _publish_alerts(self, log: Log) -> None:
        self._alerts.publish(self._state, _PAUSE_S, self._dispatching.running)
        if self._ledger.is_connected:
            await self._report_alerts()
        else:
            self._reported = b""  # The next node may be another one.

    async def _report_alerts(self) -> None:
        """Send the file of alerts to the node, if it has changed. Raises CallFailed and OSError."""
        content = (self._state / ALERTS_FILE).read_bytes()
        if content != self._reported:
            report = pb.AlertsReport(chain_id=self._calls.genesis.chain_id, content=content)
            async with self._ledger.node.client() as client:
                await client.call("ReportAlerts", report, _REPORT_S)
            self._reported = content

    async def _follow(self, log: Log) -> None:
        """Follow the chain. Go back if it has dropped blocks, because a node has been restored or replaced."""
        following = asyncio.create_task(self._take_statements(log))
        rewound = asyncio.create_task(self._ledger.rewound.wait())
        try:
            await asyncio.wait((following, rewound), return_when=asyncio.FIRST_COMPLETED)
        finally:
            rewound.cancel()
            following.cancel()
        if following.done():
            return following.result()
        await asyncio.wait([following])
        await self._calls.close()
        seen_height = min(self._store.height or self._ledger.height, self._ledger.height)
        self._store.set_height(max(1, seen_height - _REREAD_BLOCKS))
        self._ledger.rewound.clear()

    async def _take_statements(self, log: Log) -> None:
        """Reveal sealed offers at gate closure, and accept the instructions of each schedule."""
        height = self._store.height
        if height is None:
            height = await self._calls.last_height()

        def is_wanted(topic: Topic) -> bool:
            return topic.step in (Step.GATE, Step.SCHEDULE)

        # The gates and instructions in dropped blocks ended long ago.
        statements = self._calls.statements(is_wanted, height, oldest_height=self._ledger.oldest_height)
        async for statement, proof, found_at in statements:
            self._contact.note_reply(statement.topic.interval)
            await self._ledger.reach(found_at)
            if statement.topic.step is Step.GATE:
                await self._offering.open(statement.topic.interval, log)
            else:
                self._bidding.note_schedule(statement.topic.interval, Schedule.decode(statement.message))
                secret = self._calls.genesis.secret
                if limits := limits_of(statement, proof, self._dispatching.resources, secret):
                    self._dispatching.accept_limits(limits, log)
                with self._ledger.view() as view:
                    resources = instructed(view, statement.topic.interval, self._dispatching.resources)
                if order := order_of(statement, proof, resources, secret):
                    self._dispatching.accept(order, log)
            self._store.set_height(found_at)

    async def _deliver(self, log: Log) -> None:
        """Register new meters, then deliver readings."""
        try:
            await self._register_meters(log)
            await self._metering.deliver(log)
        except (ServiceError, StoreError, OSError) as error:
            # A gateway that is cut off has an alert with the cause already.
            self._metering.alerts.show_delivery(None if self._contact.is_lost else error)
            raise
        self._metering.alerts.show_delivery(None)

    async def _register_meters(self, log: Log) -> None:
        known = self._ledger.devices([meter.device for meter in self._unregistered]) if self._unregistered else {}
        while self._unregistered:
            meter = self._unregistered[-1]
            await self._register(meter, known.get(meter.device), log)
            self._unregistered.pop()

    async def _register(self, meter: Meter, known: Device | None, log: Log) -> None:
        """Register a meter's key, unless the chain has it already.

        If the chain has a different key for the meter, that key is replaced only with `--new-keys`.
        """
        device, owner, key = meter.device, self._calls.organization, meter.public_key
        if known is not None and (known.owner, known.public_key) == (owner, key):
            return
        if known is not None and (known.owner != owner or not self._has_new_keys):
            remedy = f"put that key into {self._state / 'keys'}. If the key is lost, start once with --new-keys"
            raise ConfigurationError(f"{device}: {known.owner} has registered this meter with another key; {remedy}")
        reply = await self._calls.send(
            *key_transaction(meter.signer, device, owner, self._calls.genesis.chain_id, known)
        )
        if reply.code:
            raise CallFailed(f"{device}: the chain refused its key: {reply.code}: {reply.detail}")
        log.info("meter registered", device=device)

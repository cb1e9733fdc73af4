"""The nodes, gateways and devices of the example `unattended`, as simulated processes."""

from __future__ import annotations

import asyncio
import random
import shutil
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Any, TextIO
from unittest.mock import patch

from actors.virtual_time.clock import Clock
from actors.virtual_time.network import Network
from actors.virtual_time.processes import PROCESS, Process
from benchmarks.week.founding import home
from benchmarks.week.global_clock import simulated_time
from coordinator.escrow.chain.registration import is_hub
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.store import Finalized
from coordinator.node.node import Node, serve_folder
from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.setup.log import Log
from examples.unattended.files import ORGANIZATIONS, REGIONS
from examples.unattended.physics import Grid
from examples.unattended.sunspec import DEVICES, Device
from gridaccord.audit.meter_keys import state_folder
from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.adapters.modbus import Endpoint
from gridaccord.member.gateway.gateway import Gateway
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord_base.settings import read_settings

_LOOK_S = 0.1
_QUIET_S = 1.2
"""Nodes and gateways look for work every second. After this time without a transaction, they have none."""


class Program(StrEnum):
    NODE = "node"
    GATEWAY = "gateway"


class SimulatedConsortium:
    """Starts and ends the programs of a founded consortium. All write to one log."""

    def __init__(self, folder: Path, grid: Grid, log: TextIO) -> None:
        self.folder = folder
        self.grid = grid
        self.network = Network()
        self.processes: dict[tuple[Program, str], Process] = {}
        self.log = Log(log)
        self.transacted = asyncio.Event()
        """Set when a node has a new final transaction."""
        self._nodes: dict[str, Node] = {}
        self._devices = {number: Device(self.grid, name) for number, name in DEVICES.items()}
        self._busy_s = 0.0

    @contextmanager
    def connected(self) -> Iterator[None]:
        """Lead gRPC to the simulated network, and Modbus to the simulated devices."""
        with (
            self.network.in_use(),
            patch.object(Endpoint, "exchange", self._use_device),
            patch("coordinator.node.node.Node", self._open_node),
        ):
            yield

    def _use_device(self, device_id: int, work: Callable[[Device], object]) -> object:
        if (process := PROCESS.get(None)) and process.is_killed:
            raise DeviceError("the gateway is killed")
        return work(self._devices[device_id])

    def home(self, organization: str) -> Path:
        return home(self.folder, organization)

    async def start(
        self, program: Program, organization: str, *, rejoins: bool = False, has_new_keys: bool = False
    ) -> None:
        """Start a program. The options are `serve --rejoin` and `gateway --new-keys`."""
        main = partial(self._serve, rejoins) if program is Program.NODE else partial(self._run_gateway, has_new_keys)
        log = self.log.bind(program=program, organization=organization)
        self.processes[program, organization] = Process(organization, partial(main, organization, log))
        await asyncio.sleep(_LOOK_S)

    async def start_all(self) -> None:
        for program, organizations in ((Program.NODE, ORGANIZATIONS), (Program.GATEWAY, REGIONS)):
            for organization in organizations:
                await self.start(program, organization)

    async def _serve(self, rejoins: bool, organization: str, log: Log) -> None:
        try:
            await serve_folder(self.home(organization), log, rejoins)
        finally:
            self._nodes.pop(organization, None)

    def _open_node(self, *arguments: Any, **options: Any) -> Node:
        """Open a node for `serve_folder`, and watch it."""
        node = Node(*arguments, **options)
        self._nodes[PROCESS.get().organization] = node
        for host in node.hosts.values():
            host.followers.append(self._note_blocks)
        return node

    async def _run_gateway(self, has_new_keys: bool, region: str, log: Log) -> None:
        settings = read_settings(self.folder / f"{region}.yaml", GatewaySettings)
        state = state_folder(self.home(region), region)
        state.mkdir(parents=True, exist_ok=True, mode=0o700)
        await Gateway(settings, self.folder, state, log, has_new_keys=has_new_keys).run()

    async def stop(self, program: Program, organization: str) -> None:
        await self.processes.pop((program, organization)).end()

    async def hand_over(self, region: str) -> None:
        """End a gateway for a planned restart."""
        process = self.processes[Program.GATEWAY, region]
        process.signal_handlers[signal.SIGUSR1]()
        await process.main
        await self.stop(Program.GATEWAY, region)

    async def kill(self, program: Program, organization: str) -> None:
        """End a program so that nobody hears from it again. A gateway's last writes are undone."""
        self.processes[program, organization].is_killed = True
        self.network.end_broken_calls()
        if program is Program.NODE:
            await self.stop(program, organization)
            return
        state = state_folder(self.home(organization), organization)
        at_death = shutil.copytree(state, self.folder / "killed")
        await self.stop(program, organization)
        shutil.rmtree(state)
        at_death.rename(state)

    def alerts(self) -> Iterator[tuple[str, Alert]]:
        """Yield the alerts that `status` shows now, each with the organization of its node."""
        for organization, node in self._nodes.items():
            # The simulation has no disk of its own, and makes no daily backups.
            shown = (alert for alert in node._alerts() if alert.kind not in (Kind.DISK, Kind.BACKUP))
            yield from ((organization, alert) for alert in shown)

    def states(self) -> list[LedgerState]:
        """Return the state of each chain at each of its running validators."""
        return [host.durable_state for node in self._nodes.values() for host in node.hosts.values()]

    def has_waiting_hub(self) -> bool:
        """Return whether a running validator of the hub has a transaction that is not final."""
        hosts = (host for node in self._nodes.values() for host in node.hosts.values())
        return any(len(host.mempool) for host in hosts if is_hub(host.genesis))

    def _note_blocks(self, blocks: Sequence[Finalized]) -> None:
        if any(len(block.applied.receipts) > 1 for block in blocks):
            self._busy_s = time.monotonic()
            self.transacted.set()

    def _is_clearing(self) -> bool:
        for node in self._nodes.values():
            for seat in node.seats.values():
                books = RegionIntervals.of(seat.state.view)
                gate = books.due(round(time.time() * 1000)) or books.gate
                if gate != (books.scheduled_topic and books.scheduled_topic.interval):
                    return True
        return False

    async def work(self, until_s: float) -> None:
        """Let the programs run until they are idle, but not after `until_s`. Raises the error that ends a program."""
        self._busy_s = time.monotonic() + _QUIET_S  # A gateway reads in one turn, and delivers in the next.
        while time.time() < until_s and (time.monotonic() < self._busy_s + _QUIET_S or self._is_clearing()):
            await asyncio.sleep(_LOOK_S)
            for process in self.processes.values():
                if process.main.done():
                    process.main.result()


@contextmanager
def simulated_consortium(
    folder: Path, grid: Grid, clock: Clock, seed: int
) -> Iterator[tuple[SimulatedConsortium, asyncio.AbstractEventLoop]]:
    """Return a consortium and its event loop, and kill its programs in the end. The seed decides all keys and salts."""
    chance = random.Random(seed)
    with (
        simulated_time(clock, seed) as loop,
        patch("os.urandom", chance.randbytes),
        patch.multiple("random", _urandom=chance.randbytes, uniform=chance.uniform),
        (folder / "log.jsonl").open("w", encoding="utf-8") as log,
    ):
        consortium = SimulatedConsortium(folder, grid, log)
        with consortium.connected():
            try:
                yield consortium, loop
            finally:
                for program, organization in sorted(consortium.processes):
                    loop.run_until_complete(consortium.kill(program, organization))

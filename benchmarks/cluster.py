"""A consortium of four organizations on this machine, for benchmarks and tests. Every node is a process of its own.

Nodes listen on free loopback ports. With a delay, every node reaches the others through a proxy that delays all bytes
in both directions.
"""

from __future__ import annotations

import asyncio
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import yaml

from actors.cluster.machines.ports import free_ports
from benchmarks.delay import Route, delayed
from benchmarks.processes import SERVE, Forked
from coordinator.ledger.formats.transaction import SignedTransaction, Transaction, sign_transaction
from coordinator.ledger.storage.keys import load_key
from coordinator.node.network.client import Client
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from gridaccord_base.settings import read_settings
from protos.gridaccord.v1 import ledger_pb2, service_pb2

ORGANIZATIONS = ("alpha", "beta", "gamma", "delta")
CHAIN = "hub"
_VALID = 10**9
_PATIENCE_S = 300.0


class Cluster:
    """The nodes of one chain, with their files in one folder. There are four unless other organizations are given.

    Used as a context manager, it starts all nodes and ends them on exit.
    """

    def __init__(
        self,
        folder: Path,
        *,
        organizations: Sequence[str] = ORGANIZATIONS,
        pace: Mapping[str, int] | None = None,
        epoch_length: int = 10_000,
        delay_s: float = 0.0,
        certificate_days: int = 398,
        parameters: Mapping[str, str] | None = None,
    ) -> None:
        self.folder = folder / "consortium"
        self._logs = folder
        self.ports = dict(zip(organizations, free_ports(len(organizations)), strict=True))
        self.processes: dict[str, Forked] = {}
        self._delay_s = delay_s
        self._delaying = ExitStack()
        chain = {
            "name": CHAIN,
            "epoch_length": epoch_length,
            "pace": dict(pace or {"delay_ms": 250, "heartbeat_ms": 100}),
            "assets": [{"name": "EUR", "issuer": organizations[0]}],
            "accounts": [{"owner": name, "asset": "EUR", "balance": 10**12} for name in organizations],
            "parameters": dict(parameters or {}),
        }
        addresses = [{"name": name, "address": f"127.0.0.1:{port}"} for name, port in self.ports.items()]
        content = {
            "name": "test",
            "organizations": addresses,
            "chains": [chain],
            "certificate_days": certificate_days,
        }
        self.file = folder / "consortium.yaml"
        self.file.write_text(yaml.safe_dump(content), encoding="utf-8")
        create_consortium(read_settings(self.file, Consortium), self.folder, datetime.fromtimestamp(time.time(), UTC))
        self.chain_id = Home(self.home(organizations[0])).genesis(CHAIN).chain_id

    def home(self, name: str) -> Path:
        """Return the folder of a node."""
        return self.folder / name

    def ledger(self, name: str) -> Path:
        """Return the ledger file of a node."""
        return self.home(name) / "chains" / CHAIN / "ledger.sqlite"

    def log(self, name: str) -> str:
        """Return the log of a node."""
        return (self._logs / f"{name}.log").read_text(encoding="utf-8")

    def __enter__(self) -> Self:
        if self._delay_s:
            self._start_proxy()
        for name in self.ports:
            self.start(name)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        self._delaying.close()

    def start(self, name: str, *options: str, program: Sequence[str] = SERVE) -> None:
        """Start a node, or another program on its folder."""
        self.processes[name] = Forked((*program, str(self.home(name)), *options), self._logs / f"{name}.log")

    def kill(self, name: str, number: int = signal.SIGKILL) -> None:
        """End a node with a signal and wait until its process is gone."""
        self.processes[name].send_signal(number)
        self.processes[name].wait(_PATIENCE_S)

    def _start_proxy(self) -> None:
        routes: list[Route] = []
        for name in self.ports:
            path = self.home(name) / "node.yaml"
            settings = yaml.safe_load(path.read_text(encoding="utf-8"))
            for peer in settings["peers"]:
                (port,) = free_ports(1)
                routes.append((port, self.ports[peer["name"]]))
                peer["address"] = f"127.0.0.1:{port}"
            path.write_text(yaml.safe_dump(settings), encoding="utf-8")
        self._delaying.enter_context(delayed(routes, self._delay_s))

    def client(self, name: str, holder: str = "gateway") -> Client:
        """Return a connection to a node that uses one of its organization's certificates."""
        return Client(f"127.0.0.1:{self.ports[name]}", Home(self.home(name)).credentials(holder))

    def transfer(self, name: str, sequence: int, to: str, amount: int = 1) -> SignedTransaction:
        """Return a signed transfer by an organization."""
        signer = load_key(self.home(name) / "keys" / "participant.key")
        content = ledger_pb2.Transfer(to=to, asset="EUR", amount=amount).SerializeToString()
        return sign_transaction(signer, self.chain_id, Transaction(name, sequence, _VALID, "transfer", content))

    def request(self, signed: SignedTransaction, wait: bool = True) -> service_pb2.SubmitRequest:
        """Return the request that submits a transaction."""
        return service_pb2.SubmitRequest(chain_id=self.chain_id, transaction=signed.encoded, wait=wait)

    async def wait_until(
        self, condition: Callable[[service_pb2.ChainStatus], bool], names: Sequence[str], within_s: float = _PATIENCE_S
    ) -> None:
        """Wait until the chain's status satisfies a condition on each of these nodes.

        Raises AssertionError if a node has ended or the deadline is over.
        """
        await asyncio.gather(*(self._wait_for(name, condition, within_s) for name in names))

    async def _wait_for(self, name: str, condition: Callable[[service_pb2.ChainStatus], bool], within_s: float) -> None:
        deadline, last = time.monotonic() + within_s, "no answer"
        while time.monotonic() < deadline:
            if self.processes[name].poll() is not None:
                raise AssertionError(f"{name} has ended:\n{self.log(name)[-3000:]}")
            # Open a new channel each time: one that failed to connect waits long before it tries again.
            async with self.client(name, "auditor") as client:
                try:
                    while time.monotonic() < deadline:
                        reply = await client.call("GetStatus", service_pb2.StatusRequest(), 10.0)
                        last = str(reply.chains[0])
                        if condition(reply.chains[0]):
                            return
                        await asyncio.sleep(0.02)
                except CallFailed as error:
                    last = str(error)
            await asyncio.sleep(0.05)
        raise AssertionError(
            f"{name}: the condition was not met within {within_s} s; last status: {last}\n{self.log(name)[-3000:]}"
        )

    async def ready(self, names: Sequence[str] = ()) -> None:
        """Wait until these nodes finalize blocks; all nodes if none is named."""
        await self.wait_until(lambda status: status.height >= 2, names or tuple(self.ports))

    async def connected(self, name: str, within_s: float = _PATIENCE_S) -> None:
        """Wait until a node is connected to all others. Raises TimeoutError if the deadline is over."""
        async with asyncio.timeout(within_s), self.client(name, "auditor") as client:
            request = service_pb2.StatusRequest()
            while not all(peer.connected for peer in (await client.call("GetStatus", request, within_s)).peers):
                await asyncio.sleep(0.2)


@contextmanager
def cluster(folder: Path, **options: Any) -> Iterator[Cluster]:
    """Run a consortium as long as the context lasts."""
    with Cluster(folder, **options) as running:
        yield running

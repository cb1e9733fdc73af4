"""Runs a consortium of regions, with one process per organization. Inside `simulated()`, these are simulated.

By default there are four organizations, and each validates the hub and all regions. The harness starts, kills, pauses
and wipes nodes, waits for conditions, and checks every ledger. Deadlines suit a busy machine, several times slower than
an idle one.
"""

from __future__ import annotations

import asyncio
import signal
import subprocess
import time
import urllib.request
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import yaml

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import SERVE, Forked
from coordinator.consensus.header import decode_header
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.finalized import hub_books, region_books
from coordinator.escrow.protocol.records import RegionState
from coordinator.escrow.protocol.types import Outcome, SettlementId
from coordinator.ledger.formats.history import Frontier
from coordinator.ledger.formats.records import ACCOUNT, ESCROW, Account, Escrow
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.database import open_database
from coordinator.ledger.storage.keys import load_key
from coordinator.node.cross_chain.paying import Payment, settlements_in, sign_payment
from coordinator.node.network.client import Client
from coordinator.node.services.proving import verify_receipt
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import EQUIVALENTS, GRID, INTERCONNECTION, SECRET, Home
from coordinator.node.setup.modules import MODULES
from protos.gridaccord.v1 import service_pb2 as pb
from tests.gridaccord.support import gridaccord
from tests.support.simulation import Program, is_simulated, launch

ROOT = Path(__file__).resolve().parents[3]
ORGANIZATIONS = ("alpha", "beta", "gamma", "delta")
HUB, REGIONS = "center", ("north", "south", "west")
ASSET, OWNED, LIMIT = "EUR", 10**9, 5 * 10**8
WITHIN_S, EPOCH_LENGTH = 300.0, 50
PACE = {"delay_ms": 100, "heartbeat_ms": 1000}
HUB_PACE = {"delay_ms": 100, "heartbeat_ms": 500}
WINDOWS = {"window_min": 4, "window_max": 150, "netting_window": 150}
_VALID_BLOCKS = 10**6
_SIMULATED_WITHIN_S = 90.0
"""No load delays a simulation, but each second that it waits in vain costs CPU time."""
_FOUNDED = ("genesis.json", GRID, SECRET, INTERCONNECTION, EQUIVALENTS)


class Consortium:
    """The nodes of a consortium. As a context manager it starts them, and kills them at the end."""

    def __init__(
        self,
        folder: Path,
        *,
        epoch_length: int = EPOCH_LENGTH,
        pace: Mapping[str, int] = PACE,
        hub_pace: Mapping[str, int] = HUB_PACE,
        windows: Mapping[str, int] = WINDOWS,
        limit: int = LIMIT,
        credit: int = 0,
        intervals: Mapping[str, Any] | None = None,
        parameters: Mapping[str, str] | None = None,
        organizations: Sequence[str] = ORGANIZATIONS,
        seats: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        """`credit` is each owner's credit limit, and `intervals` is that section of the consortium file.

        `seats` lists the validators of each chain; the default is all organizations.
        """
        self.folder = folder / "consortium"
        self._logs = folder
        self.organizations = tuple(organizations)
        self.seats = {chain: tuple((seats or {}).get(chain, organizations)) for chain in (HUB, *REGIONS)}
        ports = free_ports(2 * len(organizations))
        self.ports = dict(zip(organizations, ports, strict=False))
        self._metrics_ports = dict(zip(organizations, ports[len(organizations) :], strict=True))
        self.processes: dict[str, Forked | Program] = {}
        self.file = folder / "consortium.yaml"
        held = {"asset": ASSET, "balance": OWNED, "credit_limit": credit}
        accounts = [{"owner": name, **held} for name in organizations]
        common = {"epoch_length": epoch_length, "assets": [{"name": ASSET, "issuer": "alpha"}]}
        regions = [
            {
                "name": name,
                "role": "region",
                "validators": list(self.seats[name]),
                "pace": dict(pace),
                "accounts": accounts,
                "limits": {ASSET: limit},
                "parameters": dict(parameters or {}),
                **common,
            }
            for name in REGIONS
        ]
        hub = {"name": HUB, "role": "hub", "pace": dict(hub_pace), "escrow": dict(windows), **common}
        hub["validators"] = list(self.seats[HUB])
        members = [
            {"name": name, "address": f"127.0.0.1:{port}", "metrics": f"127.0.0.1:{self._metrics_ports[name]}"}
            for name, port in self.ports.items()
        ]
        content: dict[str, Any] = {"name": "test", "organizations": members, "chains": [hub, *regions]}
        content |= {} if intervals is None else {"intervals": dict(intervals)}
        self.file.write_text(yaml.safe_dump(content), encoding="utf-8")
        founding = gridaccord("init", self.file, "-o", self.folder)
        assert founding.code == 0, founding.err
        self.genesis = {chain: Home(self.home(seats[0])).genesis(chain) for chain, seats in self.seats.items()}
        self.total = len(REGIONS) * len(organizations) * OWNED

    # Processes.

    def __enter__(self) -> Self:
        for name in self.organizations:
            self.start(name)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for process in self.processes.values():
            if process.poll() is None:
                process.kill()
        for process in self.processes.values():
            process.wait()

    def start(self, name: str, *options: str, program: Sequence[str] = SERVE) -> None:
        """Start a node, or another program on its folder."""
        self.processes[name] = launch((*program, str(self.home(name)), *options), self._logs / f"{name}.log")

    def has_ended(self, name: str) -> bool:
        """Return whether a node's process has ended."""
        process = self.processes.get(name)
        return process is not None and process.poll() is not None

    def send(self, name: str, number: int) -> None:
        """Send a signal, such as SIGSTOP, to a node."""
        self.processes[name].send_signal(number)

    def kill(self, *names: str, number: int = signal.SIGKILL) -> None:
        """Kill nodes and wait until their processes have ended."""
        for name in names:
            self.send(name, number)
        for name in names:
            try:
                self.processes[name].wait(WITHIN_S)
            except subprocess.TimeoutExpired:
                self.send(name, signal.SIGABRT)
                self.processes[name].wait()
                raise AssertionError(f"{name} has not ended; its threads:\n{self.log(name)[-6000:]}") from None

    def restart(self, *names: str, program: Sequence[str] = SERVE, options: Sequence[str] = ()) -> None:
        """Kill all of these nodes, and then start them again."""
        self.kill(*(name for name in names if self.processes[name].poll() is None))
        for name in names:
            self.start(name, *options, program=program)

    def wipe(self, name: str, *kept: str) -> None:
        """Delete the files that a stopped node has written, except those in `kept` and those that `init` wrote."""
        for chain in (HUB, *REGIONS):
            for path in (self.home(name) / "chains" / chain).iterdir():
                if path.name not in (*_FOUNDED, *kept):
                    path.unlink()

    # Folders.

    def chains(self, name: str) -> list[str]:
        """Return the chains that a node validates or follows. Every node has the hub."""
        return [HUB, *(region for region in REGIONS if name in self.seats[region])]

    def home(self, name: str) -> Path:
        """Return a node's folder."""
        return self.folder / name

    def ledger(self, name: str, chain: str) -> Path:
        """Return the path of a node's ledger of a chain."""
        return self.home(name) / "chains" / chain / "ledger.sqlite"

    def log(self, name: str) -> str:
        """Return a node's log."""
        return (self._logs / f"{name}.log").read_text(encoding="utf-8")

    def state(self, name: str, chain: str) -> LedgerState:
        """Return the last durable state of a chain on a node, which may be stopped."""
        return durable_state(self.ledger(name, chain))

    # Calls.

    def client(self, name: str, who: str = "gateway") -> Client:
        """Return a client of a node, with one of its organization's certificates."""
        return Client(f"127.0.0.1:{self.ports[name]}", Home(self.home(name)).credentials(who))

    async def status(self, name: str, chain: str) -> pb.ChainStatus | None:
        """Return the status of a chain on a node, or None if the node does not reply."""
        async with self.client(name, "auditor") as client:
            try:
                reply = await client.call("GetStatus", pb.StatusRequest(), 10.0)
            except CallFailed:
                return None
        found: pb.ChainStatus = next(one for one in reply.chains if one.name == chain)
        return found

    def metrics(self, name: str) -> str:
        """Return a node's Prometheus page."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self._metrics_ports[name]}/metrics", timeout=10) as page:
            return str(page.read(), "utf-8")

    async def until(self, what: str, condition: Callable[[], Awaitable[Any]], within_s: float = WITHIN_S) -> Any:
        """Poll a condition and return its first true result. Fail after a deadline."""
        within_s = min(within_s, _SIMULATED_WITHIN_S) if is_simulated() else within_s
        deadline_s = time.monotonic() + within_s
        while time.monotonic() < deadline_s:
            answer = await condition()
            if answer:
                return answer
            await asyncio.sleep(0.1)
        logs = "\n".join(f"--- {name}\n{self.log(name)[-2500:]}" for name in self.processes)
        raise AssertionError(f"not within {within_s:.0f} s: {what}\n{logs}")

    async def ready(self, names: Sequence[str] = ()) -> None:
        """Wait until these nodes, or all, take part in their chains and the hub has registered all regions."""
        for name in names or self.organizations:
            for chain in self.chains(name):

                async def takes_part(name: str = name, chain: str = chain) -> bool:
                    found = await self.status(name, chain)
                    return found is not None and (found.may_vote or found.followed) and found.height > 0

                await self.until(f"{name} takes part in {chain}", takes_part)

            async def registered(name: str = name) -> bool:
                books = hub_books(self.state(name, HUB))
                return all(books.region(region) is not None for region in REGIONS)

            await self.until(f"{name} knows all regions", registered)

    async def open(
        self, payer: str, source: str, target: str, amount: int, *, at: str = "alpha", window: int = 0
    ) -> SettlementId:
        """Open a payment to `target`, which is REGION:ACCOUNT. `window` is in hub blocks; 0 means the default."""
        hub, signer = self.genesis[HUB], load_key(self.home(payer) / "keys" / "participant.key")
        region, _, account = target.partition(":")
        wanted = Payment(payer, source, region, account, ASSET, amount)
        async with self.client(at) as client:
            request = pb.ParticipantRequest(chain_id=hub.chain_id, participant=payer)
            known = await client.call("GetParticipant", request)
            opening = sign_payment(wanted, hub, known.height, signer, window)
            valid_until = known.height + _VALID_BLOCKS
            body = Transaction(payer, known.next_sequence, valid_until, "escrow_open", opening.encoded)
            signed = sign_transaction(signer, hub.chain_id, body)
            submission = pb.SubmitRequest(chain_id=hub.chain_id, transaction=signed.encoded, wait=True)
            reply = await client.call("Submit", submission, WITHIN_S)
            assert not reply.code, f"{reply.code}: {reply.detail}"
            receipt = pb.TransactionRequest(chain_id=hub.chain_id, digest=reply.digest)
            proof = await client.call("GetTransaction", receipt)
        return settlements_in(verify_receipt(proof, reply.digest, hub, Ed25519Scheme())[1])[0]

    async def settlement(self, sid: SettlementId, at: str = "alpha") -> pb.SettlementReply:
        """Return the hub's record of a settlement."""
        request = pb.SettlementRequest(chain_id=self.genesis[HUB].chain_id, height=sid.height, index=sid.index)
        async with self.client(at) as client:
            reply: pb.SettlementReply = await client.call("GetSettlement", request)
        return reply

    async def decided(self, sid: SettlementId, at: str = "alpha") -> str:
        """Wait until the hub has decided a settlement, and return commit or abort."""

        async def decision() -> str:
            try:
                state = (await self.settlement(sid, at)).state
            except CallFailed:
                return ""
            return "" if state == "open" else state

        found: str = await self.until(f"{sid} is decided", decision)
        return found

    # Books.

    def region_state(self, name: str, region: str, sid: SettlementId) -> RegionState | None:
        """Return the state of a settlement in a region, or None if the region does not know it (any more)."""
        record = region_books(self.state(name, region)).record(sid)
        return None if record is None else record.state

    def balance(self, name: str, region: str, owner: str) -> int:
        """Return an owner's balance in a region, according to a node."""
        data = self.state(name, region).tree.get(Account.key(owner, ASSET))
        return 0 if data is None else Account.decode(data).balance

    def is_at_rest(self, name: str) -> bool:
        """Return whether every settlement on a node is decided and applied, and nothing is in escrow."""
        books = hub_books(self.state(name, HUB))
        records = [books.record(sid) for sid in books.unclosed()]
        applied = all(record is not None and record.outcome and all(record.applied) for record in records)
        return applied and not any(any(self.state(name, region).tree.items(ESCROW)) for region in REGIONS)

    async def rest(self, names: Sequence[str] = ORGANIZATIONS) -> None:
        """Wait until these nodes, which must have all chains, are at rest. Check that each conserves money exactly."""
        for name in names:

            async def at_rest(name: str = name) -> bool:
                return self.is_at_rest(name)

            await self.until(f"{name} is at rest", at_rest)
        for name in names:
            assert self.money(name) == self.total, f"{name} counts {self.money(name)} of {self.total} micro-units"

    def money(self, name: str) -> int:
        """Return all money on one node: free, in escrow, owed, and still to be moved by decided settlements (I4).

        The chains are read one after another, so the sum is exact only while nothing moves.
        """
        hub = hub_books(self.state(name, HUB))
        states = {region: self.state(name, region) for region in REGIONS}
        total = sum(_held(state) for state in states.values())
        for sid in hub.unclosed():
            record = hub.record(sid)
            if record is None or record.outcome is not Outcome.COMMIT:
                continue
            for leg in record.opening.open.legs:
                if leg.region not in states:
                    continue
                here = region_books(states[leg.region]).record(sid)
                if here is None or here.state is not RegionState.COMMITTED:
                    total += leg.amount
        return total + hub.held(ASSET)

    def audit_all(self, names: Sequence[str] = ()) -> None:
        """Check that every ledger of these nodes, or of all, is valid from its genesis."""
        for name in names or self.organizations:
            for chain in self.chains(name):
                chain_id = self.genesis[chain].chain_id
                report = audit(self.ledger(name, chain), MODULES, Ed25519Scheme(), chain_id=chain_id)
                assert report.finding is None, f"{name} {chain}: {report.finding}"
                assert report.height > 0, f"{name} {chain} is empty"


def durable_state(ledger: Path) -> LedgerState:
    """Return a ledger's last state, without its history. A node may be writing to the ledger."""
    with closing(open_database(ledger, read_only=True)) as connection:
        connection.execute("BEGIN")
        (header,) = connection.execute("SELECT header FROM blocks ORDER BY height DESC LIMIT 1").fetchone()
        tree = tree_of(connection.execute("SELECT key, value FROM state"))
    return LedgerState(decode_header(header), tree, Frontier())


def _held(state: LedgerState) -> int:
    accounts = [(key, Account.decode(data).balance) for key, data in state.tree.items(ACCOUNT)]
    free = sum(balance for key, balance in accounts if key.endswith(b"\0" + ASSET.encode()))
    escrowed = [Escrow.decode(data) for _, data in state.tree.items(ESCROW)]
    books = region_books(state)
    owed = sum(books.suspense(key[len(ACCOUNT) :].split(b"\0")[0], ASSET) for key, _ in accounts)
    return free + sum(one.amount for one in escrowed if one.asset == ASSET) + owed

"""Runs the only validator of a folder's ledger inside this process. It is a node's own code, without a network."""

from __future__ import annotations

import asyncio
import io
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from coordinator.ledger.errors import InvalidReadings, StoreError
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.registry import CURRENT, NEXT, committee
from coordinator.ledger.machine.versions import NEWEST_VERSION, OLDEST_TRADING_VERSION
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.keys import load_key, load_ring
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.node.cross_chain.lifting import lift
from coordinator.node.cross_chain.own_transactions import OwnTransactions
from coordinator.node.hosting.host import ChainHost
from coordinator.node.hosting.invoicing import Invoicing
from coordinator.node.network.waiting import first_error
from coordinator.node.services.submitting import reply_of
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Log
from coordinator.node.setup.members import validator_of
from coordinator.node.setup.metrics import ChainMetrics, NodeMetrics
from coordinator.settings.chains import Pace
from gridaccord.audit.run_ledgers import LEDGER, open_view
from protos.gridaccord.v1 import service_pb2 as pb

_ALONE = Pace(delay_ms=60_000, idle_ms=0)
"""Nobody waits for this validator, so no block may time out while the process is busy with files."""
_HURRIED = Pace(delay_ms=60_000, heartbeat_ms=0)
_PATIENCE_S = 120


class OwnValidator:
    """The calls of `NodeCalls` that imports and invoices need, answered by a validator in this process."""

    def __init__(self, home: Home, host: ChainHost, as_validator: OwnTransactions) -> None:
        self.organization, self.genesis = home.settings.organization, host.genesis
        self._host, self._as_validator = host, as_validator
        self._own = OwnTransactions(host, load_key(home.path / "keys" / "participant.key"), self.organization)

    async def send(self, kind: str, content: bytes) -> pb.SubmitReply:
        return reply_of(await self._own.submit(kind, content))

    async def send_all(self, requests: Sequence[tuple[str, bytes]]) -> pb.SubmitReply:
        return (await asyncio.gather(*(self.send(*request) for request in requests)))[-1]

    async def deliver(self, batch: MeterBatch) -> pb.SubmitReply:
        try:
            wanted = await self._host.batches.accept(batch.encode(), ())
        except InvalidReadings as error:
            raise CallFailed(str(error), is_invalid=True, refusal=error.refusal) from None
        return reply_of(await self._as_validator.submit(READINGS, wanted.commitment.SerializeToString()))

    async def reach_newest_version(self) -> None:
        """Signal each later protocol version, and wait for the two epochs after which it applies."""
        await lift(self._host, self._as_validator, NEWEST_VERSION)


@asynccontextmanager
async def own_validator(home: Home, chain: str, pace: Pace | None = None) -> AsyncIterator[OwnValidator]:
    """Run a chain's validator while the block of code runs. Raises StoreError, also if the chain stands still.

    Like a node, it lifts a chain that is too old to trade. Transactions wait for that.
    """
    signer, name, log = load_ring(home.validator_key), validator_of(home.settings.organization), Log(io.StringIO())
    metrics = ChainMetrics(NodeMetrics(), chain)
    host = ChainHost(
        home.genesis(chain),
        pace or _ALONE,
        signer,
        home.chain_folder(chain),
        _to_nobody,
        _to_nobody,
        _to_nobody,
        metrics,
        log,
    )
    forget_unfinished_blocks(home.chain_folder(chain), host.genesis.chain_id, signer.first_key)
    await host.open()
    own = OwnTransactions(host, signer, name)
    try:
        async with asyncio.TaskGroup() as tasks:
            duties = host.run(), Invoicing(host, own.submit, name, log).run(), _watch_progress(host)
            running = [tasks.create_task(duty) for duty in (*duties, lift(host, own, OLDEST_TRADING_VERSION))]
            yield OwnValidator(home, host, own)
            for task in running:
                task.cancel()
    except BaseExceptionGroup as group:
        raise first_error(group) from None
    finally:
        await host.close()


async def upgrade(home: Home, chain: str) -> None:
    """Bring a chain without other validators to the newest protocol version. Raises StoreError."""
    async with own_validator(home, chain, _HURRIED) as validator:
        await validator.reach_newest_version()


def has_one_validator(ledger: Path) -> bool:
    with open_view(ledger) as view:
        return len({*committee(view, CURRENT).names, *committee(view, NEXT).names}) == 1


def forget_unfinished_blocks(folder: Path, chain_id: bytes, public_key: bytes) -> None:
    """Let a chain's only validator go on from its ledger, whatever a kill or a restore has left of its votes.

    A node keeps its votes because peers have seen them, and asks its peers if it has lost some. Here, nobody has seen
    a vote for a block that the ledger lacks, and nobody could answer. Raises StoreError if the ledger itself is lost.
    """
    guard_path = folder / "sign.guard"
    journal_path = folder / "consensus.journal"
    if not (folder / LEDGER).exists() and guard_path.exists():
        with SignGuard(guard_path, chain_id, public_key) as guard:
            if guard.votes() or guard.floor != (0, 0):
                raise StoreError(f"{folder / LEDGER}: is missing; restore the ledger from a backup")
    journal_path.unlink(missing_ok=True)
    guard_path.unlink(missing_ok=True)
    if (folder / LEDGER).exists():
        SignGuard.create(guard_path, chain_id, public_key).close()
        JournalFile.create(journal_path, chain_id, public_key).close()


async def _watch_progress(host: ChainHost) -> None:
    """Raise StoreError if the chain stops growing. Even an idle chain makes a block each second."""
    still_s = 0
    # Unlike a clock, a count leaves out the time in which the process is suspended, or busy with files.
    while still_s < _PATIENCE_S:
        height = host.durable_state.header.height
        await asyncio.sleep(1)
        still_s = still_s + 1 if host.durable_state.header.height == height else 0
    problem = f"the ledger has made no block for {_PATIENCE_S} s"
    remedy = "check this machine's clock and disk; if a file was lost, restore this whole folder from one backup"
    raise StoreError(f"{host.writer.folder}: {problem}; {remedy}")


def _to_nobody(*_: object) -> Any:
    """Drop a message, because the validator has no peers."""

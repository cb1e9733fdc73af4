"""Follows a chain that this node does not validate: reads its final blocks from its validators and verifies them.

A chain tolerates f faulty validators. The node therefore reads from f + 1 validators at once, so that at least one is
honest. The node takes each block from whichever validator is fastest, but trusts no validator: `followed_ledger`
verifies each block from genesis on. If a validator lies, sends nothing or lags, the node reads from another one
instead. The node uses only calls that are open to every client, and neither sends nor receives votes.

If another node of the organization validates the chain with the same key, that node is the only source. A mirror
also fetches the readings of each block from there.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Protocol

from cachetools import FIFOCache

from coordinator.consensus.certificate import Certificate, decode_certificate
from coordinator.consensus.errors import DecodeError, InvalidCertificate, SafetyViolation
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.consensus.validators import max_faulty
from coordinator.ledger.errors import LedgerLost
from coordinator.ledger.formats.block import PAYLOAD_MAX, Block, decode_block, decode_payload
from coordinator.ledger.formats.meter_batch import BATCH_MAX
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import SignedTransaction, decode_transaction
from coordinator.ledger.machine.genesis import Genesis, machine_of
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.registry import CURRENT, NEXT, committee
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.store import Finalized
from coordinator.node.cross_chain.followed_ledger import Batches, Claim, FollowedLedger, check_finality
from coordinator.node.network.access import Trust
from coordinator.node.network.client import Client, client_of
from coordinator.node.network.traffic import TRANSACTION
from coordinator.node.network.transport import Transport
from coordinator.node.network.waiting import Notice, first_error, first_of
from coordinator.node.setup.errors import CallFailed, PeerRefused, ServiceError
from coordinator.node.setup.home import PeerSettings
from coordinator.node.setup.log import Log
from coordinator.node.setup.metrics import ChainMetrics
from coordinator.node.setup.modules import MODULES
from coordinator.node.transactions.idleness import Idleness
from coordinator.node.transactions.outcomes import Outcome, Outcomes
from coordinator.node.transactions.signatures import RememberedSignatures
from coordinator.runtime import runtime
from coordinator.settings.chains import Pace
from protos.gridaccord.v1 import service_pb2 as pb

_LOOK_S, _SUBMIT_S, _FINAL_S = 1.0, 5.0, 60.0
_FIRST_PAUSE_S, _LAST_PAUSE_S = 1.0, 60.0
_BATCH_S = 300.0
_LAG_BLOCKS = 256
_AHEAD_BLOCKS = 16
_SIGNATURES_KEPT = 1_024
"""A follower has no queue of transactions. It meets a signature twice only in the certificates of the newest blocks."""
_RUN_BLOCKS, _RUN_BYTES = 4096, 3 * PAYLOAD_MAX
"""Limits on the number and total size of blocks that a source may send in a row without a certificate."""
_IN_VAIN = 10
"""After `_IN_VAIN * Pace.stalled_after_s` seconds without a block, the node tries all peers, not just validators.

The chain may have new validators that this node does not know yet. Any source is safe, because the node verifies every
block."""


class Source(Protocol):
    """A connection to a node that has the chain."""

    def blocks(self, from_height: int) -> AsyncGenerator[pb.BlockReply]:
        """Yield the final blocks starting at `from_height`, and then each new one. Raises CallFailed."""

    async def submit(self, transaction: bytes) -> None:
        """Submit a transaction to the node. Raises CallFailed."""


Connect = Callable[[PeerSettings], AbstractAsyncContextManager[Source]]


def connecting(chain_id: bytes, trust: Trust, with_results: bool = True) -> Connect:
    """Return a function that connects to a peer and checks its identity. Each call uses the current certificates.

    Without `with_results`, the node asks for bare blocks, and therefore executes them.
    """

    @asynccontextmanager
    async def connect(peer: PeerSettings) -> AsyncIterator[Source]:
        async with client_of(peer, trust) as client:
            yield _Remote(client, chain_id, with_results)

    return connect


class _Remote:
    def __init__(self, client: Client, chain_id: bytes, with_results: bool) -> None:
        self._client = client
        self._chain_id = chain_id
        self._with_results = with_results

    def blocks(self, from_height: int) -> AsyncGenerator[pb.BlockReply]:
        request = pb.StreamRequest(chain_id=self._chain_id, from_height=from_height, with_results=self._with_results)
        return self._client.stream(request)

    async def submit(self, transaction: bytes) -> None:
        await self._client.call("Submit", pb.SubmitRequest(chain_id=self._chain_id, transaction=transaction), _SUBMIT_S)

    async def batch(self, height: int, place: int) -> bytes:
        """Return the readings of a transaction, or nothing if the node lacks them. Raises ServiceError."""
        request = pb.BatchRequest(chain_id=self._chain_id, height=height, place=place)
        encoded = bytearray()
        try:
            async with asyncio.timeout(_BATCH_S), aclosing(self._client.replies("StreamBatch", request)) as parts:
                async for part in parts:
                    encoded += part.data
                    if len(encoded) > BATCH_MAX:
                        raise PeerRefused(f"its readings of block {height} are too long")
        except TimeoutError:
            raise CallFailed(f"its readings of block {height} did not arrive within {_BATCH_S:.0f} s") from None
        return bytes(encoded)

    async def submit_unsigned(self, kind: str, content: bytes) -> Receipt:
        request = pb.NodeRequest(chain_id=self._chain_id, kind=kind, content=content)
        reply: pb.NodeReply = await self._client.call("SubmitForNode", request, _FINAL_S)
        return replace(Receipt.decode(reply.receipt), detail=reply.detail)


class _Withholds(ServiceError):
    """A source does not send blocks that others have."""


class _Peer:
    """A peer as a source of blocks. `run` holds the peer's blocks until a certificate proves them final."""

    def __init__(self, peer: PeerSettings) -> None:
        self.name = peer.name
        self.settings = peer
        self.is_active = False
        self.source: Source | None = None
        self.run: list[Claim] = []
        self.tried_at = -runtime().random.random()
        """Time of the last attempt. The first value is random, so that not all nodes begin with the same validators."""
        self.rests_until = 0.0
        self._pause_s = _FIRST_PAUSE_S
        self._lies = 0

    def rest(self, *, lied: bool = False) -> None:
        """Do not use the source for a while. The pause grows if the source keeps failing or lying."""
        self._lies += lied
        pause_s = max(self._pause_s, _FIRST_PAUSE_S * 2.0 ** min(self._lies, 10))
        self.rests_until = runtime().monotonic_s() + min(_LAST_PAUSE_S, pause_s)
        self._pause_s = min(_LAST_PAUSE_S, 2 * self._pause_s)

    def helped(self) -> None:
        """Reset the pause, because the source has sent a final block."""
        self._pause_s = _FIRST_PAUSE_S


class FollowedChain:
    """One chain that this node follows from its genesis. Implements `FinalChain`."""

    durable_state: LedgerState
    """State after the last durable block."""
    idleness: Idleness

    def __init__(
        self,
        genesis: Genesis,
        pace: Pace,
        folder: Path,
        peers: Sequence[PeerSettings],
        connect: Connect,
        metrics: ChainMetrics,
        log: Log,
        executes: bool = False,
        own_node: PeerSettings | None = None,
        transport: Transport | None = None,
        keeps_readings: bool = False,
    ) -> None:
        """`peers` are all known nodes. Blocks are read from those that validate the chain.

        With `executes`, the node executes every block, even if a source sends its results. `own_node` has this
        node's key and validates the chain. It replaces all other sources. `transport` counts the node's messages,
        and has its simulated delays. With `keeps_readings`, the node is the mirror of `own_node`.
        """
        self._keeps_readings = keeps_readings
        self._transport = transport
        self.on_submission: list[Callable[[SignedTransaction], None]] = []
        """Called with each transaction that the node passes to the chain's validators."""
        self.has_own_node = own_node is not None
        self._executes = executes
        self.genesis = genesis
        self.pace = pace
        self.metrics = metrics
        self._connect = connect
        self._log = log.bind(chain=genesis.name)
        self.machine = machine_of(
            genesis, MODULES, RememberedSignatures(runtime().shared_scheme(Ed25519Scheme()), _SIGNATURES_KEPT)
        )
        self.ledger = FollowedLedger(folder, genesis, self.machine, self.machine.dated if keeps_readings else ())
        self.outcomes = Outcomes()
        self.new_block: asyncio.Event = Notice()
        self.followers: list[Callable[[Sequence[Finalized]], None]] = []
        """Called with final blocks once they are durable, in order."""
        self.is_rewound = False
        """True while the chain's validators say that they have dropped blocks of this ledger (`forks`)."""
        self.final_at = runtime().monotonic_s()
        self.fault = ""
        """The reason why the chain is no longer followed; empty while it is followed."""
        self.has_fork = False
        """True if a source has shown a final block that contradicts this ledger."""
        self._peers = {peer.consensus_keys[0]: _Peer(peer) for peer in ([own_node] if own_node else peers)}
        self._digests: FIFOCache[int, bytes] = FIFOCache(_LAG_BLOCKS)
        self._taking = asyncio.Lock()
        self._changed = asyncio.Event()

    def add_peers(self, peers: Sequence[PeerSettings]) -> None:
        """Add the nodes that have joined the consortium, and update the addresses of known nodes."""
        for peer in () if self.has_own_node else peers:
            self._peers.setdefault(peer.consensus_keys[0], _Peer(peer)).settings = peer

    async def open(self) -> None:
        """Open the ledger. Raises StoreError or ConfigurationError."""
        await asyncio.wrap_future(self.ledger.submit(self.ledger.open))
        self.durable_state = self.ledger.store.state
        self.idleness = Idleness(self.genesis, self.pace, self.durable_state)
        self._log.info("following", height=self.durable_state.header.height)

    async def close(self) -> None:
        """Release the file."""
        await asyncio.to_thread(self.ledger.close)

    @property
    def is_healthy(self) -> bool:
        """True if the chain is followed and had a final block recently."""
        return not self.fault and runtime().monotonic_s() - self.final_at < self._silent_s

    @property
    def is_idle(self) -> bool:
        """True if the chain's state lets it rest. Only its validators know whether transactions are waiting."""
        return self.idleness.idle_for_s(runtime().time_s()) > 0

    @property
    def _silent_s(self) -> float:
        """The time without a block after which the chain counts as stalled."""
        return self.pace.stalled_after_s + self.idleness.rest_s

    @property
    def sources(self) -> tuple[str, ...]:
        """The names of the nodes from which blocks are read now."""
        return tuple(peer.name for peer in self._peers.values() if peer.source is not None)

    async def run(self) -> None:
        """Follow the chain until cancelled.

        If the validators finalized an invalid block or two different histories, log the error and stop following this
        chain. The node's other chains continue. Other errors are raised.
        """
        try:
            await self._run()
        except BaseExceptionGroup as group:
            error = first_error(group)
            if not isinstance(error, SafetyViolation | LedgerLost):
                raise error from group
            self.fault = str(error)
            self._log.error("not followed any more", reason=self.fault)
        await asyncio.Event().wait()

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._changed.clear()
                self._start_sources(tasks)
                await first_of([self._changed], runtime().pause_s(_LOOK_S))

    def _start_sources(self, tasks: asyncio.TaskGroup) -> None:
        """Add sources until the node reads from f + 1 peers. Prefer the peers that it tried longest ago."""
        free = 1 + max_faulty(len(committee(self.durable_state.view, CURRENT).members))
        free -= sum(peer.is_active for peer in self._peers.values())
        if free <= 0:
            return
        now, seated = runtime().monotonic_s(), self._seated()
        in_vain = now - self.final_at > _IN_VAIN * self.pace.stalled_after_s
        candidates = self._peers.values() if in_vain or not seated else seated
        for peer in sorted(candidates, key=lambda peer: peer.tried_at):
            if free > 0 and not peer.is_active and peer.rests_until <= now and self._delay_s(peer) < math.inf:
                free -= 1
                peer.tried_at = now
                peer.is_active = True
                tasks.create_task(self._follow(peer))

    def _delay_s(self, peer: _Peer) -> float:
        return 0.0 if self._transport is None else self._transport.delay_to_s(peer.settings)

    def _seated(self) -> list[_Peer]:
        """Return the peers that validate the chain in this epoch or the next, according to the ledger on this node."""
        keys = {key for slot in (CURRENT, NEXT) for key in committee(self.durable_state.view, slot).public_keys}
        return [peer for peer in self._peers.values() if peer.settings.is_among(keys)]

    def _check_seat(self, peer: _Peer) -> None:
        """Disconnect from a peer that is no longer a validator, by raising CallFailed.

        The peer is kept until some validator is connected. Call this method only after the peer's blocks have been
        written.
        """
        seated = self._seated()
        if peer not in seated and any(one.source is not None for one in seated):
            raise CallFailed("it is no longer a validator of the chain")

    # Reading from one source.

    async def _follow(self, peer: _Peer) -> None:
        lied = False
        try:
            async with self._connect(peer.settings) as source:
                await self._read(peer, source)
        except (PeerRefused, DecodeError, InvalidCertificate) as error:
            lied = True
            self.metrics.peer_faults.inc()
            self._log.warning("source refused", peer=peer.name, reason=str(error))
        except _Withholds as error:
            self._log.warning("source withholds", peer=peer.name, reason=str(error))
        except ServiceError as error:
            self._log.info("source left", peer=peer.name, reason=str(error))
        finally:
            # No other source can replace the own node, so it is tried again every `_LOOK_S` seconds.
            if lied or not self.has_own_node:
                peer.rest(lied=lied)
                self._changed.set()
            peer.is_active, peer.source, peer.run = False, None, []

    async def _read(self, peer: _Peer, source: Source) -> None:
        """Read and store a source's blocks until it fails. Blocks that arrive while the disk is busy form one batch.

        Raises PeerRefused, DecodeError or InvalidCertificate if the source lies, and ServiceError if it stops or lags.
        """
        ahead: asyncio.Queue[pb.BlockReply | Exception] = asyncio.Queue(_AHEAD_BLOCKS)
        reading = asyncio.get_running_loop().create_task(self._read_ahead(source, ahead))
        public_key = peer.settings.public_key
        try:
            while True:
                replies = [await ahead.get()]
                while not ahead.empty():
                    replies.append(ahead.get_nowait())
                if peer.settings.public_key != public_key:  # This may be the old machine of a promoted mirror.
                    raise CallFailed("it has a new key")
                if peer.source is None and isinstance(replies[0], pb.BlockReply):
                    peer.source = source
                    self._log.info("reading", peer=peer.name, from_height=self.durable_state.header.height + 1)
                async with self._taking:
                    await self._take(peer, replies)
                self._check_seat(peer)
        finally:
            reading.cancel()
            await asyncio.gather(reading, return_exceptions=True)

    async def _read_ahead(self, source: Source, ahead: asyncio.Queue[pb.BlockReply | Exception]) -> None:
        try:
            async with aclosing(source.blocks(self.durable_state.header.height + 1)) as replies:
                while True:
                    await ahead.put(await self._next(replies))
        except Exception as error:
            await ahead.put(error)

    async def _next(self, replies: AsyncGenerator[pb.BlockReply]) -> pb.BlockReply:
        patience_s = self._silent_s
        try:
            async with asyncio.timeout(patience_s):
                return await anext(replies)
        except StopAsyncIteration:
            raise CallFailed("it closed the stream") from None
        except TimeoutError:
            if runtime().monotonic_s() - self.final_at < patience_s:
                raise _Withholds(f"it sent no block for {patience_s:.0f} s, but others did") from None
            raise CallFailed(f"no final block for {patience_s:.0f} s") from None

    async def _take(self, peer: _Peer, replies: Sequence[pb.BlockReply | Exception]) -> None:
        """Collect a source's next blocks. When one has a certificate, store it and all blocks before it."""
        peer.run = [claim for claim in peer.run if claim.block.header.height > self.durable_state.header.height]
        for reply in replies:
            if isinstance(reply, Exception):
                raise reply
            certificate = decode_certificate(reply.certificate) if reply.certificate else None
            results = reply.results if reply.HasField("results") and not self._executes else None
            refusals = [Receipt.decode(encoded) for encoded in reply.refusals]
            self._add(peer, Claim(decode_block(reply.block), certificate, results, refusals))
        certified = max((number for number, claim in enumerate(peer.run, 1) if claim.certificate), default=0)
        if certified:
            run = peer.run[:certified]
            batches = await _batches_of(run, peer.source) if self._keeps_readings else None
            found = await asyncio.wrap_future(self.ledger.submit(self.ledger.take, run, batches))
            del peer.run[:certified]
            peer.helped()
            self._finalized(found)
        if len(peer.run) > _RUN_BLOCKS or sum(map(_size_bytes, peer.run)) > _RUN_BYTES:
            raise PeerRefused(f"it sent {len(peer.run)} blocks, but no certificate that proves them final")

    def _add(self, peer: _Peer, claim: Claim) -> None:
        """Append a new block to `peer.run`. If the ledger already has a block at this height, compare the two."""
        block, certificate = claim[:2]
        tip, header = self.durable_state.header, block.header
        before = peer.run[-1].block.header if peer.run else tip
        if header.height > tip.height:
            if header.height != before.height + 1 or header.parent_digest != before.digest:
                raise self._contradiction(block, certificate, f"does not follow the block of height {before.height}")
            peer.run.append(claim)
            return
        known = self._digests.get(header.height)
        if known is None:
            raise _Withholds(f"it is at height {header.height}, but others have reached {tip.height}")
        if known != header.digest:
            raise self._contradiction(block, certificate, "differs from the final block at that height")
        peer.helped()

    def _contradiction(self, block: Block, certificate: Certificate | None, reason: str) -> Exception:
        """Return the error for a block that does not fit the known blocks.

        The error is SafetyViolation if a quorum finalized the block although it conflicts with the final history.
        Otherwise the error is PeerRefused.
        """
        height, parent, tip = block.header.height, block.header.parent_digest, self.durable_state.header
        refusal = PeerRefused(f"its block of height {height} {reason}")
        # If the block directly follows the last final block, it fits the final history. In that case, the peer has
        # only contradicted blocks that it sent earlier.
        continues = height == tip.height + 1 and parent == tip.digest
        if certificate is None or continues or height > tip.height + 1:
            return refusal
        try:
            check_finality(self.machine, self.durable_state, block, certificate)
        except InvalidCertificate:
            return refusal
        self.has_fork = True
        problem = f"two different histories are final at height {height}, so too many validators are faulty"
        return SafetyViolation(f"{problem}; inform their organizations")

    def _finalized(self, finalized: Sequence[Finalized]) -> None:
        """Update the durable state and notify followers and callers."""
        self.final_at = runtime().monotonic_s()
        for entry in finalized:
            header = entry.block.header
            self._digests[header.height] = header.digest
            self.idleness.follow(entry.applied.state, len(entry.block.payload))
            self.metrics.finalized(header.height, len(entry.applied.receipts) - 1)
        self.durable_state = finalized[-1].applied.state
        for follower in self.followers:
            follower(finalized)
        self.outcomes.notify(finalized)
        self.new_block.set()
        self.new_block = Notice()

    async def submit(self, transaction: bytes) -> None:
        """Submit a transaction to all current sources. Raises CallFailed if none of them accepts it."""
        for listener in self.on_submission:
            listener(decode_transaction(transaction))
        peers = [peer for peer in self._peers.values() if peer.source is not None and self._delay_s(peer) < math.inf]
        answers = await asyncio.gather(*(self._submit_to(peer, transaction) for peer in peers), return_exceptions=True)
        if None not in answers:
            reason = str(answers[0]) if answers else "none of its validators can be reached"
            raise CallFailed(f"chain {self.genesis.name}: {reason}")

    async def _submit_to(self, peer: _Peer, transaction: bytes) -> None:
        if self._transport is not None:
            self._transport.traffic.count(self.genesis.chain_id, TRANSACTION, len(transaction))
        if 0 < self._delay_s(peer) < math.inf:
            await asyncio.sleep(self._delay_s(peer))
        if peer.source is None:
            raise CallFailed(f"{peer.name} is no longer connected")
        await peer.source.submit(transaction)

    async def submit_unsigned(self, kind: str, content: bytes) -> Outcome:
        """Let the own node sign and submit a transaction. Return once it is final and on this node's disk.

        Raises CallFailed.
        """
        (own,) = self._peers.values()
        while not isinstance(own.source, _Remote):
            await self.new_block.wait()
        receipt = await own.source.submit_unsigned(kind, content)
        while self.durable_state.header.height < receipt.height:
            await self.new_block.wait()
        return Outcome(receipt.height, receipt)


async def _batches_of(run: Sequence[Claim], source: Source | None) -> Batches:
    """Fetch the readings of some blocks. Raises ServiceError and DecodeError."""
    assert isinstance(source, _Remote), "a mirror is connected to its node"
    return {
        (block.header.height, place): await source.batch(block.header.height, place)
        for block in (claim.block for claim in run)
        for place, signed in enumerate(decode_payload(block.payload))
        if signed.transaction.kind == READINGS
    }


def _size_bytes(claim: Claim) -> int:
    results_bytes = 0 if claim.results is None else claim.results.ByteSize()
    return len(claim.block.payload) + results_bytes + sum(len(receipt.encode()) for receipt in claim.refusals)

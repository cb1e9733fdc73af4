"""Asks the peers for their oldest blocks while a chain is behind, and fetches a snapshot if blocks will not do.

No peer is trusted. The audit follows the validators from genesis to the snapshot's quorum. But a snapshot could also be
outdated, cut short, or signed by former validators. So more peers than can be faulty must confirm it with their status.
A snapshot only moves a ledger forward. The journal and the sign guard stay as they are, so the node forgets no vote.
"""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import aclosing
from pathlib import Path
from statistics import median_low

from coordinator.consensus.inputs import OldestBlocks
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.consensus.validators import max_faulty
from coordinator.escrow.chain.registration import is_hub
from coordinator.ledger.machine.handlers import READINGS_COMMITTED
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.snapshot import SCRATCH, check_continuation, continue_from, first_height_from
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.differences import shown_time
from coordinator.node.cross_chain.retention import Chain, limit_ms, writer_of
from coordinator.node.hosting.host import ChainHost, readings_kept_s
from coordinator.node.network.access import Trust
from coordinator.node.network.client import client_of, statuses_of
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.home import PeerSettings
from coordinator.node.setup.log import Log
from coordinator.node.setup.modules import MODULES
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

_FIRST_PAUSE_S = 1.0
_LAST_PAUSE_S = 60.0
_PATIENCE_S = 60.0
"""The time without a block for which a node hopes for a peer that is absent, or that claims to have the next block."""
_CLOCKS_S = 10
"""Validators accept a block whose time is this far from their own."""
_SIZE_FACTOR = 10
"""A snapshot may be this many times as large as the usual ledger of the peers."""
_PREPARING_S = 60.0
_SLOWEST_BYTES_PER_S = 100_000


class CatchUp:
    """Watches the chains of a node, which must be open. `install` needs them closed."""

    def __init__(
        self, chains: Sequence[Chain], retain_days: int | None, is_restoring: Callable[[], bool], trust: Trust, log: Log
    ) -> None:
        self._ledgers = {chain: writer_of(chain).store for chain in chains}
        self._new = {chain for chain in chains if not chain.durable_state.header.height}
        self._retain_days = retain_days
        self._is_restoring = is_restoring
        self._trust = trust
        self._log = log
        self._fetched: dict[Chain, Path] = {}
        for store in self._ledgers.values():
            for left_over in store.path.parent.glob(f"{SCRATCH}*"):
                shutil.rmtree(left_over)

    async def run(self, peers_now: Callable[[], Sequence[PeerSettings]]) -> None:
        """Return when there are verified snapshots to install."""
        pause_s = _FIRST_PAUSE_S
        while not self._fetched:
            await asyncio.sleep(pause_s)
            behind = list(filter(is_old, self._ledgers))
            pause_s = min(_LAST_PAUSE_S, 2 * pause_s) if behind else _FIRST_PAUSE_S
            peers = peers_now()
            replies = await statuses_of(peers, self._trust) if behind else {}
            present = {peer: replies[peer.consensus_keys[0]] for peer in peers if peer.is_among(replies)}
            for chain in behind:
                statuses = {
                    peer: status
                    for peer, reply in present.items()
                    for status in reply.chains
                    if status.chain_id == chain.genesis.chain_id and not status.followed
                }
                await self._look(chain, statuses, are_all_present=len(present) == len(peers))

    async def _look(self, chain: Chain, statuses: Mapping[PeerSettings, pb.ChainStatus], are_all_present: bool) -> None:
        if isinstance(chain, ChainHost):
            heights = {key: status.first_height for peer, status in statuses.items() for key in peer.consensus_keys}
            chain.add_input(OldestBlocks(heights))
        tip = chain.durable_state.header
        is_new = chain in self._new
        ahead = {peer: status for peer, status in statuses.items() if status.height > tip.height}
        from_ms = 0 if self._retain_days is None else limit_ms(self._retain_days, runtime().time_s())
        lacking = [status.first_height > tip.height + 1 for status in ahead.values()]
        has_waited = runtime().monotonic_s() - chain.final_at > _PATIENCE_S
        is_stuck = any(lacking) and (has_waited or (are_all_present and all(lacking)))
        # A new node need not execute blocks that it would drop at once.
        is_long = any(lacking) or any(0 < status.first_time_ms < from_ms for status in ahead.values())
        if is_stuck and not is_new and is_hub(chain.genesis) and self._is_restoring():
            times_s = [status.first_time_ms // 1000 for status in ahead.values() if status.first_height]
            oldest = shown_time(min(int(runtime().time_s()), *times_s))
            reason = f"the recovered region needs all settlements since its backup, but the peers begin at {oldest}"
            remedy = "start a validator that has them; or move this chain's ledger away, and settle outside the chains"
            self._log.error("snapshot refused", chain=chain.genesis.name, reason=f"{reason}; {remedy}")
        elif is_stuck or (is_long and is_new and tip.time_ms < from_ms):
            for peer in sorted(ahead, key=lambda peer: (ahead[peer].first_height, runtime().random.random())):
                if ahead[peer].first_height and chain not in self._fetched:
                    await self._fetch(chain, peer, from_ms, ahead.values())

    async def _fetch(self, chain: Chain, peer: PeerSettings, from_ms: int, ahead: Collection[pb.ChainStatus]) -> None:
        ledger = self._ledgers[chain].path
        file = Path(tempfile.mkdtemp(prefix=SCRATCH, dir=ledger.parent)) / ledger.name
        usual_bytes = median_low(status.ledger_bytes for status in ahead if status.first_height)
        self._log.info("fetching snapshot", chain=chain.genesis.name, peer=peer.name)
        try:
            request = pb.SnapshotRequest(chain_id=chain.genesis.chain_id, from_ms=from_ms)
            await self._download(peer, request, file, usual_bytes)
            await asyncio.to_thread(check_snapshot, file, request, ahead)
            await asyncio.to_thread(check_continuation, file, ledger)
            self._fetched[chain] = file
        except Exception as error:  # Whatever is wrong with a peer's file, it must not stop this node.
            reason = str(error) or "the peer is too slow"
            self._log.warning("snapshot refused", chain=chain.genesis.name, peer=peer.name, reason=reason)
        finally:
            if chain not in self._fetched:
                shutil.rmtree(file.parent, ignore_errors=True)

    async def _download(self, peer: PeerSettings, request: pb.SnapshotRequest, file: Path, usual_bytes: int) -> None:
        # The received file, the ledger and the ledger's log each need this room.
        most_bytes = min(_SIZE_FACTOR * usual_bytes, shutil.disk_usage(file.parent).free // 3)
        deadline = asyncio.timeout(_PREPARING_S + usual_bytes / _SLOWEST_BYTES_PER_S)
        async with deadline, client_of(peer, self._trust) as client, aclosing(client.snapshot(request)) as parts:
            with file.open("wb") as stream:
                async for part in parts:
                    if stream.tell() + len(part) > most_bytes:
                        raise PeerRefused(f"it has over {most_bytes:,} bytes; if its ledger is that large, make room")
                    stream.write(part)

    def install(self) -> None:
        """Let the ledgers continue from the fetched snapshots. Raises StoreError."""
        for chain, file in self._fetched.items():
            if continue_from(file, self._ledgers[chain].path, keeps_old=self._retain_days is None):
                self._log.info("snapshot installed", chain=chain.genesis.name)
            shutil.rmtree(file.parent)


def is_old(chain: Chain) -> bool:
    """Return whether a running chain would have made a later block by now."""
    age_s = runtime().time_s() - chain.durable_state.header.time_ms / 1000
    return age_s > chain.idleness.rest_s + chain.pace.stalled_after_s + _CLOCKS_S


def check_snapshot(file: Path, request: pb.SnapshotRequest, statuses: Collection[pb.ChainStatus]) -> None:
    """Raise PeerRefused unless a snapshot is valid, complete, and confirmed by statuses from before the request."""
    # A node that stops removes the file. `chmod` then fails, and so ends a long audit.
    report = audit(file, MODULES, Ed25519Scheme(), chain_id=request.chain_id, progress=lambda _: file.chmod(0o600))
    if report.finding is not None:
        raise PeerRefused(str(report.finding).replace(f"{file}: ", "").partition(";")[0])
    with Store.open(file, read_only=True) as store:
        validators = max(len(statuses), len(committee(store.state.view, CURRENT).members))
        confirming = sum(_confirms(status, store, request.from_ms) for status in statuses)
        if confirming <= max_faulty(validators):
            raise PeerRefused(f"it has the first and the last block of only {confirming} of {validators} validators")
        # The audit demands only the readings that can be corrected, but bills also need the readings before these.
        kept_ms = store.state.header.time_ms - 1000 * readings_kept_s(store.genesis, store.state.view)
        for height in range(first_height_from(store, kept_ms), report.height + 1) if report.readings_pruned else ():
            for receipt in store.receipts(height):
                has_readings = any(event.kind == READINGS_COMMITTED for event in receipt.events)
                if has_readings and store.readings.batch_arrays(height, receipt.place) is None:
                    raise PeerRefused(f"it lacks readings of block {height}")


def _confirms(status: pb.ChainStatus, snapshot: Store, from_ms: int) -> bool:
    """Return whether a snapshot has a peer's last block, and reaches back as far as that peer or as wanted."""
    (first,) = snapshot.headers(snapshot.first_height, 1)
    is_complete = first.height <= max(1, status.first_height) or first.time_ms < from_ms
    return is_complete and snapshot.header_by_digest(status.tip) is not None

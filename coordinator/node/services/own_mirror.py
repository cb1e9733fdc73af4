"""Serves and watches a node's mirror, and accepts the promoted mirrors of other members.

A promotion gives the mirror a validator key that the old machine has never had. Before the mirror signs anything, each
peer notes that key, and from then on refuses every certificate without it. The old machine may thus go on with a chain
that it validates alone, but no member takes its votes, statements or proofs. It confirms no order either, because no
mirror acknowledges its blocks. It stops for good once it reaches its former mirror, or the members convince it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import grpc

from coordinator.consensus.validators import max_faulty
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.peer_keys import note_successor
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import REPLACED, Gate, Trust
from coordinator.node.network.client import client_of, statuses_of
from coordinator.node.network.frames import CHUNK_BYTES
from coordinator.node.network.transport import Link
from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.services.mirror import COMPARE_S, LAG_S, lost_blocks, mirror_lag_alerts, readiness
from coordinator.node.services.queries import NotFound, Queries
from coordinator.node.services.server import ledger_handler
from coordinator.node.setup.errors import CallFailed, PeerRefused
from coordinator.node.setup.home import Home, PeerSettings, is_address
from coordinator.node.setup.mirror_files import (
    NOTE,
    REMAKE,
    check_not_replaced,
    is_copied,
    note_folders,
    read_note,
    shared_digests,
    write_note,
)
from coordinator.node.setup.succession import is_notice_for
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

_FILES_BYTES = 8 * 2**20
"""A reply ends with the file that reaches this size. The next comparison brings the others."""
_NOTICES = "replaced"
_ASK_S = 1.0
_ANSWER_S = 5.0
_UNACKNOWLEDGED_S = 0.25
"""After this time, the node asks for the mirror's last blocks. A mirror of 0.10.0 does not acknowledge them."""


def are_convincing(refusals: int, peers: int) -> bool:
    """Return whether to believe unsigned refusals: more members must agree than can be faulty, and never one alone."""
    return refusals > max(1, max_faulty(peers + 1))


def same_member(home: Home, key: bytes, address: str) -> PeerSettings:
    """Return the organization's other machine, which has this validator key, as a peer."""
    settings = home.settings
    return PeerSettings(name=settings.name, organization=settings.organization, public_key=key.hex(), address=address)


async def mirror_status(home: Home, first_key: bytes, trust: Trust) -> pb.StatusReply | None:
    """Return the status of a node's mirror, or None if it has none or that is silent. Raises GridAccordError."""
    address = read_note(home.path).address
    statuses = await statuses_of([same_member(home, first_key, address)] if address else [], trust)
    return statuses.get(first_key)


class OwnMirror:
    """The mirror of a node. `keys` are the node's validator keys, oldest first. The node need not have a mirror."""

    def __init__(
        self,
        home: Home,
        keys: tuple[bytes, ...],
        hosts: Mapping[bytes, ChainHost],
        readers: Mapping[bytes, Queries],
        set_peers: Callable[[Sequence[PeerSettings]], None],
        trust: Trust,
        gate: Gate,
        links: Mapping[bytes, Link],
    ) -> None:
        """`set_peers` ends those `links` that no longer fit the peers. Raises ConfigurationError."""
        self._home = home
        self._keys = keys
        self._hosts = hosts
        self._readers = readers
        self._set_peers = set_peers
        self._trust = trust
        self._gate = gate
        self._links = links
        gate.notice_for = self._notice_for
        self._note = read_note(home.path)
        self._heard_s = -math.inf
        self._readiness = pb.Readiness()
        self._complete_s = runtime().monotonic_s()
        self._refusing: set[str] = set()
        """The organizations that have last said that they know a newer key of this node."""
        for host in hosts.values():
            host.mirror_copy.address = lambda: self._note.address if self._has_mirror else ""

    def handler(self) -> grpc.GenericRpcHandler:
        """Return the gRPC handler of the methods for mirrors."""
        return ledger_handler(
            CompareMirror=self._compare,
            StreamBatch=self._batch,
            AcknowledgeBlocks=self._take_acknowledgements,
            TakeOver=self._take_over,
        )

    def alerts(self) -> Iterator[Alert]:
        """Yield an alert if the mirror lags, is silent, or has blocks that this node has lost."""
        mirror = f"the mirror at {self._note.address}"
        if lost := self._lost_chains():
            yield Alert(Kind.MIRROR, lost_blocks(mirror, lost), "ahead")
        elif self._has_mirror:
            lag_s = max([runtime().monotonic_s() - self._complete_s, *self._lags_s().values()])
            yield from mirror_lag_alerts(lag_s, mirror, self._remedy())

    def readiness(self) -> pb.Readiness:
        """Return whether the mirror could take over now. The text is empty if the node has no mirror."""
        mirror = f"the mirror at {self._note.address}"
        if not self._has_mirror:
            return pb.Readiness()
        if lost := self._lost_chains():
            return pb.Readiness(text=lost_blocks(mirror, lost))
        if runtime().monotonic_s() - self._heard_s > 3 * COMPARE_S:
            return readiness(mirror, [f"it has not called this node lately ({self._remedy()})"])
        if self._waiting_chains():
            return readiness(mirror, [f"it is behind its node ({self._remedy()})"])
        unknown = pb.Readiness(text=f"{mirror} runs 0.9.0, which does not say whether it could take over")
        return self._readiness if self._readiness.text else unknown

    def _lags_s(self) -> dict[str, float]:
        return {host.genesis.name: host.mirror_copy.lag_s for host in self._hosts.values()}

    def _waiting_chains(self) -> list[str]:
        return [name for name, lag_s in self._lags_s().items() if lag_s > COMPARE_S]

    def _lost_chains(self) -> list[str]:
        """Return the chains of which only the mirror has some blocks. Other validators would bring them back."""
        copies = {host.genesis.name: host.mirror_copy for host in self._hosts.values()}
        return [name for name, copy in copies.items() if copy.is_ahead and copy.is_needed]

    def _remedy(self) -> str:
        """Say what to do about a mirror that lags. A replaced machine must not be told to do without it."""
        waiting = self._waiting_chains()
        effect = f"no order on {', '.join(waiting)} is confirmed meanwhile; " if waiting else ""
        if self._refusing or 2 * len(self._absent_peers()) > len(self._links):
            remedy = "and stop this node if that has taken over; to go on without it, first connect to the members"
        else:
            remedy = f"or stop it and delete {self._home.path / NOTE} to do without a mirror"
        return f"{effect}see `gridaccord status` there, {remedy}"

    def _absent_peers(self) -> list[PeerSettings]:
        return [link.peer for link in self._links.values() if link.session is None]

    @property
    def _has_mirror(self) -> bool:
        return bool(self._note.address) and (self._home.path / NOTE).exists()

    async def watch(self) -> None:
        """Raise ConfigurationError as soon as this node learns that its mirror has taken over."""
        while True:
            # A mirror may exist without the node's knowledge, for example after a restore of the node.
            await asyncio.sleep(_ASK_S if self._note.address else runtime().pause_s(LAG_S))
            await self._ask()

    async def check(self) -> None:
        """Raise ConfigurationError if the mirror has taken over. A node asks this before it serves anybody."""
        check_not_replaced(self._home.path)
        if self._has_mirror:
            await self._ask()

    async def _ask(self) -> None:
        """Ask a silent or late mirror, and the peers without a stream. The first proof ends the wait for the others."""
        refusing: set[str] = set()
        questions = [self._has_convincing_refusal(peer, refusing) for peer in self._absent_peers()]
        is_silent = runtime().monotonic_s() - self._heard_s > 2 * COMPARE_S
        is_late = max(self._lags_s().values(), default=0) > _UNACKNOWLEDGED_S
        if self._has_mirror and (is_silent or is_late):
            questions.append(self.look())
        tasks = [*map(asyncio.create_task, questions)]
        try:
            for is_replaced in asyncio.as_completed(tasks):
                if await is_replaced:
                    for folder in note_folders(self._home.path):
                        write_note(folder, replace(self._note, is_promoted=True))
                    check_not_replaced(self._home.path)
            self._refusing = refusing
        finally:
            for task in tasks:
                task.cancel()

    async def look(self) -> bool:
        """Ask the mirror for its last blocks of the open chains, and return whether it has taken over."""
        status = await mirror_status(self._home, self._keys[0], self._trust)
        if status is not None and status.public_key == self._keys[-1]:
            for chain in status.chains:
                if chain.followed:
                    block = pb.Acknowledgement(
                        chain_id=chain.chain_id, height=chain.height, digest=chain.tip, time_ms=chain.time_ms
                    )
                    await self._note_block(block)
        return status is not None and status.public_key not in self._keys

    async def _take_acknowledgements(self, acknowledgements: AsyncIterator[pb.Acknowledgement], context: Any) -> None:
        """The caller is checked for each block, because a stream can outlast its certificate."""
        async for block in acknowledgements:
            await self._check_caller(context)
            await self._note_block(block)

    async def _note_block(self, block: pb.Acknowledgement) -> None:
        """Count the mirror's last block only if this node has the same one. A digest covers all earlier blocks."""
        host = self._hosts.get(block.chain_id)
        if host is None or not host.is_sole_validator:
            return
        own = host.durable_state.header
        if block.height < own.height:
            (own,) = await self._readers[block.chain_id].read(Store.headers, block.height, 1)
        # A mirror that is further behind than the node's oldest block proves nothing.
        if own.height <= block.height:
            host.mirror_copy.acknowledge(block, is_in_ledger=(own.height, own.digest) == (block.height, block.digest))

    async def _has_convincing_refusal(self, peer: PeerSettings, refusing: set[str]) -> bool:
        """Ask a peer. `refusing` collects the organizations that say that they know a newer key of this node."""
        try:
            async with client_of(peer, self._trust) as client:
                await client.call("GetStatus", pb.StatusRequest(), _ANSWER_S)
        except CallFailed as error:
            if is_notice_for(self._keys[-1], error.notice):
                return True
            if REPLACED in str(error):
                refusing.add(peer.organization)
        except ValueError:
            return False
        # Release 0.9.0 has no notices.
        return self._has_mirror and are_convincing(len(refusing), len(self._links))

    def _notice_for(self, key: bytes) -> bytes:
        path = self._home.path / _NOTICES / key.hex()
        return path.read_bytes() if path.exists() else b""

    async def _check_caller(self, context: Any) -> None:
        try:
            caller = self._gate.authenticate(context.auth_context())
        except PeerRefused as refusal:
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, str(refusal))
            raise
        if caller.public_key != self._keys[-1]:
            reason = f"only a mirror with this node's newest validator key may call this; after a rotation, {REMAKE}"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, reason)

    async def _compare(self, request: pb.MirrorRequest, context: Any) -> pb.MirrorReply:
        await self._check_caller(context)
        if self._home.settings.mirror_of or not is_address(request.address):
            reason = "a mirror must follow the node that votes, and have a HOST:PORT in its member.yaml"
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, reason)
        if request.address != self._note.address or not self._has_mirror:
            self._note = replace(self._note, address=request.address)
            write_note(self._home.path, self._note)
        self._heard_s = runtime().monotonic_s()
        self._readiness = request.readiness
        self._complete_s = self._heard_s - request.lag_ms / 1000
        self._home = self._home.refreshed()
        reply = pb.MirrorReply(
            heights={host.genesis.name: host.durable_state.header.height for host in self._hosts.values()},
            settings=self._home.settings.model_dump_json(),
            lacking=self._lost_chains(),
        )
        await asyncio.to_thread(self._add_files, request.digests, reply)
        return reply

    def _add_files(self, known: Mapping[str, bytes], reply: pb.MirrorReply) -> None:
        for name, digest in shared_digests(self._home.path).items():
            if known.get(name) != digest:
                reply.differing.append(name)
                if is_copied(name) and reply.ByteSize() < _FILES_BYTES:
                    reply.files[name] = (self._home.path / name).read_bytes()

    async def _batch(self, request: pb.BatchRequest, context: Any) -> AsyncIterator[pb.BatchPart]:
        await self._check_caller(context)
        if (reader := self._readers.get(request.chain_id)) is None:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "this node does not validate the chain")
            return
        try:
            encoded = await asyncio.wrap_future(reader.submit(reader.batch, request.height, request.place))
        except NotFound:
            return
        for offset in range(0, len(encoded), CHUNK_BYTES):
            yield pb.BatchPart(data=encoded[offset : offset + CHUNK_BYTES])

    async def _take_over(self, request: pb.TakeOverRequest, context: Any) -> pb.TakeOverReply:
        """Reply only when the caller's old machine is shut out, also after a restart of this node."""
        caller = self._gate.authenticate(context.auth_context())
        try:
            peers = note_successor(self._home, caller, request.address)
        except PeerRefused as refusal:
            await self._gate.refuse(
                context, grpc.StatusCode.PERMISSION_DENIED, "TakeOver", context.peer(), str(refusal)
            )
            raise
        if caller.former_keys and is_notice_for(caller.former_keys[-1], request.notice):
            (self._home.path / _NOTICES).mkdir(exist_ok=True)
            replace_file(self._home.path / _NOTICES / caller.former_keys[-1].hex(), request.notice)
        self._set_peers(peers)
        known = [peer.model_dump_json() for peer in peers]
        return pb.TakeOverReply(peers=known, authorities=self._trust.credentials.authority)

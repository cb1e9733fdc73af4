"""Serves and watches a node's mirror, and accepts the promoted mirrors of other members.

A promotion gives the mirror a validator key that the old machine has never had. Before the mirror signs anything, each
peer notes that key, and from then on refuses every certificate without it. The old machine may thus go on with a chain
that it validates alone, but no member takes its votes, statements or proofs. It also stops by itself once it reaches
its former mirror. Safety between members does not rest on that.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import grpc

from coordinator.node.api.alerts import Alert
from coordinator.node.api.mirror import COMPARE_S, LAG_S, mirror_lag_alerts
from coordinator.node.api.queries import NotFound, Queries
from coordinator.node.api.server import ledger_handler
from coordinator.node.between.peer_keys import note_successor
from coordinator.node.chain.host import ChainHost
from coordinator.node.network.access import Gate, Trust
from coordinator.node.network.client import statuses_of
from coordinator.node.network.frames import CHUNK_BYTES
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.home import Home, PeerSettings, is_address
from coordinator.node.setup.mirror_files import NOTE, REMAKE, is_copied, read_note, shared_digests, write_note
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

_FILES_BYTES = 8 * 2**20
"""A reply ends with the file that reaches this size. The next comparison brings the others."""


def same_member(home: Home, key: bytes, address: str) -> PeerSettings:
    """Return the organization's other machine, which has this validator key, as a peer."""
    settings = home.settings
    return PeerSettings(name=settings.name, organization=settings.organization, public_key=key.hex(), address=address)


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
    ) -> None:
        """`set_peers` ends the streams that no longer fit the peers. Raises ConfigurationError."""
        self._home = home
        self._keys = keys
        self._hosts = hosts
        self._readers = readers
        self._set_peers = set_peers
        self._trust = trust
        self._gate = gate
        self._note = read_note(home.path)
        self._heard_s = -math.inf
        self._complete_s = runtime().monotonic_s()

    def handler(self) -> grpc.GenericRpcHandler:
        """Return the gRPC handler of the three methods."""
        return ledger_handler(CompareMirror=self._compare, StreamBatch=self._batch, TakeOver=self._take_over)

    def alerts(self) -> Iterator[Alert]:
        """Yield an alert if the mirror lags, or is silent."""
        if self._has_mirror:
            remedy = f"see `gridaccord status` there, or delete {self._home.path / NOTE} to do without a mirror"
            lag_s = runtime().monotonic_s() - self._complete_s
            yield from mirror_lag_alerts(lag_s, f"the mirror at {self._note.address}", remedy)

    @property
    def _has_mirror(self) -> bool:
        return bool(self._note.address) and (self._home.path / NOTE).exists()

    async def watch(self) -> None:
        """Repeat `check` while the mirror is silent, until cancelled."""
        while True:
            await asyncio.sleep(COMPARE_S if self._note.address else runtime().pause_s(LAG_S))
            if runtime().monotonic_s() - self._heard_s > 2 * COMPARE_S:
                await self.check()

    async def check(self) -> None:
        """Raise ConfigurationError if the mirror has taken over: it then answers with a key that this node lacks."""
        if self._has_mirror and not self._note.is_promoted:
            mirror = same_member(self._home, self._keys[0], self._note.address)
            statuses = await statuses_of([mirror], self._trust)
            if any(status.public_key not in self._keys for status in statuses.values()):
                self._note = replace(self._note, is_promoted=True)
                write_note(self._home.path, self._note)
        if self._note.is_promoted:
            remedy = "keep this folder for its last blocks, and make this machine a mirror with `gridaccord restore`"
            raise ConfigurationError(f"{self._home.path}: the mirror at {self._note.address} has taken over; {remedy}")

    async def _check_caller(self, context: Any) -> None:
        if self._gate.authenticate(context.auth_context()).public_key != self._keys[-1]:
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
        self._complete_s = self._heard_s - request.lag_ms / 1000
        self._home = self._home.refreshed()
        reply = pb.MirrorReply(
            heights={host.genesis.name: host.durable_state.header.height for host in self._hosts.values()},
            settings=self._home.settings.model_dump_json(),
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
        self._set_peers(peers)
        return pb.TakeOverReply()

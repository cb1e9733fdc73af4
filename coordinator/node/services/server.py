"""The methods of the public gRPC API. `access.Gate` checks the caller before any of them runs."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Any

import grpc
from cachetools import FIFOCache

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.chain.registration import is_hub
from coordinator.ledger.errors import InvalidReadings, InvalidTransaction, StoreError, TryAgain
from coordinator.ledger.formats.block import decode_block, decode_payload
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, committee, participant_of, protocol
from coordinator.ledger.machine.versions import is_too_old
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.cross_chain.catching_up import is_old
from coordinator.node.cross_chain.escrow_reader import EscrowReader
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import IN_PARTS
from coordinator.node.network.traffic import BLOCK
from coordinator.node.network.transport import CUT, Transport
from coordinator.node.services.advice import Advice
from coordinator.node.services.alerts import Kind
from coordinator.node.services.batch_intake import BatchIntake
from coordinator.node.services.confirming import READ_PATIENCE_S, admit_order, confirm, confirm_state, is_confirmable
from coordinator.node.services.money import money_of
from coordinator.node.services.queries import NotFound, Queries, stored_block
from coordinator.node.services.recent_results import RecentResults
from coordinator.node.services.snapshots import may_have_snapshot, snapshot_parts
from coordinator.node.services.submitting import TRANSACTIONS_PER_CALL, reply_of, submit_all
from coordinator.node.setup.errors import Busy, PeerRefused, ServiceError
from coordinator.node.setup.home import NodeSettings, PeerSettings
from coordinator.node.setup.identity import Identity
from coordinator.node.setup.members import validator_of
from coordinator.node.setup.metrics import percentile
from coordinator.node.transactions.old_chains import check_need_not_wait
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

PEER_SERVICE, LEDGER_SERVICE = "gridaccord.v1.Peer", "gridaccord.v1.Ledger"
_DELAYED_BLOCKS_MAX = 256
_PART_S = 60.0


class LedgerService:
    """The methods of the service Ledger."""

    def __init__(
        self,
        settings: NodeSettings,
        key: bytes,
        hosts: Mapping[bytes, ChainHost],
        followed: Mapping[bytes, FollowedChain],
        readers: Mapping[bytes, Queries],
        escrow_readers: Mapping[bytes, EscrowReader],
        intakes: Mapping[bytes, BatchIntake],
        transport: Transport,
        alerts: Callable[[], list[tuple[str, pb.AlertDetails]]],
        identify: Callable[[Mapping[str, Any]], Identity],
        is_restoring: Callable[[bytes], bool] = lambda chain_id: False,
        uncleared: Callable[[], Mapping[str, str]] = dict,
        advise: Callable[[ChainHost | FollowedChain], Advice] = lambda chain: Advice(),
        mirror: Callable[[], pb.Readiness] = pb.Readiness,
    ) -> None:
        """`escrow_readers` covers only the chains that have settlements. `identify` reads a caller's certificate."""
        self._settings = settings
        self._key = key
        self._hosts = hosts
        self._followed = followed
        self._readers = readers
        self._escrow_readers = escrow_readers
        self._intakes = intakes
        self._transport = transport
        self._alerts = alerts
        self._identify = identify
        self._is_restoring = is_restoring
        self._uncleared = uncleared
        self._advise = advise
        self._mirror = mirror
        self._getting_snapshots: set[str] = set()
        self._readers_of = {chain.name: chain.readers for chain in settings.chains}
        self._recent = {chain_id: RecentResults() for chain_id, host in hosts.items() if is_hub(host.genesis)}
        self._final_s = FIFOCache[tuple[bytes, int], float](_DELAYED_BLOCKS_MAX)
        for chain_id, recent in self._recent.items():
            hosts[chain_id].followers += (recent.add, self._note_finality)
        for chain_id, host in hosts.items():
            host.followers.append(readers[chain_id].keep_latest)

    async def _host(self, chain_id: bytes, context: Any) -> ChainHost:
        """Return the chain's host, or abort the call with UNAVAILABLE if this node does not validate the chain.

        The status NOT_FOUND would mislead clients, which take it to mean that a transaction is not final yet.
        """
        host = self._hosts.get(chain_id)
        followed = self._followed.get(chain_id)
        if followed is not None:
            reason = f"this node only follows chain {followed.genesis.name}; ask one of its validators (--address)"
            await context.abort(grpc.StatusCode.UNAVAILABLE, reason)
        if host is None:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"chain {chain_id.hex()} is not on this node")
        assert host is not None
        if host.loss:
            await context.abort(grpc.StatusCode.UNAVAILABLE, host.loss)
        return host

    async def _private(self, chain_id: bytes, context: Any, owner: str = "") -> None:
        """Abort the call unless the caller may read data of this chain.

        A region's data may be read by its validators, and by the organizations listed as `readers` in this node's
        settings. The `owner` of the data may always read it.
        """
        host = await self._host(chain_id, context)
        try:
            caller = self._identify(context.auth_context())
        except PeerRefused as refusal:
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, str(refusal))
            raise
        if reason := self._refusal(host, caller, owner):
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, reason)

    def _refusal(self, host: ChainHost, caller: Identity, owner: str = "") -> str:
        """Return why a caller may not read data of a chain, or an empty text."""
        if not host.is_region:
            return ""
        region = host.genesis.name
        organization, reason = caller.organization, ""
        seated = (link.peer.organization for link in self._transport.links.values() if host.serves(link.key))
        named = (owner, self._settings.organization, *self._readers_of[region])
        if organization not in named and organization not in seated:
            reason = (
                f"region {region} shows its data to its validators only, not to {organization}; ask one of them to add"
            )
            reason += f" {organization} to the `readers` of {region} in node.yaml"
        elif not has_key(host, caller):
            reason = f"the key in the certificate of {caller.name} is not registered to {organization} in {region}"
            reason += "; renew the certificate"
        return reason

    async def _read(self, chain_id: bytes, context: Any, name: str, *arguments: object) -> Any:
        await self._host(chain_id, context)
        reader = self._readers[chain_id]
        try:
            return await asyncio.wrap_future(reader.submit(getattr(reader, name), *arguments))
        except NotFound as error:
            await context.abort(grpc.StatusCode.NOT_FOUND, str(error))

    async def submit(self, request: pb.SubmitRequest, context: Any) -> pb.SubmitReply:
        """Queue a transaction and send it to all peers. With `wait`, reply once it is final."""
        host = await self._host(request.chain_id, context)
        connected = None if request.force else self._connected
        return (await submit_all(host, [request.transaction], request.wait, context, connected))[0]

    def _connected(self) -> set[bytes]:
        return {key for link in self._transport.links.values() if link.session is not None for key in link.keys}

    async def submit_many(self, request: pb.SubmitManyRequest, context: Any) -> pb.SubmitManyReply:
        """Queue several transactions in their order. With `wait`, reply once all are final."""
        host, count = await self._host(request.chain_id, context), len(request.transactions)
        if not 0 < count <= TRANSACTIONS_PER_CALL:
            reason = f"the call has {count} transactions; send 1 to {TRANSACTIONS_PER_CALL}"
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, reason)
        replies = await submit_all(host, request.transactions, request.wait, context, self._connected)
        return pb.SubmitManyReply(replies=replies)

    async def submit_readings(self, parts: AsyncIterator[pb.ReadingsPart], context: Any) -> pb.SubmitReply:
        """Receive a batch of readings, and submit its hash in a transaction. Reply once the transaction is final."""
        first = await anext(parts, pb.ReadingsPart())
        host = await self._host(first.chain_id, context)
        caller = self._identify(context.auth_context())
        code = grpc.StatusCode.FAILED_PRECONDITION
        try:
            check_need_not_wait(host.durable_state.view, READINGS, b"")
            return reply_of(await self._intakes[first.chain_id].submit(caller, first, parts))
        except TryAgain as error:
            refusal: Exception = error
            code = grpc.StatusCode.UNAVAILABLE
        except (InvalidReadings, InvalidTransaction, DecodeError) as error:
            refusal = error
        except Busy as error:
            refusal, code = error, grpc.StatusCode.RESOURCE_EXHAUSTED
        except ServiceError as error:
            refusal, code = error, grpc.StatusCode.ABORTED
        host.metrics.refused_transactions.inc()
        metadata = refusal.refusal.metadata if isinstance(refusal, InvalidReadings) else ()
        await context.abort(code, str(refusal), metadata)
        raise refusal

    async def status(self, request: pb.StatusRequest, context: Any) -> pb.StatusReply:
        """Return the status of this node, its peers and its chains."""
        peers = [
            pb.PeerStatus(
                name=link.peer.name, public_key=link.keys[-1], connected=link.session is not None, reason=link.reason
            )
            for link in self._transport.links.values()
        ]
        alerts = self._alerts()
        chains = [*map(chain_status, self._hosts.values()), *map(followed_status, self._followed.values())]
        for status in chains:
            chain = self._hosts.get(status.chain_id) or self._followed[status.chain_id]
            status.advice, status.awaits_seat, status.seat_height = self._advise(chain)
            status.catching_up |= is_too_old(chain.durable_state.view)
            # The details come from the disk. If that hangs or is damaged, the caller must still get the alert.
            has_halted = any((details.kind, details.subject) == (Kind.HALTED, status.name) for _, details in alerts)
            is_lost = chain.loss if isinstance(chain, ChainHost) else has_halted
            if not is_lost and all(details.kind != Kind.HUNG for _, details in alerts):
                await self._add_details(status, context)
        mirror = self._mirror()
        return pb.StatusReply(
            node=self._settings.name,
            organization=self._settings.organization,
            public_key=self._key,
            chains=chains,
            peers=peers,
            alerts=[text for text, _ in alerts],
            alert_details=[details for _, details in alerts],
            uncleared=self._uncleared(),
            mirror=mirror.text,
            mirror_is_ready=mirror.is_ready,
        )

    async def _add_details(self, found: pb.ChainStatus, context: Any) -> None:
        if not found.followed:
            found.MergeFrom(await self._read(found.chain_id, context, "extent"))
        reader = self._escrow_readers.get(found.chain_id)
        if reader is not None:
            found.catching_up |= self._is_restoring(found.chain_id)
            chain = self._hosts.get(found.chain_id) or self._followed[found.chain_id]
            await reader.fill_status(found, chain.durable_state.header.state_root)
            money_of(chain).fill_regions(found)
            host = self._hosts.get(found.chain_id)
            with suppress(PeerRefused):
                if host is not None and not self._refusal(host, self._identify(context.auth_context())):
                    money_of(host).fill_accounts(found, self._settings.organization)

    async def settlement(self, request: pb.SettlementRequest, context: Any) -> Any:
        """Return a settlement by its ID on the hub."""
        host = await self._host(request.chain_id, context)
        if not is_hub(host.genesis):
            await context.abort(grpc.StatusCode.NOT_FOUND, f"chain {host.genesis.name} is not a hub; use the hub's ID")
        reader = self._escrow_readers[request.chain_id]
        reply = await asyncio.wrap_future(reader.submit(reader.settlement, request.height, request.index))
        if reply is None:
            reason = await reader.read(
                Store.explain_absence, f"there is no settlement {request.height}/{request.index}"
            )
            await context.abort(grpc.StatusCode.NOT_FOUND, reason)
        await confirm(host, host.writer.store.state.header.height, context)
        return reply

    async def block(self, request: pb.BlockRequest, context: Any) -> Any:
        """Return a final block. A hub's followers answer too, because they give a recovering hub its blocks back."""
        if (followed := self._followed.get(request.chain_id)) and is_hub(followed.genesis):
            try:
                return await self._escrow_readers[request.chain_id].read(stored_block, request.height, request.digest)
            except NotFound as error:
                await context.abort(grpc.StatusCode.NOT_FOUND, str(error))
        await self._private(request.chain_id, context)
        return await self._read(request.chain_id, context, "block", request.height, request.digest)

    async def transaction(self, request: pb.TransactionRequest, context: Any) -> Any:
        """Return the receipt of a final transaction with its proof."""
        proof = await self._read(request.chain_id, context, "transaction", request.digest)
        host = self._hosts[request.chain_id]
        receipt = Receipt.decode(proof.receipt)
        if not is_confirmable(host, receipt.height):
            reply = await self._read(request.chain_id, context, "streamed_block", receipt.height)
            if host.mirror_copy.is_order(decode_payload(decode_block(reply.block).payload)[receipt.place].transaction):
                await confirm(host, receipt.height, context)
        return proof

    async def await_mirror(self, request: pb.AwaitMirrorRequest, context: Any) -> pb.AwaitMirrorReply:
        """Reply once the mirror has all orders so far, or once the chain takes new ones."""
        host = await self._host(request.chain_id, context)
        if request.before_order:
            await admit_order(host, context, READ_PATIENCE_S)
        else:
            await confirm_state(host, context)
        return pb.AwaitMirrorReply()

    async def participant(self, request: pb.ParticipantRequest, context: Any) -> Any:
        """Return a participant's key and next sequence number."""
        reply = await self._read(request.chain_id, context, "participant", request.participant)
        host = self._hosts[request.chain_id]
        host.mempool.drop_expired(host.execution.delivered)
        reply.free_sequence = host.mempool.next_sequence(host.execution.delivered, request.participant)
        return reply

    async def account(self, request: pb.AccountRequest, context: Any) -> Any:
        """Return an account with its proof."""
        await self._private(request.chain_id, context, request.owner)
        proof = await self._read(request.chain_id, context, "account", request.owner, request.asset)
        await confirm_state(self._hosts[request.chain_id], context)
        return proof

    async def entries(self, request: pb.EntriesRequest, context: Any) -> Any:
        """Return a page of the state's entries."""
        await self._private(request.chain_id, context)
        if request.after and not request.after.startswith(request.prefix):
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "`after` must begin with `prefix`")
        return await self._read(request.chain_id, context, "entries", request.prefix, request.after)

    async def history(self, request: pb.HistoryRequest, context: Any) -> Any:
        """Return a proof about the history of headers."""
        arguments = (request.size, request.height, request.inclusion)
        return await self._read(request.chain_id, context, "history", *arguments)

    async def checkpoint(self, request: pb.CheckpointRequest, context: Any) -> Any:
        """Return a signed checkpoint of the history."""
        return await self._read(request.chain_id, context, "checkpoint")

    async def stream(self, request: pb.StreamRequest, context: Any) -> AsyncIterator[pb.BlockReply]:
        """Yield the final blocks from a given height on, including future ones, as fast as the caller reads them.

        Access is checked again for each block, because a stream can outlast the caller's certificate.
        """
        host = await self._host(request.chain_id, context)
        await self._private(request.chain_id, context)
        height = max(1, request.from_height)
        recent = self._recent.get(request.chain_id) if request.with_results else None
        follower = self._follower(context) if request.with_results else None
        while True:
            coming = host.new_block
            while height <= host.durable_state.header.height:
                await self._private(request.chain_id, context)
                reply = None if recent is None else recent.reply(height)
                reply = reply or await self._read(request.chain_id, context, "streamed_block", height)
                if follower is not None:
                    await self._cross_link(follower, request.chain_id, height, context)
                    self._transport.traffic.count(request.chain_id, BLOCK, reply.ByteSize())
                yield reply
                height += 1
            await coming.wait()

    async def snapshot(self, request: pb.SnapshotRequest, context: Any) -> None:
        """Send a snapshot of a chain to a peer. Each peer gets one at a time."""
        host = await self._host(request.chain_id, context)
        await self._private(request.chain_id, context)
        peer = self._follower(context)
        if peer is None or not may_have_snapshot(host, peer.consensus_keys[0]):
            reason = f"only the nodes of chain {host.genesis.name} get its snapshots; wait until your seat begins"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, reason)
        assert peer is not None
        if peer.name in self._getting_snapshots:
            await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "your earlier snapshot is still on its way")
        self._getting_snapshots.add(peer.name)
        parts = snapshot_parts(host, [*self._hosts.values(), *self._followed.values()], request.from_ms)
        try:
            async with aclosing(parts):
                async for part in parts:
                    await asyncio.wait_for(context.write(part), _PART_S)
        except (StoreError, OSError) as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"this node cannot send a snapshot: {error}")
        finally:
            self._getting_snapshots.remove(peer.name)

    def _follower(self, context: Any) -> PeerSettings | None:
        """Return the peer that makes a call, or None for any other caller."""
        link = self._transport.links.get(self._identify(context.auth_context()).keys[0])
        return None if link is None else link.peer

    async def _cross_link(self, peer: PeerSettings, chain_id: bytes, height: int, context: Any) -> None:
        """Hold a block back until the simulated delay has passed since its finality. A cut link ends the call."""
        delay_s = self._transport.delay_to_s(peer)
        if delay_s == math.inf:
            await context.abort(grpc.StatusCode.UNAVAILABLE, CUT)
        if delay_s and (final_s := self._final_s.get((chain_id, height))) is not None:
            await asyncio.sleep(final_s + delay_s - runtime().monotonic_s())

    def _note_finality(self, finalized: Sequence[Finalized]) -> None:
        for final in finalized:
            self._final_s[final.block.header.chain_id, final.block.header.height] = runtime().monotonic_s()


def has_key(host: ChainHost | FollowedChain, caller: Identity) -> bool:
    """Return whether the caller's key is registered to its organization on the chain.

    Without this check, the certificate authority could issue itself a certificate in any organization's name, and read
    a region's data with it.
    """
    names = (caller.organization, validator_of(caller.organization))
    participants = (participant_of(host.durable_state.view, name) for name in names)
    return any(found is not None and found.public_key in caller.keys for found in participants)


def chain_status(host: ChainHost) -> pb.ChainStatus:
    """Return the status of a chain that this node validates, without its settlements."""
    status, metrics = host.core.status, host.metrics
    header = host.writer.store.state.header
    seats = {key for slot in (CURRENT, NEXT, PENDING) for key in committee(host.durable_state.view, slot).public_keys}
    finality, sync = metrics.finality_samples, metrics.sync_samples
    return pb.ChainStatus(
        name=host.genesis.name,
        chain_id=host.genesis.chain_id,
        height=header.height,
        time_ms=header.time_ms,
        tip=header.digest,
        epoch=status.epoch,
        protocol_version=protocol(host.durable_state.view).version,
        view=status.view,
        final_view=status.final_view,
        may_vote=host.may_vote,
        healthy=host.is_healthy,
        catching_up=is_old(host) or host.core.state.final_digest != host.core.state.delivered.digest,
        waiting_transactions=len(host.mempool),
        finality_p50_us=round(percentile(finality, 0.5) * 1e6),
        finality_p99_us=round(percentile(finality, 0.99) * 1e6),
        finality_samples=len(finality),
        transactions=metrics.transactions,
        sync_p50_us=round(percentile(sync, 0.5) * 1e6),
        fault=host.fault,
        seats=sorted(key.hex() for key in seats),
        served_seats=sorted(key.hex() for key in seats if host.serves(key)),
    )


def followed_status(chain: FollowedChain) -> pb.ChainStatus:
    """Return the status of a followed chain, without its settlements."""
    header = chain.durable_state.header
    return pb.ChainStatus(
        name=chain.genesis.name,
        chain_id=chain.genesis.chain_id,
        height=header.height,
        time_ms=header.time_ms,
        tip=header.digest,
        epoch=header.epoch,
        protocol_version=protocol(chain.durable_state.view).version,
        healthy=chain.is_healthy,
        catching_up=is_old(chain),
        transactions=chain.metrics.transactions,
        followed=True,
        sources=chain.sources,
        fault=chain.fault,
    )


def handlers(ledger: LedgerService, transport: Transport) -> Sequence[grpc.GenericRpcHandler]:
    """Return the gRPC handlers of the services Ledger and Peer."""
    unary: dict[str, Callable[..., Any]] = {
        "Submit": ledger.submit,
        "SubmitMany": ledger.submit_many,
        "GetStatus": ledger.status,
        "GetBlock": ledger.block,
        "GetTransaction": ledger.transaction,
        "GetParticipant": ledger.participant,
        "ProveAccount": ledger.account,
        "ListEntries": ledger.entries,
        "ProveHistory": ledger.history,
        "GetCheckpoint": ledger.checkpoint,
        "GetSettlement": ledger.settlement,
        "AwaitMirror": ledger.await_mirror,
    }
    methods = {name: _method(name, behavior, grpc.unary_unary_rpc_method_handler) for name, behavior in unary.items()}
    methods["Submit" + IN_PARTS] = methods["Submit"]
    methods["StreamBlocks"] = _method("StreamBlocks", ledger.stream, grpc.unary_stream_rpc_method_handler)
    methods["StreamSnapshot"] = _method("StreamSnapshot", ledger.snapshot, grpc.unary_stream_rpc_method_handler)
    methods["SubmitReadings"] = _method("SubmitReadings", ledger.submit_readings, grpc.stream_unary_rpc_method_handler)
    connect = grpc.stream_stream_rpc_method_handler(transport.serve, pb.Frame.FromString, pb.Frame.SerializeToString)
    return (
        grpc.method_handlers_generic_handler(LEDGER_SERVICE, methods),
        grpc.method_handlers_generic_handler(PEER_SERVICE, {"Connect": connect}),
    )


def ledger_handler(**behaviors: Callable[..., Any]) -> grpc.GenericRpcHandler:
    """Return the handler of further methods of the service Ledger."""
    described = pb.DESCRIPTOR.services_by_name["Ledger"].methods_by_name
    makers = (
        grpc.unary_unary_rpc_method_handler,
        grpc.unary_stream_rpc_method_handler,
        grpc.stream_stream_rpc_method_handler,
    )
    streams = {name: described[name].server_streaming + described[name].client_streaming for name in behaviors}
    methods = {name: _method(name, call, makers[streams[name]]) for name, call in behaviors.items()}
    methods |= {name + IN_PARTS: methods[name] for name in behaviors if name + IN_PARTS in described}
    return grpc.method_handlers_generic_handler(LEDGER_SERVICE, methods)


def _method(name: str, behavior: Callable[..., Any], make_handler: Callable[..., Any]) -> Any:
    method = pb.DESCRIPTOR.services_by_name["Ledger"].methods_by_name[name]
    request, reply = (getattr(pb, message.name) for message in (method.input_type, method.output_type))
    return make_handler(behavior, request.FromString, reply.SerializeToString)

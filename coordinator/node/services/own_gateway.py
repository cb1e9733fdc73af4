"""Serves the organization's gateway, which so needs neither the node's disk nor a key that can pay.

The node signs the gateway's offers, plans and the records of its meters, shows it the region's state and readings, and
takes its alerts.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import aclosing
from typing import Any

import grpc

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.day_ahead import board, books, results
from coordinator.interval.chain.region import OFFERS
from coordinator.interval.chain.region.sealing import OPEN, SEAL
from coordinator.ledger.errors import InvalidTransaction, KeyFileError, SequenceTaken, TryAgain
from coordinator.ledger.formats.transaction import SignedTransaction, decode_signed_part, sign_transaction
from coordinator.ledger.machine.meter_log import METER_EVENTS, Happened, MeterEvents
from coordinator.ledger.storage.keys import load_key
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Gate
from coordinator.node.network.node_calls import COLUMNS_PER_BATCH
from coordinator.node.services.excerpt import Excerpt
from coordinator.node.services.gateway_alerts import take_gateway_alerts
from coordinator.node.services.queries import Queries
from coordinator.node.services.server import has_key, ledger_handler
from coordinator.node.setup.credential_files import GATEWAY_KEY
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import Role
from protos.gridaccord.v1 import service_pb2 as pb

_OF_METERS = ("register_device", "rotate_device_key", METER_EVENTS)
_OF_PLANS = (books.MODELS, books.PLAN, books.RELEASE, books.DERATES, books.INSTRUCT, books.FEEDER_DAY)
_OF_ROUNDS = (board.POST, board.LEAVE, results.RESULT)
_KINDS = (OFFERS, SEAL, OPEN, *_OF_METERS, *_OF_PLANS, *_OF_ROUNDS)


def gateway_handler(
    home: Home,
    gate: Gate,
    hosts: Mapping[bytes, ChainHost] | None = None,
    followed: Mapping[bytes, FollowedChain] | None = None,
    readers: Mapping[bytes, Queries] | None = None,
    public_key: bytes = b"",
) -> grpc.GenericRpcHandler:
    """Return the handler of the methods for the gateway. `public_key` is the node's newest validator key."""
    service = _GatewayService(home, gate, hosts or {}, followed or {}, readers or {}, public_key)
    return ledger_handler(
        SignForGateway=service.sign,
        StreamExcerpt=service.excerpt,
        ListReadings=service.readings,
        ReportAlerts=service.take_alerts,
    )


class _GatewayService:
    def __init__(
        self,
        home: Home,
        gate: Gate,
        hosts: Mapping[bytes, ChainHost],
        followed: Mapping[bytes, FollowedChain],
        readers: Mapping[bytes, Queries],
        public_key: bytes,
    ) -> None:
        self._home = home
        self._gate = gate
        self._hosts = hosts
        self._chains: dict[bytes, ChainHost | FollowedChain] = {**hosts, **followed}
        self._readers = readers
        self._public_key = public_key

    async def sign(self, request: pb.SignRequest, context: Any) -> Any:
        await self._check_not_mirror(context)
        home = self._home
        caller = self._gate.authenticate(context.auth_context())
        code = grpc.StatusCode.PERMISSION_DENIED
        try:
            transaction = decode_signed_part(request.transaction)
            if Role.GATEWAY not in caller.roles or not (home.path / GATEWAY_KEY).exists():
                reason = f"a node signs only for a gateway, and only if its folder has {GATEWAY_KEY}"
            # Only the holder of a key can bind a certificate to it, so not even an authority can pose as the gateway.
            elif caller.public_key != (signer := load_key(home.path / "keys" / "participant.key")).public_key:
                reason = "the certificate does not name this node's participant key; renew it after a rotation"
            elif transaction.kind not in _KINDS or len(request.chain_id) != 32:
                reason = f"a gateway may send only {', '.join(_KINDS)}, each with the id of its chain"
            elif transaction.key is not None:
                # It could use up the key of a payment, which its command would then report as made.
                reason = "a gateway's transaction must not have an order's key"
            else:
                signed = sign_transaction(signer, request.chain_id, transaction)
                if transaction.kind == METER_EVENTS:
                    await self._submit_rollovers(request.chain_id, signed)
                return pb.SignReply(signature=signed.envelope.signature)
        except (KeyFileError, TryAgain) as error:
            code = grpc.StatusCode.UNAVAILABLE
            reason = str(error)
        except DecodeError as error:
            code = grpc.StatusCode.INVALID_ARGUMENT
            reason = str(error)
        except InvalidTransaction as error:
            reason = str(error)
        await self._gate.refuse(context, code, "SignForGateway", str(context.peer()), reason)

    async def _submit_rollovers(self, chain_id: bytes, signed: SignedTransaction) -> None:
        """Raise InvalidTransaction unless all events are rollovers after their meters' last readings.

        Any other event can change a bill that is paid. So could a signature that the gateway keeps until later readings
        are billed. The node therefore submits the transaction at once, before it gives the signature away.
        """
        events = MeterEvents.decode(signed.transaction.content).events
        if (host := self._hosts.get(chain_id)) is None:
            raise InvalidTransaction("this node does not validate the chain, so it cannot check a meter's event")
        reader = self._readers[chain_id]
        ends_s = await asyncio.wrap_future(reader.submit(reader.read_until_s, [device for device, _ in events]))
        for (_, event), end_s in zip(events, ends_s, strict=True):
            if event.kind is not Happened.ROLLED_OVER or not 0 < end_s < event.at_s:
                remedy = "record other events with `gridaccord readings` in the node's folder"
                raise InvalidTransaction(f"a gateway may record only a rollover after a meter's last reading; {remedy}")
        if signed.transaction.sequence > host.mempool.next_sequence(
            host.execution.delivered, signed.transaction.signer
        ):
            raise SequenceTaken("a rollover must have the organization's next sequence number")
        host.submit(signed.encoded)

    async def _check_not_mirror(self, context: Any) -> None:
        if self._home.settings.mirror_of:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "this is a mirror; it serves gateways once it is promoted")

    async def _check_caller(self, chain_id: bytes, chains: Mapping[bytes, object], context: Any) -> None:
        """Abort the call unless it comes from this organization, and the node has its chain among `chains`."""
        await self._check_not_mirror(context)
        try:
            caller = self._gate.authenticate(context.auth_context())
        except PeerRefused as refusal:
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, str(refusal))
            raise
        if chain_id not in chains:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"chain {chain_id.hex()} is not on this node")
        organization = self._home.settings.organization
        if caller.organization != organization or not has_key(self._chains[chain_id], caller):
            reason = f"this node serves only a gateway of {organization} whose certificate names its registered key"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, f"{reason}; renew it after a rotation")

    async def excerpt(self, request: pb.ExcerptRequest, context: Any) -> AsyncIterator[pb.ExcerptPart]:
        """Access is checked again for each part, because a stream can outlast the caller's certificate."""
        await self._check_caller(request.chain_id, self._chains, context)
        first_height = 0
        if reader := self._readers.get(request.chain_id):
            first_height = (await asyncio.wrap_future(reader.submit(reader.extent))).first_height
        excerpt = Excerpt(self._home.settings.organization, request.history_s)
        async with aclosing(excerpt.parts(self._chains[request.chain_id])) as parts:
            async for part in parts:
                await self._check_caller(request.chain_id, self._chains, context)
                if part.header:
                    part.first_height = first_height
                    part.public_key = self._public_key
                yield part

    async def readings(self, request: pb.ReadingsRequest, context: Any) -> pb.ReadingsReply:
        await self._check_caller(request.chain_id, self._hosts, context)
        if not len(request.devices) == len(request.starts_s) == len(request.registers_wh) <= COLUMNS_PER_BATCH:
            reason = f"give up to {COLUMNS_PER_BATCH} devices, each with one start and one register"
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, reason)
        reader = self._readers[request.chain_id]
        return await asyncio.wrap_future(reader.submit(reader.readings_around, request))

    async def take_alerts(self, request: pb.AlertsReport, context: Any) -> pb.AlertsReceipt:
        await self._check_caller(request.chain_id, self._hosts, context)
        chain = self._hosts[request.chain_id].genesis.name
        try:
            await asyncio.to_thread(take_gateway_alerts, self._home.path, chain, request.content)
        except OSError as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the node cannot store the alerts: {error}")
        return pb.AlertsReceipt()

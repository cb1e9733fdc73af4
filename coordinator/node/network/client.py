"""The client for a node's gRPC API. It is used by commands, by gateways, and by nodes that follow a chain."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from types import TracebackType
from typing import Any, Self

import grpc
from google.protobuf.message import Message

from coordinator.ledger.errors import Refusal
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.receipt import Receipt
from coordinator.node.network import access
from coordinator.node.network.frames import CHUNK_BYTES, REPLY_BYTES, TRANSACTIONS_BYTES, chunks_of
from coordinator.node.network.keepalive import KEEPALIVE, proxy_option
from coordinator.node.network.sockets import sockets
from coordinator.node.setup.errors import CallFailed, ServiceError
from coordinator.node.setup.home import PeerSettings
from coordinator.node.setup.identity import ANY_NODE, Credentials, server_name
from protos.gridaccord.v1 import service_pb2 as pb

_RECONNECT_MS = 1_000
_DEADLINE_S, _READINGS_DEADLINE_S = 15.0, 300.0
_STATUS_DEADLINE_S = 5.0
_TRANSIENT = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.NOT_FOUND,
)
_METHODS = pb.DESCRIPTOR.services_by_name["Ledger"].methods_by_name


class Client:
    """A connection to one node. `credentials` identify the caller. The node's certificate must contain `name`."""

    def __init__(self, address: str, credentials: Credentials, name: str = ANY_NODE) -> None:
        options = (
            ("grpc.ssl_target_name_override", name),
            ("grpc.max_receive_message_length", REPLY_BYTES),
            ("grpc.max_send_message_length", REPLY_BYTES),
            ("grpc.max_reconnect_backoff_ms", _RECONNECT_MS),
            *KEEPALIVE,
            proxy_option(),
        )
        self.address = address
        self._channel = sockets().channel(address, sockets().channel_tls(credentials), options)
        self._calls: dict[str, Callable[..., Awaitable[Any]]] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._channel.close()

    async def call(self, method: str, request: Message, deadline_s: float = _DEADLINE_S) -> Any:
        """Call a method of the service Ledger. Raises CallFailed."""
        if method + access.IN_PARTS in _METHODS and request.ByteSize() > TRANSACTIONS_BYTES:
            return await self._call_in_parts(method + access.IN_PARTS, request, deadline_s)
        call = self._calls.get(method)
        if call is None:
            reply = getattr(pb, _METHODS[method].output_type.name)
            path = access.LEDGER + method
            call = self._channel.unary_unary(path, type(request).SerializeToString, reply.FromString)
            self._calls[method] = call
        with self._reporting_failures():
            return await call(request, timeout=deadline_s)

    async def _call_in_parts(self, method: str, request: Message, deadline_s: float) -> Any:
        reply = getattr(pb, _METHODS[method].output_type.name)
        send = self._channel.stream_unary(access.LEDGER + method, pb.Chunk.SerializeToString, reply.FromString)
        with self._reporting_failures():
            return await send(chunks_of(request.SerializeToString()), timeout=deadline_s)

    async def outcome(self, chain_id: bytes, digest: bytes) -> pb.SubmitReply | None:
        """Return the outcome of a transaction, or None if it is not final. Raises CallFailed if the node cannot say."""
        try:
            request = pb.TransactionRequest(chain_id=chain_id, digest=digest)
            proof: pb.ReceiptProof = await self.call("GetTransaction", request)
        except CallFailed as error:
            if error.is_missing:
                return None
            raise
        receipt = Receipt.decode(proof.receipt)
        return pb.SubmitReply(digest=digest, height=receipt.height, code=receipt.code)

    async def submit_readings(
        self, chain_id: bytes, batch: MeterBatch, deadline_s: float = _READINGS_DEADLINE_S
    ) -> pb.SubmitReply:
        """Send a batch, and return the outcome once its hash is in a final block. Raises CallFailed."""
        encoded = batch.encode()

        async def parts() -> AsyncIterator[pb.ReadingsPart]:
            for offset in range(0, len(encoded), CHUNK_BYTES):
                part = pb.ReadingsPart(data=encoded[offset : offset + CHUNK_BYTES])
                if not offset:
                    part.chain_id, part.size = chain_id, len(encoded)
                yield part

        return await self.send_readings(parts(), deadline_s)

    async def send_readings(self, parts: AsyncIterator[pb.ReadingsPart], deadline_s: float) -> pb.SubmitReply:
        """Send a batch that is already divided into parts, and return the outcome. Raises CallFailed."""
        path = access.SUBMIT_READINGS
        send = self._channel.stream_unary(path, pb.ReadingsPart.SerializeToString, pb.SubmitReply.FromString)
        with self._reporting_failures():
            reply: pb.SubmitReply = await send(parts, timeout=deadline_s)
        return reply

    async def stream(self, request: pb.StreamRequest) -> AsyncGenerator[pb.BlockReply, None]:
        """Yield final blocks as they arrive. Raises CallFailed."""
        path = access.LEDGER + "StreamBlocks"
        call = self._channel.unary_stream(path, pb.StreamRequest.SerializeToString, pb.BlockReply.FromString)(request)
        try:
            with self._reporting_failures():
                async for reply in call:
                    yield reply
        finally:
            call.cancel()

    @contextmanager
    def _reporting_failures(self) -> Iterator[None]:
        """Turn the errors of gRPC into CallFailed."""
        try:
            yield
        except grpc.aio.AioRpcError as error:
            raise self._failed(error) from None
        except asyncio.CancelledError:
            # gRPC raises this when a connection closes, even if nobody has cancelled the calling task.
            task = asyncio.current_task()
            if task is None or task.cancelling():
                raise
            raise CallFailed(f"{self.address}: the connection was closed; try again", is_transient=True) from None

    def _failed(self, error: grpc.aio.AioRpcError) -> CallFailed:
        details = str(error.details())
        if "failed to connect" in details:
            details = "no node answers there; start it with `gridaccord serve`, or wait until it is ready"
        text = f"{self.address}: {error.code().name.lower()}: {details}"
        is_missing = error.code() == grpc.StatusCode.NOT_FOUND
        is_invalid = error.code() == grpc.StatusCode.FAILED_PRECONDITION
        return CallFailed(
            text,
            is_transient=error.code() in _TRANSIENT,
            is_missing=is_missing,
            is_invalid=is_invalid,
            refusal=Refusal.of_metadata(error.trailing_metadata()),
        )


def client_of(peer: PeerSettings, trust: access.Trust) -> Client:
    """Return a node's connection to one of its peers. No other node can answer in that peer's place."""
    return Client(peer.address, trust.credentials_for(peer.organization), server_name(bytes.fromhex(peer.public_key)))


async def statuses_of(peers: Sequence[PeerSettings], trust: access.Trust) -> dict[bytes, pb.StatusReply]:
    """Return the status of each peer that answers, by its key."""
    found = {}

    async def ask(peer: PeerSettings) -> None:
        with suppress(ServiceError, ValueError):
            async with client_of(peer, trust) as client:
                reply = await client.call("GetStatus", pb.StatusRequest(), _STATUS_DEADLINE_S)
                found[bytes.fromhex(peer.public_key)] = reply

    await asyncio.gather(*map(ask, peers))
    return found


def run(work: Awaitable[Any]) -> Any:
    """Run a coroutine in a new event loop and return its result."""

    async def main() -> Any:
        return await work

    return asyncio.run(main())

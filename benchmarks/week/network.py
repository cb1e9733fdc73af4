"""Carries the gRPC calls of simulated processes in memory, in place of sockets and TLS.

Messages are serialized, and a server sees its caller's certificate, so nodes check both as usual.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace
from typing import Any, NoReturn, Self
from unittest.mock import patch

import grpc
from grpc.aio import AbortError, AioRpcError, Metadata

from benchmarks.week.processes import PROCESS, Process

_Codec = Callable[[Any], Any]


class Network:
    """The servers by address, and the calls in progress. The organizations in `cut_off` reach only each other."""

    def __init__(self) -> None:
        self.servers: dict[str, _Server] = {}
        self.calls: dict[_Call, None] = {}
        self.cut_off: set[str] = set()

    def connects(self, caller: Process, address: str) -> bool:
        server = self.servers.get(address)
        if server is None or server.process.is_killed or caller.is_killed:
            return False
        return (caller.organization in self.cut_off) == (server.process.organization in self.cut_off)

    def end_broken_calls(self) -> None:
        for call in list(self.calls):
            if not self.connects(call.channel.process, call.channel.address):
                call.end(grpc.StatusCode.UNAVAILABLE, "the connection is lost")

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Let gRPC's servers and channels use this network."""
        with (
            patch.multiple("grpc.aio", server=partial(_Server, self), secure_channel=partial(_Channel, self)),
            patch("grpc.ssl_channel_credentials", lambda authority, key, certificate: certificate),
        ):
            yield


class _Server:
    def __init__(self, network: Network, interceptors: Sequence[Any], options: object) -> None:
        self.process = PROCESS.get()
        self._network = network
        (self._gate,) = interceptors
        self._services: list[Any] = []
        self._address = ""

    def add_generic_rpc_handlers(self, services: Sequence[Any]) -> None:
        self._services += services

    def add_registered_method_handlers(self, service: str, handlers: object) -> None:
        """Do nothing, because generated code also adds these as generic handlers."""

    def add_secure_port(self, address: str, credentials: object) -> int:
        self._address = address
        return int(address.rpartition(":")[2])

    async def start(self) -> None:
        self._network.servers[self._address] = self

    async def stop(self, grace_s: float) -> None:
        del self._network.servers[self._address]
        self._network.end_broken_calls()

    async def _handler(self, details: object) -> Any:
        return next(filter(None, (service.service(details) for service in self._services)))

    async def answer(self, method: str, call: _Call) -> None:
        handler = await self._gate.intercept_service(self._handler, SimpleNamespace(method=method))
        context = _Context(call, handler)
        behavior = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream
        try:
            reply = await behavior(context.requests() if handler.request_streaming else await context.read(), context)
        except AbortError:
            return
        if not handler.response_streaming:
            await context.write(reply)
        call.end(grpc.StatusCode.OK, "")


class _Context:
    """The server's end of a call."""

    def __init__(self, call: _Call, handler: Any) -> None:
        self._call = call
        self._handler = handler

    def peer(self) -> str:
        return self._call.channel.process.organization

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_pem_cert": [self._call.channel.certificate], "ssl_tls_version": [b"TLSv1.3"]}

    async def read(self) -> Any:
        data = await self._call.requests.get()
        return None if data is None else self._handler.request_deserializer(data)

    async def requests(self) -> AsyncIterator[Any]:
        while (request := await self.read()) is not None:
            yield request

    async def write(self, reply: Any) -> None:
        self._call.replies.put_nowait(self._handler.response_serializer(reply))

    async def abort(self, code: grpc.StatusCode, details: str, metadata: Any = ()) -> NoReturn:
        self._call.end(code, details, metadata)
        raise AbortError(details)


class _Call:
    """The caller's end of a call. The last entry of `replies` is its status."""

    def __init__(self, channel: _Channel, method: str, request_serializer: _Codec, response_deserializer: _Codec):
        self.channel = channel
        self.requests = asyncio.Queue[bytes | None]()
        self.replies = asyncio.Queue[bytes | AioRpcError]()
        self._serialize = request_serializer
        self._deserialize = response_deserializer
        self._answering: asyncio.Task[None] | None = None
        network = channel.network
        if network.connects(channel.process, channel.address):
            server = network.servers[channel.address]
            network.calls[self] = None
            self._answering = server.process.context.run(asyncio.create_task, server.answer(method, self))
        else:
            self.end(grpc.StatusCode.UNAVAILABLE, "failed to connect")

    def end(self, code: grpc.StatusCode, details: str, metadata: Any = ()) -> None:
        self.channel.network.calls.pop(self, None)
        self.replies.put_nowait(AioRpcError(code, Metadata(), Metadata(*metadata or ()), details))
        if self._answering is not None and not self._answering.done():
            self._answering.cancel()

    def cancel(self) -> None:
        self.end(grpc.StatusCode.CANCELLED, "the caller has ended the call")

    def send(self, *requests: Any) -> Self:
        for request in requests:
            self.requests.put_nowait(self._serialize(request))
        return self

    async def write(self, request: Any) -> None:
        self.send(request)

    async def read(self) -> Any:
        reply = await self.replies.get()
        if isinstance(reply, bytes):
            return self._deserialize(reply)
        if reply.code() is not grpc.StatusCode.OK:
            raise reply
        return None

    async def __aiter__(self) -> AsyncIterator[Any]:
        while (reply := await self.read()) is not None:
            yield reply

    async def only_reply(self, timeout_s: float) -> Any:
        self.requests.put_nowait(None)
        deadline = asyncio.get_running_loop().call_later(timeout_s, self.end, grpc.StatusCode.DEADLINE_EXCEEDED, "late")
        try:
            return await self.read()
        finally:
            deadline.cancel()
            self.cancel()


class _Channel:
    def __init__(self, network: Network, address: str, certificate: bytes, options: object) -> None:
        self.process = PROCESS.get()
        self.network = network
        self.address = address
        self.certificate = certificate

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        for call in [call for call in self.network.calls if call.channel is self]:
            call.cancel()

    def unary_unary(self, method: str, *codecs: _Codec) -> Callable[..., Any]:
        return lambda request, timeout: _Call(self, method, *codecs).send(request).only_reply(timeout)

    def unary_stream(self, method: str, *codecs: _Codec) -> Callable[..., Any]:
        return lambda request: _Call(self, method, *codecs).send(request)

    def stream_unary(self, method: str, *codecs: _Codec) -> Callable[..., Any]:
        async def upload(requests: AsyncIterator[Any], timeout: float) -> Any:
            return await _Call(self, method, *codecs).send(*[part async for part in requests]).only_reply(timeout)

        return upload

    def stream_stream(self, method: str, **codecs: _Codec) -> Callable[..., Any]:
        return partial(_Call, self, method, **codecs)

"""Carries the gRPC calls of simulated processes in memory, in place of sockets and TLS.

Messages are serialized, and a server sees its caller's certificate, so nodes check both as usual.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any, NoReturn, Self

import grpc
from cryptography import x509
from grpc.aio import AbortError, AioRpcError, Metadata

from actors.virtual_time.processes import PROCESS, Process
from coordinator.node.network.keepalive import SILENCE_S
from coordinator.node.network.sockets import Options, Sockets
from coordinator.node.setup.identity import Credentials
from coordinator.runtime import runtime

_Codec = Callable[[Any], Any]
_LOOK_S = 0.1


class Network(Sockets):
    """The servers by address, and the calls in progress. Each message takes `latency_s`.

    The organizations in `cut_off` reach only each other. The messages from and to those in `silent` wait. Neither
    affects a caller that belongs to no process.
    """

    def __init__(self, latency_s: float = 0.0) -> None:
        self.latency_s = latency_s
        self.servers: dict[str, _Server] = {}
        self.calls: dict[_Call, None] = {}
        self.cut_off: set[str] = set()
        self.silent: set[str] = set()

    def connects(self, caller: Process | None, address: str) -> bool:
        server = self.servers.get(address)
        if server is None or server.process.is_killed:
            return False
        if caller is None:
            return True
        is_on_one_side = (caller.organization in self.cut_off) == (server.process.organization in self.cut_off)
        return is_on_one_side and not caller.is_killed

    async def end_silent_calls(self) -> None:
        """End the calls on which no ping would be answered, until cancelled."""
        silent_s: dict[_Call, int] = {}
        while True:
            await asyncio.sleep(1)
            silent_s = {call: silent_s.get(call, 0) + 1 for call in self.calls if call.is_silent or call.is_paused}
            for call, seconds in silent_s.items():
                if seconds >= SILENCE_S:
                    call.end(grpc.StatusCode.UNAVAILABLE, "ping timeout")

    def end_broken_calls(self) -> None:
        for call in list(self.calls):
            if not self.connects(call.channel.process, call.channel.address):
                call.end(grpc.StatusCode.UNAVAILABLE, "the connection is lost")

    def channel(self, address: str, tls: Any, options: Options) -> Any:
        return _Channel(self, address, tls, options)

    def channel_tls(self, credentials: Credentials) -> Any:
        return credentials.certificate

    def server(self, options: Options, gate: grpc.aio.ServerInterceptor | None = None) -> Any:
        return _Server(self, gate)

    def server_tls(self, credentials: Callable[[], Credentials], needs_certificate: bool) -> Any:
        return credentials().certificate

    async def try_handshake(self, credentials: Credentials) -> None:
        """Do nothing, because this network has no TLS."""


def _names_in(certificate: bytes) -> list[str]:
    names = x509.load_pem_x509_certificate(certificate).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return names.value.get_values_for_type(x509.DNSName)


class _Server:
    """Stands for `grpc.aio.Server`. `names` are those in its certificate."""

    def __init__(self, network: Network, gate: Any) -> None:
        self.process = PROCESS.get()
        self.names: list[str] = []
        self._address = ""
        self._network = network
        self._gate = gate
        self._services: list[Any] = []

    def add_generic_rpc_handlers(self, services: Sequence[Any]) -> None:
        self._services += services

    def add_registered_method_handlers(self, service: str, handlers: object) -> None:
        """Do nothing, because generated code also adds these as generic handlers."""

    def add_secure_port(self, address: str, certificate: bytes) -> int:
        self.names = _names_in(certificate)
        self._address = address
        return int(address.rpartition(":")[2])

    async def start(self) -> None:
        self._network.servers[self._address] = self

    async def stop(self, grace_s: float) -> None:
        del self._network.servers[self._address]
        self._network.end_broken_calls()

    async def _handler(self, details: object) -> Any:
        return next(filter(None, (service.service(details) for service in self._services)), None)

    async def answer(self, method: str, call: _Call) -> None:
        details = SimpleNamespace(method=method)
        handler = await (self._gate.intercept_service(self._handler, details) if self._gate else self._handler(details))
        if handler is None:
            call.end(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")
            return
        context = _Context(call, handler)
        behavior = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream
        try:
            reply = await behavior(context.requests() if handler.request_streaming else await context.read(), context)
        except AbortError:
            return
        except Exception as error:
            call.end(grpc.StatusCode.UNKNOWN, f"Unexpected {type(error)}: {error}")
            raise
        if not handler.response_streaming:
            await context.write(reply)
        call.end(grpc.StatusCode.OK, "")


class _Context:
    """The server's end of a call."""

    def __init__(self, call: _Call, handler: Any) -> None:
        self._call = call
        self._handler = handler

    def peer(self) -> str:
        caller = self._call.channel.process
        return caller.organization if caller else "outside"

    def add_done_callback(self, callback: Callable[[object], object]) -> None:
        answering = asyncio.current_task()
        assert answering is not None
        answering.add_done_callback(callback)

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_pem_cert": [self._call.channel.certificate], "ssl_tls_version": [b"TLSv1.3"]}

    async def read(self) -> Any:
        data = await self._call.requests.take(self._call)
        return None if data is None else self._handler.request_deserializer(data)

    async def requests(self) -> AsyncIterator[Any]:
        while (request := await self.read()) is not None:
            yield request

    async def write(self, reply: Any) -> None:
        self._call.replies.put(self._handler.response_serializer(reply))

    async def abort(self, code: grpc.StatusCode, details: str, metadata: Any = ()) -> NoReturn:
        self._call.end(code, details, metadata)
        raise AbortError(details)


class _Line:
    """The messages of a call in one direction. It does not hold its call, so that counting references frees both."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self._on_the_way: asyncio.Queue[tuple[float, Any]] = asyncio.Queue()

    def put(self, message: object) -> None:
        self._on_the_way.put_nowait((runtime().monotonic_s() + self._network.latency_s, message))

    async def take(self, call: _Call) -> Any:
        arrival_s, message = await self._on_the_way.get()
        if (early_s := arrival_s - runtime().monotonic_s()) > 0:
            await asyncio.sleep(early_s)
        while call.is_silent:
            await asyncio.sleep(_LOOK_S)
        return message


class _Call:
    """The caller's end of a call. The last entry of `replies` is its status."""

    def __init__(self, channel: _Channel, method: str, request_serializer: _Codec, response_deserializer: _Codec):
        self.channel = channel
        self.requests = _Line(channel.network)
        self.replies = _Line(channel.network)
        self._serialize = request_serializer
        self._deserialize = response_deserializer
        self.answering: asyncio.Task[None] | None = None
        network = channel.network
        server = network.servers.get(channel.address)
        if server and network.connects(channel.process, channel.address) and channel.server_name in server.names:
            self._ends = (channel.process, server.process)
            network.calls[self] = None
            self.answering = server.process.start_task(server.answer(method, self))
        else:
            self.end(grpc.StatusCode.UNAVAILABLE, "failed to connect")

    @property
    def is_silent(self) -> bool:
        network = self.channel.network
        if not network.silent or self not in network.calls or self.channel.process is None:
            return False
        return any(end and end.organization in network.silent for end in self._ends)

    @property
    def is_paused(self) -> bool:
        return any(end and end.held is not None for end in self._ends)

    def end(self, code: grpc.StatusCode, details: str, metadata: Any = ()) -> None:
        self.channel.network.calls.pop(self, None)
        self.replies.put((code, details, metadata))
        if self.answering is not None and not self.answering.done():
            self.answering.cancel()
        self.answering = None

    def cancel(self) -> None:
        self.end(grpc.StatusCode.CANCELLED, "the caller has ended the call")

    def send(self, *requests: Any) -> Self:
        for request in requests:
            self.requests.put(self._serialize(request))
        return self

    async def write(self, request: Any) -> None:
        self.send(request)

    async def read(self) -> Any:
        reply = await self.replies.take(self)
        if isinstance(reply, bytes):
            return self._deserialize(reply)
        code, details, metadata = reply
        if code is not grpc.StatusCode.OK:
            raise AioRpcError(code, Metadata(), Metadata(*metadata or ()), details)
        return None

    async def __aiter__(self) -> AsyncIterator[Any]:
        while (reply := await self.read()) is not None:
            yield reply

    async def only_reply(self, timeout_s: float) -> Any:
        self.requests.put(None)
        deadline = asyncio.get_running_loop().call_later(timeout_s, self.end, grpc.StatusCode.DEADLINE_EXCEEDED, "late")
        try:
            return await self.read()
        finally:
            deadline.cancel()
            self.cancel()


class _Channel:
    """Stands for `grpc.aio.Channel`."""

    def __init__(self, network: Network, address: str, certificate: bytes, options: Options) -> None:
        self.process = PROCESS.get(None)
        self.server_name = dict(options)["grpc.ssl_target_name_override"]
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
        async def upload(requests: AsyncIterator[Any] | Iterable[Any], timeout: float) -> Any:
            parts = [part async for part in requests] if isinstance(requests, AsyncIterator) else requests
            return await _Call(self, method, *codecs).send(*parts).only_reply(timeout)

        return upload

    def stream_stream(self, method: str, *codecs: _Codec, **named_codecs: _Codec) -> Callable[..., Any]:
        return partial(_Call, self, method, *codecs, **named_codecs)

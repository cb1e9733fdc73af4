"""Bounds the memory, connections and time that clients can take from a server."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from http import HTTPStatus

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol

from gridaccord.member.serving.replies import json_reply


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one server."""

    body_bytes: int = 2**20
    requests: int = 128
    """Requests in progress. Further ones get the status 503."""
    connections: int = 512
    """Open connections. Further ones are closed at once."""
    client_s: float = 30.0
    """The time that a client has to send a whole request."""


class Limited:
    """Passes a request on to an application once it has arrived whole, unless it is too large or one too many."""

    def __init__(self, application: ASGIApp, limits: Limits) -> None:
        self._application, self._limits = application, limits
        self._places = asyncio.Semaphore(limits.requests)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if self._places.locked():
            return await _problem(503, "the server is busy; try again", {"Retry-After": "1"})(scope, receive, send)
        async with self._places:
            try:
                body = await self._body(Request(scope, receive))
            except ClientDisconnect:
                return None
            if body is None:
                detail = f"the content has over {self._limits.body_bytes:,} bytes; split it into several requests"
                return await _problem(413, detail, {})(scope, receive, send)
            unread: list[Message] = [{"type": "http.request", "body": body}]

            async def replay() -> Message:
                return unread.pop() if unread else await receive()

            return await self._application(scope, replay, send)

    async def _body(self, request: Request) -> bytes | None:
        if int(request.headers.get("Content-Length", 0)) > self._limits.body_bytes:
            return None
        body = bytearray()
        async for chunk in request.stream():
            body += chunk
            if len(body) > self._limits.body_bytes:
                return None
        return bytes(body)


def _problem(status: int, detail: str, headers: dict[str, str]) -> Response:
    return json_reply({"title": HTTPStatus(status).phrase, "status": status, "detail": detail}, status, headers)


def limited_protocol(limits: Limits) -> type[asyncio.Protocol]:
    """Return uvicorn's HTTP protocol with limits. By itself, it waits forever for a client that stalls."""

    class LimitedProtocol(H11Protocol):
        def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
            super().connection_made(transport)
            self._start_timer()
            if len(self.connections) > limits.connections:
                transport.abort()

        def on_response_complete(self) -> None:
            self._timer.cancel()
            self._start_timer()
            super().on_response_complete()

        def connection_lost(self, exc: Exception | None) -> None:
            self._timer.cancel()
            super().connection_lost(exc)

        def _start_timer(self) -> None:
            self._timer = self.loop.call_later(limits.client_s, self._end_if_stalled)

        def _end_if_stalled(self) -> None:
            request = self.cycle
            if request is None or request.more_body or request.response_complete or self.flow.write_paused:
                self.transport.abort()
            else:  # The client is waiting for the application.
                self._start_timer()

    return LimitedProtocol

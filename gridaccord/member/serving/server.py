"""Listens on an address, and runs an ASGI application there."""

from __future__ import annotations

import socket
import ssl
from ipaddress import ip_address
from threading import Lock
from typing import Self

import uvicorn
from starlette.types import ASGIApp

from gridaccord.member.serving.limits import Limited, Limits, limited_protocol
from gridaccord_base.errors import ConfigurationError

_GRACE_S = 5
_BACKLOG = 128


def listening_address(listen: str, *, tls: bool) -> tuple[str, int]:
    """Read the option `--listen`. Raises ConfigurationError, also if other machines could connect without TLS."""
    host, _, port = listen.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    try:
        is_loopback, number = ip_address(host).is_loopback, int(port)
    except ValueError:
        is_loopback, number = False, -1
    if not 0 <= number < 2**16:
        raise ConfigurationError(f"--listen {listen} is not an address; write it like 127.0.0.1:7300")
    if not is_loopback and not tls:
        problem = "without encryption, others in the network can read the secrets"
        raise ConfigurationError(f"--listen {listen}: {problem}; add --tls, or use a loopback address")
    return host, number


class HttpServer:
    """A server that listens from the start, and replies in `serve_forever`.

    It logs through `logging`. Only a proxy on the same machine can set the `X-Forwarded` headers.
    """

    def __init__(
        self,
        address: tuple[str, int],
        application: ASGIApp,
        tls: ssl.SSLContext | None = None,
        limits: Limits | None = None,
    ) -> None:
        """Raises OSError if the address is not available."""
        limits = limits or Limits()
        config = uvicorn.Config(
            Limited(application, limits),
            http=limited_protocol(limits),
            loop="asyncio",
            backlog=_BACKLOG,
            ws="none",
            lifespan="off",
            log_config=None,
            server_header=False,
            timeout_graceful_shutdown=_GRACE_S,
            ssl_context_factory=None if tls is None else lambda *_: tls,
        )
        self._uvicorn, self._running = uvicorn.Server(config), Lock()
        self.socket = socket.create_server(address, family=socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
        # Connections inherit this. Without it, the body of each reply waits for the acknowledgement of the headers.
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.server_address: tuple[str, int] = self.socket.getsockname()[:2]

    def serve_forever(self) -> None:
        """Reply until `shutdown`, SIGINT or SIGTERM, and finish the requests in progress."""
        with self._running:
            self._uvicorn.run([self.socket])

    def shutdown(self) -> None:
        """End `serve_forever` from another thread, and wait for that."""
        self._uvicorn.should_exit = True
        with self._running:
            pass

    def server_close(self) -> None:
        """Release the address."""
        self.socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.server_close()

"""HTTP for the OpenADR server: reads requests, checks access tokens, and sends replies."""

from __future__ import annotations

import base64
import hmac
import json
import ssl
import sys
import time
import traceback
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from gridaccord.openadr.clients import LIFETIME_S, Client, Tokens
from gridaccord.openadr.requests import Json, Problem
from gridaccord.openadr.vtn import Request, Vtn

_BODY_MAX = 2**20
_SCOPE = "read_targets read_ven_objects write_reports write_vens"


class Server(ThreadingTCPServer):
    """Serves each connection in a thread. `tls` is the folder with a node's certificate, or None for plain HTTP."""

    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, address: tuple[str, int], vtn: Vtn, clients: Mapping[str, Client], tls: Path | None) -> None:
        super().__init__(address, _Handler)
        self.vtn, self.clients, self.tokens, self.tls = vtn, clients, Tokens(), tls

    def get_request(self) -> tuple[Any, Any]:
        """Accept a connection. The certificate is read each time, so renewing it needs no restart."""
        connection, address = super().get_request()
        if self.tls is None:
            return connection, address
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.tls / "node.pem", self.tls / "node.key")
        # The handshake happens in the connection's own thread. A slow client cannot hold up others.
        return context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False), address

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Log a broken connection in one line."""
        print(f"{client_address[0]}: connection failed: {sys.exception()}", file=sys.stderr)


class _Handler(BaseHTTPRequestHandler):
    timeout = 30
    server: Server

    def do_GET(self) -> None:
        try:
            status, content = self._answer()
        except Problem as problem:
            status, content = problem.status, problem.document
        data = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Cache-Control", "no-store")
        if status == 401:
            self.send_header("WWW-Authenticate", 'Basic realm="openadr"' if "error" in content else "Bearer")
        self.end_headers()
        self.wfile.write(data)

    do_POST = do_PUT = do_DELETE = do_GET

    def _answer(self) -> tuple[int, Any]:
        body, url = self._body(), urlsplit(self.path)
        path = [unquote(part) for part in url.path.split("/") if part]
        if (self.command, path) == ("GET", ["auth", "server"]):
            scheme = self.headers.get("X-Forwarded-Proto", "https" if self.server.tls else "http")
            return 200, {"tokenURL": f"{scheme}://{self.headers.get('Host', '')}/auth/token"}
        if (self.command, path) == ("POST", ["auth", "token"]):
            return 200, self._token(body)
        name = self._client()
        client = self.server.clients[name]
        request = Request(name, client.bus, client.resources, self.command, path, parse_qs(url.query), _parsed(body))
        try:
            return self.server.vtn.answer(request)
        except Problem:
            raise
        except Exception:
            traceback.print_exc()
            raise Problem(500, "the server cannot read or write its files; its log has the reason") from None

    def _body(self) -> bytes:
        length = self.headers.get("Content-Length", "0")
        if "Transfer-Encoding" in self.headers or not (length.isascii() and length.isdecimal()):
            raise Problem(411, "the length of the content is unknown; send Content-Length")
        if len(length) > 9 or int(length) > _BODY_MAX:
            raise Problem(413, f"the content has over {_BODY_MAX:,} bytes; split it into several requests")
        return self.rfile.read(int(length))

    def _client(self) -> str:
        """Return the name of the client that sent the request. Raises Problem if it has no valid access token."""
        scheme, _, token = self.headers.get("Authorization", "").partition(" ")
        name = self.server.tokens.client(token.strip(), time.time()) if scheme.lower() == "bearer" else None
        if name is None:
            raise Problem(401, "the access token is missing, wrong or too old; get a new one from /auth/token")
        return name

    def _token(self, body: bytes) -> Json:
        """Check the client's secret from the form or the Authorization header, and return a token. Raises Problem."""
        form = {name: values[0] for name, values in parse_qs(body.decode(errors="replace")).items()}
        if form.get("grant_type") != "client_credentials":
            raise Problem(400, "grant_type must be client_credentials", "unsupported_grant_type")
        name, secret = form.get("client_id", ""), form.get("client_secret", "")
        scheme, _, credentials = self.headers.get("Authorization", "").partition(" ")
        if scheme.lower() == "basic":
            name, secret = _basic(credentials)
        known = self.server.clients.get(name)
        if known is None or not hmac.compare_digest(known.secret.encode(), secret.encode()):
            raise Problem(401, "the client is unknown, or its secret is wrong", "invalid_client")
        token = self.server.tokens.issue(name, time.time())
        return {"access_token": token, "token_type": "Bearer", "expires_in": LIFETIME_S, "scope": _SCOPE}


def _basic(credentials: str) -> tuple[str, str]:
    try:
        name, _, secret = base64.b64decode(credentials, validate=True).decode().partition(":")
    except ValueError:
        return "", ""
    return unquote(name), unquote(secret)


def _parsed(body: bytes) -> object:
    try:
        return json.loads(body) if body else None
    except (ValueError, RecursionError):
        raise Problem(400, "the content is not JSON") from None

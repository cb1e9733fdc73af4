"""HTTP for the OpenADR server: reads requests, checks access tokens, and sends replies."""

from __future__ import annotations

import base64
import hmac
import json
import logging
import time
from collections.abc import Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request as HttpRequest
from starlette.responses import Response
from starlette.routing import request_response

from gridaccord.member.openadr.clients import LIFETIME_S, Client, Tokens
from gridaccord.member.openadr.requests import Json, Problem
from gridaccord.member.openadr.vtn import Request, Vtn
from gridaccord.member.serving.server import HttpServer
from gridaccord.member.serving.tls import renewing_context
from gridaccord_base.json_text import json_text

_SCOPE = "read_targets read_ven_objects write_reports write_vens"


class Server(HttpServer):
    """The OpenADR server. `tls` is the folder with a node's certificate, or None for plain HTTP.

    `public_url` is the address at which clients reach a proxy in front of it.
    """

    def __init__(
        self,
        address: tuple[str, int],
        vtn: Vtn,
        clients: Mapping[str, Client],
        tls: Path | None,
        tokens: Tokens | None = None,
        public_url: str = "",
    ) -> None:
        context = None if tls is None else renewing_context(tls / "node.pem", tls / "node.key")
        super().__init__(address, request_response(self._reply), context)
        self.vtn = vtn
        self.clients = clients
        self.tokens = tokens or Tokens()
        self._public_url, self._prefix = public_url.rstrip("/"), _parts(urlsplit(public_url).path.encode())

    async def _reply(self, http: HttpRequest) -> Response:
        try:
            status, content = await run_in_threadpool(self._answer, http, await http.body())
        except Problem as problem:
            status, content = problem.status.value, problem.document
        headers = {"Cache-Control": "no-store"}
        if status == 401:
            headers["WWW-Authenticate"] = 'Basic realm="openadr"' if "error" in content else "Bearer"
        return Response(json_text(content), status, headers, "application/json")

    def _answer(self, http: HttpRequest, body: bytes) -> tuple[int, Any]:
        path = _parts(http.scope["raw_path"])
        if path[: len(self._prefix)] == self._prefix:  # Some proxies remove the path of the public address.
            del path[: len(self._prefix)]
        authorization = http.headers.get("Authorization", "")
        if (http.method, path) == ("GET", ["auth", "server"]):
            return 200, {"tokenURL": f"{self._public_url or _origin(http)}/auth/token"}
        if (http.method, path) == ("POST", ["auth", "token"]):
            return 200, self._token(authorization, body)
        name = self._client(authorization)
        client = self.clients[name]
        query = _form(http.scope["query_string"])
        request = Request(name, client.bus, client.resources, http.method, path, query, _parsed(body), client.setpoints)
        try:
            return self.vtn.answer(request)
        except Problem:
            raise
        except Exception:
            logging.getLogger(__name__).exception("a request from %s failed", http.client)
            raise Problem(500, "the server cannot read or write its files; its log has the reason") from None

    def _client(self, authorization: str) -> str:
        """Return the name of the client that sent the request. Raises Problem if it has no valid access token."""
        scheme, _, token = authorization.partition(" ")
        name = self.tokens.client(token.strip(), time.time()) if scheme.lower() == "bearer" else None
        if name is None or name not in self.clients:
            raise Problem(401, "the access token is missing, wrong or too old; get a new one from /auth/token")
        return name

    def _token(self, authorization: str, body: bytes) -> Json:
        """Check the client's secret from the form or the Authorization header, and return a token. Raises Problem."""
        form = {name: values[0] for name, values in _form(body).items()}
        if form.get("grant_type") != "client_credentials":
            raise Problem(400, "grant_type must be client_credentials", "unsupported_grant_type")
        name, secret = form.get("client_id", ""), form.get("client_secret", "")
        scheme, _, credentials = authorization.partition(" ")
        if scheme.lower() == "basic":
            name, secret = _basic(credentials)
        known = self.clients.get(name)
        if known is None or not hmac.compare_digest(known.secret.encode(), secret.encode()):
            raise Problem(401, "the client is unknown, or its secret is wrong", "invalid_client")
        token = self.tokens.issue(name, time.time())
        return {"access_token": token, "token_type": "Bearer", "expires_in": LIFETIME_S, "scope": _SCOPE}


def _form(encoded: bytes) -> dict[str, list[str]]:
    try:
        return parse_qs(encoded.decode())
    except UnicodeDecodeError:
        raise Problem(400, "the parameters are not UTF-8 text") from None


def _parts(path: bytes) -> list[str]:
    return [unquote(part) for part in path.split(b"/") if part]


def _origin(http: HttpRequest) -> str:
    """Return the address that a client has used. Only one on this machine may lack TLS, whatever a proxy says."""
    host = http.headers.get("Host", "")
    return f"{http.scope['scheme'] if is_local(f'//{host}') else 'https'}://{host}"


def is_local(url: str) -> bool:
    """Return whether a URL names the machine of whoever uses it."""
    try:
        host = urlsplit(url).hostname or ""
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False


def _basic(credentials: str) -> tuple[str, str]:
    try:
        name, _, secret = base64.b64decode(credentials, validate=True).decode().partition(":")
    except ValueError:
        return "", ""
    return unquote(name), unquote(secret)


def _parsed(body: bytes) -> object:
    try:
        return json.loads(body) if body else None
    except ValueError, RecursionError:
        raise Problem(400, "the content is not JSON") from None

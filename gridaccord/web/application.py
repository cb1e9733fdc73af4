"""The routes of `gridaccord web`, who may use them, and how much work they may cause.

One thread reads the ledgers. All visitors share one summary of the market, and all operators one status. Lookups of
blocks and requests of customers each have a share of the thread's time, so that neither can crowd out the other or the
node. Requests beyond a share are refused at once. A second thread records consent, which is all that the server writes.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from importlib.resources import files

from cachetools import LRUCache
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route
from starlette.types import Message, Receive, Scope, Send

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import Rejected
from coordinator.node.network.access import Bucket
from coordinator.node.setup.errors import PeerRefused
from gridaccord.member.serving.limits import Limits
from gridaccord.member.serving.replies import json_reply
from gridaccord.web import blocks, operators
from gridaccord.web.customers import Customers
from gridaccord.web.funds import Funds
from gridaccord.web.grid import Grid
from gridaccord.web.holders import Recording
from gridaccord.web.ledgers import Folder
from gridaccord.web.market import Market
from gridaccord.web.tariffs import FORMULAS
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text

LIMITS = Limits(body_bytes=4096, client_s=10.0)
REQUESTS_PER_S, REQUESTS_BURST = 300, 600
"""The limit for each client address."""
_PAGES = {
    "market": (),
    "block": (),
    "account": ("own", "link", "templates", "words", "owing"),
    "customer": ("own", "regions", "templates", "words"),
    "shared": ("own", "link"),
    "operator": (),
    "verify": (),
}
"""The pages, with the scripts that each needs before its own. The market has the path /."""
_FROM_REPORT = ("style.css", "values.js", "charts.js")
_TYPES = {"css": "text/css", "js": "text/javascript", "py": "text/plain"}
_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; style-src-attr 'unsafe-inline'; img-src data:;"
    " connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_HEADERS = (
    (b"content-security-policy", _POLICY.encode()),
    (b"x-content-type-options", b"nosniff"),
    (b"referrer-policy", b"no-referrer"),
    (b"cache-control", b"no-store"),
)
_RETRY = {"Retry-After": "1"}
_FRESH_S, _COST_OF_MISTAKE = 1.0, 10


class Share:
    """A share of the time of the thread that reads the ledgers."""

    def __init__(self, thread: ThreadPoolExecutor, share: float, burst_s: float = 5.0, waiting_max: int = 16) -> None:
        self._thread, self._time = thread, Bucket(share, burst_s)
        self._places = asyncio.Semaphore(waiting_max)

    async def run[T](self, work: Callable[..., T], *arguments: object) -> T:
        """Return the result of the work. Raises HTTPException if the share is used up, or too much work waits."""
        if self._places.locked() or self._time.take(0):
            raise HTTPException(429, "the server is busy; try again", _RETRY)
        used_s = 0.0

        def timed() -> T:
            nonlocal used_s
            began_s = time.thread_time()
            try:
                return work(*arguments)
            finally:
                used_s = time.thread_time() - began_s

        async with self._places:
            try:
                return await asyncio.get_running_loop().run_in_executor(self._thread, timed)
            finally:
                self._time.take(used_s)


class _Recent:
    """An answer that all callers share. While a new one is being made, callers get the previous one."""

    def __init__(self, make: Callable[[], Awaitable[object]]) -> None:
        self._make, self._making = make, asyncio.Lock()
        self._body, self._until_s = b"", 0.0

    async def response(self, request: Request) -> Response:
        if not (self._body and self._making.locked()):
            async with self._making:
                if time.monotonic() >= self._until_s:
                    await self._refresh()
        if not self._body:
            raise HTTPException(503, "the ledgers cannot be read now; the server's log has the reason", _RETRY)
        return Response(self._body, media_type="application/json")

    async def _refresh(self) -> None:
        began_s = time.monotonic()
        try:
            self._body = bytes(json_reply(await self._make()).body)
        except GridAccordError:
            self._body = b""
            raise
        finally:  # An answer that takes long to make is kept longer.
            self._until_s = time.monotonic() + _FRESH_S + min(10.0, 4 * (time.monotonic() - began_s))


class Site:
    """The ASGI application. `token` is the operator's secret. If `hosts` is not empty, it answers only these names."""

    def __init__(self, folder: Folder, token: str, hosts: Sequence[str] = ()) -> None:
        self._folder, self._token, self._hosts = folder, f"Bearer {token}".encode(), {one.lower() for one in hosts}
        self._thread = ThreadPoolExecutor(1, "ledgers")
        self._writer, self._places_to_record = ThreadPoolExecutor(1, "consent"), asyncio.Semaphore(8)
        self._public, self._private = Share(self._thread, 0.05), Share(self._thread, 0.25)
        self._market, self._customers = Market(folder), Customers(folder)
        self._grid = Grid(folder)
        self._funds = Funds(folder)
        self._clients: LRUCache[str, Bucket] = LRUCache(4096)
        self._recent_market, self._recent_status = _Recent(self._market_now), _Recent(self._status_now)
        routes = [
            Route("/api/market", self._recent_market.response),
            Route("/api/challenge", self._challenge),
            Route("/api/blocks/{digest}", self._block_by_hash),
            Route("/api/chains/{chain}/blocks/{height}", self._block_at),
            Route("/api/chains/{chain}/checkpoint", self._checkpoint),
            Route("/api/chains/{chain}/own/{subject}", self._own, methods=["POST"]),
            Route("/api/operator", self._operator),
            *_fixed_routes(),
        ]
        expected = (HTTPException, GridAccordError)
        self._routed = Starlette(routes=routes, exception_handlers=dict.fromkeys(expected, _explain))

    def close(self) -> None:
        """End the threads that use the ledgers."""
        self._thread.shutdown()
        self._writer.shutdown()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope)
        address = request.client.host if request.client else ""
        calls = self._clients.setdefault(address, Bucket(REQUESTS_PER_S, REQUESTS_BURST))

        async def with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                if message["status"] in (400, 401, 403, 404):  # Else strangers could use up the customers' share.
                    calls.take(_COST_OF_MISTAKE)
                message["headers"] = [*message["headers"], *_HEADERS]
            await send(message)

        await (self._refusal(request, calls) or self._routed)(scope, receive, with_headers)

    def _refusal(self, request: Request, calls: Bucket) -> Response | None:
        if calls.take():
            calls.give_back()
            return _problem(429, "too many requests from this address; try again", _RETRY)
        host = request.headers.get("Host", "").lower()
        # Otherwise a foreign page could point its own name at the loopback address, and read the answers.
        if self._hosts and host not in self._hosts and host.rpartition(":")[0] not in self._hosts:
            return _problem(421, "this server does not have this name; its operator can add it with --name")
        return None

    async def _market_now(self) -> object:
        document = await asyncio.get_running_loop().run_in_executor(self._thread, self._market.document)
        return document | {"audience": self._customers.audience.hex(), "now_ms": time.time_ns() // 10**6}

    async def _challenge(self, request: Request) -> Response:
        """Return what a page signs with each request. Unlike the summary of the market, this is never old."""
        return json_reply({"audience": self._customers.audience.hex(), "now_s": int(time.time())})

    async def _status_now(self) -> object:
        def read_ledgers() -> dict[str, object]:
            figures = {"grid": self._grid.document(time.time()), "funds": self._funds.document()}
            return operators.metering(self._folder) | figures

        stored = await asyncio.get_running_loop().run_in_executor(self._thread, read_ledgers)
        return stored | await operators.health(self._folder)

    async def _block_by_hash(self, request: Request) -> Response:
        return json_reply(await self._public.run(blocks.block_by_hash, self._folder, request.path_params["digest"]))

    async def _block_at(self, request: Request) -> Response:
        chain, height = request.path_params["chain"], request.path_params["height"]
        if not (height.isascii() and height.isdecimal() and len(height) <= 18):
            raise HTTPException(400, "the height of a block is a whole number, such as 120")
        return json_reply(await self._public.run(blocks.block_at, self._folder, chain, int(height)))

    async def _checkpoint(self, request: Request) -> Response:
        return PlainTextResponse(await self._public.run(blocks.checkpoint, self._folder, request.path_params["chain"]))

    async def _own(self, request: Request) -> Response:
        asked = request.path_params["chain"], request.path_params["subject"], await request.body()
        answer = await self._private.run(self._customers.answer, *asked)
        if not isinstance(answer, Recording):
            return json_reply(answer)
        if self._places_to_record.locked():
            raise HTTPException(429, "the server is busy; try again", _RETRY)
        async with self._places_to_record:
            try:
                await asyncio.get_running_loop().run_in_executor(self._writer, answer.record)
            except (GridAccordError, OSError) as error:
                logging.getLogger(__name__).error("%s", error)
                # Without Retry-After: the act may be final all the same.
                raise HTTPException(503, "the ledger has not confirmed this; load the page again, and check") from None
        return json_reply({})

    async def _operator(self, request: Request) -> Response:
        if not secrets.compare_digest(request.headers.get("Authorization", "").encode(), self._token):
            raise HTTPException(401, "the token is missing or wrong", {"WWW-Authenticate": "Bearer"})
        return await self._recent_status.response(request)


def _fixed_routes() -> list[Route]:
    """Return the routes of the pages, scripts and styles. No path of a request ever reaches the file system."""
    here, report = files("gridaccord.web"), files("gridaccord.report")
    shell = here.joinpath("shell.html").read_text(encoding="utf-8")
    routes = [_fixed("/templates.js", f"const TEMPLATES = new Map({json_text(FORMULAS)});", _TYPES["js"])]
    for name, scripts in _PAGES.items():
        page = shell.replace("{{page}}", name).replace("{{main}}", here.joinpath(f"{name}.html").read_text("utf-8"))
        page = page.replace("{{scripts}}", "".join(f'<script src="{one}.js"></script>' for one in (*scripts, name)))
        routes.append(_fixed("/" if name == "market" else f"/{name}", page, "text/html"))
    own = ("web.css", *(file.name for file in here.iterdir() if file.name.endswith(".js")))
    verifiers = (files("gridaccord.audit"), ("verify.py", "proof.js"))
    for folder, names in ((report, _FROM_REPORT), (here, own), verifiers):
        for name in names:
            routes.append(_fixed(f"/{name}", folder.joinpath(name).read_text("utf-8"), _TYPES[name.partition(".")[2]]))
    return routes


def _fixed(path: str, text: str, media_type: str) -> Route:
    content = text.encode()

    async def answer(request: Request) -> Response:
        return Response(content, media_type=media_type)

    return Route(path, answer)


async def _explain(request: Request, error: Exception) -> Response:
    if isinstance(error, HTTPException):
        return _problem(error.status_code, error.detail, dict(error.headers or {}))
    if isinstance(error, Rejected):
        return _problem(403, error.detail)
    if isinstance(error, PeerRefused | DecodeError):
        return _problem(403 if isinstance(error, PeerRefused) else 400, str(error))
    logging.getLogger(__name__).error("%s", error)  # The message has paths of this machine.
    return _problem(503, "the ledgers cannot be read now; the server's log has the reason", _RETRY)


def _problem(status: int, detail: str, headers: dict[str, str] | None = None) -> Response:
    return json_reply({"status": status, "detail": detail}, status, headers)

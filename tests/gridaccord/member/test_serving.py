"""The HTTP server keeps to its limits, and goes on serving."""

import asyncio
import socket
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from threading import Thread

import pytest
from starlette.responses import Response
from starlette.routing import request_response

from gridaccord.member.serving.limits import Limits
from gridaccord.member.serving.server import HttpServer

UNFINISHED = b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n"


async def echo(request):
    await asyncio.sleep(float(request.query_params.get("work_s", 0)))
    return Response(await request.body())


@contextmanager
def serving(**limits):
    with HttpServer(("127.0.0.1", 0), request_response(echo), limits=Limits(**limits)) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield server.server_address
        finally:
            server.shutdown()


def post(address, body, path="/"):
    with closing(HTTPConnection(*address, timeout=20)) as connection:
        connection.request("POST", path, body)
        reply = connection.getresponse()
        return reply.status, reply.read()


def test_the_size_of_a_request_is_limited_with_and_without_a_stated_length():
    with serving(body_bytes=4) as address:
        assert post(address, b"12345")[0] == post(address, iter([b"123", b"45"]))[0] == 413
        assert post(address, b"1234") == post(address, iter([b"12", b"34"])) == (200, b"1234")


def test_a_busy_server_says_so_and_recovers():
    with serving(requests=1) as address, socket.create_connection(address, 20) as first:
        first.sendall(UNFINISHED)
        assert b" 100 " in first.recv(100)
        assert post(address, b"")[0] == 503
        first.sendall(b"x")
        assert b" 200 " in first.recv(100)
        assert post(address, b"")[0] == 200


def test_a_connection_too_many_is_closed():
    with (
        serving(connections=1) as address,
        socket.create_connection(address),
        socket.create_connection(address, 20) as second,
    ):
        assert second.recv(1) == b""


@pytest.mark.slow
def test_stalled_clients_are_dropped_but_slow_work_is_not():
    with serving(client_s=1) as address:
        stalled = {sent: socket.create_connection(address, 20) for sent in (b"", b"GET / HT", UNFINISHED)}
        for sent, connection in stalled.items():
            connection.sendall(sent)
        assert post(address, b"x", "/?work_s=1.2") == (200, b"x")
        for connection in stalled.values():
            with connection:
                assert b" 200 " not in connection.makefile("rb").read()

"""Attacks on one of four nodes: its memory stays limited, it gives reasons for refusals, and the chain finalizes."""

from __future__ import annotations

import asyncio
import datetime
import json
import os
import signal
import ssl
import struct
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from benchmarks.cluster import Cluster
from coordinator.consensus.signing import Ed25519Signer
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.storage.keys import load_key
from coordinator.node.network.access import CONNECT, SUBMIT
from coordinator.node.network.client import Client
from coordinator.node.setup.errors import CallFailed, PeerRefused
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import (
    ANY_NODE,
    Role,
    check_answer,
    issue,
    load_authority,
    make_revocations,
    read_identity,
)
from protos.gridaccord.v1 import service_pb2 as pb

pytestmark = pytest.mark.slow

VICTIM = "alpha"
CONNECTED_WITHIN_S = 60
CONNECTIONS = 1_000
CONNECTIONS_BYTES_MAX = 192 * 2**20
"""Memory limit for 1,000 connections: 75 KiB for one with TLS (measured), and memory kept by the allocator."""
GROWTH_MAX = 48 * 2**20
"""Memory limit for the other attacks."""
RESETS = 40_000
"""Calls on each connection."""
BACKLOG_MAX = 96 * 2**20
"""Memory limit for these calls. On a busy machine, up to a few thousand of them wait, and have taken 50 MiB."""
PAYMENT_MAX_S = 20.0
NO_MESSAGE = "the request is not a valid message for this method"


def resident_bytes(cluster: Cluster, name: str = VICTIM) -> int:
    """Return the resident memory of a node's process."""
    lines = Path(f"/proc/{cluster.processes[name].pid}/status").read_text(encoding="ascii").splitlines()
    (kib,) = (line.split()[1] for line in lines if line.startswith("VmRSS"))
    return int(kib) * 1024


def files_of(cluster: Cluster) -> int:
    """Return the number of the victim's open files, including connections."""
    return len(os.listdir(f"/proc/{cluster.processes[VICTIM].pid}/fd"))


async def next_sequence(cluster: Cluster) -> int:
    async with cluster.client("beta", "auditor") as client:
        request = pb.ParticipantRequest(chain_id=cluster.chain_id, participant="gamma")
        return int((await client.call("GetParticipant", request)).next_sequence)


@asynccontextmanager
async def payments_continue(cluster: Cluster) -> AsyncIterator[None]:
    """Submit payments through another node all the time, and check that none takes long."""
    stop, seconds = asyncio.Event(), list[float]()
    sequence = await next_sequence(cluster)

    async def pay() -> None:
        async with cluster.client("beta") as client:
            while not stop.is_set() or not seconds:
                started = time.monotonic()
                transfer = cluster.transfer("gamma", sequence + len(seconds), "beta")
                reply = await client.call("Submit", cluster.request(transfer), 60.0)
                assert reply.code == ""
                seconds.append(time.monotonic() - started)

    paying = asyncio.create_task(pay())
    try:
        yield
    finally:
        stop.set()
        await paying
    print(f"{len(seconds)} payments, the slowest {max(seconds):.3f} s")
    assert max(seconds) < PAYMENT_MAX_S
    # The victim keeps up with the chain.
    height = (await status(cluster, "beta")).chains[0].height
    await cluster.wait_until(lambda chain: chain.height >= height, (VICTIM,), 60.0)


async def status(cluster: Cluster, name: str = VICTIM) -> Any:
    async with cluster.client(name, "auditor") as client:
        return await client.call("GetStatus", pb.StatusRequest(), 30.0)


def tls(cluster: Cluster) -> ssl.SSLContext:
    """Return a TLS context with a certificate that may submit transactions."""
    folder = cluster.home(VICTIM) / "tls"
    context = ssl.create_default_context(cafile=str(folder / "authority.pem"))
    context.load_cert_chain(folder / "gateway.pem", folder / "gateway.key")
    context.set_alpn_protocols(["h2"])
    return context


# Raw HTTP/2, because no client library behaves this badly.
_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RESET, _SETTINGS, _END_HEADERS = 0, 1, 3, 4, 4


def frame(kind: int, stream: int, payload: bytes, flags: int = 0) -> bytes:
    return struct.pack(">I", len(payload))[1:] + bytes((kind, flags)) + struct.pack(">I", stream) + payload


def call_headers(stream: int, path: str) -> bytes:
    """Return the HEADERS frame of a call. Each header is a literal without indexing or compression."""
    fields = {
        ":method": "POST",
        ":scheme": "https",
        ":path": path,
        ":authority": ANY_NODE,
        "te": "trailers",
        "content-type": "application/grpc",
    }
    block = b"".join(
        bytes((0, len(name))) + name.encode() + bytes((len(value),)) + value.encode() for name, value in fields.items()
    )
    return frame(_HEADERS, stream, block, _END_HEADERS)


_PING, _ACK = 6, 1
_ANSWERING = set()


async def answer_pings(reader, writer):
    """Keep a connection alive, as an attacker would. The node drops those that leave a ping unanswered."""
    with suppress(asyncio.IncompleteReadError, OSError):
        while True:
            head = await reader.readexactly(9)
            payload = await reader.readexactly(int.from_bytes(head[:3], "big"))
            if head[3:5] == bytes([_PING, 0]):
                writer.write(frame(_PING, 0, payload, _ACK))
            elif head[3:5] == bytes([_SETTINGS, 0]):
                writer.write(frame(_SETTINGS, 0, b"", _ACK))


async def open_tls(cluster: Cluster, context: ssl.SSLContext, stays: bool = False) -> asyncio.StreamWriter:
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", cluster.ports[VICTIM], ssl=context, server_hostname=ANY_NODE, ssl_handshake_timeout=60
    )
    writer.write(_PREFACE + frame(_SETTINGS, 0, b""))
    if stays:
        _ANSWERING.add(task := asyncio.create_task(answer_pings(reader, writer)))
        task.add_done_callback(_ANSWERING.discard)
    return writer


async def open_tcp(cluster: Cluster) -> asyncio.StreamWriter:
    return (await asyncio.open_connection("127.0.0.1", cluster.ports[VICTIM]))[1]


@pytest.mark.processes
def test_slow_senders_and_readers_do_not_delay_others(quartet: Cluster) -> None:
    """200 calls send their request byte by byte and never finish it, and 100 streams of blocks are not read."""

    async def dribble(writer: asyncio.StreamWriter, streams: range) -> None:
        promised = b"\0" + struct.pack(">I", 1_000)
        for stream in streams:
            writer.write(call_headers(stream, SUBMIT) + frame(_DATA, stream, promised))
        for _ in range(10):
            for stream in streams:
                writer.write(frame(_DATA, stream, b"x"))
            await writer.drain()
            await asyncio.sleep(0.2)

    async def scenario() -> None:
        before = resident_bytes(quartet)
        async with payments_continue(quartet), quartet.client(VICTIM, "auditor") as reader:
            request = pb.StreamRequest(chain_id=quartet.chain_id, from_height=1)
            unread = [reader.stream(request) for _ in range(100)]
            for stream in unread:
                await anext(stream)
            writers = [await open_tls(quartet, tls(quartet)) for _ in range(4)]
            await asyncio.gather(*(dribble(writer, range(1, 101, 2)) for writer in writers))
            assert (await status(quartet)).node == VICTIM
            grown = resident_bytes(quartet) - before
            for writer in writers:
                writer.transport.abort()
            for stream in unread:
                await stream.aclose()
        print(f"grown by {grown >> 20} MiB")
        assert grown < GROWTH_MAX

    asyncio.run(scenario())


@pytest.mark.processes
def test_calls_that_are_cancelled_at_once_do_not_delay_others(quartet: Cluster) -> None:
    """Four connections begin calls and reset them ("rapid reset"), thousands of them a second."""

    async def attack(writer: asyncio.StreamWriter) -> None:
        for stream in range(1, 2 * RESETS, 200):
            cancelled = range(stream, stream + 200, 2)
            writer.write(b"".join(call_headers(at, SUBMIT) + frame(_RESET, at, bytes(4)) for at in cancelled))
            await writer.drain()
            await asyncio.sleep(0.01)
        writer.transport.abort()

    async def scenario() -> None:
        before, context = resident_bytes(quartet), tls(quartet)
        async with payments_continue(quartet):
            writers = [await open_tls(quartet, context, stays=True) for _ in range(4)]
            await asyncio.gather(*map(attack, writers))
            # On a busy machine gRPC cancels new calls while too many wait, so a client may have to try again.
            await quartet.wait_until(lambda chain: chain.may_vote, (VICTIM,))
        assert resident_bytes(quartet) - before < BACKLOG_MAX

    asyncio.run(scenario())


@pytest.mark.processes
def test_a_peer_that_never_reads_uses_limited_memory_on_other_nodes(quartet: Cluster) -> None:
    """The peer's process is paused and its streams stay open. The others queue messages for it, and then drop them."""
    pid = quartet.processes["delta"].pid

    async def scenario() -> None:
        before = resident_bytes(quartet)
        os.kill(pid, signal.SIGSTOP)
        try:
            async with payments_continue(quartet):
                await asyncio.sleep(2.0)
            assert resident_bytes(quartet) - before < GROWTH_MAX
        finally:
            os.kill(pid, signal.SIGCONT)
        height = (await status(quartet)).chains[0].height
        await quartet.wait_until(lambda chain: chain.height >= height and chain.may_vote, ("delta",), 60.0)

    asyncio.run(scenario())


async def refused(cluster: Cluster, who: str, method: str, data: bytes) -> grpc.aio.AioRpcError:
    """Call a method with these bytes, and return the error."""
    mine = Home(cluster.home(VICTIM)).credentials(who)
    credentials = grpc.ssl_channel_credentials(mine.authority, mine.key, mine.certificate)
    options = (("grpc.ssl_target_name_override", ANY_NODE), ("grpc.max_send_message_length", -1))
    async with grpc.aio.secure_channel(f"127.0.0.1:{cluster.ports[VICTIM]}", credentials, options=options) as channel:
        call: Any = channel.unary_unary(method)
        with pytest.raises(grpc.aio.AioRpcError) as failed:
            await call(data, timeout=20)
    return failed.value


@pytest.mark.processes
def test_invalid_messages_and_unknown_methods_are_refused(quartet: Cluster) -> None:
    async def scenario() -> None:
        broken = b"\x0a\xff\xff\xff\xff\x0fgarbage"
        for who, method in (("gateway", "Submit"), ("gateway", "SubmitReadings"), ("auditor", "StreamBlocks")):
            ended = await refused(quartet, who, f"/gridaccord.v1.Ledger/{method}", broken)
            assert (ended.code(), ended.details()) == (grpc.StatusCode.INVALID_ARGUMENT, NO_MESSAGE)
        unknown = await refused(quartet, "gateway", "/gridaccord.v1.Ledger/Shutdown", b"")
        assert unknown.code() is grpc.StatusCode.UNIMPLEMENTED
        tail = pb.SubmitRequest(chain_id=quartet.chain_id, transaction=os.urandom(500)).SerializeToString()
        assert (await refused(quartet, "gateway", SUBMIT, tail)).code() is grpc.StatusCode.FAILED_PRECONDITION
        assert (await status(quartet)).node == VICTIM

    asyncio.run(scenario())


@pytest.mark.processes
def test_many_refusals_write_a_limited_log(quartet: Cluster) -> None:
    def lines() -> list[dict[str, Any]]:
        return [json.loads(line) for line in quartet.log(VICTIM).splitlines() if '"event": "refused"' in line]

    async def scenario() -> None:
        async with quartet.client(VICTIM, "auditor") as client:

            async def submit() -> None:
                with pytest.raises(CallFailed, match="permission_denied"):
                    await client.call("Submit", pb.SubmitRequest(chain_id=quartet.chain_id), 60.0)

            for _ in range(10):
                await asyncio.gather(*(submit() for _ in range(100)))

    before = len(lines())
    started_s = time.monotonic()
    asyncio.run(scenario())
    assert 0 < len(lines()) - before <= 201 + 10 * (time.monotonic() - started_s), "a burst of 200, and 10 a second"


@pytest.mark.processes
def test_a_repeated_transaction_is_executed_once(quartet: Cluster) -> None:
    async def scenario() -> None:
        sequence = await next_sequence(quartet)
        signed = quartet.transfer("gamma", sequence, "beta")
        async with quartet.client(VICTIM) as client:
            reply = await client.call("Submit", quartet.request(signed), 60.0)
            assert reply.code == ""
            for _ in range(3):
                with pytest.raises(
                    CallFailed, match=f"number {sequence} .*; the next number for gamma is {sequence + 1}"
                ):
                    await client.call("Submit", quartet.request(signed))
            with pytest.raises(CallFailed, match="is not on this node"):
                await client.call("Submit", pb.SubmitRequest(chain_id=bytes(32), transaction=signed.encoded))
        await quartet.wait_until(lambda chain: chain.height >= reply.height, ("beta",), 60.0)
        assert await next_sequence(quartet) == sequence + 1

    asyncio.run(scenario())


@pytest.mark.processes
def test_a_stream_of_blocks_ends_when_its_certificate_is_revoked(quartet: Cluster) -> None:
    """Regression: the certificate was checked only when the stream began."""
    folder, now = quartet.folder / "authority", datetime.datetime.now(datetime.UTC)
    authority = load_authority((folder / "authority.key").read_bytes(), (folder / "authority.pem").read_bytes())
    mine = issue(authority, Ed25519Signer(bytes(range(32))), "mallory", "mallory", (Role.AUDITOR,), now, 1)
    revoked = make_revocations(authority, [read_identity(mine.certificate, mine.authority).serial], now)

    async def scenario() -> None:
        async with asyncio.timeout(30), Client(f"127.0.0.1:{quartet.ports[VICTIM]}", mine) as client:
            blocks = client.stream(pb.StreamRequest(chain_id=quartet.chain_id, from_height=1))
            assert (await anext(blocks)).block
            (quartet.home(VICTIM) / "tls" / "revoked.pem").write_bytes(revoked)
            async for _ in blocks:
                pass

    with pytest.raises(CallFailed, match="of mallory is revoked"):
        asyncio.run(scenario())


CHUNK = pb.Chunk(chain_id=bytes(32), digest=bytes(32), size=2**31, data=b"x")
GAP = pb.Chunk(chain_id=bytes(32), digest=bytes(32), size=100, offset=7, data=b"x")
HOSTILE_FRAMES = (
    (bytes(3 * 2**20), grpc.StatusCode.RESOURCE_EXHAUSTED, "larger than max"),
    (b"\x0a\xff\xff\xff\xff\x0fgarbage", grpc.StatusCode.INVALID_ARGUMENT, "the peer sent bytes that are not a frame"),
    (pb.Frame(chunk=CHUNK).SerializeToString(), grpc.StatusCode.INVALID_ARGUMENT, "a message of 2147483648 bytes"),
    (
        pb.Frame(chunk=GAP).SerializeToString(),
        grpc.StatusCode.INVALID_ARGUMENT,
        "parts of a long message are not in order",
    ),
)
BARRED = "broke the protocol on its last stream"


def open_stream(channel: grpc.Channel, *frames: bytes) -> Any:
    """Send a challenge and frames, and keep the stream open until the node or the caller ends it.

    The channel is synchronous. If a write fails, `grpc.aio` reports INTERNAL instead of the node's refusal.
    """
    ended = threading.Event()

    def requests() -> Iterator[bytes]:
        yield pb.Frame(challenge=pb.Challenge(nonce=bytes(32))).SerializeToString()
        yield from frames
        ended.wait()

    stream: Any = channel.stream_stream(CONNECT)(requests(), timeout=60)
    stream.add_done_callback(lambda _: ended.set())
    return stream


def send_as_peer(cluster: Cluster, dialer: str, dialed: str, data: bytes) -> tuple[grpc.StatusCode, str]:
    """Open a stream as the real peer would, send bytes, and return how the stream ends."""
    with peer_channel(cluster, dialer, dialed, grpc.secure_channel) as channel:
        stream = open_stream(channel, data)
        with pytest.raises(grpc.RpcError):
            list(stream)
        return stream.code(), stream.details()


@pytest.mark.processes
def test_invalid_frames_end_the_stream_and_the_peer_must_wait(quartet: Cluster) -> None:
    """The peer must wait 1, 2 and then 4 seconds. The first frame does not count, because gRPC itself refuses it."""
    dialer, dialed = dialed_by(quartet)
    asyncio.run(quartet.connected(dialed, CONNECTED_WITHIN_S))
    os.kill(quartet.processes[dialer].pid, signal.SIGSTOP)  # Otherwise the real peer takes its stream back.
    try:
        for barred_s, (data, code, reason) in zip((0, 0, 1, 2), HOSTILE_FRAMES, strict=True):
            time.sleep(barred_s)
            ended = send_as_peer(quartet, dialer, dialed, data)
            assert ended[0] is code
            assert reason in ended[1]
        assert BARRED in send_as_peer(quartet, dialer, dialed, b"")[1]
    finally:
        os.kill(quartet.processes[dialer].pid, signal.SIGCONT)
    asyncio.run(quartet.connected(dialed, CONNECTED_WITHIN_S))
    log = quartet.log(dialed)
    for reason in (*(reason for _, _, reason in HOSTILE_FRAMES[1:]), BARRED):
        assert reason in log


@pytest.mark.processes
def test_a_peer_that_floods_a_node_with_invalid_transactions_delays_nobody(quartet: Cluster) -> None:
    """The peer sends 200 MiB of transactions as fast as the node reads them. All of them have wrong signatures."""
    dialed = dialed_by(quartet)[1]
    dialer = next(name for name in ("gamma", "delta") if name != dialed)
    stranger, junk = Ed25519Signer(bytes(32)), Transaction("gamma", 10**6, 10**9, "transfer", bytes(2**20 - 200))

    async def flood() -> int:
        sequence, peak = await next_sequence(quartet), 0
        async with peer_channel(quartet, dialer, dialed) as channel:
            stream: Any = channel.stream_stream(CONNECT, pb.Frame.SerializeToString, pb.Frame.FromString)()
            await stream.write(pb.Frame(challenge=pb.Challenge(nonce=bytes(32))))
            assert isinstance(await stream.read(), pb.Frame)
            signed = sign_transaction(stranger, quartet.chain_id, replace(junk, sequence=sequence + 1_000))
            message = pb.ChainMessage(chain_id=quartet.chain_id, transactions=[signed.encoded])
            for _ in range(200):
                await stream.write(pb.Frame(messages=[message]))
                peak = max(peak, resident_bytes(quartet, dialed))
            stream.cancel()
        return peak

    async def scenario() -> None:
        before = resident_bytes(quartet, dialed)
        os.kill(quartet.processes[dialer].pid, signal.SIGSTOP)  # Otherwise the real peer takes its stream back.
        try:
            async with payments_continue(quartet):
                assert await flood() - before < 2 * GROWTH_MAX
        finally:
            os.kill(quartet.processes[dialer].pid, signal.SIGCONT)
        await quartet.connected(dialed, CONNECTED_WITHIN_S)

    asyncio.run(scenario())


def peer_channel(cluster: Cluster, dialer: str, dialed: str, opens: Any = grpc.aio.secure_channel) -> Any:
    """Return a channel with the certificate of a real peer."""
    mine = Home(cluster.home(dialer)).credentials()
    credentials = grpc.ssl_channel_credentials(mine.authority, mine.key, mine.certificate)
    options = (("grpc.ssl_target_name_override", ANY_NODE),)
    return opens(f"127.0.0.1:{cluster.ports[dialed]}", credentials, options=options)


async def answer_of(cluster: Cluster, dialer: str, dialed: str, nonce: bytes) -> pb.Answer:
    """Return the dialed node's answer to a challenge."""
    async with peer_channel(cluster, dialer, dialed) as channel:
        stream: Any = channel.stream_stream(CONNECT, pb.Frame.SerializeToString, pb.Frame.FromString)()
        await stream.write(pb.Frame(challenge=pb.Challenge(nonce=nonce)))
        first = await stream.read()
        stream.cancel()
    assert isinstance(first, pb.Frame)
    return first.answer


def public_key(cluster: Cluster, name: str) -> bytes:
    return load_key(cluster.home(name) / "keys" / "validator.key").public_key


def dialed_by(cluster: Cluster) -> tuple[str, str]:
    """Return a node and one that it dials. The node with the lowest key dials all others."""
    ordered = sorted(cluster.ports, key=lambda name: public_key(cluster, name))
    return ordered[0], ordered[-1]


@pytest.mark.processes
def test_an_answer_is_valid_for_one_challenge_and_one_dialer(quartet: Cluster) -> None:
    dialer, dialed = dialed_by(quartet)
    answer = asyncio.run(answer_of(quartet, dialer, dialed, bytes(32)))
    authority = Home(quartet.home(dialer)).credentials().authority
    mine, its = public_key(quartet, dialer), public_key(quartet, dialed)
    assert check_answer(answer.certificate, answer.signature, authority, bytes(32), mine, its).name == dialed
    for nonce, other_dialer, answerer in (
        (bytes([1]) * 32, mine, its),
        (bytes(32), its, its),
        (bytes(32), mine, mine),
    ):
        with pytest.raises(PeerRefused):
            check_answer(answer.certificate, answer.signature, authority, nonce, other_dialer, answerer)
    asyncio.run(quartet.connected(dialed, CONNECTED_WITHIN_S))


@pytest.mark.processes
def test_a_peer_that_opens_too_many_streams_is_refused(quartet: Cluster) -> None:
    """The attacker has a real peer's certificate. That peer loses its stream for a while, but the chain finalizes."""
    dialer, dialed = dialed_by(quartet)
    codes: list[grpc.StatusCode] = []

    def open_all() -> None:
        with peer_channel(quartet, dialer, dialed, grpc.secure_channel) as channel:
            for stream in [open_stream(channel) for _ in range(60)]:
                try:
                    next(stream)
                except grpc.RpcError:
                    codes.append(stream.code())
                stream.cancel()

    async def scenario() -> None:
        async with payments_continue(quartet):
            await asyncio.to_thread(open_all)

    asyncio.run(scenario())
    assert codes.count(grpc.StatusCode.RESOURCE_EXHAUSTED) > 20, codes

    asyncio.run(quartet.connected(dialed, CONNECTED_WITHIN_S))


@pytest.mark.processes
def test_a_thousand_connections_use_limited_memory_and_do_not_delay_others(quartet: Cluster) -> None:
    """Half of them stay silent, the others have a valid certificate. Three attacks in a row would make leaks add up."""
    context, before_files = tls(quartet), files_of(quartet)

    def files() -> int:
        return files_of(quartet)

    async def attack() -> int:
        # Only a few handshakes at a time: the node drops those that take longer than 5 seconds.
        few = asyncio.Semaphore(20)

        async def encrypted() -> asyncio.StreamWriter:
            async with few:
                return await open_tls(quartet, context, stays=True)

        writers = await asyncio.gather(*(encrypted() for _ in range(CONNECTIONS // 2)))
        writers += await asyncio.gather(*(open_tcp(quartet) for _ in range(CONNECTIONS // 2)))
        # The kernel completes a connection before the node accepts it.
        async with asyncio.timeout(60):
            while files() <= before_files + CONNECTIONS // 2:
                await asyncio.sleep(0.05)
        held = resident_bytes(quartet)
        assert (await status(quartet)).node == VICTIM, "the node still answers others"
        for writer in writers:
            writer.transport.abort()
        async with asyncio.timeout(60):
            while files() > before_files + CONNECTIONS // 20:
                await asyncio.sleep(0.05)
        return held

    async def scenario() -> None:
        before = resident_bytes(quartet)
        async with payments_continue(quartet):
            held = [await attack() for _ in range(3)]
        print(f"{before >> 20} MiB before, with the connections {[one >> 20 for one in held]} MiB")
        assert max(held) - before < CONNECTIONS_BYTES_MAX

    asyncio.run(scenario())

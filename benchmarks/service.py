"""Measure how fast transactions become final on four validators, and compare it with the limits of the machine.

    python -m benchmarks.service [--quick] [--delays-ms 25,50,100] [--json FILE]

Each validator is a process. Nodes use loopback, mutual TLS 1.3 and real keys, and sync their journal and SQLite to
disk. Finality is the time from the start of building a block until its proposer knows that the block is final.
"Submitted" is the time until a client learns that its transaction is final and durable on its node. Three limits of the
machine are measured first: a durable append to a file, signature verification on one core, and a gRPC round trip with
the same TLS between two processes.

In the second table, a proxy delays all bytes between nodes. The aim there is three delays plus 12 ms. Delays are
measured by an echo through the same proxy, because a timer and two sockets add about half a millisecond. The second
table has ledgers on disk, which all four validators share here, and ledgers in memory.
"""

from __future__ import annotations

import asyncio
import datetime
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Annotated, Any

import grpc
import typer

from benchmarks.cases import (
    Column,
    Criterion,
    JsonOption,
    Row,
    RowFile,
    conclude,
    print_table,
    progress,
    values,
)
from benchmarks.cluster import ORGANIZATIONS, Cluster
from benchmarks.delay import measured_delay_s
from coordinator.consensus.signing import Ed25519Scheme, Ed25519Signer
from coordinator.node.network import access
from coordinator.node.setup.identity import ANY_NODE, Credentials, Role, issue, make_authority
from protos.gridaccord.v1 import service_pb2

FINALITY_AIM_S = 0.012
_PHASES = 3
_SAMPLES = 300
_MESSAGE = bytes(200)
_IN_FLIGHT = 128
_MEMORY = Path("/dev/shm")

QuickOption = Annotated[bool, typer.Option("--quick", help="A third of the transactions.")]


@dataclass(frozen=True)
class ServiceRow:
    """One measurement. Times are in seconds."""

    name: str
    p50_s: float | None = None
    p99_s: float | None = None
    per_s: float | None = None
    samples: int = 0
    delay_s: float = 0.0


def percentiles(samples: Sequence[float]) -> tuple[float, float]:
    """Return p50 and p99."""
    ordered = sorted(samples)
    return statistics.median(ordered), ordered[min(len(ordered) - 1, int(0.99 * len(ordered)))]


def raw_sync(folder: Path) -> ServiceRow:
    """Measure an append and fsync of a few hundred bytes."""
    handle, samples = os.open(folder / "sync.bin", os.O_CREAT | os.O_WRONLY, 0o600), []
    for _ in range(_SAMPLES):
        started = time.perf_counter()
        os.write(handle, _MESSAGE)
        os.fsync(handle)
        samples.append(time.perf_counter() - started)
    os.close(handle)
    return ServiceRow("raw fsync of 200 bytes, nothing else running", *percentiles(samples), None, len(samples))


def raw_verification() -> ServiceRow:
    """Measure the signatures that one core verifies per second."""
    signer, scheme, count = Ed25519Signer(bytes(range(32))), Ed25519Scheme(), 3_000
    signature = signer.sign(_MESSAGE)
    started = time.perf_counter()
    for _ in range(count):
        assert scheme.verify(signer.public_key, _MESSAGE, signature)
    return ServiceRow("raw Ed25519 verification, one core", per_s=count / (time.perf_counter() - started))


def raw_round_trip(folder: Path) -> ServiceRow:
    """Measure the round trip of 200 bytes on a gRPC stream with mutual TLS between two processes."""
    authority = make_authority("bench", datetime.datetime.now(datetime.UTC), 1)
    signer = Ed25519Signer(bytes(range(32)))
    mine = issue(authority, signer, "echo", "echo", (Role.VALIDATOR,), datetime.datetime.now(datetime.UTC), 1)
    for name, content in (("key", mine.key), ("certificate", mine.certificate), ("authority", mine.authority)):
        (folder / f"echo.{name}").write_bytes(content)
    command = [sys.executable, "-m", "benchmarks.service", "--echo", str(folder)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        port = int(process.stdout.readline())
        try:
            samples = asyncio.run(_round_trips(port, mine))
        finally:
            process.terminate()
    return ServiceRow("bare gRPC round trip, stream, mutual TLS", *percentiles(samples), None, len(samples))


async def _round_trips(port: int, mine: Credentials) -> list[float]:
    credentials = grpc.ssl_channel_credentials(mine.authority, mine.key, mine.certificate)
    options = (("grpc.ssl_target_name_override", ANY_NODE),)
    samples = []
    async with grpc.aio.secure_channel(f"127.0.0.1:{port}", credentials, options=options) as channel:
        call: Any = channel.stream_stream("/echo/Echo")
        stream = call()
        for _ in range(_SAMPLES):
            started = time.perf_counter()
            await stream.write(_MESSAGE)
            await stream.read()
            samples.append(time.perf_counter() - started)
        stream.cancel()
    return samples[_SAMPLES // 10 :]


async def echo(folder: Path) -> None:
    """Run the server for the round trip."""
    key, certificate, authority = (
        (folder / f"echo.{name}").read_bytes() for name in ("key", "certificate", "authority")
    )

    async def behavior(requests: Any, context: Any) -> None:
        while (message := await context.read()) is not grpc.aio.EOF:
            await context.write(message)

    server = grpc.aio.server()
    methods: dict[str, grpc.RpcMethodHandler[Any, Any]] = {"Echo": grpc.stream_stream_rpc_method_handler(behavior)}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("echo", methods),))
    credentials = grpc.ssl_server_credentials([(key, certificate)], authority, require_client_auth=True)
    port = server.add_secure_port("127.0.0.1:0", credentials)
    await server.start()
    print(port, flush=True)
    await server.wait_for_termination()


async def latency(cluster: Cluster, count: int) -> list[float]:
    """Submit one transaction after another to one node. Return the time that its client waits for each."""
    await cluster.ready()
    samples = []
    async with cluster.client("alpha") as client:
        for sequence in range(count):
            request = cluster.request(cluster.transfer("alpha", sequence, "beta"))
            started = time.perf_counter()
            reply = await client.call("Submit", request)
            samples.append(time.perf_counter() - started)
            assert reply.code == "", reply.detail
    return samples


async def finality(cluster: Cluster) -> tuple[float, float, float, int]:
    """Return p50 and p99 of finality over all proposers, p50 of durable writes, and the number of blocks."""
    found = []
    for name in ORGANIZATIONS:
        async with cluster.client(name, "auditor") as client:
            found.append((await client.call("GetStatus", service_pb2.StatusRequest())).chains[0])
    return (
        statistics.median(one.finality_p50_us for one in found) / 1e6,
        max(one.finality_p99_us for one in found) / 1e6,
        statistics.median(one.sync_p50_us for one in found) / 1e6,
        sum(one.finality_samples for one in found),
    )


async def throughput(cluster: Cluster, first: int, count: int) -> float:
    """Return final transactions per second. Three signers submit through their own nodes, 128 in each call."""
    signed = {
        name: [cluster.transfer(name, n, ORGANIZATIONS[0 if name != "alpha" else 1]) for n in range(count)]
        for name in ORGANIZATIONS[1:]
    }
    started = time.perf_counter()
    await asyncio.gather(*(_submit_all(cluster, name, ones) for name, ones in signed.items()))
    return count * len(signed) / (time.perf_counter() - started)


async def _submit_all(cluster: Cluster, name: str, transactions: Sequence[Any]) -> None:
    async with cluster.client(name) as client:
        for start in range(0, len(transactions), _IN_FLIGHT):
            part = transactions[start : start + _IN_FLIGHT]
            last = start + _IN_FLIGHT >= len(transactions)
            encoded = [one.encoded for one in part]
            request = service_pb2.SubmitManyRequest(chain_id=cluster.chain_id, transactions=encoded, wait=last)
            await client.call("SubmitMany", request, 60.0)


def on_loopback(folder: Path, quick: bool, log: RowFile) -> None:
    """Measure the rows of the first table."""
    count = 60 if quick else 200
    with Cluster(folder, pace={"delay_ms": 500, "heartbeat_ms": 100}) as cluster:

        async def measure() -> None:
            samples = await latency(cluster, count)
            p50, p99, sync, blocks = await finality(cluster)
            log.add(asdict(ServiceRow("durable write of a node (with or without final blocks)", sync, samples=blocks)))
            log.add(asdict(ServiceRow("finality, 4 validators", p50, p99, samples=blocks)))
            log.add(
                asdict(ServiceRow("submitted until final and durable on the node", *percentiles(samples), None, count))
            )
            rate = await throughput(cluster, count, count * 5)
            log.add(asdict(ServiceRow("final transactions, three signers", per_s=rate, samples=count * 15)))

        asyncio.run(measure())


def with_delay(folder: Path, delay_ms: int, where: str, quick: bool, log: RowFile) -> None:
    """Measure the rows of the second table for one delay.

    An idle chain waits for work longer than a round trip, as it would over such links.
    """
    pace = {"delay_ms": max(500, 5 * delay_ms), "heartbeat_ms": 1_000}
    delay_s = measured_delay_s(delay_ms / 1000)
    with Cluster(folder, pace=pace, delay_s=delay_ms / 1000) as cluster:

        async def measure() -> None:
            samples = await latency(cluster, 20 if quick else 40)
            p50, p99, sync, blocks = await finality(cluster)
            about = f"{delay_s * 1e3:.1f} ms one way, ledgers {where}"
            log.add(asdict(ServiceRow(f"finality, {about}", p50, p99, samples=blocks, delay_s=delay_s)))
            log.add(asdict(ServiceRow(f"durable write, {about}", sync, samples=blocks)))
            log.add(asdict(ServiceRow(f"submitted until final, {about}", *percentiles(samples), None, len(samples))))

        asyncio.run(measure())


def verdicts(rows: Sequence[Row]) -> list[Criterion]:
    """Return the criteria for these rows."""
    criteria = []
    for row in rows:
        name, delay_s = str(row["name"]), float(str(row["delay_s"]))
        if name.startswith("finality"):
            (p50,) = values([row], "p50_s")
            limit = _PHASES * delay_s + FINALITY_AIM_S
            detail = f"p50 {p50 * 1e3:.1f} ms, aim {limit * 1e3:.0f} ms"
            criteria.append(Criterion(name, p50 <= limit, detail, aim=True))
    return criteria


COLUMNS = (
    Column("", "name"),
    Column("p50 ms", "p50_s", ",.2f", 1e3),
    Column("p99 ms", "p99_s", ",.2f", 1e3),
    Column("per s", "per_s", ",.0f"),
    Column("samples", "samples"),
)


def main(
    quick: QuickOption = False,
    json_file: JsonOption = None,
    delays_ms: Annotated[str, typer.Option(help="The delays between nodes, one way.")] = "25,50,100",
    echo_folder: Annotated[Path | None, typer.Option("--echo", hidden=True)] = None,
) -> None:
    """Measure finality and throughput of four nodes, and compare them with disk, signatures and gRPC alone."""
    assert access.CONNECT, "import this before gRPC connects: it sets what TLS may negotiate"
    if echo_folder is not None:
        asyncio.run(echo(echo_folder))
        return
    log = RowFile(("name",), json_file, None)
    with tempfile.TemporaryDirectory(dir=os.environ.get("GRIDACCORD_BENCH_DIR")) as text:
        folder = Path(text)
        for row in (raw_sync(folder), raw_verification(), raw_round_trip(folder)):
            log.add(asdict(row))
        (folder / "near").mkdir()
        on_loopback(folder / "near", quick, log)
        progress("loopback measured")
        near = len(log.rows)
        for delay_ms in map(int, delays_ms.split(",")):
            far = folder / f"far{delay_ms}"
            far.mkdir()
            with_delay(far, delay_ms, "on disk", quick, log)
            if _MEMORY.is_dir():
                with tempfile.TemporaryDirectory(dir=_MEMORY) as memory:
                    with_delay(Path(memory), delay_ms, "in memory", quick, log)
            progress(f"{delay_ms} ms measured")
    print_table("Four validators, four processes, loopback, mutual TLS 1.3", COLUMNS, log.rows[:near])
    print_table("The same, with a delay between nodes", COLUMNS, log.rows[near:])
    conclude(verdicts(log.rows))


if __name__ == "__main__":
    typer.run(main)

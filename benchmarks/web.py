"""Measure how much 200 web requests a second slow the finality of four validators.

    python -m benchmarks.web [--quick] [--json FILE]

Four nodes, `gridaccord web` on the folder of one, and the visitors are processes on loopback. A client submits one
transfer after another, and measures the time until each is final and durable on that node. Phases without and with
visitors alternate, and last a fixed time. Of ten requests, five get the market, three a page or script, one the
operator's status, and one a block with its proof. The chain has no market, so no customer takes part.
"""

from __future__ import annotations

import asyncio
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from itertools import count
from multiprocessing import get_context
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.cases import Column, Criterion, JsonOption, RowFile, conclude, print_table
from benchmarks.cluster import Cluster
from benchmarks.processes import ROOT, environment

REQUESTS_PER_S, SLOWDOWN_MAX = 200, 0.2
COLUMNS = (
    Column("", "name"),
    Column("final p50 ms", "p50_s", ",.2f", 1e3),
    Column("transfers", "samples"),
    Column("answered per s", "answered_per_s", ",.0f"),
    Column("refused", "refused"),
)


@contextmanager
def web_server(home: Path) -> Iterator[tuple[int, str]]:
    """Run `gridaccord web` on a free port. Yield the port and the operator's token."""
    command = [sys.executable, "-m", "gridaccord.cli", "web", str(home), "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT, env=environment()) as process:
        try:
            assert process.stdout is not None
            link = next(line for line in process.stdout if line.startswith("operator")).strip()
            port, _, token = link.rpartition(":")[2].partition("/operator#")
            yield int(port), token
        finally:
            process.terminate()


def visit(port: int, token: str, chain_id: str, seconds: float) -> Counter[int]:
    """Send requests at a steady pace for some seconds, and count the answers by status."""
    pages = ("/", "/proof.js", "/style.css", "/api/operator", f"/api/chains/{chain_id}/blocks/1")
    paths, statuses = [path for page in pages for path in (page, "/api/market")], Counter[int]()
    with closing(HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        began_s = time.monotonic()
        for number in range(round(seconds * REQUESTS_PER_S)):
            if time.monotonic() > began_s + seconds:
                break
            time.sleep(max(0.0, began_s + number / REQUESTS_PER_S - time.monotonic()))
            connection.request("GET", paths[number % len(paths)], headers={"Authorization": f"Bearer {token}"})
            with connection.getresponse() as reply:
                reply.read()
                statuses[reply.status] += 1
    return statuses


async def transfers(cluster: Cluster, sequences: Iterator[int], seconds: float) -> list[float]:
    """Submit one transfer after another for some seconds, and return the time until each was final."""
    samples = []
    async with cluster.client("alpha") as client:
        end_s = time.monotonic() + seconds
        while time.monotonic() < end_s:
            request = cluster.request(cluster.transfer("alpha", next(sequences), "beta"))
            began_s = time.perf_counter()
            reply = await client.call("Submit", request, 60.0)
            samples.append(time.perf_counter() - began_s)
            assert reply.code == "", reply.detail
    return samples


def main(
    quick: Annotated[bool, typer.Option("--quick", help="Two short pairs of phases instead of six.")] = False,
    json_file: JsonOption = None,
) -> None:
    """Measure the time to finality without and with visitors."""
    pairs, seconds = (2, 3.0) if quick else (6, 8.0)
    alone, visited, statuses, sequences = list[float](), list[float](), Counter[int](), count()
    with (
        tempfile.TemporaryDirectory() as folder,
        ProcessPoolExecutor(1, get_context("spawn")) as visitors,
        Cluster(Path(folder), pace={"delay_ms": 500, "heartbeat_ms": 100}) as cluster,
    ):
        asyncio.run(cluster.wait_until(lambda chain: chain.healthy and chain.height > 0, list(cluster.ports), 300))
        with web_server(cluster.home("alpha")) as server:
            visitors.submit(visit, *server, cluster.chain_id.hex(), 1.0).result()
            for _ in range(pairs):
                alone += asyncio.run(transfers(cluster, sequences, seconds))
                visiting = visitors.submit(visit, *server, cluster.chain_id.hex(), seconds)
                visited += asyncio.run(transfers(cluster, sequences, seconds))
                statuses += visiting.result()
    before_s, after_s, rate = statistics.median(alone), statistics.median(visited), statuses[200] / (pairs * seconds)
    log = RowFile(("name",), json_file, None)
    log.add({"name": "without visitors", "p50_s": before_s, "samples": len(alone)})
    answers = {"answered_per_s": rate, "refused": statuses.total() - statuses[200]}
    log.add({"name": "with visitors", "p50_s": after_s, "samples": len(visited), **answers})
    print_table("Four validators and a web server on loopback", COLUMNS, log.rows)
    slowdown = after_s / before_s - 1
    conclude(
        [
            Criterion("the server keeps up", rate >= 0.97 * REQUESTS_PER_S, f"{rate:.0f} answers a second"),
            Criterion("finality", slowdown < SLOWDOWN_MAX, f"{slowdown:+.1%}, limit {SLOWDOWN_MAX:.0%}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)

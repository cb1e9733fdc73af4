"""Measure how much longer a sole validator takes to confirm a payment if it has a mirror.

    python -m benchmarks.mirror [--payments 200] [--delays-ms 1,25]

The node and its mirror are processes with mutual TLS and real disks. A proxy delays all bytes between them, and an echo
through such a proxy measures its real delay. One client sends one transfer after another to the same node: first
without a mirror, and then with one. Times are wall times. After each confirmation, the mirror's ledger must have the
block.
"""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from contextlib import closing
from pathlib import Path
from typing import Annotated

import typer

from actors.cluster.machines.ports import free_ports
from benchmarks.cases import Criterion, conclude
from benchmarks.cluster import Cluster
from benchmarks.delay import delayed, measured_delay_s
from coordinator.ledger.storage.database import open_database
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import validator_of, write_settings
from coordinator.node.setup.mirror_files import NOTE
from gridaccord.backup.restoring import restore_node
from gridaccord.backup.saving import save

ADDED_MAX_S = 0.05
"""A mirror may add this much to the two network delays."""
_NODE = "alpha"
_MIRROR = "mirror"
_WARM_UP = 3
_PAUSE_S = 0.02
_START_S = 120.0


def _mirrored_height(cluster: Cluster) -> int:
    with closing(open_database(cluster.ledger(_MIRROR), read_only=True)) as ledger:
        return int(ledger.execute("SELECT max(height) FROM blocks").fetchone()[0])


async def _pay(cluster: Cluster, first: int, count: int) -> tuple[float, int]:
    """Return the median time to a confirmation, and the number of confirmed payments that the mirror had."""
    times_s = []
    mirrored = 0
    async with cluster.client(_NODE) as client:
        for sequence in range(first, first + _WARM_UP + count):
            request = cluster.request(cluster.transfer(_NODE, sequence, validator_of(_NODE)))
            started_s = time.perf_counter()
            reply = await client.call("Submit", request, 60.0)
            times_s.append(time.perf_counter() - started_s)
            assert reply.code == "", reply.detail
            mirrored += _MIRROR in cluster.processes and _mirrored_height(cluster) >= reply.height
            await asyncio.sleep(_PAUSE_S)
    return statistics.median(times_s[_WARM_UP:]), mirrored


def _start_mirror(cluster: Cluster, proxy_port: int) -> None:
    """Make a mirror that reaches its node through the proxy, and wait until the node knows it."""
    backup = cluster.folder / "backup"
    home = cluster.home(_MIRROR)
    save(cluster.home(_NODE), backup)
    restore_node(backup, home, mirror_address=f"127.0.0.1:{free_ports(1)[0]}")
    write_settings(home / "node.yaml", Home(home).settings.model_copy(update={"mirror_of": f"127.0.0.1:{proxy_port}"}))
    cluster.start(_MIRROR)
    deadline_s = time.monotonic() + _START_S
    while not (cluster.home(_NODE) / NOTE).exists():
        assert time.monotonic() < deadline_s, cluster.log(_MIRROR)
        time.sleep(0.1)


def measure(folder: Path, delay_ms: int, payments: int) -> list[Criterion]:
    """Measure one delay, and return its criteria."""
    delay_s = measured_delay_s(delay_ms / 1000)
    count = _WARM_UP + payments
    with Cluster(folder, organizations=[_NODE], pace={"heartbeat_ms": 1_000}) as cluster:
        (proxy_port,) = free_ports(1)
        asyncio.run(cluster.ready())
        alone_s, _ = asyncio.run(_pay(cluster, 0, payments))
        with delayed([(proxy_port, cluster.ports[_NODE])], delay_ms / 1000):
            _start_mirror(cluster, proxy_port)
            with_mirror_s, mirrored = asyncio.run(_pay(cluster, count, payments))
    added_s = with_mirror_s - alone_s - 2 * delay_s
    times = f"{alone_s * 1e3:.1f} ms without a mirror, {with_mirror_s * 1e3:.1f} ms with one"
    return [
        Criterion(
            f"a mirror adds at most {ADDED_MAX_S * 1e3:.0f} ms to two delays of {delay_s * 1e3:.1f} ms",
            added_s <= ADDED_MAX_S,
            f"{added_s * 1e3:.1f} ms; the median confirmation takes {times}",
        ),
        Criterion("each confirmed payment is on the mirror", mirrored == count, f"{mirrored} of {count}"),
    ]


def main(
    payments: Annotated[int, typer.Option(min=1, help="The payments without a mirror, and again with one.")] = 200,
    delays_ms: Annotated[str, typer.Option(help="The delays between the node and its mirror, one way.")] = "1,25",
) -> None:
    """Measure the time that a mirror adds to the confirmation of a payment."""
    criteria = []
    for delay_ms in map(int, delays_ms.split(",")):
        with tempfile.TemporaryDirectory() as folder:
            criteria += measure(Path(folder), delay_ms, payments)
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

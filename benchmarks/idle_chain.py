"""Measure by how much the folder of an idle chain grows in a day, with the default pace.

    python -m benchmarks.idle_chain [--quick] [--json FILE]

Four nodes with the default pace show the time between empty blocks. Four nodes with a short heartbeat then make the
blocks of a whole day, while the benchmark watches all files of one chain's folder. This begins after a warm-up, in
which SQLite's log and the journal reach the sizes at which they are reused. `--quick` makes fewer blocks.
"""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path

import typer

from benchmarks.cases import Column, Criterion, JsonOption, QuickOption, Row, RowFile, conclude, print_table, progress
from benchmarks.cluster import Cluster
from coordinator.settings.chains import Pace
from protos.gridaccord.v1 import service_pb2 as pb

DAILY_BYTES_MAX = 8_800_000
_DAY_S = 86_400
_SETTLING_BLOCKS = 10
"""Nodes keep their heartbeat for a few blocks after they have connected."""
_WARM_UP_BLOCKS = 300
_BLOCK_WITHIN_S = 120.0


async def _status_at(cluster: Cluster, height: int) -> pb.ChainStatus:
    """Wait until the first node has this height, and return its status."""
    seen: list[pb.ChainStatus] = []

    def has_grown(status: pb.ChainStatus) -> bool:
        if not seen or status.height > seen[-1].height:
            seen.append(status)
            return True
        return False

    while not seen or seen[-1].height < height:
        await cluster.wait_until(has_grown, ["alpha"], _BLOCK_WITHIN_S)
        await asyncio.sleep(0.2)
    return seen[-1]


async def seconds_per_block(cluster: Cluster, blocks: int) -> float:
    """Return the mean time between some empty blocks, from the first rest on. The chain may never rest."""
    await cluster.ready()
    for name in cluster.ports:
        await cluster.connected(name, _BLOCK_WITHIN_S)
    # A late connection cuts a rest short, so the time before the next block shows nothing.
    first = await _status_at(cluster, (await _status_at(cluster, 1)).height + 1)
    settled_height = first.height + _SETTLING_BLOCKS
    while first.height < settled_height:
        before, first = first, await _status_at(cluster, first.height + 1)
        if first.time_ms - before.time_ms > 1000 * Pace().stalled_after_s:
            break
    last = await _status_at(cluster, first.height + blocks)
    return float(last.time_ms - first.time_ms) / 1000 / int(last.height - first.height)


async def bytes_per_block(cluster: Cluster, blocks: int) -> float:
    """Return the mean growth of a running chain's folder for each of some empty blocks."""
    marks = []
    for height in (_WARM_UP_BLOCKS, _WARM_UP_BLOCKS + blocks):
        reached = int((await _status_at(cluster, height)).height)
        marks.append((reached, _folder_bytes(cluster.ledger("alpha").parent)))
    (first_height, first_bytes), (last_height, last_bytes) = marks
    return (last_bytes - first_bytes) / (last_height - first_height)


def _folder_bytes(folder: Path) -> int:
    while True:
        try:
            return sum(file.stat().st_size for file in folder.rglob("*") if file.is_file())
        except FileNotFoundError:
            continue  # The node has just replaced its journal.


def measure(timed_blocks: int, stored_blocks: int | None = None) -> Row:
    """Return the figures of an idle chain. By default, store as many blocks as it makes in a day."""
    progress("the time between empty blocks")
    with tempfile.TemporaryDirectory() as folder, Cluster(Path(folder), pace={"delay_ms": Pace().delay_ms}) as cluster:
        block_s = asyncio.run(seconds_per_block(cluster, timed_blocks))
    progress("the size of an empty block")
    blocks = stored_blocks or round(_DAY_S / block_s)
    with tempfile.TemporaryDirectory() as folder, Cluster(Path(folder), pace={"heartbeat_ms": 0}) as cluster:
        block_bytes = asyncio.run(bytes_per_block(cluster, blocks))
    daily_bytes = block_bytes * _DAY_S / block_s
    return {"blocks": blocks, "block_s": block_s, "block_bytes": block_bytes, "daily_bytes": daily_bytes}


def main(quick: QuickOption = False, json_file: JsonOption = None) -> None:
    """Measure the growth of an idle chain."""
    log = RowFile(("blocks",), json_file, None)
    log.add(measure(1, 1_000) if quick else measure(8))
    columns = (
        Column("stored blocks", "blocks", ",.0f"),
        Column("s per block", "block_s", ".1f"),
        Column("bytes per block", "block_bytes", ",.0f"),
        Column("MB per day", "daily_bytes", ".1f", 1e-6),
    )
    print_table("An idle chain of four validators", columns, log.rows)
    daily_bytes = float(str(log.rows[-1]["daily_bytes"]))
    detail = f"{daily_bytes / 1e6:.1f} MB a day; at most {DAILY_BYTES_MAX / 1e6} MB"
    conclude([Criterion("an idle chain grows slowly", daily_bytes <= DAILY_BYTES_MAX, detail)])


if __name__ == "__main__":
    typer.run(main)

"""Measure the CPU time of a node that follows the hub, if it executes each block and if it checks the block's results.

    python -m benchmarks.follower [--quick] [--regions 3,10,30] [--ledger FILE] [--json FILE]

A simulated run makes the hub's ledger for RTS-GMLC, divided into more and more regions. A follower then gets
these blocks one at a time. The time includes decoding, certificates, roots, and the commit to its ledger, but no
network. The two ways take turns, and the shortest time of each counts.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Annotated

import typer

from actors.backends.local_backend import LocalBackend
from benchmarks.cases import Column, Criterion, JsonOption, QuickOption, Row, RowFile, conclude, print_table, progress
from benchmarks.measured_run import Config
from coordinator.consensus.certificate import decode_certificate
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.finalized import hub_books, registered
from coordinator.ledger.formats.block import decode_block
from coordinator.ledger.machine.genesis import Genesis, machine_of, start
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.cross_chain.followed_ledger import Claim, FollowedLedger
from coordinator.node.services.recent_results import reply_with_results
from coordinator.node.setup.modules import MODULES
from coordinator.runtime import runtime
from gridaccord.runs.consortium import HUB
from gridaccord.runs.driver import Driver
from gridaccord.runs.events import Events
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.simulated import simulating
from protos.gridaccord.v1 import service_pb2 as pb

LedgerOption = Annotated[
    Path | None, typer.Option("--ledger", exists=True, dir_okay=False, help="Follow this ledger of a hub instead.")
]
_DEVICES, _INTERVALS, _REPEATS = 300, 2, 3
_GAIN_LEAST = 2.0


def hub_ledger(regions: int, folder: Path) -> Path:
    """Run a scenario with this many regions, and return a ledger of its hub."""
    scenario = Config(_DEVICES, regions, _INTERVALS).scenario
    cluster = scenario.cluster.model_copy(update={"network": "simulated"})
    run = prepare(scenario.model_copy(update={"cluster": cluster}), RunFolder(folder), resume=False)
    with (
        simulating(run),
        Events(run.folder.events, lambda *_: None) as events,
        asyncio.Runner(loop_factory=runtime().new_event_loop) as runner,
    ):
        runner.run(Driver(run, LocalBackend(run.folder.logs), events).run())
    return run.folder.home(run.scenario.organizations[0]) / "chains" / HUB / "ledger.sqlite"


def served(store: Store) -> list[pb.BlockReply]:
    """Return all blocks of a ledger as a validator sends them to a follower."""
    machine = machine_of(store.genesis, MODULES, Ed25519Scheme())
    state, replies = start(store.genesis, machine), []
    for height in range(1, store.state.header.height + 1):
        block = store.block(height)
        assert block is not None, "the ledger has all blocks"
        applied = machine.apply(state, block)
        replies.append(reply_with_results(Finalized(block, applied, store.certificate(height))))
        state = applied.state
    return replies


def follow_s(genesis: Genesis, replies: Sequence[pb.BlockReply], *, executes: bool) -> float:
    """Return the CPU seconds in which a new follower takes these blocks."""
    with tempfile.TemporaryDirectory() as folder:
        ledger = FollowedLedger(Path(folder), genesis, machine_of(genesis, MODULES, Ed25519Scheme()))
        ledger.open()
        with closing(ledger.store):
            started, run = time.process_time(), list[Claim]()
            for reply in replies:
                certificate = decode_certificate(reply.certificate) if reply.certificate else None
                run.append(Claim(decode_block(reply.block), certificate, None if executes else reply.results))
                if reply.certificate:
                    ledger.take(run)
                    run = []
            return time.process_time() - started


def measure(ledger: Path) -> Row:
    """Return the row for a ledger of a hub."""
    with Store.open(ledger, read_only=True) as store:
        replies, genesis, regions = served(store), store.genesis, len(registered(hub_books(store.state)))
    pairs = [[follow_s(genesis, replies, executes=way) for way in (True, False)] for _ in range(_REPEATS)]
    executing_s, checking_s = map(min, zip(*pairs, strict=True))
    return {
        "regions": regions,
        "blocks": len(replies),
        "transactions": sum(len(reply.results.receipts) - 1 for reply in replies),
        "executing_s": executing_s,
        "checking_s": checking_s,
        "gain": executing_s / checking_s,
    }


def main(
    quick: QuickOption = False,
    ledger: LedgerOption = None,
    json_file: JsonOption = None,
    counts: Annotated[str, typer.Option("--regions", help="Numbers of regions.")] = "3,10,30",
) -> None:
    """Compare the two ways to follow the hub."""
    log = RowFile(("regions",), json_file, None)
    if ledger is not None:
        log.add(measure(ledger))
    for regions in () if ledger else (3, 10) if quick else map(int, counts.split(",")):
        progress(f"{regions} regions")
        with tempfile.TemporaryDirectory() as folder:
            log.add(measure(hub_ledger(regions, Path(folder))))
    columns = (
        Column("regions", "regions", ".0f"),
        Column("blocks", "blocks", ",.0f"),
        Column("transactions", "transactions", ",.0f"),
        Column("executing ms", "executing_s", ",.0f", 1e3),
        Column("checking ms", "checking_s", ",.0f", 1e3),
        Column("ratio", "gain", ".1f"),
    )
    print_table("CPU time of a follower of the hub", columns, log.rows)
    gain = float(str(log.rows[-1]["gain"]))
    conclude([Criterion("checking is cheaper", gain >= _GAIN_LEAST, f"x {gain:.1f}; at least x {_GAIN_LEAST}")])


if __name__ == "__main__":
    typer.run(main)

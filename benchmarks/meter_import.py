"""How long does a day's file of 10,000 meters take to become final, and to correct the day's bills?

    python -m benchmarks.meter_import [--meters 10000] [--validators 4] [--intervals 96]

The nodes and `gridaccord readings import` run as processes. The file has a row for each meter and quarter of an hour.
The meters are the points of one load. Before the import, they are registered, and the market has billed estimates.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import numpy as np
import typer

from actors.cluster.machines.ports import free_ports
from benchmarks.cases import Criterion, conclude, progress
from benchmarks.process_clocks import clocks, peak_mb
from benchmarks.processes import ROOT, SERVE, Forked, environment, gridaccord
from coordinator.interval.chain.region import OFFERS, TARGET, RegionIntervals
from coordinator.interval.statements.schedules import Curve, Offers
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO, Step
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.home import Home
from gridaccord.audit.meter_keys import state_folder
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.audit.run_ledgers import open_view
from gridaccord.retail.meter_imports.own_meters import OwnMeters, time_text
from topology.arrays import IntArray

_QUARTER_S, _QUARTERS, _DAY_S = 900, 96, 86_400
_MOST_S, _MOST_MB, _PATIENCE_S = 180, 1000, 1800
_LOAD = "load-town"
_OFFERS = {
    "coast": (("unit-steam", Curve(0, (Step(10**8, 22 * MICRO),))),),
    "valley": ((_LOAD, Curve(-(10**7), ())), ("unit-diesel", Curve(0, (Step(10**8, 64 * MICRO),)))),
}


def create_homes(folder: Path, validators: int, opens_s: int) -> list[Path]:
    """Write the folders of the nodes. The first organization owns all resources."""
    members = [{"name": f"v{n}", "address": f"127.0.0.1:{port}"} for n, port in enumerate(free_ports(validators))]
    hub = {"name": "hub", "role": "hub", "assets": [{"name": "EUR", "issuer": "v0"}]}
    accounts = [{"owner": "v0", "asset": "EUR", "credit_limit": 10**12}]
    regions = [
        {**hub, "name": name, "role": "region", "limits": {"EUR": 10**12}, "accounts": accounts} for name in _OFFERS
    ]
    intervals = {"grid": "examples/five_buses/grid", "opens": time_text(opens_s), "duration_s": _QUARTER_S}
    intervals |= {"stepper": "v0", "owners": dict.fromkeys(_OFFERS, "v0"), "collateral": 10**11}
    consortium = {"name": "import", "organizations": members, "chains": [hub, *regions], "intervals": intervals}
    create_consortium(Consortium.model_validate(consortium), folder, datetime.now(UTC), ROOT)
    return [folder / member["name"] for member in members]


def write_file(path: Path, energy_wh: IntArray, opens_s: int) -> None:
    """Write a row for each quarter of an hour and meter."""
    with path.open("w", encoding="utf-8") as stream:
        stream.write("meter,start,end,kWh\n")
        for quarter, row in enumerate(energy_wh.tolist()):
            times = ",".join(time_text(opens_s + number * _QUARTER_S) for number in (quarter, quarter + 1))
            stream.writelines(f"m{meter},{times},{wh / 1000:.3f}\n" for meter, wh in enumerate(row))


def wait_for_bills(home: Path, are_right: Callable[[list[int]], bool]) -> None:
    """Wait until the load's billed energy in the intervals with a schedule meets a condition."""
    deadline_s = time.monotonic() + _PATIENCE_S
    while time.monotonic() < deadline_s:
        with open_view(home / "chains/valley/ledger.sqlite") as view:
            books = RegionIntervals.of(view)
            if are_right([-books.positions(interval)[_LOAD].metered_wh for interval in books.scheduled()]):
                return
        time.sleep(0.5)
    raise TimeoutError(f"waited {_PATIENCE_S} s for bills")


async def prepare(home: Path, opens_s: int, intervals: int, meters: int) -> None:
    """Run the market, and register the meters."""
    calls = {name: NodeCalls(home, name) for name in _OFFERS}
    for number in range(intervals):
        interval = Interval(opens_s + number * _QUARTER_S, _QUARTER_S)
        for name, curves in _OFFERS.items():
            await calls[name].send_all([(OFFERS, Offers(interval, curves).encode()), (TARGET, interval.encode())])
        wait_for_bills(home, lambda billed_wh: any(billed_wh[number:]))  # noqa: B023
        progress(f"interval {number + 1} of {intervals}")
    own, started = (
        OwnMeters(RegionLedger(Home(home), "valley"), calls["valley"], state_folder(home, "valley")),
        time.monotonic(),
    )
    await own.register([f"{_LOAD}.withdrawn.m{meter}" for meter in range(meters)], progress)
    print(f"registering {meters:,} meters: {time.monotonic() - started:.0f} s")
    for one in calls.values():
        await one.close()


def measure(home: Path, file: Path, nodes: list[Forked], totals_wh: list[int]) -> list[Criterion]:
    """Import the file, and wait until each bill has the sum of its rows."""
    command = [sys.executable, "-m", "gridaccord.cli", "readings", "import", str(home), str(file), "--chain", "valley"]
    started, before_s = time.monotonic(), sum(clocks(nodes[0].pid).values())
    with subprocess.Popen(command, cwd=ROOT, env=environment()) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise RuntimeError("the import has failed")
    final_s, node_s = time.monotonic() - started, sum(clocks(nodes[0].pid).values()) - before_s
    wait_for_bills(home, lambda billed_wh: billed_wh == totals_wh)
    print(f"all {len(totals_wh)} bills equal the file's sums after {time.monotonic() - started:.0f} s")
    print(f"CPU until final: {usage.ru_utime + usage.ru_stime:.0f} s in the command, {node_s:.0f} s in its node")
    command_mb, node_mb = usage.ru_maxrss * 1024 / 1e6, max(peak_mb(node.pid) for node in nodes)
    memory = f"command {command_mb:.0f} MB, largest node {node_mb:.0f} MB"
    return [
        Criterion(f"final within {_MOST_S} s", final_s < _MOST_S, f"{final_s:.0f} s", aim=True),
        Criterion(f"under {_MOST_MB} MB a process", max(command_mb, node_mb) < _MOST_MB, memory, aim=True),
    ]


def main(
    meters: Annotated[int, typer.Option(min=1)] = 10_000,
    validators: Annotated[int, typer.Option(min=1)] = 4,
    intervals: Annotated[int, typer.Option(min=1, max=_QUARTERS, help="Number of intervals with bills.")] = _QUARTERS,
) -> None:
    """Measure the time and memory of an import."""
    opens_s = (int(time.time()) // _DAY_S - 1) * _DAY_S
    energy_wh = np.random.default_rng(1).integers(0, 500, (_QUARTERS, meters))
    with tempfile.TemporaryDirectory() as folder:
        homes, file = create_homes(Path(folder) / "homes", validators, opens_s), Path(folder) / "day.csv"
        write_file(file, energy_wh, opens_s)
        nodes = [Forked([*SERVE, str(home)], home.with_suffix(".log")) for home in homes]
        try:
            gridaccord("status", homes[0], "--wait")
            asyncio.run(prepare(homes[0], opens_s, intervals, meters))
            criteria = measure(homes[0], file, nodes, energy_wh.sum(axis=1)[:intervals].tolist())
        finally:
            for node in nodes:
                node.kill()
                node.wait()
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

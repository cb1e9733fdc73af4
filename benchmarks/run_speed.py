"""Compare the time and memory of the example runs with those of an earlier commit.

    python -m benchmarks.run_speed [--against COMMIT] [--repeats 1] [--tiny]
    python -m benchmarks.run_speed --chains [--against COMMIT] [--repeats 1] [--tiny]

Both trees run `evening.yaml` and `secure_day.yaml` on Ray, in turns and with compiled modules. Each run is a command,
from its start to the verified report. CPU time and memory (PSS) count all its processes. Use an idle machine.

With `--chains`, both trees run two small areas with bidding feeders. A figure for each chain is the
difference between a run with many feeders and one with few, divided by the further feeders.
"""

from __future__ import annotations

import json
import math
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Annotated, Any

import typer
import yaml

from benchmarks.against import checked_out
from benchmarks.bidding_feeders import FEEDERS, with_small_feeders
from benchmarks.cases import Column, Criterion, conclude, print_table, progress
from benchmarks.many_regions import lattice
from benchmarks.measured_run import CASE
from benchmarks.processes import ROOT, environment
from benchmarks.run_memory import measured_command
from benchmarks.simulated_network import Measurements
from gridaccord_base.json_text import json_text
from topology.csv_folder import write_csv_folder

_RELEASE_0_8 = "ed146ec"
_RELEASE_0_9 = "ae2efb9"
_MOST_SHARES = {"evening.yaml": {"seconds": 0.75, "peak_mb": 0.6}, "secure_day.yaml": {"seconds": 1.0}}
"""The targets against release 0.8.0."""
_PACKAGES = ("actors", "coordinator", "gridaccord", "gridaccord_base", "protos", "topology")
_BILL = ["interval", "resource", "version", "metered_mwh", "credit_micro"]
_TINY = {"case": str(ROOT / "examples/five_buses/grid"), "intervals": 1, "organizations": 1, "devices": {"meters": 20}}
_COLUMNS = (
    Column("run", "name"),
    Column("wall s", "seconds", ",.0f"),
    Column("trading s", "trading_s", ",.0f"),
    Column("CPU s", "cpu_s", ",.0f"),
    Column("peak MB", "peak_mb", ",.0f"),
    Column("blocks", "blocks"),
)
_CHAIN_COLUMNS = (
    Column("measured", "name"),
    Column("before", "before", ".3g"),
    Column("now", "now", ".3g"),
    Column("now / before", "share", ".2f"),
)
_TIMED_RUN = """
import json, os, sys, time
import gridaccord as ga
from gridaccord.api.running import RunListener

opened_s = []

class Clock(RunListener):
    def event(self, kind, fields):
        if kind == "interval_opened":
            opened_s.append(time.process_time())
        elif kind == "interval_ended":
            assert not fields["alone"], "a region has cleared alone"
        elif kind == "run_ended":
            print(json.dumps(opened_s), file=sys.__stdout__, flush=True)
            os._exit(0)

ga.run(ga.Scenario.model_validate(json.loads(sys.argv[1])), sys.argv[2], listener=Clock())
"""
"""Prints the CPU time at which each interval has opened. It ends before the verification, which is not measured."""


def _with_feeders(folder: Path, feeders: int, intervals: int) -> dict[str, Any]:
    """Write two areas with bidding feeders, and return the keys of their scenario. Each chain has one validator."""
    write_csv_folder(with_small_feeders(lattice(2), feeders), folder / "case")
    factors = [0.9 + 0.01 * (number % 10) for number in range(intervals)]
    return {
        "name": "benchmark",
        "case": str(folder / "case"),
        "load_profile": {"start": "2035-05-01T00:00:00+00:00", "factors": factors},
        "committee": 1,
        "feeder_committee": 1,
        "bid_in_parent": [FEEDERS],
        "devices": {"meters": 10 + 4 * feeders, "flexible_share": 0},
    }


def _intervals_s(tree: Path, feeders: int, intervals: int) -> list[float]:
    """Return the CPU time of each simulated interval. Two more run: the first has no bill, and the last has two."""
    with TemporaryDirectory() as folder:
        keys = _with_feeders(Path(folder), feeders, intervals + 2) | {"cluster": {"network": "simulated"}}
        command = [sys.executable, "-c", _TIMED_RUN, json_text(keys), str(Path(folder, "run"))]
        output = subprocess.check_output(command, cwd=tree, env=environment() | {"PYTHONPATH": str(tree)})
    return [later_s - earlier_s for earlier_s, later_s in pairwise(json.loads(output)[1:])]


def _feeder_ms(tree: Path, *, tiny: bool) -> float:
    few, many, intervals = (1, 3, 1) if tiny else (4, 24, 7)
    few_s, many_s = (median(_intervals_s(tree, feeders, intervals)) for feeders in (few, many))
    return 1000 * (many_s - few_s) / (many - few)


def _driver_s(tree: Path, feeders: int, intervals: int) -> float:
    # A busy machine must not fill the ledgers with empty blocks.
    pace = {"delay_ms": 1_000, "heartbeat_ms": 15_000} if feeders > 10 else {}
    with TemporaryDirectory() as folder:
        keys = _with_feeders(Path(folder), feeders, intervals) | {"pace": pace, "hub_pace": pace}
        row: dict[str, Any] = measured_command(keys, Path(folder), tree)
    if row["error"] or row["alone"]:
        raise RuntimeError(f"{tree}: {row['error'] or 'a region has cleared alone'}")
    return float(row["serial_share"] * row["cpu_s"])


def _driver_ms(tree: Path, *, tiny: bool) -> float:
    few, many, intervals = (1, 2, 2) if tiny else (12, 60, 4)
    return 1000 * (_driver_s(tree, many, intervals) - _driver_s(tree, few, intervals)) / (many - few)


def _growth(tree: Path, *, tiny: bool) -> float:
    intervals, compared = (2, 1) if tiny else (200, 20)
    seconds = _intervals_s(tree, 2, intervals)
    return median(seconds[-compared:]) / median(seconds[:compared])


_CHAIN_AIMS: dict[str, tuple[Callable[..., float], str, float]] = {
    "ms for a feeder's interval": (_feeder_ms, "share", 0.8),
    "ms of the driver for a chain": (_driver_ms, "share", 0.5),
    "last intervals / first ones": (_growth, "now", 1.1),
}
"""How each figure is measured, the column that is judged, and its limit against release 0.9.0."""


def _compare_chains(earlier: Path, repeats: int, tiny: bool) -> list[Criterion]:
    rows = []
    criteria = []
    for name, (measure, column, most) in _CHAIN_AIMS.items():
        progress(f"{name}: running")
        # Simulated runs go together, and so meet the same load. Real nodes could choose the same ports.
        with ThreadPoolExecutor(1 if measure is _driver_ms else 2) as pool:
            pairs = [[*pool.map(partial(measure, tiny=tiny), (earlier, ROOT))] for _ in range(repeats)]
        before, now = map(median, zip(*pairs, strict=True))
        figures = {"before": before, "now": now, "share": now / before if before else math.inf}
        progress(f"  {before:.3g} before, {now:.3g} now")
        rows.append({"name": name, **figures})
        criteria.append(
            Criterion(f"{name}: {column} is at most {most}", figures[column] <= most, f"{figures[column]:.2f}")
        )
    print_table("CPU time of chains", _CHAIN_COLUMNS, rows)
    return criteria


def _compare(
    runs: Measurements, example: str, earlier: Path, repeats: int, tiny: bool, *, has_same_plans: bool
) -> Iterator[Criterion]:
    keys = _TINY if tiny else yaml.safe_load(CASE.with_name(example).read_text(encoding="utf-8")) | {"case": str(CASE)}
    pairs = [
        (runs.run(f"{example}, before {turn}", keys, earlier), runs.run(f"{example}, now {turn}", keys))
        for turn in range(1, repeats + 1)
    ]
    if has_same_plans:
        first, *others = (runs.table(run["name"], "bills")[_BILL] for pair in pairs for run in pair)
        yield Criterion(f"{example} has the same bills", all(map(first.equals, others)), f"{len(first):,} rows")
    for figure, most in _MOST_SHARES[example].items():
        share = median(now[figure] / before[figure] for before, now in pairs)
        yield Criterion(f"{example}: the share of {figure} is at most {most:.2f}", share <= most, f"{share:.2f}")


def main(
    against: Annotated[str, typer.Option(metavar="COMMIT", help="Default: 0.8.0, or 0.9.0 with --chains.")] = "",
    chains: Annotated[bool, typer.Option("--chains", help="Measure the CPU time for each chain instead.")] = False,
    repeats: Annotated[int, typer.Option(min=1, help="Pairs of runs. The median of their ratios counts.")] = 1,
    tiny: Annotated[bool, typer.Option("--tiny", help="Use a small case, to try the benchmark itself.")] = False,
) -> None:
    """Compare the time and memory of the example runs with those of an earlier commit."""
    against = against or (_RELEASE_0_9 if chains else _RELEASE_0_8)
    examples = [*_MOST_SHARES][: 1 if tiny else None]
    with TemporaryDirectory() as folder:
        runs = Measurements(Path(folder))
        earlier = checked_out(against, runs.folder / "earlier")
        for tree in (earlier, ROOT):
            command = [sys.executable, "-m", "compileall", "-qj0", *_PACKAGES]
            subprocess.run(command, cwd=tree, env=environment(), check=True)
        if chains:
            conclude(_compare_chains(earlier, repeats, tiny))
            return
        # These releases commit other units, because their plans have fixed losses.
        has_same_plans = not against.startswith((_RELEASE_0_8, _RELEASE_0_9))
        compared = (_compare(runs, name, earlier, repeats, tiny, has_same_plans=has_same_plans) for name in examples)
        criteria = [criterion for of_example in compared for criterion in of_example]
    print_table(f"This source tree against {against}", _COLUMNS, list(runs.rows.values()))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

"""Compare the simulated network with the real one, and run it at sizes that one machine could not host for real.

    python -m benchmarks.simulated_network [day] [timing] [validators] [regions] [--against COMMIT] [--tiny]

day         `secure_day.yaml`, on Ray and simulated. With `--against`, that commit makes the run on Ray
timing      five buses at one pace with 100 ms of delay: on Ray, simulated, and simulated beside busy processes
validators  an interval of five buses with 64 validators
regions     an interval of PGLib's 1354_pegase in 100 regions and groups of ten, with four validators

Each run is a command, from its start to the verified report. CPU time and memory (PSS) count all its processes.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Any

import pandas as pd
import typer

from benchmarks.against import checked_out
from benchmarks.cases import Column, Criterion, case_path, conclude, print_table, progress
from benchmarks.large_runs import example_keys
from benchmarks.processes import ROOT, environment
from benchmarks.run_memory import measured_command

_Keys = dict[str, Any]
_COLUMNS = (
    Column("run", "name"),
    Column("wall s", "seconds", ",.0f"),
    Column("CPU s", "cpu_s", ",.0f"),
    Column("peak MB", "peak_mb", ",.0f"),
    Column("blocks", "blocks"),
    Column("votes/block", "votes_per_block", ",.1f"),
    Column("finality ms", "finality_median_s", ",.0f", 1e3),
    Column("to payment s", "payment_median_s", ",.2f"),
)
_FIVE_BUSES = {"case": str(ROOT / "examples/five_buses/grid"), "seed": 1, "devices": {"meters": 20}}
_PACE = {"delay_ms": 200, "heartbeat_ms": 1_000}
"""The default of the simulated network. The real one has a longer heartbeat by default, for which a bill may wait."""
_MOST_SHARES = {"cpu_s": 0.55, "peak_mb": 1 / 3}
_MOST_DEVIATION = 0.2
_MOST_CPU_S = 600
_MOST_MB = 4_000
_OF_BLOCKS = ["height", "billed_at"]
"""These columns say when a bill became final, which depends on the network."""


class Subject(StrEnum):
    DAY = "day"
    TIMING = "timing"
    VALIDATORS = "validators"
    REGIONS = "regions"


@dataclass
class Measurements:
    """The runs of the benchmark by name, each in a folder of its own."""

    folder: Path
    rows: dict[str, _Keys] = field(default_factory=dict)

    def run(self, name: str, keys: _Keys, tree: Path = ROOT) -> _Keys:
        """Make a run, and return its figures. Raises RuntimeError unless it is verified and all regions trade."""
        progress(f"{name}: running")
        (self.folder / name).mkdir()
        row = measured_command(keys | {"name": "benchmark"}, self.folder / name, tree)
        if row["error"] or row["alone"]:
            raise RuntimeError(f"{name}: {row['error'] or 'a region has cleared alone'}")
        self.rows[name] = {**self.table(name, "performance").iloc[0], **row, "name": name}
        return self.rows[name]

    def table(self, run: str, name: str) -> pd.DataFrame:
        return pd.read_parquet(self.folder / run / "run" / "tables" / f"{name}.parquet")


def _simulated(keys: _Keys) -> _Keys:
    return keys | {"cluster": keys.get("cluster", {}) | {"network": "simulated"}}


def _day(runs: Measurements, against: str | None, tiny: bool) -> Iterator[Criterion]:
    keys = _FIVE_BUSES | {"intervals": 1} if tiny else example_keys(runs.folder / "example", 24, tiny)
    tree = checked_out(against, runs.folder / "earlier") if against else ROOT
    # A fresh tree would otherwise pay for its bytecode.
    packages = ("actors", "coordinator", "gridaccord", "topology")
    subprocess.run([sys.executable, "-m", "compileall", "-qj0", *packages], cwd=tree, env=environment(), check=True)
    real = runs.run("day, real", keys, tree)
    simulated = runs.run("day, simulated", _simulated(keys))
    for name in ("prices", "bills"):
        first, second = (
            runs.table(run["name"], name).drop(columns=_OF_BLOCKS, errors="ignore") for run in (real, simulated)
        )
        yield Criterion(f"the day has the same {name}", first.equals(second), f"{len(first):,} rows")
    for figure, most in _MOST_SHARES.items():
        share = simulated[figure] / real[figure]
        yield Criterion(f"the day's share of {figure} is at most {most:.2f}", share <= most, f"{share:.2f}")


def _timing(runs: Measurements, tiny: bool) -> Iterator[Criterion]:
    keys = _FIVE_BUSES | {"intervals": 1 if tiny else 5, "cluster": {"delay_ms": 100}}
    keys |= {"pace": _PACE, "hub_pace": _PACE}
    real = runs.run("100 ms, real", keys)
    idle = runs.run("100 ms, simulated", _simulated(keys))
    with _busy_processes(1 if tiny else 2 * (os.cpu_count() or 1)):
        busy = runs.run("100 ms, simulated under load", _simulated(keys))
    for figure in ("finality_median_s", "payment_median_s"):
        deviation = abs(real[figure] / idle[figure] - 1)
        yield Criterion(f"both networks agree on {figure}", deviation <= _MOST_DEVIATION, f"{deviation:.1%} apart")
    tables = ("performance", "messages", "blocks")
    is_equal = all(runs.table(idle["name"], name).equals(runs.table(busy["name"], name)) for name in tables)
    yield Criterion("load changes no count and no time", is_equal, f"in the tables {', '.join(tables)}")


@contextmanager
def _busy_processes(count: int) -> Iterator[None]:
    spin = f"import os\nwhile os.getppid() == {os.getpid()}: pass"
    with ExitStack() as stack:
        for _ in range(count):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", spin])).kill)
        yield


def _validators(runs: Measurements, tiny: bool) -> Criterion:
    count = 2 if tiny else 64
    return _large(runs, f"{count} validators", _FIVE_BUSES | {"intervals": 1, "organizations": count})


def _regions(runs: Measurements, tiny: bool) -> Criterion:
    count = 2 if tiny else 100
    keys = {
        "case": str(case_path("14_ieee" if tiny else "1354_pegase")),
        "load_profile": {"start": "2035-05-01T00:00:00+00:00", "factors": [0.9]},
        "regions": str(count),
        "groups": 10,
        "devices": {"meters": 20 * count},
    }
    return _large(runs, f"{count} regions", keys)


def _large(runs: Measurements, name: str, keys: _Keys) -> Criterion:
    row = runs.run(name, _simulated(keys | {"cluster": {"delay_ms": 10}}))
    fits = row["cpu_s"] <= _MOST_CPU_S and row["peak_mb"] <= _MOST_MB
    used = f"{row['cpu_s']:,.0f} CPU s, {row['peak_mb']:,.0f} MB"
    return Criterion(f"{name} verify within {_MOST_CPU_S} CPU s and {_MOST_MB:,} MB", fits, used)


def main(
    subjects: Annotated[list[Subject] | None, typer.Argument(help="Default: all.")] = None,
    against: Annotated[str | None, typer.Option(metavar="COMMIT", help="Makes the day on the real network.")] = None,
    tiny: Annotated[bool, typer.Option("--tiny", help="Use small cases, to try the benchmark itself.")] = False,
) -> None:
    """Compare the simulated network with the real one, and run it with many validators and regions."""
    chosen = subjects or list(Subject)
    criteria: list[Criterion] = []
    with TemporaryDirectory() as folder:
        runs = Measurements(Path(folder))
        if Subject.DAY in chosen:
            criteria += _day(runs, against, tiny)
        if Subject.TIMING in chosen:
            criteria += _timing(runs, tiny)
        if Subject.VALIDATORS in chosen:
            criteria.append(_validators(runs, tiny))
        if Subject.REGIONS in chosen:
            criteria.append(_regions(runs, tiny))
    print_table("Runs on both networks", _COLUMNS, list(runs.rows.values()))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

"""Verify many small regions, each with its own validators, on the simulated network or on Ray.

    python -m benchmarks.many_regions [--regions 1000]
    python -m benchmarks.many_regions --ray --regions 100 [--intervals 6] [--committee 4] [--actors N]

The regions lie on a lattice, and form groups of ten. Each has three buses, two units, a load and five meters.

On the simulated network, a run with a tenth of the regions is the yardstick. Each run has its own process, which may
open 20,000 files. Its CPU time covers founding, trading, verification and the report, but no imports.

On Ray, the run is a command. CPU time and memory (PSS) count all its processes, with their imports. A simulated run of
the same scenario then finds the longest chain of work. Use an idle machine, or nodes stall with empty blocks.

The gain on 64 cores is an estimate, by Amdahl's law and Brent's bound. Let the workers have the share w of all CPU
time, and the busiest b times their mean. Let the longest chain have the share c of all work. Then 64 cores are
1 / (1 - w + w * (c + (1 - c) * b / 64)) times as fast as one. A real cluster gains less: messages take time, and more
workers are harder to balance. `--actors 8` divides the nodes as eight cores would.
"""

from __future__ import annotations

import math
import os
import resource
import tempfile
import time
from collections.abc import Mapping
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from importlib import import_module
from multiprocessing import get_context
from pathlib import Path
from random import Random
from statistics import fmean
from typing import Annotated, Any

import typer

import gridaccord as ga
from benchmarks.cases import Column, Criterion, Row, conclude, print_table, progress
from benchmarks.chain_of_work import longest_chain_share
from benchmarks.run_memory import measured_command
from gridaccord.api.running import RunListener
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource

_DRIVER_SHARE_MAX = 0.05
_DRIVER_SHARE_FROM_INTERVALS = 6
_IMBALANCE_MAX = 1.5
_ESTIMATED_CORES = 64
_FILES_MAX = 20_000
_MEMORY_MAX_GB = 8
_CPU_RATIO_MAX = 16

COLUMNS = (
    Column("regions", "regions", ",d"),
    Column("chains", "chains", ",d"),
    Column("rounds", "rounds"),
    Column("CPU s to start", "start_s", ",.0f"),
    Column("to trade", "trade_s", ",.0f"),
    Column("to verify", "verify_s", ",.0f"),
    Column("in all", "cpu_s", ",.0f"),
    Column("GB", "memory_gb", ".2f"),
    Column("open files", "files", ",d"),
)
RAY_COLUMNS = (
    Column("s to the report", "seconds", ",.0f"),
    Column("CPU s", "cpu_s", ",.0f"),
    Column("GB", "peak_mb", ".2f", 1e-3),
    Column("driver", "serial_share", ".1%"),
    Column("workers", "workers"),
    Column("their share", "workers_share", ".1%"),
    Column("busiest / mean", "imbalance", ".2f"),
    Column("longest chain", "chain_share", ".1%"),
    Column(f"estimated gain of {_ESTIMATED_CORES} cores", "gain", ".1f"),
)


def lattice(regions: int) -> Case:
    """Return a grid in which each region has a tie-line of 30 MW to each of its neighbours."""
    draw = Random(1)
    width = math.ceil(math.sqrt(regions))
    buses = []
    units = []
    costs = []
    lines = []
    for number in range(regions):
        area = f"r{number}"
        coal, gas, town = (f"{letter}{number}" for letter in "abc")
        buses += [Bus(coal, area=area), Bus(gas, area=area), Bus(town, draw.randint(60, 100), area=area)]
        for unit, bus, cheapest in ((f"g{number}", coal, 15), (f"h{number}", gas, 30)):
            units.append(Resource(unit, bus, 0.0, 70.0))
            costs.append(CostRow(unit, polynomial=(0.0, round(draw.uniform(cheapest, 2 * cheapest), 2))))
        lines += [(coal, gas, 200), (gas, town, 200), (coal, town, 200)]
        if (number + 1) % width and number + 1 < regions:
            lines.append((gas, f"a{number + 1}", 30))
        if number + width < regions:
            lines.append((town, f"a{number + width}", 30))
    branches = (
        Branch(str(number), near, far, 0.01, 0.1, ratings=Ratings(rating_mw))
        for number, (near, far, rating_mw) in enumerate(lines, 1)
    )
    return Case(Grid("lattice", 100.0, tuple(buses), tuple(branches), tuple(units)), tuple(costs))


def _scenario(folder: Path, regions: int, committee: int, intervals: int) -> dict[str, object]:
    """Write the lattice, and return the keys of its scenario. Demand falls by 1 % in each interval."""
    write_csv_folder(lattice(regions), folder / "case")
    profile = {"start": "2035-05-01T00:00:00+00:00", "factors": [0.99**number for number in range(intervals)]}
    return {
        "name": f"{regions} regions",
        "case": str(folder / "case"),
        **({"load_profile": profile} if intervals > 1 else {}),
        "devices": {"meters": 5 * regions, "flexible_share": 0},
        "organizations": regions * committee,
        "committee": committee,
        "groups": 10,
    }


class _Meter(RunListener):
    """Notes the CPU time at each event, and counts the open files."""

    def __init__(self) -> None:
        self.cpu_s = {"begun": time.process_time()}
        self.files = 0

    def event(self, kind: str, fields: Mapping[str, object]) -> None:
        self.cpu_s[kind] = time.process_time()
        self.files = max(self.files, len(os.listdir("/dev/fd")))
        progress(f"  {kind} after {self.cpu_s[kind] - self.cpu_s['begun']:,.0f} CPU s")


def measure(regions: int, committee: int = 1, intervals: int = 1) -> Row:
    """Run and verify the lattice in this process, whose limit of open files is lowered for good."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    files = _FILES_MAX if hard == resource.RLIM_INFINITY else min(hard, _FILES_MAX)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    for module in ("gridaccord.report.command", "gridaccord.runs.prepare", "actors.backends.local_backend"):
        import_module(module)
    with tempfile.TemporaryDirectory() as folder:
        keys = _scenario(Path(folder), regions, committee, intervals)
        scenario = ga.Scenario.model_validate(keys | {"cluster": {"network": "simulated"}})
        meter = _Meter()
        result = ga.run(scenario, Path(folder, "run"), listener=meter)
        ended_s = time.process_time()
        return {
            "regions": regions,
            "verified": result.verified,
            "chains": len(result.verification.chains),
            "rounds": result.tables["intervals"]["rounds"][0].as_py(),
            "start_s": meter.cpu_s["chains_ready"] - meter.cpu_s["begun"],
            "trade_s": meter.cpu_s["run_ended"] - meter.cpu_s["chains_ready"],
            "verify_s": ended_s - meter.cpu_s["run_ended"],
            "cpu_s": ended_s - meter.cpu_s["begun"],
            "memory_gb": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 / 1e9,
            "files": meter.files,
        }


def estimated_gain(workers_share: float, imbalance: float, chain_share: float, cores: int) -> float:
    """Return the speed on some cores over that on one, by Amdahl's law and Brent's bound. Messages take no time.

    The driver and Ray's own processes count as serial. Of the rest, `chain_share` is the longest chain of work, which
    no further core shortens. The busiest worker decides the time of all other work.
    """
    return 1 / (1 - workers_share + workers_share * (chain_share + (1 - chain_share) * imbalance / cores))


def measure_on_ray(regions: int, committee: int, intervals: int, actors: int | None) -> list[Criterion]:
    """Run the lattice on a Ray cluster on this machine, print its figures, and judge them."""
    with tempfile.TemporaryDirectory() as folder:
        keys = _scenario(Path(folder), regions, committee, intervals)
        row: dict[str, Any] = measured_command(keys | {"cluster": {"address": "local", "actors": actors}}, Path(folder))
        if row["error"]:
            return [Criterion("the run is verified", False, row["error"])]
        with ProcessPoolExecutor(1, get_context("spawn")) as pool:
            row["chain_share"] = pool.submit(longest_chain_share, keys, Path(folder, "simulated")).result()
    workers_cpu_s = row["workers_cpu_s"]
    imbalance = max(workers_cpu_s) / fmean(workers_cpu_s)
    workers_share = sum(workers_cpu_s) / row["cpu_s"]
    gain = estimated_gain(workers_share, imbalance, row["chain_share"], _ESTIMATED_CORES)
    row |= {"workers": len(workers_cpu_s), "workers_share": workers_share, "imbalance": imbalance, "gain": gain}
    print_table(f"On Ray; regions: {regions}, committee: {committee}, intervals: {intervals}", RAY_COLUMNS, [row])
    memory_gb = row["peak_mb"] / 1000
    criteria = [
        Criterion("the run is verified, and all regions have traded", not row["alone"], ""),
        Criterion(f"at most {_MEMORY_MAX_GB} GB", memory_gb <= _MEMORY_MAX_GB, f"{memory_gb:.1f}"),
        Criterion(
            f"no worker has over {_IMBALANCE_MAX} times the mean", imbalance <= _IMBALANCE_MAX, f"{imbalance:.2f}"
        ),
    ]
    if intervals >= _DRIVER_SHARE_FROM_INTERVALS:
        share = row["serial_share"]
        criteria.append(
            Criterion(f"the driver has at most {_DRIVER_SHARE_MAX:.0%}", share <= _DRIVER_SHARE_MAX, f"{share:.1%}")
        )
    return criteria


def main(
    regions: Annotated[int, typer.Option(min=2, help="Number of regions in the larger run.")] = 1_000,
    on_ray: Annotated[bool, typer.Option("--ray", help="Make one run, on Ray.")] = False,
    intervals: Annotated[int, typer.Option(min=1, help="Number of intervals.")] = 1,
    committee: Annotated[int | None, typer.Option(min=1, help="Validators of a region: 1, or 4 on Ray.")] = None,
    actors: Annotated[int | None, typer.Option(min=1, help="Ray actors with nodes, if not one for each core.")] = None,
) -> None:
    """Measure how a run grows with its regions."""
    if on_ray:
        conclude(measure_on_ray(regions, committee or 4, intervals, actors))
        return
    if actors:
        raise typer.BadParameter("--actors needs --ray")
    of_size = partial(measure, committee=committee or 1, intervals=intervals)
    with ProcessPoolExecutor(1, get_context("spawn"), max_tasks_per_child=1) as pool:
        small, large = pool.map(of_size, (max(1, regions // 10), regions))
    print_table(f"Simulated; committee: {committee or 1}, intervals: {intervals}", COLUMNS, [small, large])
    ratio = float(str(large["cpu_s"])) / float(str(small["cpu_s"]))
    memory_gb = float(str(large["memory_gb"]))
    conclude(
        [
            Criterion("both runs are verified", bool(small["verified"] and large["verified"]), ""),
            Criterion(f"at most {_CPU_RATIO_MAX} times the CPU", ratio <= _CPU_RATIO_MAX, f"{ratio:.1f}"),
            Criterion(f"at most {_MEMORY_MAX_GB} GB", memory_gb <= _MEMORY_MAX_GB, f"{memory_gb:.1f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)

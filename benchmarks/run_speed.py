"""Measure the time and memory of the example runs.

    python -m benchmarks.run_speed [--against COMMIT] [--repeats 1] [--tiny]

`evening.yaml` and `secure_day.yaml` run on Ray, with compiled modules. Each run is a command, from its start to the
verified report. CPU time and memory (PSS) count all its processes. Use an idle machine.

With `--against`, an earlier commit makes the same runs, in turns with this tree. Equal bills are only an aim, because
that commit may have other market rules.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Annotated

import typer
import yaml

from benchmarks.against import checked_out
from benchmarks.cases import MOST_OF_EARLIER, Column, Criterion, at_most, conclude, print_table
from benchmarks.measured_run import CASE
from benchmarks.processes import ROOT, environment
from benchmarks.simulated_network import Measurements

_EXAMPLES = ("evening.yaml", "secure_day.yaml")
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


def _measure(runs: Measurements, example: str, trees: dict[str, Path], repeats: int, tiny: bool) -> Iterator[Criterion]:
    keys = _TINY if tiny else yaml.safe_load(CASE.with_name(example).read_text(encoding="utf-8")) | {"case": str(CASE)}
    turns = [
        [runs.run(f"{example}, {name} {turn}", keys, tree) for name, tree in trees.items()]
        for turn in range(1, repeats + 1)
    ]
    if "before" not in trees:
        return
    first, *others = (runs.table(run["name"], "bills")[_BILL] for pair in turns for run in pair)
    yield Criterion(f"{example} has the same bills", all(map(first.equals, others)), f"{len(first):,} rows", aim=True)
    for figure in ("seconds", "peak_mb"):
        share = median(now[figure] / before[figure] for before, now in turns)
        yield from at_most(f"{example}: the share of {figure}", share, MOST_OF_EARLIER)


def main(
    against: Annotated[str | None, typer.Option(metavar="COMMIT", help="Compare with this commit.")] = None,
    repeats: Annotated[int, typer.Option(min=1, help="Runs of each tree. The median of their ratios counts.")] = 1,
    tiny: Annotated[bool, typer.Option("--tiny", help="Use a small case, to try the benchmark itself.")] = False,
) -> None:
    """Measure the time and memory of the example runs."""
    criteria: list[Criterion] = []
    with TemporaryDirectory() as folder:
        runs = Measurements(Path(folder))
        trees = {"before": checked_out(against, runs.folder / "earlier")} if against else {}
        trees["now"] = ROOT
        for tree in trees.values():
            command = [sys.executable, "-m", "compileall", "-qj0", *_PACKAGES]
            subprocess.run(command, cwd=tree, env=environment(), check=True)
        for example in _EXAMPLES[: 1 if tiny else None]:
            criteria += _measure(runs, example, trees, repeats, tiny)
    print_table("Runs of the examples", _COLUMNS, list(runs.rows.values()))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

"""Compare the time and memory of the example runs with those of an earlier commit.

    python -m benchmarks.run_speed [--against COMMIT] [--repeats 1] [--tiny]

Both trees run `evening.yaml` and `secure_day.yaml` on Ray, in turns and with compiled modules. Each run is a command,
from its start to the verified report. CPU time and memory (PSS) count all its processes. Use an idle machine.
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
from benchmarks.cases import Column, Criterion, conclude, print_table
from benchmarks.measured_run import CASE
from benchmarks.processes import ROOT, environment
from benchmarks.simulated_network import Measurements

_RELEASE_0_8 = "ed146ec"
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
    against: Annotated[str, typer.Option(metavar="COMMIT", help="The earlier commit.")] = _RELEASE_0_8,
    repeats: Annotated[int, typer.Option(min=1, help="Pairs of runs. The median of their ratios counts.")] = 1,
    tiny: Annotated[bool, typer.Option("--tiny", help="Use a small case, to try the benchmark itself.")] = False,
) -> None:
    """Compare the time and memory of the example runs with those of an earlier commit."""
    examples = [*_MOST_SHARES][: 1 if tiny else None]
    with TemporaryDirectory() as folder:
        runs = Measurements(Path(folder))
        earlier = checked_out(against, runs.folder / "earlier")
        for tree in (earlier, ROOT):
            command = [sys.executable, "-m", "compileall", "-qj0", *_PACKAGES]
            subprocess.run(command, cwd=tree, env=environment(), check=True)
        # Release 0.8.0 commits other units, because its plans have fixed losses.
        has_same_plans = against != _RELEASE_0_8
        compared = (_compare(runs, name, earlier, repeats, tiny, has_same_plans=has_same_plans) for name in examples)
        criteria = [criterion for of_example in compared for criterion in of_example]
    print_table(f"This source tree against {against}", _COLUMNS, list(runs.rows.values()))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

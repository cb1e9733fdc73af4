"""CPU time, memory and cost of clearing grids of real size, compared with a reference program.

    python -m benchmarks.large_clearing [--reference FILE.py] [--texas case_ACTIVSg2000.m] [--only 2000] [--repeats 3]

The reference is called as `FILE.py CASE.m --secure [--overload PRICE]` or `FILE.py CASE.m --series FILE.csv`, and
prints its cost first. The manual's reference is a plain HiGHS program without regions or a certificate, which is not
in the repository. The cases "at 2,000" have that violation price.
Each time is that of a whole process, with its imports. Both programs take turns, and the fastest repetition counts.
The exit code is 1 if a cost differs or a target is missed.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, NamedTuple

import numpy as np
import pandas as pd
import typer

from benchmarks.cases import Column, Criterion, Row, case_path, conclude, print_table, progress, read_case

COST_TOLERANCE = 1e-6
MOST_MB = 1500
COLUMNS = (
    Column("work", "work"),
    Column("cost", "cost", ",.2f"),
    Column("CPU s", "cpu_s", ".1f"),
    Column("peak MB", "peak_mb", ",.0f"),
    Column("reference s", "reference_s", ".1f"),
    Column("reference MB", "reference_mb", ",.0f"),
    Column("ratio", "ratio", ".2f"),
    Column("relative difference", "difference", ".1e"),
)
_COMMAND = "from gridaccord.cli import main; main()"
_STUDY = """import sys, gridaccord
print(gridaccord.Study(sys.argv[1], minimums="kept").simulate().totals["production_cost"])"""
_COST = re.compile(r"^(?:objective +)?([\d,]+\.\d+)", re.MULTILINE)


class Work(NamedTuple):
    """The arguments of Python, and those of the reference, if it is compared. `most_ratio` is the target for times."""

    name: str
    arguments: Sequence[str | Path]
    reference_arguments: Sequence[str | Path] = ()
    most_ratio: float = 5.0


class Measured(NamedTuple):
    cost: float
    cpu_s: float
    peak_mb: float


def measured(arguments: Sequence[str | Path]) -> Measured:
    """Run Python with one thread. Raises RuntimeError if it fails, prints no cost, or shows a message of the solver."""
    environment = os.environ | {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
    with subprocess.Popen(
        [sys.executable, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment
    ) as process:
        output = "".join(process.stdout or ())
        _, status, usage = os.wait4(process.pid, 0)
    cost = _COST.search(output)
    if status or cost is None or "HiGHS" in output:
        raise RuntimeError(f"{arguments} did not end cleanly:\n{output}")
    return Measured(float(cost[1].replace(",", "")), usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 / 1e6)


def write_day(name: str, folder: Path) -> None:
    """Write a case with 24 hours of demand, from 63 to 90 % of its own. Each area deviates by about 1 %."""
    shutil.copy(case_path(name), folder / "case.m")
    buses = read_case(name).grid.buses
    draw = np.random.default_rng(1)
    usual = 0.765 + 0.135 * np.cos(2 * np.pi * (np.arange(24) - 17) / 24)
    share = {area: usual * draw.normal(1, 0.01, 24) for area in sorted({str(bus.area) for bus in buses})}
    demand_mw = {f"demand:{bus.id}": bus.demand_mw * share[str(bus.area)] for bus in buses if bus.demand_mw}
    starts = pd.Index([f"2030-07-01T{hour:02}:00:00+00:00" for hour in range(24)], name="time")
    pd.DataFrame(demand_mw, starts).to_csv(folder / "series.csv", float_format="%.3f")


def works(folder: Path, texas: Path | None) -> Iterator[Work]:
    secure = ("-c", _COMMAND, "clear", "--security", "n-1")
    cases = {"2000_goc": case_path("2000_goc"), "ACTIVSg2000": texas, "10000_goc": case_path("10000_goc")}
    for name, path in cases.items():
        if path:
            yield Work(f"N-1, {name}", (*secure, path), (path, "--secure"))
    for name, path in {"2000_goc": cases["2000_goc"], "ACTIVSg2000": texas, "2736sp_k": case_path("2736sp_k")}.items():
        if path:
            ours = (*secure, path, "--violation-price", "2000")
            most_ratio = 3.6 if name == "ACTIVSg2000" else 3.0
            yield Work(f"overloads at 2,000, {name}", ours, (path, "--secure", "--overload", "2000"), most_ratio)
    yield Work("N-1, 9241_pegase", (*secure, case_path("9241_pegase")))
    yield Work("N-1, 9241_pegase in 8 regions", (*secure, case_path("9241_pegase"), "--regions", "8"))
    write_day("2000_goc", folder)
    day = folder / "case.m"
    yield Work("a day of 2000_goc", ("-c", _STUDY, day), (day, "--series", folder / "series.csv"), 2.0)


def compare(work: Work, reference: Path | None, repeats: int) -> tuple[Row, list[Criterion]]:
    progress(work.name)
    programs = [work.arguments]
    if reference and work.reference_arguments:
        programs.append([reference, *work.reference_arguments])
    turns = [[measured(arguments) for arguments in programs] for _ in range(repeats)]
    ours, *compared = (min(runs, key=lambda run: run.cpu_s) for runs in zip(*turns, strict=True))
    row: Row = {"work": work.name, **ours._asdict()}
    criteria = [Criterion(f"{work.name}, under {MOST_MB} MB", ours.peak_mb < MOST_MB, f"{ours.peak_mb:.0f} MB")]
    for theirs in compared:
        ratio = ours.cpu_s / theirs.cpu_s
        difference = abs(ours.cost / theirs.cost - 1)
        row |= {"reference_s": theirs.cpu_s, "reference_mb": theirs.peak_mb, "ratio": ratio, "difference": difference}
        criteria += [
            Criterion(f"{work.name}, ratio at most {work.most_ratio:g}", ratio <= work.most_ratio, f"{ratio:.2f}"),
            Criterion(f"{work.name}, equal cost", difference <= COST_TOLERANCE, f"{difference:.1e}"),
        ]
    return row, criteria


def main(
    reference: Path | None = None,
    texas: Path | None = None,
    only: str = "",
    repeats: Annotated[int, typer.Option(min=1)] = 1,
) -> None:
    """Measure each work whose name contains the text of `--only`."""
    with TemporaryDirectory() as folder:
        results = [compare(work, reference, repeats) for work in works(Path(folder), texas) if only in work.name]
    if not results:
        raise typer.BadParameter(f"no work has {only!r} in its name; give a case such as 2000_goc")
    print_table("Grids of real size", COLUMNS, [row for row, _ in results])
    conclude([criterion for _, criteria in results for criterion in criteria])


if __name__ == "__main__":
    typer.run(main)

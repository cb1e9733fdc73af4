"""Measure committed runs of RTS-GMLC with one validator for several numbers of days, from the start of its year.

Each run is `gridaccord run` on a new local Ray cluster, up to the verified report. CPU time and memory count all its
processes. The serial share is the CPU time of the command's own process, which further machines cannot take over. It
prepares, plans the days, reads the ledgers, checks the money, and writes the tables and the page.

With `--kill`, all processes of the longest run are killed on its middle day, and the run is resumed. Its figures then
include the second start.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from os import kill
from pathlib import Path
from signal import SIGKILL
from tempfile import TemporaryDirectory

import yaml

from benchmarks.process_clocks import processes
from benchmarks.processes import ROOT, environment
from benchmarks.watching import Usage, event_times_s, watched
from gridaccord.runs.run_folder import RunFolder

_HOURS = 24
_LOOK_S = 0.2
_MOST_FIRST_INTERVAL, _MOST_MEMORY = 1.2, 1.5
"""The aims for the longest run, as multiples of the shortest."""


@dataclass(frozen=True, slots=True)
class Figures:
    """The figures of a run. `first_s` is the time from the command's start to its first interval."""

    days: int
    first_s: float
    first_cpu_s: float
    wall_s: float
    cpu_s: float
    serial_cpu_s: float
    peak_mb: float

    def __str__(self) -> str:
        times = f"{self.first_s:.0f} | {self.first_cpu_s:.0f} | {self.wall_s:.0f} | {self.cpu_s:.0f}"
        return f"| {self.days} | {times} | {self.serial_cpu_s / self.cpu_s:.0%} | {self.peak_mb:,.0f} |"


def _run(folder: Path, options: Sequence[str] = (), kill_in: int | None = None) -> Usage:
    """Run the folder's scenario to its end, or to the interval `kill_in`. Raises RuntimeError unless it is verified."""
    run, log = RunFolder(folder / "run"), folder / "output.log"
    command = [sys.executable, "-m", "gridaccord.cli", "run", str(folder / "run.yaml"), "-o", str(run.path), *options]
    variables = environment() | {"PYTHONPATH": str(ROOT)}
    with (
        log.open("w") as out,
        subprocess.Popen(command, stdout=out, stderr=out, env=variables) as process,
        watched(process.pid) as usage,
    ):
        while process.poll() is None:
            if kill_in is not None and run.progress().next_interval >= kill_in:
                for member in processes(process.pid):
                    with suppress(ProcessLookupError):
                        kill(member, SIGKILL)
                return usage
            time.sleep(_LOOK_S)
    if process.returncode or kill_in is not None:
        raise RuntimeError(f"the run failed, or ended before it was killed:\n{log.read_text(encoding='utf-8')[-2000:]}")
    return usage


def measured(case: Path, days: int, meters: int, folder: Path, *, kills: bool) -> Figures:
    """Run some days in an empty folder. Raises RuntimeError."""
    scenario = {
        "name": f"{days} days",
        "case": str(case.resolve()),
        "intervals": days * _HOURS,
        "commitment": True,
        "day_ahead": False,
        "organizations": ["alpha"],
        "devices": {"meters": meters, "flexible_share": 0},
    }
    (folder / "run.yaml").write_text(yaml.safe_dump(scenario), encoding="utf-8")
    parts = [_run(folder, kill_in=days * _HOURS // 2), _run(folder, ["--resume"])] if kills else [_run(folder)]
    opened_s = event_times_s(folder / "run", "interval_opened")[0]
    return Figures(
        days,
        first_s=opened_s - parts[0].started_s,
        first_cpu_s=parts[0].cpu_until_s(opened_s),
        wall_s=time.time() - parts[0].started_s,
        cpu_s=sum(sum(part.cpu_s.values()) for part in parts),
        serial_cpu_s=sum(part.cpu_s[part.root] for part in parts),
        peak_mb=max(part.peak_mb for part in parts),
    )


def main() -> int:
    """Print a row for each run, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", type=Path, metavar="RTS-GMLC")
    parser.add_argument("--days", type=int, nargs="+", default=[1, 3, 7])
    parser.add_argument("--meters", type=int, default=300)
    parser.add_argument("--kill", action="store_true", help="kill and resume the longest run")
    arguments = parser.parse_args()
    print("| Days | First interval, s | CPU s until then | Wall s | CPU s | Serial share | Peak MB |")
    print("|---" * 7 + "|")
    rows = []
    for days in sorted(arguments.days):
        with TemporaryDirectory() as folder:
            kills = arguments.kill and days == max(arguments.days)
            rows.append(measured(arguments.case, days, arguments.meters, Path(folder), kills=kills))
        print(rows[-1], flush=True)
    ratios = {
        "time to the first interval": (rows[-1].first_s / rows[0].first_s, _MOST_FIRST_INTERVAL),
        "memory": (rows[-1].peak_mb / rows[0].peak_mb, _MOST_MEMORY),
    }
    for name, (ratio, most) in ratios.items():
        print(f"{'PASS' if ratio <= most else 'FAIL'}  {name}: {ratio:.2f} of the shortest run's; the aim is {most}")
    return int(any(ratio > most for ratio, most in ratios.values()))


if __name__ == "__main__":
    sys.exit(main())

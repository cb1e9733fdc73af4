"""Kill runs at random moments, resume them, and compare the results with those of an undisturbed run.

    python -m benchmarks.interruptions [--count 200] [--seed 1] [--ray] [--scenario FILE]

Each run is in one process, or on Ray. Interruptions alternate between SIGTERM and SIGKILL. Some of them come before the
resumed interval has ended. The exit code is 1 if a price, a schedule or a bill differs, or if an interval is not
coupled. It is also 1 if a resumed run needs more than 20 s for the interrupted interval.
"""

from __future__ import annotations

import json
import random
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

import pyarrow.parquet as pq
import typer

from benchmarks.cases import progress
from gridaccord.results.table_files import FOLDER

EXAMPLE = Path(__file__).parents[1] / "examples" / "five_buses" / "day.yaml"
RECOVERY_S = 20.0
_LOOK_S, _WITHIN_S = 0.05, 900.0
_AT_ONCE = 0.25
"""Share of interruptions that hit a run before it has recovered from the previous one."""
_LONGEST_DELAY_S = 5.0
"""Longest time from the opening of an interval to an interruption: about as long as an interval takes."""
_NEGLIGIBLE = 1e-9
_GRIDACCORD = Path(sys.executable).with_name("gridaccord")
Event = dict[str, Any]


class RunProcess:
    """A `gridaccord run` process for a folder, and the events that it adds there."""

    def __init__(self, scenario: Path, folder: Path, *options: str) -> None:
        self._folder = folder
        self._before = len(_events(folder))
        self._errors = folder.with_suffix(".err")
        self._started = time.monotonic()
        command = [str(_GRIDACCORD), "run", str(scenario), "-o", str(folder), "--quiet", *options]
        with self._errors.open("ab") as errors:
            self._process = subprocess.Popen(command, stdout=errors, stderr=errors)

    def seconds_to(self, kind: str) -> float | None:
        """Wait for the first event of a kind. Return the seconds since the start, or None if the run has ended."""
        while self._process.poll() is None:
            if any(event["kind"] == kind for event in _events(self._folder)[self._before :]):
                return time.monotonic() - self._started
            time.sleep(_LOOK_S)
        return None

    def interrupt(self, after_s: float, number: signal.Signals) -> bool:
        """Send a signal after some time. Return False if the run ended before."""
        try:
            self._process.wait(after_s)
        except subprocess.TimeoutExpired:
            self._process.send_signal(number)
            self._process.wait(_WITHIN_S)
            return True
        return False

    def finish(self) -> None:
        """Wait for the end of the run. Raises RuntimeError if it fails."""
        if self._process.wait(_WITHIN_S):
            raise RuntimeError(f"{self._folder}: {self._errors.read_text(errors='replace')[-2000:]}")


def _events(folder: Path) -> Sequence[Event]:
    path = folder / "events.jsonl"
    whole_lines = path.read_text(encoding="utf-8").split("\n")[:-1] if path.exists() else []
    return [json.loads(line) for line in whole_lines]


def interrupted_run(
    scenario: Path, folder: Path, chance: random.Random, most: int, *options: str
) -> tuple[int, list[float]]:
    """Interrupt a run up to `most` times and resume it each time, until it is complete.

    Return the number of interruptions, and the seconds that each resumed process took to end its first interval. Raises
    RuntimeError if the run fails.
    """
    count, recoveries = 0, list[float]()
    process = RunProcess(scenario, folder, *options)
    while count < most:
        if chance.random() < _AT_ONCE:
            process.seconds_to("interval_opened")
        else:
            recoveries += _recovery(process, count)
        number = signal.SIGKILL if count % 2 else signal.SIGTERM
        if not process.interrupt(chance.uniform(0.0, _LONGEST_DELAY_S), number):
            break
        process, count = RunProcess(scenario, folder, *options, "--resume"), count + 1
    recoveries += _recovery(process, count)
    process.finish()
    return count, recoveries


def _recovery(process: RunProcess, interruptions: int) -> list[float]:
    """Wait for the end of an interval. Return the seconds that it took, unless the run was never interrupted."""
    seconds = process.seconds_to("interval_ended")
    return [] if seconds is None or not interruptions else [seconds]


def differences(whole: Path, other: Path) -> list[str]:
    """Return the differences between two runs of a scenario: coupled intervals, prices, schedules, final bills."""
    found = [f"{row['interval']}: not coupled" for row in _rows(other, "intervals") if not _is_coupled(row)]
    for table, key, value in (
        ("prices", "bus", "lmp_eur_per_mwh"),
        ("dispatch", "resource", "power_mw"),
        ("bills", "resource", "credit_micro"),
    ):
        mine, theirs = (_values(run, table, key, value) for run in (whole, other))
        missing = mine.keys() ^ theirs.keys()
        wrong = [place for place in mine.keys() & theirs.keys() if abs(mine[place] - theirs[place]) > _NEGLIGIBLE]
        found += [f"{table}, {value} of {place}: only in one run" for place in sorted(missing)]
        found += [f"{table}, {value} of {place}: {theirs[place]}, not {mine[place]}" for place in sorted(wrong)]
    return found


def _rows(run: Path, table: str) -> list[Event]:
    rows: list[Event] = pq.read_table(run / FOLDER / f"{table}.parquet").to_pylist()
    return rows


def _is_coupled(row: Event) -> bool:
    return bool(row["coupled"]) and not row["excluded"]


def _values(run: Path, table: str, key: str, value: str) -> dict[tuple[str, str], float]:
    """Return the values by interval and name. For bills, the last version counts."""
    rows = sorted(_rows(run, table), key=lambda row: int(row.get("version", 0)))
    return {(str(row["interval"]), str(row[key])): float(row[value]) for row in rows}


def main(
    count: Annotated[int, typer.Option(help="Total number of interruptions.")] = 200,
    seed: Annotated[int, typer.Option(help="Seed for the moments of interruption.")] = 1,
    ray: Annotated[bool, typer.Option("--ray", help="Run on Ray instead of in one process.")] = False,
    scenario: Annotated[Path, typer.Option(help="The scenario to run.")] = EXAMPLE,
) -> None:
    """Interrupt runs until the count is reached, and print the results."""
    options, chance = () if ray else ("--in-process",), random.Random(seed)
    done, recoveries, wrong = 0, list[float](), list[str]()
    with tempfile.TemporaryDirectory(prefix="interruptions-") as name:
        whole = Path(name) / "whole"
        RunProcess(scenario, whole, *options).finish()
        while done < count:
            run = Path(name) / f"interrupted-{done}"
            more, seconds = interrupted_run(scenario, run, chance, count - done, *options)
            done, recoveries = done + more, recoveries + seconds
            wrong += [f"{run.name}: {text}" for text in differences(whole, run)]
            progress(f"{done} of {count} interruptions, {len(wrong)} differences")
    slow = sum(seconds > RECOVERY_S for seconds in recoveries)
    print(f"{done} interruptions: {len(wrong)} differences from the undisturbed run")
    if recoveries:
        median_s = statistics.median(recoveries)
        print(f"seconds to recover: median {median_s:.1f}, at most {max(recoveries):.1f}; {slow} over 20")
    print(*wrong[:20], sep="\n")
    raise typer.Exit(1 if wrong or slow else 0)


if __name__ == "__main__":
    typer.run(main)

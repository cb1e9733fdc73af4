"""Measure the CPU time and the memory of erasing old blocks.

    python -m benchmarks.erasure [--only daily|first] [--resources 500] [--megabytes 500]

The ledgers have one padded block a day. For `daily`, the state has 45 days of quarter-hourly bills for each resource,
and one day of them is replaced between two erasures. The first of these also gives the state new pages, as happens
once in 45 days, because SQLite leaves scraps of moved rows in the old ones. For `first`, one erasure cuts a long
history down to 92 days.
"""

from __future__ import annotations

import json
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import typer

from benchmarks.ledger import Operator
from benchmarks.processes import ROOT, environment

_DAY_MS = 86_400_000
_KEPT_DAYS = 92
_QUARTERS_PER_DAY = 96
_WINDOW_DAYS = 45
_ADD_BILLS = (
    "WITH RECURSIVE bills(number) AS (SELECT :first UNION ALL SELECT number + 1 FROM bills WHERE number < :last)"
    " INSERT INTO state SELECT CAST(printf('~%050d', number) AS BLOB), randomblob(71) FROM bills"
)
_MEASURE = """
import json, os, pathlib, sqlite3, sys, time
from benchmarks.process_clocks import peak_mb
from coordinator.ledger.storage.database import empty_log
from coordinator.ledger.storage.snapshot import drop_blocks
from coordinator.ledger.storage.store import Store

ledger, add_bills, (first, daily_bills, window_days) = pathlib.Path(sys.argv[1]), sys.argv[2], map(int, sys.argv[3:])
store, writer, figures = Store.open(ledger), sqlite3.connect(ledger), []
for day, (start, stop) in enumerate(((0, window_days), (window_days, window_days + 1))):
    with writer:
        writer.execute(add_bills, {"first": start * daily_bills, "last": stop * daily_bills - 1})
        writer.execute("DELETE FROM state WHERE key BETWEEN ? AND ?", (b"~", b"~%050d" % (day * daily_bills - 1)))
    empty_log(ledger)
    began_s, before_mb = time.process_time(), peak_mb(os.getpid())
    assert drop_blocks(store, first + day) and empty_log(ledger)
    figures.append((time.process_time() - began_s, peak_mb(os.getpid()) - before_mb))
print(json.dumps(figures))
"""


def _padded_ledger(path: Path, days: int, day_bytes: int) -> None:
    operator = Operator(path, 1)
    with operator.store:
        for _ in range(days):
            operator.commit([], operator.store.state.header.time_ms + _DAY_MS)
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE blocks SET payload = zeroblob(?) WHERE height > 0", (day_bytes,))


def _measured(ledger: Path, days: int, resources: int) -> list[tuple[float, float]]:
    """Return the CPU time and the growth of memory in two erasures of a copy of the ledger."""
    with tempfile.TemporaryDirectory(dir=ledger.parent) as folder:
        sizes = (days - _KEPT_DAYS - 1, resources * _QUARTERS_PER_DAY, _WINDOW_DAYS)
        command = [sys.executable, "-c", _MEASURE, shutil.copy(ledger, folder), _ADD_BILLS, *map(str, sizes)]
        output = subprocess.check_output(command, cwd=ROOT, env=environment())
    return [(cpu_s, grown_mb) for cpu_s, grown_mb in json.loads(output)]


def main(only: str = "", resources: int = 500, megabytes: int = 500) -> None:
    """Print the CPU time of a daily erasure, and the memory of a first one."""
    if only not in ("", "daily", "first"):
        raise typer.BadParameter("give daily or first", param_hint="--only")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        if only != "first":
            days = _KEPT_DAYS + 3
            _padded_ledger(folder / "daily.sqlite", days, 10_000)
            erasures = _measured(folder / "daily.sqlite", days, resources)
            for work, (cpu_s, _) in zip(("with new pages", "on other days"), erasures, strict=True):
                print(f"erasing a day {work}: {cpu_s:.2f} s")
        if only != "daily":
            days = 365
            _padded_ledger(folder / "first.sqlite", days, megabytes * 10**6 // (days - _KEPT_DAYS))
            (_, grown_mb), _ = _measured(folder / "first.sqlite", days, 1)
            print(f"erasing {megabytes} MB: memory grows by {grown_mb:.0f} MB")


if __name__ == "__main__":
    typer.run(main)

"""Measure how long a node with 45 days of bills takes to open its ledger, and to answer `bills --last 1`.

    python -m benchmarks.restart [--against COMMIT] [--days 45] [--resources 102]

A simulated run makes a region's ledger. Its state is then filled with copies of a bill, for each earlier quarter hour.
This ledger is read twice, and the second CPU time counts. Imports do not count. The node checks old bills only later.
With `--against`, an earlier commit reads the same ledger.
"""

from __future__ import annotations

import json
import os
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import typer

from benchmarks.against import checked_out
from benchmarks.follower import hub_ledger
from benchmarks.processes import ROOT
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import SCHEDULE_KEY
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.storage.store import Store
from gridaccord.audit.run_ledgers import is_region

_QUARTER_S = 900
_QUARTERS_PER_DAY = 96
_MEASURE = """
import contextlib, io, json, pathlib, sys, time
from coordinator.ledger.storage.store import Store
from gridaccord.cli.accounts.bills import bills

ledger = pathlib.Path(sys.argv[1])
for _ in range(2):
    began_s = time.process_time()
    Store.open(ledger, dated=[sys.argv[3].encode()]).close()
    opened_s = time.process_time()
    with contextlib.redirect_stdout(io.StringIO()) as rows:
        bills(ledger.parents[2], sys.argv[2], last=1, as_json=True, chain=ledger.parent.name)
print(json.dumps([rows.getvalue(), opened_s - began_s, time.process_time() - opened_s]))
"""


def fill(ledger: Path, days: int, resources: int) -> tuple[str, str]:
    """Add earlier bills to the state of a ledger. Return their owner, and the prefix of their keys."""
    with Store.open(ledger, read_only=True) as store:
        state = store.state
    books = RegionIntervals.of(state.view)
    first = books.scheduled()[0]
    bill = next(iter(books.positions(first).values()))
    prefix = books.records.prefix + SCHEDULE_KEY
    quarters = range(1, days * _QUARTERS_PER_DAY + 1)
    intervals = [Interval(first.start_s - number * _QUARTER_S, _QUARTER_S).encode() for number in quarters]
    value = bill.encode()
    entries = [(prefix + interval + b"home-%d" % home, value) for interval in intervals for home in range(resources)]
    header = replace(state.header, state_root=tree_of([*state.tree.items(), *entries], state.tree.secret).root)
    with closing(sqlite3.connect(ledger)) as connection, connection:
        connection.executemany("INSERT INTO state VALUES (?, ?)", entries)
        connection.execute("UPDATE blocks SET header = ? WHERE height = ?", (header.encode(), header.height))
    return bill.owner, prefix.decode()


def main(against: str = "", days: int = 45, resources: int = 102) -> None:
    """Time this source tree, and optionally a commit that can read its ledgers."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        hub_ledger(2, folder / "run")
        ledger = next(filter(is_region, sorted(folder.glob("run/consortium/*/chains/*/ledger.sqlite"))))
        command = [sys.executable, "-c", _MEASURE, str(ledger), *fill(ledger, days, resources)]
        trees = [ROOT, checked_out(against, folder / "before")] if against else [ROOT]
        now, *earlier = (
            json.loads(subprocess.check_output(command, cwd=tree, env={**os.environ, "PYTHONPATH": str(tree)}))
            for tree in trees
        )
    for before in earlier:
        earlier_bills = json.loads(before[0])
        # A later release may add keys.
        if earlier_bills != [{key: bill[key] for key in earlier_bills[0]} for bill in json.loads(now[0])]:
            raise SystemExit("the two trees show different bills")
    for at, work in enumerate(("open the ledger", "bills --last 1"), start=1):
        compared = "".join(f", against {before[at]:.2f} s; ratio {now[at] / before[at]:.2f}" for before in earlier)
        print(f"{work}: {now[at]:.2f} s{compared}")


if __name__ == "__main__":
    typer.run(main)

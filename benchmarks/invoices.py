"""How long do the invoices of a month take, and are they right?

    python -m benchmarks.invoices [--houses 1000] [--earlier TREE] [--peer PYTHON]

`gridaccord invoice` runs as a process on a new folder with quarter-hourly files: first for a tenth of the houses, then
for all. `--earlier` names the source tree of another release, which only reads the same files. `--peer` names a Python
with the package `openenergyid`, whose fixed keys are compared with ours.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Annotated

import numpy as np
import typer

from benchmarks.cases import Criterion, conclude, progress
from benchmarks.processes import ROOT, environment
from benchmarks.street import Street
from coordinator.economy.supply.sharing import share

_MONTH, _MOST_MB, _MOST_OF_READING, _MOST_OF_TENTH = "2025-10", 2000, 5, 12
_READ = """
import sys, pathlib
from gridaccord.meter_files.reader import read_meter_file
for path in pathlib.Path(sys.argv[1]).iterdir():
    read_meter_file(path)
"""
_PEER = """
import json, sys, pandas as pd
from openenergyid.energysharing import CalculationMethod, calculate, const
imports, exports, keys = map(pd.DataFrame, json.load(sys.stdin))
given = pd.concat({const.GROSS_OFFTAKE: imports, const.GROSS_INJECTION: exports, const.KEY: keys}, axis=1)
found = calculate(given, CalculationMethod.FIXED)
bought, sold = found[const.SHARED_ENERGY], exports - found[const.NET_INJECTION]
json.dump([bought.values.tolist(), sold.values.tolist()], sys.stdout)
"""


def _timed(command: list[str], folder: Path) -> tuple[float, float, bytes]:
    """Run a command. Return its seconds, its peak memory in MB, and its output."""
    started = time.monotonic()
    with tempfile.TemporaryFile() as output:
        with subprocess.Popen(
            command, cwd=folder, env={**environment(), "PYTHONPATH": str(folder)}, stdout=output
        ) as run:
            _, status, usage = os.wait4(run.pid, 0)
        if status:
            raise RuntimeError(f"{command[1:4]} has failed")
        output.seek(0)
        print(f"{time.monotonic() - started:.1f} s, of which CPU {usage.ru_utime + usage.ru_stime:.1f} s")
        return time.monotonic() - started, usage.ru_maxrss * 1024 / 1e6, output.read()


def measure(folder: Path, houses: int) -> tuple[float, list[Criterion]]:
    """Invoice a new street. Return the seconds, and the verdicts on totals and memory."""
    street = Street.draw(_MONTH, houses, seed=1)
    street.write(folder)
    progress(f"invoicing {houses:,} houses")
    arguments = ["invoice", str(folder), "--month", _MONTH, "--json", "--quiet"]
    seconds, peak_mb, output = _timed([sys.executable, "-m", "gridaccord.cli", *arguments], ROOT)
    found, right = {one["customer"]: one["total"] for one in json.loads(output)["invoices"]}, street.totals(_MONTH)
    cents = [round(100 * abs(found[customer] - total)) for customer, total in right.items()]
    detail = f"{cents.count(0):,} of {len(cents):,} are exact, and the worst is off by {max(cents)} cents"
    return seconds, [
        Criterion(f"{houses:,} houses are right within 2 cents", max(cents) <= 2 and len(found) == len(right), detail),
        Criterion(f"{houses:,} houses need under {_MOST_MB:,} MB", peak_mb < _MOST_MB, f"{peak_mb:.0f} MB"),
    ]


def compare_keys(python: Path) -> Criterion:
    """Compare fixed keys for a month of 12 houses.

    The peer lets an exporter with a large key sell less than nothing. Sales are compared in the steps where none does.
    """
    street = Street.draw(_MONTH, 12, seed=2)
    imports_wh, exports_wh = street.imports_wh.T.copy(), street.exports_wh.T.copy()
    shares_ppm = np.tile(np.random.default_rng(2).multinomial(100, [1 / 12] * 12) * 10_000, (len(imports_wh), 1))
    given = json.dumps([imports_wh.tolist(), exports_wh.tolist(), (shares_ppm / 1e6).tolist()])
    answer = subprocess.run([python, "-c", _PEER], input=given, text=True, stdout=subprocess.PIPE, check=True).stdout
    peer_bought, peer_sold = np.array(json.loads(answer))
    is_sound = (peer_sold > -1e-9).all(axis=1)
    bought_wh = share(imports_wh, exports_wh, shares_ppm)[0]
    sold_wh = share(imports_wh[is_sound], exports_wh[is_sound], shares_ppm[is_sound])[1]
    misses_wh = [np.abs(miss.sum(axis=0)).max() for miss in (bought_wh - peer_bought, sold_wh - peer_sold[is_sound])]
    detail = f"of {bought_wh.sum() / 1000:,.0f} kWh, a member's month differs by at most {max(misses_wh):.1f} Wh"
    left_out = f"the peer sells less than nothing in {(~is_sound).sum():,} of {len(is_sound):,} steps"
    return Criterion("fixed keys agree with openenergyid within 2 Wh", max(misses_wh) < 2, f"{detail}; {left_out}")


def main(
    houses: Annotated[int, typer.Option(min=20)] = 1000,
    earlier: Annotated[Path | None, typer.Option(exists=True, help="The source tree of an earlier release.")] = None,
    peer: Annotated[Path | None, typer.Option(exists=True, help="A Python that has openenergyid.")] = None,
) -> None:
    """Measure the time and memory of a month's invoices."""
    criteria = [] if peer is None else [compare_keys(peer)]
    with tempfile.TemporaryDirectory() as folder:
        (few_s, few), (all_s, many) = (measure(Path(folder, str(count)), count) for count in (houses // 10, houses))
        growth = f"{all_s:.0f} s for {houses:,}, {few_s:.0f} s for {houses // 10:,}: {all_s / few_s:.1f} times"
        name = f"ten times the houses take at most {_MOST_OF_TENTH} times as long"
        criteria += [*few, *many, Criterion(name, all_s <= _MOST_OF_TENTH * few_s, growth)]
        if earlier is not None:
            progress("reading the files with the earlier release")
            read_s = _timed([sys.executable, "-c", _READ, str(Path(folder, str(houses), "meters"))], earlier)[0]
            name = f"at most {_MOST_OF_READING} times as long as the earlier release reads the files"
            ratio = f"{all_s:.0f} s against {read_s:.0f} s: {all_s / read_s:.1f} times"
            criteria.append(Criterion(name, all_s <= _MOST_OF_READING * read_s, ratio))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

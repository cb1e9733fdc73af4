"""How long do the invoices of a month take, and are they right?

    python -m benchmarks.invoices [--houses 1000] [--peer PYTHON] [--release TREE] [--year]

`gridaccord invoice` runs as a process on a new folder with quarter-hourly files: first for a tenth of the houses, then
for all. `--peer` names a Python with the package `openenergyid`, whose fixed keys are compared with ours. `--release`
names the source tree of another release, which invoices the same street. `--year` invoices twelve months of a tenth of
the houses. No PDFs are written.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Annotated, NamedTuple

import numpy as np
import typer

from benchmarks.cases import Criterion, conclude, progress
from benchmarks.processes import ROOT, environment
from benchmarks.street import TARIFFS, Street
from coordinator.extensions.retail.sharing import share

_MONTH, _MOST_MB, _MOST_OF_TENTH = "2025-10", 2000, 12
_MOST_OF_RELEASE = 1.2
_MOST_OF_FIRST = 1.5
_WITHOUT_PDF = TARIFFS + "pages: {pdf: false}\n"
_PEER = """
import json, sys, pandas as pd
from openenergyid.energysharing import CalculationMethod, calculate, const
imports, exports, keys = map(pd.DataFrame, json.load(sys.stdin))
given = pd.concat({const.GROSS_OFFTAKE: imports, const.GROSS_INJECTION: exports, const.KEY: keys}, axis=1)
found = calculate(given, CalculationMethod.FIXED)
bought, sold = found[const.SHARED_ENERGY], exports - found[const.NET_INJECTION]
json.dump([bought.values.tolist(), sold.values.tolist()], sys.stdout)
"""


class _Timed(NamedTuple):
    seconds: float
    cpu_s: float
    peak_mb: float
    output: bytes


def _timed(command: list[str], folder: Path) -> _Timed:
    started = time.monotonic()
    with tempfile.TemporaryFile() as output:
        with subprocess.Popen(
            command, cwd=folder, env={**environment(), "PYTHONPATH": str(folder)}, stdout=output
        ) as run:
            _, status, usage = os.wait4(run.pid, 0)
        if status:
            raise RuntimeError(f"{command[1:4]} has failed")
        output.seek(0)
        seconds = time.monotonic() - started
        cpu_s = usage.ru_utime + usage.ru_stime
        print(f"{seconds:.1f} s, of which CPU {cpu_s:.1f} s")
        return _Timed(seconds, cpu_s, usage.ru_maxrss * 1024 / 1e6, output.read())


def _invoice(folder: Path, month: str, tree: Path = ROOT) -> _Timed:
    arguments = ["invoice", str(folder), "--month", month, "--json", "--quiet"]
    return _timed([sys.executable, "-m", "gridaccord.cli", *arguments], tree)


def _ratio(name: str, cpu_s: float, other_s: float, most: float) -> Criterion:
    detail = f"CPU {cpu_s:.1f} s against {other_s:.1f} s: {cpu_s / other_s:.2f} times"
    return Criterion(name.format(f"at most {most} times as long"), cpu_s <= most * other_s, detail)


def measure_year(folder: Path, houses: int) -> Criterion:
    """Invoice twelve months in turn. Each adds its own files."""
    street = Street.draw("2025-01", houses, seed=1, months=12)
    (folder / "meters").mkdir(parents=True)
    (folder / "tariffs.yaml").write_text(_WITHOUT_PDF, encoding="utf-8")
    street.write_customers(folder)
    months = [f"{at:%Y-%m}" for at in street.times[:-1]]
    runs = []
    for month in sorted({*months}):
        progress(f"invoicing {month} for {houses:,} houses")
        for house in range(houses):
            street.write_meter(folder, house, slice(months.index(month), months.index(month) + months.count(month)))
            (folder / f"meters/M{house + 1}.csv").rename(folder / f"meters/M{house + 1}_{month}.csv")
        runs.append(_invoice(folder, month))
    return _ratio("the twelfth month takes {} as the first", runs[-1].cpu_s, runs[0].cpu_s, _MOST_OF_FIRST)


def measure(folder: Path, houses: int, release: Path | None = None) -> tuple[float, list[Criterion]]:
    """Invoice a new street. Return the seconds, and the verdicts on totals, memory and the other release."""
    street = Street.draw(_MONTH, houses, seed=1)
    street.write(folder)
    progress(f"invoicing {houses:,} houses")
    (folder / "tariffs.yaml").write_text(_WITHOUT_PDF, encoding="utf-8")
    seconds, cpu_s, peak_mb, output = _invoice(folder, _MONTH)
    compared = []
    if release is not None:
        progress("invoicing them with the other release")
        street.write(folder / "release")
        if any((release / "gridaccord").rglob("pdf.py")):
            (folder / "release/tariffs.yaml").write_text(_WITHOUT_PDF, encoding="utf-8")
        other_s = _invoice(folder / "release", _MONTH, release.resolve()).cpu_s
        compared.append(
            _ratio(f"{houses:,} houses take {{}} as in the other release", cpu_s, other_s, _MOST_OF_RELEASE)
        )
    found, right = {one["customer"]: one["total"] for one in json.loads(output)["invoices"]}, street.totals(_MONTH)
    cents = [round(100 * abs(found[customer] - total)) for customer, total in right.items()]
    detail = f"{cents.count(0):,} of {len(cents):,} are exact, and the worst is off by {max(cents)} cents"
    return seconds, [
        *compared,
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
    peer: Annotated[Path | None, typer.Option(exists=True, help="A Python that has openenergyid.")] = None,
    release: Annotated[
        Path | None, typer.Option(exists=True, help="The source tree of a release with invoices.")
    ] = None,
    year: Annotated[bool, typer.Option("--year", help="Also compare a twelfth month with the first.")] = False,
) -> None:
    """Measure the time and memory of a month's invoices."""
    criteria = [] if peer is None else [compare_keys(peer)]
    with tempfile.TemporaryDirectory() as folder:
        (few_s, few), (all_s, many) = (
            measure(Path(folder, str(count)), count, release) for count in (houses // 10, houses)
        )
        growth = f"{all_s:.0f} s for {houses:,}, {few_s:.0f} s for {houses // 10:,}: {all_s / few_s:.1f} times"
        name = f"ten times the houses take at most {_MOST_OF_TENTH} times as long"
        criteria += [*few, *many, Criterion(name, all_s <= _MOST_OF_TENTH * few_s, growth)]
        if year:
            criteria.append(measure_year(Path(folder, "year"), houses // 10))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

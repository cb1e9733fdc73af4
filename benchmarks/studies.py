"""How fast is a simulation in memory, compared with ASSUME and PyPSA on the same market?

    python -m benchmarks.studies RTS_GMLC [--assume PYTHON]

RTS_GMLC is a checkout of https://github.com/GridMod/RTS-GMLC. PYTHON has `benchmarks/peers/requirements.txt` installed.

PyPSA gets the whole grid, without its one battery: PyPSA would optimize it, while a market lets it bid. ASSUME gets all
units at one node, each at its mean cost at full power, because it clears grids by calling PyPSA. Each program reads
its case from files, in a process of its own. Its CPU time counts from after its imports until it has all prices.
ASSUME also gets two days in which each unit has a mark-up, under uniform pricing and pay-as-bid.
PyPSA solves 61 days at a time, with HiGHS and `io_api="direct"`. The study solves one central program, without regions.
"""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, NamedTuple

import numpy as np
import pandas as pd
import typer

import gridaccord as ga
from benchmarks.books import offers_from_costs
from coordinator.market.offers import MICRO
from topology.arrays import FloatArray
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.grid import Bus, Case, Commitment, CostRow, Grid, Resource
from topology.pypsa.writing import write_pypsa
from topology.series import Series

PEERS = Path(__file__).resolve().parent / "peers"
LEAST_RATIO = {"assume": 5, "pypsa": 3}
MOST_MB, MOST_DIFFERENCE_PER_MWH = 1000, 0.001
MARK_UP_HOURS = 48
MOST_PROFIT_DIFFERENCE = 0.01
ONE_THREAD = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}


class Measured(NamedTuple):
    prices: FloatArray
    cpu_s: float
    process_cpu_s: float
    peak_mb: float
    version: str


def first_hours(case: Case, hours: int) -> Case:
    """Return the first hours of a case, without the stores, rules of units and reserves that the peers do not get."""
    columns = {key: values[:hours] for key, values in case.table.columns.items()}
    return replace(case, series=Series(case.table.times[:hours], columns), stores=(), commitment=Commitment())


def at_one_node(case: Case) -> tuple[Case, dict[str, FloatArray]]:
    """Return the case without a grid and with one price for each unit, and the same as arrays."""
    table, costs, available = case.table, {}, {}
    for unit, offer in zip(
        case.grid.resources, offers_from_costs(case.grid.resources, case.costs, relax_minimum=True), strict=True
    ):
        most_mw = np.minimum(table.columns.get(("available", unit.id), np.full(len(table.times), np.inf)), unit.max_mw)
        if most_mw.any():
            widths_w, prices = zip(*offer.steps, strict=True)
            available[unit.id], costs[unit.id] = most_mw, round(np.average(prices, weights=widths_w) / MICRO, 2)
    demand_mw = np.sum([*table.of_element("demand").values()], axis=0)
    units = tuple(Resource(name, "all", 0.0, float(most_mw.max())) for name, most_mw in available.items())
    columns = {("available", name): most_mw for name, most_mw in available.items() if np.ptp(most_mw)}
    series = Series(table.times, {("demand", "all"): demand_mw, **columns})
    rows = tuple(CostRow(name, (0.0, float(cost))) for name, cost in costs.items())
    arrays = {"demand_mw": demand_mw, "available_mw": np.array([*available.values()]).T}
    single = Case(Grid("one node", 100.0, (Bus("all"),), (), units), rows, series)
    return single, arrays | {"cost_per_mwh": np.array([*costs.values()])}


def write_case(case: Case, folder: Path) -> Path:
    """Write a case with a column for each series."""
    write_csv_folder(replace(case, series=()), folder)
    columns = {":".join(key): values for key, values in case.table.columns.items()}
    pd.DataFrame(columns, pd.Index(case.table.times, name="time")).to_csv(folder / "series.csv")
    return folder


def measured(python: str | Path, program: str, case: Path, *arguments: object) -> Measured:
    """Run a program beside its case. Raises RuntimeError with its output if it fails."""
    result, log = case.with_name("result.npz"), case.with_name("log")
    command = [os.path.abspath(python), *map(str, (PEERS / f"with_{program}.py", case, result, *arguments))]
    typer.echo(f"running {program}", err=True)
    with log.open("wb") as output:
        process = subprocess.Popen(command, cwd=case.parent, env=os.environ | ONE_THREAD, stdout=output, stderr=output)
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise RuntimeError(f"{program} failed: {log.read_text(errors='replace')[-3000:]}")
    with np.load(result) as found:
        cpu_s, peak_mb = usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 / 1e6
        return Measured(found["prices"], float(found["cpu_s"]), cpu_s, peak_mb, f"{program} {found['version']}")


def compared(peer: str, ours: Measured, theirs: Measured) -> bool:
    """Print a comparison, and return whether it meets the criteria."""
    differences, ratio = np.abs(ours.prices - theirs.prices), theirs.cpu_s / ours.cpu_s
    typer.echo(f"{len(ours.prices)} hours, {ours.prices.shape[1]} buses")
    for one in (ours, theirs):
        typer.echo(
            f"  {one.version:18}{one.cpu_s:8.1f} s, {one.process_cpu_s:6.1f} s with imports,{one.peak_mb:6.0f} MB"
        )
    unequal = int((differences > MOST_DIFFERENCE_PER_MWH).any(axis=1).sum())
    typer.echo(
        f"  largest difference of a price: {differences.max():.2g} per MWh; hours with unequal prices: {unequal}"
    )
    is_met = ratio >= LEAST_RATIO[peer] and ours.peak_mb < MOST_MB and not unequal
    wanted = f"at least {LEAST_RATIO[peer]}, equal prices, under {MOST_MB} MB"
    typer.echo(f"  {ratio:.1f} times as fast ({wanted}): {'met' if is_met else 'NOT MET'}")
    return is_met


class MarkUp(NamedTuple):
    per_mwh: float

    def offer(self, unit: ga.Unit) -> list[tuple[float, float]]:
        return [(power_mw, price + self.per_mwh) for power_mw, price in unit.cost]


def agrees_on_mark_ups(case: Case, assume: Path, folder: Path) -> bool:
    """Print how far prices and profits differ from those of ASSUME, and return whether they are equal."""
    single, arrays = at_one_node(first_hours(case, MARK_UP_HOURS))
    units = [unit.id for unit in single.grid.resources]
    mark_ups = np.random.default_rng(0).uniform(0, 20, len(units)).round(4)
    np.savez(folder / "mark_ups.npz", allow_pickle=False, mark_ups=mark_ups, **arrays)
    strategies = dict(zip(units, map(MarkUp, mark_ups.tolist()), strict=True))
    met = []
    for pricing, mechanism in (("nodal", "pay_as_clear"), ("pay-as-bid", "pay_as_bid")):
        ours = ga.Study(single, commitment=False).simulate(strategies, pricing)
        prices = measured(assume, "assume", folder / "mark_ups.npz", mechanism).prices
        with np.load(folder / "result.npz") as theirs:
            profit = np.abs(ours.profits[units].sum().to_numpy() - theirs["profits"]).max()
        price = np.abs(ours.prices.to_numpy() - prices).max()
        met.append(price <= MOST_DIFFERENCE_PER_MWH and profit <= MOST_PROFIT_DIFFERENCE)
        typer.echo(f"{mechanism}, {len(units)} units with mark-ups, who earn {ours.totals['unit_profits']:,.0f}")
        verdict = "met" if met[-1] else "NOT MET"
        typer.echo(f"  largest difference of a price: {price:.2g} per MWh; of a unit's profit: {profit:.2g}: {verdict}")
    return all(met)


def main(
    rts_gmlc: Path,
    assume: Annotated[Path | None, typer.Option(help="The Python of an environment with ASSUME.")] = None,
    assume_days: Annotated[int, typer.Option(min=1)] = 30,
    pypsa_days: Annotated[int, typer.Option(min=1)] = 366,
    pypsa_days_at_once: Annotated[int, typer.Option(min=1)] = 61,
) -> None:
    """Compare CPU time, memory and prices with ASSUME and PyPSA."""
    case = read_case(rts_gmlc)
    met = []
    with TemporaryDirectory() as name:
        folder = Path(name)
        if assume:
            single, arrays = at_one_node(first_hours(case, 24 * assume_days))
            np.savez(folder / "market.npz", allow_pickle=False, **arrays)
            ours = measured(sys.executable, "gridaccord", write_case(single, folder / "node"))
            met.append(compared("assume", ours, measured(assume, "assume", folder / "market.npz")))
            met.append(agrees_on_mark_ups(case, assume, folder))
        else:
            typer.echo("ASSUME is left out; give --assume PYTHON to compare with it")
        case = first_hours(case, 24 * pypsa_days)
        ours = measured(sys.executable, "gridaccord", write_case(case, folder / "grid"))
        write_pypsa(case, folder / "grid.nc")
        met.append(
            compared("pypsa", ours, measured(sys.executable, "pypsa", folder / "grid.nc", 24 * pypsa_days_at_once))
        )
    raise typer.Exit(not all(met))


if __name__ == "__main__":
    typer.run(main)

"""Compare a study of a year of seasonal stores with PyPSA's optimum over all hours.

    python -m benchmarks.seasonal [--seeds 1 2 3 4 5] [--step 3] [--days 364] [--buses 6] [--scale 1] [--part-days 7]
    python -m benchmarks.seasonal NETWORK.nc ... [--fixed --step 3]

The networks have reservoirs, batteries and hydrogen caverns of a country's size.
With `--fixed`, a file keeps its existing capacities, and gets the means of `--step` hours.
Both programs read the same file, with one thread, and their CPU time includes reading. Each runs in a fork of this
process, after a tiny network that causes all imports. PyPSA runs by its defaults, and with `io_api="direct"`.
The growth compares the study with that of a file that has only the first tenth of the hours.
With `--part-days`, the parts run one after the other. They and the undivided study both store their results.
The two take turns, and the shortest time of each counts. Each part warms up for a day, and writes its own tables.

The manual's file is Italy, a PyPSA-Eur year with ten cyclic stores. `benchmarks.sizing` names its source.
"""

from __future__ import annotations

import argparse
import gc
import logging
import resource
import sys
import time
import warnings
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import pypsa
from threadpoolctl import threadpool_limits

from benchmarks.cases import Criterion, conclude
from benchmarks.stages import is_met
from gridaccord import Study
from topology.arrays import FloatArray

MOST_DIFFERENCE = 1e-7
MOST_PRICE_DIFFERENCE = 1e-3
MOST_GROWTH = 12
MOST_OF_PYPSA = 0.7
MOST_OF_UNDIVIDED = 1.6
AIM_OF_UNDIVIDED = 1.4
_PLANTS = {"nuclear": (0.22, 12), "combined cycle": (0.33, 65), "gas turbine": (0.3, 130), "diesel": (0.6, 280)}
"""The capacity of each kind of plant as a share of the mean demand of its bus, and its typical cost per MWh."""
_BUSES_OF_COUNTRY = 3
_TURNS = 2


class Solved(NamedTuple):
    """`prices` has a column for each bus. Those of PyPSA have only the buses of electricity."""

    cost: float
    shed_mwh: float
    cpu_s: float
    prices: pd.DataFrame
    peak_mb: int


class _Year:
    """The seasons and the weather. A year begins in spring, and has all seasons, however few its days."""

    def __init__(self, seed: int, days: int, step_h: int) -> None:
        self.random = np.random.default_rng(seed)
        self.length_h = 24 * days
        self.hours = np.arange(0, self.length_h, step_h)
        self.winter = -np.sin(2 * np.pi * self.hours / self.length_h)
        self.daylight = np.maximum(1 - ((self.hours % 24 - 12) / (6 - 2 * self.winter)) ** 2, 0)
        self.fronts = self.weather(lasts_h=72)

    def weather(self, lasts_h: int) -> FloatArray:
        """Return a random series between -1 and 1."""
        knots_h = np.arange(0, self.length_h + lasts_h, lasts_h)
        return np.asarray(np.interp(self.hours, knots_h, self.random.uniform(-1, 1, len(knots_h))))


def _add_load_and_units(network: Any, year: _Year, bus: str, mean_mw: float) -> None:
    demand = 0.93 + 0.16 * year.winter + 0.2 * year.daylight + 0.03 * year.weather(lasts_h=24)
    network.add("Load", bus, bus=bus, p_set=(mean_mw * demand).round(3))
    renewables = {
        "wind": 0.3 + 0.06 * year.winter + 0.3 * year.fronts + 0.2 * year.weather(lasts_h=18),
        "solar": year.daylight * (0.45 - 0.25 * year.winter + 0.15 * year.weather(lasts_h=24)),
    }
    for kind, available in renewables.items():
        network.add(
            "Generator",
            f"{bus} {kind}",
            bus=bus,
            p_nom=mean_mw * year.random.uniform(1.1, 1.7),
            p_max_pu=available.clip(0, 1).round(4),
            marginal_cost=round(year.random.uniform(0.01, 0.1), 3),
        )
    for kind, (share, typical_cost) in _PLANTS.items():
        cost = round(typical_cost * year.random.uniform(0.85, 1.15), 2)
        network.add("Generator", f"{bus} {kind}", bus=bus, p_nom=share * mean_mw, marginal_cost=cost)


def _add_battery(network: Any, bus: str, mean_mw: float) -> None:
    efficiencies = {"efficiency_store": 0.94, "efficiency_dispatch": 0.94}
    network.add("StorageUnit", f"{bus} battery", bus=bus, p_nom=mean_mw / 4, max_hours=4, **efficiencies)


def _add_reservoir(network: Any, year: _Year, bus: str, mean_mw: float) -> None:
    inflow_mw = mean_mw * (0.25 - 0.18 * year.winter) * (1 + 0.4 * year.weather(lasts_h=168))
    size = {"p_nom": 0.75 * mean_mw, "max_hours": year.length_h / 6}
    network.add("StorageUnit", f"{bus} reservoir", bus=bus, p_min_pu=0, inflow=inflow_mw.round(3), **size)


def _add_cavern(network: Any, year: _Year, bus: str, mean_mw: float) -> None:
    hydrogen = f"{bus} hydrogen"
    network.add("Bus", hydrogen, carrier="H2", country=network.buses.loc[bus, "country"])
    network.add("Store", f"{bus} cavern", bus=hydrogen, e_nom=mean_mw * year.length_h / 10)
    network.add("Link", f"{bus} electrolyser", bus0=bus, bus1=hydrogen, p_nom=0.6 * mean_mw, efficiency=0.68)
    network.add("Link", f"{bus} fuel cell", bus0=hydrogen, bus1=bus, p_nom=0.7 * mean_mw, efficiency=0.52)


def seasonal_network(seed: int, *, days: int = 364, step_h: int = 3, buses: int = 6, scale: float = 1.0) -> Any:
    """Return a PyPSA network in a ring. Each country has a reservoir and a cavern, and all stores begin empty."""
    year = _Year(seed, days, step_h)
    network: Any = pypsa.Network()
    network.set_snapshots(pd.date_range("2031-03-21", periods=len(year.hours), freq=f"{step_h}h"))
    network.snapshot_weightings *= step_h
    names = [f"bus{number}" for number in range(buses)]
    for number, bus in enumerate(names):
        country, place = divmod(number, _BUSES_OF_COUNTRY)
        mean_mw = scale * year.random.uniform(4000, 8000)
        network.add("Bus", bus, v_nom=400, country=f"country{country}")
        _add_load_and_units(network, year, bus, mean_mw)
        _add_battery(network, bus, mean_mw)
        if place == 0:
            _add_reservoir(network, year, bus, mean_mw)
        elif place == 1:
            _add_cavern(network, year, bus, mean_mw)
    for number, bus in enumerate(names if buses > 1 else ()):
        line = {"x": year.random.uniform(12, 35), "r": 1.5, "s_nom": scale * year.random.uniform(1800, 3200)}
        network.add("Line", f"line{number}", bus0=names[number - 1], bus1=bus, **line)
    return network


def ours(file: Path, part_days: int | None = None, *, is_stored: bool = False) -> Solved:
    gc.collect()
    started_s = time.process_time()
    result = Study(file, part_days=part_days).simulate(workers=1 if part_days or is_stored else None)
    cpu_s = time.process_time() - started_s
    return Solved(
        float(result.totals["production_cost"]), float(result.totals["shed_mwh"]), cpu_s, result.prices, _peak_mb()
    )


def with_pypsa(file: Path, io_api: str | None = "direct") -> Solved:
    """Solve all hours as one program. Raises RuntimeError if PyPSA finds no optimum."""
    pypsa.options.general.allow_network_requests = False
    gc.collect()
    started_s = time.process_time()
    network: Any = pypsa.Network(file)
    options = {"threads": 1, "output_flag": False}
    status, condition = network.optimize(solver_options=options, io_api=io_api, include_objective_constant=False)
    if status != "ok":
        raise RuntimeError(f"{file}: PyPSA ended with {condition}; give a network that it can solve")
    cpu_s = time.process_time() - started_s
    prices = network.buses_t.marginal_price.loc[:, network.buses["carrier"] == "AC"]
    return Solved(float(network.objective), 0.0, cpu_s, prices, _peak_mb())


def _peak_mb() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024


def _in_fork(solve: Callable[[Path], Solved], file: Path, folder: Path) -> Solved:
    """Solve in a process with its own peak of memory. The parent must solve nothing, as a fork lacks its threads."""
    with ProcessPoolExecutor(1, get_context("fork")) as fork:
        fork.submit(solve, folder / "first.nc").result()
        return fork.submit(solve, file).result()


def _write_fixed(file: Path, step_h: int, target: Path) -> None:
    network: Any = pypsa.Network(file)
    series = [(kind.dynamic, name, frame) for kind in network.components for name, frame in kind.dynamic.items()]
    network.set_snapshots(network.snapshots.floor(f"{step_h}h").unique())
    network.snapshot_weightings.loc[:, :] = step_h
    for frames, name, hourly in series:
        if hourly.size:
            frames[name] = hourly.resample(f"{step_h}h").mean()
    for kind in network.components:
        for column in kind.static.filter(like="_extendable"):
            kind.static[column] = False
    network.export_to_netcdf(target)


def _compare(file: Path, folder: Path, part_days: int | None) -> bool:
    """Print the figures of a network, and return whether they meet all criteria."""
    study = _in_fork(partial(ours, part_days=part_days), file, folder)
    peer = _in_fork(partial(with_pypsa, io_api=None), file, folder)
    direct = _in_fork(with_pypsa, file, folder)
    print(f"{file.stem:14}{'cost':>16} {'shed MWh':>9} {'CPU s':>7} {'MB':>6}")
    for name, solved in (("GridAccord", study), ("PyPSA", peer), ("direct", direct)):
        print(
            f"  {name:12}{solved.cost:16,.0f} {solved.shed_mwh:9,.1f} {solved.cpu_s:7.1f} {solved.peak_mb:6,}",
            flush=True,
        )
    difference = study.cost / peer.cost - 1
    price_difference = np.abs(study.prices[peer.prices.columns].to_numpy() - peer.prices.to_numpy()).max()
    met = [
        is_met(f"the cost differs by {difference:+.0e}", abs(difference) <= MOST_DIFFERENCE),
        is_met(
            f"prices of electricity differ by up to {price_difference:.0e}", price_difference <= MOST_PRICE_DIFFERENCE
        ),
        is_met("nothing is shed", not study.shed_mwh),
    ]
    if part_days:
        ways = [partial(ours, part_days=days, is_stored=True) for days in (None, part_days)]
        turns_s = [[_in_fork(way, file, folder).cpu_s for way in ways] for _ in range(_TURNS)]
        undivided_s, divided_s = np.min(turns_s, axis=0).tolist()
        ratio = divided_s / undivided_s
        text = f"the parts take {ratio:.2f} times the {undivided_s:.1f} CPU s of the undivided study"
        conclude([Criterion(f"at most {AIM_OF_UNDIVIDED} times", ratio <= AIM_OF_UNDIVIDED, text, aim=True)])
        return is_met(text, ratio <= MOST_OF_UNDIVIDED) and all(met)
    network: Any = pypsa.Network(file)
    network.set_snapshots(network.snapshots[: max(len(network.snapshots) // 10, 1)])
    network.export_to_netcdf(folder / "tenth.nc")
    growth = study.cpu_s / _in_fork(ours, folder / "tenth.nc", folder).cpu_s
    print(f"  {study.cpu_s / direct.cpu_s:.2f} times the CPU time of direct")
    met += [
        is_met(f"{study.cpu_s / peer.cpu_s:.2f} times PyPSA's CPU time", study.cpu_s <= MOST_OF_PYPSA * peer.cpu_s),
        is_met(f"{study.peak_mb / direct.peak_mb:.2f} times the memory of direct", study.peak_mb < direct.peak_mb),
        is_met(f"ten times the hours take {growth:.1f} times as long", growth <= MOST_GROWTH),
    ]
    return all(met)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("files", nargs="*", type=Path, metavar="NETWORK.nc", help="use these, and draw no networks")
    parser.add_argument("--fixed", action="store_true", help="average the files, and fix their capacities")
    parser.add_argument("--seeds", nargs="+", type=int, default=[1])
    parser.add_argument("--step", type=int, default=3, help="hours of an interval")
    parser.add_argument("--days", type=int, default=364)
    parser.add_argument("--buses", type=int, default=6)
    parser.add_argument("--scale", type=float, default=1.0, help="factor on all powers and energies")
    parser.add_argument("--part-days", type=int, help="divide the study, and compare its time with the undivided one")
    arguments = parser.parse_args()
    warnings.simplefilter("ignore")
    logging.disable(logging.WARNING)
    with TemporaryDirectory() as name, threadpool_limits(1):
        folder = Path(name)
        # Both programs import modules at their first use, which must not count as the time of a network.
        seasonal_network(0, days=2, buses=2).export_to_netcdf(folder / "first.nc")
        files = [folder / file.name if arguments.fixed else file for file in arguments.files]
        for file in arguments.files if arguments.fixed else ():
            _write_fixed(file, arguments.step, folder / file.name)
        for seed in () if files else arguments.seeds:
            files.append(folder / f"seed-{seed}.nc")
            shape = {"days": arguments.days, "step_h": arguments.step, "buses": arguments.buses}
            seasonal_network(seed, scale=arguments.scale, **shape).export_to_netcdf(files[-1])
        met = [_compare(file, folder, arguments.part_days) for file in files]
    sys.exit(not all(met))


if __name__ == "__main__":
    main()

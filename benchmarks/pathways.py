"""Plans four periods with three weather years each, beside PyPSA's one stochastic program with HiGHS.

    python -m benchmarks.pathways [--days 21] [--buses 30] [--patience 2.5]

The seed draws a meshed grid whose coal retires while demand and the price of CO2 rise. Wind, sun, batteries and gas
turbines can be built in each period. Each program reads its own files in a process of its own, and may use two cores.
Times are wall times with the imports. Memory is the peak of all processes together, which include those of Ray.
The time of the search itself, by which the workers are compared, leaves out the imports and the start of Ray.

PyPSA is stopped after `--patience` times the time of one worker. Its time and memory are then lower bounds. So the
costs are also compared on one day, on which a search is killed and resumed too.
"""

from __future__ import annotations

import json
import logging
import os
import signal
import subprocess
import sys
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import typer
import yaml

from benchmarks.cases import Criterion, at_least, at_most, conclude
from benchmarks.process_clocks import processes, proportional_mb
from benchmarks.processes import ROOT, environment
from benchmarks.studies import write_case
from topology.arrays import FloatArray
from topology.expansion import HOURS_PER_YEAR
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource
from topology.pypsa.reading import pypsa_library
from topology.series import Series

GAP = 1e-4
LEAST_SPEED_UP = 2
MOST_OF_MEMORY = 0.48
AIM_OF_MEMORY = 0.25
LEAST_OF_TWO_WORKERS = 1.15
AIM_OF_TWO_WORKERS = 1.6
WEATHER_YEARS = 3
PERIOD_YEARS = 5
DISCOUNT_RATE = 0.04
LOST_LOAD_PER_MWH = 10_000
BATTERY_HOURS = 4
BATTERY_EFFICIENCY = 0.95
COAL_RETIRES = 2040
_BUSES_PER_SITE = 8
_MOST_MW = 30_000
"""No site reaches this size. It limits the sum of all vintages in GridAccord, but each of them in PyPSA."""
_SAMPLE_S = 0.25
_SEARCH = """
import contextlib, json, sys, time, gridaccord, gridaccord.report.compare.plan, gridaccord.studies.sizing.choosing
folder, workers = sys.argv[1], int(sys.argv[2])
kept = {"output": sys.argv[3], "resume": len(sys.argv) > 4} if len(sys.argv) > 3 else {}
with contextlib.ExitStack() as stack:
    if workers > 1:
        from actors.cluster.connection import connected
        stack.enter_context(connected("local", workers))
    began_s = time.monotonic()
    sizing = gridaccord.Study(f"{folder}/plan.yaml").size(weather=f"{folder}/years.yaml", workers=workers, **kept)
    search_s = time.monotonic() - began_s
print(json.dumps({"cost": sizing.total_cost, "rounds": int(sizing.rounds.index[-1]), "search_s": search_s}))
"""
_OPTIMIZE = """
import json, sys, pypsa
pypsa.options.general.allow_network_requests = False
network = pypsa.Network(f"{sys.argv[1]}/network.nc")
options = {"threads": 2, "output_flag": False, "solver": sys.argv[2], "run_crossover": "off"}
_, outcome = network.optimize(multi_investment_periods=True, solver_options=options, io_api="direct")
assert outcome == "optimal", outcome
print(json.dumps({"cost": network.objective}))
"""


class Period(NamedTuple):
    year: int
    demand_factor: float
    co2_price: float
    cost_factor: float
    """The yearly costs of all new capacity but gas turbines, as a share of their first ones."""


class Technology(NamedTuple):
    yearly_cost_per_mw: float
    lifetime_years: int
    marginal_cost: float = 0.0
    co2_t_per_mwh: float = 0.0


PERIODS = (
    Period(2030, 1, 40, 1),
    Period(2035, 1.1, 80, 0.9),
    Period(2040, 1.25, 120, 0.8),
    Period(2045, 1.4, 160, 0.7),
)
TECHNOLOGIES = {
    "wind": Technology(150_000, 25),
    "sun": Technology(60_000, 25),
    "battery": Technology(70_000, 15),
    "turbine": Technology(50_000, 30, 100, 0.5),
}


class Site(NamedTuple):
    """A candidate."""

    kind: str
    bus: str
    most_mw: float

    @property
    def id(self) -> str:
        return f"{self.kind} {self.bus}"

    def yearly_cost_per_mw(self, period: Period) -> float:
        return TECHNOLOGIES[self.kind].yearly_cost_per_mw * (1 if self.kind == "turbine" else period.cost_factor)


class System(NamedTuple):
    """Each weather year has a column for the demand in MW of each bus, and for the output per MW of some sites."""

    case: Case
    sites: list[Site]
    weather: dict[str, pd.DataFrame]


class Measured(NamedTuple):
    """The `cost` is None if the program was stopped."""

    wall_s: float
    peak_mb: float
    cost: float | None = None
    rounds: int = 0
    search_s: float = 0.0


def drawn_system(seed: int, bus_count: int, days: int) -> System:
    """Return a ring with chords. The days go through all seasons, and stand for a whole year."""
    draw = np.random.default_rng(seed)
    buses = [f"bus{number}" for number in range(bus_count)]
    mean_mw = draw.uniform(200, 600, bus_count)
    ends = [(buses[at - 1], buses[at]) for at in range(bus_count)]
    ends += ((buses[at], buses[(at + bus_count // 3) % bus_count]) for at in range(0, bus_count, 3))
    lines = tuple(
        Branch(f"line{at}", *pair, 0, draw.uniform(0.01, 0.03), ratings=Ratings(round(draw.uniform(900, 1600))))
        for at, pair in enumerate(ends)
    )
    units = []
    costs = []
    for at, bus in enumerate(buses):
        fuel, cost_per_mwh, co2_t_per_mwh = ("gas", 60, 0.35) if at % 3 else ("coal", 30, 0.9)
        units.append(Resource(f"{fuel} {bus}", bus, 0, round(1.3 * mean_mw[at]), co2_t_per_mwh=co2_t_per_mwh))
        costs.append(CostRow(units[-1].id, (0, round(cost_per_mwh * draw.uniform(0.8, 1.2), 2))))
    count = -(-bus_count // _BUSES_PER_SITE)
    sites = [Site(kind, bus, _MOST_MW) for kind in TECHNOLOGIES for bus in draw.choice(buses, count, False).tolist()]
    hours = np.arange(24 * days)
    times = pd.date_range("2030-01-01", periods=len(hours), freq="h", tz="UTC", name="time")
    winter = np.cos(2 * np.pi * hours / len(hours))
    daylight = np.maximum(1 - ((hours % 24 - 12) / (6 - 2 * winter)) ** 2, 0)

    def noise(lasts_h: int) -> FloatArray:
        knots_h = np.arange(0, len(hours) + lasts_h, lasts_h)
        return np.asarray(np.interp(hours, knots_h, draw.uniform(-1, 1, len(knots_h))))

    weather = {}
    for year in range(WEATHER_YEARS):
        front = noise(24)
        shape = 0.9 + 0.1 * winter + 0.25 * daylight + 0.05 * noise(24)
        columns = {bus: mw * (shape + 0.03 * noise(6)) for bus, mw in zip(buses, mean_mw, strict=True)}
        for site in sites:
            if site.kind == "wind":
                columns[site.id] = (0.33 + 0.06 * winter + 0.3 * front + 0.2 * noise(9)).clip(0, 1)
            elif site.kind == "sun":
                columns[site.id] = daylight * (0.5 - 0.2 * winter + 0.15 * noise(24))
        weather[f"weather{year}"] = pd.DataFrame(columns, times).round(4)
    grid = Grid("ring", 100, tuple(map(Bus, buses)), lines, tuple(units), convention="matpower")
    weights_h = np.full(len(hours), HOURS_PER_YEAR / len(hours))
    series = Series(tuple(start.isoformat() for start in times), {("weight", "all"): weights_h})
    return System(Case(grid, tuple(costs), series), sites, weather)


def write_plan(system: System, folder: Path) -> None:
    """Write `plan.yaml` and `years.yaml`."""
    write_case(system.case, folder / "grid")
    candidates = []
    for site in system.sites:
        technology = TECHNOLOGIES[site.kind]
        entry: dict[str, Any] = {"id": site.id, "bus": site.bus, "lifetime_years": technology.lifetime_years}
        if site.kind == "battery":
            entry |= {"add": "store", "max_mwh": BATTERY_HOURS * site.most_mw}
            entry |= dict.fromkeys(("charge_mw", "discharge_mw"), site.most_mw)
            entry |= dict.fromkeys(("charge_efficiency", "discharge_efficiency"), BATTERY_EFFICIENCY)
        else:
            entry |= {"add": "unit", "max_mw": site.most_mw, "marginal_cost": technology.marginal_cost}
            entry |= {"co2_t_per_mwh": technology.co2_t_per_mwh}
        candidates.append(entry | {"yearly_cost_per_mw": technology.yearly_cost_per_mw})
    coal = [{"remove": "unit", "id": unit.id} for unit in system.case.grid.resources if unit.id.startswith("coal")]
    periods = [
        {"year": period.year, "demand_factor": period.demand_factor, "co2_price": period.co2_price}
        | {"yearly_costs_per_mw": {site.id: site.yearly_cost_per_mw(period) for site in system.sites}}
        | {"changes": coal * (period.year == COAL_RETIRES)}
        for period in PERIODS
    ]
    plan = {"name": "Pathway", "case": "grid", "devices": {"flexible_share": 0}, "discount_rate": DISCOUNT_RATE}
    plan |= {"value_of_lost_load": LOST_LOAD_PER_MWH, "sizing_gap": GAP, "candidates": candidates, "periods": periods}
    (folder / "plan.yaml").write_text(yaml.safe_dump(plan))
    years = {}
    for name, table in system.weather.items():
        table.to_csv(folder / f"{name}.csv")
        years[name] = [
            {"file": f"{name}.csv", "column": column, "id": column}
            | ({"element": "available", "per_mw": True} if " " in column else {"element": "demand", "unit": "MW"})
            for column in table.columns
        ]
    (folder / "years.yaml").write_text(yaml.safe_dump({"years": years}))


def write_network(system: System, folder: Path) -> None:
    """Write `network.nc`, with an element for each year of building, and the weather years as scenarios."""
    grid = system.case.grid
    times = pd.DatetimeIndex(next(iter(system.weather.values())).index).tz_localize(None)
    network = pypsa_library("").Network()
    network.set_snapshots(times)
    network.investment_periods = [period.year for period in PERIODS]
    network.snapshot_weightings["objective"] = HOURS_PER_YEAR / len(times)
    network.investment_period_weightings["years"] = PERIOD_YEARS
    discounts = (1 + DISCOUNT_RATE) ** -np.arange(PERIOD_YEARS * len(PERIODS))
    network.investment_period_weightings["objective"] = discounts.reshape(len(PERIODS), -1).sum(axis=1)
    co2_prices = np.repeat([period.co2_price for period in PERIODS], len(times))
    demand_factors = np.repeat([period.demand_factor for period in PERIODS], len(times))
    buses = [bus.id for bus in grid.buses]
    network.add("Bus", buses)
    network.add("Load", buses, bus=buses)
    network.add("Generator", buses, suffix=" shedding", bus=buses, p_nom=10_000, marginal_cost=LOST_LOAD_PER_MWH)
    for line in grid.branches:
        ends = {"bus0": line.from_bus, "bus1": line.to_bus}
        network.add("Line", line.id, **ends, x=line.reactance_pu, s_nom=line.ratings.normal_mw)
    for unit, cost in zip(grid.resources, system.case.costs, strict=True):
        life = {"build_year": 2000, "lifetime": COAL_RETIRES - 2000 if unit.id.startswith("coal") else np.inf}
        marginal_cost = cost.polynomial[1] + co2_prices * (unit.co2_t_per_mwh or 0)
        network.add("Generator", unit.id, bus=unit.bus, p_nom=unit.max_mw, marginal_cost=marginal_cost, **life)
    for site in system.sites:
        technology = TECHNOLOGIES[site.kind]
        for period in PERIODS:
            keys: dict[str, Any] = {"bus": site.bus, "p_nom_extendable": True, "p_nom_max": site.most_mw}
            keys |= {"capital_cost": site.yearly_cost_per_mw(period)}
            keys |= {"build_year": period.year, "lifetime": technology.lifetime_years}
            if site.kind == "battery":
                keys |= {"max_hours": BATTERY_HOURS, "cyclic_state_of_charge_per_period": True}
                keys |= dict.fromkeys(("efficiency_store", "efficiency_dispatch"), BATTERY_EFFICIENCY)
            elif site.kind == "turbine":
                keys["marginal_cost"] = technology.marginal_cost + co2_prices * technology.co2_t_per_mwh
            network.add("StorageUnit" if site.kind == "battery" else "Generator", f"{site.id} {period.year}", **keys)
    network.set_scenarios(dict.fromkeys(system.weather, 1 / len(system.weather)))
    demand_mw = {}
    shares: dict[tuple[str, str], FloatArray] = {}
    for name, table in system.weather.items():
        for column, series in table.items():
            values = np.tile(series, len(PERIODS))
            if column in buses:
                demand_mw[name, column] = values * demand_factors
            else:
                shares |= {(name, f"{column} {period.year}"): values for period in PERIODS}
    network.loads_t.p_set = pd.DataFrame(demand_mw, network.snapshots).rename_axis(columns=["scenario", "name"])
    network.generators_t.p_max_pu = pd.DataFrame(shares, network.snapshots).rename_axis(columns=["scenario", "name"])
    network.export_to_netcdf(folder / "network.nc")


def written(system: System, folder: Path) -> Path:
    write_plan(system, folder)
    write_network(system, folder)
    return folder


def measured(program: str, folder: Path, *arguments: object, stops: Callable[[float], bool] | None = None) -> Measured:
    """Run a program until it ends, or until `stops` is true for its seconds. Raises RuntimeError if it fails."""
    command = [sys.executable, "-c", program, *map(str, (folder, *arguments))]
    printed = folder / "printed"
    log = folder / "log"
    peak_mb = 0.0
    began_s = time.monotonic()
    with printed.open("wb") as output, log.open("wb") as errors:
        own = environment() | {"OPENBLAS_NUM_THREADS": "1"}
        with subprocess.Popen(command, cwd=ROOT, env=own, stdout=output, stderr=errors) as process:
            while process.returncode is None:
                family = processes(process.pid)
                peak_mb = max(peak_mb, sum(map(proportional_mb, family)))
                if stops and stops(time.monotonic() - began_s):
                    for member in family:
                        with suppress(ProcessLookupError):
                            os.kill(member, signal.SIGKILL)
                    return Measured(time.monotonic() - began_s, peak_mb)
                with suppress(subprocess.TimeoutExpired):
                    process.wait(_SAMPLE_S)
    if process.returncode:
        raise RuntimeError(f"a program failed: {log.read_text(errors='replace')[-3000:]}")
    return Measured(time.monotonic() - began_s, peak_mb, **json.loads(printed.read_text().splitlines()[-1]))


def shown(name: str, run: Measured) -> Measured:
    cost = "stopped" if run.cost is None else f"{run.cost:,.0f}"
    search = f"{run.rounds} | {run.search_s:.1f}" if run.rounds else " | "
    print(f"| {name} | {cost} | {search} | {run.wall_s:.1f} | {run.peak_mb:,.0f} |", flush=True)
    return run


def resumes(folder: Path, workers: int, whole: Measured) -> Criterion:
    """Kill a search after a quarter of its rounds, and resume it. It then also values the projects for its page."""
    journal = folder / "search" / "rounds.jsonl"

    def kept() -> bytes:
        return journal.read_bytes().rpartition(b"\n")[0] if journal.exists() else b""

    def has_begun(_: float) -> bool:
        return 4 * kept().count(b'"cuts"') >= whole.rounds

    killed = shown("killed", measured(_SEARCH, folder, workers, journal.parent, stops=has_begun))
    before = kept()
    resumed = shown("resumed, with its page", measured(_SEARCH, folder, workers, journal.parent, "resume"))
    is_kept = killed.cost is None and kept().startswith(before)
    detail = f"it keeps {before.count(b'"cuts"')} rounds, and the cost differs by {_difference(resumed, whole):.0e}"
    return Criterion("the search resumes after a kill", is_kept and _difference(resumed, whole) <= GAP, detail)


def _difference(run: Measured, other: Measured) -> float:
    return abs((run.cost or np.inf) / (other.cost or 1) - 1)


def criteria(
    folder: Path, days: int, draw: Callable[[int], System], workers: int, method: str, patience: float
) -> Iterator[Criterion]:
    case = written(draw(days), folder / "case")
    day = written(draw(1), folder / "day")
    print("| Program | Total cost | Rounds | Search s | Wall s | Peak MB |\n|---|---|---|---|---|---|")
    one = shown("1 worker", measured(_SEARCH, case, 1))
    many = shown(f"{workers} workers", measured(_SEARCH, case, workers)) if workers > 1 else one
    most_s = patience * one.wall_s
    peer = shown(f"PyPSA, {method}", measured(_OPTIMIZE, case, method, stops=lambda seconds: seconds > most_s))
    short = shown("one day", measured(_SEARCH, day, 1))
    yield resumes(day, workers, short)
    compared = (many, peer) if peer.cost else (short, shown("PyPSA, one day", measured(_OPTIMIZE, day, method)))
    yield Criterion("the cost is PyPSA's", _difference(*compared) <= GAP, f"it differs by {_difference(*compared):.1e}")
    # A planner who lacks memory takes one worker, so that run must meet both criteria.
    speed_up = peer.wall_s / one.wall_s
    share = one.peak_mb / peer.peak_mb
    yield Criterion("one worker is twice as fast as PyPSA", speed_up >= LEAST_SPEED_UP, f"{speed_up:.2f} times")
    yield from at_most("its share of PyPSA's memory", share, MOST_OF_MEMORY, AIM_OF_MEMORY)
    if workers > 1:
        speed_up = one.search_s / many.search_s
        yield from at_least("the gain from workers", speed_up, LEAST_OF_TWO_WORKERS, AIM_OF_TWO_WORKERS)


def main(
    days: int = 21, buses: int = 30, seed: int = 0, workers: int = 2, method: str = "ipm", patience: float = 2.5
) -> None:
    """Print a row for each run, and the verdicts. `method` is the solver of HiGHS for PyPSA: ipm or simplex."""
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    with TemporaryDirectory() as folder:
        conclude(
            [*criteria(Path(folder), days, lambda days: drawn_system(seed, buses, days), workers, method, patience)]
        )


if __name__ == "__main__":
    typer.run(main)

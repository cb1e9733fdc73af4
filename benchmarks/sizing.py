"""Compares the search for sizes with PyPSA's one program: its total cost, and its CPU without imports.

    examples FILE...      networks with extendable elements, unedited: the same cost within 1e-4, or a refusal
    pypsa FILE            five weather years of Italy as one stochastic program, with `--method simplex` or `ipm`
    cuts FILE             the same years by cuts. `--years 20` and `--workers 2` show how the search scales
    circuits              the textbook cases of new circuits, beside a plain program. `--cases` chooses some
    secure RTS_GMLC       20 new circuits with N-1 in `--years` of `--days`: the gap, a kill, and the check of the plan

FILE is `test/configs/data/develop/base_s_5_elec_1h.nc` in the repository SPSUnipi/pypsa2smspp at `0021ef5`,
averaged here over `--step` hours, with CO2 at 80. Each weather year shifts the wind and the sun by some days, and
scales them and the demand. Eight elements are candidates, or all 71 with `--all`. PyPSA has `io_api="direct"`, and its
interior point has no crossover.

The examples are the ten planning examples in PyPSA's manual, with long series cut to every 31st step. The myopic
pathway needs `foresight: false`, and the three nodes need `rules` for their tied converters. PyPSA's repository lacks
the series of these nodes, so shifted ones of `model-energy.nc` stand in.
"""

from __future__ import annotations

import argparse
import json
import logging
import subprocess
import sys
import time
import warnings
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import yaml

import gridaccord as ga
from actors.cluster.connection import connected
from benchmarks.corridors import FIXED_GARVER, GARVER, IEEE_24, MILLION, least_cost, study_of
from benchmarks.studies import first_hours, write_case
from gridaccord.studies.sizing import choosing  # noqa: F401  Imports do not count.
from topology.case_files import read_case
from topology.pypsa.reading import pypsa_library

TOLERANCE = 1e-4
CO2_PRICE = 80
YEARLY_COST_PER_PU = 20e6
"""A circuit of 230 kV and 50 km has a reactance of about 0.045 per unit, and so costs 0.9 million a year."""
TEXTBOOKS = {
    "garver": (GARVER, (), 110),
    "fixed": (FIXED_GARVER, (), 200),
    "ieee": (IEEE_24, (), 152),
    "secure": (GARVER, "n-1", 180),
}
CANDIDATES = {
    "links": ("relation/8185711-500-DC", "TYNDP2024_1157", "TYNDP2024_1166", "TYNDP2024_1168"),
    "lines": ("0",),
    "generators": ("IT0 0 0 solar", "IT0 1 0 solar-hsat", "IT0 3 0 solar-hsat"),
}


def optimized(network: Any, method: str = "choose") -> float:
    """Return PyPSA's objective, which counts only the capacity beyond the existing one."""
    options = {"threads": 1, "output_flag": False, "mip_rel_gap": 1e-7, "solver": method} | (
        {"run_crossover": "off"} if method == "ipm" else {}
    )
    _, outcome = network.optimize(solver_options=options, io_api="direct", include_objective_constant=True)
    if outcome != "optimal":
        raise SystemExit(f"PyPSA ends with {outcome}")
    return float(network.objective)


def compare(name: str, network: Any) -> bool:
    """Print a row of the table, and return whether the costs agree or the network is refused."""
    try:
        sizing = ga.Study(network, extendable=True).size()
    except ga.GridAccordError as error:
        print(f"| {name} | refused: {error} | | |", flush=True)
        return True
    expected = optimized(network)
    difference = abs(sizing.total_cost / expected - 1)
    print(f"| {name} | {expected:,.2f} | {sizing.total_cost:,.2f} | {difference:.1e} |", flush=True)
    return difference <= TOLERANCE


def italy(path: Path, step_h: int, *, with_all: bool) -> Any:
    network = pypsa_library("").Network(path)
    series = {
        (table.name, key): frame.resample(f"{step_h}h").mean()
        for table in network.components
        for key, frame in table.dynamic.items()
        if frame.size
    }
    network.set_snapshots(network.snapshots[::step_h])
    network.snapshot_weightings.loc[:, :] = step_h
    for (name, key), frame in series.items():
        network.c[name].dynamic[key] = frame
    generators = network.generators
    generators["marginal_cost"] += (
        CO2_PRICE * generators.carrier.map(network.carriers.co2_emissions) / generators.efficiency
    )
    for table in () if with_all else network.components:
        for key in table.static.filter(like="_extendable"):
            table.static[key] = table.static.index.isin(CANDIDATES.get(table.list_name, ()))
    return network


def weather_of(network: Any, year: int) -> tuple[pd.DataFrame, pd.DataFrame]:
    """Return the available shares of the generators, and the demand of the loads."""
    draw = np.random.default_rng(year)
    shares = network.generators_t.p_max_pu
    steps = int(draw.integers(-15, 16)) * len(shares) // 365
    shifted = np.roll(shares.to_numpy(), steps, axis=0) * draw.uniform(0.9, 1.1, shares.shape[1])
    return pd.DataFrame(
        shifted.clip(max=shares.max().to_numpy()), shares.index, shares.columns
    ), network.loads_t.p_set * draw.uniform(0.97, 1.03)


def by_pypsa(network: Any, years: int, method: str) -> None:
    weather = {f"year {year}": weather_of(network, year) for year in range(years)}
    network.set_scenarios(dict.fromkeys(weather, 1 / years))
    for name, (shares, demand_mw) in weather.items():
        for frame, values in ((network.generators_t.p_max_pu, shares), (network.loads_t.p_set, demand_mw)):
            frame.loc[:, [(name, column) for column in values]] = values.to_numpy()
    began_s = time.process_time()
    cost = optimized(network, method)
    print(f"PyPSA, {method}, {years} years: cost {cost:,.0f}, {time.process_time() - began_s:.1f} s of CPU")


def by_cuts(network: Any, years: int, workers: int) -> None:
    """The files have the power of each MW for a candidate, and otherwise the whole power."""
    began_s = time.process_time()
    study = ga.Study(network, extendable=True)
    reading_s = time.process_time() - began_s
    sizes_mw = network.generators.p_nom.mask(network.generators.p_nom_extendable, 1.0)
    wall_s = time.monotonic()
    with TemporaryDirectory() as folder, connected("local", workers) if workers > 1 else nullcontext():
        ray_s = time.monotonic() - wall_s
        weather: dict[str, list[dict[str, object]]] = {}
        for year in range(years):
            shares, demand_mw = weather_of(network, year)
            tables = {
                "available": shares * sizes_mw[shares.columns],
                "demand": demand_mw.T.groupby(network.loads.bus).sum().T,
            }
            entries = weather.setdefault(f"year {year:02}", [])
            for element, table in tables.items():
                file = Path(folder) / f"{element}-{year}.csv"
                table.tz_localize("UTC").to_csv(file, index_label="time")
                entries += (
                    {"file": file, "element": element, "id": name, "column": name, "unit": "MW"} for name in table
                )
        began_s = time.process_time() - reading_s
        wall_s = time.monotonic() - reading_s
        sizing = study.size(weather=weather, workers=workers)
        wall_s = time.monotonic() - wall_s
    cpu = f"{time.process_time() - began_s:.1f} s of CPU, " * (workers == 1)
    course = f"{len(sizing.sizes)} candidates, {sizing.rounds.index[-1]} rounds, gap {sizing.gap:.1e}"
    times = f"{cpu}{wall_s:.1f} s" + f", and {ray_s:.1f} s to start Ray" * (workers > 1)
    print(f"cuts, {years} years, {workers} workers: cost {sizing.total_cost:,.0f}, {course}, {times}")


def circuits(names: Sequence[str]) -> bool:
    """Print each case beside its plain program, and return whether all criteria are met."""
    met = []
    for name in names:
        book, security, published = TEXTBOOKS[name]
        began_s = time.process_time()
        expected = least_cost(book, is_secure=bool(security))
        plain_s = time.process_time() - began_s
        found = study_of(book, as_modules=False, security=security).size().total_cost / MILLION
        own_s = time.process_time() - began_s - plain_s
        print(f"{name}: {found:.6g} in {own_s:.2f} s of CPU; the plain program has {expected:.6g} in {plain_s:.2f} s")
        met.append(judged(f"{name} gives {published}", np.allclose([found, expected], published)))
        if name == "ieee":
            met.append(judged(f"it takes {own_s / plain_s:.2f} times the CPU, of at most 2", own_s <= 2 * plain_s))
    return all(met)


def write_secure_plan(repository: Path, folder: Path, years: int, days: int) -> None:
    """Write `plan.yaml` and `years.yaml`. RTS-GMLC has one year, so its seasons stand for the weather years.

    The candidates double the lines with the highest mean loading on the first day. Their costs are invented.
    """
    case = read_case(repository)
    first = first_hours(case, 24 * days)
    write_case(first, folder / "grid")
    weather = {}
    for year in range(years):
        start = 24 * (year * 366 // years)
        table = {key: values[start : start + 24 * days] for key, values in case.table.columns.items()}
        table = {key: values for key, values in table.items() if key[0] in ("demand", "available", "must_take")}
        frame = pd.DataFrame({f"{element} of {name} (MW)": values for (element, name), values in table.items()})
        frame.set_axis(first.table.times).to_csv(folder / f"{year}.csv", index_label="time")
        weather[f"year {year}"] = [
            {"file": f"{year}.csv", "element": element, "id": name, "column": column}
            for (element, name), column in zip(table, frame, strict=True)
        ]
    flows_mw = ga.Study(first, hours=24, commitment=False).simulate().flows.abs().mean()
    lines = sorted(case.grid.branches, key=lambda line: -flows_mw[line.id] / (line.ratings.normal_mw or np.inf))
    candidates = [
        {"add": "line", "id": f"new {line.id}", "like": line.id, "rating_mw": rating_mw, "module_mw": rating_mw}
        | {"yearly_cost_per_mw": YEARLY_COST_PER_PU * line.reactance_pu / rating_mw}
        for line in lines[:20]
        if (rating_mw := line.ratings.normal_mw)
    ]
    plan = {
        "name": "RTS-GMLC",
        "case": "grid",
        "security": "n-1",
        "commitment": False,
        "devices": {"flexible_share": 0},
    }
    (folder / "plan.yaml").write_text(yaml.safe_dump(plan | {"candidates": candidates, "sizing_gap": 0.01}))
    (folder / "years.yaml").write_text(yaml.safe_dump({"years": weather}))


def secure(repository: Path, years: int, days: int, workers: int) -> bool:
    """Kill a search after its first round, resume it, and study its plan in each year."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        write_secure_plan(repository, folder, years, days)
        options = ["--weather", str(folder / "years.yaml"), "--workers", str(workers), "--json"]
        study = [sys.executable, "-m", "gridaccord", "study", *options]
        search = [*study, str(folder / "plan.yaml"), "-o", str(folder / "search")]
        journal = folder / "search/rounds.jsonl"
        began_s = time.monotonic()
        with subprocess.Popen(search, stdout=subprocess.DEVNULL) as process:
            while process.poll() is None and not (journal.exists() and journal.read_bytes().count(b"\n") > 1):
                time.sleep(0.05)
            process.kill()
        kept = journal.read_bytes().rpartition(b"\n")[0]
        sizing = json.loads(subprocess.run([*search, "--resume"], stdout=subprocess.PIPE, check=True).stdout)
        built = [name for name, size_mw in sizing["sizes"].items() if size_mw]
        rounds = f"{sizing['rounds'][-1]['round']} rounds and {time.monotonic() - began_s:.0f} s"
        print(f"cost {sizing['total_cost']:,.0f} with {len(built)} of {len(sizing['sizes'])} circuits, after {rounds}")
        later = [*study, sizing["scenario"], "-o", str(folder / "sized")]
        studied = json.loads(subprocess.run(later, stdout=subprocess.PIPE, check=True).stdout)
        overloads = [
            found for year in studied["years"].values() for found in year["security"]["violations"] if found["secured"]
        ]
        print(*(f"{name}: {year['security']['statement']}" for name, year in studied["years"].items()), sep="\n")
        difference = abs(studied["totals"]["total_cost"] / sizing["operating_cost"] - 1)
        return all(
            [
                judged(f"the gap is {sizing['gap']:.2%}, of at most 1 %", sizing["gap"] <= 0.01),
                judged("the search keeps its rounds after a kill", journal.read_bytes().startswith(kept)),
                judged("the plan passes the N-1 check in every hour", not overloads),
                judged(f"a study of the plan repeats its cost within {difference:.0e}", difference <= TOLERANCE),
            ]
        )


def judged(criterion: str, is_met: bool) -> bool:
    print(f"{'PASS' if is_met else 'FAIL'}  {criterion}", flush=True)
    return is_met


def main() -> None:
    """Run one part."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=["examples", "pypsa", "cuts", "circuits", "secure"])
    parser.add_argument("files", type=Path, nargs="*")
    parser.add_argument("--cases", nargs="+", choices=TEXTBOOKS, default=[*TEXTBOOKS])
    parser.add_argument("--days", type=int, default=28)
    parser.add_argument("--years", type=int, default=5)
    parser.add_argument("--workers", type=int, default=1)
    parser.add_argument("--step", type=int, default=12)
    parser.add_argument("--method", choices=["simplex", "ipm"], default="ipm")
    parser.add_argument("--all", action="store_true")
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    if arguments.part == "circuits":
        raise SystemExit(not circuits(arguments.cases))
    if not arguments.files:
        parser.error(f"{arguments.part} needs a file")
    if arguments.part == "secure":
        raise SystemExit(not secure(arguments.files[0], arguments.years, arguments.days, arguments.workers))
    if arguments.part == "examples":
        print("| Network | PyPSA | GridAccord | Difference |\n|---|---|---|---|")
        raise SystemExit(not all([compare(path.stem, pypsa_library("").Network(path)) for path in arguments.files]))  # noqa: C419
    network = italy(arguments.files[0], arguments.step, with_all=arguments.all)
    if arguments.part == "pypsa":
        by_pypsa(network, arguments.years, arguments.method)
    else:
        by_cuts(network, arguments.years, arguments.workers)


if __name__ == "__main__":
    main()

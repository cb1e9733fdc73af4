"""Time each feature through each way in, on a small and a large input, beside a floor and a peer.

    python -m benchmarks.features [--sizes small,large] [--only TEXT] [--hours 48] [--seed 1] [--against COMMIT]
    python -m benchmarks.features --scenario FILE [--against COMMIT]

The inputs are drawn: a meshed grid of 60 or 400 buses in three areas, and a street of 10 or 100 houses. Take a new
`--seed` for inputs that nobody has tuned to. `--only` is a pattern for "feature: way", such as "losses: simulate".
`--scenario` simulates your own file instead.

Each row has a new process with one thread. A command counts its imports, and a call in Python does not. The floor is
the CPU time inside the solvers and the signatures, plus that of parsing the input files with Arrow. For a command, it
includes the start of Python and the import of NumPy, SciPy and the solvers. PyPSA has `io_api="direct"`, and three
tangents for losses. With `--against`, an earlier commit does the same work right after this tree.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Annotated, Any, NamedTuple

import numpy as np
import pandas as pd
import typer
import yaml
from pyarrow import csv

from benchmarks import studies
from benchmarks.against import checked_out
from benchmarks.cases import (
    Column,
    Criterion,
    JsonOption,
    ResumeOption,
    Row,
    RowFile,
    at_least,
    at_most,
    conclude,
    print_table,
    progress,
)
from benchmarks.processes import ROOT, environment
from benchmarks.street import Street
from benchmarks.timed_work import MONTH, SAMPLES, VARIANTS
from gridaccord_base.release import PACKAGES
from topology.case_files import read_case
from topology.pypsa.writing import write_pypsa

MOST_OF_FLOOR = 5
SPEED_WITH_LOSSES = 4.3, 5
COST_OF_VARIANT = 2.7, 2
"""The limit and the aim. A variant also solves the optimum with foresight, which a study does not."""
MOST_COST_DIFFERENCE = 1e-5
_RUN_HOURS = 2
_WORKER = Path(__file__).with_name("timed_work.py")
_TANGENTS = {"plain": 0, "losses": 3}
"""The features that PyPSA has in the same form, with its tangents for losses."""
_COLUMNS = (
    Column("feature", "feature"),
    Column("way in", "way"),
    Column("input", "size"),
    Column("CPU s", "cpu_s", ".2f"),
    Column("floor s", "floor_s", ".3f"),
    Column("times the floor", "of_floor", ".1f"),
    Column("peer", "peer"),
    Column("of the peer", "of_peer", ".2f"),
    Column("of the earlier commit", "of_earlier", ".2f"),
    Column("with imports", "process_of_earlier", ".2f"),
    Column("error", "error"),
)


class Size(NamedTuple):
    buses: int
    feeders: int
    houses: int


SIZES = {"tiny": Size(12, 1, 3), "small": Size(60, 3, 10), "large": Size(400, 20, 100)}


class Work(NamedTuple):
    """`arguments` are those of `timed_work.py`. The command `before` writes their input, and is not timed.

    `inputs` is the folder whose CSV files the work has to parse. An argument with `*` means its first match.
    """

    feature: str
    way: str
    arguments: Sequence[object]
    inputs: Path | None = None
    before: Sequence[object] = ()


def write_grid(folder: Path, buses: int, hours: int, seed: int) -> None:
    """Write a grid in which each bus joins the two nearest earlier ones. Every fourth bus has a gas unit."""
    random = np.random.default_rng([seed, buses])
    places = np.array(sorted(random.random((buses, 2)).tolist()))
    names = np.array([f"b{bus}" for bus in range(buses)])
    demand_mw = random.uniform(10, 50, buses)
    nearest = (np.linalg.norm(places[:bus] - places[bus], axis=1).argsort()[:2] for bus in range(buses))
    ends = np.array([(other, bus) for bus, others in enumerate(nearest) for other in others])
    reactance_pu = random.uniform(0.03, 0.12, len(ends))
    rating_mw = random.choice([110, 160, 250], len(ends))
    gas = pd.DataFrame({"bus": names[::4], "kind": "gas"}, "gas-" + names[::4])
    gas["max_mw"] = random.uniform(120, 220, len(gas))
    gas = gas.assign(min_mw=0.3 * gas["max_mw"], outage_rate=0.05, repair_h=8)
    wind = pd.DataFrame({"bus": names[2::10], "kind": "wind", "min_mw": 0, "max_mw": 120}, "wind-" + names[2::10])
    units = pd.concat([gas, wind])
    prices = np.append(random.uniform(20, 80, len(gas)), random.uniform(0, 1, len(wind)))
    hour = np.arange(hours)[:, None]
    load = (0.75 + 0.2 * np.sin((hour - 10) * np.pi / 12)) * random.uniform(0.97, 1.03, (hours, buses))
    wind_mw = 60 + 55 * np.sin(hour / 7.3 + random.uniform(0, 6, len(wind)))
    times = [start.isoformat() for start in pd.date_range("2031-04-07", periods=hours, freq="h", tz="UTC")]
    series = [*("demand:" + names), *("available:" + wind.index)]
    areas = ["abc"[3 * bus // buses] for bus in range(buses)]
    branches = {
        "from_bus": names[ends[:, 0]],
        "to_bus": names[ends[:, 1]],
        "resistance_pu": reactance_pu / 10,
        "reactance_pu": reactance_pu,
        "rating_a_mw": rating_mw,
        "rating_b_mw": 1.25 * rating_mw,
    }
    rules = {"min_up_h": random.choice([1, 3, 5], len(gas)), "min_down_h": random.choice([1, 2, 4], len(gas))}
    tables = {
        ("system", "key"): pd.DataFrame({"value": 100}, ["base_mva"]),
        ("buses", "id"): pd.DataFrame({"area": areas, "demand_mw": demand_mw}, names),
        ("branches", "id"): pd.DataFrame(branches, [f"line{number}" for number in range(len(ends))]),
        ("units", "id"): units,
        ("cost_polynomials", "unit"): pd.DataFrame({"c0": 0, "c1": prices}, units.index),
        ("series", "time"): pd.DataFrame(np.hstack([load * demand_mw, wind_mw]), times, series),
        ("ac/units", "id"): pd.DataFrame({"voltage_pu": 1.0}, gas.index),
        ("commitment/starts", "unit"): pd.DataFrame({"cost": random.uniform(500, 4000, len(gas))}, gas.index),
        ("commitment/units", "id"): pd.DataFrame(rules, gas.index),
    }
    for (name, key), table in tables.items():
        file = folder / f"{name}.csv"
        file.parent.mkdir(parents=True, exist_ok=True)
        table.round(4).to_csv(file, index_label=key)


def market_features(size: Size, hours: int) -> dict[str, dict[str, Any]]:
    """Return the keys of a scenario for each feature of the market."""
    battery = {"power_mw": 20, "energy_mwh": 80}
    batteries = [{"name": f"s{bus}", "bus": f"b{bus}", **battery} for bus in range(1, size.buses, 10)]
    lanes = {"case": str(ROOT / "examples/village/grid"), "name": "lane", "buses": ["b1"], "copies": size.feeders}
    day = {"intervals": min(hours, 24)}
    return {
        "plain": {},
        "stores": {"batteries": batteries},
        "N-1": {"security": "n-1"},
        "losses": {"losses": True},
        "N-1 and losses": {"security": "n-1", "losses": True},
        "commitment": {"commitment": True, **day},
        "day ahead": {"commitment": True, "day_ahead": True, "forecast_errors": {"demand": 0.02}, **day},
        "feeders": {"feeders": [lanes], "voltage": ["lane-*"], **day},
        "zonal prices": {"pricing": "zonal"},
        "parts": {"batteries": batteries, "part_days": 1},
    }


def all_work(folder: Path, size: Size, hours: int, seed: int) -> Iterator[Work]:
    """Write the inputs of one size, and yield the work on them."""
    grid = folder / "grid"
    write_grid(grid, size.buses, hours, seed)

    def scenario(name: str, **keys: object) -> Path:
        file = folder / f"{name}.yaml"
        file.write_text(yaml.safe_dump({"name": name, "case": "grid", "commitment": False, **keys}), encoding="utf-8")
        return file

    def command(feature: str, *words: object, before: Sequence[object] = ()) -> Work:
        return Work(feature, f"gridaccord {words[0]}", ["command", *words], None if before else grid, before)

    stored = ("-o", "out", "--workers", 1)
    on_chains = {"intervals": _RUN_HOURS, "cluster": {"network": "simulated"}}
    for feature, keys in market_features(size, hours).items():
        file = scenario(feature, **keys)
        yield Work(feature, "simulate", ["simulate", file], grid)
        yield Work(feature, "coupled", ["coupled", file], grid)
        yield command(feature, "study", file, *stored)
        # A run has nodal prices, and its parts are longer than these hours.
        if not keys.keys() & {"pricing", "part_days"}:
            yield command(feature, "run", scenario(f"{feature} on chains", **keys | on_chains), "-o", "out")
    for feature, options in (("plain", ()), ("N-1 and losses", ("--security", "n-1", "--losses"))):
        yield command(feature, "clear", grid, *options)
        yield command(feature, "couple", grid, *options)

    plain = scenario("plain")
    run = ("run", scenario("audited", **on_chains), "-o", "out")
    yield command("a stored study", "report", "out", before=("study", plain, *stored))
    yield command("a stored run", "report", "out", before=run)
    yield command("a stored run", "audit", "out/consortium/*/chains/hub", before=run)

    scales = {"study.tie_line_scale": [1 - number / 100 for number in range(VARIANTS)]}
    sweep = folder / "sweep.yaml"
    sweep.write_text(yaml.safe_dump({"name": "ties", "scenario": plain.name, "parameters": scales}), encoding="utf-8")
    yield Work("sweep", "sweep", ["sweep", plain], grid)
    yield Work("sweep", "a further variant", ["variant", plain])
    yield command("sweep", "sweep", sweep, *stored)
    yield Work("adequacy", "adequacy", ["adequacy", plain], grid)
    yield command("adequacy", "adequacy", plain, "--samples", SAMPLES, *stored)
    unit = {"add": "unit", "id": "new", "bus": "b3", "max_mw": 200, "marginal_cost": 10}
    plan = scenario("plan", candidates=[unit | {"yearly_cost_per_mw": 150_000}])
    yield Work("sizing", "size", ["size", plan], grid)
    yield command("sizing", "study", plan, *stored)
    yield Work("benefit", "benefit", ["benefit", scenario("project", changes=[unit])], grid)

    street = folder / "street"
    Street.draw(MONTH, size.houses, seed).write(street)
    yield Work("invoices", "invoice", ["invoice", street], street)
    yield Work("invoices", "gridaccord invoice", ["command", "invoice", street, "--month", MONTH], street)


def timed(work: Work, tree: Path, folder: Path) -> dict[str, float]:
    """Do the work with a source tree, in a new folder. Raises RuntimeError with its last line if it fails."""
    place = Path(mkdtemp(dir=folder))
    variables = environment() | studies.ONE_THREAD | {"PYTHONPATH": str(tree)}
    for words in filter(None, [work.before and ["command", *work.before], work.arguments]):
        arguments = [min(place.glob(str(word))) if "*" in str(word) else word for word in words]
        if work.feature == "invoices":
            # Invoices stay in their folder, so each tree needs a copy.
            arguments = [
                shutil.copytree(str(word), place / "street") if word == work.inputs else word for word in words
            ]
        command = [sys.executable, "-P", _WORKER, "times.json", *arguments]
        done = subprocess.run([*map(str, command)], cwd=place, env=variables, capture_output=True, check=False)
        if done.returncode:
            raise RuntimeError((done.stderr or done.stdout).decode(errors="replace").strip().rpartition("\n")[2])
    figures: dict[str, float] = json.loads((place / "times.json").read_text(encoding="utf-8"))
    shutil.rmtree(place)
    return figures


def parsing_s(folder: Path) -> float:
    """Return the CPU time in which Arrow parses the CSV files of a folder."""
    started_s = time.process_time()
    for file in folder.rglob("*.csv"):
        delimiter = ";" if b";" in file.read_bytes()[:100] else ","
        csv.read_csv(file, csv.ReadOptions(use_threads=False), csv.ParseOptions(delimiter=delimiter))
    return time.process_time() - started_s


def pypsa_s(grid: Path, tangents: int) -> float:
    case = read_case(grid)
    hours = len(case.table.times)
    file = grid.with_suffix(".nc")
    free = tuple(replace(unit, min_mw=0) for unit in case.grid.resources)
    write_pypsa(replace(studies.first_hours(case, hours), grid=replace(case.grid, resources=free)), file)
    return studies.measured(sys.executable, "pypsa", file, hours, tangents).cpu_s


def row_of(work: Work, size: str, folder: Path, earlier: Path | None) -> Row:
    """Measure the work, its floor, its peer and the earlier tree. If the earlier tree fails, its cells stay empty."""
    progress(f"{work.feature}: {work.way}, {size}")
    row: Row = {"feature": work.feature, "way": work.way, "size": size}
    try:
        figures = timed(work, ROOT, folder)
    except RuntimeError as error:
        return row | {"error": str(error)}
    cpu_s = figures["cpu_s"]
    figures["floor_s"] += parsing_s(work.inputs) if work.inputs else 0
    row |= {**figures, "of_floor": cpu_s / figures["floor_s"] if figures["floor_s"] > 0 else None}
    if "peer_s" in figures:
        row |= {"peer": "its study", "of_peer": cpu_s / figures["peer_s"]}
    elif work.inputs and work.way == "simulate" and work.feature in _TANGENTS:
        row |= {"peer": "PyPSA", "of_peer": cpu_s / pypsa_s(work.inputs, _TANGENTS[work.feature])}
    if earlier:
        try:
            before = timed(work, earlier, folder)
        except RuntimeError as error:
            progress(f"the earlier commit has failed: {error}")
            return row
        row["of_earlier"] = cpu_s / before["cpu_s"]
        if "process_s" in figures:
            row["process_of_earlier"] = figures["process_s"] / before["process_s"]
    return row


def verdicts(rows: Sequence[Mapping[str, Any]]) -> Iterator[Criterion]:
    done = {(row["feature"], row["way"], row["size"]): row for row in rows if "error" not in row}
    yield Criterion("all work ends without an error", len(done) == len(rows), f"{len(done)} of {len(rows)} rows")
    for (feature, way, size), row in done.items():
        if (feature, way) == ("losses", "simulate"):
            yield from at_least(f"losses, {size}: the speed against PyPSA", 1 / row["of_peer"], *SPEED_WITH_LOSSES)
        if "losses" in feature and way == "simulate" and (coupled := done.get((feature, "coupled", size))):
            difference = abs(row["cost"] / coupled["cost"] - 1)
            name = f"{feature}, {size}: the cost is within {MOST_COST_DIFFERENCE:g} of the coupling's"
            yield Criterion(name, difference <= MOST_COST_DIFFERENCE, f"{difference:.1e}")
        if row.get("peer") == "its study":
            yield from at_most(f"sweep, {size}: a further variant against its study", row["of_peer"], *COST_OF_VARIANT)
    far = sum((row["of_floor"] or 0) > MOST_OF_FLOOR for row in done.values())
    yield Criterion(f"no row takes over {MOST_OF_FLOOR} times its floor", not far, f"{far} rows do", aim=True)


def main(
    sizes: Annotated[str, typer.Option(help="Some of tiny, small and large.")] = "small,large",
    only: Annotated[str, typer.Option(metavar="TEXT", help="A pattern for 'feature: way'.")] = "",
    hours: Annotated[int, typer.Option(min=_RUN_HOURS, help="The length of a study.")] = 48,
    seed: Annotated[int, typer.Option(min=0)] = 1,
    scenario: Annotated[Path | None, typer.Option(exists=True, help="Simulate only this file.")] = None,
    against: Annotated[str | None, typer.Option(metavar="COMMIT", help="An earlier commit to compare with.")] = None,
    json_file: JsonOption = None,
    resume: ResumeOption = None,
) -> None:
    """Print a row for each feature, way in and size."""
    if not {*sizes.split(",")} <= SIZES.keys():
        raise typer.BadParameter(f"--sizes: give some of {', '.join(SIZES)}")
    results = RowFile(("feature", "way", "size"), json_file, resume)
    with TemporaryDirectory() as name:
        folder = Path(name)
        earlier = checked_out(against, folder / "earlier") if against else None
        if scenario:
            chosen = [("given", Work(scenario.name, "simulate", ["simulate", scenario.resolve()]))]
        else:
            drawn = {size: all_work(folder / size, SIZES[size], hours, seed) for size in sizes.split(",")}
            chosen = [(size, work) for size in drawn for work in drawn[size]]
        chosen = [(size, work) for size, work in chosen if re.search(only, f"{work.feature}: {work.way}")]
        if not chosen:
            raise typer.BadParameter(f"--only: no row matches {only}; give a pattern such as 'losses: simulate'")
        # Otherwise the first rows would compile the modules.
        for tree in filter(None, [ROOT, earlier]):
            compiling = [sys.executable, "-m", "compileall", "-q", *PACKAGES]
            subprocess.run(compiling, cwd=tree, env=environment(), check=True)
        for size, work in chosen:
            if not results.has(work.feature, work.way, size):
                results.add(row_of(work, size, folder, earlier))
    print_table("Features and ways in", _COLUMNS, results.rows)
    conclude([*verdicts(results.rows)])


if __name__ == "__main__":
    typer.run(main)

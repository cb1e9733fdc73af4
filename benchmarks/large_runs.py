"""Measure time and memory of `gridaccord run` on Ray for large cases, from the start to the verified report.

    python -m benchmarks.large_runs [example] [units] [europe] [day] [--tiny] [--hours N] [--keep FOLDER]

example `secure_day.yaml`: a day of RTS-GMLC with N-1, losses and commitment
units   950 units at one bus, sold a day ahead
europe  two hours of PGLib's 9241_pegase in 8 regions, with N-1
day     a day of PGLib's 2000_goc with N-1, losses and commitment; after an outage, lines may carry 150 %

Each chain has four validators. In the last three, the load follows a cosine, and the costs of starts are drawn. `units`
has 2,000 meters. `europe` has 14,000, and about 70 % of the published load. Each validator computes every region. The
serial share is the CPU time of the command's own process, which further machines cannot take over.
"""

from __future__ import annotations

import csv
import math
import random
import shutil
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated

import typer
import yaml

from benchmarks.cases import Column, Criterion, Row, case_path, conclude, print_table, progress, read_case
from benchmarks.processes import ROOT
from benchmarks.run_memory import measured_command
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Ratings

_COLUMNS = (
    Column("run", "name"),
    Column("hours", "hours"),
    Column("s to the report", "seconds", ",.0f"),
    Column("CPU s", "cpu_s", ",.0f"),
    Column("serial share", "serial_share", ".0%"),
    Column("peak MB", "peak_mb", ",.0f"),
    Column("MB on disk", "disk_mb", ",.0f"),
)
_EXAMPLE = ROOT / "examples" / "rts_gmlc" / "secure_day.yaml"
_EMERGENCY_SHARE = 1.5
"""With its published ratings, no dispatch of 2000_goc comes close to surviving all outages."""
_PEAK_HOUR = 17
_MW_PER_MINIMUM_HOUR = 100


def _write(path: Path, header: str, rows: Iterable[Sequence[object]]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows([header.split(","), *rows])


def _units(folder: Path, tiny: bool) -> Row:
    draw = random.Random(1)
    sizes_mw = {f"u{number}": draw.randint(50, 300) for number in range(10 if tiny else 950)}
    _write(folder / "system.csv", "key,value", [("base_mva", 100)])
    _write(folder / "buses.csv", "id,demand_mw", [("land", 0.9 * sum(sizes_mw.values()))])
    _write(folder / "branches.csv", "id,from_bus,to_bus,resistance_pu,reactance_pu", [])
    units = [(name, "land", size_mw // 10, size_mw) for name, size_mw in sizes_mw.items()]
    _write(folder / "units.csv", "id,bus,min_mw,max_mw", units)
    costs = [(name, 0, round(draw.uniform(10, 90), 3)) for name in sizes_mw]
    _write(folder / "cost_polynomials.csv", "unit,c0,c1", costs)
    return {"case": str(folder), "day_ahead": True}


def _europe(folder: Path, tiny: bool) -> Row:
    folder.mkdir(parents=True)
    case = shutil.copy(case_path("30_ieee" if tiny else "9241_pegase"), folder)
    return {"case": str(case), "regions": "2" if tiny else "8", "security": "n-1", "commitment": False}


def _with_emergency_rating(branch: Branch) -> Branch:
    normal_mw = branch.ratings.normal_mw
    emergency_mw = normal_mw and _EMERGENCY_SHARE * normal_mw
    return replace(branch, ratings=Ratings(normal_mw, emergency_mw, emergency_mw))


def _day(folder: Path, tiny: bool) -> Row:
    case = read_case("24_ieee_rts" if tiny else "2000_goc")
    branches = tuple(map(_with_emergency_rating, case.grid.branches))
    write_csv_folder(replace(case, grid=replace(case.grid, branches=branches)), folder)
    draw = random.Random(1)
    limits = []
    starts = []
    for unit in case.grid.resources:
        if unit.in_service and 0 < unit.min_mw < unit.max_mw:
            hours = min(8, math.ceil(unit.max_mw / _MW_PER_MINIMUM_HOUR))
            ramp_mw_per_h = round(0.6 * unit.max_mw, 2)
            limits.append((unit.id, hours, hours, ramp_mw_per_h, ramp_mw_per_h))
            starts.append((unit.id, round(unit.max_mw * draw.uniform(20, 60))))
    _write(folder / "commitment" / "units.csv", "id,min_up_h,min_down_h,ramp_up_mw_per_h,ramp_down_mw_per_h", limits)
    _write(folder / "commitment" / "starts.csv", "unit,cost", starts)
    return {"case": str(folder), "security": "n-1", "losses": True, "commitment": True}


RUNS = {"units": (_units, 24, 2_000), "europe": (_europe, 2, 14_000), "day": (_day, 24, 3_000)}
"""Each run's writer of its case, its hours, and its meters."""


def scenario_of(name: str, folder: Path, hours: int, tiny: bool) -> Row:
    """Write the case of a run into a folder, and return the keys of its scenario."""
    write_case, _, meters = RUNS[name]
    factors = [round(0.765 + 0.135 * math.cos((hour - _PEAK_HOUR) * math.pi / 12), 4) for hour in range(hours)]
    return write_case(folder / "grid", tiny) | {
        "name": name,
        "load_profile": {"start": "2030-07-01T00:00:00Z", "factors": factors},
        "devices": {"meters": 200 if tiny else meters, "flexible_share": 0, "gateway_batches": True},
    }


def example_keys(folder: Path, hours: int, tiny: bool) -> Row:
    """Return the keys of `secure_day.yaml`."""
    folder.mkdir(parents=True)
    keys: Row = yaml.safe_load(_EXAMPLE.read_text(encoding="utf-8"))
    keys |= {"case": str(_EXAMPLE.with_name(str(keys["case"]))), "intervals": hours}
    return keys | {"devices": {"meters": 300, "flexible_share": 0}} if tiny else keys


def measured(name: str, folder: Path, hours: int | None = None, tiny: bool = False) -> Row:
    """Carry out a run in a new folder, and return its row."""
    hours = hours or (2 if tiny else RUNS[name][1] if name in RUNS else 24)
    progress(f"{name}: {hours} hours in {folder}")
    keys = scenario_of(name, folder, hours, tiny) if name in RUNS else example_keys(folder, hours, tiny)
    return {"name": name, "hours": hours} | measured_command(keys, folder)


def _verdict(row: Row) -> Criterion:
    detail = row["error"] or f"{row['alone']} markets cleared alone"
    return Criterion(f"{row['name']}: verified and coupled", not row["error"] and not row["alone"], str(detail))


def main(
    runs: Annotated[list[str] | None, typer.Argument(help="example, units, europe or day. Default: all.")] = None,
    tiny: Annotated[bool, typer.Option("--tiny", help="Use small cases, to try the benchmark itself.")] = False,
    hours: Annotated[int | None, typer.Option(min=1)] = None,
    keep: Annotated[Path | None, typer.Option(help="Keep cases and results in this new folder.")] = None,
) -> None:
    """Measure large runs on Ray, from the start to the verified report."""
    names = ("example", *RUNS)
    if unknown := {*(runs or ())} - {*names}:
        raise typer.BadParameter(f"there is no run {min(unknown)}; choose from {', '.join(names)}")
    with TemporaryDirectory() as scratch:
        folder = Path(keep or scratch).resolve()
        rows = [measured(name, folder / name, hours, tiny) for name in runs or names]
    print_table("Large runs, with the memory of all processes together (PSS)", _COLUMNS, rows)
    conclude([_verdict(row) for row in rows])


if __name__ == "__main__":
    typer.run(main)

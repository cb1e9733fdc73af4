"""Compare a run of 28 days in parts, on one and on two workers, with the same run in one piece.

    python -m benchmarks.divided_run [--days 28] [--part-days 7] [--validators 7]

The market has two areas, four committed units, a battery, and a bidding feeder with households. A day has four
intervals. The chains use the simulated network.

The three runs follow each other, each in a new process, and need two idle cores. All times count from the start of that
process to the verified report. The CPU of the parts is that of all processes with two workers, Ray's included. The
command's own process then does all serial work. The serial share leaves out only its imports, which do not grow with
the run.

The estimate for a year on 64 cores follows from Amdahl's law, with one part for each core. A market with more units or
stores has a larger serial share, because its plans take longer.
"""

from __future__ import annotations

import math
import multiprocessing
import os
import time
from concurrent.futures import ProcessPoolExecutor, wait
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Any

import typer
import yaml

import gridaccord
from benchmarks.cases import Column, Criterion, at_least, at_most, conclude, print_table, progress
from benchmarks.process_clocks import process_cpu_s, processes

_CPU_RATIO_MAX = 1.4
_SERIAL_SHARE_MAX = 0.022
_SERIAL_SHARE_AIM = 0.02
_SPEED_UP_MIN = 1.5
_SPEED_UP_AIM = 1.7
_SAMPLE_S = 0.5
_CORES = 64
_DAYS_OF_YEAR = 365
_START = datetime(2035, 5, 1, tzinfo=UTC)
_GRID = {
    "system.csv": "key,value\nbase_mva,100\nname,Coast and city\n",
    "buses.csv": "id,area\ncoast,coast\ncity,city\ngreen,village\nhill,village\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
    "shore,coast,city,0.005,0.05,220\nspur,city,green,0.01,0.1,2\ncable,green,hill,0.01,0.1,0.5\n",
    "units.csv": "id,bus,kind,min_mw,max_mw,ramp_mw_per_h\npark,coast,wind,0,300,\nsteam,coast,coal,70,160,10\n"
    "cycle,city,cc,60,200,20\nturbine,city,ct,10,150,\nengine,city,oil,5,60,\nmill,hill,wind,0,1,\n",
    "cost_polynomials.csv": "unit,c0,c1\npark,0,1\nsteam,900,32\ncycle,1200,55\n"
    "turbine,300,90\nengine,50,140\nmill,0,2\n",
    "commitment/units.csv": "id,min_up_h,min_down_h\nsteam,18,18\ncycle,12,12\nturbine,1,1\nengine,1,1\n",
    "commitment/starts.csv": "unit,cost\nsteam,9000\ncycle,4000\nturbine,500\nengine,50\n",
}
BATTERY = {"name": "dam", "bus": "city", "power_mw": 30, "energy_mwh": 400}
_COLUMNS = (
    Column("run", "name"),
    Column("s to the report", "wall_s", ",.1f"),
    Column("CPU s", "cpu_s", ",.1f"),
    Column("of the command", "own_s", ",.1f"),
    Column("of its imports", "imports_s", ",.1f"),
)


def write_scenario(folder: Path, days: int, minutes: int = 360, **keys: Any) -> Path:
    """Write the market, and return its scenario. `keys` replace those of the scenario."""
    rows = ["time,demand:coast,demand:city,demand:green,available:park"]
    for at_minute in range(0, days * 24 * 60, minutes):
        hour = at_minute / 60
        daytime = math.sin((hour - 8) * math.tau / 24)
        wind_mw = 150 + 140 * math.sin(hour * math.tau / 67)
        start = _START + timedelta(minutes=at_minute)
        rows.append(f"{start.isoformat()},40,{260 + 110 * daytime:.3f},{0.8 + 0.3 * daytime:.3f},{wind_mw:.3f}")
    (folder / "grid/commitment").mkdir(parents=True, exist_ok=True)
    for name, text in (_GRID | {"series.csv": "\n".join(rows) + "\n"}).items():
        (folder / "grid" / name).write_text(text, encoding="utf-8")
    usual = {
        "name": "Coast and city",
        "case": "grid",
        "commitment": True,
        "bid_in_parent": ["village"],
        "batteries": [BATTERY],
        "households": [{"name": "elm", "count": 2, "buses": ["green"], "solar_kw": 4}],
        "organizations": 1,
        "devices": {"meters": 30, "flexible_share": 0},
        "cluster": {"network": "simulated"},
    }
    file = folder / "scenario.yaml"
    file.write_text(yaml.safe_dump(usual | keys), encoding="utf-8")
    return file


class _Clock(gridaccord.RunListener):
    """Notes the CPU time at a run's first line, which follows the imports. Warnings are of no interest here."""

    imports_s = 0.0

    def say(self, line: str) -> None:
        self.imports_s = self.imports_s or time.process_time()

    def warning(self, text: str) -> None:
        pass


def _run(scenario: Path, output: Path, workers: int | None) -> dict[str, Any]:
    clock = _Clock()
    result = gridaccord.run(scenario, output, workers=workers, address="local" if workers else None, listener=clock)
    times = {"own_s": time.process_time(), "imports_s": clock.imports_s, "pid": os.getpid()}
    bills = result.tables["bills"].select(["interval", "resource", "metered_mwh", "credit_micro"]).to_pylist()
    return times | {"verified": result.verified, "bills": sorted(tuple(row.values()) for row in bills)}


def measured(name: str, scenario: Path, workers: int | None = None) -> dict[str, Any]:
    """Return the times and the bills of a run in a new process."""
    progress(name)
    started_s = time.monotonic()
    used_s: dict[int, float] = {}
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        run = process.submit(_run, scenario, scenario.with_name(name), workers)
        while wait([run], _SAMPLE_S).not_done:
            used_s |= {pid: process_cpu_s(pid) or used_s.get(pid, 0.0) for pid in processes(os.getpid())}
        row = run.result()
        used_s |= {os.getpid(): 0.0, row["pid"]: row["own_s"]}
        return row | {"name": name, "wall_s": time.monotonic() - started_s, "cpu_s": sum(used_s.values())}


def main(
    days: Annotated[int, typer.Option(min=2, help="Length of the run.")] = 28,
    part_days: Annotated[int, typer.Option(min=1, help="Length of a part.")] = 7,
    validators: Annotated[int, typer.Option(min=1, help="Validators of each chain.")] = 7,
) -> None:
    """Make the three runs, and print their times."""
    keys = {"organizations": validators, "feeder_committee": validators}
    with TemporaryDirectory() as folder:
        whole = measured("one piece", write_scenario(Path(folder), days, **keys))
        scenario = write_scenario(Path(folder), days, part_days=part_days, **keys)
        one = measured("one worker", scenario, workers=1)
        two = measured("two workers", scenario, workers=2)
    print_table(f"{days} days", _COLUMNS, [whole, one, two])
    cpu_ratio = two["cpu_s"] / whole["cpu_s"]
    serial_share = (two["own_s"] - two["imports_s"]) / two["cpu_s"]
    speed_up = one["wall_s"] / two["wall_s"]
    # Amdahl's law. Each core gets one part, and the longest part has a whole number of days.
    longest_share = math.ceil(_DAYS_OF_YEAR / _CORES) / _DAYS_OF_YEAR
    gain = 1 / (cpu_ratio * (serial_share + (1 - serial_share) * longest_share))
    print(f"estimate: a year on {_CORES} cores is {gain:.0f} times as fast as in one piece on one core")
    are_same = whole["bills"] == one["bills"] == two["bills"]
    conclude(
        [
            Criterion("all runs are verified", all(row["verified"] for row in (whole, one, two)), "3 runs"),
            Criterion("the parts have the bills of one piece", are_same, f"{len(whole['bills']):,} bills"),
            Criterion(f"the CPU is at most {_CPU_RATIO_MAX} times", cpu_ratio <= _CPU_RATIO_MAX, f"{cpu_ratio:.2f}"),
            *at_most("the serial share", serial_share, _SERIAL_SHARE_MAX, _SERIAL_SHARE_AIM),
            *at_least("the gain from two workers", speed_up, _SPEED_UP_MIN, _SPEED_UP_AIM),
        ]
    )


if __name__ == "__main__":
    typer.run(main)

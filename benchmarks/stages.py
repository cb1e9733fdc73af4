"""Compare the day-ahead stage and real time with Prescient and PLEXOS, on RTS-GMLC from 5 to 7 July 2020.

    python -m benchmarks.stages RTS_GMLC [--prescient PYTHON] [--rows plain plexos real long]
    python -m benchmarks.stages RTS_GMLC --year [DAYS]

RTS_GMLC is a checkout of https://github.com/GridMod/RTS-GMLC, which has PLEXOS's solution. PYTHON has
`benchmarks/peers/prescient.txt` installed; without it, Prescient's recorded costs serve, and no times are compared.
They come from Prescient 2.2.3 with HiGHS, one thread and a gap of 0.2 %.

Both peers leave out the solar thermal plant and the battery, and look beyond their last day. So GridAccord simulates
twelve more hours. They count in its CPU time and its shed demand, but not in its cost. CPU time includes reading.

`--year` begins a study of all of 2020 instead, with the battery, reserves and real wind, and ends it after some days.
It compares the CPU time to the end of the first day, with reading and set-up, with the mean of the DAYS after it.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
import warnings
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import date
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pandas as pd

from benchmarks.rts_days import FIRST_DAY, plexos, write_days
from benchmarks.studies import ONE_THREAD, PEERS
from gridaccord import Study
from gridaccord.scenario.scenario import LOOK_AHEAD_H
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from topology.case_files import read_case
from topology.grid import Case, Resource, UnitRules

DAYS, LONG_DAYS = 3, 14
RECORDED_COST = {"plain": 5_829_715, "real": 5_923_936}
"""The costs that Prescient 2.2.3 found."""
MOST_DIFFERENCE = {"plain": 0.005, "plexos": 0.01}
MOST_SHARE_OF_TIME, MOST_GROWTH = 1 / 5, 6
MOST_FIRST_DAY_RATIO = 5
Rules = Callable[[Resource, UnitRules], UnitRules]


class Measured(NamedTuple):
    cost: float
    shed_mwh: float | None = None
    cpu_s: float | None = None

    def __str__(self) -> str:
        shed, seconds = ("-" if one is None else f"{one:,.1f}" for one in (self.shed_mwh, self.cpu_s))
        return f"{self.cost:12,.0f} {shed:>9} {seconds:>7}"


def as_prescient(unit: Resource, rules: UnitRules) -> UnitRules:
    """A unit starts at its minimum, and stops from it."""
    return rules._replace(start_mw=unit.min_mw, stop_mw=unit.min_mw)


def as_plexos(_: Resource, rules: UnitRules) -> UnitRules:
    """Each start and each stop costs a cold start."""
    cold = rules.start_costs[-1][1] if rules.start_costs else 0.0
    return rules._replace(start_costs=((0.0, cold),), stop_cost=cold)


def peers_case(source: Path, rules_of: Rules) -> Case:
    """Return the case with the first state of the files, without the solar thermal plant and the battery."""
    case, first = read_case(source), pd.read_csv(source / "initial_status.csv")
    units = {unit.id: replace(unit, in_service=unit.kind != "csp") for unit in case.grid.resources}

    def changed(rules: UnitRules) -> UnitRules:
        if not units[rules.id].min_mw or rules.id not in first:
            return rules
        hours, power_mw = map(float, first[rules.id])
        rules = rules._replace(on_before=hours > 0, hours_before=abs(hours), power_before_mw=power_mw)
        return rules_of(units[rules.id], rules)

    commitment = replace(case.commitment, units=tuple(map(changed, case.commitment.units)))
    return replace(case, grid=replace(case.grid, resources=tuple(units.values())), stores=(), commitment=commitment)


def ours(source: Path, rules_of: Rules, days: int, *, day_ahead: bool) -> Measured:
    started_s = time.process_time()
    study = Study(peers_case(source, rules_of), hours=24 * days + LOOK_AHEAD_H, commitment=True, day_ahead=day_ahead)
    result = study.simulate()
    cost = float(result.costs.iloc[: 24 * days].to_numpy().sum())
    return Measured(cost, float(result.totals["shed_mwh"]), time.process_time() - started_s)


def prescient(python: str, source: Path, output: Path | None = None) -> Measured:
    """Run Prescient. Raises RuntimeError with its output if it fails."""
    arguments = (PEERS / "with_prescient.py", source, FIRST_DAY, DAYS, output or source.with_name("prescient"))
    done = subprocess.run([python, *map(str, arguments)], capture_output=True, text=True, env=os.environ | ONE_THREAD)
    if done.returncode:
        raise RuntimeError(f"Prescient failed: {done.stderr[-3000:]}")
    return Measured(**json.loads(done.stdout.splitlines()[-1]))


def is_met(figure: str, holds: bool) -> bool:
    print(f"  {figure}: {'met' if holds else 'NOT MET'}", flush=True)
    return holds


def cpu_s_of_days(source: Path, days: int) -> Iterator[float]:
    """Yield the CPU time of each of the first days of a study of all hours. The first includes reading and set-up."""
    started_s = time.process_time()
    study = Study(source, day_ahead=True)
    simulation = Simulation(Setting(study.scenario, study.case))
    for _day in range(days):
        for _hour in range(24):
            simulation.step()
        yield time.process_time() - started_s
        started_s = time.process_time()


def year_begins_quickly(repository: Path, later_days: int) -> bool:
    """Print the CPU time of the first days of a year, and return whether the first is quick enough."""
    times_s = []
    with TemporaryDirectory() as folder:
        new_year = date(FIRST_DAY.year, 1, 1)
        source = write_days(repository, Path(folder), 365, has_reserves=True, has_real_wind=True, first_day=new_year)
        for cpu_s in cpu_s_of_days(source, 1 + later_days):
            times_s.append(cpu_s)
            print(f"day {len(times_s)}: {cpu_s:.1f} CPU s", flush=True)
    ratio = times_s[0] / fmean(times_s[1:])
    return is_met(f"the first day takes {ratio:.1f} times as long as a later one", ratio <= MOST_FIRST_DAY_RATIO)


def main() -> None:
    rows = {
        "plain": "Prescient's rules, no reserves, no forecast errors",
        "plexos": "PLEXOS's rules, no reserves, no forecast errors",
        "real": "Prescient's rules, reserves, real wind",
        "long": f"the same, {LONG_DAYS} days",
    }
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rts_gmlc", type=Path)
    parser.add_argument("--prescient", metavar="PYTHON")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--rows", nargs="+", choices=rows, default=rows)
    choice.add_argument("--year", nargs="?", type=int, const=3, choices=range(1, 366), metavar="DAYS")
    arguments, met, found = parser.parse_args(), [], dict[str, Measured]()
    warnings.simplefilter("ignore")
    if arguments.year:
        sys.exit(not year_begins_quickly(arguments.rts_gmlc, arguments.year))
    print(f"{'':14}{'cost':>12} {'shed MWh':>9} {'CPU s':>7}")
    for row in (row for row in rows if row in arguments.rows):
        days, is_real = LONG_DAYS if row == "long" else DAYS, row in ("real", "long")
        with TemporaryDirectory() as folder:
            source = write_days(arguments.rts_gmlc, Path(folder), days, has_reserves=is_real, has_real_wind=is_real)
            found[row] = own = ours(source, as_plexos if row == "plexos" else as_prescient, days, day_ahead=is_real)
            print(f"{rows[row]}\n  {'GridAccord':12}{own}", flush=True)
            if row == "long":
                growth = (own.cpu_s or 0) / (found["real"].cpu_s or 1) if "real" in found else None
                met += [is_met(f"{growth:.1f} times as long as {DAYS} days", growth <= MOST_GROWTH)] if growth else []
                continue
            if row == "plexos":
                peer = Measured(float(plexos(arguments.rts_gmlc, "cost").iloc[: 24 * DAYS].to_numpy().sum()))
            else:
                peer = prescient(arguments.prescient, source) if arguments.prescient else Measured(RECORDED_COST[row])
        print(f"  {'PLEXOS' if row == 'plexos' else 'Prescient':12}{peer}")
        difference = own.cost / peer.cost - 1
        if row in MOST_DIFFERENCE:
            met.append(is_met(f"the cost differs by {difference:+.2%}", abs(difference) <= MOST_DIFFERENCE[row]))
        met.append(is_met("nothing is shed", not own.shed_mwh))
        if is_real and own.cpu_s and peer.cpu_s:
            met.append(
                is_met(f"{own.cpu_s / peer.cpu_s:.0%} of the time", own.cpu_s <= MOST_SHARE_OF_TIME * peer.cpu_s)
            )
    sys.exit(not all(met))


if __name__ == "__main__":
    main()

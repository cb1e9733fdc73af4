"""Clears days of feeders with `voltage`, and lets pandapower check them and solve their AC optimal power flow.

    python -m benchmarks.voltages PYTHON FOLDER

PYTHON needs pandapower and simbench. FOLDER holds the days of `peers/feeder_days.py`, which are written if it is
missing. Both CPU times are for the quarter-hours that the OPF solved. Ours includes offers and payments.
"""

from __future__ import annotations

import json
import subprocess
import time
from pathlib import Path
from statistics import fmean

import numpy as np
import pandas as pd
import typer

import gridaccord as ga
from benchmarks.cases import Column, Criterion, Row, conclude, print_table, progress, values
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation

_PEERS = Path(__file__).parent / "peers"
_KWH_PER_MW = 250
_COLUMNS = (
    Column("day", "day"),
    Column("violations", "violations", "d"),
    Column("beyond a limit, pu", "beyond_pu", "z.6f"),
    Column("loading, %", "loading_percent", ".3f"),
    Column("curtailed kWh", "curtailed_kwh", "z,.1f"),
    Column("shed kWh", "shed_kwh", "z,.1f"),
    Column("OPFs", "solved", "d"),
    Column("more curtailed, %", "more", "z.3f", 100),
    Column("CPU ms", "cpu_s", ".0f", 1000),
    Column("OPF ms", "peer_s", ",.0f", 1000),
    Column("ratio", "ratio", ".0f"),
)


def measure(python: str, day: Path) -> Row:
    """Return the figures of a day."""
    study = ga.Study(day, voltage=True)
    simulation, power_mw, seconds = Simulation(Setting(study.scenario, study.case)), [], []
    while not simulation.is_over:
        started = time.process_time()
        power_mw.append(simulation.step().power_mw)
        seconds.append(time.process_time() - started)
    pd.DataFrame(power_mw, columns=list(simulation.setting.resources)).to_csv(dispatch := day.with_suffix(".csv"))
    command = [python, str(_PEERS / "feeder_check.py"), str(day), str(dispatch)]
    found = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    curtailed_mw, shed_mw, solved = np.array(found.pop("curtailed_mw")), found.pop("shed_mw"), found.pop("opf")
    row: Row = {"day": day.stem, **found, "solved": len(solved)}
    row |= {"curtailed_kwh": _KWH_PER_MW * float(curtailed_mw.sum()), "shed_kwh": _KWH_PER_MW * sum(shed_mw)}
    if solved:
        quarters, least_mw, peer_s = zip(*solved, strict=True)
        cpu_s, more = (
            fmean(seconds[one] for one in quarters),
            float(curtailed_mw[[*quarters]].sum()) / sum(least_mw) - 1,
        )
        row |= {"more": more, "cpu_s": cpu_s, "peer_s": fmean(peer_s), "ratio": fmean(peer_s) / cpu_s}
    return row


def main(python: str, folder: Path) -> None:
    """Compare the dispatch of feeders with pandapower's AC power flow and AC optimal power flow."""
    if not folder.exists():
        subprocess.run([python, str(_PEERS / "feeder_days.py"), str(folder)], check=True)
    rows = []
    for day in sorted(folder.glob("*.json")):
        progress(day.stem)
        rows.append(measure(python, day))
    print_table("Voltages and currents", _COLUMNS, rows)
    violations, more = sum(values(rows, "violations")), max(map(abs, values(rows, "more")))
    ratio = min(values(rows, "ratio"))
    conclude(
        [
            Criterion("no quarter-hour has a violation", violations == 0, f"{violations:.0f} have one"),
            Criterion("curtailment within 0.5 % of the OPF", more <= 0.005, f"{more:.2%}"),
            Criterion("at most a twentieth of the OPF's CPU time", ratio >= 20, f"1/{ratio:.0f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)

"""Clears days of feeders with `voltage`, and lets pandapower check them and solve their AC optimal power flow.

    python -m benchmarks.voltages PEER_PYTHON FOLDER [NAME...]

PEER_PYTHON needs pandapower and simbench. FOLDER holds the days of `peers/feeder_days.py`, which are written if it is
missing. Times are CPU times of the same curtailed quarter-hours. Ours includes offers and payments.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from pathlib import Path
from statistics import fmean

import numpy as np
import pandas as pd

import gridaccord as ga
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation

_PEERS = Path(__file__).parent / "peers"
_KWH_PER_MW = 250
_COLUMNS = (
    *("Day", "Quarter-hours with a violation", "Most beyond a limit, pu", "Highest loading, %", "Curtailed, kWh"),
    *("Shed, kWh", "Solved by the OPF", "Curtailed there, kWh: ours, OPF", "CPU ms: ours, OPF", "Ratio"),
)


def measured(peer: str, day: Path) -> list[str]:
    """Return the cells of a day's row."""
    study = ga.Study(day, voltage=True)
    simulation, power_mw, seconds = Simulation(Setting(study.scenario, study.case)), [], []
    while not simulation.is_over:
        started = time.process_time()
        power_mw.append(simulation.step().power_mw)
        seconds.append(time.process_time() - started)
    pd.DataFrame(power_mw, columns=list(simulation.setting.resources)).to_csv(dispatch := day.with_suffix(".csv"))
    command = [peer, str(_PEERS / "feeder_check.py"), str(day), str(dispatch)]
    found = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    curtailed_kwh, shed_kwh = (_KWH_PER_MW * np.array(found[key]) for key in ("curtailed_mw", "shed_mw"))
    cells = [day.stem, str(found["violations"]), f"{found['beyond_pu']:.6f}", f"{found['loading_percent']:.3f}"]
    cells += [f"{curtailed_kwh.sum():z,.1f}", f"{shed_kwh.sum():z,.1f}", str(len(found["opf"]))]
    if not found["opf"]:
        return [*cells, "", "", ""]
    quarters, least_mw, peer_s = zip(*found["opf"], strict=True)
    ours_ms, peer_ms = 1000 * fmean(seconds[quarter] for quarter in quarters), 1000 * fmean(peer_s)
    cells.append(f"{curtailed_kwh[list(quarters)].sum():,.1f}, {_KWH_PER_MW * sum(least_mw):,.1f}")
    return [*cells, f"{ours_ms:,.0f}, {peer_ms:,.0f}", f"1/{peer_ms / ours_ms:.0f}"]


def main(peer: str, folder: str, *names: str) -> None:
    if not Path(folder).exists():
        subprocess.run([peer, str(_PEERS / "feeder_days.py"), folder], check=True)
    print(f"| {' | '.join(_COLUMNS)} |\n{'|---' * len(_COLUMNS)}|")
    for day in sorted(Path(folder).glob("*.json")):
        if not names or day.stem in names:
            print(f"| {' | '.join(measured(peer, day))} |", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

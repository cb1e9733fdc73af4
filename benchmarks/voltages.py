"""Clears days of feeders with `voltage`, and lets pandapower check them and solve their AC optimal power flow.

    python -m benchmarks.voltages PYTHON FOLDER [--days "MV-*"]

PYTHON needs pandapower and simbench. FOLDER holds the days of `peers/simbench_days.py`, which are written if it is
missing, or those of `peers/feeder_days.py`. Both CPU times are for the quarter-hours that the OPF solved. Ours includes
offers and payments.

pandapower steps a tap before the inverters' curves have settled, while our curves settle first. So on the day with
both, its tap can rest one position away from ours. `--days "*taps"` takes the feeders that have only tap controllers.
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
from coordinator.market.voltages import Voltages
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from topology.units import W_PER_MW

_PEERS = Path(__file__).parent / "peers"
_KWH_PER_MW = 250
_WITH_RANGES = "more", 0.01, 10
_WITHOUT_RANGES = "of_curtailed", 0.005, 20
"""The measure of extra curtailment, its limit, and the least ratio of the CPU times."""
_COLUMNS = (
    Column("day", "day"),
    Column("violations", "violations", "d"),
    Column("reported", "reported", "d"),
    Column("voltages differ, pu", "differs_pu", ".6f"),
    Column("beyond a limit, pu", "beyond_pu", "z.6f"),
    Column("loading, %", "loading_percent", ".3f"),
    Column("curtailed kWh", "curtailed_kwh", "z,.1f"),
    Column("shed kWh", "shed_kwh", "z,.1f"),
    Column("OPFs", "sampled", "d"),
    Column("solved", "solved", "d"),
    Column("more curtailed, % of available", "more", "z.3f", 100),
    Column("CPU ms", "cpu_s", ".0f", 1000),
    Column("OPF ms", "peer_s", ",.0f", 1000),
    Column("ratio", "ratio", ".0f"),
)


def measure(python: str, day: Path) -> Row:
    """Return the figures of a day."""
    study = ga.Study(day, voltage=True)
    simulation = Simulation(Setting(study.scenario, study.case))
    results = []
    seconds = []
    while not simulation.is_over:
        started = time.process_time()
        outcome = simulation.step()
        seconds.append(time.process_time() - started)
        stated = next(rows for rows in outcome.cleared.rows if isinstance(rows, Voltages))
        result = dict(zip(simulation.setting.resources, outcome.power_mw, strict=True))
        result |= {f"mvar {unit}": var / W_PER_MW for unit, var in stated.reactive_var.items()}
        for placed in stated.feeders:
            result |= {f"pu {bus}": pu for bus, pu in zip(placed.feeder.bus_ids, placed.voltage_pu, strict=True)}
        results.append(result | {"reported": stated.violation_w.any()})
    pd.DataFrame(results).to_csv(dispatch := day.with_suffix(".dispatch"))
    command = [python, str(_PEERS / "feeder_check.py"), str(day), str(dispatch)]
    found = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    curtailed_mw, shed_mw, solved = np.array(found.pop("curtailed_mw")), found.pop("shed_mw"), found.pop("opf")
    row: Row = {"day": day.stem, **found, "solved": len(solved)}
    row |= {"curtailed_kwh": _KWH_PER_MW * float(curtailed_mw.sum()), "shed_kwh": _KWH_PER_MW * sum(shed_mw)}
    if solved:
        quarters, least_mw, available_mw, peer_s = zip(*solved, strict=True)
        cpu_s = fmean(seconds[quarter] for quarter in quarters)
        more = float(((curtailed_mw[[*quarters]] - least_mw) / available_mw).max())
        row["of_curtailed"] = float(curtailed_mw[[*quarters]].sum()) / max(sum(least_mw), 1 / W_PER_MW) - 1
        row |= {"more": more, "cpu_s": cpu_s, "peer_s": fmean(peer_s), "ratio": fmean(peer_s) / cpu_s}
    return row


def main(python: str, folder: Path, days: str = "*") -> None:
    """Compare the dispatch of feeders with pandapower's AC power flow and AC optimal power flow."""
    if not folder.exists():
        subprocess.run([python, str(_PEERS / "simbench_days.py"), str(folder)], check=True)
    rows = []
    for day in sorted(folder.glob(f"{days}.json")):
        progress(day.stem)
        rows.append(measure(python, day))
    print_table("Voltages and currents", _COLUMNS, rows)
    violations = sum(values(rows, "violations"))
    differs_pu = max(values(rows, "differs_pu"))
    criteria = [
        Criterion(
            "no quarter-hour has a violation that is not reported", violations == 0, f"{violations:.0f} have one"
        ),
        Criterion("voltages within 0.001 pu of pandapower's", differs_pu <= 0.001, f"{differs_pu:.6f} pu"),
    ]
    for row in rows:
        if row["solved"]:
            key, share, least_ratio = _WITH_RANGES if str(row["day"]).endswith("ranges") else _WITHOUT_RANGES
            more, ratio = *values([row], key), *values([row], "ratio")
            name = f"{row['day']}: curtailment within {share:.1%} of the OPF, in 1/{least_ratio} of its CPU time"
            criteria.append(Criterion(name, abs(more) <= share and ratio >= least_ratio, f"{more:z.2%}, 1/{ratio:.0f}"))
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)

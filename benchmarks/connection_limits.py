"""Are the limits of connections safe for any joint use, and how much energy do they cost?

    python -m benchmarks.connection_limits CASE...

`peers/feeder_days.py` writes such cases. Each day runs twice: with loads that may vanish, and with loads that stay as
scheduled. The power flow is that of power-grid-model. The benchmark fails if a use exceeds a voltage by more than
0.0001 pu, or a rating by more than 0.1 %.
"""

from __future__ import annotations

import argparse
import time
from pathlib import Path

import numpy as np

import gridaccord
from benchmarks.joint_use import Excess, Peer, Ranges
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from topology.grid import real_bus
from topology.load_sites import without_load_sites
from topology.varying import of_network, varied_grid

_TOLERANCE = Excess(voltage_pu=1e-4, current=1e-3, uses=0)


def measure(case: Path, base_share: float, every: int) -> bool:
    """Print the row of a day, and return whether all uses were safe."""
    study = gridaccord.Study(case, voltage=True, connection_limits={"base_load_share": base_share})
    setting, random = Setting(study.scenario, study.case), np.random.default_rng(0)
    simulation, place = Simulation(setting), {name: place for place, name in enumerate(setting.resources)}
    found, lost_kwh, seconds, below = [], np.zeros(3), 0.0, 0
    for number, interval in enumerate(setting.market.intervals):
        started = time.process_time()
        outcome = simulation.step()
        seconds += time.process_time() - started
        rows, power_w = outcome.connection_limits, outcome.cleared.power_w
        members = np.array([np.isin(setting.resources, row.resources) for row in rows])
        load_w, fed_w = (members @ (sign * power_w).clip(0) for sign in (-1, 1))
        available_w = members @ (setting.is_unit * (outcome.book.fixed_w + outcome.book.offered_w))
        export_w, import_w = np.array([(row.export_w, row.import_w) for row in rows], dtype=np.float64).T
        lost_w = available_w - fed_w, (available_w - load_w - export_w).clip(0), (load_w - fed_w - import_w).clip(0)
        lost_kwh += np.sum(lost_w, axis=1) * interval.hours / 1000
        below += any(row.is_below_floor for row in rows)
        if number % every == 0:
            grid = varied_grid(without_load_sites(setting.market.case.grid), of_network(interval.changes))
            sites = (setting.tables.sites[place[row.resources[0]]] for row in rows)
            bus = np.array([grid.bus_position[real_bus(site)] for site in sites])
            covered_w = np.minimum(load_w, available_w)
            ranges = Ranges(bus, export_w, import_w, load_w - covered_w, covered_w, base_share)
            assert grid.voltage is not None
            found.append(Peer(grid, grid.voltage).excess(ranges, random))
    worst, energy = Excess(*np.max(found, axis=0)), " | ".join(f"{kwh:,.0f}" for kwh in lost_kwh)
    safety = f"{sum(one.uses for one in found):,} | {worst.voltage_pu:+.1e} | {worst.current:+.1e}"
    per_interval_ms = 1000 * seconds / len(setting.market.intervals)
    print(f"| {case.stem} | {base_share:g} | {energy} | {below} | {safety} | {per_interval_ms:.0f} |", flush=True)
    return worst.voltage_pu <= _TOLERANCE.voltage_pu and worst.current <= _TOLERANCE.current


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="+", type=Path)
    parser.add_argument("--every", type=int, default=1, help="try joint uses only in every so many intervals")
    parser.add_argument("--base-load", type=float, nargs="+", default=(0.0, 1.0), help="values of base_load_share")
    given = parser.parse_args()
    energy = "Curtailed by the market, kWh | Curtailed by the limits, kWh | Demand beyond the limits, kWh"
    print(f"| Day | Base load | {energy} | Intervals below a floor | Uses | Excess, pu | Excess of a rating | ms |")
    print("|---" * 10 + "|")
    safe = [measure(case, share, given.every) for case in given.cases for share in given.base_load]
    raise SystemExit(not all(safe))


if __name__ == "__main__":
    main()

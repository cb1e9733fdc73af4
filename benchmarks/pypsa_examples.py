"""Compares the cost of PyPSA's example networks, with their capacities fixed, in the market and in PyPSA.

Give the netCDF files in the folder `examples/networks` of PyPSA's repository, or any other networks. The benchmark
fails if a cost differs by more than 1e-6.
"""

from __future__ import annotations

import argparse
import logging
from pathlib import Path

from gridaccord.scenario.cases import market_intervals
from gridaccord.studies.clearing.study import Settings, Study
from topology.pypsa.reading import case_of_network, pypsa_library

TOLERANCE = 1e-6


def compare(path: Path) -> bool:
    """Print a row of the table, and return whether the costs agree."""
    network = pypsa_library("").Network(path)
    while not network.is_solved or any(
        one.static.filter(like="_extendable").any(axis=None) for one in network.components
    ):
        if network.is_solved:
            network.optimize.fix_optimal_capacities()
        _, outcome = network.optimize(solver_options={"threads": 1, "output_flag": False}, progress=False)
        if outcome != "optimal":
            raise SystemExit(f"{path}: PyPSA ends with {outcome}")
    expected, case = float(network.objective), case_of_network(network, str(path), plan=True)
    study, intervals = Study(case, Settings()), market_intervals(case, str(path))
    found = sum(study.couple(interval).objective * interval.hours for interval in intervals)
    difference = abs(found / expected - 1)
    print(f"| {path.stem} | {len(intervals):,} | {expected:,.2f} | {found:,.2f} | {difference:.1e} |", flush=True)
    return difference <= TOLERANCE


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("networks", type=Path, nargs="+", help="files or folders that PyPSA wrote")
    paths = parser.parse_args().networks
    logging.disable(logging.WARNING)
    print("| Network | Intervals | PyPSA | GridAccord | Difference |\n|---|---|---|---|---|")
    agreed = [compare(path) for path in paths]
    raise SystemExit(not all(agreed))


if __name__ == "__main__":
    main()

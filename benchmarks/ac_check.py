"""Are the voltages and loadings of `run --ac` those of pandapower's `runpp`, on SimBench's grids?

    python -m benchmarks.ac_check PYTHON FOLDER [CODE...]

PYTHON is the interpreter of an environment with pandapower and simbench. FOLDER keeps its results for the next time.
Each grid runs on chains for four extreme quarter-hours. The benchmark fails if a voltage differs by more than 0.001 pu.
"""

from __future__ import annotations

import argparse
import json
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import gridaccord
from topology.case_files import read_case

GRIDS = (
    "1-LV-rural1--2-sw",
    "1-LV-rural2--1-sw",
    "1-LV-semiurb4--2-sw",
    "1-LV-urban6--0-no_sw",
    "1-MV-rural--2-sw",
    "1-MV-semiurb--1-sw",
    "1-MV-urban--0-sw",
    "1-MV-comm--2-no_sw",
    "1-MVLV-rural-1.108-0-sw",
    "1-HV-urban--0-no_sw",
)
TOLERANCE_PU = 0.001
_PEER = Path(__file__).parent / "peers/with_pandapower.py"


def compare(folder: Path) -> bool:
    """Print the row of a grid, and return whether its voltages agree."""
    case = read_case(folder / "grid.json")
    meters = len(case.grid.buses) + 2 * len(case.grid.resources)
    given = {"name": folder.name, "case": folder / "grid.json", "devices": {"meters": meters, "flexible_share": 0}}
    with TemporaryDirectory() as output:
        run = Path(output, "run")
        gridaccord.run(gridaccord.Scenario.model_validate(given), run, in_process=True, ac=True)
        tables = gridaccord.read_tables(run)
    times = tables["ac_intervals"]["interval"].to_pylist()
    theirs = dict(zip(times, json.loads((folder / "runpp.json").read_text()), strict=True))
    voltage_pu = {(row["interval"], row["bus"]): row["voltage_pu"] for row in tables["ac_buses"].to_pylist()}
    pairs = [(voltage_pu[time, bus], pu) for time, one in theirs.items() for bus, pu in one["voltage_pu"].items()]
    worst_pu = max(abs(ours - pu) for ours, pu in pairs)
    worst_loading = max(
        abs(row["loading"] - theirs[row["interval"]]["loading"][row["branch"].partition(":")[0]])
        for row in tables["ac_branches"].to_pylist()
        if row["loading"] is not None
    )
    span = f"{min(pu for _, pu in pairs):.3f} to {max(pu for _, pu in pairs):.3f}"
    print(f"| {folder.name} | {len(case.grid.buses)} | {span} | {worst_pu:.1e} | {worst_loading:.1e} |", flush=True)
    return bool(worst_pu <= TOLERANCE_PU)


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("python", type=Path)
    parser.add_argument("folder", type=Path)
    parser.add_argument("codes", nargs="*", default=GRIDS)
    given, agreed = parser.parse_args(), []
    print("| Grid | Buses | Voltages, pu | Difference, pu | Difference of loadings |\n|---|---|---|---|---|")
    for code in given.codes:
        folder = given.folder.resolve() / code
        if not (folder / "runpp.json").is_file():
            subprocess.run([given.python, _PEER, code, folder], check=True)
        agreed.append(compare(folder))
    raise SystemExit(not all(agreed))


if __name__ == "__main__":
    main()

"""The outages that fail the AC check, and its CPU time, compared with pandapower's `runpp` on its public grids.

    python -m benchmarks.ac_outages PYTHON FOLDER [--cases case30,case118]

PYTHON is the interpreter of an environment with pandapower and numba. FOLDER keeps the grids for the next time.
Both programs take the saved point and our secure dispatch through each outage of a branch that splits no grid.
Our time includes the DC check, and for the dispatch also the market. That of pandapower has only its power flows.
"""

from __future__ import annotations

import json
import subprocess
import time
import warnings
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd
import typer

import gridaccord
from benchmarks.cases import Column, Criterion, Row, conclude, print_table, progress, values
from gridaccord.scenario.saved import at_saved_point
from gridaccord.studies.clearing.saved import check_saved_point
from topology.dc_builder import build_dc_network

_CASES = "case4gs,case5,case6ww,case9,case14,case24_ieee_rts,case30,case_ieee30,case39,case57,case118"
_PEER = Path(__file__).parent / "peers/outages_with_pandapower.py"
_COLUMNS = (
    Column("case", "case"),
    Column("point", "point"),
    Column("outages", "outages"),
    Column("fail", "failed"),
    Column("in pandapower", "peer_failed"),
    Column("lowest voltages differ by", "difference_pu", ".0e"),
    Column("CPU s", "cpu_s", ".2f"),
    Column("ratio", "ratio", ".2f"),
    Column("fail in one only", "unmatched"),
)


class Checked(NamedTuple):
    """Our check of an operating point, and the `task` for pandapower. `lowest_pu` is by outage."""

    point: str
    task: dict[str, Any]
    failed: Sequence[str]
    cpu_s: float
    lowest_pu: pd.Series[float] | None = None

    def beside(self, peer: dict[str, Any]) -> Row:
        row: Row = {
            "case": Path(self.task["file"]).parent.name,
            "point": self.point,
            "outages": len(self.task["outages"]),
            "failed": len(self.failed),
            "peer_failed": len(peer["failed"]),
            "unmatched": " ".join(sorted({*self.failed} ^ {*peer["failed"]})),
            "cpu_s": self.cpu_s,
            "ratio": self.cpu_s / peer["cpu_s"],
        }
        if self.lowest_pu is not None:
            row["difference_pu"] = (self.lowest_pu - pd.Series(peer["lowest_pu"], dtype=float)).abs().max()
        return row


def measure(file: Path) -> Iterator[Checked]:
    """Yield the checks of the saved point and of the dispatch."""
    progress(file.parent.name)
    case = gridaccord.read_case(file)
    grid = replace(case.grid, security="n-1")
    balanced = at_saved_point(replace(case, grid=grid), build_dc_network(grid))
    study = gridaccord.Study(case, security="n-1", saved=False)
    study.simulate()  # The imports of the first simulation are no part of the check.
    started_s = time.process_time()
    saved = check_saved_point(balanced, ac=True)
    between_s = time.process_time()
    result = study.simulate(ac=True)
    ended_s = time.process_time()
    assert saved.ac is not None
    assert result.ac is not None
    assert result.security is not None
    outages = [line.id for line in grid.branches if line.in_service and line.id not in saved.left_out]
    task: dict[str, Any] = {"file": str(file), "outages": outages, "dispatch_mw": {}}
    yield Checked("saved", task, saved.ac["failed_outages"], between_s - started_s)
    task = task | {"dispatch_mw": result.dispatch.iloc[0].to_dict()}
    lowest_pu = result.ac.outages.set_index("outage")["lowest_voltage_pu"].astype(float)
    yield Checked("dispatch", task, result.security.failed_in_ac, ended_s - between_s, lowest_pu)


def main(python: Path, folder: Path, cases: str = _CASES) -> None:
    """Compare the failing outages with pandapower's."""
    warnings.simplefilter("ignore", gridaccord.StudyWarning)
    files = [folder / name / "net.json" for name in cases.split(",")]
    if missing := [file for file in files if not file.exists()]:
        subprocess.run([python, _PEER, *missing], check=True)
    checks = [checked for file in files for checked in measure(file)]
    answers = subprocess.check_output(
        [python, _PEER], input=json.dumps([checked.task for checked in checks]), text=True
    )
    rows = [*map(Checked.beside, checks, json.loads(answers))]
    print_table("Outages that fail in AC", _COLUMNS, rows)
    differing = sum(bool(row["unmatched"]) for row in rows)
    ratio = max(values(rows, "ratio"))
    conclude(
        [
            Criterion("the same outages fail", not differing, f"{differing} of {len(rows)} points differ"),
            Criterion("no more CPU time than pandapower", ratio <= 1, f"at most {ratio:.2f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)

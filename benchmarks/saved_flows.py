"""Are the flows of `clear --saved` those of pypowsybl's DC load flow?

    python -m benchmarks.saved_flows PATH...

Each PATH is a RAW file, or a CGMES case as a folder or ZIP file. pypowsybl balances at the bus of the file's slack
unit, or else distributes the imbalance. If flows differ, the line names the records that may explain it.
"""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import typer

from gridaccord.scenario.cases import MarketInterval
from gridaccord.study.study import Settings, Study
from gridaccord_base.errors import GridAccordError
from topology.account import Use
from topology.case_files import read_case
from topology.grid import Case

MOST_DIFFERENCE_MW = 0.01
pypowsybl: Any = import_module("pypowsybl")


def their_flows_mw(path: Path, case: Case) -> dict[str, float]:
    """Return the flow on each branch that pypowsybl solves. Raises PyPowsyblError."""
    with TemporaryDirectory() as folder:
        file = shutil.make_archive(f"{folder}/case", "zip", path) if path.is_dir() else path
        network = pypowsybl.network.load(file)
    bus_of = network.get_generators()["bus_id"].rename(str.strip)
    slacks = [bus_of[unit.id] for unit in case.grid.resources if unit.slack and unit.in_service and unit.id in bus_of]
    chosen = {"slackBusSelectionMode": "NAME", "slackBusesIds": ",".join(slacks)} if slacks else {}
    parameters = pypowsybl.loadflow.Parameters(
        distributed_slack=not slacks,
        read_slack_bus=False,
        component_mode=pypowsybl.loadflow.ComponentMode.ALL_CONNECTED,
        provider_parameters=chosen,
    )
    pypowsybl.loadflow.run_dc(network, parameters)
    flows = {**network.get_lines().p1, **network.get_2_windings_transformers().p1, **network.get_boundary_lines().p}
    for name, row in network.get_3_windings_transformers().iterrows():
        flows |= {f"{name.strip()}:{leg}": row[f"p{leg}"] for leg in (1, 2, 3)}
    return {name.strip(): flow_mw for name, flow_mw in flows.items() if not np.isnan(flow_mw)}


def our_flows_mw(case: Case) -> Mapping[str, float]:
    """Return the flows at the saved point, as `clear --saved` reports them. Raises GridAccordError."""
    study = Study(case, Settings(saved=True))
    report = study.saved(study.couple(MarketInterval()))
    assert report is not None
    return report.flows_mw


def compared(path: Path) -> tuple[str, str]:
    """Return the verdict on a case, and its details."""
    try:
        case = read_case(path, allow_unread=True)
        ours, theirs = our_flows_mw(case), their_flows_mw(path, case)
    except GridAccordError as error:
        return "refused here", str(error).removeprefix(f"{path}: ")
    except pypowsybl.PyPowsyblError as error:
        return "refused by pypowsybl", str(error)

    def worst(flows_mw: Mapping[str, float]) -> tuple[float, str]:
        return max((abs(flow_mw - theirs[name]), name) for name, flow_mw in flows_mw.items() if name in theirs)

    if not ours.keys() & theirs.keys():
        return "no common branch", ""
    if worst(ours)[0] <= MOST_DIFFERENCE_MW:
        return "equal", f"{len(ours.keys() & theirs.keys())} of {len(ours)} branches"
    difference = "{:.3f} MW on {}".format(*worst(ours))
    buses = tuple(replace(bus, shunt_mw=0.0) for bus in case.grid.buses)
    if worst(our_flows_mw(replace(case, grid=replace(case.grid, buses=buses))))[0] <= MOST_DIFFERENCE_MW:
        return "equal without the power of shunts, which pypowsybl leaves out", difference
    return "different", f"{difference}; {causes(case, theirs)}"


def causes(case: Case, theirs: dict[str, float]) -> str:
    """Name what the two programs model differently in a case."""
    grid = case.grid
    found = {
        "branches that pypowsybl has no flow for": [
            one.id for one in grid.branches if one.in_service and one.id not in theirs
        ],
        "shunts that draw power": [bus.id for bus in grid.buses if bus.shunt_mw],
        "links": [link.id for link in grid.links if link.in_service],
        "not read": [entry.kind for entry in case.account if entry.use is Use.CHANGES_POWER],
        "several slack units": slacks if len(slacks := [one.id for one in grid.resources if one.slack]) > 1 else [],
    }
    return "; ".join(f"{kind}: {', '.join(names[:3])}" for kind, names in found.items() if names) or "UNEXPLAINED"


def main(paths: list[Path]) -> None:
    """Print a line for each case, and the count of each verdict."""
    verdicts = Counter[str]()
    for path in paths:
        verdict, details = compared(path)
        verdicts[verdict] += 1
        typer.echo(f"{path.name}: {verdict}: {' '.join(details.split())[:300]}")
    typer.echo(", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))


if __name__ == "__main__":
    typer.run(main)

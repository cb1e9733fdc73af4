"""Are the flows of `clear --saved` those of pypowsybl's DC load flow?

    python -m benchmarks.saved_flows PATH...

Each PATH is a RAW file, or a CGMES case as a folder or ZIP file. pypowsybl balances at the bus of the file's slack
unit, or else distributes the imbalance. If flows differ, both programs run again without the records that they are
known to model differently. The line names the kinds of record that must go to make the flows equal.
"""

from __future__ import annotations

import re
import shutil
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import typer

from gridaccord.scenario.cases import MarketInterval
from gridaccord.studies.clearing.study import Settings, Study
from gridaccord_base.errors import GridAccordError
from topology.case_files import read_case
from topology.grid import LINK_LOSSES, Case, Grid

MOST_DIFFERENCE_MW = 0.01
UNEXPLAINED = "UNEXPLAINED"
pypowsybl: Any = import_module("pypowsybl")


@dataclass
class Pair:
    """A file as both programs have read it. Flows are not compared at the buses in `left_out`."""

    path: Path
    case: Case
    network: Any
    left_out: frozenset[str] = frozenset()

    @property
    def grid(self) -> Grid:
        return self.case.grid

    def change(self, **parts: Any) -> None:
        self.case = replace(self.case, grid=replace(self.grid, **parts))


def loaded(path: Path, **parameters: str) -> Any:
    """Return pypowsybl's network. Raises PyPowsyblError."""
    with TemporaryDirectory() as folder:
        file = shutil.make_archive(f"{folder}/case", "zip", path) if path.is_dir() else path
        return pypowsybl.network.load(file, parameters)


def their_flows_mw(pair: Pair) -> dict[str, float]:
    """Return the flow on each branch that pypowsybl solves."""
    network = pair.network
    bus_of = network.get_generators()["bus_id"].rename(str.strip)
    slacks = [bus_of[unit.id] for unit in pair.grid.resources if unit.slack and unit.in_service and unit.id in bus_of]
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


def differences_mw(pair: Pair) -> dict[str, float]:
    """Return the difference on each branch that both programs solve. Raises GridAccordError."""
    study = Study(pair.case, Settings(saved=True))
    report, theirs = study.saved(study.couple(MarketInterval())), their_flows_mw(pair)
    assert report is not None
    common = theirs.keys() & {one.id for one in pair.grid.branches if one.from_bus not in pair.left_out}
    return {name: abs(flow_mw - theirs[name]) for name, flow_mw in report.flows_mw.items() if name in common}


# Each of these functions takes a kind of record out of the comparison, and returns the records.


def _split_buses(pair: Pair) -> list[str]:
    found = [bus for entry in pair.case.account if "open switches" in entry.kind for bus in entry.examples]
    if found:
        pair.network = loaded(pair.path, **{"psse.import.ignore-node-breaker-topology": "true"})
    return found


def _shunts(pair: Pair) -> list[str]:
    found = [bus.id for bus in pair.grid.buses if bus.shunt_mw]
    pair.change(buses=tuple(replace(bus, shunt_mw=0.0) for bus in pair.grid.buses))
    return found


def _dropped_branches(pair: Pair) -> list[str]:
    """Of several circuits with one id, pypowsybl keeps the last."""
    theirs = {name.strip() for name in pair.network.get_identifiables().index}
    last = {one.id.partition("#")[0]: one for one in pair.grid.branches}
    kept = {one.id: replace(one, id=name) for name, one in last.items() if re.sub(r":\d$", "", name) in theirs}
    found = [one.id for one in pair.grid.branches if one.id not in kept]
    pair.change(branches=tuple(kept.values()))
    return found


def _dropped_loads(pair: Pair) -> list[str]:
    loads = pair.network.get_loads().query("connected")
    theirs_mw = loads.p0.groupby(loads.index.str.extract(r"^B(\d+)-L", expand=False)).sum()
    buses = [replace(bus, demand_mw=theirs_mw.get(bus.id, bus.demand_mw)) for bus in pair.grid.buses]
    found = [
        new.id for new, old in zip(buses, pair.grid.buses, strict=True) if abs(new.demand_mw - old.demand_mw) > 1e-6
    ]
    pair.change(buses=tuple(buses))
    return found


def _links(pair: Pair) -> list[str]:
    found = [link.id for link in pair.grid.links if link.saved_mw]
    pair.change(links=tuple(replace(link, saved_mw=0.0) for link in pair.grid.links))
    units = (replace(one, saved_mw=0.0) if one.kind == LINK_LOSSES else one for one in pair.grid.resources)
    pair.change(resources=tuple(units))
    if lines := [*pair.network.get_hvdc_lines().index]:
        pair.network.update_hvdc_lines(id=lines, target_p=[0.0] * len(lines))
    return found


def _islands(pair: Pair) -> list[str]:
    slacks = {unit.bus for unit in pair.grid.resources if unit.slack and unit.in_service}
    others = [island for island in pair.grid.islands if slacks and len(island) > 1 and not island & slacks]
    pair.left_out = frozenset().union(*others)
    return [min(island) for island in others]


CAUSES: dict[str, Callable[[Pair], list[str]]] = {
    "buses that open switches split, which GridAccord refuses unless allowed": _split_buses,
    "the power of shunts, which pypowsybl leaves out": _shunts,
    "branches that pypowsybl drops": _dropped_branches,
    "loads that pypowsybl reads otherwise": _dropped_loads,
    "DC lines and series FACTS": _links,
    "islands without the slack unit": _islands,
}


def explanation(path: Path, case: Case) -> dict[str, list[str]] | None:
    """Return the records without which the flows are equal, by their kind. Each kind is needed. None if they differ."""

    def without(kinds: Collection[str]) -> dict[str, list[str]] | None:
        pair = Pair(path, case, loaded(path))
        found = {kind: records for kind in kinds if (records := CAUSES[kind](pair))}
        return found if max(differences_mw(pair).values(), default=np.inf) <= MOST_DIFFERENCE_MW else None

    needed = without(CAUSES)
    for kind in [*(needed or ())]:
        needed = without([other for other in needed or () if other != kind]) or needed
    return needed


def is_solved_there(path: Path) -> bool:
    """Return whether pypowsybl finds any flow in a case."""
    try:
        pypowsybl.loadflow.run_dc(network := loaded(path))
    except pypowsybl.PyPowsyblError:
        return False
    return bool(network.get_branches().p1.notna().any())


def compared(path: Path) -> tuple[str, str]:
    """Return the verdict on a case, and its details."""
    try:
        case = read_case(path, allow_unread=True)
        found_mw = differences_mw(Pair(path, case, loaded(path)))
    except GridAccordError as error:
        return "refused here" if is_solved_there(path) else "solved by neither", str(error).removeprefix(f"{path}: ")
    except pypowsybl.PyPowsyblError as error:
        return "refused by pypowsybl", str(error)
    apart = Pair(path, case, loaded(path))
    if not found_mw or (_islands(apart) and not differences_mw(apart)):
        return "no branch that both solve with a slack unit", ""
    worst_mw, branch = max((mw, name) for name, mw in found_mw.items())
    if worst_mw <= MOST_DIFFERENCE_MW:
        return "equal", f"{len(found_mw)} of {len(case.grid.branches)} branches"
    causes = explanation(path, case) or {}
    named = "".join(f"; {kind}: {', '.join(records[:3])}" for kind, records in causes.items())
    return "equal without named records" if causes else UNEXPLAINED, f"{worst_mw:.3f} MW on {branch}{named}"


def main(paths: list[Path]) -> None:
    """Print a line for each case, and the count of each verdict. Exit with 1 if a difference has no explanation."""
    verdicts = Counter[str]()
    for path in paths:
        verdict, details = compared(path)
        verdicts[verdict] += 1
        typer.echo(f"{path.name}: {verdict}: {' '.join(details.split())}")
    typer.echo(", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))
    raise typer.Exit(UNEXPLAINED in verdicts)


if __name__ == "__main__":
    typer.run(main)

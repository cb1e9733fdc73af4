"""A small scenario with two regions, and functions that run it with `gridaccord run`."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

import gridaccord as ga
from coordinator.ledger.machine.misconduct import offences
from coordinator.market.tree.layout import TOP
from gridaccord.results.run_grid import open_run
from gridaccord.runs.committees import Committees
from tests.actors.cluster.ray_nodes import descendants, end, environment
from tests.gridaccord.support import ROOT, gridaccord
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow

GRIDACCORD = Path(sys.executable).with_name("gridaccord")
METERS = 12
ORGANIZATIONS = ("alpha", "bravo", "charlie", "delta")
DEMAND_MW = (60.0, 80.0, 70.0, 90.0, 65.0, 85.0, 75.0, 80.0, 60.0)
WITHIN_S = 1200.0
"""Longest time of a run. The machine may be several times slower than usual."""
PATIENT = {"step_s": 300, "absent_s": 300}
"""The key `market` of a run on the real clock. Otherwise, a busy machine could make a region look silent."""


def scenario_file(
    folder: Path, *, intervals: int, west: bool = False, parallel: bool = False, **changes: object
) -> Path:
    """Write a scenario and return its path.

    The north has a cheap unit. The south has an expensive unit, a battery and all demand. `west` adds a third region
    with a unit: an interval needs two regions, so one of three may be silent. `parallel` adds a second line between
    north and south.
    """
    buses = [Bus("a", area="north"), Bus("b", DEMAND_MW[0], area="south")]
    units = [Resource("G", "a", 0.0, 90.0), Resource("H", "b", 0.0, 90.0)]
    branches = [Branch("1", "a", "b", 0.0, 0.1, ratings=Ratings(50.0))]
    if parallel:
        branches.append(Branch("3", "a", "b", 0.0, 0.2, ratings=Ratings(50.0)))
    if west:
        buses.append(Bus("c", area="west"))
        units.append(Resource("K", "c", 0.0, 20.0))
        branches.append(Branch("2", "b", "c", 0.0, 0.1, ratings=Ratings(50.0)))
    costs = [CostRow(unit.id, polynomial=(0.0, cost)) for unit, cost in zip(units, (10.0, 40.0, 30.0), strict=False)]
    series = [
        SeriesRow(f"2035-05-01T{number:02}:00:00+00:00", "demand", "b", demand)
        for number, demand in enumerate(DEMAND_MW[:intervals])
    ]
    grid = Grid("small", 100.0, tuple(buses), tuple(branches), tuple(units))
    write_csv_folder(Case(grid, tuple(costs), tuple(series)), folder / "case")
    content = {
        "name": "small",
        "case": "case",
        "seed": 5,
        "devices": {"meters": METERS},
        "batteries": [{"name": "hill", "bus": "b", "power_mw": 5, "energy_mwh": 10}],
        "pace": {"delay_ms": 200, "heartbeat_ms": 300},
        **changes,
    }
    path = folder / "scenario.yaml"
    path.write_text(yaml.safe_dump(content, sort_keys=False), encoding="utf-8")
    return path


def start_run(scenario: Path, folder: Path, *options: str) -> subprocess.Popen[bytes]:
    """Start `gridaccord run` in a new session. Its output goes to files beside the folder of the run."""
    command = [str(GRIDACCORD), "run", str(scenario), "-o", str(folder), "--quiet", *options]
    with folder.with_suffix(".out").open("ab") as out, folder.with_suffix(".err").open("ab") as errors:
        return subprocess.Popen(command, cwd=ROOT, env=environment(), stdout=out, stderr=errors, start_new_session=True)


def run(scenario: Path, folder: Path, *options: str, code: int = 0) -> list[dict[str, Any]]:
    """Run a scenario to its end and return the events. With `--in-process`, it runs on the simulated clock."""
    ended_with = (_run_here if "--in-process" in options else _run_in_new_process)(scenario, folder, *options)
    assert ended_with == code, folder.with_suffix(".err").read_text(errors="replace")
    return events(folder)


def _run_here(scenario: Path, folder: Path, *options: str) -> int:
    ran = gridaccord("run", scenario, "-o", folder, "--quiet", *options)
    for suffix, text in ((".out", ran.out), (".err", ran.err)):
        with folder.with_suffix(suffix).open("a", encoding="utf-8") as stream:
            stream.write(text)
    return ran.code


def _run_in_new_process(scenario: Path, folder: Path, *options: str) -> int:
    process = start_run(scenario, folder, *options)
    try:
        return process.wait(timeout=WITHIN_S)
    finally:
        for one in (*descendants(process.pid), process.pid) if process.poll() is None else ():
            end(one)


def interrupt(scenario: Path, folder: Path, *, in_interval: int) -> None:
    """Begin a simulated run, and send it SIGTERM when the interval with this number opens."""

    class Interrupting(ga.RunListener):
        def event(self, kind, fields):
            if kind == "interval_opened" and fields["number"] == in_interval:
                signal.raise_signal(signal.SIGTERM)

    with pytest.raises(asyncio.CancelledError):
        ga.run(scenario, folder, in_process=True, listener=Interrupting())


def convicted(folder: Path) -> set[str]:
    """Return the organizations whose validators a chain of a run has convicted."""
    record = open_run(folder)
    views = [chain.view() for chain in (record.hub, *record.regions)]
    return {name for name in ORGANIZATIONS if any(offences(view, f"{name}-validator") for view in views)}


def events(folder: Path) -> list[dict[str, Any]]:
    """Return the events of a run so far."""
    path = folder / "events.jsonl"
    lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
    return [json.loads(line) for line in lines]


def of_kind(found: list[dict[str, Any]], kind: str, **fields: object) -> list[dict[str, Any]]:
    """Return the events of a kind with these values."""
    return [one for one in found if one["kind"] == kind and _has(one, fields)]


def _has(event: Mapping[str, Any], fields: Mapping[str, object]) -> bool:
    return all(event[name] == value for name, value in fields.items())


def on_one_hub(scenario):
    """Return the scenario and its seats without any regions: all organizations validate one hub."""
    return scenario, Committees(scenario.model_copy(update={"committee": None}), (), {TOP: []})

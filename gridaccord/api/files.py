"""Reads cases, scenarios and the tables of runs."""

from __future__ import annotations

from datetime import UTC, datetime
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING

from gridaccord.audit.errors import RunError
from gridaccord.scenario import reading
from gridaccord.scenario.scenario import Scenario
from topology import case_files
from topology.grid import Case

if TYPE_CHECKING:
    import pyarrow as pa

AnyPath = str | PathLike[str]


def read_case(path: AnyPath, *, allow_unread: bool = False) -> Case:
    """Read a grid with its costs and time series, in any format that the commands accept.

    With `allow_unread`, it is read even if a part of it that changes active power cannot be.
    """
    return case_files.read_case(Path(path), allow_unread=allow_unread)


def read_scenario(path: AnyPath) -> Scenario:
    """Read and check a scenario file."""
    return reading.read_scenario(Path(path))


def read_tables(run: AnyPath | None = None, *, folder: AnyPath | None = None) -> dict[str, pa.Table]:
    """Return each table of a run by its name. `run`, or `folder`, is the run's folder or the folder `tables` in it."""
    from gridaccord.results import table_files

    run = folder if run is None else run
    if run is None or folder not in (None, run):
        raise TypeError("read_tables() takes the folder of one run")
    inside = Path(run) / table_files.FOLDER
    try:
        return table_files.read_tables(inside if inside.is_dir() else Path(run))
    except FileNotFoundError:
        remedy = "give the folder of a run, and write its tables with `gridaccord report`"
        raise RunError(f"{run}: tables are missing; {remedy}") from None


def new_results_folder(name: str) -> Path:
    """Return a path in `results/` that is named after the current time and not taken."""
    first = folder = Path("results") / f"{name.replace('/', '-')}-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    number = 1
    while folder.exists():
        number += 1
        folder = first.with_name(f"{first.name}-{number}")
    return folder

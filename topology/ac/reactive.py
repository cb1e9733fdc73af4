"""Reads the reactive data of a MATPOWER file and of the folder `ac` alone. `Case.reactive` has it for all formats."""

from __future__ import annotations

from pathlib import Path

from topology.csv_folder.reactive import overlaid
from topology.grid import BusData, Grid, ReactiveData
from topology.matpower.extras import reactive_of
from topology.matpower.reading import read_tables

__all__ = ["BusData", "read_reactive"]
"""The manual promises both names in this module."""


def read_reactive(case: Path, grid: Grid) -> ReactiveData:
    """Read the data for the grid of the case at this path. Raises GridError."""
    is_matpower = case.is_file() and case.suffix.lower() == ".m"
    data = reactive_of(*read_tables(case, "bus", "gen", "branch")) if is_matpower else ReactiveData()
    return overlaid(data, grid, case if case.is_dir() else case.parent)

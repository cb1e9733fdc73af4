"""Reads values from the files and the printed lines of commands. Times and sizes that a run measures are left out."""

from __future__ import annotations

import re
from collections import defaultdict
from pathlib import Path

import pandas as pd

from benchmarks.values.differences import Cell, Values
from benchmarks.values.simulate import columns_of
from tests.docs.pages import comparable

_MEASURED_TABLES = {"blocks", "chains", "checks", "faults", "latencies", "messages", "performance", "rounds"}
"""These depend on keys and on the order of messages, so only their columns are compared."""
_MEASURED_COLUMN = re.compile(r".*_at|(?!duration).*_s|seconds|height|.*bytes.*|settlement|folder|combination")
_NUMBER = re.compile(r"(?<![\w.:-])-?\d+(?:,\d{3})*(?:\.\d+)?(?![\w:-])")
_MEASURED_LINE = re.compile(r"…|\b[kKM]B\b|\bblocks?\b|\bfinality\b|^bytes ")
_MEASURED_BY_COUPLE = re.compile(r"^(\S+T\S+ \d+) \d+\.\d \d+\.\d{3}(?= )", re.MULTILINE)
"""The kB and the seconds that follow the time and the rounds of an interval."""


def of_folder(folder: Path) -> dict[str, Values]:
    """Return the values of each table that a guide has written, by its path."""
    # A sweep names the folder of a row by a hash, which changes with each release.
    row_of: dict[str, str] = {}
    for sweep in folder.rglob("results.parquet"):
        paths = columns_of(pd.read_parquet(sweep)).get("folder", [])
        row_of |= {Path(str(path)).name: f"row {row}" for row, path in enumerate(paths) if path}
    files = sorted(file.relative_to(folder) for pattern in ("*.csv", "*.parquet") for file in folder.rglob(pattern))
    return {
        "/".join(row_of.get(part, part) for part in file.parts): of_file(folder / file)
        for file in files
        if file.parts[0] != "examples"
    }


def of_file(path: Path) -> Values:
    """Return the columns of a CSV or Parquet file."""
    if path.suffix == ".parquet":
        frame = pd.read_parquet(path)
    else:
        try:
            frame = pd.read_csv(path)
        except ValueError:
            return {f"file {path.stem}": {"lines": [*path.read_text("utf-8", errors="replace").splitlines()]}}
    # A study has a folder for each table, with a numbered file for each part.
    table = path.parent.name if path.stem.isdigit() else path.stem
    columns = columns_of(frame)
    measured = [name for name in columns if table in _MEASURED_TABLES or _MEASURED_COLUMN.fullmatch(name)]
    return {f"file {table}": columns | {name: [] for name in measured}}


def of_output(text: str) -> Values:
    """Return the printed numbers, under the words of their lines."""
    numbers = defaultdict[str, list[Cell]](list)
    for line in _MEASURED_BY_COUPLE.sub(r"\1", comparable(text)).splitlines():
        if re.search(r"\d", line) and not _MEASURED_LINE.search(line):
            numbers[_NUMBER.sub("#", line)] += (float(number.replace(",", "")) for number in _NUMBER.findall(line))
    return {"printed": dict(numbers)}

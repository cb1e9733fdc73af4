"""Writes results to a folder of CSV files and a manifest. docs/reference/results.md describes the columns."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from datetime import UTC, datetime
from importlib.metadata import version
from math import isfinite
from operator import itemgetter
from pathlib import Path
from types import TracebackType
from typing import Self

from gridaccord.studies.clearing.coupled import COLUMNS, IntervalResult
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text
from gridaccord_base.release import release
from gridaccord_base.stamps import Format
from topology.tables.text import write_rows

_FORMAT = Format("study")
_Cell = str | int | float | None


def claim_folder(path: Path) -> None:
    """Create the folder of results. Raises FileExistsError if it is not empty, so that nothing is overwritten."""
    path.mkdir(parents=True, exist_ok=True)
    if any(path.iterdir()):
        raise FileExistsError(f"{path}: the folder is not empty; give a new one, because results are never overwritten")


class ResultFolder:
    """The open files with the results of one scenario. `finish` writes the manifest; an unfinished folder has none."""

    def __init__(self, path: Path, more_columns: Mapping[str, str]) -> None:
        """`more_columns` has further tables with rows for each interval."""
        self._path = path
        self._columns = {**COLUMNS, **more_columns}
        self._files = ExitStack()
        self._started = _now()
        self._tables = list(self._columns)
        self._count = 0

    def __enter__(self) -> Self:
        self._path.mkdir(parents=True, exist_ok=True)
        with ExitStack() as opened:
            self._streams = {
                name: opened.enter_context((self._path / f"{name}.csv").open("x", encoding="utf-8", newline=""))
                for name in self._columns
            }
            self._files = opened.pop_all()
        for name, columns in self._columns.items():
            write_rows(self._streams[name], [columns.split()])
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._files.close()
        if isinstance(error, GridAccordError) and self._count:
            error.args = (f"{error}; {self._path} has the {self._count} interval{'s' * (self._count > 1)} before it",)

    def add(self, result: IntervalResult, more: Mapping[str, Iterable[Sequence[_Cell]]]) -> None:
        """Write the results of one interval, and `more` rows for the further tables."""
        tables = {
            "intervals": [result.figures],
            "prices": result.prices,
            "dispatch": result.dispatch,
            "flows": result.flows,
            "events": [{"event": event} | power for event, powers in result.events.items() for power in powers],
            "outages": result.outages,
        }
        cells = {name: map(itemgetter(*COLUMNS[name].split()[1:]), rows) for name, rows in tables.items()}
        for name, stream in self._streams.items():
            rows = cells.get(name) or more.get(name, ())
            write_rows(stream, ([result.interval.time, *map(_written, row)] for row in rows))
        self._count += 1

    def add_table(self, name: str, columns: Sequence[str], rows: Iterable[Sequence[_Cell]]) -> None:
        """Write a table that only some studies have."""
        with (self._path / f"{name}.csv").open("x", encoding="utf-8", newline="") as stream:
            write_rows(stream, [columns, *(map(_written, row) for row in rows)])
        self._tables.append(name)

    def finish(
        self,
        options: Mapping[str, str | int | float | None],
        inputs: Mapping[str, Path],
        diagnostics: Sequence[Diagnostic],
    ) -> None:
        """Write the manifest, with the versions, options and inputs that are needed to repeat the run."""
        manifest = {
            "gridaccord": release(),
            "solver": f"highspy {version('highspy')}",
            "seed": options["seed"],
            "options": dict(options),
            "inputs": {name: hashlib.sha256(path.read_bytes()).hexdigest() for name, path in inputs.items()},
            "outputs": [f"{name}.csv" for name in self._tables],
            "started": self._started,
            "finished": _now(),
            **diagnostics_json(diagnostics),
        }
        text = json_text(_FORMAT.stamped(manifest), indent=2, ensure_ascii=False)
        (self._path / "manifest.json").write_text(text + "\n", encoding="utf-8")


def _written(cell: _Cell) -> _Cell:
    """Return a cell as it is written. Six decimals show every watt and every micro-unit."""
    # Adding zero turns -0.0 into 0.0.
    return f"{round(cell, 6) + 0.0:.6f}" if isinstance(cell, float) and isfinite(cell) else cell


def _now() -> str:
    return datetime.now(UTC).isoformat(timespec="seconds")

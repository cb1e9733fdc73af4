"""Reads PyPSA's folder of CSV files with our reader of tables, and hands the frames to PyPSA.

PyPSA's own parser knows only commas and decimal points, and takes any cell that it cannot read for a default.
"""

from __future__ import annotations

import csv
import json
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import filterfalse
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pypsa

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import suggestion
from topology import codes
from topology.csv_folder.rows import FLAGS, csv_files
from topology.errors import GridError
from topology.tables.numbers import CellError
from topology.tables.table import Header, Table, is_notes, read_table
from topology.tables.text import LARGEST_TEXT_BYTES, Notation, keyword
from topology.tables.times import TimeReader

_LEVELS = ("period", "timestep", "snapshot")
_WEIGHTS = dict.fromkeys(("objective", "stores", "generators", "weightings", "years"), "float")
_NOT_FINITE = frozenset(("", "nan", "inf", "+inf", "-inf", "infinity", "-infinity"))
_UNIT = re.compile(r" *[(\[].*[)\]]$")
_SHARE = re.compile(r".*_pu(_set)?|efficiency.*|standing_loss|ramp_limit.*")
"""The attributes that a spreadsheet may show as percentages."""
_OWN_UNITS = ("mw", "mwh", "mva", "mvar", "kv", "pu", "km", "ohm")
_MAIN_COLUMNS = frozenset(("bus", "bus0", "bus1", "p_nom", "s_nom", "e_nom", "v_nom", "x", "p_set", "marginal_cost"))


class FolderNetwork(pypsa.Network):
    """A network with one more importer, beside PyPSA's own for CSV, Excel and netCDF."""

    def import_from_tables(self, folder: Path) -> list[Diagnostic]:
        """Read a folder, and return the warnings. Raises GridError."""
        importer = _Importer(folder, self)
        usual_limit = csv.field_size_limit(LARGEST_TEXT_BYTES)  # The geometry of a country is one long cell.
        try:
            self._import_from_importer(importer, folder.name)
        finally:
            csv.field_size_limit(usual_limit)
        return importer.warnings


class _Importer:
    """Has the methods that PyPSA calls on its own importers. They raise GridError."""

    def __init__(self, folder: Path, network: Any) -> None:
        self._files = {name.removesuffix(".csv"): file for name, file in csv_files(folder).items()}
        self._meta_file = folder / "meta.json"
        self._network = network
        self._snapshot_labels = pd.Index([])
        self.warnings: list[Diagnostic] = []

    def get_meta(self) -> Any:
        return json.loads(self._meta_file.read_bytes()) if self._meta_file.is_file() else {}

    def get_crs(self) -> dict[str, str]:
        return {}  # Only shapes need it.

    def get_scenarios(self) -> None:
        """PyPSA writes no scenarios to CSV files."""

    def get_attributes(self) -> dict[Any, Any]:
        frame = pd.DataFrame()
        if "network" in self._files:
            frame = _frame(self._table("network", ("name", "pypsa_version")), {"name": "string"})
        # A spreadsheet may have turned the version into a date.
        return next(iter(frame.to_dict("records")), {}) | {"pypsa_version": self._network.pypsa_version}

    def get_snapshots(self) -> pd.DataFrame | None:
        if "snapshots" not in self._files:
            return None
        table = self._table("snapshots", ("name", *_LEVELS, *_WEIGHTS))
        self._snapshot_labels = self._labels(table, 0)
        levels = {name: self._labels(table, table.position(name)) for name in _LEVELS if name in table.names}
        frame = _frame(table, _WEIGHTS)
        for name in frame.columns.intersection(["objective", "stores", "weightings"]):
            for row in np.flatnonzero(~np.isfinite(frame[name])).tolist():
                raise table.error(row, f"the weight {name} is blank or not finite", "give the hours of the snapshot")
        weights = {name: frame.get(name, frame.get("weightings", 1.0)) for name in self._network.snapshot_weightings}
        return frame.assign(**levels, **weights).set_index(self._snapshot_labels)

    def get_investment_periods(self) -> pd.DataFrame | None:
        if "investment_periods" not in self._files:
            return None
        table = self._table("investment_periods", ("period", *_WEIGHTS))
        return _frame(table, _WEIGHTS).set_index(table.names[table.find("period") or 0])

    def get_static(self, kind: str) -> pd.DataFrame | None:
        if kind not in self._files:
            return None
        components = self._network.c[kind]
        types = components.defaults["type"].to_dict() | dict.fromkeys(("area", "country"), "string")
        table = self._table(kind, (components.name, *types), has_own_columns=True)
        index = "name" if "name" in table.names and table.names[0] != components.name else table.names[0]
        # A further port of a link, such as `bus2`, has the types of its first ports.
        for name in (name for name in table.names if name[-1:].isdecimal() and name not in types):
            stem = name.rstrip("0123456789")
            types[name] = types.get(stem) or types.get(f"{stem}1")
        frame = _frame(table, types | {index: "string"}).set_index(index)
        for row in np.flatnonzero(frame.index.duplicated() | ((frame.index == "") & (kind != "carriers"))).tolist():
            raise table.error(row, f"the name {frame.index[row]!r} is blank or used twice", "give each row its own")
        return frame

    def get_series(self, kind: str) -> Iterator[tuple[str, pd.DataFrame]]:
        components = self._network.c[kind]
        names = components.static.index
        snapshots = self._network.snapshots
        for attribute, table in self._tables(rf"{kind}-(.+)(?<!-pw)", names):
            if len(table) != len(snapshots):
                problem = f"has {len(table):,} rows for {len(snapshots):,} snapshots"
                raise GridError(table.source, "", problem, "give one row for each row of snapshots.csv")
            columns = [column for column, name in enumerate(table.names) if name in names]
            others = [column for column, name in enumerate(table.names) if name not in names]
            for name in filterfalse(is_notes, (table.names[column] for column in others[len(table.names) > 1 :])):
                hint = suggestion(name, names.difference([*table.names]))
                code = codes.MISNAMED_COLUMN if hint or not columns else codes.UNUSED_RECORD
                self.warnings.append(code(f"{kind}-{attribute}.csv: {kind}.csv has no {name!r}{hint}", [name]))
            # The account reports a series that PyPSA does not know. It need not have numbers.
            values = np.nan
            with suppress(*[] if attribute in components.defaults.index else [GridError]):
                values = _numbers(table, columns, columns, attribute)
            labels = self._labels(table, others[0]) if others else snapshots
            frame = pd.DataFrame(values, labels, [table.names[column] for column in columns])
            # PyPSA goes by the order of the rows, which a spreadsheet may have sorted.
            orders = (order for order in (self._snapshot_labels, snapshots) if {*order} == {*labels})
            yield attribute, frame.loc[next(orders, labels)] if labels.is_unique else frame

    def get_piecewise(self, kind: str) -> Iterator[tuple[str, pd.DataFrame]]:
        for attribute, table in self._tables(rf"{kind}-(.+)-pw", ("name",)):
            columns = [column for column, cell in enumerate(table.row(0)) if column and cell]
            names = pd.MultiIndex.from_tuples([(table.names[column], table.row(0)[column]) for column in columns])
            frame = pd.DataFrame(_numbers(table.only(slice(1, None)), columns, columns), columns=names)
            yield attribute, frame.dropna(how="all", ignore_index=True)

    def _tables(self, pattern: str, names: Collection[str]) -> Iterator[tuple[str, Table]]:
        return ((match[1], self._table(file, names)) for file in self._files if (match := re.fullmatch(pattern, file)))

    def _table(self, file: str, names: Collection[str], *, has_own_columns: bool = False) -> Table:
        """Read a file, and give its columns the spelling of these `names`."""
        table = read_table(self._files[file], partial(_header, {*map(_key, names)} - {""}))
        self.warnings += table.warnings
        missing = {keyword(name): name for name in sorted({*names} - {*table.names})}
        # Beside main columns in PyPSA's spelling, `Type` or `Active` is the modeller's own column, as it is to PyPSA.
        if has_own_columns and _MAIN_COLUMNS.isdisjoint(missing.get(_key(name)) for name in table.names):
            missing = {key: name for key, name in missing.items() if name == "name"}
        spelled: list[str] = []
        for name in table.names:
            meant = name if name in names or not name else missing.get(_key(name), name)
            if meant != name and (unit := _UNIT.search(name)) and keyword(unit[0]) not in _OWN_UNITS:
                raise table.error(None, f"column {name!r} has a unit", f"give PyPSA's unit, and call it {meant!r}")
            if meant in names and meant != "name" and meant in spelled:
                raise table.error(None, f"column {name!r} is given twice", "keep one of the two")
            spelled.append(meant)
        return replace(table, names=tuple(spelled))

    def _labels(self, table: Table, column: int) -> pd.Index:
        """Return the labels of snapshots as whole numbers, as times in UTC, or else as texts."""
        cells = table.cells(column)
        texts = pd.Index(cells.texts)[cells.codes[:, 0]]
        with suppress(ValueError):
            return texts.astype(np.int64)
        readings = []
        for order in ("mdy", "dmy"):
            with suppress(CellError):
                times = [*map(TimeReader((), Notation(date_order=order)), texts)]
                readings.append(pd.to_datetime(times, utc=True).tz_localize(None))
        if not readings:
            with suppress(ValueError):  # PyPSA also reads months, such as 2030-01.
                readings.append(pd.to_datetime(texts, format="ISO8601", utc=True).tz_localize(None))
        chosen = min(readings, key=lambda times: times.max() - times.min(), default=texts)
        if not all(map(chosen.equals, readings)):
            problem = f"the day or the month may come first, and {texts[-1]} is read as {chosen[-1]}"
            self.warnings.append(codes.DATE_ORDER_ASSUMED(problem, [Path(table.source).name]))
        return chosen


def _key(name: str) -> str:
    return keyword(_UNIT.sub("", name))


def _header(keys: set[str], rows: Sequence[Sequence[str]]) -> Header | None:
    """Return the first row with a known name. A later one may have more, because elements can have any name."""
    scores = {line: len(keys & {*map(_key, row)}) for line, row in enumerate(rows) if any(row)}
    line = min(scores, key=lambda line: not scores[line], default=None)
    return None if line is None else Header(scores[line], line, next_name="unnamed_0", least_cells=1)


def _frame(table: Table, types: dict[str, str]) -> pd.DataFrame:
    """Return the columns by PyPSA's types. Any other column has numbers or flags only if all its cells are such."""
    numeric = [column for column, name in enumerate(table.names) if types.get(name) not in ("string", "geometry")]
    columns: dict[str, Any] = {}
    for column, name in enumerate(table.names):
        cells = table.cells(column)
        values = np.array(cells.texts, dtype=object)[cells.codes]
        with suppress(*[] if types.get(name) else [GridError]):
            if types.get(name) == "boolean" or (not types.get(name) and "false" in map(str.lower, cells.texts)):
                values = np.array(table.converted(cells, _flag))[cells.codes]
            elif column in numeric:
                values = _numbers(table, [column], numeric, name)
                values = (
                    values.astype(np.int64) if not types.get(name) and all(map(str.isdecimal, cells.texts)) else values
                )
        columns.setdefault(name, values[:, 0])
    return pd.DataFrame(columns)


def _numbers(table: Table, columns: Sequence[int], numeric: Sequence[int], attribute: str = "") -> Any:
    """Return some columns, with NaN for blanks. All `numeric` columns together show the decimal mark."""
    read = table.number_reader(table.cells(*numeric))
    is_share = _SHARE.fullmatch(attribute)

    def number(cell: str) -> float:
        if is_share and cell.endswith("%"):
            return read(cell[:-1].rstrip()) / 100
        return float(cell or "nan") if cell.lower() in _NOT_FINITE else read(cell)

    cells = table.cells(*columns)
    return np.array(table.converted(cells, number), dtype=np.float64)[cells.codes]


def _flag(cell: str) -> bool | None:
    if (flag := FLAGS.get(cell.lower().removesuffix(".0"))) is None and cell:
        raise CellError("is neither true nor false", "write true or false")
    return flag

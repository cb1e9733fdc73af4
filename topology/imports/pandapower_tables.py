"""Reads the tables in a file of `pandapower.to_json` as plain data.

pandapower's own reader imports the classes that a file names, and does not run on pandas 3. So it is not used.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from pydantic_core import from_json

from topology.errors import GridError
from topology.tables.text import read_bytes

SAVE_AGAIN = "save the network with to_json of pandapower 2 or later"
SIGNS = {"ext_grid": 1, "gen": 1, "sgen": 1, "load": -1, "storage": -1}
"""Turns the power of each kind of element into an injection."""
_NO_RATING_MVA = 1e6
"""Converters write a current such as 99,999 kA for a line without a rating."""


@dataclass(frozen=True)
class Element:
    """A row of a table, without its empty cells."""

    source: str
    kind: str
    index: str
    cells: Mapping[str, Any]
    columns: Sequence[str]

    @property
    def id(self) -> str:
        return f"{self.kind}_{self.index}"

    @property
    def in_service(self) -> bool:
        return bool(self.cells.get("in_service", True))

    def error(self, problem: str, remedy: str) -> GridError:
        return GridError(self.source, f"{self.kind} {self.index}", problem, remedy)

    def number(self, column: str, default: float | None = None) -> float:
        value = self.cells.get(column, default)
        if not isinstance(value, int | float):
            raise self.error(f"{column} is not a number", "give it a value")
        return float(value)

    def positive(self, column: str, default: float | None = None) -> float:
        if (value := self.number(column, default)) <= 0:
            raise self.error(f"{column} is {value:g}", "give a positive number")
        return value

    def text(self, column: str, default: str = "") -> str:
        """Return a name or an index. pandas may have turned a whole number into a float."""
        value = self.cells.get(column, default)
        return str(int(value)) if isinstance(value, float) and value.is_integer() else " ".join(str(value).split())

    def voltage_limit(self, column: str) -> float:
        """Return a limit per unit, or NaN. pandapower writes 0 and 2 for none."""
        return value if 0 < (value := self.number(column, 0)) < 2 else math.nan

    def rating_mw(self, nominal_mw: float) -> float | None:
        """Return the limit that pandapower's optimal power flow gives a branch."""
        share = self.number("max_loading_percent", 0) / 100 * self.number("df", 1)
        return nominal_mw * share * self.number("parallel", 1) or None

    def nameplate_mva(self, nominal_mva: float) -> float | None:
        """Return the base of pandapower's `loading_percent`, for a branch that has no limit."""
        if self.rating_mw(nominal_mva) is not None:
            return None
        whole_mva = nominal_mva * self.number("df", 1) * self.number("parallel", 1)
        return whole_mva if 0 < whole_mva < _NO_RATING_MVA else None


class Tables(dict[str, list[Element]]):
    """The rows of each table. `others` has the other entries of the network, as JSON values."""

    others: Mapping[str, Any]

    @cached_property
    def options(self) -> Mapping[str, Any]:
        """The options that the network sets for its power flows."""
        options = plain(self.others.get("user_pf_options"))
        return options if isinstance(options, dict) else {}


def read_elements(path: Path) -> Tables:
    """Return the rows of each table, except for results. Raises GridError."""
    source, content = str(path), read_bytes(path)
    try:
        net = unwrapped(json.loads(content))
        tables = {
            kind: _elements(source, kind, unwrapped(table))
            for kind, table in net.items()
            if isinstance(table, dict) and table.get("orient") == "split" and not kind.startswith(("res_", "_"))
            if table.get("_class") == "DataFrame"
        }
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise GridError(source, "", f"is not a pandapower network in JSON ({error})", SAVE_AGAIN) from None
    if "sn_kva" in net:
        raise GridError(source, "", "is from pandapower 1, which has other units and signs", SAVE_AGAIN)
    if "bus" not in tables:
        raise GridError(source, "", "is not a pandapower network, because it has no table of buses", SAVE_AGAIN)
    found = Tables(tables)
    found.others = {key: value for key, value in net.items() if key not in tables}
    return found


def unwrapped(wrapper: Any) -> Any:
    """Return the JSON value that pandapower has wrapped, with the name of its class."""
    inner = wrapper.get("_object", wrapper)
    # The series of controllers can have millions of numbers, which this parser reads twice as fast as Python's own.
    return from_json(inner) if isinstance(inner, str) else inner


def plain(value: Any) -> Any:
    """Return a JSON value without any of pandapower's wrappers. A pandas Series becomes a list."""
    if isinstance(value, list):
        return [*map(plain, value)]
    if not isinstance(value, dict):
        return value
    if "_object" not in value:
        return {key: plain(inner) for key, inner in value.items()}
    try:
        inner = unwrapped(value)
    except ValueError:
        return value["_object"]
    return plain(inner["data"] if value.get("typ") == "series" and "data" in inner else inner)


def listed(value: Any, count: int = 1) -> list[Any]:
    """Return a controller's setting as a list. A single value applies to each of `count` elements."""
    return value if isinstance(value, list) else [value] * count


def _elements(source: str, kind: str, table: Any) -> list[Element]:
    def is_given(cell: object) -> bool:
        return cell is not None and not (isinstance(cell, float) and math.isnan(cell))

    rows = (zip(map(str, table["columns"]), row, strict=True) for row in table["data"])
    return [
        Element(source, kind, str(index), {column: cell for column, cell in row if is_given(cell)}, table["columns"])
        for index, row in zip(table["index"], rows, strict=False)
    ]

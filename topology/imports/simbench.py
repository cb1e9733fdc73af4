"""Reads the profiles that SimBench adds to a pandapower network. Each is a factor on the power of its elements."""

from __future__ import annotations

import json
import re
from datetime import UTC, date, datetime, time
from functools import lru_cache
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np

from gridaccord_base.json_text import json_text
from topology.arrays import FloatArray
from topology.errors import GridError
from topology.imports.pandapower_tables import Element, unwrapped
from topology.series import Series

_CLOCK = ZoneInfo("Europe/Berlin")
_TIME = "time"
_COMPACT_HEAD = re.compile(r'\{"columns":(\[[^\]]*\]),"index":\[[^\]]*\],"data":\[\[')
"""How pandas begins a table, up to its first value."""
_REMEDY = "save the network with the profiles as SimBench gives them"


class Profiles:
    """The columns of all tables of profiles, and their times. Raises GridError."""

    def __init__(self, source: str, tables: Any) -> None:
        self._factors: dict[tuple[str, str], FloatArray] = {}
        labels: tuple[str, ...] = ()
        try:
            for kind, table in tables.items():
                names, rows = _names_and_rows(table)
                if not (names and rows):
                    continue
                own_labels, factors = _columns(names, rows)
                labels = labels or own_labels
                if own_labels != labels:
                    raise ValueError("their tables have different times")
                self._factors |= {_key(kind, name): column for name, column in factors.items()}
            self.times = _times(labels)
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            raise GridError(source, "profiles", f"cannot be read ({error})", _REMEDY) from None

    def factors(self, row: Element) -> FloatArray | None:
        """Return the factor of an element at each time, or None if it has no profile."""
        if not (self.times and row.text("profile")):
            return None
        return self._column(row, row.text("profile") + ("_pload" if row.kind == "load" else ""))

    def reactive_factors(self, row: Element) -> FloatArray:
        """Return the factors on the `q_mvar` of an element with a profile. Without its own, it has those of `p_mw`."""
        name = row.text("profile")
        names = (f"{name}_qload", f"{name}_pload") if row.kind == "load" else (name,)
        return self._column(row, next((one for one in names if _key(row.kind, one) in self._factors), name))

    def _column(self, row: Element, name: str) -> FloatArray:
        factors = self._factors.get(_key(row.kind, name))
        if factors is None or not np.isfinite(factors).all():
            raise row.error(f"its profile {name} is missing or has gaps", _REMEDY)
        return factors


def _names_and_rows(table: Any) -> tuple[list[str], str]:
    """Return the columns of a table, and its rows as CSV. Its millions of numbers need not become Python's objects."""
    text = table.get("_object")
    if isinstance(text, str) and (head := _COMPACT_HEAD.match(text)) and text.endswith("]]}"):
        names = json.loads(head[1])
        rows = text[head.end() : -len("]]}")]
    else:
        content = unwrapped(table)
        names = content["columns"]
        rows = json_text(content["data"], separators=(",", ":"))[len("[[") : -len("]]")]
    return names, rows.replace("],[", "\n")


def _columns(names: list[str], rows: str) -> tuple[tuple[str, ...], dict[str, FloatArray]]:
    """Return the times of a table, and its other columns by name."""
    # Clearing a network without profiles needs no Arrow.
    import pyarrow as pa
    from pyarrow import csv

    if _TIME not in names:
        raise ValueError(f"a table lacks the column {_TIME}")
    types = {name: pa.string() if name == _TIME else pa.float64() for name in names}
    table = csv.read_csv(
        pa.BufferReader(f"{rows}\n".encode()),
        csv.ReadOptions(column_names=names, use_threads=False),
        convert_options=csv.ConvertOptions(column_types=types),
    )
    columns = dict(zip(names, table.columns, strict=True))
    labels = tuple(columns.pop(_TIME).to_pylist())
    return labels, {name: np.array(column, dtype=np.float64) for name, column in columns.items()}


def _key(kind: str, name: str) -> tuple[str, str]:
    """Return the key of a profile, for a kind of table or element. Stores and generators use the same names."""
    return kind if kind in ("load", "storage") else "generator", name


@lru_cache(1)  # All of SimBench's grids have the same times.
def _times(labels: tuple[str, ...]) -> tuple[str, ...]:
    """SimBench's clock is the German one, which repeats an hour in October. Profiles without that count as UTC."""
    # A year has 35,000 labels, but few different dates and times of day.
    parts = [label.split(maxsplit=1) for label in labels]
    days = {text: date.strptime(text, "%d.%m.%Y") for text in {day for day, _ in parts}}
    clock = {text: time.strptime(text, "%H:%M") for text in {of_day for _, of_day in parts}}
    for zone in (_CLOCK, UTC):
        moments = []
        seen = set()
        for label, (day, of_day) in zip(labels, parts, strict=True):
            moment = datetime.combine(days[day], clock[of_day], zone)
            moments.append(moment.replace(fold=1) if label in seen else moment)
            seen.add(label)
        times = tuple(moment.isoformat() for moment in moments)
        steps_s = set(Series(times).steps_s)
        if len(steps_s) <= 1 and all(step_s > 0 for step_s in steps_s):
            return times
    raise ValueError("their times have unequal steps")

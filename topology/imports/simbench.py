"""Reads the profiles that SimBench adds to a pandapower network. Each is a factor on the power of its elements."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np

from topology.arrays import FloatArray
from topology.errors import GridError
from topology.imports.pandapower_tables import Element, unwrapped

_CLOCK = ZoneInfo("Europe/Berlin")
_TIME = "time"
_REMEDY = "save the network with the profiles as SimBench gives them"


class Profiles:
    """The columns of all tables of profiles, and their times. Raises GridError."""

    def __init__(self, source: str, tables: Any) -> None:
        self._factors: dict[tuple[str, str], FloatArray] = {}
        labels: Sequence[str] = ()
        try:
            for kind, table in zip(tables, map(unwrapped, tables.values()), strict=True):
                columns = dict(zip(table["columns"], zip(*table["data"], strict=True), strict=False))
                if columns and (labels := labels or columns[_TIME]) != columns.pop(_TIME):
                    raise ValueError("their tables have different times")
                self._factors |= {
                    _key(kind, name): np.array(cells, dtype=np.float64) for name, cells in columns.items()
                }
            self.times = _times(labels)
        except (ValueError, KeyError, TypeError, AttributeError) as error:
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


def _key(kind: str, name: str) -> tuple[str, str]:
    """Return the key of a profile, for a kind of table or element. Stores and generators use the same names."""
    return kind if kind in ("load", "storage") else "generator", name


def _times(labels: Sequence[str]) -> tuple[str, ...]:
    """SimBench's clock is the German one, which repeats an hour in October. Profiles without that count as UTC."""
    clock = [datetime.strptime(label, "%d.%m.%Y %H:%M") for label in labels]
    for zone in (_CLOCK, UTC):
        times, seen = [], set()
        for time in clock:
            times.append(time.replace(tzinfo=zone, fold=int(time in seen)))
            seen.add(time)
        steps_s = {later.timestamp() - time.timestamp() for time, later in pairwise(times)}
        if len(steps_s) <= 1 and min(steps_s, default=1) > 0:
            return tuple(time.isoformat() for time in times)
    raise ValueError("their times have unequal steps")

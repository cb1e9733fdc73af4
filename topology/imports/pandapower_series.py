"""Reads the time series that pandapower's `ConstControl` takes from a data frame.

The power of an element becomes a factor on its saved power, like a profile of SimBench.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import fields, replace
from datetime import UTC, datetime, timedelta
from typing import Any

import numpy as np

from topology import codes
from topology.account import Use
from topology.arrays import FloatArray
from topology.grid import Bus, Case, Grid, Resource
from topology.imports.draft import Draft
from topology.imports.pandapower_tables import SIGNS, Element, Tables, listed, plain
from topology.series import Key
from topology.varying import SET_POINT, UNIT_MVAR

_KIND = "series of controllers"
_POWERS = ("p_mw", "q_mvar")
_REACTIVE = ("q_mvar", "vm_pu", "step")
"""If such a series cannot be read, the account names it among the data that only changes voltages."""
_VARIABLES = {
    **dict.fromkeys(("load", "storage"), (*_POWERS, "scaling")),
    "sgen": (*_POWERS, "scaling", "max_p_mw"),
    "gen": ("p_mw", "scaling", "vm_pu", "max_p_mw"),
    "ext_grid": ("vm_pu",),
}
_FIRST_TIME = datetime(2000, 1, 1, tzinfo=UTC)
_MINUTES_BY_ROWS = {**{96 * days: 15 for days in (1, 7, 365, 366)}, 1440: 1}
"""pandapower's steps have no length. These numbers of rows are a day, a week or a year; any other counts as hours."""
_LEAST_DATE_MS = 10**10
"""`to_json` writes a time as milliseconds since 1970. A smaller label is the number of a step."""


class ControlledSeries:
    """The series of a network's controllers, and their `times`. `read` has the ids of the controllers among them."""

    def __init__(self, tables: Tables, draft: Draft) -> None:
        self._elements = {row.id: row for kind in SIGNS for row in tables.get(kind, ())}
        self._values: dict[tuple[str, str], FloatArray] = {}
        self._labels: Sequence[int] = ()
        self.read: set[str] = set()
        for row in tables.get("controller", ()):
            saved = row.cells.get("object")
            if row.in_service and isinstance(saved, dict) and saved.get("_class") == "ConstControl":
                is_reactive = False
                with suppress(LookupError, TypeError, ValueError, AttributeError):
                    settings = plain(saved)
                    is_reactive = settings["variable"] in _REACTIVE
                    self._add(settings)
                    self.read.add(row.id)
                if row.id not in self.read and not is_reactive:
                    problem = "ConstControl series cannot be read, so the saved values would stay"
                    draft.note(problem, row.id, codes.CONTROLLER_SERIES_UNREAD)
        self.times = tuple(time.isoformat() for time in self._times(draft))
        draft.account.add(Use.USED, _KIND, "", sorted(self.read))

    def _add(self, settings: Mapping[str, Any]) -> None:
        if settings["data_source"] is None:  # Such a controller keeps the saved values.
            return
        table = settings["data_source"]["df"]
        labels = [*map(int, table["index"])]
        if not labels or labels != (self._labels or sorted(set(labels))):
            raise ValueError("its steps are out of order, or differ from those of the other controllers")
        variable = settings["variable"]
        rows = [self._elements[f"{settings['element']}_{index}"] for index in listed(settings["element_index"])]
        place_of = {str(column): place for place, column in enumerate(table["columns"])}
        places = [place_of[str(name)] for name in listed(settings["profile_name"])]
        values = np.array([[cells[place] for place in places] for cells in table["data"]], dtype=np.float64)
        values = np.broadcast_to(values * settings["scale_factor"], (len(labels), len(rows)))
        if not (np.isfinite(values).all() and all(_can_follow(row, variable) for row in rows)):
            raise ValueError("the series has gaps, or the model has no such series")
        self._labels = labels
        self._values |= {(row.id, variable): column.copy() for row, column in zip(rows, values.T, strict=True)}

    def _times(self, draft: Draft) -> list[datetime]:
        if all(label >= _LEAST_DATE_MS for label in self._labels):
            return [datetime.fromtimestamp(label / 1000, UTC) for label in self._labels]
        minutes = _MINUTES_BY_ROWS.get(len(self._labels), 60)
        problem = f"the steps of ConstControl have no times, so each lasts {minutes} minutes, from 1 January 2000"
        draft.warnings.append(codes.FORMAT_CONVENTION(problem, ["ConstControl"], "give the data frame a DatetimeIndex"))
        return [_FIRST_TIME + timedelta(minutes=minutes * step) for step in range(len(self._labels))]

    def _scaled(self, row: Element, variable: str) -> FloatArray | None:
        """Return a power times the scaling, or None if both are constant."""
        if not {(row.id, variable), (row.id, "scaling")} & self._values.keys():
            return None
        saved = self._elements[row.id]
        scaling = self._values.get((row.id, "scaling"), saved.number("scaling", 1))
        return np.asarray(self._values.get((row.id, variable), saved.number(variable, 0)) * scaling)

    def with_size(self, row: Element) -> Element:
        """Return the element with the peak of its series in place of a saved 0, which no factor could change."""
        peaks = {
            variable: float(values[np.abs(values).argmax()])
            for variable in (*_POWERS, "scaling")
            if (values := self._values.get((row.id, variable))) is not None and not row.cells.get(variable)
        }
        if (limits_mw := self._values.get((row.id, "max_p_mw"))) is not None:
            peaks["max_p_mw"] = float(limits_mw.max())
        return replace(row, cells={**row.cells, **peaks})

    def _factors(self, row: Element, variable: str) -> FloatArray:
        values = self._scaled(row, variable)
        saved = row.number(variable, 0) * row.number("scaling", 1)
        return values / saved if saved and values is not None else np.ones(len(self.times))

    def factors(self, row: Element) -> FloatArray | None:
        """Return the factor on the active power of an element `with_size`, or None if that element has no series."""
        variables = _POWERS if SIGNS[row.kind] < 0 else ("p_mw",)
        if (row.id, "max_p_mw") in self._values or all(self._scaled(row, variable) is None for variable in variables):
            return None
        return self._factors(row, "p_mw")

    def reactive_factors(self, row: Element) -> FloatArray:
        return self._factors(row, "q_mvar")

    def of_unit(self, row: Element) -> dict[Key, FloatArray]:
        """Return the series of a unit that are no factor on its active power."""
        series = {
            SET_POINT: self._values.get((row.id, "vm_pu")),
            "available": self._values.get((row.id, "max_p_mw")),
            UNIT_MVAR: self._scaled(row, "q_mvar") if row.kind == "sgen" and row.cells.get("q_mvar") else None,
        }
        return {(quantity, row.id): values for quantity, values in series.items() if values is not None}


def has_controlled_series(case: Case) -> bool:
    has_unread = any(doubt.code == codes.CONTROLLER_SERIES_UNREAD.name for doubt in case.diagnostics)
    return has_unread or any(entry.kind == _KIND for entry in case.account)


def without_controlled_series(case: Case) -> Case:
    """Return the case with the file's saved values in place of its controllers. A program's own edits stay."""
    return replace(_with_edits(case, *case.readings), readings=None) if case.readings else case


def _with_edits(edited: Any, read: Any, saved: Any) -> Any:
    """Return `saved` with each change that has made `edited` from `read`."""
    if edited is read or (isinstance(edited, float) and edited == read):
        return saved
    if isinstance(edited, Case | Grid | Bus | Resource):
        names = [field.name for field in fields(edited)]
        versions = {name: [getattr(record, name) for record in (edited, read, saved)] for name in names}
        return replace(edited, **{name: _with_edits(*values) for name, values in versions.items()})
    if isinstance(edited, tuple) and edited and isinstance(edited[0], Bus | Resource):
        read_by_id = {row.id: row for row in read}
        saved_by_id = {row.id: row for row in saved}
        return tuple(_with_edits(row, read_by_id.get(row.id, row), saved_by_id.get(row.id, row)) for row in edited)
    return edited


def _can_follow(row: Element, variable: str) -> bool:
    """The market sets the power of a controllable consumer and of a slack. A fixed unit has no use for a maximum."""
    is_controllable = bool(row.cells.get("controllable", row.kind == "gen"))
    if variable not in _VARIABLES[row.kind] or (SIGNS[row.kind] < 0 and is_controllable):
        return False
    return is_controllable if variable == "max_p_mw" else variable == "vm_pu" or not row.cells.get("slack")

"""The results of consecutive intervals of a study. Workers return such parts, and a folder stores them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, NamedTuple

import pandas as pd

from gridaccord.simulation.result import AcResult, StudyResult
from gridaccord.simulation.security.frames import SecurityResult
from gridaccord_base.diagnostics import (
    Diagnostic,
    note_texts,
    without,
)
from topology.ac.check import Violations, failed_outages, intact_fails, summary
from topology.codes import AC_ASSUMPTION

_FRAMES = [field.name for field in fields(StudyResult) if field.type == "pd.DataFrame" and field.name != "seams"]
_AC_FRAMES = ("intervals", "buses", "branches", "outages")
_ZERO_IF_ABSENT = ("shadow_prices", "overloads", "mix", "pickup_shares")


class Seam(NamedTuple):
    """A state that does not join. One part ends with the value `before`, and the next begins with `after`."""

    start_s: int
    element: str
    quantity: str
    before: float
    after: float


@dataclass(frozen=True, eq=False)
class Part:
    """`tables` has the frames of a result that have columns. `notes` is JSON for the code that divides the study."""

    tables: Mapping[str, pd.DataFrame]
    totals: Mapping[str, float]
    diagnostics: Sequence[Diagnostic]
    notes: Mapping[str, Any]
    ac_assumptions: Mapping[str, bool] | None
    """Each assumption of the AC check, and whether it is a guess. It is None without that check."""
    currency: str = "EUR"

    @staticmethod
    def of(result: StudyResult, diagnostics: Iterable[Diagnostic] = (), notes: Mapping[str, Any] | None = None) -> Part:
        frames = {name: getattr(result, name) for name in (*_FRAMES, "price_parts")}
        assumptions = None
        if ac := result.ac:
            frames |= {f"ac_{name}": getattr(ac, name) for name in _AC_FRAMES}
            assumptions = {text: text in ac.guesses for text in ac.assumptions}
        if security := result.security:
            frames |= {"security_intervals": security.intervals, "security_violations": security.violations}
        tables = {name: frame for name, frame in frames.items() if len(frame.columns)}
        totals = {str(name): float(total) for name, total in result.totals.items()}
        return Part(tables, totals, tuple(diagnostics), notes or {}, assumptions, result.currency)


def result_of(whole: Part, seams: Iterable[Seam] = ()) -> StudyResult:
    """Return the result of a part that has all intervals. It has no `strategies`."""
    tables = whole.tables
    index = tables["intervals"].index
    frames: dict[str, Any] = {name: tables.get(name, pd.DataFrame(index=index)) for name in _FRAMES}
    return StudyResult(
        totals=pd.Series(whole.totals, dtype=float),
        strategies={},
        seams=seam_table(seams),
        ac=_ac_result(whole),
        security=stored_security(lambda name: tables.get(name, pd.DataFrame())),
        _parts=tables["price_parts"].copy,
        currency=whole.currency,
        notes=tuple(note_texts(without(whole.diagnostics, AC_ASSUMPTION))),
        diagnostics=tuple(whole.diagnostics),
        **frames,
    )


def joined_table(name: str, frames: Sequence[pd.DataFrame]) -> pd.DataFrame:
    """Return the rows of all frames. Their columns can differ, because a limit has a column only where it binds."""
    table = pd.concat(frames, sort=False)
    return table.fillna(0.0) if name in _ZERO_IF_ABSENT else table


def seam_table(seams: Iterable[Seam]) -> pd.DataFrame:
    """Return a row for each seam, at the first interval of the later part."""
    table = pd.DataFrame(list(seams), columns=list(Seam._fields))
    starts = pd.to_datetime(table.pop("start_s").astype("int64"), unit="s", utc=True)
    return table.set_index(pd.DatetimeIndex(starts, name="interval").as_unit("us"))


def stored_security(table: Callable[[str], pd.DataFrame]) -> SecurityResult | None:
    """Return the security check of a study, if it has one. `table` gives a frame by its name, or an empty one."""
    if (intervals := table("security_intervals")).empty:
        return None
    outages = _records(table("ac_outages"))
    intact = _records(table("ac_intervals"))
    solved = len({row["outage"] for row in outages}) if intact else None
    return SecurityResult(
        intervals, table("security_violations"), [*failed_outages(outages)], intact_fails(intact), solved
    )


def _records(frame: pd.DataFrame) -> list[Any]:
    cells = frame.reset_index().astype(object)
    return cells.where(cells.notna(), None).to_dict("records")


def _ac_result(whole: Part) -> AcResult | None:
    if whole.ac_assumptions is None:
        return None
    frames = {name: whole.tables.get(f"ac_{name}", pd.DataFrame()) for name in _AC_FRAMES}
    hours: dict[Any, float] = whole.tables["intervals"]["hours"].to_dict()
    with_codes = {str(diagnostic): diagnostic for diagnostic in whole.diagnostics}
    assumptions = {with_codes.get(text, text): is_guess for text, is_guess in whole.ac_assumptions.items()}
    violations = Violations()
    for frame in (frames["buses"], frames["branches"]):
        if not frame.empty:
            violations.add(_records(frame[frame["violated"].astype(bool)]))
    values: dict[str, Any] = (
        summary(_records(frames["intervals"]), hours, assumptions, _records(frames["outages"]), violations) | frames
    )
    return AcResult(**{field.name: values[field.name] for field in fields(AcResult)})

"""Compares the values of two trees, and groups the differences by kind."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

Cell = float | str | None
Values = dict[str, dict[str, list[Cell]]]
"""The cells of one input, by kind and then by name. A kind is a table or a figure, and a name is one of its columns."""
OUTCOME = "outcome"
"""The kind of a simulation's error. A simulation with an error has no other values."""

_RELATIVE_TOLERANCE = 1e-6
_ABSOLUTE_TOLERANCE = 1e-3
"""Solvers round to whole watts. This is a tenth of a cent in money."""
_POWER_TOLERANCE = 2e-5
"""In MW or MWh. It must be small enough for a house."""
_OF_POWER = ("dispatch", "flows", "stored", "positions", "_mw", "_mwh")
_SHOWN_CHARACTERS = 110


class Difference(NamedTuple):
    """The largest change in one column. `cells` counts the changed cells, and `size` is the change as a share."""

    kind: str
    source: str
    name: str
    before: Cell
    now: Cell
    cells: int = 1
    size: float = 1.0

    def __str__(self) -> str:
        more = f" ({self.cells} cells differ)" if self.cells > 1 else ""
        place = ", ".join(filter(None, (self.source, _shown(self.name))))
        return f"{place}: {_shown(self.before)} -> {_shown(self.now)}{more}"


def differences(source: str, before: Values, now: Values) -> Iterator[Difference]:
    """Yield a difference for each column that has changed, is lost or is new."""
    kinds = [OUTCOME] if before.get(OUTCOME) != now.get(OUTCOME) else sorted(before.keys() | now.keys())
    for kind in kinds:
        old_columns = before.get(kind, {})
        new_columns = now.get(kind, {})
        for name in old_columns | new_columns:
            if name not in new_columns:
                yield Difference(f"lost: {kind}", source, name, next(iter(old_columns[name]), "empty"), None)
            elif name not in old_columns:
                yield Difference(f"new: {kind}", source, name, None, next(iter(new_columns[name]), "empty"))
            else:
                yield from _of_column(kind, source, name, old_columns[name], new_columns[name])


def _of_column(kind: str, source: str, name: str, before: list[Cell], now: list[Cell]) -> Iterator[Difference]:
    if len(before) != len(now):
        yield Difference(f"rows: {kind}", source, name, len(before), len(now))
        return
    is_power = any(label.endswith(_OF_POWER) for label in (kind, name)) and "_per_" not in kind + name
    tolerance = _POWER_TOLERANCE if is_power else _ABSOLUTE_TOLERANCE
    sizes = [_size(old, new, tolerance) for old, new in zip(before, now, strict=True)]
    if cells := sum(map(bool, sizes)):
        row = sizes.index(max(sizes))
        yield Difference(kind, source, name, before[row], now[row], cells, sizes[row])


def _size(before: Cell, now: Cell, tolerance: float) -> float:
    """Return 0 for equal cells, the relative change of a finite number, and otherwise 1."""
    if not (isinstance(before, float) and isinstance(now, float) and math.isfinite(before - now)):
        return float(before != now)
    if math.isclose(before, now, rel_tol=_RELATIVE_TOLERANCE, abs_tol=tolerance):
        return 0.0
    return abs(now - before) / max(abs(before), abs(now))


def summary(found: Sequence[Difference], shown: int) -> Iterator[str]:
    """Yield each kind with its largest differences, of which each comes from another input."""
    by_kind = defaultdict[str, dict[str, Difference]](dict)
    for difference in sorted(found, key=lambda difference: -difference.size):
        by_kind[difference.kind].setdefault(difference.source, difference)
    for kind, by_source in sorted(by_kind.items()):
        yield f"{kind}, in {len(by_source):,} of the inputs"
        yield from (f"  {difference}" for difference in list(by_source.values())[:shown])


def _shown(cell: Cell) -> str:
    if cell is None:
        return "none"
    return cell[:_SHOWN_CHARACTERS] if isinstance(cell, str) else f"{cell:,.10g}"

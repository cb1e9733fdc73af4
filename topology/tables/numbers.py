"""Reads numbers with a decimal point or a decimal comma, with or without separators between thousands.

Most cells have one possible meaning. For a cell such as `1.234`, the other numbers of the table decide.
"""

from __future__ import annotations

import math
import re
import unicodedata
from collections.abc import Sequence
from functools import cached_property

from gridaccord_base.errors import GridAccordError
from topology.tables.text import Notation

_SPELLINGS = {
    mark: (
        re.compile(
            rf"[-+]?(?:(?:\d+[{mark}]?|\d*[{mark}]\d+)(?:[eE][-+]?\d+)?"
            rf"|[1-9]\d{{0,2}}([{group} '\u2019])\d{{3}}(?:\1\d{{3}})*(?:[{mark}]\d*)?)"
        ),
        str.maketrans(mark, ".", f"{group} '\u2019"),
    )
    for mark, group in ((".", ","), (",", "."))
}


class CellError(GridAccordError, ValueError):
    """A cell cannot be read. The table adds the file, the line and the cell to the message."""

    def __init__(self, problem: str, remedy: str) -> None:
        super().__init__(problem)
        self.problem = problem
        self.remedy = remedy


def meanings(cell: str) -> dict[str, float]:
    """Return the value of a cell for each decimal mark under which it is a number."""
    if not cell.isascii():
        cell = unicodedata.normalize("NFKC", cell).replace("\N{MINUS SIGN}", "-")
    return {mark: float(cell.translate(plain)) for mark, (form, plain) in _SPELLINGS.items() if form.fullmatch(cell)}


class NumberReader:
    """Reads the numbers of one table. It looks through `cells` only if it meets an ambiguous number."""

    def __init__(self, cells: Sequence[str], separator: str, notation: Notation) -> None:
        self._cells = cells
        self._separator = separator
        self._notation = notation

    def __call__(self, cell: str) -> float:
        """Return the value of a cell. Raises CellError."""
        try:
            value = float(cell.replace(",", ".") if "," in cell and self._has_only_decimal_commas else cell)
        except ValueError:
            value = self._spelled(cell)
        else:
            if cell[-4:-3] == "." and not self._is_plain_csv:
                value = self._spelled(cell)
        if not math.isfinite(value):
            if any(unicodedata.category(character) == "Sc" for character in cell):
                raise CellError("has a currency sign", "format the column as plain numbers, such as 12.5")
            raise CellError("is not a finite number", "give a number such as 12.5")
        return value

    def _spelled(self, cell: str) -> float:
        values = meanings(cell)
        if len(set(values.values())) < 2:
            return next(iter(values.values()), math.nan)
        if self._notation.decimal:
            return values[self._notation.decimal]
        if len(self._marks) == 1 and not (self._separator == "," and "." in cell):
            return values[next(iter(self._marks))]
        # Spreadsheets separate cells with semicolons because the comma is their decimal mark.
        if not self._marks and self._separator == ";" and "," in cell:
            return values[","]
        low, high = sorted(values.values(), key=abs)
        remedy = self._notation.remedy(f"write {low:.4f} or {high:g}", "decimal", '"." or ","')
        raise CellError(f"can mean {low:g} or {high:g}, depending on the decimal mark", remedy)

    @cached_property
    def _is_plain_csv(self) -> bool:
        if self._notation.decimal:
            return self._notation.decimal == "."
        return self._separator == "," and (not any("," in cell for cell in self._cells) or "," not in self._marks)

    @cached_property
    def _has_only_decimal_commas(self) -> bool:
        """Whether every comma is a decimal mark. Knowing this makes large tables several times faster to read."""
        is_usual = self._notation.decimal == "," if self._notation.decimal else self._separator == ";"
        return is_usual and not any("." in cell or cell.count(",") > 1 for cell in self._cells)

    @cached_property
    def _marks(self) -> set[str]:
        """The decimal marks of the numbers that have one meaning."""
        return {mark for values in map(meanings, self._cells) if len(values) == 1 for mark in values}

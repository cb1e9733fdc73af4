"""The account of a file: what became of each kind of record in it, and of each column.

A reader states what it knows about the columns of a table in a `Known`. Whatever else the file holds is reported, so a
record that nobody thought of cannot vanish. `topology.case_files` refuses a file whose active power would be wrong.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping, Sequence
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import NamedTuple

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from topology import codes
from topology.errors import GridError, counted

ALLOW = "give --allow-unread, or set allow_unread to true"
OTHER_FILES = "files in the folder"
NO_PROFILES = "files that are no CGMES profile"
_IGNORED_FILES = {
    OTHER_FILES: "[file|files] in the folder [is|are] ignored",
    NO_PROFILES: "[file|files] without a CGMES profile [is|are] ignored",
}
_POWER = re.compile(r"(^|[\W_])([mk]w|p|x|in_service|status)($|[\W_])", re.IGNORECASE)
_SHOWN = 5
_BESIDE_MODEL = ("autoTap*", "COD", "MODSW", "automatic control", "cq?_*")
"""Voltages are true without these parts: control that stays at its saved position, and costs."""


class Use(StrEnum):
    """What became of a part of a file."""

    USED = "used"
    NO_EFFECT = "no effect"
    AC_ONLY = "not used, matters only to the AC check"
    UNUSED = "not used"
    CHANGES_POWER = "not used, changes active power"


class Entry(NamedTuple):
    """`part` is a column or a property of the `kind` of record, or empty for whole records.

    `records` is the number of records that have it, and `examples` names the first ones.
    """

    kind: str
    part: str
    use: Use
    records: int
    examples: tuple[str, ...] = ()

    @property
    def text(self) -> str:
        return self.sentence("[entry|entries]")

    def sentence(self, words: str) -> str:
        place = f"{self.kind}, {self.part}" if self.part else self.kind
        return f"{place}: {counted(words, self.examples, self.records)}"


class Known(NamedTuple):
    """Names of columns or of kinds of records, separated by spaces, for each `Use`. `*` stands for any text."""

    used: str = ""
    no_effect: str = ""
    ac_only: str = ""
    unused: str = ""
    changes_power: str = ""

    def use_of(self, name: str) -> Use | None:
        """Return the use of a name, or None if it is unknown. A name in full goes before a pattern."""
        listed = [(word, use) for words, use in zip(self, Use, strict=True) for word in words.split()]
        exact = (use for word, use in listed if word == name)
        return next(exact, None) or next((use for word, use in listed if fnmatchcase(name, word)), None)


class Account:
    """Collects the entries of one file."""

    def __init__(self) -> None:
        self._elements: dict[tuple[str, str, Use], list[str]] = {}

    def add(self, use: Use, kind: str, part: str, elements: Iterable[str]) -> None:
        """Count these records for an entry."""
        self._elements.setdefault((kind, part, use), []).extend(elements)

    def add_table(self, kind: str, ids: Sequence[str], given: Mapping[str, Sequence[str]], known: Known | None) -> None:
        """Count the records of a table. `given` has, for each column, the records whose value says something.

        Without `known`, the kind of record is unknown. It is taken to change active power if it lies at a bus, and
        has a status or a column whose name says power or impedance.
        """
        if known is None:
            is_electric = any("bus" in name.lower() for name in given) and any(map(_POWER.search, given))
            self.add(Use.CHANGES_POWER if is_electric else Use.UNUSED, kind, "", ids)
            return
        self.add(Use.USED if known.used else Use.NO_EFFECT, kind, "", ids)
        for column, elements in given.items():
            self.add(known.use_of(column) or Use.UNUSED, kind, column, elements)

    def add_rows(self, kind: str, rows: Mapping[str, Mapping[str, object]], known: Known | None) -> None:
        """Count a table that has the cells of each record by its id. Blank cells and zeros say nothing."""
        given = grouped((column, name) for name, cells in rows.items() for column, cell in cells.items() if cell)
        self.add_table(kind, [*rows], given, known)

    @property
    def entries(self) -> tuple[Entry, ...]:
        found = self._elements.items()
        return tuple(Entry(*key, len(ids), tuple(ids[:_SHOWN])) for key, ids in found if ids)


def reported(entries: Iterable[Entry], uses: Container[Use] = (Use.UNUSED, Use.CHANGES_POWER)) -> list[Diagnostic]:
    """Return a diagnostic for each kind of record, and for the columns of each kind, that have one of these uses."""
    of_records = []
    columns: dict[str, list[str]] = {}
    for entry in entries:
        if entry.use in uses and entry.part and entry.use is not Use.CHANGES_POWER:
            columns.setdefault(entry.kind, []).append(entry.part)
        elif entry.use in uses:
            of_records.append(_ignored(entry))
    problem = "[column is|columns are] ignored"
    of_columns = (codes.UNUSED_COLUMN.counted(problem, names).at(kind) for kind, names in columns.items())
    return [*of_records, *of_columns]


def _ignored(entry: Entry) -> Diagnostic:
    # An entry names only its first records. Accepting these must not accept the others.
    subjects = entry.examples if len(entry.examples) == entry.records else (entry.kind,)
    if entry.use is Use.CHANGES_POWER:
        return codes.IGNORED_ACTIVE_POWER(entry.sentence("ignored [entry|entries] would change active power"), subjects)
    if entry.kind in _IGNORED_FILES:
        return codes.UNUSED_FILE(counted(_IGNORED_FILES[entry.kind], entry.examples, entry.records), subjects)
    return codes.UNUSED_RECORD(entry.sentence("[entry is|entries are] ignored"), subjects)


def unmodelled(entries: Iterable[Entry]) -> list[str]:
    """Return a line for everything that is not used, and makes the voltages of the grid differ from the model's."""
    changing = (entry for entry in entries if not _is_beside_model(entry))
    return [*map(str, reported(changing, (Use.AC_ONLY, Use.CHANGES_POWER)))]


def beside_model(entries: Iterable[Entry]) -> list[str]:
    """Return a line for all other data about voltages that is not used."""
    return [*map(str, reported(filter(_is_beside_model, entries), (Use.AC_ONLY,)))]


def _is_beside_model(entry: Entry) -> bool:
    return any(fnmatchcase(entry.part, pattern) for pattern in _BESIDE_MODEL)


def check_account(entries: Iterable[Entry], source: str) -> None:
    """Raise GridError if the case lacks something that changes active power."""
    if lost := [entry.text for entry in entries if entry.use is Use.CHANGES_POWER]:
        problem = f"this cannot be read, and would change active power: {' and '.join(lost[:_SHOWN])}"
        raise GridError(source, "", problem, f"remove or replace it; to go on without it, {ALLOW}")

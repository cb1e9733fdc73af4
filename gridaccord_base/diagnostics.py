"""The one type with which a result says how far it can be trusted.

A package declares each `Code` in its module `codes`, and calls the code to make a `Diagnostic`. Code that filters,
groups or replaces diagnostics looks at their codes and subjects, and never at their wording.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Literal, Self

import yaml

from gridaccord_base.text import counted, printable

Figure = Literal[
    "costs",
    "prices",
    "dispatch",
    "payments",
    "flows",
    "voltages",
    "security",
    "emissions",
    "savings",
    "adequacy",
    "timings",
    "readings",
    "invoices",
    "balances",
]
MARKET: tuple[Figure, ...] = ("costs", "prices", "dispatch", "payments")
"""The figures that change with the offers or the limits of a market."""


class Kind(StrEnum):
    SUSPECT_INPUT = "suspect_input"
    """The input is probably not what its author means."""
    INEXACT_RESULT = "inexact_result"
    """The input is sound, but the model leaves out or approximates a rule that changes a figure."""
    EVENT = "event"
    """The figures are right, and something has happened or applies that their reader should know."""
    UNUSED_INPUT = "unused_input"
    """A part of the input plays no role in the question that was asked."""

    @property
    def words(self) -> str:
        return self.replace("_", " ")

    @property
    def casts_doubt(self) -> bool:
        """True if a figure may be wrong."""
        return self in (Kind.SUSPECT_INPUT, Kind.INEXACT_RESULT)


@dataclass(frozen=True)
class Code:
    """One cause of diagnostics. Programs and settings use its `name`, which therefore never changes."""

    name: str
    kind: Kind
    meaning: str
    """The cause in general words, for the reference."""
    remedy: str
    affects: tuple[Figure, ...] = ()
    """The figures that may be wrong. Only a kind that casts doubt has any."""
    is_note: bool = False
    """True if this event only states a default or a method. Results list it under `notes`, not `warnings`."""

    def __call__(self, message: str, subjects: Iterable[str] = (), remedy: str = "") -> Diagnostic:
        """Return a diagnostic. A `remedy` for this very case replaces the general remedy, and ends the text."""
        text = f"{message}; {remedy}" if remedy else message
        return Diagnostic(
            text, self.name, self.kind, subjects, message, remedy or self.remedy, self.affects, self.is_note
        )

    def counted(self, problem: str, subjects: Sequence[str], remedy: str = "") -> Diagnostic:
        """Return one diagnostic about many elements. Its message counts them, and names the first few."""
        return self(counted(problem, subjects), subjects, remedy)


class Diagnostic(str):
    """A statement about a result, with a stable `code`, its `kind`, `subjects`, `message` and `remedy`.

    `affects` names the figures that may be wrong. A diagnostic is also its own line of text, and compares as that
    text, because the `warnings` of a case, and those that a listener gets, are strings.
    """

    code: str
    """The stable name of the cause, which `accept` takes."""
    kind: Kind
    subjects: tuple[str, ...]
    """The ids, files or keys concerned. The message may name only the first few."""
    message: str
    remedy: str
    affects: tuple[Figure, ...]
    """For a doubt, the figures that may be wrong. Flows and emissions follow from `dispatch`."""
    is_note: bool
    """Whether this event only states a default or a method. `warnings` leaves notes out."""

    def __new__(
        cls,
        text: str,
        code: str,
        kind: str,
        subjects: Iterable[str],
        message: str,
        remedy: str,
        affects: Iterable[Figure],
        is_note: bool,
    ) -> Self:
        diagnostic = super().__new__(cls, printable(text))
        diagnostic.code = code
        diagnostic.kind = Kind(kind)
        # A single name is an iterable of strings too, but its letters are no subjects.
        diagnostic.subjects = (subjects,) if isinstance(subjects, str) else tuple(dict.fromkeys(map(str, subjects)))
        diagnostic.message = printable(message)
        diagnostic.remedy = printable(remedy)
        diagnostic.affects = tuple(affects)
        diagnostic.is_note = is_note
        return diagnostic

    def __reduce__(self) -> tuple[Any, ...]:
        return restored, (self.record(),)

    def record(self) -> dict[str, Any]:
        """Return the diagnostic as JSON values, as `--json` prints it."""
        return {
            "code": self.code,
            "kind": self.kind.value,
            "subjects": list(self.subjects),
            "message": self.message,
            "remedy": self.remedy,
            "affects": list(self.affects),
            "text": str(self),
            "is_note": self.is_note,
        }

    def changed(self, **fields: Any) -> Diagnostic:
        """Return a copy with other fields. The text follows a new `message`."""
        text = fields.get("message", self.message) + self.removeprefix(self.message)
        return restored(self.record() | {"text": text} | fields)

    def at(self, place: str) -> Diagnostic:
        """Return a copy whose message begins with a place, such as a file or a region."""
        return self.changed(message=f"{place}: {self.message}")


# PyYAML's safe writer refuses subclasses of `str`, but programs may write the warnings of a case.
for _dumper in (yaml.SafeDumper, yaml.Dumper):
    _dumper.add_representer(Diagnostic, lambda dumper, diagnostic: dumper.represent_str(str(diagnostic)))

UNCLASSIFIED = Code(
    "unclassified",
    Kind.SUSPECT_INPUT,
    "a warning has no code, because it was stored without one or a program gave it; it may be harmless",
    "read the warning, or compute the result again with this release",
    MARKET,
)


def restored(stored: Mapping[str, Any] | str) -> Diagnostic:
    """Return the diagnostic of a `record`, or of a plain warning that an earlier release or a program has made."""
    if isinstance(stored, Diagnostic):
        return stored
    return UNCLASSIFIED(stored) if isinstance(stored, str) else Diagnostic(**stored)


def records(diagnostics: Iterable[Diagnostic]) -> list[dict[str, Any]]:
    return [diagnostic.record() for diagnostic in diagnostics]


def warning_texts(diagnostics: Iterable[Diagnostic]) -> list[str]:
    """Return the plain strings of the key `warnings`."""
    return [str(diagnostic) for diagnostic in diagnostics if not diagnostic.is_note]


def note_texts(diagnostics: Iterable[Diagnostic]) -> list[str]:
    """Return the plain strings of the key `notes`."""
    return [str(diagnostic) for diagnostic in diagnostics if diagnostic.is_note]


def diagnostics_json(diagnostics: Sequence[Diagnostic]) -> dict[str, Any]:
    """Return the two keys that each JSON result has."""
    return {"warnings": warning_texts(diagnostics), "diagnostics": records(diagnostics)}


def without(diagnostics: Iterable[Diagnostic], *codes: Code) -> tuple[Diagnostic, ...]:
    """Leave out the diagnostics with these codes, because their cause is gone."""
    names = {code.name for code in codes}
    return tuple(diagnostic for diagnostic in diagnostics if diagnostic.code not in names)

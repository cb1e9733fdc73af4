"""Keeps the diagnostics of a run in its folder.

Each origin has its own file, because a report may be written while the run still plans its days.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from pathlib import Path

from coordinator.ledger.storage.files import replace_file
from gridaccord_base.diagnostics import Diagnostic, records, restored
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format, FormatError

_FORMAT = Format("run-diagnostics")


class Origin(StrEnum):
    """The step that finds a diagnostic. A step that is repeated replaces its diagnostics."""

    INPUT = "input"
    BUDGETS = "budgets"
    """Limits that the market ignores, such as on CO2. The report takes back those that the dispatch has kept."""
    PLANS = "plans"
    RESULTS = "results"
    AC_CHECK = "ac"


def store_diagnostics(run: Path, origin: Origin, diagnostics: Iterable[Diagnostic]) -> None:
    file = _file(run, origin)
    file.parent.mkdir(exist_ok=True)
    content = _FORMAT.stamped({"diagnostics": records(dict.fromkeys(diagnostics))})
    replace_file(file, json_text(content, indent=2).encode() + b"\n")


def has_diagnostics(run: Path, origin: Origin) -> bool:
    """Return whether a step has stored its list, which may be empty. Releases up to 0.6.0 stored none."""
    return _file(run, origin).is_file()


def stored_diagnostics(run: Path, *origins: Origin) -> list[Diagnostic]:
    """Return each diagnostic of these origins once. Raises FormatError."""
    files = (_file(run, origin) for origin in origins if has_diagnostics(run, origin))
    return [*dict.fromkeys(diagnostic for file in files for diagnostic in _read(file))]


def _read(file: Path) -> list[Diagnostic]:
    content = _FORMAT.read_json(file)
    try:
        return [*map(restored, content["diagnostics"])]
    except KeyError, TypeError, ValueError:
        raise FormatError(f"{file}: the file is damaged; restore it") from None


def _file(run: Path, origin: Origin) -> Path:
    return run / "diagnostics" / f"{origin}.json"

"""Merges the diagnostics of many results, such as parts, weather years or the rows of a sweep, into a few."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from gridaccord_base.diagnostics import Diagnostic

_TEXTS_OF_CODE = 3


def merged(by_place: Mapping[str, Iterable[Diagnostic]]) -> list[Diagnostic]:
    """Return the diagnostics that all places share, and then a few others for each code, with their places.

    No code and no subject is lost, so a strict check refuses the same before and after the merge.
    """
    copies: dict[Diagnostic, dict[str, Diagnostic]] = {}
    for place, diagnostics in by_place.items():
        for diagnostic in diagnostics:
            copies.setdefault(diagnostic, {})[place] = diagnostic
    kept = []
    by_code: dict[str, list[Diagnostic]] = {}
    for diagnostic, in_place in copies.items():
        first_place, *other_places = in_place
        if len(in_place) == len(by_place):
            kept.append(_joined([*in_place.values()], ""))
        else:
            more = f" and {len(other_places):,} more" if other_places else ""
            by_code.setdefault(diagnostic.code, []).append(_joined([*in_place.values()], f" ({first_place}{more})"))
    for similar in by_code.values():
        rest = similar[_TEXTS_OF_CODE - 1 :]
        kept += similar[: _TEXTS_OF_CODE - 1]
        kept += [_joined(rest, f", and {len(rest) - 1:,} more like this")] if rest[1:] else rest
    return kept


def _joined(similar: Sequence[Diagnostic], ending: str) -> Diagnostic:
    """Return the first diagnostic with the subjects of all. Even equal texts can stand for different subjects."""
    subjects = [subject for diagnostic in similar for subject in diagnostic.subjects]
    return similar[0].changed(message=similar[0].message + ending, subjects=subjects)

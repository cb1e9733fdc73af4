"""Fits the summary of a command on one screen.

A command divides its summary into sections. Verdicts, the reasons for a failure, doubts and main figures are always
shown, and the lists share the remaining rows. The last line says what `--details` adds.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import IntEnum
from functools import cache
from typing import Annotated, NamedTuple

import typer

from gridaccord.terminal import echo
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from gridaccord_base.text import count_of, some_of
from gridaccord_base.verdicts import Reason, by_turns, caution, diagnostic_line, doubts, market_failures
from topology import codes

ROWS = 24
COLUMNS = 120
"""A longer line counts as several rows. The width is fixed, so that a terminal and a file get the same lines."""
_LABEL_WIDTH = 15
_CONVENTIONS = {codes.FORMAT_CONVENTION.name, codes.ZERO_REACTANCE.name, codes.OUT_OF_SERVICE.name}
_IN_SECURITY_VERDICT = {codes.OUTAGE_SPLITS_GRID.name, codes.N_1_ONLY_BRANCHES.name}

Details = Annotated[bool, typer.Option("--details", help="Show the whole summary, instead of one screen.")]


class Priority(IntEnum):
    """Sections get one entry each in turn. The priority is the turn in which a section joins."""

    HIGH = 0
    NORMAL = 2
    LOW = 4
    DETAIL = ROWS
    """Only `--details` shows this section."""


class Section(NamedTuple):
    """Entries from the most important on. The first `least` entries and each `Reason` are always shown."""

    entries: Sequence[str]
    priority: Priority = Priority.NORMAL
    least: int = 0


def whole(lines: Iterable[str]) -> Section:
    entries = [*lines]
    return Section(entries, least=len(entries))


def table_section(lines: Sequence[str], priority: Priority = Priority.HIGH) -> Section:
    """Return a table below a blank line. Its heading is shown only together with its first row."""
    return Section(["\n".join(["", *lines[:2]]), *lines[2:]] if lines else [], priority)


def labelled(texts: Mapping[str, str]) -> list[str]:
    """Return a line for each label that has a text, with the texts aligned."""
    width = max([_LABEL_WIDTH, *(len(label) for label in texts if texts[label])])
    return [f"{label:<{width}}  {text}" for label, text in texts.items() if text]


def doubt_section(diagnostics: Sequence[Diagnostic], printed: Iterable[Diagnostic] = ()) -> Section:
    """Return the caution and its causes, except those that are `printed` already. Each code gets at least one line."""
    above = {*printed}
    causes = by_turns(doubt for doubt in doubts(diagnostics) if doubt not in above)
    heading = [f"CAUTION: {sentence}"] if (sentence := caution(diagnostics)) else []
    return Section([*heading, *causes], least=len(heading) + len({cause.code for cause in causes}))


def remark_sections(diagnostics: Sequence[Diagnostic]) -> list[Section]:
    """Return the events, the unused input, the notes on scope and methods, and the conventions of the file."""
    remarks = by_turns(diagnostic for diagnostic in diagnostics if not diagnostic.kind.casts_doubt)
    groups = grouped(((_priority(remark), remark.kind), remark) for remark in remarks)
    return [Section(groups[priority, kind], priority) for priority, kind in sorted(groups)]


def warned_section(printed: Collection[Diagnostic]) -> Section:
    """Return the codes of the warnings that have gone to standard error, with the doubts first."""
    names = dict.fromkeys(diagnostic.code for diagnostic in (*doubts(printed), *printed) if not diagnostic.is_note)
    return whole(labelled({"warned above": some_of([*names])}))


def _priority(remark: Diagnostic) -> Priority:
    if remark.code in _CONVENTIONS:
        return Priority.DETAIL
    return Priority.LOW if remark.is_note or remark.code in _IN_SECURITY_VERDICT else Priority.HIGH


def show_screen(
    sections: Sequence[Section],
    *,
    details: bool,
    folded: str = "",
    command: str = "--details",
    named: Callable[[str], str] = str,
    rows: int = ROWS,
) -> None:
    """Print as much as fits the `rows`, or all `details`. `folded` says what is left to the `command` that shows all.

    `named` replaces the ids in a text that mean nothing to a reader.
    """

    @cache  # On a full screen, every turn tries the same counts.
    def fits(counts: tuple[int, ...]) -> bool:
        return rows_of(named(_text(sections, counts, folded, command))) <= rows

    sections = [*map(_with_reasons_first, sections)]
    counts = [len(section.entries) if details else min(section.least, len(section.entries)) for section in sections]
    for turn in range(Priority.DETAIL):
        for index, section in enumerate(sections):
            if counts[index] < len(section.entries) and section.priority + counts[index] <= turn:
                counts[index] += 1
                if not fits(tuple(counts)):
                    counts[index] -= 1
    echo(named(_text(sections, counts, folded, command)))


def _with_reasons_first(section: Section) -> Section:
    """Return the section with the reasons for a failure among the entries that are always shown."""
    entries, priority, least = section
    failures = market_failures(entry for entry in entries if isinstance(entry, Diagnostic))
    rest = grouped((isinstance(entry, Reason) or entry in failures, entry) for entry in entries[least:])
    always = [*entries[:least], *rest.get(True, ())]
    return Section([*always, *rest.get(False, ())], priority, len(always))


def rows_of(text: str) -> int:
    return sum(1 + max(len(line) - 1, 0) // COLUMNS for line in text.splitlines())


def _text(sections: Sequence[Section], counts: Sequence[int], folded: str, command: str) -> str:
    """Return the first `counts` entries of the sections. Mark each cut list, and name the hidden diagnostics."""
    lines: list[str] = []
    hidden: list[str] = []
    for (entries, *_), count in zip(sections, counts, strict=True):
        lines += (diagnostic_line(entry) if isinstance(entry, Diagnostic) else entry for entry in entries[:count])
        hidden += entries[count:]
        if 0 < count < len(entries):
            lines[-1] += f"  (+{count_of(len(entries) - count, '[line|lines]')})"
    if hidden:
        names = [*dict.fromkeys(entry.code for entry in hidden if isinstance(entry, Diagnostic))]
        names = [name for name in names if not any(f": {name}]" in line for line in lines)]
        subjects = "; ".join(filter(None, (folded, some_of(names))))
        added = f"{command} adds {count_of(len(hidden), '[line|lines]')}"
        lines += labelled({"more": f"{added} ({subjects})" if subjects else added})
    return "\n".join(lines)

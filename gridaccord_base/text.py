"""Text that somebody else wrote, such as the names in a grid file, short lists, and suggestions for misspelt names."""

import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from difflib import get_close_matches

_FEW = 12
_SHOWN_IDS = 5
_SINGULAR_OR_PLURAL = re.compile(r"\[([a-zA-Z' -]*)\|([a-zA-Z' -]*)]")


def printable(text: str) -> str:
    """Make text safe to print. On a terminal, control characters could hide or change what it shows."""
    return "".join(character if character.isprintable() else "?" for character in text)


def printable_lines(text: str) -> str:
    """Like `printable`, but keep the breaks between lines."""
    return "\n".join(map(printable, text.split("\n")))


def some_of(names: Sequence[str], most: int = 5) -> str:
    """List the first names, and count the others: `a, b and 3 more`."""
    more = len(names) - most
    return ", ".join(names[:most]) + (f" and {more:,} more" if more > 0 else "")


def count_of(count: int, words: str) -> str:
    """Put a count before words, and choose their form: `[line is|lines are] full` gives `2 lines are full`."""
    return f"{count:,} " + _SINGULAR_OR_PLURAL.sub(r"\1" if count == 1 else r"\2", words)


def counted(problem: str, ids: Sequence[str], count: int | None = None) -> str:
    """Return a sentence about many elements, as `count_of` does, with the first few ids at its end."""
    count = len(ids) if count is None else count
    return f"{count_of(count, problem)} ({', '.join(ids[:_SHOWN_IDS])}{', ...' if count > _SHOWN_IDS else ''})"


def nearest(given: str, known: Iterable[str], likeness: float = 0.6) -> str | None:
    """Return the known name that is most similar to the given one, or None if none is similar enough."""
    return next(iter(get_close_matches(given, list(known), n=1, cutoff=likeness)), None)


def suggestion(given: str, known: Iterable[str]) -> str:
    """Return the end of an error about an unknown name: `; did you mean ...?`, or a list of the known names."""
    names = list(known)
    near = nearest(given, names) or (nearest(given, names, 0.3) if len(names) > _FEW else None)
    if near is not None:
        return f"; did you mean {near}?"
    return f"; use {', '.join(names[:_FEW])}{', ...' if len(names) > _FEW else ''}" if names else "; there is none"


def utc_text(time_s: float) -> str:
    """Return a Unix time as `2030-01-31 06:00:00 UTC`."""
    return f"{datetime.fromtimestamp(time_s, UTC):%Y-%m-%d %H:%M:%S} UTC"

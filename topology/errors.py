"""The error for unusable grid data, suggestions for misspelt names, and warnings about many elements."""

from collections.abc import Iterable, Sequence
from difflib import get_close_matches

from gridaccord_base.errors import GridAccordError

_FEW = 12
_SHOWN_IDS = 5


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


def counted(problem: str, ids: Sequence[str], count: int | None = None) -> str:
    """Return one warning about many elements: the problem, the number of elements, and the first few ids."""
    count = len(ids) if count is None else count
    return f"{problem}: {count} ({', '.join(ids[:_SHOWN_IDS])}{', ...' if count > _SHOWN_IDS else ''})"


class GridError(GridAccordError, ValueError):
    """Input that does not describe a usable grid. The message is one line: place, problem, remedy.

    `source` is the name of the file or grid, and `where` is the row or element in it.
    """

    def __init__(self, source: str, where: str, problem: str, remedy: str) -> None:
        self.source = source
        self.where = where
        self.problem = problem
        self.remedy = remedy
        place = f"{source}: {where}" if where else source
        super().__init__(f"{place}: {problem}; {remedy}")

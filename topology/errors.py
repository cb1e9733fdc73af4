"""The error for unusable grid data, and warnings about many elements."""

from collections.abc import Sequence

from gridaccord_base.errors import GridAccordError

_SHOWN_IDS = 5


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

"""The error for unusable grid data, and warnings about many elements."""

from gridaccord_base.errors import GridAccordError
from gridaccord_base.text import counted as counted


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

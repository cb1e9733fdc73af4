"""The options of all work that runs as tasks."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple


class TaskOptions(NamedTuple):
    """Where the tasks of a study run, and whether they continue in its folder. `say` gets their progress."""

    say: Callable[[str], None]
    address: str | None = None
    workers: int | None = None
    resume: bool = False

"""A task and its messages, which are the same in this process and on Ray."""

from __future__ import annotations

import os
import platform
from collections.abc import Callable, Generator, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from actors.cluster.sources import library_versions
from gridaccord_base.errors import ServiceError


@dataclass(frozen=True, slots=True)
class Crash:
    """Takes the place of the result of a task whose worker has crashed, or was lost, on every attempt."""

    reason: str
    remedy: str = "if memory is short, resume with fewer workers"


@dataclass(slots=True)
class Task:
    key: Any
    name: str
    function: Callable[..., object]
    arguments: tuple[object, ...]
    cpus: int = 1
    crashes: int = 0
    losses: int = 0
    node: str | None = None
    """The machine on which the task has begun."""


class Step(NamedTuple):
    work_done: float


def messages_of(returned: object) -> Iterator[object]:
    """Yield the steps of a task, if it is a generator, and then its result."""
    try:
        while isinstance(returned, Generator):
            yield Step(next(returned))
    except StopIteration as end:
        returned = end.value
    yield returned


def check_libraries(libraries: Mapping[str, str]) -> None:
    """Raise ServiceError if this machine has other versions of the libraries that results depend on."""
    here = library_versions()
    if others := [name for name in here if here[name] != libraries[name]]:
        problem = ", ".join(f"{name} {here[name]} instead of {libraries[name]}" for name in others)
        raise ServiceError(f"machine {platform.node()} has {problem}; install the same versions on every machine")


def usable_cores() -> int:
    """Return the number of cores on which this process may run."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1

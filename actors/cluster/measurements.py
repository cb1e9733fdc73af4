"""The file in which the nodes of an organization record their work during a run. It lies beside their log."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from pydantic import TypeAdapter, ValidationError

SUFFIX = ".measured"
"""The file has the name of the log, with this suffix."""


@dataclass(slots=True)
class ChainWork:
    """What has become final on a chain. `finality_s` has the times of the blocks that this node has built."""

    chain: str
    blocks: int = 0
    transactions: int = 0
    readings: int = 0
    finality_s: list[float] = field(default_factory=list)


class Sent(NamedTuple):
    """The messages of one kind that a node has sent."""

    chain: str | None
    kind: str
    messages: int
    size_bytes: int


class Usage(NamedTuple):
    """The CPU time of a process in a period, and its largest resident memory so far. A chain of it names it."""

    process: str
    cpu_s: float
    peak_bytes: int


@dataclass(frozen=True, slots=True)
class Period:
    """The work of a node between two times of its own clock, in seconds since 1970."""

    start_s: float
    end_s: float
    chains: list[ChainWork]
    sent: list[Sent]
    usage: Usage | None


_PERIOD = TypeAdapter(Period)


def append_period(file: Path, period: Period) -> None:
    """Add a line. It begins with its line break, so that it never joins a line that a crash has cut."""
    with file.open("ab", buffering=0) as stream:
        stream.write(b"\n" + _PERIOD.dump_json(period))


def read_periods(file: Path) -> Iterator[Period]:
    """Yield the periods of a file, except those that a crash has cut."""
    with file.open("rb") as stream:
        for line in stream:
            with suppress(ValidationError):
                yield _PERIOD.validate_json(line)

"""The events of a run, written to a file as they happen, one JSON object per line."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Self, TextIO

from coordinator.ledger.storage.files import ClosableFile
from coordinator.runtime import runtime
from gridaccord_base.json_text import json_text

Value = str | int | float | bool | None | Mapping[str, object] | list[object]


class Events(ClosableFile):
    """Appends each event to a file as soon as it happens. `listener` gets the kind and the fields of the event."""

    def __init__(self, path: Path, listener: Callable[[str, Mapping[str, Value]], None]) -> None:
        self._path = path
        self._listener = listener
        self._file: TextIO
        self._started = runtime().monotonic_s()

    def __enter__(self) -> Self:
        self._file = self._path.open("a", encoding="utf-8")
        return self

    def close(self) -> None:
        self._file.close()

    @property
    def elapsed_s(self) -> float:
        """Seconds since the run was started or resumed."""
        return runtime().monotonic_s() - self._started

    def add(self, kind: str, **fields: Value) -> None:
        """Write an event with the current time."""
        record = {"at": runtime().utc_now().isoformat(timespec="milliseconds"), "elapsed_s": round(self.elapsed_s, 3)}
        self._file.write(json_text({**record, "kind": kind, **fields}, ensure_ascii=False) + "\n")
        self._file.flush()
        self._listener(kind, fields)

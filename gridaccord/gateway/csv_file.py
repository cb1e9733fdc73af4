"""An adapter that uses CSV files. Another program appends the readings and picks up the set points."""

from __future__ import annotations

import csv
import os
import time
from pathlib import Path
from typing import Annotated

from pydantic import Field

from coordinator.node.setup.home import File, Strict
from gridaccord.gateway.adapter import DeviceError, Unit, register_wh

_TAIL_BYTES = 4096


class CsvSettings(Strict):
    """A CSV file with a header. `column` names the column with the register value, by default the last column."""

    file: File
    column: str = ""
    unit: Unit = "Wh"
    valid_s: Annotated[int, Field(ge=1)] = 60
    """The last line counts as stale if the file has not changed for this many seconds."""

    def connect(self, folder: Path) -> CsvFile:
        """Return the adapter. `folder` contains the configuration file."""
        return CsvFile(self, folder / self.file)


class CsvFile:
    """Reads the last line of a file, or adds a line with the time and the power."""

    def __init__(self, settings: CsvSettings, path: Path) -> None:
        self._settings = settings
        self._path = path

    def read(self) -> int:
        """Return the meter reading in Wh from the last complete line."""
        return register_wh(self.message(), self._settings.unit)

    def message(self) -> str:
        """Return the configured column of the last complete line, as text."""
        try:
            with self._path.open("rb") as stream:
                header = stream.readline()
                age_s = time.time() - os.fstat(stream.fileno()).st_mtime
                stream.seek(max(len(header), os.fstat(stream.fileno()).st_size - _TAIL_BYTES))
                lines = stream.read().rpartition(b"\n")[0].splitlines()
        except OSError as error:
            raise DeviceError(f"{self._path}: {error.strerror}") from None
        if not lines or age_s > self._settings.valid_s:
            raise DeviceError(f"{self._path}: no line was added in the last {self._settings.valid_s} s")
        names, values = csv.reader(line.decode(errors="replace") for line in (header, lines[-1]))
        column = self._settings.column or names[-1]
        if column not in names or len(values) != len(names):
            raise DeviceError(f"{self._path}: the last line has no column {column!r}")
        return values[names.index(column)]

    def write(self, power_w: int) -> None:
        """Add a line to the file."""
        try:
            with self._path.open("a", encoding="utf-8") as stream:
                if not stream.tell():
                    stream.write("time_s,power_w\n")
                stream.write(f"{int(time.time())},{power_w}\n")
        except OSError as error:
            raise DeviceError(f"{self._path}: {error.strerror}") from None

"""An adapter that uses CSV files. Another program appends the readings and picks up the set points."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field

from gridaccord.inputs.meter_files.log import Log, open_log
from gridaccord.inputs.meter_files.series import Kind, MeterFormat
from gridaccord.member.gateway.adapters.adapter import DeviceError, is_yes
from gridaccord_base.settings import File, Strict
from topology.errors import GridError
from topology.tables.text import DateOrder, DecimalMark


class CsvSettings(Strict):
    """A CSV file with a header. `column` names the column with the register value, by default the last column."""

    file: File
    """The file, to which another program appends rows."""
    column: str = ""
    """The column of values. By default it is the last one."""
    unit: Literal["Wh", "kWh", "MWh"] = "Wh"
    """The unit of the values."""
    valid_s: Annotated[int, Field(ge=1)] = 60
    """The newest row counts as stale if its time, or the last change of the file, is this many seconds ago."""
    kind: Kind | None = None
    """With `interval`, the register is the sum of all rows. By default, values must look like a register."""
    meter: str = ""
    """The meter whose rows to read, if the file has several."""
    meter_column: str | None = None
    """The column that names the meter."""
    time_column: str | None = None
    """The column of times, if the file has several."""
    time_zone: str | None = None
    """The zone of times without an offset. Without it, their age may be 14 hours off."""
    decimal: DecimalMark | None = None
    """The decimal mark."""
    date_order: DateOrder | None = None
    """Whether the day or the month is first in a date."""
    encoding: str | None = None
    """The code page of a file that is not in UTF-8."""

    def connect(self, folder: Path) -> CsvFile:
        """Return the adapter. `folder` contains the configuration file."""
        return CsvFile(self, folder / self.file)


class CsvFile:
    """Reads the newest row of a file, or adds a line with the time and a power, whose column is `written`."""

    def __init__(self, settings: CsvSettings, path: Path, written: str = "power_w") -> None:
        self._written = written
        self._settings = settings
        self._path = path
        options = settings.model_dump(exclude={"file", "valid_s", "meter"})
        self._form = MeterFormat(**options, how_to_set="in the gateway's settings, add {key}: {value}")

    def read(self) -> int:
        """Return the meter's current register in Wh."""
        with self._log() as log:
            return log.register_wh()

    def message(self) -> str:
        """Return the configured column of the newest complete row, as text."""
        with self._log() as log:
            return log.text()

    def level(self, unit: str) -> float:
        """Return the number in the newest complete row."""
        with self._log() as log:
            return log.number(unit)

    def is_in_service(self) -> bool:
        """Return the switch in the newest complete row."""
        return is_yes(self.message())

    @contextmanager
    def _log(self) -> Iterator[Log]:
        try:
            yield open_log(self._path, self._form, self._settings.meter, time.time(), self._settings.valid_s)
        except OSError as error:
            raise DeviceError(f"{self._path}: {error.strerror}") from None
        except GridError as error:
            # Line numbers are left out, because only the two ends of a long file are read.
            raise DeviceError(f"{self._path}: {error.problem}; {error.remedy}") from None

    def write(self, power_w: int) -> None:
        """Add a line to the file."""
        try:
            with self._path.open("a", encoding="utf-8") as stream:
                if not stream.tell():
                    stream.write(f"time_s,{self._written}\n")
                stream.write(f"{int(time.time())},{power_w}\n")
        except OSError as error:
            raise DeviceError(f"{self._path}: {error.strerror}") from None

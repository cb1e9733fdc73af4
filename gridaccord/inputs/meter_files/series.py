"""The options for reading a meter file, and the series that all formats are turned into."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.errors import GridError
from topology.tables.clock import Seconds
from topology.tables.text import DateOrder, DecimalMark, Notation

Kind = Literal["register", "interval"]
Direction = Literal["withdrawn", "injected"]
Unit = Literal["Wh", "kWh", "MWh", "W", "kW", "MW"]
Stamp = Literal["start", "end"]

WH_PER_UNIT = {"wh": 1, "kwh": 1000, "mwh": 1_000_000}
W_PER_UNIT = {"w": 1, "kw": 1000, "mw": 1_000_000}
SHARED = "shared"
VALUE_FIELDS = ("start_s", "end_s", "energy_wh", "estimated")
HIGHEST_WH = 10**15
_BINARY_ERROR_WH = 0.0005


@dataclass(frozen=True)
class MeterFormat:
    """What the user says about a file. None means that the file must show it."""

    kind: Kind | None = None
    unit: Unit | None = None
    """A unit of power means the mean power in each interval."""
    time_zone: str | None = None
    decimal: DecimalMark | None = None
    date_order: DateOrder | None = None
    encoding: str | None = None
    column: str | None = None
    """The only column of values to read, or the only suffix of a NEM12 file."""
    time_column: str | None = None
    meter_column: str | None = None
    interval_s: int | None = None
    stamp: Stamp | None = None
    """Whether the time of an interval value is the start or the end of its interval."""
    how_to_set: str = "give --{flag} {value}"
    clock_column: str | None = None
    """The column with the time of day, if `time_column` has only the date."""
    quality_column: str | None = None
    measured: str | None = None
    """Further qualities that mean a measured value, separated by commas."""
    direction: Direction | None = None
    """What a meter counts if the file does not say it. It is used when the series get their devices."""

    @property
    def notation(self) -> Notation:
        return Notation(self.decimal, self.date_order, self.time_zone, self.encoding, self.how_to_set)


@dataclass(frozen=True, eq=False)
class MeterSeries:
    """The values of one channel of a meter, in order of time. They may have gaps, but never overlap.

    `meter` is empty if the file names none. For a register, `start_s` equals `end_s`, and the values need not rise.
    """

    meter: str
    direction: Direction | None
    kind: Kind
    start_s: Seconds
    end_s: Seconds
    energy_wh: NDArray[np.int64]
    estimated: NDArray[np.bool_]
    channel: str = ""
    part_of: str | None = None
    """The name of the total, if this is one of several rates or channels that add up."""
    rate: str = ""
    """`day`, `night`, `shoulder` or a digit. `SHARED` is the part of a total that was traded within a community."""

    def only(self, rows: BoolArray | IntArray) -> MeterSeries:
        return replace(self, **{name: getattr(self, name)[rows] for name in VALUE_FIELDS})


class MeterFile(NamedTuple):
    series: tuple[MeterSeries, ...]
    warnings: tuple[Diagnostic, ...] = ()


class Channel(NamedTuple):
    meter: str
    name: str
    direction: Direction | None
    kind: Kind
    part_of: str | None = None
    rate: str = ""


class Values(NamedTuple):
    """Values in the order of their file. `places` tells the reader where each came from."""

    start_s: Seconds
    end_s: Seconds
    energy_wh: FloatArray
    estimated: NDArray[np.bool_]
    places: NDArray[np.int64]

    def only(self, chosen: NDArray[np.bool_] | NDArray[np.intp]) -> Values:
        return Values._make(column[chosen] for column in self)


def series_of(channel: Channel, values: Values, error: Callable[[int, str, str], GridError]) -> MeterSeries:
    """Sort the values of a channel, drop repetitions, and convert them to whole Wh.

    Raises the `error` for a place, a problem and a remedy.
    """
    values = values.only(np.lexsort((values.estimated, values.start_s)))
    same_time = (np.diff(values.start_s) == 0) & (np.diff(values.end_s) == 0)
    repeated = same_time & (np.diff(values.energy_wh) == 0)
    overlaps = (same_time | (values.start_s[1:] < values.end_s[:-1])) & ~repeated
    register_wh = values.energy_wh if channel.kind == "register" else values.energy_wh.cumsum()
    overlap_remedy = "keep one, or name their meters"
    if channel.kind == "register":
        overlap_remedy += ". For a new meter, keep one and give both values to `gridaccord readings exchange`"
    for wrong, problem, remedy in (
        (values.energy_wh < 0, "is negative", "give withdrawal and injection separately, both as positive values"),
        (~(register_wh < HIGHEST_WH), "is too large for a meter", "correct the value or its unit"),
        (np.append(False, overlaps), "contradicts or overlaps another one", overlap_remedy),
    ):
        for place in np.flatnonzero(wrong):
            time = datetime.fromtimestamp(values.start_s[place], UTC).isoformat()
            subject = f"the value of {channel.meter or channel.name!r} at {time}"
            raise error(int(values.places[place]), f"{subject} {problem}", remedy)
    start_s, end_s, energy_wh, estimated, _ = values.only(np.append(True, ~repeated))
    if channel.kind == "register":
        whole = whole_wh(energy_wh)
    else:
        # A fraction of a Wh is carried into the next interval, as a register would do.
        fractions_wh, wholes_wh = np.modf(energy_wh)
        whole = wholes_wh.astype(np.int64) + np.diff(whole_wh(fractions_wh.cumsum()), prepend=0)
    meter, name, direction, kind, part_of, rate = channel
    return MeterSeries(meter, direction, kind, start_s, end_s, whole, estimated, name, part_of, rate)


def whole_wh(energy_wh: FloatArray) -> NDArray[np.int64]:
    """Round down, but not by the error of binary fractions: 1.001 kWh is 1001 Wh."""
    return np.floor(energy_wh + _BINARY_ERROR_WH).astype(np.int64)

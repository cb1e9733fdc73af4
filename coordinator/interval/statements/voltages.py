"""The voltages that a schedule causes in a region's feeders, and the rows that priced them.

The numbers are those of `coordinator.market.voltages`. With the region's grid, anyone can check them in integers.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, ClassVar

from coordinator.consensus.errors import DecodeError
from coordinator.interval.statements.grids import TapPositions
from coordinator.ledger.formats.codec import Int64, Record, Size, Uint32

_MOST = 2**15
_ByBus = Annotated[tuple[Int64, ...], Size(2, _MOST)]


@dataclass(frozen=True, slots=True)
class PricedRow(Record):
    """A row with a shadow price or a violation."""

    bound: Uint32
    scale: Int64
    slopes: _ByBus
    limit_w: Int64
    shadow_price: Int64
    violation_w: Int64


@dataclass(frozen=True, slots=True)
class FeederVoltages(Record):
    """The real and the imaginary part of each bus's voltage, in 2**-48 pu. `bus` is the first one after the head.

    `notches` and `reactive_var` are the settings of the feeder's tap changers and inverters. If the feeder
    `holds_losses`, its rows have their slopes at held losses.
    """

    ADDED: ClassVar[int] = 3
    bus: str
    passes: Uint32
    real_pu: _ByBus
    imaginary_pu: _ByBus
    rows: Annotated[tuple[PricedRow, ...], Size(0, _MOST)]
    notches: Annotated[tuple[Int64, ...], Size(0, _MOST)] = ()
    reactive_var: Annotated[tuple[Int64, ...], Size(0, _MOST)] = ()
    holds_losses: bool = False

    def check(self) -> None:
        """Raise DecodeError unless all lists cover the same buses."""
        if len({len(self.real_pu), len(self.imaginary_pu), *(len(row.slopes) for row in self.rows)}) != 1:
            raise DecodeError("the lists about a feeder differ in length")


@dataclass(frozen=True, slots=True)
class ScheduledVoltages(Record):
    """The feeders of a region. `taps` has the positions at which the next interval begins."""

    ADDED: ClassVar[int] = 1
    MAGIC: ClassVar[bytes] = b"\xffV"
    feeders: Annotated[tuple[FeederVoltages, ...], Size(1, _MOST)]
    taps: TapPositions = ()

"""Keeps the registers of the last few times in memory, so that a bill need not read them back from the ledger."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import compress, filterfalse
from sys import intern

import numpy as np

from coordinator.interval.metering.energy import RegistersWh
from coordinator.ledger.formats.column_arrays import ColumnArrays
from topology.arrays import IntArray

_TIMES_KEPT = 3
"""A bill needs both ends of its interval. The readings of the next interval may have arrived already."""


class RecentRegisters:
    """Returns what `stored_wh` would. This needs the readings of every new block, in their order."""

    def __init__(self, stored_wh: RegistersWh) -> None:
        self._stored_wh = stored_wh
        self._parts: dict[int, list[tuple[list[str], IntArray]]] = {}
        """For each time, the devices and registers of each batch. A later batch corrects an earlier one."""

    def add(self, columns: ColumnArrays) -> None:
        """Add the readings of a final batch."""
        readings, devices = columns.readings(), columns.reading_devices()
        ends_s = readings.end_s
        kept_s = sorted({*self._parts, *np.unique(ends_s).tolist()})[-_TIMES_KEPT:]
        self._parts = {at_s: self._parts.get(at_s, []) for at_s in kept_s}
        for at_s, parts in self._parts.items():
            if (is_then := ends_s == at_s).any():
                parts.append((list(map(intern, compress(devices, is_then.tolist()))), readings.register_wh[is_then]))

    def registers_wh(self, devices: Sequence[str], at_s: int) -> Mapping[str, int]:
        """Return the register of each of these devices that has a reading at a time."""
        known: dict[str, int] = {}
        for names, registers_wh in self._parts.get(at_s, ()):
            known.update(zip(names, registers_wh.tolist(), strict=True))
        found = {name: known[name] for name in devices if name in known}
        if others := list(filterfalse(found.__contains__, devices)):
            found.update(self._stored_wh(others, at_s))
        return found

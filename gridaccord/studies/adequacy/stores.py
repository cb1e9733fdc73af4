"""The levels of stores. A store charges as soon as it can, and discharges only to avoid a shortage."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np

from actors.fleet.plan import MILLION
from gridaccord.scenario.case_plan import StoreSite
from topology.arrays import FloatArray, IntArray


class Room(NamedTuple):
    """The whole watts that each store can take and give in an interval, and how long it would last at full power."""

    charge_w: FloatArray
    discharge_w: FloatArray
    lasts_h: FloatArray


class Stores:
    """All stores in a weather year, in the order of their names. Tables have a row for each interval.

    The usual course is that of a year in which the grid can always charge them, and never needs them.
    """

    def __init__(
        self, sites: Sequence[StoreSite], bus_position: Mapping[str, int], numbers: range, interval_h: float
    ) -> None:
        """`numbers` are the intervals of the year, among those for which the stores are described."""
        sites = sorted(sites, key=lambda site: site.store.name)
        limits = [site.store.limits_in(number) for number in numbers for site in sites]
        physics = [site.store.physics_in(number) for number in numbers for site in sites]

        def table(records: Sequence[object], field: str) -> FloatArray:
            values = [getattr(record, field) for record in records]
            return np.array(values, dtype=np.float64).reshape(len(numbers), len(sites))

        self.bus: IntArray = np.array([bus_position[site.bus] for site in sites], dtype=np.int64)
        self.solar_w = table(limits, "solar_w")
        self._interval_h = interval_h
        self._charge_w = table(limits, "charge_w")
        self._discharge_w = table(limits, "discharge_w")
        self._inflow_wh = -table(limits, "used_wh")
        self._least_wh = table(limits, "least_wh")
        self._capacity_wh = table(physics, "capacity_wh")
        self._kept = table(physics, "kept_ppm") / MILLION
        self._gained_wh_per_w = interval_h * table(physics, "charge_ppm").clip(1) / MILLION
        self._spent_wh_per_w = interval_h * MILLION / table(physics, "discharge_ppm").clip(1)
        self.usual_charge_w = np.zeros_like(self._charge_w)
        self.usual_level_wh = np.zeros((len(numbers) + 1, len(sites)))
        """The levels as each interval begins, and at the end."""
        self.usual_level_wh[0] = [site.store.stored_wh for site in sites]
        for number in range(len(numbers)) if sites else ():
            level_wh = self.usual_level_wh[number]
            self.usual_charge_w[number] = self.room(number, level_wh).charge_w
            self.usual_level_wh[number + 1] = self.level_after(number, level_wh, self.usual_charge_w[number])

    def room(self, number: int, level_wh: FloatArray) -> Room:
        """Return the powers that are possible in an interval that begins with these levels."""
        idle_wh = self._idle_level_wh(number, level_wh)
        filling_w = np.ceil(np.maximum(self._capacity_wh[number] - idle_wh, 0) / self._gained_wh_per_w[number])
        emptying_w = np.floor(np.maximum(idle_wh - self._least_wh[number], 0) / self._spent_wh_per_w[number])
        return Room(
            np.minimum(filling_w, self._charge_w[number]),
            np.minimum(emptying_w, self._discharge_w[number]),
            self._interval_h * emptying_w / np.maximum(self._discharge_w[number], 1),
        )

    def level_after(self, number: int, level_wh: FloatArray, taken_w: FloatArray) -> FloatArray:
        """Return the levels at the end of an interval. Negative power is discharged, and a full store spills."""
        change_wh = taken_w * np.where(taken_w > 0, self._gained_wh_per_w[number], self._spent_wh_per_w[number])
        return np.asarray(np.minimum(self._idle_level_wh(number, level_wh) + change_wh, self._capacity_wh[number]))

    def _idle_level_wh(self, number: int, level_wh: FloatArray) -> FloatArray:
        return np.asarray(level_wh * self._kept[number] + self._inflow_wh[number])

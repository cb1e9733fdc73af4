"""Shows the simulated devices as SunSpec registers, as a gateway finds them in real ones."""

from __future__ import annotations

import time
from typing import Any

from sunspec2.device import Model

from .physics import BATTERY, BATTERY_WH, ENGINE, HARBOUR, HYDRO, RATED_W, SOLAR, SQUARE, Grid

FIRST_REGISTER = 40_000
_RUNNING = 3
_FAULT = 6
DEVICES = {
    1: HYDRO,
    2: "upland/tie-north",
    11: SQUARE,
    12: ENGINE,
    13: "town/tie-north",
    14: "town/tie-south",
    21: HARBOUR,
    22: SOLAR,
    23: BATTERY,
    24: "coast/tie-south",
}
"""The device behind each `device_id` of the gateways' files."""


class Device:
    """The registers of one device. Model 701 measures, 702 has the rating, 704 controls, and 713 has the level."""

    def __init__(self, grid: Grid, name: str) -> None:
        self._grid = grid
        self._name = name
        self._points: dict[str, tuple[slice, Any]] = {}
        self.memory = bytearray(b"SunS")
        self._add_model(701, W_SF=3, TotWh_SF=0, W=0, TotWhInj=0, TotWhAbs=0, InvSt=_RUNNING)
        if name == BATTERY:
            self._add_model(704, WSet_SF=0, WSet=0, WSetEna=0, WSetMod=0)
            self._add_model(713, Pct_SF=-2, SoC=0)
        elif name in RATED_W:
            self._add_model(702, W_SF=3, WMax=RATED_W[name] // 1000)
            self._add_model(704, WMaxLimPct_SF=-2, WMaxLimPct=0, WMaxLimPctEna=0)
        self.memory += b"\xff\xff\x00\x00"

    def _add_model(self, number: int, **values: int) -> None:
        """Add a model that implements only these points."""
        model = Model(number)
        model.L.value = len(model.get_mb()) // 2 - 2
        for name, value in values.items():
            point = model.points[name]
            point.value = value
            start = len(self.memory) + 2 * point.offset
            self._points[name] = slice(start, start + 2 * point.len), point.info
        self.memory += model.get_mb()

    def _get(self, point: str) -> int:
        place, codec = self._points[point]
        return int(codec.data_to(self.memory[place]))

    def _set(self, point: str, value: float) -> None:
        place, codec = self._points[point]
        self.memory[place] = codec.to_data(round(value))

    def read(self, address: int, count: int) -> bytes:
        """Return two bytes for each register."""
        grid = self._grid
        grid.advance(time.time())
        self._set("W", grid.powers_w()[self._name] / 1000)
        self._set("TotWhInj", grid.injected_wh[self._name])
        self._set("TotWhAbs", grid.withdrawn_wh[self._name])
        self._set("InvSt", _FAULT if self._name == ENGINE and grid.has_engine_failed else _RUNNING)
        if self._name == BATTERY:
            self._set("SoC", 10_000 * grid.level_wh / BATTERY_WH)
        start = 2 * (address - FIRST_REGISTER)
        return bytes(self.memory[start : start + 2 * count])

    def write(self, address: int, data: bytes) -> None:
        """Write registers, and follow the set point that they give."""
        self._grid.advance(time.time())
        start = 2 * (address - FIRST_REGISTER)
        self.memory[start : start + len(data)] = data
        if self._name == BATTERY:
            self._grid.set_points_w[BATTERY] = self._get("WSet")
        elif self._name in RATED_W:
            self._grid.set_points_w[self._name] = RATED_W[self._name] * self._get("WMaxLimPct") / 10_000

"""The example's grid for intervals of a whole day."""

from __future__ import annotations

from examples.unattended.physics import DAY_S, SQUARE, Grid

NOON_S = DAY_S // 2
REGISTER_END_WH = 10**11
_ROOM_WH = 15_000_000
"""The town's register has eight digits of kWh, and reaches its end on the first day."""


class NoonGrid(Grid):
    """Keeps the weather of each noon for a day, so that the sun fills a tie-line. It also notes all set points."""

    def __init__(self, now_s: float) -> None:
        super().__init__(now_s, DAY_S)
        self.withdrawn_wh[SQUARE] = REGISTER_END_WH - _ROOM_WH
        self.rolls_over = False
        self.changes_w: dict[tuple[int, str], float] = {}
        """Each new set point, by its second and its device."""
        self._noted_w = dict(self.set_points_w)

    @property
    def _step_start_s(self) -> int:
        return int(self.now_s) - (int(self.now_s) - NOON_S) % DAY_S

    def advance(self, until_s: float) -> None:
        for device, power_w in self.set_points_w.items() - self._noted_w.items():
            self.changes_w[int(self.now_s), device] = power_w
        self._noted_w = dict(self.set_points_w)
        super().advance(until_s)
        if self.rolls_over:
            self.withdrawn_wh[SQUARE] %= REGISTER_END_WH

"""The power that flows in the example's grid, whatever its computers do. Injection is positive.

Loads draw what they need. The engine, the battery and the solar park follow their last set points as far as they can.
The hydro plant holds the frequency, so it gives the rest. If there is too much power, the others give way.
"""

from __future__ import annotations

import math
from functools import cache
from random import Random

HOUR_S = 3600
DAY_S = 24 * HOUR_S
HYDRO = "unit-hydro"
ENGINE = "unit-engine"
SOLAR = "unit-solar"
BATTERY = "storage-battery"
SQUARE = "load-square"
HARBOUR = "load-harbour"
RATED_W = {HYDRO: 4_000_000, ENGINE: 1_000_000, SOLAR: 2_000_000, BATTERY: 200_000}
ENGINE_MINIMUM_W = 300_000
BATTERY_WH = 800_000
_CHARGE_EFFICIENCY = 0.9
_TOWN_KW = (
    *(700, 650, 620, 610, 640, 750, 950, 1200, 1300, 1250, 1200, 1220),
    *(1260, 1210, 1180, 1240, 1450, 1900, 2250, 2300, 2000, 1550, 1100, 850),
)


@cache
def weather_w(time_s: int) -> dict[str, int]:
    """Return the loads and the available solar power at a Unix time. Each day differs."""
    day, hour_of_day = divmod(time_s // HOUR_S, 24)
    chance = Random(day)
    town_kw = _TOWN_KW[hour_of_day] * chance.uniform(0.9, 1.1)
    sun_kw = 2000 * chance.uniform(0.3, 1.0) * max(0.0, math.sin(math.pi * (hour_of_day - 5.5) / 13))
    return {SQUARE: -1000 * round(town_kw), HARBOUR: -1000 * round(100 + town_kw / 10), SOLAR: 1000 * round(sun_kw)}


class Grid:
    """The devices and their meters. The meter `REGION/tie-LINE` counts what a tie-line injects into a region."""

    def __init__(self, now_s: float, weather_step_s: int = HOUR_S, weather_ahead_s: int = 0) -> None:
        """The weather is that of a time `weather_ahead_s` after the clock's."""
        self.weather_step_s = weather_step_s
        self.weather_ahead_s = weather_ahead_s
        self.now_s = now_s
        self.set_points_w = dict.fromkeys(RATED_W, 0.0)
        self.level_wh = BATTERY_WH / 2
        self.has_engine_failed = False
        self.load_factors = {SQUARE: 1.0, HARBOUR: 1.0}
        """Each load draws this multiple of its forecast."""
        self.injected_wh = dict.fromkeys(self.powers_w(), 0.0)
        self.withdrawn_wh = dict.fromkeys(self.powers_w(), 0.0)

    @property
    def _step_start_s(self) -> int:
        return int(self.now_s) - (int(self.now_s) + self.weather_ahead_s) % self.weather_step_s

    def powers_w(self) -> dict[str, float]:
        """Return the present power at each meter."""
        wanted_w = self.set_points_w
        powers_w: dict[str, float] = dict(weather_w(self._step_start_s + self.weather_ahead_s))
        for name, factor in self.load_factors.items():
            powers_w[name] *= factor
        powers_w[SOLAR] = min(powers_w[SOLAR], wanted_w[SOLAR])
        powers_w[ENGINE] = 0 if self.has_engine_failed or wanted_w[ENGINE] < ENGINE_MINIMUM_W else wanted_w[ENGINE]
        powers_w[BATTERY] = wanted_w[BATTERY] if self._battery_lasts_s(wanted_w[BATTERY]) > 0.001 else 0
        for name in (SOLAR, BATTERY, ENGINE):
            powers_w[name] -= max(0, min(powers_w[name], sum(powers_w.values())))
        powers_w[HYDRO] = -sum(powers_w.values())
        coast_w = powers_w[SOLAR] + powers_w[BATTERY] + powers_w[HARBOUR]
        north_w = {"upland/tie-north": -powers_w[HYDRO], "town/tie-north": powers_w[HYDRO]}
        return powers_w | north_w | {"coast/tie-south": -coast_w, "town/tie-south": coast_w}

    def advance(self, until_s: float) -> None:
        """Let the meters count up to a time."""
        while self.now_s < until_s:
            powers_w = self.powers_w()
            next_step_s = self._step_start_s + self.weather_step_s
            end_s = min(until_s, next_step_s, self.now_s + self._battery_lasts_s(powers_w[BATTERY]))
            hours = (end_s - self.now_s) / HOUR_S
            for name, power_w in powers_w.items():
                (self.injected_wh if power_w > 0 else self.withdrawn_wh)[name] += abs(power_w) * hours
            self.level_wh -= powers_w[BATTERY] * hours * (_CHARGE_EFFICIENCY if powers_w[BATTERY] < 0 else 1)
            self.now_s = end_s

    def _battery_lasts_s(self, power_w: float) -> float:
        room_wh = self.level_wh if power_w > 0 else (BATTERY_WH - self.level_wh) / _CHARGE_EFFICIENCY
        return HOUR_S * room_wh / abs(power_w) if power_w else math.inf

"""Writes what the operators would prepare: the consortium's file, the grid, the gateways' files and the forecasts."""

from __future__ import annotations

import shutil
from datetime import UTC, datetime
from pathlib import Path

import yaml

from .physics import DAY_S, HARBOUR, HOUR_S, SOLAR, SQUARE, weather_w

REGIONS = ("upland", "town", "coast")
ORGANIZATIONS = (*REGIONS, "exchange")
FORECASTS = {SQUARE: "demand:square", HARBOUR: "demand:harbour", SOLAR: "available:solar"}
"""The resources with a forecast, and their columns in the grid's series."""
START_S = 75
"""The time that the programs get to start and to plan, before the market opens."""
_FORECAST_DAYS = 30
_FIRST_WEATHER_S = int(datetime(2025, 6, 2, 2, tzinfo=UTC).timestamp())
"""The market opens with the weather of this hour, so that the README can say what the first bills will be."""
_EXAMPLE = Path(__file__).parent


def iso_time(time_s: float) -> str:
    return datetime.fromtimestamp(int(time_s), UTC).isoformat()


def copy_settings(folder: Path, opens_s: int) -> None:
    """Copy the grid and the settings, for a market that opens at this time."""
    shutil.copytree(_EXAMPLE / "grid", folder / "grid", dirs_exist_ok=True)
    for file in _EXAMPLE.glob("*.yaml"):
        text = file.read_text(encoding="utf-8").replace("$OPENS", iso_time(opens_s))
        (folder / file.name).write_text(text, encoding="utf-8")


def weather_ahead_s(folder: Path) -> int:
    """Return how far the weather of a folder's consortium is ahead of the clock."""
    opens: datetime = yaml.safe_load((folder / "consortium.yaml").read_text(encoding="utf-8"))["intervals"]["opens"]
    return _FIRST_WEATHER_S - int(opens.timestamp())


def write_forecast(folder: Path, resource: str, times_s: range, ahead_s: int = 0) -> None:
    """Write the forecast from which a gateway offers a resource. The weather is `ahead_s` ahead of the clock."""
    rows = ["time,power_w\n", *(f"{iso_time(at_s)},{weather_w(at_s + ahead_s)[resource]}\n" for at_s in times_s)]
    (folder / "forecasts").mkdir(exist_ok=True)
    (folder / "forecasts" / f"{resource}.csv").write_text("".join(rows), encoding="utf-8")


def write_forecasts(folder: Path, times_s: range, ahead_s: int = 0) -> None:
    """Write the forecasts for the offers, and the same values for the plans."""
    rows = [["time", *FORECASTS.values()]]
    for time_s in times_s:
        rows.append([iso_time(time_s), *(str(abs(weather_w(time_s + ahead_s)[name]) / 1e6) for name in FORECASTS)])
    (folder / "grid" / "series.csv").write_text("".join(",".join(row) + "\n" for row in rows), encoding="utf-8")
    for resource in FORECASTS:
        write_forecast(folder, resource, times_s, ahead_s)


def renew_forecasts(folder: Path, now_s: int) -> None:
    """Write hourly forecasts for the next weeks."""
    ahead_s = weather_ahead_s(folder)
    hour_s = now_s - (now_s + ahead_s) % HOUR_S
    write_forecasts(folder, range(hour_s, hour_s + _FORECAST_DAYS * DAY_S, HOUR_S), ahead_s)

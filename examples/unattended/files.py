"""Writes what the operators would prepare: the consortium's file, the grid, the gateways' files and the forecasts."""

from __future__ import annotations

import shutil
from datetime import UTC, datetime
from pathlib import Path

from .physics import HARBOUR, SOLAR, SQUARE, weather_w

REGIONS = ("upland", "town", "coast")
ORGANIZATIONS = (*REGIONS, "exchange")
FORECASTS = {SQUARE: "demand:square", HARBOUR: "demand:harbour", SOLAR: "available:solar"}
"""The resources with a forecast, and their columns in the grid's series."""
_EXAMPLE = Path(__file__).parent


def iso_time(time_s: float) -> str:
    return datetime.fromtimestamp(int(time_s), UTC).isoformat()


def copy_settings(folder: Path, opens_s: int) -> None:
    """Copy the grid and the settings, for a market that opens at this time."""
    shutil.copytree(_EXAMPLE / "grid", folder / "grid", dirs_exist_ok=True)
    for file in _EXAMPLE.glob("*.yaml"):
        text = file.read_text(encoding="utf-8").replace("$OPENS", iso_time(opens_s))
        (folder / file.name).write_text(text, encoding="utf-8")


def write_forecast(folder: Path, resource: str, times_s: range) -> None:
    """Write the forecast from which a gateway offers a resource."""
    rows = ["time,power_w\n", *(f"{iso_time(time_s)},{weather_w(time_s)[resource]}\n" for time_s in times_s)]
    (folder / "forecasts").mkdir(exist_ok=True)
    (folder / "forecasts" / f"{resource}.csv").write_text("".join(rows), encoding="utf-8")


def write_forecasts(folder: Path, times_s: range) -> None:
    """Write the forecasts for the offers, and the same values for the plans."""
    rows = [["time", *FORECASTS.values()]]
    for time_s in times_s:
        rows.append([iso_time(time_s), *(str(abs(weather_w(time_s)[name]) / 1e6) for name in FORECASTS)])
    (folder / "grid" / "series.csv").write_text("".join(",".join(row) + "\n" for row in rows), encoding="utf-8")
    for resource in FORECASTS:
        write_forecast(folder, resource, times_s)

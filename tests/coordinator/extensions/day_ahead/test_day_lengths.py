"""`gridaccord plan` follows local midnight when the clocks change."""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.member.daily_plans.forecast import Forecast
from tests.gridaccord.simulation.stages import two_areas


@pytest.mark.parametrize(
    ("start", "hours", "count"),
    [("2025-03-30", None, 23), ("2025-10-26", None, 25), ("2025-10-26", 24, 24), ("2025-10-25 12:00", None, 24)],
)
def test_a_day_from_midnight_ends_at_midnight(start, hours, count):
    frames = two_areas({"gas": ("north", 1, 9, 20)}, {"demand:north": [5] * 312})
    frames["series"].index = pd.date_range(start, periods=312, freq="5min", tz="Europe/Berlin")
    forecast = Forecast(ga.Study(frames).case, "forecast")
    day = forecast.day_from(frames["series"].index[0].isoformat(), hours)
    assert len(forecast.numbers(day)) == 12 * count

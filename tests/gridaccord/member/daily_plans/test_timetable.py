"""The days of the section `plan`, and the settings that it refuses."""

from datetime import datetime
from types import SimpleNamespace

import pytest

from gridaccord.member.daily_plans.timetable import PlanSettings, Timetable
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings


def timetable(folder, keys):
    (folder / "plan.yaml").write_text(f"{{forecast: case, {keys}}}", encoding="utf-8")
    market = SimpleNamespace(opens_s=0, duration_s=3600, gate_closure_s=900)
    table = Timetable(read_settings(folder / "plan.yaml", PlanSettings), market)
    table.check(table.day_at(2 * 10**9))
    return table


@pytest.mark.parametrize(
    ("start", "hours", "due"),
    [
        ("2030-03-31T00:00+01:00", 23, "2030-03-30T02:30+01:00"),
        ("2030-04-01T00:00+02:00", 24, "2030-03-31T03:30+02:00"),
        ("2030-10-27T00:00+02:00", 25, "2030-10-26T02:30+02:00"),
        ("2030-10-28T00:00+01:00", 24, "2030-10-27T02:30+02:00"),
    ],
)
def test_days_and_their_planning_follow_the_local_clock(tmp_path, start, hours, due):
    table = timetable(tmp_path, "time_zone: Europe/Berlin, at: '2:30'")
    start_s, due_s = (round(datetime.fromisoformat(time).timestamp()) for time in (start, due))
    day = table.day_at(start_s + hours * 3600 - 1)
    assert (day.start_s, day.duration_s, table.due_s(day)) == (start_s, hours * 3600, due_s)


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("time_zone: Berlin, at: '12:00'", "not a time zone"),
        ("time_zone: UTC, at: 720", "in quotes"),
        ("time_zone: UTC, at: '23:50'", "closes at 23:45"),
        ("time_zone: Asia/Kolkata, at: '12:00'", "do not consist of the market's intervals"),
        ("at: '12:00', day_s: 3600, lead_s: 60", "or else"),
        ("day_s: 5400, lead_s: 60", "plan.day_s"),
        ("day_s: 3600, lead_s: 3601", "longer than a day"),
    ],
)
def test_impossible_settings_are_named(tmp_path, keys, message):
    with pytest.raises(ConfigurationError, match=message):
        timetable(tmp_path, keys)

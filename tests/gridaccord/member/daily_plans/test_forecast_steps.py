"""A plan keeps the steps of its forecast if they fit the day and the market. Otherwise, it has the market's."""

import pytest

from coordinator.interval.statements.topics import Interval
from gridaccord.member.daily_plans.forecast import Forecast
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.member.daily_plans.support import FILES, at, series, write
from topology.case_files import read_case


def hourly(tmp_path, files=None, *, is_priced=True):
    return Forecast(read_case(write(tmp_path, FILES | (files or series([1, 2, 4, 8])))), "case", is_priced)


@pytest.mark.parametrize(
    ("from_h", "until_h", "length_s", "is_priced", "demand_mw"),
    [
        pytest.param(1, 3, 900, True, [2, 4], id="steps that fit"),
        pytest.param(1, 3, 1800, False, [2, 2, 4, 4], id="without prices"),
        pytest.param(0.25, 0.75, 900, True, [1, 1], id="a day within a row"),
        pytest.param(0.75, 1.5, 900, True, [1, 2, 2], id="a day across the hour"),
        pytest.param(0.5, 2.5, 3600, True, [1.5, 3], id="hours in India"),
        pytest.param(0.5, 2.5, 900, True, [1.5, 3], id="hours like those of a neighbour with local ones"),
        pytest.param(0.25, 2.25, 3600, True, [1.25, 2.5], id="hours in Nepal"),
        pytest.param(0, 4, 7200, True, [1.5, 6], id="a finer forecast"),
    ],
)
def test_each_interval_gets_the_mean_of_the_forecast(tmp_path, from_h, until_h, length_s, is_priced, demand_mw):
    day = Interval(at(from_h), at(until_h) - at(from_h))
    fitted = hourly(tmp_path, is_priced=is_priced).fitted(day, length_s)
    assert [fitted.intervals[number].demand_mw["square"] for number in fitted.numbers(day)] == demand_mw


def test_a_switch_keeps_its_longer_state(tmp_path):
    rows = zip(series([1, 1, 1])["series.csv"].splitlines(), ["unit_in_service:engine", 1, 0, 1], strict=True)
    forecast = hourly(tmp_path, {"series.csv": "".join(f"{row},{state}\n" for row, state in rows)})
    fitted = forecast.fitted(Interval(at(0.25), 7200), 3600)
    assert [timed.changes["unit_in_service", "engine"] for timed in fitted.intervals] == [1, 0]


def test_no_value_is_invented_after_the_forecast(tmp_path):
    day = Interval(at(2.5), 7200)
    with pytest.raises(ConfigurationError, match=r"do not cover 2 hours from 2030-03-30T02:30:00\+01:00"):
        hourly(tmp_path).fitted(day, 3600).numbers(day)


def test_too_many_intervals_are_refused_with_the_remedy(tmp_path):
    day = Interval(at(0), 3 * 3600)
    with pytest.raises(ConfigurationError, match=r"360 intervals, and a plan at most 300; .* add --day-ahead"):
        hourly(tmp_path, is_priced=False).fitted(day, 30).numbers(day)


def test_a_day_begins_at_the_time_that_its_forecast_writes(tmp_path):
    forecast = hourly(tmp_path, {"series.csv": series([1, 2])["series.csv"].replace(":00:00+", ":00+")})
    assert forecast.written_time(at(1)) == "2030-03-30T01:00+01:00"
    assert forecast.written_time(at(0.5)) == "2030-03-30T00:30:00+01:00"


def test_the_command_takes_a_start_within_a_row(tmp_path):
    assert hourly(tmp_path).day_from("2030-03-30T05:00+05:30", 2) == Interval(at(0.5), 7200)

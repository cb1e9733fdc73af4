"""A feeder's profiles keep their time of day and their dates, in any year and across changes of the clocks."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.scenario.feeder_keys import AttachedFeeder
from gridaccord.scenario.feeder_profiles import Calendar, Profiles
from gridaccord.scenario.feeders import with_feeders
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.scenario.test_feeders import lane, town
from topology.csv_folder import write_csv_folder
from topology.series import DURATION, Series

BERLIN = ZoneInfo("Europe/Berlin")
DENVER = ZoneInfo("America/Denver")
HOUSE = ("demand", "house")
DAY = list(range(24))


def moments(first, end, zone, hours=1):
    """Return the starts of steps of equal length, from one local time to another."""
    first_s, end_s = (int(datetime.fromisoformat(text).replace(tzinfo=zone).timestamp()) for text in (first, end))
    return [datetime.fromtimestamp(start_s, zone) for start_s in range(first_s, end_s, round(3600 * hours))]


def series(starts, value_of=lambda start: start.hour, key=HOUSE):
    values = np.array([value_of(start) for start in starts], dtype=float)
    return Series(tuple(start.isoformat() for start in starts), {key: values})


def month_and_day(start):
    return 100 * start.month + start.day


def entry_with(**keys):
    return AttachedFeeder(case=Path("lane").absolute(), buses=("a",), **keys)


def demand(file, case_starts, delay_h=0, **keys):
    calendar = Calendar(file, series(case_starts), entry_with(shift_h=abs(delay_h), **keys), "feeders[0]")
    return Profiles(calendar.cut(file), calendar).columns(round(3600 * delay_h))[HOUSE].tolist()


YEAR = moments("2016-01-01", "2017-01-01", BERLIN)
"""Its clocks change on 27 March and on 30 October. Those of 2031 change on 30 March and on 26 October."""
HOURS = series(YEAR)
DATES = series(YEAR, month_and_day)


@pytest.mark.parametrize(
    ("day", "expected"),
    [
        pytest.param("03-27", [0, 1, 3, *DAY[3:]], id="the file skips an hour"),
        pytest.param("03-28", DAY, id="only the file has summer time"),
        pytest.param("03-30", [0, 1, *DAY[3:]], id="the case skips an hour"),
        pytest.param("10-26", [0, 1, 2, *DAY[2:]], id="the case repeats an hour"),
        pytest.param("10-30", DAY, id="the file repeats an hour"),
        pytest.param("10-31", DAY, id="both have changed"),
    ],
)
@pytest.mark.parametrize("days_before", [0, 6])
def test_each_day_keeps_its_local_hours(day, expected, days_before):
    midnight = datetime.fromisoformat(f"2031-{day}")
    starts = moments(str(midnight - timedelta(days_before)), str(midnight + timedelta(1)), BERLIN)
    assert demand(HOURS, starts)[-len(expected) :] == expected


@pytest.mark.parametrize("year", [2016, 2031])
def test_two_local_clocks_show_the_same_hour_in_any_year(year):
    starts = moments(f"{year}-10-20", f"{year}-11-10", DENVER)
    assert demand(HOURS, starts) == [start.hour for start in starts]


@pytest.mark.parametrize("first", ["2016-03-26", "2016-10-29"])
@pytest.mark.parametrize("hours", [1, 3])
def test_a_case_on_the_clock_of_the_file_keeps_every_instant(first, hours):
    starts = moments(first, str(datetime.fromisoformat(first) + timedelta(3)), BERLIN, hours)
    means_h = [start.timestamp() / 3600 + (hours - 1) / 2 for start in starts]
    assert demand(series(YEAR, lambda start: start.timestamp() / 3600), starts) == means_h


@pytest.mark.parametrize("year", [2016, 2019])
@pytest.mark.parametrize(("file_zone", "case_zone"), [(BERLIN, UTC), (DENVER, UTC), (UTC, BERLIN), (UTC, UTC)])
def test_utc_on_either_side_keeps_the_hours_of_utc(year, file_zone, case_zone):
    file = series(moments("2016-03-01", "2016-04-10", file_zone), lambda start: start.astimezone(UTC).hour)
    starts = moments(f"{year}-03-10", f"{year}-04-03", case_zone)
    assert demand(file, starts) == [start.astimezone(UTC).hour for start in starts]


@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize("year", [2016, 2019])
def test_roofs_produce_in_the_sunny_hours_of_a_case_in_utc(tmp_path, year):
    """Power is free from 10 to 12 UTC, when the roof produces too. So it saves nothing of 10.01 MW in 22 hours."""
    days = moments("2016-06-01", "2016-06-04", BERLIN)
    roof = series(days, lambda start: 0.2 * (start.hour in (12, 13)), ("available", "roof"))
    write_csv_folder(replace(lane(), series=roof), tmp_path / "lane")
    starts = moments(f"{year}-06-02", f"{year}-06-03", UTC)
    price = series(starts, lambda start: 0 if start.hour in (10, 11) else 50, ("marginal_cost", "gas"))
    write_csv_folder(replace(town(), series=price), tmp_path / "town")
    study = ga.Study(tmp_path / "town", feeders=[{"case": tmp_path / "lane", "buses": ["a"]}])
    assert np.flatnonzero(study.case.table.columns["available", "lane-001-roof"]).tolist() == [10, 11]
    assert study.simulate().totals["total_cost"] == pytest.approx(22 * 10.01 * 50)
    assert ("at the same time of day in UTC" in "".join(study.case.diagnostics)) == (year != 2016)


@pytest.mark.parametrize(
    ("file_year", "case_year", "expected"),
    [(2016, 2031, [228, 301]), (2016, 2032, [228, 229, 301]), (2015, 2032, [228, 228, 301])],
)
def test_a_leap_day_moves_no_other_date(file_year, case_year, expected):
    file = series(moments(f"{file_year}-02-01", f"{file_year}-03-10", BERLIN), month_and_day)
    assert demand(file, moments(f"{case_year}-02-28", f"{case_year}-03-02", BERLIN))[::24] == expected


def test_the_days_follow_each_other_from_a_chosen_day_on():
    starts = moments("2031-07-01", "2031-07-04", BERLIN)
    assert demand(DATES, starts, day="2016-02-28")[::24] == [228, 229, 301]
    assert demand(HOURS, starts, day="2016-10-29") == 3 * DAY


def test_a_year_of_profiles_goes_on_with_its_first_day():
    assert demand(DATES, moments("2030-12-31", "2031-01-02", BERLIN)) == 24 * [1231] + 24 * [101]
    assert demand(DATES, moments("2030-12-31", "2031-01-01", UTC)) == 23 * [1231] + [101]
    assert demand(DATES, moments("2031-01-01", "2031-01-02", BERLIN), delay_h=1) == [1231] + 23 * [101]


def test_a_file_of_several_years_gives_the_nearest():
    file = series(moments("2015-01-01", "2018-01-01", UTC, 24), lambda start: start.year)
    found = [demand(file, moments(f"{year}-05-01", f"{year}-05-02", UTC))[0] for year in (2010, 2016, 2030)]
    assert found == [2015, 2016, 2017]


def test_a_gap_in_the_year_of_the_case_is_not_filled_from_another_year():
    starts = [start for start in moments("2015-04-01", "2016-06-01", UTC, 24) if (start.year, start.month) != (2016, 4)]
    with pytest.raises(ConfigurationError, match="with a gap that the case needs"):
        demand(series(starts), moments("2016-04-10", "2016-04-11", UTC))


def test_a_single_day_repeats_on_the_local_clock():
    starts = moments("2031-10-25", "2031-10-28", BERLIN)
    file = series(moments("2016-05-28", "2016-05-29", BERLIN))
    assert demand(file, starts) == [start.hour for start in starts]


def test_a_week_with_a_change_of_the_clocks_repeats_on_the_local_clock():
    file = series(moments("2016-10-24", "2016-10-31", BERLIN))
    assert demand(file, moments("2031-06-02", "2031-06-17", BERLIN)) == 15 * DAY


def test_a_long_interval_averages_over_the_repeated_day():
    file = series(moments("2016-05-28", "2016-05-29", UTC))
    assert demand(file, moments("2031-06-02", "2031-06-08", UTC, 48)) == [11.5] * 3


@pytest.mark.parametrize("delay_h", [-2, -0.5, 0, 0.5, 2])
def test_the_cut_profiles_serve_every_shift(delay_h):
    """The file has a day and a half, of which only the whole day repeats."""
    file = series(moments("2016-05-28", "2016-05-29 12:00", UTC))
    calendar = Calendar(file, series(moments("2031-05-28", "2031-05-28 03:00", UTC)), entry_with(shift_h=2), "")
    cut = calendar.cut(file)
    assert cut.columns[HOUSE].tolist() == [0, 1, 2, 3, 4, 22, 23]
    assert cut.columns[DURATION].tolist() == [1] * 7
    expected = [np.mean([int((hour + part - delay_h) % 24) for part in (0, 0.5)]) for hour in range(3)]
    assert Profiles(cut, calendar).columns(round(3600 * delay_h))[HOUSE].tolist() == expected


def test_a_copy_has_the_local_hours_of_a_case_that_begins_before_both_changes():
    entry = entry_with()
    case = replace(town(), series=series(moments("2031-10-25", "2031-11-04", BERLIN), key=("demand", "b")))
    file = replace(lane(), series=series(YEAR, lambda start: start.hour / 1000))
    joined = with_feeders(case, [entry], {entry.case: file}, 0)
    assert joined.table.columns["demand", "lane-001-house"][-24:] * 1000 == pytest.approx(DAY)
    assert "to 2031-10-25T00:00:00+02:00, at the same local time of day" in "".join(joined.diagnostics)


@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize(("zone", "hours"), [("Europe/London", [12, 13]), ("UTC", [11, 12])])
def test_a_stated_zone_tells_a_british_winter_from_utc(tmp_path, zone, hours):
    """Summer time has begun on 28 March 2016, but not on 28 March 2030."""
    london = ZoneInfo("Europe/London")
    days = moments("2016-03-28", "2016-03-30", london)
    roof = series(days, lambda start: 0.2 * (start.hour in (12, 13)), ("available", "roof"))
    write_csv_folder(replace(lane(), series=roof), tmp_path / "lane")
    price = series(moments("2030-03-28", "2030-03-29", london), lambda _: 50, ("marginal_cost", "gas"))
    write_csv_folder(replace(town(), series=price), tmp_path / "town")
    with (tmp_path / "town/system.csv").open("a", encoding="utf-8") as system:
        system.write(f"time_zone,{zone}\n")
    study = ga.Study(tmp_path / "town", feeders=[{"case": tmp_path / "lane", "buses": ["a"]}])
    assert np.flatnonzero(study.case.table.columns["available", "lane-001-roof"]).tolist() == hours
    assert ("the case has times in UTC" in "".join(study.case.diagnostics)) == (zone == "UTC")

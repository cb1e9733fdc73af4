"""The gateway's CSV adapter signs the current register of the right meter, or says why it cannot."""

import os
import time
from datetime import datetime
from pathlib import Path

import pytest

from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.adapters.csv_file import CsvSettings

FILES = Path(__file__).parent / "files"
NOW_S = int(datetime.fromisoformat("2026-10-25T02:15:05Z").timestamp())


@pytest.fixture
def read(tmp_path, monkeypatch):
    def read(content, now_s=NOW_S, **settings):
        file = tmp_path / "meter.csv"
        file.write_bytes(content.encode() if "\n" in content else (FILES / f"{content}.csv").read_bytes())
        os.utime(file, (now_s, now_s))
        monkeypatch.setattr(time, "time", lambda: now_s)
        return CsvSettings(file=file, **{"unit": "kWh"} | settings).connect(tmp_path).read()

    return read


def log(*rows):
    return "time,total\n" + "".join(f"{NOW_S - age_s},{value}\n" for age_s, value in rows)


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        *((name, {}) for name in ("plain", "semicolon-unit", "semicolon-no-header", "quoted-comma", "thousands")),
        *((name, {"column": "total"}) for name in ("newest-first", "no-final-newline", "sum-row", "bom", "title")),
        ("semicolon", {"column": "Stand"}),
        ("cp1252", {"column": "Zählerstand"}),
        ("wide", {"column": "m3"}),
        ("two-meters", {"meter": "A"}),
    ],
)
def test_saved_files_give_the_register(read, name, settings):
    assert read(name, **settings) == 4_711_250


@pytest.mark.parametrize(
    ("content", "settings", "cause"),
    [
        ("two-meters", {}, "meters 'A', 'B'; in the gateway's settings, add meter:"),
        ("old-time", {}, "the newest row is from 2019-01-01"),
        ("plain", {"time_zone": "Europe/Berlin"}, "more than 60 s from now"),
        ("plain", {"time_zone": "-01:00"}, "more than 60 s from now"),
        ("semicolon-unit", {"unit": "Wh"}, "is not in Wh"),
        ("green-button", {"column": "USAGE"}, "are energies per interval"),
        ("nem12", {}, "NEM12.*readings import"),
        (log((30, 10), (0, 10)), {}, "may be energies per interval"),
        (log(*((age_s, age_s % 2) for age_s in range(9))), {}, "fall too often"),
        (log((30, 4710), (0, "4711,25")), {}, "decimal comma"),
        (log((30, 4710), (0, "ERR")), {}, "'ERR' is not a finite number"),
        (f"time,flat,total\n{NOW_S},up,500\n{NOW_S},down,700\n", {}, "differ in 'flat'"),
    ],
)
def test_unclear_files_are_refused(read, content, settings, cause):
    with pytest.raises(DeviceError, match=cause):
        read(content, **settings)


def test_the_kind_says_what_constant_values_mean(read):
    content = log((60, 10), (30, 10), (30, 10), (0, 10))
    assert (read(content, kind="interval"), read(content, kind="register")) == (30_000, 10_000)


def test_damaged_lines_do_not_stop_a_meter(read):
    assert read(log((60, "1,2"), (-(10**7), 5), (30, 4710)) + f"{NOW_S},47") == 4_710_000


@pytest.mark.parametrize("order", [lambda age_s: age_s, lambda age_s: -age_s, lambda age_s: (age_s * 37 + 500) % 1000])
def test_the_newest_row_of_a_long_log_is_found_in_any_order(read, order):
    assert read(log(*((age_s, 5000 - age_s) for age_s in sorted(range(1000), key=order)))) == 5_000_000


@pytest.mark.parametrize("zone", [None, "Europe/Berlin"])
def test_the_repeated_hour_gives_the_new_register(read, zone):
    rows = (f"25.10.2026 02:{minute:02},{500 + number}\n" for number, minute in enumerate((15, 30, 45, 0, 15)))
    assert read("time,total\n" + "".join(rows), NOW_S - 3600, time_zone=zone) == 504_000


@pytest.mark.parametrize("date", ["10/11/2026", "11/10/2026"])
def test_the_present_shows_the_order_of_day_and_month(read, date):
    assert read(f"time,total\n{date} 02:15,7\n", NOW_S + 16 * 86_400) == 7000

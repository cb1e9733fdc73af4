"""Meter files give every watt-hour with its meter and its time, or a message that names the cause."""

import random
from datetime import datetime, timedelta
from pathlib import Path
from zipfile import ZipFile
from zoneinfo import ZoneInfo

import pytest

from gridaccord.inputs.meter_files.reader import read_meter_file
from gridaccord.inputs.meter_files.series import MeterFormat
from tests.support.diagnostics import raised
from topology.errors import GridError

FILES = Path(__file__).parent / "files"
BERLIN = ZoneInfo("Europe/Berlin")


def unix(time):
    return int(datetime.fromisoformat(time).timestamp())


def rows(series):
    return list(zip(series.start_s.tolist(), series.end_s.tolist(), series.energy_wh.tolist(), strict=True))


@pytest.fixture
def read(tmp_path):
    def read(text, **options):
        (tmp_path / "file").write_text(text, encoding="utf-8")
        return read_meter_file(tmp_path / "file", MeterFormat(**options))

    return read


@pytest.mark.parametrize(
    "name", sorted({file.stem for file in FILES.iterdir()} - {"nem12", "green-button", "old-time"})
)
def test_saved_files_give_the_register(name):
    kind = "register" if name in ("wide", "semicolon-no-header") else None
    series = read_meter_file(FILES / f"{name}.csv", MeterFormat(kind, "kWh", "UTC")).series
    assert rows(series[0])[-1] == (unix("2026-10-25T02:15Z"), unix("2026-10-25T02:15Z"), 4_711_250)
    assert [one.meter for one in series[:2]] == {"wide": ["m0", "m1"], "two-meters": ["A", "B"]}.get(name, [""])


def test_a_portals_table_ends_intervals_with_their_last_minute():
    (series,) = read_meter_file(FILES / "green-button.csv", MeterFormat(time_zone="America/Los_Angeles")).series
    assert rows(series) == [(unix("2026-10-25T09:00Z"), unix("2026-10-25T09:15Z"), 750)]
    assert series.direction == "withdrawn"


@pytest.mark.parametrize(("day", "count"), [("2026-03-29T00:00+01:00", 92), ("2026-10-25T00:00+02:00", 100)])
@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("Start", "{start:%d.%m.%Y %H:%M}"),
        ("Ende", "{end:%d.%m.%Y %H:%M}"),
        ("Ende", "{old_end:%d.%m.%Y %H:%M}"),
        ("Datum;von;bis", "{start:%d.%m.%Y;%H:%M};{end:%H:%M}"),
        ("Datum;von;bis", "{start:%d.%m.%Y;%H:%M};{old_end:%H:%M}"),
        ("IntervalStart;IntervalEnd", "{start:%m/%d/%Y %I:%M %p};{end:%m/%d/%Y %I:%M %p}"),
    ],
)
def test_mean_powers_on_the_days_when_the_clocks_change(read, day, count, header, cells):
    expected = [(unix(day) + 900 * place, unix(day) + 900 * (place + 1), 250 * place + 125) for place in range(count)]
    lines = [f"{header};Zähler;Bezug [kW]"]
    for place, (start_s, end_s, _) in enumerate(expected):
        start, end = (datetime.fromtimestamp(time_s, BERLIN) for time_s in (start_s, end_s))
        times = cells.format(start=start, end=end, old_end=start + timedelta(minutes=15))
        lines += [f"{times};{meter};{place},5" for meter in ("007", "1234567890")]
    found = read("\n".join(lines), time_zone="Europe/Berlin").series
    assert {one.meter: rows(one) for one in found} == {"007": expected, "1234567890": expected}


def test_shuffled_registers_show_which_hour_is_meant(read):
    times_s = range(unix("2026-10-24T23:00Z"), unix("2026-10-25T03:00Z"), 900)
    lines = [f"{datetime.fromtimestamp(time_s, BERLIN):%Y-%m-%d %H:%M},{time_s}\n" for time_s in times_s]
    random.Random(1).shuffle(lines)
    (series,) = read("time,register_wh\n" + "".join(lines), time_zone="Europe/Berlin").series
    assert rows(series) == [(time_s, time_s, time_s) for time_s in times_s]


def hourly(header, *cells):
    return header + "".join(f"\n2026-01-20T{hour:02}:00Z,{cell}" for hour, cell in enumerate(cells) if cell)


def test_directions_gaps_estimates_and_fractions(read):
    text = hourly("start,Import (kWh),Export (Wh),Cost,Quality", "1.001,0.6,3,A", ",0.6,3,A", "2,0.8,3,E")
    (withdrawn, injected), warnings = read(text, kind="interval")
    assert (withdrawn.direction, withdrawn.energy_wh.tolist()) == ("withdrawn", [1001, 2000])
    assert (injected.direction, injected.energy_wh.tolist()) == ("injected", [0, 1, 1])
    assert withdrawn.estimated.tolist() == [False, True]
    assert "1 line has missing values, which stay gaps (3)" in warnings


def test_rows_name_their_register_and_unit(read):
    found = read(hourly("time,OBIS,value,unit", "1-0:1.8.0,2,kWh", "1-0:2.8.0,3,MWh")).series
    expected = [("withdrawn", "register", 2000), ("injected", "register", 3_000_000)]
    assert [(one.direction, one.kind, one.energy_wh[0]) for one in found] == expected


NEM12 = (FILES / "nem12.csv").read_text()


def nem12_day(value, quality, updated):
    return f"300,20261025,{f'{value},' * 48}{quality},,,{updated},\n"


def test_nem12_is_in_market_time_and_may_be_packed(tmp_path):
    with ZipFile(tmp_path / "day.zip", "w") as archive:
        archive.writestr("day.csv", NEM12)
    (series,) = read_meter_file(tmp_path / "day.zip", MeterFormat(time_zone="Australia/Sydney")).series
    assert (series.meter, series.direction, series.energy_wh.sum()) == ("QX00000001", "withdrawn", 12_000)
    assert rows(series)[0] == (unix("2026-10-24T14:00Z"), unix("2026-10-24T14:30Z"), 250)


def test_nem12_versions_qualities_and_channels(read):
    more = nem12_day(1, "A", 20261027010000) + nem12_day(9, "E52", 20261024010000)
    more += "200,QX00000001,B1Q1,B1,B1,N1,M77,WH,30,\n" + nem12_day(7, "V", "")
    more += "400,1,45,N,,\n400,46,47,A,,\n400,48,48,S14,9,\n500,S,,,\n"
    more += "200,QX00000001,B1Q1,Q1,Q1,,M77,KVARH,30,\n" + nem12_day(7, "A", "")
    (withdrawn, injected), warnings = read(NEM12.replace("900", f"{more}900"))
    assert withdrawn.energy_wh.tolist() == [1000] * 48
    assert (injected.direction, injected.energy_wh.tolist()) == ("injected", [7, 7, 7])
    assert injected.estimated.tolist() == [False, False, True]
    assert "QX00000001 Q1" in warnings[0]


def entry(kind, address, content="", related=""):
    links = f'<link rel="self" href="{address}"/><link rel="related" href="{related}"/>'
    return f'<entry>{links}<content><{kind} xmlns="http://naesb.org/espi">{content}</{kind}></content></entry>'


def usage_point(name, values, flow=1, power=0, uom=72):
    fields = {"accumulationBehaviour": 4, "flowDirection": flow, "powerOfTenMultiplier": power, "uom": uom}
    readings = "".join(
        f"<IntervalReading><ReadingQuality><quality>{8 if place else 19}</quality></ReadingQuality><timePeriod>"
        f"<duration>900</duration><start>{900 * place}</start></timePeriod><value>{value}</value></IntervalReading>"
        for place, value in enumerate(values)
    )
    return (
        entry("IntervalBlock", f"UsagePoint/{name}/MeterReading/1/IntervalBlock/1", readings)
        + entry("UsagePoint", f"UsagePoint/{name}")
        + entry("MeterReading", f"UsagePoint/{name}/MeterReading/1", related=f"ReadingType/{name}")
        + entry("ReadingType", f"ReadingType/{name}", "".join(f"<{key}>{one}</{key}>" for key, one in fields.items()))
    )


POINTS = (
    usage_point("roof", (5000, 7000), 19, -3) + usage_point("net", (2, -1), 4, 3) + usage_point("gas", [1], uom=169)
)
GREEN_BUTTON = f'<feed xmlns="http://www.w3.org/2005/Atom">{POINTS}</feed>'


def test_green_button_follows_links_to_units_and_directions(read):
    series, (warning,) = read(GREEN_BUTTON)
    assert {(one.meter, one.direction): rows(one) for one in series} == {
        ("roof", "injected"): [(0, 900, 5), (900, 1800, 7)],
        ("net", "withdrawn"): [(0, 900, 2000), (900, 1800, 0)],
        ("net", "injected"): [(0, 900, 0), (900, 1800, 1000)],
    }
    assert series[0].estimated.tolist() == [False, True]
    assert "gas with uom 169" in warning


REFUSED = {
    "give --unit": hourly("time,total", 1),
    "give --kind": hourly("time,kWh", 1),
    "give --stamp": hourly("time,usage_kwh", 2, 1),
    "give --time-zone": "time,total_kwh\n2026-01-20 00:00,1",
    "give --time-column": hourly("time,received,total_kwh", "2026-01-21T00:00Z,1"),
    "give --column": hourly("time,flat,total_kwh", "1,2"),
    "give --interval-s": hourly("start,usage_kwh", 2, 1, None, 2, None, 1),
    "rise like a register": hourly("start,consumption_kwh", 4710, 4711),
    "fall too often": hourly("time,total_kwh", 2, 1, 2, 1, 2, 1),
    "line 3: .* is negative": hourly("start,usage_kwh", 2, -1),
    "line 3: .* contradicts": hourly("time,total_kwh", 1) + hourly("", 2),
    "too large": hourly("time,total_kwh", "1e30"),
    "'therms' is not a unit": hourly("start,usage,unit", "1,therms"),
    "times of the day": "date,00:15,00:30\n2026-01-20,1,2",
    "has no values": "time,total\n",
    "without the record 900": NEM12.replace("900", ""),
    "line 3: 48 values of 15 minutes": NEM12.replace("KWH,30", "KWH,15"),
    "'kwhs' is not a unit": NEM12.replace("KWH", "KWHS"),
    "records 400": NEM12.replace(",A,", ",V,"),
    "a record '250' cannot stand here": NEM12.replace("900", "250,QX00000001\n900"),
    "not a valid Green Button file": GREEN_BUTTON[:-9],
    "document type": '<!DOCTYPE feed [<!ENTITY a "b">]>' + GREEN_BUTTON,
}


@pytest.mark.parametrize("cause", REFUSED)
def test_unclear_files_are_refused(read, cause):
    with pytest.raises(GridError, match=cause):
        read(REFUSED[cause])


@pytest.mark.slow
def test_a_damaged_file_gives_values_or_one_line(read):
    chance = random.Random(0)
    texts = [NEM12, GREEN_BUTTON, *((FILES / f"{name}.csv").read_text() for name in ("green-button", "two-meters"))]
    for text in texts * 60:
        cut, inserted = chance.randrange(len(text)), "".join(chance.choices('09,;"\n-e<', k=chance.randrange(3)))
        try:
            assert read(text[:cut] + inserted + text[cut + chance.randrange(9) :], time_zone="UTC", unit="kWh").series
        except GridError as error:
            assert "\n" not in str(error)


def test_a_change_of_the_intervals_is_named(read):
    minutes = [*range(0, 1440, 60), *range(1440, 2880, 15)]
    rows = (f"2025-01-0{1 + at // 1440}T{at // 60 % 24:02}:{at % 60:02}Z,1\n" for at in minutes)
    assert raised("meter-interval-changes", read("start,usage kWh\n" + "".join(rows)).warnings)

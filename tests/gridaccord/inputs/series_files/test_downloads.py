"""Each download gives its right values, or a message that names the cause."""

from datetime import datetime

import pytest

from gridaccord.inputs.series_files.cases import with_series_files
from gridaccord.inputs.series_files.forecast import read_forecast_w
from gridaccord.inputs.series_files.keys import PowerFormat, SeriesFile
from tests.gridaccord.inputs.series_files.exports import EIA, ENTSOE_BY_TYPE, NINJA, PVGIS, SMARD_HEADER, entsoe, plain
from tests.support.diagnostics import raised
from topology.errors import GridError
from topology.grid import Bus, Case, Grid

ACTUAL = {"column": "Actual"}
LOAD = {"column": "Netzlast"}
IN_MW = "time (UTC),load (MW)"
EXPORTS = {
    "ENTSO-E, spring": (entsoe("30.03.2025", [1, 2, 3], [5, "", 7]), ACTUAL, "2025-03-30T00:00Z", 60, [5, 7]),
    "ENTSO-E, autumn": (entsoe("26.10.2025", [2, 2, 3], [5, 6, 7]), ACTUAL, "2025-10-26T00:00Z", 60, [5, 6, 7]),
    "ENTSO-E, by type": (ENTSOE_BY_TYPE, {"where": {"Production Type": "Wind"}}, "2025-10-26T00:45Z", 15, [7.5, 8]),
    "SMARD, with its wrong end in spring": (
        SMARD_HEADER + "31.03.2024 01:45;30.03.2024 02:00;10.000,25;1\n31.03.2024 03:00;31.03.2024 03:15;9.000,00;1",
        LOAD,
        "2024-03-31T00:45Z",
        15,
        [40_001, 36_000],
    ),
    "SMARD, a day of 25 hours": (
        SMARD_HEADER + "27.10.2024;28.10.2024;2.500;1",
        LOAD,
        "2024-10-26T22:00Z",
        1500,
        [100],
    ),
    "SMARD, in English": (
        "Date;Start;End;Grid load [MWh] Original resolutions\nJun 13, 2025;11:45 PM;12:00 AM;10,250",
        {},
        "2025-06-13T21:45Z",
        15,
        [41_000],
    ),
    "EIA, autumn": (EIA, {}, "2025-11-02T06:00Z", 60, [20_001, 20_002, 20_003, 20_004]),
    "renewables.ninja": (NINJA, {}, "2025-06-13T10:00Z", 60, [0.030125, 0.036]),
    "PVGIS": (PVGIS, {}, "2023-06-13T10:00Z", 60, [0.0007, 0.0006, 0.0005]),
    "hours that end at 24:00": (
        "date,time,load\n06/13/2025,23:00,123\n06/13/2025,24:00,124",
        {"unit": "MW", "time_zone": "Europe/Berlin"},
        "2025-06-13T20:00Z",
        60,
        [123, 124],
    ),
    "ends, newest first": (plain("UTC,kWh", "00:15,500 00:00,250"), {"stamp": "end"}, "2025-06-12T23:45Z", 15, [1, 2]),
    "three hours": (plain("UTC,GWh", "00:00,3 03:00,6 06:00,3"), {}, "2025-06-13T00:00Z", 180, [1000, 2000, 1000]),
}


def read(folder, text, **keys):
    (folder / "export.csv").write_text(text, "utf-8")
    entry = SeriesFile(file=folder / "export.csv", element="demand", id="b", **keys)
    return with_series_files(Case(Grid("one", 100, (Bus("b"),), (), ())), [entry])


@pytest.mark.parametrize(("text", "keys", "start", "minutes", "powers_mw"), EXPORTS.values(), ids=EXPORTS)
def test_an_export_gives_its_powers_to_a_case_and_to_a_gateway(tmp_path, text, keys, start, minutes, powers_mw):
    case = read(tmp_path, text, **keys)
    first_s = int(datetime.fromisoformat(start).timestamp())
    expected_w = {first_s + 60 * minutes * step: round(power_mw * 1e6) for step, power_mw in enumerate(powers_mw)}
    assert case.table.starts_s == tuple(expected_w)
    assert set(case.table.durations_s) == {60 * minutes}
    assert case.table.columns["demand", "b"] == pytest.approx(powers_mw)
    assert case.warnings == ()
    assert read_forecast_w(tmp_path / "export.csv", PowerFormat(**keys)) == expected_w


@pytest.mark.parametrize(
    ("text", "keys", "message"),
    [
        (entsoe("13.06.2025", [1], ["-"]), {}, "column: NAME"),
        (entsoe("13.06.2025", [1], ["-"]), ACTUAL, "is empty"),
        (entsoe("13.06.2025", [1], [5]), LOAD, "'Netzlast' is missing; choose from .*Actual Total"),
        (entsoe("13.06.2025", [1, 2, 3], [5, "N/A", 7]), ACTUAL, "line 3: .* 1 h from 2025-06-13T02.*fill_h: 1"),
        (entsoe("30.03.2025", [1, 2, 3], [5, 6, 7]), ACTUAL, "the clocks go forward"),
        (entsoe("26.10.2025", [1, 2, 3], [5, 6, 7]), ACTUAL, "the clocks go back"),
        (ENTSOE_BY_TYPE, {}, "line 4: another row .*where"),
        (ENTSOE_BY_TYPE, {"where": {"Production Type": "Sola"}}, "did you mean Solar"),
        (SMARD_HEADER + "13.06.2024 01:45;12.06.2024 02:00;1;1", LOAD, "the end is not after the start"),
        (PVGIS, {"column": "G(i)"}, "is not in W"),
        (plain("UTC,Price [EUR/MWh]", "01:00,1 02:00,1"), {}, "is not in W"),
        (plain("UTC,load", "01:00,1"), {}, "states no unit"),
        (plain("time,MW", "01:00,1"), {}, "time_zone"),
        (plain("UTC,MWh", "01:00,1"), {}, "how long each period is"),
        (plain("UTC,MWh", "01:00,4 02:00,4 03:00,1 03:15,1"), {"fill_h": 1}, "how long each period is"),
        (plain("UTC;MW", "01:00;1.234"), {}, "decimal"),
        (plain("issued,valid,MW", "01:00Z,2025-06-14T01:00Z,1"), {}, "time_column"),
        ("time,MW\nsoon,1\n2025-06-13T01:00Z,2", {}, "line 2"),
        ("2025-06-13T00:00Z,high\n2025-06-13T01:00Z,2", {"unit": "MW"}, "line 1: .*'high'"),
        ("hour,MW\n1,5\n2,6", {}, "has no date"),
    ],
)
def test_a_doubtful_file_is_refused(tmp_path, text, keys, message):
    with pytest.raises(GridError, match=message):
        read(tmp_path, text, **keys)


@pytest.mark.parametrize(
    ("text", "keys", "powers_mw", "warning", "code"),
    [
        (
            plain(IN_MW, "01:00,1 02:00,- 04:00,7"),
            {"fill_h": 2},
            [1, 3, 5, 7],
            "gaps of 2 h in all were filled",
            "series-gaps-filled",
        ),
        (plain(IN_MW, "01:00, 02:00,3 03:00,-"), {}, [3], "2 empty rows before or after", "series-partly-used"),
        (
            plain(IN_MW, "00:30,9 01:00,1 01:30,3"),
            {"minutes": 60},
            [2],
            "whole steps of 60 minutes",
            "series-partly-used",
        ),
        (
            plain(IN_MW, "08:00,1 16:00,2") + "\n2025-06-14 00:00,3",
            {},
            [1, 2, 3],
            "stamp: start or end",
            "series-stamps-like-ends",
        ),
        (NINJA, {"unit": "MW"}, [30.125, 36], "states another unit", "series-in-other-unit"),
        (NINJA, {"time_zone": "Europe/Berlin"}, [0.030125, 0.036], "states the zone UTC", "series-in-other-zone"),
    ],
)
def test_an_assumption_gets_a_warning(tmp_path, text, keys, powers_mw, warning, code):
    case = read(tmp_path, text, **keys)
    assert case.table.columns["demand", "b"] == pytest.approx(powers_mw)
    assert [warning in line for line in case.warnings] == [True]
    assert warning in raised(code, case.diagnostics)


@pytest.mark.parametrize(("hours", "loads_mw"), [([1, 2, 3], [5, "-", 7]), ([1, 5], [5, 7])])
def test_a_gateway_keeps_no_power_over_a_stated_gap(tmp_path, hours, loads_mw):
    (tmp_path / "load.csv").write_text(entsoe("13.06.2025", hours, loads_mw))
    with pytest.raises(GridError, match="give values in equal steps"):
        read_forecast_w(tmp_path / "load.csv", PowerFormat(**ACTUAL))

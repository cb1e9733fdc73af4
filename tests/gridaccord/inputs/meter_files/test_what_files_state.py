"""A unit, zone, meter, direction or quality that a table states is followed or refused, never overlooked."""

import pytest

from gridaccord.inputs.series_files.forecast import read_forecast_w
from gridaccord.member.gateway.adapters.adapter import DeviceError
from tests.gridaccord.inputs.meter_files.test_log import read as read_log  # noqa: F401
from tests.gridaccord.inputs.meter_files.test_reader import read, unix  # noqa: F401
from topology.errors import GridError

# ruff: noqa: F811
QUARTER = "2026-01-20T00:00Z,2026-01-20T00:15Z"


@pytest.mark.parametrize(
    ("name", "energy_wh"),
    [
        *((f"usage {unit}", 2000) for unit in ("K Wh", "kW h", "kW-h", "kW·h", "(kW-hr)", "KWH/hh", "1.29.0 kWh")),
        ("usageKWh", 2000),
        ("10 kW roof (kWh)", 2000),
        ("(kWh) of the 10 kW roof", 2000),
        ("Flat 10 W kWh", 2000),
        ("usage kWh/h", 500),
        ("Power K W", 500),
        ("usage mwh", 2_000_000),
    ],
)
def test_spellings_of_units(read, name, energy_wh):
    (series,) = read(f"start,end,{name}\n{QUARTER},2\n").series
    assert series.energy_wh.tolist() == [energy_wh]


@pytest.mark.parametrize("unit", ["(GWh)", "(mWh)", "(0.1 kWh)", "[1000 kWh]", "kWh x10", "(x40 kWh)", "MVArh"])
def test_an_option_does_not_hide_a_unit_that_cannot_be_read(read, read_log, unit):
    text = f"time,register {unit}\n2026-10-25T02:15Z,5000\n"
    with pytest.raises(GridError, match="is not a unit that can be read"):
        read(text, unit="kWh")
    with pytest.raises(DeviceError, match="is not in kWh"):
        read_log(text)


def test_the_unit_of_a_forecast(tmp_path):
    (tmp_path / "kw.csv").write_text("time,powerKW\n1927584000,2\n")
    (tmp_path / "gw.csv").write_text("time,Power GW\n1927584000,2\n")
    assert read_forecast_w(tmp_path / "kw.csv") == {1927584000: 2000}
    assert read_forecast_w(tmp_path / "gw.csv") == {1927584000: 2 * 10**9}
    (tmp_path / "kvar.csv").write_text("time,Power kvar\n1927584000,2\n")
    with pytest.raises(GridError, match="'Power kvar' is not in W"):
        read_forecast_w(tmp_path / "kvar.csv")


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("time (UTC)", "2026-10-25 02:15"),
        ("timestamp_utc", "2026-10-25 02:15"),
        ("Zeit [UTC+2]", "2026-10-25 04:15"),
        ("time,timezone", "2026-10-25 11:15,Asia/Tokyo"),
    ],
)
def test_a_stated_zone_counts_before_the_option(read, read_log, header, cells):
    text = f"{header},register kWh\n{cells},5000\n"
    (series,) = read(text, time_zone="America/Denver").series
    assert series.end_s.tolist() == [unix("2026-10-25T02:15Z")]
    assert read_log(text, time_zone="America/Denver") == 5_000_000


def test_cells_give_direction_and_unit_beside_two_names_of_the_meter(read):
    text = "MPRN,Meter Serial Number,Read Value,Read Type,Read Date and End Time\n" + "".join(
        f"1001,32,{value},Active {direction} Interval (kW),20-01-2026 {time}\n"
        for time in ("01:00", "00:30")
        for direction, value in (("Import", 0.5), ("Export", 0.1))
    )
    found = [(one.meter, one.direction, one.energy_wh.tolist()) for one in read(text, time_zone="UTC").series]
    assert found == [("1001", "withdrawn", [250, 250]), ("1001", "injected", [50, 50])]


def test_the_name_of_a_site_is_no_direction(read):
    (series,) = read(f"street,start,end,kWh\nExport Road,{QUARTER},2\n").series
    assert series.direction is None


@pytest.mark.parametrize(
    ("name", "cells"),
    [("Quality Flag", "AE"), ("ESTIMATED_ACTUAL", "AE"), ("is_estimated", "01"), ("Type", ("Actual", "Estimated"))],
)
def test_marks_of_estimates(read, name, cells):
    rows = (f"2026-01-20T0{hour}:00Z,{hour},9,{cell}\n" for hour, cell in enumerate(cells))
    (series,) = read(f"time,register kWh,Estimated Cost,{name}\n{''.join(rows)}").series
    assert series.estimated.tolist() == [False, True]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"start,end,import kWh,export kWh\n{QUARTER},1 kWh,2\n", "line 2: import kWh '1 kWh' is not a finite number"),
        (f"start,end,usage kWh,unit\n{QUARTER},1,Wh\n", "line 2: the file gives several units"),
        (f"site,start,end,usage kWh\nA,{QUARTER},1\nB,{QUARTER},1\n", "line 3: .* differ in 'site'; give --meter-col"),
    ],
)
def test_no_energy_is_dropped_or_scaled(read, text, cause):
    with pytest.raises(GridError, match=cause):
        read(text)


@pytest.mark.parametrize(
    ("column", "measured", "substitute"),
    [
        ("", "", "rechnerisch ermittelt"),
        ("Status", "Wert ist gültig", "Wert fraglich"),
        ("Status", "Wert ist gültig(L1)", "Wert ist gültig(L2)"),
    ],
)
def test_qualities_of_austrian_portals(read, column, measured, substitute):
    rows = f"20.01.2026;00:00;00:15;0,5;{measured};\n20.01.2026;00:15;00:30;0,25;{substitute};\n"
    (series,) = read(f"Datum;Zeit von;Zeit bis;AT001 - Einspeiser [kWh];{column};\n{rows}", time_zone="UTC").series
    assert (series.direction, series.energy_wh.tolist()) == ("injected", [500, 250])
    assert series.estimated.tolist() == [False, True]

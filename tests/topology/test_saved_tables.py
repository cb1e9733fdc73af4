"""A table as people save it gives the clean table's result, or a message that names the cause."""

from datetime import datetime

import pytest

from tests.gridaccord.support import gridaccord
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError
from topology.tables.text import Notation, decoded

BUSES = "id,demand_mw,name\nnorth,0.5,Nord\nsouth,1200,Süd\n"
SYSTEM = "key,value\nbase_mva,100\n"
LONG = "time,element,id,value_mw\n"
CLEAN = {
    "system": SYSTEM,
    "buses": "id,demand_mw\nnorth,0\nsouth,120\n",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw,tap\nns,north,south,0,0.1,100,1.025\n",
    "units": "id,bus,min_mw,max_mw\ncoal,north,0,200\ngas,south,0,200\n",
    "cost_polynomials": "unit,c0,c1\ncoal,0,20\ngas,0,70\n",
}


@pytest.fixture
def read(tmp_path):
    def read(**files):
        for name, content in (CLEAN | files).items():
            (tmp_path / f"{name}.csv").write_bytes(content.encode() if isinstance(content, str) else content)
        return read_case(tmp_path)

    return read


@pytest.mark.parametrize(
    "saved",
    [
        *(BUSES.encode(name) for name in ("cp1252", "utf-16", "utf-32", "utf-8-sig")),
        f"\ufeff{BUSES}".encode("utf-16-be"),
        BUSES.replace("\n", "\r"),
        BUSES.replace(",", "\t"),
        BUSES.replace(",", " , "),
        BUSES.replace("ü", "u\u0308"),
        BUSES.replace("\n", ",,\n") + ",,,,\n \n",
        BUSES.replace("id,demand_mw,name", 'ID, "Demand (MW)",NAME'),
        BUSES.replace("name\n", "name\n,MW,-\n"),
        BUSES.replace("1200", '"1,200"'),
        BUSES.replace("1200", "1\u00a0200"),
        "Buses; 2031\nName,Study 4\n\n" + BUSES + "Total,1200.5,\n",
        "sep=;\nid;demand_mw;name\nnorth;0,5;Nord\nsouth;1.200;Süd\n",
        ',id,demand_mw,name,Notes\n0,north,0.5,Nord,"two\nlines"\n1,south,1200,Süd,a;b\n,,,,end\n',
    ],
)
def test_a_saved_table_equals_the_clean_one(read, saved):
    assert read(buses=saved).grid == read(buses=BUSES).grid


@pytest.mark.parametrize(
    ("saved", "cause"),
    [
        *((BUSES.encode(name), "UTF-16 without a byte order mark") for name in ("utf-16-le", "utf-16-be")),
        (BUSES.encode("utf-16")[:-1], "is not text in utf-16le"),
        (b"\xef\xbb\xbf" + BUSES.encode("cp1252"), "is not text in utf-8"),
        (BUSES.replace("ü", "ť").encode("cp1250"), "is not text in utf-8 or cp1252.*set encoding"),
        ("id;demand_mw\nnorth;0\nsouth;1.200\n", "line 3: demand_mw '1.200' can mean 1.2 or 1200.*system.csv"),
        ('id,demand_mw\nnorth,0\nsouth,"1,200"\n', "can mean 1.2 or 1200"),
        ('id,demand_mw\nnorth,"0,5"\nsouth,1.200\n', "can mean 1.2 or 1200"),
        ("id,demand_mw,\nnorth,0,\nsouth,90,5\n", "line 3: has 3 cells for 2 columns.*decimal comma"),
        ("id,demand_kw\nnorth,0\n", "did you mean demand_mw"),
        ("id,demand_mw\n,kW\nnorth,0\n", r"column 'demand_mw \(kW\)' is unknown"),
        (b"PK\x03\x04", "is a workbook"),
    ],
)
def test_an_ambiguous_table_is_refused(read, saved, cause):
    with pytest.raises(GridError, match=cause):
        read(buses=saved)


def test_settings_decide_what_a_file_leaves_open(read):
    case = read(
        system=SYSTEM + 'decimal,","\nencoding,cp1250\ndate_order,mdy\ntime_zone,-07:00\nconvention,matpower\n',
        buses="id;demand_mw;name\nnorth;0;Łódź\nsouth;1.200;\n".encode("cp1250"),
        series="time,south\n01/02/2031 00:00,60\n",
    )
    assert (case.grid.buses[0].name, case.grid.buses[1].demand_mw) == ("Łódź", 1200)
    assert (case.grid.branches[0].tap, case.grid.convention) == (1.025, "matpower")
    assert case.table.times == ("2031-01-02T00:00:00-07:00",)


def test_assumptions_give_warnings(read):
    buses = "id,demand_mw,Eigentümer\nnorth,1,a\nsouth,2,b\nSum,3,\n".encode("cp1252")
    warnings = "\n".join(read(buses=buses, series="time,south\n2031-05-05 00:00,60\n").warnings)
    for part in (
        "read as cp1252",
        "line 4 is a row of totals",
        "buses.csv: 1 column is ignored (Eigentümer)",
        "read as UTC",
    ):
        assert part in warnings


@pytest.mark.parametrize(
    "time",
    [
        *("2031-01-31 00:00", "2031/1/31 0:00", "31.01.2031", "31.01.31 00:00:00", "30.01.2031 24:00"),
        *("31/01/2031 00:00", "1/31/2031 12:00 AM", "31 Jan 2031 00:00", '"January 31, 2031 00:00"'),
        *("31-Jan-31 01:00 CET", "2031-01-30 17:00-07:00", "1927584000", "1927584000000", "203101310000"),
    ],
)
def test_spellings_of_a_time(read, time):
    (found,) = read(series=f"{LONG}{time},Demand,south,60\n").table.times
    assert datetime.fromisoformat(found) == datetime.fromisoformat("2031-01-31T00:00Z")


@pytest.mark.parametrize(
    "wide",
    [
        "time,demand:south,available:gas\n2031-05-12T00:00Z,60,1.5\n2031-05-13T00:00Z,70,2\n",
        ",south,gas\n2031-05-13,70,2\n2031-05-12,60,1.5\n",
        "Date;Time;Demand south (MW);gas;Notes\n12/05/2031;00:00;60;1,5;x\n13/05/2031;00:00;70;2;\nSum;;130;3,5;\n",
    ],
)
def test_wide_series_equal_long_ones(read, wide):
    rows = ("12,demand,south,60", "13,demand,south,70", "12,available,gas,1.5", "13,available,gas,2")
    assert read(series=wide).series == read(series=LONG + "".join(f"2031-05-{row}\n" for row in rows)).series


@pytest.mark.parametrize("step", [1, -1])
def test_the_repeated_hour_follows_the_order_of_the_rows(read, step):
    rows = [f"25.10.2026 {hour}:00,demand,south,{mw}\n" for mw, hour in enumerate((1, 2, 2, 3))][::step]
    series = read(system=SYSTEM + "time_zone,Europe/Berlin\n", series=LONG + "".join(rows)).table
    assert [time[11:] for time in series.times[1:3]] == ["02:00:00+02:00", "02:00:00+01:00"]
    assert series.columns["demand", "south"].tolist() == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("series", "cause"),
    [
        ("time,south\n01/02/2031 00:00,1\n", "whether the day or the month is first; set date_order"),
        ("time,south\n47972.5,1\n", "serial number"),
        ("time,south\n2026-03-29 02:30,1\n", "does not exist in Europe/Berlin"),
        ("time,south\n2026-10-25 02:30,1\n", "occurs twice in Europe/Berlin"),
        ("time,south\n2026-10-20 00:15-00:30,1\n", "is not a date"),
        ("time,south\n2031-01-01,1\n2031-01-01,2\n", "line 3: the row at 2031-01-01 is given twice"),
        ("time,south,gas\n2031-01-01,1,\n", "column 'gas' is empty"),
        ("time,available:gas\n2031-01-01,True\n", "'True' is not a finite number"),
        ("time,south (kW)\n2031-01-01,1\n", "names no element"),
        ("time,south,demand:south\n2031-01-01,1,1\n", "demand of south is given twice"),
        ("time,south,gas\n2031-01-01,1,1\n2031-01-02,1,#N/A\n", "line 3: gas '#N/A' is not a finite number"),
    ],
)
def test_unclear_series_are_refused(read, series, cause):
    with pytest.raises(GridError, match=cause):
        read(system=SYSTEM + "time_zone,Europe/Berlin\n", series=series)


@pytest.mark.parametrize(
    "series",
    [
        "time,unit_in_service:gas\n2031-01-01,True\n2031-01-02,False\n",
        LONG + "2031-01-01,unit_in_service,gas,1.0\n2031-01-02,unit_in_service,gas,no\n",
    ],
)
def test_a_series_that_switches_takes_flags(read, series):
    assert read(series=series).table.columns["unit_in_service", "gas"].tolist() == [1, 0]


def test_a_table_with_more_texts_than_are_remembered(read, monkeypatch):
    series = LONG + "".join(
        f"2031-01-{day},demand,{bus},{day}\n" for day in range(10, 20) for bus in ("north", "south")
    )
    whole = read(series=series)
    monkeypatch.setattr("topology.tables.table._REMEMBERED_TEXTS", 5)
    assert read(series=series) == whole


@pytest.mark.parametrize(
    ("files", "cost"),
    [
        ({"units": "id;bus;min_mw;max_mw\ncoal;north;0;90,5\ngas;south;0;200\n"}, 3875),
        (
            {"units": "ID, Bus, min_mw, max_mw,Notes,\ncoal , north, 0, 200,old,\ngas, south, 0, 200,,\n,,,,,\n \n"},
            3400,
        ),
        ({"buses": "id,demand_mw,name\nnorth,0,Nord\nsouth,120,Süd\n".encode("cp1252")}, 3400),
        ({"series": f"{LONG}2031-05-05 00:00,demand,south,60\n2031-05-05 01:00,demand,south,60\n"}, 2400),
    ],
)
def test_saved_cases_clear_to_their_cost(read, tmp_path, files, cost):
    command = "couple" if read(**files).series else "clear"
    result = gridaccord(command, tmp_path, "--json").json
    assert result.get("scenarios", [result])[0]["production_cost"] == pytest.approx(cost)


def test_names_stay_text_in_spreadsheets(read, tmp_path):
    files = {name: text.replace("north", "=1+1").replace("coal", "@unit") for name, text in CLEAN.items()}
    case = read(**files, series="time,south\n2031-05-05,60\n")
    assert gridaccord("couple", tmp_path, "--output", tmp_path / "results").code == 0
    write_csv_folder(case, tmp_path / "copy")
    assert read_case(tmp_path / "copy").grid == case.grid
    for folder in ("results", "copy"):
        lines = [line for file in (tmp_path / folder).rglob("*.csv") for line in file.read_text().splitlines()]
        assert {cell for line in lines for cell in line.split(",") if {"=", "@"} & {*cell}} == {"'=1+1", "'@unit"}


@pytest.mark.parametrize(("encoding", "name"), [(None, "£ód\xa0"), ("CP1250", "Łód\xa0"), ("macintosh", "£Ûd†")])
def test_only_the_user_chooses_the_code_page(encoding, name):
    """Neither a declaration in the file nor a library that guesses encodings has a say."""
    content = b'<?xml encoding="koi8-r"?>\xa3\xf3d\xa0'
    read = decoded(content, "file", Notation(encoding=encoding))
    assert (read.text[-4:], bool(read.warnings)) == (name, encoding is None)


def test_a_file_with_only_a_mark_is_empty(caplog):
    assert decoded(b"\xef\xbb\xbf", "file", Notation()).text == ""
    assert not caplog.records

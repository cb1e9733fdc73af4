"""Files in the layouts of portals give each measured watt-hour, and their estimates apart."""

from datetime import datetime, timedelta
from functools import partial
from zoneinfo import ZoneInfo

import pytest

from gridaccord.inputs.meter_files.formats import Formats
from gridaccord.inputs.meter_files.series import MeterFormat
from gridaccord.retail.meter_imports.folder_files import FolderFiles
from gridaccord.retail.meter_imports.naming import Naming, by_device
from gridaccord.retail.meter_imports.own_meters import MeterError
from tests.gridaccord.inputs.meter_files.test_reader import NEM12, entry, hourly, nem12_day, read, rows, unix  # noqa: F401
from topology.errors import GridError

# ruff: noqa: F811


def devices(found, warn=print):
    return by_device(found.series, Naming({"": "house"}, direction="withdrawn"), ["house"], [], warn)


def energies_wh(found):
    """Return the measured and the estimated energy of each direction."""
    return {
        device.removeprefix("house."): (one.energy_wh[-1] - one.energy_wh[0], 0)
        if one.kind == "register"
        else (one.energy_wh[~one.estimated].sum(), one.energy_wh[one.estimated].sum())
        for device, one in devices(found).items()
    }


QUARTERS = ["01:45", *(f"02:{minute:02}" for minute in (0, 15, 30, 45) for _ in "12"), "03:00"]
ENDS = ["02:00", "02:15", "02:15", "02:30", "02:30", "02:45", "02:45", "02:00", "03:00", "03:15"]
AUTUMN = "From (date);From (time);Until (date);Until (time);Import kWh\n" + "".join(
    f"25/10/2026;{start};25/10/2026;{end};0,{100 + 10 * place}\n"
    for place, (start, end) in enumerate(zip(QUARTERS, ENDS, strict=True))
)
FLUVIUS = (
    "Van (datum);Van (tijdstip);Tot (datum);Tot (tijdstip);EAN-code;Meter;Register;Volume;Eenheid;Validatiestatus\n"
)
FLUVIUS += "".join(
    f'20-11-2026;{start}:00;20-11-2026;{end}:00;="541400000000000007";1SAG1;{cells}\n'
    for start, end, cells in (
        ("06:45", "07:00", "Afname Nacht;0,210;kWh;Uitgelezen"),
        ("06:45", "07:00", "Injectie Nacht;;kWh;Geen verbruik"),
        ("07:00", "07:15", "Afname Dag;0,390;kWh;Gevalideerd"),
        ("07:00", "07:15", "Injectie Dag;0,020;kWh;Gevalideerd"),
        ("07:15", "07:30", "Afname Dag;0,100;kWh;Geschat"),
        ("07:15", "07:30", "Injectie Dag;;kWh;Geen gegevens"),
    )
)
NORWEGIAN = """Fra;Til;Volum;Kvalitet
2026-11-10T00:00:00+01:00;2026-11-10T01:00:00+01:00;0,3;Målt
2026-11-10T01:00:00+01:00;2026-11-10T02:00:00+01:00;0,3;Beregnet"""
ENEDIS = """Identifiant PRM;Type de donnees;Date de debut;Date de fin;Grandeur physique;Grandeur metier;Unite;Pas
00000000000001;Courbe de charge;10/11/2026;11/11/2026;Energie active;Consommation;W;
Horodate;Valeur
2026-11-10T00:30:00+01:00;400
2026-11-10T01:00:00+01:00;600
2026-11-10T01:30:00+01:00;200"""
FINNISH = "Päivä;Klo;Energia kWh;Laatu\n20.11.2026;00:00;0,3;Mitattu\n20.11.2026;01:00;0,2;Arvioitu"
INTERVALS = {"kind": "interval", "stamp": "start"}
PORTALS = {
    "quality-l1": (
        "Messzeitpunkt;Verbrauch (kWh);Qualität;\n"
        "10.11.2026 00:15;0,210;L1;\n10.11.2026 00:30;0,190;L1;\n10.11.2026 00:45;0,200;L3;",
        {"stamp": "end"},
        {"withdrawn": (400, 200)},
    ),
    "norwegian-quality": (NORWEGIAN, {"unit": "kWh", "time_column": "Fra", **INTERVALS}, {"withdrawn": (300, 300)}),
    "autumn-pairs": (AUTUMN, {}, {"withdrawn": (1450, 0)}),
    "dutch-time": (
        "Van datum;Van tijdstip;Tot datum;Tot tijdstip;Meter;Register;Volume;Eenheid\n"
        "20-11-2026;00:00:00;20-11-2026;00:15:00;M1;Afname Nacht;0,210;kWh\n"
        "20-11-2026;00:15:00;20-11-2026;00:30:00;M1;Afname Nacht;0,390;kWh",
        {"time_column": "Van datum", "unit": "kWh", "interval_s": 900, **INTERVALS},
        {"withdrawn": (600, 0)},
    ),
    "fluvius": (FLUVIUS, {}, {"withdrawn": (600, 100), "injected": (20, 0)}),
    "spanish-hour": (
        "cups;fecha;hora;consumo_kWh;metodoObtencion\n"
        "ES01;2026/11/10;01:00;0,210;Real\nES01;2026/11/10;02:00;0,190;Real\nES01;2026/11/10;03:00;0,200;Real",
        {"kind": "interval", "stamp": "end", "interval_s": 3600},
        {"withdrawn": (600, 0)},
    ),
    "datadis": (
        "cups;fecha;hora;consumo_kWh;metodoObtencion;energiaVertida_kWh;energiaGenerada_kWh;energiaAutoconsumida_kWh\n"
        "ES01;2026/11/10;23:00;0,210;Real;0,050;0,150;0,100\nES01;2026/11/10;24:00;0,190;Estimada;0;0;0",
        {},
        {"withdrawn": (210, 190), "injected": (50, 0)},
    ),
    "two-headers": (ENEDIS, {"unit": "W", "stamp": "end"}, {"withdrawn": (600, 0)}),
    "enedis-production": (ENEDIS.replace("Consommation", "Production"), {"stamp": "end"}, {"injected": (600, 0)}),
    "enedis-one-header": (
        "Identifiant PRM;Date de début;Date de fin;Grandeur métier;Unité;Horodate;Valeur;Nature;"
        "Indice de vraisemblance\n"
        "01;2026-11-10 00:00:00;2026-11-11 00:00:00;PROD;W;2026-11-10 00:30:00;400;B;0\n"
        "01;2026-11-10 00:00:00;2026-11-11 00:00:00;PROD;W;2026-11-10 01:00:00;600;E;0",
        {"stamp": "end"},
        {"injected": (200, 300)},
    ),
    "unavailable": (
        "entity_id,state,last_changed\nsensor.grid,4711.0,2026-11-10T00:00:00.000Z\n"
        "sensor.grid,unavailable,2026-11-10T00:30:00.000Z\nsensor.grid,4711.6,2026-11-10T01:00:00.000Z",
        {"unit": "kWh", "kind": "register"},
        {"withdrawn": (600, 0)},
    ),
    "named-by-options": (
        FINNISH,
        {"clock_column": "Klo", "quality_column": "Laatu", "measured": "Mitattu, OK", **INTERVALS},
        {"withdrawn": (300, 200)},
    ),
    "registers-of-two-rates": (
        hourly("time,Import T1 kWh,Import T2 kWh,Export T1 kWh,Export T2 kWh", "10,20,1,2", "11,20,1,2", "11,23,1,4"),
        {"kind": "register"},
        {"withdrawn": (4000, 0), "injected": (2000, 0)},
    ),
    "a-total-beside-its-rates": (
        hourly("time,1.8.0 kWh,1.8.1 kWh,1.8.2 kWh", "30,10,20", "31,11,20", ",11,23"),
        {},
        {"withdrawn": (4000, 0)},
    ),
    "daily-rates": (
        "start,end,tariff,usage kWh\n2026-01-20,2026-01-21,day,5\n2026-01-20,2026-01-21,night,3",
        {},
        {"withdrawn": (8000, 0)},
    ),
}


@pytest.mark.parametrize("name", PORTALS)
def test_portal_files(read, name):
    text, options, expected = PORTALS[name]
    assert energies_wh(read(text, time_zone="Europe/Brussels", **options)) == expected


def test_interleaved_hours_are_put_in_order(read):
    (series,) = read(AUTUMN, time_zone="Europe/Brussels").series
    assert series.energy_wh.tolist() == [100, 110, 130, 150, 170, 120, 140, 160, 180, 190]
    assert series.end_s.tolist() == [unix("2026-10-25T00:00Z") + 900 * place for place in range(10)]


@pytest.mark.parametrize(
    ("day", "hours"), [("2026-03-29", [1, 2, *range(4, 25)]), ("2026-10-25", [1, 2, *range(2, 25)])]
)
def test_hours_that_end_at_24_when_the_clocks_change(read, day, hours):
    lines = (f"ES01;{day};{hour:02}:00;{1 + place % 2}" for place, hour in enumerate(hours))
    (series,) = read("cups;fecha;hora;consumo_kWh\n" + "\n".join(lines), time_zone="Europe/Madrid").series
    midnight = datetime.fromisoformat(day).replace(tzinfo=ZoneInfo("Europe/Madrid"))
    assert series.start_s.tolist() == [
        *range(int(midnight.timestamp()), int((midnight + timedelta(1)).timestamp()), 3600)
    ]


def test_the_connection_names_the_meter(read):
    assert {one.meter for one in read(FLUVIUS, time_zone="Europe/Brussels").series} == {"541400000000000007"}


def test_names_of_sites_are_no_rates_or_directions(read):
    assert [one.meter for one in read(hourly("time,T1 kWh,T2 kWh", "1,2"), kind="register").series] == ["T1", "T2"]
    assert read(hourly("time,stage,production register kWh", "prod,1")).series[0].direction is None
    with pytest.raises(GridError, match="differ in 'site'"):
        read(hourly("time,site,register kWh", "T1,1") + hourly("", "T2,1"))


def test_a_column_with_the_time_of_day_is_asked_for(read):
    with pytest.raises(GridError, match="give --clock-column 'Klo'"):
        read(FINNISH, time_zone="UTC", **INTERVALS)


def test_a_missing_part_is_a_gap_and_a_wrong_total_is_refused(read):
    days = "start,end,tariff,usage kWh\n2026-01-20,2026-01-21,day,5\n2026-01-20,2026-01-21,night,3"
    warnings = []
    (total,) = devices(read(days + "\n2026-01-21,2026-01-22,day,4", time_zone="UTC"), warnings.append).values()
    assert total.energy_wh.tolist() == [8000]
    assert "stay gaps" in warnings[0]
    with pytest.raises(MeterError, match="do not add up"):
        devices(read(hourly("time,1.8.0 kWh,1.8.1 kWh,1.8.2 kWh", "90,10,20")))


def test_channels_of_nem12_add_up_across_lengths_and_from_their_first_day(read):
    later = nem12_day(1, "A", "").replace("20261025", "20261026")
    more = f"200,QX00000001,E1E2,E1,E1,N1,M77,KWH,30,\n{later}200,QX00000001,E1E2,E2,E2,N2,M77,WH,15,\n"
    more += f"300,20261026,{'10,' * 96}A,,,,\n"
    (total,) = devices(read(NEM12.replace("900", f"{more}900"))).values()
    assert total.energy_wh.tolist() == [250] * 48 + [1020] * 48


def test_nem13_gives_the_quantity_between_two_visits(read):
    visit = "250,QX1,114112,1,{},11,M7,{},99990,20260901103000,A,,,00015,202610010915{},{},,,{},kWh,,20261002000000,\n"
    visits = [("11", "E", "00", "A", 250), ("41", "E", "40", "A", 50.5), ("12", "I", "59", "S52", -30)]
    found = read(
        "100,NEM13,202610020000,MDP,RETAILER\n" + "".join(visit.format(*one) for one in visits) + "550,N,,R,\n900"
    )
    assert energies_wh(found) == {"withdrawn": (300_500, 0), "injected": (0, 30_000)}
    assert rows(found.series[0]) == [(unix("2026-09-01T00:30Z"), unix("2026-09-30T23:15Z"), 250_000)]


def green_button(*meter_readings, commodity=1):
    """Each meter reading has its length and its readings. A reading is a start or None, and a value or None."""
    entries = entry("UsagePoint", "UsagePoint/7")
    for length_s, readings in meter_readings:
        block = "<interval><start>3600</start></interval>"
        for start_s, value in readings:
            period = f"<timePeriod><duration>{length_s}</duration><start>{start_s}</start></timePeriod>" * bool(start_s)
            block += f"<IntervalReading>{period}{f'<value>{value}</value>' * bool(value)}</IntervalReading>"
        fields = f"<commodity>{commodity}</commodity><intervalLength>{length_s}</intervalLength><uom>72</uom>"
        address = f"UsagePoint/7/MeterReading/{length_s}"
        entries += entry("MeterReading", address, related=f"ReadingType/{length_s}")
        entries += entry("ReadingType", f"ReadingType/{length_s}", fields)
        entries += entry("IntervalBlock", f"{address}/IntervalBlock/1", block)
    return f'<feed xmlns="http://www.w3.org/2005/Atom">{entries}</feed>'


def test_green_button_without_times_or_values(read):
    (series,), warnings = read(green_button((900, [(None, 100), (None, None), (None, 300)]), commodity=26))
    assert rows(series) == [(3600, 4500, 100), (5400, 6300, 300)]
    assert warnings == ("1 reading has no value, so it stays a gap",)
    with pytest.raises(GridError, match="uom 72 and commodity 7"):
        read(green_button((900, [(None, 100)]), commodity=7))


def test_green_button_with_two_resolutions(read):
    text = green_button((3600, [(3600, 30), (7200, 50)]), (1800, [(3600, 10), (5400, 20)]))
    assert rows(read(text).series[0]) == [(3600, 5400, 10), (5400, 7200, 20), (7200, 10_800, 50)]
    assert rows(read(text, interval_s=3600).series[0]) == [(3600, 7200, 30), (7200, 10_800, 50)]


def test_remembered_options_answer_only_open_questions(tmp_path):
    def load(text, is_correction=False, **options):
        (tmp_path / "file").write_text(text)
        formats, given = Formats(tmp_path), MeterFormat(**options)
        found, _, header = formats.read(tmp_path / "file", given)
        formats.remember(header, given, {}, is_correction=is_correction)
        return [(end_s - start_s, energy_wh) for start_s, end_s, energy_wh in rows(found.series[0])]

    assert load(hourly("start,usage", 2), unit="Wh", interval_s=900) == [(900, 2)]
    assert load(hourly("start,usage", 3)) == [(900, 3)]
    assert load(hourly("start,usage", 3, 1)) == [(3600, 3), (3600, 1)]
    with pytest.raises(GridError, match="give --unit"):
        load(hourly("start,consumption", 3, 1))
    load(hourly("start,usage", 3), unit="kWh", is_correction=True)
    assert load(hourly("start,usage", 3)) == [(900, 3000)]
    load(hourly("start,usage", 3), unit="Wh")
    with pytest.raises(GridError, match="give --unit"):
        load(hourly("start,usage", 3))


ELHUB = "Fra;Til;Målenavn;Volum;Enhet;Kvalitet;Registreringstidspunkt\n" + "".join(
    f"2025-02-20T0{hour}:00:00+01:00;2025-02-20T0{hour + 1}:00:00+01:00;"
    f"KWH 60 {cells};kWh;Målt;2025-02-2{hour + 1}T09:00Z\n"
    for hour, cells in ((0, "Forbruk;1,500"), (1, "Forbruk;0,700"), (0, "Produksjon;0,000"), (1, "Produksjon;0,100"))
)
SAN_DIEGO = """Resource,Electric
Interval UOM,Minute(s)
Reading Start,2/20/2025 00:00
UOM,kWh
Meter Number,Date,Start Time,Duration,Consumption,Generation,Net
"1","2/20/2025","12:00 AM","60","1.5000","0.0000","1.5000"
"1","2/20/2025","1:00 AM","60","0.7000","0.0000","0.7000"
"1","2/20/2025","2:00 AM","60","0.0000","0.1000","-0.1000"
"""
EDISON = 'Energy Usage Information\n"For location: Road 1"\n' + "".join(
    f'\n"Data for period starting: 2025-02-{day} 00:00:00\xa0 for 24 hours"\n'
    f"Energy\xa0 {flow} time period,Usage {flow}(Real energy in kilowatt-hours),Reading quality\n"
    f'"2025-02-{day} 00:00:00\xa0to 2025-02-{day} 01:00:00","{kwh}",""\n'
    for day, flow, kwh in ((20, "Delivered", 1.5), (20, "Received", 0), (21, "Delivered", 0.7), (21, "Received", 0.1))
)


def sums_in_folder_wh(folder, text):
    (folder / "M1.csv").write_text(text, "utf-8")
    content, _, _ = Formats(folder).read(folder / "M1.csv", MeterFormat(), "America/Los_Angeles")
    return {series.direction: series.energy_wh[~series.estimated].sum() for series in content.series}


@pytest.mark.parametrize("text", [ELHUB, SAN_DIEGO, EDISON], ids=["elhub", "san_diego", "edison"])
def test_a_download_that_states_everything_needs_no_answer(tmp_path, text):
    assert sums_in_folder_wh(tmp_path, text) == {"withdrawn": 2200, "injected": 100}


def test_a_folder_keeps_the_column_that_it_has_chosen_beside_a_net_one(tmp_path):
    (tmp_path / "formats.yaml").write_text("column: Consumption\nunit: kWh\n")
    assert sums_in_folder_wh(tmp_path, SAN_DIEGO) == {"withdrawn": 2200}


@pytest.mark.parametrize(
    ("old", "new", "line"),
    [('"0.7"', '"many"', 14), ("Received(Real", "Received(Reactive", 9), ("Delivered time", "time", 6)],
)
def test_a_fault_in_a_block_names_its_line(tmp_path, old, new, line):
    with pytest.raises(GridError, match=f"line {line}:"):
        sums_in_folder_wh(tmp_path, EDISON.replace(old, new))


def test_questions_about_columns_come_with_all_others(tmp_path):
    text = "start,sent,value,factor\n2025-02-20 00:00,2025-02-21 09:00,1,2\n2025-02-20 01:00,2025-02-21 10:00,3,2\n"
    with pytest.raises(GridError, match=r"columns of times.*columns have numbers.*unit.*registers or.*no direction"):
        sums_in_folder_wh(tmp_path, text)


TEXAS = "ESIID,USAGE_DATE,REVISION_DATE,USAGE_START_TIME,USAGE_END_TIME,USAGE_KWH,ESTIMATED_ACTUAL,"
TEXAS += "CONSUMPTION_SURPLUSGENERATION\n" + "".join(
    f"'10440000000000001,03/09/2025,03/20/2025 07:40:29, 0{step // 4}:{step % 4 * 15:02},"
    f" 0{(step + 1) // 4}:{(step + 1) % 4 * 15:02},{',' if step // 4 == 2 else f'{kwh},A'},{label}\n"
    for label, kwh in (("Consumption", 0.25), ("Surplus Generation", 0.01))
    for step in range(16)
)


def test_blank_rows_of_the_skipped_hour_are_no_gap_and_no_fault(read):
    options = {"time_zone": "America/Chicago", "date_order": "mdy", "time_column": "USAGE_DATE"}
    found = read(TEXAS, **options)
    assert energies_wh(found) == {"withdrawn": (3000, 0), "injected": (120, 0)}
    assert [(series.end_s[-1] - series.start_s[0], len(series.end_s)) for series in found.series] == [(10800, 12)] * 2
    assert not any("missing values" in warning for warning in found.warnings)
    with pytest.raises(GridError, match=r"line 10: .*does not exist"):
        read(TEXAS.replace("02:15,,", "02:15,0.25,A"), **options)


@pytest.mark.parametrize("first", ["AccountNumber", "Reading"])
def test_one_message_asks_for_the_column_its_unit_and_its_direction(tmp_path, first):
    """The first column of numbers has no energy. The name of the values may mean either direction."""
    lines = (f"70860633560000,4102,2025-03-20 0{hour}:00,2025-03-20 0{hour}:59,0.{hour % 3 + 1}" for hour in range(9))
    (tmp_path / "M1.csv").write_text("\n".join([f"{first},NMI,StartDate,EndDate,ProfileReadValue", *lines]))
    files = partial(FolderFiles, tmp_path, ["M1"], "Australia/Sydney", {"M1": "withdrawn"})
    with pytest.raises(GridError, match=r"column: NAME.*unit of column 'ProfileReadValue'.*no direction"):
        files().read("M1.csv")
    (tmp_path / "formats.yaml").write_text("column: ProfileReadValue\nunit: kWh\ndirection: withdrawn\n")
    assert files().read("M1.csv").series["M1.withdrawn"].energy_wh.sum() == 1800

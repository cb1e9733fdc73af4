"""Layouts of operators and of Home Assistant, each with the invoice that follows by hand. All values are made up."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import gridaccord
from gridaccord.inputs.meter_files.parts import total_of
from gridaccord.inputs.meter_files.reader import read_meter_file
from gridaccord.inputs.meter_files.series import MeterFormat, MeterSeries
from gridaccord.retail.meter_imports.folder_files import FolderFiles
from gridaccord.retail.meter_imports.naming import Naming, by_device, lasting_targets
from topology.errors import GridError

JUNE = datetime(2025, 6, 1, tzinfo=UTC)
SENSORS = "unit: kWh\nkind: register\ndirection: withdrawn\n"
HISTORY = "entity_id,state,last_changed\n"
SPANISH = "CUPS;Fecha;Hora;AE_kWh;AS_KWh;AE_AUTOCONS_kWh;REAL/ESTIMADO\n"
TARIFFS = "currency: EUR\ntime_zone: UTC\nvat_percent: 0\ntariffs: {home: {per_kwh: 0.30, feed_in_per_kwh: 0.10}}\n"


def curve(*runs: tuple[int, int, int], states_step: bool = False, unit: str = "W") -> str:
    """Return a load curve from runs of a count, minutes and a value."""
    lines = [f"Horodate;Consommation ({unit})" + ";Pas" * states_step]
    end = JUNE
    for count, minutes, value in runs:
        for _ in range(count):
            end += timedelta(minutes=minutes)
            lines.append(f"{end.isoformat()};{value}" + f";PT{minutes}M" * states_step)
    return "\n".join(lines)


def sensor(name: str, kwh_a_day: int) -> str:
    return "".join(f"{name},{5000 + day * kwh_a_day}.0,{JUNE + timedelta(day):%FT%T}.000Z\n" for day in range(31))


def numbered(day: str, hours: int = 24) -> str:
    return "".join(f"M1;{day};{hour};0,{300 + 10 * hour};0,100;;R\n" for hour in range(1, hours + 1))


def read(folder: Path, text: str, **options) -> tuple[MeterSeries, ...]:
    (folder / "file.csv").write_text(text, encoding="utf-8")
    return read_meter_file(folder / "file.csv", MeterFormat(**options)).series


STEPS = (14 * 48, 30, 2000), (10 * 96, 15, 1000), (6 * 24, 60, 1000)
CASES = {
    "changing step": (curve(*STEPS), "stamp: end", 316.80),
    "stated step": (curve(*STEPS, states_step=True), "stamp: end", 316.80),
    "same second": (HISTORY + sensor("sensor.a", 10) + "sensor.a,5010.001,2025-06-02T00:00:00.990Z", SENSORS, 90.00),
    "numbered hours": (SPANISH + "".join(numbered(f"{day:02}/06/2025") for day in range(1, 31)), "{}", 84.60),
    "two sensors": (
        HISTORY + sensor("sensor.import_t1", 6) + sensor("sensor.import_t2", 4),
        SENSORS + "meters: {sensor.import_t1: M1, sensor.import_t2: M1}",
        90.00,
    ),
}


@pytest.mark.heavy(keep=["same second"])
@pytest.mark.parametrize("case", CASES)
def test_a_file_gives_its_right_invoice(tmp_path: Path, case: str) -> None:
    text, formats, total = CASES[case]
    (tmp_path / "meters").mkdir()
    (tmp_path / "meters/M1.csv").write_text(text)
    (tmp_path / "meters/formats.yaml").write_text(formats)
    (tmp_path / "customers.csv").write_text("customer,meter,tariff,from\nC1,M1,home,2025-06-01\n")
    (tmp_path / "tariffs.yaml").write_text(TARIFFS)
    (invoice,) = gridaccord.invoice(tmp_path, "2025-06")["invoices"]
    assert (invoice["total"], invoice["estimated"]) == (total, False)


def test_missing_values_stay_gaps_between_changing_steps(tmp_path: Path) -> None:
    runs = (20, 30, 1000), (2, 60, 1000), (20, 30, 1000), (20, 15, 1000)
    (series,) = read(tmp_path, curve(*runs), stamp="end")
    assert series.energy_wh.tolist() == [500] * 42 + [250] * 20
    (series,) = read(tmp_path, curve(*runs, states_step=True), stamp="end")
    assert series.energy_wh.sum() == 27_000
    with pytest.raises(GridError, match="length of the intervals"):
        read(tmp_path, curve(*runs, unit="Wh"), stamp="end")


@pytest.mark.parametrize(
    ("day", "hours", "midnight"), [("30/03/2025", 23, "2025-03-29T23:00Z"), ("26/10/2025", 25, "2025-10-25T22:00Z")]
)
def test_numbered_hours_when_the_clocks_change(tmp_path: Path, day: str, hours: int, midnight: str) -> None:
    bought, _ = read(tmp_path, SPANISH + numbered(day, hours), time_zone="Europe/Madrid")
    first_s = int(datetime.fromisoformat(midnight).timestamp())
    assert bought.start_s.tolist() == [first_s + 3600 * hour for hour in range(hours)]
    with pytest.raises(GridError, match=f"line {hours + 2}.* hour"):
        read(tmp_path, SPANISH + numbered(day, hours + 1), time_zone="Europe/Madrid")


def test_the_later_register_of_a_second_counts_in_any_order(tmp_path: Path) -> None:
    rows = "s,7.5,2025-06-01T00:00:00.9Z\ns,7.0,2025-06-01T00:00:00.100Z\n"
    assert read(tmp_path, HISTORY + rows, unit="kWh", kind="register")[0].energy_wh.tolist() == [7500]
    with pytest.raises(GridError, match="contradicts"):
        read(tmp_path, HISTORY + rows.replace(".100", ".900"), unit="kWh", kind="register")


def test_a_history_may_begin_without_a_value(tmp_path: Path) -> None:
    text = HISTORY + "s,unavailable,2025-05-31T00:00:00Z\n" + sensor("s", 1)
    assert [(series.meter, len(series.end_s)) for series in read(tmp_path, text, unit="kWh", kind="register")] == [
        ("s", 31)
    ]


def test_the_sensor_of_an_idle_rate_keeps_its_register(tmp_path: Path) -> None:
    rows = (1, 10, 0), (2, 20, 0), (1, 11, 5), (2, 23, 9), (1, 12, 23)
    text = "".join(f"sensor.import_tariff_{rate},{kwh},2025-06-01T{hour:02}:00:00Z\n" for rate, kwh, hour in rows)
    rates = read(tmp_path, HISTORY + text, unit="kWh", kind="register")
    assert [series.rate for series in rates] == ["1", "2"]
    assert total_of(rates).energy_wh.tolist() == [30_000, 31_000, 34_000, 35_000]


@pytest.mark.parametrize(
    ("columns", "expected"),
    [
        ("Bezug HT;Bezug NT", [("withdrawn", "day", 5), ("withdrawn", "night", 2)]),
        ("import peak;import off-peak", [("withdrawn", "day", 5), ("withdrawn", "night", 2)]),
        ("1.29.1;1.29.2", [("withdrawn", "1", 5), ("withdrawn", "2", 2)]),
        ("Verbrauch;Eigendeckung", [("withdrawn", "", 5), ("withdrawn", "shared", 2)]),
        ("Einspeisung;Gemeinschaftsüberschuss", [("injected", "", 5), ("injected", "shared", 3)]),
        ("export;shared export", [("injected", "", 5), ("injected", "shared", 2)]),
    ],
)
def test_a_column_names_its_rate(tmp_path: Path, columns: str, expected: list[tuple[str, str, int]]) -> None:
    parts = read(tmp_path, f"start;end;{columns}\n2025-06-01T00:00Z;2025-06-02T00:00Z;5;2\n", unit="Wh")
    assert [(part.direction, part.rate, part.energy_wh[0]) for part in parts] == expected


def two_registers(columns: str, cell: str = "") -> str:
    return f"Date;{columns}\n2025-06-01;{cell}1000;5000\n2025-07-01;{cell}1100;5200\n"


def increases_kwh(devices: dict[str, MeterSeries]) -> dict[str, float]:
    return {device: (series.energy_wh[-1] - series.energy_wh[0]) / 1000 for device, series in devices.items()}


BY_RATE = {"M1.withdrawn": 300, "M1.in:night": 100, "M1.in:day": 200}


@pytest.mark.parametrize(
    ("text", "formats", "expected_kwh"),
    [
        (two_registers("Index HC (kWh);Index HP (kWh)"), "", BY_RATE),
        (two_registers("Index Hc (K Wh);Index Hp (K Wh)"), "", BY_RATE),
        (two_registers("PRM;index_hc;index_hp", "12345678901234;"), "", BY_RATE),
        (two_registers("Type d'index;Index Heures creuses (kWh);Index Heures pleines (kWh)", "Relevé;"), "", BY_RATE),
        (two_registers("HCHC;HCHP"), "kind: register", BY_RATE),
        (two_registers("Consommation HC;Consommation HP"), "kind: register", BY_RATE),
        (two_registers("Lectura valle;Lectura punta"), "kind: register", BY_RATE),
        (two_registers("Index consommation;Index injection"), "", {"M1.withdrawn": 100, "M1.injected": 200}),
        (two_registers("Index HC;Index HP"), "meters: {Index HC: M1.withdrawn, Index HP: M1.withdrawn}", BY_RATE),
        (two_registers("Index HC (kWh);Index HP (kWh)"), "meters: {Index HP: M1}", {"M1.withdrawn": 200}),
        (two_registers("House;HP"), "kind: register", {}),
        (two_registers("T1 (kWh);T2 (kWh)"), "kind: register", {}),
    ],
)
def test_french_and_spanish_registers_belong_to_the_meter_of_their_file(
    tmp_path: Path, text: str, formats: str, expected_kwh: dict[str, int]
) -> None:
    (tmp_path / "M1.csv").write_text(text, encoding="utf-8")
    (tmp_path / "formats.yaml").write_text(f"unit: kWh\n{formats}")
    files = FolderFiles(tmp_path, ["M1"], "Europe/Paris", {"M1": "withdrawn"})
    assert increases_kwh(files.read("M1.csv").series) == expected_kwh


def test_an_import_adds_french_rates_or_keeps_them_apart(tmp_path: Path) -> None:
    rates = read(tmp_path, two_registers("Index injection HC (kWh);Index injection HP (kWh)"), time_zone="UTC")
    assert increases_kwh(by_device(rates, Naming({"": "roof"}), ["roof"], ())) == {"roof.injected": 300}
    apart = {"Index injection HC": "a.injected", "Index injection HP": "b.injected"}
    assert increases_kwh(by_device(rates, Naming(apart), (), ())) == {"a.injected": 100, "b.injected": 200}
    assert lasting_targets(rates, apart) == {}

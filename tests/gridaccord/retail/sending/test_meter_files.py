"""Meter files as suppliers have them, and files that are far too large."""

from datetime import datetime, timedelta

import pytest

from gridaccord import GridAccordError, invoice
from tests.gridaccord.retail.sending.support import edit
from tests.gridaccord.retail.sending.test_open_items import House
from tests.gridaccord.retail.sending.usual_files import house_with


@pytest.mark.parametrize("name", ["p.csv", "tariffs.yaml", "customers.csv", "payments.csv"])
def test_an_oversized_file_is_refused_unread(tmp_path, name):
    house = house_with(tmp_path, "{per_kwh: p.csv}")
    with (tmp_path / name).open("r+b") as stream:
        stream.truncate(600 * 10**6)
    with pytest.raises(GridAccordError, match=f"{name}: is larger than 50+ MB"):
        house.invoice("2024-01")
    (tmp_path / name).unlink()


@pytest.mark.heavy(keep=["DATE_FROM;DATE_TO;VALUE;DATE_FROM;DATE_TO;VALUE-{start};{end};0,25;;;"])
@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("Messzeitpunkt;Verbrauch (kWh);Qualität;", "{end};0,25;G;"),
        ("Messzeitpunkt;Verbrauch (kWh);Qualität;Restnetzbezug (kWh);Eigendeckung (kWh);", "{end};0,25;L1;"),
        ("DATE_FROM;DATE_TO;VALUE;DATE_FROM;DATE_TO;VALUE", "{start};{end};0,25;;;"),
        ("Startdatum;Enddatum;Wert;Einheit", "{start};{end};0,25;kWh"),
        ("Zähler;Zählpunkt;von;Verbrauch;Einheit", ";M1;{start};0,25;kWh"),
        (
            "Start;Ende;Verbrauch (kWh) - Gesamtverbrauch;Zählerstand (kWh) - Gesamtverbrauch",
            "{start};{end};0,25;{register}",
        ),
    ],
)
def test_a_day_from_an_austrian_portal(tmp_path, header, row):
    House(tmp_path)
    edit(tmp_path / "customers.csv", "2024-01-01,,", "2024-01-01,2024-01-02,")
    times = [f"{datetime(2024, 1, 1) + timedelta(minutes=15 * step):%d.%m.%Y %H:%M}" for step in range(97)]
    rows = [row.format(start=times[n], end=times[n + 1], register=500.25 + n / 4) for n in range(96)]
    rows = [f"{row.rpartition(';')[0]};{row.rpartition(';')[2].replace('.', ',')}" for row in rows]
    rows[0] = rows[0].replace(";;;", f";{times[0]};{times[96]};24")
    (tmp_path / "meters/M1.csv").write_text("\n".join([header, *rows, ""]), "utf-8")
    stamp = "start" if ";von;" in header else "end"
    (tmp_path / "meters/formats.yaml").write_text(f"kind: interval\nunit: kWh\nstamp: {stamp}\ndirection: withdrawn\n")
    (document,) = invoice(tmp_path, "2024-01", preview=True)["invoices"]
    assert (document["total"], document["estimated"]) == (6, False)


@pytest.mark.slow
def test_a_row_of_units_and_two_numbered_rates_in_two_directions(tmp_path):
    house = house_with(tmp_path, "{per_kwh: p.csv, feed_in_per_kwh: 5 ct/kWh}")
    hours = [f"{datetime(2024, 1, 1) + timedelta(hours=hour)}Z" for hour in range(744)]
    header = 'Date (UTC),Day Ahead Auction\n,"Price (EUR/MWh, EUR/tCO2)"\n'
    (tmp_path / "p.csv").write_text(header + "".join(f"{hour},100\n" for hour in hours))
    devices = {f"Electricity {rate}": "M1.withdrawn" for rate in "12"}
    devices |= {f"Electricity {rate} Returned": "M1.injected" for rate in "12"}
    rows = "".join(f"{hour},0.2,0.3,0.15,0.05\n" for hour in hours)
    (tmp_path / "meters/M1.csv").write_text(f"Hour Start,{','.join(devices)}\n{rows}")
    (tmp_path / "meters/formats.yaml").write_text(f"unit: kWh\nkind: interval\nmeters: {devices}")
    assert house.invoice("2024-01", preview=True)[0] == 29.76  # 744 * (0.5 * 0.10 - 0.2 * 0.05)

"""A register for a rate gets that rate's price, and an operator's own split is the community's energy."""

from __future__ import annotations

import pytest

from tests.gridaccord.pilot import succeed
from tests.gridaccord.retail.invoices.priced import (
    JANUARY,
    hours,
    only_invoice,
    table,
    warnings_of,
    write_folder,
    write_tariff,
)
from tests.gridaccord.retail.invoices.support import assert_books_add_up, books_of, edit, invoice, totals

slow = pytest.mark.slow
BY_CLOCK = '{per_kwh: [{from: "06:00", until: "22:00", price: 0.30}, {price: 0.15}]}'
TWO_REGISTERS = "time,1.8.1 kWh,1.8.2 kWh\n2025-01-01 00:00,1000,5000\n2025-02-01 00:00,1100,5800\n"


def exchange(folder, device, last_kwh):
    registers = "--old", f"{last_kwh}kWh", "--new", "0kWh"
    succeed("readings", "exchange", folder, device, "--at", "2025-02-15T00:00+01:00", *registers)


@pytest.mark.heavy
def test_two_registers_get_the_two_prices(tmp_path):
    write_folder(tmp_path, BY_CLOCK, M1=TWO_REGISTERS)
    ran = invoice(tmp_path, JANUARY)
    assert totals(ran) == {"A": 180}
    assert "register 1 is taken for the day" in warnings_of(ran)
    (document,) = books_of(tmp_path).invoices("supplier")
    assert not document.is_estimated
    readings = [
        (register.device, register.first_wh // 1000, register.last_wh // 1000) for register in document.registers
    ]
    assert readings == [("M1.in:1", 1000, 1100), ("M1.in:2", 5000, 5800), ("M1.withdrawn", 6000, 6900)]
    edit(tmp_path / "tariffs.yaml", "{price: 0.15", "{register: 1, price: 0.15")
    ran = invoice(tmp_path, JANUARY, "--reprice")
    assert totals(ran) == {"A": 306}
    assert "register" not in warnings_of(ran)
    assert_books_add_up(tmp_path)


@slow
def test_one_register_for_two_prices_is_named(tmp_path):
    write_folder(tmp_path, BY_CLOCK, M1="time,1.8.0 kWh\n2025-01-01 00:00,6000\n2025-02-01 00:00,6900\n")
    assert "a register for each rate" in warnings_of(invoice(tmp_path, JANUARY))
    (tmp_path / "meters/M1.csv").write_text(TWO_REGISTERS)
    assert only_invoice(tmp_path)["total"] == 180


@slow
def test_daily_values_for_day_and_night(tmp_path):
    days = [f"{at:%d-%m-%Y};00:00:00" for at in hours("2025-06-01", "2025-07-02")[::24]]
    rows = ["Van (datum);Van (tijdstip);Tot (datum);Tot (tijdstip);Register;Volume;Eenheid"]
    rows += [
        f"{days[day]};{days[day + 1]};Afname {rate};kWh" for day in range(30) for rate in ("Dag;4,0", "Nacht;20,0")
    ]
    home = '{per_kwh: [{from: "07:00", until: "22:00", price: 0.40}, {price: 0.20}]}'
    write_folder(tmp_path, home, vat="0", customers=["A,M1,home,,2025-06-01"], M1="\n".join(rows))
    document = only_invoice(tmp_path, "2025-06")
    assert (document["total"], document["estimated"]) == (168, False)


@pytest.mark.heavy
@slow
def test_the_clock_decides_for_hourly_values_unless_the_tariff_names_registers(tmp_path):
    low_is_first = table("1.29.1 kWh,1.29.2 kWh", lambda at: "0,1" if 7 <= at.hour < 22 else "1,0")
    write_folder(tmp_path, BY_CLOCK, vat="0", M1=low_is_first)
    assert only_invoice(tmp_path)["total"] == 186  # 31 * (16 * 0.30 + 8 * 0.15)
    write_tariff(tmp_path, "{per_kwh: [{register: 2, price: 0.30}, {register: 1, price: 0.15}]}", vat="0")
    assert only_invoice(tmp_path, JANUARY, "--reprice")["total"] == 181.35  # 31 * (15 * 0.30 + 9 * 0.15)


@slow
def test_three_prices_need_the_names_of_the_registers(tmp_path):
    write_folder(tmp_path, BY_CLOCK.replace("[", "[{days: [sun], price: 0.1}, "), M1=TWO_REGISTERS)
    assert "give the rates of home their `register`" in warnings_of(invoice(tmp_path, JANUARY, "--preview"))
    edit(tmp_path / "tariffs.yaml", "0.30}, {", "0.30, register: 1}, {register: 2, ")
    assert only_invoice(tmp_path)["total"] == 180


@pytest.mark.heavy
@slow
def test_registers_keep_their_prices_through_a_change_of_price_and_sharing(tmp_path):
    home = (
        "{per_kwh: [{register: 1, price: 0.3}, {register: 2, price: 0.1}, {register: 2, from: 2025-01-11, price: 0.2}]}"
    )
    community = "communities:\n  c: {key: by_use, buy_per_kwh: 0, sell_per_kwh: 0}\n"
    meters = {"M1": TWO_REGISTERS.replace("1100,5800", "1186,5558"), "M3": table("export usage kWh", lambda at: 0.5)}
    write_folder(tmp_path, home, community, "0", ("A,M1,home,c,2025-01-01", "P,M3,home,c,2025-01-01"), **meters)
    # Half of each register is shared: 93 * 0.3 + 90 * 0.1 + 189 * 0.2.
    assert totals(invoice(tmp_path, JANUARY)) == {"A": 74.7, "P": 0}


@pytest.mark.heavy
@slow
def test_an_exchanged_meter_with_two_registers(tmp_path):
    write_folder(tmp_path, BY_CLOCK, M1=TWO_REGISTERS)
    invoice(tmp_path, JANUARY)
    exchange(tmp_path, "M1.withdrawn", 7350)
    (tmp_path / "meters/M1.csv").write_text(f"{TWO_REGISTERS}2025-03-01 00:00,50,400\n")
    assert "M1.in:1" in warnings_of(invoice(tmp_path, "2025-02", "--preview"))
    exchange(tmp_path, "M1.in:1", 1150)
    exchange(tmp_path, "M1.in:2", 6200)
    assert only_invoice(tmp_path, "2025-02")["total"] == 180
    registers = books_of(tmp_path).invoices("supplier")[-1].registers
    assert [(register.first_wh, register.last_wh) for register in registers[:2]] == [
        (1_100_000, 1_150_000),
        (0, 50_000),
    ]


@slow
def test_one_price_needs_only_the_exchange_of_the_total(tmp_path):
    write_folder(tmp_path, "{per_kwh: 0.25}", M1=TWO_REGISTERS)
    invoice(tmp_path, JANUARY)
    exchange(tmp_path, "M1.withdrawn", 7350)
    (tmp_path / "meters/M1.csv").write_text(f"{TWO_REGISTERS}2025-03-01 00:00,50,400\n")
    assert only_invoice(tmp_path, "2025-02")["total"] == 270


@slow
def test_the_operators_split_is_billed_as_community_energy(tmp_path):
    community = "communities:\n  c: {key: by_operator, buy_per_kwh: 0.10, sell_per_kwh: 0.08}\n"
    meters = {
        "M1": table("Verbrauch kWh,Eigendeckung kWh", lambda at: f"0.5,{0.25 * (10 <= at.hour < 14)}"),
        "M3": table("export usage kWh", lambda at: int(10 <= at.hour < 14)),
    }
    write_folder(
        tmp_path, "{only_shared: true}", community, "20", ("A,M1,home,c,2025-01-01", "P,M3,home,c,2025-01-01"), **meters
    )
    assert "add a column `export shared kWh`" in invoice(tmp_path, JANUARY).err
    roof = table("export usage kWh,export shared kWh", lambda at: "1,0.25" if 10 <= at.hour < 14 else "0,0")
    (tmp_path / "meters/M3.csv").write_text(roof)
    assert totals(invoice(tmp_path, JANUARY)) == {"A": 3.72, "P": -2.48}  # 31 kWh

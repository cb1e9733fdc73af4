"""The files of an invoice folder as people write them: the right terms, or a message that names the cause."""

from __future__ import annotations

import pytest

from benchmarks.street import TARIFFS
from coordinator.extensions.retail.profiles import Calendar
from coordinator.extensions.retail.rates import by_clock
from coordinator.extensions.retail.records import FOREVER_S
from coordinator.extensions.retail.tariffs import Rate
from gridaccord.retail.invoices.customers import read_customers, read_payments
from gridaccord.retail.invoices.price_files import read_shares
from gridaccord.retail.invoices.tariffs import read_tariffs
from gridaccord_base.errors import GridAccordError

CUSTOMERS = """\
customer,name,meter,tariff,community,from,until,share_percent
C1,Mühle,M1,home,neighbours,2025-06-01,2025-06-16,
C2,,M1,home,,2025-06-16,,
"""
JUNE_S = 1_748_728_800


def read(folder, customers=CUSTOMERS, tariffs=TARIFFS):
    (folder / "tariffs.yaml").write_text(tariffs, encoding="utf-8")
    (folder / "customers.csv").write_text(customers, encoding="utf-8")
    return read_customers(folder, read_tariffs(folder), "werk")


def test_a_spreadsheet_gives_the_same_contracts(tmp_path):
    saved = "\ufeffOur customers\n\nCustomer;Name;Meter;Tariff;Community;From;Until;Phone\n"
    saved += "C2;;M1;home;;16.06.2025;31.12.9999;1\nC1; Mühle ;M1;home;neighbours;01.06.2025;16.06.2025;2\n"
    clean, found = read(tmp_path), read(tmp_path, saved)
    assert (found.supplies, found.addresses) == (clean.supplies, clean.addresses)
    periods_s = [(one.from_s, one.until_s) for one in found.supplies["M1"]]
    assert periods_s == [(JUNE_S, JUNE_S + 15 * 86_400), (JUNE_S + 15 * 86_400, FOREVER_S)]
    assert found.warnings == ["customers.csv: column 'phone' is not used"]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("community,", "comunity,", "name it 'community'"),
        ("until,", "to,", "name it 'until'"),
        ("M1,home,,", "M1,Home,,", "line 3: tariff 'Home' is not in tariffs.yaml"),
        ("2025-06-01,2025-06-16", "2025-06-01,", "line 3: meter M1 still belongs to the contract in line 2"),
        ("2025-06-01,2025-06-16", "2025-06-16,2025-06-01", "line 2: `until` is not after `from`"),
        ("C2,,", "C1,Other,", "line 3: customer C1 has another name"),
        ("C2,,M1", "C2,,1.23457E+11", "line 3: meter"),
        ("C2,,", ",,", "line 3: customer is blank"),
        ("-16,\n", "-16,140\n", "line 2: share_percent '140' is no percentage"),
    ],
)
def test_wrong_customers_are_refused_by_line(tmp_path, old, new, message):
    with pytest.raises(GridAccordError, match=message):
        read(tmp_path, CUSTOMERS.replace(old, new))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("per_day: 0.30", "per_day: 0.30\n    per_day: 0.40", "line 10: 'per_day' is repeated"),
        ("per_day:", "per_days:", "did you mean per_day"),
        ("per_day: 0.30", "per_day: 0,30", "tariffs.home.per_day"),
        (", {price: 0.18}", "", "some times have no price"),
        ("[{from", "[{price: 1}, {from", r"per_kwh\[1\]: never applies"),
        ('"06:00"', '"06:10"', "not a quarter of an hour"),
        ('from: "06:00", ', "", "two different times"),
        ("vat_percent: 20", "vat_percent: 0.2", "write 20 for a fifth"),
        ("Europe/Vienna", "Vienna", "not a time zone"),
        ("0.29", "0.2900001", "six decimals"),
        ("by_use", "by_hour", "needs a file"),
        ("vat_percent:", "web_address: energy.example.org\nvat_percent:", "https address"),
        ("by_use", "fixed", "add up to 0 %"),
        ("{name:", "{iban: AT611904300234573202, name:", "check digits"),
    ],
)
def test_wrong_tariffs_are_refused_by_key(tmp_path, old, new, message):
    with pytest.raises(GridAccordError, match=message):
        read(tmp_path, tariffs=TARIFFS.replace(old, new))


def test_rates_may_span_midnight_and_name_weekdays(tmp_path):
    rates = "{days: [sun, sat], price: 0.1}, {from: 22:00, until: 6:00, price: 0.2}"
    read(tmp_path, tariffs=TARIFFS.replace('{from: "06:00", until: "22:00", price: 0.29}', rates))
    september = read_tariffs(tmp_path).month("2025-09")  # It begins on a Monday.
    (tariff,) = read_tariffs(tmp_path).price_list(september).tariffs
    assert tariff.rates == (Rate(100_000, weekdays=96), Rate(200_000, 1320, 360), Rate(180_000))
    places = by_clock(tariff.components[0], Calendar(september))
    assert [places[day * 96 + minute // 15] for day, minute in ((5, 0), (4, 1320), (0, 345), (0, 360))] == [0, 1, 1, 2]
    assert [rate.when for rate in tariff.rates] == ["sat, sun", "22:00-06:00", ""]


def test_hourly_shares_follow_the_local_clock(tmp_path):
    read(tmp_path)
    month, path = read_tariffs(tmp_path).month("2025-10"), tmp_path / "shares.csv"
    hours = [f"{hour}:00,{hour}" for hour in range(24)]
    dated = [
        f"2025-10-{day:02} {row}"
        for day in range(1, 32)
        for row in sorted(hours + hours[2:3] * (day == 26), key=hours.index)
    ]
    for rows in (hours, dated):
        path.write_text("\n".join(["time,M1", *rows]))
        first, second = read_shares(path, "street", {"M1", "M2"}, month, "Europe/Vienna")
        assert (first.shares_ppm[25 * 24 :][:5], second.shares_ppm) == ((0, 10_000, 20_000, 20_000, 30_000), (0,))
    for rows, message in (
        (hours[1:], "no row for the hour"),
        ([*hours, "0:00,1"], "repeated"),
        (["0:00,101"], "over 100"),
    ):
        path.write_text("\n".join(["time,M1", *rows]))
        with pytest.raises(GridAccordError, match=message):
            read_shares(path, "street", {"M1"}, month, "Europe/Vienna")


def test_payments_need_a_known_customer_and_their_own_reference(tmp_path):
    def payments(*rows):
        (tmp_path / "payments.csv").write_text("\n".join(["customer;date;amount;reference", *rows]))
        return read_payments(tmp_path, "Europe/Vienna", "C1".__eq__)[0]

    assert [(one.amount, one.paid_s) for one in payments("C1;01.06.2025;1.204,10;a")] == [(1_204_100_000, JUNE_S)]
    for rows, message in ((["C2;2025-06-01;1;a"], "not known"), (["C1;2025-06-01;1;a"] * 2, "same reference")):
        with pytest.raises(GridAccordError, match=message):
            payments(*rows)

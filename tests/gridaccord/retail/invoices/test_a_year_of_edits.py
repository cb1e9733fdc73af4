"""What a supplier writes in the course of a year. A takes 10 kWh a day, and there is no VAT unless a test adds it."""

from datetime import date, timedelta

import pytest

from coordinator.extensions.retail.records import Item
from gridaccord import GridAccordError, invoice
from gridaccord.retail.invoices.customers import read_customers, read_payments
from gridaccord.retail.invoices.tariffs import read_tariffs
from tests.gridaccord.retail.invoices.priced import JANUARY, write_tariff
from tests.gridaccord.retail.invoices.support import edit

slow = pytest.mark.slow
QUIET = "pages: {pdf: false}\nsupplier: {name: Example Energy}\n"
DAYS = [date(2025, 1, 1) + timedelta(number) for number in range(91)]
CUSTOMERS = "customer,meter,tariff,community,from,until\n"


@pytest.fixture
def house(tmp_path):
    (tmp_path / "meters").mkdir()
    (tmp_path / "customers.csv").write_text(f"{CUSTOMERS}A,M1,home,,2025-01-01,\n")
    rows = (f"{day} 00:00,{10 * number}\n" for number, day in enumerate(DAYS))
    (tmp_path / "meters/M1.csv").write_text("time,import register kWh\n" + "".join(rows))
    return tmp_path


def invoiced(folder, home, month=JANUARY, *, vat="0", more="", preview=True, **options):
    """Return the first customer's total, and the warnings."""
    write_tariff(folder, home, QUIET + more, vat)
    result = invoice(folder, month, preview=preview, **options)
    return result["invoices"][0]["total"], " ".join(result["warnings"])


@pytest.mark.parametrize("per_year", [100, 59.99, 0.05, -100, 1234.56])
@pytest.mark.parametrize("months", [1, 3, 12])
def test_the_periods_of_a_year_add_up_to_its_price(tmp_path, per_year, months):
    write_tariff(tmp_path, f"{{per_kwh: 0.2, per_year: {per_year}, components: [{{name: M, per_year: {per_year}}}]}}")
    tariffs = read_tariffs(tmp_path)
    names = {1: [f"2025-{n:02}" for n in range(1, 13)], 3: [f"2025-Q{n}" for n in "1234"], 12: ["2025"]}[months]
    for name in ("", "M"):
        cents = [
            round(component.rates[0].price * months / 10**4)
            for period in names
            for component in tariffs.price_list(tariffs.month(period)).tariffs[0].components
            if (component.item, component.name) == (Item.MONTHS, name)
        ]
        assert sum(cents) == round(100 * per_year)
        assert max(cents) - min(cents) <= 1


@slow
def test_three_invoices_have_a_quarter_of_a_price_per_year(house):
    totals = [invoiced(house, "{per_kwh: 0, per_year: 100}", f"2025-0{n}", preview=False) for n in "123"]
    assert totals == [(8.33, ""), (8.34, ""), (8.33, "")]


@pytest.mark.heavy
@slow
@pytest.mark.parametrize(
    ("undated", "dated"),
    [
        ("{per_kwh: @}", "{per_kwh: [{price: 0.3}, {from: 2025-03-15, price: 0.4}]}"),
        ("[{name: E, per_kwh: @}]", "[{name: E, per_kwh: 0.3}, {name: E, per_kwh: 0.4, from: 2025-03-15}]"),
    ],
)
def test_a_later_price_does_not_apply_an_edited_one_to_the_past(house, undated, dated):
    assert invoiced(house, undated.replace("@", "0.2"), preview=False) == (62, "")
    assert invoiced(house, undated.replace("@", "0.3"), "2025-02", preview=False) == (84, "")
    assert invoiced(house, dated, "2025-03", preview=False) == (42 + 68, "")
    assert invoiced(house, dated, "2025-02") == (84, "")
    total, warnings = invoiced(house, dated)
    assert (total, "give --reprice" in warnings) == (62, True)
    assert invoiced(house, dated, reprice=True)[0] == 93
    assert invoiced(house, dated.replace("0.3}", "0.3, until: 2025-03-15}"))[0] == 93


@slow
@pytest.mark.parametrize(
    ("energy", "total", "day"),
    [
        ("per_kwh: 0.2, until: 2025-01-14}, {name: E, per_kwh: 0.2, from: 2025-01-15", 91, "2025-01-14"),
        ("per_kwh: 0.2, until: 2025-01-01", 31, "2025-01-01"),
        ("per_kwh: [{price: 0.2, until: 2025-01-31}, {price: 0.3}]", 94, "2025-01-31"),
        ("per_kwh: 0.2, until: 2025-01-15}, {name: E, per_kwh: 0.2, from: 2025-01-15", 93, None),
        ("per_kwh: 0.2, until: 2025-02-01", 93, None),
    ],
)
def test_a_price_that_stops_beside_another_is_named(house, energy, total, day):
    warning = f"tariffs.yaml: tariffs.home: E: a price no longer applies on {day}; `until` is the first day without it"
    assert invoiced(house, f"[{{name: Grid, per_kwh: 0.1}}, {{name: E, {energy}}}]") == (total, warning if day else "")


def write_prices(folder, columns, cells):
    (folder / "p.csv").write_text(f"date,{columns}\n" + "".join(f"{day},{cells}\n" for day in DAYS), "utf-8")


@pytest.mark.heavy(keep=["Day-ahead Price [Currency/MWh],Currency-100,PLN-PLN"])
@slow
@pytest.mark.parametrize(
    ("columns", "cells", "currency"),
    [
        ("Day-ahead Price [Currency/MWh],Currency", "100,PLN", "PLN"),
        ("Price £/MWh", "100", "GBP"),
        ("Price $/MWh", "100", "AUD"),
        ("Price BGN/MWh", "100", "BGN"),
    ],
)
def test_a_price_file_counts_only_in_its_own_currency(house, columns, cells, currency):
    write_prices(house, columns, cells)
    with pytest.raises(GridAccordError, match="not in EUR; convert it"):
        invoiced(house, "{per_kwh: p.csv}")
    edit(house / "tariffs.yaml", "EUR", currency)
    assert invoice(house, JANUARY, preview=True)["invoices"][0]["total"] == 31


@slow
@pytest.mark.parametrize(
    ("column", "has_vat"), [("Preis brutto", True), ("price_inc_vat", True), ("Price excl. VAT", False)]
)
def test_a_price_file_with_vat_is_named(house, column, has_vat):
    write_prices(house, column, 0.25)
    assert ("seems to include VAT" in invoiced(house, "{per_kwh: p.csv}", vat="25")[1]) == has_vat
    assert invoiced(house, "{per_kwh: {price: p.csv, scale: 0.8}}", vat="25") == (77.5, "")


@slow
def test_a_file_of_monthly_prices_needs_their_first_days(house):
    (house / "p.csv").write_text("month,price\n2025-01,0.2\n2025-02,0.3\n2025-03,0.4\n")
    with pytest.raises(GridAccordError, match="for a month its first day"):
        invoiced(house, "{per_kwh: p.csv}", "2025-Q1")
    edit(house / "p.csv", ",0.", "-01,0.")
    assert invoiced(house, "{per_kwh: p.csv}", "2025-Q1") == (62 + 84 + 124, "")


@slow
def test_a_vacancy_from_the_first_of_a_month_is_named(house):
    (house / "customers.csv").write_text(f"{CUSTOMERS}A,M1,home,,2025-01-01,2025-02-01\nB,M1,home,,2025-02-10,\n")
    assert invoiced(house, "{per_kwh: 0.2}", preview=False) == (62, "")
    total, warnings = invoiced(house, "{per_kwh: 0.2}", "2025-02", preview=False)
    assert (total, "nobody is invoiced for M1 from 2025-02-01 on" in warnings) == (38, True)
    assert invoiced(house, "{per_kwh: 0.2}", "2025-03") == (62, "")


@slow
def test_sharing_by_daily_readings_is_named(house):
    edit(house / "customers.csv", "home,,", "home,c,")
    community = "communities: {c: {key: by_use, buy_per_kwh: 0.1, sell_per_kwh: 0.1}}"
    assert "M1: the energy between readings is shared evenly" in invoiced(house, "{per_kwh: 0.2}", more=community)[1]


@pytest.mark.parametrize(
    ("home", "message"),
    [
        ("{per_kwh: 0,20}", "if it follows a decimal comma, write a point"),
        ("{per_kwh: ca. 0.20}", "per_kwh: 'ca. 0.20' is no number with a unit"),
        ("[{name: {de: Energie, en: Energy}, per_kwh: 0.2}]", r"home\[0\].name: .* is not text"),
        ("[{name: E, per_kwh: 0.2, from: 1 Apr 2025}]", "is no date; write it like"),
    ],
)
def test_unknown_spellings_in_tariffs_are_refused_by_name(tmp_path, home, message):
    write_tariff(tmp_path, home)
    with pytest.raises(GridAccordError, match=message):
        read_tariffs(tmp_path)


def test_payments_from_a_bank_statement(tmp_path):
    def read(name, cells):
        (tmp_path / name).write_text(f"customer;date;amount;reference\nA;2025-01-05;{cells}\n", "utf-8")
        return read_payments(tmp_path, "UTC", "A".__eq__)

    assert read("payments.txt", "50;x") == ([], ["payments.txt is not read; save the payments as payments.csv"])
    assert read("payments.csv", '50;"Invoice\xa01\nthanks"')[0][0].reference == "Invoice 1 thanks"
    with pytest.raises(GridAccordError, match="line 2: amount '50,00 €' has a currency sign"):
        read("payments.csv", "50,00 €;x")


@pytest.mark.heavy
@slow
def test_a_later_rate_of_vat_does_not_apply_an_edited_one_to_the_past(house):
    home = "{per_kwh: 0.2}"
    dated = "[{percent: 16}, {from: 2025-03-01, percent: 19}]"
    assert invoiced(house, home, vat="19", preview=False) == (73.78, "")
    assert invoiced(house, home, "2025-02", vat="16", preview=False) == (64.96, "")
    assert invoiced(house, home, "2025-03", vat=dated, preview=False) == (73.78, "")
    total, warnings = invoiced(house, home, vat=dated)
    assert (total, "give --reprice" in warnings) == (73.78, True)
    assert invoiced(house, home, vat=dated, reprice=True)[0] == 71.92
    assert invoiced(house, home, "2025-03", vat=dated.replace("03-01", "04-01")) == (71.92, "")


@pytest.mark.heavy(
    keep=[", {name: L, per_kwh: 0.01, from: 2025-01-01}-, {name: L, per_kwh: 0.01, from: 2025-02-01}-62"]
)
@slow
@pytest.mark.parametrize(
    ("before", "after", "total"),
    [
        (", {name: L, per_kwh: 0.01, from: 2025-01-01}", ", {name: L, per_kwh: 0.02, from: 2025-02-01}", 65.1),
        (", {name: L, per_kwh: 0.01, from: 2025-01-01}", ", {name: L, per_kwh: 0.01, from: 2025-02-01}", 62),
        (", {name: L, per_year: 100, from: 2025-01-01}", ", {name: L, per_year: 100, from: 2025-02-01}", 62),
        (", {name: L, per_kwh: 0.01, until: 2025-01-11}", ", {name: L, per_kwh: 0.01, until: 2025-01-21}", 64),
        ("", ", {name: L, per_month: [{price: 5}, {from: 2025-07-01, price: 6}]}", 62),
    ],
)
def test_a_levy_follows_a_corrected_date_but_not_its_successor(house, before, after, total):
    invoiced(house, f"[{{name: E, per_kwh: 0.2}}{before}]", preview=False)
    assert invoiced(house, f"[{{name: E, per_kwh: 0.2}}{after}]")[0] == total


@slow
def test_a_night_rate_without_dates_is_kept_beside_a_dated_day_rate(house):
    home = '{per_kwh: [{from: "06:00", until: "18:00", valid_from: 2025-01-01, price: DAY}, {price: NIGHT}]}'
    assert invoiced(house, home.replace("DAY", "0.3").replace("NIGHT", "0.1"), preview=False)[0] == 62
    assert invoiced(house, home.replace("DAY", "0.3").replace("NIGHT", "0.2"))[0] == 62
    assert invoiced(house, home.replace("DAY", "0.5").replace("NIGHT", "0.2"))[0] == 93


@slow
@pytest.mark.parametrize(
    "rows",
    [
        "2025-01-01,2025-01-31,310\n",
        "01.01.2025,14.01.2025,140\n15.01.2025,03.02.2025,200\n",
        "".join(f"{day},{day},10\n" for day in DAYS),
        "2025-01-01,2025-01-31,300\n2025-01-31,2025-02-01,10\n",
        "2025-01-01,2025-02-01,310\n",
        "01/01/2025,31/01/2025,310\n01/02/2025,28/02/2025,280\n",
        '"Jan 1, 2025","Jan 31, 2025",310\n',
        "2024-12-22,2025-01-31 24:00,410\n",
    ],
    ids=["a month", "two parts", "single days", "ends that are starts", "first days", "slashes", "names", "24:00"],
)
def test_rows_with_first_and_last_days_have_no_gaps(house, rows):
    (house / "meters/M1.csv").write_text(f"from,to,usage kWh\n{rows}")
    assert invoiced(house, "{per_kwh: 0.2}") == (62, "")


@slow
def test_a_chosen_column_names_those_that_it_leaves_out(house):
    (house / "meters/M1.csv").write_text("from,to,usage kWh,PV kWh\n2025-01-01,2025-02-01,310,90\n")
    with pytest.raises(GridAccordError, match="call them import and export"):
        invoiced(house, "{per_kwh: 0.2}")
    (house / "meters/formats.yaml").write_text("column: usage kWh")
    assert "1 column has numbers, but `column` leaves it out (PV kWh)" in invoiced(house, "{per_kwh: 0.2}")[1]


@slow
def test_a_new_tenant_without_a_share_is_named(house):
    rows = "A,M1,home,c,2025-01-01,2025-02-10,100\nB,M1,home,c,2025-02-10,,\n"
    (house / "customers.csv").write_text(CUSTOMERS.replace("\n", ",share_percent\n") + rows)
    more = "communities: {c: {key: fixed, buy_per_kwh: 0.1, sell_per_kwh: 0.1}}"
    warning = "from 2025-02-10 on, the shares of the community c add up to 0 %"
    assert [warning in invoiced(house, "{per_kwh: 0.2}", f"2025-0{n}", more=more)[1] for n in "12"] == [False, True]


@slow
@pytest.mark.parametrize(
    ("feed_in", "buy", "warning"),
    [(0.1, 0.08, "communities.c loses money"), (-0.1, 0.1, "makes customers pay for their export")],
)
def test_prices_from_the_wrong_side_are_named(house, feed_in, buy, warning):
    more = f"communities: {{c: {{key: by_use, buy_per_kwh: {buy}, sell_per_kwh: 0.1}}}}"
    warnings = invoiced(house, f"{{per_kwh: 0.2, feed_in_per_kwh: {feed_in}}}", more=more)[1]
    assert (warning in warnings, warnings.count("tariffs.yaml")) == (True, 1)


@slow
def test_a_payment_of_another_customers_invoice_is_named(house):
    (house / "customers.csv").write_text(f"{CUSTOMERS}A,M1,home,,2025-01-01,2025-01-11\nB,M1,home,,2025-01-11,\n")
    invoiced(house, "{per_kwh: 0.2}", preview=False)
    (house / "payments.csv").write_text("customer,date,amount,reference\nA,2025-02-05,42,Invoice 2\n")
    assert "'Invoice 2' of A fits an invoice of B" in invoiced(house, "{per_kwh: 0.2}")[1]
    edit(house / "payments.csv", "A,", "B,")
    assert invoiced(house, "{per_kwh: 0.2}")[1] == ""


@pytest.mark.parametrize(("until", "count"), [("", 1), ("2025-02-01", 0)])
def test_two_accounts_of_one_customer_are_named(house, until, count):
    rows = f"A,M1,home,,2025-01-01,{until},DE89370400440532013000\nA,M2,home,,2025-02-01,,AT611904300234573201\n"
    (house / "customers.csv").write_text(CUSTOMERS.replace("\n", ",iban\n") + rows)
    write_tariff(house, "{per_kwh: 0.2}")
    assert " ".join(read_customers(house, read_tariffs(house), "me").warnings).count("differ in `iban`") == count


@slow
@pytest.mark.parametrize(("leaver", "other"), [("01-15", "01-31"), ("01-16", "02-01")])
def test_a_leavers_row_ends_like_those_of_the_others(house, leaver, other):
    (house / "customers.csv").write_text(f"{CUSTOMERS}A,M1,home,,2025-01-01,2025-01-16\nB,M2,home,,2025-01-01,\n")
    rows = f"M1,2025-01-01,2025-{leaver},150\nM2,2025-01-01,2025-{other},310\n"
    (house / "meters/M1.csv").write_text(f"meter,from,to,usage kWh\n{rows}")
    assert invoiced(house, "{per_kwh: 0.2}")[0] == 30


@slow
def test_a_new_sheet_leaves_its_unchanged_prices_in_the_past(house):
    sheet = "[{{name: E, per_kwh: {0}, from: {1}}}, {{name: Base, per_month: 5, from: {1}}}]".format
    assert invoiced(house, sheet(0.2, "2025-01-01"), preview=False) == (67, "")
    assert invoiced(house, sheet(0.25, "2025-02-01"), "2025-02", preview=False) == (75, "")
    assert invoiced(house, sheet(0.25, "2025-02-01"))[0] == 67


@slow
def test_a_price_that_comes_back_has_not_moved(house):
    home = "[{{name: E, per_kwh: {}, from: 2025-0{}-01}}, {{name: Grid, per_kwh: 0.1}}]".format
    for number, price, total in ((1, 0.2, 93), (2, 0.25, 98), (3, 0.2, 93)):
        assert invoiced(house, home(price, number), f"2025-0{number}", preview=False) == (total, "")
    assert invoiced(house, home(0.2, 3))[0] == 93


@slow
def test_holidays_of_another_year_are_named(house):
    home = "{per_kwh: [{days: [holiday], price: 0.1}, {price: 0.2}]}"
    warnings = [invoiced(house, home, more=f"holidays: [{year}-12-25]")[1] for year in (2024, 2025)]
    assert ["holidays has no date in 2025" in text for text in warnings] == [True, False]


@slow
def test_a_register_that_leaps_is_named(house):
    rows = (f"{day} 00:00,{10 * number + 4000 * (number > 14)}\n" for number, day in enumerate(DAYS))
    (house / "meters/M1.csv").write_text("time,import register kWh\n" + "".join(rows))
    assert "M1: the import of 4,010 kWh on 2025-01-15 is far above" in invoiced(house, "{per_kwh: 0.2}")[1]
    assert "far above" not in invoiced(house, "{per_kwh: 0.2}", "2025-02")[1]


@slow
@pytest.mark.parametrize(
    ("registers_kwh", "period", "total", "is_warned"),
    [
        ((1000, 1280, 1560, 5870), "2025-03", 862, True),
        ((1000, 1280, 1560, 5870), "2025-Q1", 974, True),
        ((1000, 1280, 1560, 2500), "2025-03", 188, False),
        ((1000, 3000, 3100, 5100), "2025-03", 400, False),
        ((1000, 1010, 1020, 1320), "2025-03", 60, False),
    ],
)
def test_a_leap_between_monthly_readings_is_named(house, registers_kwh, period, total, is_warned):
    """A used meter adds 4,000 kWh to the 310 of March, which should cost 62. Cold or busy months are no leaps."""
    rows = (f"2025-0{month}-01 00:00,{kwh}\n" for month, kwh in enumerate(registers_kwh, 1))
    (house / "meters/M1.csv").write_text("time,import register kWh\n" + "".join(rows))
    found, warnings = invoiced(house, "{per_kwh: 0.2}", period)
    assert (found, "the register rises" in warnings) == (total, is_warned)
    assert ("by 4,310 kWh in 31 days, but its other readings suggest at most 310 kWh" in warnings) == is_warned


@slow
@pytest.mark.parametrize("serial", ["111", "222", ""])
def test_a_new_serial_number_is_named(house, serial):
    """Two meters count 150 kWh each. The second one began at 1,050, so January costs 40 instead of 60."""
    rows = f"M1,111,2025-01-01 00:00,1000\nM1,{serial},2025-02-01 00:00,1200\n"
    (house / "meters/M1.csv").write_text(f"meter,serial number,time,import register kWh\n{rows}")
    total, warnings = invoiced(house, "{per_kwh: 0.2}")
    assert (total, "M1 has several values of 'serial number' (111, 222)" in warnings) == (40, serial == "222")
    assert bool(warnings) == (serial == "222")


@slow
@pytest.mark.parametrize(
    ("community", "key", "total", "warning"),
    [("c", "by_operator", 51, False), ("c", "by_use", 60, True), ("", "by_operator", 60, True)],
)
def test_shared_energy_beside_two_rates_is_used_or_named(house, community, key, total, warning):
    edit(house / "customers.csv", "home,", f"home,{community}")
    header = "from,to,import day kWh,import night kWh,import shared kWh"
    (house / "meters/M1.csv").write_text(f"{header}\n2025-01-01,2025-01-31,200,100,90\n")
    more = f"communities: {{c: {{key: {key}, buy_per_kwh: 0.1, sell_per_kwh: 0.1}}}}"
    found, warnings = invoiced(house, "{per_kwh: 0.2}", more=more)
    assert (found, "is not used" in warnings) == (total, warning)

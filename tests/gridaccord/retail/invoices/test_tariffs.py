"""Each kind of price, from the files to the invoice. The right amounts are worked out beside the assertions."""

from __future__ import annotations

import random
import re
from collections import Counter
from datetime import date
from pathlib import Path

import pytest

from gridaccord.audit import verify
from tests.gridaccord.retail.invoices.priced import (
    HEAD,
    JANUARY,
    hours,
    only_invoice,
    table,
    warnings_of,
    write_folder,
    write_tariff,
)
from tests.gridaccord.retail.invoices.support import assert_books_add_up, books_of, edit, invoice, totals
from tests.gridaccord.support import ROOT, rows

slow = pytest.mark.slow
COMMUNITY = "communities:\n  c: {key: by_use, buy_per_kwh: 0.10, sell_per_kwh: 0.10}\n"
MEMBERS = ("A,M1,home,c,2025-01-01", "P,M3,home,c,2025-01-01")
ROOF = table("export usage kWh", lambda at: int(10 <= at.hour < 14))


def proven(document):
    return verify.verify(verify.proof_in(Path(document["file"]).read_bytes()))


@pytest.mark.slow
def test_components_have_their_own_basis_dates_and_vat(tmp_path):
    home = """
    - {name: Energy, per_kwh: [{price: 0.20}, {from: 2025-01-11, price: 0.30}]}
    - {name: Grid, per_kwh: [{days: [sun, holiday], price: 0.02}, {season: dec-15 jan, price: 0.08}, {price: 0.05}]}
    - {name: Levy, per_kwh: 0.01, vat_percent: 10, until: 2025-01-21}
    - {name: Meter, per_month: 6.20, from: 2025-01-22}
    - {name: Power, per_kw: [{price: 3.10}, {from: 2025-01-11, price: 6.20}]}
    - {name: Sun, feed_in_per_kwh: [{from: "12:00", until: "14:00", price: 0.02}, {price: 0.1}], vat_percent: 13}"""
    meter = table(
        "import usage kWh,export usage kWh",
        lambda at: f"{4.5 if (at.day, at.hour) == (30, 18) else 0.5},{int(10 <= at.hour < 14)}",
    )
    write_folder(tmp_path, home, "holidays: [2025-01-01, 2025-01-06]", M1=meter)
    document = only_invoice(tmp_path)
    assert [(line["name"], line["amount"]) for line in document["lines"]] == [
        ("Energy", 24.00),  # 10 days of 12 kWh
        ("Energy", 76.80),  # 21 days, and 4 kWh more
        ("Grid", 1.44),  # 4 Sundays and 2 holidays
        ("Grid", 10.56),  # 11 other days until the 15th
        ("Grid", 8.60),  # 14 days, and 4 kWh more
        ("Levy", 2.40),
        ("Sun", -1.24),
        ("Sun", -6.20),
        ("Meter", 2.00),  # 10 of 31 days
        ("Power", 4.50),  # The month's peak of 4.5 kW, for 10 and for 21 days
        ("Power", 18.90),
    ]
    assert [tuple(tax.values()) for tax in document["vat_by_rate"]] == [
        (10, 2.4, 0.24),
        (20, 146.8, 29.36),
        (13, -7.44, -0.97),
    ]
    assert (document["total"], document["from_grid_kwh"], document["estimated"]) == (170.39, 376, False)
    assert "VAT of 13 % on -7.44 EUR: -0.97 EUR; total 170.39 EUR" in proven(document)
    (row,) = rows(tmp_path / "invoices/invoices.csv")
    assert (row["from_grid_kwh"], row["vat_percent"], row["charges_vat_10"]) == ("376.000", "", "0.24")
    assert_books_add_up(tmp_path)


@pytest.mark.heavy(keep=["{per_kwh: [{days: [holiday], price: 1}, {price: 0}]}-holidays: [DE-BE, 2025-01-02]-24"])
@slow
@pytest.mark.parametrize(
    ("home", "more", "total"),
    [
        # New Year and Epiphany are holidays in Bavaria. That leaves 21 working days of 12 kWh.
        (
            "{per_kwh: [{days: [mon, tue, wed, thu, fri], price: 1}, {days: [sat, sun, holiday], price: 0}]}",
            "holidays: DE-BY",
            252,
        ),
        ("{per_kwh: [{days: [holiday], price: 1}, {price: 0}]}", "holidays: [DE-BE, 2025-01-02]", 24),
        ("[{name: E, per_kwh: 0.1}, {name: E, per_kwh: 0.2, from: 2025-01-31}]", "", 38.4),
        ("{per_kwh: [{from: 2025-01-10, until: 2025-01-11, price: 0}, {price: 0.1}]}", "", 36),
        ('{per_kwh: 0, per_kw: [{from: "17:00", until: "20:00", price: 10}, {price: 0}]}', "", 5),
    ],
)
def test_rates_follow_the_calendar(tmp_path, home, more, total):
    write_folder(tmp_path, home, more, vat="0")
    assert only_invoice(tmp_path)["total"] == total


@slow
def test_the_tariff_in_the_manual(tmp_path):
    write_folder(tmp_path, "")
    manual = (ROOT / "docs/reference/billing.md").read_text("utf-8")
    (tmp_path / "tariffs.yaml").write_text(re.findall("```yaml\n(currency.*?)```", manual, re.DOTALL)[0])
    (tmp_path / "prices.csv").write_text(table("price", lambda at: 0.1))
    # Energy, the meter, 10 free days, and 21 working days by day and by night.
    assert [line["amount"] for line in only_invoice(tmp_path)["lines"]] == [42.78, 2.40, 4.80, 14.18, 5.67]


@slow
def test_only_the_total_is_rounded_to_five_cents(tmp_path):
    write_folder(tmp_path, "{per_kwh: 0.25, per_month: 8.60}", "round_to: 0.05", vat="8.1")
    assert "round_total_to" in warnings_of(invoice(tmp_path, JANUARY, "--preview"))
    edit(tmp_path / "tariffs.yaml", "round_to", "round_total_to")
    document = only_invoice(tmp_path)
    assert (document["vat"], document["total"]) == (8.23, 109.85)
    assert "Rounding: 0.02 EUR" in proven(document)
    assert_books_add_up(tmp_path)


@slow
def test_a_community_bills_only_its_shared_energy(tmp_path):
    write_folder(tmp_path, "", M3=ROOF)
    (tmp_path / "tariffs.yaml").write_text(f"{HEAD}vat_percent: 20\n{COMMUNITY}")
    (tmp_path / "customers.csv").write_text(
        "customer,meter,community,from,only_exports\nA,M1,c,2025-01-01,\nP,M3,c,2025-01-01,yes\n"
    )
    ran = invoice(tmp_path, JANUARY)
    assert totals(ran) == {"A": 7.44, "P": -6.20}
    assert [line["item"] for document in ran.json["invoices"] for line in document["lines"]] == [
        "from_community",
        "to_community",
    ]


@slow
def test_fees_on_shared_energy_and_vat_on_a_farmers_credit(tmp_path):
    community = COMMUNITY.replace("}", ", components: [{name: Local grid, buy_per_kwh: 0.05}]}")
    farm = "  farm: {only_shared: true, feed_in_vat_percent: 13}\n"
    customers = (MEMBERS[0], "P,M3,farm,c,2025-01-01")
    write_folder(tmp_path, "{per_kwh: 0.25, per_used_kwh: 0.01}", farm + community, customers=customers, M3=ROOF)
    # A: (310 * 0.25 + 372 * 0.01 + 62 * 0.15) * 1.2. P: 62 * 0.10 * 1.13.
    assert totals(invoice(tmp_path, JANUARY)) == {"A": 108.62, "P": -7.01}


@pytest.mark.heavy
@slow
def test_hourly_shares_given_as_fractions_are_named(tmp_path):
    community = COMMUNITY.replace("by_use", "by_hour, shares: shares.csv")
    customers = (*MEMBERS, "B,M2,home,c,2025-01-01")
    write_folder(
        tmp_path,
        "{per_kwh: 0.25}",
        community,
        customers=customers,
        M2=table("import usage kWh", lambda at: 0.5),
        M3=ROOF,
    )
    (tmp_path / "shares.csv").write_text("time,M1,M2\n" + "".join(f"{hour}:00,0.3,0.7\n" for hour in range(24)))
    assert "add up to 1 % at most; write 30 for 30 %" in warnings_of(invoice(tmp_path, JANUARY, "--preview"))
    edit(tmp_path / "shares.csv", "0.3,0.7", "30,70")
    assert invoice(tmp_path, JANUARY).json["invoices"][-1]["to_community_kwh"] == 99.2


@pytest.mark.slow
def test_a_late_tariff_leaves_the_prices_of_an_invoiced_month(tmp_path):
    write_folder(tmp_path, "{per_kwh: 0.25}")
    invoice(tmp_path, JANUARY)
    customers = ("A,M1,home,,2025-01-01", "B,M2,heat,,2025-01-01")
    write_folder(
        tmp_path,
        "{per_kwh: 0.32}",
        "  heat: {per_kwh: 0.20}",
        customers=customers,
        M2=table("import usage kWh", lambda at: 0.5),
    )
    ran = invoice(tmp_path, JANUARY)
    assert (totals(ran), ran.json["credit_notes"]) == ({"A": 111.60, "B": 89.28}, [])


@pytest.mark.heavy(keep=["{per_kwh: 0.25}-[{name: Energy, per_kwh: 0.25, from: 2024-01-01}]-93"])
@slow
@pytest.mark.parametrize(
    ("before", "after", "total"),
    [
        ("{per_kwh: 0.25}", "{per_kwh: [{price: 0.25}, {from: 2025-02-01, price: 0.32}]}", 93),
        ("{per_kwh: 0.25}", "{per_kwh: [{from: 2025-02-01, price: 0.32}]}", 93),
        ("{per_kwh: 0.25}", "{per_kwh: february.csv, per_month: 5}", 93),
        ("{per_kwh: 0.25}", "[{name: Energy, per_kwh: 0.25, from: 2024-01-01}]", 93),
        ("{per_kwh: 0.25}", "[{name: Energy, per_kwh: 0.32, from: 2025-02-01}]", 93),
        ("[{name: Energy, per_kwh: 0.25, from: 2024-01-01}]", "{per_kwh: 0.32}", 93),
        ("[{name: Energy, per_kwh: 0.25, from: 2024-01-01}]", "[{name: Energy, per_kwh: 0.32, from: 2025-02-01}]", 93),
        ("{per_kwh: 0.25}", "{per_kwh: [{price: 0.25}, {from: 2025-01-31, price: 0.35}]}", 94.2),
        ("{per_kwh: 0.25}", "{per_kwh: 0.32, components: [{name: L, per_kwh: 0.01, from: 2025-01-01}]}", 96.72),
        ("{per_kwh: 0.2, components: [{name: L, per_kwh: 0.05, from: 2025-01-01}]}", "{per_kwh: 0.32}", 74.4),
    ],
)
def test_an_invoiced_month_follows_only_dated_prices(tmp_path, before, after, total):
    write_folder(tmp_path, before, vat="0")
    assert only_invoice(tmp_path)["total"] == 93
    write_tariff(tmp_path, after, vat="10")
    document = only_invoice(tmp_path)
    assert (document["total"], document["new"]) == (total, total != 93)


@pytest.mark.heavy
@slow
def test_an_invoiced_month_follows_its_price_file_and_dated_vat(tmp_path):
    write_folder(tmp_path, "{per_kwh: {price: prices.csv, plus: 0.05}}", vat="0")
    file = tmp_path / "prices.csv"
    file.write_text(table("price", lambda at: 0.2))
    assert only_invoice(tmp_path)["total"] == 93
    edit(file, "01-07 03:00,0.2", "01-07 03:00,-0.2")
    edit(tmp_path / "tariffs.yaml", "0.05", "0.09")
    assert only_invoice(tmp_path)["total"] == 92.8
    file.write_text(table("price", lambda at: 0.3, hours("2025-02-01", "2025-03-01")))
    assert not only_invoice(tmp_path)["new"]
    edit(tmp_path / "tariffs.yaml", "percent: 0", "percent: [{percent: 0}, {from: 2025-01-31, percent: 10}]")
    assert only_invoice(tmp_path)["total"] == 93.1
    assert_books_add_up(tmp_path)


@pytest.mark.heavy
@slow
def test_the_advice_on_a_price_in_cents_gives_the_right_invoice(tmp_path):
    write_folder(tmp_path, "{per_kwh: 25.18}")
    (advice,) = re.findall(r"looks like a price in cents; write (.+?),", invoice(tmp_path, JANUARY).err)
    edit(tmp_path / "tariffs.yaml", "25.18", advice)
    document = only_invoice(tmp_path)
    assert (document["number"], document["total"]) == (1, 112.40)
    write_tariff(tmp_path, "{per_kwh: 2.5}")
    (advice,) = re.findall(", or (.*) if it is right", invoice(tmp_path, JANUARY, "--reprice").err)
    write_tariff(tmp_path, f"{{per_kwh: {advice}}}")
    assert only_invoice(tmp_path, JANUARY, "--reprice", "--preview")["total"] == 1116
    write_tariff(tmp_path, "{per_kwh: 2.5}", "max_per_kwh: 3")
    assert only_invoice(tmp_path, JANUARY, "--reprice")["total"] == 1116


@pytest.mark.slow
def test_the_advice_on_a_price_file_gives_the_right_invoice(tmp_path):
    def per_mwh(at):
        return -20 if at.hour == 12 else 110

    write_folder(tmp_path, "{per_kwh: prices.csv}")
    (tmp_path / "prices.csv").write_text(table("price", per_mwh, hours()[:50] + hours()[52:]))
    (advice,) = re.findall("is 110 EUR a kWh; write `(.*?)`", invoice(tmp_path, JANUARY).err)
    edit(tmp_path / "tariffs.yaml", "prices.csv", advice)
    assert "prices.csv has no price for 2025-01-03 02:00 (2 h in all); add" in invoice(tmp_path, JANUARY).err
    (tmp_path / "prices.csv").write_text(table("price", per_mwh))
    document = only_invoice(tmp_path)
    assert (document["number"], document["total"]) == (1, 46.69)  # 31 * 0.5 * (23 * 0.11 - 0.02) * 1.2


@pytest.mark.heavy(
    keep=[
        "{per_kwh: market}-this chain has no market",
        "{per_kwh: {price: 0.2, until: 2025-01-31}}-2025-01-31 00:00 (24 h in all)",
        "[{name: E, per_kwh: 0.2, until: 2025-01-31}]-no price per kWh for 2025-01-31 00:00",
        "{per_kwh: [{register: 1, price: 0.3}, {register: 2, price: 0.2}]}-no registers of M1 fit",
    ]
)
@slow
@pytest.mark.parametrize(
    ("home", "message"),
    [
        ("{per_kwh: market}", "this chain has no market"),
        ("{per_kwh: {price: 0.2, until: 2025-01-31}}", "2025-01-31 00:00 (24 h in all)"),
        ("{per_kwh: {price: 0.2, season: apr-oct}}", "2025-01-01 00:00 (744 h in all)"),
        ("[{name: E, per_kwh: 0.2, until: 2025-01-31}]", "no price per kWh for 2025-01-31 00:00"),
        ("[{name: E, per_kwh: 0.2, until: 2025-01-01}]", "2025-01-01 00:00"),
        ("{per_kwh: [{register: 1, price: 0.3}, {register: 2, price: 0.2}]}", "no registers of M1 fit"),
    ],
)
def test_no_energy_is_invoiced_without_a_price(tmp_path, home, message):
    write_folder(tmp_path, home)
    assert message in invoice(tmp_path, JANUARY).err
    assert not books_of(tmp_path).invoices("supplier")


@pytest.mark.heavy
@slow
@pytest.mark.parametrize("months", [1, 3, 12])
def test_a_year_equals_a_separate_calculation(tmp_path, months):
    """Spot prices, a change of VAT on 15 July, a levy from April, a monthly fee, and an instalment in each month."""
    draw = random.Random(months)
    year = hours("2025-01-01", "2026-01-01")
    values = {
        at.timestamp(): (draw.randrange(1500) / 1000, draw.randrange(300) / 1000, round(draw.gauss(90, 70), 2))
        for at in year
    }
    home = """
    - {name: Energy, per_kwh: {price: spot.csv, plus: 0.015}}
    - {name: Levy, per_kwh: 0.0123, from: 2025-04-01}
    - {name: Fee, per_month: 4.90}
    - {name: Feed-in, feed_in_per_kwh: {price: spot.csv, plus: -0.01}}"""
    meter = table("import usage kWh,export usage kWh", lambda at: "{},{}".format(*values[at.timestamp()]), year)
    write_folder(tmp_path, home, vat="[{percent: 20}, {from: 2025-07-15, percent: 10}]", M1=meter)
    (tmp_path / "spot.csv").write_text(table("EUR/MWh", lambda at: values[at.timestamp()][2], year))
    right = Counter()
    days = Counter(at.month for at in year if at.hour == 0)
    for at in year:
        taken_kwh, given_kwh, per_mwh = values[at.timestamp()]
        net = taken_kwh * (per_mwh / 1000 + 0.015 + 0.0123 * (at.month >= 4)) + 4.90 / days[at.month] * (at.hour == 0)
        gross = net * (1.2 if at.date() < date(2025, 7, 15) else 1.1)
        right[(at.month - 1) // months + 1] += gross - given_kwh * (per_mwh / 1000 - 0.01)

    payments = ["customer,date,amount,reference,instalment", "A,2026-01-05,50,next year,yes"]
    for number, total in right.items():
        end = number * months
        payments += [f"A,2025-{month + 1:02}-05,50,month {month},yes" for month in range(end - months, end)]
        (tmp_path / "payments.csv").write_text("\n".join(payments))
        document = only_invoice(tmp_path, {1: f"2025-{number:02}", 3: f"2025-Q{number}", 12: "2025"}[months])
        assert (document["number"], document["paid"]) == (number, 50 * months)
        assert (document["total"], document["due"]) == pytest.approx((total, total - 50 * months), abs=0.02)
        assert f"already paid {50 * months}.00 EUR" in proven(document)
        if number % 2:
            payments.append(f"A,{2025 + end // 12}-{end % 12 + 1:02}-20,{document['due']},invoice {number},")
    assert "which is invoiced" in invoice(tmp_path, "2025" if months == 1 else "2025-03").err
    assert_books_add_up(tmp_path)

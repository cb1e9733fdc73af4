"""Tariffs with formulas, and peaks with several windows. The right amounts are worked out beside the assertions."""

from __future__ import annotations

import re

import pytest

from gridaccord.retail.invoices.tariffs import read_tariffs
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.retail.invoices.priced import JANUARY, only_invoice, table, write_folder, write_tariff
from tests.gridaccord.retail.invoices.support import assert_books_add_up, books_of, edit, invoice, totals
from tests.gridaccord.support import ROOT, gridaccord, rows
from tests.support.diagnostics import raised

PAGE = (ROOT / "docs/reference/formulas.md").read_text("utf-8")
AMOUNTS = re.findall(r"^\| `(\w+)` \| ([\d.]+) \| ([\d.]+) \|", PAGE, re.M)
METER = """start,end,import kWh,export kWh
2025-02-01T00:00Z,2025-02-01T01:00Z,10,0
2025-02-01T01:00Z,2025-03-01T00:00Z,390,500
2025-03-01T00:00Z,2025-03-01T01:00Z,2,0
2025-03-01T01:00Z,2025-04-01T00:00Z,598,200
"""
MONTHLY = "start,end,import kWh\n2025-01-01 00:00,2025-02-01 00:00,372\n"
PEAKS = table("import usage kWh", lambda at: {(6, 7): 3, (6, 18): 4, (20, 12): 6}.get((at.day, at.hour), 0.5))
WINDOWS = '{from: "06:00", until: "09:00", price: 10}, {from: "17:00", until: "21:00", price: 10}'
QUICK = "pages: {pdf: false}\n"


def write_examples(folder):
    """Give each tariff of the reference a customer and a meter of its name."""
    (folder / "tariffs.yaml").write_text(re.search(r"```yaml\n(.*?)```", PAGE, re.S)[1] + QUICK)
    (folder / "index.csv").write_text("start,price EUR/kWh\n2025-01-01,0.2\n2025-02-01,0.4\n2025-03-01,0.2\n")
    (folder / "meters").mkdir()
    names = read_tariffs(folder).tariffs
    customers = (f"{name},{name},{name},2025-02-01\n" for name in names)
    (folder / "customers.csv").write_text("customer,meter,tariff,from\n" + "".join(customers))
    for name in names:
        (folder / f"meters/{name}.csv").write_text(METER)


def amounts(document):
    return [(line["name"], line["amount"]) for line in document["lines"] if line["amount"]]


@pytest.mark.slow
def test_the_examples_give_their_amounts_and_a_correction_reaches_the_next_month(tmp_path):
    write_examples(tmp_path)
    assert totals(invoice(tmp_path, "2025-02")) == {name: float(february) for name, february, _ in AMOUNTS}
    assert totals(invoice(tmp_path, "2025-03")) == {name: float(march) for name, _, march in AMOUNTS}
    # February still costs the minimum, but carries 50 kWh less.
    edit(tmp_path / "meters/net_metering.csv", "390,500", "390,450")
    assert "net_metering +10.00" in raised("period-outdated", invoice(tmp_path, "2025-02").json["diagnostics"])
    assert totals(invoice(tmp_path, "2025-03"))["net_metering"] == 70
    assert_books_add_up(tmp_path)


@pytest.mark.slow
def test_a_quarter_costs_as_much_as_its_months(tmp_path):
    write_examples(tmp_path)
    assert totals(invoice(tmp_path, "2025-Q1")) == {name: sum(map(float, months)) for name, *months in AMOUNTS}


@pytest.mark.slow
def test_a_customer_who_leaves_gets_its_credit_and_a_month_with_two_tariffs_has_one_peak(tmp_path):
    write_examples(tmp_path)
    contracts = "L,net_billing,net_billing,2025-02-01,2025-03-01\nP,mean_peak,ratchet,2025-02-01,2025-02-15\n"
    contracts += "P,mean_peak,mean_peak,2025-02-15,\n"
    (tmp_path / "customers.csv").write_text("customer,meter,tariff,from,until\n" + contracts)
    assert totals(invoice(tmp_path, "2025-02"))["L"] == -10
    assert totals(invoice(tmp_path, "2025-03"))["P"] == 25


@pytest.mark.slow
def test_savings_count_the_balance_that_a_seller_gives_up(tmp_path):
    write_examples(tmp_path)
    sale = "{seller: net_metering, buyer: tiers, per_kwh: 15 ct/kWh, from: 2025-02-01, until: 2025-03-01"
    edit(tmp_path / "tariffs.yaml", QUICK, f"{QUICK}sales: [{sale}, share_percent: 20}}]\n")
    savings = []
    for month in ("2025-02", "2025-03"):
        documents = invoice(tmp_path, month).json["invoices"]
        seller = next(document for document in documents if document["customer"] == "net_metering")
        assert gridaccord("verify", seller["file"]).code == 0
        savings.append(seller["saved"])
    assert savings == [15, -20]  # The 100 kWh earn 15 ct in February, and would have saved 20 ct in March.


@pytest.mark.slow
def test_a_skipped_month_marks_the_invoices_that_read_it(tmp_path):
    home = '[{name: Sum, as: sum, per_kwh: 0.1, counts: "last_sum + 1 kWh * days"}]'
    write_folder(tmp_path, home, QUICK, "0", M1=MONTHLY.replace("02-01", "04-01"))
    invoice(tmp_path, JANUARY)
    refused = invoice(tmp_path, "2025-03")
    assert (refused.code, "no right result" in refused.err) == (1, True)
    accepted = invoice(tmp_path, "2025-03", "--accept", refused.err.rpartition("`accept`: ")[2])
    assert "after 2025-01" in raised("formula-lacks-month", accepted.json["diagnostics"])
    invoice(tmp_path, "2025-02")
    again = invoice(tmp_path, "2025-03")
    assert totals(again) == {"A": 9}
    assert "formula-lacks-month" not in again.out


@pytest.mark.slow
def test_a_ratchet_ends_after_twelve_months(tmp_path):
    home = "[{name: E, per_kwh: 0}, {name: P, as: peak, per_kw: 0}, {name: D, per_kw: 1, counts: max_peak}]"
    meter = "start,end,import kWh\n2024-03-01 00:00,2024-03-01 01:00,9\n2024-03-01 01:00,2025-04-01 00:00,0\n"
    write_folder(tmp_path, home, QUICK, "0", ["A,M1,home,,2024-03-01"], M1=meter)
    assert only_invoice(tmp_path, "2024")["total"] == 10 * 9
    assert only_invoice(tmp_path, "2025-Q1")["total"] == 2 * 9


@pytest.mark.slow
def test_a_change_within_a_month_repeats_no_tier_and_no_minimum(tmp_path):
    home = """
    - {name: Tier, as: tier, per_kwh: [{price: 0.1}, {from: 2025-01-11, price: 0.2}], counts: "min(used_wh, 310 kWh)"}
    - {name: Minimum, pays: "max(83 EUR - charged, 0)"}
    - {name: Rebate, pays: "-10 % * tier_amount", vat_percent: 0}
    - {name: Fee, per_month: 5, vat_percent: 0}"""
    write_folder(tmp_path, home, QUICK, "[{percent: 20}, {from: 2025-01-11, percent: 10}]", M1=MONTHLY)
    document = only_invoice(tmp_path)
    # 10 and 21 days divide the 310 kWh, and the 31.00 that are missing.
    assert [amount for _, amount in amounts(document)] == [10, 42, 10, 21, -5.2, 5]
    assert document["total"] == 93.10
    assert [line["estimated_kwh"] for line in document["lines"][:2]] == [100, 210]
    assert rows(tmp_path / "invoices/invoices.csv")[0]["estimated_kwh"] == "372.000"


@pytest.mark.slow
def test_a_name_outlasts_a_change_of_tariff_but_not_of_customer(tmp_path):
    home = '[{name: Sum, as: sum, per_kwh: 0.1, counts: "last_sum + withdrawn_wh - 1 kWh * days"}]'
    write_folder(tmp_path, home, f"  basic: {home}\n{QUICK}", "0", M1=MONTHLY)
    contracts = "A,M1,home,2025-01-01,2025-01-11\nA,M1,basic,2025-01-11,2025-01-21\nB,M1,home,2025-01-21,\n"
    (tmp_path / "customers.csv").write_text("customer,meter,tariff,from,until\n" + contracts)
    assert totals(invoice(tmp_path, JANUARY)) == {"A": 11 + 22, "B": 12.10}  # Each day counts 11 kWh.


@pytest.mark.slow
def test_windows_and_limits(tmp_path):
    home = f"""
    - {{name: Spot, per_kwh: {{price: spot.csv, plus: 0.05, at_least: 0, at_most: 30 ct/kWh}}}}
    - {{name: Night, per_kwh: {{from: "00:00", until: "02:00", price: 0.1}}, counts: withdrawn_wh - 1 kWh}}
    - {{name: Summer, per_kw: {{season: jun-aug, price: 1}}, counts: 5 kW}}
    - {{name: Excess, per_kw: [{WINDOWS}], counts: peak_w - 1 kW}}
    - {{name: Three, per_kw: 1, counts: three_peaks_w}}
    - {{name: Season, per_kw: [{{season: dec-10 jan, price: 6.2}}, {{price: 3.1}}]}}"""
    write_folder(tmp_path, home, QUICK, M1=PEAKS)
    (tmp_path / "spot.csv").write_text(table("EUR/kWh", lambda at: {0: 0.9, 1: 0.05}.get(at.hour, -0.1)))
    assert amounts(only_invoice(tmp_path)) == [
        ("Spot", 6.20),  # 15.5 kWh at 30 ct, and as many at 10
        ("Night", 3),
        ("Excess", 30),
        ("Three", 3.50),  # 6, 4 and 0.5 kW, because a day counts once
        ("Season", 8),  # 4 kW for 10 days
        ("Season", 12.60),  # 6 kW for the other 21
    ]


def send_prices_as_before_v8(monkeypatch):
    monkeypatch.setattr("gridaccord.retail.invoices.prices._Changes._with_rule_of_peaks", lambda _, prices, *__: prices)


@pytest.mark.slow
def test_two_windows_have_one_peak_but_an_invoice_by_the_old_rule_stays(tmp_path, monkeypatch):
    write_folder(tmp_path, f"{{per_kwh: 0, per_kw: [{WINDOWS}, {{price: 0}}]}}", QUICK, "0", M1=PEAKS)
    with monkeypatch.context() as earlier:
        send_prices_as_before_v8(earlier)
        assert only_invoice(tmp_path)["total"] == 70
    again = invoice(tmp_path, JANUARY)
    assert (totals(again), again.json["credit_notes"]) == ({"A": 70}, [])
    raised("peak-charged-twice", again.json["diagnostics"])
    document = only_invoice(tmp_path, JANUARY, "--reprice")
    assert (document["total"], document["lines"][1]["when"]) == (40, "06:00-09:00 + 17:00-21:00")
    assert only_invoice(tmp_path)["number"] == document["number"]


@pytest.mark.slow
def test_the_peak_of_hourly_values_is_exact_but_an_invoice_by_the_old_rule_stays(tmp_path, monkeypatch):
    """An hour of 4,001 Wh has a quarter of 1,001 Wh, which was taken for 4,004 W. Each watt costs 1 EUR."""
    hours = table("import usage kWh", lambda at: 4.001 if (at.day, at.hour) == (6, 18) else 0.5)
    plain = "{per_kwh: 0, per_kw: 1000}"
    formula = "[{name: E, per_kwh: 0}, {name: P, per_kw: 1000, counts: peak_w}]"
    for name, tariff in (("plain", plain), ("formula", formula), ("old", plain)):
        (tmp_path / name).mkdir()
        write_folder(tmp_path / name, tariff, QUICK, "0", M1=hours)
    for name in ("plain", "formula"):
        first, again = (only_invoice(tmp_path / name) for _ in range(2))
        assert (first["total"], first["number"]) == (4001, again["number"])
    with monkeypatch.context() as earlier:
        send_prices_as_before_v8(earlier)
        assert only_invoice(tmp_path / "old")["total"] == 4004
    assert only_invoice(tmp_path / "old")["total"] == 4004
    assert only_invoice(tmp_path / "old", JANUARY, "--reprice")["total"] == 4001


@pytest.mark.slow
def test_an_invoiced_month_keeps_a_formula_without_a_date(tmp_path):
    write_folder(tmp_path, "[{name: E, per_kwh: 0.1}, {name: M, pays: 50 EUR - charged}]", QUICK, "0", M1=MONTHLY)
    file = tmp_path / "tariffs.yaml"
    assert only_invoice(tmp_path)["total"] == 50
    edit(file, "{name: M, pays: 50", "{name: L, pays: 1 EUR, from: 2025-01-01}, {name: M, pays: 60")
    assert amounts(only_invoice(tmp_path)) == [("E", 37.2), ("L", 1), ("M", 11.8)]
    edit(file, "0.1}, {name: L, pays: 1 EUR", "0.1, as: energy}, {name: L, pays: energy_amount / 2")
    assert "was invoiced without `as: energy`" in invoice(tmp_path, JANUARY).err
    assert amounts(only_invoice(tmp_path, JANUARY, "--reprice")) == [("E", 37.2), ("L", 18.6), ("M", 4.2)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "message"),
    [
        (
            "per_kwh: 0.1, counts: used_wh * used_wh / injected_wh",
            "'E' in the tariff home fails for meter M1: division",
        ),
        ("per_kwh: 0.1, counts: 999 TWh", "too large"),
        ("per_kwh: {days: mon-fri, price: 0.1}, counts: used_wh", "no price per kWh for 2025-01-04"),
        ("per_kwh: {from: 2025-01-09, price: 0.1}, counts: used_wh", "no price or no VAT for 'E' at 2025-01-01"),
    ],
)
def test_nothing_is_issued_without_a_result(tmp_path, keys, message):
    write_folder(tmp_path, f"[{{name: E, {keys}}}]", M1=MONTHLY)
    assert message in invoice(tmp_path, JANUARY).err
    assert not books_of(tmp_path).invoices("supplier")


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("per_kwh: 0.1, counts: withdrawn", "X: counts: there is no fact .* did you mean withdrawn_wh"),
        ("per_kwh: 0.1, counts: 'min(used_wh, 300)'", "`300` has no unit; write each number with its unit"),
        ("per_kwh: 0.1, counts: min(used_wh, 300 kWh)", "put the whole formula in quotes"),
        ("per_kwh: 0.1, counts: 'max(used_wh, 0,5 kWh)'", "0,5 is ambiguous"),
        ("per_kwh: 0.1, counts: 300 kWh/month", "multiply by `months`"),
        ("per_kwh: 0.1, counts: used_wh / 1000", "1000 has no unit; write each"),
        ("per_kwh: 0.1, counts: charged", "has money, but must be MWh"),
        ("per_kwh: spot.csv, counts: used_wh", "needs a fixed price"),
        ("per_kwh: 0.1, pays: 1 EUR", "remove `per_kwh`"),
        ("pays: 1 USD", "a price in USD"),
        ("pays: ' '", "pays"),
        ("pays: 1 EUR +", "X: pays: the formula ends too early"),
        ("pays: fee, as: fee", "fee is not known yet; .* last_fee"),
        ("pays: 1 EUR, as: charged", "is taken"),
        ("pays: 1 EUR, as: energy", "both have `as: energy`"),
        ("pays: 1 EUR, from: 2025-01-15", "a month's first day"),
        (f"pays: '{'abs(' * 8}charged{')' * 8}'", "its own component"),
        (f"per_kw: [{WINDOWS}, {{price: 0}}], counts: peak_w", "list only its times"),
        ("per_kwh: {price: spot.csv, at_most: 40}", "need a unit"),
        ("per_kwh: {price: 0.1, at_most: 40 ct/kWh}", "are for a file"),
    ],
)
def test_a_wrong_formula_gets_its_place_and_remedy(tmp_path, keys, message):
    write_tariff(tmp_path, f"[{{name: E, as: energy, per_kwh: 0.1}}, {{name: X, {keys}}}]")
    with pytest.raises(ConfigurationError, match=rf"tariffs\.yaml: .*home.*{message}"):
        read_tariffs(tmp_path)

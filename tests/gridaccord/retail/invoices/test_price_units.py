"""Prices with units, as a price sheet has them."""

import pytest

from gridaccord import GridAccordError, invoice
from gridaccord.retail.invoices.price_units import oversized_components
from gridaccord.retail.invoices.tariffs import read_tariffs
from tests.gridaccord.retail.invoices.priced import JANUARY, table, write_folder, write_tariff
from tests.support.diagnostics import raised


def price_list(folder, price):
    write_tariff(folder, f"[{{name: Energy, per_kwh: 0.25}}, {{name: Other, {price}}}]")
    tariffs = read_tariffs(folder)
    return tariffs.price_list(tariffs.month(JANUARY))


@pytest.mark.parametrize(
    ("key", "stated", "plain"),
    [
        ("per_kwh", "0.277 ct/kWh", "0.00277"),
        ("per_kwh", "0.20 €", "0.2"),
        ("per_kwh", "0 ct/kWh", "0"),
        ("per_used_kwh", "82.5 EUR/MWh", "0.0825"),
        ("feed_in_per_kwh", "{price: 2025.csv, plus: -1.5ct/kWh}", "{price: 2025.csv, plus: -0.015}"),
        ("per_day", "45 ct per day", "0.45"),
        ("per_month", "60 EUR/year", "5"),
        ("per_year", "100 EUR/a", "100"),
        ("per_kw", "100 EUR/kW/year", "8.333333"),
    ],
)
def test_a_unit_gives_the_price_of_a_plain_number(tmp_path, key, stated, plain):
    assert price_list(tmp_path, f"{key}: {stated}") == price_list(tmp_path, f"{key}: {plain}")


@pytest.mark.parametrize(
    ("price", "message"),
    [
        ("per_kwh: 45 ct/day", r"home\[1\].per_kwh: .* such as ct/kWh"),
        ("per_kwh: {price: market, plus: 3%}", "such as ct/kWh"),
        ("per_kwh: 0.00001 ct/kWh", "six decimals"),
        ("per_kwh: 9999 EUR/Wh", "too large"),
        ("per_kwh: '0,277 ct/kWh'", "decimal point"),
        ("per_kwh: 25 p/kWh", "in GBP, but `currency` is EUR"),
        ("per_kwh: 145 öre/kWh", "in kr, but `currency` is EUR"),
        ("per_year: 100 CHF/year", "in CHF, but `currency` is EUR"),
        ("per_month: 100 EUR/year", "as per_year"),
        ("per_kw: 5 EUR/kW", "such as ct/kW/month"),
    ],
)
def test_a_unit_that_does_not_fit_is_refused(tmp_path, price, message):
    with pytest.raises(GridAccordError, match=message):
        price_list(tmp_path, price)


@pytest.mark.slow
def test_a_folder_in_local_words(tmp_path):
    registers = "time,import register kWh\n2025-01-01 00:00,1000\n2025-02-01 00:00,1200\n"
    write_folder(tmp_path, "{per_kwh: 145 öre/kWh, per_month: 39 kr/månad}", "pages: {pdf: false}", "25", M1=registers)
    file = tmp_path / "tariffs.yaml"
    file.write_text(file.read_text("utf-8").replace("EUR", "SEK"), "utf-8")
    (tmp_path / "payments.csv").write_text("customer,date,amount,reference,instalment\nA,2025-01-05,400,First,Ja\n")
    (document,) = invoice(tmp_path, JANUARY, preview=True)["invoices"]
    # (200 * 1.45 + 39) * 1.25
    assert (document["total"], document["due"]) == (411.25, 11.25)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("home", "total"),
    [
        # 100 + 1.11 + 3.26
        ("[{name: E, per_kwh: 0.25}, {name: C, per_kwh: 0.277 ct/kWh}, {name: O, per_kwh: 0.816 ct/kWh}]", 104.37),
        # 400 * 3.10 + 31 * 45
        ("{per_kwh: {price: p.csv, plus: 3 EUR/kWh}, per_day: 45 EUR/day}", 2635),
    ],
)
def test_the_size_of_a_price_with_a_unit_casts_no_doubt(tmp_path, home, total):
    registers = "time,import register kWh\n2025-01-01 00:00,1000\n2025-02-01 00:00,1400\n"
    write_folder(tmp_path, home, "supplier: {name: Utility}\npages: {pdf: false}", vat="0", M1=registers)
    (tmp_path / "p.csv").write_text(table("price", lambda at: 0.1))
    result = invoice(tmp_path, JANUARY, preview=True, strict=True, accept=["energy-spread-over-rates"])
    assert result["invoices"][0]["total"] == total


@pytest.mark.parametrize(
    ("others", "names"),
    [
        ("{name: KWKG-Umlage, per_kwh: 0.277}", {"KWKG-Umlage"}),
        ("{name: Offshore, per_kwh: 0.816}", {"Energy", "Offshore"}),
        ("{name: Grid incl. levy, per_kwh: 0.3}, {name: EEG-Umlage, per_kwh: 0.0688}", set()),
        ("{name: Energy, per_kwh: 0.9, from: 2025-01-15}", set()),
        ("{name: Grid, per_kwh: [{price: 0.9, from: '17:00', until: '19:00'}, {price: 0.1}]}", set()),
    ],
)
def test_only_a_large_levy_or_a_large_sum_is_oversized(tmp_path, others, names):
    write_tariff(tmp_path, f"[{{name: Energy, per_kwh: 0.25}}, {others}]")
    components = read_tariffs(tmp_path).tariffs["home"].records("UTC")
    assert {component.name for component in oversized_components(components, 1_000_000)} == names


@pytest.mark.slow
def test_a_levy_without_its_unit_casts_a_doubt_unless_the_currency_is_small(tmp_path):
    registers = "time,import register kWh\n2025-01-01 00:00,1000\n2025-02-01 00:00,1400\n"
    home = "[{name: Energy, per_kwh: 25 ct/kWh}, {name: CHP, per_kwh: 0.277}, {name: Offshore, per_kwh: 0.816}]"
    write_folder(tmp_path, home, "pages: {pdf: false}", M1=registers)
    doubt = raised("high-price-components", invoice(tmp_path, JANUARY, preview=True)["diagnostics"])
    assert "cents: CHP 0.277, Offshore 0.816" in str(doubt)
    file = tmp_path / "tariffs.yaml"
    file.write_text(file.read_text().replace("EUR", "SEK"))
    assert "high-price-components" not in str(invoice(tmp_path, JANUARY, preview=True)["diagnostics"])

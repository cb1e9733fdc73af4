"""Doubts last until they are corrected or accepted, and a strict folder signs and sends nothing before that."""

from __future__ import annotations

import json
import re
import shutil
from datetime import date

import pytest

import gridaccord as ga
from gridaccord.retail.invoices.customers import read_customers
from gridaccord.retail.invoices.tariffs import read_strictness, read_tariffs
from gridaccord_base.verdicts import StrictError
from tests.gridaccord.retail.invoices.priced import table
from tests.gridaccord.retail.invoices.support import edit, invoice, kept_files, totals
from tests.gridaccord.retail.sending.support import IBAN, TARIFFS, pay
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised

JANUARY = "2025-01"
FEBRUARY = "2025-02"


def add(file, text):
    with file.open("a", encoding="utf-8") as stream:
        stream.write(f"{text}\n")


def write_registers(folder, name, *cells, columns="import register kWh", first_month=1):
    rows = (f"2025-{month:02}-01 00:00,{cell}\n" for month, cell in enumerate(cells, first_month))
    (folder / f"meters/{name}.csv").write_text(f"time,{columns}\n" + "".join(rows))


def stored(folder, month):
    return json.loads((folder / f"diagnostics/{month}.json").read_text())


def refused(call, *arguments, **options):
    with pytest.raises(StrictError) as refusal:
        call(*arguments, strict=True, **options)
    return refusal.value.diagnostics


@pytest.fixture
def folder(tmp_path):
    """A owes 100 for each month, and has a mandate. B owes 50 for January, and lacks February's reading."""
    (tmp_path / "meters").mkdir()
    add(tmp_path / "tariffs.yaml", TARIFFS.replace("vat_percent: 20", "vat_percent: 0\npages: {pdf: false}"))
    add(tmp_path / "customers.csv", "customer,name,meter,tariff,from,until,iban,mandate,mandate_date")
    add(tmp_path / "customers.csv", f"A,Ann,MA,home,2025-01-01,,{IBAN},M-1,2024-12-01")
    add(tmp_path / "customers.csv", "B,Ben,MB,home,2025-01-01,2025-03-01,,,")
    write_registers(tmp_path, "MA", 1000, 1400, 1800)
    write_registers(tmp_path, "MB", 1000, 1200)
    return tmp_path


@pytest.mark.heavy
@pytest.mark.parametrize("ending", ["correct", "accept", "erase"])
def test_a_misplaced_payment_is_shown_until_somebody_answers(folder, ending):
    invoice(folder, JANUARY)
    pay(folder, "B,2025-02-10,100.00,Invoice 1")
    failed = invoice(folder, FEBRUARY)
    assert (failed.code, "lacks readings" in failed.err) == (1, True)
    assert raised("payment-of-other-customer", failed.err)
    assert raised("payment-of-other-customer", stored(folder, FEBRUARY)["failed_try"])
    add(folder / "meters/MB.csv", "2025-03-01 00:00,1400")
    diagnostics = invoice(folder, FEBRUARY).json["diagnostics"]
    doubt = raised("payment-of-other-customer", diagnostics)
    assert doubt.subjects == ("B/Invoice 1",)
    assert stored(folder, FEBRUARY)["runs"][0]["diagnostics"] == diagnostics
    if ending == "correct":
        assert refused(ga.send, folder, since=1) == (doubt,)
        assert refused(ga.invoice, folder, FEBRUARY, customers=["A"]) == (doubt,)
        pay(folder, "A,2025-02-10,100.00,Invoice 1")
        assert [order["amount"] for order in ga.send(folder, since=1, strict=True)["orders"]] == [100]
    elif ending == "accept":
        entry = re.search(r'add (".*") to `accept`', doubt.remedy)[1]
        add(folder / "tariffs.yaml", f"accept: [{entry}]")
    else:
        assert gridaccord("customer", "erase", folder, "B", "--yes").code == 0
        assert stored(folder, FEBRUARY)["runs"][0]["diagnostics"] == []
        return
    assert invoice(folder, FEBRUARY).json["diagnostics"] == []


@pytest.mark.heavy
def test_a_change_that_a_failed_try_has_recorded_is_in_the_later_results(folder):
    pay(folder, "A,2025-02-10,10,first", "A,2025-02-11,20,second")
    invoice(folder, JANUARY)
    pay(folder, "A,2025-02-10,15,first")
    assert raised("unlisted-payments", invoice(folder, FEBRUARY).err)
    first, second = (invoice(folder, FEBRUARY, "--estimate", "--strict").json["diagnostics"] for _ in range(2))
    assert raised("payment-corrected", first).subjects == ("A",)
    assert raised("missing-readings", first).subjects == ("MB",)
    assert "--estimate" not in raised("missing-readings", first).remedy
    assert first == second


@pytest.mark.heavy
def test_strict_invoices_stay_drafts_until_the_price_is_corrected(folder):
    edit(folder / "tariffs.yaml", "0.10}", "0.10, per_day: 45}\nstrict: true")
    before = kept_files(folder)
    for _ in range(2):
        ran = gridaccord("invoice", folder, "--month", JANUARY, "--quiet")
        assert (ran.code, kept_files(folder), len([*folder.glob("drafts/*.html")])) == (1, before, 2)
        assert ran.out.startswith("CAUTION: invoices may be wrong")
        assert raised("high-daily-price", ran.err)
        assert "preview" not in ran.out
    assert "high-daily-price" in (folder / "drafts/diagnostics.json").read_text()
    edit(folder / "tariffs.yaml", "per_day: 45", "per_day: 45 ct/day")
    ran = invoice(folder, JANUARY)
    assert (totals(ran)["A"], ran.json["credit_notes"], ran.json["warnings"]) == (113.95, [], [])
    assert raised("sole-invoice-validator", ran.err)
    assert not (folder / "drafts").exists()


@pytest.mark.slow
def test_send_knows_the_doubts_of_its_invoices_and_what_was_accepted(folder):
    edit(folder / "tariffs.yaml", "0.10}", "0.10, per_day: 45}")
    invoice(folder, JANUARY)
    assert codes_of(refused(ga.send, folder)) == ["high-daily-price"]
    shutil.rmtree(folder / "diagnostics")
    assert raised("invoices-unchecked", refused(ga.send, folder)).subjects == (JANUARY,)
    edit(folder / "tariffs.yaml", "per_day: 45}", "per_day: 0.45}")
    assert raised("prices-kept", invoice(folder, JANUARY).json["diagnostics"])
    add(folder / "tariffs.yaml", "strict: true")
    invoice(folder, JANUARY, "--customer", "B", "--accept", "high-daily-price")
    assert gridaccord("send", folder).code == 1, "the invoice of A still has the price, and is not accepted"
    assert not (folder / "outbox").exists()
    assert totals(invoice(folder, JANUARY, "--accept", "high-daily-price:tariffs.home"))["A"] == 1495
    sent = gridaccord("send", folder, "--quiet")
    assert (sent.code, sent.out.startswith("CAUTION"), "1,495.00 EUR" in sent.out) == (0, True, True)


@pytest.mark.slow
def test_kept_prices_keep_their_doubt_until_they_are_replaced(folder):
    edit(folder / "tariffs.yaml", "0.25", "[{days: [holiday], price: 0.1}, {price: 0.25}]")
    add(folder / "tariffs.yaml", "holidays: [2024-01-06]")
    assert raised("energy-spread-over-rates", invoice(folder, JANUARY).err)
    assert raised("year-without-holidays", refused(ga.invoice, folder, JANUARY))
    edit(folder / "tariffs.yaml", "2024-01-06", "2025-01-06")
    assert "year-without-holidays" not in codes_of(invoice(folder, JANUARY, "--reprice").json["diagnostics"])


@pytest.mark.heavy
def test_the_doubts_of_imported_files_last_until_the_exchanges_are_recorded(folder):
    write_registers(folder, "MA", 1000, 1400)
    columns = "meter,serial number,import register kWh"
    write_registers(folder, "MA_2", "MA,111,1400", "MA,222,1800", columns=columns, first_month=2)
    write_registers(folder, "MB_2", 0, 200, 400, first_month=2)
    assert invoice(folder, JANUARY, "--strict").json["warnings"] == []
    before = kept_files(folder)
    doubts = refused(ga.invoice, folder, FEBRUARY)
    assert raised("serial-number-changes", doubts).subjects == ("MA",)
    assert raised("exchange-assumed", doubts).subjects == ("MB.withdrawn",)
    assert kept_files(folder) == before
    for meter, day, old, new in (("MA", "15", 1500, 1700), ("MB", "01", 1200, 0)):
        event = "--at", f"2025-02-{day}T00:00Z", "--old", f"{old}kWh", "--new", f"{new}kWh"
        assert gridaccord("readings", "exchange", folder, f"{meter}.withdrawn", *event).code == 0
    assert totals(invoice(folder, FEBRUARY, "--strict")) == {"A": 50, "B": 50}


@pytest.mark.slow
def test_each_doubt_about_terms_has_its_code(folder):
    (folder / "low.csv").write_text(table("price incl. VAT", lambda at: 0.0001))
    (folder / "shares.csv").write_text("time,MB\n" + "".join(f"{hour:02}:00,1\n" for hour in range(24)))
    (folder / "tariffs.yaml").write_text("""currency: EUR
time_zone: Europe/Vienna
vat_percent: 20
round_to: 0.05
pages: {pdf: false, closing: {de: Danke}}
tariffs:
  home: {per_kwh: {price: low.csv, plus: 0.1}, feed_in_per_kwh: -0.1}
  other: [{name: Grid, per_kwh: 0.1}, {name: Levy, per_kwh: 0.1, until: 2025-01-31}]
communities:
  c: {key: fixed, buy_per_kwh: 0.1, sell_per_kwh: 0.2}
  h: {key: by_hour, shares: shares.csv, buy_per_kwh: 0.1, sell_per_kwh: 0.1}
""")
    (folder / "customers.csv").write_text("""customer,meter,tariff,community,share_percent,from,until,mandate
A,MA,home,c,50,2025-01-01,,M-1
A,MB,other,h,,2025-01-01,,M-2
C,MC,home,,,2025-01-01,2025-01-31,
D,MD,home,,,2025-01-01,2025-01-01,
""")
    (folder / "payments.txt").touch()
    diagnostics = invoice(folder, JANUARY, "--preview").json["diagnostics"]
    assert raised("low-file-prices", diagnostics).subjects == ("low.csv",)
    assert raised("prices-include-vat", diagnostics).subjects == ("low.csv",)
    assert raised("high-price-margin", diagnostics).subjects == ("low.csv",)
    assert raised("negative-feed-in-price", diagnostics).subjects == ("tariffs.home",)
    assert raised("price-ends-early", diagnostics).subjects == ("tariffs.other",)
    assert raised("coarse-rounding", diagnostics).subjects == ("round_to",)
    assert raised("community-loses-money", diagnostics).subjects == ("c",)
    assert raised("low-fixed-shares", diagnostics).subjects == ("c",)
    assert raised("low-hourly-shares", diagnostics).subjects == ("h",)
    assert raised("energy-shared-evenly", diagnostics).subjects == ("MA", "MB")
    assert raised("rival-bank-details", diagnostics).subjects == ("A",)
    assert raised("vacant-meter", diagnostics).subjects == ("MC",)
    assert raised("empty-supply-contract", diagnostics).subjects == ("D",)
    assert raised("payments-not-read", diagnostics).subjects == ("payments.txt",)
    assert raised("no-sender", diagnostics).subjects == ("2025-01",)
    assert raised("missing-translation", diagnostics).subjects == ("en",)
    assert raised("preview-would-stop", diagnostics)


@pytest.mark.slow
def test_each_doubt_about_meters_has_its_code(folder, monkeypatch):
    monkeypatch.setattr("gridaccord.retail.documents.writing.find_spec", lambda name: None)
    edit(folder / "tariffs.yaml", "pdf: false", "pdf: true")
    edit(folder / "tariffs.yaml", "0.25", '[{from: "06:00", until: "22:00", price: 0.3}, {price: 0.2}]')
    add(folder / "tariffs.yaml", "communities: {c: {key: by_operator, buy_per_kwh: 0.1, sell_per_kwh: 0.1}}")
    rows = (f"{name},M{name},home,2025-01-01,{'c' * (name == 'C')}\n" for name in "ABCDEFGHIJ")
    (folder / "customers.csv").write_text("customer,meter,tariff,from,community\n" + "".join(rows))
    rates = "1.8.1 (kWh),1.8.2 (kWh)"
    write_registers(folder, "MA", 1000, 9000, 100)
    add(folder / "meters/MA.csv", "2024-12-01 00:00,900")
    write_registers(folder, "MB", "1000,1000", "1100,1100", columns=rates)
    for meter in ("MC", "MD"):
        add(folder / f"meters/{meter}.csv", "start,end,import kWh,import shared kWh\n2025-01-01,2025-02-01,10,20")
    write_registers(folder, "ME", 1000, 1100, columns="export register kWh")
    write_registers(folder, "ME_2", "MF,1000", "MF,1100", columns="meter,import register kWh")
    add(folder / "meters/MG.csv", "start,end,import kWh,quality\n2025-01-01,2025-02-01,10,guess")
    write_registers(folder, "MH", "2000,1000,1000", "2200,,", columns=f"1.8.0 (kWh),{rates}")
    add(folder / "meters/MH.csv", "2025-01-10 00:00,2100,1050,1050")
    write_registers(folder, "MI", "1000,1000", "1100,1100", columns=rates)
    add(folder / "meters/MI_2.csv", "start,end,import kWh\n2025-01-01,2025-02-01,400")
    write_registers(folder, "MJ", "1000,1000,1000", "1100,1100,1100", columns=f"{rates},1.8.3 (kWh)")
    write_registers(folder, "MZ", 1000, 1100)
    diagnostics = invoice(folder, JANUARY, "--preview").json["diagnostics"]
    assert raised("register-leap", diagnostics).subjects == ("MA",)
    assert raised("falling-register", diagnostics).subjects == ("MA.withdrawn",)
    assert raised("rate-registers-assumed", diagnostics).subjects == ("MB", "MH")
    assert raised("shared-energy-too-high", diagnostics).subjects == ("MC",)
    assert raised("shared-energy-ignored", diagnostics).subjects == ("MD",)
    assert raised("missing-direction", diagnostics).subjects == ("ME",)
    assert raised("meter-file-misnamed", diagnostics).subjects == ("ME_2.csv",)
    assert raised("quality-marks-estimates", diagnostics).subjects == ("guess",)
    assert raised("substitute-values", diagnostics).subjects == ("MG",)
    assert raised("rate-register-gap", diagnostics).subjects == ("MH",)
    assert raised("blank-meter-values", diagnostics).subjects == ("3",)
    assert raised("rate-registers-differ", diagnostics).subjects == ("MI",)
    assert raised("rate-registers-unmatched", diagnostics).subjects == ("MJ",)
    assert raised("meter-without-customer", diagnostics).subjects == ("MZ",)
    assert raised("pdf-packages-missing", diagnostics)


@pytest.mark.slow
def test_a_period_that_is_not_over_is_in_doubt(folder):
    assert raised("period-not-over", refused(ga.invoice, folder, f"{date.today().year + 1}-06", estimate=True))


@pytest.mark.heavy
def test_a_replacement_is_not_ordered_in_full_without_a_word(folder):
    invoice(folder, JANUARY)
    write_registers(folder, "MA", 1000, 1440)
    invoice(folder, JANUARY)
    assert raised("replacement-ordered-in-full", refused(ga.send, folder, since=3)).subjects == ("A",)
    (order,) = ga.send(folder, since=3, strict=True, accept="replacement-ordered-in-full")["orders"]
    edit(folder / "customers.csv", "M-1,2024-12-01", ",")
    assert raised("order-without-mandate", ga.send(folder)["diagnostics"])
    rows = f"110,{order['reference']}", f"-110,Returned {order['reference']}", "110,by transfer"
    pay(folder, *(f"A,{order['date']},{row}" for row in rows))
    assert ga.send(folder)["diagnostics"] == [], "a transfer after a returned debit is no second booking"


@pytest.mark.slow
def test_events_do_not_stop_a_strict_folder(folder):
    edit(folder / "tariffs.yaml", "EUR", "CHF\nstrict: true")
    (folder / "meters/MB.csv").write_text("start,end,import kWh,quality\n2025-01-01,2025-02-01,10,guess")
    invoice(folder, JANUARY, "--accept", "quality-marks-estimates")
    assert raised("currency-without-sepa", ga.send(folder)["diagnostics"])
    assert raised("readings-amended", gridaccord("readings", "show", folder, "MB.withdrawn").err)
    (folder / "meters/MB.csv").write_text("broken")
    ran = gridaccord("readings", "remove", folder, "MA.withdrawn")
    assert ran.code == 0
    assert raised("meter-files-not-imported", ran.err)


@pytest.mark.heavy
def test_values_beyond_the_period_are_a_doubt_if_they_contradict_its_registers(folder):
    write_registers(folder, "MA", 1000, 14000, 1800)
    write_registers(folder, "MB_2", 900, 1200)
    assert raised("falling-register", refused(ga.invoice, folder, JANUARY))
    assert raised("conflicting-readings", refused(ga.invoice, folder, JANUARY))
    assert totals(invoice(folder, JANUARY))["A"] == 3250
    assert raised("falling-register", refused(ga.send, folder))
    write_registers(folder, "MA", 1000, 1400, 18000, 2200)
    assert raised("left-out-of-other-period", invoice(folder, JANUARY, "--preview").err)


@pytest.mark.parametrize(
    ("columns", "cells", "code"),
    [
        ("move_out", "2025-01-16", "misnamed-billing-column"),
        ("until,Contract End", ",2025-01-16", "misnamed-billing-column"),
        ("E-Mail", "a@example.org", "misnamed-billing-column"),
        ("move_out", "", "unused-column"),
        ("until,move_out", "2025-01-16,2025-01-15", "unused-column"),
        ("gender", "f", "unused-column"),
    ],
)
def test_a_column_that_stands_for_a_missing_one_is_a_doubt(folder, columns, cells, code):
    (folder / "customers.csv").write_text(f"customer,meter,tariff,from,{columns}\nA,MA,home,2025-01-01,{cells}\n")
    warnings = read_customers(folder, read_tariffs(folder), "supplier").warnings
    assert codes_of(warnings) == [code]
    if columns == "move_out" and cells:
        assert raised("misnamed-billing-column", warnings).subjects == ("move_out",)


@pytest.mark.slow
def test_an_interpolated_reading_is_named_and_stops_nothing(folder):
    edit(folder / "meters/MA.csv", "2025-02-01", "2025-02-03")
    edit(folder / "customers.csv", "2025-03-01", "2025-01-16")
    add(folder / "customers.csv", "C,Cem,MB,home,2025-01-16,,,,")
    result = ga.invoice(folder, JANUARY, strict=True, preview=True)
    assert raised("reading-interpolated", result["diagnostics"]).subjects == ("MA", "MB")


@pytest.mark.heavy
def test_send_stops_only_for_the_edits_that_change_its_invoices(folder):
    invoice(folder, JANUARY)
    for file, old, new, change in (
        ("meters/MA.csv", "1400", "1300", "A -25.00"),
        ("customers.csv", "2025-03-01", "2025-01-11", "B -33.87"),  # 21 of 31 days
        ("tariffs.yaml", "0.25", "20 ct/kWh", "A -20.00"),
        ("tariffs.yaml", "& Co", "& Partners", "A, B"),
    ):
        edit(folder / file, old, new)
        with pytest.raises(ga.GridAccordError, match=f"{change}.*--month 2025-01"):
            ga.send(folder)
        assert not (folder / "outbox").exists()
        edit(folder / file, new, old)
    add(folder / "meters/MC.csv", "broken")
    assert raised("invoices-unchecked", refused(ga.send, folder))
    write_registers(folder, "MC", 0, 100, first_month=2)
    add(folder / "meters/MB.csv", "2025-03-01 00:00,1400")
    edit(folder / "tariffs.yaml", "  home:", "  new: {per_kwh: 0.3}\n  home:")
    add(folder / "customers.csv", "C,Cem,MC,new,2025-02-01,,,,")
    edit(folder / "tariffs.yaml", "0.25", "[{price: 25 ct/kWh}, {from: 2025-02-01, price: 30 ct/kWh}]")
    edit(folder / "customers.csv", "Ann", "Anna")
    pay(folder, "B,2025-02-10,50,Invoice 2")
    assert ga.send(folder, strict=True)["diagnostics"] == []


@pytest.mark.slow
@pytest.mark.parametrize("accept", [[], ["invoices-unchecked"]])
def test_send_stops_only_for_faults_in_the_input_of_its_invoices(folder, accept):
    invoice(folder, JANUARY)
    add(folder / "meters/MA_2025-03.csv", "broken")
    edit(folder / "tariffs.yaml", "  home:", "  new: {per_kwh: 30}\n  home:")
    add(folder / "customers.csv", "C,Cem,MC,new,2025-02-01,,,,")
    edits = (
        ("meters/MA.csv", "1400", "13OO", "MA.csv.*--accept invoices-unchecked"),
        ("meters/MA.csv", "1400", "1300", "A -25.00"),
        ("customers.csv", "2025-03-01", "2025-01-11", "B -33.87"),
        ("tariffs.yaml", "0.25", "24.5", "price in cents"),
    )
    for file, old, new, message in () if accept else edits:
        edit(folder / file, old, new)
        with pytest.raises(ga.GridAccordError, match=message):
            ga.send(folder)
        assert not (folder / "outbox").exists()
        edit(folder / file, new, old)
    if accept:
        edit(folder / "meters/MA.csv", "1800", "18OO")
    result = ga.send(folder, accept=accept)
    assert [order["amount"] for order in result["orders"]] == [100]
    assert {*codes_of(result["diagnostics"])} == {"invoices-unchecked"}


@pytest.mark.slow
def test_a_price_for_the_next_month_stops_nothing_once_an_invoice_has_seen_it(folder):
    invoice(folder, JANUARY)
    edit(folder / "tariffs.yaml", "0.25", "0.30")
    invoice(folder, JANUARY)
    assert [order["amount"] for order in ga.send(folder)["orders"]] == [100]


@pytest.mark.slow
def test_doubts_about_others_do_not_reach_a_chosen_customer(folder):
    edit(folder / "tariffs.yaml", "  home:", "  dear: {per_kwh: 0.3, per_day: 45}\n  home:")
    edit(folder / "customers.csv", "MA,home,2025-01-01,", "MA,dear,2025-01-01,2025-01-16")
    write_registers(folder, "MA", "MA,1,1000", "MA,2,400", columns="meter,serial number,import register kWh")
    assert ga.invoice(folder, JANUARY, customers=["B"])["warnings"] == []
    assert ga.invoice(folder, JANUARY, strict=True, customers=["B"])["warnings"] == []
    assert ga.send(folder, strict=True)["warnings"] == []
    doubts = refused(ga.invoice, folder, JANUARY, customers=["A"], estimate=True)
    assert {*codes_of(doubts)} == {"high-daily-price", "vacant-meter", "serial-number-changes", "falling-register"}


@pytest.mark.slow
def test_the_advised_options_work_in_a_strict_folder(folder):
    write_registers(folder, "MA", 1000, 400)
    options = re.search("Or give (.*) to invoice", invoice(folder, JANUARY, "--strict").err)[1]
    assert invoice(folder, JANUARY, "--strict", *options.split()).code == 0


@pytest.mark.parametrize(("fault", "encoding"), [("colour: red", "utf-8"), ("a: [", "utf-16")])
def test_faulty_tariffs_stop_an_import_only_in_a_strict_folder(folder, fault, encoding):
    (folder / "tariffs.yaml").write_text(f"strict: true\n{TARIFFS}\n{fault}", encoding)
    ran = gridaccord("readings", "import", folder, folder / "meters/MA.csv")
    assert (ran.code, "tariffs.yaml" in ran.err, (folder / "ledger").exists()) == (1, True, False)
    (folder / "tariffs.yaml").write_text(f"# strict: true\nstrict: false\n{fault}", encoding)
    assert not read_strictness(folder).strict

"""Slips in a strict folder give the right amount, or advice that leads to it. A kWh costs 0.25, without VAT."""

import re
from pathlib import Path

import pytest

from gridaccord import GridAccordError, invoice, send
from gridaccord.retail.invoices.price_files import read_prices
from gridaccord.retail.invoices.tariffs import read_tariffs
from gridaccord.retail.meter_imports.folder_files import FolderFiles
from tests.gridaccord.retail.sending.support import IBAN, TARIFFS, edit
from tests.gridaccord.retail.test_strict import add, refused, write_registers
from tests.support.diagnostics import raised

MONTHS = ["2025-01", "2025-02"]


@pytest.fixture
def folder(tmp_path, known_schemas):
    """A uses 400 kWh in January, and 320 in February."""
    (tmp_path / "meters").mkdir()
    add(tmp_path / "tariffs.yaml", TARIFFS.replace("percent: 20", "percent: 0\nstrict: true\npages: {pdf: false}"))
    add(tmp_path / "customers.csv", "customer,name,address,meter,tariff,from,iban,mandate,mandate_date")
    add(tmp_path / "customers.csv", f"A,Ann,Old Road,M1,home,2025-01-01,{IBAN},M-1,2024-12-01")
    write_registers(tmp_path, "M1", 1000, 1400, 1720)
    return tmp_path


def ordered(folder):
    return [order["amount"] for order in send(folder, since=1)["orders"]]


def months_to_reprice(folder):
    def files():
        return {file: file.read_bytes() for file in folder.rglob("*.*") if file.suffix in (".json", ".html", ".csv")}

    before = files()
    with pytest.raises(GridAccordError) as refusal:
        send(folder, since=1)
    assert files() == before
    return re.findall(r"--month (\S+) --reprice", str(refusal.value))


@pytest.mark.slow
def test_a_corrected_price_reaches_each_unsent_month(folder):
    edit(folder / "tariffs.yaml", "0.25", "0.52")
    for month in MONTHS:
        invoice(folder, month)
    edit(folder / "tariffs.yaml", "0.52", "0.25")
    assert months_to_reprice(folder) == MONTHS
    invoice(folder, "2025-02", reprice=True)
    invoice(folder, "2025-02")
    assert months_to_reprice(folder) == ["2025-01"]
    invoice(folder, "2025-01", reprice=True)
    assert ordered(folder) == [720 * 0.25]


@pytest.mark.slow
@pytest.mark.parametrize("is_older_folder", [False, True])
def test_a_price_with_which_a_later_month_began_stops_nothing(folder, is_older_folder):
    invoice(folder, "2025-01")
    edit(folder / "tariffs.yaml", "0.25", "0.30")
    invoice(folder, "2025-02")
    for month in MONTHS if is_older_folder else ():
        edit(folder / f"diagnostics/{month}.json", '"terms"', '"unknown"')
    assert ordered(folder) == [100 + 96]


@pytest.mark.slow
def test_an_answer_covers_only_the_edit_that_invoice_has_seen(folder):
    invoice(folder, "2025-01")
    edit(folder / "tariffs.yaml", "0.25", "0.30")
    invoice(folder, "2025-01")
    edit(folder / "tariffs.yaml", "0.30", "0.20")
    assert months_to_reprice(folder) == ["2025-01"]


@pytest.mark.slow
def test_a_corrected_price_counts_although_its_file_is_gone(folder):
    add(folder / "p.csv", "start,end,price\n2025-01-01 00:00,2025-02-01 00:00,10")
    edit(folder / "tariffs.yaml", "0.25", "{price: p.csv, unit: ct/kWh, plus: 5 ct/kWh}")
    hours = (f"2025-01-{day:02}T{hour:02}:00Z,1\n" for day in range(1, 32) for hour in range(24))
    (folder / "meters/M1.csv").write_text("start,usage kWh\n" + "".join(hours))
    assert invoice(folder, "2025-01")["invoices"][0]["total"] == 111.6
    (folder / "p.csv").unlink()
    edit(folder / "tariffs.yaml", "5 ct", "4 ct")
    with pytest.raises(GridAccordError, match=r"A -7\.44"):
        send(folder)


@pytest.mark.slow
def test_unsent_pages_get_todays_sender_and_address(folder):
    invoice(folder, "2025-01")
    edit(folder / "tariffs.yaml", "AT61 1904 3002 3457 3201", "AT483200000012345864")
    edit(folder / "customers.csv", "Old Road", "New Road")
    assert months_to_reprice(folder) == ["2025-01"]
    invoice(folder, "2025-01", reprice=True)
    steps = []
    pages = [Path(file).read_text() for file in send(folder, progress=steps.append)["to_print"] if ".html" in file]
    assert ["New Road" in page for page in pages] == [True] * 3
    assert ("AT483200000012345864" in pages[2], "AT61 " in pages[2]) == (True, False)
    assert re.findall(r"printing (\d+)", str(steps)) == ["000001"]
    edit(folder / "customers.csv", "New Road", "Third Road")
    assert Path(send(folder, again=1)["to_print"][2]).read_text() == pages[2]


@pytest.mark.heavy(keep=["Back,yes,-Back,yes,period 2025-48"])
@pytest.mark.parametrize(("old", "new", "debit"), [("-108", "-105", 45), ("Back,yes,", "Back,yes,period 2025", 48)])
def test_a_return_with_a_fee_is_a_doubt(folder, old, new, debit):
    add(folder / "meters/M1.csv", "2026-01-01 00:00,5800")
    rows = "".join(f"A,2025-{month:02}-28,105,Rate {month},yes,\n" for month in range(1, 13))
    add(folder / "payments.csv", f"customer,date,amount,reference,instalment,for\n{rows}A,2026-01-05,-108,Back,yes,")
    assert "omit a bank's fee" in raised("return-without-payment", refused(invoice, folder, "2025"))
    edit(folder / "payments.csv", old, new)
    invoice(folder, "2025")
    assert ordered(folder) == [debit]


@pytest.mark.slow
def test_invalid_values_are_estimated_only_on_request(folder):
    cells = {day: "0,invalid" if day > 21 else "1,valid" for day in range(1, 32)}
    rows = (f"2025-01-{day:02}T{hour:02}:00Z,{cells[day]}\n" for day in cells for hour in range(24))
    (folder / "meters/M1.csv").write_text("start,usage kWh,electricity_status\n" + "".join(rows))
    with pytest.raises(GridAccordError, match=r"lacks readings for 240 hours.*--estimate"):
        invoice(folder, "2025-01")
    assert invoice(folder, "2025-01", estimate=True)["invoices"][0]["total"] == 744 * 0.25


def energies_wh(folder, directions=None):
    series = FolderFiles(folder / "meters", ["M1"], "UTC", directions).read("M1.csv").series
    return [values.energy_wh.tolist() for values in series.values()]


@pytest.mark.parametrize(
    ("column", "counts"),
    [("status", [2, 2]), ("Meter Status", [2, 2]), ("export_status", [3, 2]), ("gas_status", [3, 3])],
)
def test_a_status_counts_for_the_columns_that_it_names(folder, column, counts):
    columns = f"import register kWh,export register kWh,{column}"
    write_registers(folder, "M1", "1,1,", "2,2,Invalid", "3,3,", columns=columns)
    assert [*map(len, energies_wh(folder))] == counts


@pytest.mark.parametrize("directions", [{}, {"M1": "withdrawn"}])
def test_one_message_has_all_open_questions(folder, directions):
    (folder / "meters/M1.csv").write_text("time,value\n2025-01-01 01:00,3\n2025-01-01 02:00,2\n2025-01-01 03:00,4\n")
    with pytest.raises(GridAccordError) as refusal:
        energies_wh(folder, directions)
    answers = {"unit": "Wh", "kind": "interval", "stamp": "end"}
    answers |= {} if directions else {"files": "{M1.csv: {direction: withdrawn}}"}
    assert re.findall(r"meter files: (\w+)", str(refusal.value)) == [*answers]
    for key, answer in answers.items():
        add(folder / "meters/formats.yaml", f"{key}: {answer}")
    assert energies_wh(folder, directions) == [[3, 2, 4]]


@pytest.mark.slow
@pytest.mark.parametrize("rate", ["20 %", "[{percent: 20%}]"])
def test_vat_may_have_its_sign(folder, rate):
    edit(folder / "tariffs.yaml", "percent: 0", f"percent: {rate}")
    assert invoice(folder, "2025-01", preview=True)["invoices"][0]["total"] == 120


@pytest.mark.parametrize(
    ("unit", "per_mwh"),
    [("ct/kWh", 70), ("EUR/MWh", 7), ("€ per kWh", 7000), ("USD/MWh", None), ("ct", None), ("EUR/day", None)],
)
def test_a_file_of_prices_takes_the_units_of_a_price(folder, unit, per_mwh):
    add(folder / "p.csv", "start,price\n2025-01-01 00:00,7\n2025-01-01 01:00,7")
    edit(folder / "tariffs.yaml", "0.25", f"{{price: p.csv, unit: {unit}}}")
    if per_mwh is None:
        with pytest.raises(GridAccordError, match=r"unit|price in USD"):
            read_tariffs(folder)
    else:
        assert read_prices(folder, next(read_tariffs(folder).rates()), "UTC").spans[0, 2] == per_mwh * 10**6

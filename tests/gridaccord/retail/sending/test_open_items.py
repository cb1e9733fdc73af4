"""What is asked for and collected, in small folders. A kWh costs 0.25, and one that is sold earns 0.10, without VAT."""

import csv
import email
import email.policy
from datetime import date, datetime
from pathlib import Path

import pytest

from gridaccord import GridAccordError, invoice, send
from gridaccord.retail.invoices.pages import checked_sepa_iban
from gridaccord.retail.sending.orders import working_day
from tests.gridaccord.retail.invoices.support import assert_books_add_up
from tests.gridaccord.retail.sending.support import IBAN, TARIFFS, edit, pdf_text
from tests.gridaccord.retail.sending.test_send import texts
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised

slow = pytest.mark.slow


class House:
    """A folder with the customer A."""

    def __init__(self, folder):
        self.folder = folder
        (folder / "meters").mkdir()
        (folder / "tariffs.yaml").write_text(TARIFFS.replace("vat_percent: 20", "vat_percent: 0"), encoding="utf-8")
        (folder / "payments.csv").write_text("customer,date,amount,reference,instalment\n")
        self.set_bank(f"{IBAN},M-1,2023-12-01")

    def set_bank(self, cells=",,", more=""):
        header = "customer,name,meter,tariff,from,until,email,iban,mandate,mandate_date"
        (self.folder / "customers.csv").write_text(f"{header}\nA,Ann,M1,home,2024-01-01,,a@example.org,{cells}\n{more}")

    def use(self, bought_kwh, sold_kwh=(), meter="M1"):
        """Write the energy of each month from January 2024 on."""
        rows = (
            f"{2024 + n // 12}-{n % 12 + 1:02}-01T00:00Z,{1000 + sum(bought_kwh[:n])},{1000 + sum(sold_kwh[:n])}\n"
            for n in range(len(bought_kwh) + 1)
        )
        (self.folder / f"meters/{meter}.csv").write_text("time,1.8.0 (kWh),2.8.0 (kWh)\n" + "".join(rows))

    def add_rows(self, text):
        with (self.folder / "payments.csv").open("a") as stream:
            stream.write(text)

    def pay(self, day, amount, reference):
        self.add_rows(f"A,{day},{amount},{reference},no\n")

    def pay_instalments(self, count):
        self.add_rows("".join(f"A,{2024 + n // 12}-{n % 12 + 1:02}-03,100,part {n + 1},yes\n" for n in range(count)))

    def invoice(self, month, **options):
        (document,) = invoice(self.folder, month, **options)["invoices"]
        return document["total"], document["paid"], document["due"]

    def send(self, **options):
        self.sent = send(self.folder, **options)
        self.warnings = " ".join(self.sent["warnings"])
        return [order["amount"] for order in self.sent["orders"]]

    def mail(self):
        return email.message_from_bytes(Path(self.sent["emails"][0]).read_bytes(), policy=email.policy.strict)

    def open_items(self, *columns):
        with (self.folder / "invoices/open-items.csv").open(encoding="utf-8-sig") as stream:
            return [" ".join(row[name] for name in columns).strip() for row in csv.DictReader(stream)]


@pytest.fixture
def house(tmp_path):
    return House(tmp_path)


@pytest.mark.heavy
@slow
@pytest.mark.parametrize(("period", "months", "instalments", "due"), [("2024", 12, 13, 300), ("2024-Q1", 6, 5, 75)])
def test_later_instalments_are_neither_deducted_nor_refunded(house, period, months, instalments, due):
    house.use([500] * months)
    house.pay_instalments(instalments)
    assert house.invoice(period)[2] == due
    assert (house.send(), house.warnings) == ([due], "")
    assert house.send(whole_balance=True) == []
    assert house.open_items("type", "open", "due", "orders") == [
        f"invoice {due}.00 0.00 GA-0001-00001",
        f"instalments {-100 if months == 12 else -200}.00 0.00",
    ]


@pytest.mark.heavy
@slow
def test_credits_carry_forward_and_a_used_one_that_shrinks_is_asked_back(house):
    house.set_bank()
    house.use([100, 100, 400], [750, 750, 0])
    assert [house.invoice(f"2024-0{n}") for n in "123"] == [(-50, 0, -50), (-50, 0, -50), (100, 100, 0)]
    assert house.open_items("number") == []
    house.use([100, 100, 400], [750, 450, 0])
    assert house.invoice("2024-02") == (-20, -50, 30)
    assert house.open_items("number", "due") == ["5 30.00"]
    assert_books_add_up(house.folder)


@pytest.mark.heavy
@slow
@pytest.mark.parametrize("reference", ["Invoice 2", "Rechnung Nr. 2 Strom", "2", "Lasku 2"])
def test_a_paid_invoice_is_not_debited(house, reference):
    house.use([400, 320])
    house.invoice("2024-01")
    house.send()
    house.pay("2024-02-17", 100, "GA-0001-00001")
    house.pay("2024-02-20", -100, "came back")
    house.invoice("2024-02")
    house.pay("2024-03-03", 80, reference)
    assert house.send() == []
    assert "Invoice 2: You need not pay anything" in house.mail().get_body().get_content()
    assert house.send(whole_balance=True) == [100]
    assert texts(house.sent["bank_files"][0], "Ustrd") == ["GA-0003-00001 Invoice 1"]
    assert "Invoice 1 (January 2024): 100.00 EUR" in house.mail().get_body().get_content()


@pytest.mark.heavy
@slow
def test_an_invoice_follows_late_and_corrected_instalments(house):
    house.set_bank()
    house.use([500] * 3)
    assert house.invoice("2024-Q1") == (375, 0, 375)
    house.pay_instalments(3)
    with pytest.raises(GridAccordError, match=r"2024-Q1 is out of date.*--month 2024-Q1"):
        house.send()
    edit(house.folder / "payments.csv", "100,part 1", "1000,part 1")
    assert house.invoice("2024-Q1") == (375, 1200, -825)
    edit(house.folder / "payments.csv", "1000,part 1", "100,part 1")
    assert house.invoice("2024-Q1") == (375, 300, 75)
    house.send()
    assert house.mail().get_body().get_content().count("To pay: 75.00 EUR") == 1
    assert_books_add_up(house.folder)


@pytest.mark.heavy
@slow
def test_a_credit_that_is_ordered_is_not_deducted_too(house):
    house.use([100, 400], [750, 0])
    house.invoice("2024-01")
    assert house.send() == [-50]
    assert house.invoice("2024-02", preview=True) == house.invoice("2024-02") == (100, 0, 100)
    assert house.send() == [100]


@pytest.mark.heavy
@slow
def test_a_replacement_states_all_that_was_paid_for_its_period(house):
    house.set_bank()
    house.use([200, 124])
    house.add_rows("A,2024-02-03,60,part 1,yes\n")
    assert [house.invoice("2024-01"), house.invoice("2024-02")] == [(50, 0, 50), (31, 60, -29)]
    house.use([200, 60])
    assert house.invoice("2024-02") == (15, 60, -45)
    assert house.open_items("number", "set_off", "due") == ["1 45.00 5.00"]


@pytest.mark.heavy
@slow
def test_a_cancelled_order_expects_no_payment(house):
    house.use([400, 400])
    house.invoice("2024-01")
    house.send()
    assert house.send(cancel="debits-0001.xml") == [100]
    assert [file.parent.name for file in house.folder.glob("outbox/*/expected-payments.csv")] == ["batch-0002"]
    house.pay("2024-02-17", 100, "GA-0001-00001")
    doubt = raised("payment-of-cancelled-order", invoice(house.folder, "2024-01")["diagnostics"])
    assert "names the cancelled order GA-0001-00001" in doubt


@pytest.mark.heavy
@slow
def test_an_outdated_invoice_is_not_sent(house):
    house.use([4000, 400])
    house.invoice("2024-01")
    house.use([400, 400])
    house.invoice("2024-02")
    with pytest.raises(GridAccordError, match=r"2024-01 is out of date.*A -900.00"):
        house.send(since=1)
    assert not (house.folder / "outbox").exists()
    house.invoice("2024-01")
    assert (house.send(since=1), house.sent["orders"][0]["invoices"]) == ([200], [2, 4])


@slow
def test_without_its_mandate_a_customer_is_asked_for_a_transfer(house):
    house.use([400])
    house.invoice("2024-01")
    house.set_bank()
    assert (house.send(), house.warnings) == ([], "A has lost its mandate, so invoice 1 now asks for a transfer")
    assert raised("mandate-changed", house.sent["diagnostics"])
    pdf, page = (part.get_content() for part in house.mail().iter_attachments())
    for text in (
        house.mail().get_body().get_content(),
        pdf_text(pdf),
        page.partition("<main")[2].partition("</main")[0],
    ):
        assert ("Please pay by" in text, "100.00 EUR" in text, "We collect" in text) == (True, True, False)


@slow
def test_the_e_mails_of_a_batch_can_be_written_again(house):
    house.use([400])
    edit(house.folder / "customers.csv", "email", "E-Mail")
    house.invoice("2024-01")
    assert (house.send(), house.sent["emails"]) == ([100], [])
    debits = Path(house.sent["bank_files"][0])
    ordered = debits.read_bytes()
    edit(house.folder / "customers.csv", "E-Mail", "email")
    house.sent = gridaccord("send", house.folder, "--again", "1", "--json").json
    assert "We will collect 100.00 EUR" in house.mail().get_body().get_content()
    assert (house.sent["to_print"], len(house.sent["pending"]), debits.read_bytes()) == ([], 1, ordered)
    assert "has no batch 2" in gridaccord("send", house.folder, "--again", "2").err


@pytest.mark.heavy
@slow
def test_a_customer_who_leaves_gets_a_final_invoice_and_the_year_goes_on(house):
    house.set_bank(more="B,Bo,M2,home,2024-01-01,2024-04-01,,,,\n")
    for meter in ("M1", "M2"):
        house.use([400] * 3, meter=meter)
    house.add_rows("B,2024-03-03,100,March,yes\nB,2024-04-03,100,April,yes\n")
    with pytest.raises(GridAccordError, match="give --customer B"):
        house.invoice("2024")
    final = gridaccord("invoice", house.folder, "--month", "2024", "--customer", "B", "--json").json
    assert [(row["customer"], row["total"], row["due"]) for row in final["invoices"]] == [("B", 300, 100)]
    assert (final["outdated"], house.send(), len(house.sent["to_print"])) == ([], [], 1)
    assert codes_of(house.sent["diagnostics"]) == ["vacant-meter"]
    house.use([400] * 12)
    year = invoice(house.folder, "2024")
    assert [(row["customer"], row["total"], row["new"]) for row in year["invoices"]] == [
        ("B", 300, False),
        ("A", 1200, True),
    ]
    assert_books_add_up(house.folder)


@slow
def test_a_file_for_the_bank_has_a_zone_and_a_working_day(house):
    with (house.folder / "tariffs.yaml").open("a") as stream:
        stream.write(f"pay_within_days: {7 + (5 - datetime.now().astimezone().weekday()) % 7}\n")
    house.use([400])
    house.invoice("2024-01")
    house.send()
    (debits,) = house.sent["bank_files"]
    assert datetime.fromisoformat(texts(debits, "CreDtTm")[0]).tzinfo
    assert date.fromisoformat(texts(debits, "ReqdColltnDt")[0]).weekday() < 5


@slow
def test_the_banks_rest_at_easter_and_christmas():
    days = date(2025, 4, 18), date(2025, 12, 25), date(2026, 5, 1), date(2026, 5, 14)
    assert [str(working_day(day)) for day in days] == ["2025-04-22", "2025-12-29", "2026-05-04", "2026-05-14"]


@pytest.mark.parametrize(
    ("country", "digits", "problem"),
    [("TR", 22, "outside the EEA"), ("CH", 17, "postal address"), ("AT", 17, "have 20")],
)
def test_an_account_that_the_bank_would_refuse_is_named(country, digits, problem):
    body = "1".zfill(digits)
    check = 98 - int("".join(str(int(character, 36)) for character in f"{body}{country}00")) % 97
    with pytest.raises(ValueError, match=problem):
        checked_sepa_iban(f"{country}{check:02}{body}")


@pytest.mark.heavy
@slow
def test_the_expected_payments_can_be_pasted_below_instalments(house):
    house.use([800])
    house.pay_instalments(1)
    house.invoice("2024-01")
    assert house.send() == [100]
    house.add_rows(Path(house.sent["batch"], "expected-payments.csv").read_text("utf-8").partition("\n")[2])
    assert (house.send(), house.sent["pending"], house.open_items("number")) == ([], [], [])


@slow
def test_a_fee_in_a_returned_debit_is_named(house):
    house.use([400])
    house.invoice("2024-01")
    house.send()
    house.pay("2024-02-17", 100, "GA-0001-00001")
    house.pay("2024-02-20", -103, "Returned GA-0001-00001")
    assert house.send() == []
    assert house.warnings.count("but its order has") == 1
    assert "has 103.00 EUR, but its order has 100.00 EUR" in raised("payment-unlike-order", house.sent["diagnostics"])
    edit(house.folder / "payments.csv", "-103", "-100")
    assert (house.send(whole_balance=True), "but its order has" in house.warnings) == ([100], False)

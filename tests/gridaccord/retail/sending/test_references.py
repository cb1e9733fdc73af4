"""References as people and banks write them. The invoices 1 to 4 of one customer ask for 100, 100, 80 and 100."""

from dataclasses import replace

import pytest

from coordinator.extensions.retail.open_items import OpenItems
from coordinator.extensions.retail.records import DAY_S, BankOrder, Invoice, Part, Payment
from coordinator.market.offers import MICRO

PAID_S = 200 * DAY_S
FIRST = Invoice(
    number=1,
    supplier="supplier",
    customer="C1",
    month="1970-01",
    from_s=0,
    until_s=31 * DAY_S,
    issued_s=PAID_S - DAY_S,
    readings_height=1,
    cancels=0,
    replaces=0,
    sender="",
    currency="EUR",
    time_zone="UTC",
    vat_ppm=0,
    vat=0,
    total=0,
    lines=(),
    days=(),
)


def due_after(rows, orders=(), customer="C1"):
    invoices = [
        replace(FIRST, number=number, month=f"1970-0{number}", total=total * MICRO, customer=customer)
        for number, total in enumerate((100, 100, 80, 100), 1)
    ]
    payments = [Payment(customer, reference, PAID_S, amount * MICRO) for reference, amount in rows]
    items = OpenItems(invoices, payments, orders, ()).items
    return [items[invoice.month].due / MICRO for invoice in invoices]


@pytest.mark.parametrize(
    ("reference", "amount", "due"),
    [
        ("Kunde 1 Rechnung 4", 100, [100, 100, 80, 0]),
        ("C1 Invoice 4", 100, [100, 100, 80, 0]),
        ("01.07.1970 Rg.-Nr. 4", 100, [100, 100, 80, 0]),
        ("Rechnung 4 vom 02.05.1970", 100, [100, 100, 80, 0]),
        ("Rechnung 4/1970", 100, [100, 100, 80, 0]),
        ("C1 Lasku 4", 100, [100, 100, 80, 0]),
        ("SVWZ+RECHNUNG0004", 30, [100, 100, 80, 70]),
        ("Facture n° 4.", 30, [100, 100, 80, 70]),
        ("Stromrechnung 4", 30, [100, 100, 80, 70]),
        ("Invoice 4, 2nd part", 30, [100, 100, 80, 70]),
        ("Invoices 3 and 4", 180, [100, 100, 0, 0]),
        ("Rechnung 2, 3 + 4", 280, [100, 0, 0, 0]),
        ("Invoice 3, Invoice 4", 180, [100, 100, 0, 0]),
        ("Rechnung 03/1970", 100, [0, 100, 80, 100]),
        ("Rechnung 04.02.1970", 30, [70, 100, 80, 100]),
        ("Rechnung 2. Quartal", 30, [70, 100, 80, 100]),
        ("Strom 04.02.1970", 100, [0, 100, 80, 100]),
        ("Mandat M-4", 100, [0, 100, 80, 100]),
    ],
)
def test_a_payment_settles_the_invoices_that_it_names_or_else_the_oldest(reference, amount, due):
    assert due_after([(reference, amount)]) == due


@pytest.mark.parametrize("reference", ["4", "Kunde 4"])
def test_the_number_of_the_customer_names_no_invoice(reference):
    assert due_after([(reference, 100)], customer="4") == [0, 100, 80, 100]


def test_a_payment_for_two_invoices_gives_the_first_only_its_rest():
    assert due_after([("Invoice 3", 30), ("Invoice 3, Invoice 4", 150)]) == [100, 100, 0, 0]


@pytest.mark.parametrize(("reference", "due"), [("Lastschrift Haus 1", [100, 100, 80, 0]), ("Re 1", [0, 100, 80, 0])])
def test_only_a_named_invoice_keeps_a_payment_from_the_order_that_it_fits(reference, due):
    parts = (Part("1970-04", 100 * MICRO),)
    order = BankOrder(customer="C1", reference="GA-0001-00001", due_s=PAID_S, parts=parts, set_offs=())
    assert due_after([(reference, 100)], [order]) == due

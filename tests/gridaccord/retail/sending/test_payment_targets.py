"""Repeated texts, `id`, `for` and returns. Invoices 1 to 3 ask for 100 each, and the third has a pending debit."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from coordinator.extensions.retail import module
from coordinator.extensions.retail.books import Receivables, invoice_key
from coordinator.extensions.retail.records import FOREVER_S, BankOrder, Connection, Part, Payment, Supply
from coordinator.ledger.formats.records import PROTOCOL, Protocol
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.machine.view import View
from gridaccord import GridAccordError
from gridaccord.retail.invoices.payments import record_payments
from gridaccord.retail.invoices.scratch import ScratchCalls, scratch_view
from gridaccord.retail.invoices.tariffs import read_tariffs
from tests.gridaccord.retail.invoices.support import assert_books_add_up
from tests.gridaccord.retail.sending.test_open_items import House
from tests.gridaccord.retail.sending.test_references import FIRST
from tests.gridaccord.retail.sending.test_years import EURO, ME, LedgerWithoutBlocks
from tests.support.diagnostics import raised

ORDER = "GA-0001-00001"


class Account:
    def __init__(self, folder, view):
        self.folder = House(folder).folder
        self.tariffs = read_tariffs(folder)
        self.ledger = LedgerWithoutBlocks(folder, folder, view, ScratchCalls(view, ME, SimpleNamespace(chain_id=b"")))
        view.put(PROTOCOL, Protocol(NEWEST_VERSION, NEWEST_VERSION, NEWEST_VERSION).encode())
        self.months = [self.tariffs.month(f"2024-0{number}") for number in "1234"]
        supply = Supply(self.months[0].from_s, FOREVER_S, "A", ME, ME, "home")
        self.submit(module.SET_PRICES, self.tariffs.price_list(self.months[0]))
        self.submit(module.SET_CONNECTIONS, module.Connections(ME, (Connection("M1", (supply,)),)))
        for number in (1, 2, 3):
            self.invoice(number)
        order = BankOrder("A", ORDER, self.months[3].until_s, (Part("2024-03", 100 * EURO),), ())
        self.submit(module.SET_ORDERS, module.BankOrders((order,)))

    def submit(self, kind, record):
        asyncio.run(self.ledger.submit([(kind, record.encode())]))

    def invoice(self, number):
        month = self.months[number - 1]
        period = {"month": month.name, "from_s": month.from_s, "until_s": month.until_s}
        invoice = replace(FIRST, number=number, customer="A", total=100 * EURO, **period)
        self.ledger.books.records.put(invoice_key(ME, "A", number), invoice.encode())

    def due_after(self, *rows):
        lines = ["customer,date,amount,reference,instalment,id,for", *(f"A,2024-{row}" for row in rows)]
        (self.folder / "payments.csv").write_text("\n".join(lines) + "\n")
        self.warnings = asyncio.run(record_payments(self.folder, self.ledger, self.tariffs))
        items = Receivables(self.ledger.books, ME).of("A").items
        return [item.due / EURO for item in items.values() if item.document]


@pytest.fixture
def account(tmp_path):
    with scratch_view(View(StateTree())) as view:
        yield Account(tmp_path, view)


@pytest.mark.parametrize(
    ("rows", "due"),
    [
        (["01-05,40,Instalment,yes", "02-05,40,Instalment,yes"], [60, 60, 0]),
        (["04-05,100,Invoice 2", "04-06,100,Invoice 2"], [0, 0, 0]),
        (["04-05,30,Power,,a,1", "04-05,40,Power,,b,Invoice 2"], [70, 60, 0]),
        (["01-05,30,Invoice 1,,,2"], [100, 70, 0]),
        (["04-05,30,Power,,,2024-02", "02-01,40,Late,yes,,2024-01"], [60, 70, 0]),
        (["01-28,40,January,yes", "02-05,-40,Back,yes"], [100, 100, 0]),
        (["01-28,40,Part 1,yes", "02-03,40,Part 2,yes", "02-05,-40,Returned part 1,yes"], [100, 60, 0]),
        (["01-28,40,Part,yes,a", "02-03,40,Part,yes,b", "02-05,-40,Back,,,a"], [100, 60, 0]),
        (["01-28,40,Part,yes", "02-03,40,Part,yes", "03-05,-40,Back,yes", "03-06,-40,Back,yes"], [100, 100, 0]),
        (["04-05,200,Invoices 1 and 2", "04-09,-200,Returned invoices 1 and 2"], [100, 100, 0]),
        (["04-05,200,Invoices 1 and 2,,a", "04-05,-70,Back,,b,a", "04-06,-70,Back,,c,a"], [40, 100, 0]),
        (["04-05,50,Power,,1,2", "04-06,50,Power,,2,invoice 1", "04-07,-50,Back,,,payment 1"], [50, 100, 0]),
        ([f"04-05,100,Debit,,a,{ORDER}", "04-09,-100,Back,,,a"], [100, 100, 100]),
        ([f"04-05,100,{ORDER}", f"04-09,-100,Back,,,{ORDER}"], [100, 100, 100]),
        ([f"04-05,100,{ORDER},,,3"], [100, 100, 0]),
        (["04-05,100,Transfer,,,3", "04-09,-100,Refund,,,3"], [100, 100, 0]),
        (["04-05,30,Power,,7,2", "04-06,100,7,,8,1", "04-07,-30,Back,,9,7"], [0, 100, 0]),
        (["05-01,100,Debit", f"05-03,-100,Returned {ORDER}"], [100, 100, 100]),
    ],
)
def test_each_row_reaches_its_invoice_once_in_any_order(account, rows, due):
    account.due_after(rows[0])
    for listed in (rows[::-1], rows):
        assert (account.due_after(*listed), account.warnings) == (due, [])


@pytest.mark.parametrize(
    ("rows", "message"),
    [
        ([f"05-01,-100,Returned {ORDER}", "05-04,100,Transfer"], "add the order's own row"),
        ([f"05-01,-100,Returned {ORDER},,,3"], "add the order's own row"),
        (["05-01,-100,Back,,,2024-03"], "add the order's own row"),
        (["01-28,40,Part,yes,a", "02-05,-40,Back,,,typo"], "write yes in the column"),
        (["04-05,30,Power,,a", "04-06,30,Power,,a"], "same id in line 2"),
    ],
)
def test_an_unclear_row_records_nothing(account, rows, message):
    with pytest.raises(GridAccordError, match=message):
        account.due_after(*rows)
    assert not account.ledger.books.payments(ME)


@pytest.mark.parametrize(
    ("rows", "due", "message"),
    [
        *(([f"04-05,30,Invoice 2,,,{cell}"], [100, 70, 0], "names nothing") for cell in ("7", "2042-01", "2024")),
        (["04-05,30,Invoice 2,,," + "garage " * 30], [100, 70, 0], "names nothing"),
        (["04-05,30,Power,,1", "04-06,-30,Back,,,1"], [100, 100, 0], "write `invoice 1` or `payment 1`"),
        (["04-05,30,Invoice 2,,a", "04-06,-33,Returned invoice 2,,,a"], [100, 103, 0], "omit a bank's fee"),
        (["04-05,30,Power,,a", "04-06,30,Other,,a"], [40, 100, 0], "id of its own"),
        (["04-05,30,Power,,a", "04-06,30,a"], [40, 100, 0], "id of its own"),
        (["04-05,30,Power,," + "long " * 30], [70, 100, 0], "short id"),
        ([f"05-01,100,{ORDER},,,2024-05"], [100, 100, 0], "write `period 2024-05`"),
        (["01-28,40,Part,yes,,2024-02"], [60, 100, 0], "write `period 2024-02`"),
    ],
)
def test_columns_that_were_unused_keep_their_amounts(account, rows, due, message):
    """Before protocol version 6, the rows were recorded without `id` and `for`."""
    assert account.due_after(*(",".join(row.split(",")[:4]) for row in rows)) == due
    for _ in range(2):
        assert account.due_after(*rows) == due
        assert message in str(raised("payment-cell-unused", account.warnings))


def test_a_confirmed_period_moves_an_invoiced_instalment(account):
    account.due_after("01-28,40,Part,yes")
    assert account.due_after("01-28,40,Part,yes,,period 2024-02") == [100, 60, 0]


@pytest.mark.parametrize("amount", [0, 35])
def test_a_row_that_gets_an_id_and_another_amount_counts_once(account, amount):
    account.due_after("04-05,30,Power")
    assert account.due_after(f"04-05,{amount},Power,,a") == [100 - amount, 100, 0]


def test_ids_may_begin_anew_in_the_next_file(account):
    account.due_after("04-05,30,April,,1")
    assert account.due_after("05-05,40,May,,1") == [30, 100, 0]


def test_edits_of_a_standing_order_count_once(account):
    first = "01-05,40,Part,yes"
    account.due_after(first, "02-05,40,Part,yes")
    with pytest.raises(GridAccordError, match="another date"):
        account.due_after(first, "02-06,40,Part,yes")
    assert account.due_after(first, "02-05,0,Part,yes", "02-06,30,Part,yes") == [60, 70, 0]
    assert account.due_after(f"{first},a", "02-06,30,Part,yes,b") == [60, 70, 0]


def test_money_for_a_later_period_waits_for_its_invoice(account):
    row = "03-28,30,Power,,,2024-04"
    assert account.due_after(row) == [100, 100, 0]
    account.invoice(4)
    assert (account.due_after(row), account.warnings) == ([100, 100, 0, 70], [])


def test_a_return_from_version_5_keeps_its_period_until_it_gets_a_target(account):
    rows = "01-28,40,January,yes", "02-01,-40,Back,yes"
    returned = Payment("A", "Back", account.months[1].from_s, -40 * EURO, is_instalment=True)
    account.submit(module.ADD_PAYMENTS, module.Payments((returned,)))
    for _ in range(2):
        assert (account.due_after(*rows), account.warnings) == ([60, 140, 0], [])
    assert account.due_after(rows[0], f"{rows[1]},,January") == [100, 100, 0]


@pytest.mark.heavy
def test_an_instalment_that_comes_back_in_the_next_year_is_collected(tmp_path):
    house = House(tmp_path)
    house.use([400] * 12)
    house.add_rows("".join(f"A,2024-{month:02}-28,105,Instalment,yes\n" for month in range(1, 13)))
    house.add_rows("A,2025-01-05,-105,Returned,yes\n")
    assert house.invoice("2024") == (1200, 11 * 105, 45)
    assert (house.send(), house.warnings, house.open_items("type", "open")) == ([45], "", ["invoice 45.00"])
    assert_books_add_up(tmp_path)

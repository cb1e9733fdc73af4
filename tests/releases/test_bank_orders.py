"""An invoice folder of a release remembers its open orders to the bank, so no money is collected twice."""

import shutil
from pathlib import Path

import pytest

from gridaccord import invoice, send
from tests.gridaccord.retail.invoices.support import assert_books_add_up
from tests.gridaccord.retail.sending.support import write_meter
from tests.gridaccord.retail.sending.test_send import collected, ordered
from tests.gridaccord.support import gridaccord
from tests.releases.json_keys import keys
from tests.releases.stored import read_json, restore_keys

pytestmark = pytest.mark.slow

# A kWh costs 0.30, and one that is sold earns 0.10. Each month, A buys 4,000 kWh and C 200. B buys 100, and sells 500.
MONTH = {"A": 1200, "B": -20, "C": 60}


@pytest.fixture
def folder(since_0_5, known_schemas):
    restore_keys(since_0_5 / "orders/ledger/supplier")
    return since_0_5 / "orders"


@pytest.mark.heavy(keep=["68eeecc-True", "ea2fb59-False"])
@pytest.mark.parametrize("is_booked", [False, True])
def test_the_next_batches_order_only_what_is_new(folder, is_booked):
    released = read_json("printed.json")["send"]
    assert {order["customer"]: order["amount"] for order in released["orders"]} == MONTH
    if is_booked:
        shutil.copy(folder / "outbox/batch-0001/expected-payments.csv", folder / "payments.csv")
    again = send(folder, whole_balance=True)
    assert again["batch"] is None
    assert [order["reference"] for order in again["pending"]] == [
        order["reference"] for order in released["orders"] if not is_booked
    ]
    invoice(folder, "2025-02")
    february = gridaccord("send", folder, "--json").json
    assert keys(february) >= keys(released)
    assert {order["customer"]: order["amount"] for order in february["orders"]} == MONTH
    write_meter(folder, "A", 4100)
    invoice(folder, "2025-01")
    assert ordered(folder) == {"A": 30}
    assert collected(folder) == {"M-1": 2 * 1200 + 30, "M-3": 2 * 60}
    assert_books_add_up(folder)


def test_a_released_file_can_be_cancelled(folder):
    assert ordered(folder, cancel="debits-0001.xml") == {"A": 1200, "C": 60}
    assert collected(folder) == {"M-1": 1200, "M-3": 60}


def test_a_released_invoice_verifies_and_is_proven_again_in_the_same_words(folder):
    (page,) = folder.glob("invoices/2025-01/*-A.html")
    verified = gridaccord("verify", page)
    assert verified.code == 0, verified.err
    home = folder / "ledger/supplier"
    assert gridaccord("prove", home, "invoice", "supplier", "A", "1", "-o", "again.json").code == 0
    statement = read_json("again.json")["statement"]
    assert statement == read_json(Path("invoice.json"))["statement"]
    # The chain may have made another block after the page's proof.
    of_page = verified.out.splitlines()[0]
    assert of_page in page.read_text()
    assert of_page.partition(" at height ")[0] == statement.partition(" at height ")[0]
    assert "1,200.00 EUR" in statement

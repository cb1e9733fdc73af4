"""A supplier with approvers invoices its customers on a market."""

import pytest

from coordinator.ledger.machine.agreements import proposals
from coordinator.ledger.machine.approvals import APPROVERS, ORDER
from gridaccord.retail.invoices import terms
from tests.coordinator.extensions.treasury.test_approvers import PEOPLE, approve, listed, new_key, send
from tests.gridaccord.retail.invoices.support import totals
from tests.gridaccord.web import test_neighbours

pytestmark = pytest.mark.slow
node = test_neighbours.node


def register_approvers(chain):
    for name in PEOPLE:
        assert send(chain, "register_participant", new_key(chain, name, name).SerializeToString(), "v0") == ""
    assert send(chain, APPROVERS, listed(*PEOPLE, limit_eur=0)) == ""


def approve_all(node):
    """Let two approvers sign each order, and return the number of orders."""
    orders = [number for number, one in proposals(node.town.view).items() if one.agreement.kind == ORDER]
    for order in orders:
        assert approve(node.chain, order=order) == ["", ""]
    return len(orders)


def test_the_approvers_sign_all_new_contracts_in_one_round_and_invoices_need_no_approval(node):
    node.town.sunny_hour()
    register_approvers(node.chain)
    refused = node.invoice()
    assert (refused.code, "`gridaccord contract list` shows all 2 orders" in refused.err) == (1, True)
    assert approve_all(node) == 2
    assert "ben must accept" in node.invoice().err
    node.accept_all()
    assert totals(node.invoice()) == {"A": 0, "B": 0.96}
    assert approve_all(node) == 0


def test_many_new_contracts_take_several_rounds_so_that_the_queue_never_overflows(node, monkeypatch):
    monkeypatch.setattr(terms, "_ORDERS_AT_ONCE", 1)
    register_approvers(node.chain)
    for _ in range(2):
        assert "new contracts need approval" in node.invoice().err
        assert approve_all(node) == 1
    assert "new contracts need consent" in node.invoice().err

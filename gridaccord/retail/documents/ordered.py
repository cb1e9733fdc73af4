"""Brings the bank orders of a folder's journal to its chain, so that invoices and the customers' pages know them."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from itertools import batched

from coordinator.extensions.retail.module import AT_ONCE, SET_ORDERS, BankOrders
from coordinator.extensions.retail.open_items import NO_PERIOD, references_in
from coordinator.extensions.retail.records import BankOrder, Invoice
from gridaccord.retail import codes
from gridaccord.retail.documents.outbox import Order, Outbox
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.invoices.payments import payment_doubt
from gridaccord_base.diagnostics import Diagnostic


def bank_orders(outbox: Outbox, ledger: Ledger, zone: str) -> defaultdict[str, list[BankOrder]]:
    """Return each customer's orders that are not cancelled. Orders of 0.5.0 get their parts on the way."""
    orders = defaultdict[str, list[BankOrder]](list)
    done = 0
    for batch in outbox.batches:
        for order in batch.orders:
            if not order.parts:
                documents = ledger.books.invoices(ledger.supplier, order.customer)
                issued = [document for document in documents if document.number <= batch.last_number]
                _divide(order, [document for document in issued if document.number > done] or issued)
            if not order.is_cancelled:
                orders[order.customer].append(order.record(zone))
        done = batch.last_number
    return orders


def _divide(order: Order, documents: list[Invoice]) -> None:
    """Divide an order among the invoices of its batch, newest first."""
    left = order.amount
    newest = {document.month: document for document in documents}
    for document in sorted(newest.values(), key=lambda document: -document.number):
        if amount := sorted((0, left, document.due))[1]:
            order.parts[document.month] = amount
            order.invoices.insert(0, document.number)
            left -= amount
    if left:
        period = next(iter(order.parts or newest), NO_PERIOD)
        order.parts[period] = order.parts.get(period, 0) + left


async def record_orders(outbox: Outbox, ledger: Ledger, zone: str) -> None:
    """Make the chain's orders match the journal's. Raises GridAccordError."""
    wanted = {order.reference: order for orders in bank_orders(outbox, ledger, zone).values() for order in orders}
    recorded = {(order.customer, order.reference): order for order in ledger.books.orders(ledger.supplier)}
    changes = [order for order in wanted.values() if recorded.pop((order.customer, order.reference), None) != order]
    changes += [replace(order, parts=()) for order in recorded.values()]
    for part in batched(changes, AT_ONCE):
        await ledger.submit([(SET_ORDERS, BankOrders(part).encode())])


def paid_although_cancelled(outbox: Outbox, ledger: Ledger) -> list[Diagnostic]:
    """Return a warning for each cancelled order that payments name, unless they add up to nothing."""
    return [
        payment_doubt(
            codes.PAYMENT_OF_CANCELLED_ORDER,
            order.customer,
            order.reference,
            f"a payment of {order.customer} names the cancelled order {order.reference}, and counts",
        )
        for order in outbox.orders
        if order.is_cancelled
        and sum(
            payment.amount
            for payment in ledger.books.payments(ledger.supplier, order.customer)
            if order.reference in references_in(payment)
        )
        != 0
    ]

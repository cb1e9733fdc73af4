"""Decides how much to collect from a customer, or to pay out.

An order is pending until a payment books it. Nobody here knows whether the bank has carried out a pending order, so a
new order is only as large as is right in both cases.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime
from zoneinfo import ZoneInfo

from coordinator.economy.supply.records import Invoice, Payment
from gridaccord.billing.documents.outbox import Order

CENT = 10_000
BOOKING_DAYS = 7
"""A bank books an order within so many days of its date."""
_REFERENCE = re.compile(r"GA-\d{4}-\d{5}")


def reference_of(batch_number: int, place: int) -> str:
    return f"GA-{batch_number:04}-{place:05}"


def batch_of(reference: str) -> int:
    return int(reference.split("-")[1])


def references_in(payment: Payment) -> list[str]:
    return _REFERENCE.findall(payment.reference.upper())


def pending(orders: Sequence[Order], payments: Sequence[Payment], zone: ZoneInfo) -> list[Order]:
    """Return a customer's orders that no payment books, by its reference or else by its amount and date."""
    named = {(reference, payment.amount > 0) for payment in payments for reference in references_in(payment)}
    waiting = [order for order in orders if not order.is_cancelled and (order.reference, order.amount > 0) not in named]
    for payment in payments:
        if fitting := [order for order in waiting if _fits(order, payment, zone)]:
            waiting.remove(fitting[0])
    return waiting


def booked_twice(orders: Sequence[Order], payments: Sequence[Payment], zone: ZoneInfo) -> list[Order]:
    """Return the orders that one payment names, while another one has their amount and date."""
    named = {reference for payment in payments for reference in references_in(payment)}
    return [
        order
        for order in orders
        if order.reference in named and any(_fits(order, payment, zone) for payment in payments)
    ]


def _fits(order: Order, payment: Payment, zone: ZoneInfo) -> bool:
    if order.amount != payment.amount or references_in(payment):
        return False
    return 0 <= (datetime.fromtimestamp(payment.paid_s, zone).date() - order.day).days <= BOOKING_DAYS


def sure_balance(owed: int, waiting: Sequence[Order]) -> int:
    """Return the part of an account that stays open, whichever of the pending orders the bank carries out."""
    least = owed - sum(order.amount for order in waiting if order.amount > 0)
    most = owed - sum(order.amount for order in waiting if order.amount < 0)
    return max(least, 0) + min(most, 0)


def asked_by(documents: Sequence[Invoice]) -> int:
    """Return what new invoices and credit notes add to an account, but at most what they show as due."""
    cancelled = {document.cancels for document in documents}
    added = sum(document.total for document in documents)
    due = sum(document.due for document in documents if not document.cancels and document.number not in cancelled)
    return min(added, due) if any(document.paid for document in documents) else added


def within(balance: int, limit: int) -> int:
    """Return as much of a balance as lies between 0 and a limit, in whole cents."""
    amount = sorted((0, balance, limit))[1]
    return abs(amount) // CENT * (CENT if amount > 0 else -CENT)

"""Turns a customer's open items into an order to the bank.

An order is the sum of the amounts that are due for the invoices that it names. Nobody here knows whether the bank has
carried out a pending debit, so its money is not paid back.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from datetime import date, timedelta

from holidays import financial_holidays

from coordinator.extensions.retail.open_items import NO_PERIOD, OpenItems, fits, references_in
from coordinator.extensions.retail.records import BankOrder, Payment
from coordinator.market.offers import CENT_MICRO
from gridaccord.retail.documents.outbox import Order

CENT = CENT_MICRO


def reference_of(batch_number: int, place: int) -> str:
    return f"GA-{batch_number:04}-{place:05}"


def batch_of(reference: str) -> int:
    return int(reference.split("-")[1])


def booked_twice(orders: Sequence[BankOrder], payments: Sequence[Payment]) -> list[BankOrder]:
    """Return the orders that are booked and not returned, while another payment has their amount and date."""
    booked = Counter[str]()
    for payment in payments:
        booked.update(dict.fromkeys(references_in(payment), payment.amount))
    carried_out = (order for order in orders if booked[order.reference] * order.amount > 0)
    return [order for order in carried_out if any(fits(order, row) for row in payments)]


def working_day(day: date, days_later: int = 0) -> date:
    """Return the first day from `day` on when the banks' system TARGET is open, or a later such day."""
    closed = financial_holidays("ECB")
    while True:
        if day.weekday() < 5 and day not in closed:
            if not days_later:
                return day
            days_later -= 1
        day += timedelta(1)


def due_parts(account: OpenItems, periods: Collection[str]) -> dict[str, int]:
    """Return the amounts that are due for some periods, in whole cents. They all have the same sign."""
    items = (item for item in account.items.values() if item.period in periods and abs(item.due) >= CENT)
    return {item.period: abs(item.due) // CENT * (CENT if item.due > 0 else -CENT) for item in items}


def waits_for_debit(account: OpenItems, amount: int) -> bool:
    """Return whether a transfer would pay back money that a pending debit has yet to bring."""
    return amount < 0 and account.due + sum(order.amount for order in account.pending if order.amount > 0) > amount


def order_for(customer: str, account: OpenItems, parts: dict[str, int], batch: int, place: int, day: date) -> Order:
    amount = sum(parts.values())
    return Order(
        reference=reference_of(batch, place),
        customer=customer,
        amount=amount,
        day=day,
        file=f"{'debits' if amount > 0 else 'transfers'}-{batch:04}.xml",
        parts=parts,
        invoices=sorted(document.number for period in parts if (document := account.items[period].document)),
        set_offs=[
            (set_off.source, set_off.target, set_off.amount)
            for set_off in account.set_offs
            if set_off.source != NO_PERIOD
        ],
    )

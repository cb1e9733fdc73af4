"""The payments that an invoice deducts under protocol version 4. Only the replay of its blocks needs this."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median_low

from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.records import Invoice, Month, Payment, Run, months_of


def paid_in_v4(books: SupplyBooks, run: Run, customer: str, replaced: Invoice | None) -> int:
    """Return the payments that count towards a new invoice."""
    account = books.account(run.supplier, customer)
    if account.paid <= 0:
        return 0
    periods = (name for name in books.periods(run.supplier) if months_of(name) >= months_of(run.month.name))
    not_earlier = (books.valid_invoice(run.supplier, name, customer) for name in periods)
    invoiced_before = account.invoiced - sum(invoice.total for invoice in not_earlier if invoice)
    payments = books.payments(run.supplier, customer)
    return paid_towards(run.month, payments, invoiced_before, replaced.total if replaced else None)


def paid_towards(period: Month, payments: Sequence[Payment], invoiced_before: int, replaced_total: int | None) -> int:
    """Return how much of a customer's payments an invoice deducts.

    These are the period's instalments. If it has none, it is the credit at its end, after all earlier invoices.
    A replacement also counts the money that has settled the replaced invoice.
    """
    until_end = [payment for payment in payments if payment.paid_s < period.until_s]
    instalments = sum(
        payment.amount for payment in until_end if payment.is_instalment and payment.paid_s >= period.from_s
    )
    usable = sum(payment.amount for payment in payments if payment.paid_s < period.until_s or not payment.is_instalment)
    credit_now = usable - invoiced_before
    if instalments:
        return instalments if replaced_total is None else median_low((instalments, credit_now, replaced_total))
    credit_at_end = sum(payment.amount for payment in until_end) - invoiced_before
    return max(0, min(max(credit_at_end, replaced_total or 0), credit_now, usable))

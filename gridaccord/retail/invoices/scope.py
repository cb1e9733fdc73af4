"""Tells which doubts concern the customers that `--customer` has chosen."""

from __future__ import annotations

from collections.abc import Iterable

from coordinator.extensions.retail.courses import meter_of
from coordinator.extensions.retail.module import new_run
from coordinator.extensions.retail.open_items import invoices_named_in
from coordinator.extensions.retail.records import Month
from gridaccord.retail import codes
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.invoices.payments import payment_subject
from gridaccord_base.diagnostics import Diagnostic


class Scope:
    """All on which the invoices of some customers depend, with their communities. No customers means all of them."""

    def __init__(self, ledger: Ledger, month: Month, customers: tuple[str, ...]) -> None:
        self._ledger = ledger
        self._customers = customers
        run = new_run(ledger.view, ledger.supplier, month, 0, customers=customers)
        contracts = ledger.books.supplies_in(run) if customers else []
        self._meters = {meter for meter, _ in contracts}
        self._supplies = [supply for _, supply in contracts if supply.customer in customers]

    def has_device(self, device: str) -> bool:
        return not self._customers or meter_of(device) in self._meters

    def relevant(self, diagnostics: Iterable[Diagnostic]) -> list[Diagnostic]:
        """Leave out the doubts about contracts, prices and payments that concern only others."""
        return [
            diagnostic
            for diagnostic in diagnostics
            if not (self._customers and diagnostic.subjects)
            or any(self._has_subject(diagnostic.code, subject) for subject in diagnostic.subjects)
        ]

    def _has_subject(self, code: str, subject: str) -> bool:
        match code:
            case codes.VACANT_METER.name:
                return subject in self._meters
            case codes.RIVAL_BANK_DETAILS.name | codes.PAYMENT_CELL_UNUSED.name:
                return subject in self._customers
            case codes.LOW_FIXED_SHARES.name | codes.COMMUNITY_LOSES_MONEY.name:
                return any(subject == supply.community for supply in self._supplies)
            case (
                codes.HIGH_DAILY_PRICE.name
                | codes.NEGATIVE_FEED_IN_PRICE.name
                | codes.PRICE_ENDS_EARLY.name
                | codes.PEAK_CHARGED_TWICE.name
            ):
                places = ((f"tariffs.{supply.tariff}", f"communities.{supply.community}") for supply in self._supplies)
                return any(subject in pair for pair in places)
            case (
                codes.PAYMENT_UNLIKE_ORDER.name
                | codes.PAYMENT_OF_CANCELLED_ORDER.name
                | codes.RETURN_WITHOUT_PAYMENT.name
            ):
                return self._has_payer(subject)
            case codes.PAYMENT_OF_OTHER_CUSTOMER.name:
                return self._has_payer(subject) or self._has_named_invoice(subject)
        return True

    def _has_payer(self, subject: str) -> bool:
        return any(subject.startswith(payment_subject(customer, "")) for customer in self._customers)

    def _has_named_invoice(self, subject: str) -> bool:
        books = self._ledger.books
        supplier = self._ledger.supplier
        numbers = {invoice.number for customer in self._customers for invoice in books.invoices(supplier, customer)}
        return any(
            numbers.intersection(invoices_named_in(payment))
            for payment in books.payments(supplier)
            if payment_subject(payment.customer, payment.reference) == subject
        )

"""Decides which invoice, order, period or earlier payment each row of `payments.csv` is for.

The chain stores the answer with the payment, so a payment that was recorded without one keeps its effect.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property

from coordinator.extensions.retail.open_items import OpenItems, invoices_named_in, references_in
from coordinator.extensions.retail.records import DAY_S, PERIOD, BankOrder, Invoice, Payment, months_of
from gridaccord.retail.invoices.customers import PAYMENTS
from gridaccord.retail.invoices.ledger import InvoiceError, Ledger
from gridaccord.retail.invoices.tariffs import TariffFile

_TARGET = re.compile(r"(?:(invoice|order|period|payment) +)?(.*)", re.IGNORECASE)
_NEAR_S = 366 * DAY_S
"""A period without an invoice must be so close to its payment. Any other is a typing error, or a number."""


def payment_error(payment: Payment, problem: str, remedy: str) -> InvoiceError:
    return InvoiceError(f"{PAYMENTS}: {payment.name!r} of {payment.customer} {problem}; {remedy}")


class Targets:
    """Resolves the rows of one customer. `unlisted` are its recorded payments that count, but have no row."""

    def __init__(self, ledger: Ledger, tariffs: TariffFile, customer: str, unlisted: Sequence[Payment]) -> None:
        self._ledger = ledger
        self._tariffs = tariffs
        self._customer = customer
        self._counting = list(unlisted)
        self.unclear: list[tuple[Payment, str, str]] = []
        """The rows that are booked without their `for`, each with a problem and a remedy."""
        self.stray_returns: list[Payment] = []

    @cached_property
    def _invoices(self) -> list[Invoice]:
        return self._ledger.books.invoices(self._ledger.supplier, self._customer)

    @cached_property
    def _orders(self) -> list[BankOrder]:
        return self._ledger.books.orders(self._ledger.supplier, self._customer)

    @cached_property
    def _recorded(self) -> list[Payment]:
        return self._ledger.books.payments(self._ledger.supplier, self._customer)

    def resolve(self, rows: Sequence[Payment]) -> list[Payment]:
        """Return the payments for rows whose `target` is the cell of `for`. Raises InvoiceError."""
        payments = [replace(row, target="") for row in rows if not row.amount]
        # On one day, a return comes after the payment that it may name.
        for row in sorted(rows, key=lambda row: (row.paid_s, self._names_row(row, rows), row.amount < 0)):
            if row.amount:
                plain = replace(row, target="")
                payments.append(self._as_stated(row) or self._as_return(plain) or plain)
                self._counting.append(payments[-1])
        self._check_returned_orders()
        return payments

    def _names_row(self, row: Payment, rows: Sequence[Payment]) -> bool:
        return bool(row.target) and any(other is not row and _names(row, other) for other in rows)

    def _as_stated(self, row: Payment) -> Payment | None:
        """Follow a clear `for`. No cell is refused, because people also use this column for their own notes."""
        if not row.target:
            return None
        meanings = dict(self._meanings(row))
        if objection := self._objection(row, meanings):
            self.unclear.append((row, *objection))
            return None
        (payment,) = meanings.values()
        # An order's row stays linked to that order if `for` only adds one of its invoices.
        orders = self._orders_of(payment)
        named = {*references_in(replace(row, target=""))}
        return None if any(order.reference in named for order in orders) else payment

    def _objection(self, row: Payment, meanings: Mapping[str, Payment]) -> tuple[str, str] | None:
        """Return the problem and the remedy if a row's `for` cannot be followed."""
        if not meanings:
            remedy = "give an invoice, an order, a period such as 2030-01, or the id of a returned payment"
            return "names nothing that its customer has", remedy
        choices = " or ".join(f"`{kind} {row.target}`" for kind in meanings)
        if len(meanings) > 1:
            return "has several meanings", f"write {choices}"
        (payment,) = meanings.values()
        if any(old.name == payment.returns and abs(row.amount) > self._left(old) for old in self._counting):
            return "has less left than the row returns", "omit a bank's fee"
        if not _kind_and_name(row)[0] and not payment.returns and self._moves_settled_money(payment):
            return "differs from the payment's order or invoiced period", f"to move the payment, write {choices}"
        return None

    def _moves_settled_money(self, payment: Payment) -> bool:
        """Return whether a target takes a payment from its order, or changes the instalments of an issued invoice."""
        named = {*references_in(replace(payment, target="", period_s=0))} & {order.reference for order in self._orders}
        if named and not references_in(payment):
            return not any(order.reference in named for order in self._orders_of(payment))
        return payment.is_instalment and any(
            self._invoiced_period(old.paid_s) != self._invoiced_period(payment.period_s)
            for old in self._recorded
            if (old.reference, old.paid_s) == (payment.reference, payment.paid_s) and not old.is_targeted
        )

    def _periods_of(self, payment: Payment) -> set[str]:
        """Return the periods of the invoices in a payment's target."""
        numbers = invoices_named_in(payment) if payment.target else []
        return {invoice.month for invoice in self._invoices if invoice.number in numbers} if numbers else set()

    def _orders_of(self, payment: Payment) -> list[BankOrder]:
        periods = self._periods_of(payment)
        return [order for order in self._orders if any(part.period in periods for part in order.parts)]

    def _meanings(self, row: Payment) -> Iterator[tuple[str, Payment]]:
        kind, name = _kind_and_name(row)
        # A row's reference is often the name of its invoice or order, and then that name means the same in `for`.
        documents = []
        for invoice in self._invoices if kind in ("", "invoice") else ():
            if str(invoice.number) == name.lstrip("#0"):
                documents.append(("invoice", _for_invoice(row, invoice)))
        for order in self._orders if kind in ("", "order") else ():
            if order.reference == name.upper():
                documents.append(("order", replace(row, target=order.reference, is_instalment=False)))
        yield from documents
        if kind in ("", "period") and (for_period := self._for_period(row, name.upper())):
            yield "period", for_period
        for original in self._returnable(row):
            if _names(row, original) and (original.id or not documents):
                yield "payment", _returning(row, original)

    def _for_period(self, row: Payment, name: str) -> Payment | None:
        """Pay a period's invoice. Money that is recorded before that invoice is an instalment, and stays one."""
        if not PERIOD.fullmatch(name) or not "1971" <= name < "9998":
            return None
        period = self._tariffs.month(name)
        months = {*months_of(name)}
        instalment = replace(row, target="", is_instalment=True, period_s=period.until_s - 1)
        invoice = next((invoice for invoice in self._invoices if months & {*months_of(invoice.month)}), None)
        if invoice is None:
            return instalment if period.from_s - _NEAR_S <= row.paid_s < period.until_s + _NEAR_S else None
        if not months <= {*months_of(invoice.month)}:
            return None
        was_early = any((old.paid_s, old.period_s) == (row.paid_s, instalment.period_s) for old in self._recorded)
        return instalment if row.is_instalment or was_early else _for_invoice(row, invoice)

    def _returnable(self, row: Payment) -> list[Payment]:
        earlier = (payment for payment in self._counting if payment.paid_s <= row.paid_s and not payment.returns)
        return [payment for payment in earlier if payment.amount * row.amount < 0]

    def _left(self, original: Payment) -> int:
        return abs(original.amount + sum(other.amount for other in self._counting if other.returns == original.name))

    def _as_return(self, row: Payment) -> Payment | None:
        """Link a negative row without `for` to its payment, if its own date or text would reopen something else."""
        if row.amount > 0 or references_in(row):
            return None
        fitting = [old for old in self._returnable(row) if _may_return(row, old) and self._left(old) >= -row.amount]
        if not fitting:
            if row.is_instalment:
                self.stray_returns.append(row)
            return None
        original = max(fitting, key=lambda old: (_quotes(row, old), old.amount == -row.amount, old.paid_s))
        periods = {self._invoiced_period(at_s) for at_s in (row.paid_s, original.period_s or original.paid_s)}
        is_recorded_unlinked = any(
            (old.paid_s, old.amount, old.is_instalment) == (row.paid_s, row.amount, row.is_instalment)
            for old in self._recorded
            if not old.is_targeted
        )
        # Issued invoices keep their amounts.
        if is_recorded_unlinked and (any(periods) or not row.is_instalment):
            return None
        return _returning(row, original)

    def _invoiced_period(self, at_s: int) -> str:
        return next((invoice.month for invoice in self._invoices if invoice.from_s <= at_s < invoice.until_s), "")

    def _check_returned_orders(self) -> None:
        """Refuse the return of an order that no payment has booked. The account would lose its amount twice."""
        for row in self._counting:
            for order in self._orders if row.target or references_in(row) else ():
                is_return = order.amount * row.amount < 0 and abs(row.amount) >= abs(order.amount)
                if is_return and self._returns_pending(row, order):
                    cancel = f"give this row the amount 0, and run `gridaccord send` with --cancel {order.reference}"
                    remedy = f"add the order's own row too. If the bank never booked it, {cancel}"
                    raise payment_error(row, f"returns the order {order.reference}, which has no payment", remedy)

    def _returns_pending(self, row: Payment, order: BankOrder) -> bool:
        is_named = order.reference in references_in(row)
        if not is_named and order not in self._orders_of(row):
            return False
        payments = [payment for payment in self._counting if payment.paid_s <= row.paid_s or references_in(payment)]
        account = OpenItems(self._invoices, sorted(payments, key=lambda payment: payment.paid_s), self._orders, ())
        # A row for an invoice may also refund other money that this invoice has got.
        lacks_money = any(account.items[period].paid * order.amount < 0 for period in self._periods_of(row))
        return order in account.pending and (is_named or lacks_money)


def _kind_and_name(row: Payment) -> tuple[str, str]:
    kind, name = _TARGET.findall(row.target)[0]
    return kind.lower(), name


def _names(row: Payment, original: Payment) -> bool:
    return row.target == original.name or _kind_and_name(row) == ("payment", original.name)


def _for_invoice(row: Payment, invoice: Invoice) -> Payment:
    if row.is_instalment:
        return replace(row, target="", period_s=invoice.until_s - 1)
    return replace(row, target=f"Invoice {invoice.number}")


def _returning(row: Payment, original: Payment) -> Payment:
    return replace(
        row,
        is_instalment=original.is_instalment,
        target=" ".join(references_in(original)),
        period_s=(original.period_s or original.paid_s) if original.is_instalment else 0,
        returns=original.name,
    )


def _may_return(row: Payment, original: Payment) -> bool:
    has_amount = original.amount == -row.amount
    if row.is_instalment:
        return original.is_instalment and (has_amount or _quotes(row, original))
    invoices = invoices_named_in(row)
    return has_amount and len(invoices) > 1 and invoices == invoices_named_in(original)


def _quotes(row: Payment, original: Payment) -> bool:
    """Return whether a row's text contains the reference of an earlier payment."""
    return bool(re.search(rf"(?<!\w){re.escape(original.reference)}(?!\w)", row.reference, re.IGNORECASE))

"""The open items of a customer: what is left of each period's invoice after payments, credits and bank orders.

New invoices, e-mails, bank orders, the customer's page and the table for accounting all read this list. A payment
belongs to the order or invoice that it names, an instalment to its period, and any other money to the oldest debt.
A return reopens what its payment had paid. A pending order counts as if the bank will carry it out.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from coordinator.extensions.retail.records import (
    DAY_S,
    HOUR_S,
    BankOrder,
    Invoice,
    Part,
    Payment,
    SetOff,
    Supply,
)

NO_PERIOD = ""
"""The item for money that belongs to no invoice."""
BOOKING_DAYS = 7
"""A bank books an order within so many days of its date."""
_ORDER = re.compile(r"GA-\d{4}-\d{5}", re.ASCII | re.IGNORECASE)
_TITLE = r"\b(?:inv|invoices?|re|rg|(?:strom)?rechnung[a-z]*|fa[ckt]tu+r[a-z]*)[^a-z\d]*(?:n[or]?|number)?[^a-z\d]*"
_WHOLE = r"\d+(?![./-]?\d|\.? ?quart)"
"""A number that begins no date and counts no quarter."""
_NAMED = re.compile(
    rf"{_TITLE}({_WHOLE}(?: *(?:[,+&]|and|und|et) *{_WHOLE}\b)*)|^#?(\d+)$",
    re.ASCII | re.IGNORECASE,
)
_HINTED = re.compile(
    rf"{_TITLE}(\d+)[/-]\d{{4}}\b|(?<!\w)(?<!\w-)(?<!\d[./])({_WHOLE})",
    re.ASCII | re.IGNORECASE,
)
"""A number that may be an invoice's: one with a year after a title, or one that is no part of a date or an id."""
_NUMBER = re.compile(r"\d+", re.ASCII)


def references_in(payment: Payment) -> list[str]:
    """Return the references of the bank orders that a payment names."""
    return [*dict.fromkeys(reference.upper() for reference in _ORDER.findall(payment.purpose))]


def invoices_named_in(payment: Payment) -> list[int]:
    return _numbers_in(payment, _NAMED)


def _numbers_in(payment: Payment, pattern: re.Pattern[str]) -> list[int]:
    """Return the numbers that a pattern finds in a reference. Without a title, the customer's id is not among them."""
    found = pattern.findall(_ORDER.sub("", payment.purpose))
    texts = (titled or (bare if bare != payment.customer else "") for titled, bare in found)
    return [*dict.fromkeys(map(int, _NUMBER.findall(" ".join(texts))))]


def fits(order: BankOrder, payment: Payment) -> bool:
    """Return whether a payment without an order's reference has the order's amount and date."""
    if order.amount != payment.amount or payment.is_instalment or payment.returns or references_in(payment):
        return False
    # The last day ends an hour early, because the clocks may have changed.
    return 0 <= payment.paid_s - order.due_s < (BOOKING_DAYS + 1) * DAY_S - HOUR_S


def within_supply(payment: Payment, supplies: Sequence[Supply]) -> Payment:
    """Move an instalment from a time without supply to the last moment of supply before it, or else to the first."""
    if not payment.is_instalment:
        return payment
    if not supplies:
        return replace(payment, is_instalment=False)
    at_s = payment.period_s or payment.paid_s
    before_s = (min(at_s, supply.until_s - 1) for supply in supplies if supply.from_s <= at_s)
    return replace(payment, paid_s=max(before_s, default=min(supply.from_s for supply in supplies)))


def instalments_of(invoice: Invoice, payments: Iterable[Payment]) -> int:
    return sum(payment.amount for payment in payments if _is_instalment_of(invoice, payment))


def _is_instalment_of(invoice: Invoice, payment: Payment) -> bool:
    return payment.is_instalment and invoice.from_s <= payment.paid_s < invoice.until_s


@dataclass(slots=True)
class OpenItem:
    """The state of a period. `document` is its newest invoice or credit note. The customer owes positive amounts."""

    period: str
    document: Invoice | None = None
    paid: int = 0
    set_off: int = 0
    """The credit that it got from other items. It is negative if the item gave its credit to others."""
    pending: int = 0
    """The part for which the bank has an order."""

    @property
    def total(self) -> int:
        return 0 if self.document is None or self.document.cancels else self.document.total

    @property
    def open(self) -> int:
        return self.total - self.paid - self.set_off

    @property
    def due(self) -> int:
        return self.open - self.pending


class OpenItems:
    """The list of one customer. All `open` amounts, less `instalments`, add up to its account.

    Documents come in the order of their numbers, and payments oldest first, each `within_supply`. `deducted` has the
    credits that invoices have deducted.
    """

    def __init__(
        self,
        documents: Sequence[Invoice],
        payments: Sequence[Payment],
        orders: Sequence[BankOrder],
        deducted: Iterable[SetOff],
    ) -> None:
        self.items = {NO_PERIOD: OpenItem(NO_PERIOD)}
        self.instalments = 0
        """The instalments of periods that have no invoice yet. They settle no other debt, and are not paid back."""
        self.set_offs: list[SetOff] = []
        """The uses of credit that no invoice and no order has fixed yet."""
        self._documents = documents
        self._by_number = {document.number: document for document in documents if document.number}
        self._orders = {order.reference: order for order in orders}
        self._unnamed: list[Payment] = []
        for document in documents:
            self._item(document.month).document = document
        named = {(name, payment.amount > 0) for payment in payments for name in references_in(payment)}
        self.pending = [order for order in orders if (order.reference, order.amount > 0) not in named]
        self._book(payments)
        for part in (part for order in self.pending for part in order.parts):
            self._item(part.period).pending += part.amount
        fixed = [*deducted, *(set_off for order in orders for set_off in order.set_offs)]
        for set_off in fixed:
            self._apply(set_off)
        self._use_credits(fixed)

    @property
    def due(self) -> int:
        return sum(item.due for item in self.items.values())

    def deduct(self, invoice: Invoice, replaced: Invoice | None) -> tuple[int, tuple[SetOff, ...]]:
        """Return what the newest invoice in the list states as paid, and the credits that it uses up.

        Credit that is left after all debts also moves to this invoice, except for advances from after its period.
        """
        item = self.items[invoice.month]
        if item.due >= 0 and item.total > 0:
            later = sum(payment.amount for payment in self._unnamed if payment.paid_s >= invoice.until_s)
            for_replaced = replaced.total - item.total if replaced else 0
            self._draw(item, max(-self.due - max(later, 0), for_replaced), self._credits())
        given = sum(set_off.amount for set_off in self.set_offs if set_off.source == item.period)
        taken = tuple(set_off for set_off in self.set_offs if set_off.target == item.period)
        return item.total - item.due + given, taken

    def _item(self, period: str) -> OpenItem:
        return self.items.setdefault(period, OpenItem(period))

    def _book(self, payments: Sequence[Payment]) -> None:
        reversible: dict[int, Sequence[Part]] = {}
        """By amount, the parts that a later row without a name takes back or pays out."""
        for document in self._by_number.values():
            if document.due < 0 and not document.cancels:
                reversible[-document.due] = [Part(document.month, -document.due)]
        booked: dict[str, tuple[Payment, list[Part]]] = {}
        for payment in payments:
            if payment.returns in booked and not payment.is_instalment:
                original, paid = booked[payment.returns]
                self._reopen(original, paid, payment.amount)
                if reversible.get(original.amount) is paid:
                    del reversible[original.amount]
                continue
            parts = self._named_parts(payment)
            if parts is None and payment.amount < 0 and -payment.amount in reversible:
                parts = [Part(part.period, -part.amount) for part in reversible.pop(-payment.amount)]
            if parts is None:
                self._unnamed.append(payment)
                parts = [Part(NO_PERIOD, payment.amount)]
            if payment.amount > 0 and not payment.is_instalment:
                reversible[payment.amount] = parts
            if parts:
                booked[payment.name] = payment, parts
            for part in parts:
                self._item(part.period).paid += part.amount

    def _reopen(self, original: Payment, paid: list[Part], amount: int) -> None:
        """Take a returned amount from a payment's parts, the last one first. `paid` keeps the rest of each part."""
        if original in self._unnamed:
            self._unnamed.append(replace(original, amount=amount))
        is_whole = amount == -sum(part.amount for part in paid)
        for place, part in reversed([*enumerate(paid)]):
            share = -part.amount if is_whole else sorted((0, amount, -part.amount))[1]
            taken = share if place else amount
            paid[place] = Part(part.period, part.amount + taken)
            self._item(part.period).paid += taken
            amount -= taken

    def _named_parts(self, payment: Payment) -> list[Part] | None:
        """Return how a payment is divided among periods, or None if nothing tells."""
        orders = [self._orders[name] for name in references_in(payment) if name in self._orders]
        if payment.is_instalment and not orders:
            for item in self.items.values():
                if item.document and not item.document.cancels and _is_instalment_of(item.document, payment):
                    return [Part(item.period, payment.amount)]
            self.instalments += payment.amount
            return []
        parts = self._invoice_parts(payment, self._invoices_in(payment, _NAMED))
        for order in () if orders else self.pending:
            if fits(order, payment) and {part.period for part in parts} <= {part.period for part in order.parts}:
                self.pending.remove(order)
                orders = [order]
                break
        if orders:
            parts = [
                Part(part.period, part.amount if (order.amount > 0) == (payment.amount > 0) else -part.amount)
                for order in orders
                for part in order.parts
            ]
        if not parts:
            hinted = [invoice for invoice in self._invoices_in(payment, _HINTED) if invoice.due == payment.amount]
            parts = self._invoice_parts(payment, hinted)
        if not parts:
            return None
        return [*parts, Part(parts[-1].period, payment.amount - sum(part.amount for part in parts))]

    def _invoices_in(self, payment: Payment, pattern: re.Pattern[str]) -> list[Invoice]:
        invoices = (self._by_number.get(number) for number in _numbers_in(payment, pattern))
        return [invoice for invoice in invoices if invoice and (payment.target or payment.paid_s >= invoice.from_s)]

    def _invoice_parts(self, payment: Payment, invoices: Sequence[Invoice]) -> list[Part]:
        """Give each invoice in turn what it still asks for."""
        parts = []
        left = payment.amount
        for invoice in invoices:
            asked = sorted((0, invoice.due, self.items[invoice.month].open))[1]
            parts.append(Part(invoice.month, sorted((0, left, asked))[1]))
            left -= parts[-1].amount
        return parts

    def _use_credits(self, fixed: Sequence[SetOff]) -> None:
        credits = self._credits()
        loose = self.items[NO_PERIOD]
        self._draw(loose, loose.due, credits)
        # If money is gone that an invoice has deducted, that invoice is open again.
        for set_off in reversed(fixed):
            if set_off.source == NO_PERIOD and (amount := min(loose.due, set_off.amount)) > 0:
                self._apply(SetOff(set_off.target, NO_PERIOD, amount))
        # A replaced invoice keeps its age. Only what a replacement adds is a new debt.
        for document in self._documents:
            item = self.items[document.month]
            if not document.cancels:
                self._draw(item, item.due - max(0, item.total - document.total), credits)
        for item in self.items.values():
            self._draw(item, item.due, credits)

    def _credits(self) -> deque[OpenItem]:
        return deque(item for item in self.items.values() if item.due < 0)

    def _draw(self, item: OpenItem, wanted: int, credits: deque[OpenItem]) -> None:
        """Give an item up to `wanted` from the oldest credits."""
        while wanted > 0 and credits:
            set_off = SetOff(credits[0].period, item.period, min(wanted, -credits[0].due))
            self.set_offs.append(set_off)
            self._apply(set_off)
            wanted -= set_off.amount
            if not credits[0].due:
                credits.popleft()

    def _apply(self, set_off: SetOff) -> None:
        self._item(set_off.source).set_off -= set_off.amount
        self._item(set_off.target).set_off += set_off.amount

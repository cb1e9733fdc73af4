"""Makes the chain's payments match `payments.csv`. An edited row corrects its payment, and never counts twice."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import batched
from operator import attrgetter
from pathlib import Path

from coordinator.extensions.retail.module import ADD_PAYMENTS, AT_ONCE, CORRECT_PAYMENTS, Payments
from coordinator.extensions.retail.open_items import invoices_named_in, references_in
from coordinator.extensions.retail.records import Payment
from gridaccord.audit.verify import money
from gridaccord.retail import codes
from gridaccord.retail.invoices.customers import PAYMENTS, is_payment_name, read_addresses, read_payments
from gridaccord.retail.invoices.gaps import local_text
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.invoices.payment_targets import Targets, payment_error
from gridaccord.retail.invoices.tariffs import TARIFFS, TariffFile
from gridaccord_base.diagnostics import Code, Diagnostic
from gridaccord_base.grouping import grouped
from gridaccord_base.json_text import json_text
from topology.validation import counted


async def record_payments(folder: Path, ledger: Ledger, tariffs: TariffFile) -> list[Diagnostic]:
    """Send the new and the corrected payments, and return warnings. Raises GridAccordError."""
    books = ledger.books
    recorded = {_key(payment): payment for payment in books.payments(ledger.supplier)}
    customers = {*read_addresses(folder), *(customer for customer, _ in recorded)}
    listed, warnings = read_payments(
        folder, tariffs.time_zone, lambda name: name in customers or bool(books.invoices(ledger.supplier, name))
    )
    listed, of_ids = _without_unclear_ids(listed, recorded)
    listed = _named(listed, recorded.values(), tariffs.time_zone)
    unlisted = {key: recorded[key] for key in sorted(recorded.keys() - {*map(_key, listed)})}
    renamed = [*_renamed([*unlisted.values()], [row for row in listed if _key(row) not in recorded])]
    for old, _ in renamed:
        del unlisted[_key(old)]
    wanted, of_targets = _with_targets(listed, unlisted.values(), ledger, tariffs)
    new = [row for key, row in wanted.items() if row.amount and key not in recorded]
    changed = [row for key, row in wanted.items() if recorded.get(key, row) != row]
    for row in changed:
        if row.amount and row.paid_s != recorded[_key(row)].paid_s:
            remedy = "give this row a new reference or `id`. If the recorded one is wrong, list it with the amount 0"
            raise payment_error(row, "is recorded with another date", remedy)
        warnings.append(_correction(row))
    replacements: list[Payment] = []
    for old, row in renamed:
        replacements += replace(old, amount=0), *([wanted[_key(row)]] if row.amount else ())
        if row.amount != old.amount:
            warnings.append(_correction(row))
            continue
        change = f"{PAYMENTS}: {_text(row)} replaces {_text(old)}, of the same date and amount"
        warnings.append(codes.PAYMENT_CORRECTED(change, (row.customer, old.customer), "if both count, list both"))
    for kind, payments in ((CORRECT_PAYMENTS, [*replacements, *changed]), (ADD_PAYMENTS, new)):
        for part in batched(payments, AT_ONCE):
            await ledger.submit([(kind, Payments(part).encode())])
    if unlisted:
        problem = "recorded [payment is|payments are] missing from the file, but still [counts|count]"
        still = counted(problem, list(map(_text, unlisted.values())))
        payers = [customer for customer, _ in unlisted]
        warnings.append(codes.UNLISTED_PAYMENTS(f"{PAYMENTS}: {still}", payers, codes.UNLISTED_PAYMENTS.remedy))
    counting = books.payments(ledger.supplier)
    doubts = *of_ids, *of_targets, *_unlike_their_orders(counting, ledger), *_for_other_customers(counting, ledger)
    return [*warnings, *unconfirmed(doubts, tariffs)]


def _correction(row: Payment) -> Diagnostic:
    change = f"{PAYMENTS}: {_text(row)} is {'corrected' if row.amount else 'taken back'}"
    return codes.PAYMENT_CORRECTED(change, row.customer)


def _without_unclear_ids(
    rows: Sequence[Payment], recorded: Mapping[tuple[str, str], Payment]
) -> tuple[list[Payment], list[Diagnostic]]:
    """Clear and report each id that does not name one payment. People also use this column for notes."""
    counts = Counter(map(_key, rows))

    def is_unclear(row: Payment) -> bool:
        old = recorded.get(_key(row), row)
        is_of_other = old.reference != row.reference and old.paid_s != row.paid_s
        return bool(row.id) and (counts[_key(row)] > 1 or is_of_other or not is_payment_name(row.id))

    remedy = "give each payment a short id of its own"
    unclear = [(row, "does not name just one payment", remedy) for row in rows if is_unclear(row)]
    return [replace(row, id="") if is_unclear(row) else row for row in rows], _unused_cells("id", unclear)


def _unused_cells(column: str, unclear: Sequence[tuple[Payment, str, str]]) -> list[Diagnostic]:
    """Return one doubt for a column, with the problem and the remedy of its first unclear row."""
    if not unclear:
        return []
    first, problem, remedy = unclear[0]
    cell = first.id if column == "id" else first.target
    rows = counted(
        "[row is|rows are] booked without it", [f"{row.reference!r} of {row.customer}" for row, _, _ in unclear]
    )
    customers = sorted({row.customer for row, _, _ in unclear})
    message = f"{PAYMENTS}: {cell[:60]!r} in the column `{column}` {problem}; {rows}"
    return [codes.PAYMENT_CELL_UNUSED(message, customers, f"{remedy}. If the column is for people, name it `note`")]


def _named(rows: Sequence[Payment], recorded: Collection[Payment], zone: str) -> list[Payment]:
    """Give each row without an id the name of its recorded payment. If its text repeats, its date tells it apart."""

    def dated_id(payment: Payment) -> str:
        return f"{payment.reference} ({local_text(payment.paid_s, zone)})"

    def text(payment: Payment) -> tuple[str, str]:
        return payment.customer, payment.reference

    counts = Counter(map(text, rows))
    listed = {(text(row), row.paid_s) for row in rows}
    ids = {(text(old), old.paid_s): old.id for old in recorded if not old.id or old.id == dated_id(old)}
    # A row that gets one of these ids is refused later, since it may be that payment with an edited date.
    ids_without_row = {key[0]: old_id for key, old_id in ids.items() if key not in listed}
    named: dict[tuple[str, str], Payment] = {}
    for row in rows:
        repeats = counts[text(row)] > 1
        if row.id:
            own_id = row.id
        elif (text(row), row.paid_s) in ids:
            own_id = ids[text(row), row.paid_s]
        elif row.amount and text(row) in ids_without_row:
            own_id = ids_without_row.pop(text(row))
        else:
            own_id = dated_id(row) if repeats else ""
        payment = replace(row, id=own_id)
        if named.setdefault(_key(payment), payment) is not payment:
            raise payment_error(payment, "names two rows", "give each its own `id`")
    return [*named.values()]


def _with_targets(
    rows: Sequence[Payment], unlisted: Iterable[Payment], ledger: Ledger, tariffs: TariffFile
) -> tuple[dict[tuple[str, str], Payment], list[Diagnostic]]:
    others = grouped((old.customer, old) for old in unlisted)
    payments: list[Payment] = []
    unclear: list[tuple[Payment, str, str]] = []
    doubts = []
    for customer, own in grouped((row.customer, row) for row in rows).items():
        targets = Targets(ledger, tariffs, customer, others.get(customer, []))
        payments += targets.resolve(own)
        unclear += targets.unclear
        for row in targets.stray_returns:
            problem = f"{_text(row)} fits no earlier instalment, so it counts for the period of its own date"
            doubts.append(payment_doubt(codes.RETURN_WITHOUT_PAYMENT, customer, row.reference, problem))
    return {_key(payment): payment for payment in payments}, [*_unused_cells("for", unclear), *doubts]


def payment_subject(customer: str, reference: str) -> str:
    return f"{customer}/{reference}"


def payment_doubt(code: Code, customer: str, reference: str, problem: str, remedy: str = "") -> Diagnostic:
    """Return a doubt about a payment or its order. It lasts for good, so its remedy also says how to accept it."""
    subject = payment_subject(customer, reference)
    entry = json_text(f"{code.name}:{subject}", ensure_ascii=False)
    confirm = f"If it is right, add {entry} to `accept` in {TARIFFS}"
    return code(f"{PAYMENTS}: {problem}", subject, f"{remedy or code.remedy}. {confirm}")


def unconfirmed(doubts: Iterable[Diagnostic], tariffs: TariffFile) -> list[Diagnostic]:
    """Leave out the doubts about payments that the folder accepts. They would otherwise show in every later month."""
    return [doubt for doubt in doubts if not tariffs.strictness.accepts(doubt)]


def _unlike_their_orders(rows: Sequence[Payment], ledger: Ledger) -> Iterator[Diagnostic]:
    """Warn of rows that name bank orders but have another amount, as when a returned debit includes a fee."""
    for row in rows:
        if row.amount and (names := references_in(row)):
            orders = ledger.books.orders(ledger.supplier, row.customer)
            ordered = abs(sum(order.amount for order in orders if order.reference in names))
            if ordered not in (0, abs(row.amount)):
                problem = f"{_text(row)} has {money(abs(row.amount), 'EUR')}, but its order has {money(ordered, 'EUR')}"
                remedy = "the customer's account gets the difference, so omit a bank's fee"
                yield payment_doubt(codes.PAYMENT_UNLIKE_ORDER, row.customer, row.reference, problem, remedy)


def _for_other_customers(rows: Sequence[Payment], ledger: Ledger) -> Iterator[Diagnostic]:
    """Warn of rows that have the number and the amount of another customer's invoice."""
    books = ledger.books
    strays = [
        (row, number)
        for row in rows
        if not row.is_instalment
        for number in invoices_named_in(row)
        if number <= books.last_number(ledger.supplier) and not books.invoice(ledger.supplier, row.customer, number)
    ]
    invoices = {invoice.number: invoice for invoice in books.invoices(ledger.supplier)} if strays else {}
    for row, number in strays:
        if (invoice := invoices.get(number)) and invoice.due == row.amount:
            problem = f"{_text(row)} fits an invoice of {invoice.customer}, but counts for {row.customer}"
            remedy = "if it pays that invoice, correct its customer"
            yield payment_doubt(codes.PAYMENT_OF_OTHER_CUSTOMER, row.customer, row.reference, problem, remedy)


def _renamed(unlisted: Sequence[Payment], new: Sequence[Payment]) -> Iterator[tuple[Payment, Payment]]:
    """Pair recorded payments with the new rows that differ only in their name, or else only in their customer.

    A row that gains or loses its id may also have a corrected amount.
    """
    paired: set[Payment] = set()
    for same in (("customer", "amount"), ("reference", "amount"), ("customer", "reference")):
        features = attrgetter("paid_s", *same)
        candidates = grouped((features(old), old) for old in unlisted if old not in paired)
        for row in new:
            twins = candidates.get(features(row))
            if row not in paired and twins and ("amount" in same or not (row.id and twins[-1].id)):
                paired |= {twins[-1], row}
                yield twins.pop(), row


def _key(payment: Payment) -> tuple[str, str]:
    return payment.customer, payment.name


def _text(payment: Payment) -> str:
    return f"{payment.name!r} of {payment.customer}"

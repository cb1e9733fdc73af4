"""All steps from the invoices that are new since the last batch to the next batch in the outbox."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

from coordinator.economy.supply.records import Invoice, Payment
from gridaccord.billing.documents.accounting import payments_table
from gridaccord.billing.documents.language import Languages
from gridaccord.billing.documents.outbox import JOURNAL, Batch, Order, Outbox
from gridaccord.billing.documents.writing import file_safe, write_documents
from gridaccord.billing.invoices.customers import CUSTOMERS, PAYMENTS, Address, read_addresses
from gridaccord.billing.invoices.ledger import RESTORED, InvoiceError, Ledger
from gridaccord.billing.invoices.pages import checked_email, checked_iban, checked_mandate
from gridaccord.billing.invoices.tariffs import TARIFFS, TariffFile
from gridaccord.billing.sending.bank import bank_file
from gridaccord.billing.sending.mail import Letter
from gridaccord.billing.sending.orders import (
    BOOKING_DAYS,
    CENT,
    asked_by,
    batch_of,
    booked_twice,
    pending,
    reference_of,
    references_in,
    sure_balance,
    within,
)
from gridaccord.ledgers.verify import money

_LEAD_DAYS = 4
"""A direct debit must be at the bank a working day before its date, also over a weekend."""


class Sender:
    """Writes the next batch of a folder. All methods raise GridAccordError, and then leave the journal as it was."""

    def __init__(self, folder: Path, ledger: Ledger, settings: TariffFile, warnings: list[str]) -> None:
        self.outbox = Outbox(folder)
        self._folder = folder
        self._ledger = ledger
        self._settings = settings
        self._warnings = warnings
        self._addresses = read_addresses(folder)
        self._to_repeat = Counter[str]()
        self._zone = ZoneInfo(settings.time_zone)
        self._today = datetime.now(self._zone).date()

    def pending_orders(self) -> dict[str, list[Order]]:
        """Return the pending orders of each customer."""
        return {customer: pending(orders, payments, self._zone) for customer, orders, payments in self._histories()}

    def _histories(self) -> Iterator[tuple[str, list[Order], list[Payment]]]:
        of_customer = defaultdict[str, list[Order]](list)
        for order in self.outbox.orders:
            of_customer[order.customer].append(order)
        for customer, orders in of_customer.items():
            yield customer, orders, self._ledger.books.payments(self._ledger.supplier, customer)

    def cancel(self, names: Collection[str]) -> list[Order]:
        """Take back single orders or whole files. `write` makes this last, and replaces the files."""
        waiting = self.pending_orders()
        cancelled = []
        for name in names:
            orders = [order for order in self.outbox.orders if Path(name).name in (order.reference, order.file)]
            if not orders:
                raise InvoiceError(f"--cancel: {name[:60]!r} is not known; give an order's reference, or its XML file")
            for order in (order for order in orders if not order.is_cancelled):
                if order not in waiting[order.customer]:
                    remedy = f"if the money came back, add a row with the opposite amount to {PAYMENTS}"
                    raise InvoiceError(f"--cancel: {order.reference} is booked as paid; {remedy}")
                order.is_cancelled = True
                cancelled.append(order)
                if name != order.reference:
                    self._to_repeat[order.customer] += order.amount
        return cancelled

    async def write(self, since: int | None, whole_balance: bool, progress: Callable[[str], None]) -> Batch | None:
        """Write the next batch. Return None if nothing is new."""
        if interrupted := self.outbox.interrupted():
            self.outbox.save()
            self._warnings.append("this batch is that of an interrupted run; run the command again for anything newer")
            return interrupted
        number = self._next_number(may_skip=since is not None and not whole_balance)
        invoices = self._new_invoices(since)
        of_customer = defaultdict[str, list[Invoice]](list)
        for invoice in invoices:
            of_customer[invoice.customer].append(invoice)
        orders = self._orders(number, of_customer, whole_balance)
        if not invoices and not orders:
            self.outbox.save()
            return None
        if since is None and (self._folder / RESTORED).exists():
            raise InvoiceError(
                "this folder is from a backup, so the money of later batches could be ordered twice; add their"
                f" orders to {PAYMENTS}, and give --since with the first invoice whose period was not sent"
                + ("" if invoices else ", or with the last invoice")
            )
        customers = sorted({*of_customer, *orders})
        for customer in customers:
            self._check(customer, orders.get(customer))
        self._check_mandates(orders)
        self._check_changed_ids(invoices, orders)
        pages = await write_documents(self._folder, self._ledger, invoices, self._warnings, progress)
        languages = Languages(self._folder, self._settings.pages, self._warnings)
        letters = {}
        for customer in customers:
            address = self._addresses.get(customer, Address("", ""))
            written = [pages[invoice.number] for invoice in of_customer[customer] if invoice.number in pages]
            files = [file for page in written for file in (page.with_suffix(".pdf"), page) if file.exists()]
            if files or customer in orders:
                say = languages.of(address)
                letters[customer] = Letter(
                    address, say, of_customer[customer], files, orders.get(customer), customer in self._to_repeat
                )
        last_number = self._ledger.books.last_number(self._ledger.supplier)
        batch = Batch(number=number, last_number=last_number, orders=[*orders.values()], files={})
        progress("writing the e-mails and the files for the bank")
        self.outbox.add(batch, self._files(batch, letters))
        (self._folder / RESTORED).unlink(missing_ok=True)
        return batch

    def _next_number(self, *, may_skip: bool) -> int:
        """Return the number of the next batch. Folders and payments may show batches that the journal has lost."""
        last = max((batch.number for batch in self.outbox.batches), default=0)
        payments = self._ledger.books.payments(self._ledger.supplier)
        booked = (batch_of(reference) for payment in payments for reference in references_in(payment))
        seen = max([last, *booked, *self.outbox.numbers_on_disk()])
        if seen > last and not may_skip:
            raise InvoiceError(
                f"the outbox or a payment names batch {seen}, which {JOURNAL} lacks, so money could be collected twice;"
                f" restore the newest {JOURNAL}, or give --since with the first invoice that was not sent"
            )
        return seen + 1

    def _new_invoices(self, since: int | None) -> list[Invoice]:
        invoices = self._ledger.books.invoices(self._ledger.supplier)
        done = self.outbox.batches[-1].last_number if self.outbox.batches else 0
        last = self._ledger.books.last_number(self._ledger.supplier)
        if since is not None and since > last:
            raise InvoiceError(f"--since: the last invoice is {last}; give the number of the first one to send")
        if done > last:
            raise InvoiceError(f"{JOURNAL} has invoice {done}, which the ledger lacks; restore the newest ledger")
        if since is None and not done and len({invoice.month for invoice in invoices}) > 1:
            raise InvoiceError(
                "this is the folder's first batch, and earlier months may have been sent and collected in another"
                " way; give --since with the number of the first invoice to send"
            )
        return [invoice for invoice in invoices if invoice.number > done and invoice.number >= (since or 0)]

    def _orders(self, number: int, invoices: Mapping[str, Sequence[Invoice]], whole_balance: bool) -> dict[str, Order]:
        waiting = self.pending_orders()
        self._warnings += [
            f"{PAYMENTS}: two payments of {customer} fit the order {order.reference};"
            " if they are the same, give one the amount 0"
            for customer, earlier, payments in self._histories()
            for order in booked_twice(earlier, payments, self._zone)
        ]
        orders: dict[str, Order] = {}
        for customer, address in sorted(self._addresses.items()):
            owed = self._ledger.books.account(self._ledger.supplier, customer).owed
            self._warn_of_pending(waiting.get(customer, []), owed)
            balance = sure_balance(owed, waiting.get(customer, []))
            if not (address.mandate if balance > 0 else address.iban):
                continue
            if self._settings.currency != "EUR":
                self._warnings.append(f"no files for the bank are written: SEPA has no {self._settings.currency}")
                return {}
            asked = asked_by(invoices.get(customer, ())) + self._to_repeat[customer]
            amount = within(balance, balance if whole_balance else asked)
            if abs(rest := balance - amount) >= CENT:
                self._warnings.append(
                    f"{customer} {'owes' if rest > 0 else 'is owed'} {money(abs(rest), 'EUR')} apart from new invoices;"
                    f" if {PAYMENTS} is complete, settle this with --whole-balance"
                )
            if amount:
                days = max(self._settings.pay_within_days, _LEAD_DAYS) if amount > 0 else 0
                orders[customer] = Order(
                    reference=reference_of(number, len(orders) + 1),
                    customer=customer,
                    amount=amount,
                    day=self._today + timedelta(days),
                    file=f"{'debits' if amount > 0 else 'transfers'}-{number:04}.xml",
                )
        return orders

    def _warn_of_pending(self, waiting: Sequence[Order], owed: int) -> None:
        left = owed - sum(order.amount for order in waiting)
        for order in waiting:
            subject = f"the order {order.reference} for {order.customer} ({money(order.amount, 'EUR')})"
            if (self._today - order.day).days > BOOKING_DAYS:
                self._warnings.append(
                    f"{subject} was due on {order.day}, but no payment fits; put its reference into its row in"
                    f" {PAYMENTS}, or give --cancel {order.reference} if the bank did not carry it out"
                )
            elif order is waiting[-1] and order.amount > 0 > left:
                self._warnings.append(
                    f"{subject} now takes {money(-left, 'EUR')} too much, which becomes a credit. If the bank does not"
                    f" have the file yet, give --cancel {order.file}"
                )

    def _check(self, customer: str, order: Order | None) -> None:
        """Check the details that a customer's e-mail and order need."""
        address = self._addresses.get(customer, Address("", ""))
        if address.email:
            self._require(customer, "an e-mail", {"email": checked_email}, ["email"])
        if order:
            self._require(customer, "the bank", {"name": str, "iban": checked_iban}, ["name", "iban", "bic"])
        if order and order.amount > 0:
            columns: dict[str, Callable[[str], str]] = {"mandate": checked_mandate, "mandate_date": self._past}
            self._require(customer, "a direct debit", columns, ["creditor_id"])

    def _check_mandates(self, orders: Mapping[str, Order]) -> None:
        """Refuse a debit under another person's mandate, as when a new tenant gets a copy of the old one's row."""
        holders = defaultdict[str, list[str]](list)
        for customer, address in self._addresses.items():
            holders[address.mandate].append(customer)
        for customer in (order.customer for order in orders.values() if order.amount > 0):
            address = self._addresses[customer]
            for other in holders[address.mandate]:
                if self._addresses[other].name != address.name:
                    raise InvoiceError(
                        f"{CUSTOMERS}: customers {customer} and {other} have different names, but the same mandate"
                        f" {address.mandate}; give each its own iban and mandate, or clear them"
                    )

    def _check_changed_ids(self, invoices: Sequence[Invoice], orders: Mapping[str, Order]) -> None:
        """Refuse an order for a period whose money stays on the account of an id that is no longer listed."""
        waiting = self.pending_orders()
        successors = {
            (invoice.month, line.meter): invoice.customer
            for invoice in invoices
            if invoice.customer in orders and not invoice.cancels
            for line in invoice.lines
            if line.meter
        }
        for note in (note for note in invoices if note.cancels and note.customer not in self._addresses):
            former = note.customer
            if not waiting.get(former) and not self._ledger.books.account(self._ledger.supplier, former).owed:
                continue
            for line in note.lines:
                if successor := successors.get((note.month, line.meter)):
                    raise InvoiceError(
                        f"{CUSTOMERS}: {successor} has replaced {former} in {note.month}, whose account is not settled,"
                        f" so money could be ordered twice; if they are one customer, restore the id {former} and"
                        f" invoice {note.month} again. Otherwise list {former} with `until` equal to `from`"
                    )

    def _past(self, day: str) -> str:
        if day > self._today.isoformat():
            raise ValueError("is in the future; give the day on which the mandate was signed")
        return day

    def _require(self, customer: str, use: str, columns: Mapping[str, Callable[[str], str]], keys: list[str]) -> None:
        if missing := [key for key in keys if not getattr(self._settings.supplier, key)]:
            raise InvoiceError(f"{TARIFFS}: {use} needs your {' and '.join(missing)}; add this under `supplier`")
        for column, check in columns.items():
            cell = str(getattr(self._addresses[customer], column) or "")
            if not cell:
                raise InvoiceError(f"{CUSTOMERS}: customer {customer} has no {column}, which {use} needs; add it")
            try:
                check(cell)
            except ValueError as error:
                raise InvoiceError(f"{CUSTOMERS}: customer {customer}: {column} {cell[:60]!r} {error}") from None

    def _files(self, batch: Batch, letters: Mapping[str, Letter]) -> Iterator[tuple[str, bytes]]:
        """Yield the files of a batch one by one, and note in it whom they name."""
        supplier = self._settings.supplier
        for place, (customer, letter) in enumerate(letters.items(), 1):
            stem = f"{place:05}-{file_safe(customer)}"
            if letter.address.email:
                files = {f"mail-{stem}.eml": letter.email(supplier)}
            else:
                best = {file.stem: file for file in reversed(letter.attachments)}
                files = {f"print-{file.name}": file.read_bytes() for file in best.values()}
                if letter.order:
                    files[f"print-notice-{stem}.txt"] = letter.text(supplier).encode()
            batch.files[customer] = [*files, letter.order.file] if letter.order else [*files]
            yield from files.items()
        purposes = {order.customer: letters[order.customer].subject for order in batch.orders}
        for file in sorted({order.file for order in batch.orders}):
            name = f"{self._ledger.genesis.chain_id.hex()[:12]}-{Path(file).stem}"
            orders = [order for order in batch.orders if order.file == file]
            yield file, bank_file(name, supplier, orders, self._addresses, purposes)
        if batch.orders:
            yield "expected-payments.csv", payments_table(batch.orders)

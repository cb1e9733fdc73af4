"""All steps from the invoices that are new since the last batch to the next batch in the outbox."""

from __future__ import annotations

import html
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import chain
from pathlib import Path
from zoneinfo import ZoneInfo

from coordinator.extensions.retail.books import Receivables
from coordinator.extensions.retail.open_items import BOOKING_DAYS, OpenItems, references_in
from coordinator.extensions.retail.records import Invoice
from gridaccord.audit.verify import SLOT, money
from gridaccord.retail import codes
from gridaccord.retail.documents.accounting import payments_table
from gridaccord.retail.documents.content import WE_COLLECT, Content, is_collected
from gridaccord.retail.documents.language import Languages
from gridaccord.retail.documents.links import Tokens
from gridaccord.retail.documents.ordered import bank_orders
from gridaccord.retail.documents.outbox import EXPECTED, JOURNAL, Batch, Order, Outbox
from gridaccord.retail.documents.page import invoice_page
from gridaccord.retail.documents.writing import Pages, Progress, file_safe, page_file, write_documents
from gridaccord.retail.invoices.customers import CUSTOMERS, PAYMENTS, Address, read_addresses
from gridaccord.retail.invoices.findings import Findings
from gridaccord.retail.invoices.ledger import RESTORED, InvoiceError, Ledger
from gridaccord.retail.invoices.month import customers_of
from gridaccord.retail.invoices.pages import checked_email, checked_mandate, checked_sepa_iban
from gridaccord.retail.invoices.payments import payment_doubt, unconfirmed
from gridaccord.retail.invoices.tariffs import TARIFFS, TariffFile
from gridaccord.retail.sending.bank import bank_file
from gridaccord.retail.sending.comparison import INVOICE_AGAIN, Comparison
from gridaccord.retail.sending.mail import Letter
from gridaccord.retail.sending.orders import (
    CENT,
    batch_of,
    booked_twice,
    due_parts,
    order_for,
    waits_for_debit,
    working_day,
)
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from gridaccord_base.verdicts import Strictness

_LEAD_DAYS = 4
"""A direct debit must be at the bank a working day before its date, also over a weekend."""


class Sender:
    """Writes the next batch of a folder. All methods raise GridAccordError, and then leave the journal as it was."""

    def __init__(
        self,
        folder: Path,
        ledger: Ledger,
        settings: TariffFile,
        warnings: list[Diagnostic],
        strictness: Strictness | None = None,
    ) -> None:
        self.outbox = Outbox(folder)
        self._folder = folder
        self._ledger = ledger
        self._settings = settings
        self._warnings = warnings
        self._strictness = strictness or Strictness()
        self._addresses = read_addresses(folder)
        self._to_repeat = defaultdict[str, set[str]](set)
        self._today = datetime.now(ZoneInfo(settings.time_zone)).date()
        self._receivables = Receivables(ledger.books, ledger.supplier)
        self._last_sent = max((batch.last_number for batch in self.outbox.batches), default=0)
        self._read_orders()

    def _read_orders(self) -> None:
        self._ordered = bank_orders(self.outbox, self._ledger, self._settings.time_zone)
        self._by_reference = {order.reference: order for order in self.outbox.orders}

    def _account(self, customer: str) -> OpenItems:
        return self._receivables.of(customer, self._ordered.get(customer, ()))

    def _pending(self, account: OpenItems) -> list[Order]:
        return [self._by_reference[order.reference] for order in account.pending]

    def pending_orders(self) -> dict[str, list[Order]]:
        """Return the pending orders of each customer."""
        return {customer: self._pending(self._account(customer)) for customer in self._ordered}

    def cancel(self, names: Collection[str]) -> list[Order]:
        """Take back single orders or whole files. `write` makes this last, and replaces the files."""
        waiting = self.pending_orders() if names else {}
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
                    self._to_repeat[order.customer].update(order.parts)
        self._read_orders()
        return cancelled

    async def write(self, since: int | None, whole_balance: bool, progress: Progress) -> Batch | None:
        """Write the next batch. Return None if nothing is new."""
        if interrupted := self.outbox.interrupted():
            self._check_doubts(self._invoices_in(interrupted), {order.customer: order for order in interrupted.orders})
            self.outbox.save()
            problem = "this batch comes from an interrupted run"
            self._warnings.append(
                codes.INTERRUPTED_BATCH(problem, interrupted.name, "run the command again for anything newer")
            )
            return interrupted
        number = self._next_number(may_skip=since is not None and not whole_balance)
        invoices = self._new_invoices(since)
        orders = self._orders(number, grouped((invoice.customer, invoice) for invoice in invoices), whole_balance)
        if not invoices and not orders:
            self._strictness.check(self._warnings)
            self.outbox.save()
            return None
        if since is None and (self._folder / RESTORED).exists():
            raise InvoiceError(
                "this folder is from a backup, so the money of later batches could be ordered twice; add their"
                f" orders to {PAYMENTS}, and give --since with the first invoice whose period was not sent"
                + ("" if invoices else ", or with the last invoice")
            )
        for customer, order in orders.items():
            self._check_order(customer, order)
        self._check_mandates(orders)
        self._check_changed_ids(invoices, orders)
        letters = await self._letters(invoices, orders, progress)
        last_number = self._ledger.books.last_number(self._ledger.supplier)
        first_number = invoices[0].number if invoices else last_number + 1
        batch = Batch(
            number=number, first_number=first_number, last_number=last_number, orders=[*orders.values()], files={}
        )
        progress("writing the e-mails and the files for the bank")
        self.outbox.add(batch, chain(self._letter_files(batch, letters), self._bank_files(batch, letters)))
        (self._folder / RESTORED).unlink(missing_ok=True)
        self._read_orders()
        return batch

    async def write_again(self, number: int, progress: Progress) -> Batch:
        """Write the e-mails of a batch again, with today's addresses and open amounts. This orders nothing."""
        batch = next((batch for batch in self.outbox.batches if batch.number == number), None)
        if batch is None:
            raise InvoiceError(f"--again: {JOURNAL} has no batch {number}; give the number in its folder's name")
        if self.outbox.interrupted():
            raise InvoiceError("--again: the last run was interrupted; first run the command without this option")
        invoices = self._invoices_in(batch)
        waiting = self.pending_orders()
        orders = {
            order.customer: order
            for order in batch.orders
            if order in waiting.get(order.customer, ()) and self._can_order(order.customer, order.amount)
        }
        for customer, order in orders.items():
            self._check_order(customer, order)
        letters = await self._letters(invoices, orders, progress)
        self.outbox.replace_letters(batch, self._letter_files(batch, letters))
        return batch

    def _invoices_in(self, batch: Batch) -> list[Invoice]:
        done = max((other.last_number for other in self.outbox.batches if other.number < batch.number), default=0)
        every = self._ledger.books.invoices(self._ledger.supplier)
        replaced_since = {note.cancels for note in every if note.number > batch.last_number}
        numbers = range(batch.first_number or done + 1, batch.last_number + 1)
        return [invoice for invoice in every if invoice.number in numbers and invoice.number not in replaced_since]

    async def _letters(
        self, invoices: Sequence[Invoice], orders: Mapping[str, Order], progress: Progress
    ) -> dict[str, Letter]:
        of_customer = grouped((invoice.customer, invoice) for invoice in invoices)
        addresses = {name: self._addresses.get(name, Address("", "")) for name in sorted({*of_customer, *orders})}
        for customer in (customer for customer, address in addresses.items() if address.email):
            self._require(customer, "an e-mail", {"email": checked_email}, ["email"])
        await self._check_up_to_date(invoices, orders, progress)
        self._check_doubts(invoices, orders)
        languages = Languages(self._folder, self._settings.pages, self._warnings)
        await self._drop_outdated_pages(invoices, progress)
        pages = await write_documents(self._folder, self._ledger, invoices, self._warnings, progress)
        letters = {}
        for customer, address in addresses.items():
            written = [pages[invoice.number] for invoice in of_customer.get(customer, []) if invoice.number in pages]
            files = [file for page in written for file in (page.with_suffix(".pdf"), page) if file.exists()]
            if files or customer in orders:
                letters[customer] = Letter(
                    address,
                    languages.of(address),
                    of_customer.get(customer, []),
                    files,
                    orders.get(customer),
                    customer in self._to_repeat,
                    self._account(customer),
                    self._settings.pay_within_days,
                )
        return letters

    async def _check_up_to_date(
        self, invoices: Sequence[Invoice], orders: Mapping[str, Order], progress: Progress
    ) -> None:
        """Refuse to send or to collect an invoice that the next run for its period would replace."""
        customers = customers_of(self._folder, self._ledger, self._settings)
        self._warnings += [
            warning
            for warning in customers.warnings
            if warning.code == codes.RIVAL_BANK_DETAILS.name and orders.keys() & warning.subjects
        ]
        chosen = _customers_by_period(invoices, orders)
        await Comparison(
            self._folder, self._ledger, self._settings, customers, chosen, self._strictness, self._warnings
        ).check({invoice.month for invoice in invoices if invoice.number > self._last_sent}, progress)

    def _check_doubts(self, invoices: Sequence[Invoice], orders: Mapping[str, Order]) -> None:
        """Add the stored doubts of the invoices, and check all. A doubt that `invoice` has accepted stays accepted."""
        unaccepted = list(self._warnings)
        for period, customers in sorted(_customers_by_period(invoices, orders).items()):
            reviews, uncovered = Findings.of(self._folder, period).reviews_of(customers)
            for review in reviews:
                # Payments and bank details may have been corrected since, and this command checks them itself.
                stored = [doubt for doubt in review.diagnostics if {*doubt.affects} - {"balances", "payments"}]
                self._warnings += [doubt.at(period) for doubt in stored]
                accepted = set(review.accepted)
                unaccepted = [warning for warning in unaccepted if warning not in accepted]
                unaccepted += [doubt.at(period) for doubt in stored if doubt not in accepted]
            if uncovered and self._strictness.strict and any(invoice.month == period for invoice in invoices):
                problem = f"the folder has no diagnostics for the invoices of {period}"
                self._warnings.append(codes.INVOICES_UNCHECKED(problem, period, f"{INVOICE_AGAIN} {period}"))
                unaccepted.append(self._warnings[-1])
        self._strictness.check(dict.fromkeys(unaccepted))

    async def _drop_outdated_pages(self, invoices: Sequence[Invoice], progress: Progress) -> None:
        """Have pages written again that would read differently today. A sent page stays, unless its mandate changed."""
        pages = Pages(self._folder, self._settings, self._warnings)
        tokens = await Tokens(self._folder, self._ledger).current(invoice.customer for invoice in invoices)
        for invoice in invoices:
            page = page_file(self._folder, invoice)
            if not page.exists():
                continue
            printed = page.read_text("utf-8")
            content = pages.content(invoice, tokens.get(invoice.customer, ""))
            words = max(SLOT.split(content.say.words.get(WE_COLLECT, WE_COLLECT)), key=len)
            has_debit = words in html.unescape(printed.partition('class="due"')[2].partition("</section")[0])
            if has_debit != is_collected(invoice, self._addresses.get(invoice.customer, Address("", ""))):
                change, request = ("lost its", "asks for a transfer") if has_debit else ("a new", "announces a debit")
                message = f"{invoice.customer} has {change} mandate, so invoice {invoice.number} now {request}"
                self._warnings.append(codes.MANDATE_CHANGED(message, invoice.customer))
            elif (
                invoice.number <= self._last_sent or invoice.customer not in self._addresses or _shows(printed, content)
            ):
                continue
            progress(f"printing {page.name} again, with today's names and texts")
            page.with_suffix(".pdf").unlink(missing_ok=True)
            page.unlink()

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
        for customer, earlier in self._ordered.items():
            for order in booked_twice(earlier, self._ledger.books.payments(self._ledger.supplier, customer)):
                problem = f"two payments of {customer} fit the order {order.reference}"
                doubt = payment_doubt(codes.PAYMENT_BOOKED_TWICE, customer, order.reference, problem)
                self._warnings += unconfirmed([doubt], self._settings)
        debit_day = self._today + timedelta(max(self._settings.pay_within_days, _LEAD_DAYS))
        debit_day = max(working_day(debit_day), working_day(self._today, 1))
        transfer_day = working_day(self._today)
        orders: dict[str, Order] = {}
        for customer in sorted(self._addresses):
            account = self._account(customer)
            self._warn_of_pending(account)
            if not account.due or not self._can_order(customer, account.due):
                continue
            if self._settings.currency != "EUR":
                problem = f"no files for the bank are written, because SEPA has no {self._settings.currency}"
                self._warnings.append(codes.CURRENCY_WITHOUT_SEPA(problem, self._settings.currency))
                return {}
            periods = {invoice.month for invoice in invoices.get(customer, ())} | self._to_repeat.get(customer, set())
            parts = due_parts(account, account.items if whole_balance else periods)
            amount = sum(parts.values())
            if waits_for_debit(account, amount or account.due):
                continue
            if abs(rest := account.due - amount) >= CENT:
                balance = f"{customer} {'owes' if rest > 0 else 'is owed'} {money(abs(rest), 'EUR')}"
                remedy = f"if {PAYMENTS} is complete, settle this with --whole-balance"
                self._warnings.append(codes.OLDER_BALANCE(f"{balance} apart from new invoices", customer, remedy))
            if amount:
                day = debit_day if amount > 0 else transfer_day
                orders[customer] = order_for(customer, account, parts, number, len(orders) + 1, day)
                self._warn_of_replacements(orders[customer], invoices.get(customer, ()), account)
        return orders

    def _can_order(self, customer: str, amount: int) -> bool:
        address = self._addresses.get(customer, Address("", ""))
        return bool(address.mandate if amount > 0 else address.iban)

    def _warn_of_replacements(self, order: Order, documents: Sequence[Invoice], account: OpenItems) -> None:
        """Warn if a replacement is ordered in full, although the old invoice may have been settled in another way."""
        ordered = {part.period for earlier in self._ordered.get(order.customer, ()) for part in earlier.parts}
        numbers = {document.number for document in documents}
        for invoice in (document for document in documents if document.replaces and document.replaces not in numbers):
            if invoice.month in order.parts.keys() - ordered and account.items[invoice.month].due == invoice.total:
                cause = f"invoice {invoice.replaces} has no payment"
                problem = f"{order.reference} has all of invoice {invoice.number}, because {cause}"
                remedy = f"if it was settled, add that to {PAYMENTS}, and give --cancel {order.file} if that is written"
                self._warnings.append(codes.REPLACEMENT_ORDERED_IN_FULL(problem, order.customer, remedy))

    def _warn_of_pending(self, account: OpenItems) -> None:
        waiting = self._pending(account)
        for order in waiting:
            subject = f"the order {order.reference} for {order.customer} ({money(order.amount, 'EUR')})"
            remedy = f"if the bank does not have the file yet, give --cancel {order.file}"
            if (self._today - order.day).days > BOOKING_DAYS:
                problem = f"{subject} was due on {order.day}, but no payment fits"
                cancel = f"give --cancel {order.reference} if the bank did not carry it out"
                remedy = f"put its reference into its row in {PAYMENTS}, or {cancel}"
                self._warnings.append(codes.ORDER_OVERDUE(problem, order.reference, remedy))
            elif order.amount > 0 and not self._can_order(order.customer, order.amount):
                problem = f"{subject} has no mandate any more"
                self._warnings.append(codes.ORDER_WITHOUT_MANDATE(problem, order.reference, remedy))
            elif order is waiting[-1] and order.amount > 0 > account.due:
                excess = money(-account.due, "EUR")
                problem = f"{subject} now takes {excess} too much, which becomes a credit"
                self._warnings.append(codes.ORDER_TOO_HIGH(problem, order.reference, remedy))

    def _check_order(self, customer: str, order: Order) -> None:
        self._require(customer, "the bank", {"name": str, "iban": checked_sepa_iban}, ["name", "iban", "bic"])
        if order.amount > 0:
            columns: dict[str, Callable[[str], str]] = {"mandate": checked_mandate, "mandate_date": self._past}
            self._require(customer, "a direct debit", columns, ["creditor_id"])

    def _check_mandates(self, orders: Mapping[str, Order]) -> None:
        """Refuse a debit under another person's mandate, as when a new tenant gets a copy of the old one's row."""
        holders = grouped((address.mandate, customer) for customer, address in self._addresses.items())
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
        successors = {
            (invoice.month, line.meter): invoice.customer
            for invoice in invoices
            if invoice.customer in orders and not invoice.cancels
            for line in invoice.lines
            if line.meter
        }
        for note in (note for note in invoices if note.cancels and note.customer not in self._addresses):
            former = note.customer
            if not self._account(former).pending and not self._ledger.books.account(self._ledger.supplier, former).owed:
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

    def _letter_files(self, batch: Batch, letters: Mapping[str, Letter]) -> Iterator[tuple[str, bytes]]:
        """Yield the e-mails and the files to print one by one, and note in it whom they name."""
        supplier = self._settings.supplier
        for place, (customer, letter) in enumerate(letters.items(), 1):
            stem = f"{place:05}-{file_safe(customer)}"
            if letter.address.email:
                files = {f"mail-{stem}.eml": letter.email(supplier)}
            else:
                best = {file.stem: file for file in reversed(letter.attachments)}
                files = {f"print-{file.name}": file.read_bytes() for file in best.values()}
                if letter.order or letter.changed_items:
                    files[f"print-notice-{stem}.txt"] = letter.text(supplier).encode()
            batch.files[customer] = sorted(
                {*batch.files.get(customer, ()), *files, *([letter.order.file] if letter.order else ())}
            )
            yield from files.items()

    def _bank_files(self, batch: Batch, letters: Mapping[str, Letter]) -> Iterator[tuple[str, bytes]]:
        supplier = self._settings.supplier
        purposes = {order.customer: letters[order.customer].purpose for order in batch.orders}
        for file in sorted({order.file for order in batch.orders}):
            name = f"{self._ledger.genesis.chain_id.hex()[:12]}-{Path(file).stem}"
            orders = [order for order in batch.orders if order.file == file]
            yield file, bank_file(name, supplier, orders, self._addresses, purposes)
        if batch.orders:
            yield EXPECTED, payments_table(batch.orders)


def _shows(page: str, content: Content) -> bool:
    """Return whether a page has this content. Of its footer, which has the proof, only the link can change."""
    body = invoice_page(replace(content, link=None), None).partition("<main>")[2].partition("</main>")[0]
    return f"{body}<footer>" in page and (content.link.address in page if content.link else 'id="link"' not in page)


def _customers_by_period(invoices: Sequence[Invoice], orders: Mapping[str, Order]) -> dict[str, set[str]]:
    pairs = [(invoice.month, invoice.customer) for invoice in invoices]
    pairs += [(period, customer) for customer, order in orders.items() for period in order.parts]
    return {period: set(customers) for period, customers in grouped(pairs).items()}

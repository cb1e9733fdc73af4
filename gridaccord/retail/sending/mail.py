"""A customer's e-mail: its new invoices, and the notice of a direct debit or a transfer."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from datetime import timedelta
from email import policy
from email.header import Header
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from pathlib import Path

from coordinator.extensions.retail.open_items import OpenItem, OpenItems
from coordinator.extensions.retail.records import Invoice
from gridaccord.retail.documents.accounting import local_day
from gridaccord.retail.documents.content import is_collected, mandate_text
from gridaccord.retail.documents.language import Language
from gridaccord.retail.documents.outbox import Order
from gridaccord.retail.documents.proving import figures_of
from gridaccord.retail.invoices.customers import Address
from gridaccord.retail.invoices.pages import checked_iban
from gridaccord.retail.invoices.tariffs import SupplierSettings

_POLICY = policy.SMTP.clone(refold_source="none", cte_type="7bit")


@dataclass(frozen=True)
class Letter:
    """All that one batch has for a customer."""

    address: Address
    say: Language
    invoices: list[Invoice]
    attachments: list[Path]
    order: Order | None
    replaces_order: bool
    account: OpenItems
    pay_within_days: int
    _figures_by_number: dict[int, dict[str, str]] = field(default_factory=dict, init=False)

    def _figures(self, document: Invoice) -> dict[str, str]:
        if document.number not in self._figures_by_number:
            self._figures_by_number[document.number] = figures_of(document, self.say)
        return self._figures_by_number[document.number]

    @property
    def changed_items(self) -> list[tuple[Invoice, OpenItem]]:
        """The attached documents whose pages show another amount than is due by now."""
        return [(document, item) for document, item in self._items if item.due != (item.total - document.paid)]

    @property
    def _items(self) -> list[tuple[Invoice, OpenItem]]:
        items = ((document, self.account.items[document.month]) for document in self.invoices)
        return [(document, item) for document, item in items if item.document == document]

    @property
    def purpose(self) -> str:
        """The invoices that the order settles."""
        assert self.order
        documents = (self.account.items[period].document for period in self.order.parts)
        titles = (self._figures(document)["title"] for document in documents if document)
        return ", ".join(titles) or self.say("Your account")

    @property
    def subject(self) -> str:
        titles = (self._figures(invoice)["title"] for invoice in self.invoices)
        return ", ".join(titles) or self.say("Your account")

    def text(self, supplier: SupplierSettings) -> str:
        say = self.say
        name = " ".join(self.address.name.split())
        paragraphs = [say("Dear {name},", name=name) if name else say("Hello,")]
        if self.invoices:
            paragraphs += [say("Please find attached:"), "\n".join(map(self._summary, self.invoices))]
        paragraphs += [self._request(document, item, supplier) for document, item in self._items]
        paragraphs += [self._order_parts(), self._notice(supplier)]
        if self.order and self.replaces_order:
            paragraphs.append(say("This replaces our earlier notice."))
        paragraphs += [say.texts["email"], f"{say('Kind regards')}\n{supplier.name}"]
        return "\n\n".join(filter(None, paragraphs)) + "\n"

    def _summary(self, invoice: Invoice) -> str:
        figures = self._figures(invoice)
        line = "{title} ({month}): {total}".format_map(figures)
        return f"{line}\n{self.say('Already paid')}: {figures['paid']}" if invoice.paid else line

    def _request(self, document: Invoice, item: OpenItem, supplier: SupplierSettings) -> str:
        """Return what the customer must do about an invoice that no order covers."""
        say = self.say
        title = self._figures(document)["title"]
        if self.order and item.period in self.order.parts:
            return ""
        if item.due <= 0:
            is_news = document.due > 0 and not document.cancels and not item.pending
            return f"{title}: {say('You need not pay anything for this invoice.')}" if is_news else ""
        amount = f"{say('To pay')}: {say.money(item.due, document.currency)}"
        if is_collected(document, self.address):
            return f"{title}. {amount}"
        day = say.date(local_day(document, document.issued_s) + timedelta(self.pay_within_days))
        request = say("Please pay by {date}, with the reference “{title}”.", date=day, title=title)
        return "\n".join(filter(None, (amount, request, supplier.iban and f"IBAN {supplier.iban}")))

    def _order_parts(self) -> str:
        """List the amounts in the order, if it settles more than the attached invoices."""
        say = self.say
        if self.order is None or self.order.parts.keys() <= {invoice.month for invoice in self.invoices}:
            return ""
        lines = [f"{say('Your account')}:"]
        for period, amount in sorted(self.order.parts.items()):
            document = self.account.items[period].document
            title = "{title} ({month})".format_map(self._figures(document)) if document else say("Already paid")
            lines.append(f"{title}: {say.money(amount, 'EUR')}")
        return "\n".join(lines)

    def _notice(self, supplier: SupplierSettings) -> str:
        say = self.say
        if self.order is None:
            return ""
        values = {
            "amount": say.money(abs(self.order.amount), "EUR"),
            "date": say.date(self.order.day),
            "digits": checked_iban(self.address.iban)[-4:],
        }
        if self.order.amount < 0:
            return say("We will transfer {amount} to your account that ends in {digits}.", **values)
        notice = say("We will collect {amount} on {date} from your account that ends in {digits}.", **values)
        return f"{notice} {say('Please do not transfer it.')}\n{mandate_text(say, self.address, supplier)}"

    def email(self, supplier: SupplierSettings) -> bytes:
        assert supplier.email, "the batch has checked it"
        message = EmailMessage(_POLICY)
        message.set_raw("From", f"{_header(supplier.name)} <{supplier.email}>".lstrip())
        message.set_raw("To", f"{_header(self.address.name)} <{self.address.email}>".lstrip())
        message.set_raw("Subject", _header(self.subject))
        message["Date"] = formatdate(localtime=True)
        message["Message-ID"] = make_msgid(domain=supplier.email.rpartition("@")[2])
        message["X-Unsent"] = "1"
        message.set_content(self.text(supplier))
        for file in self.attachments:
            kind = ("application", "pdf") if file.suffix == ".pdf" else ("text", "html")
            message.add_attachment(file.read_bytes(), *kind, filename=file.name)
        return message.as_bytes()


def _header(text: str) -> str:
    """Return a text on one line. Anything but plain words is encoded, so that it cannot act as an address."""
    line = " ".join("".join(character if character.isprintable() else " " for character in text).split())
    return line if re.fullmatch(r"[A-Za-z0-9 -]{0,60}", line) else Header(line, "utf-8", header_name="Subject").encode()

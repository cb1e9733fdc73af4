"""A customer's e-mail: its new invoices, and the notice of a direct debit or a transfer."""

from __future__ import annotations

import re
from dataclasses import dataclass
from email import policy
from email.header import Header
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from pathlib import Path

from coordinator.economy.supply.records import Invoice
from gridaccord.billing.documents.content import mandate_text
from gridaccord.billing.documents.language import Language
from gridaccord.billing.documents.outbox import Order
from gridaccord.billing.documents.proving import figures_of
from gridaccord.billing.invoices.customers import Address
from gridaccord.billing.invoices.pages import checked_iban
from gridaccord.billing.invoices.tariffs import SupplierSettings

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

    @property
    def subject(self) -> str:
        titles = (figures_of(invoice, self.say)["title"] for invoice in self.invoices)
        return ", ".join(titles) or self.say("Your account")

    def text(self, supplier: SupplierSettings) -> str:
        say = self.say
        name = " ".join(self.address.name.split())
        paragraphs = [say("Dear {name},", name=name) if name else say("Hello,")]
        if self.invoices:
            paragraphs += [say("Please find attached:"), "\n".join(map(self._summary, self.invoices))]
        paragraphs.append(self._notice(supplier))
        if self.order and self.replaces_order:
            paragraphs.append(say("This replaces our earlier notice."))
        paragraphs += [say.texts["email"], f"{say('Kind regards')}\n{supplier.name}"]
        return "\n\n".join(filter(None, paragraphs)) + "\n"

    def _summary(self, invoice: Invoice) -> str:
        figures = figures_of(invoice, self.say)
        line = "{title} ({month}): {total}".format_map(figures)
        return f"{line}\n{self.say('Already paid')}: {figures['paid']}" if invoice.paid > 0 else line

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

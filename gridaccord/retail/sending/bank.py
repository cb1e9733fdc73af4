"""Writes SEPA core direct debits and SEPA transfers. Each file is checked against its ISO 20022 schema."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from sepaxml import SepaDD, SepaTransfer
from text_unidecode import unidecode

from gridaccord.retail.documents.outbox import Order
from gridaccord.retail.invoices.customers import Address
from gridaccord.retail.invoices.pages import checked_iban
from gridaccord.retail.invoices.tariffs import SupplierSettings
from gridaccord.retail.sending.orders import CENT

_CREATED = re.compile(rb"(?<=<CreDtTm>)[^<]+")
_NOT_FOR_BANKS = re.compile(r"[^A-Za-z0-9/?:().,'+-]+")


def bank_file(
    name: str,
    supplier: SupplierSettings,
    orders: Sequence[Order],
    addresses: Mapping[str, Address],
    purposes: Mapping[str, str],
) -> bytes:
    """Return the file for orders of one direction. A bank knows a repeated file by its `name`."""
    sender = {
        "name": _plain(supplier.name),
        "IBAN": checked_iban(supplier.iban),
        "BIC": supplier.bic,
        "creditor_id": supplier.creditor_id,
        "currency": "EUR",
        "batch": True,
    }
    is_debit = orders[0].amount > 0
    document = SepaDD(sender, "pain.008.001.08") if is_debit else SepaTransfer(sender, "pain.001.001.09")
    for order in orders:
        address = addresses[order.customer]
        payment: dict[str, object] = {
            "name": _plain(address.name),
            "IBAN": checked_iban(address.iban),
            "amount": abs(order.amount) // CENT,
            "description": _plain(f"{order.reference} {purposes[order.customer]}"),
            "endtoend_id": order.reference,
            "collection_date" if is_debit else "execution_date": order.day,
        }
        if is_debit:
            payment |= {"type": "RCUR", "mandate_id": address.mandate, "mandate_date": address.mandate_date}
        document.add_payment(payment)
    content: bytes = document.export(validate=True, pretty_print=True)
    # Austrian banks refuse a time without a zone.
    content = _CREATED.sub(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}".encode(), content, 1)
    return content.replace(document.msg_id.encode(), name.encode(), 1)


def _plain(text: str) -> str:
    """Spell a text with the characters that every SEPA bank accepts."""
    return _NOT_FOR_BANKS.sub(" ", unidecode(text).replace("&", "+")).strip() or "?"

"""What a customer owes, and how its invoices ask to be paid. `owing.js` shows this."""

from __future__ import annotations

from coordinator.extensions.retail.open_items import OpenItem, OpenItems
from gridaccord.retail.documents.content import due_day, is_collected
from gridaccord.retail.invoices.customers import Address
from gridaccord.retail.invoices.pages import ANY_LANGUAGE
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord.web.ledgers import Json


def open_items(account: OpenItems, address: Address | None, settings: TariffFile | None) -> Json:
    """Return the amounts as texts, because JavaScript rounds large numbers. The page checks their sum.

    The due date and the mandate are not on the chain, so a server without the supplier's files leaves them out.
    """

    def described(item: OpenItem) -> Json:
        invoice = item.document
        found: Json = {"number": invoice.number if invoice else 0, "open": str(item.open), "due": str(item.due)}
        if invoice and not invoice.cancels and address and settings:
            found |= {"day": due_day(invoice, settings).isoformat(), "is_collected": is_collected(invoice, address)}
        return found

    texts = settings.pages.payment if settings else {}
    languages = ("en", address.language if address else "", settings.pages.language if settings else "", ANY_LANGUAGE)
    return {
        "open_items": [described(item) for item in account.items.values()],
        "instalments": str(account.instalments),
        "payment_text": next((texts[language] for language in languages if language in texts), ""),
    }

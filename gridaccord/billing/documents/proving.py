"""The proof of an invoice. Its sentence and the figures on its page come from the code of `verify.py`."""

from __future__ import annotations

from functools import lru_cache

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.economy.supply.books import SupplyBooks
from coordinator.economy.supply.records import Invoice
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.storage.store import Store
from coordinator.ledger.verification.proof_file import ProofFile, Shown, prove
from gridaccord.ledgers import verify


@lru_cache(maxsize=1)
def _as_read(invoice: Invoice) -> object:
    """Return an invoice as verifiers decode it. Each page needs this three times."""
    return verify.record(invoice.encode(), verify.INVOICE)


def invoice_fact(shown: Shown, supplier: str, customer: str, number: str) -> str:
    """Return the sentence about an invoice or a credit note. Raises InvalidProof."""
    if not (number.isdecimal() and len(number) < 10 and number == str(int(number))):
        raise InvalidProof(f"subject: {number[:20]!r} is not the number of an invoice; write it like 12")
    invoice = SupplyBooks.of(shown.state).invoice(supplier, customer, int(number))
    if invoice is None:
        raise InvalidProof(f"{supplier} has no invoice {number} for {customer}")
    return verify.invoice_fact(_as_read(invoice))


def prove_invoice(store: Store, invoice: Invoice) -> ProofFile:
    subject = invoice.supplier, invoice.customer, str(invoice.number)
    return prove(
        store, "invoice", subject, lambda one: one.sentence(invoice_fact(one, *subject)), None, Ed25519Scheme()
    )


def figures_of(invoice: Invoice, say: verify.Wording = verify.ENGLISH) -> dict[str, str]:
    """Return the texts that verifiers expect on the page of an invoice."""
    return verify.page_figures(_as_read(invoice), say)

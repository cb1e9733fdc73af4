"""The proof of an invoice. Its sentence and the figures on its page come from the code of `verify.py`."""

from __future__ import annotations

from coordinator.extensions.retail.books import PREFIX, invoice_key
from coordinator.extensions.retail.records import Invoice
from coordinator.ledger.proofs.proof_file import ProofFile, proof_of_entries
from coordinator.ledger.storage.store import Store
from gridaccord.audit import verify
from gridaccord.audit.proofs import with_statement


def prove_invoice(store: Store, invoice: Invoice) -> ProofFile:
    subject = invoice.supplier, invoice.customer, str(invoice.number)
    key = PREFIX + invoice_key(invoice.supplier, invoice.customer, invoice.number)
    return with_statement(proof_of_entries(store, "invoice", subject, [key]))


def figures_of(invoice: Invoice, say: verify.Wording = verify.ENGLISH) -> dict[str, str]:
    """Return the texts that verifiers expect on the page of an invoice."""
    return verify.page_figures(verify.record(invoice.encode(), verify.INVOICE), say)

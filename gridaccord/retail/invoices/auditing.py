"""Checks that a ledger's invoices follow from its readings, whatever the validators have confirmed."""

from __future__ import annotations

from coordinator.extensions.retail.books import INVOICE, PREFIX, RUN, SupplyBooks
from coordinator.extensions.retail.pricing import Pricing, Usage
from coordinator.extensions.retail.records import Invoice, Run
from coordinator.extensions.retail.usage import month_usage
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.audit_report import Finding
from coordinator.ledger.storage.reading_store import StoredReadings
from gridaccord.audit.ledger_blocks import replay
from gridaccord.audit.run_ledgers import ChainFile, stored_view


def wrong_invoice(chain: ChainFile) -> Finding | None:
    """Return the first invoice or credit note that the terms and readings of its time do not give, or None.

    The ledger must have all blocks and readings since genesis.
    """
    with chain.reading() as connection:
        if not any(stored_view(connection).items(PREFIX + INVOICE)):
            return None
        before: View | None = None
        computed: dict[int, dict[str, Usage]] = {}
        for _, applied in replay(chain):
            after, height = applied.state.view, applied.state.header.height
            issued = [
                Invoice.decode(found)
                for key in applied.touched
                if key.startswith(PREFIX + INVOICE) and (found := after.get(key))
            ]
            for invoice in issued:
                run = None if before is None else before.find(PREFIX + RUN, Run)
                if before is None or run is None:
                    return Finding(
                        "blocks", height, "invoice", "invoices are confirmed in the block that asks for them"
                    )
                if run.height not in computed:
                    usages = month_usage(before, run, StoredReadings(connection).registers_between).usages
                    computed = {run.height: {one.customer: one for one in usages}}
                usage = computed[run.height].get(invoice.customer, Usage(invoice.customer))
                first = invoice.number - bool(invoice.replaces)
                if invoice not in Pricing(SupplyBooks.of(before), run).documents(usage, first, invoice.issued_s):
                    reason = f"number {invoice.number} of {invoice.supplier} does not follow from the readings"
                    return Finding("blocks", height, "invoice", reason)
            before = after
    return None

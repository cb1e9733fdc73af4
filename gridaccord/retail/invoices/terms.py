"""The transactions that make a chain's terms of supply match the files of a folder. What it has is not sent again."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import batched

from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.module import (
    AT_ONCE,
    SET_CONNECTIONS,
    Connections,
    affected_parties,
    market_contracts,
    needed_consent,
)
from coordinator.extensions.retail.records import FOREVER_S, Connection, Invoice, Supply, months_of
from coordinator.extensions.retail.tariffs import PriceList
from coordinator.ledger.machine.agreements import OPEN_MAX_MS, Agreement, proposals
from coordinator.ledger.machine.state import PROPOSE
from gridaccord.retail import codes
from gridaccord.retail.invoices.customers import CUSTOMERS, Customers
from gridaccord.retail.invoices.gaps import local_text
from gridaccord.retail.invoices.ledger import ApprovalNeeded, InvoiceError, Ledger
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from topology.validation import counted

Request = tuple[str, bytes]
_ORDERS_AT_ONCE = 32
"""Half of the approvers' queue, so that new contracts displace neither each other nor a waiting payment."""


def check_leading_zeros(books: SupplyBooks, supplier: str, customers: Customers) -> None:
    """Raise InvoiceError if a spreadsheet has turned an invoiced id into a number, which would open a new account."""
    known = {supply.customer for _, supply in books.supplies() if supply.supplier == supplier}
    new = customers.addresses.keys() - known
    for former in sorted(known - customers.addresses.keys()):
        if (number := former.lstrip("0") or "0") in new and books.invoices(supplier, former):
            raise InvoiceError(
                f"{CUSTOMERS}: customer {number} was invoiced as {former}; restore the leading zeros in all columns,"
                " which a spreadsheet drops unless they are text. If these are two customers, list both"
            )


def changed_connections(books: SupplyBooks, supplier: str, customers: Customers) -> list[Connection]:
    """Return the supplier's connections whose contracts differ from the listed ones.

    The list need not repeat the past. Invoiced months before a customer's first listed one keep their contracts, unless
    another customer's contract replaces them.
    """
    listed = customers.supplies
    known = defaultdict(list, grouped(pair for pair in books.supplies() if pair[1].supplier == supplier))
    first_s = defaultdict(lambda: FOREVER_S, customers.listed_from_s)

    def is_unlisted(invoice: Invoice) -> bool:
        return months_of(invoice.month)[-1] < local_text(first_s[invoice.customer], invoice.time_zone)[:7]

    def kept(meter: str, supply: Supply) -> Iterator[Supply]:
        invoiced_s = max(
            (one.until_s for one in books.invoices(supplier, supply.customer) if is_unlisted(one)), default=0
        )
        following_s = (one.from_s for one in listed.get(meter, ()) if one.until_s > supply.from_s)
        if (until_s := min(supply.until_s, invoiced_s, *following_s)) > supply.from_s:
            yield replace(supply, until_s=until_s)

    found = []
    for meter in sorted({*known, *listed}):
        former = (part for one in known[meter] if one.from_s < first_s[one.customer] for part in kept(meter, one))
        wanted = sorted((*former, *listed.get(meter, ())), key=lambda one: one.from_s)
        if wanted != known[meter]:
            found.append(Connection(meter, tuple(wanted)))
    return found


def unlisted_contracts(books: SupplyBooks, supplier: str, customers: Customers, zone: str) -> list[Diagnostic]:
    """Return a warning if the chain keeps contracts that the list lacks."""
    kept = [
        supply
        for meter, supply in books.supplies()
        if supply.supplier == supplier and supply not in customers.supplies.get(meter, ())
    ]
    spans = [
        f"{supply.customer} from {local_text(supply.from_s, zone)} until {local_text(supply.until_s, zone)}"
        for supply in kept
    ]
    problem = counted("invoiced [contract is|contracts are] missing from the file, but still [counts|count]", spans)
    code = codes.UNLISTED_SUPPLY_CONTRACTS
    return [code(problem, [supply.customer for supply in kept], code.remedy).at(CUSTOMERS)] if kept else []


def _quote(tariffs: TariffFile, connections: Sequence[Connection]) -> PriceList | None:
    """Return the tariffs of the parties, in the month in which the last of their supplies begins."""
    supplies = [supply for connection in connections for supply in connection.supplies if supply.party]
    names = {supply.tariff for supply in supplies} & tariffs.tariffs.keys()
    if not names:
        return None
    begins_s = max(supply.from_s for supply in supplies)
    prices = tariffs.price_list(tariffs.month(local_text(begins_s, tariffs.time_zone)[:7]))
    return replace(prices, tariffs=tuple(tariff for tariff in prices.tariffs if tariff.name in names), sales=())


async def send_connections(
    ledger: Ledger, connections: Sequence[Connection], tariffs: TariffFile | None = None
) -> None:
    """Send contracts. Raises InvoiceError if some wait for the consent of others."""
    waiting = [
        f"{' and '.join(name for name in one.parties if name != ledger.supplier)} must accept {one.id.hex()}"
        for one in await propose_connections(ledger, connections, tariffs)
    ]
    if waiting and not ledger.is_scratch:
        raise InvoiceError(
            f"new contracts need consent: {'; '.join(waiting)} with `gridaccord contract accept`; then run this again"
        )


async def propose_connections(
    ledger: Ledger, connections: Sequence[Connection], tariffs: TariffFile | None = None
) -> list[Agreement]:
    """Send contracts, and return the proposals of those that wait for the consent of others.

    Raises InvoiceError if some wait for the supplier's approvers. These get many orders at once, one for each proposal.
    """
    by_parties, books, me = defaultdict[tuple[str, ...], list[Connection]](list), ledger.books, ledger.supplier
    for one in connections:
        known = books.connection(one.meter).supplies
        needed = {me, *(name for supply in one.supplies for name in needed_consent(books, supply, known))}
        by_parties[tuple(sorted(needed | affected_parties(books, me, one)))].append(one)
    waiting = []
    orders: list[str] = []
    for parties, own in by_parties.items():
        for part in batched(own, AT_ONCE):
            quote = _quote(tariffs, part) if tariffs else None
            content = Connections(me, part, market_contracts(ledger.view, part), quote).encode()
            if parties == (me,):
                await ledger.submit([(SET_CONNECTIONS, content)])
                continue
            proposed = (one.agreement for one in proposals(ledger.view).values())
            agreement = next((one for one in proposed if (one.kind, one.content) == (SET_CONNECTIONS, content)), None)
            if agreement is None or ledger.is_scratch:
                agreement = Agreement(parties, int(time.time() * 1000) + OPEN_MAX_MS // 3, SET_CONNECTIONS, content)
                try:
                    if len(orders) < _ORDERS_AT_ONCE:
                        await ledger.submit([(PROPOSE, agreement.encode())])
                except ApprovalNeeded as order:
                    orders.append(str(order))
            waiting.append(agreement)
    if orders:
        others = f". `gridaccord contract list` shows all {len(orders)} orders" if orders[1:] else ""
        raise InvoiceError(f"new contracts need approval: {orders[0]}{others}")
    return waiting

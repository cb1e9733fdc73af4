"""The transactions that make a chain's terms of supply match the files of a folder. What it has is not sent again."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import TypeVar
from zoneinfo import ZoneInfo

from coordinator.economy.supply.books import SupplyBooks, payment_key
from coordinator.economy.supply.module import (
    ADD_PAYMENTS,
    AT_ONCE,
    SET_CONNECTIONS,
    Connections,
    Payments,
    needed_consent,
)
from coordinator.economy.supply.records import FOREVER_S, Connection, Invoice, Payment, Supply
from coordinator.ledger.machine.agreements import OPEN_MAX_MS, Agreement, proposals
from coordinator.ledger.machine.state import PROPOSE
from gridaccord.invoices.ledger import InvoiceError, Ledger

Request = tuple[str, bytes]
_T = TypeVar("_T")


def _parts(entries: Sequence[_T]) -> Iterator[tuple[_T, ...]]:
    return (tuple(entries[first : first + AT_ONCE]) for first in range(0, len(entries), AT_ONCE))


def new_payments(books: SupplyBooks, supplier: str, payments: Sequence[Payment]) -> list[Request]:
    new = [one for one in payments if books.records.get(payment_key(supplier, one)) != one.encode()]
    return [(ADD_PAYMENTS, Payments(part).encode()) for part in _parts(new)]


def changed_connections(books: SupplyBooks, supplier: str, listed: Mapping[str, Sequence[Supply]]) -> list[Connection]:
    """Return the supplier's connections whose contracts differ from the listed ones.

    The list need not repeat the past. Invoiced months before a customer's first listed one keep their contracts, unless
    another customer's contract replaces them.
    """
    known, first_s = defaultdict[str, list[Supply]](list), defaultdict[str, int](lambda: FOREVER_S)
    for meter, supply in books.supplies():
        if supply.supplier == supplier:
            known[meter].append(supply)
    for supply in (one for own in listed.values() for one in own):
        first_s[supply.customer] = min(first_s[supply.customer], supply.from_s)

    def is_unlisted(invoice: Invoice) -> bool:
        return invoice.month < f"{datetime.fromtimestamp(first_s[invoice.customer], ZoneInfo(invoice.time_zone)):%Y-%m}"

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


async def send_connections(ledger: Ledger, connections: Sequence[Connection]) -> None:
    """Send contracts. Raises InvoiceError if some wait for the consent of a meter operator or a community."""
    by_parties, books, me = defaultdict[tuple[str, ...], list[Connection]](list), ledger.books, ledger.supplier
    for one in connections:
        known = books.connection(one.meter).supplies
        needed = {me, *(name for supply in one.supplies for name in needed_consent(books, supply, known))}
        by_parties[tuple(sorted(needed))].append(one)
    waiting = []
    for parties, own in by_parties.items():
        for content in (Connections(me, part).encode() for part in _parts(own)):
            if parties == (me,):
                await ledger.submit([(SET_CONNECTIONS, content)])
                continue
            proposed = (one.agreement for one in proposals(ledger.view).values())
            agreement = next((one for one in proposed if (one.kind, one.content) == (SET_CONNECTIONS, content)), None)
            if agreement is None:
                agreement = Agreement(parties, int(time.time() * 1000) + OPEN_MAX_MS // 3, SET_CONNECTIONS, content)
                await ledger.submit([(PROPOSE, agreement.encode())])
            waiting.append(f"{' and '.join(name for name in parties if name != me)} must accept {agreement.id.hex()}")
    if waiting:
        raise InvoiceError(
            f"new contracts need consent: {'; '.join(waiting)} with `gridaccord contract accept`; then run this again"
        )

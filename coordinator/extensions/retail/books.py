"""The entries about supply on a chain. 0x00 separates the parts of a key. Numbers in keys are big-endian.

Key                                        entry
prices/<supplier> <from_s>                 PriceList
series/<owner> <from_s><hash>              PriceSeries of a month, by the hash of its name
community/<name> <from_s>                  Community
shares/<community> <from_s><meter>         HourlyShares
connection/<meter>                         Connection
amendment/<device> <from_s>                the marks of an Amendment
invoice/<supplier> <customer> <number>     Invoice: an invoice or a credit note. One proof covers all that it shows
payment/<supplier> <customer> <hash>       Payment, by the hash of its name
order/<supplier> <customer> <reference>    BankOrder, unless it is cancelled
deduction/<supplier> <customer> <number>   Deduction of an invoice
partial/<supplier> <month>                 a mark while only chosen customers have been invoiced for a period
indirect/<supplier> <month>                a mark if the period's first run had `Rule.INDIRECT_ESTIMATES`
account/<supplier> <customer>              CustomerAccount
valid/<supplier> <month> <customer>        the number of the invoice that no credit note has cancelled, in 4 bytes
issued/<supplier>                          the number of the supplier's last invoice or credit note, in 4 bytes
run                                        Run
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from itertools import permutations

from coordinator.extensions.retail.open_items import OpenItems, within_supply
from coordinator.extensions.retail.records import (
    FOREVER_S,
    BankOrder,
    Connection,
    CustomerAccount,
    Deduction,
    HourlyShares,
    Invoice,
    Month,
    Payment,
    Run,
    Supply,
    months_of,
)
from coordinator.extensions.retail.tariffs import Community, ListedSale, PriceList, PriceSeries
from coordinator.ledger.machine.view import Records, View
from gridaccord_base.grouping import grouped

NAME = "supply"
PREFIX = NAME.encode() + b"/"
PRICES, COMMUNITY, SHARES, CONNECTION = b"prices/", b"community/", b"shares/", b"connection/"
INVOICE, PAYMENT, ACCOUNT, VALID = b"invoice/", b"payment/", b"account/", b"valid/"
AMENDMENT = b"amendment/"
ISSUED, RUN = b"issued/", b"run"
SERIES = b"series/"
ORDER = b"order/"
DEDUCTION = b"deduction/"
PARTIAL = b"partial/"
INDIRECT = b"indirect/"


def key_of(kind: bytes, *names: str) -> bytes:
    """Return the key of the entries that belong to these names, or the start of their keys. It lacks `PREFIX`."""
    return kind + b"".join(name.encode() + b"\0" for name in names)


def dated_key(kind: bytes, name: str, from_s: int) -> bytes:
    return key_of(kind, name) + from_s.to_bytes(8)


def series_key(owner: str, name: str, from_s: int) -> bytes:
    return dated_key(SERIES, owner, from_s) + hashlib.sha256(name.encode()).digest()[:16]


def invoice_key(supplier: str, customer: str, number: int) -> bytes:
    return key_of(INVOICE, supplier, customer) + number.to_bytes(4)


def deduction_key(invoice: Invoice) -> bytes:
    return key_of(DEDUCTION, invoice.supplier, invoice.customer) + invoice.number.to_bytes(4)


def payment_key(supplier: str, payment: Payment) -> bytes:
    return key_of(PAYMENT, supplier, payment.customer) + hashlib.sha256(payment.name.encode()).digest()[:16]


@dataclass(frozen=True, slots=True)
class SupplyBooks:
    """Reads the entries about supply."""

    records: Records

    @staticmethod
    def of(view: View) -> SupplyBooks:
        return SupplyBooks(Records(view, PREFIX))

    def price_list(self, supplier: str, at_s: int = FOREVER_S) -> PriceList | None:
        """Return the prices of the month that begins at a time, or None. By default, return the newest ones."""
        found = self._in_force(PRICES, supplier, at_s)
        return None if found is None else PriceList.decode(found)

    def community(self, name: str, at_s: int = FOREVER_S) -> Community | None:
        """Return a community in the month that begins at a time, or None. By default, return its newest terms."""
        found = self._in_force(COMMUNITY, name, at_s)
        return None if found is None else Community.decode(found)

    def _in_force(self, kind: bytes, name: str, at_s: int) -> bytes | None:
        last = dated_key(kind, name, at_s)
        return max((one for one in self.records.items(key_of(kind, name)) if one[0] <= last), default=(b"", None))[1]

    def series(self, owner: str, name: str, from_s: int) -> PriceSeries | None:
        """Return the prices of a supplier or manager in the month that begins at a time, or None."""
        return self.records.find(series_key(owner, name, from_s), PriceSeries)

    def hourly_shares(self, community: str, meter: str, from_s: int) -> HourlyShares | None:
        """Return a member's shares in the month that begins at a time, or None."""
        return self.records.find(dated_key(SHARES, community, from_s) + meter.encode(), HourlyShares)

    def connection(self, meter: str) -> Connection:
        """Return a connection. An unknown one has no contracts."""
        return self.records.find(key_of(CONNECTION, meter), Connection) or Connection(meter, ())

    def supplies(self) -> list[tuple[str, Supply]]:
        """Return all contracts, each after its meter, in the order of meters and time."""
        connections = (Connection.decode(value) for _, value in self.records.items(CONNECTION))
        return [(one.meter, supply) for one in connections for supply in one.supplies]

    def supplies_in(self, run: Run) -> list[tuple[str, Supply]]:
        """Return the contracts on which a run depends: its supplier's, and all that share or trade with them."""
        current = [one for one in self.supplies() if one[1].overlaps(run.month.from_s, run.month.until_s)]
        own = [entry for entry in current if entry[1].supplier == run.supplier and run.covers(entry[1].customer)]
        communities, traders = self._linked([supply for _, supply in own], [supply for _, supply in current], run)
        until_s = max((supply.until_s for _, supply in own), default=0) if run.customers else FOREVER_S
        return [
            (meter, replace(one, until_s=until_s) if one.until_s > until_s else one)
            for meter, one in current
            if (
                one.community in communities
                or (one.supplier, one.customer) in traders
                or (one.supplier == run.supplier and run.covers(one.customer))
            )
            and one.from_s < until_s
        ]

    def sales(self, supplier: str, month: Month) -> Sequence[ListedSale]:
        prices = self.price_list(supplier, month.from_s)
        return prices.sales if prices else ()

    def _linked(
        self, reached: Sequence[Supply], current: Sequence[Supply], run: Run
    ) -> tuple[set[str], set[tuple[str, str]]]:
        """Return the communities of some contracts, and the suppliers and customers whose sales affect the members."""
        communities = {supply.community for supply in reached} - {""}
        members = [*reached, *(supply for supply in current if supply.community in communities)]
        partners = grouped(
            ((supplier, customer), (supplier, partner))
            for supplier in {supply.supplier for supply in members}
            for sale in self.sales(supplier, run.month)
            for customer, partner in permutations((sale.seller, sale.buyer))
        )
        waiting = [(supply.supplier, supply.customer) for supply in members]
        traders = set[tuple[str, str]]()
        while waiting:
            trader = waiting.pop()
            if trader in partners and trader not in traders:
                traders.add(trader)
                waiting += partners[trader]
        return communities, traders

    def invoice(self, supplier: str, customer: str, number: int) -> Invoice | None:
        """Return an invoice or credit note, or None."""
        return self.records.find(invoice_key(supplier, customer, number), Invoice)

    def invoices(self, supplier: str, *customer: str, month: str = "") -> list[Invoice]:
        """Return the invoices and credit notes of one customer or of all, in the order of their numbers."""
        entries = self.records.items(key_of(INVOICE, supplier, *customer))
        found = (Invoice.decode(value) for _, value in entries if month.encode() in value)
        return sorted((one for one in found if month in ("", one.month)), key=lambda invoice: invoice.number)

    def valid_numbers(self, supplier: str, month: str) -> dict[str, int]:
        """Return the number of each customer's invoice for a month. Cancelled invoices do not count."""
        start = key_of(VALID, supplier, month)
        return {key[len(start) : -1].decode(): int.from_bytes(value) for key, value in self.records.items(start)}

    def periods(self, supplier: str) -> list[str]:
        """Return the names of the months, quarters and years for which a supplier has valid invoices."""
        start = key_of(VALID, supplier)
        names: list[str] = []
        after = None
        while entry := next(self.records.items(start, after), None):
            names.append(entry[0][len(start) :].partition(b"\0")[0].decode())
            after = key_of(VALID, supplier, names[-1]) + b"\xff"
        return sorted(names, key=months_of)

    def valid_invoice(self, supplier: str, month: str, customer: str) -> Invoice | None:
        """Return a customer's invoice for a month, unless it is cancelled."""
        number = self.records.get(key_of(VALID, supplier, month, customer))
        return None if number is None else self.invoice(supplier, customer, int.from_bytes(number))

    def last_number(self, supplier: str) -> int:
        """Return the number of a supplier's last invoice or credit note, or 0."""
        return int.from_bytes(self.records.get(key_of(ISSUED, supplier)) or b"")

    def open_run(self, now_ms: int) -> Run | None:
        """Return the request for invoices on which the validators work, or None."""
        run = self.records.find(RUN, Run)
        return run if run is not None and now_ms < run.until_ms else None

    def payments(self, supplier: str, *customer: str) -> list[Payment]:
        """Return the payments of one customer or of all, oldest first."""
        found = (Payment.decode(value) for _, value in self.records.items(key_of(PAYMENT, supplier, *customer)))
        return sorted(found, key=lambda payment: (payment.paid_s, bool(payment.returns), payment.reference, payment.id))

    def orders(self, supplier: str, *customer: str) -> list[BankOrder]:
        """Return the bank orders of one customer or of all. Those of a customer come oldest first."""
        return [BankOrder.decode(value) for _, value in self.records.items(key_of(ORDER, supplier, *customer))]

    def is_partial(self, supplier: str, month: str) -> bool:
        """Return whether only chosen customers have been invoiced for a period."""
        return self.records.get(key_of(PARTIAL, supplier, month)) is not None

    def has_indirect_estimates(self, supplier: str, month: str) -> bool:
        """Return False if a period was invoiced before protocol version 10. A new mark must not correct it."""
        return month not in self.periods(supplier) or self.records.get(key_of(INDIRECT, supplier, month)) is not None

    def account(self, supplier: str, customer: str) -> CustomerAccount:
        """Return a customer's account. One that was never used is empty."""
        return self.records.find(key_of(ACCOUNT, supplier, customer), CustomerAccount) or CustomerAccount()


class Receivables:
    """Reads the open items of a supplier's customers. Its contracts must not change meanwhile."""

    def __init__(self, books: SupplyBooks, supplier: str) -> None:
        self._books = books
        self._supplier = supplier
        self._supplies: Callable[[], dict[str, list[Supply]]] = cache(self._read_supplies)

    def _read_supplies(self) -> dict[str, list[Supply]]:
        supplies = defaultdict[str, list[Supply]](list)
        for _, supply in self._books.supplies():
            if supply.supplier == self._supplier:
                supplies[supply.customer].append(supply)
        return supplies

    def customers(self) -> list[str]:
        """Return the customers who have an account."""
        start = key_of(ACCOUNT, self._supplier)
        return [key[len(start) : -1].decode() for key, _ in self._books.records.items(start)]

    def payments(self, *customer: str) -> list[Payment]:
        """Return the payments of one customer or of all. Each instalment is dated within its customer's supply."""
        return [
            within_supply(payment, self._supplies()[payment.customer]) if payment.is_instalment else payment
            for payment in self._books.payments(self._supplier, *customer)
        ]

    def of(self, customer: str, orders: Sequence[BankOrder] | None = None, draft: Invoice | None = None) -> OpenItems:
        """Return a customer's list. `orders` stand in for the chain's, and `draft` counts as the newest invoice."""
        books = self._books
        documents = books.invoices(self._supplier, customer)
        deductions = books.records.items(key_of(DEDUCTION, self._supplier, customer))
        return OpenItems(
            [*documents, replace(draft, number=0)] if draft else documents,
            self.payments(customer),
            books.orders(self._supplier, customer) if orders is None else orders,
            [set_off for _, value in deductions for set_off in Deduction.decode(value).set_offs],
        )

"""The ledger module for supply. Every chain has it.

Transactions  price_list     a supplier's tariffs (`PriceList`)
              price_series   a month of the prices to which its tariffs or communities refer (`PriceSeries`)
              community      a community's terms, from its manager (`Community`)
              hourly_shares  the shares of some members, from the manager (`Shares`)
              connections    replaces the supplier's contracts for some connections (`Connections`)
              invoice_month  asks for the invoices of a `Month`. Asking again corrects those that have become wrong
              invoice_customers  the same for some customers (`Chosen`)
              bank_orders    records `BankOrders`. One without parts is cancelled
              payments       records payments from outside (`Payments`)
              correct_payments  replaces recorded `Payments`. An amount of 0 removes one
              amendments     amends the courses of the signer's meters (`Amendments`)
              skip_numbers   leaves out numbers that a lost ledger has used (`UsedNumbers`)
Agreement     connections    the same, where a meter operator, a community's manager or a market party must agree
Change        invoices       the validators confirm the usage of some customers (`Confirmed`)
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, ClassVar

from coordinator.extensions.contracts.chain.books import PAID_EVENT, RegionContracts
from coordinator.extensions.retail.books import (
    ACCOUNT,
    AMENDMENT,
    COMMUNITY,
    CONNECTION,
    DEDUCTION,
    INDIRECT,
    INVOICE,
    ISSUED,
    NAME,
    ORDER,
    PARTIAL,
    PAYMENT,
    PRICES,
    RUN,
    SERIES,
    SHARES,
    VALID,
    SupplyBooks,
    dated_key,
    deduction_key,
    invoice_key,
    key_of,
    payment_key,
    series_key,
)
from coordinator.extensions.retail.courses import Amendment
from coordinator.extensions.retail.meter_names import guard_device, reserve_names
from coordinator.extensions.retail.pricing import Pricing, Usage
from coordinator.extensions.retail.rates import covers_week
from coordinator.extensions.retail.records import (
    DAY_S,
    BankOrder,
    Connection,
    CustomerAccount,
    HourlyShares,
    Id,
    Invoice,
    Month,
    Payment,
    Run,
    Supply,
    months_of,
)
from coordinator.extensions.retail.tariffs import Community, PriceList, PriceSeries
from coordinator.interval.chain.region import BILLED_EVENT, RegionIntervals
from coordinator.interval.chain.region.suppliers import SUPPLIER_KEY, Suppliers
from coordinator.interval.conduct.meter_names import operator_key
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import BooksBroken, Rejected
from coordinator.ledger.formats.codec import Hash, Height, Record, Size
from coordinator.ledger.formats.records import checked_name
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import device_of, is_pseudonym
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View

SET_PRICES, SET_COMMUNITY, SET_SHARES, SET_CONNECTIONS = "price_list", "community", "hourly_shares", "connections"
INVOICE_MONTH, ADD_PAYMENTS, INVOICES = "invoice_month", "payments", "invoices"
SET_SERIES = "price_series"
CORRECT_PAYMENTS = "correct_payments"
AMEND = "amendments"
SKIP_NUMBERS = "skip_numbers"
INVOICE_CUSTOMERS = "invoice_customers"
SET_ORDERS = "bank_orders"
SKIPPED_MAX = 10**9
AT_ONCE = 250
"""The most entries in one transaction. This bounds the time that a block takes."""
CONTRACTS_MAX = 20_000
"""The most contracts in a run, times its months. Each needs about 150 kB of every validator's memory."""
_RUN_MS = 600_000
"""A run lapses if the validators confirm nothing for this long."""


@dataclass(frozen=True, slots=True)
class Shares(Record):
    members: Annotated[tuple[HourlyShares, ...], Size(1, AT_ONCE)]


@dataclass(frozen=True, slots=True)
class Connections(Record):
    """All contracts of `supplier` for some connections. Those of other suppliers stay."""

    ADDED: ClassVar[int] = 2
    supplier: str
    connections: Annotated[tuple[Connection, ...], Size(1, AT_ONCE)]
    contracts: tuple[Hash, ...] = ()
    """The `market_contracts` that the supplier agrees to pay. A customer cannot slip in another before it accepts."""
    quote: PriceList | None = None
    """The tariffs that the parties see before they accept. The chain does not read them."""


@dataclass(frozen=True, slots=True)
class Payments(Record):
    payments: Annotated[tuple[Payment, ...], Size(1, AT_ONCE)]


@dataclass(frozen=True, slots=True)
class BankOrders(Record):
    orders: Annotated[tuple[BankOrder, ...], Size(1, AT_ONCE)]


@dataclass(frozen=True, slots=True)
class Chosen(Record):
    month: Month
    customers: Annotated[tuple[Id, ...], Size(1, AT_ONCE)]


@dataclass(frozen=True, slots=True)
class Amendments(Record):
    amendments: Annotated[tuple[Amendment, ...], Size(1, AT_ONCE)]


@dataclass(frozen=True, slots=True)
class UsedNumbers(Record):
    """The supplier's next invoice gets the number after `last`."""

    last: Height


@dataclass(frozen=True, slots=True)
class Confirmed(Record):
    """The usage of some customers in a run. The run ends with the part that `is_last`."""

    supplier: str
    month: str
    height: Height
    usages: Annotated[tuple[Usage, ...], Size(0, AT_ONCE)]
    is_last: bool


def _idle_books(context: Context) -> SupplyBooks:
    """Return the books. Raises Rejected while validators compute invoices, because all must see the same terms."""
    books = SupplyBooks(context.records)
    if run := books.open_run(context.block.time_ms):
        raise Rejected("busy", f"the invoices of {run.supplier} for {run.month.name} are under way; try again later")
    return books


def _check_supplier(name: str) -> None:
    if is_pseudonym(name):
        raise Rejected("not_supplier", "invoices cost all validators much work; ask one of them to register your name")


def _set_prices(context: Context, content: bytes) -> None:
    prices = PriceList.decode(content)
    books = _idle_books(context)
    _check_supplier(context.signer)
    known = books.price_list(context.signer)
    if known is not None and known.currency != prices.currency and books.last_number(context.signer):
        raise Rejected(
            "other_currency", f"the accounts of {context.signer} are in {known.currency}; keep that currency"
        )
    for tariff in prices.tariffs:
        if tariff.rates and not covers_week(tariff.rates):
            raise Rejected("no_prices", f"tariff {tariff.name} has no price at some times; add a rate without limits")
    context.records.put(dated_key(PRICES, context.signer, prices.from_s), content)


def _set_series(context: Context, content: bytes) -> None:
    series = PriceSeries.decode(content)
    _check_supplier(context.signer)
    _idle_books(context).records.put(series_key(context.signer, series.name, series.from_s), content)


def _set_community(context: Context, content: bytes) -> None:
    community = Community.decode(content)
    for one in (community, _idle_books(context).community(community.name) or community):
        if one.manager != context.signer:
            raise Rejected("not_manager", f"the community {one.name!r} belongs to {one.manager[:60]!r}")
    context.records.put(dated_key(COMMUNITY, community.name, community.from_s), content)


def _set_shares(context: Context, content: bytes) -> None:
    books = _idle_books(context)
    for one in Shares.decode(content).members:
        if _manager_of(books, one.community) != context.signer:
            raise Rejected("not_manager", f"{context.signer} does not manage the community {one.community!r}")
        context.records.put(dated_key(SHARES, one.community, one.from_s) + one.meter.encode(), one.encode())


def _manager_of(books: SupplyBooks, name: str) -> str:
    community = books.community(name)
    if community is None:
        raise Rejected("no_community", f"there is no community {name!r}; send its terms first")
    return community.manager


def _check_consent(meter: str, needed: Iterable[str], parties: Sequence[str]) -> None:
    if missing := [name for name in needed if name not in parties]:
        raise Rejected("not_party", f"{meter}: {missing[0][:60]!r} must agree; propose this as an agreement")


def _set_connections(context: Context, content: bytes) -> None:
    given = Connections.decode(content)
    books, parties = _idle_books(context), context.parties or (context.signer,)
    market = RegionIntervals(context)
    if given.supplier not in parties:
        raise Rejected("not_party", f"the supplier {given.supplier[:60]!r} must agree")
    if not {*given.contracts}.issuperset(market_contracts(context.view, given.connections)):
        raise Rejected("new_contract", f"a customer has a new contract; {given.supplier} must propose the supply again")
    for connection in given.connections:
        meter, known = checked_name(connection.meter), books.connection(connection.meter).supplies
        for supply in connection.supplies:
            if supply.supplier != given.supplier:
                raise Rejected("not_party", f"{meter}: {given.supplier} can set only its own contracts")
            _check_consent(meter, needed_consent(books, supply, known), parties)
            if supply.party and market.resource(meter) is None:
                raise Rejected("no_resource", f"{meter} is no resource of this chain; connect it, or remove its party")
            context.view.put(operator_key(meter, supply.operator), b"\x01")
        _check_consent(meter, sorted(affected_parties(books, given.supplier, connection)), parties)
        reserve_names(context, meter, given.supplier, known)
        others = [one for one in known if one.supplier != given.supplier]
        for other in others:
            if any(other.overlaps(one.from_s, one.until_s) for one in connection.supplies):
                raise Rejected(
                    "supplied", f"{meter}: {other.supplier} supplies it then; it must end its contract first"
                )
        supplies = tuple(sorted((*others, *connection.supplies), key=lambda one: one.from_s))
        context.records.put(key_of(CONNECTION, meter), Connection(meter, supplies).encode())
        if any(supply.party for supply in (*known, *supplies)):
            periods = tuple((one.from_s, one.until_s, one.party, one.supplier) for one in supplies if one.party)
            market.records.put(SUPPLIER_KEY + meter.encode(), Suppliers(periods).encode())


def market_contracts(view: View, connections: Sequence[Connection]) -> tuple[bytes, ...]:
    """Return the ids of the contracts that the parties of these connections have for their meters."""
    pairs = {(supply.party, one.meter) for one in connections for supply in one.supplies if supply.party}
    by_side = RegionContracts.of(view).by_side() if pairs else {}
    return tuple(sorted({number for pair in pairs for number in by_side[pair]}))


def affected_parties(books: SupplyBooks, supplier: str, wanted: Connection) -> set[str]:
    """Return the parties who hand over more bills, or lose the invoice for a time whose revenue the supplier has."""
    before = [one for one in books.connection(wanted.meter).supplies if one.party and one.supplier == supplier]
    after = [one for one in wanted.supplies if one.party]
    gate = RegionIntervals.of(books.records.view).gate if before else None
    affected = set[tuple[str, str]]()
    for at_s in {at_s for supply in (*before, *after) for at_s in (supply.from_s, supply.until_s)}:
        old = {(one.party, one.customer) for one in before if one.from_s <= at_s < one.until_s}
        new = {(one.party, one.customer) for one in after if one.from_s <= at_s < one.until_s}
        affected |= new ^ old if gate and at_s <= gate.start_s else new - old
    return {party for party, _ in affected}


def needed_consent(books: SupplyBooks, supply: Supply, known: tuple[Supply, ...]) -> list[str]:
    """Return who must agree to a contract besides its supplier. Nobody must agree to shorten a `known` one."""
    if any(supply.is_part_of(one) for one in known):
        return []
    return [supply.operator, *([_manager_of(books, supply.community)] if supply.community else [])]


def new_run(
    view: View, supplier: str, month: Month, height: int, until_ms: int = 0, customers: tuple[str, ...] = ()
) -> Run:
    """Return a run under the rules that are in force."""
    rules = Rule.TARIFF_COMPONENTS.applies(view), Rule.OPEN_ITEMS.applies(view)
    run = Run(supplier, month, height, until_ms, *rules, customers, has_sales=Rule.LISTED_SALES.applies(view))
    if Rule.INDIRECT_ESTIMATES.applies(view):
        return replace(run, has_indirect_estimates=SupplyBooks.of(view).has_indirect_estimates(supplier, month.name))
    return run


def check_period(books: SupplyBooks, supplier: str, period: str) -> None:
    """Raise Rejected if a part of a period is invoiced as a period of another length."""
    for other in books.periods(supplier):
        if other != period and {*months_of(other)} & {*months_of(period)}:
            remedy = f"give {other} to correct it, or a period that does not overlap it"
            raise Rejected("overlaps", f"{period} overlaps {other}, which is invoiced; {remedy}")


def end_of(books: SupplyBooks, run: Run) -> int:
    """Return the time up to which a run needs readings."""
    ends_s = [supply.until_s for _, supply in books.supplies_in(run)] if run.customers else []
    return min(run.month.until_s, max(ends_s, default=run.month.until_s))


def check_month(view: View, run: Run, now_s: int) -> None:
    """Raise Rejected unless the validators can compute the invoices of a run."""
    books, month, rules = SupplyBooks.of(view), run.month, reading_rules(view)
    if end_of(books, run) > now_s + rules.early_limit_s:
        raise Rejected("too_early", f"{month.name} is not over; wait until it is")
    if month.from_s - DAY_S < now_s - rules.late_limit_s:
        days = rules.late_limit_s // DAY_S
        raise Rejected("too_late", f"{month.name} is final: this chain keeps readings for {days} days (late_limit_s)")
    check_period(books, run.supplier, month.name)
    pricing, needed = Pricing(books, run), books.supplies_in(run)
    if len(needed) > (most := CONTRACTS_MAX // len(months_of(month.name))):
        problem = f"{month.name} has {len(needed):,} contracts, but a supplier may have {most:,}"
        raise Rejected("too_many", f"{problem}; divide them among several folders")
    for tariff, community in sorted({(one.tariff, one.community) for _, one in needed if one.supplier == run.supplier}):
        pricing.tariff(tariff)
        if community:
            pricing.community(community)


def _invoice_month(context: Context, content: bytes) -> None:
    _begin_run(context, Month.decode(content))


def _invoice_customers(context: Context, content: bytes) -> None:
    chosen = Chosen.decode(content)
    _begin_run(context, chosen.month, chosen.customers)


def _begin_run(context: Context, month: Month, customers: tuple[str, ...] = ()) -> None:
    block = context.block
    run = new_run(context.view, context.signer, month, block.height, block.time_ms + _RUN_MS, customers)
    check_month(_idle_books(context).records.view, run, block.time_ms // 1000)
    context.records.put(RUN, run.encode())
    if run.has_indirect_estimates:
        context.records.put(key_of(INDIRECT, run.supplier, month.name), b"\x01")
    books = SupplyBooks(context.records)
    if customers and month.name not in books.periods(run.supplier):
        context.records.put(key_of(PARTIAL, run.supplier, month.name), b"\x01")
    elif not customers and books.is_partial(run.supplier, month.name):
        context.records.delete(key_of(PARTIAL, run.supplier, month.name))


def _issue(context: Context, content: bytes) -> None:
    part, books, now_ms = Confirmed.decode(content), SupplyBooks(context.records), context.block.time_ms
    run = books.open_run(now_ms)
    if run is None or (run.supplier, run.month.name, run.height) != (part.supplier, part.month, part.height):
        raise Rejected("no_run", "these invoices are not asked for any more")
    pricing = Pricing(books, run)
    for usage in part.usages:
        documents, deduction = pricing.issue(usage, books.last_number(run.supplier) + 1, now_ms // 1000)
        for invoice in documents:
            _add(books, invoice)
        if deduction is not None:
            context.records.put(deduction_key(documents[-1]), deduction.encode())
    if part.is_last:
        context.records.delete(RUN)
    else:
        context.records.put(RUN, replace(run, until_ms=now_ms + _RUN_MS).encode())


def _on_market_change(context: Context, payload: bytes) -> None:
    """Begin a run anew if a bill or a payment of its time changes, because all validators must see the same ones."""
    books = SupplyBooks(context.records)
    run = books.open_run(context.block.time_ms)
    interval = Interval.of_key(payload)
    period = RegionIntervals(context).period(interval) if run and run.has_sales else None
    is_earlier = run and (period.from_s if period else interval.start_s) < end_of(books, run)
    if run and is_earlier and any(supply.party for _, supply in books.supplies_in(run)):
        context.records.put(RUN, replace(run, height=context.block.height).encode())


def _add(books: SupplyBooks, invoice: Invoice) -> None:
    records, supplier, customer, number = books.records, invoice.supplier, invoice.customer, invoice.number
    records.put(invoice_key(supplier, customer, number), invoice.encode())
    records.put(key_of(ISSUED, supplier), number.to_bytes(4))
    if invoice.cancels:
        records.delete(key_of(VALID, supplier, invoice.month, customer))
    else:
        records.put(key_of(VALID, supplier, invoice.month, customer), number.to_bytes(4))
    _book(books, supplier, customer, CustomerAccount(invoiced=invoice.total))


def _book(books: SupplyBooks, supplier: str, customer: str, more: CustomerAccount) -> None:
    known = books.account(supplier, customer)
    changed = CustomerAccount(known.invoiced + more.invoiced, known.paid + more.paid)
    books.records.put(key_of(ACCOUNT, supplier, customer), changed.encode())


def _add_payments(context: Context, content: bytes) -> None:
    payments = Payments.decode(content).payments
    books = SupplyBooks(context.records)
    run = books.open_run(context.block.time_ms)
    if run is not None and run.has_components and run.supplier == context.signer:
        raise Rejected("busy", f"the invoices for {run.month.name} are under way and state payments; try again later")
    for payment in payments:
        key = payment_key(context.signer, payment)
        known = context.records.find(key, Payment)
        if known is None:
            context.records.put(key, payment.encode())
            _book(books, context.signer, payment.customer, CustomerAccount(paid=payment.amount))
        elif known != payment:
            problem = f"the payment {payment.reference!r} of {payment.customer} is recorded with another date or amount"
            raise Rejected("exists", f"{problem}; restore it, and add the difference with a new reference")


def _correct_payments(context: Context, content: bytes) -> None:
    books = _idle_books(context)
    for payment in Payments.decode(content).payments:
        key = payment_key(context.signer, payment)
        recorded = context.records.find(key, Payment)
        if payment.amount:
            context.records.put(key, payment.encode())
        else:
            context.records.delete(key)
        difference = payment.amount - (recorded.amount if recorded else 0)
        _book(books, context.signer, payment.customer, CustomerAccount(paid=difference))


def _set_orders(context: Context, content: bytes) -> None:
    records = _idle_books(context).records
    for order in BankOrders.decode(content).orders:
        key = key_of(ORDER, context.signer, order.customer) + order.reference.encode()
        if order.parts:
            records.put(key, order.encode())
        else:
            records.delete(key)


def _amend(context: Context, content: bytes) -> None:
    records = _idle_books(context).records
    for amendment in Amendments.decode(content).amendments:
        device = device_of(context.view, amendment.device)
        if device is None or device.owner != context.signer:
            raise Rejected("not_owner", f"{context.signer} did not register device {amendment.device[:60]!r}")
        key = dated_key(AMENDMENT, amendment.device, amendment.from_s)
        if amendment.marks:
            records.put(key, amendment.marks)
        else:
            records.delete(key)


def _skip_numbers(context: Context, content: bytes) -> None:
    last = UsedNumbers.decode(content).last
    issued = _idle_books(context).last_number(context.signer)
    if not issued <= last <= SKIPPED_MAX:
        raise Rejected("bad_number", f"numbers up to {issued} are used; give one from there to {SKIPPED_MAX}")
    context.records.put(key_of(ISSUED, context.signer), last.to_bytes(4))


def _check(view: View) -> None:
    """Raise BooksBroken unless each account is the sum of its invoices, credit notes and payments."""
    records, invoiced, paid = SupplyBooks.of(view).records, Counter[bytes](), Counter[bytes]()
    for _, value in records.items(INVOICE):
        invoice = Invoice.decode(value)
        invoiced[key_of(ACCOUNT, invoice.supplier, invoice.customer)] += invoice.total
        if invoice.total != invoice.vat + sum(line.amount for line in invoice.lines):
            raise BooksBroken(f"{NAME}: invoice {invoice.number} of {invoice.supplier} is not the sum of its lines")
    for key, value in records.items(PAYMENT):
        supplier, payment = key[len(PAYMENT) :].partition(b"\0")[0].decode(), Payment.decode(value)
        paid[key_of(ACCOUNT, supplier, payment.customer)] += payment.amount
    accounts = {key: CustomerAccount.decode(value) for key, value in records.items(ACCOUNT)}
    for key in sorted({*accounts, *invoiced, *paid}):
        if accounts.get(key) != CustomerAccount(invoiced[key], paid[key]):
            raise BooksBroken(f"{NAME}: {key.decode()!r} differs from its invoices, credit notes and payments")


SUPPLY = Module(
    name=NAME,
    handlers={
        SET_PRICES: _set_prices,
        SET_COMMUNITY: _set_community,
        SET_SHARES: _set_shares,
        SET_CONNECTIONS: _set_connections,
        INVOICE_MONTH: _invoice_month,
        ADD_PAYMENTS: _add_payments,
        CORRECT_PAYMENTS: _correct_payments,
        AMEND: _amend,
        SKIP_NUMBERS: _skip_numbers,
        SET_SERIES: _set_series,
        SET_ORDERS: _set_orders,
        INVOICE_CUSTOMERS: _invoice_customers,
    },
    guards={"register_device": guard_device},
    agreements={SET_CONNECTIONS: _set_connections},
    changes={INVOICES: _issue},
    listeners={BILLED_EVENT: _on_market_change, PAID_EVENT: _on_market_change},
    check=_check,
    dated=(AMENDMENT, INVOICE, PAYMENT, VALID, SHARES, SERIES, ORDER, DEDUCTION),
)

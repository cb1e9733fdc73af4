"""All steps from the files of a folder to the final invoices of a month. Any step can be repeated."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from zoneinfo import ZoneInfo

from coordinator.economy.supply.books import COMMUNITY, SupplyBooks
from coordinator.economy.supply.module import INVOICE_MONTH, check_month, new_run
from coordinator.economy.supply.pricing import Pricing
from coordinator.economy.supply.profiles import STEPS_PER_DAY
from coordinator.economy.supply.records import Invoice, Month, Supply
from coordinator.economy.supply.tariffs import Community
from coordinator.economy.supply.usage import Gap, MonthUsage, month_usage
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.storage.reading_store import StoredReadings
from gridaccord.invoices.customers import CUSTOMERS, read_customers, read_payments
from gridaccord.invoices.ledger import InvoiceError, Ledger
from gridaccord.invoices.prices import price_changes
from gridaccord.invoices.tariffs import TariffFile
from gridaccord.invoices.terms import changed_connections, new_payments, send_connections
from gridaccord.results.run_ledgers import reading, stored_view

METERS = "meters"
ImportMeters = Callable[[Collection[str]], Awaitable[tuple[list[str], list[str]]]]
"""Imports the files of some meters. Returns all warnings, and those about refused values of the month."""
_ONE_VALIDATOR = (
    "note: this ledger has one validator. A proof shows any later change to an invoice that somebody has kept."
    " It does not protect against whoever holds the folder, who can sign wrong readings or write the ledger anew."
)


@dataclass(frozen=True)
class Wishes:
    """`preview` issues nothing. `estimate` accepts long gaps. `reprice` applies new prices to an invoiced month."""

    preview: bool = False
    estimate: bool = False
    reprice: bool = False


@dataclass
class MonthInvoices:
    """All invoices and credit notes of a month, in the order of their numbers. Those from `first_new` on are new."""

    documents: list[Invoice]
    first_new: int
    warnings: list[str] = field(default_factory=list)

    @property
    def invoices(self) -> list[Invoice]:
        """The invoices that no credit note has cancelled."""
        cancelled = {one.cancels for one in self.documents}
        return [one for one in self.documents if not one.cancels and one.number not in cancelled]

    @property
    def credit_notes(self) -> list[Invoice]:
        return [one for one in self.documents if one.cancels]


async def invoice_month(
    folder: Path,
    ledger: Ledger,
    tariffs: TariffFile,
    month: Month,
    wishes: Wishes,
    import_meters: ImportMeters,
    progress: Callable[[str], None],
) -> MonthInvoices:
    """Bring the files to the ledger, and let it issue the invoices and credit notes that are due."""
    me, books = ledger.supplier, ledger.books
    await ledger.until_idle()
    supplies, warnings = await _send_terms(folder, ledger, tariffs, month, wishes)
    more, refused = await import_meters({name for name, own in supplies.items() if me in (one.operator for one in own)})
    warnings += more
    if refused and not (wishes.estimate or wishes.preview):
        raise InvoiceError(f"{refused[0]}. Or give --estimate to invoice without them")
    progress(f"computing the energy of {month.name}")
    first_new = books.last_number(me) + 1
    due, usage = _due(ledger, month)
    warnings += usage.warnings
    warnings += _gap_warnings(usage.gaps, tariffs.time_zone, may_estimate=wishes.estimate or wishes.preview or not due)
    if due and not wishes.preview:
        progress("the validators check it, and issue the invoices")
        await ledger.until_idle()
        await ledger.submit([(INVOICE_MONTH, month.encode())])
        await ledger.until_idle()
        if books.last_number(me) < due[-1].number and _due(ledger, month)[0]:
            raise InvoiceError("the validators have not confirmed all invoices; check their logs, and run this again")
    documents = books.invoices(me, month=month.name) + (due if wishes.preview else [])
    if not documents:
        raise InvoiceError(f"no customer is supplied in {month.name}; check --month, and the dates in {CUSTOMERS}")
    if first_new == 1 and len(committee(ledger.view, CURRENT).names) == 1:
        progress(_ONE_VALIDATOR)
    return MonthInvoices(documents, first_new, warnings)


async def _send_terms(
    folder: Path, ledger: Ledger, tariffs: TariffFile, month: Month, wishes: Wishes
) -> tuple[Mapping[str, Sequence[Supply]], list[str]]:
    """Check all files but those of the meters, and then send what is new. Return the contracts, and warnings."""
    books, me = ledger.books, ledger.supplier
    communities = (Community.decode(value) for _, value in books.records.items(COMMUNITY))
    customers = read_customers(folder, tariffs, me, {one.name for one in communities if one.manager != me})
    payments, warnings = read_payments(
        folder, tariffs.time_zone, lambda name: name in customers.addresses or bool(books.invoices(me, name))
    )
    warnings += [*customers.warnings, *_vacancies(customers.supplies, month, tariffs.time_zone)]
    if month.until_s > time.time():
        warnings.append(f"{month.name} is not over yet by this computer's clock")
    prices, notes = price_changes(books, me, folder, tariffs, customers.supplies, month, wishes.reprice)
    warnings += notes
    await ledger.submit(prices)
    await send_connections(ledger, changed_connections(books, me, customers.supplies))
    await ledger.submit([] if wishes.preview else new_payments(books, me, payments))
    return customers.supplies, warnings


def _vacancies(supplies: Mapping[str, Sequence[Supply]], month: Month, zone: str) -> list[str]:
    """Warn of meters that lose their customer within the month. An `until` may have been meant as the last day."""
    return [
        f"{CUSTOMERS}: nobody is invoiced for {meter} from {_local(one.until_s, zone)} on; `until` is the first day"
        " without supply"
        for meter, own in supplies.items()
        for one, following in pairwise([*own, None])
        if one
        and month.from_s < one.until_s < (month.until_s if following is None else min(month.until_s, following.from_s))
    ]


def _due(ledger: Ledger, month: Month) -> tuple[list[Invoice], MonthUsage]:
    """Return the invoices and credit notes that the chain would issue now, and the gaps in their readings."""
    now_s, run = int(time.time()), new_run(ledger.view, ledger.supplier, month, ledger.last_block()[0], 0)
    with reading(ledger.path) as connection:
        view, due = stored_view(connection), list[Invoice]()
        try:
            check_month(view, run, now_s)
            found = month_usage(view, run, StoredReadings(connection).registers_between)
        except Rejected as error:
            raise InvoiceError(error.detail) from None
        books = SupplyBooks.of(view)
        pricing, first = Pricing(books, run), books.last_number(run.supplier) + 1
        for usage in found.usages:
            due += pricing.documents(usage, first + len(due), now_s)
    return due, found


def _gap_warnings(gaps: Sequence[Gap], zone: str, *, may_estimate: bool) -> list[str]:
    """Return a line for each gap. Raises InvoiceError if more than a day of a meter is missing, and it may not be."""

    def text(gap: Gap) -> str:
        span = f"between {_local(gap.from_s, zone)} and {_local(gap.until_s, zone)}"
        return f"{gap.meter} lacks {'readings' if gap.is_total else 'its export'} for {gap.steps / 4:g} hours {span}"

    long = [gap for gap in gaps if gap.is_total and gap.steps > STEPS_PER_DAY]
    if long and not may_estimate:
        others = f" ({len(long) - 1:,} more meters lack over a day)" if long[1:] else ""
        remedy = f"add the files to {METERS}/, or give --estimate and correct the invoices later"
        raise InvoiceError(f"{text(long[0])}{others}; {remedy}")
    return [f"{text(gap)}; this energy is estimated" for gap in gaps]


def _local(at_s: int, zone: str) -> str:
    return f"{datetime.fromtimestamp(at_s, ZoneInfo(zone)):%Y-%m-%d %H:%M}".removesuffix(" 00:00")

"""All steps from the files of a folder to the final invoices of a month. Any step can be repeated."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from coordinator.extensions.retail.books import COMMUNITY
from coordinator.extensions.retail.module import AT_ONCE, INVOICE_CUSTOMERS, INVOICE_MONTH, Chosen, end_of, new_run
from coordinator.extensions.retail.records import MONTH, Invoice, Month, Supply
from coordinator.extensions.retail.tariffs import Community
from coordinator.ledger.machine.registry import CURRENT, committee
from gridaccord.refusals import IN_INVOICES, refuse
from gridaccord.retail import codes
from gridaccord.retail.invoices.carried import doubts_of_carried_values
from gridaccord.retail.invoices.customers import CUSTOMERS, Customers, read_customers
from gridaccord.retail.invoices.findings import Findings, Review, terms_digest
from gridaccord.retail.invoices.gaps import check_imports_are_priced, judge_gaps, local_text
from gridaccord.retail.invoices.ledger import InvoiceError, Ledger
from gridaccord.retail.invoices.outdated import (
    Outdated,
    doubts_of_earlier_rules,
    due_documents,
    forget_checks,
    other_periods,
    outdated_warnings,
)
from gridaccord.retail.invoices.payments import record_payments
from gridaccord.retail.invoices.prices import price_changes
from gridaccord.retail.invoices.scope import Scope
from gridaccord.retail.invoices.tariffs import TARIFFS, TariffFile
from gridaccord.retail.invoices.terms import (
    Request,
    changed_connections,
    check_leading_zeros,
    send_connections,
    unlisted_contracts,
)
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.verdicts import Strictness

ImportMeters = Callable[[Collection[str], Scope], Awaitable[tuple[list[Diagnostic], list[Diagnostic]]]]
"""Imports the files of some meters. Returns the scope's warnings, and those about its refused values of the month."""
_ONE_VALIDATOR = codes.SOLE_INVOICE_VALIDATOR(
    "this ledger has one validator. A proof shows any later change to an invoice that somebody has kept."
    " It does not protect against whoever holds the folder, who can sign wrong readings or write the ledger anew."
)


@dataclass(frozen=True)
class Wishes:
    """`preview` issues nothing. `estimate` accepts long gaps. `reprice` applies new prices to an invoiced month."""

    preview: bool = False
    estimate: bool = False
    reprice: bool = False
    after_number: int = 0
    customers: tuple[str, ...] = ()
    """If any are given, the others get no invoice."""
    strictness: Strictness = field(default_factory=Strictness)


@dataclass
class MonthInvoices:
    """All invoices and credit notes of a month, in the order of their numbers. Those from `first_new` on are new."""

    documents: list[Invoice]
    first_new: int
    outdated: list[Outdated] = field(default_factory=list)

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
    warnings: list[Diagnostic],
    progress: Callable[[str], None],
) -> MonthInvoices:
    """Bring the files to the ledger, and let it issue what is due. A scratch ledger issues nothing.

    Diagnostics are added to `warnings` at once, so that an error loses none.
    """
    me, books = ledger.supplier, ledger.books
    await ledger.until_idle()
    is_first = month.name not in books.periods(me)
    customers = await _send_terms(folder, ledger, tariffs, month, wishes, warnings)
    scope = Scope(ledger, month, wishes.customers)
    warnings[:] = scope.relevant(warnings)
    notes, refused = await import_meters(operated_meters(ledger, customers), scope)
    warnings += notes
    progress(f"computing the energy of {month.name}")
    first_new = books.last_number(me) + 1
    height = ledger.last_block()[0]
    errors = _refusal_errors(refused, wishes.strictness)
    due, usage = due_documents(ledger, month, wishes.customers)
    check_imports_are_priced(due, ledger, tariffs)
    gap_warnings, gap_errors = judge_gaps(
        usage.gaps, ledger, customers, tariffs.time_zone, may_estimate=wishes.estimate
    )
    errors += gap_errors if due else ()
    warnings += usage.warnings
    if errors and not wishes.estimate:
        if not wishes.preview:
            more = f" (--preview lists {len(errors) - 1:,} more)" if errors[1:] else ""
            raise InvoiceError(errors[0] + more + ("" if wishes.customers else _hint_at_leaver(ledger, month)))
        warnings.insert(0, codes.PREVIEW_WOULD_STOP(f"without --preview, this stops the command: {errors[0]}"))
    warnings += gap_warnings

    def chosen(unissued: Sequence[Invoice]) -> list[Invoice]:
        every = *books.invoices(me, month=month.name), *unissued
        return [document for document in every if not wishes.customers or document.customer in wishes.customers]

    result = MonthInvoices(chosen(due), first_new)
    if not result.documents:
        raise InvoiceError(f"no customer is supplied in {month.name}; check --month, and the dates in {CUSTOMERS}")
    warnings += doubts_of_earlier_rules(ledger, tariffs, month, wishes.customers, due)
    warnings += doubts_of_carried_values(books, me, tariffs, month, result.invoices)
    if any(not invoice.sender for invoice in result.invoices):
        remedy = f"add `supplier: {{name: ..., address: ...}}` to {TARIFFS}. --reprice then replaces issued ones"
        warnings.append(codes.NO_SENDER("the invoices name no sender", month.name, remedy))
    if not ledger.is_scratch:
        wishes.strictness.check(warnings)
        if due:
            refuse(IN_INVOICES, warnings, wishes.strictness)
        if is_first or any(warning.code == codes.PRICES_KEPT.name for warning in warnings):
            Findings.of(folder, month.name).set_terms(terms_digest(folder, tariffs, month))
        elif wishes.reprice:
            Findings.of(folder, month.name).set_terms("")
    if due and not ledger.is_scratch:
        # `send` must find the doubts even if this process is killed while the validators issue.
        Findings.of(folder, month.name).add(Review(wishes.customers, warnings, wishes.strictness.accept))
        progress("the validators check it, and issue the invoices")
        await _issue(ledger, month, wishes.customers, due[-1].number)
        result.documents = chosen(())
    if any(document.number == 1 for document in result.documents) and len(committee(ledger.view, CURRENT).names) == 1:
        warnings.append(_ONE_VALIDATOR)

    def prices(period: Month) -> list[Request]:
        return price_changes(books, me, folder, tariffs, customers.supplies, period)[0]

    outdated = await other_periods(ledger, tariffs, None if wishes.customers else month, height, prices, progress)
    if ledger.is_scratch:
        outdated = [period for period in outdated if period.month != month.name]
    warnings[:0] = outdated_warnings(outdated)
    result.outdated = outdated
    return result


def _refusal_errors(refused: Sequence[Diagnostic], strictness: Strictness) -> list[str]:
    """Return the errors about refused values, with all options that let the invoices do without them."""
    unaccepted = sorted({doubt.code for doubt in strictness.refused(refused)})
    options = " --accept ".join(["--estimate", *unaccepted])
    return [f"{values}. Or give {options} to invoice without them" for values in refused]


def customers_of(folder: Path, ledger: Ledger, tariffs: TariffFile) -> Customers:
    communities = (Community.decode(value) for _, value in ledger.books.records.items(COMMUNITY))
    of_others = {community.name for community in communities if community.manager != ledger.supplier}
    return read_customers(folder, tariffs, ledger.supplier, of_others)


def operated_meters(ledger: Ledger, customers: Customers) -> set[str]:
    """Return the meters of present and former customers whose readings the supplier delivers itself."""
    listed = ((meter, supply) for meter, supplies in customers.supplies.items() for supply in supplies)
    contracts = *listed, *ledger.books.supplies()
    return {meter for meter, supply in contracts if supply.operator == supply.supplier == ledger.supplier}


async def _send_terms(
    folder: Path, ledger: Ledger, tariffs: TariffFile, month: Month, wishes: Wishes, warnings: list[Diagnostic]
) -> Customers:
    """Send what is new in all files but those of the meters. Return the customers."""
    books, me = ledger.books, ledger.supplier
    customers = customers_of(folder, ledger, tariffs)
    check_leading_zeros(books, me, customers)
    _check_chosen(ledger, customers, wishes.customers)
    prices, of_prices = price_changes(books, me, folder, tariffs, customers.supplies, month, wishes.reprice)
    warnings += of_prices
    if month.name in books.periods(me) and not wishes.reprice:
        warnings += _doubts_of_kept_prices(Findings.of(folder, month.name), has_new_prices=bool(prices))
    warnings += [*customers.warnings, *_vacancies(customers.supplies, month, tariffs.time_zone)]
    warnings += [
        warning
        for from_s, until_s, warning in customers.passing_warnings
        if from_s < month.until_s and month.from_s < until_s
    ]
    warnings += await record_payments(folder, ledger, tariffs)
    if prices and month.name in books.periods(me):
        forget_checks(ledger)
    await ledger.submit(prices)
    await send_connections(ledger, changed_connections(books, me, customers), tariffs)
    if end_of(books, new_run(ledger.view, me, month, 0, customers=wishes.customers)) > time.time():
        warnings.append(codes.PERIOD_NOT_OVER(f"{month.name} is not over yet by this computer's clock", month.name))
    warnings += unlisted_contracts(books, me, customers, tariffs.time_zone)
    return customers


def _doubts_of_kept_prices(findings: Findings, *, has_new_prices: bool) -> list[Diagnostic]:
    """Return the doubts that today's files may no longer show, although the period keeps the prices in doubt."""
    of_files = () if has_new_prices else (codes.PRICES_INCLUDE_VAT, codes.LOW_FILE_PRICES)
    kept = findings.latest(codes.YEAR_WITHOUT_HOLIDAYS, codes.HIGH_PRICE_MARGIN, codes.LOW_HOURLY_SHARES, *of_files)
    return [doubt.changed(remedy="correct the files if you have not yet, and give --reprice") for doubt in kept]


def _check_chosen(ledger: Ledger, customers: Customers, chosen: Sequence[str]) -> None:
    if len(chosen) > AT_ONCE:
        raise InvoiceError(f"--customer: give at most {AT_ONCE} at a time")
    for name in chosen:
        if name not in customers.addresses:
            raise InvoiceError(f"--customer: {name[:60]!r} is not known; give an id from {CUSTOMERS}")


def _hint_at_leaver(ledger: Ledger, month: Month) -> str:
    """Return advice if a customer's supply ends within a quarter or a year, and it has no invoice yet."""
    own = (supply for _, supply in ledger.books.supplies() if supply.supplier == ledger.supplier)
    ends_s = {supply.customer: supply.until_s for supply in sorted(own, key=lambda supply: supply.until_s)}
    invoiced = ledger.books.valid_numbers(ledger.supplier, month.name)
    leavers = [name for name, end_s in ends_s.items() if month.from_s < end_s < month.until_s and name not in invoiced]
    if not leavers or MONTH.fullmatch(month.name):
        return ""
    return f". For only the final invoice of {leavers[0]}, give --customer {leavers[0]}"


async def _issue(ledger: Ledger, month: Month, customers: tuple[str, ...], last_number: int) -> None:
    await ledger.until_idle()
    request = (INVOICE_CUSTOMERS, Chosen(month, customers).encode()) if customers else (INVOICE_MONTH, month.encode())
    await ledger.submit([request])
    await ledger.until_idle()
    if ledger.books.last_number(ledger.supplier) < last_number and due_documents(ledger, month, customers)[0]:
        raise InvoiceError("the validators have not confirmed all invoices; check their logs, and run this again")


def _vacancies(supplies: Mapping[str, Sequence[Supply]], month: Month, zone: str) -> list[Diagnostic]:
    """Warn of meters that lack a customer for a part of the month. An `until` may have been meant as the last day."""
    return [
        codes.VACANT_METER(
            f"{CUSTOMERS}: nobody is invoiced for {meter} from {local_text(one.until_s, zone)} on",
            meter,
            "`until` is the first day without supply",
        )
        for meter, own in supplies.items()
        for one, following in pairwise([*own, None])
        if one
        and one.until_s < min(month.until_s, following.from_s if following else month.until_s)
        and month.from_s < (following.from_s if following else one.until_s)
    ]

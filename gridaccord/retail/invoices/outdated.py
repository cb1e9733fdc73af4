"""Finds the periods whose invoices do not follow from today's files, and the months that were skipped.

A period is computed again only if something on which it depends has changed since it was last found right. The file
that remembers this can be deleted.
"""

from __future__ import annotations

import hashlib
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from coordinator.extensions.retail.books import PRICES, Receivables, dated_key
from coordinator.extensions.retail.counting import REMEMBERED_MONTHS
from coordinator.extensions.retail.courses import WITHDRAWN, amendments_of, meter_of
from coordinator.extensions.retail.module import check_month, new_run
from coordinator.extensions.retail.pricing import Pricing
from coordinator.extensions.retail.records import DAY_S, FOREVER_S, Invoice, Month, Payment, months_of
from coordinator.extensions.retail.usage import MonthUsage, month_usage
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.records import DEVICE
from coordinator.ledger.machine.meter_log import log_of
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.reading_store import StoredReadings
from coordinator.market.offers import MICRO
from gridaccord.audit.meter_keys import state_folder
from gridaccord.audit.run_ledgers import reading
from gridaccord.retail import codes
from gridaccord.retail.invoices.gaps import local_text
from gridaccord.retail.invoices.ledger import InvoiceError, Ledger
from gridaccord.retail.invoices.prices import lacks_true_quantities, with_true_quantities
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError
from gridaccord_base.grouping import grouped
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format, FormatError
from topology.validation import counted

_FORMAT = Format("checked")
Requests = Sequence[tuple[str, bytes]]


@dataclass(frozen=True)
class Outdated:
    """A period that needs a run. `changes` has what that run would add to each customer's account, if it is known."""

    month: str
    problem: str
    changes: dict[str, float] = field(default_factory=dict)


SKIPPED = "has no invoices"


def outdated_warnings(periods: Sequence[Outdated]) -> Iterator[Diagnostic]:
    for period in periods:
        if period.problem != SKIPPED:
            remedy = f"run this command with --month {period.month}"
            yield codes.PERIOD_OUTDATED(f"{period.month} {period.problem}", period.month, remedy)
    if skipped := [period.month for period in periods if period.problem == SKIPPED]:
        problem = f"no invoices are issued for {', '.join(skipped)}"
        yield codes.PERIOD_SKIPPED(problem, skipped, "run this command with each as --month")


def due_documents(ledger: Ledger, month: Month, customers: tuple[str, ...] = ()) -> tuple[list[Invoice], MonthUsage]:
    """Return the invoices and credit notes that the chain would issue now, and their usage. Raises InvoiceError."""
    now_s = int(time.time())
    run = new_run(ledger.view, ledger.supplier, month, ledger.last_block()[0], customers=customers)
    first = ledger.books.last_number(run.supplier) + 1
    due: list[Invoice] = []
    try:
        check_month(ledger.view, run, now_s)
        with reading(ledger.path) as connection:
            usage = month_usage(ledger.view, run, StoredReadings(connection).registers_between)
        pricing = Pricing(ledger.books, run)
        for of_customer in usage.usages:
            due += pricing.documents(of_customer, first + len(due), now_s)
    except Rejected as error:
        raise InvoiceError(error.detail) from None
    return due, usage


def doubts_of_earlier_rules(
    ledger: Ledger, tariffs: TariffFile, month: Month, customers: tuple[str, ...], due: Sequence[Invoice]
) -> Iterator[Diagnostic]:
    """Name the totals that today's rules would change, if a period was invoiced before protocol version 9."""
    prices = ledger.books.price_list(ledger.supplier, month.from_s)
    if prices is None or not lacks_true_quantities(prices):
        return
    with ledger.scratch() as scratch:
        key = dated_key(PRICES, ledger.supplier, month.from_s)
        scratch.books.records.put(key, with_true_quantities(prices, tariffs).encode())
        right, _ = due_documents(scratch, month, customers)
    changes = Counter[str]()
    rounding = Counter[str]()
    for sign, documents in ((1, right), (-1, due)):
        for document in documents:
            changes[document.customer] += sign * document.total
            # Each line and the VAT are rounded by themselves, so a total that is divided otherwise may move this far.
            rounding[document.customer] += ((len(document.lines) + 1) * prices.rounding + prices.total_rounding) // 2
    if wrong := {name: change for name, change in sorted(changes.items()) if abs(change) > rounding[name]}:
        listed = [f"{name} {change / MICRO:+,.2f}" for name, change in wrong.items()]
        totals = counted("[total needs|totals need] a correction", listed)
        problem = f"{month.name} follows the earlier rules for sales and registers, so {totals}"
        yield codes.EARLIER_INVOICE_RULES(problem, month.name, codes.EARLIER_INVOICE_RULES.remedy)


def _file(ledger: Ledger) -> Path:
    return state_folder(ledger.home, ledger.genesis.name) / "checked.json"


def forget_checks(ledger: Ledger) -> None:
    """Call this before an invoiced period gets other prices. The run may end before it corrects the invoices."""
    if not ledger.is_scratch:
        _file(ledger).unlink(missing_ok=True)


async def other_periods(
    ledger: Ledger,
    tariffs: TariffFile,
    done: Month | None,
    done_height: int,
    prices: Callable[[Month], Requests],
    progress: Callable[[str], None],
    only: Collection[str] | None = None,
) -> list[Outdated]:
    """Return the periods that need a run, of all or of `only` some. `done` was right as of the block `done_height`."""
    file = _file(ledger)
    checked: dict[str, Any] = {"height": done_height, "periods": {}}
    with suppress(OSError, FormatError):
        checked |= _FORMAT.read_json(file)
    oldest_s = int(time.time()) - reading_rules(ledger.view).late_limit_s + DAY_S
    invoiced = [tariffs.month(name) for name in ledger.books.periods(ledger.supplier)]
    others = [month for month in invoiced if (only is None or month.name in only) and month != done]
    with reading(ledger.path) as connection:
        stored = StoredReadings(connection)
        inputs = _Inputs(ledger, stored, done_height)
        new_times_s = stored.times_since(checked["height"]) if others else []
        right = {done.name: inputs.digest(done, ())} if done else {}
        outdated = list(_skipped(tariffs, [*others, done], inputs, oldest_s)) if done else []
        for month in (month for month in others if month.from_s >= oldest_s):
            try:
                requests = prices(month)
                digest = inputs.digest(month, requests)
                has_news = checked["height"] > done_height or any(
                    month.from_s < at_s < month.until_s for at_s in new_times_s
                )
                if has_news or digest != checked["periods"].get(month.name):
                    progress(f"checking the invoices of {month.name}")
                    if difference := await _difference(ledger, month, requests):
                        outdated.append(difference)
                        continue
                right[month.name] = digest
            except GridAccordError as error:
                outdated.append(Outdated(month.name, f"cannot be checked ({error})"))
    if not ledger.is_scratch and only is None:
        file.parent.mkdir(parents=True, exist_ok=True)
        replace_file(file, json_text(_FORMAT.stamped({"height": done_height, "periods": right})).encode())
    return sorted(outdated, key=lambda period: months_of(period.month))


async def _difference(ledger: Ledger, month: Month, prices: Requests) -> Outdated | None:
    with ledger.scratch() as scratch:
        await scratch.submit(prices)
        is_partial = ledger.books.is_partial(ledger.supplier, month.name)
        invoiced = ledger.books.valid_numbers(ledger.supplier, month.name) if is_partial else {}
        due, _ = due_documents(scratch, month, tuple(invoiced))
    totals = Counter[str]()
    for document in due:
        totals[document.customer] += document.total
    if not totals:
        return None
    changes = {customer: total / MICRO for customer, total in totals.items()}
    listed = [f"{customer} {change:+,.2f}" if change else customer for customer, change in changes.items()]
    corrections = counted("[customer needs|customers need] a corrected invoice", listed)
    return Outdated(month.name, f"is out of date, so {corrections}", changes)


class _Inputs:
    """All on which invoices depend, except for the readings within their period."""

    def __init__(self, ledger: Ledger, stored: StoredReadings, height: int) -> None:
        self._ledger = ledger
        supplies = ledger.books.supplies()
        communities = {supply.community for _, supply in supplies if supply.supplier == ledger.supplier} - {""}
        # The sales of another supplier change what its members leave for a common community.
        suppliers = {supply.supplier for _, supply in supplies if supply.community in communities} - {ledger.supplier}
        self._other_suppliers = sorted(suppliers)
        self._supplies = [
            (meter, supply)
            for meter, supply in supplies
            if supply.supplier == ledger.supplier or supply.community in communities
        ]
        registered = (key.removeprefix(DEVICE).decode() for key, _ in ledger.view.items(DEVICE))
        self._devices = grouped((meter_of(device), device) for device in registered)
        devices = sorted({device for meter, _ in self._supplies for device in self._devices.get(meter, ())})
        self._events = {device: log_of(ledger.view, device).life.events for device in devices}
        self._amended = {device for device in devices if len(amendments_of(ledger.view, device))}
        self._around_wh = cache(lambda at_s: stored.around_wh(devices, at_s, height))

    @cached_property
    def _instalments(self) -> list[Payment]:
        payments = Receivables(self._ledger.books, self._ledger.supplier).payments()
        return [payment for payment in payments if payment.is_instalment]

    def is_supplied(self, month: Month) -> bool:
        supplies = (supply for _, supply in self._supplies if supply.supplier == self._ledger.supplier)
        return any(supply.overlaps(month.from_s, month.until_s) for supply in supplies)

    def first_value_s(self) -> int:
        times_s = [at_s for registers in self._around_wh(0).values() for at_s in registers]
        for device in self._amended:
            marks = amendments_of(self._ledger.view, device)
            times_s += marks["at_s"][marks["flags"] != WITHDRAWN][:1].tolist()
        return min(times_s, default=FOREVER_S)

    def digest(self, month: Month, prices: Requests) -> str:
        digest = hashlib.sha256()
        for fact in (month, list(prices), *self._terms(month)):
            digest.update(repr(fact).encode())
        return digest.hexdigest()

    def _terms(self, month: Month) -> Iterator[object]:
        books = self._ledger.books
        yield protocol(self._ledger.view).version, books.valid_numbers(self._ledger.supplier, month.name)
        supplier = self._ledger.supplier
        prices = books.price_list(supplier, month.from_s)
        if prices and any(tariff.is_counted for tariff in prices.tariffs):
            earlier = [name for name in books.periods(supplier) if months_of(name) < months_of(month.name)]
            yield [books.valid_numbers(supplier, name) for name in earlier[-REMEMBERED_MONTHS:]]
            staying = ((meter, supply) for meter, supply in self._supplies if supply.until_s > month.until_s)
            yield [(meter, supply.customer, supply.tariff) for meter, supply in staying]  # They decide `is_last`.
        yield [payment for payment in self._instalments if month.from_s <= payment.paid_s < month.until_s]
        if any(books.sales(supplier, month) for supplier in self._other_suppliers):
            yield self._ledger.last_block()
        for community in sorted({supply.community for _, supply in self._supplies}):
            yield books.community(community, month.from_s)
        for meter, supply in self._supplies:
            if supply.overlaps(month.from_s, month.until_s):
                yield meter, max(supply.from_s, month.from_s), min(supply.until_s, month.until_s)
                yield (
                    supply.customer,
                    supply.supplier,
                    supply.operator,
                    supply.tariff,
                    supply.community,
                    supply.share_ppm,
                )
                if supply.party:
                    yield self._ledger.last_block()  # Any block may correct a bill or a contract's payment.
                yield books.hourly_shares(supply.community, meter, month.from_s)
                for device in self._devices.get(meter, ()):
                    yield from self._surroundings(device, month)

    def _surroundings(self, device: str, month: Month) -> Iterator[object]:
        first, last = (self._around_wh(at_s).get(device, {}) for at_s in (month.from_s, month.until_s))
        next_reading_s = min((at_s for at_s in last if at_s >= month.until_s), default=FOREVER_S)
        yield device, first, last, [event for event in self._events[device] if event.at_s <= next_reading_s]
        if device in self._amended:
            marks = amendments_of(self._ledger.view, device)
            if len(near := marks[(marks["until_s"] > month.from_s) & (marks["at_s"] < month.until_s)]):
                yield hashlib.sha256(near.tobytes()).digest()


def _skipped(tariffs: TariffFile, invoiced: Sequence[Month], inputs: _Inputs, oldest_s: int) -> Iterator[Outdated]:
    """Yield the months with contracts but no invoices, from the first values or invoices up to the last invoices."""
    covered = {name for period in invoiced for name in months_of(period.name)}
    first_s = min(inputs.first_value_s() + DAY_S, *(period.from_s for period in invoiced))
    at_s = max(first_s, oldest_s)
    while at_s < max(period.from_s for period in invoiced):
        month = tariffs.month(local_text(at_s, tariffs.time_zone)[:7])
        if month.name not in covered and month.from_s >= oldest_s and inputs.is_supplied(month):
            yield Outdated(month.name, SKIPPED)
        at_s = month.until_s

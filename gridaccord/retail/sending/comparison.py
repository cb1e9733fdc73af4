"""Computes invoices again from today's files, on a scratch ledger, and stops those that come out differently."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from coordinator.extensions.retail.module import SET_COMMUNITY
from coordinator.extensions.retail.open_items import NO_PERIOD
from coordinator.extensions.retail.records import Connection, Month
from gridaccord.retail import codes
from gridaccord.retail.invoices.customers import Customers
from gridaccord.retail.invoices.findings import are_terms_for_later
from gridaccord.retail.invoices.ledger import InvoiceError, Ledger
from gridaccord.retail.invoices.month import operated_meters
from gridaccord.retail.invoices.outdated import Outdated, Requests, other_periods
from gridaccord.retail.invoices.prices import price_changes
from gridaccord.retail.invoices.scope import Scope
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord.retail.invoices.terms import changed_connections, send_connections
from gridaccord.retail.meter_imports.combining import Span
from gridaccord.retail.meter_imports.folders import import_meters
from gridaccord.retail.meter_imports.inventory import touches
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError
from gridaccord_base.verdicts import Strictness

INVOICE_AGAIN = "run `gridaccord invoice` with --month"


@dataclass(frozen=True)
class Comparison:
    """Compares the invoices of some customers with those that `invoice` would issue today. It changes no file."""

    folder: Path
    ledger: Ledger
    settings: TariffFile
    customers: Customers
    customers_by_period: Mapping[str, set[str]]
    strictness: Strictness
    warnings: list[Diagnostic]

    async def check(self, unsent: Collection[str], progress: Callable[[str], None]) -> None:
        """Raise InvoiceError with all periods that differ. In `unsent` ones, edited terms without a date count too."""
        periods = [self.settings.month(name) for name in self.customers_by_period if name != NO_PERIOD]
        ledger = self.ledger
        repriced = set()

        def prices(period: Month) -> Requests:
            inputs = ledger.books, ledger.supplier, self.folder, self._terms_in(period), self.customers.supplies, period
            requests, notes = price_changes(*inputs)
            is_edited = period.name in unsent and any(note.code == codes.PRICES_KEPT.name for note in notes)
            if not is_edited or are_terms_for_later(self.folder, ledger, self.settings, period):
                return requests
            repriced.add(period.name)
            return price_changes(*inputs, reprice=True, may_lack_files=True)[0]

        with ledger.scratch() as scratch:
            outdated = await self._read_files(scratch, periods) if periods else []
            height = ledger.last_block()[0]
            names = self.customers_by_period
            outdated += await other_periods(scratch, self.settings, None, height, prices, progress, names)
        stops = []
        for period in outdated:
            code = codes.PERIOD_OUTDATED if period.changes else codes.INVOICES_UNCHECKED
            remedy = f"{INVOICE_AGAIN} {period.month}"
            if period.month in repriced:
                remedy += " --reprice, or without --reprice if the edited prices or sender are for later periods"
            warning = code(f"{period.month} {period.problem}", period.month, remedy)
            if self.customers_by_period[period.month] & period.changes.keys():
                stops.append(str(warning))
            elif period.changes or self.strictness.accepts(warning):
                self.warnings.append(warning)
            else:
                remedy = f"correct the file, or give --accept {code.name} if the invoices are still right"
                raise InvoiceError(f"{warning.message}; {remedy}")
        if stops:
            raise InvoiceError(". ".join([*stops, "Then run this command again"]))

    def _terms_in(self, period: Month) -> TariffFile:
        """Leave out the tariffs and communities that nobody has in a period, so that their faults stop nothing."""
        every = chain((supply for _, supply in self.ledger.books.supplies()), *self.customers.supplies.values())
        supplies = [supply for supply in every if supply.overlaps(period.from_s, period.until_s)]
        used = {name for supply in supplies for name in (supply.tariff, supply.community)}
        tariffs = {name: terms for name, terms in self.settings.tariffs.items() if name in used}
        communities = {name: terms for name, terms in self.settings.communities.items() if name in used}
        return self.settings.model_copy(
            update={"tariffs": tariffs or self.settings.tariffs, "communities": communities}
        )

    async def _read_files(self, scratch: Ledger, periods: list[Month]) -> list[Outdated]:
        """Give a scratch ledger today's contracts and readings. Return the periods whose own input is faulty."""
        unchecked = []
        scopes = {period: Scope(self.ledger, period, (*self.customers_by_period[period.name],)) for period in periods}

        def skip(error: GridAccordError, is_input: Callable[[Month], bool]) -> None:
            for period in periods:
                if is_input(period):
                    unchecked.append(Outdated(period.name, f"cannot be checked ({error})"))
                else:
                    problem = f"{period.name} is checked without a faulty file ({error})"
                    self.warnings.append(codes.INVOICES_UNCHECKED(problem, period.name, "correct the file"))

        def skip_file(error: GridAccordError, spans: Mapping[str, Span]) -> None:
            def is_input(period: Month) -> bool:
                devices = (device for device, span in spans.items() if touches(span, (period.from_s, period.until_s)))
                return any(map(scopes[period].has_device, devices))

            skip(error, is_input)

        async def add_contracts(connection: Connection) -> None:
            new = {*connection.supplies} - {*scratch.books.connection(connection.meter).supplies}
            try:
                for name in self.settings.communities.keys() & {supply.community for supply in new}:
                    if scratch.books.community(name) is None:
                        community = self.settings.community(name, scratch.supplier, periods[0])
                        await scratch.submit([(SET_COMMUNITY, community.encode())])
                await send_connections(scratch, [connection])
            except GridAccordError as error:
                skip(error, lambda period: any(supply.overlaps(period.from_s, period.until_s) for supply in new))

        for connection in changed_connections(scratch.books, scratch.supplier, self.customers):
            await add_contracts(connection)
        meters = operated_meters(scratch, self.customers)
        try:
            await import_meters(self.folder, scratch, self.settings, meters, lambda text: None, on_unreadable=skip_file)
        except GridAccordError as error:
            skip(error, lambda period: True)
        return unchecked

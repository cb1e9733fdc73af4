"""Names the values and prices that a month lacks, and decides which of them stop its invoices."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date, datetime, time, timedelta
from zoneinfo import ZoneInfo

from coordinator.extensions.retail.profiles import STEPS_PER_DAY
from coordinator.extensions.retail.records import HOUR_S, STEP_S, Invoice, Item
from coordinator.extensions.retail.tariffs import IMPORT_ITEMS
from coordinator.extensions.retail.usage import Gap, Lack
from coordinator.interval.conduct.meter_names import WITHDRAWN
from gridaccord.retail import codes
from gridaccord.retail.invoices.customers import CUSTOMERS, Customers
from gridaccord.retail.invoices.ledger import InvoiceError, Ledger
from gridaccord.retail.invoices.tariffs import TARIFFS, TariffFile
from gridaccord_base.diagnostics import Diagnostic

METERS = "meters"
_ADD = f"add the files to {METERS}/"
_CORRECT_LATER = f"{_ADD} once you have them, and invoice the period again"


def local_text(at_s: int, zone: str) -> str:
    return f"{datetime.fromtimestamp(at_s, ZoneInfo(zone)):%Y-%m-%d %H:%M}".removesuffix(" 00:00")


def judge_gaps(
    gaps: Sequence[Gap], ledger: Ledger, customers: Customers, zone: str, *, may_estimate: bool
) -> tuple[list[Diagnostic], list[str]]:
    """Return a warning for each gap, and an error for each one that only `--estimate` accepts."""
    warnings = []
    errors = []
    for gap in gaps:
        hours = f"{gap.steps * STEP_S / HOUR_S:g} {'hour' if gap.steps * STEP_S == HOUR_S else 'hours'}"
        span = f"for {hours} between {local_text(gap.from_s, zone)} and {local_text(gap.until_s, zone)}"
        is_long = gap.steps > STEPS_PER_DAY
        if gap.lack is Lack.MEASUREMENT:
            problem = f"{gap.meter} has its operator's substitute values {span}; they are marked as estimates"
            warnings.append(codes.SUBSTITUTE_VALUES(problem, gap.meter))
        elif gap.lack in (Lack.READINGS, Lack.SOME_EXPORT, Lack.ALL_EXPORT):
            problem = f"{gap.meter} lacks {'readings' if gap.lack is Lack.READINGS else 'its export'} {span}"
            warning = codes.MISSING_READINGS(f"{problem}; this energy is estimated", gap.meter)
            if last_day := _lacking_last_day(gap, zone):
                closing = f"If a reading of {last_day} closes that day, give it the time 24:00"
                warning = warning.changed(remedy=f"{codes.MISSING_READINGS.remedy}. {closing}")
            warnings.append(warning.changed(remedy=_CORRECT_LATER) if may_estimate else warning)
            if is_long and gap.lack is not Lack.SOME_EXPORT:
                errors.append(f"{problem}; {_ADD}, or give --estimate and correct the invoices later")
        elif is_long and gap.meter in customers.supplies and gap.meter not in customers.producers:
            warnings.append(_missing_direction(gap, zone))
            if not _was_accepted(gap, ledger, customers):
                errors.append(f"{warnings[-1]}. With --estimate, it counts as 0")
    return warnings, errors


def check_imports_are_priced(due: Sequence[Invoice], ledger: Ledger, tariffs: TariffFile) -> None:
    """Raise InvoiceError if a meter imports under a tariff that is only for exports, since that would be free."""
    for_exports = {name for name, tariff in tariffs.tariffs.items() if tariff.is_only_for_exports}
    importers = {invoice.customer: invoice for invoice in due if invoice.energy_wh(Item.FROM_GRID) > 0}
    for meter, supply in ledger.books.supplies() if for_exports else ():
        invoice = importers.get(supply.customer)
        if invoice is None or supply.supplier != ledger.supplier or supply.tariff not in for_exports:
            continue
        # An invoiced period may keep a price that the file no longer has.
        priced = {(line.meter, line.terms) for line in invoice.lines if line.item in IMPORT_ITEMS}
        from_s = max(supply.from_s, invoice.from_s)
        until_s = min(supply.until_s, invoice.until_s)
        if from_s < until_s and (meter, supply.tariff) not in priced and _has_import(ledger, meter, from_s, until_s):
            remedy = "add per_kwh, or `only_shared: true` if another supplier invoices that energy"
            raise InvoiceError(f"{TARIFFS}: {supply.tariff} has no price for the import of {meter}; {remedy}")


def _has_import(ledger: Ledger, meter: str, from_s: int, until_s: int) -> bool:
    course = ledger.course(meter + WITHDRAWN, from_s, until_s)
    return bool(((course["at_s"] < until_s) & (course["until_s"] > from_s) & (course["energy_wh"] > 0)).any())


def _missing_direction(gap: Gap, zone: str) -> Diagnostic:
    if gap.lack is Lack.ALL_IMPORT:
        declare = f"If it never imports, write `yes` in a column `only_exports` of {CUSTOMERS}"
        problem = f"{gap.meter} has values for its export, but none for its import"
        return codes.MISSING_DIRECTION(problem, gap.meter, f"{_ADD}. {declare}")
    begins = datetime.fromtimestamp(gap.until_s, ZoneInfo(zone)).isoformat(timespec="minutes")
    install = f"gridaccord readings install FOLDER {gap.meter}.injected --at {begins} --register 0kWh"
    days = f"the {gap.steps / STEPS_PER_DAY:.3g} days before {local_text(gap.until_s, zone)}"
    remedy = f"{_ADD}. If the plant is new, give its first register: `{install}`"
    return codes.MISSING_DIRECTION(f"{gap.meter} lacks its export for {days}", gap.meter, remedy)


def _lacking_last_day(gap: Gap, zone: str) -> date | None:
    """Return the last day of a month if the gap is exactly that day, as after a reading with only this date."""
    start, end = (datetime.fromtimestamp(at_s, ZoneInfo(zone)) for at_s in (gap.from_s, gap.until_s))
    is_last_day = end.day == 1 and end.time() == time() and end - start == timedelta(days=1)
    return start.date() if is_last_day else None


def _was_accepted(gap: Gap, ledger: Ledger, customers: Customers) -> bool:
    """Return whether an invoice has already credited this meter's export with the same lack."""
    return any(
        line.meter == gap.meter and not line.item.is_charge
        for supply in customers.supplies[gap.meter]
        for invoice in ledger.books.invoices(ledger.supplier, supply.customer)
        if gap.lack is Lack.ALL_IMPORT or invoice.from_s <= gap.from_s < invoice.until_s
        for line in invoice.lines
    )

"""Names the values that a month lacks, and decides which of them stop its invoices."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from zoneinfo import ZoneInfo

from coordinator.economy.supply.profiles import STEPS_PER_DAY
from coordinator.economy.supply.records import HOUR_S, STEP_S
from coordinator.economy.supply.usage import Gap, Lack
from gridaccord.billing import codes
from gridaccord.billing.invoices.customers import CUSTOMERS, Customers
from gridaccord.billing.invoices.ledger import Ledger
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
        hours = f"{gap.steps * STEP_S / HOUR_S:g} hours"
        span = f"for {hours} between {local_text(gap.from_s, zone)} and {local_text(gap.until_s, zone)}"
        is_long = gap.steps > STEPS_PER_DAY
        if gap.lack is Lack.MEASUREMENT:
            problem = f"{gap.meter} has its operator's substitute values {span}; they are marked as estimates"
            warnings.append(codes.SUBSTITUTE_VALUES(problem, gap.meter))
        elif gap.lack in (Lack.READINGS, Lack.SOME_EXPORT, Lack.ALL_EXPORT):
            problem = f"{gap.meter} lacks {'readings' if gap.lack is Lack.READINGS else 'its export'} {span}"
            warning = codes.MISSING_READINGS(f"{problem}; this energy is estimated", gap.meter)
            warnings.append(warning.changed(remedy=_CORRECT_LATER) if may_estimate else warning)
            if is_long and gap.lack is not Lack.SOME_EXPORT:
                errors.append(f"{problem}; {_ADD}, or give --estimate and correct the invoices later")
        elif is_long and gap.meter in customers.supplies and gap.meter not in customers.producers:
            warnings.append(_missing_direction(gap, zone))
            if not _was_accepted(gap, ledger, customers):
                errors.append(f"{warnings[-1]}. With --estimate, it counts as 0")
    return warnings, errors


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


def _was_accepted(gap: Gap, ledger: Ledger, customers: Customers) -> bool:
    """Return whether an invoice has already credited this meter's export with the same lack."""
    return any(
        line.meter == gap.meter and not line.item.is_charge
        for supply in customers.supplies[gap.meter]
        for invoice in ledger.books.invoices(ledger.supplier, supply.customer)
        if gap.lack is Lack.ALL_IMPORT or invoice.from_s <= gap.from_s < invoice.until_s
        for line in invoice.lines
    )

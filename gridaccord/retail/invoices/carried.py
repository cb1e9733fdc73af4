"""Finds the balances that formulas carry from month to month, and that a tariff then loses or taxes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cache

from coordinator.extensions.contracts.formula import FormulaError, evaluate
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.counting import CHARGED, result_of
from coordinator.extensions.retail.records import Invoice, Item, Line, Month
from coordinator.extensions.retail.tariffs import IMPORT_ITEMS, Component, Unit
from gridaccord.retail import codes
from gridaccord.retail.invoices.gaps import local_text
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped

_InForce = Callable[[str, int], list[Component]]
"""Returns the components that a tariff has at a time."""


def doubts_of_carried_values(
    books: SupplyBooks, supplier: str, tariffs: TariffFile, period: Month, invoices: Sequence[Invoice]
) -> Iterator[Diagnostic]:
    """Yield the doubts about the named lines of a period's invoices, and of the invoices before them."""

    @cache
    def in_force(name: str, at_s: int) -> list[Component]:
        prices = books.price_list(supplier, at_s)
        tariff = prices and prices.tariff(name)
        return [part for part in tariff.components if part.from_s <= at_s < part.until_s] if tariff else []

    earlier = [name for name in books.periods(supplier) if tariffs.month(name).from_s < period.from_s]
    for invoice in invoices:
        before = earlier and books.valid_invoice(supplier, earlier[-1], invoice.customer)
        named = (line for line in (*(before.lines if before else ()), *invoice.lines) if line.known_as)
        for lines in grouped(
            ((line.meter, line.terms, line.known_as, line.month_number), line) for line in named
        ).values():
            if result_of(lines):
                yield from _doubts(books, tariffs, invoice, lines[0], in_force)


def _doubts(
    books: SupplyBooks, tariffs: TariffFile, invoice: Invoice, line: Line, in_force: _InForce
) -> Iterator[Diagnostic]:
    """Compare the tariff that has given a named line with the next one, if that is in the time of `invoice`."""
    month = tariffs.month(f"{line.month_number // 12:04}-{line.month_number % 12 + 1:02}")
    contracts = books.connection(line.meter).supplies
    own = [supply for supply in contracts if (supply.supplier, supply.customer) == (invoice.supplier, invoice.customer)]
    ends_s = (supply.until_s for supply in own if supply.tariff == line.terms and supply.from_s < month.until_s)
    end_s = min(month.until_s, max(ends_s, default=month.until_s))
    old = in_force(line.terms, end_s - 1)
    source = next((part for part in old if part.known_as == line.known_as), None)
    if source is None:
        return
    if line in invoice.lines and _is_taxed_credit(invoice, line, source, old):
        problem = f"{line.meter}: {line.name!r} has another VAT than the feed-in whose credit it carries"
        yield codes.CARRIED_CREDIT_TAXED(problem, line.meter, codes.CARRIED_CREDIT_TAXED.remedy)
    following = next((supply for supply in own if supply.until_s > end_s), None)
    if following is None or not invoice.from_s <= (next_s := max(end_s, following.from_s)) < invoice.until_s:
        return
    if following.tariff != line.terms and any("is_last" in _names(part) for part in old):
        return  # The tariff has settled its balance.
    new = in_force(following.tariff, next_s)
    for use in _taxed_uses(invoice, line, source, new):
        problem = f"{line.meter}: {use.name!r} has another VAT than {line.name!r}, whose credit it uses"
        yield codes.CARRIED_CREDIT_TAXED(problem, line.meter, codes.CARRIED_CREDIT_TAXED.remedy)
    day = local_text(next_s, tariffs.time_zone)
    readers = [part for part in _readers(source, old) if _needs_value(part, source, int(day[5:7]))]
    is_renamed = any((part.item, part.name) == (source.item, source.name) and _readers(part, new) for part in new)
    if readers and not _readers(source, new) and (is_renamed or _is_balance(source, readers)):
        problem = f"{line.meter}: {line.name!r} has left a value in {month.name}"
        problem += f", but from {day} on, the tariff {following.tariff} does not read its `as: {line.known_as}`"
        # By the rule of `is_last`, a balance expires if its customer leaves the tariff. That amount is right.
        code = codes.CARRIED_VALUE_LOST if following.tariff == line.terms else codes.CARRIED_VALUE_EXPIRED
        yield code(problem, line.meter, code.remedy)


def _names(component: Component) -> dict[str, Unit]:
    return dict(component.formula.reads) if component.formula else {}


def _readers(source: Component, components: Sequence[Component]) -> list[Component]:
    """Return the components that read the earlier values of `source`."""
    names = [f"{prefix}_{source.known_as}" for prefix in ("last", "max", "mean")]
    return [part for part in components if Unit.of(source.item) in map(_names(part).get, names)]


def _rise(component: Component, endings: str | tuple[str, ...], month: int = 0) -> int | None:
    """Return by how much a formula rises with the values whose names have these endings. All other values are 0."""
    without = dict.fromkeys(_names(component), 0) | {"month": month}
    with_values = without | {name: 10**9 for name in without if name.endswith(endings)}
    if component.formula:
        with suppress(FormulaError):
            return evaluate(component.formula.compiled, with_values) - evaluate(component.formula.compiled, without)
    return None


def _needs_value(reader: Component, source: Component, month: int) -> bool:
    """Return False if a formula begins anew in this month of the year, as in `month == 1 ? 0 : last_bank`."""
    return "month" not in _names(reader) or _rise(reader, f"_{source.known_as}", month) != 0


def _counts_use(source: Component) -> bool:
    """Return whether a value is energy that grows with the import, such as the year's use for tiers."""
    if not source.formula:
        return source.item in IMPORT_ITEMS
    return source.item.is_energy and (_rise(source, ("withdrawn_wh", "used_wh")) or 0) > 0


def _is_balance(source: Component, readers: Sequence[Component]) -> bool:
    """Return whether a value is money, or energy that is worth some. A peak or a count of use ends with its tariff."""
    carrying = (part for part in readers if f"last_{source.known_as}" in _names(part))
    is_priced = any(part.item is Item.MONTHS or any(rate.price for rate in part.rates) for part in carrying)
    has_exports = any(name.endswith("injected_wh") for name in _names(source))
    return source.item is not Item.PEAK and (has_exports or (is_priced and not _counts_use(source)))


def _is_credit(line: Line, source: Component, components: Sequence[Component]) -> bool:
    """Return whether a line cancels a negative sum, which a later month reads. A deferred debt lowers the sum."""
    is_carried = source.item is Item.MONTHS and CHARGED in _names(source) and bool(_readers(source, components))
    return is_carried and line.amount > 0


def _is_taxed_credit(invoice: Invoice, line: Line, source: Component, components: Sequence[Component]) -> bool:
    """Return whether a line that cancels a negative sum has the default VAT, but the feed-in above has another."""
    above = [other for other in invoice.lines[: invoice.lines.index(line)] if other.meter == line.meter]
    rates = {invoice.vat_of(other) for other in above if other.item is Item.TO_GRID and other.amount}
    return bool(_is_credit(line, source, components) and not source.vat and rates - {invoice.vat_of(line)})


def _taxed_uses(invoice: Invoice, line: Line, source: Component, components: Sequence[Component]) -> list[Line]:
    """Return the lines that deduct a credit with the default VAT, although it was carried with another."""
    if not (source.vat and _is_credit(line, source, components)):
        return []
    names = {part.name for part in _readers(source, components) if not part.vat}
    uses = (use for use in invoice.lines if use.meter == line.meter and use.name in names and use.amount < 0)
    return [use for use in uses if invoice.vat_of(use) != invoice.vat_of(line)]

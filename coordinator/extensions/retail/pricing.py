"""Turns a customer's energy into an invoice, and a changed invoice into a credit note.

Each line is rounded by itself, half away from zero. VAT is due on the sum of the charges that have the same rate, and
likewise on the credits.
"""

from __future__ import annotations

from bisect import bisect
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property
from itertools import compress, product
from typing import Annotated, ClassVar, NamedTuple

from coordinator.extensions.contracts.formula import FormulaError, evaluate
from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.books import Receivables, SupplyBooks, deduction_key
from coordinator.extensions.retail.counting import (
    CHARGED,
    REMEMBERED_MONTHS,
    Facts,
    Results,
    in_proportion,
    measured_names,
    month_number,
    result_of,
    working,
)
from coordinator.extensions.retail.open_items import instalments_of
from coordinator.extensions.retail.paid_in_v4 import paid_in_v4
from coordinator.extensions.retail.profiles import Calendar
from coordinator.extensions.retail.rates import counted_times, peak_rates
from coordinator.extensions.retail.records import (
    FOREVER_S,
    Day,
    Deduction,
    Id,
    Invoice,
    Item,
    Line,
    Register,
    Run,
    Supply,
    Tax,
    months_of,
)
from coordinator.extensions.retail.tariffs import (
    COMMUNITY_ITEMS,
    KWH_PER_MWH,
    Community,
    Component,
    Formula,
    PriceList,
    Rate,
    Tariff,
    VatRate,
    constant,
)
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Height, Int64, Int128, Record, Size, Uint32
from gridaccord_base.grouping import grouped
from topology.arrays import IntArray

_KILO = 1000
_RESULT_MAX = 10**14
"""The limit of a formula's result and amounts, which keeps an invoice's total within 64 bits."""
_UNITS_PER_PRICE = {Item.DAYS: 1, Item.MONTHS: PPM}


class Basis(NamedTuple):
    """An item in a tariff or community. `tariff` is given only if it may put VAT on what is sold to others."""

    item: Item
    terms: str
    tariff: str = ""


class Charge(NamedTuple):
    """A rate of a component, for as long as its VAT stays the same. It gives one line for each meter."""

    component: int
    name: str
    rate_place: int
    rate: Rate
    vat_ppm: int
    from_s: int
    until_s: int


@dataclass(frozen=True, slots=True)
class Quantity(Record):
    """A `Line` without its price. `rate` is a place in `Pricing.charges`."""

    ADDED: ClassVar[int] = 4
    item: Item
    meter: str
    terms: str
    rate: Uint32
    quantity: Int64
    estimated_wh: Int64
    worth: Int128 = 0
    """The sum over all steps of the Wh times the price of the series, or of the contract."""
    month_ppm: Uint32 = 0
    tariff: str = ""
    is_fixed: bool = False
    """True if all energy of a contract has had the same price."""

    @property
    def basis(self) -> Basis:
        return Basis(self.item, self.terms, self.tariff)

    def plus(self, other: Quantity) -> Quantity:
        return replace(
            self,
            quantity=max(self.quantity, other.quantity) if self.item is Item.PEAK else self.quantity + other.quantity,
            estimated_wh=self.estimated_wh + other.estimated_wh,
            worth=self.worth + other.worth,
            month_ppm=self.month_ppm + other.month_ppm,
            is_fixed=self.is_fixed and other.is_fixed and self.worth * other.quantity == other.worth * self.quantity,
        )


@dataclass(frozen=True, slots=True)
class Usage(Record):
    """The usage of a customer in a period. `days` is empty if the customer was not supplied."""

    ADDED: ClassVar[int] = 4
    customer: Id
    from_s: Height = 0
    until_s: Height = 0
    quantities: tuple[Quantity, ...] = ()
    days: Annotated[tuple[Day, ...], Size(0, 12 * 33)] = ()
    registers: tuple[Register, ...] = ()
    facts: tuple[Facts, ...] = ()
    saved: Int64 = 0
    untraded: tuple[Line, ...] = ()


class Pricing:
    """Prices the usage of one run. Raises Rejected if the chain lacks a price."""

    def __init__(self, books: SupplyBooks, run: Run) -> None:
        self._books, self._run = books, run
        prices = books.price_list(run.supplier, run.month.from_s)
        if prices is None:
            raise Rejected("no_prices", f"{run.supplier} has no prices for {run.month.name}; send a price list first")
        self.prices: PriceList = prices
        self._receivables = Receivables(books, run.supplier)
        self.community = cache(self._community)
        self.components = cache(self._components)
        self.charges = cache(self._charges)
        self.peak_rates = cache(self._peak_rates)
        self.counted_times = cache(lambda component: counted_times(component, self.calendar))

    @cached_property
    def calendar(self) -> Calendar:
        return Calendar(self._run.month)

    def tariff(self, name: str) -> Tariff:
        tariff = self.prices.tariff(name)
        if tariff is None:
            raise Rejected("no_prices", f"the prices of {self._run.month.name} lack the tariff {name!r}; add it")
        return tariff

    def _community(self, name: str) -> Community:
        month = self._run.month
        community = self._books.community(name, month.from_s)
        if community is None:
            raise Rejected("no_prices", f"there is no community {name!r} in {month.name}; send its terms first")
        return community

    def basis(self, item: Item, supply: Supply) -> Basis:
        if item not in COMMUNITY_ITEMS:
            return Basis(item, supply.tariff)
        has_vat = not item.is_charge and self.tariff(supply.tariff).credit_vat
        return Basis(item, supply.community, supply.tariff if has_vat else "")

    def owner(self, basis: Basis) -> str:
        """Return the participant who sets these prices."""
        return self.community(basis.terms).manager if basis.item in COMMUNITY_ITEMS else self._run.supplier

    def _components(self, basis: Basis) -> list[Component]:
        """Return the components of an item. Whoever supplies power from the grid also states unpaid feed-in."""
        if basis.item > Item.ROUNDING:
            return [constant(basis.item, 0)]  # The whole amount is in `Quantity.worth`.
        terms = self.community(basis.terms) if basis.item in COMMUNITY_ITEMS else self.tariff(basis.terms)
        components = [component for component in terms.components if component.item is basis.item]
        if not components and basis.item is Item.TO_GRID and self.tariff(basis.terms).supplies_grid_power:
            return [constant(Item.TO_GRID, 0)]
        return components

    def _charges(self, basis: Basis) -> list[Charge]:
        month = self._run.month
        is_monthly = basis.item is Item.PEAK or self.is_counted(basis)
        spans_s = self.calendar.months_s if is_monthly else [(month.from_s, month.until_s)]
        charges = []
        for number, component in enumerate(self.components(basis)):
            vat_spans = _vat_spans(component.vat or self._usual_vat(basis))
            for span_s, (vat, vat_until_s), (place, rate) in product(spans_s, vat_spans, enumerate(component.rates)):
                from_s = max(span_s[0], vat.from_s, component.from_s, rate.from_s)
                until_s = min(span_s[1], vat_until_s, component.until_s, rate.until_s)
                if from_s < until_s:
                    charges.append(Charge(number, component.name, place, rate, vat.vat_ppm, from_s, until_s))
        return charges

    def is_counted(self, basis: Basis) -> bool:
        """Return whether an item belongs to a tariff with formulas."""
        return basis.item < Item.ROUNDING and basis.item not in COMMUNITY_ITEMS and self.tariff(basis.terms).is_counted

    def is_needed(self, measured: Quantity) -> bool:
        """Return whether a quantity can give a line although it is 0."""
        return self.is_counted(measured.basis) and self._component_of(measured).is_counted

    def _component_of(self, measured: Quantity) -> Component:
        return self.components(measured.basis)[self._charge_of(measured).component]

    def _peak_rates(self, basis: Basis, number: int) -> IntArray | None:
        """Return the `peak_rates` of a component, or None if each of its rates stands alone."""
        if basis.item is not Item.PEAK:
            return None
        component = self.components(basis)[number]
        return (
            peak_rates(component, self.calendar) if self.is_peak_by_price(component) and component.rates[1:] else None
        )

    def is_peak_by_price(self, component: Component) -> bool:
        """Return whether a price per kW has one unrounded peak for all its windows. With formulas, it always has."""
        return self.prices.has_peak_by_price or component.is_counted

    def _when(self, basis: Basis, charge: Charge) -> str:
        """Return the times of a line. A peak may have several windows, or all times that no other price has."""
        if (charging := self.peak_rates(basis, charge.component)) is None:
            return charge.rate.when
        is_window = (charging[:, self.calendar.steps(charge.from_s, charge.until_s)] == charge.rate_place).any(axis=1)
        windows = [rate.when for rate in compress(self.components(basis)[charge.component].rates, is_window)]
        return " + ".join(windows) if all(windows) else ""

    def _usual_vat(self, basis: Basis) -> Sequence[VatRate]:
        if basis.item.is_charge:
            return self.prices.vat
        tariff = basis.terms if basis.item is Item.TO_GRID else basis.tariff
        return (self.tariff(tariff).credit_vat if tariff else ()) or (VatRate(0, 0),)

    def documents(self, usage: Usage, number: int, issued_s: int) -> list[Invoice]:
        """Return the credit note and the invoice that are due for a customer, numbered from `number` on."""
        return self.issue(usage, number, issued_s)[0]

    def issue(self, usage: Usage, number: int, issued_s: int) -> tuple[list[Invoice], Deduction | None]:
        """Return the `documents`, and what the last one deducts.

        An invoice stays valid as long as its amounts and instalments are right, and it says rightly whether it has
        estimates.
        """
        old = self._books.valid_invoice(self._run.supplier, self._run.month.name, usage.customer)
        new = self._invoice(usage, number, issued_s) if usage.days else None
        if old and new and self._essence(old) == self._essence(new) and self._has_its_instalments(old):
            return [], None
        deduction = None
        if new is not None and self._run.has_open_items:
            paid, set_offs = self._receivables.of(usage.customer, draft=new).deduct(new, old)
            deduction = Deduction(instalments_of(new, self._receivables.payments(usage.customer)), set_offs)
            new = replace(new, paid=paid)
        elif new is not None and self._run.has_components:
            new = replace(new, paid=paid_in_v4(self._books, self._run, usage.customer, old))
        if old is None:
            return [] if new is None else [new], deduction
        note = _credit_note(old, number, issued_s)
        return [note] if new is None else [note, replace(new, number=number + 1, replaces=old.number)], deduction

    def with_saving(self, usage: Usage, by_tariff: Usage) -> Usage:
        """Compare a usage with that of a customer who has never traded."""
        real = self._invoice(usage, 0, 0)
        untraded = self._invoice(by_tariff, 0, 0, is_untraded=True)
        named = _named_lines(untraded)
        return replace(usage, saved=untraded.total - real.total, untraded=() if named == _named_lines(real) else named)

    def remembered(self, customer: str) -> list[Invoice]:
        """Return the earlier invoices that formulas read, in the order of time."""
        invoices = (self._books.valid_invoice(self._run.supplier, name, customer) for name in self._remembered_periods)
        return [invoice for invoice in invoices if invoice]

    def supplies_of(self, customer: str, meter: str) -> list[Supply]:
        """Return a customer's contracts for a meter, also outside the period."""
        supplies = self._books.connection(meter).supplies
        return [supply for supply in supplies if (supply.supplier, supply.customer) == (self._run.supplier, customer)]

    def _has_its_instalments(self, invoice: Invoice) -> bool:
        deduction = self._books.records.find(deduction_key(invoice), Deduction)
        if deduction is None:
            return True
        return deduction.instalments == instalments_of(invoice, self._receivables.payments(invoice.customer))

    def _essence(self, invoice: Invoice) -> object:
        lines = [
            (line.item, line.meter, line.terms, line.name, line.when, 0 if line.is_mean else line.price, line.amount)
            for line in invoice.lines
            if line.amount
        ]
        content = (sorted(lines), invoice.sender) if self._run.has_components else lines
        # Later invoices read these quantities, even if they cost nothing.
        named = [
            (line.meter, line.known_as, line.month_number, line.quantity) for line in invoice.lines if line.known_as
        ]
        carried = sorted(named), invoice.untraded
        return invoice.from_s, invoice.until_s, content, carried, invoice.vat, invoice.is_estimated

    def _invoice(self, usage: Usage, number: int, issued_s: int, *, is_untraded: bool = False) -> Invoice:
        run = self._run
        prices = self.prices
        lines = self.lines(usage, is_untraded=is_untraded)
        taxes = self._taxes(lines)
        vat = sum(tax.vat for tax in taxes)
        exact_total = sum(line.amount for line in lines) + vat
        total = _rounded(exact_total, 1, prices.total_rounding or 1)
        if total != exact_total:
            lines.append(Line(Item.ROUNDING, "", "", "", 0, 0, 0, total - exact_total))
        return Invoice(
            number=number,
            supplier=run.supplier,
            customer=usage.customer,
            month=run.month.name,
            from_s=usage.from_s,
            until_s=usage.until_s,
            issued_s=issued_s,
            readings_height=run.height,
            cancels=0,
            replaces=0,
            sender=prices.sender,
            currency=prices.currency,
            time_zone=prices.time_zone,
            vat_ppm=prices.vat_ppm,
            vat=vat,
            total=total,
            lines=tuple(lines),
            days=usage.days,
            taxes=taxes if any(line.vat_ppm is not None for line in lines) else (),
            registers=usage.registers,
            saved=usage.saved,
            untraded=usage.untraded,
        )

    def lines(self, usage: Usage, *, is_untraded: bool = False) -> list[Line]:
        """Return the lines before VAT. Those of a tariff with formulas come first, by month and in its order."""
        if not usage.facts:
            return [self._line(quantity, usage) for quantity in usage.quantities]
        results = Results()
        for invoice in self.remembered(usage.customer):
            results.add(invoice.untraded if is_untraded and invoice.untraded else invoice.lines)
        unpriced = grouped((self._group_of(quantity), quantity) for quantity in usage.quantities)
        lines = [line for facts in usage.facts for line in self._month_lines(facts, unpriced, results, usage)]
        return lines + [self._line(quantity, usage) for group in unpriced.values() for quantity in group]

    @cached_property
    def _first_month(self) -> int:
        return month_number(months_of(self._run.month.name)[0])

    @cached_property
    def _remembered_periods(self) -> list[str]:
        periods = self._books.periods(self._run.supplier)
        return [
            name for name in periods if 0 < self._first_month - month_number(months_of(name)[-1]) <= REMEMBERED_MONTHS
        ]

    def _group_of(self, measured: Quantity) -> object:
        """Return a key that the quantities of one component have in common, for a meter and a month."""
        month = bisect(self.calendar.months_s, (self._charge_of(measured).from_s, FOREVER_S)) - 1
        return measured.meter, measured.terms, month, self._component_of(measured)

    def _month_lines(
        self, facts: Facts, unpriced: dict[object, list[Quantity]], results: Results, usage: Usage
    ) -> Iterator[Line]:
        """Yield the lines of one meter, tariff and month. Their quantities leave `unpriced`, and join `results`."""
        month = self._first_month + facts.month
        charged = 0
        for component, measured in zip(self.tariff(facts.tariff).components, facts.by_component, strict=False):
            quantities = unpriced.pop((facts.meter, facts.tariff, facts.month, component), [])
            if (formula := component.formula) and quantities:
                # A component that has no line, such as before a customer's first month, counts as 0.
                named = dict(results.values(formula, facts, month))
                values = {name: named.get((name, unit), 0) for name, unit in formula.reads}
                values |= dict(zip(measured_names(formula), measured, strict=False)) | {CHARGED: charged}
                try:
                    lines = self._formula_lines(formula, values, quantities, usage)
                except FormulaError as error:
                    place = f"{component.name!r} in the tariff {facts.tariff} fails for meter {facts.meter}"
                    raise Rejected("unpriced", f"{place}: {error}") from None
            else:
                lines = [self._line(quantity, usage) for quantity in quantities]
            if component.known_as:
                lines = [replace(line, known_as=component.known_as, month_number=month) for line in lines]
            elif formula:
                lines = [line for line in lines if result_of([line]) or line.metered_estimate_wh]
            results.add(lines)
            charged += sum(line.amount for line in lines)
            yield from lines

    def _formula_lines(
        self, formula: Formula, values: Mapping[str, int], quantities: Sequence[Quantity], usage: Usage
    ) -> list[Line]:
        """Divide a month's result among its prices and rates of VAT: energy by their energy, and money by their days.

        A change within the month thus neither repeats a tier nor uses a credit twice. Raises FormulaError.
        """
        result = evaluate(formula.compiled, values)
        text = working(formula, values, self.prices.currency)
        rounding = self.prices.rounding
        total = _rounded(result, rounding, 1) if quantities[0].item is Item.MONTHS else result
        lines = []
        for measured, part in zip(
            quantities, in_proportion(total, [entry.quantity for entry in quantities]), strict=True
        ):
            if measured.item is Item.MONTHS:
                line = replace(self._line(measured, usage), amount=part * rounding)
            elif measured.item is Item.PEAK:
                line = self._line(replace(measured, quantity=result), usage)
            else:
                estimated_wh = part * measured.estimated_wh // max(1, measured.quantity)
                line = self._line(replace(measured, quantity=part, estimated_wh=estimated_wh), usage)
            if max(abs(result), abs(line.amount)) > _RESULT_MAX:
                raise FormulaError("the result is too large; check the formula's units")
            lines.append(replace(line, working=text, metered_estimate_wh=measured.estimated_wh))
        return lines

    def _taxes(self, lines: Sequence[Line]) -> tuple[Tax, ...]:
        nets = Counter[tuple[bool, int]]()
        for line in lines:
            if line.item.is_charge or line.vat_ppm:
                vat_ppm = self.prices.vat_ppm if line.vat_ppm is None else line.vat_ppm
                nets[not line.item.is_charge, vat_ppm] += line.amount
        return tuple(
            Tax(vat_ppm, net, _rounded(net * vat_ppm, PPM, self.prices.rounding))
            for (_, vat_ppm), net in sorted(nets.items())
        )

    def _line(self, measured: Quantity, usage: Usage) -> Line:
        item = measured.item
        charge = self._charge_of(measured)
        sign = 1 if item.is_charge else -1
        worth = sign * (measured.quantity * charge.rate.price * KWH_PER_MWH + measured.worth)
        divisor = _UNITS_PER_PRICE.get(item, _KILO) * KWH_PER_MWH * PPM
        amount = _rounded(worth * (measured.month_ppm if item is Item.PEAK else PPM), divisor, self.prices.rounding)
        is_mean = bool(charge.rate.series or item > Item.ROUNDING) and measured.quantity > 0
        price = _rounded(worth, measured.quantity * KWH_PER_MWH, 1) if is_mean else sign * charge.rate.price
        is_part = self._run.has_components and (charge.from_s > usage.from_s or charge.until_s < usage.until_s)
        return Line(
            item=item,
            meter=measured.meter,
            terms=measured.terms,
            when=self._when(measured.basis, charge),
            quantity=measured.quantity,
            estimated_wh=measured.estimated_wh,
            price=price,
            amount=amount,
            name=charge.name,
            vat_ppm=None if charge.vat_ppm == self.prices.vat_ppm * item.is_charge else charge.vat_ppm,
            from_s=max(charge.from_s, usage.from_s) if is_part else 0,
            until_s=min(charge.until_s, usage.until_s) if is_part else 0,
            is_mean=is_mean and not measured.is_fixed,
            month_ppm=measured.month_ppm,
        )

    def _charge_of(self, measured: Quantity) -> Charge:
        charges = self.charges(measured.basis)
        if measured.rate < len(charges):
            return charges[measured.rate]
        if not self._run.has_components and (charge := self._stand_in_charge_in_v3(measured, charges)):
            return charge
        raise Rejected("no_prices", f"{measured.terms!r} has no such price in {self._run.month.name}")

    def _stand_in_charge_in_v3(self, measured: Quantity, charges: Sequence[Charge]) -> Charge | None:
        """Version 3 ignores the rate of an item that has one price, and takes days without a standing charge."""
        if measured.item in COMMUNITY_ITEMS or measured.rate < len(self.tariff(measured.terms).rates):
            return charges[0] if charges else Charge(0, "", 0, Rate(0), self.prices.vat_ppm, 0, FOREVER_S)
        return None


def _named_lines(invoice: Invoice) -> tuple[Line, ...]:
    return tuple(replace(line, working="") for line in invoice.lines if line.known_as)


def _vat_spans(rates: Sequence[VatRate]) -> Iterator[tuple[VatRate, int]]:
    return zip(rates, [*(rate.from_s for rate in rates[1:]), FOREVER_S], strict=True)


def _rounded(amount: int, divisor: int, rounding: int) -> int:
    unit = divisor * rounding
    return (2 * abs(amount) + unit) // (2 * unit) * rounding * (-1 if amount < 0 else 1)


def _credit_note(invoice: Invoice, number: int, issued_s: int) -> Invoice:
    lines = tuple(
        replace(
            line,
            quantity=-line.quantity,
            estimated_wh=-line.estimated_wh,
            amount=-line.amount,
            metered_estimate_wh=-line.metered_estimate_wh,
        )
        for line in invoice.lines
    )
    taxes = tuple(Tax(tax.vat_ppm, -tax.net, -tax.vat) for tax in invoice.taxes)
    negated = replace(invoice, vat=-invoice.vat, total=-invoice.total, lines=lines, taxes=taxes, paid=0, saved=0)
    return replace(negated, number=number, issued_s=issued_s, cancels=invoice.number, replaces=0, untraded=())

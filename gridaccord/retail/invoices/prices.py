"""The transactions that give a period its prices and hourly shares.

An invoiced period keeps all that has no dates, so that the files can be edited for the next one. Dated prices and the
rows of price files say themselves when they apply, so they follow today's files.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from itertools import batched
from pathlib import Path

import numpy as np

from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.codes import UNLIKELY_SALE
from coordinator.extensions.retail.counting import names_of
from coordinator.extensions.retail.module import (
    AT_ONCE,
    SET_COMMUNITY,
    SET_PRICES,
    SET_SERIES,
    SET_SHARES,
    Shares,
    check_period,
)
from coordinator.extensions.retail.profiles import Calendar
from coordinator.extensions.retail.rates import charges_peak_twice
from coordinator.extensions.retail.records import STEP_S, Item, Month, Supply, months_of
from coordinator.extensions.retail.series import step_means
from coordinator.extensions.retail.tariffs import (
    KWH_PER_MWH,
    NO_PRICE,
    Community,
    Component,
    PriceList,
    PriceSeries,
    SharingKey,
    Tariff,
    Unit,
)
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Record
from coordinator.market.offers import MICRO
from gridaccord.retail import codes
from gridaccord.retail.invoices.components import KEYS, RateSettings, Terms, vat_in, vat_rates
from gridaccord.retail.invoices.customers import CUSTOMERS
from gridaccord.retail.invoices.gaps import local_text
from gridaccord.retail.invoices.kept import by_name, merged_components, merged_vat
from gridaccord.retail.invoices.ledger import InvoiceError
from gridaccord.retail.invoices.price_files import PriceFile, read_prices, read_shares
from gridaccord.retail.invoices.price_units import StatedPrice, oversized_components
from gridaccord.retail.invoices.sales import with_ranks
from gridaccord.retail.invoices.tariffs import TARIFFS, TariffFile
from gridaccord.retail.invoices.terms import Request
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import IntArray
from topology.codes import UNUSED_KEY
from topology.errors import GridError

_USUAL_MAX_PER_KWH = {
    **dict.fromkeys(("EUR", "USD", "GBP", "CHF", "AUD", "CAD", "NZD", "SGD"), 2),
    **dict.fromkeys(("PLN", "RON", "BRL", "CNY", "ILS"), 6),
    **dict.fromkeys(("DKK", "NOK", "SEK", "ZAR"), 15),
    **dict.fromkeys(("CZK", "INR", "MXN"), 40),
    **dict.fromkeys(("JPY", "HUF", "ISK"), 500),
}
"""A higher price without a unit is taken for cents or a price per MWh. Half of it is the limit for a part."""
_WITHOUT_DOLLAR_SIGN = _USUAL_MAX_PER_KWH.keys() - {"USD", "AUD", "CAD", "NZD", "SGD", "MXN", "BRL"}
_WITH_VAT = re.compile(r"(?i)brutto|gross|\bttc\b|in[ck][a-z]*[\W_]*(vat|gst|tax|mwst|ust|btw|tva|moms|mva)")


def price_changes(
    books: SupplyBooks,
    supplier: str,
    folder: Path,
    tariffs: TariffFile,
    supplies: Mapping[str, Sequence[Supply]],
    month: Month,
    reprice: bool = False,
    may_lack_files: bool = False,
) -> tuple[list[Request], list[Diagnostic]]:
    """Return the transactions that the chain lacks for a period, and warnings. Raises GridAccordError."""
    try:
        check_period(books, supplier, month.name)
    except Rejected as error:
        raise InvoiceError(error.detail) from None
    is_kept = month.name in books.periods(supplier) and not reprice
    changes = _Changes(books, supplier, folder, tariffs, month, is_kept, may_lack_files or is_kept)
    if tariffs.sales:
        changes.check_traders(supplies)
    rows = (row for of_meter in supplies.values() for row in of_meter)
    changes.add_price_list({row.tariff for row in rows if row.overlaps(month.from_s, month.until_s)})
    for name in tariffs.communities:
        if changes.add_community(name).key is SharingKey.BY_HOUR:
            changes.add_shares(name, supplies)
    changes.add_series()
    if changes.files_differ:
        kept = "its prices without dates, its sender and its hourly shares"
        problem = f"{month.name} keeps {kept}, although their files differ"
        changes.warnings.append(codes.PRICES_KEPT(problem, month.name, codes.PRICES_KEPT.remedy))
    return [(kind, record.encode()) for kind, record in changes.records], list(dict.fromkeys(changes.warnings))


@dataclass
class _Changes:
    """Collects the records of one period. Each period gets its own, so that a change never reaches another one."""

    books: SupplyBooks
    supplier: str
    folder: Path
    tariffs: TariffFile
    month: Month
    is_kept: bool
    may_lack_files: bool
    """Whether recorded prices and shares stand in for those that their files no longer have."""
    records: list[tuple[str, Record]] = field(default_factory=list)
    warnings: list[Diagnostic] = field(default_factory=list)
    used_series: set[str] = field(default_factory=set)
    files_differ: bool = False

    def check_traders(self, supplies: Mapping[str, Sequence[Supply]]) -> None:
        customers = {supply.customer for of_meter in supplies.values() for supply in of_meter}
        customers |= {supply.customer for _, supply in self.books.supplies() if supply.supplier == self.supplier}
        for place, sale in enumerate(self.tariffs.sales):
            if unknown := sorted({*sale.seller, *sale.buyer} - customers):
                remedy = f"give an id from the column `customer` of {CUSTOMERS}"
                raise InvoiceError(f"{TARIFFS}: sales[{place}]: {unknown[0][:60]!r} is not known; {remedy}")
            if sale.per_kwh > self._max_per_kwh[0]:
                problem = f"{TARIFFS}: sales[{place}]: {float(sale.per_kwh):g} {self.tariffs.currency} a kWh is unusual"
                remedy = "write ct/kWh, or raise `max_per_kwh` if it is right"
                self.warnings.append(UNLIKELY_SALE(problem, f"sales[{place}]", remedy))

    def add_price_list(self, used_tariffs: set[str]) -> None:
        known = self.books.price_list(self.supplier, self.month.from_s)
        kept = known if self.is_kept else None
        today = self.tariffs.price_list(self.month)
        tariffs = {tariff.name: tariff for tariff in kept.tariffs} if kept else {}
        for tariff in today.tariffs:
            tariffs[tariff.name] = self._tariff(tariff, tariffs.get(tariff.name))
        wanted = replace(
            kept or today,
            from_s=today.from_s,
            tariffs=today.tariffs,
            sales=today.sales,
            has_peak_by_price=False,
            has_true_quantities=False,
        )
        self.files_differ |= replace(wanted, vat_ppm=today.vat_ppm, dated_vat=today.dated_vat) != today
        wanted = self._with_vat(wanted, kept)
        wanted = replace(wanted, tariffs=tuple(tariffs[name] for name in sorted(tariffs)))
        was_invoiced_before_v9 = kept and lacks_true_quantities(kept)
        if lacks_true_quantities(wanted) and not was_invoiced_before_v9:
            wanted = with_true_quantities(wanted, self.tariffs)
        self._add(SET_PRICES, self._with_rule_of_peaks(wanted, kept, used_tariffs), known)
        if self.tariffs.holidays and not any("holiday" in rate.days for rate in self.tariffs.rates()):
            remedy = "add `holiday` to the `days` of a rate"
            self.warnings.append(UNUSED_KEY(f"{TARIFFS}: holidays is not used", "holidays", remedy))
        elif self.tariffs.holidays and not kept and not self.tariffs.holidays_of(year := int(self.month.name[:4])):
            problem = f"{TARIFFS}: holidays has no date in {year}"
            remedy = "add that year's, or a code such as AT"
            self.warnings.append(codes.YEAR_WITHOUT_HOLIDAYS(problem, str(year), remedy))
        if str(wanted.rounding).strip("0") != "1":
            problem = f"{TARIFFS}: round_to also rounds each line and the VAT"
            self.warnings.append(codes.COARSE_ROUNDING(problem, "round_to", "round_total_to does not"))

    def _with_rule_of_peaks(self, prices: PriceList, kept: PriceList | None, used_tariffs: set[str]) -> PriceList:
        """Ask for one exact peak for each price, where that matters and changes no issued invoice."""
        if kept and not kept.has_peak_by_price and self._with_double_peaks(kept):
            self._doubt_peaks_before_v8(self._with_double_peaks(prices) & used_tariffs)
            return prices
        is_exact = _has_peaks(prices) and not self._keeps_rounded_peaks(kept)
        return replace(prices, has_peak_by_price=bool(self._with_double_peaks(prices)) or is_exact)

    def _doubt_peaks_before_v8(self, tariffs: set[str]) -> None:
        for name in sorted(tariffs):
            problem = f"{TARIFFS}: tariffs.{name}: {self.month.name} charges a peak for each rate of per_kw"
            self.warnings.append(codes.PEAK_CHARGED_TWICE(problem, f"tariffs.{name}", codes.PEAK_CHARGED_TWICE.remedy))

    def _keeps_rounded_peaks(self, kept: PriceList | None) -> bool:
        """Return whether exact peaks would change an invoice: of this period, or of a later one with its price list."""
        starts_s = (self.tariffs.month(name).from_s for name in self.books.periods(self.supplier))
        later = (self.books.price_list(self.supplier, start_s) for start_s in starts_s if start_s >= self.month.until_s)
        invoiced = [kept, *(prices for prices in later if prices and prices.from_s < self.month.until_s)]
        return any(prices and _has_peaks(prices) and not prices.has_peak_by_price for prices in invoiced)

    def _with_double_peaks(self, prices: PriceList) -> set[str]:
        peaks = (
            (tariff.name, part) for tariff in prices.tariffs for part in tariff.components if part.item is Item.PEAK
        )
        return {name for name, part in peaks if part.rates[1:] and charges_peak_twice(part, Calendar(self.month))}

    def _with_vat(self, prices: PriceList, kept: PriceList | None) -> PriceList:
        today = vat_rates(self.tariffs.vat_percent, self.tariffs.time_zone)
        merged = merged_vat(kept.vat, today, self.month) if kept else today
        self.files_differ |= merged != today
        rates = vat_in(merged, self.month) or merged[:1]
        # A date from before the period changes no amount. It lets a later run see that the rate has moved.
        return replace(prices, vat_ppm=rates[0].vat_ppm, dated_vat=rates if rates[-1].from_s > 0 else ())

    def _tariff(self, today: Tariff, kept: Tariff | None) -> Tariff:
        components = self._components(f"tariffs.{today.name}", self.tariffs.tariffs[today.name], today, kept)
        credit_vat = merged_vat(kept.credit_vat, today.credit_vat, self.month) if kept else today.credit_vat
        self.files_differ |= credit_vat != today.credit_vat
        return Tariff.of(today.name, components, credit_vat)

    def add_community(self, name: str) -> Community:
        known = self.books.community(name, self.month.from_s)
        kept = known if self.is_kept else None
        today = self.tariffs.community(name, self.supplier, self.month)
        components = self._components(f"communities.{name}", self.tariffs.communities[name], today, kept)
        wanted = Community.of(name, self.supplier, today.from_s, (kept or today).key, components)
        self.files_differ |= wanted.key != today.key
        self._add(SET_COMMUNITY, wanted, known)
        self._check_sides(wanted)
        return wanted

    def _check_sides(self, community: Community) -> None:
        """Warn if a community pays more for each kWh than it gets, as when the prices are written from its side."""
        prices = [(component.item, rate) for component in community.components for rate in component.rates]
        if any(rate.series for _, rate in prices):
            return
        most_bought = sum(max(0, rate.price) for item, rate in prices if item is Item.FROM_COMMUNITY)
        least_sold = min((rate.price for item, rate in prices if item is Item.TO_COMMUNITY), default=0)
        if least_sold > most_bought:
            problem = f"{TARIFFS}: communities.{community.name} loses money on each kWh"
            remedy = "buy_per_kwh is what members pay, and sell_per_kwh is what they get"
            self.warnings.append(codes.COMMUNITY_LOSES_MONEY(problem, community.name, remedy))

    def _add(self, kind: str, wanted: Record, known: Record | None) -> None:
        if wanted != known:
            self.records.append((kind, wanted))

    def _components(
        self, place: str, settings: Terms, today: Tariff | Community, kept: Tariff | Community | None
    ) -> Sequence[Component]:
        components: Sequence[Component] = today.components
        # Terms that lacked a price for the whole period cannot have been invoiced.
        if kept is not None and all(component.rates for component in kept.components):
            listed = self.tariffs.in_period(settings, self.month)
            merge = partial(merged_components, kept.components, components, listed, self.month, self.tariffs.time_zone)
            components = merge()
            if {*components} != {*kept.components}:
                components = merge(later=list(self._invoiced_later(kept)))
            self.files_differ |= {*components} != {*today.components}
        for component in components:
            self.used_series.update(rate.series for rate in component.rates)
            self._check_units(place, settings, component, is_invoiced=kept is not None and component in kept.components)
        self._check_levies(place, settings, components)
        self._check_ends(place, settings)
        self._check_formulas(place, components, today.components)
        return components

    def _check_formulas(self, place: str, components: Sequence[Component], today: Sequence[Component]) -> None:
        """Refuse a new formula that reads a name which the invoiced period lacks."""
        reads = {name for part in components if part.formula for name, _ in part.formula.reads}
        for known_as in sorted({part.known_as for part in today} - {"", *(part.known_as for part in components)}):
            if reads.intersection(names_of(known_as, Unit.COUNT)):
                problem = f"{self.month.name} was invoiced without `as: {known_as}`, which a formula reads"
                raise InvoiceError(f"{TARIFFS}: {place}: {problem}; give --reprice")

    def _invoiced_later(self, terms: Tariff | Community) -> Iterator[Component]:
        """Yield the components that a tariff or community has in the invoiced periods after this one."""
        for period in map(self.tariffs.month, self.books.periods(self.supplier)):
            if period.from_s < self.month.until_s:
                continue
            if isinstance(terms, Community):
                community = self.books.community(terms.name, period.from_s)
                yield from community.components if community else ()
            elif prices := self.books.price_list(self.supplier, period.from_s):
                yield from (
                    part for tariff in prices.tariffs if tariff.name == terms.name for part in tariff.components
                )

    def _check_ends(self, place: str, settings: Terms) -> None:
        """Warn of components that stop within the period, and of each `until` that looks like a last day."""
        zone = self.tariffs.time_zone
        stops = [
            (name, local_text(component.until_s, zone))
            for name, components in by_name(settings.records(zone)).items()
            for component in components
            if self.month.from_s <= component.until_s < self.month.until_s
            and not any(other.from_s == component.until_s for other in components)
        ]
        stops += [
            ((item, name), day.isoformat())
            for item, name, day in settings.ends()
            if (day + timedelta(1)).day == 1 and f"{day:%Y-%m}" in months_of(self.month.name)
        ]
        for (item, name), day_text in stops:
            problem = f"{TARIFFS}: {place}: {name or KEYS[item]}: a price no longer applies on {day_text}"
            self.warnings.append(codes.PRICE_ENDS_EARLY(problem, place, "`until` is the first day without it"))

    @property
    def _max_per_kwh(self) -> tuple[float, float]:
        """The limits for a whole price, and for a part of one."""
        usual = _USUAL_MAX_PER_KWH.get(self.tariffs.currency, np.inf)
        stated = self.tariffs.max_per_kwh
        return (usual, usual / 2) if stated is None else (float(stated), float(stated))

    def _check_units(self, place: str, settings: Terms, component: Component, *, is_invoiced: bool) -> None:
        reprice = ", and give --reprice" if is_invoiced else ""
        whole_max, part_max = self._max_per_kwh
        day_max = 5 * whole_max
        with_units = settings.stated_prices_micro(component.item)
        # The file may no longer have an invoiced price. A high successor with a unit then confirms its size.
        is_confirmed = is_invoiced and max(with_units, default=0) > day_max * MICRO
        for rate in component.rates:
            lacks_unit = rate.price not in with_units
            price = rate.price / MICRO
            stated = f"{TARIFFS}: {place}: {component.name or KEYS[component.item]}: {price:g} {self.tariffs.currency}"
            is_whole = component.item is Item.FROM_GRID and not (component.name or rate.series)
            is_high = component.item.is_energy and abs(price) > (whole_max if is_whole else part_max)
            if is_high and lacks_unit and not is_invoiced:
                remedy = f"write {price:g} ct/kWh, or {price:g} {self.tariffs.currency}/kWh if it is right"
                raise InvoiceError(f"{stated} a kWh looks like a price in cents; {remedy}")
            if price < 0 and not (component.item.is_charge or component.name or rate.series or rate.when):
                problem = f"{stated} makes customers pay for their export"
                self.warnings.append(codes.NEGATIVE_FEED_IN_PRICE(problem, place, "a credit has no minus sign"))
            if component.item is Item.DAYS and price > day_max and lacks_unit and not is_confirmed:
                remedy = (
                    f"write {price:g} {self.tariffs.currency}/day if it is right, or else {price:g} ct/day{reprice}"
                )
                self.warnings.append(codes.HIGH_DAILY_PRICE(f"{stated} a day is unusual", place, remedy))

    def _check_levies(self, place: str, settings: Terms, components: Sequence[Component]) -> None:
        """Warn of prices that seem to be cents, although each is too low to be refused."""
        currency = self.tariffs.currency
        usual_max = max(self._max_per_kwh[1], _USUAL_MAX_PER_KWH.get(currency, 0) / 2)
        plain = [
            f"{component.name} {rate.price / MICRO:g}"
            for component in oversized_components(components, usual_max * MICRO)
            for rate in component.rates
            if rate.price not in settings.stated_prices_micro(component.item)
        ]
        if plain:
            problem = f"{TARIFFS}: {place}: these prices count as {currency} a kWh, but some may be cents"
            remedy = f"add ct/kWh or {currency}/kWh to each{', and give --reprice' if self.is_kept else ''}"
            self.warnings.append(codes.HIGH_PRICE_COMPONENTS(f"{problem}: {', '.join(plain)}", place, remedy))

    def _months(self) -> Iterator[Month]:
        return map(self.tariffs.month, months_of(self.month.name))

    def add_series(self) -> None:
        files = {rate.series: rate for rate in self.tariffs.rates() if rate.file and rate.series in self.used_series}
        for name, rate in files.items():
            for month in self._months():
                known = self.books.series(self.supplier, name, month.from_s)
                prices = self._file_prices(rate, month)
                if self.may_lack_files and known is not None and len(known.prices) == len(prices):
                    prices = np.where(prices == NO_PRICE, known.prices, prices)
                self._add(SET_SERIES, PriceSeries(name, month.from_s, tuple(prices.tolist())), known)

    def _file_prices(self, rate: RateSettings, month: Month) -> IntArray:
        edges_s = np.arange(month.from_s, month.until_s + 1, STEP_S)
        if self.may_lack_files and not (self.folder / rate.file).exists():
            return np.full(len(edges_s) - 1, NO_PRICE)
        file = read_prices(self.folder, rate, self.tariffs.time_zone)
        self.warnings += file.warnings
        currency = self.tariffs.currency
        self._check_column(rate, file)
        prices = step_means(file.spans, edges_s)
        per_kwh = np.abs(prices[(prices != NO_PRICE) & (prices != 0)]) / (MICRO * KWH_PER_MWH)
        typical = float(np.median(per_kwh)) if len(per_kwh) else 0
        problem = f"{rate.file}: a typical price in {month.name} is {typical:g} {currency} a kWh"
        if typical > self._max_per_kwh[1]:
            remedy = f"write `{{price: {rate.file}, unit: per_mwh}}` in {TARIFFS}, or `unit: cents_per_kwh`"
            raise InvoiceError(f"{problem}; {remedy}, or add `max_per_kwh: {np.ceil(typical):g}` if it is right")
        if 0 < typical < _USUAL_MAX_PER_KWH.get(currency, 0) / KWH_PER_MWH:
            self.warnings.append(codes.LOW_FILE_PRICES(problem, rate.file, f"check its `unit` in {TARIFFS}"))
        for other in (other for other in self.tariffs.rates() if other.series == rate.series):
            self._check_margin(other, typical, problem)
        return prices

    def _check_column(self, rate: RateSettings, file: PriceFile) -> None:
        """Refuse prices in another currency, and warn of prices with VAT."""
        currency = self.tariffs.currency
        column = f"{rate.file}: the column {file.column!r}"
        stated = {code.upper() for code in file.currencies if len(code) == len(currency)}
        if (stated and currency not in stated) or ("$" in file.column and currency in _WITHOUT_DOLLAR_SIGN):
            raise InvoiceError(f"{column} is in {' or '.join(sorted(stated)) or '$'}, not in {currency}; convert it")
        if _WITH_VAT.search(file.column) and rate.scale >= 1 and any(vat.percent for vat in self.tariffs.vat_percent):
            problem = f"{column} seems to include VAT, which invoices add again"
            remedy = "give prices without it, or a `scale` below 1"
            self.warnings.append(codes.PRICES_INCLUDE_VAT(problem, rate.file, remedy))

    def _check_margin(self, rate: RateSettings, typical: float, typical_text: str) -> None:
        """Name a margin that may be in the unit of its file. A margin that includes grid fees may exceed the price."""
        margin = abs(float(rate.plus))
        is_confirmed = isinstance(rate.plus, StatedPrice) or self.tariffs.max_per_kwh is not None
        if self.is_kept or is_confirmed or not 0 < 3 * typical < margin:
            return
        problem = f"{typical_text}, but `plus` adds {rate.plus} {self.tariffs.currency}, whatever the file's `unit`"
        remedy = f"if these are cents, write {rate.plus} ct/kWh in {TARIFFS}; otherwise add {self.tariffs.currency}/kWh"
        if margin > self._max_per_kwh[1] / 2:
            raise InvoiceError(f"{problem}; {remedy}")
        self.warnings.append(codes.HIGH_PRICE_MARGIN(problem, rate.file, remedy))

    def add_shares(self, name: str, supplies: Mapping[str, Sequence[Supply]]) -> None:
        file = self.tariffs.communities[name].shares
        everybody = [*self.books.supplies(), *((meter, supply) for meter in supplies for supply in supplies[meter])]
        members = {meter for meter, supply in everybody if supply.community == name}
        if file is None or not members:
            return
        for month in self._months():
            known = {meter: self.books.hourly_shares(name, meter, month.from_s) for meter in members}
            is_kept = self.is_kept and any(known.values())
            try:
                today = read_shares(self.folder / file, name, members, month, self.tariffs.time_zone)
            except GridError:
                # The file may be that of a later month by now.
                if not (self.may_lack_files and any(known.values())):
                    raise
                self.files_differ = True
                continue
            new = tuple(shares for shares in today if shares != known[shares.meter])
            if is_kept:
                self.files_differ |= bool(new)
                continue
            self.records += [(SET_SHARES, Shares(part)) for part in batched(new, AT_ONCE)]
            if (most_ppm := np.max(sum(np.array(shares.shares_ppm) for shares in today))) < PPM - PPM // 100:
                problem = f"the shares of the community {name} add up to {most_ppm * 100 / PPM:g} % at most"
                remedy = "write 30 for 30 %, or the rest of its exports goes to the grid"
                self.warnings.append(codes.LOW_HOURLY_SHARES(f"{file}: {problem}", name, remedy))


def lacks_true_quantities(prices: PriceList) -> bool:
    """Return whether `has_true_quantities` could change the invoices of a price list that does not have it."""
    has_registers = any(part.counts_registers for tariff in prices.tariffs for part in tariff.components)
    return not prices.has_true_quantities and (bool(prices.sales) or has_registers)


def with_true_quantities(prices: PriceList, tariffs: TariffFile) -> PriceList:
    return replace(prices, sales=with_ranks(prices.sales, tariffs.sales, tariffs.time_zone), has_true_quantities=True)


def _has_peaks(prices: PriceList) -> bool:
    return any(part.item is Item.PEAK for tariff in prices.tariffs for part in tariff.components)

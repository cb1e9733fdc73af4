"""Measures the quantity of each charge in a contract: its energy, its days and months, or its peak."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, cached_property

import numpy as np

from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail import codes
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.counting import measured_names
from coordinator.extensions.retail.pricing import Basis, Pricing, Quantity
from coordinator.extensions.retail.profiles import STEPS_PER_HOUR, Profile
from coordinator.extensions.retail.rates import (
    NO_RATE,
    by_clock,
    by_convention,
    by_name,
    counted_times,
    in_force,
    names_any,
)
from coordinator.extensions.retail.records import HOUR_S, STEP_S, Item, Supply
from coordinator.extensions.retail.registers import divided
from coordinator.extensions.retail.series import series_prices
from coordinator.extensions.retail.tariffs import (
    COMMUNITY_ITEMS,
    IMPORT_ITEMS,
    KWH_PER_MWH,
    MARKET,
    NO_PRICE,
    Component,
    Rate,
)
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import BoolArray, IntArray

_FREE = -1
_INTERPOLATED = codes.READING_INTERPOLATED(
    "there is no reading where the period, the customer or a price changes,"
    " so the measured energy is divided by time, and marked as estimated"
)
_PEAK_INTERPOLATED = codes.READING_INTERPOLATED(
    "some readings are over an hour apart, so the power between them is their mean, and marked as estimated"
)


@dataclass(frozen=True, slots=True)
class Metered:
    """The energy of an item in a contract's `steps`. It is a part of `total`, which the registers `rates` divide."""

    meter: str
    supply: Supply
    steps: slice
    energy_wh: IntArray
    total: Profile
    rates: Mapping[str, Profile] = field(default_factory=dict)
    all_rates: Mapping[str, Profile] = field(default_factory=dict)
    """The same, with the registers that have stood still."""

    @property
    def power_w(self) -> IntArray:
        """The mean power in each step, so that all quarters of an hourly value have the hour's mean."""
        return self.energy_wh * STEPS_PER_HOUR - self.total.rounding_w


@dataclass(frozen=True)
class _Timetable:
    """The place of a component's charge in each step, or `_FREE`, and the price of its series there."""

    places: IntArray
    series_prices: IntArray
    lacks_price: BoolArray
    is_counted: BoolArray
    """The steps whose energy the component's formula reads."""

    @cached_property
    def changes(self) -> BoolArray:
        """Whether the price changes after each step."""
        changes: BoolArray = (np.diff(self.places) != 0) | (np.diff(self.series_prices) != 0)
        return changes


class Measuring:
    """Measures the contracts of one run. `warnings` has the meters to which each warning applies."""

    def __init__(self, books: SupplyBooks, pricing: Pricing) -> None:
        self._books = books
        self._pricing = pricing
        self._calendar = pricing.calendar
        self._timetable = cache(self._make_timetable)
        self._series = cache(self._read_series)
        self.warnings: dict[Diagnostic, set[str]] = {}

    def warn(self, meter: str, warning: Diagnostic) -> None:
        self.warnings.setdefault(warning, set()).add(meter)

    def check_supplied(self, supply: Supply, steps: slice) -> None:
        """Raise Rejected if the dates of a tariff's components leave power from the grid without any price."""
        tariff = self._pricing.tariff(supply.tariff)
        is_free = np.full(len(self._calendar), tariff.supplies_grid_power)
        for component in tariff.components:
            if component.item in IMPORT_ITEMS:
                dates = self._calendar.steps(component.from_s, component.until_s)
                is_free[dates] &= ~self._pricing.counted_times(component)[0][dates] if component.formula else False
        if is_free[steps].any():
            time = self._calendar.text(steps.start + int(is_free[steps].argmax()))
            remedy = "correct its dates and times" if tariff.is_counted else "correct its dates"
            raise Rejected("unpriced", f"the tariff {tariff.name} has no price per kWh for {time}; {remedy}")

    def counted_wh(self, component: Component, metered: Metered) -> IntArray:
        """Return the energy that a component's formula reads in each step."""
        if not self._counts_registers(component):
            return metered.energy_wh * self._pricing.counted_times(component)[0][metered.steps]
        basis = Basis(component.item, metered.supply.tariff)
        shares = self._shares(basis, self._pricing.components(basis).index(component), component, metered)
        counted_wh = np.zeros_like(metered.energy_wh)
        for timetable, part, is_used in shares:
            counted_wh += part.energy_wh * (is_used & timetable.is_counted[part.steps])
        return counted_wh

    def _counts_registers(self, component: Component) -> bool:
        return self._pricing.prices.has_true_quantities and component.counts_registers

    def quantities(self, item: Item, metered: Metered, is_estimated: BoolArray) -> Iterator[Quantity]:
        """Yield the quantities of an item, and mark the steps with estimates. Raises Rejected if a price is missing."""
        basis = self._pricing.basis(item, metered.supply)
        for number, component in enumerate(self._pricing.components(basis)):
            for timetable, part, is_used in self._shares(basis, number, component, metered):
                if (lacking := timetable.lacks_price[part.steps] & is_used).any():
                    step = part.steps.start + int(lacking.argmax())
                    raise self._unpriced(basis, component, metered, timetable, step)
                places = np.where(is_used, timetable.places[part.steps], _FREE)
                is_guess = np.zeros_like(is_used)
                reads_peak = item is Item.PEAK or any(name.endswith("_w") for name in measured_names(component.formula))
                if item.is_energy or reads_peak:
                    needs_each_step = bool(part.supply.community) or reads_peak
                    changes = timetable.changes[part.steps.start : part.steps.stop - 1]
                    is_guess = estimated_steps(part.total, needs_each_step | changes) & (places != _FREE)
                    is_estimated |= is_guess
                    is_read = ~part.total.is_unknown & ~part.total.is_substitute
                    if (is_guess & is_read).any():
                        is_divided = (estimated_steps(part.total, changes) & (places != _FREE) & is_read).any()
                        self.warn(part.meter, _INTERPOLATED if is_divided or not reads_peak else _PEAK_INTERPOLATED)
                for place in np.flatnonzero(np.bincount(places - _FREE)[1:]).tolist():
                    empty = Quantity(item, part.meter, basis.terms, place, 0, 0, tariff=basis.tariff)
                    yield self._measured(empty, part, timetable, places == place, is_guess)

    def _measured(
        self, empty: Quantity, metered: Metered, timetable: _Timetable, applies: BoolArray, is_guess: BoolArray
    ) -> Quantity:
        energy_wh = metered.energy_wh * applies
        if empty.item.is_energy:
            worth = _exact_product(energy_wh, timetable.series_prices[metered.steps])
            estimated_wh = int(energy_wh[is_guess].sum())
            return replace(empty, quantity=int(energy_wh.sum()), estimated_wh=estimated_wh, worth=worth)
        if empty.item is Item.DAYS:
            return replace(empty, quantity=int(self._calendar.begins_day[metered.steps][applies].sum()))
        if empty.item is Item.MONTHS:
            return replace(empty, quantity=int(self._calendar.month_ppm[metered.steps][applies].sum()))
        return self._peak(empty, metered)

    def _peak(self, empty: Quantity, metered: Metered) -> Quantity:
        """Return the month's peak at the times of a charge. A change of price or VAT divides only the month's days."""
        charge = self._pricing.charges(empty.basis)[empty.rate]
        steps = self._calendar.steps(charge.from_s, charge.until_s)
        months = self._calendar.of_year // 100
        counts = (months == months[steps.start]) & self._times_like(empty.basis, empty.rate)
        days_ppm = np.zeros(len(self._calendar), np.int64)
        charging = self._pricing.peak_rates(empty.basis, charge.component)
        if charging is None:
            is_due = in_force([charge.rate], self._calendar)[0]
        else:
            is_due = charging[charge.rate_place] == charge.rate_place
        days_ppm[steps] = (self._calendar.month_ppm * is_due)[steps]
        is_exact = self._pricing.is_peak_by_price(self._pricing.components(empty.basis)[charge.component])
        power_w = metered.power_w if is_exact else metered.energy_wh * STEPS_PER_HOUR
        peak_w = int(power_w[counts[metered.steps]].max(initial=0))
        return replace(empty, quantity=peak_w, month_ppm=int(days_ppm[metered.steps].sum()))

    def _times_like(self, basis: Basis, place: int) -> BoolArray:
        """Return the steps of all charges that have the name and the times of one charge, whatever their dates."""
        charges = self._pricing.charges(basis)
        is_alike = np.zeros(len(self._calendar), np.bool_)
        for other, charge in enumerate(charges):
            if charge.name == charges[place].name and charge.rate.when == charges[place].rate.when:
                is_alike |= self._timetable(basis, charge.component).places == other
        return is_alike

    def _shares(
        self, basis: Basis, number: int, component: Component, metered: Metered
    ) -> Iterator[tuple[_Timetable, Metered, BoolArray]]:
        """Yield the energy of each register of a rate, and then the rest, each with its prices and its steps."""
        if self._counts_registers(component) and names_any(component, metered.all_rates):
            # A formula also has a result in a month in which its register has stood still.
            named = {name: rate for name, rate in metered.all_rates.items() if names_any(component, [name])}
            metered = replace(metered, rates={**metered.rates, **named} if metered.rates else {})
        elif component.formula and not np.array_equal(*self._pricing.counted_times(component)):
            metered = replace(metered, rates={})  # The formula reads the energy of its windows by the clock.
        by_register = _steps_by_register(component, metered)
        for name, profile in metered.rates.items():
            if (is_lacking := by_register & profile.is_unknown & ~metered.total.is_unknown).any():
                problem = f"the clock chooses the rate while register {name} lacks readings"
                self.warn(metered.meter, codes.RATE_REGISTER_GAP(problem, remedy="add them"))
                by_register &= ~is_lacking
        if by_register.any():
            is_named = names_any(component, metered.rates)
            timetables = {name: self._timetable(basis, number, name, is_named) for name in metered.rates}
            shares_wh = divided(metered.energy_wh, metered.total, metered.rates, by_register)
            registers = f"the registers {' and '.join(metered.rates)}"
            remedy = f"give the rates of {basis.terms} their `register`"
            if any(table.lacks_price[metered.steps][by_register].any() for table in timetables.values()):
                problem = f"{registers} are added up and priced by the clock"
                self.warn(metered.meter, codes.RATE_REGISTERS_UNMATCHED(problem, remedy=remedy))
                by_register[:] = False
            elif shares_wh is None:
                problem = f"{registers} do not add up to the total, which is priced by the clock"
                self.warn(metered.meter, codes.RATE_REGISTERS_DIFFER(problem))
                by_register[:] = False
            else:
                if not is_named and any(map(str.isdigit, metered.rates)):
                    problem = "register 1 is taken for the day, and 2 for the night"
                    self.warn(metered.meter, codes.RATE_REGISTERS_ASSUMED(problem, remedy=remedy))
                for name, profile in metered.rates.items():
                    yield timetables[name], replace(metered, energy_wh=shares_wh[name], total=profile), by_register
        elif not metered.rates and _has_times(component) and metered.total.is_guessed.mean() > 0.5:
            remedy = "give hourly values, or a register for each rate"
            remedy = "give hourly values, or each rate its `register`" if component.formula else remedy
            problem = "the energy between readings is spread evenly over the rates"
            self.warn(metered.meter, codes.ENERGY_SPREAD_OVER_RATES(problem, remedy=remedy))
        timetable = self._timetable(basis, number)
        is_idle = (metered.energy_wh == 0) & any(not rate.weekdays for rate in component.rates)
        yield timetable, metered, ~by_register & ~(is_idle & timetable.lacks_price[metered.steps])

    def _make_timetable(self, basis: Basis, number: int, register: str = "", is_named: bool = False) -> _Timetable:
        calendar = self._calendar
        component = self._pricing.components(basis)[number]
        of_register = by_name if is_named else by_convention
        rates = of_register(component, calendar, register) if register else by_clock(component, calendar)
        if (charging := self._pricing.peak_rates(basis, number)) is not None:
            rates = np.where(rates == NO_RATE, NO_RATE, charging[rates, np.arange(len(calendar))])
        places = np.full(len(calendar), _FREE)
        prices = np.zeros(len(calendar), np.int64)
        for place, charge in enumerate(self._pricing.charges(basis)):
            if charge.component == number:
                steps = calendar.steps(charge.from_s, charge.until_s)
                applies = steps.start + np.flatnonzero(rates[steps] == charge.rate_place)
                places[applies] = place
                if charge.rate.series:
                    listed = self._series(self._pricing.owner(basis), charge.rate.series)[applies]
                    prices[applies] = _limited(_scaled(listed, charge.rate.scale_ppm), charge.rate)
        lacks_price = prices == NO_PRICE
        steps = calendar.steps(component.from_s, component.until_s)
        lacks_price[steps] |= places[steps] == _FREE
        is_counted = np.ones(len(calendar), np.bool_)
        if is_named and self._counts_registers(component) and self._is_known(basis, register):
            is_counted = counted_times(component, calendar, register)[0] | (places != _FREE)
        elif component.formula:
            is_counted = self._pricing.counted_times(component)[0]
        lacks_price &= is_counted
        return _Timetable(places, np.where(lacks_price, 0, prices), lacks_price, is_counted)

    def _is_known(self, basis: Basis, register: str) -> bool:
        """Return whether a tariff names a register, or has a price for all others. No formula may drop any other."""
        is_named = any(names_any(part, [register]) for part in self._pricing.tariff(basis.terms).components)
        return is_named or any(not rate.registers for part in self._pricing.components(basis) for rate in part.rates)

    def _read_series(self, owner: str, name: str) -> IntArray:
        return series_prices(self._books, owner, name, self._pricing.prices.currency, self._calendar)

    def _unpriced(
        self, basis: Basis, component: Component, metered: Metered, timetable: _Timetable, step: int
    ) -> Rejected:
        place = timetable.places[step]
        series = "" if place == _FREE else self._pricing.charges(basis)[place].rate.series
        terms = f"the {'community' if basis.item in COMMUNITY_ITEMS else 'tariff'} {basis.terms}"
        hours = timetable.lacks_price[metered.steps].sum() * STEP_S / HOUR_S
        time = f"{self._calendar.text(step)} ({hours:g} h in all)"
        if series.startswith(MARKET):
            resource = series.removeprefix(MARKET)
            problem = f"the market has no price{resource and f' at the resource {resource}'} for {time}"
            remedy = f"wait for its next schedule, or give {terms} another price for these dates"
        elif series:
            problem = f"{series} has no price for {time}"
            remedy = "add the missing rows"
        elif any(not rate.weekdays for rate in component.rates):
            problem = f"{terms} has prices by register, but no registers of {metered.meter} fit at {time}"
            remedy = f"give the rates their times, or name the meter's registers ({', '.join(metered.rates) or 'none'})"
        else:
            name = component.name or basis.item.name.lower()
            problem = f"{terms} has no price or no VAT for {name!r} at {time}"
            remedy = "add one for these dates, which may be 0"
        return Rejected("unpriced", f"{problem}; {remedy}")


def _scaled(prices: IntArray, scale_ppm: int) -> IntArray:
    """Multiply prices in two parts, so that no product overflows. A missing price stays missing."""
    whole, rest = np.divmod(np.where(prices == NO_PRICE, 0, prices), PPM)
    return np.where(prices == NO_PRICE, NO_PRICE, whole * scale_ppm + (rest * scale_ppm + PPM // 2) // PPM)


def _limited(prices: IntArray, rate: Rate) -> IntArray:
    """Return the prices of a series that keep the rate's limits once its margin is added."""
    for limit, nearest in ((rate.at_least, np.maximum), (rate.at_most, np.minimum)):
        if limit is not None:
            prices = np.where(prices == NO_PRICE, NO_PRICE, nearest(prices, (limit - rate.price) * KWH_PER_MWH))
    return prices


def _has_times(component: Component) -> bool:
    """Return whether the price of energy depends on the weekday, the time of day or the register."""
    return component.item.is_energy and any(replace(rate, season=None).when for rate in component.rates)


def _steps_by_register(component: Component, metered: Metered) -> BoolArray:
    """Return the steps in which registers choose the rate. Unless the tariff names them, frequent readings do so."""
    total = metered.total
    if not (metered.rates and _has_times(component)):
        return np.zeros_like(total.is_unknown)
    if names_any(component, metered.rates):
        return np.ones_like(total.is_unknown)
    is_spread = total.is_guessed[:-1] | total.is_guessed[1:]
    return is_spread | (total.is_unknown & is_spread.any())


def _exact_product(energy_wh: IntArray, prices: IntArray) -> int:
    may_overflow = int(energy_wh.sum()) * int(np.abs(prices).max()) > INT64_MAX
    return int(energy_wh.astype(object) @ prices.astype(object) if may_overflow else energy_wh @ prices)


def estimated_steps(profile: Profile, changes_price: BoolArray | bool) -> BoolArray:
    """Return the steps whose energy is unknown, or is spread between two marks across a change of price or customer.

    `changes_price` has an entry for each edge between two steps.
    """
    if not profile.is_guessed.any():
        return profile.is_unknown | profile.is_substitute
    matters = np.ones_like(profile.is_guessed)
    matters[1:-1] = changes_price
    spans = np.cumsum(~profile.is_guessed)
    is_spread = np.isin(spans[:-1], spans[profile.is_guessed & matters])
    return profile.is_unknown | profile.is_substitute | is_spread

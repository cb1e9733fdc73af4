"""Chooses the rate of a component in each step: by the clock, or for the register of a rate."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import pairwise

import numpy as np

from coordinator.extensions.retail.profiles import STEPS_PER_DAY, Calendar
from coordinator.extensions.retail.records import DAY_MINUTES, DAY_RATE, FOREVER_S, HOUR_S, NIGHT_RATE, STEP_S
from coordinator.extensions.retail.tariffs import EVERY_DAY, HOLIDAY, KINDS_OF_DAY, Component, Rate
from topology.arrays import BoolArray, IntArray

NO_RATE = -1
_IS_DAY_REGISTER = {DAY_RATE: True, "1": True, NIGHT_RATE: False, "2": False}
_WEDNESDAY_NIGHT = 2 * STEPS_PER_DAY + 3 * HOUR_S // STEP_S
_WEDNESDAY_NOON = 2 * STEPS_PER_DAY + 12 * HOUR_S // STEP_S


def clock_times(rates: Sequence[Rate]) -> BoolArray:
    """Return whether each rate covers each step of a week, from Monday on, and then of a holiday."""
    minutes = np.arange(0, DAY_MINUTES, STEP_S // 60)
    covers = np.zeros((len(rates), len(KINDS_OF_DAY) * STEPS_PER_DAY), np.bool_)
    for place, rate in enumerate(rates):
        has_begun = minutes >= rate.from_minute
        goes_on = minutes < rate.until_minute
        hours = has_begun & goes_on if rate.from_minute < rate.until_minute else has_begun | goes_on
        days = [rate.weekdays == EVERY_DAY or bool(rate.weekdays >> day & 1) for day in range(len(KINDS_OF_DAY))]
        covers[place] = np.outer(days, hours).ravel()
    return covers


def covers_week(rates: Sequence[Rate]) -> bool:
    return bool(clock_times(rates)[:, : HOLIDAY * STEPS_PER_DAY].any(axis=0).all())


def by_clock(component: Component, calendar: Calendar) -> IntArray:
    """Return the place of the rate in each step, or `NO_RATE`."""
    on_holiday = HOLIDAY * STEPS_PER_DAY + calendar.of_week % STEPS_PER_DAY
    times = np.where(np.isin(calendar.dates, component.holidays), on_holiday, calendar.of_week)
    return _first(clock_times(component.rates)[:, times] & in_force(component.rates, calendar))


def counted_times(component: Component, calendar: Calendar, register: str = "") -> tuple[BoolArray, BoolArray]:
    """Return the steps that a formula counts, by the clock or of a register, and the steps in its seasons.

    A date without a price is no such limit.
    """
    undated = (
        replace(rate, from_s=0, until_s=FOREVER_S, weekdays=rate.weekdays or EVERY_DAY) for rate in component.rates
    )
    rates = tuple(undated) or (Rate(0),)
    is_in_season = np.asarray(in_force(rates, calendar).any(axis=0))
    component = replace(component, rates=rates)
    chosen = by_name(component, calendar, register) if register else by_clock(component, calendar)
    return chosen != NO_RATE, is_in_season


def peak_rates(component: Component, calendar: Calendar) -> IntArray:
    """Return, for each rate and step, the rate whose line charges its peak.

    Price sheets charge a demand price once, for the highest power in all its windows. So the first rate with a price
    stands for the others. A rate gets `NO_RATE` on dates on which earlier ones leave it no time of the week.
    """
    is_valid = in_force(component.rates, calendar)
    times = clock_times(component.rates)[:, : None if component.holidays else HOLIDAY * STEPS_PER_DAY]
    charging = np.full(is_valid.shape, NO_RATE)
    changes = np.flatnonzero(np.diff(is_valid, axis=1).any(axis=0)) + 1
    for start, stop in pairwise([0, *changes.tolist(), len(calendar)]):
        first_by_price: dict[int, int] = {}
        for place in sorted({*_first(times & is_valid[:, [start]]).tolist()} - {NO_RATE}):
            charging[place, start:stop] = first_by_price.setdefault(component.rates[place].price, place)
    return charging


def charges_peak_twice(component: Component, calendar: Calendar) -> bool:
    """Return whether a price per kW costs more in a period without `peak_rates`."""
    chosen = by_clock(component, calendar)
    is_valid = in_force(component.rates, calendar)
    charging = peak_rates(component, calendar)
    return any(
        rate.price
        and (chosen[month] == place).any()
        and (charging[place, month] != place)[is_valid[place, month]].any()
        for month in (calendar.steps(*span_s) for span_s in calendar.months_s)
        for place, rate in enumerate(component.rates)
    )


def names_any(component: Component, registers: Collection[str]) -> bool:
    return any(register in registers for rate in component.rates for register in rate.registers)


def by_name(component: Component, calendar: Calendar, register: str) -> IntArray:
    """Return a register's rate in each step: the first one that names it, or else the only one that names none."""
    is_valid = in_force(component.rates, calendar)
    named = _first(is_valid & np.array([[register in rate.registers] for rate in component.rates]))
    unnamed = is_valid & np.array([[not rate.registers] for rate in component.rates])
    return np.where((named == NO_RATE) & (unnamed.sum(axis=0) == 1), _first(unnamed), named)


def by_convention(component: Component, calendar: Calendar, register: str) -> IntArray:
    """Return a register's rate while there are two prices: that of a working day's noon for `day`, else the other."""
    places = np.full(len(calendar), NO_RATE)
    if register not in _IS_DAY_REGISTER:
        return places
    prices = [(rate.price, rate.series) for rate in component.rates]
    combinations, of_step = np.unique(in_force(component.rates, calendar), axis=1, return_inverse=True)
    for number, is_valid in enumerate(combinations.T):
        week = _first(clock_times(component.rates) & is_valid[:, None]).tolist()
        noon = week[_WEDNESDAY_NOON]
        used = [place for place in (week[_WEDNESDAY_NIGHT], *week) if place != NO_RATE]
        if noon != NO_RATE and len({prices[place] for place in used}) <= 2:
            other = next((place for place in used if prices[place] != prices[noon]), noon)
            places[of_step.ravel() == number] = noon if _IS_DAY_REGISTER[register] else other
    return places


def in_force(rates: Sequence[Rate], calendar: Calendar) -> BoolArray:
    """Return whether each step is within the dates and the season of each rate."""
    is_valid = np.zeros((len(rates), len(calendar)), np.bool_)
    for place, rate in enumerate(rates):
        is_valid[place, calendar.steps(rate.from_s, rate.until_s)] = True
        if season := rate.season:
            has_begun = calendar.of_year >= season.first
            goes_on = calendar.of_year <= season.last
            is_valid[place] &= has_begun & goes_on if season.first <= season.last else has_begun | goes_on
    return is_valid


def _first(applies: BoolArray) -> IntArray:
    return np.where(applies.any(axis=0), applies.argmax(axis=0) if len(applies) else NO_RATE, NO_RATE)

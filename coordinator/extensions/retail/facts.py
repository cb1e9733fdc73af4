"""Measures what a tariff's formulas read of a meter in each month. The validators confirm it with the quantities."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

import numpy as np

from coordinator.extensions.retail.counting import Facts, measured_names
from coordinator.extensions.retail.pricing import Pricing
from coordinator.extensions.retail.profiles import Calendar
from coordinator.extensions.retail.quantities import Measuring, Metered
from coordinator.extensions.retail.records import HOUR_S, STEP_S, Item
from coordinator.extensions.retail.tariffs import Component
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, IntArray

_ITEMS = {"withdrawn_wh": Item.FROM_GRID, "injected_wh": Item.TO_GRID, "used_wh": Item.USED}
_PROFILES = (Item.FROM_GRID, Item.TO_GRID, Item.PEAK)


def facts_of(contracts: Iterable[Mapping[Item, Metered]], pricing: Pricing, measuring: Measuring) -> tuple[Facts, ...]:
    """Return a customer's facts in the order of time. The contracts of one meter with one tariff count as one."""
    by_tariff = grouped(((items[Item.USED].meter, items[Item.USED].supply.tariff), items) for items in contracts)
    by_start = {}
    for (meter, name), rows in by_tariff.items():
        tariff = pricing.tariff(name)
        if not tariff.is_counted:
            continue
        is_supplied = np.zeros(len(pricing.calendar), np.bool_)
        energies_wh = np.zeros((len(_PROFILES), len(is_supplied)), np.int64)
        used_w = np.zeros(len(is_supplied), np.int64)
        for items in rows:
            is_supplied[items[Item.USED].steps] = True
            energies_wh[:, items[Item.USED].steps] = [items[item].energy_wh for item in _PROFILES]
            used_w[items[Item.USED].steps] = items[Item.PEAK].power_w
        counted_wh = [_counted_wh(part, rows, measuring, len(is_supplied)) for part in tariff.components]
        supplies = pricing.supplies_of(rows[0][Item.USED].supply.customer, meter)
        end_s = max(supply.until_s for supply in supplies if supply.tariff == name)
        for month, span_s in enumerate(pricing.calendar.months_s):
            of_month = pricing.calendar.steps(*span_s)
            if len(steps := of_month.start + np.flatnonzero(is_supplied[of_month])):
                is_last = end_s <= span_s[1]
                values = (
                    tuple(_measured(part, pricing, steps, energies_wh, of_part_wh, used_w, is_last))
                    for part, of_part_wh in zip(tariff.components, counted_wh, strict=True)
                )
                by_start[meter, int(steps[0])] = Facts(meter, name, month, tuple(values))
    return tuple(by_start[key] for key in sorted(by_start))


def _counted_wh(
    component: Component, contracts: Sequence[Mapping[Item, Metered]], measuring: Measuring, steps: int
) -> dict[str, IntArray]:
    """Return each energy that a formula reads at its component's times, or from its registers."""
    counted_wh = {name: np.zeros(steps, np.int64) for name in measured_names(component.formula) if name in _ITEMS}
    for name, energy_wh in counted_wh.items():
        for metered in (items[_ITEMS[name]] for items in contracts):
            energy_wh[metered.steps] = measuring.counted_wh(component, metered)
    return counted_wh


def _measured(
    component: Component,
    pricing: Pricing,
    steps: IntArray,
    energies_wh: IntArray,
    counted_wh: Mapping[str, IntArray],
    used_w: IntArray,
    is_last: bool,
) -> Iterator[int]:
    if not (names := measured_names(component.formula)):
        return
    calendar = pricing.calendar
    applies, is_in_season = (times[steps] for times in pricing.counted_times(component))
    withdrawn_wh, injected_wh, used_wh = energies_wh[:, steps]
    values = {
        **{name: energy_wh[steps].sum() for name, energy_wh in counted_wh.items()},
        "all_withdrawn_wh": withdrawn_wh.sum(),
        "all_injected_wh": injected_wh.sum(),
        "peak_w": used_w[steps][applies].max(initial=0),
        "three_peaks_w": _three_peaks_w(used_wh, applies, steps, calendar) if "three_peaks_w" in names else 0,
        "days": calendar.begins_day[steps][is_in_season].sum(),
        "months": calendar.month_ppm[steps][is_in_season].sum(),
        "month": calendar.of_year[steps[0]] // 100,
        "year": int(calendar.text(steps[0])[:4]),
        "is_last": is_last,
    }
    yield from (int(values[name]) for name in names)


def _three_peaks_w(used_wh: IntArray, applies: BoolArray, steps: IntArray, calendar: Calendar) -> int:
    """Return the mean of the highest clock hours of three different days, by which Norway's grids choose a step."""
    hours = (steps - calendar.of_week[steps] % (HOUR_S // STEP_S))[applies]
    firsts = np.unique(hours, return_index=True)[1]
    days, of_hour = np.unique(calendar.days[steps][applies][firsts], return_inverse=True)
    daily_w = np.zeros(len(days), np.int64)
    np.maximum.at(daily_w, of_hour, np.add.reduceat(used_wh[applies], firsts))
    highest_w = np.sort(daily_w)[-3:]
    return int(highest_w.sum()) // max(1, len(highest_w))

"""Writes a tariff of OpenEI's Utility Rate Database (version 3) as the components of `tariffs.yaml`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any

from coordinator.extensions.retail.tariffs import MONTH_NAMES

Keys = dict[str, Any]
_LIMITS = {
    "kWh": "{:.3f} kWh * months",
    "kWh daily": "{:.3f} kWh * days",
    "kWh/kW": "{:.3f} h * peak_w",
    "kW": "{:.3f} kW",
}


class IncompleteTariffError(ValueError):
    """A schedule names a period that has no prices."""


def components_of(tariff: Keys) -> list[Keys]:
    """Return the components of a tariff. Raises IncompleteTariffError."""
    components = list(_energy(tariff))
    if "flatdemandstructure" in tariff:
        schedule = [[period] * 24 for period in tariff["flatdemandmonths"]]
        components += _demand("Demand", tariff["flatdemandstructure"], _windows(schedule, schedule))
    if "demandratestructure" in tariff:
        windows = _windows(tariff["demandweekdayschedule"], tariff["demandweekendschedule"])
        components += _demand("Demand by time", tariff["demandratestructure"], windows)
    if fixed := tariff.get("fixedmonthlycharge"):
        components.append({"name": "Fixed", "per_month": f"{fixed:.6f} USD"})
    if minimum := tariff.get("minmonthlycharge"):
        components.append({"name": "Minimum", "pays": f"max({minimum:.6f} USD * months - charged, 0)"})
    return components


def _runs(values: Sequence[Any]) -> Iterator[tuple[Any, int, int]]:
    """Yield each value with the start and the end of its run."""
    for value, run in groupby(range(len(values)), values.__getitem__):
        places = list(run)
        yield value, places[0], places[-1] + 1


def _windows(weekdays: list[list[int]], weekends: list[list[int]]) -> dict[int, list[Keys]]:
    """Return the times of each period, from two tables of periods by month and hour."""
    windows: dict[int, list[Keys]] = {}
    for (weekday, weekend), first, end in _runs(list(zip(weekdays, weekends, strict=True))):
        season = {"season": f"{MONTH_NAMES[first]}-{MONTH_NAMES[end - 1]}"}
        for days, hours in (
            [("mon-sun", weekday)] if weekday == weekend else [("mon-fri", weekday), ("sat-sun", weekend)]
        ):
            for period, start, stop in _runs(hours):
                windows.setdefault(period, []).append(
                    season | {"days": days, "from": f"{start}:00", "until": f"{stop}:00"}
                )
    return windows


def _check_periods(periods: list[list[Keys]], windows: dict[int, list[Keys]]) -> None:
    if max(windows) >= len(periods):
        raise IncompleteTariffError(f"period {max(windows)} has no prices")


def _price(tier: Keys, unit: str) -> str:
    return f"{tier.get('rate', 0) + tier.get('adj', 0):.6f} USD/{unit}"


def _rates(times: list[Keys], price: str = "0") -> list[Keys]:
    return [window | {"price": price} for window in times]


def _tiers(tiers: list[Keys], total: str, unit: str) -> Iterator[tuple[int, Keys, str]]:
    """Yield each tier with its number and the formula of its part of a total. The last tier has no end."""
    lower = "0"
    for number, tier in enumerate(tiers, 1):
        if "max" not in tier or number == len(tiers):
            yield number, tier, f"max({total} - {lower}, 0)"
            return
        upper = _LIMITS[tier.get("unit", unit)].format(tier["max"])
        yield number, tier, f"max(min({total}, {upper}) - {lower}, 0)"
        lower = upper


def _energy(tariff: Keys) -> Iterator[Keys]:
    periods = tariff["energyratestructure"]
    schedules = tariff["energyweekdayschedule"], tariff["energyweekendschedule"]
    windows = _windows(*schedules)
    _check_periods(periods, windows)
    is_net = tariff.get("usenetmetering")
    if not is_net and all(len(tiers) == 1 for tiers in periods):
        rates = [rate for period, times in windows.items() for rate in _rates(times, _price(periods[period][0], "kWh"))]
        yield {"name": "Energy", "per_kwh": rates}
        return
    has_times = any(len({*weekday, *weekend}) > 1 for weekday, weekend in zip(*schedules, strict=True))
    # Each time of day carries its own surplus. Seasons alone share one.
    banks = {f"bank{period}": times for period, times in windows.items()} if has_times else {"bank": [{}]}
    for bank, times in banks.items() if is_net else ():
        counts = f"max(last_{bank} + injected_wh - withdrawn_wh, 0)"
        yield {"name": bank, "as": bank, "per_kwh": _rates(times), "counts": counts}
    for period, times in windows.items():
        bank = f"bank{period}" if has_times else "bank"
        counts = f"max(withdrawn_wh - injected_wh - last_{bank}, 0)" if is_net else "withdrawn_wh"
        yield {"name": f"Use {period}", "as": f"use{period}", "per_kwh": _rates(times), "counts": counts}
    yield {"name": "Use", "as": "use", "per_kwh": 0, "counts": " + ".join(f"use{period}" for period in windows)}
    for period in windows:
        for number, tier, part in _tiers(periods[period], "use", "kWh"):
            counts = f"{part} * use{period} / max(use, 1 Wh)"
            yield {"name": f"Energy {period}, tier {number}", "per_kwh": _price(tier, "kWh"), "counts": counts}


def _demand(name: str, periods: list[list[Keys]], windows: dict[int, list[Keys]]) -> Iterator[Keys]:
    _check_periods(periods, windows)
    if all(len(tiers) == 1 for tiers in periods):
        prices = {period: _price(periods[period][0], "kW/month") for period in windows}
        yield {"name": name, "per_kw": [rate for period in windows for rate in _rates(windows[period], prices[period])]}
        return
    for period, times in windows.items():
        for number, tier, counts in _tiers(periods[period], "peak_w", "kW"):
            rates = _rates(times, _price(tier, "kW/month"))
            yield {"name": f"{name} {period}, tier {number}", "per_kw": rates, "counts": counts}

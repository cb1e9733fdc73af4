"""Calculates each owner's income from meters and prices, by the rules of docs/model/settlement.md.

The ledgers give the prices, the day-ahead positions and awards, the offered power, and the regions that were coupled.
They also give the energy of a gap in the readings, penalties and uplift. If a region has lost an interval with its
disk, they give the refunds for reserve.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from benchmarks.week.books import Books, Line
from benchmarks.week.sheets import settled, shared
from coordinator.interval.chain.region.charges import Reason
from examples.unattended.physics import BATTERY, DAY_S, HARBOUR, HOUR_S, SQUARE, weather_w

_REQUIRED_RESERVE_W = 300_000
_MEGA = 1e6
_FROM_LEDGERS = (Reason.UNOPENED_OFFER, Reason.SIDE_PAYMENT, Reason.SHARE_OF_SIDE_PAYMENTS)

Meter = Callable[[str, int], float]
"""Returns a resource's true net injection in Wh, in the interval with this start."""


@dataclass(frozen=True, slots=True)
class Due:
    """The income of a region's owners together, and that of its neutral account, which is mostly rent."""

    income_eur: float
    rent_eur: float
    deficit_eur: float
    """The most by which the neutral account was overdrawn. The owners may have covered so much."""


def dues(starts_s: range, books: dict[str, Books], true_wh: Meter) -> dict[str, Due]:
    hours = starts_s.step / HOUR_S
    incomes_eur = {region: own.charged_eur(*_FROM_LEDGERS) for region, own in books.items()}
    earned_eur = {region: [0.0] for region in books}
    for start_s in starts_s:
        net_mwh = {
            region: sum(_energy_wh(line, true_wh) for line in own.lines_at(start_s)) / _MEGA
            for region, own in books.items()
        }
        for region, result in settled(books, start_s, hours, net_mwh).items():
            owners_eur = result.owners_eur
            incomes_eur[region] += (
                _coupled_eur(region, books, start_s, hours, true_wh) if owners_eur is None else owners_eur
            )
            earned_eur[region].append(earned_eur[region][-1] + result.neutral_eur)
    by_region = {}
    for region, income_eur in incomes_eur.items():
        deficit_eur = -min(earned_eur[region])
        covered_eur = min(max(0.0, -books[region].charged_eur(Reason.DEFICIT)), deficit_eur)
        by_region[region] = Due(income_eur - covered_eur, earned_eur[region][-1], deficit_eur)
    return by_region


def second_income_eur(owner: str, starts_s: range, books: Books, true_wh: Meter) -> float:
    """Return the income of an owner that has an agent.

    The owner gets the worth of its energy and reserve, and its share of each sum that all owners of the region bear.
    """
    hours = starts_s.step / HOUR_S
    income_eur = sum(_worth_eur(line, hours, true_wh) for line in books.lines if line.owner == owner)
    demand = [line for line in books.lines if books.charges_stores or line.resource != BATTERY]
    for start_s in starts_s:
        lines = books.lines_at(start_s)
        of_day = [line for line in demand if line.start_s // DAY_S == start_s // DAY_S]
        exported_wh = 0 if start_s in books.fully_coupled_s else sum(line.energy_wh for line in lines)
        sums_eur = {reason: by_start.get(start_s, 0.0) for reason, by_start in books.charges_eur.items()}
        for line in lines:
            sold = line.day_ahead
            award_eur = (sold.reserve_w - _undeliverable_w(line)) * hours * sold.reserve_price_per_mwh / _MEGA
            sums_eur[Reason.RESERVE] -= award_eur
            income_eur += award_eur * (line.owner == owner)
        for reason, weighted in {
            Reason.DEFICIT: [(line, abs(line.energy_wh)) for line in lines],
            Reason.ADJUSTMENT: [(line, abs(line.energy_wh)) for line in lines if line.energy_wh * exported_wh >= 0],
            Reason.RESERVE: [(line, max(0, -line.day_ahead.power_w)) for line in demand if line.start_s == start_s],
            Reason.SHARE_OF_SIDE_PAYMENTS: [(line, max(0, -line.energy_wh)) for line in of_day],
        }.items():
            weights = dict.fromkeys(books.incomes_eur, 0.0)
            for line, weight in weighted:
                weights[line.owner] += weight
            income_eur += shared(sums_eur[reason], weights)[owner]
    return income_eur


def _energy_wh(line: Line, true_wh: Meter) -> float:
    return line.energy_wh if line.is_estimated else true_wh(line.resource, line.start_s)


def _worth_eur(line: Line, hours: float, true_wh: Meter) -> float:
    """The position has the day-ahead price, and the rest of the energy has the real-time price."""
    sold_wh = line.day_ahead.power_w * hours
    return (sold_wh * line.day_ahead.price_per_mwh + (_energy_wh(line, true_wh) - sold_wh) * line.price_per_mwh) / _MEGA


def _undeliverable_w(line: Line) -> int:
    """Return the part of an award that lies above the holder's offer."""
    sold = line.day_ahead
    return max(0, min(sold.reserve_w, sold.power_w + sold.reserve_w - line.offered_w))


def _coupled_eur(owner: str, regions: dict[str, Books], start_s: int, hours: float, true_wh: Meter) -> float:
    """Return the worth of the energy and reserve of a coupled region's owners."""
    books = regions[owner]
    lines = [line for line in books.lines if line.start_s == start_s]
    everywhere = [line for region in regions.values() for line in region.lines if line.start_s == start_s]
    has_all_awards = all(start_s in region.fully_coupled_s for region in regions.values())
    missing_w = sum(map(_undeliverable_w, everywhere))
    demand_w = {load: weather_w(start_s)[load] for load in (SQUARE, HARBOUR)}
    worth_eur = 0.0 if has_all_awards else books.refunds_eur.get(start_s, 0.0)
    for line in lines:
        sold = line.day_ahead
        share = demand_w.get(line.resource, 0) / sum(demand_w.values())
        required_w = (_REQUIRED_RESERVE_W - missing_w) * share if has_all_awards else _REQUIRED_RESERVE_W * share
        delivered_w = sold.reserve_w - _undeliverable_w(line) * has_all_awards
        worth_eur += _worth_eur(line, hours, true_wh)
        worth_eur += (delivered_w - required_w) * hours * sold.reserve_price_per_mwh / _MEGA
    return worth_eur

"""Calculates each owner's income from meters and prices, by the rules of docs/explanation/settlement.md.

The ledgers give the prices, the day-ahead positions and awards, the offered power, and the regions that were coupled.
They also give the energy of a gap in the readings, penalties, uplift, and the proportions in which several liable
regions bear one difference. If a region has lost an interval with its disk, they give the refunds for reserve.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import accumulate, groupby

from benchmarks.week.books import Books, Line
from benchmarks.week.rents import rents_eur, shared
from coordinator.interval.chain.region.charges import Reason
from examples.unattended.physics import BATTERY, DAY_S, HARBOUR, HOUR_S, SQUARE, weather_w

_REQUIRED_RESERVE_W = 300_000
_MEGA = 1e6
_FROM_LEDGERS = (Reason.UNOPENED_OFFER, Reason.SIDE_PAYMENT, Reason.SHARE_OF_SIDE_PAYMENTS)

Meter = Callable[[str, int], float]
"""Returns a resource's true net injection in Wh, in the interval with this start."""


@dataclass(frozen=True, slots=True)
class _Trade:
    """The owners of a region in one interval, before adjustments."""

    energy_wh: float
    worth_eur: float
    deviation_eur: float
    rent_eur: float
    """It goes to the neutral account, and not to the owners."""
    is_fully_coupled: bool
    is_liable: bool
    """True if its region was uncoupled, or has a gap in its readings."""
    adjusted_eur: float
    """The ledger's adjustment, which serves only as a weight among several liable regions."""


_Trades = dict[str, _Trade]


@dataclass(frozen=True, slots=True)
class Due:
    """The income of a region's owners together, and the region's rent."""

    income_eur: float
    rent_eur: float
    deficit_eur: float
    """The most that negative rent has overdrawn the neutral account. The owners may have covered so much."""


def dues(starts_s: range, books: dict[str, Books], true_wh: Meter) -> dict[str, Due]:
    hours = starts_s.step / HOUR_S
    intervals = [{region: _trade(region, books, start_s, hours, true_wh) for region in books} for start_s in starts_s]
    incomes_eur = {
        region: sum(trades[region].worth_eur for trades in intervals) + books[region].charged_eur(*_FROM_LEDGERS)
        for region in books
    }
    for is_disturbed, spell in groupby(intervals, lambda trades: any(one.is_liable for one in trades.values())):
        if is_disturbed:
            for region, adjustment_eur in _adjustments_eur(list(spell)):
                incomes_eur[region] += adjustment_eur
    by_region = {}
    for region, income_eur in incomes_eur.items():
        earned_eur = [0.0, *accumulate(trades[region].rent_eur for trades in intervals)]
        deficit_eur = -min(earned_eur)
        covered_eur = min(max(0.0, -books[region].charged_eur(Reason.DEFICIT)), deficit_eur)
        by_region[region] = Due(income_eur - covered_eur, earned_eur[-1], deficit_eur)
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


def _trade(owner: str, regions: dict[str, Books], start_s: int, hours: float, true_wh: Meter) -> _Trade:
    books = regions[owner]
    lines = [line for line in books.lines if line.start_s == start_s]
    everywhere = [line for region in regions.values() for line in region.lines if line.start_s == start_s]
    has_all_awards = all(start_s in region.fully_coupled_s for region in regions.values())
    missing_w = sum(map(_undeliverable_w, everywhere))
    demand_w = {load: weather_w(start_s)[load] for load in (SQUARE, HARBOUR)}
    total_wh = 0.0
    worth_eur = 0.0 if has_all_awards else books.refunds_eur.get(start_s, 0.0)
    deviation_eur = 0.0
    for line in lines:
        energy_wh = _energy_wh(line, true_wh)
        sold = line.day_ahead
        share = demand_w.get(line.resource, 0) / sum(demand_w.values())
        required_w = (_REQUIRED_RESERVE_W - missing_w) * share if has_all_awards else _REQUIRED_RESERVE_W * share
        delivered_w = sold.reserve_w - _undeliverable_w(line) * has_all_awards
        total_wh += energy_wh
        deviation_eur += (energy_wh - line.scheduled_w * hours) * line.price_per_mwh / _MEGA
        worth_eur += _worth_eur(line, hours, true_wh)
        worth_eur += (delivered_w - required_w) * hours * sold.reserve_price_per_mwh / _MEGA
    is_liable = start_s in books.uncoupled_s or any(line.is_estimated for line in lines)
    worth_eur += books.for_compensation_eur(start_s)
    adjusted_eur = books.adjusted_eur(start_s)
    rent_eur = rents_eur(regions, start_s, hours)[owner]
    return _Trade(
        total_wh, worth_eur, deviation_eur, rent_eur, start_s in books.fully_coupled_s, is_liable, adjusted_eur
    )


def _surplus_eur(trades: _Trades) -> float:
    return -sum(one.worth_eur + one.rent_eur for one in trades.values())


def _is_fully_coupled(trades: _Trades) -> bool:
    return all(one.is_fully_coupled for one in trades.values())


def _adjustments_eur(spell: list[_Trades]) -> Iterator[tuple[str, float]]:
    """Share what consecutive intervals leave together. Fully coupled ones bear a loss first, and get a surplus last."""
    left_eur = sum(map(_surplus_eur, spell))
    is_surplus = left_eur > 0
    for trades in sorted(spell, key=lambda trades: _is_fully_coupled(trades) == is_surplus):
        if _surplus_eur(trades) * left_eur > 0:
            shared_eur = min(_surplus_eur(trades), left_eur, key=abs)
            if _is_fully_coupled(trades):
                # A region with a gap in its readings bears at most the worth of its own deviation.
                sign = -1 if is_surplus else 1
                weights = {owner: max(0.0, sign * one.deviation_eur) for owner, one in trades.items() if one.is_liable}
                shared_eur = min(shared_eur, -sign * sum(weights.values()), key=abs)
            else:
                weights = _weights(trades, shared_eur)
            if total := sum(weights.values()):
                yield from ((owner, shared_eur * weight / total) for owner, weight in weights.items())
                left_eur -= shared_eur


def _weights(trades: _Trades, shared_eur: float) -> dict[str, float]:
    """Raise the exporters that no full coupling has paid to one price. Liable regions bear all other differences."""
    exporters = {owner: one for owner, one in trades.items() if one.energy_wh >= 1 and not one.is_fully_coupled}
    if shared_eur > 0 and exporters:
        worth_eur = shared_eur + sum(one.worth_eur for one in exporters.values())
        eur_per_wh = worth_eur / sum(one.energy_wh for one in exporters.values())
        return {owner: max(0.0, one.energy_wh * eur_per_wh - one.worth_eur) for owner, one in exporters.items()}
    liable = {owner: abs(one.adjusted_eur) for owner, one in trades.items() if one.is_liable}
    return liable if any(liable.values()) else dict.fromkeys(liable, 1.0)

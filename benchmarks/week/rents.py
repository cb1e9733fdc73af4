"""Calculates each region's congestion rent, by the rules of docs/explanation/settlement.md.

Only the line from the coast to the town is ever full, so the upland and the town have the same price.
"""

from __future__ import annotations

from benchmarks.week.books import Books, Line
from benchmarks.week.founding import SOUTH_LINE_MW
from coordinator.interval.chain.region.charges import Reason

_ENDS = ("coast", "town")
_SOLAR_PER_MWH = 5
_ROUNDING_MW = 1e-5
_MEGA = 1e6


def rents_eur(regions: dict[str, Books], start_s: int, hours: float) -> dict[str, float]:
    """Return the rent that each region earns in an interval, from schedules and from deviations."""
    coupled = {name: books.lines_at(start_s) for name, books in regions.items() if start_s not in books.uncoupled_s}
    coupled = {name: lines for name, lines in coupled.items() if lines}
    rents = dict.fromkeys(regions, 0.0)
    if len(coupled) < len(regions):
        # A region may have lost its schedule with its disk. Its deviation is then known only to the hub.
        rents |= {name: regions[name].deviation_rents_eur.get(start_s, 0.0) for name in coupled}
    elif not any(start_s in books.gaps_s for books in regions.values()):
        rents = _deviation_rents_eur(coupled, hours)
    for end in coupled.keys() & _ENDS:
        if len(coupled) > 1:
            rents[end] += _line_rent_eur_per_h(coupled) * hours / 2
        else:
            rents[end] += _rent_in_transfer_eur(regions[end], start_s, hours)
    return rents


def _rent_in_transfer_eur(books: Books, start_s: int, hours: float) -> float:
    """If a region's only partner has lost its schedule, only the transfer shows the rent."""
    worth_eur = sum(line.scheduled_w * line.price_per_mwh for line in books.lines_at(start_s)) * hours / _MEGA
    worth_eur += sum(books.charges_eur[reason].get(start_s, 0.0) for reason in (Reason.POSITIONS, Reason.RESERVE))
    return books.transfers_eur[start_s] - worth_eur


def _line_rent_eur_per_h(coupled: dict[str, list[Line]]) -> float:
    """The line earns the day-ahead spread on the sold flow, and the real-time spread on the change."""
    inland = [line for name, lines in coupled.items() if name != "coast" for line in lines]
    coast = coupled.get("coast", [])
    sign = 1 if coast else -1
    flow_mw = sign * sum(line.scheduled_w for line in coast or inland) / _MEGA
    sold_mw = sign * sum(line.day_ahead.power_w for line in coast or inland) / _MEGA
    spread = _spread_per_mwh(flow_mw, inland[0].price_per_mwh, [line.price_per_mwh for line in coast])
    sold_spread = _spread_per_mwh(
        sold_mw, inland[0].day_ahead.price_per_mwh, [line.day_ahead.price_per_mwh for line in coast]
    )
    return sold_mw * sold_spread + (flow_mw - sold_mw) * spread


def _spread_per_mwh(flow_mw: float, inland_price: float, coast_prices: list[float]) -> float:
    """If the coast has lost its prices, the curtailed solar park has set them."""
    is_full = flow_mw > SOUTH_LINE_MW - _ROUNDING_MW
    return inland_price - max(coast_prices, default=_SOLAR_PER_MWH) if is_full else 0.0


def _deviation_rents_eur(regions: dict[str, list[Line]], hours: float) -> dict[str, float]:
    """Share the rent by energy. A region bears a negative rent up to its own worth, and the rest cuts the payments."""
    deviations_mwh = {
        name: sum(line.energy_wh - line.scheduled_w * hours for line in lines) / _MEGA
        for name, lines in regions.items()
    }
    worths_eur = {name: deviations_mwh[name] * lines[0].price_per_mwh for name, lines in regions.items()}
    shares_eur = shared(-sum(worths_eur.values()), {name: abs(mwh) for name, mwh in deviations_mwh.items()})
    rents = {name: max(shares_eur[name], -abs(worths_eur[name])) for name in regions}
    payments_eur = {name: worths_eur[name] + rents[name] for name in regions}
    cuts_eur = shared(sum(payments_eur.values()), {name: max(0.0, eur) for name, eur in payments_eur.items()})
    return {name: rents[name] - cuts_eur[name] for name in regions}


def shared(amount: float, weights: dict[str, float]) -> dict[str, float]:
    """Divide an amount in proportion to weights. Without any weight, all shares are 0."""
    total = sum(weights.values())
    return {name: amount * weight / total if total else 0.0 for name, weight in weights.items()}

"""Settles an interval between the regions, by the rules of docs/model/settlement.md.

The hub's ledger gives the agreement. Only the line from the coast to the town is ever full, and it has no meters.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from benchmarks.week.books import Books
from benchmarks.week.founding import SOUTH_LINE_MW
from coordinator.interval.chain.region.charges import Reason

_ENDS = ("coast", "town")
_ROUNDING_MW = 1e-5
_CENT_EUR = 0.01
_MEGA = 1e6


@dataclass(frozen=True, slots=True)
class Settled:
    """The income of a region's neutral account, and that of its owners together if the region was alone."""

    neutral_eur: float
    owners_eur: float | None = None


def settled(regions: dict[str, Books], start_s: int, hours: float, net_mwh: dict[str, float]) -> dict[str, Settled]:
    """Return the result of each region, given the net injection of its resources."""
    if any(start_s not in books.borders for books in regions.values()):
        return _without_agreement(regions, start_s, net_mwh)
    borders = {name: books.borders[start_s] for name, books in regions.items()}
    billed_mwh = {name: net_mwh[name] - border.export_mwh for name, border in borders.items()}
    final_mwh = _final_mwh(regions, start_s, billed_mwh)
    # The rent on deviations changes the agreed rent, at most to zero. Those who deviate share the rest.
    earned_eur = {name: border.rent_eur * (border.rent_eur > _CENT_EUR) for name, border in borders.items()}
    left_eur = -sum(final_mwh[name] * border.price_per_mwh for name, border in borders.items())
    rents_eur = shared(max(left_eur, -sum(earned_eur.values())), earned_eur)
    rests_eur = shared(left_eur - sum(rents_eur.values()), {name: abs(mwh) for name, mwh in final_mwh.items()})
    results = {}
    for name, border in borders.items():
        # The neutral account bears the energy that has no counterpart.
        neutral_eur = rents_eur[name] + (final_mwh[name] - billed_mwh[name]) * border.price_per_mwh
        if start_s in regions[name].uncoupled_s:
            owners_eur = net_mwh[name] * border.price_per_mwh + border.positions_eur + rests_eur[name]
            results[name] = Settled(neutral_eur + border.rent_eur, owners_eur)
        else:
            results[name] = Settled(neutral_eur + rests_eur[name] + _agreed_rent_eur(regions, name, start_s, hours))
    return results


def _without_agreement(regions: dict[str, Books], start_s: int, net_mwh: dict[str, float]) -> dict[str, Settled]:
    """Importers pay what the exporters have paid their owners."""
    final_mwh = _final_mwh(regions, start_s, net_mwh)
    paid_eur = {name: sum(line.paid_eur for line in books.lines_at(start_s)) for name, books in regions.items()}
    sold_eur = {name: mwh * paid_eur[name] / net_mwh[name] for name, mwh in final_mwh.items() if mwh > 0}
    amounts_eur = shared(-sum(sold_eur.values()), {name: max(0.0, -mwh) for name, mwh in final_mwh.items()}) | sold_eur
    owners_eur = {
        name: eur * net_mwh[name] / final_mwh[name] if final_mwh[name] else paid_eur[name]
        for name, eur in amounts_eur.items()
    }
    return {name: Settled(amounts_eur[name] - eur, eur) for name, eur in owners_eur.items()}


def _final_mwh(regions: dict[str, Books], start_s: int, billed_mwh: dict[str, float]) -> dict[str, float]:
    """Take the energy without a counterpart first from the estimates, and then from the side that has too much."""
    doubts_mwh = {
        name: sum(abs(line.energy_wh) for line in books.lines_at(start_s) if line.is_estimated) / _MEGA
        for name, books in regions.items()
    }
    most_mwh = sum(doubts_mwh.values())
    errors_mwh = shared(max(-most_mwh, min(sum(billed_mwh.values()), most_mwh)), doubts_mwh)
    flows_mwh = {name: mwh - errors_mwh[name] for name, mwh in billed_mwh.items()}
    excess_mwh = sum(flows_mwh.values())
    cuts_mwh = shared(excess_mwh, {name: abs(mwh) * (mwh * excess_mwh > 0) for name, mwh in flows_mwh.items()})
    return {name: mwh - cuts_mwh[name] for name, mwh in flows_mwh.items()}


def _agreed_rent_eur(regions: dict[str, Books], name: str, start_s: int, hours: float) -> float:
    """The full line earns the day-ahead spread on the sold flow, and the real-time spread on the change.

    If a region was alone or has lost its schedule, only the transfer shows the rent.
    """
    if any(start_s in books.uncoupled_s for books in regions.values()):
        books = regions[name]
        worth_eur = sum(line.scheduled_w * line.price_per_mwh for line in books.lines_at(start_s)) * hours / _MEGA
        worth_eur += sum(books.charges_eur[reason].get(start_s, 0.0) for reason in (Reason.POSITIONS, Reason.RESERVE))
        return books.borders[start_s].transfer_eur - worth_eur
    coast, town = (regions[end].lines_at(start_s) for end in _ENDS)
    flow_mw = sum(line.scheduled_w for line in coast) / _MEGA
    sold_mw = sum(line.day_ahead.power_w for line in coast) / _MEGA
    spread = (town[0].price_per_mwh - coast[0].price_per_mwh) * (flow_mw > SOUTH_LINE_MW - _ROUNDING_MW)
    sold_spread = town[0].day_ahead.price_per_mwh - coast[0].day_ahead.price_per_mwh
    sold_spread *= sold_mw > SOUTH_LINE_MW - _ROUNDING_MW
    return (sold_mw * sold_spread + (flow_mw - sold_mw) * spread) * hours / 2 * (name in _ENDS)


def shared(amount: float, weights: Mapping[str, float]) -> dict[str, float]:
    """Divide an amount in proportion to weights. Without any weight, all shares are 0."""
    total = sum(weights.values())
    return {name: amount * weight / total if total else 0.0 for name, weight in weights.items()}

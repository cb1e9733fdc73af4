"""The rule for sales in exact fractions, as the manual states it."""

from __future__ import annotations

from fractions import Fraction


def sold(sales, exports, imports):
    """Return the energy of each sale, which is a rank, a seller, a buyer and a share of the seller's export."""
    left = {("export", name): Fraction(energy) for name, energy in exports.items()}
    left |= {("import", name): Fraction(energy) for name, energy in imports.items()}
    limits = [(("export", seller), ("import", buyer), place) for place, (_, seller, buyer, _) in enumerate(sales)]
    left |= {place: Fraction(exports[seller] * share) for place, (_, seller, _, share) in enumerate(sales)}
    energies = [0] * len(sales)
    for rank in sorted({sale[0] for sale in sales}):
        rates = {place: left[seller] * left[buyer] for seller, buyer, place in limits if sales[place][0] == rank}
        while rates := {place: rate for place, rate in rates.items() if all(left[limit] for limit in limits[place])}:
            used = {limit for place in rates for limit in limits[place]}
            step = min(left[limit] / sum(rates[place] for place in rates if limit in limits[place]) for limit in used)
            for place, rate in rates.items():
                energies[place] += step * rate
                for limit in limits[place]:
                    left[limit] -= step * rate
    return energies

"""The tables that follow from offers and their dispatch alone."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from coordinator.market.offers import MICRO, MarketRules
from gridaccord.figures.tables import Resources, Tables
from gridaccord.simulation.book import Book, shed_w
from topology.arrays import FloatArray
from topology.units import W_PER_MW


def tables_of_offers(
    resources: Resources,
    books: Iterable[Book],
    power_w: FloatArray,
    hours: FloatArray,
    rules: MarketRules | None = None,
) -> Tables:
    """Return the costs and energies of some intervals. `books` has the true costs, and the bids of stores."""
    wanted_w, unserved_w, curtailed_w, cost, value, forgone = np.zeros((6, *power_w.shape))
    for row, book in enumerate(books):
        wanted_w[row] = -book.fixed_w
        unserved_w[row] = shed_w(book, power_w[row]) * ~resources.is_store
        curtailed_w[row] = book.curtailed_w(power_w[row], resources)
        cost[row], value[row], forgone[row] = book.money_per_h(power_w[row], resources)
    return Tables(
        resources,
        (rules or MarketRules()).value_of_lost_load_micro_per_mwh / MICRO,
        hours,
        power_w / W_PER_MW,
        wanted_mw=wanted_w / W_PER_MW,
        shed_mw=unserved_w / W_PER_MW,
        curtailed_mw=curtailed_w / W_PER_MW,
        cost=cost * (~resources.is_store | resources.burns_fuel) * hours,
        value=value * hours,
        forgone_value=forgone * hours,
    )

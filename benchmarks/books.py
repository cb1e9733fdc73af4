"""The offers of a case's units, and the part of an offer book that each region has. Tests use them too."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from coordinator.market.costs import DEFAULT_SEGMENTS, offer_from_cost
from coordinator.market.offers import MarketRules, Offer, OfferBook, StepTable, tabulate
from topology.grid import CostRow, Resource
from topology.regions import RegionCut


def offers_from_costs(
    resources: Sequence[Resource],
    costs: Sequence[CostRow],
    *,
    segments: int = DEFAULT_SEGMENTS,
    relax_minimum: bool = False,
    available_mw: Mapping[str, float] | None = None,
) -> list[Offer]:
    """Return one offer for each resource in service; see `offer_from_cost`."""
    cost_of = {cost.resource: cost for cost in costs}
    available = available_mw or {}
    return [
        offer_from_cost(
            resource,
            cost_of.get(resource.id),
            segments=segments,
            relax_minimum=relax_minimum,
            available_mw=available.get(resource.id),
        )
        for resource in resources
        if resource.in_service
    ]


def split_book(cut: RegionCut, book: OfferBook, rules: MarketRules) -> list[StepTable]:
    """Split the offer book of the whole network into one table of offer steps for each region."""
    return [tabulate(regional_book(cut, book, index), rules).steps for index in range(len(cut.regions))]


def regional_book(cut: RegionCut, book: OfferBook, index: int) -> OfferBook:
    """Return the offers and fixed quantities at the sites of one region. The first region gets all fixed costs."""
    sites = cut.sites(index)
    position = np.full(len(cut.network.site_ids), -1, dtype=np.int64)
    position[sites] = np.arange(len(sites))
    rows = np.flatnonzero(position[book.bus] >= 0)
    return OfferBook(
        offer_ids=book.offer_ids,
        offer=book.offer[rows],
        bus=position[book.bus[rows]],
        width_w=book.width_w[rows],
        price_micro_per_mwh=book.price_micro_per_mwh[rows],
        injection_w=book.injection_w[sites],
        withdrawal_w=book.withdrawal_w[sites],
        sheddable_w=book.sheddable_w[sites],
        fixed_cost_micro_per_h=book.fixed_cost_micro_per_h if index == 0 else 0,
        loads=book.loads and book.loads._replace(fixed_w=book.loads.fixed_w[:, sites], site=position[book.loads.site]),
    )

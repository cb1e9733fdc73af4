"""The shares in the pick-up of lost power outside a day's plan, and the networks that they give to a look-ahead."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

import numpy as np

from actors.fleet.bidders import as_curve, as_output
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MarketRules, Offer, OfferBook, Step
from coordinator.market.pickup import shares_of
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Assets
from coordinator.scheduling.programs.shares import shares_without_plan
from coordinator.scheduling.programs.true_grid import TrueGrid
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.store_sites import StoreSite
from topology.arrays import sums_by
from topology.dc import DcNetwork
from topology.grid import MINIMUM, Case, Resource
from topology.pickup import PowerRange, running_responders
from topology.units import watts


class Responding(NamedTuple):
    """The shares of an interval, and the whole ranges of units whose offers a plan narrows. Both are by terminal."""

    shares: Mapping[str, int] = MappingProxyType({})
    available_w: Mapping[str, PowerRange] = MappingProxyType({})

    def network(self, plain: DcNetwork, book: OfferBook, rules: MarketRules) -> DcNetwork:
        """Return the network in which the units that make these offers pick up lost power."""
        if not self.shares:
            return plain
        lowest_w = book.injection_w - book.withdrawal_w
        highest_w = lowest_w + sums_by(book.bus, book.width_w, len(lowest_w))
        offered_w = dict(zip(plain.site_ids, zip(lowest_w.tolist(), highest_w.tolist(), strict=True), strict=True))
        return plain.with_shares(shares_of(running_responders(self.shares, offered_w, self.available_w), rules))


def units_with_minimum(case: Case) -> dict[str, Resource]:
    """Return the units that have a minimum power and may be awarded a share, by the names of their resources."""
    awarded = {terminal.id for terminal in case.grid.terminals if terminal.share is None}
    varying = {name for quantity, name in case.commitment.series if quantity == MINIMUM}
    units = (unit for unit in case.grid.resources if unit.bus in awarded and (unit.min_mw > 0 or unit.id in varying))
    return {case.grid.resource_names[unit.id]: unit for unit in units}


def minimum_w(unit: Resource, timed: MarketInterval) -> int:
    return watts(timed.day_ahead.get((MINIMUM, unit.id), unit.min_mw))


def from_minimum(offer: Curve, least_w: int) -> Curve:
    """Return an offer that begins at a unit's minimum. An offer that does not reach it is idle, and so has no share."""
    if offer.fixed_w >= least_w or offer.highest_w < least_w:
        return offer
    output = within(as_output(offer.anchored_at(None)), Band(least_w, offer.highest_w))
    return as_curve(output).anchored_at(offer.anchor_micro_per_mwh)


def awarded_shares(
    network: DcNetwork, offers: Sequence[Offer], least_w: Mapping[str, int], duration_s: int, rules: MarketRules
) -> dict[str, int]:
    """Return the shares of an interval without commitment. `least_w` is by terminal. Raises SolverError."""
    day = RegionDay("", Assets(1, duration_s, ()), {}, [offers], [0])
    grid = TrueGrid([day], [replace(network, feeders=())], rules)
    grid.is_short = True
    return shares_without_plan(grid, least_w, rules)


def last_resort_of_stores(sites: Sequence[StoreSite], number: int, others: Sequence[Offer]) -> list[Offer]:
    """Return the power of stores, as dear as the dearest other offer.

    Stores plan for the shares, so these cannot depend on their plans. An interval that needs stores still gets them.
    """
    producing = (offer for offer in others if offer.fixed_w >= 0)
    price = int(np.max([step.price_micro_per_mwh for offer in producing for step in offer.steps], initial=0)) + 1
    powers_w = ((site, site.store.limits_in(number).discharge_w) for site in sites)
    return [Offer(site.store.name, site.bus, 0, (Step(power_w, price),)) for site, power_w in powers_w if power_w > 0]

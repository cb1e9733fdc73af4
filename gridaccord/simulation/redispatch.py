"""The stores under a zonal rule. Redispatch may move them, but leaves their owners no better or worse off.

An owner trades as if its store had followed the zonal market, and is paid for that schedule. The energy by which the
real level differs belongs to the operator, who later returns it by further redispatch.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Mapping
from copy import copy
from itertools import accumulate, pairwise

import numpy as np

from actors.fleet.bidders import Store
from actors.fleet.plan import PER_MILLE, PlannedStore, Target
from actors.fleet.storage import charging_w, gained, left_after_use
from actors.fleet.store_offers import ROUNDING_W, offer_from_target, power_for
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from coordinator.scheduling.programs.look_ahead import RESERVED_MARGIN
from gridaccord.simulation.book import Book, shed_w
from gridaccord.simulation.setting import Setting
from topology.arrays import FloatArray
from topology.units import W_PER_MW


class RedispatchedStores:
    """The `real` stores, beside the `traded` ones that follow the zonal market. Some owners are `strategic`."""

    def __init__(self, setting: Setting, traded: Mapping[str, Store], strategic: Collection[str]) -> None:
        self._traded = traded
        self.real = {name: copy(store) for name, store in traded.items()}
        self._strategic = frozenset(strategic)
        self._rules = setting.market.parameters.rules
        self._duration_s = setting.market.intervals[0].duration_s
        self._places = np.flatnonzero([name in traded for name in setting.tables.names])

    def real_book(self, setting: Setting, number: int, book: Book) -> Book:
        """Return a book in which the stores offer to redispatch what their real levels allow. Raises SolverError."""
        offers = book.of(self._places).curves()
        pairs = zip(setting.market.parameters.stores, offers, strict=True)
        real_offers = [self._real_offer(setting, site.store, number, offer) for site, offer in pairs]
        return book if real_offers == offers else book.ending_with(real_offers)

    def _real_offer(self, setting: Setting, store: PlannedStore, number: int, offer: Curve) -> Curve:
        """Return an offer that asks the same price for each final level as the owner's `offer`.

        Power that the owner withholds, or that later demand needs, is only the last resort before shedding.
        """
        real = self.real[store.name]
        traded = self._traded[store.name]
        need = None if store.is_price_taker else self._need_of_grid(setting, store.name, number)
        if real.level == traded.level and need is None and store.name not in self._strategic:
            return offer
        anchor = offer.anchor_micro_per_mwh
        offer = offer.anchored_at(None)
        floor = self._rules.price_floor_micro_per_mwh
        cap = self._rules.price_cap_micro_per_mwh
        if need is None:
            reach = real.offer(number)
        else:
            reach = offer_from_target(store, number, need, real.level, self._duration_s, self._rules)
        low_w = reach.fixed_w
        high_w = _edges_w(reach)[-1]
        needed_below_w = low_w
        needed_above_w = high_w
        if need is not None and store.fuel_micro_per_mwh is None:
            needed_above_w -= sum(width_w for width_w, price in reach.steps if price >= cap)
        elif need is not None and store.fuel_micro_per_mwh is not None:
            # A plant that burns fuel fills its store by injecting.
            urgent = max(store.fuel_micro_per_mwh - cap, floor)
            needed_below_w += sum(width_w for width_w, price in reach.steps if price <= urgent)
        edges_w = [self._real_power_w(store, number, edge_w) for edge_w in _edges_w(offer)]
        prices = self._prices_around(offer, traded.offer(number) if store.name in self._strategic else offer)
        solar_to_w = low_w + store.limits_in(number).solar_w

        def price_from(power_w: int) -> int:
            if not needed_below_w <= power_w < needed_above_w:
                return floor if power_w < needed_below_w else cap
            place = bisect_right(edges_w, power_w)
            # Solar panels stay the first step, whatever the level is.
            return prices[min(place, 1) if power_w < solar_to_w else place]

        cuts_w = {low_w, high_w, needed_below_w, needed_above_w, solar_to_w, *edges_w}
        spans_w = pairwise(sorted(cut_w for cut_w in cuts_w if low_w <= cut_w <= high_w))
        steps = tuple(Step(end_w - begin_w, price_from(begin_w)) for begin_w, end_w in spans_w)
        return Curve(low_w, steps).anchored_at(anchor)

    def _prices_around(self, offer: Curve, honest: Curve) -> list[int]:
        """Return the price of the power below an offer, of each of its steps, and of the power above it."""
        prices = [price for _, price in offer.steps]
        buys_all = prices and offer.fixed_w <= honest.fixed_w
        sells_all = prices and _edges_w(offer)[-1] >= _edges_w(honest)[-1]
        below = prices[0] if buys_all else self._rules.price_floor_micro_per_mwh
        above = prices[-1] if sells_all else self._rules.price_cap_micro_per_mwh
        return [below, *prices, above]

    def _real_power_w(self, store: PlannedStore, number: int, traded_w: int) -> int:
        """Return the injection with which the real store ends at the same level as the traded one."""
        traded_left = left_after_use(store, number, self._traded[store.name].level)
        lacking = traded_left - left_after_use(store, number, self.real[store.name].level)
        if not lacking:
            return traded_w
        physics = store.physics_in(number)
        charged_w = int(charging_w(store, number, traded_w))
        needed_w = power_for(physics, gained(physics, charged_w, self._duration_s) + lacking, self._duration_s)
        return traded_w + store.direction * (needed_w - charged_w)

    def _need_of_grid(self, setting: Setting, name: str, number: int) -> Target | None:
        """Return a target that reserves energy for later demand, if the real grid needs more than the zones do."""
        zonal = setting.target(name, number)
        nodal = setting.market.outlook().target(name, number)
        needed = _needed_level(nodal) - ROUNDING_W * self._duration_s * PER_MILLE
        if needed <= _needed_level(zonal):
            return None
        return nodal if needed > zonal.level else zonal._replace(reserved_level=min(nodal.reserved_level, zonal.level))

    def operate(
        self, number: int, book: Book, power_w: FloatArray, zonal: Book, redispatch_mw: FloatArray
    ) -> FloatArray:
        """Run the real stores. Return the power of all resources as it counts for their owners.

        Like a load, a store does not pay for needed energy that the real grid could not deliver.
        """
        for place, store in zip(self._places, self.real.values(), strict=True):
            store.operate(number, round(power_w[place]), 0)
        sold_w = np.rint(power_w - redispatch_mw * W_PER_MW)
        undelivered_w = np.maximum(shed_w(book, power_w) - shed_w(zonal, sold_w), 0)
        counted_w = power_w.copy()
        counted_w[self._places] = (sold_w + undelivered_w)[self._places]
        return counted_w


def _edges_w(curve: Curve) -> list[int]:
    return [*accumulate((step.width_w for step in curve.steps), initial=curve.fixed_w)]


def _needed_level(target: Target) -> float:
    """Return the reserved level without its margin, which depends on the plan."""
    return max((target.reserved_level - RESERVED_MARGIN * target.level) / (1 - RESERVED_MARGIN), target.lowest_level)

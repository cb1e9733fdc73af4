"""The prices that a user's pricing rule would give to stores. The look-ahead plans with them.

A rule is any function, so trial auctions find these prices: the stores trade in them, and a copy of the rule pays.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace

import numpy as np

from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MICRO, Step
from coordinator.scheduling.programs.look_ahead import Plan
from coordinator.scheduling.programs.periods import Spreads
from gridaccord.planning.market import ScenarioMarket
from gridaccord.simulation.book import Book
from gridaccord.simulation.clearing import DirectClearing
from gridaccord.simulation.pricing import Auction, PricingRule, Venue, settled
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.units import W_PER_MW
from topology.varying import Values, of_network, varied_grid

_SMALL_W = 100
_NOTHING = Curve(0, ())


class TrialAuctions:
    """`names` has all resources, `resources` the names that users know, and `site` and `is_load` an entry for each."""

    def __init__(
        self, rule: PricingRule, names: Sequence[str], resources: tuple[str, ...], site: IntArray, is_load: BoolArray
    ) -> None:
        self._rule = rule
        with suppress(Exception):  # A rule without a copy answers by itself.
            self._rule = deepcopy(rule)
        self._names = names
        self._resources = resources
        self._site = site
        self._is_load = is_load
        self._last: tuple[Values, Venue, DirectClearing] | None = None

    def spreads_in(self, market: ScenarioMarket, numbers: range, plan: Plan | None) -> Spreads:
        places = [self._names.index(site.store.name) for site in market.outlook().followers]
        spreads = Spreads(*np.full((2, len(numbers), len(places)), np.nan if plan else 0.0))
        for row, number in enumerate(numbers):
            if plan is None:
                if auction := self._auction(market, number, {}):
                    spreads.buying[row] = self._spread(auction, places, np.full(len(places), -_SMALL_W))
                    spreads.selling[row] = self._spread(auction, places, np.full(len(places), _SMALL_W))
            elif (power_w := np.rint(plan.power_w[row]) * (np.abs(plan.power_w[row]) >= _SMALL_W)).any():
                offers = map(_setting_the_price, power_w.tolist(), plan.price_per_mwh[row].tolist())
                if auction := self._auction(market, number, dict(zip(places, offers, strict=True))):
                    spread = self._spread(auction, places, power_w)
                    spreads.buying[row] = np.where(power_w < 0, spread, np.nan)
                    spreads.selling[row] = np.where(power_w > 0, spread, np.nan)
        return spreads

    def _auction(self, market: ScenarioMarket, number: int, stores: Mapping[int, Curve]) -> Auction | None:
        """Clear an interval with these offers of stores. Return None if only the coupling could clear it."""
        timed = market.intervals[number]
        values = of_network(timed.changes)
        if self._last is None or self._last[0] != values:
            grid = varied_grid(market.case.grid, values)
            network = market.network_of(grid)
            rules = market.parameters.rules
            regions = tuple(market.region_of_site[bus] for bus in network.bus_ids)
            venue = Venue(network, rules, self._resources, self._site, regions, grid=grid, is_load=self._is_load)
            self._last = values, venue, DirectClearing(network, self._site, rules, self._is_load, self._names)
        _, venue, clearing = self._last
        if venue.network.terminals:
            venue = replace(venue, network=market.secured(number, venue.network))
            clearing = DirectClearing(venue.network, self._site, venue.rules, self._is_load, self._names)
        offers = {offer.id: Curve.of(offer) for offer in market.expected_offers(number)}
        offers |= {name: Curve(power_w, ()) for name, power_w in market.outlook().price_takers_w(number).items()}
        book = Book.of_curves([stores.get(at) or offers.get(name, _NOTHING) for at, name in enumerate(self._names)])
        if (cleared := clearing.clear(book, any_prices=True)) is None:
            return None
        return Auction.of(timed.shown_start, cleared.lmp, cleared.power_w / W_PER_MW, book, venue)

    def _spread(self, auction: Auction, places: Sequence[int], power_w: FloatArray) -> FloatArray:
        """Return how much more than the LMP the stores at these places get per MWh, if they offer at the LMP."""
        lmp = auction.at_resources(auction.lmp)[places]
        gain_per_h = self._paid_per_h(auction, places, power_w, lmp) - self._paid_per_h(auction, places, 0 * lmp, lmp)
        return np.asarray(np.divide(gain_per_h * W_PER_MW, power_w, out=lmp.copy(), where=power_w != 0) - lmp).round(6)

    def _paid_per_h(self, auction: Auction, places: Sequence[int], power_w: FloatArray, lmp: FloatArray) -> FloatArray:
        curves = auction.book.curves()
        for place, own_w, price in zip(places, map(round, power_w.tolist()), lmp.tolist(), strict=True):
            curves[place] = Curve(min(own_w, 0), (Step(abs(own_w), round(price * MICRO)),))
        power_mw = auction.power_mw.copy()
        power_mw[places] = power_w / W_PER_MW
        trial = replace(auction, lmp=auction.lmp.copy(), power_mw=power_mw.copy(), book=Book.of_curves(curves))
        prices, extra, _ = settled(self._rule, trial)
        return np.asarray(trial.at_resources(prices) * power_mw + extra)[places]


def _setting_the_price(power_w: float, price_per_mwh: float) -> Curve:
    """Return an offer of the planned power. It sets the planned price if no other offer is marginal."""
    return Curve(round(power_w), ()).anchored_at(round(price_per_mwh * MICRO))

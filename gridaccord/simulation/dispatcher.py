"""Collects the offers of an interval and clears them, also on trial before units start or stop. It pays nothing."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

import numpy as np

from coordinator.interval.statements.topics import Interval
from coordinator.market.direct.refinement import Refiner, focused
from coordinator.market.offers import Offer
from coordinator.market.pickup import shares_of
from gridaccord.simulation.book import Book
from gridaccord.simulation.clearing import DirectClearing, Dispatch
from gridaccord.simulation.networks import Networks, NetworkState
from gridaccord.simulation.offers import Bidders
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.store_levels import StoreLevels
from gridaccord.simulation.two_settlement.market_days import MarketDays
from gridaccord.simulation.two_settlement.switching import Trial
from topology.pickup import NO_LOSSES_AT_HEADS, LossesAtHeads, Shares, running_responders


class Dispatcher:
    """Finds the dispatch of the next interval, whose `number` each method takes."""

    def __init__(
        self,
        setting: Setting,
        networks: Networks,
        bidders: Bidders,
        stores: StoreLevels,
        days: MarketDays | None,
        *,
        is_coupled: bool,
        is_nodal: bool,
    ) -> None:
        self._setting = setting
        self._networks = networks
        self._bidders = bidders
        self._stores = stores
        self._days = days
        self._is_coupled = is_coupled
        self._is_nodal = is_nodal

    def follow(self, setting: Setting) -> None:
        """Take the setting of new plans."""
        self._setting = setting

    def switch_units(self, number: int, network: NetworkState) -> tuple[Mapping[str, Offer], Mapping[str, Offer]]:
        """Start and stop units. Return the offers within the plan for the real grid, and within the zonal plan."""
        setting = self._setting
        # Under zonal pricing, units offer within the zonal plan. Redispatch then follows the plan for the real grid.
        is_zonal = setting.tables.market is not setting.market
        plan = setting.market.parameters.planned_in(setting.market.intervals[number]) if is_zonal else {}
        zonal_plan: Mapping[str, Offer] = {}
        if self._days:
            clearings = [partial(self._trial, number, network, plan)]
            if is_zonal:
                clearings.append(partial(self._zonal_trial, number, network))
            self._days.switch(self._bidders.strategic, clearings)
            plan = {**plan, **self._days.starts.running()}
            zonal_plan = self._days.starts.running(is_zonal=True)
        return plan, zonal_plan

    def optimal_dispatch(self, number: int, network: NetworkState) -> tuple[Book, Book, Dispatch] | None:
        """Return the same as `dispatch` if the plan of the stores has cleared this market already."""
        is_planned_market = self._is_nodal and not (self._is_coupled or self._bidders.strategic or network.feeders)
        if not (is_planned_market and (optimum := network.optimum.of(number, self._bidders.stores))):
            return None
        store_offers, dispatch = optimum
        return *self._bidders.books(number, store_offers), dispatch

    def dispatch(self, number: int, network: NetworkState, plan: Mapping[str, Offer]) -> tuple[Book, Book, Dispatch]:
        """Return the offers, the true costs and the dispatch on the real grid."""
        timed = self._setting.market.intervals[number]
        book, honest = self.books(number, network, plan)
        real = self._stores.real_book(number, book)
        honest = real if honest is book else self._stores.real_book(number, honest)
        book = real
        return book, honest, self.clear(number, network, Interval(timed.start_s, timed.duration_s), book)

    def _trial(
        self, number: int, network: NetworkState, plan: Mapping[str, Offer], started: Mapping[str, Offer]
    ) -> Trial:
        book = self._stores.real_book(number, self._bidders.offers(number, {**plan, **started}))
        timed = self._setting.market.intervals[number]
        cleared = self.clear(number, network, Interval(timed.start_s, timed.duration_s), book, is_trial=True)
        return Trial.of(book, cleared, network.venue.network, network.venue.rules)

    def _zonal_trial(self, number: int, network: NetworkState, started: Mapping[str, Offer]) -> Trial:
        rules = network.venue.rules
        book = self._bidders.offers(number, started, is_zonal=True)
        zonal = self._zonal_refiner(number, book).network
        cleared = DirectClearing(zonal, self._setting.site, rules).clear(book, any_prices=True)
        return Trial.of(book, cleared, zonal, rules) if cleared else self._trial(number, network, {}, started)

    def _zonal_refiner(self, number: int, book: Book) -> Refiner:
        refiner = self._networks.zonal_at(number)
        if (network := refiner.network).terminals:
            rules = self._setting.tables.market.parameters.rules
            return Refiner(network.with_shares(self._shares(number, book, is_zonal=True)), rules)
        return refiner

    def books(self, number: int, network: NetworkState | None, plan: Mapping[str, Offer]) -> tuple[Book, Book]:
        """Return the offers and the true costs. The steps of honest quadratic costs are narrowest at the optimum.

        On the real `network`, that optimum has the stores at their real levels. Without one, the market is zonal.
        """
        tables, parameters = self._setting.tables, self._setting.market.parameters
        books = partial(self._bidders.books, number, is_zonal=network is None)
        book, honest = books(plan)
        curved = {name: one for name, one in {**tables.other_offers(number), **plan}.items() if one.true_cost}
        for name, bidder in self._bidders.strategic.items() if curved else ():
            if bidder.strategy.user or bidder.strategy.mark_ups.at(number):
                curved.pop(name, None)
        if not curved or self._setting.keeps_steps:
            return book, honest
        awards = self._days.reserve.awards(number) if self._days and self._days.has_positions else {}
        if holders := [name for name in awards if name in curved]:
            # Refining knows no reserve. So a holder keeps the narrowest steps at its position, as a planned unit does.
            kept = {name: focused(curved.pop(name), parameters.rules, awards[name].position_w) for name in holders}
            plan = {**plan, **kept}
            book, honest = books(plan)
            if not curved:
                return book, honest
        book = self._stores.real_book(number, book) if network else book
        refiner = self.with_responders(number, network, book).refiner if network else self._zonal_refiner(number, book)
        named = zip(tables.names, tables.sites, book.curves(), strict=True)
        offers = [curved.get(name) or curve.offer(name, site) for name, site, curve in named]
        start_s = self._setting.market.intervals[number].start_s
        focus_w = (parameters.focus_w or {}).get(start_s)
        if self._days and not self._days.has_positions:
            focus_w = self._days.day.focus_w(start_s)
        found = refiner.refined(offers, {}, focus_w).offers
        return books({**plan, **{one.id: one for one in found if one.id in curved}})

    def with_responders(self, number: int, network: NetworkState, book: Book) -> NetworkState:
        """Return the network in which the units that make these offers pick up lost power."""
        if not network.venue.network.terminals:
            return network
        return network.with_shares(self._shares(number, book))

    def _shares(self, number: int, book: Book, *, is_zonal: bool = False) -> Shares:
        """Return the responders of the next interval."""
        tables = self._setting.tables
        market = tables.market if is_zonal else self._setting.market
        shares, available_w = self._days.responding(is_zonal=is_zonal) if self._days else market.responding(number)
        ranges_w = zip(book.fixed_w.tolist(), (book.fixed_w + book.offered_w).astype(np.int64).tolist(), strict=True)
        offered_w = dict(zip(tables.sites, ranges_w, strict=True))
        return shares_of(running_responders(shares, offered_w, available_w), market.parameters.rules)

    def clear(
        self, number: int, network: NetworkState, interval: Interval, book: Book, *, is_trial: bool = False
    ) -> Dispatch:
        """A trial takes any optimal prices, and needs no coupling."""

        network = self.with_responders(number, network, book)

        def cleared(offers: Book, lost_w: LossesAtHeads = NO_LOSSES_AT_HEADS) -> Dispatch:
            if is_trial and (found := network.direct_with(lost_w).clear(offers, any_prices=True)):
                return found
            if not self._is_coupled and (found := network.direct_with(lost_w).clear(offers)):
                return found
            plain = network.plain
            coupled = plain.coupled or plain.couple_in(self._networks.market_at(plain.values, plain.tap_positions))
            return coupled.clear(interval, offers, network.venue.network.shares.responders, lost_w)

        return network.feeders.clear(book, cleared, certifies=self._is_coupled) if network.feeders else cleared(book)

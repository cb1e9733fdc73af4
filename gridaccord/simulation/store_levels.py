"""The energy in the stores of a simulation: as their owners have traded it, as it really is, and its value."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import numpy as np

from actors.fleet.bidders import Store
from actors.fleet.storage import UNITS_PER_WH
from coordinator.market.offers import MICRO
from gridaccord.planning.storage_plans.inventory import Inventory
from gridaccord.simulation.book import Book
from gridaccord.simulation.redispatch import RedispatchedStores
from gridaccord.simulation.setting import Setting
from topology.arrays import FloatArray
from topology.units import W_PER_MW


class StoreLevels:
    """The `traded` stores and the `real` ones, by resource. They are the same objects unless they are redispatched."""

    def __init__(self, setting: Setting, traded: Mapping[str, Store], strategic: Collection[str]) -> None:
        self._setting = setting
        self.traded = traded
        self.redispatched: RedispatchedStores | None = None
        if traded and setting.tables.market is not setting.market:
            self.redispatched = RedispatchedStores(setting, traded, strategic)
        self.real: Mapping[str, Store] = self.redispatched.real if self.redispatched else traded

    def follow(self, setting: Setting) -> None:
        """Take the setting of new plans."""
        self._setting = setting

    @property
    def stored_mwh(self) -> FloatArray:
        """The energy in each store."""
        return np.array([store.stored_wh / W_PER_MW for store in self.real.values()])

    def go_to(self, number: int) -> None:
        for store in {*self.traded.values(), *self.real.values()}:
            store.go_to(number)

    def begin_anew(self) -> None:
        for store in {*self.traded.values(), *self.real.values()}:
            store.begin_anew()

    def take_fixed_levels(self, number: int) -> None:
        market = self._setting.market
        for name, level_wh in market.levels_wh.get(market.intervals[number].start_s, {}).items():
            self.traded[name].level = level_wh * UNITS_PER_WH
            self.real[name].level = level_wh * UNITS_PER_WH

    def real_book(self, number: int, book: Book) -> Book:
        return self.redispatched.real_book(self._setting, number, book) if self.redispatched else book

    def water_values(self, number: int) -> dict[str, float]:
        """Return the value of one more MWh in each store, after an interval."""
        return {name: store.value_micro_per_mwh(number) / MICRO for name, store in self.traded.items()}

    def costs_per_h(self, number: int, power_w: FloatArray) -> FloatArray:
        """Return the fuel and the own costs of stores in the interval that has just run, by resource."""
        cost_per_h = self._setting.fuel_per_mwh * (power_w / W_PER_MW)
        for place, store in enumerate(self.real.values(), len(power_w) - len(self.real)):
            cost_per_h[place] += store.own_cost_per_h(number, power_w.item(place))
        return cost_per_h

    def unreturned_value(self, next_number: int) -> FloatArray:
        """Return what the operator owes each resource for stored energy. It is due after the last interval."""
        owed = np.zeros(len(self._setting.resources))
        if next_number == len(self._setting.market.intervals):
            traded = self._gained_values(next_number, self.traded)
            owed[-len(traded) :] = [traded[name] - value for name, value in self.stored_values(next_number).items()]
        return owed

    def stored_values(self, next_number: int) -> dict[str, float]:
        """Return the value of the energy that each store has gained from the start until the next interval."""
        return self._gained_values(next_number, self.real)

    def _gained_values(self, next_number: int, stores: Mapping[str, Store]) -> dict[str, float]:
        prices = self._setting.tables.expected_prices
        market = self._setting.market
        repetitions = market.repetitions
        values = {}
        for site, (name, bidder) in zip(market.parameters.stores, stores.items(), strict=True):
            targets = bidder.targets(next_number)
            inventory = Inventory.of(site.store, prices[name], targets, market.intervals[0].duration_s)
            values[name] = repetitions * inventory.gained(bidder.stored_wh)
        return values

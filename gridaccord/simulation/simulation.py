"""Runs the market of a scenario in memory, one interval after another: offers, clearing, payments and operation."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from copy import deepcopy
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property

import numpy as np

from actors.fleet.errors import FleetError
from actors.fleet.plan import STORES, PlannedStrategy
from actors.fleet.strategies import LiveStrategy
from coordinator.interval.statements.topics import Interval
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.tree.layout import Tree, check_supported
from coordinator.node.setup.errors import ConfigurationError
from gridaccord.scenario.market import market_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.book import Book, shed_w
from gridaccord.simulation.clearing import CoupledClearing, DirectClearing, Dispatch
from gridaccord.simulation.commitment import DayAccounts, days_of
from gridaccord.simulation.offers import Bidders, OfferTables
from gridaccord.simulation.pricing import Auction, PricingRule, Venue, settled
from gridaccord.study.market import RegionalMarket
from topology.arrays import FloatArray
from topology.dc import build_dc_network
from topology.errors import suggestion
from topology.grid import Case
from topology.regions import cut_network
from topology.units import W_PER_MW
from topology.varying import Values, of_network, varied_grid


def named_strategies(strategies: Mapping[str, object]) -> dict[str, object]:
    """Return the strategies with ids as text. Raises ConfigurationError for one that cannot make offers."""
    if not isinstance(strategies, Mapping):
        raise ConfigurationError("strategies: give a dictionary from the ids of units or stores to their strategies")
    for unit, given in strategies.items():
        if not callable(getattr(given, "offer", None)):
            raise ConfigurationError(f"strategies[{unit!r}]: {given!r} has no method `offer`; give a Strategy")
    return {str(unit): given for unit, given in strategies.items()}


class Setting:
    """The part of a simulation that never changes. `resources` has the names that users know: a unit has its id."""

    def __init__(
        self, scenario: Scenario, case: Case, strategic: Collection[str], groups: int | Tree | None = None
    ) -> None:
        """`strategic` names the units and stores that get a strategy besides those of the scenario.

        With `groups`, the regions couple in a tree. Raises ConfigurationError, GridError, OfferError, FleetError.
        """
        self.scenario, self.groups = scenario, groups
        market = market_of(scenario, case, on_chains=False, with_plans=scenario.commitment)
        if groups is not None:
            check_supported(build_dc_network(market.case.grid), commitment=scenario.commitment)
        self.days = days_of(market) if scenario.commitment else []
        self.market = market = market.with_plans(self.days) if self.days else market
        grid, stores = market.case.grid, [site.store for site in market.parameters.stores]
        self.units = {unit.id: grid.resource_names[unit.id] for unit in grid.resources if unit.in_service}
        self.bidding = self.units | {store.name: store.name for store in stores}
        for unit in strategic:
            if unit not in self.bidding:
                problem = f"there is no unit in service or store {unit}{suggestion(unit, self.bidding)}"
                raise ConfigurationError(f"strategies: {problem}")
        planned = (*market.parameters.strategies, *(store.strategy for store in stores if store.strategy))
        self.strategies = {one.unit: one for one in planned}
        self.tables = OfferTables(market, [*self.strategies, *strategic])
        taken = set(self.tables.names)
        ids = {name: unit for unit, name in self.units.items() if unit not in taken}
        self.resources = tuple(ids.get(name, name) for name in self.tables.names)
        self.site = np.array([grid.site_position[site] for site in self.tables.sites], dtype=np.int64)
        self.is_unit = np.isin(self.tables.names, list(self.units.values()))
        self.is_store = np.array([name.startswith(STORES) for name in self.tables.names])
        self.bids_as_store = np.isin(self.tables.names, [store.name for store in stores])
        fuel = {store.name: store.fuel_micro_per_mwh or 0 for store in stores}
        self.fuel_per_mwh = np.array([fuel.get(name, 0) / MICRO for name in self.tables.names])


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of an interval. Money is that of the whole interval.

    `lmp` and `prices` are by bus, and `flow_mw` by branch and link. The other arrays have an entry for each resource.
    `value` is the true worth of its withdrawal, as far as it bids.
    """

    lmp: FloatArray
    prices: FloatArray
    flow_mw: FloatArray
    power_mw: FloatArray
    redispatch_mw: FloatArray
    payment: FloatArray
    cost: FloatArray
    value: FloatArray
    price_paid: FloatArray
    extra: float
    flexed_cost: float
    shed_mwh: float
    stored_mwh: FloatArray

    @property
    def profit(self) -> FloatArray:
        return self.payment + self.value - self.cost


class _Network:
    """The ways to clear one state of the grid."""

    def __init__(self, setting: Setting, values: Values) -> None:
        market, self._setting, self.values = setting.market, setting, values
        grid, rules = varied_grid(market.case.grid, values), market.parameters.rules
        network = build_dc_network(grid)
        regions = tuple(market.region_of_site[bus] for bus in network.bus_ids)
        self.venue = Venue(network, rules, setting.resources, setting.site, regions)
        self.direct = None if grid.security or grid.losses else DirectClearing(network, setting.site, rules)
        self.in_service = np.array([one.in_service for part in (grid.branches, grid.links) for one in part], np.bool_)

    @cached_property
    def coupled(self) -> CoupledClearing:
        scenario, tables = self._setting.scenario, self._setting.tables
        cut = cut_network(self.venue.network, self.venue.regions)
        market = RegionalMarket(
            cut,
            seed=scenario.seed,
            round_limit=scenario.market.round_limit,
            rules=self.venue.rules,
            groups=self._setting.groups,
        )
        return CoupledClearing(market, tables.names, tables.sites)


class Simulation:
    """The state of a simulation. `number` is that of the next interval. `strategies` has its copies of the objects."""

    def __init__(
        self, setting: Setting, strategies: Mapping[str, object], rule: PricingRule, *, coupled: bool = False
    ) -> None:
        """With `coupled`, the regions couple every interval. Raises FleetError, GridError."""
        self.setting, self.number = setting, 0
        self.strategies = {unit: _own_object(unit, given) for unit, given in strategies.items()}
        live: dict[str, PlannedStrategy] = {
            unit: LiveStrategy(unit, type(made).__module__, type(made).__name__, {}, made=made)
            for unit, made in self.strategies.items()
        }
        by_name = {setting.bidding[unit]: one for unit, one in (setting.strategies | live).items()}
        self._bidders, self._rule, self._is_coupled = Bidders(setting.tables, by_name), rule, coupled
        self._accounts = DayAccounts(setting.days, setting.tables.names)
        self._network = _Network(setting, of_network(setting.market.intervals[0].changes))

    @property
    def is_over(self) -> bool:
        return self.number == len(self.setting.market.intervals)

    @property
    def stored_mwh(self) -> FloatArray:
        """The energy in each store."""
        return np.array([store.stored_wh / W_PER_MW for store in self._bidders.stores.values()])

    def honest_offers(self) -> Book:
        """Return the offers for the next interval that the resources would make without strategies."""
        return self._bidders.books(self.number)[1]

    def step(self, mark_up_per_mwh: FloatArray | None = None) -> Outcome:
        """Run the next interval. Each resource adds its mark-up to the prices of its offer.

        Raises FleetError, ConfigurationError, GridError, OfferError, SolverError, RoundLimitError, CertificateError.
        """
        setting, timed = self.setting, self.setting.market.intervals[self.number]
        if (values := of_network(timed.changes)) != self._network.values:
            self._network = _Network(setting, values)
        network, (book, honest) = self._network, self._bidders.books(self.number)
        if mark_up_per_mwh is not None:
            book = book.marked_up(mark_up_per_mwh, network.venue.rules)
        cleared = self._clear(Interval(timed.start_s, timed.duration_s), book)
        power_w, power_mw = cleared.power_w, cleared.power_w / W_PER_MW
        start = datetime.fromtimestamp(timed.start_s, UTC)
        auction = Auction(start, cleared.lmp.copy(), power_mw.copy(), book, network.venue)
        prices, extra, redispatch_mw = settled(self._rule, auction)
        price_paid = auction.at_resources(prices)
        self._bidders.operate(self.number, power_w, price_paid * (MICRO << PRICE_BITS), extra)
        self.number += 1
        flow_mw = np.zeros(len(network.in_service))
        flow_mw[network.in_service] = np.concatenate([cleared.flow_w, cleared.link_w]) / W_PER_MW
        is_store, lowest_w = setting.is_store, np.minimum(honest.fixed_w, 0).astype(np.float64)
        paid_per_h, hours = price_paid * power_mw + extra, timed.hours
        switching_cost, side_payment = self._accounts.due(timed, power_w, paid_per_h)
        return Outcome(
            lmp=cleared.lmp,
            prices=prices,
            flow_mw=flow_mw,
            power_mw=power_mw,
            redispatch_mw=redispatch_mw,
            payment=paid_per_h * hours + side_payment,
            cost=np.where(is_store, setting.fuel_per_mwh * power_mw, honest.cost_per_h(power_w)) * hours
            + switching_cost,
            value=np.where(is_store, 0.0, honest.value_per_h(power_w)) * hours,
            price_paid=price_paid,
            extra=float(extra.sum() * hours + side_payment.sum()),
            flexed_cost=float(honest.steps_cost_per_h(lowest_w, np.minimum(power_w, 0))[~is_store].sum()) * hours,
            shed_mwh=float(shed_w(book, power_w)[~is_store].sum()) * hours / W_PER_MW,
            stored_mwh=self.stored_mwh,
        )

    def _clear(self, interval: Interval, book: Book) -> Dispatch:
        direct = None if self._is_coupled else self._network.direct
        return (direct and direct.clear(book)) or self._network.coupled.clear(interval, book)


def _own_object(unit: str, given: object) -> object:
    try:
        return given() if isinstance(given, type) else deepcopy(given)
    except Exception as error:
        remedy = "give an object that `copy.deepcopy` accepts, or a class without arguments"
        raise FleetError(f"strategy of unit {unit}: {type(error).__name__}: {error}; {remedy}") from error

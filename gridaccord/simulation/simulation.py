"""The one loop in memory: offers, clearing, payments and operation, one interval after another."""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy, deepcopy
from datetime import UTC, datetime
from functools import cached_property
from itertools import compress

import numpy as np

from actors.fleet.errors import FleetError
from actors.fleet.plan import PlannedStrategy
from actors.fleet.storage import UNITS_PER_WH
from actors.fleet.strategies import LiveStrategy
from actors.look_ahead.inventory import Inventory
from coordinator.commitment.stage import Say, quiet
from coordinator.interval.statements.topics import Interval
from coordinator.market.direct.refinement import Refiner
from coordinator.market.errors import (
    CertificateError,
    FixedPointRangeError,
    RoundingError,
    RoundLimitError,
    SolverError,
)
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, Offer
from gridaccord.scenario.day_ahead.planning import Account
from gridaccord.simulation.book import Book, shed_w
from gridaccord.simulation.clearing import CoupledClearing, DirectClearing, Dispatch
from gridaccord.simulation.commitment import Due
from gridaccord.simulation.connections import Connections
from gridaccord.simulation.day.market_days import MarketDays
from gridaccord.simulation.day.switching import Trial
from gridaccord.simulation.incidents.facts import ClearedInterval, Roster
from gridaccord.simulation.incidents.log import IncidentLog
from gridaccord.simulation.incidents.monitor import ZONAL_MARKET, Monitor
from gridaccord.simulation.market import ChangingMarket, RegionalMarket
from gridaccord.simulation.offers import Bidders
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.pricing import Auction, PricingRule, Venue, nodal, settled
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.tally import Tally
from gridaccord.simulation.transfers import loss_refunds_per_h
from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.grid import Grid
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


class _Network:
    """One state of the grid, and the ways to clear it."""

    def __init__(self, setting: Setting, values: Values) -> None:
        market, self.values, self._is_load = setting.market, values, setting.is_load
        self._resource_names = setting.tables.names
        grid = varied_grid(market.case.grid, values)
        network = market.network_of(grid)
        regions = tuple(market.region_of_site[bus] for bus in network.bus_ids)
        self.venue = Venue(
            network,
            market.parameters.rules,
            setting.resources,
            setting.site,
            regions,
            grid=grid,
            is_load=setting.is_load,
        )
        kinds = ((grid.branches, set(network.branch_ids)), (grid.links, set(network.link_ids)))
        self.in_service = np.array([one.id in ids for lines, ids in kinds for one in lines], np.bool_)
        self.refiner = Refiner(network, market.parameters.rules)
        self.coupled: CoupledClearing | None = None

    @cached_property
    def direct(self) -> DirectClearing:
        return DirectClearing(
            self.venue.network, self.venue.site, self.venue.rules, self._is_load, self._resource_names
        )


class Simulation:
    """The state of a simulation. `number` is that of the next interval. `strategies` has its copies of the objects."""

    def __init__(
        self,
        setting: Setting,
        strategies: Mapping[str, object] | None = None,
        rule: PricingRule | None = None,
        *,
        coupled: bool = False,
        say: Say = quiet,
    ) -> None:
        """With `coupled`, or with groups, the regions couple every interval. Raises FleetError, GridError."""
        self.setting, self.number = setting, 0
        self.strategies = {unit: _own_object(unit, given) for unit, given in (strategies or {}).items()}
        live: dict[str, PlannedStrategy] = {
            unit: LiveStrategy(unit, type(made).__module__, type(made).__name__, {}, made=made)
            for unit, made in self.strategies.items()
        }
        self._strategic = {setting.bidding[unit]: one for unit, one in (setting.strategies | live).items()}
        self.days = (
            MarketDays(setting, self._strategic, say) if setting.scenario.commitment or setting.market.ahead else None
        )
        if self.stages:
            self._bidders = Bidders(setting.tables, self._strategic, self.stages.bidders, self.stages.stores.target)
            self.stages.stores.bidders = self._bidders.stores
        else:
            # Under zonal pricing too, planned stores must fit the units' plan for the real grid.
            target_of = setting.market.outlook().target if self.days else None
            self._bidders = Bidders(setting.tables, self._strategic, target_of=target_of)
        self._rule, self._opened = rule or setting.rule, -1
        self._is_coupled = coupled or setting.groups is not None
        self.tally = Tally(setting)
        self._other_totals_before: Mapping[str, float] = {}
        self._stored_values_before: Mapping[str, float] = {}
        stores = (site.store for site in setting.market.parameters.stores)
        identities = dict(zip(setting.tables.names, setting.identities, strict=True))
        self.monitor = Monitor(Roster(identities, setting.market.parameters.rules, stores, setting.market.case))
        self._connections = Connections(setting)
        self._network: _Network | None = None
        self._zonal: tuple[Values, Refiner] | None = None

    def __deepcopy__(self, memo: dict[int, object]) -> Simulation:
        """A solver cannot be copied. Both simulations get new ones, so that both choose alike among equal offers."""
        self._network = None
        self._zonal = None
        vars(self).pop("markets", None)
        found = copy(self)
        vars(found).update(deepcopy(vars(self), memo))
        return found

    @cached_property
    def markets(self) -> ChangingMarket:
        """The coupling of the regions."""
        scenario, market = self.setting.scenario, self.setting.market

        def market_on(grid: Grid) -> RegionalMarket:
            return RegionalMarket(
                market.cut_of(market.network_of(grid)),
                asset=scenario.market.asset,
                seed=scenario.seed,
                window_per_mwh=scenario.market.window_per_mwh,
                round_limit=scenario.market.round_limit,
                rules=market.parameters.rules,
                groups=self.setting.groups,
            )

        return ChangingMarket(market.case.grid, market_on)

    @property
    def stages(self) -> MarketDays | None:
        """The days, if they are sold a day ahead."""
        return self.days if self.days and self.days.has_positions else None

    @property
    def is_over(self) -> bool:
        return self.number == len(self.setting.market.intervals)

    @property
    def settled(self) -> list[Account]:
        """The money of each planned unit on each day that has passed."""
        return self.days.accounts.settled if self.days else []

    @property
    def stored_mwh(self) -> FloatArray:
        """The energy in each store."""
        return np.array([store.stored_wh / W_PER_MW for store in self._bidders.stores.values()])

    def go_to(self, number: int) -> None:
        """Let another interval be the next one. Stores keep their energy, or get the least that they need by then.

        With two stages, an interval depends on all earlier ones, so these are run. Raises the errors of `step`.
        """
        if self.stages and number < self.number:
            raise ConfigurationError(
                "`day_ahead`: an interval that has passed cannot run again; begin a new simulation"
            )
        while self.stages and self.number < number:
            self.step()
        if number != self.number:
            self.number = number
            for store in self._bidders.stores.values():
                store.go_to(number)

    def warm_up(self, until_s: int) -> None:
        """Run the intervals before a part of a study, and forget their warnings. Raises the errors of `step`."""
        self._take_fixed_levels()
        while self.setting.market.intervals[self.number].start_s < until_s:
            self.step()
        self._take_fixed_levels()
        self.monitor.log = IncidentLog()
        if self.days:
            self.days.forget_warnings()

    def _take_fixed_levels(self) -> None:
        market = self.setting.market
        for name, level_wh in market.levels_wh.get(market.intervals[self.number].start_s, {}).items():
            self._bidders.stores[name].level = level_wh * UNITS_PER_WH

    def honest_offers(self) -> Book:
        """Return the offers for the next interval that the resources would make without strategies."""
        self._open()
        return self._bidders.books(self.number)[1]

    def step(self, mark_up_per_mwh: FloatArray | None = None) -> ClearedOutcome:
        """Run the next interval. Each resource adds its mark-up to the prices of its offer.

        Raises FleetError, ConfigurationError, GridError, OfferError, SolverError, RoundLimitError, CertificateError.
        """
        time = self.setting.market.intervals[self.number].time
        try:
            return self._step(mark_up_per_mwh)
        except (SolverError, RoundLimitError, CertificateError, RoundingError, FixedPointRangeError) as error:
            if time:
                error.args = (f"{error} (in the interval at {time.replace(' ', 'T', 1)})",)
            raise

    def _step(self, mark_up_per_mwh: FloatArray | None) -> ClearedOutcome:
        setting, timed = self.setting, self.setting.market.intervals[self.number]
        network = self._open()
        # Under zonal pricing, units offer within the zonal plan. Redispatch then follows the plan for the real grid.
        is_zonal = setting.tables.market is not setting.market
        # Stores keep to both plans, because redispatch must compare offers of the same kind.
        plan = setting.market.parameters.planned.get(timed.start_s, {}) if is_zonal else {}
        book, honest = self._books(network.refiner, plan, mark_up_per_mwh)
        zonal_book = self._books(self._zonal_refiner(), self._zonal_stores(), mark_up_per_mwh)[0] if is_zonal else None
        cleared = self._clear(network, Interval(timed.start_s, timed.duration_s), book)
        power_w, power_mw = cleared.power_w, cleared.power_w / W_PER_MW
        start = datetime.fromtimestamp(timed.start_s, UTC)
        auction = Auction(start, cleared.lmp.copy(), power_mw.copy(), book, network.venue, zonal_book)
        settlement = self._rule(auction)
        prices, extra, redispatch_mw = settled(self._rule, auction, settlement)
        if setting.market.is_saved:
            redispatch_mw = np.nan_to_num(power_mw - setting.saved_mw).round(6)
        price_paid, (cost_per_h, value_per_h, forgone_per_h) = auction.at_resources(prices), honest.money_per_h(power_w)
        # A strategy knows only its costs within the zonal plan.
        unknown_per_h = cost_per_h - self.honest_offers().cost_per_h(power_w) if plan else 0.0
        self._bidders.operate(self.number, power_w, price_paid * (MICRO << PRICE_BITS), extra - unknown_per_h)
        self.number += 1
        flow_mw = np.zeros(len(network.in_service))
        flow_mw[network.in_service] = np.concatenate([cleared.flow_w, cleared.link_w]) / W_PER_MW
        is_store, paid_per_h, hours = setting.is_store, price_paid * power_mw + extra, timed.hours
        nothing = np.zeros(len(power_w))
        due = Due(nothing, nothing)
        if self.days:
            due = self.days.close(power_w, auction.at_resources(cleared.lmp) * (MICRO << PRICE_BITS), paid_per_h)
        switching_cost, side_payment, sold = due
        refund = nothing
        if self._rule is nodal and network.venue.network.resistance is not None:
            refund = loss_refunds_per_h(cleared, self.tally.resources) * hours
            sold = sold and sold._replace(side_payment=side_payment + refund)
        unserved_w = shed_w(book, power_w) * ~is_store
        stores = self._bidders.stores.values()
        outcome = ClearedOutcome(
            lmp=cleared.lmp,
            prices=prices,
            flow_mw=flow_mw,
            power_mw=power_mw,
            redispatch_mw=redispatch_mw,
            payment=sold.payment if sold else paid_per_h * hours + side_payment + refund,
            cost=np.where(is_store, setting.fuel_per_mwh * power_mw, cost_per_h) * hours + switching_cost,
            value=np.where(is_store, 0.0, value_per_h) * hours,
            price_paid=price_paid,
            extra=float(extra.sum() * hours + np.maximum(side_payment, 0).sum()),
            flexed_cost=float(forgone_per_h[setting.is_load].sum()) * hours,
            shed_mwh=float(unserved_w.sum()) * hours / W_PER_MW,
            stored_mwh=self.stored_mwh,
            cleared=cleared,
            book=book,
            honest=honest,
            connection_limits=self._connections.limits(network.venue.network, book, power_w, hours, cleared.rows),
            co2_t=setting.co2_t_per_mwh(timed) * power_mw * hours,
            zonal=settlement.zonal,
            sold=sold,
            spilled_mwh=np.array([store.spilled_wh / W_PER_MW for store in stores]),
            energy_value_per_mwh=np.array([store.value_micro_per_mwh(self.number - 1) / MICRO for store in stores]),
            curtailed_w=honest.curtailed_w(power_w, self.tally.resources),
            shed_w=unserved_w,
            forgone_value=forgone_per_h * hours,
            switching_cost=switching_cost,
            extra_payment=extra * hours,
            side_payment=side_payment,
            loss_refund=refund,
        )
        self._watch(self.number - 1, network.venue.network, outcome)
        self.tally.add(outcome, timed, self.monitor.lacking_mwh)
        return outcome

    def _watch(self, number: int, network: DcNetwork, outcome: ClearedOutcome) -> None:
        """Let the monitor check an interval."""
        timed = self.setting.market.intervals[number]
        if self.days:
            day = self.days.day
            self.monitor.follow_plan(day.intervals[0].start_s, (region.assets for region in day.inputs.values()))
        results = (outcome.cleared.power_w, outcome.lmp, outcome.cleared.limits, outcome.stored_mwh)
        cleared = ClearedInterval(number, timed, network, self.setting.site, outcome.book, outcome.honest, *results)
        self.monitor.check(cleared, has_shed=outcome.shed_mwh > 0)
        if outcome.sold:
            self.monitor.check_day_ahead_prices(cleared, outcome.sold.prices, self.setting.market)
        if outcome.zonal:
            self.monitor.check_earlier_prices(cleared, outcome.prices, ZONAL_MARKET)

    def _open(self) -> _Network:
        """Return the network of the next interval. With planned days, also decide once which units run in it."""
        timed = self.setting.market.intervals[self.number]
        values, network = of_network(timed.changes), self._network
        if network is None or values != network.values:
            self._network = network = _Network(self.setting, values)
        if self.days and self._opened != self.number:
            self._opened = self.number
            bidders = self._bidders
            if self.number and self.setting.market.intervals[self.number - 1].end_s != timed.start_s:
                for store in bidders.stores.values():
                    store.begin_anew()
            self.days.open(
                self.number, bidders.strategic, lambda: self._trial(network, bidders.without_strategies(self.number))
            )
            if bidders.strategic:
                self.days.balance(lambda: self._trial(network, bidders.books(self.number)[0]), bidders.strategic)
        return network

    def _trial(self, network: _Network, book: Book) -> Trial:
        timed = self.setting.market.intervals[self.number]
        cleared = network.direct.clear(book, any_prices=True)
        cleared = cleared or self._clear(network, Interval(timed.start_s, timed.duration_s), book)
        return Trial.of(book, cleared, network.venue.network, network.venue.rules)

    def _zonal_stores(self) -> dict[str, Offer]:
        """Return the powers that the zonal plan, if there is one, expects of stores."""
        market = self.setting.tables.market
        planned = market.parameters.planned.get(market.intervals[self.number].start_s, {})
        return {name: offer for name, offer in planned.items() if name in self._bidders.stores}

    def _zonal_refiner(self) -> Refiner:
        market = self.setting.tables.market
        values = of_network(market.intervals[self.number].changes)
        if self._zonal is None or values != self._zonal[0]:
            network = market.network_of(varied_grid(market.case.grid, values))
            self._zonal = values, Refiner(network, market.parameters.rules)
        return self._zonal[1]

    def _books(self, refiner: Refiner, plan: Mapping[str, Offer], mark_up: FloatArray | None) -> tuple[Book, Book]:
        """Return the offers and the true costs. The steps of honest quadratic costs are narrowest at the optimum."""
        tables, parameters = self.setting.tables, self.setting.market.parameters

        def books(instead: Mapping[str, Offer]) -> tuple[Book, Book]:
            book, honest = self._bidders.books(self.number, instead)
            return book if mark_up is None else book.marked_up(mark_up, parameters.rules), honest

        book, honest = books(plan)
        curved = {name: one for name, one in tables.other_offers(self.number).items() if one.true_cost}
        for name in (*self._strategic, *compress(tables.names, () if mark_up is None else mark_up)) if curved else ():
            curved.pop(name, None)
        if parameters.segments or not curved:
            return book, honest
        named = zip(tables.names, tables.sites, book.curves(), strict=True)
        offers = [curved.get(name) or curve.offer(name, site) for name, site, curve in named]
        focus_w = (parameters.focus_w or {}).get(self.setting.market.intervals[self.number].start_s)
        found = refiner.refined(offers, {}, focus_w).offers
        return books({**plan, **{one.id: one for one in found if one.id in curved}})

    def _clear(self, network: _Network, interval: Interval, book: Book) -> Dispatch:
        if not self._is_coupled and (found := network.direct.clear(book)):
            return found
        if network.coupled is None:
            tables = self.setting.tables
            network.coupled = CoupledClearing(self.markets.at(network.values), tables.names, tables.sites)
        return network.coupled.clear(interval, book)

    @property
    def stored_values(self) -> dict[str, float]:
        """The value of the energy that each store has gained since the start."""
        prices = self.setting.tables.expected_prices
        market = self.setting.market
        repetitions = market.repetitions
        values = {}
        for site, (name, bidder) in zip(market.parameters.stores, self._bidders.stores.items(), strict=True):
            targets = bidder.targets(self.number)
            inventory = Inventory.of(site.store, prices[name], targets, market.intervals[0].duration_s)
            values[name] = repetitions * inventory.gained(bidder.stored_wh)
        return values

    def restart_totals(self, *, keeps_intervals: bool = False) -> None:
        """Let the totals and the `tally` begin with the next interval."""
        self.tally = Tally(self.setting, keeps_intervals=keeps_intervals)
        self._other_totals_before = self._other_totals()
        self._stored_values_before = self.stored_values if self.number else {}

    @property
    def gained_values(self) -> dict[str, float]:
        """The part of `stored_values` that belongs to the totals."""
        return _since(self._stored_values_before, self.stored_values)

    @property
    def totals(self) -> dict[str, float]:
        """The total of each figure so far, and those that only some markets have."""
        return self.totals_with(self.gained_values)

    def totals_with(self, stored_values: Mapping[str, float]) -> dict[str, float]:
        """Return the totals, given the value that each store has gained."""
        totals = self.tally.totals(stored_values) | _since(self._other_totals_before, self._other_totals())
        if self.stages:
            totals["forecast_error_cost"] += totals["production_cost"] + totals["flexed_cost"]
        return totals

    def _other_totals(self) -> dict[str, float]:
        return (self.stages.totals(real_cost=0.0) if self.stages else {}) | self._connections.totals

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings of the setting, and those about the intervals so far."""
        planned = self.days.warnings if self.days else ()
        own = (*planned, *self._connections.warnings)
        return (*self.setting.warnings, *own, *self.monitor.warnings)


def _since(before: Mapping[str, float], now: Mapping[str, float]) -> dict[str, float]:
    return {name: float(total - before.get(name, 0.0)) + 0.0 for name, total in now.items()}


def _own_object(unit: str, given: object) -> object:
    try:
        return given() if isinstance(given, type) else deepcopy(given)
    except Exception as error:
        remedy = "give an object that `copy.deepcopy` accepts, or a class without arguments"
        raise FleetError(f"strategy of unit {unit}: {type(error).__name__}: {error}; {remedy}") from error

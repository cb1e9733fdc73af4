"""The part of a simulation that never changes: the market of a scenario, its offers, and its resources."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace

import numpy as np

from actors.fleet.roles import Role
from coordinator.commitment.stage import Say, quiet
from coordinator.market.offers import MICRO, Offer
from coordinator.market.tree.layout import Tree, check_supported
from gridaccord.scenario.cases import MarketInterval, Row
from gridaccord.scenario.day_ahead.inputs import committed_units, stores_known_by_id
from gridaccord.scenario.day_ahead.planning import DayPlans, PlannedDay
from gridaccord.scenario.market import market_of
from gridaccord.scenario.market_checks import pricing_warnings
from gridaccord.scenario.market_model import Reshape, ScenarioMarket
from gridaccord.scenario.market_stages import DayPlanner
from gridaccord.scenario.scenario import SETTLEMENT_KEYS, Scenario, tree_of
from gridaccord.scenario.units import has_quadratic_costs
from gridaccord.simulation.offers import OfferTables
from gridaccord.simulation.pricing import FlowBased, PricingRule, Zonal, nodal, pricing_rule, rule_name, unused_inputs
from gridaccord_base.combinations import Option, check_combination
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.arrays import BoolArray, FloatArray
from topology.grid import LINK_LOSSES, Case
from topology.varying import Emissions


def _with_demand(intervals: Sequence[MarketInterval]) -> tuple[MarketInterval, ...]:
    """Return the intervals with their demand among the changes of the grid, because it decides the margins."""
    keys = (*intervals[0].changes, *(("demand", bus) for bus in intervals[0].demand_mw))
    places = {key: place for place, key in enumerate(keys)}
    return tuple(
        replace(one, changes=Row(places, (*one.changes.values(), *one.demand_mw.values()))) for one in intervals
    )


def _idle_offers(case: Case) -> dict[str, Offer]:
    """Return an empty offer for each unit that a day-ahead stage plans."""
    planned, names = committed_units(case), case.grid.resource_names
    sites = {names[unit.id]: unit.bus for unit in case.grid.resources if unit.id in planned}
    return {name: Offer(name, site, 0, ()) for name, site in sites.items()}


class Setting:
    """`resources` has the names that users know: a unit has its id.

    Resources offer in `tables.market`, and `market` decides their dispatch. The two differ only under zonal pricing.
    """

    def __init__(
        self,
        scenario: Scenario,
        case: Case,
        strategic: Collection[str] = (),
        groups: int | Tree | None = None,
        *,
        rule: PricingRule | None = None,
        is_steered: bool = False,
        intervals: Sequence[MarketInterval] = (),
        reshapes: Iterable[Reshape] = (),
        say: Say = quiet,
        cut: Callable[[ScenarioMarket], ScenarioMarket] | None = None,
    ) -> None:
        """`strategic` names the units and stores that get a strategy besides those of the scenario.

        `groups`, `rule` and `intervals` replace those of the scenario. `reshapes` change its grid. The market
        `is_steered` if agents repeat it with mark-ups. `say` gets the progress of plans that may take long.
        `cut` returns the part of the market to simulate.
        Raises ConfigurationError, GridError, OfferError, FleetError.
        """
        self.scenario, self.groups = scenario, tree_of(scenario) if groups is None else groups
        self.rule = rule or pricing_rule(scenario.pricing, scenario.min_margin)
        market = market_of(scenario, case, on_chains=False, with_plans=False, intervals=intervals)
        market = cut(market) if cut else market
        self.say = say if DayPlanner(market).takes_long else quiet
        by_id = stores_known_by_id(market.case)
        market = market.reshaped(tuple(reshapes)).with_price_takers([by_id.get(name, name) for name in strategic])
        used = {Option.DAY_AHEAD: scenario.day_ahead, Option.OTHER_PRICING: self.rule is not nodal}
        check_combination(ConfigurationError, used, {Option.OTHER_PRICING: f"`pricing: {rule_name(self.rule)}`"})
        if self.groups is not None:
            check_supported(
                market.network_of(market.case.grid), commitment=scenario.commitment, day_ahead=scenario.day_ahead
            )
        grid, stores = market.case.grid, [site.store for site in market.parameters.stores]
        self.units = {unit.id: grid.resource_names[unit.id] for unit in grid.resources if unit.in_service}
        id_of = {name: store for store, name in by_id.items()}
        self.bidding = self.units | {id_of.get(store.name, store.name): store.name for store in stores}
        for unit in strategic:
            if unit not in self.bidding:
                problem = f"there is no unit in service or store {unit}{suggestion(unit, self.bidding)}"
                raise ConfigurationError(f"strategies: {problem}")
        planned = (*market.parameters.strategies, *(store.strategy for store in stores if store.strategy))
        self.strategies = {id_of.get(one.unit, one.unit): one for one in planned}
        self._strategic = [*self.strategies, *strategic]
        # Strategies, forecasts and plans see quadratic costs before any clearing has refined their steps.
        if self._strategic or stores or is_steered or scenario.commitment:
            market = market.focused()
        # With two stages, a plan depends on how the day before went, so each simulation makes its own.
        is_planned = scenario.commitment and not scenario.day_ahead
        self.plans = DayPlans(DayPlanner(market).planned_days(self.say) if is_planned else ())
        if scenario.day_ahead:
            market = market.with_offers(
                dict.fromkeys((one.start_s for one in market.intervals), _idle_offers(market.case))
            )
        self.market = first = market.with_plans(self.plans) if scenario.commitment and not market.ahead else market
        if isinstance(self.rule, Zonal):
            first = replace(market, reshapes=(*market.reshapes, self.rule.grid))
            if isinstance(self.rule, FlowBased) and (stores or scenario.commitment or has_quadratic_costs(market.case)):
                first = replace(first, intervals=_with_demand(first.intervals))
            first = first.with_plans(DayPlanner(first).planned_days(self.say)) if scenario.commitment else first
        self.tables = OfferTables(first, self._strategic, is_repeated=is_steered)
        self._name_resources(first)

    def _name_resources(self, market: ScenarioMarket) -> None:
        names, stores = self.tables.names, [site.store for site in market.parameters.stores]
        taken = set(names)
        ids = {name: unit for unit, name in self.bidding.items() if unit not in taken}
        self.resources = tuple(ids.get(name, name) for name in names)
        self.site = self.tables.site
        self.identities = tuple(market.identities[name] for name in names)
        self.is_store = self.has_role(Role.STORE)
        self.is_load = self.has_role(Role.LOAD)
        self.is_unit = ~(self.is_store | self.is_load)
        self.store_names = frozenset(store.name for store in stores)
        units = (one for one in market.case.grid.resources if one.in_service and one.kind != LINK_LOSSES)
        saved_mw = {self.units[one.id]: one.saved_mw for one in units if market.is_saved}
        self.saved_mw = np.array([saved_mw.get(name, np.nan) for name in names])
        fuel = {store.name: store.fuel_micro_per_mwh or 0 for store in stores}
        self._emissions, place = Emissions(market.case), {name: number for number, name in enumerate(names)}
        self._emitting = [place[self.units[unit]] for unit in self._emissions.usual_t_per_mwh]
        self.fuel_per_mwh = np.array([fuel.get(name, 0) / MICRO for name in names])

    def has_role(self, *roles: Role) -> BoolArray:
        """Return for each resource whether it has one of these roles."""
        return np.array([identity.role in roles for identity in self.identities], np.bool_)

    def co2_t_per_mwh(self, timed: MarketInterval) -> FloatArray:
        """Return what each resource emits in an interval."""
        rates = np.zeros(len(self.resources))
        rates[self._emitting] = self._emissions.rates_t_per_mwh(timed.changes)
        return rates

    def __deepcopy__(self, memo: object) -> Setting:
        return self

    @property
    def days(self) -> list[PlannedDay]:
        """The day-ahead plans of all days."""
        return list(self.plans.days())

    @property
    def warnings(self) -> tuple[str, ...]:
        """What the simulation leaves out or approximates."""
        stepped = self.units if self.scenario.segments else self._strategic
        keys = [key for key in SETTLEMENT_KEYS if getattr(self.scenario, key)]
        return (
            *self.market.notes,
            *pricing_warnings(unused_inputs(self.rule, self.market.case.grid, self.scenario.min_margin)),
            *self.market.step_warnings(self.units[one] for one in stepped if one in self.units),
            *(f"`{key}` have no effect without chains; use `run`" for key in keys),
        )

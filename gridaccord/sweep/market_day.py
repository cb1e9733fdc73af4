"""Runs one combination of a sweep: collects offers, clears the market and operates the devices in every interval.

Devices behave as in `gridaccord run` (`actors.fleet.resources`), but nothing is signed. For comparison, each interval
is also cleared by a single optimization over the offers of all regions. Its result is called the central optimum.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from actors.fleet.area_price import PricedDemand, scheduled_lmp
from actors.fleet.plan import BATTERY, LOAD, STORES
from actors.fleet.production import (
    Operation,
    honest_offers,
    operation,
    per_mwh,
    profit,
    stored_price,
)
from actors.fleet.resources import Resources
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.party.dispatch import Offered, offered, scheduled
from coordinator.interval.statements.schedules import Curve, Scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from coordinator.market.refinement import refined
from coordinator.market.sites import electric_shares
from gridaccord.scenario.case_plan import buses_of_resources
from gridaccord.scenario.cases import MarketInterval, Row
from gridaccord.scenario.day_ahead.planning import Account, planned_days
from gridaccord.scenario.market import ScenarioMarket, market_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.study.market import ChangingMarket, RegionalMarket
from gridaccord.sweep.combinations import Study
from gridaccord.sweep.exchange import Alone, Cleared, Coupled, Exchange, ExchangeKind
from gridaccord.sweep.foresight import Foresight, foresight
from topology.dc import DcNetwork, build_dc_network
from topology.grid import ELECTRICITY, Branch, Case, Grid, Ratings
from topology.regions import RegionCut, cut_network
from topology.units import W_PER_MW
from topology.varying import Values, varied_grid

_SMALLEST_OBJECTIVE = 1.0
"""The smallest denominator for a relative gap, in money per hour. It prevents a division by almost zero."""


@dataclass(frozen=True, slots=True)
class IntervalFigures:
    """The results of an interval, in MW and money per hour.

    `objective` is the total cost of accepted offers, including those of stores. `central` is this cost at the central
    optimum. `operation` has the production cost. `profits` has the revenue of each unit, less its true cost. `prices`
    has the demand-weighted average LMP of each region.
    """

    hours: float
    operation: Operation
    profits: Mapping[str, float]
    objective: float
    central: float
    rounds: int
    bytes_sent: int
    disclosed_share: float
    prices: Mapping[str, PricedDemand]
    mean_prices: Mapping[str, float] = field(default_factory=dict)
    """The plain mean of the LMPs of each region's buses for electricity."""

    @property
    def profit(self) -> float:
        """The profit of all units together."""
        return sum(self.profits.values())

    @property
    def gap(self) -> float:
        """The relative difference from the central optimum, never negative."""
        return abs(self.objective - self.central) / max(abs(self.central), _SMALLEST_OBJECTIVE)


@dataclass(frozen=True, slots=True)
class MarketDay:
    """The results of all intervals of a combination.

    `stored_mwh` is the energy in all batteries at the end. `stored_value` = (final energy - initial energy) * price,
    summed over all stores. The price comes from `actors.fleet.production.stored_price`. `foresight` has the lowest cost
    that is possible if all intervals are known in advance. It is None unless the study asks for this comparison.
    """

    intervals: tuple[IntervalFigures, ...]
    stored_mwh: float
    stored_value: float
    foresight: Foresight | None
    seconds: float
    accounts: tuple[Account, ...] = ()
    """The money of each committed unit on each day."""


def run_day(scenario: Scenario, study: Study, case: Case) -> MarketDay:
    """Run all intervals of a scenario. `case` is the content of `scenario.case`.

    Raises ConfigurationError, GridError, OfferError, FleetError, SolverError, CertificateError, RoundLimitError.
    """
    started = time.perf_counter()
    market, limit = market_of(scenario, case, on_chains=False), scenario.market.round_limit
    rules = market.parameters.rules

    def cut_of(grid: Grid) -> RegionCut:
        grid = replace(grid, branches=_scaled_ties(grid, market.region_of_site, study.tie_line_scale))
        return cut_network(build_dc_network(grid), tuple(market.region_of_site[bus.id] for bus in grid.buses))

    def planned_cut(values: Values) -> RegionCut:
        cut = cut_of(varied_grid(market.case.grid, values))
        public = cut.interconnection
        unused = (*public.tie_names, *public.joining_links) if study.exchange is ExchangeKind.NONE else ()
        return replace(cut, interconnection=public.without_ties(unused))

    days = [*planned_days(market.intervals, market.region_days, planned_cut, rules)] if scenario.commitment else []
    market = market.with_plans(days) if days else market

    def market_on(grid: Grid) -> RegionalMarket:
        return RegionalMarket(
            cut_of(grid), seed=scenario.seed, window_per_mwh=study.window_per_mwh, round_limit=limit, rules=rules
        )

    regions = _Regions(market, ChangingMarket(market.case.grid, market_on))
    exchange = Alone if study.exchange is ExchangeKind.NONE else Coupled
    intervals = tuple(regions.run_interval(interval, exchange) for interval in market.intervals)
    prices = market.expected_prices()
    return MarketDay(
        intervals,
        regions.stored_mwh,
        regions.stored_value(prices) * market.repetitions,
        foresight(market, regions.cuts, rules, regions.resources, prices) if study.foresight else None,
        time.perf_counter() - started,
        tuple(account for day in days for account in day.accounts(regions.results)),
    )


def _scaled_ties(grid: Grid, region_of_site: Mapping[str, str], scale: float) -> tuple[Branch, ...]:
    """Return all branches, with the ratings of tie-lines multiplied by `scale`. Unlimited ratings stay unlimited."""
    return tuple(
        branch
        if region_of_site[branch.from_bus] == region_of_site[branch.to_bus]
        else replace(
            branch,
            ratings=_scaled(branch.ratings, scale),
            reverse=None if branch.reverse is None else _scaled(branch.reverse, scale),
        )
        for branch in grid.branches
    )


def _scaled(ratings: Ratings, scale: float) -> Ratings:
    return Ratings(*(None if rating is None else rating * scale for rating in ratings))


class _Regions:
    """The fleets of all regions, in the order of `RegionCut.regions`. `cuts` has the network of each interval."""

    def __init__(self, market: ScenarioMarket, markets: ChangingMarket) -> None:
        self._markets, cut = markets, markets.latest.cut
        self._planned = market
        self.cuts: list[RegionCut] = []
        self.results: dict[int, dict[str, tuple[int, float]]] = {}
        self._fleets = [Resources(market.plans[region.name]) for region in cut.regions]
        self._stores = [store for region in cut.regions for store in market.plans[region.name].stores]
        self._places: dict[str, int] = {}
        self._honest = honest_offers(market.plans.values())
        buses = buses_of_resources(market.case, market.parameters)
        self.resources = {name: Resource(bus, "") for name, bus in buses.items()}

    @property
    def stored_mwh(self) -> float:
        """The energy in all batteries."""
        stored_wh = (one for fleet in self._fleets for one in fleet.stored_wh.items())
        return sum(held for name, held in stored_wh if name.startswith(BATTERY)) / W_PER_MW

    def stored_value(self, prices_micro_per_mwh: Mapping[str, Sequence[int]]) -> float:
        """Return the value of the energy that stores gained since the start, in money."""
        stored_wh = {name: held for fleet in self._fleets for name, held in fleet.stored_wh.items()}
        return sum(
            (stored_wh[one.name] - one.stored_wh) * stored_price(prices_micro_per_mwh[one.name], one)
            for one in self._stores
        ) / (W_PER_MW * MICRO)

    def run_interval(self, timed: MarketInterval, exchange: Callable[[RegionalMarket], Exchange]) -> IntervalFigures:
        """Run one interval: offers, clearing and operation."""
        interval, market = Interval(timed.start_s, timed.duration_s), self._markets.at(timed.changes)
        self.cuts.append(market.cut)
        curves = [dict(fleet.offers(interval).curves) for fleet in self._fleets]
        self._refine(timed, curves, exchange(market).networks)
        pairs = zip(market.cut.regions, curves, strict=True)
        given = [offered(own, self.resources, region.network, market.rules) for region, own in pairs]
        cleared = exchange(market).clear(interval, [one.table.steps for one in given])
        schedules = [scheduled(own, clearing) for own, clearing in zip(given, cleared.clearings, strict=True)]
        for fleet, rows in zip(self._fleets, schedules, strict=True):
            results = np.array([(row.power_w, row.price) for row in rows], dtype=np.int64).reshape(-1, 2)
            fleet.operate(interval, *results.T)
        if self._planned.parameters.planned:
            own = {row.resource: (row.power_w, per_mwh(row.price)) for rows in schedules for row in rows}
            self.results[timed.start_s] = own
        return self._figures(timed, given, curves, cleared, schedules)

    def _refine(self, timed: MarketInterval, curves: Sequence[dict[str, Curve]], networks: Sequence[DcNetwork]) -> None:
        """Move the narrow steps of honest units in `curves` to the optimum, which stores and strategies have moved."""
        parameters, interval = self._planned.parameters, Interval(timed.start_s, timed.duration_s)
        if not parameters.focus_w:
            return
        offers = {name: one.offer(name, self.resources[name].bus) for own in curves for name, one in own.items()}
        units = parameters.unit_offers(self._planned.case, timed)
        offers |= {one.id: one for one in units if (interval, one.id) not in self._honest}
        for network in networks:
            sites = set(network.site_ids)
            here = [one for one in offers.values() if one.bus in sites]
            found = refined(network, here, {}, parameters.rules, parameters.focus_w[timed.start_s]).offers
            for own in curves:
                own.update((one.id, Curve.of(one)) for one in found if one.id in own)

    def _figures(
        self,
        timed: MarketInterval,
        given: Sequence[Offered],
        curves: Sequence[Mapping[str, Curve]],
        cleared: Cleared,
        schedules: Sequence[Sequence[Scheduled]],
    ) -> IntervalFigures:
        interval, market = Interval(timed.start_s, timed.duration_s), self._markets.latest
        at_site = electric_shares(market.cut.network)
        shares = {name: at_site[resource.bus] for name, resource in self.resources.items()}
        central = market.central([one.table.steps for one in given])
        pairs = zip(curves, schedules, strict=True)
        priced = [
            (row, self._honest.get((interval, row.resource), own[row.resource])) for own, of in pairs for row in of
        ]
        units = [(row, cost) for row, cost in priced if not row.resource.startswith((LOAD, *STORES))]
        regions = zip(market.cut.regions, schedules, strict=True)
        prices = {region.name: scheduled_lmp(rows, shares) for region, rows in regions}
        profits = {row.resource: profit(cost, row.power_w, per_mwh(row.price)) for row, cost in units}
        self._places = self._places or {name: place for place, name in enumerate(profits)}
        return IntervalFigures(
            hours=timed.hours,
            operation=operation((row.resource, curve, row.power_w) for row, curve in priced),
            profits=Row(self._places, (profits[name] for name in self._places)),
            objective=cleared.objective_micro_per_h / MICRO,
            central=central.objective_micro_per_h / MICRO,
            rounds=cleared.rounds,
            bytes_sent=cleared.bytes_sent,
            disclosed_share=cleared.disclosed_share,
            prices=prices,
            mean_prices={
                region.name: per_mwh(round(clearing.price[is_electric].mean()))
                for region, clearing in zip(market.cut.regions, cleared.clearings, strict=True)
                if (is_electric := np.array(region.network.carriers) == ELECTRICITY).any()
            },
        )

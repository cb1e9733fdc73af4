"""Runs one combination of a sweep as a simulation, and collects the figures of its intervals.

For comparison, each interval is also cleared by a single optimization over the offers of all regions. Its result is
called the central optimum.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import compress
from statistics import fmean

import numpy as np

from actors.fleet.area_price import PricedDemand, scheduled_lmp
from actors.fleet.plan import BATTERY
from actors.fleet.production import Operation, operation
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve, Scheduled
from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, Step, tabulate
from coordinator.market.sites import electric_shares, values_at_sites
from gridaccord.scenario.cases import Row
from gridaccord.scenario.day_ahead.planning import Account
from gridaccord.scenario.grid_changes import networks_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.pricing import PricingRule
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.sweep.combinations import Study
from gridaccord.sweep.exchange import ExchangeKind, scaled_ties, without_ties
from gridaccord.sweep.foresight import Foresight, foresight
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY, Case
from topology.units import watts

_SMALLEST_OBJECTIVE = 1.0
"""The smallest denominator for a relative gap, in money per hour. It prevents a division by almost zero."""


@dataclass(frozen=True, slots=True)
class IntervalFigures:
    """The results of an interval, in MW and money per hour.

    `objective` is the total cost of accepted offers, including those of stores. `central` is this cost at the central
    optimum. `operation` has the production cost. `profits` has the revenue of each unit, less its true cost; a day's
    starts and side payments count in its last interval. `prices` has the demand-weighted average LMP of each region.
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
    summed over all stores. The price comes from `actors.look_ahead.inventory`. `foresight` has the lowest cost
    that is possible if all intervals are known in advance. It is None unless the study asks for this comparison.
    """

    intervals: tuple[IntervalFigures, ...]
    stored_mwh: float
    stored_value: float
    foresight: Foresight | None
    seconds: float
    accounts: tuple[Account, ...] = ()
    """The money of each committed unit on each day."""
    totals: Mapping[str, float] = field(default_factory=dict)
    """The totals of the simulation, as a study has them."""
    warnings: tuple[str, ...] = ()


def run_day(scenario: Scenario, study: Study, case: Case, rule: PricingRule | None = None) -> MarketDay:
    """Run all intervals of a scenario. `case` is the content of `scenario.case`, and `rule` replaces its `pricing`.

    Raises ConfigurationError, GridError, OfferError, FleetError, SolverError, CertificateError, RoundLimitError.
    """
    started, is_alone = time.perf_counter(), study.exchange is ExchangeKind.NONE
    if study.window_per_mwh != Study().window_per_mwh:
        rules = scenario.market.model_copy(update={"window_per_mwh": study.window_per_mwh})
        scenario = scenario.model_copy(update={"market": rules})
    scaled = partial(scaled_ties, scale=study.tie_line_scale)
    setting = Setting(scenario, case, rule=rule, reshapes=[without_ties if is_alone else scaled])
    simulation, market, tables = Simulation(setting, coupled=True), setting.market, setting.tables
    # The central optimum and the foresight always let the regions trade.
    networks = [*networks_of(market.case.grid, market.intervals, replace(market, reshapes=(scaled,)).network_of)]
    units = {name: place for place, name in enumerate(compress(tables.names, setting.is_unit))}
    intervals, best = tuple(_next_interval(simulation, one, units, is_alone) for one in networks), None
    if study.foresight:
        cuts = {key: market.cut_of(one) for key, one in {id(one): one for one in networks}.items()}
        resources = {name: Resource(site, "") for name, site in zip(tables.names, tables.sites, strict=True)}
        in_order = [cuts[id(one)] for one in networks]
        market = market.with_offers(simulation.stages.offers()) if simulation.stages else market
        best = foresight(market, in_order, market.parameters.rules, resources, tables.expected_prices)
        # The optimum, too, has to pay for the first energy of the stores that follow the look-ahead.
        values = simulation.stored_values
        best = replace(best, cost=best.cost - sum(values[site.store.name] for site in market.outlook().followers))
    stored = zip(market.parameters.stores, simulation.stored_mwh.tolist(), strict=True)
    return MarketDay(
        intervals,
        sum(held_mwh for site, held_mwh in stored if site.store.name.startswith(BATTERY)),
        simulation.totals["stored_value"],
        best,
        time.perf_counter() - started,
        tuple(simulation.settled),
        simulation.totals,
        simulation.warnings,
    )


def _next_interval(
    simulation: Simulation, network: DcNetwork, units: Mapping[str, int], is_alone: bool
) -> IntervalFigures:
    """Run an interval, and return its figures. `network` is that of the central optimum."""
    setting, tables, market = simulation.setting, simulation.setting.tables, simulation.setting.market
    hours, outcome, rules = market.intervals[simulation.number].hours, simulation.step(), market.parameters.rules
    coupling = outcome.cleared.coupling
    assert coupling is not None
    steps = tabulate(outcome.book.at_sites(tables.names, tables.site, len(network.site_ids)), rules).steps
    agreed = (None, ()) if is_alone else (simulation.markets.latest.losses, simulation.markets.latest.given)
    central = solve_central(Problem(network, steps, rules, *agreed))
    power_w, costs = [*map(watts, outcome.power_mw.tolist())], outcome.honest.curves()
    for place in np.flatnonzero(setting.fuel_per_mwh):
        costs[place] = Curve(0, (Step(power_w[place], round(setting.fuel_per_mwh[place] * MICRO)),))
    price = values_at_sites(network, outcome.lmp)[tables.site] * (MICRO << PRICE_BITS)
    rows: dict[str, list[Scheduled]] = {region: [] for region in market.regions}
    for name, site, power, lmp in zip(tables.names, tables.sites, power_w, map(round, price.tolist()), strict=True):
        rows[market.region_of_site[site]].append(Scheduled(name, power, lmp))
    shares = dict(zip(tables.names, map(electric_shares(network).__getitem__, tables.sites), strict=True))
    lmps: dict[str, list[float]] = {}
    for bus, carrier, lmp in zip(network.bus_ids, network.carriers, outcome.lmp.tolist(), strict=True):
        if carrier == ELECTRICITY:
            lmps.setdefault(market.region_of_site[bus], []).append(lmp)
    return IntervalFigures(
        hours=hours,
        operation=operation(zip(tables.names, costs, power_w, strict=True), setting.store_names),
        profits=Row(units, (outcome.profit[setting.is_unit] / (hours or 1)).tolist()),
        objective=coupling.agreement.objective_micro_per_h / MICRO,
        central=central.objective_micro_per_h / MICRO,
        rounds=0 if is_alone else coupling.rounds,
        bytes_sent=0 if is_alone else coupling.traffic.total,
        disclosed_share=0.0 if is_alone else coupling.disclosed_share,
        prices={region: scheduled_lmp(own, shares) for region, own in rows.items()},
        mean_prices={region: fmean(own) for region, own in lmps.items()},
    )

"""Runs one combination of a sweep as a simulation, and collects the figures of its intervals.

The market clears directly, by a single optimization over the offers of all regions. Its result is called the central
optimum. If the regions couple or do not trade, that optimum is computed in addition, for comparison.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from itertools import compress
from math import isnan
from statistics import fmean
from typing import NamedTuple

import numpy as np

from actors.fleet.area_price import PricedDemand
from coordinator.interval.chain.region_records import Resource
from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from coordinator.market.offers import MICRO, MarketRules, tabulate
from coordinator.market.sites import electric_shares
from gridaccord.figures.estimates import stored_value_warnings
from gridaccord.planning.market_model import Reshape
from gridaccord.scenario.cases import Row
from gridaccord.scenario.horizon import networks_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.pricing import PricingRule
from gridaccord.simulation.security.simulated import SimulatedSecurity
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.parts.accuracy import undivided_errors
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.exchange import ExchangeKind, scaled_ties, without_ties
from gridaccord.studies.sweep.foresight import Foresight, foresight
from gridaccord_base.diagnostics import (
    Diagnostic,
)
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY, Case

_SMALLEST_OBJECTIVE = 1.0
"""The smallest denominator for a relative gap, in money per hour. It prevents a division by almost zero."""
_FLOOR_PER_H = MarketRules().gap_floor_micro_per_h / MICRO


class Effort(NamedTuple):
    """The messages that the regions have exchanged in an interval."""

    rounds: int = 0
    bytes_sent: int = 0
    disclosed_share: float = 0.0


@dataclass(frozen=True, slots=True)
class IntervalFigures:
    """The results of an interval, in money per hour.

    `objective` is the total cost of accepted offers, including those of stores. `central` is this cost at the central
    optimum. `profits` has the revenue of each unit, less its true cost; a day's starts and side payments count in its
    last interval.
    """

    hours: float
    profits: Mapping[str, float]
    objective: float
    central: float
    effort: Effort | None
    """None if the regions trade, but the market has cleared directly."""
    mean_prices: Mapping[str, float]
    """The plain mean of the LMPs of each region's buses for electricity."""
    discount_factor: float

    @property
    def gap(self) -> float:
        """The relative difference from the central optimum, beyond what the market allows at any objective."""
        return max(abs(self.objective - self.central) - _FLOOR_PER_H, 0.0) / max(abs(self.central), _SMALLEST_OBJECTIVE)


@dataclass(frozen=True, slots=True)
class MarketDay:
    """The results of all intervals of a combination.

    `stored_mwh` is the energy in all batteries at the end. `foresight` has the lowest cost that is possible if all
    intervals are known in advance. It is None unless the study asks for this comparison.
    """

    intervals: tuple[IntervalFigures, ...]
    regions: tuple[str, ...]
    figures: Mapping[str, FloatArray]
    """The values of each figure by interval and region, as a study has them."""
    stored_mwh: float
    foresight: Foresight | None
    seconds: float
    totals: Mapping[str, float]
    """The totals of the simulation, as a study has them."""
    diagnostics: tuple[Diagnostic, ...]
    security_verdict: str | None = None

    @property
    def prices(self) -> dict[str, list[PricedDemand]]:
        """The demand-weighted average LMP of each region in each interval, with its demand in MWh."""
        prices: dict[str, list[PricedDemand]] = {region: [] for region in self.regions}
        for row, interval in enumerate(self.intervals):
            demand_mw = self.figures["demand_mwh"][row] * interval.discount_factor / (interval.hours or 1)
            demand_mwh = (demand_mw * (interval.hours / interval.discount_factor)).tolist()
            lmps = self.figures["lmp_weighted"][row].tolist()
            for own, lmp, mwh in zip(prices.values(), lmps, demand_mwh, strict=True):
                own.append(PricedDemand(None if isnan(lmp) else lmp, mwh))
        return prices


def run_day(scenario: Scenario, study: Study, case: Case, rule: PricingRule | None = None) -> MarketDay:
    """Run all intervals of a scenario. `case` is the content of `scenario.case`, and `rule` replaces its `pricing`.

    Raises ConfigurationError, GridError, OfferError, FleetError, SolverError, CertificateError, RoundLimitError.
    """
    started_s = time.perf_counter()
    setting = Setting(with_window(scenario, study), case, rule=rule, reshapes=[reshape_of(study)])
    setting.check_strictly()
    simulation = Simulation(setting, coupled=study.couples(scenario))
    simulation.restart_totals(keeps_intervals=True)
    figures = DayFigures(study, simulation)
    security = SimulatedSecurity.of(setting, simulation.monitor.log, for_ac=False)
    for timed in setting.market.intervals:
        outcome = simulation.step()
        figures.add(outcome)
        if security:
            security.checked(timed, outcome)
    verdict = security.findings.summary()["verdict"] if security else None
    day = replace(figures.day(simulation.totals), seconds=time.perf_counter() - started_s, security_verdict=verdict)
    _, distance = undivided_errors(simulation, simulation.totals)
    return replace(day, diagnostics=(*day.diagnostics, *distance))


def with_window(scenario: Scenario, study: Study) -> Scenario:
    if study.window_per_mwh == Study().window_per_mwh:
        return scenario
    rules = scenario.market.model_copy(update={"window_per_mwh": study.window_per_mwh})
    return scenario.model_copy(update={"market": rules})


def reshape_of(study: Study) -> Reshape:
    return without_ties if study.exchange is ExchangeKind.NONE else partial(scaled_ties, scale=study.tie_line_scale)


class DayFigures:
    """Collects the figures of a simulation from its next interval on, where a tally that keeps intervals begins."""

    def __init__(self, study: Study, simulation: Simulation) -> None:
        setting = simulation.setting
        self._study = study
        self._simulation = simulation
        self._started_s = time.perf_counter()
        # The central optimum and the foresight always let the regions trade.
        trading = replace(setting.market, reshapes=(partial(scaled_ties, scale=study.tie_line_scale),))
        self._networks = [*networks_of(trading.case.grid, trading.intervals, trading.network_of)]
        place_of = {name: place for place, name in enumerate(compress(setting.tables.names, setting.is_unit))}
        in_case = (name for name in setting.market.case.grid.resource_names.values() if name in place_of)
        self._units = {name: place_of[name] for name in (*in_case, *place_of)}
        self._intervals: list[IntervalFigures] = []

    def add(self, outcome: ClearedOutcome) -> None:
        network = self._networks[self._simulation.number - 1]
        is_alone = self._study.exchange is ExchangeKind.NONE
        self._intervals.append(_figures_of(self._simulation, outcome, network, self._units, is_alone))

    def day(self, totals: Mapping[str, float]) -> MarketDay:
        """Return the results of the added intervals. There is a foresight only if these are all intervals."""
        simulation = self._simulation
        setting = simulation.setting
        is_electric = np.array([*electric_shares(self._networks[0]).values()])[setting.site] != 0
        is_battery = (simulation.tally.resources.gives_back & is_electric)[setting.is_store]
        # The foresight knows no budgets, so it would promise a saving that a binding one forbids.
        has_foresight = self._study.foresight and not any(setting.market.budget_prices)
        return MarketDay(
            tuple(self._intervals),
            simulation.tally.resources.regions,
            simulation.tally.by_interval({})[0],
            float(simulation.stores.stored_mwh[is_battery].sum()),
            self._foresight() if has_foresight and len(self._intervals) == len(self._networks) else None,
            time.perf_counter() - self._started_s,
            totals,
            (*simulation.diagnostics, *stored_value_warnings(totals)),
        )

    def _foresight(self) -> Foresight:
        simulation = self._simulation
        market = simulation.setting.market
        tables = simulation.setting.tables
        distinct = {id(network): network for network in self._networks}
        cuts = {key: market.cut_of(network) for key, network in distinct.items()}
        resources = {name: Resource(site, "") for name, site in zip(tables.names, tables.sites, strict=True)}
        in_order = [cuts[id(network)] for network in self._networks]
        market = market.with_offers(simulation.stages.offers()) if simulation.stages else market
        best = foresight(market, in_order, market.parameters.rules, resources, tables.expected_prices)
        # The optimum, too, has to pay for the first energy of the stores that follow the look-ahead.
        values = simulation.stored_values
        return replace(best, cost=best.cost - sum(values[site.store.name] for site in market.outlook().followers))


def _figures_of(
    simulation: Simulation, outcome: ClearedOutcome, network: DcNetwork, units: Mapping[str, int], is_alone: bool
) -> IntervalFigures:
    """Return the figures of the interval that has just run. `network` is that of the central optimum."""
    setting = simulation.setting
    market = setting.market
    hours = market.intervals[simulation.number - 1].hours
    coupling = outcome.cleared.coupling if simulation.is_coupled else None
    # The hub knows only the curves of bidding feeders, and not their costs.
    if coupling is None or market.bidding_feeders:
        objective_per_h = outcome.cleared.objective_per_h(outcome.book, market.parameters.rules)
    else:
        objective_per_h = coupling.agreement.objective_micro_per_h / MICRO
    effort = None
    if is_alone:
        effort = Effort()
    elif coupling is not None:
        effort = Effort(coupling.rounds, coupling.traffic.total, coupling.disclosed_share)
    # The curves of bidding feeders can miss the central optimum even without a coupling.
    is_central = effort is None and not market.bidding_feeders
    lmps: dict[str, list[float]] = {}
    for bus, carrier, lmp in zip(network.bus_ids, network.carriers, outcome.lmp.tolist(), strict=True):
        if carrier == ELECTRICITY and network.real_id[bus] == bus:
            lmps.setdefault(market.region_of_site[bus], []).append(lmp)
    return IntervalFigures(
        hours=hours,
        discount_factor=market.intervals[simulation.number - 1].discount_factor,
        profits=Row(units, (outcome.profit[setting.is_unit] / (hours or 1)).tolist()),
        objective=objective_per_h,
        central=objective_per_h if is_central else _central_per_h(simulation, outcome, network, is_alone),
        effort=effort,
        mean_prices={region: fmean(own) for region, own in lmps.items()},
    )


def _central_per_h(simulation: Simulation, outcome: ClearedOutcome, network: DcNetwork, is_alone: bool) -> float:
    """Return the objective of the central optimum. If the regions trade, it has their rows for losses and voltages."""
    tables = simulation.setting.tables
    market = simulation.setting.market
    rules = market.parameters.rules
    cleared = outcome.cleared
    steps = tabulate(outcome.book.at_sites(tables.names, tables.site, len(network.site_ids)), rules).steps
    if is_alone:
        if network.terminals and not market.bidding_feeders:
            network = network.with_shares(cleared.solved_network.shares)
        problem = Problem(network, steps, rules)
    elif market.bidding_feeders:
        # The hub knows none of the rows of these feeders.
        voltages = (cleared.voltages,) if cleared.voltages else ()
        problem = Problem(cleared.solved_network, steps, rules, cleared.losses, voltages)
    else:
        coupled = simulation.networks.markets.latest
        # The limits for the pick-up of lost power, and the ranges of shifters, belong to the coupled interval.
        network = coupled.network if network.terminals or network.shifters else network
        problem = Problem(network, steps, rules, coupled.losses, coupled.given)
    return solve_central(problem).objective_micro_per_h / MICRO

"""Checks of the market: is the outcome of each interval feasible, optimal and priced correctly?

The checks do not reuse the methods of the coupling. They compare the coupling's cost with the central optimum, which
comes from one linear program for the whole grid (a DC optimal power flow with bus angles). Costs are computed from the
schedules and offers on the regions' chains. A DC power flow of the schedules gives the flow on each line. A region that
cleared its own market is checked on its own grid.

If the hub excludes a region, the coupling ignores that region's line limits and treats its exchange as fixed
(`coordinator.market.coupling.excluded_region`). The checks make the same assumptions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import NamedTuple

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.interval.statements.schedules import Curve, Scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.market.clearing import Problem
from coordinator.market.direct.objectives import central_objective
from coordinator.market.errors import InfeasibleError
from coordinator.market.fixed_point import dot, exact_sum
from coordinator.market.last_mw import MOST_GRAIN_W, PLAN_ROUNDING_W, grain_w
from coordinator.market.limits import Operation
from coordinator.market.losses import Losses
from coordinator.market.near_bounds import misplaced_w, own_tolerance_w, rounding_of_steps_w
from coordinator.market.offers import (
    MICRO,
    MOST_MISS_W,
    MarketRules,
    OfferBook,
    StepKind,
    StepTable,
    build_book,
    sheddable_w,
    tabulate,
)
from coordinator.market.outages import NO_OUTAGE_LIMITS, ROOM, OutageLimits
from coordinator.market.sites import values_at_sites
from coordinator.market.voltages import Voltages
from gridaccord.results.collect import RunRecord
from gridaccord.results.collect.own_flows import RegionFlows, region_flows
from gridaccord.results.events import silenced
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.interval_outcome import RULES, IntervalOutcome, stated_voltages
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import Row
from gridaccord.verification.lines import LineChecks, unkept_w
from gridaccord.verification.slope_rounding import SlopeRounding
from gridaccord.verification.verdict import Check
from topology.ac.feeder_rows import ROUNDING_W
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by
from topology.contingencies import Security
from topology.dc import DcNetwork, FlowSum, PowerTransferFactors
from topology.grid import offering_site
from topology.lost_infeed import with_opened
from topology.units import RATIO_BITS, UNLIMITED_W, W_PER_MW, WEIGHT_BITS

_RELATIVE = 1e-6
_LEAST_COST_EUR_PER_H = 1.0
"""The smallest denominator for relative differences in cost."""
_FLOOR_EUR_PER_H = RULES.gap_floor_micro_per_h / MICRO
"""The market allows this gap at any objective. Bids may cancel the costs, but not the rounding to whole watts."""
_PRICE_EUR_PER_MWH = 1e-6
_TOLERANCE_W = float(RULES.tolerance_w)
_LEFTOVER_SHARE = 2.0**-22
"""The share of a link's minimum flow that its rounded efficiency may leave over."""
_LOST_MICRO = RULES.value_of_lost_load_micro_per_mwh


@dataclass(frozen=True, slots=True)
class Part:
    """A part of the grid that was cleared as one market: either the coupled regions, or a single region on its own.

    `injection_w` has one value for each bus of `network`.
    """

    name: str
    network: DcNetwork
    buses: IntArray
    """For each bus of `network`, its position in the whole grid."""
    branches: IntArray
    regions: tuple[RegionHistory, ...]
    injection_w: IntArray
    exchange_w: IntArray
    """The fixed import at each bus from regions outside this part. Exports are negative. `injection_w` includes it."""
    agreed_micro_per_h: int | None
    outages: OutageLimits = NO_OUTAGE_LIMITS
    losses: Losses | None = None
    """`injection_w` includes the losses."""
    sum_price: FloatArray | None = None
    """The shadow price of each public sum of flows: positive at its lower limit, and negative at its upper one."""
    is_suspended: bool = False
    """If true, `suspension/prices.py` checks the prices."""


class MarketFindings(NamedTuple):
    """The results of the market checks for some intervals."""

    checks: tuple[Check, ...]
    limit_rows: list[Row]
    outage_rows: list[Row]
    abandoned: list[Interval]


class MarketChecks:
    """The market checks of one run. `run` goes through its intervals."""

    def __init__(self, record: RunRecord) -> None:
        self._run = self._record = record
        """The run, and the run with the grid of the part that is being checked."""
        self._rules = record.study.rules
        self._lost_micro = self._rules.value_of_lost_load_micro_per_mwh
        self._violation_per_mwh = self._rules.line_violation_micro_per_mwh / MICRO
        self._unkept_per_mwh = self._violation_per_mwh * (1 - _RELATIVE)
        """At this shadow price, the market may overload a line: paying the penalty is cheaper than relieving it."""
        self.coupled = Check("coupled", 0.0, "")
        self.optimum = Check("optimum", _RELATIVE, "relative to the objective")
        self.cost = Check("schedule_cost", _RELATIVE, "relative to the objective")
        self.balance = Check("balance", _TOLERANCE_W, "W")
        self.limits = Check("limits", _TOLERANCE_W, "W")
        self.binding = Check("shadow_prices", _TOLERANCE_W, "W from the limit")
        self.prices = Check("prices", _PRICE_EUR_PER_MWH, "EUR/MWh")
        self.acceptance = Check("acceptance", _FLOOR_EUR_PER_H, "EUR/h")
        self.lines = LineChecks(self._rules)
        self.limit_rows: list[Row] = []
        """The rows of the table `limits`."""
        self.abandoned: list[Interval] = []
        """The intervals in which a region cleared alone after the agreement. No ledger has its agreed schedule."""

    @property
    def checks(self) -> tuple[Check, ...]:
        return *self._own_checks, *self.lines.checks

    @property
    def _own_checks(self) -> tuple[Check, ...]:
        return (
            self.coupled, self.optimum, self.cost, self.balance, self.limits, self.binding, self.prices,
            self.acceptance,
        )  # fmt: skip

    @property
    def findings(self) -> MarketFindings:
        """The results so far, also of the checks that had nothing to check."""
        return MarketFindings(
            (*self._own_checks, *self.lines.all_checks), self.limit_rows, self.lines.outage_rows, self.abandoned
        )

    def add(self, later: MarketFindings) -> None:
        """Add the results for later intervals."""
        for check, other in zip(self.findings.checks, later.checks, strict=True):
            check.add(other)
        self.limit_rows += later.limit_rows
        self.lines.outage_rows += later.outage_rows
        self.abandoned += later.abandoned

    def run(self) -> None:
        """Check every interval. An interval in which some region has no schedule gets only the `coupled` check."""
        self.check_coupling()
        self.check_outcomes()
        self.check_own_regions()

    def check_coupling(self) -> None:
        """Check that all regions took part in each interval."""
        silent, before = silenced(self._run.events), frozenset[str]()
        if facts := self._run.facts:
            silent = {at_s * 1000: frozenset(names) for at_s, names in zip(facts.starts_s, facts.excused, strict=True)}
        for ended in self._run.hub.ended:
            now = silent.get(ended.interval.start_s * 1000, frozenset())
            self._coupled(ended, now | before)
            before = now

    def check_outcomes(self) -> None:
        """Check the intervals that all regions have scheduled. Each is independent of the others."""
        for ended in self._run.hub.ended:
            for as_coupled in (True, False) if ended.interval in self._run.outcomes else ():
                self._record = self._run.at(ended, as_coupled=as_coupled)
                outcome = self._record.outcomes[ended.interval]
                for part in (_coupled_part if as_coupled else _parts_alone)(self._record, ended, outcome):
                    if as_coupled and ended.agreement and outcome.alone.keys() - {*ended.excluded}:
                        self._abandoned_part(part, outcome, ended.agreement.agreed.objective_micro_per_h / MICRO)
                    else:
                        self._part(part, outcome)

    def check_own_regions(self) -> None:
        """Check each region against the hub's agreements, if the grids do not join into one."""
        if self._run.folder.is_apart:
            agreed = {ended.interval: ended.agreement.agreed for ended in self._run.hub.ended if ended.agreement}
            for flows in region_flows(self._run.folder, self._run.hub, self._run.regions):
                self._own_region(flows, agreed[flows.interval].objective_micro_per_h / MICRO)

    def _abandoned_part(self, part: Part, outcome: IntervalOutcome, objective_eur_per_h: float) -> None:
        """Check that the regions which kept an agreement have its prices, and schedules that fit these."""
        self.abandoned.append(outcome.interval)
        self._prices(part, outcome)
        for region, _, row in _rows(part, outcome):
            self._acceptance(outcome.interval, region, row, objective_eur_per_h)

    def _own_region(self, flows: RegionFlows, objective_eur_per_h: float) -> None:
        """Check a region's schedule against the hub's agreement, without the grids and offers of the others."""
        interval = flows.interval
        region = flows.region
        network = flows.grid.network
        boundary = [network.bus_ids[bus] for bus in flows.grid.boundary]
        # Each of the other regions may leave its own rounding at the reference bus.
        allowed_w = _TOLERANCE_W * len(self._run.hub.parameters.regions)
        for bus, mismatch_w in zip(boundary, flows.mismatch_w.tolist(), strict=True):
            self.balance.add_deviation(abs(mismatch_w), interval, region.name, f"bus {bus}", allowed_w)
        excess_w = np.maximum(flows.flow_w - network.flow_max_w, network.flow_min_w - flows.flow_w)
        near_w = own_tolerance_w(network.flow_min_w, network.flow_max_w, MOST_MISS_W).tolist()
        for line, name in enumerate(network.branch_labels):
            self._limit(
                interval, region.name, name, float(excess_w[line]), float(flows.shadow_price[line]), near_w[line]
            )
        agreed_prices = dict(zip(boundary, flows.boundary_price.tolist(), strict=True))
        sites = set(network.site_ids)
        for row in region.schedules[interval].schedule.rows:
            bus = offering_site(row.resource, region.resources[row.resource].bus, sites)
            if bus in agreed_prices:
                miss = abs(per_mwh(row.price) - agreed_prices[bus])
                self.prices.add_deviation(miss, interval, region.name, row.resource)
            if bus in sites:
                self._acceptance(interval, region, row, objective_eur_per_h)

    def _coupled(self, ended: EndedInterval, silent: Collection[str]) -> None:
        """Check that every region took part in the coupling, unless the scenario silenced it or cut it off.

        A silenced region is also excused in the next interval. This is because the hub waits only briefly for a region
        that was just silent, and may exclude the region again. The others are excused if the hub has then
        suspended the market for all.

        The check must know the run's faults, so it is skipped in a node's folder.
        """
        if not (self._record.events or self._record.facts):
            return
        names = self._record.hub.parameters.regions
        is_suspended = bool(silent) and ended.interval in self._record.hub.suspensions.declared
        for number, name in enumerate(names):
            is_coupled = ended.coupled and number not in ended.excluded
            problem = "it cleared its own market, and no fault of the scenario explains that; see the logs of its nodes"
            self.coupled.add_condition(is_coupled or is_suspended or name in silent, ended.interval, name, "", problem)

    def _part(self, part: Part, outcome: IntervalOutcome) -> None:
        voltages = stated_voltages(part.network, (one.schedules[outcome.interval].schedule for one in part.regions))
        problem = _problem(part, outcome, voltages, self._rules)
        optimum = _least_cost_micro_per_h(problem, part) / MICRO
        least = max(abs(optimum), _LEAST_COST_EUR_PER_H)
        cost = self._cost_eur_per_h(part, outcome)
        agreed = part.agreed_micro_per_h
        allowed = _RELATIVE + _FLOOR_EUR_PER_H / least
        if voltages is not None:
            cost += float(voltages.violation_w.sum()) / W_PER_MW * self._violation_per_mwh
            # Slopes are fractions, so no dispatch in whole watts meets a row exactly.
            allowed += ROUNDING_W / W_PER_MW * sum(map(per_mwh, np.abs(voltages.shadow_price).tolist())) / least
            if part.is_suspended:
                # The exchange is fixed at its result, so such a fraction can only break its row.
                allowed += np.count_nonzero(voltages.shadow_price) / W_PER_MW * self._violation_per_mwh / least
        if agreed is not None:
            self.optimum.add_deviation(abs(agreed / MICRO - optimum) / least, outcome.interval, "", part.name, allowed)
        self.cost.add_deviation(abs(cost - optimum) / least, outcome.interval, "", part.name, allowed)
        self._balance(part, outcome)
        miss_w = _most_miss_w(problem)
        self._limits(part, outcome, miss_w)
        self._sums(part, outcome.interval, miss_w)
        if not part.is_suspended:
            self._prices(part, outcome)
            largest_ratio = int(part.network.conversions.ratio.max(initial=0)) >> RATIO_BITS
            grain = grain_w(int(np.abs(problem.steps.withdrawal_w).sum()), largest_ratio)
            grain = min(grain + PLAN_ROUNDING_W, MOST_GRAIN_W) if problem.steps.anchors.size else grain
            grain = max(grain, min(rounding_of_steps_w(problem.steps.count), MOST_GRAIN_W))
            for region, _, row in _rows(part, outcome):
                self._acceptance(outcome.interval, region, row, optimum, grain, miss_w)
        if part.network.security is not None:
            self.lines.check_outages(outcome.interval, part.network, part.outages, _flow_w(part), miss_w)
            self.lines.add_costs(outcome.interval, problem, part.outages, _flow_w(part), optimum * MICRO)
        if part.losses is not None:
            self._losses(part, part.losses, outcome.interval)
        if part.network.feeders:
            self._voltages(part, outcome, problem.steps, voltages, miss_w)

    def _voltages(
        self, part: Part, outcome: IntervalOutcome, steps: StepTable, stated: Voltages | None, miss_w: int
    ) -> None:
        """Check the feeders, and that only rows that bind have a shadow price. Add a row for each of these."""
        interval, flow_w = outcome.interval, np.rint(_flow_w(part)).astype(np.int64)
        if stated is not None:
            injection_w = part.injection_w - part.exchange_w + (0 if part.losses is None else part.losses.bus_w)
            stated = stated.at(Operation(steps, _accepted_w(part, outcome, steps, self._lost_micro), injection_w))
            self.lines.check_set_points(interval, stated, (row for *_, row in _rows(part, outcome)))
            slack_w = stated.bounds_w()[1] - stated.values(flow_w) + stated.violation_w
            slack_w -= slack_w.clip(0, own_tolerance_w(*stated.bounds_w(), miss_w))
            slack_w = slack_w[(stated.shadow_price | stated.violation_w) != 0]
            for one, own_w in zip(stated.results(part.network, flow_w), slack_w.tolist(), strict=True):
                self.binding.add_deviation(abs(own_w), interval, "", one.name)
                numbers = (one.flow_w / W_PER_MW, one.limit_w / W_PER_MW, one.shadow_price_per_mwh)
                self.limit_rows.append(
                    (interval.start_s * 1000, one.kind, one.name, *numbers, one.overload_w / W_PER_MW)
                )
        self.lines.check_voltages(interval, part.network, stated, flow_w)

    def _losses(self, part: Part, losses: Losses, interval: Interval) -> None:
        region_of_bus, zones = self._record.study.grid.region_of_bus[part.buses], []
        for region in part.regions:
            number = self._record.hub.parameters.regions.index(region.name)
            own = np.unique(losses.zone[region_of_bus == number])
            stated = region.schedules[interval].schedule.losses
            due_exact = 0 if part.is_suspended else -dot(losses.shadow_price[own], losses.limit_w[own])
            self.lines.check_surplus(interval, region.name, due_exact, 0 if stated is None else stated.surplus)
            zones += own.tolist()
        self.lines.check_losses(interval, part.name, losses, _flow_w(part), zones)

    def _cost_eur_per_h(self, part: Part, outcome: IntervalOutcome) -> float:
        """Return the cost of the schedules, at the prices of the offers.

        If the market chose to overload a line, the cost includes the penalty for this overload.
        """
        exact = sum(cost_exact(curve, row.power_w, self._lost_micro) for _, curve, row in _rows(part, outcome))
        beyond = _excess_w(part)[outcome.shadow_price[part.branches] >= self._unkept_per_mwh]
        beyond_w = float(beyond.sum()) + (
            unkept_w(part.network, part.outages, _flow_w(part), self._rules) if part.outages else 0
        )
        beyond_w += sum(one.beyond_w for one in _sums(part) if one.shadow_price >= self._unkept_per_mwh)
        return exact / MICRO**2 + beyond_w / W_PER_MW * self._violation_per_mwh

    def _balance(self, part: Part, outcome: IntervalOutcome) -> None:
        sums = np.zeros(int(part.network.components.max()) + 1, dtype=np.int64)
        np.add.at(sums, part.network.components, part.injection_w)
        network = part.network
        least_flow_w = np.maximum(0, np.maximum(network.link_min_w, -network.link_max_w))
        starts = network.components[network.link_from]
        ends = network.components[network.link_to]
        forced_w = np.bincount(np.append(starts, ends), np.tile(least_flow_w * (starts != ends), 2), len(sums))
        for component, missing in enumerate(sums.tolist()):
            allowed_w = _TOLERANCE_W + _LEFTOVER_SHARE * forced_w[component]
            element = f"{part.name}, component {component}"
            self.balance.add_deviation(abs(missing), outcome.interval, "", element, allowed_w)

    def _limits(self, part: Part, outcome: IntervalOutcome, miss_w: int) -> None:
        """Check that every flow is within its limit, and that only full lines have a shadow price.

        A line is exempt if its shadow price reaches the penalty for overloads. Paying the penalty is then the cheapest
        option, so the market may overload the line.
        """
        shadow = outcome.shadow_price[part.branches]
        near_w = own_tolerance_w(part.network.flow_min_w, part.network.flow_max_w, miss_w).tolist()
        for branch, beyond in enumerate(_excess_w(part).tolist()):
            name, region = part.network.branch_labels[branch], self._owner(int(part.branches[branch]))
            self._limit(outcome.interval, region, name, beyond, float(shadow[branch]), near_w[branch])

    def _limit(
        self, interval: Interval, region: str, line: str, beyond_w: float, shadow_price: float, near_w: int
    ) -> None:
        if shadow_price >= self._unkept_per_mwh:
            return
        self.limits.add_deviation(max(beyond_w, 0.0), interval, region, line)
        if shadow_price >= _PRICE_EUR_PER_MWH:
            self.binding.add_deviation(max(beyond_w, -beyond_w - near_w, 0.0), interval, region, line)

    def _sums(self, part: Part, interval: Interval, miss_w: int) -> None:
        """Check the public sums of flows like the lines, and add a row for each one that binds."""
        for one in _sums(part):
            if one.shadow_price < self._unkept_per_mwh:
                excess_w = max(one.flow_w - one.limit.max_w, one.limit.min_w - one.flow_w, 0.0)
                self.limits.add_deviation(excess_w, interval, "", one.limit.label)
            if one.shadow_price >= _PRICE_EUR_PER_MWH:
                near_w = int(own_tolerance_w(one.limit.min_w, one.limit.max_w, miss_w))
                slack_w = max(one.beyond_w * (one.shadow_price < self._unkept_per_mwh), -one.beyond_w - near_w, 0.0)
                self.binding.add_deviation(slack_w, interval, "", one.limit.label)
                # A limit for the outages of an excluded region is multiplied by its weight.
                weight = one.limit.weights[0] / (1 << WEIGHT_BITS) if one.limit.kind in ("outage", ROOM) else 1.0
                flow_mw, limit_mw, excess_mw = (
                    np.array([one.flow_w, one.limit_w, max(one.beyond_w, 0)]) / weight / W_PER_MW
                )
                numbers = (flow_mw, limit_mw, one.shadow_price * weight, excess_mw)
                self.limit_rows.append((interval.start_s * 1000, one.limit.kind, one.limit.name, *numbers))

    def _owner(self, branch: int) -> str:
        study = self._record.study
        return "" if study.is_tie(branch) else self._record.regions[int(study.grid.region_of_branch[branch])].name

    def _prices(self, part: Part, outcome: IntervalOutcome) -> None:
        derived = values_at_sites(self._record.study.grid.network, outcome.derived_price)
        rounding = None
        if part.losses is not None and part.agreed_micro_per_h is not None:
            rounding = SlopeRounding(part.network, part.losses, self._record.study.grid.boundary_bus)
        for region, _, row in _rows(part, outcome):
            site = self._record.study.site(region.resources[row.resource].bus)
            miss = abs(per_mwh(row.price) - float(derived[site]))
            allowed = _PRICE_EUR_PER_MWH
            if rounding and miss > allowed:
                allowed += rounding.price_per_mwh(site)
            self.prices.add_deviation(miss, outcome.interval, region.name, row.resource, allowed)

    def _acceptance(
        self,
        interval: Interval,
        region: RegionHistory,
        row: Scheduled,
        optimum: float,
        grain: int = MOST_GRAIN_W,
        miss_w: int = MOST_MISS_W,
    ) -> None:
        """Check that, at its market price, a resource would not earn more with a different schedule.

        A member does not know the whole demand, and so allows the largest grain and tolerance.
        """
        tolerance = (RULES.gap_floor_micro_per_h + abs(optimum) * RULES.gap_parts_per_million) / MICRO
        price = per_mwh(row.price)
        allowed = tolerance + _TOLERANCE_W / W_PER_MW * abs(price)
        curve = region.offers[interval][row.resource]
        regret = regret_eur_per_h(curve, row.power_w, price, self._lost_micro)
        if regret > allowed:
            # The end of a step counts as reached within the grain, or within the step's own tolerance.
            widths_w = (width_w for width_w, _ in _segments(curve, self._lost_micro))
            near_w = [
                end_w
                for ends_w in pairwise(accumulate(widths_w, initial=min(curve.fixed_w, 0)))
                for end_w in ends_w
                if abs(end_w - row.power_w) <= grain + own_tolerance_w(*ends_w, miss_w)
            ]
            regret = min([regret, *(regret_eur_per_h(curve, end_w, price, self._lost_micro) for end_w in near_w)])
        self.acceptance.add_deviation(regret, interval, region.name, row.resource, allowed)


class _Sum(NamedTuple):
    """A public sum of flows. `limit_w` is the limit that has the shadow price, and the flow is `beyond_w` past it."""

    limit: FlowSum
    flow_w: float
    limit_w: int
    beyond_w: float
    shadow_price: float


def _sums(part: Part) -> Iterator[_Sum]:
    if not part.network.sums:
        return
    flow_of = dict(zip(part.network.branch_ids, _flow_w(part).tolist(), strict=True))
    prices = np.zeros(len(part.network.sums)) if part.sum_price is None else part.sum_price
    for one, price in zip(part.network.sums, prices.tolist(), strict=True):
        terms = zip(one.branches, one.weights, strict=True)
        flow_w = sum(flow_of.get(branch, 0.0) * weight for branch, weight in terms) / (1 << WEIGHT_BITS)
        limit_w, beyond_w = (one.min_w, one.min_w - flow_w) if price > 0 else (one.max_w, flow_w - one.max_w)
        yield _Sum(one, flow_w, limit_w, beyond_w, abs(price))


def _rows(part: Part, outcome: IntervalOutcome) -> Iterator[tuple[RegionHistory, Curve, Scheduled]]:
    for region in part.regions:
        offers = region.offers[outcome.interval]
        for row in region.schedules[outcome.interval].schedule.rows:
            yield region, offers[row.resource], row


def _segments(curve: Curve, lost_micro: int) -> list[tuple[int, int]]:
    """Return an offer's steps as (width in W, price in micro-units per MWh), cheapest first.

    The first step starts at the lowest possible injection.
    """
    found = [(step.width_w, step.price_micro_per_mwh) for step in curve.steps]
    if curve.fixed_w > 0:
        return [(curve.fixed_w, -lost_micro), *found]
    shed_w = sheddable_w(curve.fixed_w, curve.steps)
    return [*found, (shed_w, lost_micro)] if shed_w else found


def _accepted_w(part: Part, outcome: IntervalOutcome, steps: StepTable, lost_micro: int) -> IntArray:
    """Return the power that the schedules take from each step of the part's offers."""
    taken_w = Counter[tuple[str, int]]()
    for region, curve, row in _rows(part, outcome):
        left = row.power_w - curve.lowest_w
        for width, price in _segments(curve, lost_micro):
            taken_w[region.resources[row.resource].bus, price] += min(width, left)
            left -= min(width, left)
    sites, columns = part.network.site_ids, (steps.bus.tolist(), steps.price_micro_per_mwh.tolist())
    return np.array([taken_w[sites[site], price] for site, price in zip(*columns, strict=True)], dtype=np.int64)


def cost_exact(curve: Curve, power_w: int, lost_micro: int = _LOST_MICRO) -> int:
    """Return the cost of an injection according to an offer, in W * micro-units per MWh.

    The result includes the offer's fixed cost. Shedding demand or curtailing fixed injection is penalized at the value
    of lost load.
    """
    left = power_w - curve.lowest_w
    cost = curve.fixed_cost_micro_per_h * MICRO + max(curve.fixed_w, 0) * lost_micro
    for width, price in _segments(curve, lost_micro):
        taken = min(width, left)
        cost, left = cost + taken * price, left - taken
    return cost


def regret_eur_per_h(curve: Curve, power_w: int, price_eur_per_mwh: float, lost_micro: int = _LOST_MICRO) -> float:
    """Return how much more a resource could earn at this price if it chose its power freely instead of `power_w`."""
    left, regret = power_w - curve.lowest_w, 0.0
    for width, price in _segments(curve, lost_micro):
        taken = min(width, left)
        left -= taken
        margin = price_eur_per_mwh - price / MICRO
        regret += margin * (width - taken) / W_PER_MW if margin > 0 else -margin * taken / W_PER_MW
    return regret


def _coupled_part(record: RunRecord, ended: EndedInterval, outcome: IntervalOutcome) -> Iterator[Part]:
    together = [number for number in range(len(record.regions)) if number not in outcome.alone]
    if together:
        yield _coupled(record, ended, outcome, together)


def _parts_alone(record: RunRecord, _ended: EndedInterval, outcome: IntervalOutcome) -> Iterator[Part]:
    for number, boundary_w in outcome.alone.items():
        own, region = record.study.grid.regions[number], record.regions[number]
        signed = region.schedules[outcome.interval]
        if not signed.has_dispatch:
            continue
        delivered_w = np.zeros(own.network.bus_count, dtype=np.int64)
        delivered_w[own.boundary] = boundary_w
        losses = outcome.losses_alone.get(number)
        yield Part(
            name=f"region {region.name} alone",
            network=own.network,
            buses=own.buses,
            branches=own.branches,
            regions=(region,),
            injection_w=_injected(record, outcome, [region])[own.buses]
            - delivered_w
            - (0 if losses is None else losses.bus_w),
            exchange_w=-delivered_w,
            agreed_micro_per_h=None,
            outages=outcome.outages.on_lines(own.branches),
            losses=losses,
            sum_price=outcome.sum_price.get(number),
            is_suspended=signed.suspension is not None,
        )


def _coupled(record: RunRecord, ended: EndedInterval, outcome: IntervalOutcome, together: list[int]) -> Part:
    grid = record.study.grid
    network = grid.network.with_stated_losses(outcome.lost_w).with_shares(outcome.shares)
    regions = tuple(record.regions[number] for number in together)
    alone = list(outcome.alone)
    foreign: BoolArray = np.isin(grid.region_of_branch, alone)
    foreign[grid.branches_of(ended.unwatched_ties)] = True
    ends = grid.region_of_bus[network.link_from], grid.region_of_bus[network.link_to]
    blocked: BoolArray = np.isin(ends[0], alone) | np.isin(ends[1], alone)
    blocked |= grid.interconnection.links_named(ended.ties_out)
    if ended.agreement is not None:
        blocked[ended.agreement.outcome.closed_links] = True
    seen = replace(
        network,
        flow_min_w=np.where(foreign, -UNLIMITED_W, network.flow_min_w),
        flow_max_w=np.where(foreign, UNLIMITED_W, network.flow_max_w),
        shift_flow_w=np.where(foreign, 0, network.shift_flow_w),
        link_min_w=np.where(blocked, 0, network.link_min_w),
        link_max_w=np.where(blocked, 0, network.link_max_w),
        feeders=tuple(one for number in together for one in grid.regions[number].network.feeders),
    )
    if (security := network.security) is not None:
        low_w, high_w = (
            np.where(foreign, -UNLIMITED_W, security.flow_min_w),
            np.where(foreign, UNLIMITED_W, security.flow_max_w),
        )
        joints = tuple(one for one in network.joint_outages if not foreign[one.places(network.branch_ids)].any())
        seen = replace(seen, security=Security(security.can_fail & ~foreign, low_w, high_w), joint_outages=joints)
    outages = outcome.outages[~foreign[outcome.outages.line]]
    sum_price = outcome.sum_price.get(None)
    # The grid of these checks lacks the outages of an excluded region, so their limits count as plain sums of flows.
    kept = outages[outages.is_kept]
    if len(kept) and sum_price is not None:
        seen = replace(seen, sums=(*seen.sums, *_as_sums(kept, network)))
        sum_price = np.append(sum_price, [*map(per_mwh, kept.shadow_price.tolist())])
    agreement, opened = ended.agreement, grid.branches_of(ended.ties_out)
    link_w, held = np.zeros(len(network.link_ids), dtype=np.int64), np.zeros(network.bus_count, dtype=np.int64)
    if agreement is not None:
        link_w = agreement.outcome.link_w
        for number in alone:
            own = grid.regions[number]
            held[own.buses[own.boundary]] = agreement.held_w.get(number, 0)
    injection = _injected(record, outcome, regions) + held
    np.subtract.at(injection, network.link_from, link_w)
    np.add.at(injection, network.link_to, link_w)
    closed = np.delete(np.arange(network.branch_count), opened)
    return Part(
        name="coupled regions",
        network=with_opened(seen, opened),
        buses=np.arange(network.bus_count),
        branches=closed,
        regions=regions,
        injection_w=injection if outcome.losses is None else injection - outcome.losses.bus_w,
        exchange_w=held,
        agreed_micro_per_h=None if agreement is None else agreement.agreed.objective_micro_per_h,
        outages=outages[~outages.is_kept].on_lines(closed),
        losses=None if outcome.losses is None else outcome.losses.on_lines(closed),
        sum_price=sum_price,
    )


def _as_sums(limits: OutageLimits, network: DcNetwork) -> Iterator[FlowSum]:
    rows, lines, weights = limits.terms
    low_w, high_w = limits.bounds_w(network)
    for row in range(len(limits)):
        counts = (rows == row) & (weights != 0)
        branches = tuple(network.branch_ids[line] for line in lines[counts].tolist())
        terms = branches, tuple(weights[counts].tolist())
        yield FlowSum(*limits.name(row, network), *terms, low_w.item(row), high_w.item(row))


def _injected(
    record: RunRecord, outcome: IntervalOutcome, regions: tuple[RegionHistory, ...] | list[RegionHistory]
) -> IntArray:
    return record.study.injected_w(regions, [region.schedules[outcome.interval] for region in regions])


def _excess_w(part: Part) -> FloatArray:
    """Return how far each flow exceeds its limit (negative if it does not), using a DC power flow of the schedules."""
    flow_w = _flow_w(part)
    return np.asarray(np.maximum(flow_w - part.network.flow_max_w, part.network.flow_min_w - flow_w))


def _flow_w(part: Part) -> FloatArray:
    network = part.network
    angle = PowerTransferFactors(network).angles_rad(part.injection_w.astype(np.float64))
    drop = angle[network.from_bus] - angle[network.to_bus]
    return np.asarray(network.susceptance_w_per_rad * drop + network.shift_flow_w)


def _problem(part: Part, outcome: IntervalOutcome, voltages: Voltages | None, rules: MarketRules) -> Problem:
    """Return the central problem. It has the agreed rows and directions, but finds its own limits after outages."""
    position = {bus: place for place, bus in enumerate(part.network.site_ids)}
    steps = tabulate(_book(part, outcome, position), rules).steps
    withdrawal_w = steps.withdrawal_w.copy()
    withdrawal_w[: part.network.bus_count] -= part.exchange_w
    steps = replace(steps, withdrawal_w=withdrawal_w)
    rules = replace(rules, directs_links=False)
    return Problem(part.network, steps, rules, part.losses, () if voltages is None else (voltages,))


def _most_miss_w(problem: Problem) -> int:
    """Return the widest tolerance that a bound can have had in the pricing run."""
    steps = problem.steps
    balances = int(problem.network.components.max()) + 1
    # No market trades more than all its steps.
    rounding_w = misplaced_w(exact_sum(steps.width_w), steps.count, balances, has_anchors=False)
    return MOST_MISS_W if steps.anchors.size else min(rounding_w, MOST_MISS_W)


def _least_cost_micro_per_h(problem: Problem, part: Part) -> float:
    """Return the central optimum. An import in whole watts may be a fraction more than converters can take."""
    try:
        return central_objective(problem)
    except InfeasibleError:
        buses = np.flatnonzero(part.exchange_w > 0)
    steps = problem.steps
    spare_w = np.full(len(buses), RULES.tolerance_w)
    steps = replace(
        steps,
        bus=np.append(steps.bus, buses),
        width_w=np.append(steps.width_w, spare_w),
        price_micro_per_mwh=np.append(steps.price_micro_per_mwh, np.zeros_like(buses)),
        kind=np.append(steps.kind, np.full(len(buses), StepKind.OFFER)),
        withdrawal_w=steps.withdrawal_w + sums_by(buses, spare_w, len(steps.withdrawal_w)),
        loads=None,
    )
    return central_objective(replace(problem, steps=steps))


def _book(part: Part, outcome: IntervalOutcome, position: Mapping[str, int]) -> OfferBook:
    """Return all offers on the chains of the regions."""
    offers = [
        curve.offer(f"{name}/{region.name}", region.resources[name].bus)
        for region in part.regions
        for name, curve in region.sorted_offers(outcome.interval).items()
    ]
    names = tuple(offer.id.partition("/")[0] for offer in offers)
    return replace(build_book(offers, {}, position, RULES), offer_ids=names)

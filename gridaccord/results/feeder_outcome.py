"""The prices and flows inside a feeder that bids in its parent, from the folder of the feeder's chain alone.

A schedule has neither the shadow prices of lines, nor the LMPs of buses without a resource. Both are those of the
feeder's best response to its parent's price, under the rows for losses and voltages that the schedule states.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import parent_of
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.dispatch import Offered, offered
from coordinator.interval.validator.feeder_duty import feeder_rules
from coordinator.market.clearing import Clearing, Problem, first_limits, loss_and_voltage_prices
from coordinator.market.errors import SolverError
from coordinator.market.feeders.bid import Division, without_idle_outages
from coordinator.market.feeders.points import PointsFeeder
from coordinator.market.feeders.program import exporting
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, from_fixed, to_fixed
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, MarketRules, StepKind
from coordinator.market.voltages import Voltages
from gridaccord.results.interval_outcome import RULES, losses_as_stated, stated_voltages
from gridaccord.results.region_history import RegionHistory, ScheduleSet
from gridaccord.results.run_grid import FeederGrid
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors

_FIXED = float(MICRO << PRICE_BITS)


class Divided(NamedTuple):
    """A feeder's schedule as a clearing. `network` also has the outages that would split the feeder."""

    interval: Interval
    network: DcNetwork
    offers: Offered
    problem: Problem
    division: Division


@dataclass(frozen=True, slots=True)
class FeederOutcome:
    """An interval on a feeder's own network, whose bus 0 is the head. The fields are as in `IntervalOutcome`.

    `loss_price` and `voltage_price` are 0 at the head. `other_shadow_price` is the highest of the other limits.
    """

    network: DcNetwork
    price: FloatArray
    injection_w: IntArray
    flow_w: FloatArray
    shadow_price: FloatArray
    loss_price: FloatArray
    voltage_price: FloatArray
    other_shadow_price: float

    @staticmethod
    def of(divided: Divided) -> FeederOutcome:
        network = divided.network
        clearing = divided.division.clearing
        loss_price, voltage_price = loss_and_voltage_prices(network, clearing.limits)
        others = (np.abs(rows.shadow_price).max(initial=0) for rows in (clearing.outages, *clearing.others))
        return FeederOutcome(
            network=network,
            price=clearing.price / _FIXED,
            injection_w=divided.problem.injection_w(clearing.accepted_w, clearing.link_w),
            flow_w=network.flow_w(from_fixed(clearing.angle, ANGLE_BITS)),
            shadow_price=np.abs(clearing.shadow_price) / _FIXED,
            loss_price=loss_price,
            voltage_price=voltage_price,
            other_shadow_price=max(others) / _FIXED,
        )


@dataclass(frozen=True, slots=True)
class FeederRecord:
    """The history of a feeder that bids in the region `parent`. `network` is that of genesis."""

    history: RegionHistory
    parent: str
    network: DcNetwork
    outcomes: Mapping[Interval, FeederOutcome]
    has_versions: bool
    """True if its grid or the sites of its loads may differ from genesis."""

    @property
    def name(self) -> str:
        return self.history.name

    @staticmethod
    def of(history: RegionHistory, grid: FeederGrid, divisions: Iterable[Divided]) -> FeederRecord:
        outcomes = {divided.interval: FeederOutcome.of(divided) for divided in divisions}
        has_versions = grid.versions is not None
        return FeederRecord(history, history.feeder_gaps.parent, grid.first.network, outcomes, has_versions)


def divisions_of(history: RegionHistory, grid: FeederGrid) -> Iterator[Divided]:
    """Yield each schedule of a feeder, unless its stated rows allow no dispatch at all. Raises RunError."""
    here = RegionIntervals.of(history.view)
    parent = parent_of(here)
    assert parent is not None, "a feeder has a parent"
    rules = parent.penalties.applied_to(RULES)
    for interval in sorted(history.schedules):
        try:
            yield _divided(history, interval, grid.network_in(interval), feeder_rules(rules, here, interval))
        except SolverError:
            continue  # The verification reports a schedule without an outcome.


def _divided(history: RegionHistory, interval: Interval, whole: DcNetwork, rules: MarketRules) -> Divided:
    signed = history.schedules[interval]
    stated = signed.schedule.division
    assert stated is not None, "a feeder's chain takes no schedule without a division"
    whole = whole.with_stated_losses(history.losses_at_heads(interval))
    network = without_idle_outages(whole)
    offers = offered(history.sorted_offers(interval), history.resources, network, rules)
    problem = Problem(network, offers.table.steps, rules)
    at_export = exporting(problem, 0, stated.export_w)
    no_links = np.zeros(0, dtype=np.int64)
    accepted_w = _accepted_w(offers, signed)

    voltages = stated_voltages(network, [signed.schedule])
    voltages = voltages and voltages.at(at_export.operation(accepted_w, no_links))
    first = Losses.first(network)
    losses = first and losses_as_stated(first, signed, history.name).beside([voltages])
    injection_w = at_export.injection_w(accepted_w, no_links) - (losses.bus_w if losses else 0)
    transfer = PowerTransferFactors(network)
    angle = to_fixed(transfer.angles_rad(injection_w.astype(np.float64)), ANGLE_BITS)
    nothing = np.zeros(network.branch_count, dtype=np.int64)
    clearing = Clearing(accepted_w, angle, np.full(network.bus_count, stated.price), nothing, no_links, nothing)
    # In most intervals, no limit binds and the parent's price holds everywhere. This needs no program.
    if (
        first_limits(network)
        or network.components.any()
        or {row.price for row in signed.schedule.rows} - {stated.price}
    ):
        clearing = _priced(problem, replace(clearing, losses=losses), voltages, transfer)
    return Divided(interval, whole, offers, problem, Division(clearing, stated.export_w, stated.gap_micro_per_h))


def _accepted_w(offers: Offered, signed: ScheduleSet) -> IntArray:
    """Return the power that the schedules take from each step. Each resource begins with its own cheapest step.

    Power beyond an offer is left out, so that it upsets the balance.
    """
    book = offers.table.book
    steps = offers.table.steps
    power_w = {row.resource: row.power_w for row in signed.schedule.rows}
    left_w = np.array([power_w[name] for name in book.offer_ids], dtype=np.int64) - np.minimum(offers.fixed_w, 0)
    places = zip(steps.kind.tolist(), steps.bus.tolist(), strict=True)
    last_resort = {place: step for step, place in enumerate(places) if place[0] != StepKind.OFFER}
    accepted_w = np.zeros(steps.count, dtype=np.int64)

    def take(offer: int, width_w: int, step: int) -> None:
        taken_w = max(0, min(width_w, left_w.item(offer)))
        accepted_w[step] += taken_w
        left_w[offer] -= taken_w

    for offer in np.flatnonzero(offers.fixed_w > 0).tolist():
        take(offer, offers.fixed_w.item(offer), last_resort[StepKind.CURTAILABLE, offers.bus.item(offer)])
    for row, step in enumerate(offers.table.step_of_row.tolist()):
        take(book.offer.item(row), book.width_w.item(row), step)
    for offer in np.flatnonzero(offers.sheddable_w).tolist():
        take(offer, offers.sheddable_w.item(offer), last_resort[StepKind.SHED, offers.bus.item(offer)])
    return accepted_w


def _priced(
    problem: Problem, dispatch: Clearing, voltages: Voltages | None, transfer: PowerTransferFactors
) -> Clearing:
    """Return a dispatch with the prices of the best response to the price at its head. Raises SolverError."""
    network = problem.network
    rules = problem.rules
    head_price = dispatch.price.item(0)
    feeder = PointsFeeder(network, 0, problem.steps, rules)
    best = feeder.best_response(head_price, dispatch.losses, (voltages,) if voltages else ())
    flow_w = dispatch.flow_w(network)
    penalty = round(rules.line_violation_micro_per_mwh * (1 - 1e-6)) << PRICE_BITS

    def violation_w(value_w: IntArray, bounds_w: tuple[IntArray, IntArray], shadow_price: IntArray) -> IntArray:
        """A limit may be exceeded only if paying its penalty is the cheapest option."""
        beyond_w = np.maximum(value_w - bounds_w[1], bounds_w[0] - value_w)
        return np.asarray(beyond_w.clip(0) * (np.abs(shadow_price) >= penalty))

    def solved(rows: Limits) -> Limits:
        if voltages and isinstance(rows, Voltages):
            return voltages.with_found_slopes().solved(rows.shadow_price, voltages.violation_w)
        beyond_w = violation_w(rows.values(flow_w), rows.bounds_w(network), rows.shadow_price)
        return rows.solved(rows.shadow_price, beyond_w)

    shadow_price = to_fixed(best.shadow_price, PRICE_BITS)
    outages = best.outages
    if outages:
        beyond_w = violation_w(outages.values(flow_w), outages.bounds_w(network), outages.shadow_price)
        outages = outages.solved(outages.shadow_price, beyond_w)
    losses = dispatch.losses
    clearing = replace(
        dispatch,
        shadow_price=shadow_price,
        violation_w=violation_w(flow_w, (network.flow_min_w, network.flow_max_w), shadow_price),
        outages=outages,
        losses=losses and best.losses and losses.solved(best.losses.shadow_price, best.losses.violation_w),
        others=tuple(map(solved, best.others)),
    )
    line_price = best.shadow_price + from_fixed(clearing.added_price(), PRICE_BITS)
    price = to_fixed(transfer.congestion_prices(line_price) + best.energy_price[network.components], PRICE_BITS)
    return replace(clearing, price=price + (head_price - price[0]) * (network.components == network.components[0]))

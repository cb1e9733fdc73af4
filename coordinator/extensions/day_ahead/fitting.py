"""Fits the offers of an interval to the plan, once they are final and before the market clears them.

An owner keeps its own prices, but only for the power within the unit's band. If its offer is missing or lies outside
the band, the unit offers the band at its registered costs. A store may offer any power within its limits, and
otherwise offers its planned power.

A plan with day-ahead prices changes only the prices of awarded reserve (`reserve`).
Its positions bind by what it costs to deviate from them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from coordinator.extensions.day_ahead.books import FITTED_EVENT, FITTED_KEY, DayAhead, DayPlan, PlanRules
from coordinator.extensions.day_ahead.calls import note_standby
from coordinator.extensions.day_ahead.feeder_days import report_failures
from coordinator.extensions.day_ahead.pooling import contribute_at_gate_before_v10
from coordinator.extensions.day_ahead.reserve import hold_reserve
from coordinator.extensions.day_ahead.settling import note_refunds, note_sold_power, state_reserve
from coordinator.extensions.day_ahead.shares import note_shares
from coordinator.interval.chain.region import OwnOffer, RegionIntervals, are_offers_final
from coordinator.interval.chain.region.books import OFFER_KEY
from coordinator.interval.chain.region.connections import resource_at_gate
from coordinator.interval.chain.region.offers import put_in_place
from coordinator.interval.chain.region.silence import make_standing_offers, withdraw_standing_offers
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.signed import read_statement
from coordinator.interval.statements.topics import Interval, Step
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from coordinator.scheduling.bands import Band, bands, within
from coordinator.scheduling.model import Output
from coordinator.scheduling.storage import power_range_w


def _plan_to_fit(context: Context) -> DayPlan | None:
    """Return the plan of the interval whose gate closed last, unless its offers are fitted already."""
    gate = RegionIntervals(context).gate
    if gate is None or context.records.find(FITTED_KEY, Interval) == gate:
        return None
    return DayAhead(context.records).plan_at(gate.start_s)


def fit_offers(context: Context) -> None:
    """Replace the offers that do not follow the plan, and report the new offers in events."""
    region, planned = RegionIntervals(context), _plan_to_fit(context)
    gate = region.gate
    if planned is None or gate is None or not are_offers_final(context.view, gate):
        return
    context.records.put(FITTED_KEY, gate.encode())
    given = region.own_offers(gate)
    held = hold_reserve(DayAhead(context.records), planned, gate, given)
    note_standby(DayAhead(context.records), planned, gate, given if region.is_suspended(gate) else {**given, **held})
    report_failures(context, planned, gate, given)
    note_refunds(region, planned, gate)
    state_reserve(region, planned, gate)
    note_sold_power(region, planned, gate)
    note_shares(context, planned, gate)
    contribute_at_gate_before_v10(region, planned, gate)
    if region.is_suspended(gate):
        return
    offers = _with_owners(region, gate, held) if planned.priced else _within_plan(context, planned, gate, given)
    put_in_place(
        region, gate, [(name, offer) for name, offer in offers if offer.curve != given.get(name)], FITTED_EVENT
    )
    make_standing_offers(context)
    withdraw_standing_offers(region, gate, planned.names)


def _with_owners(
    region: RegionIntervals, gate: Interval, curves: Mapping[str, Curve]
) -> Iterator[tuple[str, OwnOffer]]:
    for name, curve in curves.items():
        if offer := region.records.find(OFFER_KEY + gate.encode() + name.encode(), OwnOffer):
            yield name, replace(offer, curve=curve)


def _within_plan(
    context: Context, planned: DayPlan, gate: Interval, given: Mapping[str, Curve]
) -> Iterator[tuple[str, OwnOffer]]:
    """Yield the offers of the units and stores in a plan without prices."""
    region = RegionIntervals(context)
    number = planned.intervals.index(gate)
    rules = DayAhead(context.records).rules(planned.day)
    store_limits = _store_limits(planned, rules, number)
    for name, output in _planned_offers(planned, number):
        resource, released = resource_at_gate(region, gate, name), DayAhead(context.records).released(planned.day, name)
        if resource is None or (released is not None and released <= gate):
            continue
        # The connection may have shrunk since the plan was made.
        band = Band(max(output.min_w, resource.lowest_w), min(output.max_w, resource.highest_w))
        curve = _store_offer(given.get(name), store_limits.get(name))
        if curve is None and band.low_w > band.high_w:
            continue
        curve = curve or _fitted(given.get(name), band) or Curve.of(within(output, band).offer(name, ""))
        if band.low_w == band.high_w and name in given:
            curve = _with_anchor(curve, given[name], rules)
        yield name, OwnOffer(resource.owner, curve)


def _store_limits(planned: DayPlan, rules: PlanRules, number: int) -> dict[str, Band]:
    """Return the power that each store may offer in an interval."""
    if not rules.has(Rule.PLANNED_STORES_BID):
        return {}
    return {store.name: Band(*power_range_w(store, number)) for store in planned.assets.stores}


def _with_anchor(held: Curve, offered: Curve, rules: PlanRules) -> Curve:
    """Keep the anchor of a unit whose ramps leave it a single power. It brings their cost into the price."""
    return held.anchored_at(offered.anchor_micro_per_mwh) if rules.has(Rule.HELD_ANCHORS) else held


def _planned_offers(planned: DayPlan, number: int) -> Iterator[tuple[str, Output]]:
    for unit, own in zip(planned.assets.units, planned.plan.units, strict=True):
        output = unit.output(number) if own.on[number] else None
        yield unit.name, within(output, bands(unit, own)[number]) if output else Output(0)
    for store, power_w in zip(planned.assets.stores, planned.plan.stores, strict=True):
        yield store.name, Output(power_w[number])


def _fitted(curve: Curve | None, band: Band) -> Curve | None:
    """Return the part of an offer that lies in a band, or None if it has none, or the band leaves no choice."""
    if curve is None or band.low_w == band.high_w:
        return None
    output = Output.of(curve.offer("", ""))
    shared = Band(max(band.low_w, output.min_w), min(band.high_w, output.max_w))
    if shared.low_w > shared.high_w or output.min_w < 0:
        return None
    return Curve.of(within(output, shared).offer("", ""))


def _store_offer(curve: Curve | None, limits: Band | None) -> Curve | None:
    """Return the part of a store's offer that lies within its limits, or None if it has none."""
    if curve is None or limits is None:
        return None
    shared = Band(max(limits.low_w, curve.fixed_w), min(limits.high_w, curve.highest_w))
    if shared == (curve.fixed_w, curve.highest_w):
        return curve
    if shared.low_w > shared.high_w:
        return None
    return Curve.of(Output(shared.low_w, within(Output.of(curve.offer("", "")), shared).steps).offer("", ""))


def guard_schedule(context: Context, content: bytes) -> None:
    """Refuse a schedule of offers that have not been fitted to the plan."""
    if _plan_to_fit(context) is not None and read_statement(content, context.block.version).topic.step is Step.SCHEDULE:
        raise Rejected("not_fitted", "the offers are fitted to the plan at the end of the block; schedule them later")

"""Dispatch and prices of a region whose market is suspended.

Neighbours plan with the fallback exchange, so the region keeps it as far as its own offers allow. The tie-lines take
the rest, before any demand is shed or any fixed injection is curtailed. All energy then has the suspension price.
An electric island, and any part of the grid that is short, keeps the prices of its own market.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve, Schedule, Scheduled
from coordinator.interval.statements.suspension import BoundaryExport, SilentPower, Suspension
from coordinator.interval.validator.dispatch import offered, priced, scheduled, scheduled_losses, scheduled_voltages
from coordinator.interval.validator.feeder_ties import with_feeder_ties, without_feeder_ties
from coordinator.market.direct.alone import ClearedAlone, clear_alone
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules, Step, StepKind, sheddable_w
from coordinator.market.sites import price_at_sites
from topology.arrays import BoolArray, IntArray
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY, INSIDE
from topology.regions import RegionGrid

_LAST_RESORT_MICRO_PER_MWH = 10_000
"""In the dispatch, the tie-lines are this much less attractive than the region's own offers."""
_HEADROOM = 16
"""Even with losses and converters, a region needs less than this multiple of its offered power from tie-lines."""


@dataclass(frozen=True, slots=True)
class SuspendedDispatch:
    """`rows` still have the prices of the region's own market. `is_suspended` marks the buses that lose these.

    The clearing in `cleared` is on the region's own network. Its problem may also have the tie-lines of feeders.
    """

    cleared: ClearedAlone
    rows: tuple[Scheduled, ...]
    exports: tuple[BoundaryExport, ...]
    is_suspended: BoolArray


def suspended_dispatch(
    grid: RegionGrid,
    rules: MarketRules,
    offers: Mapping[str, Curve],
    resources: Mapping[str, Resource],
    terms: Suspension,
) -> SuspendedDispatch:
    """Clear a region's offers with its tie-lines as the last resort. Raises the errors of `clear_alone`."""
    network = grid.network
    rules = _rules_of(terms, offers, rules)
    tied = grid.boundary[[export.is_tied for export in terms.exports]]
    extended, outer_bus = with_feeder_ties(network, {network.bus_ids[bus] for bus in tied if terms.has_feeder_ties})
    curves = dict(offers)
    sites = dict(resources)
    rooms = terms.exports
    if terms.avoids_transit and network.resistance is not None and len(tied) > 1:
        # Linear losses promise a saving for any flow against the last one, even from one tie-line to another.
        # True losses only use up a surplus, so no bus needs to export more than it would without losses.
        lossless = replace(grid, network=replace(network, resistance=None))
        needed = suspended_dispatch(lossless, rules, offers, resources, terms).exports
        rooms = tuple(replace(export, highest_w=export.scheduled_w) for export in needed)
    for bus, export in zip(grid.boundary.tolist(), rooms, strict=True):
        name = f"\0{bus}"  # No resource can have this name.
        curves[name] = _tie_offer(export, offers, terms.prices_micro_per_mwh[network.carriers[bus]], rules)
        sites[name] = Resource(outer_bus.get(network.bus_ids[bus], network.bus_ids[bus]), "")
    book = offered(curves, sites, extended, rules)
    withdrawn_w = np.array([export.fallback_w for export in terms.exports], dtype=np.int64)
    withdrawn_w += np.array(terms.border_losses_w or 0, dtype=np.int64)
    cleared = clear_alone(replace(grid, network=extended), book.table.steps, rules, withdrawn_w)
    rows = scheduled(book, cleared.clearing)
    exports = tuple(
        replace(export, scheduled_w=export.fallback_w - row.power_w)
        for export, row in zip(terms.exports, rows[len(offers) :], strict=True)
    )
    short = _short_buses(cleared, terms.silent)
    is_suspended = np.isin(network.components, np.setdiff1d(network.components[tied], extended.components[short]))
    if terms.prices_all_carriers and tied.size and is_suspended[tied].all():
        # Their own LMPs follow from those that the suspension replaces, so a converter would keep the difference.
        is_other = ~np.isin(network.carriers, (ELECTRICITY, INSIDE))
        is_suspended |= is_other & ~np.isin(network.components, extended.components[short])
    cleared = replace(cleared, clearing=without_feeder_ties(cleared.clearing, extended, network))
    return SuspendedDispatch(cleared, rows[: len(offers)], exports, is_suspended)


def _rules_of(terms: Suspension, offers: Mapping[str, Curve], rules: MarketRules) -> MarketRules:
    """Return the rules by which a suspended market chooses its prices. They follow from its stored terms and offers.

    Only schedules from before protocol version 7 lack `prices_all_carriers`, and those also lack the grain.
    The suspension prices replace those of the offers, so the bounds need no further tolerance.
    """
    has_anchors = any(curve.anchor_micro_per_mwh is not None for curve in offers.values())
    return replace(rules, ignores_rounding=terms.prices_all_carriers, has_anchors=has_anchors, most_miss_w=0)


def _short_buses(cleared: ClearedAlone, silent: SilentPower) -> IntArray:
    """Return the buses with shed demand or curtailed fixed injection, unless missing offers explain these."""
    problem = cleared.problem
    steps = problem.steps
    shed_w = np.where(steps.kind == StepKind.SHED, cleared.clearing.accepted_w, 0)
    curtailed_w = np.where(steps.kind == StepKind.CURTAILABLE, steps.width_w - cleared.clearing.accepted_w, 0)
    if silent.explains(int(shed_w.sum()), int(curtailed_w.sum())):
        return steps.bus[:0]
    return steps.bus[(shed_w + curtailed_w > problem.rules.tolerance_w) & (steps.bus < problem.network.bus_count)]


def _tie_offer(export: BoundaryExport, offers: Mapping[str, Curve], price: int, rules: MarketRules) -> Curve:
    """Return the offer of a bus's tie-lines to deviate from the fallback exchange."""
    steps = [span for curve in offers.values() for span in _spans(curve)]
    cheapest = min([price, *(step_price for _, _, step_price in steps)])
    dearest = max([price, *(step_price for _, until_w, step_price in steps if until_w > 0)])
    # Lines without a limit would dwarf the offers, and spoil the solver's precision.
    enough_w = _HEADROOM * (abs(export.fallback_w) + sum(curve.highest_w - curve.lowest_w for curve in offers.values()))
    more_w = max(0, min(export.highest_w - export.fallback_w, enough_w))
    less_w = max(0, min(export.fallback_w - export.lowest_w, enough_w))
    buying = Step(more_w, max(cheapest - _LAST_RESORT_MICRO_PER_MWH, rules.price_floor_micro_per_mwh))
    selling = Step(less_w, min(dearest + _LAST_RESORT_MICRO_PER_MWH, rules.price_cap_micro_per_mwh))
    return Curve(-more_w, tuple(step for step in (buying, selling) if step.width_w))


def _spans(curve: Curve) -> Iterator[tuple[int, int, int]]:
    """Yield each step of an offer as the powers at which it begins and ends, and its price."""
    from_w = curve.fixed_w
    for step in curve.anchored_at(None).steps:
        yield from_w, from_w + step.width_w, step.price_micro_per_mwh
        from_w += step.width_w


def bus_prices(network: DcNetwork, terms: Suspension) -> IntArray:
    """Return the suspension price at each bus, in 2**-20 micro-units per MWh."""
    prices = terms.prices_micro_per_mwh
    return np.array([prices[carrier] << PRICE_BITS for carrier in network.carriers], dtype=np.int64)


def schedule_without_offers(network: DcNetwork, resources: Mapping[str, Resource], terms: Suspension) -> Schedule:
    """Return a schedule that only gives these resources the suspension price."""
    prices = dict(zip(network.site_ids, price_at_sites(network, bus_prices(network, terms)).tolist(), strict=True))
    rows = (Scheduled(name, 0, prices[resource.bus]) for name, resource in resources.items() if resource.bus in prices)
    return Schedule(0, (), tuple(rows), suspension=terms)


def suspended_schedule(
    grid: RegionGrid,
    rules: MarketRules,
    offers: Mapping[str, Curve],
    resources: Mapping[str, Resource],
    unoffered: Sequence[str],
    terms: Suspension,
    duration_s: int,
) -> Schedule:
    """Return the schedule of a region with offers. Raises the errors of `clear_alone`."""
    network = grid.network
    dispatch = suspended_dispatch(grid, rules, offers, resources, terms)
    clearing = dispatch.cleared.clearing
    clearing = replace(clearing, price=np.where(dispatch.is_suspended, bus_prices(network, terms), clearing.price))
    prices = {row.resource: row.price for row in priced(resources, network, clearing)}
    repriced = [replace(row, price=prices.get(row.resource, row.price)) for row in dispatch.rows]
    rows = _compensated(repriced, offers)
    losses = scheduled_losses(clearing, duration_s)
    if not dispatch.is_suspended[grid.boundary[[export.is_tied for export in dispatch.exports]]].all():
        terms = replace(terms, has_own_compensation=False)  # The imports of a short region have its price of scarcity.
    return Schedule(
        0,
        rows,
        priced({name: resources[name] for name in unoffered}, network, clearing),
        losses and replace(losses, surplus=0),
        voltages=scheduled_voltages(clearing),
        suspension=replace(terms, exports=dispatch.exports),
    )


def _compensated(rows: Sequence[Scheduled], offers: Mapping[str, Curve]) -> tuple[Scheduled, ...]:
    """Return the rows with prices at which nobody loses by following its schedule.

    Demand without a price limit pays for this. Its price rises by at most the largest compensation per MWh.
    Flexible demand pays the rest, within the same limit and its own bids.
    """
    losses = [_loss(offers[row.resource], row) for row in rows]
    firm_w = [
        min(max(0, -row.power_w), sheddable_w(offers[row.resource].fixed_w, offers[row.resource].steps)) for row in rows
    ]
    largest = max((loss // abs(row.power_w) for row, loss in zip(rows, losses, strict=True) if loss), default=0)
    markup = min(largest, sum(losses) // max(1, sum(firm_w)))
    charges = [markup * demand_w for demand_w in firm_w]
    bearable = [_bearable_charge(offers[row.resource], row, largest) for row in rows]
    all_bearable = sum(bearable)
    rest = min(sum(losses) - sum(charges), all_bearable)
    charges = [charge + rest * most // max(1, all_bearable) for charge, most in zip(charges, bearable, strict=True)]
    return tuple(
        replace(row, price=row.price + (loss - charge) // row.power_w) if row.power_w else row
        for row, loss, charge in zip(rows, losses, charges, strict=True)
    )


def _bearable_charge(curve: Curve, row: Scheduled, largest_markup: int) -> int:
    """Return the most that a resource's accepted bids can pay beyond its price, as power times price."""
    charge = 0
    for from_w, until_w, price_micro_per_mwh in _spans(curve):
        bought_w = max(0, min(until_w, 0) - max(from_w, row.power_w))
        surplus = max(0, (price_micro_per_mwh << PRICE_BITS) - row.price)
        charge += bought_w * min(surplus, largest_markup)
    return charge


def _loss(curve: Curve, row: Scheduled) -> int:
    """Return the loss on the steps that a resource sells below its offer or buys above it, as power times price."""
    loss = 0
    for from_w, until_w, price_micro_per_mwh in _spans(curve):
        excess = (price_micro_per_mwh << PRICE_BITS) - row.price
        sold_w = max(0, min(until_w, row.power_w) - max(from_w, 0))
        bought_w = max(0, min(until_w, 0) - max(from_w, row.power_w))
        loss += max(0, excess * (sold_w - bought_w))
    return loss

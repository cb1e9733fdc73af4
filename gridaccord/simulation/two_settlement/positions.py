"""What resources offer a day ahead, and the positions that they take into real time."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from actors.fleet.bidders import ANCHOR_W, SLACK_MICRO_PER_MWH
from actors.fleet.plan import PlannedPrice, Position
from actors.fleet.production import costs_per_h
from actors.fleet.roles import Identity
from actors.fleet.store_offers import HELD_MICRO_PER_MWH
from coordinator.interval.statements.schedules import Curve
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules
from coordinator.scheduling.bands import Band, slack_w
from coordinator.scheduling.costs import day_cost_micro, store_costs_micro_per_h
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR, Output, Unit
from coordinator.scheduling.pricing.awards import awards_in
from coordinator.scheduling.pricing.result import Priced
from coordinator.scheduling.pricing.settlement import payments
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.schedules.actual import RAMP_TOLERANCE_W, ramp_tolerance_w
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.horizon import networks_of

_SAME_MICRO_PER_MWH = 2 * HELD_MICRO_PER_MWH


def divided_positions_w(
    market: ScenarioMarket, day: PlannedDay, periods: range, known: Sequence[MarketInterval]
) -> list[dict[str, int]]:
    """Return how the bidding feeders would divide their positions in each period, with the `known` outages."""
    if not market.upper.feeders:
        return []
    heads = market.upper.heads
    sold = [position for priced in day.priced.values() for position in priced.positions if position.name in heads]
    price_at = {site: prices for priced in day.priced.values() for site, prices in priced.prices}
    divided_w = []
    for place, network in enumerate(networks_of(market.case.grid, known, market.network_of)):
        instructions = {own.name: (own.power_w[place], price_at[own.site][place] << PRICE_BITS) for own in sold}
        offers = market.as_feeders_expect(periods[place], day.in_feeders[place])
        divided_w.append(market.upper.divided_w(network, offers, instructions))
    return divided_w


def planned_costs(
    day: PlannedDay,
    true: Mapping[str, RegionDay],
    identities: Mapping[str, Identity],
    divided_w: Sequence[Mapping[str, int]] = (),
    feeders: Collection[str] = (),
) -> tuple[float, float]:
    """Return what the positions would cost in production, and in flexed demand. `true` has no strategies.

    The positions of the resources in `feeders` count with the costs of their `divided_positions_w`.
    """
    cost = 0.0
    flexed_cost = 0.0
    sold_w = {sold.name: sold.power_w for priced in day.priced.values() for sold in priced.positions}
    for timed, offers, power_w in zip(day.intervals, day.in_feeders, divided_w, strict=False):
        for offer in offers:
            production, flexed = costs_per_h(identities[offer.id], Curve.of(offer), power_w[offer.id])
            cost += production * timed.hours
            flexed_cost += flexed * timed.hours
    for region, inputs in true.items():
        for period, (timed, offers) in enumerate(zip(day.intervals, inputs.offers, strict=True)):
            for offer in (offer for offer in offers if offer.id not in feeders):
                production, flexed = costs_per_h(identities[offer.id], Curve.of(offer), sold_w[offer.id][period])
                cost += production * timed.hours
                flexed_cost += flexed * timed.hours
        for unit, plan in zip(inputs.assets.units, day.stage.planned[region].plan.units, strict=True):
            cost += day_cost_micro(unit, plan.on, sold_w[unit.name], inputs.assets.duration_s) * day.scale
        for store, own in zip(inputs.assets.stores, day.stage.planned[region].plan.store_plans, strict=True):
            per_h = store_costs_micro_per_h(store, *own, inputs.assets.duration_s)
            cost += sum(micro * timed.hours for micro, timed in zip(per_h, day.intervals, strict=True)) / MILLION
    return cost, flexed_cost


def positions(
    day: PlannedDay, true: Mapping[str, RegionDay], names: Collection[str], rules: MarketRules
) -> Iterator[tuple[str, int, Position]]:
    """Yield the position of each of these resources in each period."""
    offered = {unit.name: unit for _, unit, _ in day.units}
    for region, inputs in true.items():
        for period, offers in enumerate(inputs.offers):
            most_w = {offer.id: Curve.of(offer).highest_w for offer in offers if offer.id in names}
            most_w |= {unit.name: (unit.output(period) or Output(0)).max_w for unit in inputs.assets.units}
            holders = awards_in(day.priced[region], period) if day.stage.has_losses else {}
            unplanned = {
                offer.id: Output.of(offer) for offer in day.inputs[region].offers[period] if offer.id in holders
            }
            for name, position in period_positions(day.priced[region], period, names, offered, most_w, rules):
                planned = day.held_units[period].get(name)
                if name in unplanned:
                    planned = _price_of_holder(position, unplanned[name], rules)
                tolerance_w = ramp_tolerance_w(planned.slack_w if planned else 0)
                yield name, period, replace(position, planned=planned, tolerance_w=tolerance_w)


def _price_of_holder(position: Position, offered: Output, rules: MarketRules) -> PlannedPrice | None:
    """Return the price and slack of a resource without commitment data, if its reserve keeps it from its best power."""
    if not _held(position, offered, rules).held:
        return None
    price = rules.capped(position.price >> PRICE_BITS, SLACK_MICRO_PER_MWH)
    return PlannedPrice(position.power_w, price, slack_w(Output(max(offered.max_w, -offered.min_w))))


def period_positions(
    priced: Priced,
    period: int,
    names: Collection[str],
    offered: Mapping[str, Unit],
    most_w: Mapping[str, int],
    rules: MarketRules,
) -> Iterator[tuple[str, Position]]:
    """Yield the positions of some of a region's resources. `most_w` has the most power that each expected."""
    duration_s = priced.duration_s
    prices = dict(priced.prices)
    paid = payments(priced, period * duration_s, duration_s, lambda _: 0)
    for sold in (sold for sold in priced.positions if sold.name in names):
        position = Position(
            sold.power_w[period],
            prices[sold.site][period] << PRICE_BITS,
            most_w.get(sold.name, 0),
            paid[sold.name].reserve * SECONDS_PER_HOUR // duration_s,
            tolerance_w=RAMP_TOLERANCE_W,
        )
        if sold.name in offered and (position.power_w or sold.up_w[period]):
            position = _held(position, offered[sold.name].output(period) or Output(0), rules)
        yield sold.name, position


def _held(position: Position, offered: Output, rules: MarketRules) -> Position:
    """Return a position that says whether the unit would rather have sold more or less at its price."""
    price = position.price >> PRICE_BITS
    least_w, most_w = _best_power_w(offered, price)
    held = (position.power_w > most_w) - (position.power_w < least_w)
    return replace(position, held=held, held_micro_per_mwh=rules.capped(price, HELD_MICRO_PER_MWH))


def _best_power_w(offered: Output, price_micro_per_mwh: int) -> Band:
    """Return the range in which an offer earns most at a price."""
    limits = (price_micro_per_mwh - _SAME_MICRO_PER_MWH, price_micro_per_mwh + _SAME_MICRO_PER_MWH)
    return Band(*(offered.min_w + sum(w for w, asked in offered.steps if asked < limit) for limit in limits))


def anchoring_units(day: PlannedDay, period: int, strategic: Collection[str]) -> Iterator[str]:
    """Yield a running unit of each region whose prices no marginal offer sets, as when demand just fills a unit.

    A whole range of prices is then optimal, which may reach the value of lost load.
    """
    if any(inputs.curved for inputs in day.inputs.values()):
        return
    offered = {unit.name: unit.output(period) or Output(0) for _, unit, plan in day.units if plan.on[period]}
    offered |= {bid.id: Output.of(bid) for inputs in day.inputs.values() for bid in inputs.offers[period] if bid.steps}
    units = {unit.name for _, unit, _ in day.units if unit.name not in strategic}
    yield from anchors_of(day.priced.values(), period, offered, units)


def anchors_of(
    results: Collection[Priced], period: int, offered: Mapping[str, Output], units: Collection[str]
) -> Iterator[str]:
    """Yield the first running one of `units` in each region whose prices none of the `offered` outputs sets."""
    sold = {position.name: position for priced in results for position in priced.positions}
    price_at = {site: prices[period] for priced in results for site, prices in priced.prices}
    marginal_prices = []
    for name, output in offered.items():
        price = price_at[sold[name].site]
        low_w, high_w = _best_power_w(output, price)
        if low_w + ANCHOR_W < sold[name].power_w[period] < high_w - ANCHOR_W:
            marginal_prices.append(price)
    for priced in results:
        prices = (prices[period] for _, prices in priced.prices)
        if not any(abs(price - marginal) <= HELD_MICRO_PER_MWH for price in prices for marginal in marginal_prices):
            running = (position.name for position in priced.positions if position.power_w[period] > ANCHOR_W)
            yield from [name for name in running if name in units][:1]

"""Replaces the true costs in the inputs of a plan by the offers of strategies."""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import replace

from actors.fleet.bidders import as_curve, as_output
from coordinator.commitment.disclosure import RegionDay
from coordinator.commitment.model import Unit
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Offer


def with_strategies(day: RegionDay, strategic: Container[str], ask: Callable[[str, int, Curve], Curve]) -> RegionDay:
    """Return a day with the offers of strategies. Its look-ahead stays as it is.

    `ask` takes a resource, a period and the true cost, and returns the offer.
    """

    def offered_unit(unit: Unit) -> Unit:
        costs = enumerate(map(unit.output, range(day.assets.count)))
        outputs = tuple(cost and as_output(ask(unit.name, period, as_curve(cost))) for period, cost in costs)
        return replace(unit, outputs=outputs if len(set(outputs)) > 1 else outputs[:1])

    def offered(period: int, cost: Offer) -> Offer:
        return ask(cost.id, period, Curve.of(cost)).offer(cost.id, cost.bus) if cost.id in strategic else cost

    units = tuple(offered_unit(unit) if unit.name in strategic else unit for unit in day.assets.units)
    offers = [[offered(period, cost) for cost in costs] for period, costs in enumerate(day.offers)]
    curved = {name: costs for name, costs in day.curved.items() if name not in strategic}
    return replace(day, assets=replace(day.assets, units=units), offers=offers, curved=curved)

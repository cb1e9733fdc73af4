"""The minimum power in the offers of a committed unit. Strategies price it, or withhold it with the whole unit."""

from __future__ import annotations

from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MarketRules, Step
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.model import MILLION, Output

NOTHING = Curve(0, ())


def is_block(cost: Curve) -> bool:
    """Return whether a running unit has only one power."""
    return cost.fixed_w > 0 and not cost.steps


def minimum_cost_micro_per_mwh(cost: Curve, rules: MarketRules) -> int:
    """Return the average cost of the fixed injection, within the limits of prices. Without one, return 0."""
    average = cost.fixed_cost_micro_per_h * MILLION // cost.fixed_w if cost.fixed_w > 0 else 0
    return rules.capped(average)


def with_block_as_step(cost: Curve, rules: MarketRules) -> Curve:
    """Return the cost that a strategy gets. A block becomes one step, so that the strategy can price it."""
    return Curve(0, (Step(cost.fixed_w, minimum_cost_micro_per_mwh(cost, rules)),)) if is_block(cost) else cost


def is_withheld(offer: Curve, cost: Curve) -> bool:
    """Return whether an offer lacks even the unit's minimum."""
    return cost.fixed_w > 0 and offer == NOTHING


def narrowed(offer: Curve, cost: Curve) -> Curve:
    """Return the part of an offer in the range of `cost`. A withheld unit that has to run gives its lowest power."""
    if not cost.highest_w or offer == NOTHING:
        return Curve(cost.fixed_w, (), cost.fixed_cost_micro_per_h)
    return Curve.of(within(Output.of(offer.offer("", "")), Band(cost.fixed_w, cost.highest_w)).offer("", ""))


def widened(offer: Curve, asked: Curve, cost: Curve) -> Curve:
    """Continue an offer for the cost `asked` to the wider range of `cost`, with the mark-up of its nearest step."""
    if not (offer.steps and asked.steps):
        return offer

    def beyond(band: Band, end: int) -> list[Step]:
        mark_up = offer.steps[end].price_micro_per_mwh - asked.steps[end].price_micro_per_mwh
        return [Step(width_w, price + mark_up) for width_w, price in within(Output.of(cost.offer("", "")), band).steps]

    below = beyond(Band(cost.fixed_w, asked.fixed_w), 0)
    above = beyond(Band(asked.highest_w, cost.highest_w), -1) if offer.highest_w == asked.highest_w else []
    fixed_w = offer.fixed_w - sum(step.width_w for step in below)
    fixed_cost = offer.fixed_cost_micro_per_h - sum(width_w * price for width_w, price in below) // MILLION
    return Curve(fixed_w, (*below, *offer.steps, *above), fixed_cost)

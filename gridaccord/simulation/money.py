"""Lets regions couple very high prices, by counting money in a larger unit during the rounds.

Until the rounds end, prices can be ten times the penalty for overloading a line. With the wide limits of
`gridaccord.scenario.units`, the integers of messages could not hold that.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from coordinator.market.clearing import Clearing
from coordinator.market.coupling.session import Outcome
from coordinator.market.fixed_point import PRICE_BITS, from_fixed, to_fixed_price
from coordinator.market.offers import MarketRules, Objective, StepTable
from topology.arrays import IntArray

LARGER_UNIT = 10


def needs_larger_unit(rules: MarketRules) -> bool:
    return rules.firm_micro_per_mwh > MarketRules().firm_micro_per_mwh


def rules_in_larger_unit(rules: MarketRules) -> MarketRules:
    return replace(
        rules,
        value_of_lost_load_micro_per_mwh=rules.value_of_lost_load_micro_per_mwh // LARGER_UNIT,
        price_cap_micro_per_mwh=rules.price_cap_micro_per_mwh // LARGER_UNIT,
        price_floor_micro_per_mwh=rules.price_floor_micro_per_mwh // LARGER_UNIT,
        line_violation_micro_per_mwh=rules.line_violation_micro_per_mwh // LARGER_UNIT,
    )


def steps_in_larger_unit(steps: StepTable) -> StepTable:
    prices = (steps.price_micro_per_mwh + LARGER_UNIT // 2) // LARGER_UNIT
    return replace(steps, price_micro_per_mwh=prices, offset_micro_per_h=steps.offset_micro_per_h // LARGER_UNIT)


def outcome_in_usual_unit(outcome: Outcome, steps: Sequence[StepTable]) -> Outcome:
    """Convert the objective, the gap, and the prices. `steps` are in the usual unit.

    The objective values the dispatch at the exact prices of `steps`. Certificates stay as the regions made them.
    """
    agreement, public = outcome.agreement, outcome.public
    exact = agreement.objective.exact * LARGER_UNIT
    for table, clearing in zip(steps, outcome.clearings, strict=True):
        rounded = steps_in_larger_unit(table).objective_exact(clearing.accepted_w)
        exact += table.objective_exact(clearing.accepted_w) - rounded * LARGER_UNIT
    return replace(
        outcome,
        agreement=replace(
            agreement, objective=Objective(exact), gap_micro_per_h=agreement.gap_micro_per_h * LARGER_UNIT
        ),
        clearings=tuple(map(_usual_clearing, outcome.clearings)),
        congested={name: price * LARGER_UNIT for name, price in outcome.congested.items()},
        public=replace(
            public,
            tie_shadow_price=_usual(public.tie_shadow_price),
            boundary_price=_usual(public.boundary_price),
            link_end_price=_usual(public.link_end_price),
            shadow_price=_usual(public.shadow_price),
            sum_price=_usual(public.sum_price),
            outages=replace(public.outages, shadow_price=_usual(public.outages.shadow_price)),
        ),
    )


def _usual_clearing(one: Clearing) -> Clearing:
    losses = one.losses
    if losses is not None:
        toll = None if losses.toll is None else _usual(losses.toll)
        losses = replace(losses, shadow_price=_usual(losses.shadow_price), toll=toll)
    others = tuple(rows.solved(_usual(rows.shadow_price), rows.violation_w) for rows in one.others)
    return replace(one, price=_usual(one.price), shadow_price=_usual(one.shadow_price), losses=losses, others=others)


def _usual(price: IntArray) -> IntArray:
    return to_fixed_price(from_fixed(price, PRICE_BITS) * LARGER_UNIT)

"""Measures how far the cost of each part can be from the optimum, and adds the parts up."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NotRequired, TypedDict

from coordinator.market.errors import SolverError
from coordinator.market.offers import MICRO
from gridaccord.planning.allotment import Allotment
from gridaccord.planning.schedules.bound import excess_cost
from gridaccord.simulation.result import StudyResult
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.codes import CHEAPER_OPTIMUM
from gridaccord.studies.parts.spans import Span
from gridaccord.studies.study_folder.cost_errors import ROUNDING_SHARE, CostErrors, distance_warnings
from gridaccord_base.diagnostics import Diagnostic
from topology.budgets import Usage
from topology.grid import Budget

_GROSS_COSTS = ("production_cost", "flexed_cost", "shed_cost", "withdrawal_value")


class Accuracy(TypedDict):
    """The shares of one part in the `CostErrors`."""

    plans: float
    horizon: float
    stores: float
    pickup: NotRequired[float]
    """Only the parts of earlier releases have this."""
    feeders: NotRequired[float]
    losses: NotRequired[float]
    rounding: NotRequired[float]


def accuracy_of(simulation: Simulation, span: Span) -> Accuracy:
    """Return the accuracy of a part whose last interval has run. Raises SolverError."""
    setting = simulation.setting
    days = simulation.days.planned if simulation.days else []
    own = [day for day in days if span.start_s <= day.intervals[0].start_s < span.end_s]
    gaps = sum((plan.cost - plan.bound) * day.scale * MICRO for day in own if (plan := day.cost))
    outlook = setting.tables.outlook
    if setting.market.ahead or outlook.revision:
        # News that change a plan have a true cost, so only the plan for the first forecast can err.
        outlook = setting.honest_outlook
    # An allotment has its own bound.
    sees_all = setting.market.allotment or (span.is_whole and span.days == 1)
    excess = 0.0 if sees_all else excess_cost(outlook, own)
    accuracy = Accuracy(
        plans=gaps,
        horizon=max(excess - gaps, 0.0),
        stores=outlook.excess_cost(span.start_s, span.end_s) + simulation.gaps.planned_price_gap_cost,
    )
    if setting.market.bidding_feeders:
        accuracy["feeders"] = simulation.gaps.feeder_gap_cost
    if setting.market.bidding_feeders and setting.scenario.losses:
        accuracy["losses"] = simulation.gaps.loss_doubt_cost
    if simulation.gaps.store_tolerance_cost > 0:
        accuracy["rounding"] = simulation.gaps.store_tolerance_cost
    return accuracy


def with_budget_errors(
    errors: CostErrors, budgets: Sequence[Budget], usages: Sequence[Usage], allotment: Allotment
) -> CostErrors:
    """Return the errors of a study with budgets. The amount by which it misses a budget counts at the shadow price."""
    errors = errors.copy()
    errors["plans"] += allotment.gap_cost
    for budget, usage, price in zip(budgets, usages, allotment.prices, strict=True):
        errors["rounding"] += abs(price * usage.miss(budget, price))
    return errors


def cost_errors(parts: Sequence[Accuracy], totals: Mapping[str, float]) -> CostErrors:
    """Return the errors of a whole study. Only studies of earlier releases have an error from seams."""
    errors = CostErrors(
        plans=sum(part["plans"] for part in parts),
        horizon=sum(part["horizon"] for part in parts),
        stores=sum(part["stores"] for part in parts),
        seams=0.0,
        rounding=ROUNDING_SHARE * sum(abs(totals[name]) for name in _GROSS_COSTS),
    )
    errors["rounding"] += sum(part.get("rounding", 0.0) for part in parts)
    if gaps := [part["pickup"] for part in parts if "pickup" in part]:
        errors["pickup"] = sum(gaps)
    if gaps := [part["feeders"] for part in parts if "feeders" in part]:
        errors["feeders"] = sum(gaps)
    if doubts := [part["losses"] for part in parts if "losses" in part]:
        errors["losses"] = sum(doubts)
    return errors


def undivided_errors(simulation: Simulation, totals: Mapping[str, float]) -> tuple[Mapping[str, Any], list[Diagnostic]]:
    """Return the errors of a simulation that has run all intervals, and any warning about them."""
    market = simulation.setting.market
    start_s = market.intervals[0].start_s
    end_s = market.intervals[-1].end_s
    whole = Span(start_s, start_s, end_s, end_s, len(simulation.days.planned) if simulation.days else 1)
    try:
        errors = cost_errors([accuracy_of(simulation, whole)], totals)
    except SolverError as error:
        # The finished result does not depend on its bound, so it must not be lost.
        return {}, [CHEAPER_OPTIMUM(f"the optimum may cost less, but no bound was found ({error})")]
    if market.allotment:
        errors = with_budget_errors(errors, market.case.budgets, simulation.budgets.usages, market.allotment)
    return errors, distance_warnings(errors, totals["total_cost"], dict(simulation.setting.scenario))


def with_cost_errors(result: StudyResult, simulation: Simulation) -> StudyResult:
    errors, distance = undivided_errors(simulation, {str(name): total for name, total in result.totals.items()})
    return replace(result, cost_errors=errors, diagnostics=(*result.diagnostics, *distance))

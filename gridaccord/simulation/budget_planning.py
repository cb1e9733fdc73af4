"""Takes the decisions that span a whole study: the allotment of budgets, and with it the cycles of stores.

One search commits the units of a small study within the budgets. A larger study is committed day by day, so only prices
can tell it of a budget. Each round then commits all days at some prices, and dispatches the running units within the
budgets. The prices of that dispatch steer a bisection. In the end, every day follows the outline of the whole period.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from math import isclose
from typing import NamedTuple

import numpy as np

from coordinator.market.errors import InfeasibleError
from coordinator.scheduling.model import LARGE_GAP, gap_between
from coordinator.scheduling.programs.whole_period import BudgetPlan
from gridaccord.planning.allotment import Allotment
from gridaccord.planning.market import market_of
from gridaccord.planning.market_model import Reshape, ScenarioMarket
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.bound import excess_cost
from gridaccord.planning.schedules.inputs import committed_units
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.planning.storage_plans.outlook import Optimum
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.codes import PLAN_GAP
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.budget_horizon import BudgetHorizon, searched_program
from gridaccord.simulation.cycles import Cycles, cheapest_cycles, cycles_of, with_cycles
from gridaccord_base.diagnostics import Diagnostic
from topology.budgets import budget_doubt, can_be_broken, has_users, is_whole_period
from topology.grid import Budget, Case

_FIRM = 0.5
_FIRMNESS_OF_ROUNDS = (0, _FIRM, 0, 0, 0, 0, 0, 0)
"""At one price, equal days all take the same decision. So one round holds units to the plan without commitment."""
_ACCEPTED_GAP = 1e-4
_LEAST_STEP_PER_MWH = 10.0
"""Until the bisection has both ends, a round at most doubles a mark-up, or changes it by this much."""


def planned_period(
    scenario: Scenario,
    case: Case,
    intervals: Sequence[MarketInterval] = (),
    reshapes: tuple[Reshape, ...] = (),
) -> tuple[Cycles, Optimum | None, Allotment | None]:
    """Return the `cheapest_cycles` within the budgets with their plan, and an allotment if the market needs one.

    Only a market that covers the whole case gets an allotment. With two stages, the allotment is for the forecast.
    Raises the errors of `Setting`.
    """

    def market_with(content: Case) -> ScenarioMarket:
        whole = market_of(scenario, content, on_chains=False, with_plans=False, intervals=intervals)
        return (whole.ahead or whole).reshaped(reshapes)

    if not _has_budgets(scenario, case) or not _needs_allotment(market := market_with(case)):
        return *cheapest_cycles(scenario, case, intervals, reshapes), None
    market = market.focused()
    cyclic = {row.resource for row in case.stores if row.cyclic}
    if searched := searched_program(market, cyclic):
        horizon, program, bound = searched
        plan = program.within_budgets()
    else:
        horizon = BudgetHorizon(market, cyclic)
        program = horizon.program()
        plan = program.within_budgets()
        bound = plan.cost
    if not (horizon.is_exact or plan.prices.any()):
        return *cheapest_cycles(scenario, case, intervals, reshapes), None
    cycles = cycles_of(market, plan.stores.initial_wh, plan.closing_values_per_mwh)
    if not (scenario.commitment and committed_units(market.case)):
        return cycles, horizon.optimum(program, plan), horizon.allotment(plan)
    market = market_with(with_cycles(case, cycles)).focused()
    if searched:
        best, bound = _searched_round(market, horizon, plan, bound)
    else:
        best, bound = _cheapest_round(market, horizon, plan)
    return cycles, None, _final_allotment(market, best, bound)


def binding_budget_doubts(scenario: Scenario, case: Case, budgets: Sequence[Budget]) -> list[Diagnostic]:
    """Return a doubt about each of a market's `budgets` that has a shadow price, if it will not plan for them."""
    allotment = planned_period(scenario, case)[2] if _has_budgets(scenario, case) else None
    priced = zip(budgets, allotment.prices, strict=True) if allotment else ()
    return [budget_doubt(budget.subject) for budget, price in priced if price]


def _has_budgets(scenario: Scenario, case: Case) -> bool:
    """The scenario's limit on CO2 joins the budgets only in the case of a market."""
    return bool(case.budgets) or scenario.co2_limit_t is not None


def _gap_warnings(gap: float, wanted: float | None) -> tuple[Diagnostic, ...]:
    wanted = LARGE_GAP if wanted is None else wanted
    problem = f"the commitment within the limits on CO2 or energy has a gap of {gap:.2%}, and misses {100 * wanted:g}%"
    remedy = "raise `plan_gap`, or use `plan: true` instead of `commitment`"
    return (PLAN_GAP(problem, remedy=remedy),) if gap > wanted + _ACCEPTED_GAP else ()


def _needs_allotment(market: ScenarioMarket) -> bool:
    case = market.case
    hours = sum(interval.hours for interval in market.intervals)
    budgets = (budget for budget in case.budgets if is_whole_period(budget, hours) and has_users(budget, case))
    return not market.is_saved and any(can_be_broken(budget, case) for budget in budgets)


class _Round(NamedTuple):
    """All days as they are committed with some allotment, and the cheapest dispatch within their bands."""

    days: Sequence[PlannedDay]
    running: BudgetHorizon
    plan: BudgetPlan
    switching_cost: float

    @staticmethod
    def of(market: ScenarioMarket, trial: Allotment) -> _Round:
        days = list(DayPlanner(market.with_allotment(trial)).planned_days())
        switching_cost = sum(sum(day.switching_micro.values()) * day.scale for day in days)
        running = BudgetHorizon(market.with_plans(days))
        return _Round(days, running, running.program().within_budgets(), switching_cost)

    @property
    def cost(self) -> float:
        return self.plan.cost + self.switching_cost


def _searched_round(
    market: ScenarioMarket, horizon: BudgetHorizon, plan: BudgetPlan, bound: float
) -> tuple[_Round, float]:
    """Return the round that follows a search, and a bound. As in all rounds, neither counts the cost of reserve.

    The search does not know that only running units pick up lost power. If that matters, rounds by prices compete.
    """
    followed = _Round.of(market, horizon.committed_allotment(plan))
    if not market.case.grid.terminals or isclose(followed.cost, plan.cost - plan.reserve_cost, rel_tol=_ACCEPTED_GAP):
        return followed, bound - plan.reserve_cost
    relaxed = BudgetHorizon(market)
    steered, bound = _cheapest_round(market, relaxed, relaxed.program().within_budgets())
    return min(followed, steered, key=lambda one: one.cost), bound


def _cheapest_round(market: ScenarioMarket, relaxed: BudgetHorizon, relaxed_plan: BudgetPlan) -> tuple[_Round, float]:
    """Return the cheapest round and a bound, given the optimum if units need no commitment."""
    prices = relaxed_plan.prices
    too_low = np.full(len(prices), np.nan)
    too_high = too_low.copy()
    best: _Round | None = None
    bound = relaxed_plan.cost
    bounding = None
    for firmness in _FIRMNESS_OF_ROUNDS:
        guide = relaxed_plan if firmness else relaxed_plan._replace(prices=prices)
        latest = _Round.of(market, replace(relaxed.allotment(guide), firmness=firmness))
        plan = latest.plan
        if best is None or latest.cost < best.cost:
            best = latest
        if not firmness:
            # Lagrangian duality: the optimum with budgets traded at any prices is a lower bound.
            traded_cost = latest.running.program().cost_at(prices) + latest.switching_cost
            if traded_cost > bound:
                bound = traded_cost
                bounding = market.with_allotment(relaxed.allotment(guide)).outlook(), latest.days
            too_low = np.where(plan.prices > prices, prices, too_low)
            too_high = np.where(plan.prices < prices, prices, too_high)
            step = np.maximum(np.abs(prices), _LEAST_STEP_PER_MWH / relaxed.highest_per_mwh)
            middle = (too_low + too_high) / 2
            prices = np.where(np.isnan(middle), plan.prices.clip(prices - step, prices + step), middle)
        if best.cost - bound <= _ACCEPTED_GAP * abs(bound):
            break
    assert best is not None
    # Daily plans may miss the optimum at the prices of that bound.
    return best, max(bound - excess_cost(*bounding), relaxed_plan.cost) if bounding else bound


def _final_allotment(market: ScenarioMarket, best: _Round, bound: float) -> Allotment:
    """Return the allotment for the units of a round. It has their true ramps, unless their series break these.

    Only the round's own program has the shares in the pick-up of lost power, so a market with such outages keeps it.
    """
    horizon = best.running
    plan = best.plan._replace(cost=best.cost)
    if horizon.is_exact and not market.case.grid.terminals:
        with suppress(InfeasibleError):
            with_ramps = BudgetHorizon(market, has_units=True, days=best.days)
            plan = with_ramps.program().within_budgets()
            horizon = with_ramps
    cost = plan.cost - plan.reserve_cost
    warnings = _gap_warnings(gap_between(cost, bound), market.planning.effort.gap)
    return replace(horizon.committed_allotment(plan, best.days), gap_cost=max(cost - bound, 0.0), warnings=warnings)

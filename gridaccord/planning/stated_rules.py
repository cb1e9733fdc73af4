"""Chooses the stages of a market whose scenario leaves them open, so that it keeps the rules that its case states.

Minimums, rules of commitment and the reserve of the whole grid need `commitment`. Other reserves need `day_ahead`.
"""

from __future__ import annotations

from collections.abc import Mapping

from coordinator.interval.statements.schedules import STEPS_MAX
from gridaccord.planning.schedules.inputs import committed_units
from gridaccord.scenario.cases import is_committable
from gridaccord.scenario.saved import keeps_saved
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.combinations import Option, refusals
from topology.grid import MINIMUM, RESERVE, Case


def keeping_rules(
    scenario: Scenario,
    case: Case | None = None,
    *,
    on_chains: bool = False,
    has_groups: bool = False,
    is_nodal: bool | None = None,
) -> Scenario:
    """Return the scenario in which `commitment` and `day_ahead` are true or false. Raises GridAccordError.

    A stage that is not stated is on if the case needs it, and no key excludes it. Without a `case`, it is read.
    `has_groups` and `is_nodal` are for the arguments of a simulation that replace the keys `groups` and `pricing`.
    """
    if not scenario.has_open_stages:
        return scenario
    if scenario.commitment is False:
        return scenario.with_stages(commitment=False, day_ahead=False)
    case = case or scenario.read_case()
    used = {
        Option.PLAN: scenario.plan is True,
        Option.KEPT_MINIMUMS: scenario.minimums == "kept",
        Option.RELAXED_MINIMUMS: scenario.minimums == "relaxed",
        Option.SAVED: scenario.saved or keeps_saved(scenario, case),
        Option.MANY_SEGMENTS: (scenario.segments or 0) > STEPS_MAX,
        Option.GROUPS: has_groups or scenario.groups,
        Option.OTHER_PRICING: scenario.pricing != "nodal" if is_nodal is None else not is_nodal,
        Option.PARTS_ON_CHAINS: on_chains and scenario.part_days,
        Option.LOST_LOAD: scenario.value_of_lost_load,
        Option.VIOLATION_PRICE: scenario.violation_price,
    }
    # A plan would move the stores that are to stay idle.
    may_commit = not (scenario.idle_stores and case.stores) and _fits(used, {Option.COMMITMENT: True})
    may_sell = scenario.day_ahead is None and (scenario.commitment or may_commit)
    may_sell = may_sell and _fits(used, {Option.DAY_AHEAD: True, Option.DAY_AHEAD_ON_CHAINS: on_chains})
    sells = may_sell and any(reserve.id != RESERVE[1] for reserve in case.commitment.reserves)
    commits = scenario.commitment or sells or (may_commit and _needs_commitment(scenario, case))
    return scenario.with_stages(commitment=commits, day_ahead=sells)


def _fits(used: Mapping[Option, object], added: Mapping[Option, object]) -> bool:
    return {*refusals({**used, **added})} <= {*refusals(used)}


def _needs_commitment(scenario: Scenario, case: Case) -> bool:
    """Return whether plain dispatch would drop a minimum, a rule of a unit, or the reserve of the whole grid."""
    commitment = case.commitment
    if any(reserve.id == RESERVE[1] for reserve in commitment.reserves) or any(commitment.series.get(RESERVE, ())):
        return True
    # In a constant case, all units run at their minimum or above. So only a stated past can make them start or ramp.
    if not (case.series or scenario.load_profile or case.commitment_tables):
        return False
    planned = committed_units(case)
    ruled = {
        *(rules.id for rules in commitment.units),
        *(name for quantity, name in commitment.series if quantity == MINIMUM),
    }
    units = [unit for unit in case.grid.resources if unit.id in planned]
    if any(unit.id in ruled or unit.ramp_mw_per_h is not None for unit in units):
        return True
    # These series keep a unit at its minimum without a plan.
    held = {*case.table.of_element("committed")}
    held |= {unit for unit, power_mw in case.table.of_element("must_take").items() if power_mw.all()}
    # A fixed power without a cost, such as that of a solar roof in a power flow case, is a forecast and no minimum.
    costs = () if case.costs_assumed else case.costs
    costly = {cost.resource for cost in costs if any(cost.polynomial) or any(money for _, money in cost.points)}
    return any(is_committable(unit) or unit.id in costly for unit in units if unit.id not in held)

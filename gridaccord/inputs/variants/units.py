"""Adds, changes and removes units, with their costs and rules. A removed one stays in the grid, out of service."""

from __future__ import annotations

from dataclasses import replace
from math import isinf

from gridaccord.inputs.variants.columns import Factors, with_columns
from gridaccord.inputs.variants.elements import (
    original_of,
    refusal,
    scaled,
    size_factor,
    with_ac_data,
    with_element,
    with_reserve_data,
)
from gridaccord.inputs.variants.keys import Change
from topology.budgets import budget_doubt
from topology.grid import MINIMUM, Case, CostRow, Resource, UnitData, UnitRules
from topology.varying import CO2, COSTS, FIXED_CO2


def with_unit(case: Case, change: Change) -> Case:
    """Return the case after an entry about a unit. Raises GridError."""
    grid = case.grid
    unit = original_of(grid.resources, change) or Resource(change.id, "", 0.0, 0.0)
    if change.original is not None and unit.bus not in grid.bus_position:
        raise refusal(f"{unit.id} is a converter, which `changes` cannot follow", "edit a copy of the case")
    if change.marginal_cost is not None and (grid.resources or case.stores) and not case.has_costs:
        raise refusal("the other units of the case have no costs", "give all costs in a copy of the case")
    factor = size_factor(change.max_mw, unit.max_mw)
    values = scaled(unit, factor, "min_mw", "ramp_mw_per_h") | change.values
    values.pop("marginal_cost", None)
    values.pop("voltage_pu", None)
    part_load = unit.part_load_co2 if change.co2_t_per_mwh is None else ()
    values["part_load_co2"] = tuple((power_mw * factor, t_per_h * factor) for power_mw, t_per_h in part_load)
    unit = replace(unit, id=change.id, in_service=not change.remove, **values)
    if change.add:
        unit = replace(unit, saved_mw=None, slack=False, carrier=grid.carrier_of.get(unit.bus, unit.carrier))
    case = replace(
        case,
        grid=replace(grid, resources=with_element(grid.resources, unit)),
        costs=_costs(case, change, factor),
        commitment=replace(case.commitment, units=_rules(case, change, factor)),
    )
    case = _with_budgets_of_original(case, change, factor) if change.add else case
    case = with_ac_data(case, change, "units", "ranges", "curves")
    if change.voltage_pu is not None:
        units = case.reactive.units | {change.id: UnitData(change.voltage_pu)}
        case = replace(case, reactive=replace(case.reactive, units=units))
    case = with_reserve_data(case, change, factor)
    return with_columns(case, change, _series_factors(change, factor))


def _with_budgets_of_original(case: Case, change: Change, factor: float) -> Case:
    """Let a new unit count in the shared budgets of its original. It gets its own limit on energy, for its size."""
    budgets = []
    doubts = []
    for budget in case.budgets:
        if change.original is None or change.original not in budget.per_mwh:
            budgets.append(budget)
        elif budget.is_of_unit:
            per_mwh = {change.id: budget.per_mwh[change.original]}
            lowest, highest = (limit if isinf(limit) else limit * factor for limit in (budget.lowest, budget.highest))
            budgets += (budget, budget._replace(subject=change.id, lowest=lowest, highest=highest, per_mwh=per_mwh))
            doubts = [budget_doubt(change.id)]
        else:
            budgets.append(budget._replace(per_mwh={**budget.per_mwh, change.id: budget.per_mwh[change.original]}))
    return replace(case, budgets=tuple(budgets), warnings=(*case.warnings, *doubts))


def _costs(case: Case, change: Change, factor: float) -> tuple[CostRow, ...]:
    """Return all costs. At the same share of its size, a unit keeps its cost per MWh."""
    costs = {cost.resource: cost for cost in case.costs}
    if change.marginal_cost is not None:
        costs[change.id] = CostRow(change.id, (0.0, change.marginal_cost))
    elif change.original in costs:
        costs[change.id] = costs[change.original].resized(change.id, factor)
    return tuple(costs.values())


def _rules(case: Case, change: Change, factor: float) -> tuple[UnitRules, ...]:
    for original in case.commitment.units:
        if original.id == change.original:
            return with_element(case.commitment.units, original.scaled(size=factor)._replace(id=change.id))
    return case.commitment.units


def _series_factors(change: Change, factor: float) -> Factors:
    factors: Factors = dict.fromkeys(("available", "must_take", MINIMUM, FIXED_CO2), factor)
    for degree, quantity in enumerate(COSTS):
        factors[quantity] = factor ** (1 - degree) if change.marginal_cost is None else None
    if change.min_mw is not None:
        factors |= dict.fromkeys(("must_take", MINIMUM))
    if change.co2_t_per_mwh is not None:
        factors |= dict.fromkeys((CO2, FIXED_CO2))
    if change.add:
        factors["unit_in_service"] = None
    return factors

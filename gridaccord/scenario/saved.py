"""The operating point that a file has saved, as a market: each unit charges 1 for each MWh by which it leaves it.

The optimum of this market is the smallest redispatch that keeps all limits. Regions find it by their usual coupling.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.sites import injection_at_buses
from coordinator.scheduling.costs import shares_micro
from gridaccord.scenario import codes
from gridaccord.scenario.cases import MarketInterval, interval_demand_w
from gridaccord.scenario.horizon import without_series
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.combinations import Option, check_combination, refusals
from gridaccord_base.diagnostics import without
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.grouping import grouped
from topology.arrays import IntArray
from topology.codes import CASE_WITHOUT_COSTS, UNIT_WITHOUT_COST
from topology.dc import DcNetwork
from topology.grid import LINK_LOSSES, Case, CostRow, Grid, Resource
from topology.units import W_PER_MW, watts
from topology.varying import COSTS

_NO_COSTS = "the case has no costs, so it keeps its saved dispatch as far as the limits allow; costs count MW of change"
_PLAUSIBLE_LOSS_SHARE = 0.05
"""A surplus above this share of the generation points to a saved dispatch that does not fit the demand."""


def keeps_saved(scenario: Scenario, case: Case) -> bool:
    """Return whether a market keeps the saved dispatch. Raises ConfigurationError if it should, but cannot."""
    has_point = any(unit.saved_mw is not None for unit in case.grid.resources)
    used = {
        Option.SAVED: True,
        Option.COMMITMENT: scenario.commitment,
        Option.DAY_AHEAD: scenario.day_ahead,
        Option.RELAXED_MINIMUMS: scenario.minimums == "relaxed",
    }
    if scenario.saved is None:
        has_profiles = case.table.of_element("available") or case.table.of_element("must_take")
        return has_point and not (case.has_costs or has_profiles or any(refusals(used)))
    if scenario.saved and not has_point:
        raise ConfigurationError(f"saved: {scenario.shown_case} has no saved dispatch; give its units a `saved_mw`")
    if scenario.saved:
        check_combination(ConfigurationError, used)
    return scenario.saved


def saved_injection_w(grid: Grid, network: DcNetwork) -> IntArray:
    """Return the net injection of each bus at the saved point."""
    site_w = np.zeros(len(network.site_ids), dtype=np.int64)
    site_w[: network.bus_count] = [-demand_w for demand_w in interval_demand_w(grid, MarketInterval()).values()]
    for unit in (one for one in grid.resources if one.in_service):
        site_w[grid.site_position[unit.bus]] += saved_power_w(unit)
    injection_w, link_w = injection_at_buses(network, site_w), [*saved_links_w(grid).values()]
    np.add.at(injection_w, network.link_to, link_w)
    np.subtract.at(injection_w, network.link_from, link_w)
    return injection_w


def saved_links_w(grid: Grid) -> dict[str, int]:
    """Return the flow on each link in service. Without a saved one, it is as near to zero as the link allows."""
    return {
        link.id: watts(min(max(0.0, link.min_mw), link.max_mw) if link.saved_mw is None else link.saved_mw)
        for link in grid.links
        if link.in_service
    }


def saved_power_w(unit: Resource) -> int:
    return watts(min(max(0.0, unit.min_mw), unit.max_mw) if unit.saved_mw is None else unit.saved_mw)


def at_saved_point(case: Case, network: DcNetwork) -> Case:
    """Return the case with a balanced saved dispatch, limits of units that include it, and the cost of leaving it."""
    power_w, units, costs, beyond = _balanced_w(case.grid, network), [], [], []
    in_file_w = {unit.id: saved_power_w(unit) for unit in case.grid.resources if unit.in_service}
    surplus_w = sum(abs(in_file_w[unit] - power_w[unit]) for unit in power_w)
    is_surplus_plausible = surplus_w <= _PLAUSIBLE_LOSS_SHARE * sum(max(unit_w, 0) for unit_w in in_file_w.values())
    for unit in case.grid.resources:
        if not unit.in_service or unit.kind == LINK_LOSSES:
            units.append(unit)
            continue
        limits_w, saved_w = (watts(unit.min_mw), watts(unit.max_mw)), power_w[unit.id]
        ends_w = sorted({min(*limits_w, saved_w), saved_w, max(*limits_w, saved_w)})
        points = tuple((end_w / W_PER_MW, abs(end_w - saved_w) / W_PER_MW) for end_w in ends_w)
        widened = replace(unit, min_mw=points[0][0], max_mw=points[-1][0])
        widened = replace(widened, saved_mw=saved_w / W_PER_MW, keeps_saved=True)
        # Costs count from the saved power. Those of a unit that can withdraw would otherwise count from 0 MW.
        units.append(replace(widened, has_withdrawal_cost=True) if ends_w[0] < 0 else widened)
        costs += [CostRow(unit.id, points=points)] * (len(points) > 1)
        # A unit keeps its minimum in the real grid if it reaches that minimum with the losses that it covers.
        with_losses_w = max(saved_w, in_file_w[unit.id]) if is_surplus_plausible else saved_w
        beyond += [unit.id] * (with_losses_w < limits_w[0] or saved_w > limits_w[1])
    warnings = [*without(case.diagnostics, CASE_WITHOUT_COSTS, UNIT_WITHOUT_COST)]
    warnings += [] if case.has_costs else [codes.SAVED_DISPATCH_KEPT(_NO_COSTS)]
    if beyond:
        problem = "[unit has|units have] a saved power beyond [its|their] limits, and may stay there"
        warnings.append(codes.SAVED_POWER_BEYOND_LIMITS.counted(problem, beyond))
    grid = replace(case.grid, resources=tuple(units))
    return replace(
        without_series(case, COSTS if case.series else ()), grid=grid, costs=(*costs,), warnings=(*warnings,)
    )


def _balanced_w(grid: Grid, network: DcNetwork) -> dict[str, int]:
    """Return the saved power of each unit. A saved point covers losses, so the DC model finds a surplus in it.

    The slack units of an island share its imbalance. If it has none, all units that produce do so, by their capacity.
    """
    units = [unit for unit in grid.resources if unit.in_service]
    power_w, injection_w = {unit.id: saved_power_w(unit) for unit in units}, saved_injection_w(grid, network)
    at_buses = (unit for unit in units if unit.bus in grid.bus_position)
    islands = grouped((int(network.components[grid.bus_position[unit.bus]]), unit) for unit in at_buses)
    for island, own in islands.items():
        slacks = [unit for unit in own if unit.slack]
        sharing = slacks or [unit for unit in own if power_w[unit.id] > 0] or own
        weights = [1 if slacks else max(watts(unit.max_mw), 1) for unit in sharing]
        shares_w = shares_micro(int(injection_w[network.components == island].sum()), weights)
        for unit, share_w in zip(sharing, shares_w, strict=True):
            power_w[unit.id] -= share_w
    return power_w


def with_saved_links(grid: Grid, network: DcNetwork, intervals: Sequence[MarketInterval]) -> Sequence[MarketInterval]:
    """Return the intervals with each link held at its saved flow. Chains learn this as they learn any series.

    An island without units can balance only over its links, so the one with the largest flow stays free.
    """
    flows_w, island = saved_links_w(grid), dict(zip(network.bus_ids, network.components.tolist(), strict=True))
    balanced = {island[unit.bus] for unit in grid.resources if unit.in_service and unit.bus in island}
    for link in sorted((one for one in grid.links if one.in_service), key=lambda one: -abs(flows_w[one.id])):
        ends = {island[link.from_bus], island[grid.link_ends.get(link.to_bus, link.to_bus)]}
        if len(ends) > 1 and not ends <= balanced:
            balanced |= ends
            del flows_w[link.id]
    held = {(limit, link): flow_w / W_PER_MW for link, flow_w in flows_w.items() for limit in ("link_min", "link_max")}
    return [replace(one, changes={**held, **one.changes}) for one in intervals] if held else intervals

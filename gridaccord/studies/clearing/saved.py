"""Checks the saved point for `clear --saved`, and gives the redispatch of each region."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from operator import itemgetter
from typing import Any, NamedTuple

import numpy as np

from actors.fleet.roles import Identity, Role
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MarketRules
from coordinator.scheduling.stage import Say, quiet
from gridaccord.planning.market import ScenarioMarket
from gridaccord.scenario.cases import UNDATED, MarketInterval, interval_demand_w
from gridaccord.scenario.saved import saved_injection_w, saved_links_w, saved_power_w
from gridaccord.simulation.ac_check import SimulatedAcCheck
from gridaccord.simulation.book import Book
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.incidents.facts import Roster
from gridaccord.simulation.security.check import FinalDispatch, SecurityCheck
from gridaccord.simulation.security.responders import ResponderRanges
from gridaccord.simulation.security.verdict import SecurityLog, Violation, ac_failures
from gridaccord.studies.clearing.coupled import IntervalResult
from topology.dc import PowerTransferFactors
from topology.dc_builder import build_dc_network
from topology.grid import LINK_LOSSES, Case, Grid, load_name, outage_list
from topology.islanding import splitting_outages
from topology.lost_infeed import with_splitting_outages
from topology.shifters import without_shifters
from topology.terminals import with_terminals
from topology.units import W_PER_MW, watts


class Redispatch(NamedTuple):
    """The change of a unit. It is positive if the unit injects more."""

    region: str
    unit: str
    saved_mw: float
    change_mw: float


@dataclass(frozen=True)
class SavedReport:
    """All but `redispatch` is about the saved point. `left_out` names the outages that split the grid."""

    flows_mw: Mapping[str, float]
    overloads: Sequence[Violation]
    left_out: Sequence[str]
    grid: Grid
    """The grid that has the names and the buses of the branches."""
    security: Mapping[str, Any]
    ac: Mapping[str, Any] | None
    redispatch: Sequence[Redispatch] = ()
    added_demand_mw: float = 0.0
    """How far a series puts the interval's demand above that of the saved point. The redispatch includes this."""

    @property
    def by_region(self) -> dict[str, tuple[float, float]]:
        """The MW by which the units of each region go up and down. Regions without a change are left out."""
        found: dict[str, tuple[float, float]] = {}
        for region, _, _, change_mw in self.redispatch:
            up_mw, down_mw = found.get(region, (0.0, 0.0))
            found[region] = up_mw + max(change_mw, 0.0), down_mw + max(-change_mw, 0.0)
        return found


def saved_report(market: ScenarioMarket, result: IntervalResult, say: Say, *, ac: bool) -> SavedReport:
    """Return the report of a market that `is_saved`."""
    saved_w = {unit.id: watts(unit.saved_mw or 0) for unit in market.case.grid.resources if unit.kind != LINK_LOSSES}
    changes = (
        Redispatch(market.region_of_site[bus], unit, saved_w[unit] / W_PER_MW, change_w / W_PER_MW)
        for unit, bus, power_mw in map(itemgetter("unit", "bus", "dispatched_mw"), result.dispatch)
        if unit in saved_w and (change_w := watts(power_mw) - saved_w[unit])
    )
    report = check_saved_point(market.case, say, ac=ac)
    saved_demand_w = sum(interval_demand_w(market.case.grid, MarketInterval()).values())
    added_w = sum(interval_demand_w(market.case.grid, result.interval).values()) - saved_demand_w
    redispatch = sorted(changes, key=lambda one: -abs(one.change_mw))
    return replace(report, redispatch=redispatch, added_demand_mw=added_w / W_PER_MW)


def check_saved_point(case: Case, say: Say = quiet, *, ac: bool = False) -> SavedReport:
    """Give a balanced saved dispatch to the security check, and to the AC check.

    Without `security`, the verdict is on the intact grid, but `overloads` still has those after each line outage.
    """
    asked = case.grid.security
    grid = with_terminals(replace(without_shifters(case.grid), security=asked or outage_list("n-1")))
    identities, point = _saved_dispatch(grid)
    network = point.network
    timed = MarketInterval(start_s=int(UNDATED.timestamp()))
    roster = Roster(identities, MarketRules(), (), replace(case, grid=grid))
    check = SecurityCheck(roster, ResponderRanges(roster, ()), for_ac=ac and bool(asked))
    coverage, violations, ac_outages = check.checked(timed, point)
    overloads = sorted((row for row in violations if row.secured and row.branch), key=lambda row: -row.excess_mw)
    if not asked:
        coverage = coverage._replace(secured=0, secured_lines=0, splitting=0)
        violations = [row._replace(secured=not row.outage) for row in violations]
    log = SecurityLog()
    log.add(coverage, ((UNDATED, row) for row in violations))
    ac_summary = None
    if ac:
        ac_check = SimulatedAcCheck(case, identities, point.site, say)
        ac_check.add(
            timed, Dispatch(point.power_w, np.zeros(0), point.flow_w, point.link_w, network=network), ac_outages
        )
        ac_summary = ac_check.summary
    real = slice(network.real_branch_count)
    flows_mw = dict(zip(network.branch_ids[real], (point.flow_w[real] / W_PER_MW).round(6).tolist(), strict=True))
    security = log.summary(*ac_failures(ac_summary))
    return SavedReport(flows_mw, overloads, splitting_outages(network), grid, security, ac_summary)


def _saved_dispatch(grid: Grid) -> tuple[dict[str, Identity], FinalDispatch]:
    """Return the units and loads, and their saved dispatch. Each unit could go up to its maximum."""
    network = with_splitting_outages(grid, build_dc_network(grid))
    units = [unit for unit in grid.resources if unit.in_service]
    demand_w = interval_demand_w(grid, MarketInterval())
    identities = {grid.resource_names[unit.id]: Identity(Role.PRODUCER, unit.id, unit.kind) for unit in units}
    identities |= {load_name(bus): Identity(Role.LOAD, bus, "load") for bus in demand_w}
    angle_rad = PowerTransferFactors(network).angles_rad(saved_injection_w(grid, network).astype(np.float64))
    return identities, FinalDispatch(
        network,
        site=np.array([*(grid.site_position[unit.bus] for unit in units), *range(len(demand_w))]),
        offers=Book.of_curves([Curve(watts(unit.max_mw), ()) for unit in units] + [Curve(0, ())] * len(demand_w)),
        power_w=np.array([*map(saved_power_w, units), *(-load_w for load_w in demand_w.values())], dtype=np.float64),
        flow_w=network.flow_w(angle_rad),
        link_w=np.array([*saved_links_w(grid).values()], dtype=np.float64),
    )

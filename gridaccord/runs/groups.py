"""The groups of a scenario's regions, and the checks that its faults fit them."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence

from coordinator.interval.chain.hub_books import HELD
from coordinator.interval.chain.hub_state import MEMBERS_TO_BEGIN
from coordinator.market.tree.feeder import feeders_of, is_feeder
from coordinator.market.tree.layout import (
    TOP,
    Groups,
    check_lacks_feeders,
    check_supported,
    grouped,
    named,
    region_outlines,
)
from gridaccord.runs import codes
from gridaccord.scenario.faults import OUTAGES, meters_ties
from gridaccord.scenario.scenario import Scenario, tree_of
from gridaccord_base.combinations import Option, check_combination
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from topology.bidding_feeders import BiddingFeeder, upper_network
from topology.dc_builder import build_dc_network
from topology.errors import GridError
from topology.grid import Grid
from topology.regions import RegionCut, cut_network


def groups_of(
    scenario: Scenario, grid: Grid, region_of_site: Mapping[str, str], feeders: Sequence[BiddingFeeder] = ()
) -> Groups:
    """Return the members of each hub of a run. Without groups, the only hub has all regions. Raises GridError."""
    tree = tree_of(scenario)
    if tree is None:
        bidding = {feeder.name for feeder in feeders}
        return {TOP: [region for region in dict.fromkeys(region_of_site.values()) if region not in bidding]}
    check_lacks_feeders(tree, feeders)
    network = build_dc_network(grid)
    network = upper_network(network, [region_of_site[bus] for bus in network.bus_ids], feeders)
    check_supported(network, commitment=bool(scenario.commitment), day_ahead=bool(scenario.day_ahead))
    whole = cut_network(network, [region_of_site[bus] for bus in network.bus_ids]).interconnection
    return named(grouped(whole, tree) if isinstance(tree, int) else tree, whole.region_names)


def check_fits(scenario: Scenario, groups: Groups, *, has_changes: bool, bidding: Container[str] = ()) -> None:
    """Raise ConfigurationError if a run with groups needs what their chains lack.

    `has_changes` is about the grid of the tree. The `bidding` feeders are no part of it, so their lines may change.
    """
    if len(groups) > 1:
        _check_fits_tree(scenario, has_changes, bidding)


def runs_as_tree(
    scenario: Scenario, groups: Groups, cut: RegionCut, *, has_changes: bool, bidding: Container[str] = ()
) -> tuple[bool, list[Diagnostic]]:
    """Return whether the chains form a tree, and a warning if its feeders cannot go upward as curves.

    If `groups` gives only one hub, a tree serves only for these curves. A run that no tree supports does without them.
    """
    if len(groups) > 1:
        feeders_of(cut)
        return True, []
    if scenario.groups is None or not any(map(is_feeder, cut.regions, region_outlines(cut.interconnection))):
        return False, []
    try:
        _check_fits_tree(scenario, has_changes, bidding)
        feeders_of(cut)
    except (ConfigurationError, GridError) as error:
        problem = f"the hub sees the constraints and offers of feeders, not their curves: {error}"
        return False, [codes.FEEDER_OFFERS_DISCLOSED(problem, ["groups"])]
    return True, []


def _check_fits_tree(scenario: Scenario, has_changes: bool, bidding: Container[str]) -> None:
    for number, fault in enumerate(scenario.faults):
        is_outage = fault.kind in OUTAGES and fault.region not in bidding
        kinds = {Option.OUTAGE_FAULTS: is_outage, Option.TIE_METER_FAULTS: meters_ties([fault])}
        names = dict.fromkeys(kinds, f"`faults[{number}]` ({fault.kind})")
        check_combination(ConfigurationError, {Option.GROUPS: True, **kinds}, names)
    used = {
        Option.GROUPS: True,
        Option.TIE_METERS: scenario.has_tie_meters,
        Option.HELD_FALLBACK: scenario.market.fallback == HELD,
        Option.CHANGING_GRID: has_changes,
    }
    check_combination(ConfigurationError, used)


def can_begin(groups: Groups, silent: Container[str | None], name: str = TOP) -> bool:
    """Return whether a member begins an interval by itself. A hub waits until two of its members have begun."""
    if name not in groups:
        return name not in silent
    begun = sum(can_begin(groups, silent, member) for member in groups[name])
    return begun >= min(MEMBERS_TO_BEGIN, len(groups[name]))

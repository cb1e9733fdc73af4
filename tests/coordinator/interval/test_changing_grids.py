"""Tests of RTS-GMLC while its regions change their grids: each hour reaches the optimum of the grid of its time."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import GRID_CHANGE, RegionIntervals
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.decisions import Blamed
from coordinator.interval.statements.grids import (
    BranchChange,
    BranchModel,
    GridChange,
    GridSummary,
    Limits,
)
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.validator.dispatch import offered
from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from coordinator.market.offers import Step as OfferStep
from tests.coordinator.interval.interval_support import RULES, IntervalNet
from tests.coordinator.interval.test_intervals import DAY, Hour, net_export_w, net_of, objective, offer_all
from tests.coordinator.ledger.support import codes
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Grid, Ratings
from topology.varying import Values, varied_grid

pytestmark = pytest.mark.slow

MW = 10**6


@pytest.fixture(scope="module")
def grid() -> Grid:
    return read_case(DAY).grid


def rated(branch: str, mw: int) -> BranchChange:
    return BranchChange(branch, limits=Limits(-mw * MW, mw * MW, -mw * MW, mw * MW))


def out(branch: str) -> BranchChange:
    return BranchChange(branch, in_service=False)


def announce(net: IntervalNet, region: int, change: GridChange) -> None:
    assert codes(net.regions[region].grow([("bob", (GRID_CHANGE, change.encode()))]).applied) == [""]


def during(hour: Hour, *branches: BranchChange) -> GridChange:
    return GridChange(f"at {hour[0].start_s}", hour[0].start_s, hour[0].end_s, branches=branches)


def couple(net: IntervalNet, hour: Hour) -> None:
    offer_all(net, hour)
    net.run(hour[0])


def optimum(grid: Grid, hour: Hour, values: Values | None = None) -> float:
    """Return the objective of one central market on a network that is built from the case, not from changes."""
    network = build_dc_network(varied_grid(grid, values or {}))
    entries = [entry for region in hour[1] for entry in region.items()]
    resources = {name: Resource(bus, "alice") for name, (bus, _) in entries}
    table = offered({name: curve for name, (_, curve) in entries}, resources, network, RULES).table
    return solve_central(Problem(network, table.steps, RULES)).objective_micro_per_h


def assert_reaches(net: IntervalNet, grid: Grid, hour: Hour, changed: Grid, values: Values | None = None) -> None:
    """Assert that all regions have coupled the hour on the changed grid, and that the change has mattered."""
    best = optimum(changed, hour, values)
    assert objective(net)[-1] == pytest.approx(best, rel=1e-6)
    assert best != pytest.approx(optimum(grid, hour), rel=1e-4)
    assert HubIntervals.of(net.hub.state.view).absent == ()
    assert {duty.fault for duties in net.region_duties for duty in duties.values()} == {""}


@pytest.mark.heavy
def test_outages_and_ratings_come_and_go_while_validators_restart(grid: Grid) -> None:
    net, day = net_of(3)
    announce(net, 0, during(day[1], out("25"), rated("11", 20)))
    announce(net, 2, during(day[1], rated("118", 30)))
    couple(net, day[0])
    first = HubIntervals.of(net.hub.state.view).topology(day[0][0])
    assert objective(net) == [pytest.approx(optimum(grid, day[0]), rel=1e-6)]
    net.restart_hub()
    net.restart(0)
    couple(net, day[1])
    values = {("branch_in_service", "25"): 0, ("rating", "11"): 20, ("rating", "118"): 30}
    assert_reaches(net, grid, day[1], grid, values)
    couple(net, day[2])
    assert objective(net)[-1] == pytest.approx(optimum(grid, day[2]), rel=1e-6)
    assert HubIntervals.of(net.hub.state.view).topology(day[2][0]) == first
    assert {topic.attempt for topic, _ in net.hub_messages()} == {0}, "changes that come early cost no attempt"


@pytest.mark.heavy
def test_an_outage_that_splits_a_region_makes_an_island_with_its_own_price(grid: Grid) -> None:
    net, day = net_of(2)
    net = replace(net, fallback="held")
    bridge = next(one.id for one in grid.branches if {one.from_bus, one.to_bus} == {"207", "208"})
    announce(net, 1, during(day[0], out(bridge)))
    couple(net, day[0])
    assert_reaches(net, grid, day[0], grid, {("branch_in_service", bridge): 0})
    here = RegionIntervals.of(net.regions[1].state.view)
    island = [one for name, one in here.positions(day[0][0]).items() if net.resources[1][name] == "207"]
    assert abs(sum(one.power_w for one in island)) <= RULES.tolerance_w < max(one.power_w for one in island)
    # The held exchange dates from a grid with one more boundary bus.
    offer_all(net, day[1])
    net.unrelayed = {1}
    net.run(day[1][0])
    for _ in range(4):
        net.step()
    assert abs(net_export_w(net, 1, day[0])) > 10 * MW
    assert net_export_w(net, 1, day[1]) == pytest.approx(net_export_w(net, 1, day[0]), abs=100 * RULES.tolerance_w)


@pytest.mark.heavy
def test_a_plant_at_a_new_bus_sells_once_its_line_is_there(grid: Grid) -> None:
    net, day = net_of(2, ghost="quarry")
    plant = {"ghost": ("quarry", Curve(0, (OfferStep(300 * MW, -5 * 10**6),)))}
    day = [(interval, [first | plant, *others], best) for interval, (first, *others), best in day]
    line = BranchChange("new", None, rated("new", 80).limits, BranchModel("quarry", "103", 2000 * MW))
    announce(net, 0, GridChange("quarry", day[1][0].start_s, buses=("quarry",), branches=(line,)))
    for hour in day:
        couple(net, hour)
    branch = Branch("new", "quarry", "103", 0.0, 0.05, ratings=Ratings(80))
    assert_reaches(
        net, grid, day[1], replace(grid, buses=(*grid.buses, Bus("quarry")), branches=(*grid.branches, branch))
    )
    here = RegionIntervals.of(net.regions[0].state.view)
    assert [here.positions(hour[0])["ghost"].power_w for hour in day] == [0, pytest.approx(80 * MW, abs=10)]
    assert not any(b"quarry" in one.block.payload for one in net.hub.blocks), "the hub learns nothing of the new bus"


@pytest.mark.heavy
def test_changes_that_reach_the_hub_after_the_interval_began_exclude_nobody(grid: Grid) -> None:
    net, day = net_of(1)
    offer_all(net, day[0])
    announce(net, 0, during(day[0], rated("11", 20)))
    net.unrelayed, net.target = {0}, day[0][0]
    while HubIntervals.of(net.hub.state.view).running is None:
        net.step()
    net.unrelayed, net.silent = set(), {2}
    for _ in range(3):
        net.step()
    net.silent = set()
    net.run(day[0][0])
    assert_reaches(net, grid, day[0], grid, {("rating", "11"): 20})
    assert {topic.attempt for topic, _ in net.hub_messages()} == {1}


@pytest.mark.heavy
def test_a_region_that_cannot_reach_the_hub_clears_on_its_changed_grid() -> None:
    net, day = net_of(1)
    announce(net, 1, during(day[0], out("52")))
    net.unrelayed = {1}
    couple(net, day[0])
    for _ in range(4):
        net.step()
    positions = RegionIntervals.of(net.regions[1].state.view).positions(day[0][0])
    island = [one.power_w for name, one in positions.items() if net.resources[1][name] == "207"]
    assert abs(sum(island)) <= RULES.tolerance_w < max(island)


@pytest.mark.heavy
def test_a_change_after_gate_closure_waits_and_one_that_does_not_fit_is_skipped(grid: Grid) -> None:
    net, day = net_of(2)
    offer_all(net, day[0])
    net.target = day[0][0]
    while RegionIntervals.of(net.regions[0].state.view).gate is None:
        net.step()
    announce(net, 0, GridChange("late", day[0][0].start_s, branches=(rated("11", 20),)))
    announce(net, 0, GridChange("typo", day[0][0].start_s, branches=(out("25"), out("2S"))))
    net.run(day[0][0])
    assert objective(net) == [pytest.approx(optimum(grid, day[0]), rel=1e-6)]
    couple(net, day[1])
    assert_reaches(net, grid, day[1], grid, {("rating", "11"): 20})
    assert net.region_duties[0]["v0"].skipped[0].startswith("change typo: the region has no branch 2S")


def test_an_unusable_summary_excludes_only_its_region(monkeypatch: pytest.MonkeyPatch) -> None:
    net, day = net_of(1)
    lie = GridSummary(net.public.equivalents[1][:-9]).encode()
    for duty in net.region_duties[1].values():
        false = replace(duty._grid.version(()), summary=lie)
        monkeypatch.setattr(duty._grid, "version", lambda _changes, version=false: version)
    couple(net, day[0])
    ended = HubIntervals.of(net.hub.state.view).ended
    assert ended is not None
    assert (ended.coupled, ended.excluded) == (True, (1,))
    assert [message.regions for _, message in net.hub_messages() if isinstance(message, Blamed)] == [(1,)]

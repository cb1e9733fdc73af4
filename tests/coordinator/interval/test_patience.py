"""A region whose neighbours are silent has its schedule before delivery begins. Each block takes a second."""

from dataclasses import replace

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import ALONE, Interval, Step, Topic
from tests.coordinator.interval.interval_support import HUB_NUMBERS, IntervalNet
from tests.coordinator.interval.test_intervals import offer_all
from tests.coordinator.ledger.support import TIME_MS
from tests.coordinator.node.small_market import cut_grid, small_hours, write_grid

pytestmark = pytest.mark.slow

CLOSURE_S = 25
FIRST = Interval(TIME_MS // 1000 + 1 + CLOSURE_S, 3600)


@pytest.fixture
def net(tmp_path):
    """Return three regions with offers for two intervals, at the moment when the first gate is due."""
    write_grid(tmp_path)
    _, ((_, regions, _),) = small_hours(tmp_path, 1, 1)
    resources = [{name: bus for name, (bus, _) in region.items()} for region in regions]
    numbers = {**HUB_NUMBERS, "step_s": 20, "absent_s": 8}
    net = IntervalNet(cut_grid(tmp_path), resources, FIRST.start_s, numbers, gate_closure_s=CLOSURE_S)
    for interval in (FIRST, replace(FIRST, start_s=FIRST.end_s)):
        offer_all(net, (interval, regions, 0))
    net.target = FIRST
    return net


def step_until_delivery(net, step=None):
    """Go on until the last second before delivery, or until the hub waits for a step. Return the schedule's topic."""
    while net.regions[0].state.header.time_ms < 1000 * (FIRST.start_s - 1):
        net.step()
        if (running := HubIntervals.of(net.hub.state.view).running) and running.waiting_for is step:
            break
    return RegionIntervals.of(net.regions[0].state.view).scheduled_topic


@pytest.mark.heavy
@pytest.mark.parametrize("silent_from", [None, Step.INJECT])
def test_the_schedule_comes_in_time_and_neighbours_that_return_do_not_count_on_the_region(net, silent_from):
    if silent_from:
        step_until_delivery(net, silent_from)
    net.silent = {1, 2}
    assert step_until_delivery(net) == Topic(FIRST, Step.SCHEDULE, ALONE)
    net.silent = set()
    net.run(FIRST)
    assert 0 in HubIntervals.of(net.hub.state.view).absent
    net.run(replace(FIRST, start_s=FIRST.end_s))
    assert HubIntervals.of(net.hub.state.view).absent == ()


def test_neighbours_that_are_only_slow_are_coupled(net):
    net.silent = {1, 2}
    for _ in range(11):
        net.step()
    net.silent = set()
    net.run(FIRST)
    assert HubIntervals.of(net.hub.state.view).absent == ()


def test_a_region_that_has_voted_waits_for_the_decision(net):
    step_until_delivery(net, Step.VOTE)
    net.silent = {1, 2}
    assert step_until_delivery(net) is None

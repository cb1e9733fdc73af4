"""Tests with tie-lines of RTS-GMLC out of service: each hour reaches the optimum of its own topology."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.topics import Interval, Step
from coordinator.interval.validator.dispatch import offered
from coordinator.ledger.machine.invariants import check_books
from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from tests.coordinator.interval.interval_support import HUB_NUMBERS, RULES, IntervalNet
from tests.coordinator.interval.test_intervals import TIE_METERS, Hour, net_export_w, net_of, objective, offer_all

pytestmark = pytest.mark.slow

OF_REGION_2 = ("tie-119", "tie-12", "tie-24", "tie-41")


def optimum(net: IntervalNet, hour: Hour, ties_out: Sequence[str]) -> float:
    """Return the objective of one central market for all regions, without these tie-lines."""
    names = [f"tie-{branch}" for branch in net.cut.network.branch_ids]
    network = net.cut.network.without_branches(np.array([names.index(tie) for tie in ties_out], dtype=np.int64))
    entries = [entry for region in hour[1] for entry in region.items()]
    resources = {name: Resource(bus, "alice") for name, (bus, _) in entries}
    table = offered({name: curve for name, (_, curve) in entries}, resources, network, RULES).table
    return solve_central(Problem(network, table.steps, RULES)).objective_micro_per_h


def couple(net: IntervalNet, hour: Hour) -> None:
    offer_all(net, hour)
    net.run(hour[0])


def assert_optimal(net: IntervalNet, day: Sequence[Hour], outages: Sequence[Sequence[str]]) -> None:
    optima = [optimum(net, hour, ties_out) for hour, ties_out in zip(day, outages, strict=True)]
    for reached, best in zip(objective(net), optima, strict=True):
        assert abs(reached - best) <= 1e-6 * abs(best)


def ties_out(net: IntervalNet, interval: Interval) -> tuple[str, ...]:
    return HubIntervals.of(net.hub.state.view).ties_out(interval)


@pytest.mark.heavy
def test_a_tie_line_outage_while_validators_restart() -> None:
    net, day = net_of(3)
    couple(net, day[0])
    start = day[1][0].start_s
    assert net.switch(0, "tie-24", start, out=True) == ""
    assert net.switch(0, "tie-24", day[2][0].start_s, out=False) == ""
    for _ in range(4):
        net.step()
    net.hub_duties["v1"] = net.new_hub_duty("v1")
    net.region_duties[1]["v2"] = net.new_region_duty(1, "v2")
    couple(net, day[1])
    assert net.hub_duties["v1"].fault == ""
    assert ties_out(net, day[1][0]) == ("tie-24",)
    couple(net, day[2])
    assert ties_out(net, day[2][0]) == ()
    assert_optimal(net, day, [(), ("tie-24",), ()])
    assert HubIntervals.of(net.hub.state.view).absent == ()


@pytest.mark.heavy
def test_a_region_is_an_island_for_two_hours() -> None:
    net, day = net_of(4)
    net = IntervalNet(net.cut, net.resources, net.opens_s, HUB_NUMBERS, tie_meters=TIE_METERS)
    couple(net, day[0])
    for tie in OF_REGION_2:
        assert net.switch(1, tie, day[1][0].start_s, out=True) == ""
        assert net.switch(1, tie, day[3][0].start_s, out=False) == ""
    for _ in range(24):
        net.step()
    for hour in day[1:]:
        couple(net, hour)
    assert_optimal(net, day, [(), OF_REGION_2, OF_REGION_2, ()])
    for agreement, hour in zip(net.agreements(), day, strict=True):
        is_island = hour in day[1:3]
        assert (agreement.regions[1].amount == 0) == is_island
        carried = {end.name for transfer in agreement.regions for end in transfer.ends if end.export_w}
        assert carried.isdisjoint(OF_REGION_2) == is_island
        assert "tie-118" in carried
        assert (abs(net_export_w(net, 1, hour)) <= RULES.tolerance_w * 24) == is_island
    for chain in (net.hub, *net.regions):
        check_books(chain.state.tree)


@pytest.mark.heavy
def test_a_late_outage_applies_from_the_next_hour() -> None:
    net, day = net_of(2)
    offer_all(net, day[0])
    net.target = day[0][0]
    while (running := HubIntervals.of(net.hub.state.view).running) is None or running.waiting_for is Step.COMMIT:
        net.step()
    assert net.switch(2, "tie-118", day[0][0].start_s, out=True) == ""
    net.run(day[0][0])
    couple(net, day[1])
    assert_optimal(net, day, [(), ("tie-118",)])


def test_an_outage_after_a_commitment_restarts_the_interval_with_all_regions() -> None:
    net, day = net_of(1)
    offer_all(net, day[0])
    assert net.switch(1, "tie-41", day[0][0].start_s, out=True) == ""
    net.unrelayed, net.target = {0, 1, 2}, day[0][0]
    for _ in range(8):
        net.step()
    net.unrelayed = {0, 2}
    for _ in range(3):
        net.step()
    assert ties_out(net, day[0][0]) == ("tie-41",)
    net.unrelayed = set()
    net.run(day[0][0])
    assert_optimal(net, day, [("tie-41",)])
    assert HubIntervals.of(net.hub.state.view).absent == ()


@pytest.mark.heavy
def test_an_excluded_region_exchanges_nothing_as_an_island() -> None:
    net, day = net_of(2)
    net = IntervalNet(net.cut, net.resources, net.opens_s, HUB_NUMBERS, fallback="held")
    couple(net, day[0])
    assert abs(net_export_w(net, 1, day[0])) > 10**7
    for tie in OF_REGION_2:
        assert net.switch(1, tie, day[1][0].start_s, out=True) == ""
    for _ in range(6):
        net.step()
    offer_all(net, day[1])
    net.unrelayed = {1}
    net.run(day[1][0])
    net.unrelayed = set()
    for _ in range(8):
        net.step()
    assert HubIntervals.of(net.hub.state.view).absent == (1,)
    assert abs(net_export_w(net, 1, day[1])) <= RULES.tolerance_w * 24
    assert net.agreements()[-1].regions[1].amount == 0

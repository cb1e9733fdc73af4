"""Tests of validators that restart during an interval: the result does not change."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.decisions import Agreed
from coordinator.interval.statements.topics import Interval
from tests.coordinator.interval.interval_support import HUB_NUMBERS, IntervalNet
from tests.coordinator.interval.test_intervals import Hour, offer_all
from tests.coordinator.ledger.support import VALIDATORS
from tests.coordinator.node.small_market import OPENS_S, cut_grid, small_hours, write_grid

pytestmark = pytest.mark.slow

Result = tuple[list[Agreed], list[dict[str, Position]]]


@pytest.fixture
def hours(tmp_path: Path) -> list[Hour]:
    """Return the offers of two hours in a small market with congested tie-lines."""
    write_grid(tmp_path)
    length = HUB_NUMBERS["duration_s"]
    day = small_hours(tmp_path, 2, 2)[1]
    return [(Interval(OPENS_S + k * length, length), regions, optimum) for k, (_, regions, optimum) in enumerate(day)]


def second_hour(folder: Path, hours: list[Hour]) -> IntervalNet:
    """Return a net after the first hour, with offers for the second one."""
    resources = [{name: bus for name, (bus, _) in region.items()} for region in hours[0][1]]
    net = IntervalNet(cut_grid(folder), resources, OPENS_S, price_seed=bytes(range(32)).hex())
    offer_all(net, hours[0])
    net.run(hours[0][0])
    offer_all(net, hours[1])
    net.target = hours[1][0]
    return net


def result(net: IntervalNet, hour: Hour) -> Result:
    """Return all agreements, and the schedules of the hour. All regions must have taken part."""
    assert HubIntervals.of(net.hub.state.view).absent == ()
    return net.agreements(), [RegionIntervals.of(region.state.view).positions(hour[0]) for region in net.regions]


def restart(net: IntervalNet, *names: str) -> None:
    """Restart these validators on the hub and in all regions."""
    for name in names:
        net.hub_duties[name] = net.new_hub_duty(name)
        for number in range(len(net.regions)):
            net.region_duties[number][name] = net.new_region_duty(number, name)


@pytest.mark.heavy
def test_all_validators_can_restart_at_any_moment_of_an_interval(tmp_path: Path, hours: list[Hour]) -> None:
    undisturbed = second_hour(tmp_path, hours)
    first = len(undisturbed.hub.blocks)
    undisturbed.run(hours[1][0])
    wanted, blocks = result(undisturbed, hours[1]), len(undisturbed.hub.blocks) - first
    assert blocks > 8
    for moment in range(0, blocks, 2):
        net = second_hour(tmp_path, hours)
        for _ in range(moment):
            net.step()
        restart(net, *VALIDATORS)
        net.run(hours[1][0], limit=blocks + 2)
        assert result(net, hours[1]) == wanted, f"restarted after {moment} of {blocks} blocks"


@pytest.mark.heavy(keep=["6"])
@pytest.mark.parametrize("moment", [6, 8])
def test_an_outage_in_the_next_interval_does_not_change_the_current_one(
    tmp_path: Path, hours: list[Hour], moment: int
) -> None:
    """Regression: validators dropped the statements before the announcement, and each region cleared its own market."""
    net = second_hour(tmp_path, hours)
    for _ in range(moment):
        net.step()
    tie = next(name for name, *ends in net.tie_ends() if 0 in ends)
    assert net.switch(0, tie, hours[1][0].end_s, out=True) == ""
    for _ in range(3):
        net.step()
    restart(net, "v0", "v1")
    net.run(hours[1][0], limit=45)
    assert result(net, hours[1])[0][-1].objective_micro_per_h == pytest.approx(hours[1][2], rel=1e-6)


@pytest.mark.heavy
def test_one_validator_restarts_while_another_one_is_down(tmp_path: Path, hours: list[Hour]) -> None:
    """Three of four validators are a quorum, so the restarted one must take part at once."""
    net = second_hour(tmp_path, hours)
    for _ in range(5):
        net.step()
    restart(net, "v0")
    net.idle_validators = {(number, "v1") for number in range(-1, len(net.regions))}
    net.run(hours[1][0])
    assert result(net, hours[1])[0][-1].objective_micro_per_h == pytest.approx(hours[1][2], rel=1e-6)


@pytest.mark.heavy
def test_a_region_confirms_its_schedule_even_if_its_next_gate_is_closed(tmp_path: Path, hours: list[Hour]) -> None:
    """The confirmation is late if the validator whose turn it is has stopped."""
    net, hour = second_hour(tmp_path, hours), hours[1][0]
    while not RegionIntervals.of(net.regions[0].state.view).positions(hour):
        net.step()
    net.unrelayed, net.target = {0}, Interval(hour.end_s, hour.duration_s)
    net.step()
    assert RegionIntervals.of(net.regions[0].state.view).gate == net.target
    net.unrelayed = set()
    net.step()
    hub = HubIntervals.of(net.hub.state.view)
    assert (hub.last, hub.absent) == (hour, ())

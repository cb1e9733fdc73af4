"""An interval is in flight when its chains stop, and are lifted to version 9. It ends, and the next one is coupled."""

from dataclasses import replace

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import ALONE, Step
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.registry import PROTOCOL, Protocol, protocol
from coordinator.market.tree.layout import TOP
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.interval_support import HUB_NUMBERS, IntervalNet
from tests.coordinator.interval.suspension.valley import Valley, hour
from tests.coordinator.interval.test_full_lines import offer
from tests.coordinator.interval.tree import support
from tests.coordinator.interval.tree.support import OPENS_S, TreeNet, curves
from tests.coordinator.interval.tree.test_agreement import TREE, check_optimal, ring
from tests.coordinator.market.test_price_rule import congested_market

pytestmark = pytest.mark.slow
_STEPS = [None, Step.SUBMIT, Step.RESULT, Step.INJECT, Step.STATE, Step.VOTE, Step.DECISION, Step.SCHEDULE]


def lift(*chains):
    for chain in chains:
        view = chain.state.view
        view.put(PROTOCOL, Protocol(9, 9, 9).encode())
        chain.state = replace(chain.state, tree=view.tree)


def upgrade(net, *, is_hub_first, blocks=2):
    """Restart all validators, and lift hub and regions some blocks apart. An old chain takes no transaction."""

    def only_if_lifted(deliveries):
        return lambda source, target, *rest: (
            deliveries(source, target, *rest) if protocol(target.state.view).version == 9 else []
        )

    net._signed_by_a_quorum = only_if_lifted(net._signed_by_a_quorum)
    net._relay = only_if_lifted(net._relay)
    net.restart_hub()
    for number in range(len(net.regions)):
        net.restart(number)
    for chains in ([net.hub], net.regions) if is_hub_first else (net.regions, [net.hub]):
        lift(*chains)
        for _ in range(blocks):
            net.step()


def run_until(net, step):
    """Add blocks until the hub waits for this step. None stands for closed gates before the hub has begun."""
    for _ in range(60):
        net.step()
        if getattr(HubIntervals.of(net.hub.state.view).running, "waiting_for", None) is step:
            return
    raise AssertionError(f"the hub never waits for {step}: {net.hub_messages()[-3:]}")


def old_net(version, market):
    resources = [{name: bus for name, (bus, _) in own.items()} for own in curves(market).values()]
    net = IntervalNet(
        market.cut(), resources, OPENS_S, HUB_NUMBERS | {"step_s": 6}, version=version, computes_once=True
    )
    net.target = offer(net, market, 0)
    return net


def check_next_is_coupled(market, net):
    net.run(offer(net, market, 1))
    ended = HubIntervals.of(net.hub.state.view).ended
    assert (ended.coupled, ended.excluded) == (True, ())
    assert net.hub_duties["v0"].verdicts.refuted is None
    for chain in (net.hub, *net.regions):
        check_books(chain.state.tree)


@pytest.mark.parametrize("step", _STEPS, ids=lambda step: getattr(step, "name", "gate"))
@pytest.mark.parametrize(("version", "is_hub_first"), [(1, True), (5, False), (8, True), (8, False)])
def test_regions_clear_alone_unless_they_have_their_schedules(version, step, is_hub_first):
    market = congested_market()
    net = old_net(version, market)
    run_until(net, step)
    upgrade(net, is_hub_first=is_hub_first)
    for _ in range(16):
        net.step()
    assert HubIntervals.of(net.hub.state.view).running is None
    for region in net.regions:
        topic = RegionIntervals.of(region.state.view).scheduled_topic
        # The regions have set their schedules in the block after the agreement.
        assert (topic.interval, topic.attempt == ALONE) == (net.target, step is not Step.SCHEDULE)
    check_next_is_coupled(market, net)


@pytest.mark.parametrize("is_hub_first", [True, False], ids=["hub first", "regions first"])
def test_a_region_that_has_missed_the_agreement_clears_alone(is_hub_first):
    market = congested_market()
    net = old_net(6, market)
    for _ in range(60):
        run_until(net, Step.DECISION)
        net.silent = {1}
        net.step()
        if net.agreements():
            break
        net.silent = set()
    net.silent = set()
    upgrade(net, is_hub_first=is_hub_first)
    net.run(net.target)
    topics = [RegionIntervals.of(region.state.view).scheduled_topic for region in net.regions]
    assert [topic.attempt == ALONE for topic in topics] == [False, True]
    check_next_is_coupled(market, net)


def test_a_hub_that_has_finished_the_interval_is_checked_by_the_rules_under_which_it_began(monkeypatch):
    """Release 0.10.0 went on with the rounds after a new version, and its blocks must still be proven."""
    monkeypatch.setattr("coordinator.interval.validator.hub_duty.hub_abandons", lambda _: False)
    monkeypatch.setattr("coordinator.interval.validator.region_duty.region_abandons", lambda *_: False)
    market = congested_market()
    net = old_net(5, market)
    run_until(net, Step.RESULT)
    lift(net.hub)
    net.restart_hub()
    net.run(net.target)
    check_next_is_coupled(market, net)
    results = {topic.interval: stated.message for topic, stated in net.hub_messages() if topic.step is Step.RESULT}
    has_moves = [bool(pb.CouplingResult.FromString(result).intervals[0].moves) for result in results.values()]
    assert (len(net.agreements()), has_moves) == (2, [False, True])


@pytest.mark.heavy(keep=["3-ends after the lift"])
@pytest.mark.parametrize("blocks", [2, 12], ids=["ends after the lift", "ends before it"])
@pytest.mark.parametrize("version", [3, 8])
def test_the_energy_of_the_interval_is_billed_and_settled(tmp_path, version, blocks):
    """In both hours, the town takes 400 kWh. The suspension price is the usual one, 50 per MWh."""
    valley = Valley(tmp_path, version=version)
    net = valley.net
    valley.trade(0)
    for region, name in (("upland", "hydro"), ("town", "square")):
        net.offer(valley.names.index(region), hour(1), {name: valley.offers[name]})
    net.target = hour(1)
    run_until(net, Step.VOTE)
    upgrade(net, is_hub_first=False, blocks=blocks)
    net.run(hour(1))
    valley.bill(0, hydro=400, square=-400)
    valley.bill(1, hydro=400, square=-400)
    assert valley.settle(2) == {"town": -40, "upland": 40}
    assert (valley.paid_eur(1, "hydro"), valley.paid_eur(1, "square"), valley.open_eur) == (20, -20, {})


@pytest.mark.heavy(keep=["hub-8"])
@pytest.mark.parametrize(("hub", "step"), [("group 1.1", Step.GATE), (TOP, Step.DECISION), ("group 1.1", Step.VOTE)])
def test_a_tree_ends_the_interval_on_all_levels(monkeypatch, hub, step):
    monkeypatch.setattr(support, "IntervalChain", lambda **keys: IntervalChain(**keys, version=6))
    net = TreeNet(ring(), TREE, step_s=4)
    net.open()
    net.until(lambda: getattr(net.hub(hub).running, "waiting_for", None) is step)
    lift(*net.chains.values())
    net.validators = {name: [net._validator(name), net._validator(name)] for name in net.chains}
    net.until(lambda: not any(net.hub(name).running for name in net.tree.groups))
    assert net.alone() == set(net.regions)
    check_optimal(net.run(), ring())
    assert net.all_money() == 0

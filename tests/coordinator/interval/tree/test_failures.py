"""Members of a tree that fall silent or lie, and hubs that stop. The others go on, and no money is lost or made."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.interval.statements.decisions import Agreed, Blamed, Committed, Computed
from coordinator.interval.statements.groups import Accepted, Results, Submitted, decode_member_message
from coordinator.interval.statements.topics import Step, Topic
from coordinator.market.central import solve_central
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.tree.layout import TOP
from protos.gridaccord.v1 import tree_pb2
from tests.coordinator.interval.tree.support import TreeNet
from tests.coordinator.interval.tree.test_agreement import TREE, check_optimal, check_paid, ring
from tests.support.coupling import MW, generator, small_market

pytestmark = pytest.mark.slow


def check_without(net, whole, names):
    """Check the optimum of the ring in which these regions have no offers, no demand, no links and no own limits."""
    market, region_of = ring(), dict(zip(ring().network.bus_ids, ring().region_of_bus, strict=True))
    lines = [(int(one.from_bus), int(one.to_bus), 0.1) for one in market.grid.branches]
    limits = {5: 5} | ({} if "A" in names else {0: 90})
    rest = small_market(
        lines,
        "ABCDEFGA",
        [offer for offer in market.offers if region_of[offer.bus] not in names],
        {int(bus): power_w for bus, power_w in market.demand_w.items() if region_of[bus] not in names},
        limits_mw=limits,
        links=[] if {*names} & {"A", "D"} else [(0, 3, -10, 10)],
    )
    assert [net.regions[number] for number in whole.excluded] == [*names]
    central = solve_central(rest.problem()).objective_micro_per_h
    assert whole.agreed.objective_micro_per_h == pytest.approx(central, rel=1e-7)
    assert net.all_money() == 0


def waits_for(net, name, step, number=None):
    def holds():
        running = net.hub(name).running
        return running is not None and running.waiting_for is step and number in (None, running.round)

    return holds


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("region", "hub", "step"), [("D", TOP, None), ("B", "group 1.1", Step.GATE), ("A", "group 1.1", Step.VOTE)]
)
def test_only_the_silent_region_is_excluded_and_it_returns(region, hub, step):
    net = TreeNet(ring(), TREE)
    net.open()
    if step is not None:
        net.until(waits_for(net, hub, step))
    net.stopped = {region}
    check_without(net, net.finish(), region)
    net.stopped = set()
    net.until(lambda: net.alone() == {region})
    check_optimal(net.run(), ring())


@pytest.mark.heavy
def test_a_group_of_two_begins_with_the_hub_above_if_one_member_is_silent():
    net = TreeNet(ring(), [["A", "B"], ["C", "D", "E", "F"], "G"])
    net.stopped = {"B"}
    check_without(net, net.run(), "B")


@pytest.mark.heavy
def test_the_regions_of_a_stopped_group_clear_alone_and_return():
    net = TreeNet(ring(), TREE)
    net.stopped = {"group 2"}
    whole = net.run()
    check_without(net, whole, "DEF")
    net.stopped = set()
    net.until(lambda: net.alone() == {*"DEF"})
    check_optimal(net.run(), ring())
    assert net.all_money() == 0


@pytest.mark.heavy(keep=["nested"])
@pytest.mark.parametrize("members", [["B", "C", "E"], [["B", "C"], "E"]], ids=["flat", "nested"])
def test_the_trade_through_a_stopped_group_keeps_the_limit_of_a_tie_line_inside_it(members):
    """A supplies D through B, C and E. Only 30 MW pass from B to C, so D makes 20 MW at 50, and the rent is 30 * 30."""
    lines = [(bus, bus + 1, 0.1) for bus in range(4)]
    offers = [generator("coal", 0, (100 * MW, 20)), generator("gas", 4, (100 * MW, 50))]
    market = small_market(lines, "ABCED", offers, {4: 50 * MW}, limits_mw={1: 30})
    net = TreeNet(market, ["A", "D", members])
    net.stopped = {"group 3"}
    whole = net.run()
    assert whole.agreed.objective_micro_per_h == (30 * 20 + 20 * 50) * MICRO
    assert (whole.outcome.tie_shadow_price / (MICRO << PRICE_BITS)).tolist() == pytest.approx([0, -30, 0, 0])
    paid = {transfer.name: transfer.amount / MICRO for transfer in whole.agreed.regions}
    assert paid == pytest.approx({"A": 600, "B": 450, "C": 450, "E": 0, "D": -1500}, abs=1e-4)
    assert net.all_money() == 0


@pytest.mark.heavy
def test_a_group_that_stops_after_its_last_vote_still_passes_the_agreement_on():
    """The hub above pays from the group's collateral meanwhile. The group repays it from its members' money."""
    net = TreeNet(ring(), TREE)
    net.open()
    net.until(waits_for(net, TOP, Step.SCHEDULE))
    net.stopped = {"group 2"}
    net.until(lambda: net.hub().last is not None and hub_books(net.chains[TOP].state).claim("group 2", "EUR"))
    net.stopped, net.restarts = set(), True
    net.validators["group 2"][0] = net._validator("group 2")
    net.until(lambda: not hub_books(net.chains[TOP].state).claim("group 2", "EUR"))
    whole = net.finish()
    check_optimal(whole, ring())
    check_paid(net, [whole])


@pytest.mark.heavy
def test_groups_stop_waiting_for_a_hub_that_is_down_and_meet_again():
    net = TreeNet(ring(), TREE)
    net.stopped = {TOP}
    net.open()
    net.until(lambda: net.alone() == {*"ABCDEF"})
    net.stopped = set()
    check_optimal(net.run(), ring())


def with_certificate(**changes):
    def forge(topic, message):
        vote = decode_member_message(message) if topic.step is Step.VOTE else None
        if not isinstance(vote, Accepted) or not vote.certificate:
            return message
        certificate = tree_pb2.MemberCertificate.FromString(vote.certificate)
        for name in changes:
            certificate.ClearField(name)
        certificate.MergeFrom(tree_pb2.MemberCertificate(**changes))
        return replace(vote, certificate=certificate.SerializeToString()).encode()

    return forge


def in_step(step, change):
    return lambda topic, message: change(message) if topic.step is step else message


def endless_objections():
    said = {}

    def forge(topic, message):
        said.setdefault(topic.step, message)
        return said[Step.SUBMIT] if topic.step is Step.VOTE else message

    return forge


LIES = {
    "commitment": in_step(Step.COMMIT, lambda one: replace(Committed.decode(one), message=b"\xff").encode()),
    "submission": in_step(Step.SUBMIT, lambda _: Submitted((), b"\xff").encode()),
    "no submission": in_step(Step.SUBMIT, lambda _: b""),
    "foreign link": in_step(Step.SUBMIT, lambda one: replace(Submitted.decode(one), idle_links=(0,)).encode()),
    "export": with_certificate(export_w=[1]),
    "objective": with_certificate(objective_exact="9" * 40),
    "result": with_certificate(result_digest=bytes(32)),
}


@pytest.mark.heavy
@pytest.mark.parametrize("lie", LIES)
def test_a_group_excludes_the_member_that_lies(lie):
    net = TreeNet(ring(), TREE)
    net.forge = lambda chain, topic, message: LIES[lie](topic, message) if chain == "B" else message
    check_without(net, net.run(), "B")
    assert net.alone() == {"B"}


@pytest.mark.heavy(keep=["group 2-DEF"])
@pytest.mark.parametrize(("liar", "regions"), [("G", "G"), ("group 2", "DEF")])
def test_the_top_hub_excludes_the_member_that_claims_a_huge_gap(liar, regions):
    net, lie = TreeNet(ring(), TREE), with_certificate(gap_exact="9" * 30)
    net.forge = lambda chain, topic, message: lie(topic, message) if chain == liar else message
    check_without(net, net.run(), regions)
    assert net.alone() == {*regions}


def test_a_region_cannot_object_for_ever():
    market = small_market(
        [(0, 1, 0.1), (1, 2, 0.1)], "ABC", [generator(f"g{k}", k, (9 * MW, 20 + k)) for k in range(3)], {2: MW}
    )
    net, lie = TreeNet(market, [["A", "B"], "C"], round_limit=3), endless_objections()
    net.forge = lambda chain, topic, message: lie(topic, message) if chain == "A" else message
    assert net.run().excluded == (0,)
    assert net.codes["round_limit"]


def test_a_region_without_enough_collateral_is_excluded_before_its_group_accepts():
    offers = [generator("a", 0, (50 * MW, 10)), generator("b", 1, (50 * MW, 50)), generator("c", 2, (50 * MW, 50))]
    market = small_market([(0, 1, 0.1), (1, 2, 0.1)], "ABC", offers, {1: 30 * MW, 2: MW})
    net = TreeNet(market, ["A", ["B", "C"]], collateral=200 * 10**6)
    assert net.run().excluded == (1,)
    assert [net.neutral(name) for name in "ABC"] == [10 * 10**6, 0, -10 * 10**6]


def changed_results(message, member, **changes):
    results = Results.decode(Computed.decode(message).message)
    parsed = [tree_pb2.MemberResult.FromString(data) for data in results.members]
    for place in range(len(parsed)) if member is None else [member]:
        for name, change in changes.items():
            values = getattr(parsed[place], name)
            values[:] = change(place, [*values])
    return Computed(replace(results, members=tuple(one.SerializeToString() for one in parsed)).encode()).encode()


def test_the_validators_of_the_top_hub_sign_any_optimal_dispatch_and_no_other():
    """A and B offer at the same price, and C is dearer. All three are at one bus's distance from the demand in D."""
    offers = [
        generator(name, bus, (10 * MW, price))
        for bus, (name, price) in enumerate(zip("abc", (20, 20, 21), strict=True))
    ]
    market = small_market([(bus, 3, 0.1) for bus in range(3)], "ABCD", offers, {3: 10 * MW})
    net = TreeNet(market, ["A", "B", "C", ["D"]])
    net.open()
    net.until(waits_for(net, TOP, Step.DECISION, 0))
    (duty, (topic,)), _ = net.validators[TOP][0]()
    ended = duty._round
    own = Results.decode(Computed.decode(duty.message(topic)).message).members

    def dispatch(*power_mw):
        hub = ended.next_hub()
        stated = hub._joined(None, own)[1]
        stated.accepted_w[:3] = [mw * MW for mw in power_mw]
        return ended.next_results(hub._divide(stated, balanced=True))

    assert duty.agrees(topic, dispatch(10, 0, 0))
    assert duty.agrees(topic, dispatch(3, 7, 0))
    assert not duty.agrees(topic, dispatch(3, 6, 1)), "dearer"
    assert not duty.agrees(topic, dispatch(3, 6, 0)), "demand is not met"
    message = duty.message(topic)
    assert not duty.agrees(
        topic, changed_results(message, None, price=lambda _, old: [one + (10 << 20) for one in old])
    )
    assert not duty.agrees(topic, changed_results(message, 0, angle=lambda _, old: [old[0] + 10**6, *old[1:]]))
    assert not duty.agrees(topic, Blamed((0,), "disliked").encode())
    assert not duty.agrees(topic, b"\x00junk")


@pytest.mark.heavy
def test_a_hub_in_a_tree_refuses_statements_out_of_turn():
    net = TreeNet(ring(), TREE)
    net.open()
    net.until(waits_for(net, "group 2", Step.SUBMIT))
    group, topic = net.chains["group 2"], net.hub("group 2").running.topic
    statements = [
        (topic, Blamed((0,), "only one").encode()),
        (replace(topic, step=Step.DECISION), Agreed(0, 0, (), ()).encode()),
        (topic, Computed(b"").encode()),
    ]
    assert group.block(*(group.statement(*one) for one in statements)) == ["unexpected", "unexpected", "malformed"]
    outage = net.chains["D"].statement(Topic(net.target, Step.OUTAGE), b"", group)
    assert group.block(outage) == ["other_topology"]
    check_optimal(net.finish(), ring())

"""Tests of outage statements: who can make them, from which interval they apply, and the resulting topology."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.interval.chain.region import OUTAGE, RegionIntervals
from coordinator.interval.statements.decisions import Committed
from coordinator.interval.statements.outages import Breaker, Outage
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.market.coupling.wire import topology_without
from gridaccord.cli.consortium.contents import encode_content
from tests.coordinator.interval.test_interval_hub import HOUR, NEXT, TOPOLOGY, Net

TIES = {"tie-1": ("A", "B"), "tie-2": ("B", "C")}


def net_with_ties() -> Net:
    return Net(ties=TIES, meters_ties=False)


def announce(net: Net, region: str, outage: Outage, signer: str = "bob") -> str:
    """Submit an outage to the region's chain. Return the receipt's code."""
    return net.regions[region].block((OUTAGE, outage.encode()), signer=signer)[0]


def relay(net: Net, region: str, number: int) -> str:
    """Submit the region's outage statement with this number to the hub. Return the receipt's code."""
    numbered = RegionIntervals.of(net.regions[region].state.view).outages.after(number - 1)
    assert numbered is not None
    next_number, outage = numbered
    assert next_number == number
    return net.relay(region, outage.topic(3600, number), outage.encode())


def switch(net: Net, region: str, number: int, tie: str, interval: Interval, *, out: bool) -> None:
    """Open or close a breaker on the region's chain and on the hub."""
    assert announce(net, region, Outage(tie, interval.start_s, out)) == ""
    assert relay(net, region, number) == ""


def commit(net: Net, region: str, interval: Interval, attempt: int, ties_out: tuple[str, ...]) -> str:
    topic = Topic(interval, Step.COMMIT, attempt)
    return net.relay(region, topic, Committed(topology_without(TOPOLOGY, ties_out), b"root").encode())


def test_one_region_can_open_a_tie_line_and_both_must_close_it() -> None:
    net = net_with_ties()
    switch(net, "A", 1, "tie-1", HOUR, out=True)
    assert net.books.ties_out(HOUR) == ("tie-1",)
    switch(net, "B", 1, "tie-1", HOUR, out=True)
    switch(net, "A", 2, "tie-1", HOUR, out=False)
    assert net.books.ties_out(HOUR) == ("tie-1",), "the other end is open"
    switch(net, "B", 2, "tie-1", NEXT, out=False)
    assert net.books.ties_out(HOUR) == ("tie-1",)
    assert net.books.ties_out(NEXT) == ()
    assert net.books.topology(NEXT) == TOPOLOGY != net.books.topology(HOUR)


def test_only_the_owner_of_an_end_can_open_it() -> None:
    net = net_with_ties()
    assert announce(net, "A", Outage("tie-2", HOUR.start_s, True)) == "not_owner"
    assert announce(net, "A", Outage("tie-1", HOUR.start_s, True), signer="alice") == "not_owner"
    assert announce(net, "A", Outage("tie-1", HOUR.start_s + 60, True)) == "no_such_interval"
    assert announce(net, "A", Outage("tie-1", 3600 * 10**9, True)) == "too_early"
    books = RegionIntervals.of(net.regions["A"].state.view)
    assert books.outages.after(0) is None


def test_a_byzantine_region_cannot_open_tie_lines_of_others() -> None:
    net = net_with_ties()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("coordinator.interval.chain.region_ties.RegionTies.breaker_owner", lambda *_: "bob")
        assert announce(net, "A", Outage("tie-2", HOUR.start_s, True)) == ""
    assert relay(net, "A", 1) == "not_its_tie"
    assert net.books.ties_out(HOUR) == ()


def test_an_outage_statement_cannot_be_replayed() -> None:
    net = net_with_ties()
    switch(net, "A", 1, "tie-1", HOUR, out=True)
    switch(net, "A", 2, "tie-1", HOUR, out=False)
    assert relay(net, "A", 1) == "again"
    assert net.books.ties_out(HOUR) == ()


def test_an_outage_after_gate_closure_applies_from_the_next_interval() -> None:
    net = net_with_ties()
    net.close_gates()
    assert announce(net, "A", Outage("tie-1", HOUR.start_s, True)) == ""
    assert RegionIntervals.of(net.regions["A"].state.view).outages.after(0) == (1, Outage("tie-1", NEXT.start_s, True))
    assert net.say(Step.COMMIT) == ["", "", ""]
    assert relay(net, "A", 1) == ""
    assert net.books.ties_out(HOUR) == ()
    assert net.books.ties_out(NEXT) == ("tie-1",)


def test_an_outage_during_an_interval_applies_from_the_next_one() -> None:
    net = net_with_ties()
    assert announce(net, "A", Outage("tie-1", HOUR.start_s, True)) == ""
    net.close_gates()
    assert net.say(Step.COMMIT) == ["", "", ""]
    assert relay(net, "A", 1) == ""
    assert net.books.ties_out(HOUR) == ()
    assert net.books.ties_out(NEXT) == ("tie-1",)


@pytest.mark.parametrize("order", ["CA", "ABC"])
def test_a_commitment_from_before_an_outage_restarts_the_interval_with_all_regions(order: str) -> None:
    """The commitment is one of those that begin the interval, or it arrives when the interval is under way."""
    net = net_with_ties()
    assert announce(net, "A", Outage("tie-1", HOUR.start_s, True)) == ""
    net.close_gates()
    if order[0] == "C":
        assert commit(net, "C", HOUR, 0, ()) == ""
    assert relay(net, "A", 1) == ""
    for name in order.lstrip("C"):
        assert commit(net, name, HOUR, 0, () if name == "C" else ("tie-1",)) == ""
    running = net.books.running
    assert running is not None
    assert (running.topic, running.excluded) == (Topic(HOUR, Step.COMMIT, 1), ())
    for name in "AB":
        assert commit(net, name, HOUR, 1, ("tie-1",)) == ""
    assert commit(net, "C", HOUR, 1, ()) == "other_topology"
    for _ in range(net.step_s):
        net.hub.block()
    running = net.books.running
    assert running is not None
    assert (running.waiting_for, running.excluded) == (Step.SUBMIT, (2,)), "the interval restarts only once"


def test_a_change_of_topology_ends_the_session() -> None:
    net = net_with_ties()
    switch(net, "A", 1, "tie-1", NEXT, out=True)
    net.close_gates()
    assert net.say(Step.COMMIT) == ["", "", ""]
    assert net.books.session is not None
    assert net.books.session.topology == TOPOLOGY
    net.to_decision()
    assert net.agree(0, 0, 0) == ""
    net.set_schedules(0, 0, 0)
    net.close_gates(NEXT)
    for name in net.names:
        assert commit(net, name, NEXT, 0, ("tie-1",)) == ""
    assert net.waits_for == Topic(NEXT, Step.SUBMIT, 0, 1)
    assert net.books.openings(net.waits_for) == (), "flowgates of another topology cannot be used"


CHANGES = st.lists(st.tuples(st.integers(0, 20), st.booleans()), max_size=30)


@pytest.mark.slow
@given(changes=CHANGES, now=st.lists(st.integers(0, 20), max_size=30))
def test_the_last_change_determines_the_state_of_a_breaker(changes: list[tuple[int, bool]], now: list[int]) -> None:
    """Compare with a list of hours, in which each change overwrites all later hours."""
    plain, breaker, known = [False] * 22, Breaker(), 0
    for (hour, is_open), at in zip(changes, now, strict=False):
        known = max(known, at)
        hour = max(hour, known + 1)
        plain[hour:] = [is_open] * (22 - hour)
        breaker = breaker.changed(hour, is_open, known)
        assert [breaker.is_open(at) for at in range(known, 22)] == plain[known:]
        assert Breaker.decode(breaker.encode()) == breaker
        assert len(breaker.changes) <= 1 + 22 - known


def test_the_topology_does_not_depend_on_the_order_of_outages() -> None:
    one, two = topology_without(TOPOLOGY, ["tie-1"]), topology_without(TOPOLOGY, ["tie-1", "tie-2"])
    assert len({TOPOLOGY, one, two, topology_without(one, ["tie-2"])}) == 4
    assert topology_without(TOPOLOGY, ["tie-2", "tie-1"]) == two
    assert topology_without(TOPOLOGY, []) == TOPOLOGY


def test_the_command_line_accepts_an_outage_as_json() -> None:
    text = json.dumps({"tie": "tie-119", "from_s": 7200, "out": True})
    assert Outage.decode(encode_content("tie_outage", text)) == Outage("tie-119", 7200, True)

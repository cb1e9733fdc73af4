"""Tests of the fallback rule: when an excluded region keeps its last exchange, and when it exchanges nothing."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.decisions import Agreed, Blamed, Computed, Transfer
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.fallback import KeptExchange
from coordinator.interval.validator.region_party import RegionKnowledge, RegionParty
from coordinator.ledger.errors import GenesisError
from coordinator.market.coupling.interval_state import PublicationWindow
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.interval.interval_chain import COLLATERAL
from tests.coordinator.interval.interval_support import RULES
from tests.coordinator.interval.test_interval_hub import HOUR, NAMES, NEXT, ROOT, Net
from tests.coordinator.interval.test_intervals import net_of

C = 2


def after_an_agreement(fallback: str = "held") -> Net:
    """Return a net after an hour in which all regions took part."""
    net = Net(fallback=fallback)
    net.close_gates()
    net.say(Step.COMMIT)
    net.to_decision()
    assert net.agree(-7, 3, 4) == ""
    net.set_schedules(-7, 3, 4)
    net.settle()
    return net


def say_next(net: Net, step: Step, attempt: int) -> None:
    """Let A and B make their statements in a step of the next hour."""
    topic = Topic(NEXT, step, attempt, 0 if step is Step.COMMIT else 1)
    for name in NAMES[:C]:
        assert net.relay(name, topic, ROOT) == ""


def without_c(net: Net) -> None:
    """Begin the next hour without C, until the hub waits for submissions of A and B."""
    net.close_gates(NEXT)
    say_next(net, Step.COMMIT, 0)
    for _ in range(net.step_s):
        net.hub.block()
    assert net.waits_for == Topic(NEXT, Step.SUBMIT, 0, 1)


def test_the_agreed_injections_are_stored_only_with_the_rule_held() -> None:
    assert after_an_agreement().books.held_injections() == dict.fromkeys(range(3), ROOT)
    assert after_an_agreement("zero_exchange").books.held_injections() == {}


def test_collateral_is_reserved_for_an_excluded_region_with_a_fixed_exchange() -> None:
    net = after_an_agreement()
    without_c(net)
    assert sorted(net.books.held_injections()) == [0, 1, C]
    assert net.books.escrow.reserved(net.books.nonce(NEXT), "C", "EUR") == COLLATERAL


def test_an_excluded_region_without_free_collateral_exchanges_nothing() -> None:
    net = after_an_agreement()
    view = net.hub.state.view
    HubIntervals.of(view).escrow.put_limit("C", "EUR", COLLATERAL - 5)
    net.hub.state = replace(net.hub.state, tree=view.tree)
    without_c(net)
    assert sorted(net.books.held_injections()) == [0, 1]


def test_an_excluded_region_exchanges_nothing_if_it_would_owe_more_than_its_collateral() -> None:
    net = after_an_agreement()
    without_c(net)
    for step in (Step.SUBMIT, Step.INJECT, Step.VOTE):
        say_next(net, step, 0)
        if step is not Step.VOTE:
            assert net.decide(Computed(b"hub")) == ""
    debits = (COLLATERAL + 1, 0, -COLLATERAL - 1)
    transfers = tuple(Transfer(name, amount) for name, amount in zip(NAMES, debits, strict=True))
    assert net.decide(Agreed(10, 0, transfers, ())) == "no_collateral"
    assert net.decide(Blamed((C,), "would owe too much")) == ""
    assert net.waits_for == Topic(NEXT, Step.COMMIT, 1, 0)
    assert sorted(net.books.held_injections()) == [0, 1]
    say_next(net, Step.COMMIT, 1)
    say_next(net, Step.SUBMIT, 1)
    assert net.decide(Blamed((C,), "again")) == "malformed", "a region at zero exchange cannot be blamed"


def test_an_excluded_region_exchanges_nothing_after_an_attempt_without_a_result() -> None:
    net = after_an_agreement()
    without_c(net)
    say_next(net, Step.SUBMIT, 0)
    for _ in range(net.step_s):
        net.hub.block()
    assert net.waits_for == Topic(NEXT, Step.COMMIT, 1, 0)
    assert sorted(net.books.held_injections()) == [0, 1]


@pytest.mark.parametrize(("limit", "holding"), [(COLLATERAL, [0, 1, C]), (COLLATERAL - 5, [])])
def test_all_regions_hold_or_none_after_an_interval_that_was_not_coupled(limit: int, holding: list[int]) -> None:
    net = after_an_agreement()
    view = net.hub.state.view
    HubIntervals.of(view).escrow.put_limit("C", "EUR", limit)
    net.hub.state = replace(net.hub.state, tree=view.tree)
    net.close_gates(NEXT)
    say_next(net, Step.COMMIT, 0)
    for _ in range(200):
        net.hub.block()
    assert net.ends() == [(HOUR, True), (NEXT, False)]
    assert sorted(net.books.held_injections()) == holding


def test_an_excluded_region_exchanges_nothing_if_it_cannot_deliver_its_fixed_exchange() -> None:
    net, day = net_of(1)
    party = RegionParty(RegionKnowledge(net.cut.regions[1], net.public, RULES, bytes(32), "EUR", PublicationWindow()))
    curves = {name: curve for name, (_, curve) in sorted(day[0][1][1].items())}
    resources = RegionIntervals.of(net.regions[1].state.view).resources()
    alone = party.schedule_alone(curves, resources)
    assert alone is not None
    block = net.public.interconnection.boundary_of(1)
    for export_w, is_delivered in ((10**7, True), (10**11, False)):
        fine = [export_w << 10, *(0 for _ in range(block.start + 1, block.stop))]
        held = pb.BoundaryInjection(intervals=[pb.IntervalInjection(injection_fine=fine)]).SerializeToString()
        schedule = party.schedule_alone(curves, resources, KeptExchange(held))
        assert schedule is not None
        assert (schedule != alone) == is_delivered
        exported = sum(row.power_w for row in Schedule.decode(schedule).rows)
        assert abs(exported - (export_w if is_delivered else 0)) <= RULES.tolerance_w * 24
        assert ("zero exchange" in party.fault) != is_delivered


def test_the_genesis_error_names_an_unknown_fallback_rule() -> None:
    with pytest.raises(GenesisError, match="zero_exchange or held, not freeze"):
        Net(fallback="freeze")

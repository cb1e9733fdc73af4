"""Tests of validators' duties with outdated proposals, slow attempts and unusable data."""

from __future__ import annotations

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_state import Running
from coordinator.interval.statements.decisions import Committed, Computed
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.hub_party import GateClosure, HubKnowledge, HubParty
from coordinator.interval.validator.region_party import RegionKnowledge, RegionParty
from coordinator.interval.validator.transcript import Transcript
from coordinator.market.coupling.interval_state import PublicationWindow
from tests.coordinator.interval.interval_chain import COLLATERAL
from tests.coordinator.interval.interval_support import RULES, IntervalNet
from tests.coordinator.interval.test_intervals import net_of, objective, offer_all
from tests.coordinator.ledger.support import VALIDATORS


def step_until(net: IntervalNet, step: Step, attempt: int, number: int) -> Running:
    """Add blocks until the hub waits for this step, attempt and round."""
    for _ in range(200):
        running = HubIntervals.of(net.hub.state.view).running
        if running is not None and (running.waiting_for, running.attempt, running.round) == (step, attempt, number):
            return running
        net.step()
    raise AssertionError(f"the hub never waits for {step.name} {attempt}.{number}")


@pytest.mark.slow
def test_validators_do_not_sign_the_result_of_an_earlier_round() -> None:
    net, day = net_of(1)
    offer_all(net, day[0])
    net.target, interval = day[0][0], day[0][0]
    running = step_until(net, Step.RESULT, 0, 2)
    old = dict(net.hub_messages())[Topic(interval, Step.RESULT, 0, 1)].encode()
    assert not any(duty.agrees(running.topic, old) for duty in net.hub_duties.values())
    net.run(interval)
    assert abs(objective(net)[-1] - day[0][2]) <= 1e-6 * day[0][2]
    assert all(not duty.fault for duty in net.hub_duties.values())


@pytest.mark.heavy
def test_an_attempt_can_outlast_the_stored_block_digests() -> None:
    net, day = net_of(2, step_s=60)
    offer_all(net, day[0])
    net.run(day[0][0])
    offer_all(net, day[1])
    net.target = day[1][0]
    net.idle_validators = {(-1, name) for name in VALIDATORS}
    step_until(net, Step.COMMIT, 1, 0)
    net.idle_validators = set()
    net.unrelayed = {1}
    for _ in range(20):
        net.step()
    net.unrelayed = set()
    net.run(day[1][0])
    assert abs(objective(net)[-1] - day[1][2]) <= 1e-6 * day[1][2]
    assert HubIntervals.of(net.hub.state.view).absent == ()


@pytest.mark.heavy
def test_validators_report_no_fault_of_their_own_if_the_regions_stop_within_an_attempt() -> None:
    net, day = net_of(1)
    offer_all(net, day[0])
    net.target = day[0][0]
    step_until(net, Step.INJECT, 0, 1)
    net.unrelayed = {0, 1, 2}
    for _ in range(200):
        net.step()
        if HubIntervals.of(net.hub.state.view).running is None:
            break
    net.step()
    assert not HubIntervals.of(net.hub.state.view).ended.coupled
    assert {duty.fault for duty in net.hub_duties.values()} == {""}


@pytest.mark.heavy
def test_a_transcript_drops_the_digests_of_earlier_intervals_but_not_that_of_the_gate() -> None:
    net, day = net_of(3)
    for hour in day:
        offer_all(net, hour)
        net.run(hour[0])
    transcript, gates = Transcript(), set[int]()
    for final in net.hub.blocks:
        transcript.add([(final.block, final.applied.receipts)])
        running = HubIntervals.of(final.applied.state.view).running
        if running is not None and running.gate_height:
            gates.add(running.gate_height)
            assert running.gate_height in transcript.digests
    assert len(gates) == 3
    assert min(transcript.digests) > sorted(gates)[1]


def test_after_an_unusable_commitment_validators_sign_only_the_blame() -> None:
    net, day = net_of(1)
    party = HubParty(HubKnowledge(net.public, RULES, "EUR", COLLATERAL))
    commit, submit = Topic(day[0][0], Step.COMMIT), Topic(day[0][0], Step.SUBMIT, 0, 1)
    party.begin(commit)
    unusable = Committed(net.public.topology_id, b"\xff").encode()
    party.close_gate(commit, dict.fromkeys(range(3), unusable), GateClosure((), bytes(32)))
    party.on_region_messages(submit, dict.fromkeys(range(3), b""))
    result = Topic(day[0][0], Step.RESULT, 0, 1)
    assert not party.agrees(result, Computed(b"anything").encode())
    blame = party.propose(result)
    assert blame is not None
    assert party.agrees(result, blame)


@pytest.mark.slow
def test_an_offer_at_a_bus_that_the_region_lacks_stops_no_other_offer() -> None:
    net, day = net_of(1, ghost="nowhere")
    offer_all(net, day[0])
    net.offer(0, day[0][0], {"ghost": Curve(5, ())})
    net.run(day[0][0])
    assert HubIntervals.of(net.hub.state.view).absent == ()
    assert abs(objective(net)[-1] - day[0][2]) <= 1e-6 * day[0][2]


def test_validators_abstain_if_they_cannot_compute_the_topology() -> None:
    net, day = net_of(1)
    commit, unknown = Topic(day[0][0], Step.COMMIT), ("tie-none",)
    hub = HubParty(HubKnowledge(net.public, RULES, "EUR", COLLATERAL))
    hub.begin(commit, unknown)
    known = RegionKnowledge(net.cut.regions[1], net.public, RULES, bytes(32), "EUR", PublicationWindow())
    region = RegionParty(known)
    region.begin(commit, {}, {}, {}, unknown)
    for party in (hub, region):
        assert party.awaits is None
        assert "tie-none" in party.fault
    assert region.message(commit) is None

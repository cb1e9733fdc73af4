"""Tests of validators whose machines round floats differently: they sign messages that differ only by rounding."""

from __future__ import annotations

import numpy as np
import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.schedules import Bill, Metered, Schedule, Scheduled
from coordinator.interval.statements.signed import statements_in
from coordinator.interval.statements.topics import Step
from coordinator.interval.validator.rounding import is_same
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.wire import HUB, only, parse
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.interval.interval_support import IntervalNet
from tests.coordinator.interval.test_intervals import net_of, objective, offer_all, rts_day
from topology.arrays import FloatArray, IntArray
from topology.kron import KronReduction

NOISE = 1e-14
"""Relative noise: a hundred times the effect of another order of summation."""


def last_message(net: IntervalNet, step: Step) -> bytes:
    """Return the last message of a region in a step."""
    blocks = ((one.block, one.applied.receipts) for one in net.hub.blocks)
    statements = (statement for block, receipts in blocks for statement, _ in statements_in(block, receipts))
    return [one.message for one in statements if one.topic.step is step][-1]


@pytest.mark.heavy(keep=["True"])
@pytest.mark.parametrize("secure", [False, True])
def test_an_interval_with_machines_that_round_differently(monkeypatch: pytest.MonkeyPatch, secure: bool) -> None:
    chance, before = np.random.default_rng(7), RegionAgent._put_in_force
    reduced = RegionAgent.inject

    def disturbed(values: FloatArray) -> FloatArray:
        return values * (1 + NOISE * chance.uniform(-1, 1, values.shape))

    def put_in_force(agent: RegionAgent, message: bytes, *, with_losses: bool) -> None:
        before(agent, message, with_losses=with_losses)
        agent._factors.values = disturbed(agent._factors.values)

    def inject(agent: RegionAgent, message: bytes) -> bytes:
        parsed = parse(pb.BoundaryInjection, reduced(agent, message), HUB)
        interval = only(parsed.intervals, HUB)
        interval.injection_fine[:] = [value + int(chance.integers(-1, 2)) for value in interval.injection_fine]
        return parsed.SerializeToString(deterministic=True)

    monkeypatch.setattr(RegionAgent, "_put_in_force", put_in_force)
    monkeypatch.setattr(RegionAgent, "inject", inject)
    for method in ("angles", "interior_response", "combined_boundary_rows") if secure else ():
        exact = getattr(KronReduction, method)
        monkeypatch.setattr(KronReduction, method, lambda *given, exact=exact: disturbed(exact(*given)))
    cut, day = rts_day(1 if secure else 2, secure=secure)
    net = IntervalNet(cut, [{name: bus for name, (bus, _) in own.items()} for own in day[0][1]], day[0][0].start_s)
    for hour in day:
        offer_all(net, hour)
        net.run(hour[0])
        assert HubIntervals.of(net.hub.state.view).absent == ()
        # The central program has other zones for losses.
        assert abs(objective(net)[-1] - hour[2]) <= (0.02 if secure else 1e-6) * hour[2]


@pytest.mark.slow
def test_numbers_can_differ_in_their_last_digits_but_choices_must_be_equal() -> None:
    net, day = net_of(1)
    offer_all(net, day[0])
    net.run(day[0][0])
    submission, injection, vote = (last_message(net, step) for step in (Step.SUBMIT, Step.INJECT, Step.VOTE))

    own = parse(pb.BoundaryInjection, injection, HUB)
    values: IntArray = np.array(own.intervals[0].injection_fine)
    for change, expected in ((1, True), (1 + (int(abs(values).max()) >> 20), False)):
        own.intervals[0].injection_fine[:] = [*values[:-1].tolist(), int(values[-1]) + change]
        assert is_same(Step.INJECT, injection, own.SerializeToString()) is expected

    offers = parse(pb.Submission, submission, HUB)
    offers.intervals[0].base_w[0] += 1
    assert not is_same(Step.SUBMIT, submission, offers.SerializeToString())

    other = parse(pb.Vote, vote, HUB)
    other.intervals[0].objective_exact = str(int(other.intervals[0].objective_exact) + 1)
    assert is_same(Step.VOTE, vote, other.SerializeToString())
    for text in ("+1", "1_0", "x", "9" * 5_000, ""):
        other.intervals[0].objective_exact = text
        assert not is_same(Step.VOTE, vote, other.SerializeToString())
    for gap in ("-1", ""):
        hostile = parse(pb.Vote, vote, HUB)
        hostile.intervals[0].gap_exact = gap
        assert not is_same(Step.VOTE, vote, hostile.SerializeToString()), "the hub would exclude the region"
    assert not is_same(Step.VOTE, vote, vote + b"\x7a\x01x"), "the message has an unknown field"
    assert not is_same(Step.VOTE, vote, b"\xff")


def test_schedules_can_differ_in_prices_and_bills_in_the_height_of_their_readings() -> None:
    schedule = Schedule(5, (Scheduled("unit", 10, 40 << 40),))
    for other, expected in (
        (Schedule(5, (Scheduled("unit", 10, (40 << 40) + 1),)), True),
        (Schedule(5, (Scheduled("unit", 11, 40 << 40),)), False),
        (Schedule(6, schedule.rows), False),
    ):
        assert is_same(Step.SCHEDULE, schedule.encode(), other.encode()) is expected
    rows = [Metered("unit", 5)]
    bill = Bill(70, tuple(rows)).encode()
    assert is_same(Step.METERED, bill, Bill(69, tuple(rows)).encode())
    assert not is_same(Step.METERED, bill, Bill(71, tuple(rows)).encode()), "its readings are not known yet"
    assert not is_same(Step.METERED, bill, Bill(0, tuple(rows)).encode()), "its readings are too old"
    assert not is_same(Step.METERED, bill, Bill(70, (Metered("unit", 6),)).encode())
    assert not is_same(Step.COMMIT, b"a", b"b")

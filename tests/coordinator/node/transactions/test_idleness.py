"""A chain rests only while nothing waits for a block, and wakes at the times at which its market needs one."""

from __future__ import annotations

import math
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.protocol.types import Kind, Outcome
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.registry import BYTES_PER_BLOCK
from coordinator.ledger.machine.state import SIGNAL, Change, LedgerState
from coordinator.node.transactions.idleness import STIRRED_BLOCKS, Idleness
from coordinator.settings.chains import Pace
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.test_interval_region import FIRST, SECOND, region, scheduled_region, state
from tests.coordinator.interval.test_intervals import net_of, offer_all
from tests.coordinator.ledger.support import VALIDATORS, Chain


def settled(genesis: Genesis, last: LedgerState, at_s: int | None = None) -> Idleness:
    """Return the idleness of a chain whose last blocks were empty. The last one has the time `at_s`."""
    if at_s is not None:
        last = replace(last, header=replace(last.header, time_ms=1000 * at_s))
    idleness = Idleness(genesis, Pace(), last)
    for _ in range(STIRRED_BLOCKS):
        assert idleness.idle_for_s(0) == 0
        idleness.follow(last, 0)
    return idleness


def test_a_chain_that_must_be_lifted_never_rests() -> None:
    new, old = Chain(), Chain(version=8)
    assert settled(new.genesis, new.state).idle_for_s(0) == math.inf
    assert settled(old.genesis, old.state).idle_for_s(0) == 0


@pytest.mark.parametrize(
    ("given", "rest_ms"), [({}, 15_000), ({"heartbeat_ms": 500}, 0), ({"idle_ms": 0}, 0), ({"idle_ms": 4_000}, 4_000)]
)
def test_the_pace_sets_the_rest_and_has_no_new_key_unless_it_is_given(given: dict[str, int], rest_ms: int) -> None:
    pace = Pace(**given)
    assert pace.rest_ms == rest_ms
    assert ("idle_ms" in pace.model_dump()) == ("idle_ms" in given)


def test_a_chain_keeps_its_heartbeat_while_its_state_changes_or_an_allowance_refills() -> None:
    chain = Chain()
    idleness = settled(chain.genesis, chain.state)
    chain.make(chain.pay("alice", "bob", 1))
    idleness.follow(chain.state, 0)
    assert idleness.idle_for_s(0) == 0
    idleness.follow(chain.state, 5 * BYTES_PER_BLOCK)
    for _ in range(5):
        assert idleness.idle_for_s(0) == 0
        idleness.follow(chain.state, 0)
    assert idleness.idle_for_s(0) == math.inf


def test_a_chain_keeps_its_heartbeat_until_new_validators_have_their_seats() -> None:
    chain = Chain(epoch_length=3)
    change = Change("validators", pb.Validators(validators=VALIDATORS[:3]).SerializeToString()).encode()
    chain.make(*(chain.transaction(name, SIGNAL, change) for name in VALIDATORS))
    while chain.state.header.height < 6:
        assert settled(chain.genesis, chain.state).idle_for_s(0) == 0
        chain.make()
    assert settled(chain.genesis, chain.state).idle_for_s(0) == math.inf


def test_a_region_wakes_when_a_gate_closes_and_stays_awake_until_it_has_a_schedule() -> None:
    chain, gate_s = region(stepper=""), FIRST.start_s - 600
    assert settled(chain.genesis, chain.state, gate_s - 15).idle_for_s(gate_s - 4) == 4
    assert settled(chain.genesis, chain.state, gate_s).idle_for_s(gate_s) == 0
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert settled(chain.genesis, chain.state, gate_s + 5).idle_for_s(gate_s + 5) == 0


def test_a_scheduled_region_wakes_for_its_bills_and_its_next_gate() -> None:
    chain = scheduled_region(stepper="")
    idleness = settled(chain.genesis, chain.state, FIRST.start_s)
    assert idleness.idle_for_s(FIRST.start_s) == 1800
    idleness.needs_ms.append(lambda: 1000 * (FIRST.start_s + 7))
    assert idleness.idle_for_s(FIRST.start_s) == 7
    assert settled(chain.genesis, chain.state, SECOND.start_s - 700).idle_for_s(SECOND.start_s - 700) == 100


@pytest.mark.slow
def test_a_hub_keeps_its_heartbeat_while_it_couples_and_until_the_settlement_is_applied(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    net, (hour,) = net_of(1)
    offer_all(net, hour)
    net.run(hour[0])
    waits = set()
    for final in net.hub.blocks:
        last = final.applied.state
        books = hub_books(last)
        is_unapplied = any(not all(books.record(sid).applied) for sid in books.unclosed())
        wait = HubIntervals.of(last.view).running is not None, is_unapplied
        assert (settled(net.hub.genesis, last).idle_for_s(0) == 0) == any(wait)
        waits.add(wait)
    assert waits >= {(False, False), (True, False), (False, True)}
    record = books.record(books.unclosed()[0])
    applied = (True,) * len(record.participants)
    for kind, count, idle_s in ((Kind.NETTING, 49, math.inf), (Kind.NETTING, 50, 0), (Kind.PAYMENT, 1, 0)):
        opening = SimpleNamespace(open=SimpleNamespace(kind=kind))
        finished = SimpleNamespace(outcome=Outcome.COMMIT, applied=applied, opening=opening)
        monkeypatch.setattr(type(books), "unclosed", Mock(return_value=(record.sid,) * count))
        monkeypatch.setattr(type(books), "record", Mock(return_value=finished))
        assert settled(net.hub.genesis, last).idle_for_s(0) == idle_s, "it rests only while enough places are free"

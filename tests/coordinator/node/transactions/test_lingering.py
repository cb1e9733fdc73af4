"""Transactions wait for a shared block only briefly, and only if that delays no step of an interval."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

import pytest

from coordinator.escrow.protocol.types import Decided, Opened, decode_event
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import HUB_STEPS, REGION_STEPS, Step, Topic
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import SignedTransaction
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.proofs.proofs import decode_event_proof
from coordinator.node.transactions.lingering import CLEARING_S, FEW_READINGS, HURRIED_S, LINGER_S, Lingering
from coordinator.settings.chains import Pace
from protos.gridaccord.v1.ledger_pb2 import ReadingsCommitment
from tests.coordinator.interval.interval_support import HUB_NUMBERS, IntervalNet
from tests.coordinator.interval.test_interval_region import SECOND, scheduled_region, state
from tests.coordinator.interval.test_intervals import net_of, offer_all


@dataclass(frozen=True)
class HubStep:
    """The statements of one step, and the hub's state before them."""

    before: LedgerState
    statements: Sequence[SignedTransaction]

    def wait_s(self, rule: Lingering, waiting: Sequence[SignedTransaction], after_s: float = 0.0) -> float | None:
        return rule.wait_s(self.before.view, waiting, self.before.header.time_ms // 1000 + after_s)

    def other(self, kind: str, signer: str = "v0", content: bytes = b"") -> SignedTransaction:
        """Return a transaction of this kind. The rule does not check signatures."""
        first = self.statements[0]
        return replace(first, transaction=replace(first.transaction, kind=kind, signer=signer, content=content))


def last_steps(net: IntervalNet) -> dict[Step, HubStep]:
    found = {}
    for before, final in zip(net.hub.blocks, net.hub.blocks[1:], strict=False):
        statements = [one for one in decode_payload(final.block.payload) if one.transaction.kind == STATEMENT]
        if statements:
            step = Statement.decode(statements[0].transaction.content).topic.step
            found[step] = HubStep(before.applied.state, statements)
    return found


@pytest.fixture(scope="module")
def net() -> IntervalNet:
    net, (hour,) = net_of(1)
    offer_all(net, hour)
    net.run(hour[0])
    for _ in range(3):
        net.step()
    return net


@pytest.fixture(scope="module")
def steps(net: IntervalNet) -> dict[Step, HubStep]:
    return last_steps(net)


def whole_wait_s(rule: Lingering, view, waiting: Sequence[SignedTransaction]) -> float:
    total_s = 0.0
    while wait_s := rule.wait_s(view, waiting, total_s):
        total_s += wait_s
    return total_s


def trading_region():
    region = scheduled_region()
    state(region, Topic(SECOND, Step.GATE), b"")
    return region.state.view


@pytest.mark.parametrize("step", REGION_STEPS)
def test_the_last_region_gets_a_block_for_all(steps: dict[Step, HubStep], step: Step) -> None:
    at, rule = steps[step], Lingering(is_hub=True)
    assert [at.wait_s(rule, at.statements[:count]) for count in range(4)] == [None, LINGER_S, LINGER_S, 0]


def test_later_transactions_do_not_extend_the_wait(steps: dict[Step, HubStep]) -> None:
    at, rule = steps[Step.VOTE], Lingering(is_hub=True)
    assert at.wait_s(rule, at.statements[:1]) == LINGER_S
    assert at.wait_s(rule, at.statements[:2], LINGER_S / 2) == LINGER_S / 2
    assert at.wait_s(rule, at.statements[:2], LINGER_S) == 0


def test_a_transaction_that_missed_a_block_waits_anew(steps):
    at, rule = steps[Step.VOTE], Lingering(is_hub=True)
    assert at.wait_s(rule, at.statements[:1]) == LINGER_S
    assert at.wait_s(rule, at.statements[:2], LINGER_S) == 0
    assert at.wait_s(rule, at.statements[1:2], LINGER_S) == LINGER_S


def test_no_statement_waits_close_to_its_deadline(steps: dict[Step, HubStep]) -> None:
    at = steps[Step.VOTE]
    assert at.wait_s(Lingering(is_hub=True), at.statements[:1], HUB_NUMBERS["step_s"] - 1) == 0


def test_no_statement_waits_if_the_next_step_depends_on_it_alone(steps: dict[Step, HubStep]) -> None:
    for step in (*HUB_STEPS, Step.SCHEDULE):
        assert steps[step].wait_s(Lingering(is_hub=step in HUB_STEPS), steps[step].statements[:1]) == 0


@pytest.mark.parametrize(("kind", "signer"), [("transfer", "v0"), (STATEMENT, "v0"), ("escrow_receipt", "alice")])
def test_any_other_transaction_ends_the_wait(steps: dict[Step, HubStep], kind: str, signer: str) -> None:
    at = steps[Step.VOTE]
    assert at.wait_s(Lingering(is_hub=True), [at.statements[0], at.other(kind, signer)]) == 0


@pytest.mark.parametrize(("version", "wait_s"), [(1, LINGER_S), (2, 0)])
def test_a_first_bill_waits_but_a_correction_does_not(steps: dict[Step, HubStep], version: int, wait_s: float) -> None:
    at = steps[Step.VOTE]
    vote = Statement.decode(at.statements[0].transaction.content)
    bill = replace(vote, topic=replace(vote.topic, step=Step.METERED, round=version))
    assert at.wait_s(Lingering(is_hub=False), [at.other(STATEMENT, content=bill.encode())]) == wait_s


def test_proofs_of_payments_wait_only_while_the_market_clears(steps: dict[Step, HubStep]) -> None:
    at, rule = steps[Step.DECISION], Lingering(is_hub=True)
    proof = [at.other("escrow_receipt")]
    assert [at.wait_s(rule, waiting) for waiting in (proof, at.statements, [], proof)] == [0, 0, None, LINGER_S]
    assert [at.wait_s(rule, waiting, CLEARING_S + 1) for waiting in ([], proof)] == [None, 0]


def test_after_the_last_interval_a_proof_waits_only_a_moment(steps: dict[Step, HubStep]) -> None:
    at = steps[Step.DECISION]
    rule = Lingering(is_hub=True)
    proof = [at.other("escrow_receipt")]
    assert [at.wait_s(rule, waiting) for waiting in (at.statements, proof)] == [0, LINGER_S]
    rule.hurry()
    assert at.wait_s(rule, proof) == pytest.approx(HURRIED_S, abs=1e-6)
    assert at.wait_s(rule, proof, HURRIED_S) == 0


@pytest.mark.slow
def test_no_statement_waits_for_a_region_that_was_silent_before() -> None:
    net, day = net_of(2)
    net.silent.add(2)
    for hour in day:
        offer_all(net, hour)
        net.run(hour[0])
    assert HubIntervals.of(net.hub.state.view).absent == (2,)
    assert {at.wait_s(Lingering(is_hub=True), at.statements) for at in last_steps(net).values()} == {0}


@pytest.mark.parametrize(("heartbeat_ms", "delay_ms", "longest_s"), [(2000, 250, 2), (9000, 250, 3), (2000, 10, 0.5)])
def test_a_step_waits_for_the_heartbeat_unless_a_settlement_could_expire(steps, heartbeat_ms, delay_ms, longest_s):
    at, rule = steps[Step.VOTE], Lingering(is_hub=True, pace=Pace(heartbeat_ms=heartbeat_ms, delay_ms=delay_ms))
    waited_s = 0.0
    while wait_s := at.wait_s(rule, at.statements[:1], waited_s):
        assert wait_s <= LINGER_S, "the deadline of the step is checked again and again"
        waited_s += wait_s
    assert waited_s == pytest.approx(longest_s)


def test_a_proof_waits_for_the_heartbeat_only_while_a_region_awaits_its_schedule(steps):
    region, rule = scheduled_region(), Lingering(is_hub=False, pace=Pace())
    proof = [steps[Step.VOTE].other("escrow_event")]
    assert [rule.wait_s(region.state.view, waiting, 0) for waiting in (proof, [])] == [0, None]
    state(region, Topic(SECOND, Step.GATE), b"")
    assert [rule.wait_s(region.state.view, proof, at_s) for at_s in (0, 0.75, 1)] == [LINGER_S, 0.25, 0]


def test_only_a_small_batch_of_readings_waits_and_only_for_a_certain_statement(steps):
    few, many = (
        [steps[Step.VOTE].other(READINGS, content=ReadingsCommitment(size=size).SerializeToString())]
        for size in (FEW_READINGS, FEW_READINGS + 1)
    )
    trading, scheduled = trading_region(), scheduled_region().state.view
    cases = (trading, few), (trading, many), (scheduled, few)
    assert [whole_wait_s(Lingering(is_hub=False, pace=Pace()), *case) for case in cases] == [1, 0, 0]
    assert whole_wait_s(Lingering(is_hub=False, pace=Pace(heartbeat_ms=9000, delay_ms=250)), trading, few) == 6.25


def test_a_decision_waits_longer_than_a_settlement_that_needs_a_vote(net, steps):
    proofs = {}
    for signed in (one for final in net.regions[0].blocks for one in decode_payload(final.block.payload)):
        if signed.transaction.kind == "escrow_event":
            proof = decode_event_proof(signed.transaction.content)
            proofs[type(decode_event(Receipt.decode(proof.receipt).events[proof.event].payload))] = signed
    damaged, view = steps[Step.VOTE].other("escrow_event", content=b"no proof"), trading_region()
    cases = [proofs[Decided]], [proofs[Opened]], [proofs[Decided], proofs[Opened]], [damaged]
    pace = Pace(heartbeat_ms=9000, delay_ms=250)
    assert [whole_wait_s(Lingering(is_hub=False, pace=pace), view, waiting) for waiting in cases] == [6.25, 3, 3, 3]

"""Tests of the hub's rules for intervals on real ledgers: the order of statements, deadlines, attempts and settlement.

The messages of the coupling are arbitrary bytes here, because the state machine never decodes them.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.handlers import ESCROW_HUB, ESCROW_REGION, NewRegion
from coordinator.escrow.protocol.types import HUB, Decided, Opened, Outcome, Receipt
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_agreement import END_EVENT
from coordinator.interval.chain.hub_books import Ended, HubIntervals
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS, RegionIntervals
from coordinator.interval.statements.decisions import (
    Agreed,
    Blamed,
    Committed,
    Computed,
    HubMessage,
    NextRound,
    TieSchedule,
    Transfer,
)
from coordinator.interval.statements.schedules import Curve, Offers, Schedule, Scheduled
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.state import Module
from tests.coordinator.interval.interval_chain import COLLATERAL, CREDIT, IntervalChain
from tests.coordinator.ledger.support import MILLION, VALIDATORS

HOUR = Interval(3600, 3600)
NEXT = Interval(7200, 3600)
NAMES = ("A", "B", "C")
PRICE = 30 * MILLION << 20
TIE_LIMIT_W, TIE_COLLATERAL = 500 * MILLION, 10**9
TOPOLOGY = bytes(32)
ROOT = Committed(TOPOLOGY, b"root").encode()
"""A region's commitment. It also serves as the message in other steps, where any bytes are accepted."""


@dataclass
class Net:
    """A hub and three regions with one resource each."""

    step_s: int = 6
    round_limit: int = 2
    names: tuple[str, ...] = NAMES
    regions: dict[str, IntervalChain] = field(default_factory=dict)
    ties: dict[str, tuple[str, str]] = field(default_factory=dict)
    """The regions at the ends of each tie-line."""
    meters_ties: bool = True
    """True if metered exchange over tie-lines is settled."""
    disagreement: str = "mean"
    fallback: str = "zero_exchange"
    hub_version: int | None = None
    """The hub's protocol version, if it differs from that of the regions."""

    def __post_init__(self) -> None:
        section: dict[str, object] = {"asset": "EUR", "topology": TOPOLOGY.hex(), "opens_s": HOUR.start_s}
        limits = {
            "duration_s": 3600,
            "step_s": self.step_s,
            "absent_s": 2,
            "round_limit": self.round_limit,
        }
        on_hub = {**section, **limits, "session_intervals": 2, "collateral": COLLATERAL, "regions": list(self.names)}
        on_hub["fallback"] = self.fallback
        if self.ties:
            lines = self.ties.items()
            on_hub["ties"] = [{"name": n, "from": a, "to": b, "limit_w": TIE_LIMIT_W} for n, (a, b) in lines]
        if self.ties and self.meters_ties:
            rules = {"tolerance_wh": 10, "disagreement": self.disagreement, "unbilled_per_mille": 80, "patience_s": 5}
            on_hub["tie_meters"] = {**rules, "collateral": TIE_COLLATERAL}
        windows = {"window_min": 1, "window_max": 20, "netting_window": 4}
        self.hub = IntervalChain(
            modules=(CORE, ESCROW_HUB, INTERVAL_HUB),
            sections={"escrow_hub": windows, "interval_hub": on_hub},
            **({} if self.hub_version is None else {"version": self.hub_version}),
        )
        for name in self.names:
            self.regions[name] = region = self._region(name, section)
            keys = tuple(map(region.key, VALIDATORS))
            content = NewRegion(name, region.chain_id, region.epoch_length, keys, (("EUR", 3 * COLLATERAL),)).encode()
            for validator in VALIDATORS[:3]:
                assert self.hub.block(("escrow_region", content), signer=validator) == [""]

    def _region(self, name: str, section: dict[str, object]) -> IntervalChain:
        keys = [self.hub.key(validator).hex() for validator in VALIDATORS]
        escrow = {
            "region": name,
            "hub_chain_id": self.hub.chain_id.hex(),
            "hub_epoch_length": 1000,
            "limits": {"EUR": CREDIT},
        }
        resource = {"name": f"unit-{name}", "bus": "1", "owner": "alice", "kind": "wind"}
        times = {"duration_s": 3600, "gate_closure_s": 0, "billing_delay_s": 1800}
        own = {**section, **times, "horizon": 4, "imbalance_spread": 0, "resources": [resource]}
        own["ties"] = [{"name": tie, "owner": "bob"} for tie, ends in self.ties.items() if name in ends]
        modules: tuple[Module, ...] = (CORE, ESCROW_REGION, INTERVAL_REGION)
        sections = {"escrow_region": {**escrow, "hub_validators": keys}, "interval_region": own}
        return IntervalChain(modules=modules, name=name, sections=sections)

    @property
    def books(self) -> HubIntervals:
        return HubIntervals.of(self.hub.state.view)

    @property
    def waits_for(self) -> Topic | None:
        running = self.books.running
        return None if running is None else running.topic

    def state(self, name: str, topic: Topic, message: bytes) -> None:
        """Submit a statement of a region's validators to its own chain, which must accept it."""
        assert self.regions[name].block(self.regions[name].statement(topic, message)) == [""]

    def relay(self, name: str, topic: Topic, message: bytes) -> str:
        """Submit a statement of a region's validators to the hub. Return the receipt's code."""
        return self.hub.block(self.regions[name].statement(topic, message, self.hub))[0]

    def say(self, step: Step, *names: str, message: bytes = ROOT, attempt: int = 0, number: int = 0) -> list[str]:
        """Submit the same statement from several regions to the hub. Return the codes of the receipts."""
        topic = Topic(HOUR, step, attempt, number)
        return [self.relay(name, topic, message) for name in names or self.names]

    def decide(self, message: HubMessage) -> str:
        """Submit a statement of the hub's validators on the current topic. Return the receipt's code."""
        topic = self.waits_for
        assert topic is not None
        return self.hub.block(self.hub.statement(topic, message.encode()))[0]

    def close_gates(self, interval: Interval = HOUR) -> None:
        for name, region in self.regions.items():
            content = Offers(interval, ((f"unit-{name}", Curve(5, ())),)).encode()
            assert region.block((OFFERS, content), signer="alice") == [""]
            self.state(name, Topic(interval, Step.GATE), b"")

    def to_decision(self, *names: str, attempt: int = 0) -> None:
        """Go through a round until the hub's validators must decide."""
        number = self.books.running.round if self.books.running is not None else 1
        for step in (Step.SUBMIT, Step.INJECT, Step.VOTE):
            assert set(self.say(step, *names, attempt=attempt, number=number)) == {""}
            if step is not Step.VOTE:
                assert self.decide(Computed(b"hub")) == ""

    def agree(self, *amounts: int, ties: tuple[TieSchedule, ...] = ()) -> str:
        transfers = tuple(Transfer(name, amount) for name, amount in zip(self.names, amounts, strict=True))
        return self.decide(Agreed(10, 0, transfers, (), ties))

    def set_schedules(self, *amounts: int, names: tuple[str, ...] = (), number: int = 1, attempt: int = 0) -> None:
        for name, amount in zip(names or self.names, amounts, strict=True):
            message = Schedule(amount, (Scheduled(f"unit-{name}", 5, PRICE),)).encode()
            topic = Topic(HOUR, Step.SCHEDULE, attempt, number)
            self.state(name, topic, message)
            assert self.relay(name, topic, b"") == ""

    def settle(self) -> None:
        """Relay escrow events between the chains until all settlements are decided."""
        for _ in range(3):
            for region in self.regions.values():
                region.block(*(("escrow_event", proof) for proof in self.hub.proofs(Opened, Decided)))
                self.hub.block(*(("escrow_receipt", proof) for proof in region.proofs(Receipt)))

    def ends(self) -> list[tuple[Interval, bool]]:
        """Return the intervals that ended, and whether they were coupled."""
        ends = []
        for block in self.hub.blocks:
            for receipt in block.applied.receipts:
                for event in receipt.events:
                    if event.kind == END_EVENT:
                        ended = Ended.decode(event.payload)
                        ends.append((ended.interval, ended.coupled))
        return ends


def test_an_interval_from_commitments_to_payments() -> None:
    net = Net()
    net.close_gates()
    assert net.say(Step.COMMIT) == ["", "", ""]
    assert net.waits_for == Topic(HOUR, Step.SUBMIT, 0, 1)
    net.to_decision()
    assert net.decide(NextRound((1,), b"more")) == ""
    net.to_decision()
    assert net.agree(-7, 3, 5) == ""
    assert net.waits_for == Topic(HOUR, Step.SCHEDULE, 0, 2)
    net.set_schedules(-7, 3, 5, number=2)
    assert net.ends() == [(HOUR, True)]
    net.settle()
    escrow = net.books.escrow
    assert [escrow.position(name, "EUR") for name in NAMES] == [-7, 3, 5]
    assert escrow.coupling_exposure("A", "EUR") == 0
    assert escrow.position(HUB, "EUR") == -1
    dispatched = RegionIntervals.of(net.regions["A"].state.view).position(HOUR, "unit-A")
    assert dispatched is not None
    assert (dispatched.power_w, dispatched.price) == (5, PRICE)
    for chain in (net.hub, *net.regions.values()):
        check_books(chain.state.tree)


def test_statements_out_of_order_are_rejected() -> None:
    net = Net()
    net.close_gates()
    submit, commit = Topic(HOUR, Step.SUBMIT, 0, 1), Topic(HOUR, Step.COMMIT)
    assert net.relay("A", submit, b"early") == "unexpected"
    assert net.relay("A", commit, ROOT) == ""
    assert net.relay("A", commit, ROOT) == "again"
    assert net.relay("B", submit, b"early") == "unexpected"
    assert net.hub.block(net.hub.statement(submit, b"x")) == ["unexpected"]
    assert net.relay("B", commit, ROOT) == ""
    assert net.hub.block(net.hub.statement(Topic(HOUR, Step.RESULT, 0, 1), b"x")) == ["unexpected"]


def test_a_statement_needs_a_quorum_of_valid_signatures_for_this_chain() -> None:
    net = Net()
    net.close_gates()
    commit, region = Topic(HOUR, Step.COMMIT), net.regions["A"]
    kind, content = region.statement(commit, ROOT, net.hub)
    signed = Statement.decode(content)
    (first, one), (second, two), third = signed.signatures

    def submit(**changes: object) -> str:
        return net.hub.block((kind, replace(signed, **changes).encode()))[0]  # type: ignore[arg-type]

    assert submit(signatures=signed.signatures[:2]) == "no_quorum"
    assert submit(signatures=((first, two), (second, one), third)) == "bad_signature"
    assert submit(signatures=((first, one), (first, one), third)) == "malformed"
    assert submit(signatures=((first, one), (second, two), (4, third[1]))) == "bad_signature"
    assert submit(message=ROOT + b"x") == "bad_signature"
    assert submit(topic=Topic(NEXT, Step.COMMIT)) == "bad_signature"
    assert submit(epoch=1) == "other_epoch"
    assert submit(chain_id=net.regions["B"].chain_id) == "bad_signature"
    assert submit(chain_id=bytes(32)) == "unknown_chain"
    assert net.hub.block(region.statement(commit, ROOT)) == ["bad_signature"], "it was signed for the region's chain"
    assert submit() == ""


def test_only_a_region_of_the_market_that_is_not_frozen_can_make_a_statement():
    net = Net()
    net.close_gates()
    state, commit = net.hub.state, Topic(HOUR, Step.COMMIT)
    books = HubIntervals(hub_books(state, net.hub.scheme).context)
    books.put_parameters(replace(books.parameters, regions=("C", "B")))
    books.escrow.put_region(replace(books.escrow.region("C"), frozen=True))

    def state_as(name):
        kind, content = net.regions[name].statement(commit, ROOT, net.hub)
        INTERVAL_HUB.handlers[kind](books.context, content)

    for name, code in (("A", "unknown_region"), ("C", "frozen_region")):
        with pytest.raises(Rejected) as refusal:
            state_as(name)
        assert refusal.value.code == code
    state_as("B")
    assert [*books.ready()] == [1]


def test_a_silent_region_is_excluded_and_the_hub_waits_less_for_it_next_time() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT, "A", "B")
    for _ in range(net.step_s):
        net.hub.block()
    running = net.books.running
    assert running is not None
    assert (running.waiting_for, running.attempt, running.excluded) == (Step.SUBMIT, 0, (2,))
    assert net.say(Step.SUBMIT, "C", number=1) == ["excluded"]
    net.to_decision("A", "B")
    assert net.agree(-1, 1, 0) == ""
    net.set_schedules(-1, 1, names=("A", "B"))
    assert net.books.absent == (2,)
    net.close_gates(NEXT)
    for name in ("A", "B"):
        assert net.relay(name, Topic(NEXT, Step.COMMIT), ROOT) == ""
    for _ in range(2):
        net.hub.block()
    assert net.waits_for is not None
    assert net.waits_for.step is Step.SUBMIT
    assert net.books.openings(net.waits_for) == (b"",), "the flowgates of the previous interval stay active"


def test_a_region_that_returns_ends_the_session_without_another_attempt() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT, "A", "B")
    for _ in range(net.step_s):
        net.hub.block()
    net.to_decision("A", "B")
    net.agree(0, 0, 0)
    net.set_schedules(0, 0, names=("A", "B"))
    net.close_gates(NEXT)
    for name in ("C", "A", "B"):
        assert net.relay(name, Topic(NEXT, Step.COMMIT), ROOT) == ""
    running = net.books.running
    assert running is not None
    assert (running.topic, running.excluded) == (Topic(NEXT, Step.SUBMIT, 0, 1), ())
    assert net.books.openings(running.topic) == ()


def test_another_attempt_excludes_a_region_that_falls_silent_during_a_round() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT)
    net.say(Step.SUBMIT, "A", "C", number=1)
    for _ in range(net.step_s):
        net.hub.block()
    running = net.books.running
    assert running is not None
    assert (running.topic, running.excluded) == (Topic(HOUR, Step.COMMIT, 1), (1,))
    assert net.say(Step.COMMIT, "A", "C", attempt=1) == ["", ""]
    net.to_decision("A", "C", attempt=1)
    net.agree(-4, 0, 4)
    net.set_schedules(-4, 4, names=("A", "C"), attempt=1)
    net.settle()
    assert [net.books.escrow.position(name, "EUR") for name in NAMES] == [-4, 0, 4]


def test_validators_can_only_blame_a_region_that_takes_part() -> None:
    net = Net(step_s=30)
    net.close_gates()
    net.say(Step.COMMIT)
    net.say(Step.SUBMIT, number=1)
    assert net.decide(Blamed((5,), "no such region")) == "malformed"
    assert net.decide(Blamed((1,), "nonsense")) == ""
    running = net.books.running
    assert running is not None
    assert (running.topic, running.excluded) == (Topic(HOUR, Step.COMMIT, 1), (1,))


def test_a_region_that_objects_in_the_last_round_is_excluded() -> None:
    net = Net(round_limit=2)
    net.close_gates()
    net.say(Step.COMMIT)
    for _ in range(2):
        net.to_decision()
        assert net.decide(NextRound((0,), b"more")) == ""
    running = net.books.running
    assert running is not None
    assert (running.topic, running.excluded) == (Topic(HOUR, Step.COMMIT, 1), (0,))


def test_an_interval_is_not_coupled_if_the_hub_validators_never_decide() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT)
    net.say(Step.SUBMIT, number=1)
    attempt = 0
    while net.books.running is not None:
        for _ in range(net.step_s):
            net.hub.block()
        attempt += 1
        assert attempt < 10, "the interval never ends"
        if net.books.running is not None:
            assert net.waits_for == Topic(HOUR, Step.COMMIT, attempt)
            assert set(net.say(Step.COMMIT, attempt=attempt)) == {""}
            assert set(net.say(Step.SUBMIT, attempt=attempt, number=1)) == {""}
    assert net.ends() == [(HOUR, False)]
    assert [net.books.escrow.coupling_exposure(name, "EUR") for name in NAMES] == [0, 0, 0]


def test_a_region_without_a_schedule_pays_from_its_collateral_and_the_others_are_paid() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT)
    net.to_decision()
    net.agree(-7, 3, 4)
    net.set_schedules(3, 4, names=("B", "C"))
    for _ in range(net.step_s):
        net.hub.block()
    assert net.ends() == [(HOUR, True)]
    net.settle()
    escrow = net.books.escrow
    assert [escrow.position(name, "EUR") for name in NAMES] == [-7, 3, 4]
    decided = [escrow.record(sid) for sid in escrow.unclosed()]
    assert all(record is None or record.outcome is Outcome.COMMIT for record in decided)


def test_an_unbalanced_or_uncovered_agreement_is_rejected() -> None:
    net = Net(step_s=30)
    net.close_gates()
    net.say(Step.COMMIT)
    net.to_decision()
    limit = net.books.escrow.limit("A", "EUR")
    assert net.agree(-1000, 0, 0) == "unbalanced"
    assert net.agree(-limit - 1, limit + 1, 0) == "no_collateral"
    assert net.decide(Computed(b"not a decision")) == "malformed"
    assert net.agree(-limit, limit, 0) == ""
    assert net.books.escrow.coupling_exposure("A", "EUR") == limit > COLLATERAL


def test_the_first_of_two_signed_messages_counts() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT)
    net.say(Step.SUBMIT, number=1)
    topic = net.waits_for
    assert topic is not None
    both = (
        net.hub.statement(topic, Computed(text).encode(), signers=VALIDATORS[at:][:3])
        for at, text in enumerate((b"x", b"y"))
    )
    assert net.hub.block(*both) == ["", "unexpected"]
    assert net.waits_for == Topic(HOUR, Step.INJECT, 0, 1)


def test_an_interval_needs_two_regions_and_a_place_on_the_time_grid() -> None:
    net = Net()
    far = Interval(3600 * 10**9, 3600)
    for interval in (far, Interval(5400, 3600), Interval(3600, 60)):
        topic = Topic(interval, Step.COMMIT)
        assert net.relay("A", topic, ROOT) == ("" if interval == far else "no_such_interval")
    assert net.books.running is None
    assert net.relay("A", Topic(HOUR, Step.COMMIT), ROOT) == "again", "an old commitment is not repeated"
    net.close_gates()
    assert net.say(Step.COMMIT, "B", "C") == ["", ""]
    assert net.waits_for == Topic(HOUR, Step.COMMIT)
    assert net.books.ready() == {}

"""Leaders rehearse the rounds without blocks. Whatever goes wrong there costs only rounds and a bounded wait."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cache, partial

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.decisions import Agreed, Computed, decode_hub_message
from coordinator.interval.statements.signed import statements_in
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.rehearsal import Pass, Rehearsal, wait_s
from coordinator.interval.validator.sealed_start import sealed, unsealed
from coordinator.ledger.machine.versions import Rule
from coordinator.market.coupling.wire import from_runs
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.interval.interval_support import HUB_NUMBERS, VALIDATORS, IntervalNet
from tests.coordinator.interval.test_intervals import offer_all, rts_day

pytestmark = pytest.mark.slow

STEP_S = 30
LEADERS = VALIDATORS[:2]
Carrier = Callable[["RehearsingNet", str, Pass], Pass | None]


@dataclass
class RehearsingNet(IntervalNet):
    """Each node validates all chains. A block takes one second on the clock of the rehearsals."""

    carry: Carrier = lambda _net, _sender, message: message
    """Returns what arrives of a node's message to another."""
    absent: frozenset[str] = frozenset()
    waited_s: int = 0
    passes: list[Pass] = field(default_factory=list)
    _nodes: dict[str, Rehearsal] = field(default_factory=dict)

    def step(self) -> None:
        super().step()
        views = {chain.chain_id: chain.state.view for chain in (self.hub, *self.regions)}
        mail: dict[bytes, list[tuple[bytes, Pass]]] = {}
        is_first = True
        while is_first or mail:
            is_first = False
            for name in (name for name in VALIDATORS if name not in self.absent):
                key = self.hub.key(name)
                sent, _ = self._node(name).work(mail.pop(key, []), views, lambda: self.absent, lambda: self.waited_s)
                for peer, message in sent:
                    self.passes.append(message)
                    if peer not in map(self.hub.key, self.absent) and (arrived := self.carry(self, name, message)):
                        mail.setdefault(peer, []).append((key, arrived))
        self.waited_s += any(node.is_waiting for node in self._nodes.values())

    def _node(self, name: str) -> Rehearsal:
        if name not in self._nodes:
            pairs = zip(self.regions, self.region_duties, strict=True)
            regions = {chain.chain_id: duties[name] for chain, duties in pairs}
            self._nodes[name] = Rehearsal(name, self.hub.chain_id, self.hub_duties[name], regions)
        return self._nodes[name]

    def decisions(self) -> list[Topic]:
        return [topic for topic, _ in self.hub_messages() if topic.step is Step.DECISION]

    def on_hub(self, step: Step) -> list[bytes]:
        found = (one for block in self.hub.blocks for one, _ in statements_in(block.block, block.applied.receipts))
        return [one.message for one in found if one.topic.step is step]


def new_net(hours: int = 1, **options) -> RehearsingNet:
    cut, day = rts_day(hours, secure=True)
    resources = [{name: bus for name, (bus, _) in region.items()} for region in day[0][1]]
    numbers = {**HUB_NUMBERS, "step_s": STEP_S, "absent_s": STEP_S, "round_limit": 20}
    net = RehearsingNet(cut, resources, day[0][0].start_s, numbers, **{"rehearses": True, **options})
    offer_all(net, day[0])
    net.target = day[0][0]
    return net


def traded(**options) -> RehearsingNet:
    net = new_net(**options)
    net.run(net.target)
    return net


@cache
def plain() -> RehearsingNet:
    return traded(rehearses=False)


def assert_same_result(net: RehearsingNet) -> None:
    assert HubIntervals.of(net.hub.state.view).ended.excluded == ()
    assert {topic.attempt for topic in net.decisions()} == {0}
    [agreed], [due] = net.agreements(), plain().agreements()
    assert agreed.objective_micro_per_h == pytest.approx(due.objective_micro_per_h, rel=1e-5)
    assert [one.amount for one in agreed.regions] == pytest.approx([one.amount for one in due.regions], rel=1e-3)


def disclosed(submissions: list[bytes], votes: list[bytes]) -> set[tuple[int, object]]:
    """Return the published offers and lines, each with its region."""
    found: set[tuple[int, object]] = set()
    for submission in map(pb.Submission.FromString, submissions):
        content = submission.intervals[0]
        found |= {(submission.scope.region, leaf) for leaf in from_runs(content.leaf, 2**20, len(content.bus)).tolist()}
    return found | {
        (gate.region, gate.branch) for vote in votes for gate in pb.Vote.FromString(vote).intervals[0].flowgates
    }


def assert_discloses_no_more(net: RehearsingNet) -> None:
    steps = (Step.SUBMIT, Step.VOTE)
    sent = ([one.message for one in net.passes if one.topic.step is step and one.message] for step in steps)
    due = disclosed(*map(plain().on_hub, steps))
    assert disclosed(*sent) | disclosed(*map(net.on_hub, steps)) == due


@pytest.mark.heavy
def test_the_chain_agrees_in_one_round_on_the_result_of_many():
    net = traded()
    assert plain().decisions()[-1].round > 3
    assert [topic.round for topic in net.decisions()] == [0, 1]
    assert net.waited_s == 0
    assert_same_result(net)
    assert_discloses_no_more(net)


def test_validators_that_restart_need_only_the_chains():
    net = new_net()
    while not net.decisions():
        net.step()
    net.restart_hub()
    for number in range(len(net.regions)):
        net.restart(number)
    net.run(net.target)
    assert net.decisions()[-1].round == 1
    assert_same_result(net)


def test_the_next_validator_leads_if_a_leader_is_not_connected():
    net = traded(absent=frozenset(LEADERS[:1]), idle_validators={(number, LEADERS[0]) for number in range(-1, 3)})
    assert (net.decisions()[-1].round, net.waited_s) == (1, 0)


def silent_region(net, _sender, message):
    return None if message.source == net.regions[1].chain_id else message


def hints_of_one_region_lost(net, _sender, message):
    return None if message.source == message.chain_id == net.regions[0].chain_id else message


def garbage_from_a_leader(_net, sender, message):
    return replace(message, message=b"\xff" * 9) if sender == LEADERS[0] else message


def invented_prices_from_a_leader(net, sender, message):
    if (sender, message.source, message.topic.step) != (LEADERS[0], net.hub.chain_id, Step.RESULT):
        return message
    result = pb.CouplingResult.FromString(decode_hub_message(message.message).message)
    result.intervals[0].energy_price[0] *= 50
    return replace(message, message=Computed(result.SerializeToString()).encode())


@pytest.mark.heavy(keep=["silent_region"])
@pytest.mark.parametrize(
    "carry", [silent_region, hints_of_one_region_lost, garbage_from_a_leader, invented_prices_from_a_leader]
)
def test_a_failed_rehearsal_costs_only_rounds_and_a_bounded_wait(carry):
    net = traded(carry=carry)
    assert net.decisions()[-1].round > 1
    assert net.waited_s == wait_s(HubIntervals.of(net.hub.state.view)) == STEP_S / 3
    assert_same_result(net)
    if carry is not hints_of_one_region_lost:
        assert net.agreements() == plain().agreements(), "without any hint, the rounds are the usual ones"
        assert_discloses_no_more(net)


def malformed(_net, _topic, _hint):
    return b"\xff" * 9


def wrong_flows_and_prices(net, topic, hint):
    vote = pb.Vote.FromString(hint)
    rehearsed = vote.intervals[0].rehearsed
    secret = net.secrets[0]
    ties = len(net.cut.interconnection.tie_ids)
    start = unsealed(rehearsed.sealed_start, secret, topic, net.cut.regions[0], ties)
    rehearsed.sealed_start = sealed(start._replace(flow_w=-2 * start.flow_w, price=3 * start.price), secret, topic)
    return vote.SerializeToString()


def forged_vote(net, forge, hinted_vote, topic, votes, openings):
    return forge(net, topic, hinted_vote(topic, votes, openings))


@pytest.mark.heavy
@pytest.mark.parametrize("forge", [malformed, wrong_flows_and_prices])
def test_a_false_hint_from_all_leaders_does_not_change_the_result(forge, monkeypatch):
    net = new_net()
    for duty in net.region_duties[0].values():
        monkeypatch.setattr(duty, "hinted_vote", partial(forged_vote, net, forge, duty.hinted_vote))
    net.run(net.target)
    first = pb.Vote.FromString(net.on_hub(Step.VOTE)[0]).intervals[0]
    assert bool(first.loss_rows) == (forge is wrong_flows_and_prices), "nobody signs a malformed hint"
    assert (net.decisions()[-1].round > 1, net.waited_s) == (True, 0)
    assert_same_result(net)


def test_a_hint_that_does_not_reach_the_hub_in_time_is_dropped():
    net = new_net()
    while not net.passes:
        net.step()
    [(vote, hinted)] = due_on_hub(net).items()
    net.unrelayed = {0}
    net.waited_s = 2 * STEP_S // 3
    net.step()
    assert pb.Vote.FromString(hinted).intervals[0].loss_rows
    assert not pb.Vote.FromString(due_on_hub(net)[vote]).intervals[0].loss_rows


def due_on_hub(net: RehearsingNet) -> dict[Topic, bytes]:
    return net.region_duties[0][VALIDATORS[-1]].for_hub(net.hub.state.view, net.regions[0].state.view, ())


def test_round_0_cannot_end_with_an_agreement():
    net = new_net()
    while (running := HubIntervals.of(net.hub.state.view).running) is None or running.waiting_for is not Step.DECISION:
        net.step()
    agreed: Agreed = plain().agreements()[0]
    assert net.hub.block(net.hub.statement(running.topic, agreed.encode(), net.hub, VALIDATORS), signer="v0") == [
        "malformed"
    ]


def test_chains_of_the_last_release_have_no_round_0():
    net = new_net(version=Rule.REHEARSED_ROUNDS.since - 1)
    while not net.decisions():
        net.step()
    assert (net.decisions()[0].round, net.passes) == (1, [])

"""Chains that lose more disks than they tolerate go on without losing a final block. Each rule is needed for that."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.core import guards
from coordinator.consensus.disaster import decision, reports
from coordinator.consensus.disaster.decision import Status
from coordinator.consensus.journal import Plan, PledgeRecord
from coordinator.consensus.messages import Message, Vote
from coordinator.consensus.signing import VoteKind
from gridaccord.fault_injection.node import Node
from gridaccord.fault_injection.options import DELTA_NS, Options
from gridaccord.fault_injection.simulation import failure_of
from tests.gridaccord.fault_injection.directed import make, until
from tests.gridaccord.fault_injection.disaster import Disaster, Folder

SEEDS = 60
CHUNK = 10
_unbound = decision.unbound


def _finalizes(message: Message) -> bool:
    return isinstance(message, Vote | Certificate) and message.kind is VoteKind.FINALIZE


def _take_turns(disaster: Disaster, nodes: Sequence[Node], folder: Folder, left_out: list[Node]) -> list[Status]:
    for _ in range(3):
        statuses = [disaster.command(node, folder, left_out, 4) for node in nodes]
    return statuses


def outdated_report() -> None:
    """A block is final only on a lost disk. One witness has voted for it, but the other has an older report of it."""
    chain = make()
    disaster = Disaster(0, chain)
    behind, witness, lost, absent = chain.nodes

    def passes(node: Node, target: int, message: Message) -> bool:
        view = getattr(message, "view", 0)
        return view < 5 or (
            view == 5 and (target == lost.number or not (_finalizes(message) or target == behind.number))
        )

    chain.filter = passes
    chain.start()
    folder: Folder = {}
    disaster.command(witness, folder, [], 1)
    witness.boot()
    until(chain, 5, 50, but=(behind.number, witness.number, absent.number))
    disaster.restore(lost, 0)
    _take_turns(disaster, [lost, behind], folder, [absent])
    statuses = _take_turns(disaster, [witness, lost, behind], folder, [absent])
    absent.frozen = True
    absent.crash()
    chain.filter = None
    for node in (behind, witness, lost):
        node.boot()
    chain.world.run(chain.world.now_ns + 20 * DELTA_NS, lambda: behind.height > 5)
    assert statuses[0] is Status.VOTED_BEYOND


def lost_votes_in_the_next_epoch() -> None:
    """Only the two lost validators saw the end of the epoch, and they gave up the first view of the next one."""
    chain = make(Options(4, epoch_length=3))
    disaster = Disaster(0, chain)
    chain.filter = lambda node, target, message: target >= 2 or node.number < 2 or not _finalizes(message)
    chain.start()
    until(chain, 3, 50, but=(0, 1))
    chain.world.run(chain.world.now_ns + 5 * DELTA_NS, lambda: False)
    assert chain.oracle.votes[1, 1, 3].nullify
    for node in chain.nodes[2:]:
        disaster.restore(node, 0)
    chain.filter = None
    disaster.finish()


def forged_pledge() -> None:
    """Every key of a bare quorum is needed, and a faulty validator claims a loss and pledges a block of its own."""
    chain = make()
    disaster = Disaster(0, chain)
    *honest, liar, absent = chain.nodes
    chain.start()
    until(chain, 3, 50)
    folder: Folder = {}
    disaster.command(liar, folder, [absent], 1)
    (report,) = folder.values()
    plan = Plan(0, 99, replace(report.final, height=99, state_root=bytes(32)))
    signature = liar.signer.sign(reports.pledge_bytes(plan))
    folder[report.key] = replace(report, loss=1, pledge=PledgeRecord(plan), signature=signature)
    assert _take_turns(disaster, honest, folder, [absent]) == [Status.NEEDS_PLEDGES] * 2


def _run_seed(seed: int) -> None:
    failure = Disaster(seed).run().failure
    assert failure is None, failure


def _without_freshness(witnesses: Any, plan: Any, loss: int) -> tuple[bytes, ...]:
    told = [replace(one, pledge=one.pledge and replace(one.pledge, seen_losses=(loss,))) for one in witnesses]
    return _unbound(told, plan, loss)


MUTANTS: dict[str, tuple[Any, str, Any, Callable[[], None], str]] = {
    "votes-after-pledge": (
        guards,
        "is_bound_by_pledge",
        lambda state: False,
        partial(_run_seed, 1),
        "notarize two blocks",
    ),
    "only-final-blocks-reported": (
        reports,
        "_journal_proofs",
        lambda *_: [],
        partial(_run_seed, 6),
        "two blocks of height",
    ),
    "D1": (decision, "pledgeable", lambda earlier, chosen: chosen, partial(_run_seed, 3), "pledged two blocks"),
    "D2": (decision, "is_beyond", lambda position, plan: False, outdated_report, "two blocks of height 5"),
    "D3-lost-do-not-wait": (decision, "unbound", lambda *_: (), partial(_run_seed, 6), "notarize two blocks"),
    "D3-old-pledges-count": (
        decision,
        "unbound",
        _without_freshness,
        partial(_run_seed, 26),
        "notarize two blocks",
    ),
    "D4": (decision, "may_replace_floor", lambda ends_epoch: True, lost_votes_in_the_next_epoch, "notarize two blocks"),
    "D5": (decision, "is_proven", lambda plan, proven: True, forged_pledge, "cannot have been notarized"),
}
"""Each mutant drops a rule: the module, the function, its replacement, a run that detects it, and its failure."""


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
def test_a_chain_goes_on_after_disasters(seed: int) -> None:
    outcome = Disaster(seed).run()
    assert (outcome.failure, outcome.needs_consent) == (None, False)
    assert outcome.agreements > 0


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(0, SEEDS, CHUNK))
def test_more_seeds(first: int) -> None:
    outcomes = {seed: Disaster(seed).run() for seed in range(first, first + CHUNK)}
    assert {seed: one.failure for seed, one in outcomes.items() if one.failure} == {}
    assert sum(one.agreements for one in outcomes.values()) >= CHUNK
    assert sum(one.needs_consent for one in outcomes.values()) < CHUNK / 2


@pytest.mark.parametrize("run", [outdated_report, lost_votes_in_the_next_epoch, forged_pledge])
def test_the_directed_runs_pass_with_all_rules(run: Callable[[], None]) -> None:
    run()


@pytest.mark.slow
@pytest.mark.parametrize("name", MUTANTS)
def test_a_mutant_is_detected(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    module, function, replacement, run, failure = MUTANTS[name]
    monkeypatch.setattr(module, function, replacement)
    assert failure in (failure_of(run)[1] or "")

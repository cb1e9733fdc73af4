"""A follower checks the results of blocks against their headers, and executes only blocks that come without them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from coordinator.consensus.errors import SafetyViolation
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.state_tree import KEY_MAX
from coordinator.ledger.proofs.audit import audit
from coordinator.node.cross_chain.followed_ledger import Claim, finalized_run, proven
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.services import recent_results
from coordinator.node.services.recent_results import RecentResults, reply_with_results
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.modules import MODULES
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.ledger.support import VALIDATORS, Chain
from tests.coordinator.node.cross_chain.test_following import Hub


class HubWithResults(Hub):
    """Every block has a payment, and comes with its results."""

    def grow(self, count: int = 1, *transactions: Any) -> None:
        for _ in range(count):
            self.published.append(reply_with_results(self.chain.make(self.chain.pay("alice", "bob", 1))))


def executed_heights(chain: FollowedChain, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that gets the height of each block that the follower executes from now on."""
    heights, apply = list[int](), chain.machine.apply

    def counting(state: Any, block: Block) -> Any:
        heights.append(block.header.height)
        return apply(state, block)

    monkeypatch.setattr(chain.machine, "apply", counting)
    return heights


@pytest.mark.parametrize("executes", [False, True])
def test_a_ledger_is_the_same_whether_its_blocks_are_checked_or_executed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, executes: bool
) -> None:
    hub = HubWithResults(tmp_path)
    hub.grow(14)
    # An earlier release sends no results, and neither does a node that no longer has them.
    for height in (1, 2, 9):
        hub.published[height - 1].ClearField("results")

    async def scenario() -> list[int]:
        async with hub.followed() as chain:
            chain._executes, heights = executes, executed_heights(chain, monkeypatch)
            while chain.durable_state.header.height < 14:
                await chain.new_block.wait()
            return heights

    assert asyncio.run(scenario()) == (list(range(1, 15)) if executes else [1, 2, 9])
    assert audit(tmp_path / "ledger.sqlite", MODULES, Ed25519Scheme(), chain_id=hub.chain.chain_id).finding is None


def withheld_entry(results: pb.BlockResults) -> None:
    del results.keys[-1], results.values[-1]


def rejected_transaction(results: pb.BlockResults) -> None:
    results.receipts[0] = replace(Receipt.decode(results.receipts[0]), code="refused", events=()).encode()


def false_value(results: pb.BlockResults) -> None:
    results.values[-1] += b"\0"


def added_entry(results: pb.BlockResults) -> None:
    results.keys.append(b"added")
    results.values.append(b"")


LIES: dict[str, Callable[[pb.BlockResults], object]] = {
    "withheld entry": withheld_entry,
    "rejected transaction": rejected_transaction,
    "false value": false_value,
    "added entry": added_entry,
    "deleted entry": lambda results: results.deleted_keys.append(results.keys[0]),
    "withheld receipt": lambda results: results.receipts.pop(0),
    "receipts in another order": lambda results: results.receipts.reverse(),
    "key without value": lambda results: results.values.pop(),
    "long key": lambda results: results.deleted_keys.append(bytes(KEY_MAX + 1)),
    "nothing": lambda results: results.Clear(),
}


@pytest.mark.parametrize("lie", LIES)
def test_false_or_incomplete_results_are_refused(lie: str) -> None:
    chain = Chain()
    state, final = chain.state, chain.make(chain.pay("alice", "bob", 1))
    results = reply_with_results(final).results
    assert proven(state, final.block, results).receipts == final.applied.receipts
    LIES[lie](results)
    with pytest.raises(PeerRefused, match="block 1"):
        proven(state, final.block, results)


@pytest.mark.slow
def test_a_source_that_withholds_an_entry_is_replaced(tmp_path: Path) -> None:
    hub = HubWithResults(tmp_path)

    def lie(honest: pb.BlockReply) -> pb.BlockReply:
        changed = pb.BlockReply.FromString(honest.SerializeToString())
        withheld_entry(changed.results)
        return changed

    hub.nodes[VALIDATORS[0]].say = lie
    for name in VALIDATORS[1:]:
        hub.nodes[name].is_up = False

    async def scenario() -> None:
        async with hub.followed() as chain:
            await hub.until(lambda: hub.events("source refused"))
            assert chain.durable_state.header.height == 0
            for name in VALIDATORS[1:]:
                hub.nodes[name].is_up = True
            await hub.until(lambda: chain.durable_state.header.height >= 3)
            assert not chain.fault

    asyncio.run(scenario())
    assert {entry["peer"] for entry in hub.events("source refused")} == {VALIDATORS[0]}


def test_results_of_an_unknown_protocol_version_are_not_accepted() -> None:
    chain = Chain()
    state, final = chain.state, chain.make()
    header = replace(final.block.header, version=99)
    certificate = chain.certificate(header, state.epoch_configs()[0].validators)
    claim = Claim(Block(header, final.block.payload), certificate, reply_with_results(final).results)
    with pytest.raises(SafetyViolation, match="version"):
        finalized_run(chain.machine, state, [claim])


def test_a_validator_keeps_only_recent_results_and_only_once_a_follower_has_asked(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(recent_results, "_KEPT_BYTES", 50_000)
    chain, recent = Chain(), RecentResults()
    recent.add([chain.make()])
    assert recent.reply(1) is None
    recent.add([chain.make() for _ in range(9)])
    assert [height for height in range(1, 12) if recent.reply(height)] == [8, 9, 10]

"""A node reports a region's fork by itself. The hub freezes the region, until a quorum thaws it."""

from __future__ import annotations

import asyncio
import json
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.signing import Ed25519Scheme, VoteKind, vote_bytes
from coordinator.escrow.chain.chains import Finalization, Fork
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.storage.keys import load_key
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.setup.home import Home
from coordinator.node.setup.modules import MODULES
from gridaccord.cli.consortium.contents import encode_content
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.node.consortium_harness import HUB, ORGANIZATIONS, OWNED, Consortium
from tests.coordinator.node.test_different_seats import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

PACE = {"delay_ms": 100, "heartbeat_ms": 300}
QUORUM = ORGANIZATIONS[:3]
PAYMENT = ("--from", "north", "--to", "south:beta", "--asset", "EUR", "--amount", "5", "--wait")


def test_the_content_of_a_fork_is_hexadecimal() -> None:
    content = {"region": "north", "first": {"header": "0a", "certificate": "0b"}}
    content["second"] = {"header": "0c", "certificate": "0d"}
    expected = Fork("north", Finalization(b"\x0a", b"\x0b"), Finalization(b"\x0c", b"\x0d"))
    assert encode_content("escrow_fork", json.dumps(content)) == expected.encode()
    with pytest.raises(ConfigurationError, match=r"second\.certificate: "):
        encode_content("escrow_fork", json.dumps(content).replace("0d", "xy"))


def finalize_another_block(consortium: Consortium, name: str) -> int:
    """Let a quorum of north sign a block for one stopped node only. Return its height."""
    with closing(Store.open(consortium.ledger(name, "north"))) as store:
        state = store.state
        last = store.certificate(state.header.height)
        assert last is not None
        block, applied = machine_of(store.genesis, MODULES, Ed25519Scheme()).build(state, (), state.header.time_ms + 1)
        vote = VoteKind.FINALIZE, block.header.chain_id, 0, last.view + 1, last.view, block.header.digest
        signers = (load_key(Home(consortium.home(one)).validator_key) for one in QUORUM)
        signatures = tuple(signer.sign(vote_bytes(*vote)) for signer in signers)
        store.commit([Finalized(block, applied, Certificate(*vote, len(ORGANIZATIONS), (0, 1, 2), signatures))])
    return block.header.height


@pytest.mark.slow
@simulated()
def test_a_fork_freezes_a_region_which_pays_again_after_a_thaw(tmp_path: Path) -> None:
    seats = {HUB: QUORUM, "south": ("beta",), "west": ("beta",)}
    with Consortium(tmp_path, seats=seats, pace=PACE, hub_pace=PACE, epoch_length=10_000) as consortium:
        alpha = consortium.home("alpha")

        async def is_frozen() -> bool:
            status = await consortium.status("alpha", HUB)
            return status is not None and status.frozen_regions == ["north"]

        async def has_halted() -> bool:
            status = await consortium.status("delta", "north")
            return status is not None and bool(status.fault)

        async def is_paid() -> bool:
            return consortium.balance("beta", "south", "beta") == OWNED + 5

        asyncio.run(consortium.ready())
        consortium.kill("delta")
        height = finalize_another_block(consortium, "delta")

        async def has_own_block() -> bool:
            return all(consortium.state(name, "north").header.height >= height for name in QUORUM)

        asyncio.run(consortium.until("the others have another block at this height", has_own_block))
        consortium.start("delta")
        asyncio.run(consortium.until("the hub freezes north", is_frozen))
        asyncio.run(consortium.until("delta halts north", has_halted))
        assert "ALERT: region north is frozen" in succeed("status", alpha, "--wait").out
        assert "ALERT: chain north has halted" in succeed("status", consortium.home("delta")).out
        assert gridaccord("pay", alpha, *PAYMENT).code == 1

        consortium.kill("delta")
        for file in consortium.ledger("delta", "north").parent.glob("ledger.*"):
            file.rename(tmp_path / file.name)
        consortium.start("delta")
        for name in QUORUM:
            thaw = json.dumps({"name": "north", "height": height})
            succeed("signal", consortium.home(name), "thaw", thaw, "--chain", HUB)
        events = map(json.loads, consortium.log("delta").splitlines())
        content = next(event["content"] for event in events if event["event"] == "fork found")
        assert "forgiven" in gridaccord("submit", alpha, "escrow_fork", content, "--chain", HUB).err
        assert "commit" in succeed("pay", alpha, *PAYMENT).out
        asyncio.run(consortium.until("south has the money", is_paid))
        asyncio.run(consortium.ready(["delta"]))
    consortium.audit_all()

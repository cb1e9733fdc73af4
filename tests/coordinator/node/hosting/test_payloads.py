"""Payloads of blocks that are not final: every payload that consensus counts as stored is available at any time."""

from __future__ import annotations

import asyncio
from pathlib import Path

from coordinator.consensus.effects import StorePayload
from coordinator.consensus.header import payload_digest
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.machine.genesis import machine_of
from coordinator.node.hosting.host import ChainHost
from coordinator.node.hosting.writer import Batch, Writer
from coordinator.node.setup.modules import MODULES
from tests.coordinator.node.hosting.lone_chain import SIGNER, genesis, running

PAYLOAD = b"of a block that has just been proposed"
DIGEST = payload_digest(PAYLOAD)


class Forgetful(ChainHost):
    """Drops unused payloads in the same turn in which a new one arrives, and keeps none in memory."""

    def payload_dropped_before_notification(self) -> bytes:
        """Regression: a final block triggered `_forget` after a payload was stored but before PayloadStored."""
        self._store_payload(StorePayload(DIGEST, PAYLOAD))
        self._forget()
        self.execution.payloads.drop(DIGEST)
        return self.execution.payloads.get(DIGEST)


def test_a_new_payload_is_kept_until_consensus_uses_it(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, Forgetful) as host:
            assert isinstance(host, Forgetful)
            await host.new_block.wait()
            assert host.payload_dropped_before_notification() == PAYLOAD
            for _ in range(3):
                await host.new_block.wait()
            host.execution.payloads.drop(DIGEST)
            assert host.execution.payloads.get(DIGEST) == PAYLOAD, "it is on disk too"

    asyncio.run(scenario())


def test_a_payload_dropped_and_stored_again_before_the_disk_was_free_is_kept(tmp_path: Path) -> None:
    """Regression: the payload was inserted before the old one was deleted."""
    writer = Writer(tmp_path, genesis(), machine_of(genesis(), MODULES, Ed25519Scheme()), SIGNER.public_key)
    writer.open(force_rejoin=False).result()
    writer.write(Batch(payloads={DIGEST: PAYLOAD})).result()
    writer.write(Batch(payloads={DIGEST: PAYLOAD}, drop_payloads=(DIGEST,))).result()
    assert writer.payload(DIGEST).result() == PAYLOAD
    writer.write(Batch(drop_payloads=(DIGEST,))).result()
    assert writer.payload(DIGEST).result() is None
    writer.close()

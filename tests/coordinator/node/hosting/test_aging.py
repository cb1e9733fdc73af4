"""A validator forgets a signature after a few blocks, unless its transaction still waits."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from tests.coordinator.node.hosting.lone_chain import SIGNER, VALIDATOR, running


@pytest.mark.parametrize(("sequence", "verifications"), [(0, 2), (1, 1)], ids=["final", "waiting"])
def test_only_the_signature_of_a_waiting_transaction_outlasts_forty_blocks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, sequence: int, verifications: int
) -> None:
    verified, verify = list[bytes](), Ed25519Scheme.verify

    def counted(scheme: Ed25519Scheme, public_key: bytes, message: bytes, signature: bytes) -> bool:
        verified.append(signature)
        return verify(scheme, public_key, message, signature)

    async def scenario() -> None:
        async with running(tmp_path, heartbeat_ms=1) as host:
            chain_id = host.genesis.chain_id
            signed = sign_transaction(SIGNER, chain_id, Transaction(VALIDATOR, sequence, 1_000, "transfer", b""))
            host.submit(signed.encoded)
            # The chain runs ahead of a slow disk, so the stored height says too little.
            while host.execution.delivered.header.height < 40:
                await asyncio.sleep(0)
            assert signed.envelope.is_signed_by(SIGNER.public_key, chain_id, host.scheme)
            assert verified.count(signed.envelope.signature) == verifications

    monkeypatch.setattr(Ed25519Scheme, "verify", counted)
    asyncio.run(scenario())

"""A transaction that was held goes into the next block, without waiting for the chain's heartbeat."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest

from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.node.hosting.host import ChainHost
from tests.coordinator.node.cross_chain.test_own_transactions import transfer
from tests.coordinator.node.hosting.lone_chain import SIGNER, VALIDATOR, running

_HEARTBEAT_MS, _REST_S, _SOON_S = 60_000, 1.0, 15.0


async def until_at_rest(host: ChainHost) -> None:
    """Wait until the chain has nothing to do until the next heartbeat."""
    with suppress(TimeoutError):
        while True:
            await asyncio.wait_for(host.new_block.wait(), _REST_S)


@pytest.mark.slow
def test_a_transaction_that_is_released_does_not_wait_for_the_heartbeat(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, heartbeat_ms=_HEARTBEAT_MS) as host:
            body = Transaction(VALIDATOR, 0, 10_000, "transfer", transfer(1))
            encoded = sign_transaction(SIGNER, host.genesis.chain_id, body).encoded
            digest = host.submit(encoded)
            host.mempool.hold(digest)
            final = host.outcomes.wait_for(digest)
            await until_at_rest(host)
            assert not final.done()
            host.mempool.release([digest])
            await asyncio.wait_for(final, _SOON_S)

    asyncio.run(scenario())

"""Lifts a chain of an earlier release to the oldest protocol version under which nodes trade. It needs no command.

Each validator signals one version after the other. All of them take effect within two epochs of the last signal.
`transactions.old_chains` says what the chain does meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.handlers import VERSION
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.ledger.machine.versions import in_force
from coordinator.node.cross_chain.catching_up import is_old
from coordinator.node.cross_chain.own_transactions import Transactions
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Trust
from coordinator.node.network.client import client_of
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import PeerSettings
from protos.gridaccord.v1 import ledger_pb2, service_pb2

_RETRY_S = 1.0


async def lift(host: ChainHost, own: Transactions, target_version: int) -> None:
    """Signal each next protocol version up to a target. Return once that version is in force."""
    signalled = None
    while not in_force(host.durable_state.view, target_version):
        state = host.durable_state
        next_version = protocol(state.view).pending_version + 1
        # A signal expires, and counts only for a validator of the present epoch. So each epoch gets a new one.
        wanted = (next_version, state.header.epoch)
        # A node that catches up has nothing to decide at the heights that it passes.
        if next_version <= target_version and wanted != signalled and host.may_vote and not is_old(host):
            change = Change(VERSION, ledger_pb2.Version(version=next_version).SerializeToString())
            with suppress(InvalidTransaction, ServiceError):
                await own.submit(SIGNAL, change.encode())
                signalled = wanted
                continue
        await host.new_block.wait()


async def fetch_refusals(host: ChainHost, peers_now: Callable[[], Sequence[PeerSettings]], trust: Trust) -> None:
    """Ask the peers for the refusals of each old block that the chain cannot execute without them, until cancelled."""
    while await host.effects.paused.wait():
        for peer in peers_now():
            if (missing := host.effects.missing) is None:
                break
            request = service_pb2.BlockRequest(chain_id=host.genesis.chain_id, height=missing.height)
            refusals = []
            with suppress(ServiceError, DecodeError):
                async with client_of(peer, trust) as client:
                    reply = await client.call("GetBlock", request)
                refusals = [Receipt.decode(encoded) for encoded in reply.refusals]
            host.resume_with(missing.height, refusals)
        if host.effects.missing is not None:
            await asyncio.sleep(_RETRY_S)

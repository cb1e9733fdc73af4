"""Finds two different final blocks of a region at one height, and reports them to the hub, which freezes the region.

When two histories meet, the validators on the shorter one get no further block. Each of them that validates or follows
the hub compares its last blocks with those of the other validators. It checks a proof as the hub will, so a peer cannot
cause a report by lying.

The same watch notices a followed hub that has dropped blocks, before that hub reaches their heights again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import cycle

from coordinator.consensus.epochs import boundary_height
from coordinator.consensus.errors import DecodeError
from coordinator.consensus.validators import max_faulty
from coordinator.escrow.chain.chains import Finalization, Fork
from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.handlers import FORK
from coordinator.ledger.errors import InvalidTransaction, Rejected
from coordinator.ledger.formats.block import decode_block
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.cross_chain.own_transactions import Transactions
from coordinator.node.hosting.final_chain import FinalChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Trust
from coordinator.node.network.client import Client, client_of, statuses_of
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import PeerSettings
from coordinator.node.setup.log import Log
from coordinator.runtime import runtime
from gridaccord_base.json_text import json_text
from protos.gridaccord.v1 import service_pb2 as pb

_LOOK_S = 3.0
"""The node examines one region in this time, so that many slow chains cause no more calls than one."""
_SUBMIT_S = 60.0
_COMPARED_BLOCKS = 16
"""A proof needs a height at which both blocks have their own certificates. Nearly all blocks have one."""


@dataclass(frozen=True, slots=True)
class Watched:
    """A region or group that this node validates, its name on the hub, and the node's transactions there."""

    name: str
    host: ChainHost
    hub: FinalChain
    on_hub: Transactions


async def report_forks(
    regions: Sequence[Watched], peers: Callable[[], Sequence[PeerSettings]], trust: Trust, log: Log
) -> None:
    """Look for a fork in each region that gets no blocks, until cancelled."""
    turns = cycle(regions)
    while True:
        await asyncio.sleep(runtime().pause_s(_LOOK_S))
        for hub in {one.hub: None for one in regions}:
            if isinstance(hub, FollowedChain):
                hub.is_rewound = not hub.is_healthy and await _is_rewound(hub, peers(), trust)
        region = next((one for _, one in zip(regions, turns, strict=False) if _is_suspect(one)), None)
        if region is not None and (fork := await _find_fork(region, peers(), trust)):
            await _report(region, fork, log.bind(chain=region.host.genesis.name))


async def _is_rewound(hub: FollowedChain, peers: Sequence[PeerSettings], trust: Trust) -> bool:
    """Return whether more validators than can be faulty have a later block at a height that this node has."""
    own = hub.durable_state.header
    seated = committee(hub.durable_state.view, CURRENT).public_keys
    statuses = await statuses_of([peer for peer in peers if peer.is_among(seated)], trust)
    tips = (one for key in seated if key in statuses for one in statuses[key].chains if one.chain_id == own.chain_id)
    return sum(tip.height <= own.height and tip.time_ms > own.time_ms for tip in tips) > max_faulty(len(seated))


def _is_suspect(region: Watched) -> bool:
    if region.host.is_healthy:
        return False
    entry = hub_books(region.hub.durable_state).region(region.name)
    return entry is not None and entry.chain_id == region.host.genesis.chain_id and not entry.frozen


async def _find_fork(region: Watched, peers: Sequence[PeerSettings], trust: Trust) -> Fork | None:
    genesis, state = region.host.genesis, region.host.durable_state
    seated = committee(state.view, CURRENT).public_keys
    others = {key: peer for peer in peers for key in peer.consensus_keys if key in seated}
    known_epoch = hub_books(region.hub.durable_state).chains.epoch(genesis.chain_id)
    provable_height = min(state.header.height, boundary_height(known_epoch, genesis.epoch_length))
    statuses = await statuses_of([*others.values()], trust)
    for key in (key for key in statuses if key in others):
        height = next((one.height for one in statuses[key].chains if one.chain_id == genesis.chain_id), 0)
        with suppress(ServiceError, DecodeError, Rejected):
            async with client_of(others[key], trust) as client:
                if fork := await _compare(region, client, min(height, provable_height)):
                    return fork
    return None


async def _compare(region: Watched, peer: Client, last_height: int) -> Fork | None:
    """Return a proof that a peer has another history up to this height. Raises CallFailed, DecodeError, Rejected."""
    books, writer = hub_books(region.hub.durable_state), region.host.writer
    for height in range(last_height, max(books.forgiven_height(region.name), last_height - _COMPARED_BLOCKS), -1):
        own = await asyncio.wrap_future(writer.submit(_finalization, writer.store, height))
        if own is None:
            continue
        reply = await peer.call("GetBlock", pb.BlockRequest(chain_id=region.host.genesis.chain_id, height=height))
        other = Finalization(decode_block(reply.block).header.encode(), reply.certificate)
        if other.header == own.header:
            return None
        if other.certificate:
            fork = Fork(region.name, own, other)
            books.chains.fork(fork)
            return fork
    return None


def _finalization(store: Store, height: int) -> Finalization | None:
    certificate = store.certificate(height)
    if certificate is None:
        return None
    (header,) = store.headers(height, 1)
    return Finalization(header.encode(), certificate.encode())


async def _report(region: Watched, fork: Fork, log: Log) -> None:
    """Submit a fork. The log has the content for `gridaccord submit`, in case this node cannot reach the hub."""
    first, second = (
        {"header": one.header.hex(), "certificate": one.certificate.hex()} for one in (fork.first, fork.second)
    )
    log.error("fork found", content=json_text({"region": fork.region, "first": first, "second": second}))
    try:
        async with asyncio.timeout(_SUBMIT_S):
            outcome = await region.on_hub.submit(FORK, fork.encode())
    except (InvalidTransaction, ServiceError, TimeoutError) as error:
        log.warning("fork not reported", reason=str(error) or "the hub makes no blocks")
        return
    log.info("fork reported", height=outcome.height, code=outcome.receipt.code)

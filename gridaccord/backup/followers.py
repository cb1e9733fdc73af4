"""Fetches the blocks that a recovering hub lacks from the nodes that follow it. `gridaccord recover` calls this module.

A region acts only on hub blocks that its own node has stored. So a hub that has every follower's last block has lost
nothing that a region knows. No follower is trusted: each block needs the certificate of the hub's own validators,
and is executed again. Thus neither side can invent or erase a debt this way.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress

from coordinator.consensus.certificate import decode_certificate
from coordinator.consensus.errors import DecodeError, InvalidCertificate, SafetyViolation
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.block import decode_block
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.followed_ledger import Claim, finalized_run
from coordinator.node.network.access import Trust
from coordinator.node.network.client import Client, client_of, statuses_of
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home, PeerSettings
from coordinator.node.setup.modules import MODULES
from gridaccord.backup.stopped_chain import StoppedChain
from gridaccord_base.errors import GridAccordError
from protos.gridaccord.v1 import service_pb2 as pb

_AT_ONCE = 16
_UNCERTIFIED_MAX = 4_096


def fetch_from_followers(home: Home, hub: StoppedChain, without: Collection[str]) -> str:
    """Add the followers' later blocks to a hub's ledger. Return why some may still be missing, or an empty string.

    Any peer without a seat may follow the hub. Raises StoreError.
    """
    seats = hub.seats()
    peers = [peer for peer in home.settings.peers if peer.name not in without and not peer.is_among(seats)]
    with hub.writing() as store:
        return asyncio.run(_fetch_all(home, store, peers)) if peers else ""


async def _fetch_all(home: Home, store: Store, peers: Sequence[PeerSettings]) -> str:
    try:
        trust = Trust(home)
    except GridAccordError as error:  # An old backup may lack usable certificates.
        return f"this folder cannot ask the hub's followers for later blocks: {error}"
    replies = await statuses_of(peers, trust)
    copies = {
        peer: copy
        for peer in peers
        for copy in replies.get(peer.consensus_keys[0], pb.StatusReply()).chains
        if copy.chain_id == store.genesis.chain_id
    }
    # After an earlier loss, a follower may still have the dropped history. The newer one counts.
    for peer in sorted(copies, key=lambda peer: -copies[peer].time_ms):
        with suppress(ServiceError, DecodeError, InvalidCertificate, SafetyViolation):
            async with client_of(peer, trust) as client:
                await _fetch(client, store, copies[peer].height)
    for peer, copy in copies.items():
        if copy.height >= store.first_height and store.header_by_digest(copy.tip) is None:
            problem = f"{peer.name} has block {copy.height:,} of the hub, but has not sent the blocks up to it"
            return f"{problem}; let it upgrade its node, or drop them with --without {peer.name}"
    if silent := [peer.name for peer in peers if not peer.is_among(replies)]:
        problem = f"{', '.join(silent)} may have later blocks of the hub, but gave no answer"
        return f"{problem}; ask for the node to be started, or drop such blocks with --without {silent[0]}"
    return ""


async def _fetch(follower: Client, store: Store, last_height: int) -> None:
    """Verify and store a follower's blocks. Raises the errors of `Client.call` and `finalized_run`."""
    machine = machine_of(store.genesis, MODULES, Ed25519Scheme())
    run: list[Claim] = []
    for first in range(store.state.header.height + 1, last_height + 1, _AT_ONCE):
        heights = range(first, min(first + _AT_ONCE, last_height + 1))
        requests = (pb.BlockRequest(chain_id=store.genesis.chain_id, height=height) for height in heights)
        run += map(_claim, await asyncio.gather(*(follower.call("GetBlock", request) for request in requests)))
        if certified := max((count for count, claim in enumerate(run, 1) if claim.certificate), default=0):
            store.commit(finalized_run(machine, store.state, run[:certified]))
            del run[:certified]
        if len(run) > _UNCERTIFIED_MAX:
            return


def _claim(reply: pb.BlockReply) -> Claim:
    certificate = decode_certificate(reply.certificate) if reply.certificate else None
    return Claim(decode_block(reply.block), certificate, None, [Receipt.decode(one) for one in reply.refusals])

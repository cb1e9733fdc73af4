"""Registers regions on the hub.

For each region, a validator of the hub submits a signal: a transaction that requests the registration. The hub
registers the region once a quorum of validators has requested it. A validator takes the facts from the region's genesis
file. Without a seat there, it has only a public outline, and may have to ask the region's validators for the chain id.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence

from coordinator.consensus.validators import max_faulty
from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.handlers import has_signalled
from coordinator.escrow.chain.registration import Registration, registration_of
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.receipt import DONE
from coordinator.ledger.machine.approvals import NEEDS_APPROVAL
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.node.cross_chain.own_transactions import Transactions
from coordinator.node.hosting.final_chain import FinalChain
from coordinator.node.network.access import Trust
from coordinator.node.network.client import client_of
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.founding.outlines import RegionOutline, read_outlines
from coordinator.node.setup.home import Home, PeerSettings
from coordinator.node.setup.log import Log
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

_APPROVAL_S = 30.0
_ASK_AGAIN_S = 1.0
_ANSWER_S = 5.0
_FEW_REGIONS = 4
_SIGNALS_AT_ONCE = 32
"""The signals for many regions share their blocks, because the validators of all regions must check each block."""


def regions_of(home: Home, hub_chain_id: bytes) -> tuple[Registration, ...]:
    """Return the hub's regions whose chain ids the node's folder has. Raises ConfigurationError."""
    return members_of(home, [hub_chain_id])[hub_chain_id]


def members_of(home: Home, hubs: Sequence[bytes]) -> dict[bytes, tuple[Registration, ...]]:
    """Return the regions and groups of several hubs, like `regions_of`."""
    found: dict[bytes, tuple[Registration, ...]] = dict.fromkeys(hubs, ())
    for name in sorted(path.parent.name for path in (home.path / "chains").glob("*/genesis.json")):
        genesis = home.genesis(name)
        for hub in hubs:
            if (member := registration_of(genesis, hub)) is not None:
                found[hub] += (member,)
        if genesis.chain_id in found:
            outlines = read_outlines(home.chain_folder(name))
            found[genesis.chain_id] += tuple(
                one.registration(bytes.fromhex(one.chain_id)) for one in outlines if one.chain_id
            )
    # `register` takes one region after another, so all validators need the same order, whichever files they have.
    return {hub: tuple(sorted(members, key=lambda member: member.region)) for hub, members in found.items()}


async def register(
    hub: FinalChain, own: Transactions, validator: str, regions: Sequence[Registration], log: Log
) -> None:
    """Ask the hub to register each region. Return once all of them are registered or refused."""
    at_once = _SIGNALS_AT_ONCE if len(regions) > _FEW_REGIONS else 1
    for first in range(0, len(regions), at_once):
        async with asyncio.TaskGroup() as tasks:
            for region in regions[first : first + at_once]:
                tasks.create_task(_register(hub, own, validator, region, log))


async def _register(hub: FinalChain, own: Transactions, validator: str, region: Registration, log: Log) -> None:
    while not _is_registered(hub, region, log):
        new_block = hub.new_block
        if _has_to_signal(hub, region, validator) and not await _signal(own, region, log):
            return
        if not _is_registered(hub, region, log):
            await new_block.wait()


async def register_outlined(hub: FinalChain, own: Transactions, validator: str, home: Home, log: Log) -> None:
    """Ask the hub to register the regions whose chain ids the node must find out. Run until cancelled.

    No region waits for another one. New terms can add a region at any time.
    """
    folder = home.chain_folder(hub.genesis.name)
    refused = set[bytes]()
    while True:
        unknown = (one for one in read_outlines(folder) if not one.chain_id)
        waiting = [one for one in unknown if hub_books(hub.durable_state).region(one.region) is None]
        home = _with_new_peers(home) if waiting else home
        chain_ids = await asyncio.gather(*(_chain_id(one, hub.genesis.chain_id, home) for one in waiting))
        found = [one.registration(chain_id) for one, chain_id in zip(waiting, chain_ids, strict=True) if chain_id]
        for region in found:
            is_due = not _is_registered(hub, region, log) and _has_to_signal(hub, region, validator)
            if is_due and region.content not in refused and not await _signal(own, region, log):
                refused.add(region.content)
        await asyncio.sleep(_ASK_AGAIN_S)


def _with_new_peers(home: Home) -> Home:
    try:
        return home.refreshed()
    except ConfigurationError:
        return home  # The node has an alert for this.


async def _chain_id(region: RegionOutline, hub_chain_id: bytes, home: Home) -> bytes:
    """Return the id of a region's chain, or nothing until more of its validators name one than can be faulty."""
    keys = set(map(bytes.fromhex, region.validators))
    peers = [peer for peer in home.settings.peers if peer.is_among(keys)]
    answers = await asyncio.gather(*(_ask(peer, region.region, hub_chain_id, home) for peer in peers))
    faulty = max_faulty(len(region.validators))
    return next((chain_id for chain_id, count in Counter(answers).items() if chain_id and count > faulty), b"")


async def _ask(peer: PeerSettings, region: str, hub_chain_id: bytes, home: Home) -> bytes:
    """Return the id that a peer has for a region of this hub, or nothing if it gives no such answer."""
    try:
        async with client_of(peer, Trust(home)) as client:
            status = await client.call("GetStatus", pb.StatusRequest(), _ANSWER_S)
    except ServiceError, ValueError:
        return b""
    chain_ids: dict[str, bytes] = {chain.name: chain.chain_id for chain in status.chains}
    return chain_ids.get(region, b"") if hub_chain_id in chain_ids.values() else b""


def _has_to_signal(hub: FinalChain, region: Registration, validator: str) -> bool:
    seated = validator in committee(hub.durable_state.view, CURRENT).names
    return seated and not has_signalled(hub_books(hub.durable_state), region.content, validator)


async def _signal(own: Transactions, region: Registration, log: Log) -> bool:
    """Ask the hub to register a region. Return False if the hub refuses for good."""
    try:
        receipt = (await own.submit("escrow_region", region.content)).receipt
    except (InvalidTransaction, ServiceError) as error:
        log.warning("signal failed", region=region.region, reason=str(error))
        return True
    if receipt.code in (DONE, "name_taken"):
        log.info("region signalled", region=region.region)
        return True
    if receipt.code == NEEDS_APPROVAL:
        log.warning("region waits for approvers", region=region.region, reason=receipt.detail)
        await asyncio.sleep(_APPROVAL_S)
        return True
    log.error("region refused", region=region.region, code=receipt.code, reason=receipt.detail)
    return False


def _is_registered(hub: FinalChain, region: Registration, log: Log) -> bool:
    """Return whether the hub has a region with this name. If that region has a different chain id, log an error."""
    entry = hub_books(hub.durable_state).region(region.region)
    if entry is not None and entry.chain_id != region.chain_id:
        known, here = entry.chain_id.hex(), region.chain_id.hex()
        log.error(
            "the hub has registered this region with a different chain id; compare the genesis files",
            region=region.region,
            known=known,
            here=here,
        )
    return entry is not None

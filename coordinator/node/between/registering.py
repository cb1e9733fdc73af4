"""Registers regions on the hub.

Each validator of the hub looks for the genesis files of regions in its folder. For each region, it submits a signal: a
transaction that requests the registration. The hub registers the region once a quorum of validators has requested it.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.escrow.ledger.finalized import hub_books
from coordinator.escrow.ledger.handlers import has_signalled
from coordinator.escrow.ledger.registration import Registration, registration_of
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.receipt import DONE
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.node.between.own_transactions import Transactions
from coordinator.node.chain.final_chain import FinalChain
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Log


def regions_of(home: Home, hub_chain_id: bytes) -> tuple[Registration, ...]:
    """Return the hub's regions that have a genesis file in the node's folder. Raises ConfigurationError."""
    return members_of(home, [hub_chain_id])[hub_chain_id]


def members_of(home: Home, hubs: Sequence[bytes]) -> dict[bytes, tuple[Registration, ...]]:
    """Return the regions and groups of several hubs, like `regions_of`."""
    found: dict[bytes, tuple[Registration, ...]] = dict.fromkeys(hubs, ())
    for name in sorted(path.parent.name for path in (home.path / "chains").glob("*/genesis.json")):
        genesis = home.genesis(name)
        for hub in hubs:
            if (member := registration_of(genesis, hub)) is not None:
                found[hub] += (member,)
    return found


async def register(
    hub: FinalChain, own: Transactions, validator: str, regions: Sequence[Registration], log: Log
) -> None:
    """Ask the hub to register each region in turn. Return once all of them are registered or refused."""
    for region in regions:
        while not _is_registered(hub, region, log):
            new_block = hub.new_block
            if _has_to_signal(hub, region, validator) and not await _signal(own, region, log):
                break
            if not _is_registered(hub, region, log):
                await new_block.wait()


def _has_to_signal(hub: FinalChain, region: Registration, validator: str) -> bool:
    seated = validator in committee(hub.durable_state.view, CURRENT).names
    return seated and not has_signalled(hub_books(hub.durable_state), region.content, validator)


async def _signal(own: Transactions, region: Registration, log: Log) -> bool:
    """Ask the hub to register a region. Return False if the hub refuses for any reason other than `name_taken`."""
    try:
        receipt = (await own.submit("escrow_region", region.content)).receipt
    except (InvalidTransaction, ServiceError) as error:
        log.warning("signal failed", region=region.region, reason=str(error))
        return True
    if receipt.code in (DONE, "name_taken"):
        log.info("region signalled", region=region.region)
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

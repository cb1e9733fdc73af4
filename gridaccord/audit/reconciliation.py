"""Compares the ledger files of a region and its hub, as a running node does. `audit` and `recover` call this module."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

from coordinator.escrow.chain.finalized import region_books
from coordinator.escrow.chain.registration import member_section
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.storage.database import open_database
from coordinator.ledger.storage.store import Store, read_genesis
from coordinator.node.cross_chain.accepted_loss import accepted_loss_ms
from coordinator.node.cross_chain.differences import Difference, Settlements, has_market, market_differences
from coordinator.node.cross_chain.escrow_history import EscrowHistory
from coordinator.node.cross_chain.escrow_index import EscrowIndex
from gridaccord.audit.run_ledgers import LEDGER


def hub_ledger(chains: Path, member: Genesis) -> Path | None:
    """Return the ledger of a region's or group's hub, if a node's folder `chains` has it. Raises StoreError."""
    section = member_section(member)
    if section is None:
        return None
    for path in sorted(chains.glob(f"*/{LEDGER}")):
        with closing(open_database(path, read_only=True)) as connection:
            if read_genesis(connection).chain_id == section.hub_chain_id:
                return path
    return None


def compared_settlements(hub: Store, region: Store) -> Settlements:
    """Compare all settlements of two ledgers. The folders of the ledgers stay as they are."""
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(EscrowIndex(Path(folder) / "hub.sqlite")) as hub_index,
        closing(EscrowIndex(Path(folder) / "region.sqlite")) as region_index,
    ):
        hub_index.catch_up(hub)
        region_index.catch_up(region)
        on_hub = partial(_read, EscrowHistory(hub, hub_index))
        in_region = partial(_read, EscrowHistory(region, region_index))
        settlements = Settlements(region_books(region.state).region, on_hub, in_region)
        asyncio.run(_finish(settlements, hub.state.header.time_ms))
    return settlements


def differences_of(hub: Store, region: Store) -> list[Difference]:
    """Return the differences between the books of a region and those of its hub."""
    found = list(compared_settlements(hub, region).differences(region.state, accepted_loss_ms(region.path.parent)))
    if has_market(hub.state, region.state):
        found += market_differences(hub.state, region.state)
    return found


async def _finish(settlements: Settlements, hub_time_ms: int) -> None:
    while await settlements.step(hub_time_ms):
        pass


async def _read[T](history: EscrowHistory, read: Callable[[EscrowHistory], T]) -> T:
    return read(history)

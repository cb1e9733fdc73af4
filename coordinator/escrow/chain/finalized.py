"""Reads the data of the escrow protocol (the books) in a finalized state.

Relays, servers and observers call this module.
"""

from __future__ import annotations

from coordinator.consensus.signing import Ed25519Scheme, Scheme
from coordinator.escrow.chain.books import REGION, HubLedger, RegionLedger
from coordinator.escrow.chain.handlers import ESCROW_GROUP, ESCROW_HUB, ESCROW_REGION
from coordinator.escrow.protocol.books import RegionEntry
from coordinator.ledger.machine.state import LedgerState, Module
from coordinator.ledger.machine.view import BlockContext, Context, Records

_SCHEME = Ed25519Scheme()


def hub_books(state: LedgerState, scheme: Scheme = _SCHEME) -> HubLedger:
    """Return the hub's books. Writes to them do not change the state."""
    return HubLedger(_context(state, ESCROW_HUB, scheme))


def region_books(state: LedgerState, scheme: Scheme = _SCHEME) -> RegionLedger:
    """Return the books of a region, or those that a group keeps as a member. Writes do not change the state."""
    return RegionLedger(_context(state, member_module(state), scheme))


def member_module(state: LedgerState) -> Module:
    """Return the module with which a region or a group takes part in the settlements of its hub."""
    return ESCROW_GROUP if any(state.view.items(ESCROW_GROUP.prefix)) else ESCROW_REGION


def registered(books: HubLedger) -> tuple[RegionEntry, ...]:
    """Return the regions in a hub's registry, sorted by name."""
    found = [books.region(key.removeprefix(REGION).decode()) for key, _ in books.records.items(REGION)]
    return tuple(entry for entry in found if entry is not None)


def _context(state: LedgerState, module: Module, scheme: Scheme) -> Context:
    header, view = state.header, state.view
    block = BlockContext(header.chain_id, header.height, header.epoch, header.time_ms, header.version, scheme)
    return Context(view, block, Records(view, module.prefix))

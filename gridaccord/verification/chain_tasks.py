"""All work of a report that needs only the folder of one chain. A run on Ray gives these functions to its workers."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.block import Block
from coordinator.ledger.machine.state import Applied
from coordinator.ledger.proofs.audit import AuditReport, audit, audit_copies
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.run_ledgers import LEDGER, chain_file
from gridaccord.results.chain_rows import chain_rows
from gridaccord.results.feeder_outcome import FeederRecord, divisions_of
from gridaccord.results.hub_history import HubFollower, HubPart
from gridaccord.results.region_history import RegionHistory, read_region_history
from gridaccord.results.run_grid import FeederGrid, RunLedgers
from gridaccord.results.table_files import PackedRows, packed_rows
from gridaccord.verification.feeders import DivisionChecks
from gridaccord.verification.region_money import RegionMoneyChecks


class ExaminedRegion(NamedTuple):
    history: RegionHistory
    rows: list[PackedRows]
    money: RegionMoneyChecks
    audit: AuditReport | None
    feeder: FeederRecord | None
    divisions: DivisionChecks


class ExaminedHub(NamedTuple):
    """`audits` has a report for each copy. A hub of format 2 has no `part`, because its blocks cannot be executed."""

    part: HubPart | None
    rows: list[PackedRows]
    audits: list[AuditReport]


def audit_region(folder: Path, *, chain_id: bytes) -> AuditReport:
    """Execute a region's blocks again. Raises StoreError."""
    return audit(folder / LEDGER, MODULES, Ed25519Scheme(), chain_id=chain_id)


def examine_region(folder: Path, *, chain_id: bytes, audits: bool, feeders: Collection[str] = ()) -> ExaminedRegion:
    """Read a region's ledger, make its rows, and check its bills. Raises RunError and StoreError.

    If the region bids in a parent, also check its divisions. The `feeders` that bid in it have tasks of their own.
    """
    chain = chain_file(folder / LEDGER)
    # The audit comes first, so that its states are freed before the history takes its memory.
    report = audit_region(folder, chain_id=chain_id) if audits else None
    history = read_region_history(chain)
    rows = [*packed_rows(chain_rows(chain, history, feeders))]
    money = RegionMoneyChecks()
    money.check_region(chain, history)
    feeder = None
    divisions = DivisionChecks()
    if chain.parent:
        grid = FeederGrid.read(chain)
        feeder = FeederRecord.of(history, grid, divisions.checked(history, divisions_of(history, grid)))
    return ExaminedRegion(history, rows, money, report, feeder, divisions)


def examine_hub(*folders: Path, chain_id: bytes, run: RunLedgers | None) -> ExaminedHub:
    """Audit some copies of a hub, and read the first, in one replay. Raises InvalidBlock, RunError and StoreError."""
    ledgers = [folder / LEDGER for folder in folders]
    chain = chain_file(ledgers[0])
    follower = None if chain.is_format_2 else HubFollower(chain, run)

    def follow(block: Block, applied: Applied) -> None:
        if follower is not None and block.header.height == follower.height + 1:
            follower.add(block, applied)

    reports = audit_copies(ledgers, MODULES, Ed25519Scheme(), chain_id=chain_id, on_block=follow)
    part = None
    if follower is not None:
        # An audit ends at its first finding, and skips the blocks before a snapshot. The tables need all blocks.
        is_whole = reports[0].valid and not reports[0].base_height
        part = follower.part if is_whole else HubFollower(chain, run).replayed()
    return ExaminedHub(part, [*packed_rows(chain_rows(chain))], reports)

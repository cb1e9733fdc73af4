"""Makes snapshots for a new member, and checks them before they become the ledgers of its node."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.proofs.audit import AuditReport, audit
from coordinator.ledger.storage.files import sync_file, sync_folder
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.keys import load_ring
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.ledger.storage.snapshot import write_snapshot
from coordinator.node.setup.home import Home
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.run_ledgers import chain_file, open_view
from gridaccord.backup.folder import GUARD, JOURNAL, LEDGER, BackupError, copy_private

SNAPSHOT = "snapshot.sqlite"


def add_snapshots(home: Home, first_files: Path) -> Iterator[str]:
    """Add a snapshot of each chain in a new member's folder, and yield a line about it. Raises StoreError."""
    from coordinator.node.cross_chain.retention import hub_heights  # It loads the whole node.

    for folder in sorted((first_files / "chains").iterdir()):
        chain = chain_file(home.chain_folder(folder.name) / LEDGER)
        if chain.height:
            with open_view(chain.path) as view:
                needed_height = min([chain.height, *hub_heights(chain.genesis, view)])
            write_snapshot(chain.path, folder / SNAPSHOT, needed_height)
            yield f"{folder.name}: snapshot at height {chain_file(folder / SNAPSHOT).height}"
        else:
            yield f"{folder.name}: no snapshot, because the chain has no blocks yet"


def install_snapshots(home: Home, folders: Sequence[Path], progress: Callable[[AuditReport], None]) -> Iterator[str]:
    """Check the snapshots in these folders, and make them a new node's ledgers. Yield a line about each.

    Raises GridAccordError or OSError. A refused snapshot leaves nothing behind.
    """
    key, validated = load_ring(home.validator_key).first_key, home.settings.chains
    for chain in (*validated, *home.settings.follows):
        folder, chain_id = home.chain_folder(chain.name), home.genesis(chain.name).chain_id
        source = next(filter(Path.is_file, (one / "chains" / chain.name / SNAPSHOT for one in folders)), None)
        if source is None:
            continue
        # A validator that has run this chain may have voted, and must not forget that it has lost its ledger.
        if any((folder / name).exists() for name in (LEDGER, JOURNAL, GUARD)):
            yield f"{chain.name}: the snapshot is not used, because the node has begun this chain already"
            continue
        with tempfile.TemporaryDirectory(".new", f"{LEDGER}.", folder) as place:
            copy = Path(place) / LEDGER
            height = _copy_checked(source, copy, chain_id, progress)
            if chain in validated:
                SignGuard.create(folder / GUARD, chain_id, key).close()
                JournalFile.create(folder / JOURNAL, chain_id, key).close()
            sync_folder(copy.rename(folder / LEDGER))
        yield f"{chain.name}: the snapshot is valid; the node validates and audits from height {height} on"


def _copy_checked(source: Path, copy: Path, chain_id: bytes, progress: Callable[[AuditReport], None]) -> int:
    """Copy a snapshot durably, audit the copy, and return the snapshot's height. Raises BackupError."""
    copy_private(source, copy)
    report = audit(copy, MODULES, Ed25519Scheme(), chain_id=chain_id, progress=progress)
    if report.finding is not None:
        reason = str(report.finding).replace(f"{copy}: ", "").partition(";")[0]
        remedy = "ask a member for a new snapshot, or delete this file to begin at genesis"
        raise BackupError(f"{source}: refused: {reason}; {remedy}")
    with copy.open("rb") as stream:
        sync_file(stream.fileno())
    return report.base_height

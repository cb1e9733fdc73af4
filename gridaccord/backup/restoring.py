"""Restores a node's folder, or one of its ledgers, from a backup.

A restored node has forgotten the votes that it cast after the backup. So the restore writes into each journal what a
node writes there when it begins to rejoin (`consensus.core.rejoin`). However the node is then started, and however
often, it votes only after the chain has passed every view in which it may have voted.
"""

from __future__ import annotations

import secrets
import tempfile
from contextlib import suppress
from pathlib import Path

from coordinator.consensus.core.rejoin import NEVER
from coordinator.consensus.journal import FloorRecord, PledgeRecord, VoteRecord, decode_record, encode_record
from coordinator.consensus.validators import max_faulty
from coordinator.ledger.machine.genesis import decode_genesis
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.storage.files import sync_folder
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.keys import create_key, load_ring, token_of
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.ledger.storage.store import Store
from coordinator.ledger.storage.tokens import TokenAway
from coordinator.node.setup.certificates import CERTIFICATE_DAYS, can_certify_itself, renew_own
from coordinator.node.setup.home import Home, NodeSettings, is_address
from coordinator.node.setup.members import MEMBER, Member, write_settings
from coordinator.node.setup.mirror_files import ALL_INTERFACES, NOTE, SUCCESSOR, SUCCESSOR_KEY, moved_port, note_folders
from coordinator.runtime import runtime
from gridaccord.audit.run_ledgers import open_view
from gridaccord.backup.folder import (
    GUARD,
    INDICES,
    JOURNAL,
    LEDGER,
    SAVED_SETTINGS,
    SETTINGS,
    BackupError,
    Manifest,
    copy_private,
    decrypt,
    durable_checksum,
    is_occupied,
    new_folder,
    read_manifest,
)
from gridaccord_base.settings import read_settings


def restore_node(backup: Path, home: Path, identity: Path | None = None, mirror_address: str | None = None) -> Manifest:
    """Create a node's folder from a backup. Raises GridAccordError or OSError, and then leaves nothing behind.

    With `mirror_address`, the folder is a mirror of the node, at that address.
    """
    manifest = read_manifest(backup, identity)
    if is_occupied(home):
        raise BackupError(f"{home}: exists already; give a new folder, or replace one ledger with --chain")
    with new_folder(home) as folder:
        for name in manifest.sha256:
            copy_checked(backup, manifest, name, folder / name, identity)
        if mirror_address is not None:
            _make_mirror(folder, mirror_address)
        prepare_node(folder)
    return manifest


def _make_mirror(folder: Path, address: str) -> None:
    """Turn the copied files of a node into its mirror, which others will reach at `address`. Raises GridAccordError."""
    settings = read_settings(folder / SAVED_SETTINGS, NodeSettings)
    member = read_settings(folder / MEMBER, Member)
    node_address = settings.mirror_of or member.address
    if not is_address(address) or address == node_address:
        remedy = f"give the HOST:PORT of the second machine; the node has {node_address}"
        raise BackupError(f"--mirror: {address!r} is no address for a mirror; {remedy}")
    # A node that listens on all interfaces has a mirror that does so too.
    host = settings.listen.rpartition(":")[0]
    moved = {"listen": f"{host}:{address.rpartition(':')[2]}" if host in ALL_INTERFACES else address}
    moved |= {key: moved_port(getattr(settings, key), address) for key in ("metrics", "parties")}
    write_settings(folder / MEMBER, member.model_copy(update={"address": address, **moved}))
    write_settings(folder / SAVED_SETTINGS, settings.model_copy(update={"mirror_of": node_address, **moved}))
    # The backup may be that of another mirror, and no two machines may share a successor.
    notes = (place / NOTE for place in note_folders(folder))
    for path in (*notes, folder / SUCCESSOR_KEY, *folder.glob(f"tls/{SUCCESSOR}.*")):
        path.unlink(missing_ok=True)
    # Without its token, the mirror can still be made. Its promotion then creates the key.
    with suppress(TokenAway):
        create_key(folder / SUCCESSOR_KEY, token_of(load_ring(folder / "keys" / "validator.key")))
        if can_certify_itself(folder):
            renew_own(folder, runtime().utc_now(), CERTIFICATE_DAYS)


def prepare_node(folder: Path) -> None:
    """Turn the copied files of a node into one that can start, and that rejoins its chains."""
    key = load_ring(folder / "keys" / "validator.key").first_key
    settings = read_settings(folder / SAVED_SETTINGS, NodeSettings)
    for chain in (folder / "chains" / one.name for one in settings.chains):
        chain_id = decode_genesis((chain / "genesis.json").read_bytes()).chain_id
        SignGuard.create(chain / GUARD, chain_id, key).close()
        demand_rejoin(chain / JOURNAL, chain_id, key)
    (folder / SAVED_SETTINGS).rename(folder / SETTINGS)


def restore_ledger(backup: Path, home: Home, chain: str, identity: Path | None = None) -> Path:
    """Replace one ledger of a stopped node, and return the folder that keeps the replaced files.

    Raises GridAccordError or OSError.
    """
    manifest, folder = read_manifest(backup, identity), home.chain_folder(chain)
    choice = [one.name for one in home.settings.chains if one.name in manifest.heights]
    if chain not in choice:
        problem = "the node does not validate it, or the backup lacks its ledger"
        raise BackupError(f"--chain {chain}: {problem}; choose from: {', '.join(choice) or 'none'}")
    chain_id, key = home.genesis(chain).chain_id, load_ring(home.validator_key).first_key
    # The guard's lock fails if the node runs, and keeps it from starting.
    with SignGuard(folder / GUARD, chain_id, key), tempfile.TemporaryDirectory(".new", f"{LEDGER}.", folder) as place:
        copy = Path(place) / LEDGER
        copy_checked(backup, manifest, f"chains/{chain}/{LEDGER}", copy, identity)
        with Store.open(copy, read_only=True) as store:
            if store.genesis.chain_id != chain_id:
                raise BackupError(f"{backup}: its chain {chain} belongs to another consortium; use another backup")
        demand_rejoin(folder / JOURNAL, chain_id, key)
        replaced = Path(tempfile.mkdtemp(prefix=f"{LEDGER}.replaced-", dir=folder))
        for name in (file + end for file in (*INDICES, LEDGER) for end in ("-shm", "-wal", "")):
            if (folder / name).exists():
                (folder / name).rename(replaced / name)
        sync_folder(replaced)  # SQLite would apply a log that is left over to the restored file.
        sync_folder(copy.rename(folder / LEDGER))
    return replaced


def can_rejoin(ledger: Path) -> bool:
    """Return whether a chain goes on without one validator. Only then can that validator rejoin by itself."""
    with open_view(ledger) as view:
        return max_faulty(len(committee(view, CURRENT).public_keys)) > 0


def copy_checked(backup: Path, manifest: Manifest, name: str, target: Path, identity: Path | None = None) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if identity is None:
        copy_private(backup / name, target)
    else:
        target.touch(0o600, exist_ok=False)
        with target.open("wb") as stream:
            decrypt(backup / name, stream, identity)
    if durable_checksum(target) != manifest.sha256.get(name):
        raise BackupError(f"{backup / name}: has changed since the backup was made; use another backup")


def demand_rejoin(path: Path, chain_id: bytes, key: bytes) -> None:
    """Note the loss in a journal. Keep only its votes: other records may build on blocks that the ledger lacks."""
    # A new journal gets its name last, because an empty one would hide the loss.
    written = path if path.exists() else path.with_name(f"{path.name}.unfinished")
    if written != path:
        written.unlink(missing_ok=True)
        JournalFile.create(written, chain_id, key).close()
    with JournalFile(written, chain_id, key) as journal:
        votes = [one for one in journal.found.records if isinstance(decode_record(one), VoteRecord | PledgeRecord)]
        journal.rewrite([*votes, encode_record(FloorRecord(0, NEVER, secrets.randbits(63)))])
    sync_folder(written.rename(path))

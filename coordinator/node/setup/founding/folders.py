"""Writes a member's folder from the documents of its consortium."""

from __future__ import annotations

import datetime
import os
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cryptography import x509

from coordinator.ledger.storage.files import install_replacement, write_replacement
from coordinator.node.setup.authorities import REVOKED, TRUSTED, add_revocations, trust
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.founding.amendment import Amendment
from coordinator.node.setup.founding.documents import GENESIS, Charter, Documents
from coordinator.node.setup.founding.outlines import OUTLINES, encode_outlines, read_outlines
from coordinator.node.setup.home import Home, NodeSettings, make_private
from coordinator.node.setup.interval_genesis import write_files
from coordinator.node.setup.members import Member, certify_self, write_settings
from gridaccord_base.errors import ConfigurationError

_SETTINGS = "node.yaml"
_LEDGER = "ledger.sqlite"


class HomeContent(NamedTuple):
    """The files of a member's chains, and the settings of its node."""

    files: dict[str, bytes]
    settings: NodeSettings

    @staticmethod
    def of(documents: Documents, organization: str) -> HomeContent:
        return HomeContent(documents.files(organization), documents.settings(organization))

    def write(self, home: Path) -> None:
        """Write the settings last, because a node needs them."""
        write_files(home, self.files)
        write_settings(home / _SETTINGS, self.settings)


def certificate_days(charter: Charter, organization: str) -> int:
    """Return how long a member's first certificates are valid.

    They expire on different days, so that the nodes do not all stop at once if nobody renews in time.
    """
    days = charter.terms.certificate_days
    number = [member.name for member in charter.members].index(organization)
    return days - number * days // (4 * len(charter.members))


def trust_members(home: Path, charter: Charter, organization: str, now: datetime.datetime) -> None:
    """Trust the own authorities of all members too. Issue certificates if the folder has no valid ones."""
    trust(home, [member.own_authority() for member in charter.members])
    certify_self(home, organization, now, certificate_days(charter, organization))


def complete_home(home: Path, documents: Documents, organization: str, now: datetime.datetime) -> None:
    """Add the consortium to the folder with a member's keys. Raises ConfigurationError.

    The call can be repeated after a crash. Until the node first starts, it also replaces an earlier consortium.
    """
    if documents.charter.running is not None:
        raise ConfigurationError("these parts give new terms to a consortium that runs; use `gridaccord amend`")
    make_private(home)
    files = documents.files(organization)
    wanted = {name: data for name, data in files.items() if name.endswith(f"/{GENESIS}")}
    present = {path.relative_to(home).as_posix(): path.read_bytes() for path in home.glob(f"chains/*/{GENESIS}")}
    if (home / _SETTINGS).exists() and present == wanted:
        return
    for ledger in sorted(home.glob(f"chains/*/{_LEDGER}")):
        remedy = "it cannot be assembled again; use a new folder for another consortium"
        raise ConfigurationError(f"{ledger}: this node has already run, so {remedy}")
    (home / _SETTINGS).unlink(missing_ok=True)
    if (home / "chains").exists():
        shutil.rmtree(home / "chains")
    for name in (TRUSTED, REVOKED):
        (home / name).unlink(missing_ok=True)
    trust_members(home, documents.charter, organization, now)
    HomeContent.of(documents, organization).write(home)


def add_terms(
    home: Path, amendment: Amendment, organization: str, members: Sequence[Member], now: datetime.datetime
) -> None:
    """Add the files of new terms, and the authorities of these members, to a member's folder, also while its node runs.

    The call can be repeated after a crash. It changes no file on which a ledger rests. Raises ConfigurationError.
    """
    files = changed_files(home, amendment, organization)
    if amendment.running.authority and not (home / _SETTINGS).exists():
        trust(home, [x509.load_pem_x509_certificate(amendment.running.authority.encode())])
    trust(home, [member.own_authority() for member in members])
    certify_self(home, organization, now, certificate_days(amendment.charter, organization))
    for revoked in amendment.charter.revoked:
        # A list is useless if this node does not trust its authority.
        with suppress(PeerRefused):
            add_revocations(home, revoked.encode())
    earlier = {name: data for name, data in amendment.earlier_files().items() if not (home / name).exists()}
    for name, data in (earlier | files).items():
        _write_whole(home, Path(name), data)
    hub = Path("chains", amendment.hub.name)
    if new := amendment.outlines(organization):
        outlines = {one.region: one for one in (*read_outlines(home / hub), *new)}
        _write_whole(home, hub / OUTLINES, encode_outlines([*outlines.values()]))


def _write_whole(home: Path, name: Path, data: bytes) -> None:
    """Write a file that only its owner can read. A running node never sees a part of it."""
    for parent in reversed(name.parents):
        (home / parent).mkdir(mode=0o700, exist_ok=True)
    os.close(write_replacement(home / name, data))
    install_replacement(home / name)


def changed_files(home: Path, amendment: Amendment, organization: str) -> dict[str, bytes]:
    """Return the files of new terms that a folder lacks. Raises ConfigurationError if a ledger rests on another one."""
    changed = {}
    for name, data in amendment.files(organization).items():
        path = home / name
        if path.exists() and path.read_bytes() == data:
            continue
        if path.exists() and (home.joinpath(*Path(name).parts[:2]) / _LEDGER).exists():
            remedy = "use the parts that made it, or let all members prepare new terms"
            raise ConfigurationError(f"{path}: the chain has run, and these parts would change this file; {remedy}")
        changed[name] = data
    return changed


def amend_settings(home: Path, amendment: Amendment, organization: str) -> None:
    """Add the new regions and members to a node's settings. A running node restarts if it gets a new chain."""
    wanted = amendment.documents.settings(organization)
    is_new = not (home / _SETTINGS).exists()
    own = wanted.model_copy(update={"chains": (), "follows": (), "peers": ()}) if is_new else Home(home).settings
    known = {chain.name for chain in (*own.chains, *own.follows)}
    peers = {peer.organization for peer in own.peers}
    added = {
        "chains": (*own.chains, *(one for one in wanted.chains if one.name in {*amendment.joining} - known)),
        "follows": (*own.follows, *(one for one in wanted.follows if one.name not in known)),
        "peers": (*own.peers, *(one for one in wanted.peers if one.organization not in peers)),
    }
    if (settings := own.model_copy(update=added)) != own:
        write_settings(home / _SETTINGS, settings)

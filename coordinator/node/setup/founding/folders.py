"""Writes a member's folder from the documents of its consortium."""

from __future__ import annotations

import datetime
import shutil
from pathlib import Path

from pydantic import ValidationError

from coordinator.node.setup.authorities import REVOKED, TRUSTED, trust
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.founding.documents import CHARTER, CHARTER_FORMAT, GENESIS, Charter, Documents
from coordinator.node.setup.home import INTERCONNECTION
from coordinator.node.setup.interval_files import write_groups
from coordinator.node.setup.interval_genesis import write_files
from coordinator.node.setup.members import certify_self, write_settings

_SETTINGS = "node.yaml"


def write_home(home: Path, documents: Documents, organization: str) -> None:
    """Write the chains, the charter and the settings of a member. The settings come last, because a node needs them."""
    write_files(home, documents.files(organization) | {CHARTER: documents.charter.encode()})
    if documents.tree is not None:
        for public in home.glob(f"chains/*/{INTERCONNECTION}"):
            write_groups(documents.tree, public.parent)
    write_settings(home / _SETTINGS, documents.settings(organization))


def read_charter(home: Path) -> Charter:
    """Return the charter from which a folder was built. Raises ConfigurationError, FormatError and OSError."""
    try:
        return Charter.model_validate(CHARTER_FORMAT.read_json(home / CHARTER))
    except ValidationError:
        raise ConfigurationError(f"{home / CHARTER}: is damaged; copy it from another member") from None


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
    files = documents.files(organization)
    wanted = {name: data for name, data in files.items() if name.endswith(f"/{GENESIS}")}
    present = {path.relative_to(home).as_posix(): path.read_bytes() for path in home.glob(f"chains/*/{GENESIS}")}
    if (home / _SETTINGS).exists() and present == wanted:
        return
    for ledger in sorted(home.glob("chains/*/ledger.sqlite")):
        remedy = "it cannot be assembled again; use a new folder for another consortium"
        raise ConfigurationError(f"{ledger}: this node has already run, so {remedy}")
    (home / _SETTINGS).unlink(missing_ok=True)
    if (home / "chains").exists():
        shutil.rmtree(home / "chains")
    for name in (TRUSTED, REVOKED):
        (home / name).unlink(missing_ok=True)
    trust_members(home, documents.charter, organization, now)
    write_home(home, documents, organization)

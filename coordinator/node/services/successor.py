"""The prepared certificate with which a mirror takes over, and the lock by which `recover` makes it stand aside."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from pathlib import Path

from coordinator.ledger.storage.files import folder_lock
from coordinator.node.network.access import Trust
from coordinator.node.setup.certificates import can_certify_itself
from coordinator.node.setup.credential_files import is_key_of
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import read_identity
from coordinator.node.setup.log import Log
from coordinator.node.setup.mirror_files import REMAKE, SUCCESSOR, SUCCESSOR_KEY, read_note, successor_ring

LOOK_S = 1.0


def promotion_lock(home: Path) -> AbstractContextManager[None]:
    """Return the lock that makes a running mirror close its files. Entering it raises BlockingIOError if it is held."""
    return folder_lock(home / "chains")


def is_being_promoted(home: Path) -> bool:
    try:
        with promotion_lock(home):
            return False
    except BlockingIOError:
        return True


async def wait_for_promotion(home: Path, log: Log, stopping: asyncio.Event) -> None:
    """Wait while a command promotes a mirror, and until an unfinished promotion is repeated."""
    if is_being_promoted(home):
        log.info("waiting for the promotion")
    while not stopping.is_set() and (is_being_promoted(home) or read_note(home).former_key):
        await asyncio.sleep(LOOK_S)


def successor_trust(home: Home, keys: Sequence[bytes]) -> Trust | None:
    """Return a mirror's prepared certificate, if it is valid now and names these validator keys."""
    with suppress(ServiceError, OSError, ValueError):
        trust = Trust(home, SUCCESSOR)
        identity = read_identity(trust.credentials.certificate, trust.credentials.authority)
        trust.check(identity)
        if identity.keys == tuple(keys) and is_key_of(trust.credentials.key, trust.credentials.certificate):
            return trust
    return None


def prepared_trust(home: Home) -> Trust | None:
    has_key = (home.path / SUCCESSOR_KEY).exists()
    return successor_trust(home, successor_ring(home.path).public_keys) if has_key else None


def missing_certificate(home: Home) -> str:
    """Say why a mirror's promotion would wait for a certificate authority, or return an empty text."""
    if prepared_trust(home) or can_certify_itself(home.path):
        return ""
    if not (home.path / SUCCESSOR_KEY).exists():
        return f"it has no key for its promotion ({REMAKE})"
    steps = "run `gridaccord tls request` there, let the authority sign all four requests, and run `tls install`"
    return f"it has no valid certificate for its promotion ({steps})"

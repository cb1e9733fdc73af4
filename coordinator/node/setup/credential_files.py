"""Reads a TLS key and its certificates from a node's folder `tls`.

Nodes and clients run for longer than a certificate lasts. Both watch `change_stamp`, and then call `read_renewed`.
"""

from __future__ import annotations

import os
import stat
from functools import lru_cache
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from coordinator.ledger.storage.files import is_private
from coordinator.node.setup.identity import Credentials, read_identity
from gridaccord_base.errors import ConfigurationError

GATEWAY_KEY = Path("gateway-key", "gateway.key")
"""If a node's folder has this subfolder, its gateways use no key from `keys` or `tls`, and the node signs for them."""
GATEWAY_SECRET = GATEWAY_KEY.with_name("secret.key")
"""A key that no chain knows. Such a gateway derives its salts and its meters' keys from it."""
Stamp = tuple[tuple[int, ...], ...]


def has_gateway_key(home: Path) -> bool:
    """Return whether a node's gateways have a key of their own. Raises ConfigurationError if it is still missing."""
    folder = home / GATEWAY_KEY.parent
    if folder.exists() and not (home / GATEWAY_KEY).exists():
        raise ConfigurationError(f"{folder}: has no key yet; renew the node's certificates with `gridaccord tls`")
    return folder.exists()


def is_shared(home: Path, holder: str) -> bool:
    """Return whether a certificate of this holder also goes to a gateway that has no key of the organization."""
    return holder == GATEWAY_KEY.stem and (home / GATEWAY_KEY.parent).is_dir()


@lru_cache(4096)
def files_of(key_file: Path) -> tuple[Path, ...]:
    """Return the files of a key, of its certificate, and of the trusted authorities."""
    return key_file, key_file.with_suffix(".pem"), key_file.with_name("authority.pem")


def change_stamp(*files: Path) -> Stamp:
    """Return a value that changes whenever one of these files is written, replaced, removed or given another mode."""
    return tuple(map(_stamp_of, files))


def _stamp_of(file: Path) -> tuple[int, ...]:
    try:
        status = os.stat(file)
    except OSError:
        return ()
    return status.st_mtime_ns, status.st_ino, status.st_size, status.st_mode


def read_credentials(key_file: Path) -> Credentials:
    """Return a key with its certificates. Raises ConfigurationError."""
    try:
        status = key_file.stat()
        credentials = Credentials(*(file.read_bytes() for file in files_of(key_file)))
    except OSError as error:
        raise ConfigurationError(f"{error.filename}: {error.strerror}; is this a node's folder?") from None
    if not is_private(status):
        mode = stat.S_IMODE(status.st_mode)
        raise ConfigurationError(f"{key_file}: mode {mode:04o} lets other users read the key; chmod 600 it")
    object.__setattr__(credentials, "key_file", key_file.absolute())
    return credentials


def read_renewed(key_file: Path) -> Credentials:
    """Return credentials that can replace working ones. Raises ConfigurationError, PeerRefused and ValueError."""
    credentials = read_credentials(key_file)
    read_identity(credentials.certificate, credentials.authority)
    # A renewal replaces the two files one after the other.
    if not is_key_of(credentials.key, credentials.certificate):
        raise ConfigurationError(f"{key_file}: does not match its certificate; renew both")
    return credentials


def is_key_of(key: bytes, certificate: bytes) -> bool:
    """Return whether a private key belongs to a certificate, both in PEM. Raises ValueError."""
    try:
        public_key = load_pem_private_key(key, None).public_key()
    except TypeError:
        raise ValueError("a TLS key has a password; store it without one") from None
    return public_key == x509.load_pem_x509_certificate(certificate).public_key()

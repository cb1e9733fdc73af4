"""Private keys in files: 32 bytes in hexadecimal, readable by their owner only.

After a rotation, a validator's file goes on with an empty line and the former keys, newest first. A crash or a backup
can therefore never separate a new key from those that are still in use.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path

from coordinator.consensus.signing import Ed25519Signer, KeyRing
from coordinator.ledger.errors import KeyFileError
from coordinator.ledger.storage.files import create_private, install_replacement, is_private, write_replacement
from coordinator.runtime import runtime

_SEED_SIZE = 32


def create_key(path: Path) -> Ed25519Signer:
    """Create a key in a new file with mode 0600, and sync it to disk. Raises KeyFileError if the file exists."""
    seed = runtime().random.randbytes(_SEED_SIZE)
    try:
        create_private(path, seed.hex().encode() + b"\n")
    except FileExistsError:
        raise KeyFileError(f"{path}: there is a file already; keys are never overwritten") from None
    return Ed25519Signer(seed)


def load_key(path: Path) -> Ed25519Signer:
    """Load a key. Raises KeyFileError if it is missing or malformed, or if other users can read it."""
    return Ed25519Signer(load_seed(path))


def load_ring(path: Path) -> KeyRing:
    """Load a key and its former keys. Raises KeyFileError like `load_key`."""
    newest = load_key(path)
    former = [Ed25519Signer(_parse_seed(line, path)) for line in path.read_bytes().split()[1:]]
    return KeyRing((*reversed(former), newest))


def extend_ring(path: Path) -> None:
    """Put a new key before the others in a file. After a crash, the file has either its old or its new content."""
    seed = runtime().random.randbytes(_SEED_SIZE)
    target = path.resolve()  # The keys may be on another disk, and must stay there.
    os.close(write_replacement(target, seed.hex().encode() + b"\n\n" + target.read_bytes()))
    install_replacement(target)


def load_seed(path: Path) -> bytes:
    """Return the private bytes of a key. Raises KeyFileError like `load_key`."""
    try:
        with path.open("rb") as stream:
            status = os.fstat(stream.fileno())
            text = stream.read(2 * _SEED_SIZE + 2)
    except FileNotFoundError:
        raise KeyFileError(f"{path}: there is no key; create one, or check the path") from None
    if not is_private(status):
        mode = stat.S_IMODE(status.st_mode)
        raise KeyFileError(
            f"{path}: other users can access the key (mode {mode:04o}); run chmod 600, and consider a new key"
        )
    return _parse_seed(text, path)


def _parse_seed(text: bytes, path: Path) -> bytes:
    try:
        seed = bytes.fromhex(text.decode("ascii").strip())
    except ValueError:
        seed = b""
    if len(seed) != _SEED_SIZE:
        raise KeyFileError(f"{path}: not a private key of {_SEED_SIZE} bytes in hexadecimal; restore it from a copy")
    return seed

"""Private keys in files that only their owner can read: 32 bytes in hexadecimal, or the URI of a key in a token.

After a rotation, a validator's file goes on with an empty line and the former keys, newest first. A crash or a backup
can therefore never separate a new key from those that are still in use.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path

from coordinator.consensus.signing import Ed25519Signer, KeyRing, Signer
from coordinator.ledger.errors import KeyFileError
from coordinator.ledger.storage.files import create_private, install_replacement, is_private, write_replacement
from coordinator.ledger.storage.tokens import SCHEME, Token, TokenSigner
from coordinator.runtime import runtime

_SEED_SIZE = 32
_FILE_MAX = 2**20


def create_key(path: Path, token: Token | None = None) -> Signer:
    """Create a key in a new file with mode 0600, and sync it to disk. Raises KeyFileError if the file exists."""
    line = _new_line(token)
    try:
        create_private(path, f"{line}\n".encode())
    except FileExistsError:
        raise KeyFileError(f"{path}: there is a file already; keys are never overwritten") from None
    return _signer(line, path)


def load_key(path: Path) -> Signer:
    """Load a key. Raises KeyFileError if it is missing or malformed, or if other users can read it."""
    return _signer(_lines(path)[0], path)


def load_ring(path: Path) -> KeyRing:
    """Load a key and its former keys. Raises KeyFileError like `load_key`."""
    return KeyRing(tuple(_signer(line, path) for line in reversed(_lines(path))))


def token_of(signer: Signer) -> Token | None:
    """Return the token that holds a key, or the newest key of a ring."""
    newest = KeyRing.of(signer).signers[-1]
    return newest.token if isinstance(newest, TokenSigner) else None


def extend_ring(path: Path, token: Token | None = None) -> None:
    """Put a new key before the others in a file. After a crash, the file has either its old or its new content."""
    _put_first(path, _new_line(token))


def move_into_ring(path: Path, prepared: Path) -> None:
    """Like `extend_ring`, with the key from the file `prepared`, which is then deleted."""
    if load_key(prepared).public_key not in load_ring(path).public_keys:
        _put_first(path, _lines(prepared)[0])
    prepared.unlink()


def _put_first(path: Path, line: str) -> None:
    target = path.resolve()  # The keys may be on another disk, and must stay there.
    os.close(write_replacement(target, f"{line}\n\n".encode() + target.read_bytes()))
    install_replacement(target)


def load_seed(path: Path) -> bytes:
    """Return the private bytes of a key that is in no token. Raises KeyFileError like `load_key`."""
    return _parse_seed(_lines(path)[0], path)


def _new_line(token: Token | None) -> str:
    return token.create_key() if token else runtime().random.randbytes(_SEED_SIZE).hex()


def _signer(line: str, path: Path) -> Signer:
    return TokenSigner(line, path) if line.startswith(SCHEME) else Ed25519Signer(_parse_seed(line, path))


def _lines(path: Path) -> list[str]:
    try:
        with path.open(encoding="utf-8") as stream:
            status = os.fstat(stream.fileno())
            text = stream.read(_FILE_MAX)
    except FileNotFoundError:
        raise KeyFileError(f"{path}: there is no key; create one, or check the path") from None
    except UnicodeDecodeError:
        raise KeyFileError(f"{path}: not a private key, because it is not UTF-8; restore it from a copy") from None
    if not is_private(status):
        mode = stat.S_IMODE(status.st_mode)
        raise KeyFileError(
            f"{path}: other users can access the key (mode {mode:04o}); run chmod 600, and consider a new key"
        )
    newest, _, former = text.strip().partition("\n\n")
    return [newest, *former.split()]


def _parse_seed(text: str, path: Path) -> bytes:
    try:
        seed = bytes.fromhex(text)
    except ValueError:
        seed = b""
    if len(seed) != _SEED_SIZE:
        raise KeyFileError(f"{path}: not a private key of {_SEED_SIZE} bytes in hexadecimal; restore it from a copy")
    return seed

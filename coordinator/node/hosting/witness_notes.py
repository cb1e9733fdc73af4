"""The signed note of a sole validator's last block, and what a chain's folder remembers about such notes.

A note names a block by its height and digest, so it reveals no content. A ledger without that block has lost blocks,
however far it has gone on since. Only the validator's newest key counts, which a promotion replaces. Each accepted
loss begins a new era, and voids the notes of earlier eras.
"""

from __future__ import annotations

import struct
from dataclasses import astuple, dataclass
from pathlib import Path

from coordinator.consensus.signing import Ed25519Scheme, Signer
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.store import Store
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

NOTE_BYTES_MAX = 512
_DOMAIN = b"gridaccord/service/v1/last-block"
_FIELDS = struct.Struct(">32sQQ32s")
_SIGNATURE_BYTES = 64
_FILE = "lost-blocks.json"
_FORMAT = Format("lost-blocks")


@dataclass(frozen=True, slots=True)
class Note:
    """A block that was on the validator's disk."""

    chain_id: bytes
    era_ms: int
    height: int
    digest: bytes
    mirror: str = ""
    """The address of the node's mirror. A folder from before that mirror can learn it only from here."""

    def signed(self, signer: Signer) -> bytes:
        content = _FIELDS.pack(*astuple(self)[:-1]) + self.mirror.encode()
        return signer.sign(_DOMAIN + content) + content


def is_in_ledger(store: Store, height: int, digest: bytes) -> bool:
    """Return whether a ledger has a block. An erased block counts as present, or an old note could stop the node."""
    return height < store.first_height or any(header.digest == digest for header in store.headers(height, 1))


@dataclass(frozen=True, slots=True)
class LossRecord:
    """The content of `lost-blocks.json` in a chain's folder."""

    era_ms: int = 0
    """The UTC time at which the operator last accepted a loss. It never falls, even if the clock does."""
    proof: bytes = b""
    """The signed note that has halted the chain. With it, the chain stays halted while no witness answers."""

    @classmethod
    def read(cls, chain_folder: Path) -> LossRecord:
        """Return a folder's record, which is empty if there is no file. Raises GridAccordError."""
        path = chain_folder / _FILE
        if not path.exists():
            return cls()
        try:
            content = _FORMAT.read_json(path)
            return cls(int(content["era_ms"]), bytes.fromhex(content["proof"]))
        except OSError, ValueError, KeyError, TypeError:
            raise ConfigurationError(f"{path}: cannot be read; copy it from a backup, or delete it") from None

    def write(self, chain_folder: Path) -> None:
        content = _FORMAT.stamped({"era_ms": self.era_ms, "proof": self.proof.hex()})
        replace_file(chain_folder / _FILE, json_text(content).encode())

    def valid_note(self, signed: bytes, chain_id: bytes, newest_key: bytes) -> Note | None:
        """Return the note in a witness's bytes, or None if it is forged, void, or about another chain."""
        signature = signed[:_SIGNATURE_BYTES]
        content = signed[_SIGNATURE_BYTES:]
        if len(content) < _FIELDS.size or not Ed25519Scheme().verify(newest_key, _DOMAIN + content, signature):
            return None
        noted_id, era_ms, height, digest = _FIELDS.unpack_from(content)
        if noted_id != chain_id or era_ms < self.era_ms:
            return None
        return Note(chain_id, era_ms, height, digest, content[_FIELDS.size :].decode())

"""Signed checkpoints of a chain's history in the C2SP formats, for people and for transparency-log monitors.

A checkpoint (tlog-checkpoint) is a text with an origin, a tree size and a root hash, each on its own line. More lines
may follow. A signed note has a text, such as a checkpoint, then an empty line, and then signature lines. A signature
covers the text, including its final newline. A key id is the first four bytes of SHA-256(name || 0x0A || 0x01 || public
key), where 0x01 stands for Ed25519.
"""

from __future__ import annotations

import base64
import hashlib
from dataclasses import dataclass

from coordinator.consensus.signing import Signer
from coordinator.ledger.errors import CheckpointError
from coordinator.ledger.storage.store import Store

_ED25519 = b"\x01"
_SIGNATURE_START = "\u2014 "


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The size and root of a history tree. `origin` names the chain, and `extensions` has all lines after the root."""

    origin: str
    size: int
    root: bytes
    extensions: str = ""

    @property
    def text(self) -> str:
        """The checkpoint as the text of a note."""
        return f"{self.origin}\n{self.size}\n{base64.b64encode(self.root).decode()}\n{self.extensions}"


@dataclass(frozen=True, slots=True)
class NoteKey:
    """A signer's name and Ed25519 public key."""

    name: str
    public_key: bytes

    @property
    def key_id(self) -> bytes:
        """Four bytes that distinguish keys with the same name."""
        return hashlib.sha256(self.name.encode() + b"\n" + _ED25519 + self.public_key).digest()[:4]

    @property
    def text(self) -> str:
        """The form in which the key is published: name, key id and public key."""
        return f"{self.name}+{self.key_id.hex()}+{base64.b64encode(_ED25519 + self.public_key).decode()}"


def sign_note(text: str, name: str, signer: Signer) -> bytes:
    """Return a note with one signature."""
    _check_name(name)
    if not text.endswith("\n"):
        raise CheckpointError("the text of a note must end with a newline")
    key = NoteKey(name, signer.public_key)
    line = base64.b64encode(key.key_id + signer.sign(text.encode())).decode()
    return f"{text}\n{_SIGNATURE_START}{name} {line}\n".encode()


def origin_of(chain_id: bytes) -> str:
    """Return the origin line of a chain's checkpoints."""
    return f"gridaccord/{chain_id.hex()}"


def checkpoint_of(store: Store) -> Checkpoint:
    """Return the checkpoint of a ledger's history, a tree with one leaf for each header."""
    history = store.state.history
    return Checkpoint(origin_of(store.genesis.chain_id), history.size, history.root)


def _check_name(name: str) -> None:
    if not name or "+" in name or any(character.isspace() or not character.isprintable() for character in name):
        raise CheckpointError(f"the name {name[:60]!r} is empty or has a space, a plus sign or a control character")

"""Signed checkpoints of a chain's history in the C2SP formats, for people and for transparency-log monitors.

A checkpoint (tlog-checkpoint) is a text with an origin, a tree size and a root hash, each on its own line. More lines
may follow. A signed note has a text, such as a checkpoint, then an empty line, and then signature lines. A signature
covers the text, including its final newline. A key id is the first four bytes of SHA-256(name || 0x0A || 0x01 || public
key), where 0x01 stands for Ed25519.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
from dataclasses import dataclass

from coordinator.consensus.signing import Scheme, Signer
from coordinator.ledger.errors import CheckpointError
from coordinator.ledger.storage.store import Store

NOTE_MAX = 2**20
SIGNATURES_MAX = 100
_ED25519 = b"\x01"
_SIGNATURE_START = "\u2014 "
_DECIMAL = re.compile(r"0|[1-9][0-9]{0,19}", re.ASCII)
_SIZE_END = 1 << 64
_ROOT_SIZE = 32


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
class NoteSignature:
    """A signature line: the signer's name, the id of its key, and the signature."""

    name: str
    key_id: bytes
    signature: bytes


@dataclass(frozen=True, slots=True)
class Note:
    """A text and its signatures, which are not verified yet."""

    text: str
    signatures: tuple[NoteSignature, ...]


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


def parse_checkpoint(text: str) -> Checkpoint:
    """Parse a checkpoint from the text of a note. Raises CheckpointError."""
    parts = text.split("\n", 3)
    if len(parts) < 4:
        raise CheckpointError("the checkpoint must have an origin, a size and a root, each on its own line")
    origin, size, root, extensions = parts
    if not origin or not origin.isprintable():
        raise CheckpointError("the origin is empty or not plain text")
    if not _DECIMAL.fullmatch(size) or int(size) >= _SIZE_END:
        raise CheckpointError(f"the size {size[:24]!r} is not a decimal number below 2^64 without leading zeros")
    return Checkpoint(origin, int(size), _base64(root, "root"), extensions)


def parse_note(data: bytes) -> Note:
    """Parse a signed note. Raises CheckpointError."""
    if len(data) > NOTE_MAX:
        raise CheckpointError(f"the note has {len(data)} bytes; at most {NOTE_MAX} are allowed")
    try:
        whole = data.decode("utf-8")
    except UnicodeDecodeError:
        raise CheckpointError("the note is not valid UTF-8") from None
    if any(ord(character) < 0x20 and character != "\n" for character in whole):
        raise CheckpointError("the note contains a control character that is not a newline")
    text, gap, signatures = whole.rpartition("\n\n")
    if not gap or not signatures.endswith("\n"):
        raise CheckpointError("the note must have a text, an empty line and signature lines, and end with a newline")
    lines = signatures[:-1].split("\n")
    if len(lines) > SIGNATURES_MAX:
        raise CheckpointError(f"the note has {len(lines)} signatures; at most {SIGNATURES_MAX} are allowed")
    return Note(text + "\n", tuple(_signature(line) for line in lines))


def parse_note_key(text: str) -> NoteKey:
    """Parse a published key, as in `NoteKey.text`. Raises CheckpointError."""
    name, _, rest = text.partition("+")
    key_id, _, encoded = rest.partition("+")
    key = _base64(encoded, "key")
    _check_name(name)
    if len(key) != 33 or key[:1] != _ED25519:
        raise CheckpointError("the key is not an Ed25519 key")
    found = NoteKey(name, key[1:])
    if found.key_id.hex() != key_id:
        raise CheckpointError("the key id does not match the name and the public key")
    return found


def sign_note(text: str, name: str, signer: Signer) -> bytes:
    """Return a note with one signature."""
    _check_name(name)
    if not text.endswith("\n"):
        raise CheckpointError("the text of a note must end with a newline")
    key = NoteKey(name, signer.public_key)
    line = base64.b64encode(key.key_id + signer.sign(text.encode())).decode()
    return f"{text}\n{_SIGNATURE_START}{name} {line}\n".encode()


def verify_note(note: Note, key: NoteKey, scheme: Scheme) -> None:
    """Raise CheckpointError unless this key signed the note. Signatures by other keys are ignored."""
    mine = [line for line in note.signatures if (line.name, line.key_id) == (key.name, key.key_id)]
    if not mine:
        raise CheckpointError(f"{key.name} has not signed the note")
    if not all(scheme.verify(key.public_key, note.text.encode(), line.signature) for line in mine):
        raise CheckpointError(f"a signature of {key.name} is not valid")


def origin_of(chain_id: bytes) -> str:
    """Return the origin line of a chain's checkpoints."""
    return f"gridaccord/{chain_id.hex()}"


def checkpoint_of(store: Store) -> Checkpoint:
    """Return the checkpoint of a ledger's history, a tree with one leaf for each header."""
    history = store.state.history
    return Checkpoint(origin_of(store.genesis.chain_id), history.size, history.root)


def verify_checkpoint(data: bytes, key: NoteKey, chain_id: bytes, scheme: Scheme) -> Checkpoint:
    """Verify that this key signed a checkpoint of this chain, and return it. Raises CheckpointError."""
    note = parse_note(data)
    verify_note(note, key, scheme)
    checkpoint = parse_checkpoint(note.text)
    if checkpoint.origin != origin_of(chain_id):
        raise CheckpointError("the checkpoint belongs to another chain")
    if len(checkpoint.root) != _ROOT_SIZE:
        raise CheckpointError(f"the root has {len(checkpoint.root)} bytes instead of {_ROOT_SIZE}")
    return checkpoint


def _signature(line: str) -> NoteSignature:
    name, _, encoded = line.removeprefix(_SIGNATURE_START).partition(" ")
    if not line.startswith(_SIGNATURE_START):
        raise CheckpointError("a signature line must begin with an em dash and a space")
    _check_name(name)
    blob = _base64(encoded, "signature")
    if len(blob) < 5:
        raise CheckpointError("a signature line is too short for a key id and a signature")
    return NoteSignature(name, blob[:4], blob[4:])


def _check_name(name: str) -> None:
    if not name or "+" in name or any(character.isspace() or not character.isprintable() for character in name):
        raise CheckpointError(f"the name {name[:60]!r} is empty or has a space, a plus sign or a control character")


def _base64(text: str, what: str) -> bytes:
    """Decode standard base64. Only the canonical form is accepted."""
    try:
        value = base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        raise CheckpointError(f"the {what} is not base64") from None
    if not value or base64.b64encode(value).decode() != text:
        raise CheckpointError(f"the {what} is empty, or not canonical base64")
    return value

"""The checks of a transparency-log monitor: signed notes, checkpoints, and proofs of consistency."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Sequence
from dataclasses import dataclass

from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import CheckpointError, OpeningError
from coordinator.ledger.formats.history import DEPTH_MAX
from coordinator.ledger.formats.merkle import HASH_SIZE, node_hash
from coordinator.ledger.proofs.checkpoint import (
    _ED25519,
    _SIGNATURE_START,
    Checkpoint,
    NoteKey,
    _check_name,
    origin_of,
)

NOTE_MAX = 2**20
SIGNATURES_MAX = 100
_DECIMAL = re.compile(r"0|[1-9][0-9]{0,19}", re.ASCII)
_SIZE_END = 1 << 64
_ROOT_SIZE = 32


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


def verify_note(note: Note, key: NoteKey, scheme: Scheme) -> None:
    """Raise CheckpointError unless this key signed the note. Signatures by other keys are ignored."""
    mine = [line for line in note.signatures if (line.name, line.key_id) == (key.name, key.key_id)]
    if not mine:
        raise CheckpointError(f"{key.name} has not signed the note")
    if not all(scheme.verify(key.public_key, note.text.encode(), line.signature) for line in mine):
        raise CheckpointError(f"a signature of {key.name} is not valid")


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


def _base64(text: str, what: str) -> bytes:
    """Decode standard base64. Only the canonical form is accepted."""
    try:
        value = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        raise CheckpointError(f"the {what} is not base64") from None
    if not value or base64.b64encode(value).decode() != text:
        raise CheckpointError(f"the {what} is empty, or not canonical base64")
    return value


def verify_consistency(first: int, second: int, root1: bytes, root2: bytes, proof: Sequence[bytes]) -> None:
    """Verify a consistency proof (RFC 9162, section 2.1.4.2). Raises OpeningError. The first tree must not be empty."""
    if not 0 < first <= second < 1 << DEPTH_MAX:
        raise OpeningError(
            f"there is no consistency proof from size {first} to {second}; "
            "the first tree must not be empty or larger than the second"
        )
    if first == second:
        if proof or root1 != root2:
            raise OpeningError("two trees of the same size must have the same root and an empty proof")
        return
    if any(len(value) != HASH_SIZE for value in (root1, root2, *proof)):
        raise OpeningError(f"a hash is not {HASH_SIZE} bytes; send SHA-256 hashes")
    path = [root1, *proof] if first & (first - 1) == 0 else list(proof)
    _climb(first - 1, second - 1, root1, root2, path)


def _climb(place: int, last: int, root1: bytes, root2: bytes, path: Sequence[bytes]) -> None:
    """Rebuild both roots from the node that the two trees share (steps 3 to 7 of the RFC)."""
    while place & 1:
        place, last = place >> 1, last >> 1
    if not path:
        raise OpeningError("a consistency proof is empty; send its hashes")
    old = new = path[0]
    for value in path[1:]:
        if last == 0:
            raise OpeningError("a consistency proof has too many hashes; send only those that the verifier needs")
        if place & 1 or place == last:
            old, new = node_hash(value, old), node_hash(value, new)
            while not place & 1 and place:
                place, last = place >> 1, last >> 1
        else:
            new = node_hash(new, value)
        place, last = place >> 1, last >> 1
    if last:
        raise OpeningError("a consistency proof has too few hashes; send all that the verifier needs")
    if old != root1 or new != root2:
        raise OpeningError("a consistency proof does not match both roots")

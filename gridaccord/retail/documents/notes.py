"""The name of a third party and its purpose. The chain has only a hash of this note, so that it can be erased."""

from __future__ import annotations

import hashlib
import secrets
from pathlib import Path
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.storage.files import replace_file

NOTES = "permissions"


class Note(BaseModel):
    model_config = ConfigDict(extra="forbid", strict=True)
    salt: Annotated[str, Field(min_length=26, max_length=64)]
    reader: Annotated[str, Field(max_length=100, pattern=r"\S")]
    purpose: Annotated[str, Field(max_length=300, pattern=r"\S")]


def new_note(reader: str, purpose: str) -> str:
    """Return the text of a note with a new salt. It is not checked."""
    return Note.model_construct(salt=secrets.token_hex(16), reader=reader, purpose=purpose).model_dump_json()


def checked_note(text: str, digest: bytes) -> Note:
    """Return the note with this hash. Raises DecodeError."""
    if hashlib.sha256(text.encode()).digest() != digest:
        raise DecodeError("the name and purpose are not those of the permission")
    try:
        return Note.model_validate_json(text)
    except ValidationError:
        raise DecodeError("name the third party in 1 to 100 characters, and its purpose in 1 to 300") from None


def note_file(folder: Path, customer: str, digest: bytes) -> Path:
    """Return the file of a note. It depends on the customer, so that nobody gets another's note by naming its hash."""
    return folder / NOTES / f"{hashlib.sha256(digest + customer.encode()).hexdigest()}.json"


def store_note(file: Path, text: str) -> None:
    file.parent.mkdir(0o700, exist_ok=True)
    replace_file(file, text.encode())

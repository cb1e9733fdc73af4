"""The notes in a node's folder about the organizations that a quorum has dismissed, or that this member wants out.

A note alone changes nothing. `cross_chain/former_members.py` decides when it ends the organization's access.
"""

from __future__ import annotations

from pathlib import Path

from coordinator.ledger.storage.files import replace_file

_DISMISSED = "dismissed"


def dismissed_in(home: Path) -> set[str]:
    return {path.stem for path in (home / _DISMISSED).glob("*.txt")}


def note_dismissal(home: Path, organization: str) -> None:
    if not (path := _note(home, organization)).exists():
        path.parent.mkdir(exist_ok=True)
        replace_file(path, b"`gridaccord member admit` deletes this file.\n")


def forget_dismissal(home: Path, organization: str) -> None:
    _note(home, organization).unlink(missing_ok=True)


def _note(home: Path, organization: str) -> Path:
    return home / _DISMISSED / f"{organization}.txt"

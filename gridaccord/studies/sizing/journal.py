"""Keeps the rounds and bounds of a search in a file, one JSON line each. The first line has what they depend on."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from coordinator.ledger.storage.files import replace_file
from gridaccord.studies.sizing.master import Round
from gridaccord.studies.sizing.search import Bounds
from gridaccord.studies.sizing.year import Cut
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.release import VERSION

_FILE = "rounds.jsonl"


class Journal:
    """`rounds` and `course` are those of an earlier search. Raises FileExistsError, ConfigurationError."""

    def __init__(self, folder: Path, made_from: Mapping[str, Any], *, resume: bool) -> None:
        self._file = folder / _FILE
        self._first_line = json_text({**made_from, "release": VERSION}).encode() + b"\n"
        self.rounds: list[Round] = []
        self.course: list[Bounds] = []
        if any(folder.iterdir()) and not resume:
            raise FileExistsError(f"{folder}: not empty; give a new folder, or --resume to continue its search")
        if self._file.is_file():
            self._read()
        elif any(not path.name.lstrip(".").startswith(_FILE) for path in folder.iterdir()):
            raise ConfigurationError(f"{folder}: this folder has no search for sizes; give a new folder")

    def _read(self) -> None:
        made_from = json.loads(self._first_line)
        # A kill may have cut off the last line.
        content = self._file.read_bytes().rpartition(b"\n")[0]
        try:
            stored, *records = map(json.loads, content.split(b"\n"))
            changed = sorted(key for key in {*stored, *made_from} if stored.get(key) != made_from.get(key))
            self.rounds = [_round(record) for record in records if "cuts" in record]
            self.course = [Bounds(**record) for record in records if "cuts" not in record]
        except (ValueError, TypeError, AttributeError, KeyError):
            raise ConfigurationError(f"{self._file}: the file is damaged; begin again in a new folder") from None
        if changed:
            problem = f"its search was made with other inputs ({', '.join(changed)})"
            raise ConfigurationError(f"{self._file.parent}: {problem}; restore them, or give a new folder")
        replace_file(self._file, content + b"\n")

    def keep(self, tried: Round) -> None:
        cuts = {str(year): cut._asdict() for year, cut in tried.cuts.items()}
        self._append({"variables": tried.variables, "shed_price": tried.shed_price, "cuts": cuts})

    def keep_bounds(self, bounds: Bounds) -> None:
        self._append(bounds._asdict())

    def _append(self, record: Mapping[str, Any]) -> None:
        # The file begins with its first record, so that refused input leaves the folder free for the corrected input.
        if not self._file.is_file():
            replace_file(self._file, self._first_line)
        with self._file.open("ab") as stream:
            stream.write(json_text(record).encode() + b"\n")


def _round(record: Mapping[str, Any]) -> Round:
    cuts = {
        int(year): Cut(**cut | {key: np.array(cut[key], np.float64) for key in ("slopes", "used")})
        for year, cut in record["cuts"].items()
    }
    return Round(np.array(record["variables"], np.float64), float(record["shed_price"]), cuts)

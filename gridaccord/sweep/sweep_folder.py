"""The folder of a sweep.

manifest.json      versions, name and parameters of the sweep, its state (running or complete), and times
done/<key>.json    the row of a finished combination, with the settings, case and versions that it depends on
results.parquet    all rows, once every combination is finished

A resumed sweep uses a finished row again only if its settings, case and versions are still the same. It runs all other
combinations.
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
from pydantic import JsonValue

from actors.cluster.sources import code_versions
from coordinator.ledger.storage.files import replace_file
from coordinator.node.setup.errors import ConfigurationError
from gridaccord.runner.locking import now_iso
from gridaccord.sweep.combinations import Combination, Sweep

_KIND = "sweep"
RUNNING, COMPLETE = "running", "complete"


class SweepFolder:
    """Stores and finds the rows of finished combinations."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._done = path / "done"

    @property
    def results(self) -> Path:
        """The path of the table."""
        return self.path / "results.parquet"

    def begin(self, sweep: Sweep, *, resume: bool) -> None:
        """Create the folder, or continue in it. Raises FileExistsError, ConfigurationError."""
        self.path.mkdir(parents=True, exist_ok=True)
        if resume and any(self.path.iterdir()):
            if self._manifest().get("kind") != _KIND:
                raise ConfigurationError(
                    f"{self.path}: not the folder of a sweep; give a sweep's folder, or a new folder"
                )
        elif any(self.path.iterdir()):
            raise FileExistsError(f"{self.path}: not empty; give a new folder, or --resume to continue its sweep")
        self._done.mkdir(exist_ok=True)
        self._write_manifest(sweep, RUNNING, started=now_iso())

    def row(self, combination: Combination) -> dict[str, JsonValue] | None:
        """Return the row of a combination if it was computed with the same settings, case and versions, else None."""
        path = self._path(_made_from(combination))
        if not path.exists():
            return None
        row: dict[str, JsonValue] = _read(path)["row"]
        return row

    def changes(self, combinations: Iterable[Combination]) -> Counter[str]:
        """Count the saved results that are out of date, grouped by the settings or versions that have changed."""
        before = {}
        for path in sorted(self._done.glob("*.json"), key=lambda one: one.stat().st_mtime_ns):
            kept = _read(path)
            before[_text(kept["parameters"])] = kept["made_from"]
        wanted = {_text(one.parameters): _made_from(one) for one in combinations}
        return Counter(_difference(before[given], now) for given, now in wanted.items() if given in before)

    def keep(self, combination: Combination, row: dict[str, JsonValue]) -> None:
        """Store the row of a finished combination, so that a resumed sweep does not run it again."""
        made_from = _made_from(combination)
        content = {"parameters": dict(combination.parameters), "made_from": made_from, "row": row}
        replace_file(self._path(made_from), json.dumps(content, allow_nan=False).encode() + b"\n")

    def finish(self, sweep: Sweep, table: pa.Table) -> None:
        """Write the table."""
        fresh = self.results.with_suffix(".new")
        pq.write_table(table, fresh)
        fresh.replace(self.results)
        self._write_manifest(sweep, COMPLETE, ended=now_iso())

    def _path(self, made_from: Mapping[str, JsonValue]) -> Path:
        return self._done / f"{hashlib.sha256(_text(made_from).encode()).hexdigest()}.json"

    def _manifest(self) -> dict[str, JsonValue]:
        path = self.path / "manifest.json"
        return _read(path) if path.exists() else {}

    def _write_manifest(self, sweep: Sweep, state: str, **more: str) -> None:
        content = {
            **self._manifest(),
            "kind": _KIND,
            **code_versions(),
            "sweep": sweep.name,
            "config_hash": sweep.config_hash,
            "parameters": list(sweep.keys),
            "combinations": len(sweep.combinations),
            "state": state,
            **more,
        }
        replace_file(self.path / "manifest.json", json.dumps(content, indent=2, ensure_ascii=False).encode() + b"\n")


def _read(path: Path) -> dict[str, Any]:
    content = json.loads(path.read_text(encoding="utf-8"))
    assert isinstance(content, dict)
    return content


def _made_from(combination: Combination) -> dict[str, JsonValue]:
    return {**combination.identity, **code_versions()}


def _text(values: Mapping[str, JsonValue]) -> str:
    """Return JSON with sorted keys, so that equal mappings give the same text."""
    return json.dumps(dict(values), sort_keys=True)


def _difference(before: Mapping[str, JsonValue], now: Mapping[str, JsonValue]) -> str:
    """Return the names of the keys whose values differ. For a version, show the old and the new value."""
    keys = [key for key in now if before.get(key) != now[key]]
    versions = code_versions()
    return ", ".join(f"{key} {before.get(key)} to {now[key]}" if key in versions else key for key in keys)

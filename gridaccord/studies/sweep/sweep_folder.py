"""The folder of a sweep.

manifest.json      versions, name and parameters of the sweep, its state (running or complete), and times
done/<key>.json    the row of a finished combination, with the settings, case and versions that it depends on
results.parquet    all rows, once every combination is finished
studies/<key>/     with `hourly` or `part_days`: the folder of a combination's study, under the start of its key
runs/<key>/        with `chains`: the folder of a combination's run
earlier/1/         the manifest and table, as other versions had stored them before the sweep was resumed

A resumed sweep uses a finished row again only if its settings, case and versions are still the same. It runs all other
combinations.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from pydantic import JsonValue

from actors.cluster.sources import code_versions
from coordinator.ledger.storage.files import replace_file
from coordinator.scheduling.stage import Say, quiet
from gridaccord.locking import now_iso
from gridaccord.studies.resuming import FolderKind, Origin, Start, how_to_start, set_aside
from gridaccord.studies.sweep.combinations import Combination, Sweep
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format, FormatError

_KIND = "sweep"
_MANIFEST, _ROW = Format(_KIND), Format("sweep-row")
_FOLDER = FolderKind(_KIND, lasting=("done", "studies", "runs"))
RUNNING, COMPLETE = "running", "complete"


class SweepFolder:
    """Stores and finds the rows of finished combinations."""

    def __init__(self, path: Path, options: Mapping[str, JsonValue] | None = None) -> None:
        """The results also depend on these `options`, which are no part of a combination."""
        self.path = path
        self._options = options or {}
        self._done = path / "done"
        self._postponed: tuple[Sweep, Start, Say] | None = None
        self._looked_up: dict[int, dict[str, JsonValue]] = {}

    @property
    def results(self) -> Path:
        """The path of the table."""
        return self.path / "results.parquet"

    def begin(self, sweep: Sweep, *, resume: bool, say: Say = quiet) -> None:
        """Create the folder, or continue in it. Raises FileExistsError, ConfigurationError.

        A finished sweep keeps its manifest until there is a new result.
        """
        self.path.mkdir(parents=True, exist_ok=True)
        # Each row has its own inputs, so a sweep continues with any.
        start = how_to_start(self.path, _FOLDER, {}, self._origin, resume=resume)
        self._done.mkdir(exist_ok=True)
        self._postponed = sweep, start, say
        if self._manifest().get("state") != COMPLETE:
            self._reopen()

    def _origin(self) -> Origin | None:
        manifest = self._manifest()
        versions = {key: manifest.get(key) for key in code_versions()}
        return Origin({}, versions) if manifest.get("kind") == _KIND else None

    def row(self, combination: Combination) -> dict[str, JsonValue] | None:
        """Return the row of a combination if it was computed with the same settings, case and versions, else None."""
        made_from = self._made_from(combination)
        self._looked_up[id(combination)] = made_from
        path = self._path(made_from)
        if not path.exists():
            return None
        row: dict[str, JsonValue] = _ROW.read_json(path)["row"]
        return row

    def study(self, combination: Combination) -> Path:
        """Return the folder of a combination's study or run. Other settings, files or versions get another one."""
        parent = "runs" if combination.chains else "studies"
        return self.path / parent / self._path(self._as_looked_up(combination)).stem[:12]

    def _made_from(self, combination: Combination) -> dict[str, JsonValue]:
        return {**combination.identity, **self._options, **code_versions()}

    def _as_looked_up(self, combination: Combination) -> dict[str, JsonValue]:
        """A file may change while the sweep runs. A result belongs to the content that `row` saw before."""
        return self._looked_up.get(id(combination)) or self._made_from(combination)

    def changes(self, combinations: Iterable[Combination]) -> Counter[str]:
        """Count the saved results that are out of date, grouped by the settings or versions that have changed."""
        combinations = list(combinations)
        keys = {key for one in combinations for key in one.parameters}
        before = {}
        for path in sorted(self._done.glob("*.json"), key=lambda one: one.stat().st_mtime_ns):
            kept = _ROW.read_json(path)
            # The first release stored only the row, which includes the parameters.
            parameters = kept.get("parameters", {key: kept.get(key) for key in keys})
            before[_text(parameters)] = kept.get("made_from")
        wanted = {_text(one.parameters): self._made_from(one) for one in combinations}
        return Counter(_difference(before[given], now) for given, now in wanted.items() if given in before)

    def keep(self, combination: Combination, row: dict[str, JsonValue]) -> None:
        """Store the row of a finished combination, so that a resumed sweep does not run it again."""
        self._reopen()
        made_from = self._as_looked_up(combination)
        content = {"parameters": dict(combination.parameters), "made_from": made_from, "row": row}
        replace_file(self._path(made_from), json_text(_ROW.stamped(content), allow_nan=False).encode() + b"\n")

    def finish(self, sweep: Sweep, table: pa.Table) -> None:
        """Write the table."""
        self._reopen()
        fresh = self.results.with_suffix(".new")
        pq.write_table(table, fresh)
        fresh.replace(self.results)
        self._write_manifest(sweep, COMPLETE, ended=now_iso())

    def _reopen(self) -> None:
        """Mark the sweep as running, once after `begin`. If other versions made its table, keep that."""
        if self._postponed is None:
            return
        sweep, start, say = self._postponed
        self._postponed = None
        if start is Start.AGAIN:
            set_aside(self.path, _FOLDER, say)
        self._write_manifest(sweep, RUNNING, started=now_iso())

    def _path(self, made_from: Mapping[str, JsonValue]) -> Path:
        return self._done / f"{hashlib.sha256(_text(made_from).encode()).hexdigest()}.json"

    def _manifest(self) -> dict[str, JsonValue]:
        path = self.path / "manifest.json"
        try:
            return _MANIFEST.read_json(path) if path.exists() else {}
        except FormatError as error:
            raise ConfigurationError(str(error)) from None

    def _write_manifest(self, sweep: Sweep, state: str, **more: str) -> None:
        content = {
            **_MANIFEST.stamped(self._manifest()),
            "kind": _KIND,
            **code_versions(),
            "sweep": sweep.name,
            "config_hash": sweep.config_hash,
            "parameters": list(sweep.keys),
            "combinations": len(sweep.combinations),
            "state": state,
            **more,
        }
        replace_file(self.path / "manifest.json", json_text(content, indent=2, ensure_ascii=False).encode() + b"\n")


def _text(values: Mapping[str, JsonValue]) -> str:
    """Return JSON with sorted keys, so that equal mappings give the same text."""
    return json_text(dict(values), sort_keys=True)


def _difference(before: Mapping[str, JsonValue] | None, now: Mapping[str, JsonValue]) -> str:
    """Return the names of the keys whose values differ. For a version, show the old and the new value."""
    if before is None:
        return "the release of gridaccord"
    keys = [key for key in {**now, **before} if before.get(key) != now.get(key)]
    versions = code_versions()
    return ", ".join(f"{key} {before.get(key)} to {now[key]}" if key in versions else key for key in keys)

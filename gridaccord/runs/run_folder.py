"""The folder of a run, with everything that is needed to continue the run later.

scenario.yaml    the scenario with every default written out
series/          a copy of each file of the scenario's `series`
manifest.json    releases, versions, hash of the scenario, seed, times, and the state: running or complete
case.npz         the case as it was read, with the scenario's series and changes
market.json      the convention, the regions, and where quadratic costs have their narrowest steps
plans.bin        the day-ahead plans; with two stages, real_time.json says when units run in real time
strategies.json  what strategies have earned in the rehearsal
stores.json      the limits and targets of each store, so that a report never has to run user-defined classes
files.salt       the key of the digests by which the hub binds these files
consortium/      each organization's folder with its ledgers. All results are computed from these ledgers
diagnostics/     how far the results can be trusted
events.jsonl     the events of the run
progress.json    where to resume: the next interval, and a block height for each region
fleets/          snapshots of each region's devices after the last interval
logs/            the log of each organization's node, and what it has measured
part-runs/       with `part_days`: such a folder for each part, which has the plans, ledgers, events and logs
tables/          the tables of results
report.html      the report
earlier/1/       the same folder, as other versions had left it before the run was resumed
"""

from __future__ import annotations

import hashlib
import platform
import shutil
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from importlib.metadata import version
from pathlib import Path
from typing import cast

from pydantic import JsonValue, TypeAdapter

from actors.cluster.sources import library_versions
from actors.fleet.plan import PlannedStore
from coordinator.ledger.storage.files import replace_file, sync_folder, write_synced
from coordinator.node.setup.consortium import unfinished
from gridaccord.audit.run_ledgers import PARTS
from gridaccord.locking import now_iso
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.release import release
from gridaccord_base.stamps import Format, FormatError

RUNNING, COMPLETE = "running", "complete"
FORMAT = Format("run")
"""The stamp of the manifest. It also covers the scenario, the stores, the events and the tables."""
CASE_FILES = "case_files"
"""In the manifest of a run that has stored its case: the hash of each file from which it was read."""
_PROGRESS = Format("progress")


def releases_of(manifest: Mapping[str, object]) -> list[str]:
    """Return the releases that have worked on a run, the earliest first. Releases before 0.4.0 named only the last."""
    listed = manifest.get("releases")
    return [str(one) for one in (listed if isinstance(listed, list) else [manifest.get("gridaccord")]) if one]


@dataclass(frozen=True, slots=True)
class Progress:
    """The number of the next interval, and the height of the block with each region's last schedule."""

    next_interval: int = 0
    heights: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RunFolder:
    """The paths and files of one run."""

    path: Path

    @property
    def consortium(self) -> Path:
        """The folder that has a subfolder for each organization."""
        return self.path / "consortium"

    @property
    def logs(self) -> Path:
        """The folder with the logs of the nodes."""
        return self.path / "logs"

    @property
    def events(self) -> Path:
        return self.path / "events.jsonl"

    @property
    def report(self) -> Path:
        return self.path / "report.html"

    def home(self, organization: str) -> Path:
        """Return the folder of an organization."""
        return self.consortium / organization

    def part(self, number: int) -> RunFolder:
        """Return the folder of a part, in a run with `part_days`."""
        return RunFolder(self.path / PARTS / str(number))

    # The scenario.

    def begin(self, scenario: Scenario, *, again: bool = False) -> None:
        """Create the folder. `again` allows an existing folder, left by a run that was interrupted during setup.

        Raises FileExistsError if the folder is not empty and `again` is false.
        """
        self.path.mkdir(parents=True, exist_ok=True)
        if any(self.path.iterdir()) and not again:
            raise FileExistsError(f"{self.path}: not empty; give a new folder, or --resume to continue the run in it")
        of_tables = scenario.model_dump(include={"price_reference"}, exclude_defaults=True)
        versions = {
            "gridaccord": release(),
            "releases": [release()],
            "python": platform.python_version(),
            "solver": f"highspy {version('highspy')}",
            "ray": version("ray"),
            "libraries": library_versions(),
        }
        self.write_manifest(
            scenario, RUNNING, **versions, started=now_iso(), network=scenario.cluster.network, **of_tables
        )
        for folder in (self.logs, self.path / "fleets"):
            folder.mkdir(exist_ok=True)
        copies = _series_copies(scenario)
        for file, copy in copies.items():
            (self.path / copy).parent.mkdir(parents=True, exist_ok=True)
            replace_file(self.path / copy, file.read_bytes())
        stored = scenario.with_series_at(lambda file: copies[file])
        (self.path / "scenario.yaml").write_text(stored.resolved, encoding="utf-8")
        shutil.rmtree(unfinished(self.consortium), ignore_errors=True)

    def with_kept_series(self, scenario: Scenario, *, only_missing: bool = False) -> Scenario:
        """Return the scenario with the run's copies of its files of series, or only of those that are gone."""
        copies = {file: self.path.resolve() / copy for file, copy in _series_copies(scenario).items()}
        kept = {file: copy for file, copy in copies.items() if copy.exists() and not (only_missing and file.exists())}
        return scenario.with_series_at(lambda file: kept.get(file, file))

    def with_gone_files(self, scenario: Scenario) -> Scenario:
        """Return the scenario in which the run's copies and hashes stand for the series and feeders that are gone."""
        scenario = self.with_kept_series(scenario, only_missing=True)
        if not (scenario.feeders and (self.path / "manifest.json").is_file()):
            return scenario
        return scenario.with_hashes_of_gone_feeders(cast("dict[str, JsonValue]", self.manifest().get(CASE_FILES, {})))

    def write_stores(self, stores: list[PlannedStore]) -> None:
        """Write the plans of the run's stores."""
        content = TypeAdapter(list[PlannedStore]).dump_json(stores, exclude_defaults=True)
        replace_file(self.path / "stores.json", content)

    def stores(self) -> list[PlannedStore]:
        """Return the plans of the run's stores, or none if the file is missing. Raises ConfigurationError."""
        file = self.path / "stores.json"
        try:
            return TypeAdapter(list[PlannedStore]).validate_json(file.read_bytes()) if file.is_file() else []
        except ValueError:
            raise ConfigurationError(f"{file}: the file is damaged; restore it, or delete it") from None

    def has_chains(self, scenario: Scenario) -> bool:
        """Return whether the chains of the run exist already, so that the run can be resumed.

        Raises ConfigurationError if the folder has a run of another scenario.
        """
        if self.manifest().get("config_hash") != scenario.config_hash:
            problem = "this run belongs to another scenario"
            has_parts = scenario.part_days or (self.path / PARTS).is_dir()
            inputs = "scenario and the `--part-days`" if has_parts else "scenario"
            raise ConfigurationError(f"{self.path}: {problem}; give the {inputs} with which the run began")
        return self.consortium.is_dir()

    def is_of(self, scenario: Scenario) -> bool:
        """Return whether the run began with this scenario. A run that has stored its case needs none of its files."""
        manifest = self.manifest()
        identity = scenario.identity
        if CASE_FILES in manifest:
            identity["case"] = cast(JsonValue, manifest[CASE_FILES])
        return scenario.hash_of(identity) == manifest.get("config_hash")

    def manifest(self) -> dict[str, object]:
        """Return the manifest. Raises ConfigurationError if it cannot be read."""
        path = self.path / "manifest.json"
        try:
            return FORMAT.read_json(path)
        except FormatError as error:
            raise ConfigurationError(str(error)) from None
        except OSError as error:
            raise ConfigurationError(f"{path}: {error}; give the folder of a run") from None

    def versions(self) -> dict[str, object]:
        """Return the `code_versions` that began the run, as far as it states them. Raises ConfigurationError."""
        manifest = self.manifest()
        return {"gridaccord": manifest.get("gridaccord"), **cast("dict[str, str]", manifest.get("libraries", {}))}

    def is_of_other_release(self) -> bool:
        """Return whether other code of GridAccord made the run. The folder of a node names none."""
        return (self.path / "manifest.json").is_file() and self.manifest().get("gridaccord", release()) != release()

    def is_simulated(self) -> bool:
        """Return whether the nodes were on the simulated network. Raises ConfigurationError."""
        return self.manifest().get("network") == "simulated"

    def complete(self, scenario: Scenario) -> None:
        """Mark the run as complete. A run that was complete before keeps the time of its end."""
        if self.manifest().get("state") != COMPLETE:
            # The case's files may have changed meanwhile, but the hub has bound the first hash.
            self._write_manifest(self.manifest(), scenario=scenario.name, state=COMPLETE, ended=now_iso())

    def write_manifest(self, scenario: Scenario, state: str, **more: object) -> None:
        """Update the manifest. Keys that are not given keep their values."""
        before = self.manifest() if (self.path / "manifest.json").exists() else {}
        self._write_manifest(
            before, scenario=scenario.name, config_hash=scenario.config_hash, seed=scenario.seed, state=state, **more
        )

    def _write_manifest(self, before: Mapping[str, object], **changes: object) -> None:
        content = FORMAT.stamped({**before, **changes})
        replace_file(self.path / "manifest.json", json_text(content, indent=2, ensure_ascii=False).encode() + b"\n")

    # Continuing later.

    def progress(self) -> Progress:
        """Return the progress of the run. If no interval has ended yet, the next one is the first."""
        path = self.path / "progress.json"
        return Progress(**_PROGRESS.read_json(path)) if path.exists() else Progress()

    def snapshots(self, region: str, count: int) -> tuple[bytes, ...]:
        """Return the snapshots of a region's fleets before the next interval. They are empty at the start of a run."""
        number = self.progress().next_interval
        if number == 0:
            return (b"",) * count
        return tuple(self._snapshot(number, region, shard).read_bytes() for shard in range(count))

    def save_interval(
        self, number: int, heights: Mapping[str, int], snapshots: Mapping[str, tuple[bytes, ...]]
    ) -> None:
        """Save the state after an interval.

        The file with the progress is written last. If the run crashes before that, the interval runs again.
        """
        for region, of_region in snapshots.items():
            for shard, data in enumerate(of_region):
                write_synced(self._snapshot(number + 1, region, shard), data)
        sync_folder(self._snapshot(number + 1, "", 0))
        progress = _PROGRESS.stamped(asdict(Progress(number + 1, dict(heights))))
        replace_file(self.path / "progress.json", json_text(progress).encode())
        for path in (self.path / "fleets").glob(f"{number}-*"):
            path.unlink()

    def _snapshot(self, number: int, region: str, shard: int) -> Path:
        name = hashlib.sha256(region.encode()).hexdigest()[:16]
        return self.path / "fleets" / f"{number}-{name}-{shard}"


def _series_copies(scenario: Scenario) -> dict[Path, Path]:
    """Return the place of each file in a run's folder. Downloads often have the same name."""
    files = dict.fromkeys(entry.file for entry in scenario.series)
    return {file: Path("series", str(number), file.name) for number, file in enumerate(files)}

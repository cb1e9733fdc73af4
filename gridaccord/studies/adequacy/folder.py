"""Keeps the samples in the subfolder `adequacy`, so that they can share a folder with a study.

manifest.json     the names of regions and weather years, and all that the samples depend on
done/<first>.npy  the records and the shortages of a finished task, from which an interrupted study resumes
samples.parquet   the figures of each sample, once all are finished
shortages.parquet each interval in which a region sheds demand
earlier/1/        the same files, as other versions had stored them before the samples were resumed
"""

from __future__ import annotations

import io
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from pydantic import JsonValue

from actors.cluster.sources import code_versions
from coordinator.ledger.storage.files import replace_file
from coordinator.scheduling.stage import Say, quiet
from gridaccord.studies import codes
from gridaccord.studies.adequacy.inputs import USED_KEYS
from gridaccord.studies.adequacy.result import FIGURES, SHORTAGE, Adequacy, Records, empty_records
from gridaccord.studies.resuming import FolderKind, Origin, Start, how_to_start, set_aside
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord_base.diagnostics import Diagnostic, restored
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

SUBFOLDER = "adequacy"
_FORMAT = Format("adequacy")
_FOLDER = FolderKind("samples", not_empty_error=ConfigurationError)
_DESCRIPTION = ("name", "seed", "hours", "region_names", "weather_years", "input_warnings")


class AdequacyFolder:
    """Stores and finds the finished samples."""

    def __init__(self, output: Path) -> None:
        self.path = output / SUBFOLDER
        self._manifest = self.path / "manifest.json"
        self._table = self.path / "samples.parquet"
        self._shortages = self.path / "shortages.parquet"
        self._done = self.path / "done"

    def begin(self, result: Adequacy, made_from: Mapping[str, JsonValue], *, resume: bool, say: Say = quiet) -> None:
        """Describe the coming result, or check that the folder has samples of it. Raises GridAccordError."""
        start = how_to_start(self.path, _FOLDER, made_from, self._origin, resume=resume)
        if (finished := self._finished_count()) > result.sample_count:
            raise ConfigurationError(f"{self.path}: it has {finished:,} samples; ask for at least as many")
        if start is Start.AGAIN:
            set_aside(self.path, _FOLDER, say)
        content = {key: getattr(result, key) for key in _DESCRIPTION} | {"made_from": {**made_from, **code_versions()}}
        content["input_diagnostics"] = [diagnostic.record() for diagnostic in result.input_warnings]
        replace_file(self._manifest, json_text(_FORMAT.stamped(content), indent=2).encode() + b"\n")
        self._done.mkdir(exist_ok=True)

    def _origin(self) -> Origin:
        inputs = self.made_from()
        versions = {key: inputs.pop(key, None) for key in code_versions()}
        return Origin(inputs, versions)

    def _finished_count(self) -> int:
        try:
            return self.read().sample_count
        except ConfigurationError:
            return 0

    def made_from(self) -> dict[str, Any]:
        return dict(_FORMAT.read_json(self._manifest).get("made_from", {}))

    def inputs(self) -> dict[str, Any]:
        """Return the keys and the hashes of the files that the samples depend on."""
        without_effect = {"name", "cluster", "screen", *code_versions()}
        return {key: value for key, value in self.made_from().items() if key not in without_effect}

    def kept(self, samples: range) -> tuple[Records, Records] | None:
        """Return the records and the shortages of a task, or None if they are missing or damaged."""
        try:
            with (self._done / f"{samples.start}.npy").open("rb") as file:
                records, shortages = (np.load(file, allow_pickle=False) for _ in range(2))
        except FileNotFoundError, EOFError, ValueError:
            return None
        if len(records) < len(samples):
            return None
        return records[: len(samples)], shortages[shortages["sample"] < samples.stop]

    def keep(self, samples: range, records: Records, shortages: Records) -> None:
        content = io.BytesIO()
        np.save(content, records)
        np.save(content, shortages)
        replace_file(self._done / f"{samples.start}.npy", content.getvalue())

    def finish(self, result: Adequacy) -> None:
        replace_file(self._shortages, result.shortages.to_parquet(index=False))
        replace_file(self._table, result.samples.to_parquet(index=True))

    def read(self) -> Adequacy:
        """Return the last finished result. Raises GridAccordError."""
        remedy = "repeat `gridaccord adequacy` with --resume"
        if not self._table.exists():
            raise ConfigurationError(f"{self.path}: the samples are not finished; {remedy}")
        manifest = _FORMAT.read_json(self._manifest)
        try:
            name, seed, hours, regions, years, warnings = (manifest[key] for key in _DESCRIPTION)
            table = pd.read_parquet(self._table)
            records = empty_records(len(table), len(regions))
            records["weather_year"] = [years.index(year) for year in table["weather_year"]]
            records["cleared_intervals"] = table["cleared_intervals"]
            records["is_overloaded"] = table["is_overloaded"]
            for figure in FIGURES:
                records[figure] = table[[figure, *(f"{figure}:{region}" for region in regions)]]
            shortages = self._read_shortages(regions) if self._shortages.exists() else None
        except KeyError, ValueError:
            raise ConfigurationError(f"{self.path}: the result is damaged; {remedy}") from None
        diagnostics = tuple(map(restored, manifest.get("input_diagnostics", warnings)))
        return Adequacy(name, seed, hours, tuple(regions), tuple(years), diagnostics, records, shortages)

    def _read_shortages(self, regions: list[str]) -> Records:
        table = pd.read_parquet(self._shortages)
        table["region"] = [*map(regions.index, table["region"])]
        shortages = np.zeros(len(table), dtype=SHORTAGE)
        for column in SHORTAGE.names or ():
            shortages[column] = table[column]
        return shortages


def read_adequacy(output: Path) -> Adequacy | None:
    """Return the result in a folder, or None if it has no samples of adequacy. Raises GridAccordError."""
    folder = AdequacyFolder(Path(output))
    return folder.read() if folder.path.is_dir() else None


def adequacy_with_warnings(output: Path) -> tuple[Adequacy | None, list[Diagnostic]]:
    """Return the result of `read_adequacy`, and the warnings to show beside it. Raises GridAccordError."""
    adequacy = read_adequacy(output)
    if adequacy is None:
        return None, []
    warnings = [diagnostic.at("adequacy") for diagnostic in adequacy.diagnostics]
    study = StudyFolder(output)
    if study.exists() and (changed := _other_inputs(AdequacyFolder(output).made_from(), study.manifest()["made_from"])):
        problem = f"its costs and its adequacy have different inputs ({', '.join(changed)})"
        warnings.append(codes.ADEQUACY_OF_OTHER_INPUTS(problem, changed))
    return adequacy, warnings


def _other_inputs(of_samples: Mapping[str, Any], of_study: Mapping[str, Any]) -> list[str]:
    keys = [key for key in USED_KEYS if key not in ("name", "seed", "case")]
    changed = [key for key in keys if of_samples.get(key) != of_study.get(key)]
    # A study may read more files, such as those for commitment.
    changed += [file for file, digest in of_samples["case"].items() if of_study.get("case", {}).get(file) != digest]
    return changed

"""Applies the rule of `studies.resuming` to a run that is resumed, with or without parts.

Only the versions that began a run continue it. So no release has to make the market of another one again.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import cast

from pydantic import JsonValue

from actors.cluster.sources import code_versions
from gridaccord.planning.stated_rules import keeping_rules
from gridaccord.runs.run_folder import CASE_FILES, RunFolder
from gridaccord.runs.run_market import stored_case
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.resuming import FolderKind, Origin, Start, how_to_start, set_aside
from topology.case_files import regions_file


def ready_to_resume(folder: RunFolder, scenario: Scenario, say: Callable[[str], None]) -> Scenario:
    """Leave a folder that this release can continue, and return the scenario for it. Raises ConfigurationError.

    A run of other versions moves whole, with its ledgers, keys and parts, and a new one begins in its place.
    """
    scenario = folder.with_gone_files(scenario)
    if scenario.has_open_stages:
        # A run that goes on needs none of its feeders' files.
        has_case = (folder.path / "manifest.json").is_file() and CASE_FILES in folder.manifest()
        case = stored_case(folder, scenario) if has_case and folder.versions() == code_versions() else None
        scenario = keeping_rules(scenario, case, on_chains=True)
    kind = FolderKind("run", lasting=_inputs_in(folder.path.resolve(), scenario))
    start = how_to_start(folder.path, kind, scenario.identity, partial(_origin, folder, scenario), resume=True)
    if start is Start.AGAIN:
        scenario.read_case()  # If this release cannot read the case, the run stays where its own release finds it.
        earlier = set_aside(folder.path, kind, say)
        scenario = scenario.with_series_at(partial(_moved, folder.path.resolve(), earlier.resolve()))
    if start is not Start.CONTINUE:
        folder.begin(scenario, again=True)
    return scenario


def _inputs_in(run: Path, scenario: Scenario) -> tuple[str, ...]:
    """Return the names of the entries of a run's folder that hold the user's own inputs. They stay where they are."""
    paths = [
        *(scenario.case / name for name in scenario.case_hashes),
        *(entry.case for entry in scenario.feeders),
        *(entry.file for entry in scenario.series),
        *filter(None, [regions_file(scenario.regions)]),
        *run.glob("*.y*ml"),
    ]
    names = {path.relative_to(run).parts[0] for path in map(Path.resolve, paths) if run in path.parents}
    return tuple(names - {"scenario.yaml", "series"})


def _origin(folder: RunFolder, scenario: Scenario) -> Origin | None:
    """Return the origin of a run. Its manifest has only a hash of the inputs, so `scenario.yaml` says what differs."""
    manifest = folder.manifest()
    if "config_hash" not in manifest:
        return None
    file = folder.path / "scenario.yaml"
    # A kill can leave a manifest without this file, as a run begins or moves.
    # The hash does not tell the default `fallback` from `zero_exchange`, which matters with faults.
    if (manifest["config_hash"] == scenario.config_hash and not scenario.faults) or not file.is_file():
        return Origin(scenario.identity, folder.versions())
    stored = read_scenario(file)
    # Releases up to 0.10.0 have written out their default. Such a run begins again, and then has the present one.
    if scenario.market.fallback is None and folder.versions() != code_versions():
        stored = stored.model_copy(update={"market": stored.market.model_copy(update={"fallback": None})})
    inputs = stored.identity
    return Origin(inputs | {"case": cast(JsonValue, manifest.get(CASE_FILES, inputs["case"]))}, folder.versions())


def _moved(run: Path, earlier: Path, file: Path) -> Path:
    return earlier / file.relative_to(run) if file.is_relative_to(run) and not file.exists() else file

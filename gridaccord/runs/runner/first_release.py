"""Resumes a run of the first release. Its chains have ledger format 2 and cannot grow, so its intervals run again."""

from __future__ import annotations

import shutil

from pydantic import JsonValue

from gridaccord.runs.runner.run_folder import RunFolder
from gridaccord.runs.runner.run_market import is_current
from gridaccord.scenario.scenario import Scenario, read_scenario
from gridaccord_base.errors import ConfigurationError

EARLIER = "earlier"
_SCENARIO = "scenario.yaml"
_STAYING = (_SCENARIO, "manifest.json")


def is_of_first_release(folder: RunFolder, scenario: Scenario) -> bool:
    """Return whether the first release began this run. Raises ConfigurationError if it did so with another scenario."""
    file = folder.path / _SCENARIO
    if not file.is_file() or is_current(folder):
        return False
    if _settings(read_scenario(file)) != _settings(scenario):
        raise ConfigurationError(f"{folder.path}: this run belongs to another scenario; give {file}")
    return True


def _settings(scenario: Scenario) -> dict[str, JsonValue]:
    """Leave out the paces, because their defaults have changed."""
    return {key: value for key, value in scenario.identity.items() if key not in ("pace", "hub_pace")}


def begin_again(folder: RunFolder, scenario: Scenario) -> None:
    """Move the run into the subfolder `EARLIER`, where it can still be reported, and begin a new one in its place."""
    earlier = folder.path / EARLIER
    earlier.mkdir(exist_ok=True)
    for path in sorted(folder.path.iterdir()):
        if path != earlier and not (earlier / path.name).exists():
            (shutil.copy2 if path.name in _STAYING else shutil.move)(path, earlier / path.name)
    folder.begin(scenario, again=True)

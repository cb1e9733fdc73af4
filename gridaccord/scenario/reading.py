"""Reads a scenario's file, resolves its paths, and adds the code of the classes that it names."""

from __future__ import annotations

import os
from collections.abc import Container
from pathlib import Path

from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.stores import (
    OwnClass,
)
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings
from topology.case_files import regions_file

_WITH_CODE = ("strategies", "own_stores")


def read_scenario(path: Path) -> Scenario:
    """Read a scenario. Raises ConfigurationError, whose message says which key is wrong."""
    repeats: list[Diagnostic] = []
    scenario = read_settings(path, Scenario, warn=repeats.append).with_file_warnings(repeats)
    return resolved_paths(scenario, path.parent, ("case", "regions", *_WITH_CODE))


def resolved_paths(scenario: Scenario, base: Path, keys: Container[str]) -> Scenario:
    """Return the scenario with the paths in `keys`, `series`, `feeders` and `periods` made absolute from `base`.

    If `keys` includes `strategies` or `own_stores`, the source file of each entry is read into its `code` field.
    """
    found: dict[str, object] = {}
    if "case" in keys:
        found["case"] = (base / scenario.case).resolve()
    if scenario.feeders:
        # A link stays a link, because its name is that of the copies.
        paths = ((entry, Path(os.path.abspath(base / entry.case))) for entry in scenario.feeders)
        found["feeders"] = tuple(entry.model_copy(update={"case": path}) for entry, path in paths)
    if scenario.periods:
        found["periods"] = tuple(period.with_paths_from(base) for period in scenario.periods)
    file = regions_file(scenario.regions)
    if "regions" in keys and file is not None:
        found["regions"] = str((base / file).resolve())
    found |= {key: tuple(with_code(one, base) for one in getattr(scenario, key)) for key in _WITH_CODE if key in keys}
    return scenario.model_copy(update=found).with_series_at(lambda path: (base / path).resolve())


def with_code(entry: OwnClass, base: Path) -> OwnClass:
    """Return the entry with the code of its module, if the module is a file in the folder `base`."""
    file = base / f"{entry.class_path.partition(':')[0]}.py"
    if entry.code is not None or not file.is_file():
        return entry
    try:
        return entry.model_copy(update={"code": file.read_text(encoding="utf-8")})
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigurationError(f"{file}: {error}; save it as UTF-8 text") from None

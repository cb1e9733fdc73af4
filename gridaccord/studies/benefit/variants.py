"""Makes the two studies of each weather year, so that they differ only in the scenario's `changes`."""

from __future__ import annotations

import csv
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from gridaccord.scenario.day_ahead.look_ahead import look_ahead_hours
from gridaccord.scenario.market import market_of, stores_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.adequacy.inputs import WeatherSource, in_each_weather
from gridaccord_base.errors import ConfigurationError
from topology.grid import Case


class Variant(NamedTuple):
    """A study, and the folder for its results."""

    scenario: Scenario
    case: Case
    folder: Path


class Pair(NamedTuple):
    """The studies of a weather year. Without weather years, its name is empty."""

    year: str
    base: Variant
    project: Variant


def pairs_of(scenario: Scenario, case: Case, weather: WeatherSource | None, output: Path, scratch: Path) -> list[Pair]:
    """Return the studies of a scenario whose `case` has its series and changes. Raises GridAccordError.

    Their folders are in `output`. The folder `scratch` must last as long as they are used.
    """
    if not scenario.changes:
        example = "changes: [{add: line, id: new, like: old}]"
        raise ConfigurationError(f"{scenario.name} has no `changes` to value; describe the project, as in `{example}`")
    years = [("", scenario, case)] if weather is None else in_each_weather(scenario, weather)
    pairs = []
    for year, project, project_case in years:
        folder = output / f"weather-{quote(year, safe='')}" if weather else output
        base = _without_changes(project, project_case)
        base_case = base.read_case()
        equal = dict(_equal_keys((base, base_case), (project, project_case), scratch))
        pairs.append(
            Pair(
                year,
                Variant(base.model_copy(update=equal), base_case, folder / "base"),
                Variant(project.model_copy(update=equal), project_case, folder / "project"),
            )
        )
    return pairs


def _without_changes(scenario: Scenario, case: Case) -> Scenario:
    """Return the scenario without its changes, and without the keys' entries for the elements that these add."""
    added = [change for change in scenario.changes if change.add]
    grid = case.grid
    owners = Counter(
        element.id for kind in (grid.branches, grid.links, grid.resources, case.stores) for element in kind
    )
    ids = {change.id for change in added if owners[change.id] == 1}
    bidders = {change.id for change in added if change.kind in ("unit", "store")}
    bidders |= {store.resource for store in case.stores if store.id in bidders}
    lines = {change.id for change in added if change.kind == "line"}
    strategies = (
        entry.model_copy(update={"units": tuple(unit for unit in entry.units if unit not in bidders)})
        for entry in scenario.strategies
    )
    security = scenario.security
    if scenario.monitored and lines.issuperset(scenario.monitored) and scenario.monitored_from_kv is None:
        raise ConfigurationError("monitored: it has only new lines; add a branch that exists without the project")
    update = {
        "name": f"{scenario.name}, without its changes",
        "changes": (),
        "series": tuple(entry for entry in scenario.series if entry.element == "demand" or entry.id not in ids),
        "strategies": tuple(entry for entry in strategies if entry.units),
        "monitored": tuple(line for line in scenario.monitored if line not in lines),
        "security": security if isinstance(security, str) else tuple(line for line in security if line not in lines),
    }
    return scenario.model_copy(update=update)


def _equal_keys(
    base: tuple[Scenario, Case], project: tuple[Scenario, Case], scratch: Path
) -> Iterator[tuple[str, object]]:
    """Yield the keys whose defaults depend on the case, with one value for both studies."""
    if base[0].commitment:
        hours = {
            look_ahead_hours(case, scenario.look_ahead_h, has_stores=bool(stores_of(scenario, case)))
            for scenario, case in (base, project)
        }
        if len(hours) > 1:
            yield "look_ahead_h", max(hours)
    if base[0].regions.isdecimal():
        # Another line would lead to other regions.
        region_of_site = market_of(*base, on_chains=False, with_plans=False).region_of_site
        file = scratch / "regions.csv"
        with file.open("w", encoding="utf-8", newline="") as stream:
            rows = ((bus.id, region_of_site[bus.id]) for bus in base[1].grid.buses)
            csv.writer(stream).writerows([("bus", "region"), *rows])
        yield "regions", str(file)

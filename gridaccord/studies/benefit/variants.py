"""Makes the two studies of each weather year, so that they differ only in the scenario's `changes`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from gridaccord.inputs.variants.keys import Change
from gridaccord.planning.market import market_of
from gridaccord.planning.stated_rules import keeping_rules
from gridaccord.scenario.scenario import STAGE_KEYS, Scenario
from gridaccord.scenario.units import rules_for
from gridaccord.studies.adequacy.inputs import WeatherSource, in_each_weather, weather_weights
from gridaccord.studies.refilling import with_first_energy_kept
from gridaccord_base.errors import ConfigurationError
from topology.grid import Case
from topology.tables.text import write_rows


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
    take_out: bool = False
    """True if the case has the project, and the `changes` take it out."""
    weight: float | None = None
    """The probability of the year, if it is stated. Otherwise the years are a sample of all weather."""
    built: tuple[Change, ...] | None = None
    """If the project is to build the chosen sizes: an entry for each element that gets a new one."""

    @property
    def entries(self) -> tuple[Change, ...]:
        """The entries that describe the project."""
        return self.changed.scenario.changes if self.built is None else self.built

    @property
    def changed(self) -> Variant:
        """The study that has the scenario's `changes`."""
        return self.base if self.take_out else self.project

    def holder_of(self, change: Change) -> Variant:
        """Return the study with the project if it has the element of an entry, and otherwise the other study."""
        if not self.take_out:
            return self.base if change.remove else self.project
        added = {(entry.kind, entry.id) for entry in self.base.scenario.changes if entry.add}
        return self.base if (change.kind, change.id) in added and not change.remove else self.project


def pairs_of(
    scenario: Scenario,
    case: Case,
    weather: WeatherSource | None,
    output: Path,
    scratch: Path,
    *,
    take_out: bool = False,
    of_sizes: bool = False,
) -> list[Pair]:
    """Return the studies of a scenario whose `case` has its series and changes. Raises GridAccordError.

    The studies `of_sizes` differ in the scenario's `sizes` instead, and both have its changes.
    Their folders are in `output`. The folder `scratch` must last as long as they are used.
    """
    if not of_sizes:
        _check_changes(scenario)
    weights = weather_weights(weather)
    scenario = scenario.model_copy(update={"plan": scenario.following})
    years = [("", scenario, case)] if weather is None else in_each_weather(scenario, weather)
    pairs = []
    for year, project, project_case in years:
        folder = year_folder(output, year) if weather else output
        base = _without_sizes(project) if of_sizes else _without_changes(project, project_case)
        base_case = base.read_case()
        if not scenario.cap_offers and rules_for(base_case) != rules_for(project_case):
            problem = (
                "they alter the case's highest cost, which is beyond the price cap and sets the value of lost load"
            )
            raise ConfigurationError(f"changes: {problem}; keep that cost, so that both studies have the same value")
        equal = dict(_equal_keys((base, base_case), (project, project_case), scratch))
        unchanged = base.model_copy(update=equal), with_first_energy_kept(base, base_case, project_case)
        changed = project.model_copy(update=equal), with_first_energy_kept(project, project_case, base_case)
        before, after = (changed, unchanged) if take_out else (unchanged, changed)
        studies = Variant(*before, folder / "base"), Variant(*after, folder / "project")
        pairs.append(
            Pair(year, *studies, take_out, weights.get(year), tuple(_built(project_case)) if of_sizes else None)
        )
    return pairs


def year_folder(output: Path, year: str) -> Path:
    return output / f"weather-{quote(year, safe='')}"


def _without_sizes(scenario: Scenario) -> Scenario:
    return scenario.model_copy(update={"name": f"{scenario.name}, with the existing sizes", "sizes": {}})


def _built(case: Case) -> Iterator[Change]:
    """Yield entries that only name the elements and their sizes. A converter is a unit, and a link is one element."""
    for candidate in case.expansion.candidates if case.expansion else ():
        kind = "store" if candidate.kind == "energy" else candidate.kind
        key = {"line": "rating_mw", "store": "discharge_mw", "energy": "max_mwh"}.get(candidate.kind, "max_mw")
        parts = candidate.parts if kind == "unit" else candidate.parts[:1]
        for part in parts if candidate.size not in (0, candidate.existing) else ():
            yield Change.model_construct(
                None, id=part, **{"change" if candidate.existing else "add": kind, key: candidate.size}
            )


def _check_changes(scenario: Scenario) -> None:
    if not scenario.changes:
        example = "changes: [{add: line, id: new, like: old}]"
        raise ConfigurationError(f"{scenario.name} has no `changes` to value; describe the project, as in `{example}`")
    edited = set()
    for number, change in enumerate(scenario.changes):
        name = f"{change.kind} {change.id}"
        if change.kind == "bus":
            raise ConfigurationError(f"changes[{number}]: both studies need the same buses; add {name} to the case")
        if change.kind == "store" and scenario.idle_stores and not scenario.commitment:
            raise ConfigurationError(f"changes[{number}]: with `idle_stores`, {name} does nothing; leave out that key")
        if change.remove and name in edited:
            raise ConfigurationError(f"changes[{number}]: it undoes an earlier entry for {name}; leave that one out")
        if not change.remove:
            edited.add(name)


def _without_changes(scenario: Scenario, case: Case) -> Scenario:
    """Return the scenario without its changes, and without the keys' entries for the elements that these add.

    The files of `series` decide the intervals, so all of them stay. A new element that has one is added and removed.
    """
    replaced = {(change.kind, change.id) for change in scenario.changes if change.remove}
    added = [change for change in scenario.changes if change.add and (change.kind, change.id) not in replaced]
    named = {entry.id for entry in scenario.series if entry.element != "demand"}
    with_series = [change for change in added if change.id in named]
    bidders = {change.id for change in added if change.kind in ("unit", "store")}
    bidders |= {store.resource for store in case.stores if store.id in bidders}
    lines = {change.id for change in added if change.kind == "line"}
    strategies = (
        entry.model_copy(update={"units": tuple(unit for unit in entry.units if unit not in bidders)})
        for entry in scenario.strategies
    )
    security = scenario.security
    outages = lines | {f"{change.kind}-{change.id}" for change in added if change.kind in ("unit", "link")}
    if scenario.monitored and lines.issuperset(scenario.monitored) and scenario.monitored_from_kv is None:
        raise ConfigurationError("monitored: it has only new lines; add a branch that exists without the project")
    update = {
        "name": f"{scenario.name}, without its changes",
        "changes": (*with_series, *(Change(remove=change.kind, id=change.id) for change in with_series)),
        "strategies": tuple(entry for entry in strategies if entry.units),
        "monitored": tuple(line for line in scenario.monitored if line not in lines),
        "security": security if isinstance(security, str) else tuple(one for one in security if one not in outages),
    }
    return scenario.model_copy(update=update)


def _equal_keys(
    base: tuple[Scenario, Case], project: tuple[Scenario, Case], scratch: Path
) -> Iterator[tuple[str, object]]:
    """Yield the keys whose defaults depend on the case, with one value for both studies."""
    decided = keeping_rules(*base), keeping_rules(*project)
    yield from ((key, any(getattr(scenario, key) for scenario in decided)) for key in STAGE_KEYS)
    if base[0].regions.isdecimal():
        # Another line would lead to other regions.
        region_of_site = market_of(*base, on_chains=False, with_plans=False).region_of_site
        file = scratch / "regions.csv"
        with file.open("w", encoding="utf-8", newline="") as stream:
            copies = base[0].feeder_copies
            rows = ((bus.id, region_of_site[bus.id]) for bus in base[1].grid.buses if bus.area not in copies)
            write_rows(stream, [("bus", "region"), *rows])
        yield "regions", str(file)

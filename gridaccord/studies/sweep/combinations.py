"""The file of a sweep: a scenario, and the values to try for some of its keys. Every combination of the values is run.

name: storage and ties
scenario: ../rts_gmlc/storage.yaml    # relative to this file
parameters:
  batteries.hill.energy_mwh: [200, 400]
  study.tie_line_scale: [0.4, 1.0]
seeds: [1, 2, 3]
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import product
from math import prod
from pathlib import Path
from typing import Annotated, Any, Protocol

from pydantic import BaseModel, Field, JsonValue, ValidationError

from gridaccord.scenario.packing import class_path, plain
from gridaccord.scenario.reading import read_scenario, resolved_paths
from gridaccord.scenario.scenario import MARKET_KEYS, Scenario
from gridaccord.scenario.sections import DEFAULT_WINDOW_PER_MWH
from gridaccord.simulation.pricing import PricingRule, pricing_rule, rule_name
from gridaccord.strictness import AcceptedCodes
from gridaccord.studies.parts.inputs import market_identity, rule_identity
from gridaccord.studies.sweep.exchange import ExchangeKind
from gridaccord_base.combinations import Option, check_combination
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.identities import counted_settings
from gridaccord_base.json_text import json_text
from gridaccord_base.setting_errors import explain
from gridaccord_base.settings import Strict, read_settings

COMBINATIONS_MAX = 100_000
_STUDY, _CLASS, _PRICING = "study", ".class", "pricing"
_OPTIONAL_GROUPS = ("forecast_errors", "connection_limits", "load_profile")
"""A sweep may vary a key in these groups even if the scenario lacks the group. Validation then finds unknown keys."""
_OPTIONAL_KEYS = ("cluster.actors",)
"""A scenario's document lacks these keys unless they are in use."""
_KEYS_OF_COUPLING = {"groups", "market.round_limit", "market.window_per_mwh", "study.window_per_mwh"}
"""If a sweep varies one of these, all its combinations couple, so that the row of the default has rounds too."""
_MARKET = tuple(key for key in MARKET_KEYS if key != "seed")
Values = Annotated[tuple[JsonValue, ...], Field(min_length=1)]


class Study(Strict):
    """Keys that only a sweep has. Their names begin with `study.`."""

    tie_line_scale: Annotated[float, Field(ge=0)] = 1.0
    """Factor for the ratings of all tie-lines."""
    exchange: ExchangeKind = ExchangeKind.COUPLED
    """Trade between regions. `coupled`: the regions are coupled. `none`: each region clears its own market."""
    window_per_mwh: Annotated[float, Field(ge=0, le=1e6)] = DEFAULT_WINDOW_PER_MWH
    """Any value but the default replaces the scenario's `market.window_per_mwh`."""
    foresight: bool = True
    """Also compute `foresight_cost`, the lowest possible cost if all intervals were known in advance.

    This needs a lot of memory if stores hold their energy for several weeks. A study in several parts has none.
    """
    count_rounds: bool = False
    """Simulate the protocol between the regions, to count its rounds and bytes. This takes many times as long."""

    def couples(self, scenario: Scenario) -> bool:
        """Return whether the regions couple, because a key asks for that. Otherwise the market clears directly."""
        return self.count_rounds or self.window_per_mwh != DEFAULT_WINDOW_PER_MWH or scenario.market.tunes_coupling


class SweepFile(Strict):
    """The YAML file of a sweep. Paths are relative to this file."""

    name: str
    scenario: Path
    """The base scenario, to which each combination applies its values."""
    parameters: dict[str, Values] = Field(default_factory=dict)
    """A list of values for each key, such as `devices.flexible_share`. Every combination of the values is run."""
    seeds: Annotated[tuple[Annotated[int, Field(ge=0)], ...], Field(min_length=1)] | None = None
    """Each combination is run with each of these seeds. Without this key, the scenario's seed is used."""
    hourly: bool = False
    """Also keep the results of every interval, in a study's folder for each combination. `part_days` implies this."""
    chains: bool = False
    """Make each combination a verified run on chains, which measures itself. Parameters may then be any keys."""
    strict: bool = False
    """Fail if any combination has a suspect input or an inexact result, as with the scenario's key `strict`."""
    accept: AcceptedCodes = ()
    """The codes of diagnostics that `strict` lets pass, besides those that the scenario accepts."""


@dataclass(frozen=True, slots=True)
class Combination:
    """One value for each parameter, and the scenario with these values."""

    parameters: Mapping[str, JsonValue]
    scenario: Scenario
    study: Study
    rule: PricingRule | None = None
    """A program's own pricing rule, which replaces that of the scenario."""
    chains: bool = False

    @property
    def identity(self) -> dict[str, JsonValue]:
        """All settings that determine the results. A saved result is reused only if they and the code are unchanged."""
        if self.chains:
            cluster = self.scenario.cluster
            # The real network does not count, so that the rows of earlier releases keep their identity.
            machines = cluster.model_dump(mode="json", exclude=None if cluster.is_simulated else {"network"})
            return self.scenario.identity | {"chains": True, "cluster": machines}
        return market_identity(self.scenario) | {_STUDY: counted_settings(self.study)} | self.rule_identity

    @property
    def label(self) -> str:
        return _shown(self.parameters)

    @property
    def rule_identity(self) -> dict[str, JsonValue]:
        return rule_identity(self.rule)


@dataclass(frozen=True, slots=True)
class Sweep:
    """All combinations of a sweep. They are ordered like nested loops, with the seed as the innermost loop."""

    name: str
    keys: tuple[str, ...]
    combinations: tuple[Combination, ...]
    hourly: bool = False

    @property
    def chains(self) -> bool:
        """Makes each combination a run on chains."""
        return any(combination.chains for combination in self.combinations)

    @property
    def has_studies(self) -> bool:
        """Gives each combination the folder of a study."""
        return not self.chains and (self.hourly or any(one.scenario.part_days for one in self.combinations))

    def with_strictness(self, strict: bool, accept: Sequence[str] | None) -> Sweep:
        """Return the sweep with the options `--strict` and `--accept` added. Raises ConfigurationError."""
        combinations = (
            replace(combination, scenario=combination.scenario.with_strictness(strict, accept))
            for combination in self.combinations
        )
        return replace(self, combinations=tuple(combinations))

    @property
    def config_hash(self) -> str:
        """The SHA-256 of the identities of all combinations."""
        content = json_text([one.identity for one in self.combinations], sort_keys=True)
        return hashlib.sha256(content.encode()).hexdigest()


def read_sweep(path: Path) -> Sweep:
    """Read the file of a sweep. Raises ConfigurationError, which names the wrong key."""
    repeats: list[Diagnostic] = []
    given = read_settings(path, SweepFile, warn=repeats.append)
    scenario = read_scenario(path.parent / given.scenario).with_file_warnings(repeats)
    strictness = {"strict": scenario.strict or given.strict, "accept": (*scenario.accept, *given.accept)}
    scenario = scenario.model_copy(update=strictness)
    plan = make_sweep(given.name, scenario, given.parameters, given.seeds, base=path.parent, chains=given.chains)
    return replace(plan, hourly=given.hourly)


class _HasScenario(Protocol):
    scenario: Scenario


def make_sweep(
    name: str,
    scenario: Scenario | _HasScenario,
    parameters: Mapping[str, Iterable[Any]],
    seeds: Iterable[int] | None = None,
    *,
    base: Path = Path(),
    chains: bool = False,
) -> Sweep:
    """Return a sweep with every combination of the values and seeds. Paths in values are relative to `base`.

    `scenario` may also be a `Study`. Values may be NumPy arrays or ranges. The `class` of a strategy or store may be a
    class or object of the program, and `pricing` may be any rule. With `chains`, each combination is a run.
    Raises ConfigurationError, which names the wrong key.
    """
    scenario = scenario if isinstance(scenario, Scenario) else scenario.scenario
    for key in parameters:
        _check_key(key, scenario, chains)
    axes = [_values(*one) for one in (*parameters.items(), ("seeds", (scenario.seed,) if seeds is None else seeds))]
    if (count := prod(map(len, axes))) > COMBINATIONS_MAX:
        raise ConfigurationError(f"sweep {name} has {count} combinations; give at most {COMBINATIONS_MAX}")
    keys = (*parameters, "seed")
    made = []
    for values, labels in zip(product(*axes), product(*map(_labels, keys, axes)), strict=True):
        given, point = (dict(zip(keys, row, strict=True)) for row in (values, labels))
        made.append(_combination(scenario, given, point, base, chains))
    if len({f"{one.scenario!r} {one.study!r} {one.rule_identity}" for one in made}) != len(made):
        raise ConfigurationError(f"sweep {name}: a combination occurs twice; give each value once")
    return Sweep(name, tuple(parameters), tuple(made))


def _values(key: str, given: Iterable[Any]) -> list[Any]:
    values = [] if isinstance(given, str) or not isinstance(given, Iterable) else list(given)
    if not values:
        raise ConfigurationError(f"sweep: {key}: {given!r} is not a list of values; give a list with at least one")
    return values if key.endswith(_CLASS) else [plain(value) for value in values]


def _labels(key: str, values: Sequence[Any]) -> list[JsonValue]:
    """Return the values for the table of a sweep. Objects with the same name also get their places in the list."""

    def label(value: Any, suffix: str = "") -> JsonValue:
        is_rule = key == _PRICING and callable(value)
        return rule_name(pricing_rule(value)) + suffix if is_rule else _labelled(value, suffix)

    counts = Counter(repr(label(value)) for value in values)
    return [label(value, f" #{place}" * (counts[repr(label(value))] > 1)) for place, value in enumerate(values, 1)]


def _labelled(value: Any, suffix: str) -> JsonValue:
    """Return a value in which classes and objects have their names, followed by the suffix."""
    if isinstance(value, dict):
        return {key: _labelled(item, suffix) for key, item in value.items()}
    if isinstance(value, list):
        return [_labelled(item, suffix) for item in value]
    return value if value is None or isinstance(value, str | int | float) else class_path(value) + suffix


def _check_key(key: str, scenario: Scenario, chains: bool) -> None:
    if key == "seed":
        raise ConfigurationError("sweep: seed: give seeds under the key `seeds`, not under `parameters`")
    if key.removeprefix(f"{_STUDY}.") in ("samples", "adequacy", "weather"):
        raise ConfigurationError(f"sweep: {key}: a sweep draws no outages; use `gridaccord adequacy` for each variant")
    if key == "plan" and scenario.held_case:
        raise ConfigurationError("sweep: plan: the case in memory has been read already; make a study for each value")
    if chains and key.partition(".")[0] == _STUDY:
        remedy = "leave out `chains`, or change lines under `changes` and cut them under `faults`"
        raise ConfigurationError(f"sweep: {key}: a run on chains has only the keys of its scenario; {remedy}")
    if chains or key.startswith(f"{_STUDY}."):
        return
    if any(key == known or key.startswith(f"{known}.") for known in _MARKET):
        return
    remedy = "use one of " + ", ".join((*_MARKET, *(f"{_STUDY}.{name}" for name in Study.model_fields)))
    try:
        _put(scenario.model_dump(mode="json"), key, None)
    except ConfigurationError:
        grids = "To change a line or a unit, list the variants under `changes`"
        raise ConfigurationError(f"sweep: {key}: unknown key; {remedy}. {grids}") from None
    raise ConfigurationError(f"sweep: {key}: this key does not change the market; add `chains: true`, or {remedy}")


def _combination(
    scenario: Scenario, given: Mapping[str, Any], point: Mapping[str, JsonValue], base: Path, chains: bool
) -> Combination:
    document = scenario.model_dump(mode="json") | {_STUDY: Study().model_dump(mode="json")}
    rule = pricing_rule(given[_PRICING]) if callable(given.get(_PRICING)) else None
    for pace in ("pace", "hub_pace"):
        document[pace].setdefault("idle_ms", None)  # A pace leaves out this key unless it is in use.
    if scenario.day_ahead and "commitment" not in scenario.model_fields_set:
        document["commitment"] = None  # Only `day_ahead` has set it, and a combination may switch that off.
    for key, value in given.items():
        _put(document, key, scenario.pricing if rule and key == _PRICING else value)
        if key.endswith(_CLASS) and str(value).startswith("__main__:"):
            _put(document, key.removesuffix(_CLASS) + ".code", None)
    study = document.pop(_STUDY)
    if _KEYS_OF_COUPLING & given.keys() and f"{_STUDY}.count_rounds" not in given:
        study["count_rounds"] = True
    try:
        made = Combination(point, Scenario.model_validate(document), Study.model_validate(study))
    except ValidationError as error:
        of_study = error.title == Study.__name__
        problem = f"{_STUDY}.{explain(error, Study, study)}" if of_study else explain(error, Scenario, document)
        raise ConfigurationError(f"sweep: {problem} (with {_shown(point)})") from None
    stated = _with_stated_keys(made.scenario, scenario, [*given]).with_file_warnings(scenario.file_warnings)
    found = resolved_paths(stated, base, point.keys()).holding(None if "case" in given else scenario)
    used = {Option.CHAINS: chains, Option.OTHER_PRICING: rule or found.pricing != "nodal"}
    check_combination(lambda problem: ConfigurationError(f"sweep: {problem} (with {_shown(point)})"), used)
    if chains and found.part_days:
        problem = "`part_days` does not work with `chains`: the runs of a sweep go side by side already"
        raise ConfigurationError(f"sweep: {problem}; leave it out, or use `gridaccord run` (with {_shown(point)})")
    return Combination(point, found, made.study, rule, chains)


def _with_stated_keys[Model: BaseModel](made: Model, base: BaseModel | None, varied: Sequence[str]) -> Model:
    """Return the settings with only those keys marked as stated that the base states or the sweep varies.

    A run adapts the defaults of its timeouts to the size of its case, but keeps stated values.
    """
    of_base = base.model_fields_set if base else set()
    values = dict(made)
    for name, value in made:
        if isinstance(value, BaseModel) and name not in varied:
            inner = [key.removeprefix(f"{name}.") for key in varied if key.startswith(f"{name}.")]
            values[name] = _with_stated_keys(value, getattr(base, name) if name in of_base else None, inner)
    return made.model_construct(of_base | {key.partition(".")[0] for key in varied}, **values)


def _put(document: JsonValue, key: str, value: JsonValue) -> None:
    """Set the value of a dotted key. An entry of a list is found by its `name` or number. Raises ConfigurationError."""
    *way, last = key.split(".")
    is_optional = len(way) == 1 and way[0] in _OPTIONAL_GROUPS
    if is_optional and isinstance(document, dict) and document.get(way[0]) is None:
        document[way[0]] = {}
    for part in way:
        document = _inside(document, part, key)
    if not isinstance(document, dict) or not (is_optional or last in document or key in _OPTIONAL_KEYS):
        raise ConfigurationError(f"sweep: {key}: there is no {last}; correct the key")
    document[last] = value


def _inside(document: JsonValue, part: str, key: str) -> JsonValue:
    if isinstance(document, dict) and part in document:
        return document[part]
    if isinstance(document, list):
        for entry in document:
            if isinstance(entry, dict) and entry.get("name") == part:
                return entry
        if part.isdecimal() and int(part) < len(document):
            return document[int(part)]
    raise ConfigurationError(f"sweep: {key}: there is no {part}; correct the key")


def shown_value(cell: object) -> str:
    """Return a parameter's value in a sweep's table as a short text. The table has lists and mappings as JSON."""
    if isinstance(cell, str) and cell.startswith(("[", "{")):
        return "none" if cell == "[]" else cell.replace('"', "")
    return str(cell)


def _shown(point: Mapping[str, JsonValue]) -> str:
    return ", ".join(f"{key}={value}" for key, value in point.items())

"""The inputs of a study in a form that a worker can use, although it has none of the user's files."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from pydantic import JsonValue

from coordinator.market.tree.layout import Tree
from gridaccord.planning.market_model import Reshape
from gridaccord.scenario.packing import packed
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.pricing import RULES, PricingRule, rule_name
from topology.case_files import regions_file
from topology.errors import GridError
from topology.grid import Case

_HASH_LENGTH = 16


class SentScenario:
    """A scenario with the content of its file of regions. Its case travels apart, because many tasks share it."""

    def __init__(self, scenario: Scenario) -> None:
        self._scenario = scenario.holding(None)
        file = regions_file(scenario.regions)
        self._regions_csv = file.read_bytes() if file and file.is_file() else None

    @contextmanager
    def opened(self) -> Iterator[Scenario]:
        """Provide the scenario on this machine."""
        if self._regions_csv is None:
            yield self._scenario
            return
        with TemporaryDirectory() as folder:
            file = Path(folder) / Path(self._scenario.regions).name
            file.write_bytes(self._regions_csv)
            try:
                yield self._scenario.model_copy(update={"regions": str(file)})
            except GridError as error:
                error.args = (str(error).replace(str(file), self._scenario.regions),)
                raise


@dataclass(frozen=True, slots=True)
class Inputs:
    """A scenario, and the further arguments of its `Setting`, its `Simulation` and its `Recorder`."""

    scenario: SentScenario
    rule: PricingRule | None = None
    groups: int | Tree | None = None
    reshapes: tuple[Reshape, ...] = ()
    coupled: bool = False
    ac: bool = False

    def identity(self, scenario: Scenario) -> dict[str, Any]:
        """Return all that determines the results, except the `reshapes`. Files appear as their hashes."""
        arguments = {"coupled": self.coupled, "ac": self.ac} | ({} if self.groups is None else {"groups": self.groups})
        return market_identity(scenario) | arguments | rule_identity(self.rule)


def market_identity(scenario: Scenario) -> dict[str, JsonValue]:
    """Return the identity of a scenario, without the keys that cannot affect a simulation."""
    return {key: value for key, value in scenario.identity.items() if key not in ("name", "cluster")}


def rule_identity(rule: PricingRule | None) -> dict[str, JsonValue]:
    """Return the name of a rule. Unless a scenario can name it, a hash of its code and arguments follows."""
    if rule is None:
        return {}
    if any(rule is known for known in RULES.values()):
        return {"pricing": rule_name(rule)}
    digest = hashlib.sha256(packed({"class": rule})["code"].encode()).hexdigest()
    return {"pricing": f"{rule_name(rule)} {digest[:_HASH_LENGTH]}"}


def sent_case(scenario: Scenario, case: Case) -> Case:
    """Return the case with its actual values read, if the scenario needs them. Raises GridError."""
    if case.expansion and case.expansion.reread:  # Workers need no PyPSA.
        case = replace(case, expansion=case.expansion._replace(reread=None))
    if case.actual is None or not scenario.day_ahead:
        return case
    return replace(case, actual=replace(case.actual, read=partial(copy, case.actual.content)))

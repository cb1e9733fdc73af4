"""Keeps the market of a run the same when the run is resumed or reported."""

from __future__ import annotations

from pydantic import TypeAdapter, ValidationError

from coordinator.ledger.storage.files import replace_file
from gridaccord.planning.market import Choices, ScenarioMarket, market_of
from gridaccord.runs.run_folder import CASE_FILES, RUNNING, RunFolder
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format
from topology.case_archive import case_archive, read_case_archive
from topology.grid import Case

_CASE = "case.npz"
_FILE = "market.json"
_FORMAT = Format("market", 9)
"""Formats 3 to 8 have further keys, which told their readers to repeat the faults of earlier releases."""
_CHOICES = TypeAdapter(Choices)


def store_market(folder: RunFolder, market: ScenarioMarket, part: range | None = None) -> None:
    """Write the choices that the market of a run rests on. A `part` has these intervals of its scenario."""
    choices = Choices(
        market.case.grid.convention,
        market.region_of_site,
        market.parameters.focus_w,
        market.parameters.forecast,
        strategy_forecast=market.parameters.strategy_forecast,
        part=(part.start, part.stop) if part else None,
        plans_feeders=True,
    )
    replace_file(folder.path / _FILE, json_text(_FORMAT.stamped(_CHOICES.dump_python(choices, mode="json"))).encode())


def store_case(folder: RunFolder, scenario: Scenario, case: Case) -> None:
    """Write the case of a run as it was read, so that neither changed files nor changed readers affect the run."""
    replace_file(folder.path / _CASE, case_archive(case, with_actual=bool(scenario.day_ahead)))
    folder.write_manifest(scenario, RUNNING, **{CASE_FILES: scenario.identity["case"]})


def stored_case(folder: RunFolder, scenario: Scenario) -> Case:
    """Return the case with which a run began, or read its files if the run has none. Raises GridError, FormatError."""
    if CASE_FILES in folder.manifest():
        return read_case_archive(folder.path / _CASE)
    # The releases that stored no case had another default, and the first two knew no other convention.
    is_matpower = folder.manifest().get("convention") == "matpower"
    return scenario.read_case().with_convention("matpower" if is_matpower else "pglib")


def stored_market(folder: RunFolder, scenario: Scenario) -> ScenarioMarket:
    """Return the market with which a run began. Raises the errors of `market_of`, and FormatError."""
    return market_of(scenario, stored_case(folder, scenario), choices=stored_choices(folder))


def with_stored_targets(folder: RunFolder, market: ScenarioMarket) -> ScenarioMarket:
    """Return the market whose stores have the targets with which the run began. Raises ConfigurationError."""
    if not (names := [site.store.name for site in market.parameters.stores if not site.store.is_price_taker]):
        return market
    targets = {store.name: store.targets for store in folder.stores()}
    if any(len(targets.get(name, ())) != len(market.intervals) for name in names):
        raise ConfigurationError(f"{folder.path / 'stores.json'}: the file is missing or damaged; restore it")
    return market.with_targets(targets)


def stored_choices(folder: RunFolder) -> Choices | None:
    """Return the choices of a run, or None if it has stored none. Raises ConfigurationError, FormatError."""
    path = folder.path / _FILE
    try:
        return _CHOICES.validate_python(_FORMAT.read_json(path)) if path.exists() else None
    except ValidationError:
        raise ConfigurationError(f"{path}: the file is damaged; restore it") from None

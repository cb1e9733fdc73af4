"""Keeps the results of a rehearsal, so that the strategies of its run offer and learn as they did there."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from pydantic import TypeAdapter, ValidationError

from actors.fleet.curves import Curves
from actors.fleet.plan import FleetPlan, PlannedResource, Settled
from coordinator.interval.statements.schedules import Curve
from coordinator.ledger.storage.files import replace_file
from gridaccord.planning.market import ScenarioMarket
from gridaccord.runs.run_folder import RunFolder
from gridaccord.simulation.simulation import Simulation
from gridaccord_base.errors import ConfigurationError

_FILE = "strategies.json"


@dataclass(frozen=True, slots=True)
class RehearsedStrategies:
    """`results` has each interval of the resources with a strategy.

    With `commitment` alone, `costs` has the ranges of the units that real time has started, by the interval's number.
    """

    results: dict[str, list[Settled]] = field(default_factory=dict)
    costs: dict[str, dict[int, Curve]] = field(default_factory=dict)

    def applied_to(self, plan: FleetPlan) -> FleetPlan:
        """Return the plan of a fleet that follows the rehearsal."""
        results = {entry.name: self.results[entry.name] for entry in plan.entries if entry.name in self.results}
        return replace(plan, resources=tuple(map(self._as_started, plan.resources)), rehearsed=results)

    def _as_started(self, unit: PlannedResource) -> PlannedResource:
        if not (costs := self.costs.get(unit.name)):
            return unit
        return replace(unit, curves=Curves(costs.get(number, planned) for number, planned in enumerate(unit.curves)))


_REHEARSED = TypeAdapter(RehearsedStrategies)


def store_strategies(folder: RunFolder, market: ScenarioMarket, rehearsal: Simulation | None) -> None:
    """Write the results of a new run's strategies, if it has any. Without a rehearsal, their lists are empty."""
    if names := market.parameters.strategies_by_resource(market.case):
        results = rehearsal.strategy_results if rehearsal else {name: [] for name in names}
        costs = rehearsal.days.starts.costs if rehearsal and rehearsal.days else {}
        replace_file(folder.path / _FILE, _REHEARSED.dump_json(RehearsedStrategies(results, costs)))


def stored_strategies(folder: RunFolder) -> RehearsedStrategies:
    """Return what `store_strategies` has written. Raises ConfigurationError."""
    path = folder.path / _FILE
    try:
        return _REHEARSED.validate_json(path.read_bytes()) if path.exists() else RehearsedStrategies()
    except OSError, ValidationError:
        raise ConfigurationError(f"{path}: the file is damaged; restore it") from None

"""The offers that a day-ahead plan sets. A run gives them to its fleets day by day, as the plans are made."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from actors.fleet.curves import Curves
from actors.fleet.plan import FleetPlan, PlannedPrice, PlannedResource, Target
from coordinator.interval.statements.schedules import Curve


@dataclass(frozen=True, slots=True)
class DayOffers:
    """The curves of planned units from the interval `first` on, and the targets of stores from interval 0 on."""

    first: int
    curves: Mapping[str, Sequence[Curve]]
    targets: Mapping[str, tuple[Target, ...]]
    planned_prices: Mapping[int, Mapping[str, PlannedPrice]] = field(default_factory=dict)
    """The units that the plan holds, by the number of the interval."""

    def applied_to(self, plan: FleetPlan) -> FleetPlan:
        """Return the plan with these offers. It keeps its digest, so the snapshots of its fleet stay valid."""
        stores = tuple(replace(store, targets=self.targets.get(store.name, ())) for store in plan.stores)
        resources = tuple(map(self._revised, plan.resources))
        revised = replace(plan, resources=resources, stores=stores, identity=plan.digest)
        return with_planned_prices(revised, self.planned_prices)

    def _revised(self, resource: PlannedResource) -> PlannedResource:
        if (curves := self.curves.get(resource.name)) is None:
            return resource
        stop = self.first + len(curves)
        return replace(resource, curves=Curves((*resource.curves[: self.first], *curves, *resource.curves[stop:])))


def with_planned_prices(plan: FleetPlan, held: Mapping[int, Mapping[str, PlannedPrice]]) -> FleetPlan:
    """Return the plan whose units offer these further planned prices, given by the number of the interval."""

    def priced(resource: PlannedResource) -> PlannedResource:
        own = {number: units[resource.name] for number, units in held.items() if resource.name in units}
        return replace(resource, planned_prices={**resource.planned_prices, **own})

    return replace(plan, resources=tuple(map(priced, plan.resources))) if any(held.values()) else plan

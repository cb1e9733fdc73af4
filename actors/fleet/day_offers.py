"""The offers that a day-ahead plan sets. A run gives them to its fleets day by day, as the plans are made."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from actors.fleet.curves import Curves
from actors.fleet.plan import FleetPlan, PlannedResource, Target
from coordinator.interval.statements.schedules import Curve


@dataclass(frozen=True, slots=True)
class DayOffers:
    """The curves of planned units from the interval `first` on, and the targets of stores from interval 0 on."""

    first: int
    curves: Mapping[str, Sequence[Curve]]
    targets: Mapping[str, tuple[Target, ...]]

    def applied_to(self, plan: FleetPlan) -> FleetPlan:
        """Return the plan with these offers. It keeps its digest, so the snapshots of its fleet stay valid."""
        stores = tuple(replace(store, targets=self.targets.get(store.name, ())) for store in plan.stores)
        return replace(plan, resources=tuple(map(self._revised, plan.resources)), stores=stores, identity=plan.digest)

    def _revised(self, resource: PlannedResource) -> PlannedResource:
        if (curves := self.curves.get(resource.name)) is None:
            return resource
        stop = self.first + len(curves)
        return replace(resource, curves=Curves((*resource.curves[: self.first], *curves, *resource.curves[stop:])))

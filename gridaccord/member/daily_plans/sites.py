"""The buses and converters of a region's plan. A resource has no power while the grid lacks its site."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from coordinator.extensions.day_ahead.books import Models
from coordinator.interval.statements.grids import BranchChange, GridChange
from coordinator.interval.validator.changed_grid import changed_grid, lines_of
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.scheduling.model import Assets, Output, Powers, Store, Unit
from gridaccord.scenario.cases import MarketInterval
from topology.dc import DcNetwork
from topology.grid import Case


class PlanSites:
    """A site is temporary if some intervals of the day or its look-ahead lack it.

    `planned` has all lasting sites, and the `temporary` sites with resources. The other temporary sites are `vacant`.
    """

    def __init__(
        self, known_at: Callable[[int], RegionKnowledge], starts_s: Sequence[int], occupied: Collection[str]
    ) -> None:
        """`known_at` returns the region's grid at a time. The `occupied` sites have resources."""
        self._known_at = known_at
        self.occupied = occupied
        self._knowledge = [known_at(start_s) for start_s in starts_s]
        self._existing = [{*known.grid.network.site_ids} for known in self._knowledge]
        lasting = set.intersection(*self._existing)
        passing = set.union(*self._existing) - lasting
        self.temporary = passing.intersection(occupied)
        self.vacant = passing - self.temporary
        self.planned = lasting | self.temporary

    def network(self) -> DcNetwork:
        """Return the first network, with all later buses and their lines. Stores value their energy in it."""
        first = self._knowledge[0]
        buses = {*first.grid.network.bus_ids}
        changes = []
        for known in self._knowledge if self.temporary else ():
            if new := {*known.grid.network.bus_ids} - buses:
                branches = tuple(
                    BranchChange(name, limits=line.limits, model=line.model)
                    for name, line in lines_of(known.grid.network).items()
                    if new & {line.model.from_bus, line.model.to_bus}
                )
                changes.append(GridChange("later buses", 0, buses=tuple(sorted(new)), branches=branches))
                buses |= new
        return changed_grid(first.grid, first.public.interconnection, changes).grid.network

    def forecast_in(self, case: Case, timed: MarketInterval) -> MarketInterval:
        """Return an interval of the forecast in which loads, units and stores at missing sites have no power."""
        if not self.temporary:
            return timed
        missing = self.temporary.difference(self._known_at(timed.start_s).grid.network.site_ids)
        demand_mw = dict(timed.demand_mw)
        changes = dict(timed.changes)
        # All intervals need the same series, so existing sites get their usual values.
        for bus in (bus for bus in case.grid.buses if bus.id in self.temporary):
            demand_mw[bus.id] = -bus.shunt_mw if bus.id in missing else demand_mw.get(bus.id, bus.demand_mw)
        usual = [(unit.bus, ("unit_in_service", unit.id), 1.0) for unit in case.grid.resources]
        usual += [(store.bus, ("charge_mw", store.id), store.charge_mw) for store in case.stores]
        usual += [(store.bus, ("discharge_mw", store.id), store.discharge_mw) for store in case.stores]
        for site, key, value in usual:
            if site in self.temporary:
                changes[key] = 0.0 if site in missing else changes.get(key, value)
        return replace(timed, demand_mw=demand_mw, changes=changes)

    def connected(self, assets: Assets, site_of: Mapping[str, str], first: int) -> Assets:
        """Return units and stores that have no power at missing sites. They begin with the plan's interval `first`."""
        existing = self._existing[first : first + assets.count]

        def exists(name: str) -> list[bool]:
            return [site_of.get(name) in sites for sites in existing]

        units = tuple(_connected_unit(unit, exists(unit.name)) for unit in assets.units)
        stores = tuple(_connected_store(store, exists(store.name)) for store in assets.stores)
        return replace(assets, units=units, stores=stores)

    def stranded(self, models: Models, site_of: Mapping[str, str]) -> Iterator[str]:
        """Yield the resources that have no site in the plan, or have registered power while their site is missing."""
        for name, model in models.singles().items():
            site = site_of.get(name)
            if site in self.temporary:
                missing = [number for number in range(model.assets.count) if site not in self._existing[number]]
                offered = (bid.output(number) for bid in model.bids for number in missing)
                if any(map(_has_power, offered)) or self.connected(model.assets, site_of, 0) != model.assets:
                    yield name
            elif site not in self.planned:
                yield name


def _has_power(output: Output) -> bool:
    return bool(output.min_w or output.max_w)


def _connected_unit(unit: Unit, exists: Sequence[bool]) -> Unit:
    outputs = tuple(unit.output(number) if is_there else None for number, is_there in enumerate(exists))
    return unit if outputs == tuple(map(unit.output, range(len(exists)))) else replace(unit, outputs=outputs)


def _connected_store(store: Store, exists: Sequence[bool]) -> Store:
    def connected_w(powers_w: Powers) -> Powers:
        return tuple(power_w if is_there else 0 for power_w, is_there in zip(powers_w, exists, strict=True))

    store = store.with_intervals(
        [now._replace(solar_w=now.solar_w * is_there) for now, is_there in zip(store.intervals, exists, strict=False)]
    )
    return replace(store, charge_w=connected_w(store.charge_w), discharge_w=connected_w(store.discharge_w))

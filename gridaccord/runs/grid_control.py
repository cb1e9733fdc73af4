"""The real powers and flows of an interval in which devices deviate, or in which the schedules do not add up.

The losses stay those of the schedules.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from actors.fleet.roles import Role
from actors.regions.region_gateway import Intention, RealPower
from coordinator.interval.statements.schedules import Curve
from coordinator.market.sites import injection_at_buses
from gridaccord.planning.market_model import ScenarioMarket
from gridaccord.runs.congested_balance import FreeUnit, avoid_overloads
from gridaccord.runs.events import Events
from gridaccord.runs.merit_order import Areas, Injector, Link, balance
from gridaccord.scenario.case_plan import buses_of_resources
from gridaccord.scenario.faults import Fault, FaultKind
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.arrays import FloatArray, component_labels
from topology.composites import BACK
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network
from topology.grid import feeder_resource
from topology.regions import tie_name
from topology.units import W_PER_MW, watts
from topology.varying import Values, of_network, varied_grid

_MAY_DEVIATE = (Role.PRODUCER, Role.LOAD, Role.ELASTIC_DEMAND)


def check_deviations(faults: Sequence[Fault], market: ScenarioMarket) -> None:
    """Raise ConfigurationError if a fault lets anything deviate that is no unit or load of the market."""
    for number, fault in enumerate(faults):
        if fault.resource is None:
            continue
        roles = {one.name: market.identities[one.name].role for plan in market.plans.values() for one in plan.entries}
        if fault.resource not in roles:
            problem = f"there is no resource {fault.resource}{suggestion(fault.resource, roles)}"
            raise ConfigurationError(f"faults[{number}].resource: {problem}")
        if roles[fault.resource] not in _MAY_DEVIATE:
            problem = f"{fault.resource} is a store or a converter, and these cannot deviate"
            raise ConfigurationError(f"faults[{number}].resource: {problem}; name a unit or a load")


class GridControl:
    """The whole grid of a run, with its faults."""

    def __init__(self, market: ScenarioMarket, faults: Sequence[Fault]) -> None:
        self._market = market
        self._faults = faults
        self._built: tuple[Values, _Grid] | None = None

    @cached_property
    def _site_of(self) -> Mapping[str, str]:
        heads = {feeder_resource(feeder.name): feeder.head for feeder in self._market.bidding_feeders}
        return buses_of_resources(self._market.case, self._market.parameters) | heads

    def real_power(self, number: int, intentions: Mapping[str, Intention], events: Events) -> dict[str, RealPower]:
        """Return the real power in each of these regions. Add an event for each one that has helped to balance."""
        grid = self._grid_in(number)
        offers = {name: offer for region in sorted(intentions) for name, offer in intentions[region].offers.items()}
        due_w = {name: power_w for own in intentions.values() for name, power_w in own.power_w.items()}
        deviating_w = self._deviating_w(number, due_w, offers)
        before_w = due_w | deviating_w
        injectors = {
            name: self._injector(grid, name, before_w[name], None if name in deviating_w else offer)
            for name, offer in offers.items()
        }
        losses_w = self._losses_w(grid, intentions)
        balance([*injectors.values()], grid.area_sums(losses_w), grid.links)
        free = [
            FreeUnit(injector, grid.position[self._site_of[name]], before_w[name])
            for name, injector in injectors.items()
            if injector.offer is not None
        ]
        if any(unit.injector.power_w != unit.before_w for unit in free):
            powers_w = ((self._site_of[name], injector.power_w) for name, injector in injectors.items())
            avoid_overloads(grid.network, grid.injection_w(powers_w, losses_w), free)
        real_w = {name: injector.power_w for name, injector in injectors.items()}
        ties_w = self._ties_w(grid, intentions, real_w, losses_w)
        found = {}
        for region, own in intentions.items():
            self._report(number, region, {name: real_w[name] - before_w[name] for name in own.power_w}, events)
            changed_w = {name: real_w[name] for name in own.power_w if real_w[name] != due_w[name]}
            found[region] = RealPower(changed_w, ties_w[region])
        return found

    def _grid_in(self, number: int) -> _Grid:
        market = self._market
        values = dict(of_network(market.intervals[number].changes))
        lasting = [fault for fault in self._faults if fault.lasts(number)]
        lines = {fault.line for fault in lasting if fault.kind is FaultKind.LINE_OUTAGE}
        islanded = {fault.region for fault in lasting if fault.kind is FaultKind.ISLANDED}
        grid = market.case.grid
        feeders = {feeder.name for feeder in market.bidding_feeders}
        for quantity, elements in (("branch_in_service", grid.branches), ("link_in_service", grid.links)):
            for line in elements:
                ends = {market.region_of_site[line.from_bus], market.region_of_site[line.to_bus]}
                if line.id.removesuffix(BACK) in lines or (len(ends - feeders) > 1 and ends & islanded):
                    values[quantity, line.id] = 0.0
        if self._built is None or self._built[0] != values:
            self._built = values, _Grid(build_dc_network(varied_grid(grid, values)))
        return self._built[1]

    def _deviating_w(self, number: int, due_w: Mapping[str, int], offers: Mapping[str, Curve]) -> dict[str, int]:
        """Return the power of the resources that a fault lets deviate. None turns round, or exceeds its size."""
        extra_mw: dict[str, float] = {}
        for fault in self._faults:
            if fault.resource and fault.extra_mw is not None and fault.resource in due_w and fault.lasts(number):
                extra_mw[fault.resource] = extra_mw.get(fault.resource, 0.0) + fault.extra_mw
        grid = self._market.case.grid
        sizes_w = {grid.resource_names[unit.id]: watts(unit.max_mw) for unit in grid.resources} if extra_mw else {}
        found = {}
        for name, more_mw in extra_mw.items():
            offer = offers[name]
            if self._market.identities[name].role.is_consumer:
                found[name] = min(due_w[name] - watts(more_mw), offer.highest_w)
            else:
                highest_w = max(offer.highest_w, sizes_w.get(name, 0))
                found[name] = min(max(due_w[name] + watts(more_mw), offer.lowest_w), highest_w)
        return found

    def _injector(self, grid: _Grid, name: str, power_w: int, offer: Curve | None) -> Injector:
        role = self._market.identities[name].role
        ratios = grid.ratios[self._site_of[name]]
        return Injector(power_w, ratios, offer if role is Role.PRODUCER else None, role not in _MAY_DEVIATE)

    def _losses_w(self, grid: _Grid, intentions: Mapping[str, Intention]) -> FloatArray:
        """Return the losses by bus. A schedule states them for each connected part of its region."""
        network = grid.network
        losses_w = np.zeros(network.bus_count)
        heads = {feeder.name: [grid.position[feeder.head]] for feeder in self._market.bidding_feeders}
        region_of_bus = np.array([self._market.region_of_site[bus] for bus in network.bus_ids])
        for region, own in intentions.items():
            for bus, loss_w in own.border_losses_w.items():
                losses_w[grid.position[bus]] += loss_w
            if own.schedule.losses is not None:
                buses = np.array([*heads.get(region, ()), *np.flatnonzero(region_of_bus == region)])
                is_inner = np.isin(network.from_bus, buses) & np.isin(network.to_bus, buses)
                parts = component_labels(network.from_bus[is_inner], network.to_bus[is_inner], network.bus_count)
                firsts = buses[np.sort(np.unique(parts[buses], return_index=True)[1])]
                losses_w[firsts] += own.schedule.losses.loss_w
        return losses_w

    def _ties_w(
        self, grid: _Grid, intentions: Mapping[str, Intention], real_w: Mapping[str, int], losses_w: FloatArray
    ) -> dict[str, dict[str, int]]:
        """Return the power that flows into each region over its metered tie-lines."""
        found = {region: dict.fromkeys(own.ties_w, 0) for region, own in intentions.items()}
        if not any(found.values()):
            return found
        flow_w = grid.flow_w(((self._site_of[name], power_w) for name, power_w in real_w.items()), losses_w)
        areas = {region: own for region, own in intentions.items() if own.schedule.division is None}
        if not any(own.is_alone for own in areas.values()):
            # The hub's flows also have the set points of links and phase shifters, so only the change is added to them.
            rows = ((self._site_of[row.resource], row.power_w) for own in areas.values() for row in own.schedule.rows)
            flow_w -= grid.flow_w(rows, self._losses_w(grid, areas))
            found = {region: dict(own.ties_w) for region, own in intentions.items()}
        for region, tie, branch, sign in self._ends_of_lines(grid.network):
            if tie in found.get(region, ()):
                found[region][tie] += sign * round(flow_w[branch])
        return found

    def _ends_of_lines(self, network: DcNetwork) -> Iterator[tuple[str, str, int, int]]:
        """Yield the region, the name as a tie-line, the branch, and 1 for its to-end or -1 for its from-end."""
        for sign, buses in ((-1, network.from_bus), (1, network.to_bus)):
            for branch, (line, bus) in enumerate(zip(network.branch_ids, buses.tolist(), strict=True)):
                yield self._market.region_of_site[network.bus_ids[bus]], tie_name(line), branch, sign

    def _report(self, number: int, region: str, changes_w: Mapping[str, int], events: Events) -> None:
        sums_mw = {"raised_mw": 0.0, "lowered_mw": 0.0, "lost_demand_mw": 0.0}
        for name, change_w in changes_w.items():
            rise = "lost_demand_mw" if self._market.identities[name].role.is_consumer else "raised_mw"
            sums_mw[rise if change_w > 0 else "lowered_mw"] += abs(change_w) / W_PER_MW
        if any(sums_mw.values()):
            events.add("balanced", region=region, number=number, **{key: round(mw, 6) for key, mw in sums_mw.items()})


@dataclass(frozen=True)
class _Grid:
    """The network of an interval, and its areas."""

    network: DcNetwork

    @cached_property
    def position(self) -> Mapping[str, int]:
        return {site: place for place, site in enumerate(self.network.site_ids)}

    @cached_property
    def ratios(self) -> Mapping[str, Mapping[int, float]]:
        """The power that each area gets if a resource at a site runs at 1 W."""
        network = self.network
        found = {bus: {area: 1.0} for bus, area in zip(network.bus_ids, network.components.tolist(), strict=True)}
        for site, at_buses in zip(
            network.conversions.ids, network.conversions.matrix(network.bus_count).T, strict=True
        ):
            found[site] = {area: ratio for area, ratio in enumerate(self.area_sums(at_buses)) if ratio}
        return found

    @cached_property
    def links(self) -> list[Link]:
        network = self.network
        areas = network.components[network.link_from], network.components[network.link_to]
        limits_w = np.maximum(network.link_max_w, 0), np.maximum(-network.link_min_w, 0)
        return [Link(*row) for row in np.stack([*areas, *limits_w], axis=1).tolist()]

    def area_sums(self, at_buses: FloatArray) -> list[float]:
        return [float(total) for total in np.bincount(self.network.components, at_buses)]

    def flow_w(self, powers_w: Iterable[tuple[str, int]], losses_w: FloatArray) -> FloatArray:
        """Return the flow on each branch, given the site and the power of each resource."""
        return self.network.flow_w(self.network.transfer.angles_rad(self.injection_w(powers_w, losses_w)))

    def injection_w(self, powers_w: Iterable[tuple[str, int]], losses_w: FloatArray) -> FloatArray:
        """Return the injection at each bus, with that of the links between areas."""
        network = self.network
        site_w = np.zeros(len(self.position), dtype=np.int64)
        for site, power_w in powers_w:
            site_w[self.position[site]] += power_w
        injection_w = injection_at_buses(network, site_w) - losses_w
        link_w = Areas(self.area_sums(injection_w), self.links).link_w
        np.subtract.at(injection_w, network.link_from, link_w)
        np.add.at(injection_w, network.link_to, link_w)
        return injection_w

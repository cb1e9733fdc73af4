"""Regions couple the intervals of a day in advance, to learn which limits matter and what the lines lose.

This is the market's ordinary coupling, so it covers whatever the market enforces, such as limits after outages.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from coordinator.commitment.bands import offers as band_offers
from coordinator.commitment.disclosure import Bounds, GridState, PrivateRows, RegionDay
from coordinator.commitment.model import MILLION, NO_LIMIT_W, Output, Plan, Unit
from coordinator.market.clearing import Clearing
from coordinator.market.coupling.interval_state import RegionLimits
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.losses import Losses
from coordinator.market.offers import MarketRules, Offer, Step, StepTable, build_book, tabulate
from coordinator.market.sites import values_at_sites
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import FloatArray
from topology.regions import RegionGrid


class Rehearsal(NamedTuple):
    """A region's request to couple these offers. It has a list for each interval."""

    offers: Sequence[Sequence[Offer]]


@dataclass(frozen=True)
class Rehearsed:
    """What a region knows after the coupling of an interval. `loss_w` has an entry for each of its buses."""

    grid: RegionGrid
    public: PublicNetwork
    limits: RegionLimits
    loss_w: FloatArray
    loss_rows: RegionLimits | None = None
    losses: Losses | None = None

    @staticmethod
    def of(grid: RegionGrid, public: PublicNetwork, agent: RegionAgent, clearing: Clearing) -> Rehearsed:
        loss_rows = None if clearing.losses is None else agent.limits(of_losses=True)
        return Rehearsed(grid, public, agent.limits(), clearing.loss_w.astype(np.float64), loss_rows, clearing.losses)


def planned_outputs(day: RegionDay, plan: Plan) -> dict[str, list[Output]]:
    """Return what each unit and store offers in each interval under a plan."""
    units, stores = zip(day.assets.units, plan.units, strict=True), zip(day.assets.stores, plan.stores, strict=True)
    found = {unit.name: band_offers(unit, planned) for unit, planned in units}
    return found | {store.name: [*map(Output, power_w)] for store, power_w in stores}


def rehearsal(day: RegionDay, plan: Plan | None) -> Rehearsal:
    """Return a region's offers under a plan.

    Without one, units may run below their minimum, stores are idle, and the look-ahead is rehearsed too.
    """
    if plan is None:
        outputs = {
            unit.name: [_relaxed(unit, number) for number in range(day.assets.count)] for unit in day.assets.units
        }
    else:
        outputs = planned_outputs(day, plan)
    offers = [
        [*others, *(own[number].offer(name, day.site_of[name]) for name, own in outputs.items())]
        for number, others in enumerate(day.offers)
    ]
    return Rehearsal([*offers, *(rehearsal(day.ahead, None).offers if day.ahead and plan is None else ())])


def _relaxed(unit: Unit, number: int) -> Output:
    """Return an output that starts at zero. No step is cheaper than the unit's average cost at full power."""
    output = unit.output(number)
    if output is None or not output.max_w or unit.has_to_run(number):
        return output or Output(0)
    average = (
        output.min_cost_micro_per_h * MILLION + sum(width * price for width, price in output.steps)
    ) // output.max_w
    steps = [(output.min_w, average), *((width, max(price, average)) for width, price in output.steps)]
    return Output(0, tuple(step for step in steps if step[0]))


def step_table(offers: Sequence[Offer], grid: RegionGrid, rules: MarketRules) -> StepTable:
    """Return the steps of a rehearsal. Prices beyond the floor or the cap count as these."""
    floor, cap = rules.price_floor_micro_per_mwh, rules.price_cap_micro_per_mwh
    within = [
        Offer(
            one.id, one.bus, one.fixed_w, tuple(Step(width, min(max(price, floor), cap)) for width, price in one.steps)
        )
        for one in offers
    ]
    return tabulate(build_book(within, {}, _site_position(grid), rules), rules).steps


def rehearse(sessions: Sequence[CouplingSession], requests: Sequence[Rehearsal]) -> list[list[Rehearsed]]:
    """Couple all regions in one process, and return the intervals of each. `sessions` has one for each interval."""
    found: list[list[Rehearsed]] = [[] for _ in requests]
    for number, session in enumerate(sessions[: len(requests[0].offers)]):
        grids = session.cut.regions
        steps = [step_table(one.offers[number], grid, session.rules) for one, grid in zip(requests, grids, strict=True)]
        outcome = session.couple(pb.Interval(start_s=number, duration_s=1), steps)
        for own, grid, agent, clearing in zip(found, grids, session.regions, outcome.clearings, strict=True):
            own.append(Rehearsed.of(grid, session.public, agent, clearing))
    return found


class KnownGrid:
    """All limits that a region has met in the rehearsals of a day, for each network, and the latest losses."""

    def __init__(self) -> None:
        self._first: dict[object, Rehearsed] = {}
        self._limits: dict[object, dict[Bounds, tuple[FloatArray, float]]] = {}
        self.states: list[GridState] = []
        self._latest: Sequence[Rehearsed] = ()

    def learn(self, intervals: Sequence[Rehearsed]) -> None:
        """Take in a rehearsal of the first intervals. Later ones keep the losses that they had."""
        self._latest = intervals
        states = []
        for one in intervals:
            key, limits = id(one.grid), one.limits
            self._first.setdefault(key, one)
            bounds = map(Bounds, limits.names, limits.min_w.tolist(), limits.max_w.tolist())
            parts = zip(limits.factors, limits.fixed_w.tolist(), strict=True)
            self._limits.setdefault(key, {}).update(zip(bounds, parts, strict=True))
            states.append(GridState(list(self._first).index(key), one.loss_w))
        self.states = [*states, *self.states[len(states) :]]

    @property
    def networks(self) -> list[PrivateRows]:
        return list(self._networks())

    @property
    def has_losses(self) -> bool:
        return any(rehearsed.losses is not None for rehearsed in self._latest)

    def with_marginal_losses(self, regions: Sequence[str]) -> tuple[list[PrivateRows], list[GridState]]:
        """Return networks and states in which the losses of these regions follow the flows, as last rehearsed."""
        networks = self.networks
        states = list(self.states)
        for number, rehearsed in enumerate(self._latest):
            networks.append(_with_loss_rows(networks[states[number].network], rehearsed, regions))
            states[number] = GridState(len(networks) - 1, rehearsed.loss_w)
        return networks, states

    def loss_flows_w(self) -> dict[tuple[str, str], list[int]]:
        """Return the flows behind the region's marginal losses in each interval, by loss row and line."""
        flows_w: dict[tuple[str, str], list[int]] = {}
        for number, rehearsed in enumerate(self._latest):
            losses = rehearsed.losses
            assert losses is not None
            assert rehearsed.loss_rows is not None
            zones = zip(rehearsed.loss_rows.names, rehearsed.public.loss_zones, strict=True)
            rows = [name for name, zone in zones if zone.region == rehearsed.grid.index]
            lines = (*rehearsed.grid.network.branch_ids, *rehearsed.public.interconnection.tie_ids)
            for end in np.flatnonzero(losses.slope):
                key = rows[losses.zone_of_end[end]], lines[losses.ends.line[end]]
                flows_w.setdefault(key, [0] * len(self._latest))[number] += losses.around_w.item(end)
        return flows_w

    def _networks(self) -> Iterator[PrivateRows]:
        for key, first in self._first.items():
            grid, public, limits = first.grid, first.public, self._limits[key]
            network, shared, count = grid.network, public.interconnection, public.component_count
            component = public.component_of(grid.index, network.components[grid.boundary])[network.components]
            balances = values_at_sites(network, (component == np.arange(count)[:, None]).astype(np.float64))
            factors = np.vstack([balances, *(factors for factors, _ in limits.values())])
            yield PrivateRows(
                _site_position(grid),
                count,
                (*[Bounds("balance", 0, 0)] * count, *limits),
                tuple(map(Bounds, shared.link_ids, shared.link_min_w.tolist(), shared.link_max_w.tolist())),
                factors,
                _link_factors(grid, factors, len(shared.link_ids)),
                np.array([*[0.0] * count, *(fixed_w for _, fixed_w in limits.values())]),
            )


def _with_loss_rows(network: PrivateRows, rehearsed: Rehearsed, regions: Sequence[str]) -> PrivateRows:
    """Add the market's equation for each loss zone, and a link that withdraws what the zone loses beyond the rehearsal.

    The constant of an equation belongs to the zone's region, which thus gets the surplus of its loss prices.
    """
    rows = rehearsed.loss_rows
    losses = rehearsed.losses
    assert rows is not None
    assert losses is not None, "all intervals of a day have losses, or none"
    public = rehearsed.public
    owners = np.array([zone.region for zone in public.loss_zones])
    zones = np.flatnonzero([public.interconnection.region_names[owner] in regions for owner in owners])
    own_zones = np.flatnonzero(owners[zones] == rehearsed.grid.index)
    own_rows = len(network.rows) + own_zones
    factors = np.vstack([network.site_factors, rows.factors[zones]])
    zone_factors = np.zeros((len(factors), len(zones)))
    zone_factors[:, own_zones] = -factors[:, : len(losses.zone)] @ losses.shares()
    zone_factors[own_rows, own_zones] -= 1
    fixed_w = np.append(network.fixed_w, rows.fixed_w[zones])
    fixed_w[own_rows] -= losses.loss_w + losses.limit_w
    return replace(
        network,
        rows=(*network.rows, *(Bounds(rows.names[zone], 0, 0) for zone in zones)),
        links=(*network.links, *(Bounds(rows.names[zone], -NO_LIMIT_W, NO_LIMIT_W) for zone in zones)),
        site_factors=factors,
        link_factors=np.hstack([_link_factors(rehearsed.grid, factors, len(network.links)), zone_factors]),
        fixed_w=fixed_w,
    )


def _link_factors(grid: RegionGrid, site_factors: FloatArray, link_count: int) -> FloatArray:
    factors = np.zeros((len(site_factors), link_count))
    for end in grid.link_ends:
        factors[:, end.link] += end.sign * site_factors[:, end.bus]
    return factors


def _site_position(grid: RegionGrid) -> dict[str, int]:
    return {site: place for place, site in enumerate(grid.network.site_ids)}

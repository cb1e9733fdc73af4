"""Turns the rehearsals of a day into the rows that a region discloses."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.coupling.public import ActiveFlowgate
from coordinator.market.fixed_point import FACTOR_BITS, from_fixed
from coordinator.market.sites import values_at_sites
from coordinator.market.voltages import FeederRows
from coordinator.scheduling.disclosure import Bounds, GridState, PrivateRows
from coordinator.scheduling.model import NO_LIMIT_W
from coordinator.scheduling.rehearsal.coupling import Rehearsed, site_position
from coordinator.scheduling.rehearsal.feeder_limits import FEEDER_ROW, FeederLimits
from topology.arrays import FloatArray, IntArray, to_whole
from topology.regions import RegionGrid
from topology.units import UNLIMITED_W

_RowParts = dict[Bounds, tuple[FloatArray, float]]
"""A region's factors and its constant in each row."""
_Gates = Sequence[tuple[ActiveFlowgate, float]]
_MOST_MISSED_SHARE = 1e-4
"""A rehearsal that leaves its plan by more than this share of the market's injections has found another dispatch."""


class KnownGrid:
    """All limits that a region has met in the rehearsals of a day, for each network, and the latest losses.

    An interval with rows of `feeders` has a network of its own. If a plan has known the true grid, `exact_w` has its
    injection at each of the region's sites in each interval, and `market_w` the sizes of all regions' injections.
    """

    def __init__(
        self,
        planned_sites: Container[str] = (),
        exact_w: Sequence[Mapping[str, int]] = (),
        market_w: Sequence[int] = (),
    ) -> None:
        self._exact_w = exact_w
        self._market_w = market_w
        self._first: dict[object, Rehearsed] = {}
        self._limits: dict[object, _RowParts] = {}
        self._states: list[GridState] = []
        self.feeders = FeederLimits(planned_sites)
        self.latest: Sequence[Rehearsed] = ()
        """The intervals of the last rehearsal."""
        self._with_losses = defaultdict[int, list[Rehearsed]](list)
        self._gates: dict[object, dict[str, _Gates]] = {}

    def learn(self, intervals: Sequence[Rehearsed]) -> None:
        """Take in a rehearsal of the first intervals. Later ones keep the losses that they had."""
        self.latest = intervals
        states = []
        for number, one in enumerate(intervals):
            key = _key(number, one)
            limits = one.limits
            self._first.setdefault(key, one)
            bounds = map(Bounds, limits.names, limits.min_w.tolist(), limits.max_w.tolist())
            parts = zip(limits.factors, limits.fixed_w.tolist(), strict=True)
            lasting = (row for row in zip(bounds, parts, strict=True) if not row[0].name.startswith(FEEDER_ROW))
            known = self._limits.setdefault(key, {})
            if one.has_shares:
                # Other units may run than in the last rehearsal. The room of one that has stopped has no limit.
                for stale in [row for row in known if row.name in limits.names]:
                    del known[stale]
                lasting = (row for row in lasting if row[0].min_w > -UNLIMITED_W or row[0].max_w < UNLIMITED_W)
            known.update(lasting)
            named = zip(limits.names, limits.gates, strict=False)
            self._gates.setdefault(key, {}).update(row for row in named if not row[0].startswith(FEEDER_ROW))
            if one.voltages is not None:
                self.feeders.learn(number, one.voltages, one.loss_w)
            if one.losses is not None:
                self._with_losses[number].insert(0, one)
            states.append(GridState(list(self._first).index(key), one.loss_w))
        self._states = [*states, *self._states[len(states) :]]

    def keep_to_day(self, count: int) -> None:
        """Leave the look-ahead out of the `latest` rehearsal, because only the day's intervals are sold."""
        self.latest = self.latest[:count]

    @property
    def is_exact(self) -> bool:
        """True if the rehearsal follows a plan that has known the true grid."""
        return bool(self._exact_w)

    def adopt_feeders(self, planned: Sequence[Sequence[FeederRows]]) -> None:
        """Take the rows of feeders from an exact plan. Stores are indifferent at its prices, so a rehearsal strays."""
        for number, (rehearsed, feeders) in enumerate(zip(self.latest, planned, strict=False)):
            self.feeders.adopt(number, feeders, site_position(rehearsed.grid), len(rehearsed.loss_w))

    def gates_of(self, number: int, row: str) -> _Gates:
        """Return the public flowgates of a row in an interval. Balances and the rows of feeders have none."""
        rehearsed = self.latest[number]
        if (losses := rehearsed.loss_rows) is not None and row in losses.names:
            return losses.gates[losses.names.index(row)]
        return self._gates[_key(number, rehearsed)].get(row, ())

    @property
    def networks(self) -> list[PrivateRows]:
        keys = list(self._first)
        of_intervals = (self._network(keys[self._states[number].network], rows) for number, rows in self._feeder_rows())
        return [*(self._network(key, {}) for key in keys), *of_intervals]

    @property
    def states(self) -> list[GridState]:
        states = list(self._states)
        for place, (number, _) in enumerate(self._feeder_rows(), len(self._first)):
            states[number] = states[number]._replace(network=place)
        return states

    def _feeder_rows(self) -> Iterator[tuple[int, _RowParts]]:
        for number, state in enumerate(self._states):
            if rows := self.feeders.rows(number, self.latest[0].grid.name, len(state.loss_w)):
                yield number, rows

    @property
    def has_losses(self) -> bool:
        return any(rehearsed.losses is not None for rehearsed in self.latest)

    def with_marginal_losses(self, regions: Sequence[str]) -> tuple[list[PrivateRows], list[GridState]]:
        """Return networks and states in which the losses of these regions follow the flows, as last rehearsed.

        The states also have the injections of that rehearsal.
        """
        networks = self.networks
        states = list(self.states)
        for number, rehearsed in enumerate(self.latest):
            network = networks[states[number].network]
            site_w = rehearsed.site_w
            if self._exact_w and site_w is not None:
                network, site_w = _through_plan(network, site_w, self._exact_w[number], self._market_w[number])
            networks.append(_with_loss_rows(network, [rehearsed], regions, 0))
            states[number] = GridState(len(networks) - 1, rehearsed.loss_w, site_w, rehearsed.link_w)
        return networks, states

    def with_tangents(self, regions: Sequence[str]) -> tuple[list[PrivateRows], list[GridState]]:
        """Return a network and a state for each interval, in which losses lie above the tangents of all rehearsals."""
        known = self.networks
        networks = []
        states = []
        for number, state in enumerate(self.states):
            networks.append(_with_loss_rows(known[state.network], self._with_losses[number], regions, -NO_LIMIT_W))
            states.append(GridState(number, state.loss_w))
        return networks, states

    def loss_flows_w(self) -> dict[tuple[str, str], list[int]]:
        """Return the flows behind the region's marginal losses in each interval, by loss row and line."""
        flows_w: dict[tuple[str, str], list[int]] = {}
        for number, rehearsed in enumerate(self.latest):
            losses = rehearsed.losses
            assert losses is not None
            rows = rehearsed.own_loss_rows
            lines = (*rehearsed.grid.network.branch_ids, *rehearsed.public.interconnection.tie_ids)
            for end in np.flatnonzero(losses.slope * np.isin(losses.zone_of_end, rehearsed.own_zones)):
                key = rows[losses.zone_of_end[end]], lines[losses.ends.line[end]]
                flows_w.setdefault(key, [0] * len(self.latest))[number] += losses.around_w.item(end)
        return flows_w

    def _network(self, key: object, of_feeders: _RowParts) -> PrivateRows:
        first = self._first[key]
        grid = first.grid
        public = first.public
        at_sites = {row: (values_at_sites(grid.network, slopes), w) for row, (slopes, w) in of_feeders.items()}
        limits = self._limits[key] | at_sites
        shared = public.interconnection
        count = public.component_count
        balances = values_at_sites(grid.network, (first.island_of_bus == np.arange(count)[:, None]).astype(np.float64))
        factors = np.vstack([balances, *(factors for factors, _ in limits.values())])
        return PrivateRows(
            site_position(grid),
            count,
            (*[Bounds("balance", 0, 0)] * count, *limits),
            tuple(map(Bounds, shared.link_ids, shared.link_min_w.tolist(), shared.link_max_w.tolist())),
            factors,
            link_factors(grid, factors, len(shared.link_ids)),
            np.array([*[0.0] * count, *(fixed_w for _, fixed_w in limits.values())]),
        )


def _key(number: int, rehearsed: Rehearsed) -> object:
    """Return what the intervals with the same rows have in common."""
    return id(rehearsed.grid), number if rehearsed.has_shares else None


def _through_plan(
    network: PrivateRows, site_w: IntArray, exact_w: Mapping[str, int], market_w: int
) -> tuple[PrivateRows, IntArray]:
    """Return limits that an exact plan fills as its rehearsal does, and the injections of that plan.

    The market places the losses of a zone only roughly, so its flows miss the true ones by some hundred watts. An offer
    that the plan does not need would make up for that, and would set the price.
    """
    planned_w = site_w.copy()
    planned_w[[network.site_position[site] for site in exact_w]] = [*exact_w.values()]
    # A limit needs the corrections of all regions, so a small region must allow as much as a large one.
    allowed_w = _MOST_MISSED_SHARE * market_w
    missed_w = network.site_factors @ (site_w - planned_w)
    if np.abs(missed_w).max(initial=0) > allowed_w:
        return network, site_w
    missed_w[: network.balances] = 0
    # Equal offers may have changed places without moving any limit.
    is_same = np.abs(site_w - planned_w).max(initial=0) <= allowed_w
    return replace(network, fixed_w=network.fixed_w + missed_w), planned_w if is_same else site_w


def _with_loss_rows(
    network: PrivateRows, rehearsals: Sequence[Rehearsed], regions: Sequence[str], min_w: int
) -> PrivateRows:
    """Add a link for what each loss zone withdraws beyond the first of these rehearsals, and their rows for losses:

        min_w <= tangent - losses <= 0

    The constant of a row belongs to the zone's region, which thus gets the surplus of its loss prices.
    """
    rehearsed = rehearsals[0]
    rows = rehearsed.loss_rows
    losses = rehearsed.losses
    assert rows is not None
    assert losses is not None, "all intervals of a day have losses, or none"
    owners = np.array(rehearsed.zone_owners)
    zones = np.flatnonzero(np.isin(owners, regions))
    own_zones = np.flatnonzero(owners[zones] == rehearsed.grid.name)
    factors = network.site_factors
    fixed_w = network.fixed_w
    own_rows = []
    for earlier in rehearsals:
        assert earlier.loss_rows is not None
        assert earlier.losses is not None
        own_rows.append(len(factors) + own_zones)
        factors = np.vstack([factors, earlier.loss_rows.factors[zones]])
        fixed_w = np.append(fixed_w, earlier.loss_rows.fixed_w[zones])
        limit_w = losses.limit_w
        if earlier is not rehearsed:
            # A row weights each line by its price, so it is no exact tangent. It must not exceed the latest losses.
            marginal_w = from_fixed(earlier.losses.slope, FACTOR_BITS) * losses.near_w
            at_latest_w = np.bincount(losses.zone_of_end, marginal_w, len(losses)) - losses.loss_w
            limit_w = np.maximum(earlier.losses.limit_w, to_whole(at_latest_w.astype(np.float64)))
        fixed_w[own_rows[-1]] -= (losses.loss_w + limit_w)[rehearsed.own_zones]
    zone_factors = np.zeros((len(factors), len(zones)))
    zone_factors[:, own_zones] = -factors[:, : len(losses.zone)] @ losses.shares()[:, rehearsed.own_zones]
    zone_factors[np.array(own_rows), own_zones] -= 1
    return replace(
        network,
        rows=(*network.rows, *[Bounds(rows.names[zone], min_w, 0) for zone in zones] * len(rehearsals)),
        links=(*network.links, *(Bounds(rows.names[zone], -NO_LIMIT_W, NO_LIMIT_W) for zone in zones)),
        site_factors=factors,
        link_factors=np.hstack([link_factors(rehearsed.grid, factors, len(network.links)), zone_factors]),
        fixed_w=fixed_w,
    )


def link_factors(grid: RegionGrid, site_factors: FloatArray, link_count: int) -> FloatArray:
    """Return a region's part in the factors of all links, given those of its sites in some rows."""
    factors = np.zeros((len(site_factors), link_count))
    for end in grid.link_ends:
        factors[:, end.link] += end.sign * site_factors[:, end.bus]
    return factors

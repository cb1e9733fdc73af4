"""States to the grid above how much power the outages inside bidding feeders can take from it.

A parent sees one curve for a feeder, and cannot tell which unit makes its power. So it secures the two worst cases at
each head: the largest loss of supply, and the largest loss of demand. Each is a terminal with a fixed flow. Flows after
an outage are linear in the lost power, so any loss between these two is secure too.

    loss of a unit or a store <= its available power
    loss of a part that is cut off <= min(its available power - its firm demand, the ratings of the failing lines)

Plans take these amounts from the grid and its series. With each bid, a feeder then narrows them to what is on offer.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import compress
from math import ceil, floor, inf
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from gridaccord_base.grouping import grouped
from topology.arrays import component_labels
from topology.bidding_feeders import KEY, LEAVE_OUT, BiddingFeeder
from topology.contingencies import outages_by_name, selected_outages
from topology.dc import DcNetwork
from topology.errors import GridError
from topology.grid import (
    ELECTRICITY,
    Branch,
    Case,
    Grid,
    LostPart,
    NamedOutage,
    StatedLoss,
    real_bus,
    stated_terminals,
)
from topology.pickup import LossesAtHeads, PowerRange
from topology.terminals import switching_states
from topology.varying import STATED_LOSS, Values, is_off, varied_grid

_Path = tuple[BiddingFeeder, ...]
"""A feeder or a street, and the feeders above it."""


class _Outage(NamedTuple):
    """An outage in a `feeder`, behind a `head`. `lines` are the failing ones that lead into the part `cut_off`."""

    names: tuple[str, ...]
    feeder: str
    head: str
    units: tuple[str, ...]
    cut_off: frozenset[str]
    lines: tuple[Branch, ...]
    moves_flows: bool
    """False if only tie-lines to the head fail, so that the remaining lines behind it keep their flows."""


class FeederOutages:
    """The selected outages that take power from bidding feeders, in any state of their switches."""

    def __init__(
        self,
        case: Case,
        region_of_bus: Mapping[str, str],
        feeders: Sequence[BiddingFeeder],
        actual: Iterable[Values] = (),
        firm_share: float = 0.0,
    ) -> None:
        """`firm_share` is the part of the demand that no price stops. Raises GridError."""
        paths: dict[str, _Path] = {}
        for feeder in reversed(feeders):
            paths[feeder.name] = (feeder, *paths.get(feeder.parent, ()))
        path_of = {bus: paths[region] for bus, region in region_of_bus.items() if region in paths}
        grid = case.grid
        self._firm_share = firm_share
        states = ({}, *switching_states(case, actual)) if feeders and grid.security else ()
        found = (outage for state in states for outage in _outages(varied_grid(grid, state), path_of))
        self._outages = [*dict.fromkeys(found)]
        self._sources = [*_sources(grid, path_of)] if self._outages else []
        for source in (source for source in self._sources if source.highest_mw - source.lowest_mw == inf):
            problem = f"its parent must know how much power the outage of {source.id} can take"
            remedy = "give it `injects_mw` and `withdraws_mw` in `connections`"
            raise GridError(grid.name, f"{KEY}: region {path_of[source.bus][0].name}", problem, remedy)
        at_bus = grouped((source.bus, place) for place, source in enumerate(self._sources))
        named = grouped((source.id, place) for place, source in enumerate(self._sources) if source.kind != "load")
        in_part = [{place for bus in outage.cut_off for place in at_bus.get(bus, ())} for outage in self._outages]
        failing = [{place for unit in outage.units for place in named.get(unit, ())} for outage in self._outages]
        # Without firm demand, as in a consortium, the grid does not tell how much a feeder may withdraw.
        self._ample_heads = _ample_heads(case, self._sources, path_of) if firm_share and self._outages else set()
        self._in_part = _membership(in_part, len(self._sources))
        self._failing = _membership([*map(set.difference, failing, in_part)], len(self._sources))

    def stated(self, case: Case) -> Case:
        """Return the case with two `stated_losses` at each head behind which such an outage lies."""
        if not self._outages:
            return case
        names = grouped((outage.head, name) for outage in self._outages for name in outage.names)
        exposed = [outage for outage in self._outages if outage.head not in self._ample_heads]
        units = grouped((outage.head, unit) for outage in exposed for unit in outage.units)
        lines = grouped((outage.head, name) for outage in exposed if outage.moves_flows for name in outage.names)
        lost_mw = self._lost_mw({}, {}, {})
        losses = (
            StatedLoss(
                terminal,
                head,
                lost_mw[terminal],
                *(tuple(dict.fromkeys(ids.get(head, ()))) for ids in (names, units, lines)),
            )
            for head in names
            for terminal in _terminal_ids(head)
        )
        name_of = {device.id: device.resource for device in case.grid.devices} | dict(case.grid.resource_names)
        parts = dict.fromkeys(
            LostPart(
                outage.feeder,
                tuple(name_of[unit] for unit in outage.units if unit in name_of),
                tuple(sorted(outage.cut_off)),
                tuple(line.id for line in outage.lines),
            )
            for outage in self._outages
        )
        return replace(case, grid=replace(case.grid, stated_losses=tuple(losses), lost_parts=tuple(parts)))

    def series(self, intervals: Iterable[tuple[Mapping[str, float], Mapping[str, float], Values]]) -> list[Values]:
        """Return the stated losses that vary, given the demand, the available power and the other series."""
        usual_mw = self._lost_mw({}, {}, {})
        rows = [self._lost_mw(*interval) if usual_mw else {} for interval in intervals]
        varying = [terminal for terminal, lost_mw in usual_mw.items() if any(row[terminal] != lost_mw for row in rows)]
        return [{(STATED_LOSS, terminal): row[terminal] for terminal in varying} for row in rows]

    def _lost_mw(
        self, demand_mw: Mapping[str, float], available_mw: Mapping[str, float], values: Values
    ) -> dict[str, float]:
        """Return the flow of each terminal."""
        ranges_mw = np.zeros((len(self._sources), 2))
        for place, (kind, name, _, lowest_mw, highest_mw, gain) in enumerate(self._sources):
            if kind == "load":
                withdrawn_mw = demand_mw.get(name, highest_mw) + lowest_mw
                ranges_mw[place] = -max(withdrawn_mw, 0), -withdrawn_mw * (self._firm_share if withdrawn_mw > 0 else 1)
            elif kind == "device":
                ranges_mw[place] = lowest_mw, highest_mw
            elif not is_off(name, values):
                ranges_mw[place] = sorted((gain * min(lowest_mw, 0), gain * max(available_mw.get(name, highest_mw), 0)))
        ratings_mw = np.array([[sum(_rating_mw(line, values) for line in one.lines)] for one in self._outages])
        ratings_mw = ratings_mw.reshape(-1, 1)
        losses_mw = (self._in_part @ ranges_mw).clip(-ratings_mw, ratings_mw) + self._failing @ ranges_mw
        lost_mw: dict[str, float] = {}
        for outage, (least_mw, most_mw) in zip(self._outages, losses_mw.tolist(), strict=True):
            supply, demand = _terminal_ids(outage.head)
            lost_mw[supply] = max(lost_mw.get(supply, 0.0), most_mw)
            lost_mw[demand] = min(lost_mw.get(demand, 0.0), least_mw)
        return lost_mw


def offered_loss_w(network: DcNetwork, offers: Iterable[tuple[str, int, int, int]]) -> PowerRange:
    """Return the least and the most that an outage can take from a feeder or its streets, given the feeder's offers.

    Each offer has its resource, the position of its site, its fixed power, and the width of all its steps.
    """
    losses_w: list[float] = [*network.stated_range_w]
    at_bus: dict[str, list[tuple[str, float, float]]] = {}
    of_resource: dict[str, list[tuple[str, float, float]]] = {}
    outlets = _outlets(network) if network.lost_parts else []
    for name, site, fixed_w, width_w in offers if outlets else ():
        for bus, gain in outlets[site]:
            # The market can curtail a fixed injection at any time, but sheds demand only as a last resort.
            least_w, most_w = sorted((gain * min(fixed_w, 0), gain * (fixed_w + width_w)))
            at_bus.setdefault(bus, []).append((name, least_w, most_w))
            of_resource.setdefault(name, []).append((bus, least_w, most_w))
    rating_w = dict(zip(network.branch_ids, np.maximum(network.flow_max_w, -network.flow_min_w).tolist(), strict=True))
    for _, resources, buses, lines in network.lost_parts:
        behind = [entry for bus in buses for entry in at_bus.get(bus, ())]
        failing = [entry for name in resources for entry in of_resource.get(name, ()) if entry[0] not in buses]
        carried_w = sum(rating_w.get(line, 0) for line in lines)
        for end in (0, 1):
            behind_w = min(max(sum(range_w[end] for _, *range_w in behind), -carried_w), carried_w)
            losses_w.append(behind_w + sum(range_w[end] for _, *range_w in failing))
    return floor(min(losses_w)), ceil(max(losses_w))


def _outlets(network: DcNetwork) -> list[list[tuple[str, float]]]:
    """Return the real electric buses at which each site injects, each with the power for 1 W of an offer."""
    bus_of = {terminal.id: terminal.bus for terminal in network.terminals}
    buses = [real_bus(bus_of.get(bus, bus)) for bus in network.bus_ids]
    gains = [[(bus, 1.0)] for bus in range(network.bus_count)]
    gains += ([*enumerate(column)] for column in network.conversions.matrix(network.bus_count).T.tolist())
    return [[(buses[at], gain) for at, gain in own if gain and network.carriers[at] == ELECTRICITY] for own in gains]


def losses_at_heads(stated: Iterable[tuple[str, PowerRange | None]]) -> LossesAtHeads:
    """Return the widest loss at each head, given those of its feeders. If one states none, the grid's losses hold."""
    return {
        head: (min(0, *(own[0] for own in known)), max(0, *(own[1] for own in known)))
        for head, losses in grouped(stated).items()
        if len(known := [*filter(None, losses)]) == len(losses)
    }


class _Source(NamedTuple):
    """Something that injects `gain` times its power at a bus. A load has its shunt as `lowest_mw`."""

    kind: str
    id: str
    bus: str
    lowest_mw: float
    highest_mw: float
    gain: float = 1.0


def _sources(grid: Grid, path_of: Mapping[str, _Path]) -> Iterator[_Source]:
    inside = {bus.id: bus for bus in grid.buses if bus.id in path_of and bus.carrier == ELECTRICITY}
    yield from (_Source("load", bus.id, bus.id, bus.shunt_mw, bus.demand_mw) for bus in inside.values())
    yield from (_Source("device", *device[:4]) for device in grid.devices if device.bus in inside)
    ends = {converter.id: ((converter.from_bus, -1.0), *converter.outputs) for converter in grid.converters}
    for unit in grid.resources:
        for bus, gain in ends.get(unit.bus, ((unit.bus, 1.0),)):
            if unit.in_service and bus in inside and not unit.sheds_load:
                yield _Source("unit", unit.id, bus, unit.min_mw, unit.max_mw, gain)


def _ample_heads(case: Case, sources: Sequence[_Source], path_of: Mapping[str, _Path]) -> set[str]:
    """Return the heads behind which each line can carry all supply or all demand. A series may exceed either."""
    grid = case.grid
    varying = {name for _, name in case.table.columns}
    reach_mw = {feeder.head: np.zeros(2) for path in path_of.values() for feeder in path}
    for source in sources:
        ends_mw = np.array([source.lowest_mw, source.highest_mw]) * source.gain
        ends_mw = np.array([0, -ends_mw.sum()]) if source.kind == "load" else ends_mw
        for feeder in path_of[source.bus]:
            reach_mw[feeder.head] += inf if source.id in varying else (max(ends_mw.max(), 0), max(-ends_mw.min(), 0))
    ample = {*reach_mw}
    for line in grid.branches:
        limits_mw = (grid.emergency_limit_mw(ratings) for ratings in (line.ratings, line.reverse or line.ratings))
        limit_mw = 0 if line.id in varying else min(inf if one is None else one for one in limits_mw)
        path = max(path_of.get(line.from_bus, ()), path_of.get(line.to_bus, ()), key=len)
        ample -= {feeder.head for feeder in path if limit_mw < reach_mw[feeder.head].max()}
    return ample


def _outages(grid: Grid, path_of: Mapping[str, _Path]) -> Iterator[_Outage]:
    """Yield the outages in feeders that a region would secure (see `with_splitting_outages`). Raises GridError."""
    selected = selected_outages(grid)
    named = outages_by_name(grid)
    bus_of = {unit.id: unit.bus for unit in grid.resources} | {device.id: device.bus for device in grid.devices}
    plants = {bus_of.get(unit, "") for outage in selected for unit in outage.units if "units" in grid.security}
    with_plants = {path_of[bus][-1] for bus in plants if bus in path_of}
    lines = {line.id: line for line in grid.branches if line.in_service}
    # A tie-line belongs to the child.
    owner = {one.id: max(path_of.get(one.from_bus, ()), path_of.get(one.to_bus, ()), key=len) for one in lines.values()}
    lines_below = grouped((path[-1], lines[line]) for line, path in owner.items() if path)
    for outage in selected:
        failing = [lines[branch] for branch in outage.branches if branch in lines]
        places = [owner[line.id] for line in failing]
        places += (path_of.get(bus_of.get(unit, ""), ()) for unit in outage.units)
        if not (path := max(places, key=len, default=())):
            continue
        if outage.links or {*places} != {path}:
            problem = f"outage {outage.id} lies partly outside it"
            raise GridError(grid.name, f"{KEY}: region {path[0].name}", problem, LEAVE_OUT)
        # In the network, a branch that fails alone gives the outage its name.
        names = (outage.id,) if outage.units or outage.branches[1:] else (outage.id, *outage.branches)
        is_named = bool(outage.units) or names[-1] in named
        if is_named or path[-1] in with_plants:
            cut_off = _cut_off(lines_below[path[-1]], outage, path[-1].head) if failing else frozenset()
            if outage.units or (cut_off and (is_named or cut_off & plants)):
                into = tuple(line for line in failing if (line.from_bus in cut_off) != (line.to_bus in cut_off))
                at_head = sum(path[0].head in (line.from_bus, line.to_bus) for line in into)
                moves_flows = bool(outage.units) or at_head < len(failing)
                yield from (
                    _Outage(names, path[0].name, one.head, outage.units, cut_off, into, moves_flows) for one in path
                )


def _cut_off(lines: Sequence[Branch], outage: NamedOutage, head: str) -> frozenset[str]:
    """Return the buses of a feeder and its streets that lose their connection to its head."""
    names = [head, *(bus for line in lines for bus in (line.from_bus, line.to_bus))]
    buses, ends = np.unique(names, return_inverse=True)
    pairs = ends[1:].reshape(-1, 2)
    before = component_labels(pairs[:, 0], pairs[:, 1], len(buses))
    pairs = pairs[[line.id not in outage.branches for line in lines]]
    after = component_labels(pairs[:, 0], pairs[:, 1], len(buses))
    return frozenset(compress(buses.tolist(), (before == before[ends[0]]) & (after != after[ends[0]])))


def _terminal_ids(head: str) -> list[str]:
    return [terminal.id for terminal in stated_terminals(head)]


def _rating_mw(line: Branch, values: Values) -> float:
    """Return the most that a line may carry in either direction."""
    forward_mw = values.get(("rating", line.id), line.ratings.normal_mw)
    back_mw = values.get(("reverse_rating", line.id), line.reverse.normal_mw if line.reverse else forward_mw)
    return inf if forward_mw is None or back_mw is None else max(forward_mw, back_mw)


def _membership(members: Sequence[set[int]], width: int) -> sp.csr_matrix:
    columns = [place for row in members for place in sorted(row)]
    starts = np.cumsum([0, *map(len, members)])
    return sp.csr_matrix((np.ones(len(columns)), columns, starts), (len(members), width))

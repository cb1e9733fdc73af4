"""The changes of the grid that the regions' operators announce on their chains in a run."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import compress, groupby

from coordinator.interval.statements.grids import BranchChange, GridChange, Limits, ReactiveChange
from coordinator.interval.validator.changed_grid import lines_of
from gridaccord.planning.market_model import ScenarioMarket
from gridaccord.planning.schedules.outages import with_outages
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.faults import OUTAGES, Fault, FaultKind
from gridaccord.scenario.horizon import switches_between_regions
from topology.ac.feeder_switching import branches_of, buses_behind_heads
from topology.ac.feeders import market_network, with_reactive_of
from topology.bidding_feeders import BiddingFeeder, feeder_parts
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network
from topology.errors import GridError
from topology.grid import Branch, ControllableLink, Grid
from topology.series import Key
from topology.varying import QUANTITIES, SET_POINT, Values, of_network, varied_grid

_ONLY_IN_MEMORY = "use `couple` or `sweep`, or add `ignore_series: [branch_in_service]` to the scenario"


def with_faults(market: ScenarioMarket, faults: Sequence[Fault]) -> ScenarioMarket:
    """Return the market whose plans learn of each line that a fault takes out of service, once that has happened.

    With two stages, the intervals of real time also lack these lines, as if `actual.csv` said so.
    """
    lost = [(fault, _lost_lines(market, fault)) for fault in faults if fault.kind in OUTAGES]
    if not (lost and (market.planning.is_committed or market.ahead)):
        return market
    outages = dict(market.forced_outages)
    for number in range(len(market.intervals)):
        if out := {key: 0.0 for fault, keys in lost if fault.lasts(number) for key in keys}:
            outages[number] = {**outages.get(number, {}), **out}
    if market.ahead is None:
        return replace(market, forced_outages=outages)
    # All intervals must have the same series.
    working = {key: 1.0 for _, keys in lost for key in keys}
    intervals = (
        with_outages(replace(timed, changes={**working, **timed.changes}), outages.get(number, {}))
        for number, timed in enumerate(market.intervals)
    )
    return replace(market, intervals=tuple(intervals), forced_outages=outages)


def _lost_lines(market: ScenarioMarket, fault: Fault) -> list[Key]:
    """Return the series of the branches and links that an outage opens. An island keeps its bidding feeders."""
    grid = market.case.grid
    feeders = {feeder.name for feeder in market.bidding_feeders}
    lines: dict[Key, Branch | ControllableLink] = {("branch_in_service", line.id): line for line in grid.branches}
    lines |= {("link_in_service", line.id): line for line in grid.links}

    def is_lost(line: Branch | ControllableLink) -> bool:
        ends = {market.region_of_site[line.from_bus], market.region_of_site[line.to_bus]}
        is_tie = len(ends - feeders) == 2
        return fault.region in ends and (is_tie if fault.line is None else line.id == fault.line)

    return [key for key, line in lines.items() if line.in_service and is_lost(line)]


def grid_changes(
    grid: Grid,
    region_of_site: Mapping[str, str],
    intervals: Sequence[MarketInterval],
    faults: Sequence[Fault],
    feeders: Sequence[BiddingFeeder] = (),
) -> tuple[tuple[str, GridChange], ...]:
    """Return the changes, each with its region. Outages between a hub's regions are not among them. Raises GridError.

    The tie-lines of bidding `feeders` belong to these.
    """
    parents = {feeder.name: feeder.parent for feeder in feeders}
    upper_sites = {site: region for site, region in region_of_site.items() if region not in parents}
    between = switches_between_regions(grid, upper_sites)
    outages = [fault for fault in faults if fault.kind is FaultKind.LINE_OUTAGE]

    def values_in(numbered: tuple[int, MarketInterval]) -> dict[tuple[str, str], float]:
        number, interval = numbered
        out = {fault.line for fault in outages if fault.lasts(number)}
        values = of_network(interval.changes)
        values |= {("branch_in_service", one.id): 0.0 for one in grid.branches if one.id in out}
        values |= {("link_in_service", one.id): 0.0 for one in grid.links if one.id in out}
        return {key: value for key, value in values.items() if key not in between and not _is_of_feeder(key)}

    first, found = None, list[tuple[str, GridChange]]()
    for values, group in groupby(enumerate(intervals), values_in):
        if not values:
            continue
        same, first = [interval for _, interval in group], first or build_dc_network(grid)
        varied = varied_grid(grid, values)
        network = build_dc_network(varied)
        if feeders:
            # This refuses a switch that joins a feeder to a second bus.
            feeder_parts(network, [region_of_site[bus] for bus in network.bus_ids], feeders)
        branches, links = (
            [*_branch_changes(first, network, region_of_site, parents)],
            [*_link_changes(first, network, region_of_site)],
        )
        if grid.voltage is not None:
            branches = _with_ac_models(branches, grid, varied)
        for region in dict.fromkeys(region for region, _ in (*branches, *links)):
            change = GridChange(
                same[0].time,
                same[0].start_s,
                same[-1].end_s,
                branches=tuple(one for owner, one in branches if owner == region),
                links=tuple(one for owner, one in links if owner == region),
            )
            found.append((region, change))
    return tuple(found)


def feeder_changes(
    grid: Grid, region_of_site: Mapping[str, str], intervals: Sequence[MarketInterval]
) -> Iterator[tuple[str, GridChange]]:
    """Yield the changes with which feeders follow their reactive series, each with its region. Raises GridError."""

    def values_in(interval: MarketInterval) -> Values:
        return {key: value for key, value in interval.changes.items() if _is_of_feeder(key)}

    first = None
    for values, group in groupby(intervals, values_in):
        if not values:
            continue
        same = list(group)
        first = first or market_network(grid)
        reactive = defaultdict[str, list[ReactiveChange]](list)
        heads = defaultdict[str, dict[str, int]](dict)
        for old, new in zip(first.feeders, with_reactive_of(first, varied_grid(grid, values)).feeders, strict=True):
            for inverter in (inverter for inverter in new.inverters if inverter not in old.inverters):
                problem = f"chains keep the set point of {inverter.id}, which is no head, but a series changes it"
                remedy = f"use `couple` or `sweep`, or add `ignore_series: [{SET_POINT}]` to the scenario"
                raise GridError(grid.name, "voltage", problem, remedy)
            region = region_of_site[new.bus_ids[1]]
            entries = map(ReactiveChange, new.bus_ids, new.fixed_var.tolist(), new.var_per_w.tolist())
            differs = (new.fixed_var != old.fixed_var) | (new.var_per_w != old.var_per_w)
            reactive[region] += compress(entries, [False, *differs[1:]])
            if new.held_pu != old.held_pu:
                heads[region][new.bus_ids[0]] = new.held_pu
        span = GridChange(f"feeders at {same[0].time}", same[0].start_s, same[-1].end_s)
        for region, buses in reactive.items():
            if buses or heads[region]:
                yield region, replace(span, reactive=tuple(buses), heads=tuple(heads[region].items()))


def _is_of_feeder(key: Key) -> bool:
    return QUANTITIES[key[0]].owner == "feeder"


def _branch_changes(
    first: DcNetwork, network: DcNetwork, region_of: Mapping[str, str], parents: Mapping[str, str]
) -> Iterator[tuple[str, BranchChange]]:
    before, after = lines_of(first), lines_of(network)
    for name, line in (before | after).items():
        old = before.get(name)
        ends = dict.fromkeys(region_of[bus] for bus in (line.model.from_bus, line.model.to_bus))
        regions = [region for region in ends if parents.get(region) in ends] or ends
        limits = None if old and old.limits == line.limits else line.limits
        model = None if len(regions) > 1 or (old and old.model == line.model) else line.model
        change = BranchChange(name, None, limits, model) if name in after else BranchChange(name, in_service=False)
        if change != BranchChange(name):
            yield from ((region, change) for region in regions)


def _with_ac_models(
    branches: Sequence[tuple[str, BranchChange]], grid: Grid, varied: Grid
) -> list[tuple[str, BranchChange]]:
    """Return the changes with the AC models of the branches in feeders. Raises GridError."""
    first = market_network(grid)
    behind = buses_behind_heads(first.feeders)
    inside = {one.id for one in grid.branches if {one.from_bus, one.to_bus} & behind}
    if inside.isdisjoint(change.id for _, change in branches):
        return [*branches]
    network = market_network(varied)
    _check_same_buses(first, network)
    lines = lines_of(network)
    known = branches_of(first.feeders) | branches_of(network.feeders)

    def in_feeder(change: BranchChange) -> BranchChange:
        if change.in_service is False:
            return replace(change, in_feeder=True)
        if change.id not in known:
            problem = f"branch {change.id} closes in a part of a feeder that hangs on no head"
            raise GridError(grid.name, "voltage", problem, _ONLY_IN_MEMORY)
        ac = known[change.id]
        limits = lines[change.id].limits
        return replace(change, limits=limits, in_feeder=True, admittances=ac.admittances, rating_va=ac.rating_va)

    return [(region, in_feeder(change) if change.id in inside else change) for region, change in branches]


def _check_same_buses(first: DcNetwork, network: DcNetwork) -> None:
    """Raise GridError unless switching only moves buses between feeders, or cuts them off."""
    behind = buses_behind_heads(first.feeders)
    later = [one for one in network.feeders if behind.intersection(one.bus_ids)]
    heads = {one.bus_ids[0] for one in first.feeders}
    part_of = dict(zip(network.bus_ids, network.components.tolist(), strict=True))
    supplied = {part_of[head] for head in heads}
    moved = {bus for bus in behind if part_of[bus] in supplied} ^ buses_behind_heads(later)
    taps = {tap.branch for one in later for tap in one.taps} - {tap.branch for one in first.feeders for tap in one.taps}
    if moved or taps:
        what = f"bus {min(moved)}" if moved else f"the tap changer of {min(taps)}"
        problem = f"switching moves {what} into or out of the feeders, which chains cannot follow"
        raise GridError(first.name, "voltage", problem, _ONLY_IN_MEMORY)


def _link_changes(
    first: DcNetwork, network: DcNetwork, region_of: Mapping[str, str]
) -> Iterator[tuple[str, tuple[str, Limits]]]:
    for link, name in enumerate(network.link_ids):
        before, after = ((int(one.link_min_w[link]), int(one.link_max_w[link])) for one in (first, network))
        if before != after:
            ends = (network.bus_ids[end[link]] for end in (network.link_from, network.link_to))
            regions = dict.fromkeys(region_of[bus] for bus in ends)
            yield from ((region, (name, Limits(*after, *after))) for region in regions)

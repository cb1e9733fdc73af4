"""Fits the intervals of a case to devices and to chains.

Devices need intervals of one length. Chains fix converters and the set of tie-lines at their start.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import groupby
from math import gcd, isclose

from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.scenario.faults import Fault, FaultKind
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Case, ControllableLink, Grid
from topology.series import DISCOUNT, STORE_HOURS, WEIGHT, Key, Series
from topology.varying import QUANTITIES, of_network, varied_grid

_MOST_PARTS = 1440


def without_series(case: Case, ignored: Collection[str]) -> Case:
    """Return a case without the series of these quantities. Raises ConfigurationError for an unknown quantity."""
    for name in ignored:
        if name not in QUANTITIES:
            raise ConfigurationError(f"ignore_series: there is no series {name}{suggestion(name, QUANTITIES)}")
    kept = {key: values for key, values in case.table.columns.items() if key[0] not in ignored}
    if WEIGHT[0] in ignored:  # Each interval then counts for its real length, also in a store.
        kept.pop(STORE_HOURS, None)
        kept.pop(DISCOUNT, None)
    return replace(case, series=Series(case.table.times, kept)) if ignored else case


def of_one_length(intervals: Sequence[MarketInterval], source: str) -> Iterator[MarketInterval]:
    """Divide longer intervals into parts with the same values. Raises ConfigurationError if there would be too many."""
    length_s = gcd(*(one.duration_s for one in intervals))
    for one in intervals:
        parts = one.duration_s // length_s
        if parts == 1:
            yield one
            continue
        if parts > _MOST_PARTS:
            problem = f"its intervals would have to be divided into parts of {length_s} s to get the same length"
            raise ConfigurationError(f"{source}: {problem}; round the times")
        part = replace(one, duration_s=length_s, weight_h=None if one.weight_h is None else one.weight_h / parts)
        yield from (_moved(part, number * length_s) for number in range(parts))


def gaps(intervals: Sequence[MarketInterval]) -> list[int]:
    """Return the number of each interval that follows a gap."""
    return [number for number in range(1, len(intervals)) if intervals[number - 1].end_s != intervals[number].start_s]


def without_gaps(intervals: Sequence[MarketInterval]) -> tuple[MarketInterval, ...]:
    """Move intervals of one length together, such as those of several typical days."""
    first_s = intervals[0].start_s
    return tuple(_moved(one, first_s + number * one.duration_s - one.start_s) for number, one in enumerate(intervals))


def _moved(interval: MarketInterval, later_s: int) -> MarketInterval:
    if not later_s:
        return interval
    time = datetime.fromisoformat(interval.time) + timedelta(seconds=later_s)
    return replace(interval, time=time.isoformat(), start_s=interval.start_s + later_s)


def check_gapless(intervals: Sequence[MarketInterval], source: str) -> None:
    """Raise ConfigurationError if there is a gap between two intervals."""
    for count in gaps(intervals):
        problem = f"chains and households need intervals without gaps, but there is one before {intervals[count].time}"
        raise ConfigurationError(f"{source}: {problem}; fill it, set `intervals: {count}`, or use `couple`")


def check_devices(case: Case, source: str) -> None:
    """Raise ConfigurationError if a converter can reverse."""
    reversing = {name for name, values in case.table.of_element("must_take").items() if (values < 0).any()}
    for unit in case.grid.resources:
        if unit.in_service and unit.bus not in case.grid.bus_position and (unit.min_mw < 0 or unit.id in reversing):
            problem = f"converter {unit.id} can run backwards, which chains do not support"
            raise ConfigurationError(f"{source}: {problem}; declare a converter for each direction")


def switches_between_regions(grid: Grid, region_of_site: Mapping[str, str]) -> dict[Key, Branch | ControllableLink]:
    """Return the tie-lines and the links between regions, by the series that takes them out of service.

    The lines of a bidding feeder are all its own. To leave them out, give only the sites of the upper market.
    """
    branches = (one for one in grid.branches if one.from_bus in region_of_site and one.to_bus in region_of_site)
    lines: dict[Key, Branch | ControllableLink] = {("branch_in_service", one.id): one for one in branches}
    lines |= {("link_in_service", one.id): one for one in grid.links}
    return {key: one for key, one in lines.items() if region_of_site[one.from_bus] != region_of_site[one.to_bus]}


def announced_outages(
    grid: Grid, region_of_site: Mapping[str, str], intervals: Sequence[MarketInterval], source: str
) -> tuple[Fault, ...]:
    """Return the outages between regions that regions have to announce, so that the chains follow the series.

    Raises ConfigurationError, which names the series, for weights, and for changes that chains cannot follow.
    """
    elsewhere, found = "use `couple` or `sweep`", []
    if not all(isclose(one.hours * SECONDS_PER_HOUR, one.duration_s) for one in intervals):
        raise _refusal(source, WEIGHT, "chains settle each interval for its real length", elsewhere)
    lines = switches_between_regions(grid, region_of_site)
    for key in of_network(intervals[0].changes):
        values, line = [one.changes[key] for one in intervals], lines.get(key)
        reason = _why_constant(grid, key, values, lines)
        if (reason or line) and all(varied_grid(grid, {key: value}) == grid for value in set(values)):
            continue
        if reason:
            raise _refusal(source, key, reason, elsewhere)
        if line is None:
            continue
        if not values[0]:
            raise _refusal(source, key, "an outage in the first interval cannot be announced ahead", elsewhere)
        for works, numbers in groupby(range(len(values)), key=values.__getitem__):
            if not works:
                out, region = list(numbers), region_of_site[line.from_bus]
                found.append(
                    Fault(kind=FaultKind.LINE_OUTAGE, interval=out[0], intervals=len(out), region=region, line=line.id)
                )
    return tuple(found)


def check_feeder_ties(
    network: DcNetwork, between: Container[Key], intervals: Sequence[MarketInterval], source: str
) -> None:
    """Raise ConfigurationError if a series would change a feeder's tie-line. The switches `between` regions may."""
    ties = {name for feeder in network.feeders for name in feeder.branch_ids if ("branch_in_service", name) in between}
    reason = "chains keep the tie-line of a feeder while `voltage` is set, unless the feeder bids in its parent"
    for quantity, name in of_network(intervals[0].changes) if ties else ():
        if QUANTITIES[quantity].owner == "branch" and name in ties and (quantity, name) not in between:
            raise _refusal(source, (quantity, name), reason, "use `couple` or `sweep`")


def _why_constant(
    grid: Grid, key: Key, values: Sequence[float], between: Mapping[Key, Branch | ControllableLink]
) -> str:
    """Return why chains cannot follow a series of the network, or an empty string if they can."""
    quantity, name = key
    if QUANTITIES[quantity].owner == "converter":
        return "chains keep the efficiencies of converters"
    if key in between and not between[key].in_service:
        return "chains cannot add a line between regions"
    if quantity in ("reactance", "shift") and ("branch_in_service", name) in between:
        return "chains keep the impedance and the phase shift of a tie-line"
    if quantity in ("link_min", "link_max"):
        changed = (varied_grid(grid, {key: value}).links for value in (min(values), max(values)))
        pairs = (pair for links in changed for pair in zip(grid.links, links, strict=True))
        if any(old.to_bus in grid.link_ends and new.max_mw > old.max_mw for old, new in pairs):
            return "a link with losses cannot exceed its constant limit on chains"
    return ""


def _refusal(source: str, key: Key, reason: str, remedy: str) -> ConfigurationError:
    name = f"`{key[0]}`" if key == WEIGHT else f"`{key[0]}` of {key[1]}"
    option = f"add `ignore_series: [{key[0]}]` to the scenario"
    return ConfigurationError(f"{source}: the series {name} cannot be used, because {reason}; {remedy}, or {option}")


def networks_of(
    grid: Grid, intervals: Sequence[MarketInterval], build: Callable[[Grid], DcNetwork] = build_dc_network
) -> Iterator[DcNetwork]:
    """Yield the network of each interval. It is the same object until a series changes it. Raises GridError."""
    for values, same in groupby(intervals, lambda one: of_network(one.changes)):
        network = build(varied_grid(grid, values))
        yield from (network for _ in same)

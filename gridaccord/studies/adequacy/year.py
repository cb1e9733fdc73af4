"""The demand, the supply and the grid of a weather year, as arrays that all its samples share."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

import numpy as np

from gridaccord.planning.market import ScenarioMarket
from gridaccord.scenario.cases import SECONDS_PER_HOUR, Row
from gridaccord.scenario.horizon import switches_between_regions
from gridaccord.studies.adequacy.draws import Failures
from gridaccord.studies.adequacy.stores import Stores
from topology.arrays import BoolArray, FloatArray
from topology.composites import BACK
from topology.grid import LINK_LOSSES, Branch, Grid
from topology.series import Key
from topology.units import W_PER_MW
from topology.varying import QUANTITIES

LINE_SWITCH = "branch_in_service"
LINK_SWITCH = "link_in_service"


class _FailingUnit(NamedTuple):
    failures: Failures
    site: int
    available_w: FloatArray


class Year:
    """A weather year. Powers are whole watts, with a row for each bus or site and a column for each interval.

    Lines and links are known by their switch: the key of the series that would take them out of service.
    """

    def __init__(self, name: str, market: ScenarioMarket, numbers: range) -> None:
        """`numbers` are the year's intervals in the market."""
        intervals = market.intervals[numbers.start : numbers.stop]
        grid = market.case.grid
        self.name = name
        self.grid = grid
        self.regions = tuple(sorted(market.regions))
        self.region_of_bus = np.array([self.regions.index(market.region_of_site[bus.id]) for bus in grid.buses])
        self.ties = frozenset(switches_between_regions(grid, market.region_of_site))
        self.tie_efficiency = _lowest_efficiency(grid, self.ties)
        """The lowest efficiency of a link between regions."""
        self.weights_h = np.array([interval.energy_hours for interval in intervals])
        clock = (datetime.fromisoformat(interval.time or "1970-01-01").replace(tzinfo=None) for interval in intervals)
        self.times = np.array([*clock], dtype="datetime64[s]")
        """The start of each interval, on the clock of the case."""
        interval_h = intervals[0].duration_s / SECONDS_PER_HOUR
        self.stores = Stores(market.parameters.stores, grid.bus_position, numbers, interval_h)
        series = Row.columns([interval.changes for interval in intervals])
        self.network_series = {key: values for key, values in series.items() if QUANTITIES[key[0]].changes_network}
        self._starts_h = (
            np.array([interval.start_s - intervals[0].start_s for interval in intervals]) / SECONDS_PER_HOUR
        )
        self._failing_connections = dict(_failing_connections(grid))
        self._failing_units: list[_FailingUnit] = []
        self._supply_w = np.zeros((len(grid.site_position), len(intervals)))
        self.demand_w = np.zeros((len(grid.buses), len(intervals)))
        demand_mw = Row.columns([interval.demand_mw for interval in intervals])
        for position, bus in enumerate(grid.buses):
            self._add_power(position, -_whole_w(demand_mw.get(bus.id, bus.demand_mw) + bus.shunt_mw))
        np.add.at(self._supply_w, self.stores.bus, self.stores.solar_w.T)
        self._add_units(Row.columns([interval.available_mw for interval in intervals]), series)

    @property
    def has_outages(self) -> bool:
        return bool(self._failing_units or self._failing_connections)

    def drawn_supply_w(self, seed: int, sample: int) -> FloatArray:
        """Return the power that is available at each site, after the outages of units."""
        supply_w = self._supply_w.copy()
        for unit in self._failing_units:
            supply_w[unit.site] -= unit.available_w * unit.failures.is_out(seed, sample, self._starts_h)
        return supply_w

    def drawn_outages(self, seed: int, sample: int) -> dict[Key, BoolArray]:
        """Return the lines and links that fail in a sample, each with the intervals in which it is out."""
        return {
            switch: is_out
            for switch, failures in self._failing_connections.items()
            if (is_out := failures.is_out(seed, sample, self._starts_h)).any()
        }

    def _add_units(self, available_mw: dict[str, FloatArray], series: dict[Key, FloatArray]) -> None:
        link_series = (values for (quantity, _), values in series.items() if quantity in ("link_min", "link_max"))
        widest_link_mw = max((np.abs(values).max() for values in link_series), default=0.0)
        for unit in self.grid.resources:
            if not unit.in_service or unit.sheds_load:
                continue
            # The converter that deducts a link's losses must never be the narrower of the two.
            max_mw = max(unit.max_mw, widest_link_mw) if unit.kind == LINK_LOSSES else unit.max_mw
            runs = series.get(("unit_in_service", unit.id), 1.0) * series.get(("committed", unit.id), 1.0)
            power_w = _whole_w(np.minimum(available_mw.get(unit.id, max_mw), max_mw) * runs)
            site = self.grid.site_position[unit.bus]
            self._add_power(site, power_w)
            if unit.outage_rate and unit.repair_h:
                failures = Failures(f"unit {unit.id}", unit.outage_rate, unit.repair_h)
                self._failing_units.append(_FailingUnit(failures, site, np.maximum(power_w, 0)))

    def _add_power(self, site: int, highest_w: FloatArray) -> None:
        """Add the highest injection of a unit or load. If even that is negative, it is demand."""
        self._supply_w[site] += np.maximum(highest_w, 0)
        if site < len(self.demand_w):
            self.demand_w[site] += np.maximum(-highest_w, 0)


def _whole_w(power_mw: FloatArray | float) -> FloatArray:
    return np.asarray(np.rint(power_mw * W_PER_MW))


def _lowest_efficiency(grid: Grid, switches: frozenset[Key]) -> float:
    ends = {link.to_bus for link in grid.links if (LINK_SWITCH, link.id) in switches} & grid.link_ends.keys()
    efficiencies = (converter.outputs[0].efficiency for converter in grid.converters if converter.from_bus in ends)
    return min((efficiency for efficiency in efficiencies if 0 < efficiency < 1), default=1.0)


def _failing_connections(grid: Grid) -> Iterator[tuple[Key, Failures]]:
    """Yield the lines and links that can fail. A group of lines fails as one, like its least reliable member."""
    groups: dict[str, list[Branch]] = {}
    for line in grid.branches:
        groups.setdefault(f"group {line.outage_group}" if line.outage_group else f"line {line.id}", []).append(line)
    for name, lines in groups.items():
        worst = max(lines, key=lambda line: (line.outage_rate or 0, line.repair_h or 0))
        if worst.outage_rate and worst.repair_h:
            yield from (((LINE_SWITCH, line.id), Failures(name, worst.outage_rate, worst.repair_h)) for line in lines)
    for link in grid.links:
        if link.outage_rate and link.repair_h:
            # Both directions of a link with losses fail together.
            name = f"link {link.id.removesuffix(BACK)}"
            yield (LINK_SWITCH, link.id), Failures(name, link.outage_rate, link.repair_h)

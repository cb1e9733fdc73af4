"""Collects the elements that a reader finds in a file, and turns them into a checked case."""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

from topology.composites import lossy_link
from topology.errors import GridError
from topology.grid import Branch, Bus, Case, ControllableLink, Converter, CostRow, Grid, Resource
from topology.validation import counted, validate

BASE_MVA = 100.0
_LEAST_UNLIMITED_MW = 1000.0
_NO_LIMIT_MW = 1e6
"""Tools write this much or more for a unit without a limit."""


class Draft:
    """A case that is being read. Impedances are per unit on `BASE_MVA`, and taps and phase shifts count."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.buses: dict[str, Bus] = {}
        self.branches: list[Branch] = []
        self.units: dict[str, Resource] = {}
        self.costs: list[CostRow] = []
        self.warnings: list[str] = []
        self._links: list[ControllableLink] = []
        self._converters: list[Converter] = []
        self._noted: dict[str, list[str]] = defaultdict(list)

    def note(self, problem: str, element: str) -> None:
        """Add an element to the one warning about this problem."""
        self._noted[problem].append(element)

    def add_bus(self, bus: Bus) -> None:
        if self.buses.setdefault(bus.id, bus) is not bus:
            raise GridError(str(self.path), f"bus {bus.id}", "the id is used twice", "give each bus its own id")

    def add_unit(self, unit: Resource) -> None:
        if self.units.setdefault(unit.id, unit) is not unit:
            raise GridError(str(self.path), f"unit {unit.id}", "the id is used twice", "give each unit its own id")

    def add_demand(self, bus: str, demand_mw: float = 0.0, shunt_mw: float = 0.0) -> None:
        old = self.buses[bus]
        self.buses[bus] = replace(old, demand_mw=old.demand_mw + demand_mw, shunt_mw=old.shunt_mw + shunt_mw)

    def add_link(self, link: ControllableLink, efficiency: float | None = None) -> None:
        """Add a link. With an efficiency, it gets a unit `ID:losses`, which can have a cost."""
        if efficiency is None:
            self._links.append(link)
            return
        for part in lossy_link(link, efficiency, self.buses[link.from_bus], self.buses[link.to_bus]):
            self.buses |= {bus.id: bus for bus in part.inside}
            self.units |= {unit.id: unit for unit in part.units}
            self._links += part.links
            self._converters += part.converters

    def limit_units(self) -> None:
        """Give units without a limit one that is far above all other power in the case, because offers are finite."""
        limits = [max(abs(unit.min_mw), abs(unit.max_mw)) for unit in self.units.values()]
        others = [*limits, *(abs(bus.demand_mw + bus.shunt_mw) for bus in self.buses.values())]
        most_mw = max(_LEAST_UNLIMITED_MW, 2.0 * math.ceil(sum(mw for mw in others if mw < _NO_LIMIT_MW)))
        for unit, limit_mw in zip(list(self.units.values()), limits, strict=True):
            if limit_mw >= _NO_LIMIT_MW:
                self.note(f"units without a limit, taken as {most_mw:,.0f} MW", unit.id)
                self.units[unit.id] = replace(unit, min_mw=max(unit.min_mw, -most_mw), max_mw=min(unit.max_mw, most_mw))

    def case(self) -> Case:
        """Return the case. Raises GridError."""
        elements = tuple(self.buses.values()), tuple(self.branches), tuple(self.units.values()), tuple(self._links)
        grid = Grid(self.path.resolve().stem, BASE_MVA, *elements, tuple(self._converters), convention="matpower")
        try:
            problems = validate(grid)
        except GridError as error:
            raise GridError(str(self.path), error.where, error.problem, error.remedy) from None
        warnings = [*self.warnings, *(counted(*noted) for noted in self._noted.items()), *problems]
        if not self.costs:
            warnings.append("the case has no costs; to add some, write it as a folder with `gridaccord convert`")
        return Case(grid, tuple(self.costs), warnings=tuple(warnings))

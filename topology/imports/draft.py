"""Collects the elements that a reader finds in a file, and turns them into a checked case."""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

from gridaccord_base.diagnostics import UNCLASSIFIED, Code, Diagnostic
from topology import codes
from topology.account import Account, Use
from topology.composites import BACK, lossy_link
from topology.errors import GridError
from topology.grid import (
    VOLTAGE_RANGE_PU,
    Branch,
    Bus,
    Case,
    ControllableLink,
    Converter,
    CostRow,
    Grid,
    LoadModel,
    ReactiveData,
    Resource,
)
from topology.validation import counted, validate

BASE_MVA = 100.0
LEFT_OUT = "[element is|elements are] disconnected or switched off, so [it is|they are] left out"
_LEAST_UNLIMITED_MW = 1000.0
_NO_LIMIT_MW = 1e6
"""Tools write this much or more for a unit without a limit."""


class Draft:
    """A case that is being read. Impedances are per unit on `BASE_MVA`, and taps and phase shifts count."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.account, self.reactive = Account(), ReactiveData()
        self.buses: dict[str, Bus] = {}
        self.branches: list[Branch] = []
        self.units: dict[str, Resource] = {}
        self.costs: list[CostRow] = []
        self.warnings: list[Diagnostic] = []
        self._links: list[ControllableLink] = []
        self._guessed_limits_mw: dict[str, float] = {}
        self._converters: list[Converter] = []
        self._noted: dict[tuple[Code, str], list[tuple[str, str]]] = defaultdict(list)

    def note(self, problem: str, element: str, code: Code = UNCLASSIFIED, detail: str = "") -> None:
        """Add an element to the one warning about this problem. The message has the `detail` after its name."""
        self._noted[code, problem].append((element, f"{element} {detail}" if detail else element))

    def add_bus(self, bus: Bus) -> None:
        if self.buses.setdefault(bus.id, bus) is not bus:
            raise GridError(str(self.path), f"bus {bus.id}", "the id is used twice", "give each bus its own id")

    def add_unit(self, unit: Resource) -> None:
        if self.units.setdefault(unit.id, unit) is not unit:
            raise GridError(str(self.path), f"unit {unit.id}", "the id is used twice", "give each unit its own id")

    def add_demand(self, bus: str, demand_mw: float = 0.0, shunt_mw: float = 0.0) -> None:
        old = self.buses[bus]
        self.buses[bus] = replace(old, demand_mw=old.demand_mw + demand_mw, shunt_mw=old.shunt_mw + shunt_mw)

    def add_reactive(self, bus: str, demand_mvar: float = 0.0, shunt_mvar: float = 0.0) -> None:
        self.reactive.add(bus, demand_mvar, shunt_mvar)

    def demand_mva(self, bus: str) -> complex:
        return complex(self.buses[bus].demand_mw, self.reactive.bus(bus).demand_mvar or 0.0)

    def add_load_model(self, bus: str, model: LoadModel) -> None:
        """Add to the parts of a bus's demand that depend on its voltage. Loads that cancel out have no shares."""
        if model.problem() or not any(model):
            self.account.add(Use.AC_ONLY, "dependence on voltage of the loads at buses", "", [bus])
        else:
            pairs = zip(self.reactive.loads.get(bus, LoadModel()), model, strict=True)
            self.reactive.loads[bus] = LoadModel._make(map(sum, pairs))

    def add_shunt(self, bus: str, shunt_mw: float, shunt_mvar: float) -> None:
        """Add an admittance that takes this active power, and gives this reactive power, at 1 per unit."""
        self.add_demand(bus, shunt_mw=shunt_mw)
        self.add_reactive(bus, shunt_mvar=shunt_mvar)
        if shunt_mw:
            self.add_load_model(bus, LoadModel(conductance_mw=shunt_mw))

    def limit_voltage(self, bus: str, low_pu: float, high_pu: float) -> None:
        """Set the limits of a bus. One that is NaN keeps its default."""
        self.add_reactive(bus)
        given = {"min_voltage_pu": low_pu, "max_voltage_pu": high_pu}
        limits = {name: round(value, 9) for name, value in given.items() if not math.isnan(value)}
        self.reactive.buses[bus] = self.reactive.buses[bus]._replace(**limits)
        if "min_voltage_pu" in limits:
            self.reactive.with_minimum.add(bus)
        if "max_voltage_pu" in limits:
            self.reactive.with_maximum.add(bus)
        if limits.keys() == given.keys():
            self.reactive.without_limits.discard(bus)

    def add_star(self, bus: Bus) -> None:
        """Add the star point of a transformer with three windings. Its voltage is no real one, and has no limits."""
        self.add_bus(bus)
        self.limit_voltage(bus.id, *VOLTAGE_RANGE_PU)

    def add_branch(self, branch: Branch, charging_pu: float, conductance_pu: float = 0.0) -> None:
        if conductance_pu:
            self.reactive.conductance_pu[branch.id] = conductance_pu
        self.branches.append(branch)
        self.reactive.charging_pu[branch.id] = charging_pu

    def add_dc_line(self, link: ControllableLink, efficiency: float, guessed_mw: float | None) -> None:
        """`guessed_mw` is the limit that was derived from the set point, or None if the file states a limit."""
        if guessed_mw is not None:
            self._guessed_limits_mw |= dict.fromkeys((link.id, link.id + BACK), guessed_mw)
        self.add_link(link, None if efficiency == 1 else efficiency)
        problem = "DC [line is|lines are] controlled by the market, with the efficiency at [its|their] set point"
        self.note(problem, link.id, codes.FORMAT_CONVENTION, f"up to {link.max_mw:g} MW")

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

    def ample_mw(self) -> float:
        """Return a power far above all that is limited in the case. It stands for no limit, as offers are finite."""
        powers = [*map(_largest_mw, self.units.values()), *(abs(b.demand_mw + b.shunt_mw) for b in self.buses.values())]
        return max(_LEAST_UNLIMITED_MW, 2.0 * math.ceil(sum(mw for mw in powers if mw < _NO_LIMIT_MW)))

    def limit_units(self) -> None:
        """Give units without a limit an ample one."""
        most_mw = self.ample_mw()
        for unit in list(self.units.values()):
            if _largest_mw(unit) >= _NO_LIMIT_MW:
                self.note(f"unlimited [unit is|units are] capped at {most_mw:,.0f} MW", unit.id, codes.WITHOUT_LIMIT)
                self.units[unit.id] = replace(unit, min_mw=max(unit.min_mw, -most_mw), max_mw=min(unit.max_mw, most_mw))

    def case(self) -> Case:
        """Return the case. Raises GridError."""
        elements = tuple(self.buses.values()), tuple(self.branches), tuple(self.units.values()), tuple(self._links)
        grid = Grid(self.path.resolve().stem, BASE_MVA, *elements, tuple(self._converters), convention="matpower")
        try:
            problems = validate(grid)
        except GridError as error:
            raise GridError(str(self.path), error.where, error.problem, error.remedy) from None
        warnings = [*self.warnings]
        for (code, problem), noted in self._noted.items():
            subjects, labels = zip(*noted, strict=True)
            warnings.append(code(counted(problem, labels), subjects))
        warnings += problems
        if not self.costs:
            remedy = "to add some, write it as a folder with `gridaccord convert`"
            warnings.append(codes.CASE_WITHOUT_COSTS("the case has no costs", [self.path.name], remedy))
        case = Case(grid, tuple(self.costs), warnings=tuple(warnings), reactive=self.reactive)
        return replace(case, guessed_link_limits_mw=self._guessed_limits_mw).with_account(self.account.entries)


def _largest_mw(unit: Resource) -> float:
    return max(abs(unit.min_mw), abs(unit.max_mw))

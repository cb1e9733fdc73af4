"""Hangs the copies of a scenario's `feeders` on its case, and reports each assumption."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from actors.fleet.plan import drawn
from gridaccord.scenario import codes
from gridaccord.scenario.feeder_keys import AttachedFeeder, tie_line_of
from gridaccord.scenario.feeder_profiles import Calendar, Profiles
from gridaccord_base.diagnostics import Diagnostic, without
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import count_of, some_of, suggestion
from topology.ac.demand_parts import with_parts_apart
from topology.codes import CASE_WITHOUT_COSTS
from topology.copies import joined, left_out_of_copies, on_base, resized
from topology.csv_folder.batteries import with_batteries_as_stores
from topology.grid import ELECTRICITY, Branch, Case, CostRow, Ratings, Resource, UnitData
from topology.plausibility import check_plausibility
from topology.series import DURATION, SECONDS_PER_HOUR, Series
from topology.varying import QUANTITIES, SET_POINT

_TIE_PU = 0.1
"""The reactance of a tie-line, per unit of its feeder's size. The AC check then sends few Mvar over it."""
_SMALLEST_MW = 0.01
_DRAWN_BYTES = 6


def with_feeders(case: Case, entries: Sequence[AttachedFeeder], files: Mapping[Path, Case], seed: int) -> Case:
    """Return the case with all copies. `files` has the content of each file. Raises ConfigurationError, GridError."""
    if not entries:
        return case
    notes: list[Diagnostic] = []
    if not case.series and (timed := next((entry for entry in entries if files[entry.case].series), None)):
        case = with_batteries_as_stores(replace(case, series=_times_of(files[timed.case].table)))
        notes.append(codes.FEEDER_ASSUMPTION(f"the case has no series, so it takes the times of {timed.case.name}"))
    waiting: list[_Template] = []
    for number, entry in enumerate(entries):
        if waiting and not case.grid.bus_position.keys() >= set(entry.buses):
            # This entry may hang on the copies of an earlier one.
            case = _with_copies(case, waiting, seed)
            waiting = []
        template = _Template(case, entry, files[entry.case], f"feeders[{number}]")
        waiting.append(template)
        notes += (note.at(f"feeders[{number}] ({entry.case.name})") for note in template.diagnostics())
    checked = check_plausibility(_with_copies(case, waiting, seed), "feeders")
    return replace(checked, warnings=tuple(dict.fromkeys((*checked.warnings, *notes))))


def _times_of(series: Series) -> Series:
    return Series(series.times, {DURATION: np.array(series.durations_s) / SECONDS_PER_HOUR})


def _with_copies(case: Case, templates: Sequence[_Template], seed: int) -> Case:
    places = [(template, name, bus) for template in templates for name, bus in template.entry.places.items()]
    case = joined(case, {f"{name}-": template.copy(name, seed) for template, name, _ in places})
    ties = (template.tie_line(name, bus) for template, name, bus in places)
    grid = replace(case.grid, branches=(*case.grid.branches, *ties))
    for elements in (grid.buses, grid.branches, grid.links, grid.converters, grid.resources, case.stores):
        if taken := [name for name, count in Counter(element.id for element in elements).items() if count > 1]:
            raise ConfigurationError(f"feeders: the case has the id {taken[0]} already; give the feeder another `name`")
    return replace(case, grid=grid)


class _Template:
    """A feeder's file, made ready for its copies in a case. Raises ConfigurationError, GridError."""

    def __init__(self, case: Case, entry: AttachedFeeder, file: Case, place: str) -> None:
        self._place = place
        self._case = case
        self.entry = entry
        self._file = file
        self._check_keys()
        self._source = self._external_grid()
        series = file.table.completed(str(entry.case)) if file.series else _times_of(case.table)
        # Batteries and roofs get their sizes from the whole profiles, so that these do not depend on the case's days.
        feeder = with_parts_apart(replace(file, series=series if series else ()))
        zones = file.time_zone, case.time_zone
        self._calendar = Calendar(series, case.table, entry, place, zones) if series else None
        if self._calendar:
            feeder = replace(feeder, series=self._calendar.cut(feeder.table))
        feeder = with_batteries_as_stores(feeder)
        self._feeder = self._with_idle_source(on_base(feeder, case.grid.base_mva))
        self._profiles = Profiles(self._feeder.table, self._calendar) if self._calendar else None
        size_mw = math.fsum(abs(bus.demand_mw) for bus in feeder.grid.buses)
        size_mw += math.fsum(max(unit.max_mw, -unit.min_mw) for unit in self._feeder.grid.resources)
        at_head = (line for line in feeder.grid.branches if self._source.bus in (line.from_bus, line.to_bus))
        rated_mw = math.fsum(line.nameplate_mva or line.ratings.normal_mw or 0.0 for line in at_head)
        self._tie_pu = _TIE_PU * case.grid.base_mva / max(size_mw, rated_mw, _SMALLEST_MW)
        self._import_mw = entry.tie_mw or max(self._source.max_mw, 0.0)
        self._export_mw = entry.tie_mw or max(0.0, -self._source.min_mw)

    def _check_keys(self) -> None:
        grid = self._case.grid
        electric = {bus.id for bus in grid.buses if bus.carrier == ELECTRICITY}
        for bus in (bus for bus in self.entry.buses if bus not in electric):
            problem = f"there is no electric bus {bus} in {grid.name}{suggestion(bus, electric)}"
            raise ConfigurationError(f"{self._place}.buses: {problem}")
        if taken := sorted({bus.area for bus in grid.buses} & self.entry.places.keys()):
            remedy = "give another `name`, or leave the entry out if the case has its copies"
            raise ConfigurationError(f"{self._place}: the case has an area {taken[0]} already; {remedy}")
        for key in ("day", "shift_h"):
            if getattr(self.entry, key) and not self._file.series:
                raise ConfigurationError(f"{self._place}.{key}: {self.entry.case.name} has no profiles; leave it out")

    def _external_grid(self) -> Resource:
        grid = self._file.grid
        units = {unit.id: unit for unit in grid.resources if unit.in_service and unit.bus in grid.bus_position}
        if (named := self.entry.external_grid) is not None:
            if named not in units:
                problem = f"there is no unit {named} in service in {self.entry.case.name}{suggestion(named, units)}"
                raise ConfigurationError(f"{self._place}.external_grid: {problem}")
            return units[named]
        found = [name for name, unit in units.items() if unit.is_upstream_grid]
        found = found or [name for name, unit in units.items() if unit.slack]
        if len(found) != 1:
            problem = f"several external grids ({some_of(found)})" if found else "no external grid or slack"
            remedy = "name the unit that the tie-line replaces as `external_grid`"
            raise ConfigurationError(f"{self._place}: {self.entry.case.name} has {problem}; {remedy}")
        return units[found[0]]

    def _with_idle_source(self, feeder: Case) -> Case:
        """Return the feeder in which the external grid has no power, and only holds the voltage."""
        source = self._source
        has_saved = any(unit.saved_mw is not None for unit in self._case.grid.resources)
        rest = resized(feeder, {}, {source.id: 0.0})
        units = [unit if has_saved else replace(unit, saved_mw=None) for unit in rest.grid.resources]
        units = [Resource(source.id, source.bus, 0.0, 0.0, kind="head"), *(replace(one, slack=False) for one in units)]
        costs = tuple(CostRow(cost.resource, (0.0,)) for cost in rest.costs if self._case.costs)
        stated = feeder.reactive.units.get(source.id)
        control = stated if stated and stated.regulates else UnitData()
        held = {key: values for key, values in feeder.table.columns.items() if key == (SET_POINT, source.id)}
        return replace(
            rest,
            grid=replace(rest.grid, resources=tuple(units)),
            costs=costs if feeder.costs_assumed else rest.costs,
            series=Series(rest.table.times, {**rest.table.columns, **held}),
            reactive=replace(rest.reactive, units={source.id: control, **rest.reactive.units}),
        )

    def copy(self, name: str, seed: int) -> Case:
        """Return a copy, whose ids still lack their prefix. Its draws do not depend on the number of copies."""
        entry = self.entry
        grid = self._feeder.grid
        seed = seed if entry.seed is None else entry.seed

        def draw(purpose: str, element: str = "") -> float:
            """Return a number from -1 to 1."""
            return 2 * int.from_bytes(drawn(seed, name, purpose, element, _DRAWN_BYTES)) / (1 << 8 * _DRAWN_BYTES) - 1

        delay_s = 60 * round(60 * entry.shift_h * draw("shift"))
        copy = replace(
            self._feeder,
            grid=replace(grid, buses=tuple(replace(bus, area=name) for bus in grid.buses)),
            series=Series(self._case.table.times, self._profiles.columns(delay_s) if self._profiles else {}),
        )
        if not entry.varies:
            return copy
        # Converters and the units of other carriers stay, because nothing could take their place.
        units = (unit for unit in grid.resources if unit.carrier == ELECTRICITY and unit.bus in grid.bus_position)
        devices = [unit.id for unit in units if unit.min_mw or unit.max_mw]
        devices += (store.id for store in copy.stores)
        sizes = {one: 1 + entry.spread * draw("size", one) for one in devices}
        sizes |= {one: 0.0 for one in devices if abs(draw("presence", one)) > entry.device_share}
        return resized(copy, {bus.id: 1 + entry.spread * draw("load", bus.id) for bus in grid.buses}, sizes)

    def tie_line(self, name: str, bus: str) -> Branch:
        """Return the line from a bus of the case to the head of a copy."""
        ratings = Ratings(*[self._import_mw] * 3)
        reverse = None if self._export_mw == self._import_mw else Ratings(*[self._export_mw] * 3)
        head = f"{name}-{self._source.bus}"
        return Branch(tie_line_of(name), bus, head, 0.0, self._tie_pu, ratings=ratings, reverse=reverse)

    def diagnostics(self) -> Iterator[Diagnostic]:
        """Yield the diagnostics about the file, the assumptions for its copies, and all that these leave out."""
        file = self._file
        source = self._source.id
        yield from without(self._feeder.diagnostics, CASE_WITHOUT_COSTS)
        yield from (codes.FEEDER_ASSUMPTION(text, [self.entry.stem]) for text in self._assumptions())
        unused = [f"cost of {source}" for cost in file.costs if cost.resource == source and file.has_costs]
        unused += (f"rules of {source}" for rules in file.commitment.units if rules.id == source)
        for quantity, name in file.table.columns:
            is_of_time = QUANTITIES[quantity].owner == "interval" and (quantity, name) != DURATION
            if is_of_time or (quantity, name) not in self._feeder.table.columns:
                unused.append(f"series {quantity} of {name}")
        if unused:
            yield codes.FEEDER_DATA_REPLACED(
                f"its {some_of(unused)} {'is' if len(unused) == 1 else 'are'} not used, because the case decides that",
                unused,
            )
        if lost := left_out_of_copies(file):
            yield codes.FEEDER_DATA_LEFT_OUT(f"the copies lack its {', '.join(lost)}", lost)

    def _assumptions(self) -> Iterator[str]:
        file = self._file
        grid = self._case.grid
        source = self._source
        names = list(self.entry.places)
        yield f"{count_of(len(names), '[copy is a region|copies are regions]')}, with ids like {names[0]}-{source.bus}"
        limits = f"imports up to {self._import_mw:g} MW, and exports up to {self._export_mw:g} MW"
        yield f"a tie-line without losses replaces {source.id}: it has {self._tie_pu:.3g} pu, {limits}"
        control = self._feeder.reactive.units[source.id]
        origin = "as in the file" if control == file.reactive.units.get(source.id) else "because the file has no value"
        yield f"{source.id} stays with 0 MW, and holds bus {source.bus} at {control.voltage_pu:g} pu, {origin}"
        if file.grid.base_mva != grid.base_mva:
            yield f"its impedances are converted from a base of {file.grid.base_mva:g} MVA to {grid.base_mva:g} MVA"
        has_loop = sum(line.in_service for line in file.grid.branches) > len(file.grid.buses) - len(file.grid.islands)
        if has_loop and file.grid.convention != grid.convention:
            yield f"the flows in its loops follow the market's convention, and not its own ({file.grid.convention})"
        if file.costs_assumed and len(self._feeder.grid.resources) > 1:
            yield "it has no costs, so its units produce for free"
        if fixed := sorted(self._feeder.grid.former_parts):
            yield f"{count_of(len(fixed), '[battery or roof keeps|batteries or roofs keep]')} the power in the file"
        if file.series and self._calendar:
            yield from self._calendar.assumptions()
        elif self._case.series:
            yield "it has no profiles, so its values hold at all times, apart from a `load_profile`"

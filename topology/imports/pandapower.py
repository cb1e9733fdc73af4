"""Reads a pandapower network as the problem that its DC optimal power flow, `rundcopp`, solves."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import numpy as np

from topology.account import Use
from topology.arrays import FloatArray
from topology.composites import circuits_of
from topology.csv_folder.layout import SERIES
from topology.csv_folder.rows import csv_files
from topology.errors import GridError
from topology.grid import Branch, Bus, Case, ControllableLink, CostRow, Ratings, Resource, UnitData
from topology.imports.draft import BASE_MVA, Draft
from topology.imports.pandapower_columns import OTHERS, TABLES
from topology.imports.pandapower_tables import Element, read_elements, unwrapped
from topology.imports.pandapower_transformers import SIDES, at_its_tap, three_windings, two_windings
from topology.imports.simbench import Profiles
from topology.series import Key, Series
from topology.varying import REACTIVE_DEMAND

_SIGNS = {"ext_grid": 1, "gen": 1, "sgen": 1, "load": -1, "storage": -1}
"""Turns the power of each kind of element into an injection."""
_SWITCHED = {"l": "line", "t": "trafo", "t3": "trafo3w"}
_SWITCH_ANGLE = math.atan2(2, 1)
"""`rundcopp` gives a switch twice as much reactance as resistance."""


def read_pandapower(path: Path, *, as_before: bool = False) -> Case:
    """Read a JSON file. Buses are named by their index, other elements like `line_3`. Raises GridError."""
    try:
        return _Net(Draft(path, as_before=as_before)).case()
    except GridError:
        raise
    except (ArithmeticError, ValueError) as error:
        raise GridError(str(path), "", f"has an impossible value ({error})", "run pandapower's diagnostic") from None


class _Net:
    def __init__(self, draft: Draft) -> None:
        self._tables, self._draft = read_elements(draft.path), draft
        is_replaced = draft.as_before or SERIES in csv_files(draft.path.parent)
        self._profiles = Profiles(str(draft.path), {} if is_replaced else self._tables.others.get("profiles") or {})
        self._series: dict[Key, FloatArray] = {}
        self._all_buses = {row.index for row in self._rows("bus")}
        self._open = {
            (f"{_SWITCHED.get(row.text('et'))}_{row.text('element')}", row.text("bus"))
            for row in self._rows("switch")
            if not row.cells.get("closed", True)
        }

    def case(self) -> Case:
        self._account_for_tables()
        for row in self._rows("bus"):
            if row.in_service:
                area = row.text("zone") or "1"
                self._draft.add_bus(Bus(row.index, area=area, base_kv=row.positive("vn_kv"), name=row.text("name")))
                self._draft.limit_voltage(row.index, *map(row.voltage_limit, ("min_vm_pu", "max_vm_pu")))
            else:
                self._draft.note("buses out of service, left out with their elements", row.index)
        self._add_units()
        self._add_other_demand()
        for row, branch, shunt_pu in (*self._lines(), *self._transformers()):
            closed = [bus for bus in (branch.from_bus, branch.to_bus) if (row.id, bus) not in self._open]
            in_service, circuits = row.in_service and len(closed) == 2, circuits_of(row.number("parallel", 1))
            self._draft.add_branch(
                replace(branch, in_service=in_service, circuits=circuits), shunt_pu.imag, shunt_pu.real
            )
            if row.in_service and len(closed) == 1:  # A cable that is open at one end still charges from the other.
                self._draft.add_reactive(closed[0], shunt_mvar=shunt_pu.imag * BASE_MVA)
                if shunt_pu.real:
                    self._draft.account.add(Use.AC_ONLY, "losses of a branch that is open at one end", "", [row.id])
        self._add_links()
        self._draft.limit_units()
        self._add_costs()
        case = replace(self._draft.case(), costs_assumed=not self._cost_rows())
        return replace(case, series=self._all_series()) if self._series else case

    def _account_for_tables(self) -> None:
        account = self._draft.account
        for kind, rows in self._tables.items():
            if kind not in TABLES and (use := OTHERS.use_of(kind)):
                account.add(use, kind, "", (row.id for row in rows if row.in_service))
            else:
                account.add_rows(kind, {row.id: row.cells for row in rows}, TABLES.get(kind))
        for key, value in self._tables.others.items():
            if key == "profiles" and self._profiles.times:
                account.add(Use.USED, key, "", value)
            elif value and (use := OTHERS.use_of(key) or Use.UNUSED) is not Use.NO_EFFECT:
                account.add(use, "entries of the network", "", [key])

    def _all_series(self) -> Series:
        """So far, the series of a bus has only the difference from its constant demand."""
        for bus in self._draft.buses.values():
            if ("demand", bus.id) in self._series:
                self._series["demand", bus.id] += bus.demand_mw
            if (REACTIVE_DEMAND, bus.id) in self._series:
                self._series[REACTIVE_DEMAND, bus.id] += self._draft.reactive.bus(bus.id).demand_mvar or 0.0
        for unit in self._draft.units.values():
            if unit.min_mw == unit.max_mw > 0 and ("must_take", unit.id) not in self._series:
                self._series["must_take", unit.id] = np.full(len(self._profiles.times), unit.min_mw)
        return Series(self._profiles.times, self._series)

    def _shunt_pu(self, line: Element, tail: Bus) -> complex:
        """Return the admittance of a line to the ground."""
        hertz = unwrapped(given) if isinstance(given := self._tables.others.get("f_hz", 50), dict) else given
        per_km = complex(
            line.number("g_us_per_km", 0) / 1e6, math.tau * float(hertz) * line.number("c_nf_per_km", 0) / 1e9
        )
        return per_km * line.number("length_km") * line.number("parallel", 1) * tail.base_kv**2 / BASE_MVA

    def _rows(self, *kinds: str) -> list[Element]:
        return [row for kind in kinds for row in self._tables.get(kind, ())]

    def _bus(self, row: Element, column: str) -> Bus | None:
        if row.text(column) not in self._all_buses:
            raise row.error(f"{column} {row.text(column)!r} does not exist", "correct it, or drop the element")
        return self._draft.buses.get(row.text(column))

    def _at_buses(self, *kinds: str) -> Iterator[tuple[Element, Bus]]:
        return ((row, bus) for row in self._rows(*kinds) if row.in_service and (bus := self._bus(row, "bus")))

    def _between(self, rows: list[Element], tail: str, head: str) -> Iterator[tuple[Element, Bus, Bus]]:
        for row in rows:
            if (first := self._bus(row, tail)) and (second := self._bus(row, head)) and first is not second:
                yield row, first, second

    def _add_units(self) -> None:
        for row, bus in self._at_buses(*_SIGNS):
            sign, scaling, factors = _SIGNS[row.kind], row.number("scaling", 1), self._profiles.factors(row)
            saved_mw = sign * row.number("p_mw") * scaling if "p_mw" in row.cells else None
            if self._keeps_set_point(row):
                low_mw = high_mw = row.number("p_mw") * scaling
                self._draft.note("generators without limits and costs, which keep their p_mw", row.id)
            elif row.kind == "ext_grid" or row.cells.get("controllable", row.kind == "gen"):
                low_mw, high_mw = row.number("min_p_mw", -math.inf), row.number("max_p_mw", math.inf)
            else:
                # The optimal power flow ignores the scaling of a fixed `gen`.
                low_mw = high_mw = row.number("p_mw") * (1 if row.kind == "gen" else scaling)
                if sign < 0:
                    self._add_load(row, bus, complex(low_mw, row.number("q_mvar", 0) * scaling), factors)
                    continue
            limits_mw = (low_mw, high_mw) if sign > 0 else (-high_mw, -low_mw)
            is_slack = row.kind == "ext_grid" or bool(row.cells.get("slack"))
            unit = Resource(row.id, bus.id, *limits_mw, kind=row.kind, saved_mw=saved_mw, slack=is_slack)
            self._draft.add_unit(unit if factors is None else self._with_profile(unit, factors))
            self._draft.reactive.units[row.id] = _control(row)

    def _add_load(self, row: Element, bus: Bus, load_mva: complex, factors: FloatArray | None) -> None:
        self._draft.add_demand(bus.id, load_mva.real)
        self._draft.add_reactive(bus.id, load_mva.imag)
        if factors is not None:
            changes = load_mva.real * (factors - 1), load_mva.imag * (self._profiles.reactive_factors(row) - 1)
            for quantity, change in zip(("demand", REACTIVE_DEMAND), changes, strict=True):
                if quantity == "demand" or load_mva.imag:
                    self._series[quantity, bus.id] = self._series.get((quantity, bus.id), 0.0) + change

    def _with_profile(self, unit: Resource, factors: FloatArray) -> Resource:
        """A fixed unit follows its profile. A controllable producer can give up to that much."""
        if unit.saved_mw is None or (unit.min_mw < unit.max_mw and _SIGNS[unit.kind] < 0):
            self._draft.account.add(Use.CHANGES_POWER, f"profile of a controllable {unit.kind}", "", [unit.id])
            return unit
        power_mw = self._series["available", unit.id] = unit.saved_mw * factors
        if unit.min_mw == unit.max_mw:
            self._series["must_take", unit.id] = power_mw
        return replace(unit, min_mw=min(0.0, float(power_mw.min())), max_mw=max(unit.saved_mw, float(power_mw.max())))

    def _keeps_set_point(self, row: Element) -> bool:
        """Return whether a generator was made for power flows only. Any output of it would be optimal."""
        has_costs = self._tables.get("poly_cost") or self._tables.get("pwl_cost")
        return row.kind == "gen" and not (has_costs or row.cells.get("slack") or "max_p_mw" in row.cells)

    def _add_other_demand(self) -> None:
        for row, bus in self._at_buses("ward", "xward"):
            self._draft.add_demand(bus.id, row.number("ps_mw"), row.number("pz_mw"))
            self._draft.add_reactive(bus.id, row.number("qs_mvar", 0), -row.number("qz_mvar", 0))
        for row, bus in self._at_buses("motor"):
            share = row.number("loading_percent", 100) / row.positive("efficiency_percent", 100)
            self._draft.add_demand(bus.id, power_mw := row.number("pn_mech_mw") * share * row.number("scaling", 1))
            if 0 < (power_factor := row.number("cos_phi", 1)) < 1:
                self._draft.add_reactive(bus.id, power_mw * math.tan(math.acos(power_factor)))
        for row, bus in self._at_buses("asymmetric_load", "asymmetric_sgen"):
            scale = row.number("scaling", 1) * (1 if row.kind == "asymmetric_load" else -1)
            self._draft.add_demand(bus.id, sum(row.number(f"p_{phase}_mw") for phase in "abc") * scale)
            self._draft.add_reactive(bus.id, sum(row.number(f"q_{phase}_mvar", 0) for phase in "abc") * scale)
        for row, bus in self._at_buses("shunt"):
            if row.cells.get("step_dependency_table"):
                self._draft.note("shunts whose table of steps is not read", row.id)
            voltage_pu = bus.base_kv / row.positive("vn_kv", bus.base_kv)
            self._draft.add_demand(bus.id, shunt_mw=row.number("p_mw", 0) * row.number("step", 1) * voltage_pu**2)
            self._draft.add_reactive(
                bus.id, shunt_mvar=-row.number("q_mvar", 0) * row.number("step", 1) * voltage_pu**2
            )

    def _lines(self) -> Iterator[tuple[Element, Branch, complex]]:
        for row, tail, head in self._between(self._rows("line"), "from_bus", "to_bus"):
            scale = row.number("length_km") / row.positive("parallel", 1) * BASE_MVA / tail.base_kv**2
            impedance = row.number("r_ohm_per_km") * scale, row.number("x_ohm_per_km") * scale
            ratings = Ratings(row.rating_mw(math.sqrt(3) * tail.base_kv * row.number("max_i_ka", 0)))
            if "max_loading_percent" not in row.cells:
                self._draft.note("lines whose max_i_ka is no limit, because they lack max_loading_percent", row.id)
            yield row, Branch(row.id, tail.id, head.id, *impedance, ratings=ratings), self._shunt_pu(row, tail)
        for row, tail, head in self._between(self._rows("impedance"), "from_bus", "to_bus"):
            scale = BASE_MVA / row.positive("sn_mva")
            impedance = row.number("rft_pu") * scale, row.number("xft_pu") * scale
            yield row, Branch(row.id, tail.id, head.id, *impedance, ratings=Ratings(row.number("sn_mva"))), 0j
        couplers = [row for row in self._rows("switch") if row.text("et") == "b" and row.cells.get("closed", True)]
        for row, tail, head in self._between(couplers, "bus", "element"):
            size_pu = row.number("z_ohm", 0) * BASE_MVA / tail.base_kv**2
            impedance = size_pu * math.cos(_SWITCH_ANGLE), size_pu * math.sin(_SWITCH_ANGLE)
            yield row, Branch(row.id, tail.id, head.id, *impedance), 0j

    def _transformers(self) -> Iterator[tuple[Element, Branch, complex]]:
        steps = self._rows("trafo_characteristic_table")
        for row, high, low in self._between(self._rows("trafo"), "hv_bus", "lv_bus"):
            yield row, *two_windings(at_its_tap(row, steps), high, low)
        for row in self._rows("trafo3w"):
            buses = {side: bus for side in SIDES if (bus := self._bus(row, f"{side}_bus"))}
            if row.in_service and buses:
                first = next(iter(buses.values()))
                star_kv = first.base_kv if "hv" in buses else row.positive("vn_hv_kv")
                self._draft.add_star(star := Bus(f"{row.id}:star", area=first.area, base_kv=star_kv))
                yield from ((row, *winding) for winding in three_windings(at_its_tap(row, steps), buses, star))

    def _add_links(self) -> None:
        ample_mw = self._draft.ample_mw()
        for row, *ends in self._between([row for row in self._rows("dcline") if row.in_service], "from_bus", "to_bus"):
            tail, head = ends[::-1] if row.number("p_mw") < 0 else ends
            set_mw, loss_mw = abs(row.number("p_mw")), row.number("loss_mw", 0)
            most_mw = row.number("max_p_mw", set_mw if self._draft.as_before else max(set_mw, ample_mw)) - loss_mw
            self._draft.add_demand(tail.id, shunt_mw=loss_mw)
            efficiency = 1 / (1 + row.number("loss_percent", 0) / 100)
            link = ControllableLink(row.id, tail.id, head.id, 0.0, most_mw, saved_mw=max(set_mw - loss_mw, 0.0))
            self._draft.add_link(link, efficiency)
            self._draft.note("DC lines that carry power one way", f"{row.id} up to {most_mw:g} MW to bus {head.id}")

    def _cost_rows(self) -> list[Element]:
        return [row for row in self._rows("poly_cost", "pwl_cost") if row.text("power_type", "p") == "p"]

    def _add_costs(self) -> None:
        rows = self._cost_rows()
        units, costs = self._draft.units, {}
        priced = units.keys() - {row.id for row in self._rows("sgen") if not row.cells.get("controllable")}
        if not rows:
            self._draft.warnings.append("the network has no costs; as in pandapower, generation costs 1 per MWh")
            costs = {name: CostRow(name, (0.0, 1.0)) for name in priced if units[name].kind in _SIGNS}
        for row in rows:
            kind = row.text("et")
            name = f"{kind}_{row.text('element')}{':losses' if kind == 'dcline' else ''}"
            if name in priced:
                costs[name] = _cost(row, units[name], _SIGNS.get(kind, 1))
        costs |= {name: CostRow(name, (0.0,)) for name in units.keys() - priced}
        self._draft.costs = [costs[name] for name in units if name in costs]


def _control(row: Element) -> UnitData:
    if row.kind not in ("gen", "ext_grid"):
        return UnitData.fixed(_SIGNS[row.kind] * row.number("q_mvar", 0) * row.number("scaling", 1))
    return UnitData(row.number("vm_pu", 1), row.number("min_q_mvar", -math.inf), row.number("max_q_mvar", math.inf))


def _cost(row: Element, unit: Resource, sign: int) -> CostRow:
    """Return a cost as a function of the injection. The outer pieces of a piecewise cost reach to the unit's limits."""
    if row.kind == "poly_cost":
        columns = ("cp0_eur", "cp1_eur_per_mw", "cp2_eur_per_mw2")
        return CostRow(unit.id, tuple(sign * row.number(column, 0) for column in columns))
    try:
        pieces = [(float(low), float(high), sign * float(price)) for low, high, price in row.cells["points"]]
    except (KeyError, TypeError, ValueError):
        pieces = []
    if not pieces or not all(one[0] < one[1] == later[0] < later[1] for one, later in pairwise(pieces)):
        raise row.error("points are not consecutive pieces", "give them as [[0, 10, price], [10, 20, price]]")
    lowest_mw = min(pieces[0][0], unit.min_mw)
    points = [(lowest_mw, lowest_mw * pieces[0][2])]
    for place, (_, high_mw, price) in enumerate(pieces, start=1):
        power_mw = max(high_mw, unit.max_mw) if place == len(pieces) else high_mw
        points.append((power_mw, points[-1][1] + (power_mw - points[-1][0]) * price))
    return CostRow(unit.id, points=tuple(points))

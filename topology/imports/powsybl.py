"""Loads a file with pypowsybl, and converts the network. Buses that closed switches join become one bus."""

from __future__ import annotations

import logging
import math
import warnings
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from gridaccord_base.grouping import grouped
from topology import codes
from topology.account import Known, Use
from topology.errors import GridError
from topology.grid import VOLTAGE_RANGE_PU, Branch, Bus, Case, ControllableLink, Ratings, Resource, Station, UnitData
from topology.imports.draft import BASE_MVA, LEFT_OUT, Draft

_SIDES = {1: "ONE", 2: "TWO", 3: "THREE"}
_DC_MARGIN = 1.2
"""pypowsybl gives a DC line without a capacity this multiple of its set point."""
_PERMANENT = -1
_NO_RATING = 1e9
_SHORTEST_EMERGENCY_S = 300
"""A limit that holds for less time leaves none to redispatch."""
_ELEMENTS = Known(
    "LOAD GENERATOR BATTERY SHUNT_COMPENSATOR LINE *_TRANSFORMER BOUNDARY_LINE TIE_LINE HVDC_* BUS SWITCH "
    "VOLTAGE_LEVEL SUBSTATION",
    "NETWORK AREA BUSBAR_SECTION GROUND",
    "STATIC_VAR_COMPENSATOR",
)

_Row = Mapping[str, Any]


def import_powsybl() -> Any:
    """Return pypowsybl. Raises ModuleNotFoundError."""
    # Without a handler, the library's notes about its own optional features would go to the terminal.
    if not (logger := logging.getLogger("powsybl")).handlers:
        logger.addHandler(logging.NullHandler())
    library = import_module("pypowsybl")
    library.set_config_read(False)  # Otherwise, ~/.itools/config.yml could change what a file means.
    return library


def load_network(content: bytes, suffix: str, path: Path, remedy: str) -> Any:
    """Return the network in the content of the file at `path`. Raises GridError with this remedy."""
    try:
        pypowsybl = import_powsybl()
    except ModuleNotFoundError:
        raise GridError(str(path), "", "this format needs pypowsybl", "run `pip install pypowsybl`") from None
    # The library would also read neighbouring files of the same name, so it gets a folder of its own.
    with TemporaryDirectory() as folder:
        (file := Path(folder, f"grid{suffix}")).write_bytes(content)
        try:
            return pypowsybl.network.load(file, {"psse.import.ignore-node-breaker-topology": "true"})
        except pypowsybl.PyPowsyblError as error:
            raise GridError(str(path), "", f"cannot be read ({' '.join(str(error).split())[:200]})", remedy) from None


def rows(network: Any, kind: str, **options: bool) -> Iterator[_Row]:
    """Yield the elements of one kind, such as `lines`."""
    # The library warns about columns for voltage control, which are not used here.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        frame = getattr(network, f"get_{kind}")(all_attributes=True, **options)
    yield from frame.reset_index().to_dict("records")


def buses_of(network: Any) -> dict[str, Bus]:
    """Return the buses by their id in the network. The area of a bus is its country, or else its region."""
    areas = {row["id"]: row["country"] or row.get("CGMES.regionName") for row in rows(network, "substations")}
    levels = {row["id"]: row for row in rows(network, "voltage_levels")}
    buses = {}
    for row in rows(network, "buses"):
        level = levels[row["voltage_level_id"]]
        area = areas.get(level["substation_id"]) or ""
        buses[row["id"]] = Bus(row["id"], area=area, base_kv=level["nominal_v"], name=" ".join(row["name"].split()))
    # A junction of lines lies in no substation. It gets the area of a neighbour.
    for row in rows(network, "lines"):
        for near, far in ((row["bus1_id"], row["bus2_id"]), (row["bus2_id"], row["bus1_id"])):
            if near and far and not buses[near].area:
                buses[near] = replace(buses[near], area=buses[far].area)
    return {name: replace(bus, area=bus.area or "1") for name, bus in buses.items()}


def case_of(network: Any, buses: Mapping[str, Bus], draft: Draft) -> Case:
    """Return the case with these buses. Elements at other buses are left out."""
    for bus in buses.values():
        draft.add_bus(bus)
    conversion = _Conversion(network, buses, draft)
    conversion.add_voltage_limits()
    conversion.add_injections()
    conversion.add_lines()
    conversion.add_transformers()
    conversion.add_boundaries()
    conversion.add_links()
    for name, kind in network.get_identifiables()["type"].items():
        if _ELEMENTS.use_of(kind) is None:
            draft.account.add(Use.CHANGES_POWER, kind.lower().replace("_", " "), "", [name])
    draft.limit_units()
    return draft.case()


class _Conversion:
    def __init__(self, network: Any, buses: Mapping[str, Bus], draft: Draft) -> None:
        self._network = network
        self._buses = buses
        self._draft = draft
        # If a terminal has several sets of limits, the library may select none. Then all of them count.
        self._limits = _limits(network, of_all_sets=True) | _limits(network, of_all_sets=False)

    def _connected(self, kind: str, *ends: str) -> Iterator[tuple[_Row, list[Bus]]]:
        for row in rows(self._network, kind):
            if len({row[end] for end in ends} & self._buses.keys()) == len(ends):
                yield row, [self._buses[row[end]] for end in ends]
            else:
                self._draft.note(LEFT_OUT, _name(row), codes.OUT_OF_SERVICE)

    def _ratings(self, row: _Row, sides: Mapping[str, Bus]) -> Ratings:
        """Return the lowest ratings of these sides."""
        found = [
            _side_ratings(limits, bus) for side, bus in sides.items() if (limits := self._limits.get((row["id"], side)))
        ]
        ratings = Ratings(*map(min, zip(*found, strict=True)))
        return Ratings(ratings.normal_mw) if len({*ratings}) == 1 else ratings

    def add_voltage_limits(self) -> None:
        levels = {row["id"]: row for row in rows(self._network, "voltage_levels")}
        for row in rows(self._network, "buses"):
            if bus := self._buses.get(row["id"]):
                level = levels[row["voltage_level_id"]]
                self._draft.limit_voltage(
                    bus.id, *(level[f"{end}_voltage_limit"] / bus.base_kv for end in ("low", "high"))
                )

    def add_injections(self) -> None:
        draft = self._draft
        for row, (bus,) in self._connected("loads", "bus_id"):
            draft.add_demand(bus.id, row["p0"])
            draft.add_reactive(bus.id, _or_zero(row["q0"]))
        for row, (bus,) in self._connected("shunt_compensators", "bus_id"):
            draft.add_demand(bus.id, shunt_mw=_or_zero(row["g"]) * bus.base_kv**2)
            draft.add_reactive(bus.id, shunt_mvar=row["b"] * bus.base_kv**2)
        shares, slacks = self._shares(), self._network.get_extensions("referencePriorities").query("priority > 0")
        slack = slacks["priority"].idxmin() if len(slacks) else None
        for row, (bus,) in (*self._connected("generators", "bus_id"), *self._connected("batteries", "bus_id")):
            kind = row.get("energy_source", "storage").lower().replace("other", "generator")
            if row.get("CGMES.originalClass") == "EquivalentInjection":
                draft.add_demand(bus.id, -row["target_p"])
                draft.add_reactive(bus.id, -_or_zero(row["target_q"]))
                continue
            low, high = (row[limit] * shares.get(row["id"], 1) for limit in ("min_p", "max_p"))
            unit = Resource(
                _name(row), bus.id, low, high, kind=kind, saved_mw=row["target_p"], slack=row["id"] == slack
            )
            draft.add_unit(replace(unit, name=_own_name(row)))
            draft.reactive.units[unit.id] = self._control(row, bus)

    def _shares(self) -> dict[str, float]:
        """The library gives each machine the limits of its whole unit. They are shared by rated power, or equally."""
        generators = rows(self._network, "generators")
        machines = grouped((unit, row) for row in generators if (unit := row.get("CGMES.GeneratingUnit")))
        shares: dict[str, float] = {}
        for unit, own in machines.items():
            if len(own) > 1:
                problem = "generating [unit divides its|units divide their] limits among several machines"
                self._draft.note(problem, unit, codes.FORMAT_CONVENTION)
                sizes = [row["rated_s"] if all(0 < one["rated_s"] < _NO_RATING for one in own) else 1.0 for row in own]
                shares |= {row["id"]: size / sum(sizes) for row, size in zip(own, sizes, strict=True)}
        return shares

    def _control(self, row: _Row, bus: Bus, kind: str = "generator") -> UnitData:
        if not row.get("voltage_regulator_on"):
            return UnitData.fixed(_or_zero(row["target_q"]))
        held = self._buses.get(row["regulated_bus_id"], bus)
        if held is not bus:
            self._draft.account.add(Use.AC_ONLY, kind, "control of another bus", [_name(row)])
        low, high = row["min_q_at_target_p"], row["max_q_at_target_p"]
        limits_mvar = low if low > -_NO_RATING else -math.inf, high if high < _NO_RATING else math.inf
        return UnitData(row["target_v"] / held.base_kv, *limits_mvar)

    def add_lines(self) -> None:
        for row, (tail, head) in self._connected("lines", "bus1_id", "bus2_id"):
            self._add_line(row, tail, head, self._ratings(row, {"ONE": tail, "TWO": head}))

    def _add_line(self, row: _Row, tail: Bus, head: Bus, ratings: Ratings, far: Bus | None = None) -> None:
        """Half of a tie-line has the base impedance of the whole line, which ends at `far`."""
        base_ohm = tail.base_kv * (far or head).base_kv / BASE_MVA
        line = Branch(_name(row), tail.id, head.id, row["r"] / base_ohm, row["x"] / base_ohm, ratings=ratings)
        line = replace(line, name=_own_name(row))
        conductance_s, charging_s = (row[one] if one in row else row[f"{one}1"] + row[f"{one}2"] for one in "gb")
        # A line does not transform, so the same kV at both ends are different voltages per unit.
        if head.base_kv != tail.base_kv:
            self._draft.reactive.ratios[line.id] = head.base_kv / tail.base_kv
        head_ohm = head.base_kv**2 / BASE_MVA
        self._draft.add_branch(line, head_ohm * charging_s, head_ohm * _or_zero(conductance_s))

    def add_transformers(self) -> None:
        changers = self._network.get_ratio_tap_changers(attributes=["regulating"])
        self._draft.account.add(
            Use.AC_ONLY, "tap changers", "automatic control", changers.index[changers["regulating"]]
        )
        for row, (tail, head) in self._connected("2_windings_transformers", "bus1_id", "bus2_id"):
            self._add_winding(row, "", tail, head, self._ratings(row, {"ONE": tail, "TWO": head}))
        for row in rows(self._network, "3_windings_transformers"):
            legs = {leg: bus for leg in _SIDES if (bus := self._buses.get(row[f"bus{leg}_id"]))}
            if len(legs) < 2:
                self._draft.note(LEFT_OUT, _name(row), codes.OUT_OF_SERVICE)
                continue
            star = Bus(f"{_name(row)}:star", area=legs[min(legs)].area, base_kv=row["rated_u0"])
            self._draft.add_star(star)
            for leg, bus in legs.items():
                self._add_winding(row, str(leg), bus, star, self._ratings(row, {_SIDES[leg]: bus}))

    @cached_property
    def _tap_shifts_deg(self) -> dict[tuple[str, str], list[float]]:
        """The shift at each step of each phase tap changer, by its transformer and the side of three windings."""
        steps = rows(self._network, "phase_tap_changer_steps")
        return grouped(((step["id"], step.get("side", "")), 0.0 - step["alpha"]) for step in steps)

    def _add_winding(self, row: _Row, leg: str, tail: Bus, head: Bus, ratings: Ratings) -> None:
        """Add a transformer. Its ratio `rho` and angle `alpha` lead from the tail to the impedance at the head."""
        resistance_pu, reactance_pu = (row[f"{one}{leg}_at_current_tap"] * BASE_MVA / head.base_kv**2 for one in "rx")
        tap, shift_deg = head.base_kv / tail.base_kv / row[f"rho{leg}"], 0.0 - row[f"alpha{leg}"]
        name = f"{_name(row)}:{leg}" if leg else _name(row)
        branch = Branch(name, tail.id, head.id, resistance_pu, reactance_pu, tap, shift_deg, ratings, transformer=True)
        branch = replace(branch, name=_own_name(row))
        if steps_deg := self._tap_shifts_deg.get((row["id"], _SIDES[int(leg)] if leg else "")):
            branch = replace(branch, shift_min_deg=min(steps_deg), shift_max_deg=max(steps_deg))
        conductance_pu = _or_zero(row[f"g{leg}_at_current_tap"]) * head.base_kv**2 / BASE_MVA
        self._draft.add_branch(replace(branch, outage_group=_name(row) if leg else ""), 0.0, conductance_pu)
        self._draft.add_reactive(tail.id, shunt_mvar=row[f"b{leg}_at_current_tap"] * (head.base_kv / tap) ** 2)

    def add_boundaries(self) -> None:
        """Add the lines to boundary points. The exchange is fixed, unless the file has the other side too."""
        generation_mw = {row["id"]: row["target_p"] for row in rows(self._network, "boundary_lines_generation")}
        halves = [*self._connected("boundary_lines", "bus_id")]
        ends: dict[str, dict[str, Bus]] = {}
        for row, (bus,) in halves:
            ends.setdefault(row["tie_line_id"] or row["id"], {})[row["id"]] = bus
        for row, (bus,) in halves:
            far = next((end for half, end in ends.get(row["tie_line_id"], {}).items() if half != row["id"]), None)
            name = f"{row['tie_line_id'] or _name(row)}:boundary"
            point = Bus(name, area=bus.area, base_kv=bus.base_kv, name=row["pairing_key"])
            self._add_line(row, bus, self._draft.buses.setdefault(name, point), self._ratings(row, {"NONE": bus}), far)
            self._draft.add_reactive(name, 0.0 if row["paired"] else _or_zero(row["q0"]))
            # A point on a line has no equipment, and so no limits of its own.
            self._draft.limit_voltage(name, *VOLTAGE_RANGE_PU)
            if not row["paired"]:
                self._draft.add_demand(name, row["p0"] - generation_mw.get(row["id"], 0.0))
                problem = "boundary [point has|points have] a fixed exchange"
                self._draft.note(problem, point.name or name, codes.FORMAT_CONVENTION)

    def add_links(self) -> None:
        kinds = ("lcc_converter_stations", "vsc_converter_stations")
        stations = {row["id"]: row for kind in kinds for row in rows(self._network, kind)}
        for row in rows(self._network, "hvdc_lines"):
            ends = [stations[row[f"converter_station{side}_id"]] for side in (1, 2)]
            tail, head = (self._buses.get(end["bus_id"]) for end in ends)
            if not tail or not head:
                self._draft.note(LEFT_OUT, _name(row), codes.OUT_OF_SERVICE)
                continue
            is_forward = row["converters_mode"].startswith("SIDE_1_RECTIFIER")
            # The line carries the set point less the losses of the rectifier, and loses r * (P / U) ** 2.
            rectified = 1 - ends[0 if is_forward else 1]["loss_factor"] / 100
            line_loss = row["r"] * row["target_p"] * rectified / row["nominal_v"] ** 2
            efficiency = (1 - line_loss) * math.prod(1 - end["loss_factor"] / 100 for end in ends)
            saved_mw = row["target_p"] * (1 if is_forward else -1)
            link = ControllableLink(_name(row), tail.id, head.id, -row["max_p"], row["max_p"], saved_mw=saved_mw)
            is_guessed = math.isclose(link.max_mw, _DC_MARGIN * row["target_p"])
            self._draft.add_dc_line(link, efficiency, link.max_mw if is_guessed else None)
            for end, bus in zip(ends, (tail, head), strict=True):
                self._draft.reactive.stations[_name(end)] = self._station(end, link.id, bus)

    def _station(self, row: _Row, link: str, bus: Bus) -> Station:
        if "power_factor" not in row:
            return Station(link, bus.id, 0.0, *self._control(row, bus, "DC converter"))
        # A line-commutated converter takes Q = |P| tan(phi), as a rectifier and as an inverter.
        if not 0 < (factor := abs(row["power_factor"])) <= 1:
            self._draft.account.add(Use.AC_ONLY, "DC converter without a power factor", "", [_name(row)])
            return Station(link, bus.id)
        return Station(link, bus.id, math.tan(math.acos(factor)))


def _limits(network: Any, *, of_all_sets: bool) -> dict[tuple[str, str], list[_Row]]:
    """Return the limits of each side that has a permanent one."""
    stated = rows(network, "loading_limits", show_inactive_sets=of_all_sets)
    limits = grouped(((row["element_id"], row["side"]), row) for row in stated if 0 < row["value"] < _NO_RATING)
    return {side: own for side, own in limits.items() if any(row["acceptable_duration"] == _PERMANENT for row in own)}


def _side_ratings(limits: Sequence[_Row], bus: Bus) -> tuple[float, float, float]:
    """Return the permanent limit, and the temporary ones that last longest and shortest. Currents count at base_kv."""
    by_duration: dict[int, float] = {}
    for row in limits:
        limit_mw = round(row["value"] * (math.sqrt(3) * bus.base_kv / 1000 if row["type"] == "CURRENT" else 1), 6)
        by_duration[row["acceptable_duration"]] = min(limit_mw, by_duration.get(row["acceptable_duration"], math.inf))
    normal_mw = by_duration[_PERMANENT]
    temporary = [max(mw, normal_mw) for time_s, mw in sorted(by_duration.items()) if time_s >= _SHORTEST_EMERGENCY_S]
    return (normal_mw, temporary[-1], temporary[0]) if temporary else (normal_mw,) * 3


def _or_zero(value: float) -> float:
    return 0.0 if math.isnan(value) else value


def _own_name(row: _Row) -> str:
    return " ".join(row["name"].split())


def _name(row: _Row) -> str:
    return str(row["id"]).strip()

"""Loads a file with pypowsybl, and converts the network. Buses that closed switches join become one bus."""

from __future__ import annotations

import logging
import math
import warnings
from collections.abc import Iterator, Mapping
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from topology.errors import GridError
from topology.grid import Branch, Bus, Case, ControllableLink, Ratings, Resource
from topology.imports.draft import BASE_MVA, Draft

_SIDES = {1: "ONE", 2: "TWO", 3: "THREE"}
_PERMANENT = -1
_NO_RATING = 1e9
_LEFT_OUT = "elements that are disconnected or switched off, and left out"

_Row = Mapping[str, Any]


def import_powsybl() -> Any:
    """Return pypowsybl. Raises ModuleNotFoundError."""
    # Without a handler, the library's notes about its own optional features would go to the terminal.
    if not (logger := logging.getLogger("powsybl")).handlers:
        logger.addHandler(logging.NullHandler())
    return import_module("pypowsybl")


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
    conversion.add_injections()
    conversion.add_lines()
    conversion.add_transformers()
    conversion.add_boundaries()
    conversion.add_links()
    draft.limit_units()
    return draft.case()


class _Conversion:
    def __init__(self, network: Any, buses: Mapping[str, Bus], draft: Draft) -> None:
        self._network = network
        self._buses = buses
        self._draft = draft
        # If a terminal has several sets of limits, the library may select none. Then all of them count.
        self._limits = _permanent_limits(network, of_all_sets=True) | _permanent_limits(network, of_all_sets=False)

    def _connected(self, kind: str, *ends: str) -> Iterator[tuple[_Row, list[Bus]]]:
        for row in rows(self._network, kind):
            if len({row[end] for end in ends} & self._buses.keys()) == len(ends):
                yield row, [self._buses[row[end]] for end in ends]
            else:
                self._draft.note(_LEFT_OUT, _name(row))

    def _ratings(self, row: _Row, sides: Mapping[str, Bus]) -> Ratings:
        """Return the lowest permanent limit. Currents count at nominal voltage."""
        limits_mw = (
            round(limit["value"] * (math.sqrt(3) * bus.base_kv / 1000 if limit["type"] == "CURRENT" else 1), 6)
            for side, bus in sides.items()
            for limit in self._limits.get((row["id"], side), ())
        )
        return Ratings(min(limits_mw, default=None))

    def add_injections(self) -> None:
        for row, (bus,) in self._connected("loads", "bus_id"):
            self._draft.add_demand(bus.id, row["p0"])
        for row, (bus,) in self._connected("shunt_compensators", "bus_id"):
            self._draft.add_demand(bus.id, shunt_mw=0.0 if math.isnan(row["g"]) else row["g"] * bus.base_kv**2)
        for row, (bus,) in (*self._connected("generators", "bus_id"), *self._connected("batteries", "bus_id")):
            kind = row.get("energy_source", "storage").lower().replace("other", "generator")
            if row.get("CGMES.originalClass") == "EquivalentInjection":
                self._draft.add_demand(bus.id, -row["target_p"])
            else:
                self._draft.add_unit(Resource(_name(row), bus.id, row["min_p"], row["max_p"], kind=kind))

    def add_lines(self) -> None:
        for row, (tail, head) in self._connected("lines", "bus1_id", "bus2_id"):
            self._add_line(row, tail, head, self._ratings(row, {"ONE": tail, "TWO": head}))

    def _add_line(self, row: _Row, tail: Bus, head: Bus, ratings: Ratings) -> None:
        base_ohm = tail.base_kv * head.base_kv / BASE_MVA
        line = Branch(_name(row), tail.id, head.id, row["r"] / base_ohm, row["x"] / base_ohm, ratings=ratings)
        self._draft.branches.append(line)

    def add_transformers(self) -> None:
        for row, (tail, head) in self._connected("2_windings_transformers", "bus1_id", "bus2_id"):
            self._add_winding(row, "", tail, head, self._ratings(row, {"ONE": tail, "TWO": head}))
        for row in rows(self._network, "3_windings_transformers"):
            legs = {leg: bus for leg in _SIDES if (bus := self._buses.get(row[f"bus{leg}_id"]))}
            if len(legs) < 2:
                self._draft.note(_LEFT_OUT, _name(row))
                continue
            star = Bus(f"{_name(row)}:star", area=legs[min(legs)].area, base_kv=row["rated_u0"])
            self._draft.add_bus(star)
            for leg, bus in legs.items():
                self._add_winding(row, str(leg), bus, star, self._ratings(row, {_SIDES[leg]: bus}))

    def _add_winding(self, row: _Row, leg: str, tail: Bus, head: Bus, ratings: Ratings) -> None:
        """Add a transformer. Its ratio `rho` and angle `alpha` lead from the tail to the impedance at the head."""
        resistance_pu, reactance_pu = (row[f"{one}{leg}_at_current_tap"] * BASE_MVA / head.base_kv**2 for one in "rx")
        tap, shift_deg = head.base_kv / tail.base_kv / row[f"rho{leg}"], 0.0 - row[f"alpha{leg}"]
        name = f"{_name(row)}:{leg}" if leg else _name(row)
        branch = Branch(name, tail.id, head.id, resistance_pu, reactance_pu, tap, shift_deg, ratings, transformer=True)
        self._draft.branches.append(branch)

    def add_boundaries(self) -> None:
        """Add the lines to boundary points. The exchange is fixed, unless the file has the other side too."""
        generation_mw = {row["id"]: row["target_p"] for row in rows(self._network, "boundary_lines_generation")}
        for row, (bus,) in self._connected("boundary_lines", "bus_id"):
            name = f"{row['tie_line_id'] or _name(row)}:boundary"
            point = Bus(name, area=bus.area, base_kv=bus.base_kv, name=row["pairing_key"])
            self._add_line(row, bus, self._draft.buses.setdefault(name, point), self._ratings(row, {"NONE": bus}))
            if not row["paired"]:
                self._draft.add_demand(name, row["p0"] - generation_mw.get(row["id"], 0.0))
                self._draft.note("boundary points whose exchange is fixed", point.name or name)

    def add_links(self) -> None:
        kinds = ("lcc_converter_stations", "vsc_converter_stations")
        stations = {row["id"]: row for kind in kinds for row in rows(self._network, kind)}
        for row in rows(self._network, "hvdc_lines"):
            ends = [stations[row[f"converter_station{side}_id"]] for side in (1, 2)]
            tail, head = (self._buses.get(end["bus_id"]) for end in ends)
            if not tail or not head:
                self._draft.note(_LEFT_OUT, _name(row))
                continue
            line_loss = row["r"] * row["target_p"] / row["nominal_v"] ** 2
            efficiency = (1 - line_loss) * math.prod(1 - end["loss_factor"] / 100 for end in ends)
            link = ControllableLink(_name(row), tail.id, head.id, -row["max_p"], row["max_p"])
            self._draft.add_link(link, None if efficiency == 1 else efficiency)
            problem = "DC lines that the market controls, with the efficiency at their set point"
            self._draft.note(problem, f"{link.id} up to {link.max_mw:g} MW")


def _permanent_limits(network: Any, *, of_all_sets: bool) -> dict[tuple[str, str], list[_Row]]:
    limits: dict[tuple[str, str], list[_Row]] = {}
    for row in rows(network, "loading_limits", show_inactive_sets=of_all_sets):
        if row["acceptable_duration"] == _PERMANENT and 0 < row["value"] < _NO_RATING:
            limits.setdefault((row["element_id"], row["side"]), []).append(row)
    return limits


def _name(row: _Row) -> str:
    return str(row["id"]).strip()

"""Reads PyPSA networks: folders of CSV files, and netCDF files. PyPSA parses them, so it has to be installed.

GridAccord dispatches existing capacities and plans no investments, so it ignores many of PyPSA's attributes. The reader
warns if an ignored attribute has a non-default value. It also warns about elements that it cannot import.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from importlib import import_module
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Any

from topology.composites import Mix, lossy_link
from topology.errors import GridError
from topology.grid import (
    ELECTRICITY,
    Branch,
    Bus,
    Case,
    ControllableLink,
    Converter,
    CostRow,
    Grid,
    Output,
    Ratings,
    Resource,
    SeriesRow,
    StoreRow,
)
from topology.validation import counted, store_remedy, validate

BASE_MVA = 100.0
NETCDF = ".nc"
_ELECTRIC = ("AC", "DC")
_COSTS = ("marginal_cost", "marginal_cost_quadratic")
_POWER = frozenset({"p_nom", "p_nom_extendable", "p_min_pu", "p_max_pu"})
_OPERATION = _POWER | {"committable", *_COSTS}
_STORAGE = frozenset({"carrier", "standing_loss"})
_BRANCH = frozenset({"x", "r", "type", "s_nom", "s_nom_extendable", "s_max_pu", "v_ang_max", "length", "v_nom"})
_READ: Mapping[str, frozenset[str]] = {
    "buses": frozenset({"v_nom", "x", "y", "carrier", "area", "country"}),
    "loads": frozenset({"p_set", "sign", "carrier"}),
    "generators": _OPERATION | {"carrier", "sign"},
    "links": _OPERATION | {"carrier"},
    "lines": _BRANCH | {"carrier", "num_parallel"},
    "transformers": _BRANCH | {"tap_ratio", "tap_side", "tap_position", "phase_shift", "model", "num_parallel"},
    "storage_units": _STORAGE | _POWER | {"max_hours", "state_of_charge_initial", "inflow"},
    "stores": _STORAGE | {"e_nom", "e_nom_extendable", "e_min_pu", "e_max_pu", "e_initial"},
}
_LEFT_OUT = ("processes", "shunt_impedances", "global_constraints")


def is_pypsa(path: Path) -> bool:
    """Return whether a path is a netCDF file, or a folder that PyPSA wrote."""
    return path.suffix == NETCDF or ((path / "network.csv").is_file() and not (path / "system.csv").exists())


def pypsa_library(source: str) -> Any:
    """Import PyPSA. Raises GridError, which names `source`, if PyPSA is not installed."""
    try:
        library = import_module("pypsa")
    except ModuleNotFoundError as error:
        remedy = "install it with `make install WITH=pypsa` in the project's folder"
        raise GridError(source, "", f"PyPSA networks need the library {error.name}", remedy) from None
    library.options.general.allow_network_requests = False
    library.options.api.legacy_string_dtype = True  # The default setting triggers a warning.
    logging.getLogger("pypsa").setLevel(logging.WARNING)
    return library


def read_pypsa(path: Path) -> Case:
    """Read the network at `path`."""
    library, source = pypsa_library(str(path)), str(path)
    try:
        network = library.Network(path)
    except (OSError, ValueError, KeyError) as error:
        raise GridError(source, "", f"PyPSA cannot read it ({error})", "give a network that PyPSA wrote") from None
    return _Reader(source, path.stem, network).case()


@dataclass
class _Elements:
    """The active elements of one kind, such as links."""

    source: str
    kind: str
    components: Any
    averaged: set[str] = field(default_factory=set)

    @cached_property
    def rows(self) -> dict[str, dict[str, Any]]:
        """The constant attributes of each element."""
        rows = self.components.static.to_dict("index")
        return {str(name): row for name, row in rows.items() if row.get("active", True)}

    @cached_property
    def series(self) -> dict[str, dict[str, list[float]]]:
        """The attributes that vary, by attribute and element."""
        return {name: frame.to_dict("list") for name, frame in self.components.dynamic.items() if len(frame.columns)}

    def values(self, name: str, attribute: str) -> list[float]:
        """Return the value of an attribute in each snapshot, or a single one if it does not vary."""
        return self.series.get(attribute, {}).get(name) or [float(self.rows[name][attribute])]

    def number(self, name: str, attribute: str) -> float:
        """Return the value of an attribute, or its average if it varies."""
        values = self.values(name, attribute)
        if len(set(values)) > 1:
            self.averaged.add(f"{attribute} of {name}")
        return fmean(values)

    def capacity(self, name: str, attribute: str) -> float:
        """Return a capacity. Raises GridError if the capacity is extendable, and so not yet fixed."""
        if self.rows[name][f"{attribute}_extendable"]:
            remedy = "run `n.optimize()` and `n.optimize.fix_optimal_capacities()` in PyPSA, and save the network again"
            raise GridError(self.source, f"{self.kind} {name}", "its capacity is not chosen yet", remedy)
        return float(self.rows[name][attribute])

    def limits_mw(self, name: str, attribute: str) -> list[float]:
        """Return the limits of power in MW that follow from `p_min_pu` or `p_max_pu`."""
        capacity_mw = self.capacity(name, "p_nom")
        return [capacity_mw * value if value else 0.0 for value in self.values(name, attribute)]

    def unread(self) -> list[str]:
        """Return the ignored attributes for which some element has a non-default value."""
        defaults = self.components.defaults
        inputs = {name for name, status in defaults["status"].items() if str(status).startswith("Input")}
        given = {name for row in self.rows.values() for name, value in row.items() if name not in defaults.index}
        for name in inputs & set(self.components.static.columns):
            if any(not _same(row[name], defaults["default"][name]) for row in self.rows.values()):
                given.add(name)
        curves = {name for name, frame in getattr(self.components, "piecewise", {}).items() if len(frame.columns)}
        found = (given | (inputs & self.series.keys())) - _READ[self.kind] - {"active"}
        return [
            *sorted(name for name in found if not name.startswith(("bus", "efficiency"))),
            *(f"piecewise {name}" for name in sorted(curves)),
        ]


def _same(value: Any, default: Any) -> bool:
    """Return whether a value is the default. PyPSA writes missing values in several ways."""
    missing = ("", "nan", "None", "<NA>")
    return str(default) in missing if str(value) in missing else value == default


class _Reader:
    """Turns a PyPSA network into a case."""

    def __init__(self, source: str, name: str, network: Any) -> None:
        self._source, self._name, self._network = source, name, network
        self._times = self._read_times()
        steps = [later - time for time, later in pairwise(map(datetime.fromisoformat, self._times))]
        self._step = min(steps, default=timedelta(hours=1))
        network.calculate_dependent_values()
        self._kinds = {kind: _Elements(source, kind, getattr(network.c, kind)) for kind in _READ}
        self._carrier = {name: _carrier(row["carrier"]) for name, row in self._kinds["buses"].rows.items()}
        self._units: list[Resource] = []
        self._costs: list[CostRow] = []
        self._series: list[SeriesRow] = []
        self._lossy: list[str] = []
        self._one_way: list[str] = []

    def case(self) -> Case:
        """Return the case, with warnings about everything that could not be imported."""
        buses = list(self._buses())
        bus_of = {bus.id: bus for bus in buses}
        for name, row in self._kinds["generators"].rows.items():
            self._add_generator(name, row)
        links: list[ControllableLink] = []
        converters: list[Converter] = []
        taken = {*self._carrier, *self._kinds["generators"].rows}
        for name, row in self._kinds["links"].rows.items():
            outputs = tuple(self._outputs(name, row))
            if len(outputs) == 1 and self._carrier.get(outputs[0].bus) == self._carrier.get(row["bus0"]):
                for part in self._link(name, row, outputs[0], bus_of):
                    buses += part.inside
                    links += part.links
                    converters += part.converters
                    self._units += part.units
            else:
                converters.append(self._converter(name, f"link {name}" if name in taken else name, row, outputs))
        branches = [*self._branches("lines"), *self._branches("transformers")]
        grid = Grid(
            self._name, BASE_MVA, tuple(buses), tuple(branches), tuple(self._units), tuple(links), tuple(converters)
        )
        found = validate(grid)
        remedies = {one: store_remedy(one, grid) for one in (*self._storage_units(), *self._stores(grid))}
        for remedy in sorted(set(remedies.values()) - {""}):
            found += (counted(f"stores left out ({remedy})", [one.id for one in remedies if remedies[one] == remedy]),)
        stores = tuple(one for one, remedy in remedies.items() if not remedy)
        return Case(grid, tuple(self._costs), tuple(self._series), (*self._warnings(branches), *found), stores)

    def _storage_units(self) -> Iterator[StoreRow]:
        units = self._kinds["storage_units"]
        for name, row in units.rows.items():
            power_mw, gained = units.capacity(name, "p_nom"), units.number(name, "efficiency_store")
            yield StoreRow(
                id=name,
                bus=row["bus"],
                max_mwh=power_mw * row["max_hours"],
                # Reservoirs without a pump often have a charging efficiency of zero.
                charge_mw=-power_mw * units.number(name, "p_min_pu") if gained else 0.0,
                discharge_mw=power_mw * units.number(name, "p_max_pu"),
                charge_efficiency=gained or 1.0,
                discharge_efficiency=units.number(name, "efficiency_dispatch"),
                loss_per_h=units.number(name, "standing_loss"),
                initial_mwh=row["state_of_charge_initial"],
                inflow_mw=units.number(name, "inflow"),
            )

    def _stores(self, grid: Grid) -> Iterator[StoreRow]:
        """Yield PyPSA's stores. Each can fill or empty in one snapshot, unless converters limit its power."""
        stores, hours = self._kinds["stores"], self._step / timedelta(hours=1)
        for name, row in stores.rows.items():
            size_mwh, (fed_mw, drawn_mw) = stores.capacity(name, "e_nom"), self._through_links_mw(grid, row["bus"])
            yield StoreRow(
                id=f"store {name}" if name in self._kinds["storage_units"].rows else name,
                bus=row["bus"],
                max_mwh=size_mwh * stores.number(name, "e_max_pu"),
                charge_mw=min(size_mwh / hours, fed_mw),
                discharge_mw=min(size_mwh / hours, drawn_mw),
                loss_per_h=stores.number(name, "standing_loss"),
                initial_mwh=row["e_initial"],
                min_mwh=size_mwh * stores.number(name, "e_min_pu"),
            )

    def _through_links_mw(self, grid: Grid, bus: str) -> tuple[float, float]:
        """Return the maximum power that converters can feed into a store's bus, and the maximum that they can draw.

        Both are infinite if the bus also has a load, a generator, a branch or a link.
        """
        lines: tuple[Branch | ControllableLink, ...] = (*grid.branches, *grid.links)
        others = {row["bus"] for kind in ("loads", "generators") for row in self._kinds[kind].rows.values()}
        if bus in others or any(bus in (line.from_bus, line.to_bus) for line in lines):
            return math.inf, math.inf
        most_mw = {unit.bus: unit.max_mw for unit in grid.resources}
        fed = (most_mw[one.id] * end.efficiency for one in grid.converters for end in one.outputs if end.bus == bus)
        return math.fsum(fed), math.fsum(most_mw[one.id] for one in grid.converters if one.from_bus == bus)

    def _read_times(self) -> tuple[str, ...]:
        """Return the times of the snapshots, or nothing if there is a single snapshot without a time."""
        snapshots = self._network.snapshots
        if self._network.has_scenarios:
            raise GridError(self._source, "", "it has several scenarios", "save a network with one of them")
        if hasattr(snapshots, "tz"):
            return tuple(f"{time.isoformat()}+00:00" for time in snapshots)
        if len(snapshots) > 1:
            remedy = "give them times with `n.set_snapshots(pandas.date_range(...))`"
            raise GridError(self._source, "snapshots", "they are not timestamps", remedy)
        return ()

    def _add_series(self, element: str, name: str, values_mw: Sequence[float]) -> None:
        values = values_mw if len(values_mw) > 1 else [*values_mw] * len(self._times)
        self._series += (SeriesRow(time, element, name, value) for time, value in zip(self._times, values, strict=True))

    def _buses(self) -> Iterator[Bus]:
        loads = self._kinds["loads"]
        demand_mw: dict[str, list[float]] = {}
        for name, row in loads.rows.items():
            if row["bus"] not in self._carrier:
                problem = f"bus {row['bus']!r} does not exist"
                raise GridError(self._source, f"load {name}", problem, "add the bus or correct the load")
            own = [-row["sign"] * value for value in loads.values(name, "p_set")]
            before = demand_mw.get(row["bus"], [0.0])
            size = max(len(own), len(before))
            parts = (values if len(values) == size else values * size for values in (own, before))
            demand_mw[row["bus"]] = [sum(pair) for pair in zip(*parts, strict=True)]
        for bus, values in demand_mw.items():
            self._add_series("demand", bus, values)
        for name, row in self._kinds["buses"].rows.items():
            is_placed = bool(row["x"] or row["y"])
            yield Bus(
                id=name,
                demand_mw=fmean(demand_mw.get(name, [0.0])),
                area=str(row.get("area") or row.get("country") or "1"),
                base_kv=float(row["v_nom"]),
                latitude_deg=float(row["y"]) if is_placed else None,
                longitude_deg=float(row["x"]) if is_placed else None,
                carrier=self._carrier[name],
            )

    def _add_generator(self, name: str, row: Mapping[str, Any]) -> None:
        if row["sign"] != 1:
            remedy = "declare a load, or a generator with negative p_min_pu"
            raise GridError(self._source, f"generator {name}", f"its sign is {row['sign']:g}", remedy)
        self._add_unit("generators", name, name, row["bus"], row["carrier"] or "generator")

    def _add_unit(self, kind: str, name: str, unit: str, bus: str, label: str) -> None:
        """Add the resource that represents a generator or converter, with its costs and time series.

        In a case with time series, the market lets units run below `min_mw`. A strict minimum (`p_min_pu`) is
        therefore stored in the series `must_take` instead.
        """
        elements = self._kinds[kind]
        most_mw, least_mw = (elements.limits_mw(name, limit) for limit in ("p_max_pu", "p_min_pu"))
        must_run = max(least_mw) > 0 and bool(self._times) and not elements.rows[name]["committable"]
        if must_run:
            self._add_series("must_take", unit, [max(value, 0.0) for value in least_mw])
        if len(set(most_mw)) > 1:
            self._add_series("available", unit, most_mw)
        lowest_mw = 0.0 if must_run else elements.capacity(name, "p_nom") * elements.number(name, "p_min_pu")
        if kind == "links" and lowest_mw < 0:
            self._one_way.append(name)
            lowest_mw = 0.0
        carrier = self._carrier.get(elements.rows[name]["bus0"] if kind == "links" else bus, ELECTRICITY)
        self._units.append(Resource(unit, bus, lowest_mw, max(most_mw), carrier, label))
        self._add_cost(elements, name, unit)

    def _add_cost(self, elements: _Elements, name: str, unit: str) -> None:
        linear, quadratic = (elements.number(name, cost) for cost in _COSTS)
        if linear or quadratic:
            self._costs.append(CostRow(unit, (0.0, linear, quadratic) if quadratic else (0.0, linear)))

    def _outputs(self, name: str, row: Mapping[str, Any]) -> Iterator[Output]:
        """Return the buses that a link feeds. Extra outputs (`bus2` and up) are skipped if their efficiency is zero."""
        links = self._kinds["links"]
        yield Output(row["bus1"], links.number(name, "efficiency"))
        for port in range(2, len(row)):
            bus = row.get(f"bus{port}")
            if bus and (efficiency := links.number(name, f"efficiency{port}")):
                yield Output(bus, efficiency)

    def _link(self, name: str, row: Mapping[str, Any], output: Output, bus_of: Mapping[str, Bus]) -> list[Mix]:
        """Return the elements of a link between buses of the same carrier, and add its costs."""
        links = self._kinds["links"]
        capacity_mw = links.capacity(name, "p_nom")
        low, high = (capacity_mw * links.number(name, limit) for limit in ("p_min_pu", "p_max_pu"))
        link = ControllableLink(name, row["bus0"], output.bus, low, high)
        is_free = output.efficiency == 1 and not any(links.number(name, cost) for cost in _COSTS)
        if is_free or output.bus not in bus_of:
            return [Mix((), (), links=(link,))]
        if low < 0:
            self._lossy.append(name)
        parts = list(lossy_link(link, output.efficiency, bus_of[link.from_bus], bus_of[link.to_bus]))
        for part in parts:
            self._add_cost(links, name, part.units[0].id)
        return parts

    def _converter(self, name: str, unit: str, row: Mapping[str, Any], outputs: tuple[Output, ...]) -> Converter:
        self._add_unit("links", name, unit, unit, row["carrier"] or "converter")
        return Converter(unit, row["bus0"], outputs)

    def _branches(self, kind: str) -> Iterator[Branch]:
        elements = self._kinds[kind]
        for name, row in elements.rows.items():
            is_direct = self._kinds["buses"].rows.get(row["bus0"], {}).get("carrier") == "DC"
            rating_mw = elements.capacity(name, "s_nom") * elements.number(name, "s_max_pu")
            angle_deg = float(row.get("v_ang_max", math.inf))
            yield Branch(
                id=f"transformer {name}" if kind == "transformers" and name in self._kinds["lines"].rows else name,
                from_bus=row["bus0"],
                to_bus=row["bus1"],
                resistance_pu=0.0,
                reactance_pu=float(row["r_pu_eff" if is_direct else "x_pu_eff"]) * BASE_MVA,
                shift_deg=elements.number(name, "phase_shift") if kind == "transformers" else 0.0,
                ratings=Ratings(None if math.isinf(rating_mw) else rating_mw),
                angle_min_deg=None if math.isinf(angle_deg) else -angle_deg,
                angle_max_deg=None if math.isinf(angle_deg) else angle_deg,
                transformer=kind == "transformers",
            )

    def _warnings(self, branches: Sequence[Branch]) -> Iterator[str]:
        """Return a warning for each kind of data that is lost or changed on import."""
        for kind, elements in self._kinds.items():
            if unread := elements.unread():
                yield f"attributes of {kind} that are not read: {', '.join(unread)}"
            if elements.averaged:
                yield counted(
                    f"values of {kind} that vary and are replaced by their average", sorted(elements.averaged)
                )
        for kind in _LEFT_OUT:
            if rows := _Elements(self._source, kind, getattr(self._network.c, kind)).rows:
                yield counted(f"{kind.replace('_', ' ')} left out", list(rows))
        weights = self._network.snapshot_weightings["objective"].tolist()
        if {timedelta(hours=weight) for weight in weights} != {self._step}:
            yield "the weightings of snapshots are not read: the interval length is the shortest time between snapshots"
        if self._lossy:
            yield counted("links whose losses and costs apply in both directions, unlike in PyPSA", self._lossy)
        if self._one_way:
            yield counted("links between carriers that cannot run backwards, unlike in PyPSA", self._one_way)
        shifted = [branch.id for branch in branches if branch.shift_deg]
        if shifted:
            yield counted("transformers whose phase shift is ignored unless you use --convention matpower", shifted)


def _carrier(name: str) -> str:
    return ELECTRICITY if name in _ELECTRIC else name

"""The attributes of a PyPSA network's elements, as arrays over all snapshots.

An array has a single entry if the attribute is constant. The scenarios of a stochastic network follow one another.
"""

from __future__ import annotations

import re
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

import numpy as np

from topology.arrays import FloatArray
from topology.errors import GridError
from topology.pypsa.schema import PIECEWISE, Verdict, verdict_on

STORES = ("storage_units", "stores")
CONVERTERS = ("links", "processes")
BRANCHES = ("lines", "transformers")
DISPATCHED = ("generators", *CONVERTERS, *STORES)
AUXILIARY = "gridaccord_auxiliary"
"""An export fills this column for the elements that only express a rule of other elements."""
EMITTED = "CO2 of converters"
"""The name of the auxiliary bus and generator that take up the emissions of links, in tonnes."""
CANDIDATE = "gridaccord_candidate"
"""The mark of an element whose size a study chooses."""
_CAPACITY = dict.fromkeys(DISPATCHED, "p_nom") | dict.fromkeys(BRANCHES, "s_nom") | {"stores": "e_nom"}
_SOLVER_TOLERANCE = 1e-4


def compact(values: FloatArray) -> FloatArray:
    """Return a single entry if all are the same."""
    return values[:1] if (values == values[0]).all() else values


def divided(dividend: FloatArray, divisor: FloatArray) -> FloatArray:
    """Return the quotients, with 0 where the divisor is 0 or not set."""
    return np.asarray(dividend / np.where(np.abs(divisor) > 0, divisor, np.inf))


class _Table:
    """The elements of one kind in one scenario."""

    def __init__(self, components: Any, scenario: str | None) -> None:
        static = components.static if scenario is None else components.static.xs(scenario, level="scenario")
        self.rows: dict[str, dict[str, Any]] = {str(name): row for name, row in static.to_dict("index").items()}
        self.defaults: dict[str, Any] = components.defaults["default"].to_dict()
        self.series: dict[tuple[str, str], FloatArray] = {
            (str(column if scenario is None else column[1]), attribute): values
            for attribute, frame in components.dynamic.items()
            if len(frame.columns) and attribute in self.defaults
            for column, values in zip(frame.columns, frame.to_numpy(dtype=np.float64).T, strict=True)
            if scenario is None or column[0] == scenario
        }

    def values(self, name: str, attribute: str, absent: float) -> FloatArray:
        if (name, attribute) in self.series:
            return self.series[name, attribute]
        return np.array([self.rows[name].get(attribute, self.defaults.get(attribute, absent))], dtype=np.float64)


@dataclass(frozen=True, eq=False)
class Element:
    """An element of a network. `active` is 1 in the snapshots in which it exists, and otherwise 0."""

    source: str
    kind: str
    name: str
    tables: tuple[_Table, ...]
    snapshots: int
    active: FloatArray
    curves: dict[str, Any]

    @property
    def row(self) -> dict[str, Any]:
        """The constant attributes."""
        return self.tables[0].rows[self.name]

    def error(self, problem: str, remedy: str) -> GridError:
        return GridError(self.source, f"{self.kind} {self.name}", problem, remedy)

    def text(self, attribute: str) -> str:
        value = str(self.row.get(attribute, ""))
        return "" if value in ("nan", "None", "<NA>") else value

    def optional(self, attribute: str, absent: float = np.nan) -> FloatArray:
        """Return an attribute, which is NaN where it is not set. `absent` stands in if this kind lacks it."""
        parts = [table.values(self.name, attribute, absent) for table in self.tables]
        return compact(parts[0] if len(parts) == 1 else np.concatenate([np.resize(p, self.snapshots) for p in parts]))

    def __getitem__(self, attribute: str) -> FloatArray:
        """Return an attribute, or zero if this kind lacks it. Raises GridError if a value is missing."""
        values = self.optional(attribute, 0.0)
        if np.isnan(values).any():
            snapshot = int(np.isnan(values).argmax()) % self.snapshots + 1
            raise self.error(f"{attribute} has no value in snapshot {snapshot}", "give a number for every snapshot")
        return values

    def result(self, attribute: str) -> FloatArray:
        """Return a result of the optimization."""
        return np.nan_to_num(self.optional(attribute)) * self.active

    def is_set(self, *attributes: str) -> bool:
        """Return whether one of these attributes has a finite value in some snapshot."""
        return any(np.isfinite(self.optional(attribute)).any() for attribute in attributes)

    @property
    def is_extendable(self) -> bool:
        return bool(self.row[f"{_CAPACITY[self.kind]}_extendable"])

    @property
    def size_name(self) -> str:
        """The attribute that has the existing capacity, such as `p_nom`."""
        return _CAPACITY[self.kind]

    def choose_size(self, size: float) -> None:
        """Make an extendable element a candidate, with this size instead of its optimal capacity."""
        for table in self.tables:
            table.rows[self.name].update({f"{self.size_name}_opt": size, CANDIDATE: True})

    @property
    def optimal_capacity(self) -> FloatArray:
        return np.maximum(self.optional(f"{_CAPACITY[self.kind]}_opt"), 0.0)

    @property
    def capacity(self) -> FloatArray:
        return self.optimal_capacity if self.is_extendable else self[_CAPACITY[self.kind]]

    @property
    def is_removed(self) -> bool:
        """True if it has an existing capacity, but none in the results. It may also have joined after the solve."""
        return bool(self.row[_CAPACITY[self.kind]] > 0 and not self.capacity.any())

    def limit(self, share: str) -> FloatArray:
        """Return a share of the capacity, such as `p_max_pu`. None of an infinite capacity is zero."""
        shares = self[share] * self.active
        return np.where(shares == 0, 0.0, self.capacity) * shares

    @property
    def ports(self) -> list[tuple[str, FloatArray]]:
        """The element's buses, each with the power that it receives for each unit of the element's `p`."""
        if self.kind not in CONVERTERS:
            return [(self.text("bus"), self["sign"])]
        found = []
        for port in sorted(int(name[3:]) for name in self.row if re.fullmatch(r"bus\d+", name) and self.text(name)):
            if self.kind == "processes":
                ratio = self[f"rate{port}"]
            else:
                ratio = self[f"efficiency{port if port > 1 else ''}"] if port else np.array([-1.0])
            if port < 2 or ratio.any():
                found.append((self.text(f"bus{port}"), ratio))
        return found


def _fit_capacity(element: Element) -> bool:
    """Move a saved capacity into its limits, and return whether it was outside them.

    An element that has joined a solved network has the default result of 0. It keeps its existing capacity.
    """
    size = _CAPACITY[element.kind]
    limits = (f"{size}_set", f"{size}_set") if element.is_set(f"{size}_set") else (f"{size}_min", f"{size}_max")
    least, most = (element.optional(limit)[0] for limit in limits)
    saved = np.nan_to_num(element.optimal_capacity[0])
    leeway = _SOLVER_TOLERANCE * (1 + saved)
    if not (saved + leeway < least or saved - leeway > most):
        return False
    for table in element.tables:
        table.rows[element.name][f"{size}_opt"] = float(np.fmin(np.fmax(saved or element.row[size], least), most))
    return True


def _check_standard_types(source: str, network: Any) -> None:
    for kind, table in zip(BRANCHES, ("line_types", "transformer_types"), strict=True):
        types = network.c[kind].static["type"]
        unknown = types[~types.isin(["", *network.c[table].names])]
        if not unknown.empty:
            problem = f"the type {unknown.iloc[0]!r} is not in {table}"
            raise GridError(source, f"{kind} {unknown.index[0]}", problem, "add it there, or leave `type` empty")


class Elements:
    """The active elements of a network. Raises GridError if the market cannot represent one of them."""

    def __init__(self, source: str, network: Any, *, has_candidates: bool = False) -> None:
        """If the network `has_candidates`, the caller chooses the size of each extendable element."""
        self.source, self.network = source, network
        self.has_candidates = has_candidates
        _check_standard_types(source, network)
        network.calculate_dependent_values()
        self._kinds = {
            kind: self._read(kind)
            for kind in ("buses", "loads", "shunt_impedances", "carriers", "global_constraints", *_CAPACITY)
        }
        self.auxiliary = {(one.kind, one.name): one for one in self.of(*self._kinds) if one.text(AUXILIARY)}
        """These elements are no part of the case, so `of` leaves them out. The network keeps them for PyPSA's plan."""
        self.link_co2_t_per_mwh: dict[Element, FloatArray] = {}
        if self.auxiliary:
            self._detach_auxiliary()
        self.buses = {bus.name: bus for bus in self.of("buses")}
        for element in self.of("loads", *_CAPACITY):
            self._check(element)
        self.extendable = [one for one in self.of(*_CAPACITY) if one.is_extendable]
        is_solved = network.is_solved or any(one.optimal_capacity.any() for one in self.extendable)
        self.is_expanded = bool(is_solved or has_candidates)
        """True if the `extendable` elements have their optimal capacities. Otherwise they keep the existing ones."""
        for element in () if self.is_expanded else self.extendable:
            element.row[f"{_CAPACITY[element.kind]}_extendable"] = False
        if self.extendable and not self.is_expanded and not any(one.capacity.any() for one in self.of("generators")):
            remedy = "run `n.optimize()` in PyPSA and save the network again, or study it with `extendable: true`"
            raise self.extendable[0].error("its capacity is not chosen yet", remedy)
        solved = self.extendable if self.is_expanded and not has_candidates else ()
        self.resized = [element for element in solved if _fit_capacity(element)]
        """The extendable elements whose saved capacity was outside their limits. The saved results are then stale."""

    def fixed_network(self) -> Any:
        """Return a copy with the capacities that the elements have, so that PyPSA optimizes only its operation."""
        # The caller may still change or expand the original. Its model holds a solver, which cannot be copied.
        network = deepcopy(self.network, {id(vars(self.network).get("_model")): None})
        if self.is_expanded:
            network.optimize.fix_optimal_capacities()
        for element in self.extendable if self.has_candidates else self.resized:
            static = getattr(network.c, element.kind).static
            static.loc[static.index.get_level_values(-1) == element.name, _CAPACITY[element.kind]] = element.capacity[0]
        for kind, capacity in _CAPACITY.items():
            getattr(network.c, kind).static[f"{capacity}_extendable"] = False
            # PyPSA fails on a set capacity that is not extendable.
            getattr(network.c, kind).static[f"{capacity}_set"] = np.nan
        return network

    def solved_as(self, network: Any) -> Elements:
        """Return the elements of a solved `fixed_network`. Candidates stay marked as such."""
        solved = Elements(self.source, network, has_candidates=self.has_candidates)
        chosen = {(element.kind, element.name) for element in self.extendable if self.has_candidates}
        for element in solved.of(*_CAPACITY):
            if (element.kind, element.name) in chosen:
                element.choose_size(float(element.capacity[0]))
        return solved

    def of(self, *kinds: str) -> list[Element]:
        return [element for kind in kinds for element in self._kinds[kind]]

    def worth(self, element: Element) -> FloatArray:
        """Return what an element earns for a MWh at the saved prices of its buses."""
        return sum((ratio * self.buses[bus].result("marginal_price") for bus, ratio in element.ports), np.zeros(1))

    def _detach_auxiliary(self) -> None:
        """Let each branch end at its real bus, and turn each link's port for CO2 into a rate of emission."""
        for members in self._kinds.values():
            members[:] = [element for element in members if not element.text(AUXILIARY)]
        for branch in self.of(*BRANCHES):
            if coupler := self.auxiliary.get(("transformers", branch.text("bus1"))):
                branch.row["bus1"] = coupler.row["bus1"]
        for link in self.of("links") if ("generators", EMITTED) in self.auxiliary else ():
            if (rate := dict(link.ports).get(EMITTED)) is not None:
                self.link_co2_t_per_mwh[link] = rate
            link.row.update({port: "" for port in link.row if link.text(port) == EMITTED})

    def _read(self, kind: str) -> list[Element]:
        network, components = self.network, getattr(self.network.c, kind)
        if components.static.empty:
            return []
        tables = tuple(_Table(components, one) for one in (network.scenarios if network.has_scenarios else [None]))
        curves = {attribute: frame for attribute, frame in components.piecewise.items() if len(frame.columns)}
        count, found = len(network.snapshots), []
        period = network.snapshots.get_level_values(0).to_numpy() if network.has_periods else None
        for name in tables[0].rows:
            by_table = (_active(table.rows[name], period, may_build=self.has_candidates) for table in tables)
            active = compact(np.concatenate([np.resize(values, count) for values in by_table]))
            own = {attribute: frame[name] for attribute, frame in curves.items() if name in frame}
            if active.any():
                found.append(Element(self.source, kind, name, tables, count, active.copy(), own))
        return found

    def _check(self, element: Element) -> None:
        for attribute, value in element.row.items():
            is_needed = attribute in element.tables[0].defaults and attribute in ("bus", "bus0", "bus1")
            is_further = element.kind in CONVERTERS and re.fullmatch(r"bus\d+", attribute) and element.text(attribute)
            if (is_needed or is_further) and element.text(attribute) not in self.buses:
                raise element.error(f"bus {value!r} does not exist", "add the bus or correct the name")
            if verdict_on(element.kind, attribute) is Verdict.REFUSED and value > 0:
                raise element.error(f"it has a {attribute}, which the market cannot follow", "set it to 0")
        for attribute in element.curves:
            if verdict_on(element.kind, PIECEWISE + attribute) in (Verdict.REFUSED, None):
                raise element.error(f"its {attribute} is piecewise", "give one value, or an element for each piece")


def lacks_circuits(row: dict[str, Any]) -> bool:
    """PyPSA-Eur keeps planned lines with no circuits. A standard type then has an infinite impedance."""
    return bool(row.get("num_parallel") == 0 and not np.isfinite(row["x"]))


def _active(row: dict[str, Any], period: FloatArray | None, *, may_build: bool) -> FloatArray:
    is_unbuilt = lacks_circuits(row) and not (row["s_nom"] or row["s_nom_opt"] or may_build * row["s_nom_extendable"])
    active = np.array([row.get("active", True) and not is_unbuilt], dtype=np.float64)
    if period is None or "build_year" not in row:
        return active
    return np.where((row["build_year"] <= period) & (period < row["build_year"] + row["lifetime"]), active, 0.0)

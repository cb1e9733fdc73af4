"""Makes copies of a case, with other sizes, ids or base power, and joins them to another case."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain
from typing import Any

from topology.grid import Case, ReactiveCurve
from topology.series import Series
from topology.varying import FIXED_CO2, QUANTITIES, REACTIVE_DEMAND, UNIT_MVAR

_BY_ID = {
    "grid": "buses branches resources links converters interfaces named_outages former_parts left_out",
    "commitment": "units",
    "reactive": "buses units charging_pu conductance_pu without_limits taps ranges curves ratios without_curves stores "
    "with_minimum with_maximum loads stations emergency_bands",
    "case": "costs stores refilled store_costs derived_powers guessed_link_limits_mw free_energy_stores",
}
"""For each part of a case, the fields that a copy keeps. They hold elements, ids, or values by id."""
_REFERENCES = ("id", "bus", "from_bus", "to_bus", "resource", "link", "outage_group", "circuit_of")
_LISTS_OF_REFERENCES = ("outputs", "branches", "links", "units")
_SIZES = (
    *("min_mw", "max_mw", "ramp_mw_per_h", "saved_mw", "min_mvar", "max_mvar", "demand_mw", "demand_mvar"),
    *("min_mwh", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw", "inflow_mw"),
)
_EXPONENTS = {
    **dict.fromkeys((*_SIZES, "demand", REACTIVE_DEMAND, "available", "must_take", UNIT_MVAR), 1),
    **dict.fromkeys(("fixed_cost", FIXED_CO2), 1),
    "quadratic_cost": -1,
}
"""A series follows the size of its element with this exponent."""


def left_out_of_copies(case: Case) -> list[str]:
    """Return the names of the data that a case has, and that `joined` does not take from it."""
    data = {
        "actual values": case.actual,
        "reserves": case.commitment.reserves or case.commitment.reserve_offers,
        "series of the day-ahead stage": case.commitment.series,
        "limits on CO2 or energy": case.budgets,
        "price zones": case.grid.shift_keys or case.grid.borders,
    }
    return [name for name, given in data.items() if given]


def on_base(case: Case, base_mva: float) -> Case:
    """Return the same case with its per unit values on another base power."""
    ratio = base_mva / case.grid.base_mva
    branches = tuple(_scaled(line, ratio, ("resistance_pu", "reactance_pu")) for line in case.grid.branches)
    columns = {key: values * ratio if key[0] == "reactance" else values for key, values in case.table.columns.items()}
    reactive = replace(
        case.reactive,
        charging_pu={line: value / ratio for line, value in case.reactive.charging_pu.items()},
        conductance_pu={line: value / ratio for line, value in case.reactive.conductance_pu.items()},
    )
    grid = replace(case.grid, base_mva=base_mva, branches=branches)
    return replace(case, grid=grid, series=Series(case.table.times, columns), reactive=reactive)


def resized(case: Case, loads: Mapping[str, float], devices: Mapping[str, float]) -> Case:
    """Return the case with a factor on the demand of some buses, and on the size of some units and stores.

    A unit or store with a factor of 0 is left out.
    """

    def present(by_id: Iterable[tuple[str, Any]]) -> Iterator[tuple[str, Any, float]]:
        return ((name, value, factor) for name, value in by_id if (factor := devices.get(name, 1.0)))

    def sized(records: Iterable[Any]) -> tuple[Any, ...]:
        return tuple(_scaled(record, factor) for _, record, factor in present((one.id, one) for one in records))

    columns = {}
    for (quantity, name), values in case.table.columns.items():
        factors = {"bus": loads, "unit": devices, "store": devices}.get(QUANTITIES[quantity].owner, {})
        if factor := factors.get(name, 1.0):
            columns[quantity, name] = values * factor ** _EXPONENTS.get(quantity, 0)
    data = case.reactive
    reactive = replace(
        data,
        buses={bus: _scaled(row, loads.get(bus, 1.0)) for bus, row in data.buses.items()},
        units={name: _scaled(row, factor) for name, row, factor in present(data.units.items())},
        ranges={name: _scaled(row, factor) for name, row, factor in present(data.ranges.items())},
        curves={name: _scaled_curve(curve, factor) for name, curve, factor in present(data.curves.items())},
        stores={store.id: store for store in sized(data.stores.values())},
    )
    outages = (
        replace(outage, units=tuple(unit for unit in outage.units if devices.get(unit, 1.0)))
        for outage in case.grid.named_outages
    )
    grid = replace(
        case.grid,
        buses=tuple(_scaled(bus, loads.get(bus.id, 1.0)) for bus in case.grid.buses),
        resources=sized(case.grid.resources),
        named_outages=tuple(outage for outage in outages if outage.elements),
    )
    costs = present((cost.resource, cost) for cost in case.costs)
    rules = present((row.id, row) for row in case.commitment.units)
    return replace(
        case,
        grid=grid,
        costs=tuple(cost.resized(name, factor) for name, cost, factor in costs),
        series=Series(case.table.times, columns),
        stores=sized(case.stores),
        store_costs={name: cost.resized(name, factor) for name, cost, factor in present(case.store_costs.items())},
        commitment=replace(case.commitment, units=tuple(row.scaled(size=factor) for _, row, factor in rules)),
        reactive=reactive,
    )


def _scaled_curve(curve: ReactiveCurve, factor: float) -> ReactiveCurve:
    of_input = factor if curve.follows == "power" else 1.0
    return curve._replace(points=tuple((given * of_input, mvar * factor) for given, mvar in curve.points))


def _scaled(record: Any, factor: float, names: Iterable[str] = _SIZES) -> Any:
    values = {name: value * factor for name, value in _values(record, names)}
    for name, points in _values(record, ["part_load_co2"]):
        values[name] = tuple((power_mw * factor, t_per_h * factor) for power_mw, t_per_h in points)
    return _edited(record, values)


def _values(record: Any, names: Iterable[str]) -> Iterator[tuple[str, Any]]:
    """Yield those of these fields that a record has, unless they are empty or 0."""
    known: Container[str] = getattr(record, "_fields", ()) or getattr(record, "__dataclass_fields__", ())
    return ((name, value) for name in names if name in known and (value := getattr(record, name)))


def _edited(record: Any, values: Mapping[str, Any]) -> Any:
    if not values:
        return record
    return record._replace(**values) if hasattr(record, "_replace") else replace(record, **values)


def _prefixed(item: Any, prefix: str) -> Any:
    """Return an id or a record with a prefix on each id."""
    if isinstance(item, str):
        return prefix + item
    values = {name: prefix + given for name, given in _values(item, _REFERENCES)}
    for name, members in _values(item, _LISTS_OF_REFERENCES):
        values[name] = tuple(_prefixed(member, prefix) for member in members)
    for name, pairs in _values(item, ["weights"]):
        values[name] = tuple((prefix + line, weight) for line, weight in pairs)
    return _edited(item, values)


def joined(case: Case, copies: Mapping[str, Case]) -> Case:
    """Return the case with the elements of the copies, which are given by the prefix for their ids.

    The copies must have the base power of the case, and its times if they have series.
    """

    def extended(part: str) -> Any:
        own = getattr(case, part, case)
        values: dict[str, Any] = {}
        for name in _BY_ID[part].split():
            first = getattr(own, name)
            others = [(prefix, getattr(getattr(copy, part, copy), name)) for prefix, copy in copies.items()]
            if isinstance(first, Mapping):
                pairs = ((prefix, *pair) for prefix, rows in others for pair in rows.items())
                values[name] = {**first, **{prefix + key: _prefixed(row, prefix) for prefix, key, row in pairs}}
            else:
                items = (_prefixed(item, prefix) for prefix, rows in others for item in rows)
                values[name] = type(first)(chain(first, items))
        return replace(own, **values)

    def distinct(part: str, name: str) -> tuple[Any, ...]:
        lists = (getattr(getattr(one, part), name) for one in (case, *copies.values()))
        return tuple(dict.fromkeys(chain.from_iterable(lists)))

    columns = dict(case.table.columns)
    for prefix, copy in copies.items():
        columns |= {(quantity, prefix + name): values for (quantity, name), values in copy.table.columns.items()}
    reactive = replace(
        extended("reactive"),
        warnings=list(distinct("reactive", "warnings")),
        unmodelled=distinct("reactive", "unmodelled"),
        beside_model=distinct("reactive", "beside_model"),
        error=next((one.reactive.error for one in (case, *copies.values()) if one.reactive.error), ""),
    )
    whole: Case = extended("case")
    return replace(
        whole,
        grid=replace(extended("grid"), measures=distinct("grid", "measures")),
        series=Series(case.table.times, columns),
        commitment=extended("commitment"),
        reactive=reactive,
    )

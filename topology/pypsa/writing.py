"""Writes a case as a PyPSA network, so that a study can continue in PyPSA. PyPSA has to be installed.

The network uses the same linear model as the market, so `n.optimize()` finds the same dispatch as `gridaccord clear`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from math import inf
from pathlib import Path
from typing import Any

import numpy as np

from topology.dc import UNLIMITED_W, DcNetwork, build_dc_network
from topology.grid import ELECTRICITY, Branch, Bus, Case, ControllableLink, CostRow, Grid, Resource, StoreRow
from topology.plausibility import lower_convex_envelope, slope
from topology.pypsa.reading import NETCDF, pypsa_library
from topology.units import W_PER_MW
from topology.validation import counted

_Row = dict[str, str | float | list[float]]
"""The attributes of an element. A list has a value for each snapshot."""
_Series = Mapping[tuple[str, str], list[float]]
"""The values of a case's series, by element and id, in order of time."""


def write_pypsa(case: Case, path: Path) -> tuple[str, ...]:
    """Write `case` to a netCDF file if the path ends in .nc, otherwise to a folder. Return warnings about lost data.

    All time series of the case must cover the same times.
    """
    network = pypsa_library(str(path)).Network(name=case.grid.name)
    times = sorted({datetime.fromisoformat(row.time).astimezone(UTC) for row in case.series})
    if times:
        network.set_snapshots([time.replace(tzinfo=None) for time in times])
        step = min((later - time for time, later in pairwise(times)), default=timedelta(hours=1))
        network.snapshot_weightings.loc[:, :] = step / timedelta(hours=1)
    model = build_dc_network(case.grid)
    generators, links = _units(case)
    elements = {
        "Bus": {bus.id: _bus(bus) for bus in case.grid.buses},
        "Load": dict(_loads(case)),
        "Line": dict(_lines(case.grid, model)),
        "Generator": generators,
        "Link": links,
        "StorageUnit": {store.id: _storage_unit(store) for store in case.stores},
    }
    for kind, rows in elements.items():
        _add(network, kind, rows, len(times))
    network.c.carriers.add_missing_carriers()
    if path.suffix == NETCDF:
        network.export_to_netcdf(path)
    else:
        network.export_to_csv_folder(path)
    return tuple(_warnings(case, model))


def _add(network: Any, kind: str, rows: Mapping[str, _Row], snapshots: int) -> None:
    """Add elements of one kind. All have the same attributes."""
    columns: dict[str, Any] = {}
    for attribute in next(iter(rows.values()), {}):
        values = [row[attribute] for row in rows.values()]
        if any(isinstance(value, list) for value in values):
            every = [value if isinstance(value, list) else [value] * snapshots for value in values]
            columns[attribute] = np.array(every, dtype=np.float64).T
        else:
            columns[attribute] = values
    if rows:
        network.add(kind, list(rows), **columns)


def _series(case: Case) -> _Series:
    found: dict[tuple[str, str], list[float]] = {}
    for row in sorted(case.series, key=lambda row: datetime.fromisoformat(row.time)):
        found.setdefault((row.element, row.id), []).append(row.value_mw)
    return found


def _bus(bus: Bus) -> _Row:
    return {
        "carrier": "AC" if bus.carrier == ELECTRICITY else bus.carrier,
        "v_nom": bus.base_kv or 1.0,
        "x": bus.longitude_deg or 0.0,
        "y": bus.latitude_deg or 0.0,
        "area": bus.area,
    }


def _storage_unit(store: StoreRow) -> _Row:
    return _limits([-store.charge_mw], [store.discharge_mw]) | {
        "bus": store.bus,
        "max_hours": store.max_mwh / (max(store.charge_mw, store.discharge_mw) or 1.0),
        "efficiency_store": store.charge_efficiency,
        "efficiency_dispatch": store.discharge_efficiency,
        "standing_loss": store.loss_per_h,
        "state_of_charge_initial": store.initial_mwh,
        "inflow": store.inflow_mw,
    }


def _loads(case: Case) -> Iterator[tuple[str, _Row]]:
    series = _series(case)
    for name in case.load_buses:
        bus = case.grid.buses[case.grid.bus_position[name]]
        varying = series.get(("demand", name))
        demand_mw = [value + bus.shunt_mw for value in varying] if varying else bus.demand_mw + bus.shunt_mw
        yield name, {"bus": name, "p_set": demand_mw}


def _lines(grid: Grid, model: DcNetwork) -> Iterator[tuple[str, _Row]]:
    """Return the branches in service. Reactances (ohm) are chosen to reproduce the market's susceptances."""
    for branch, name in enumerate(model.branch_ids):
        ends = int(model.from_bus[branch]), int(model.to_bus[branch])
        voltage_kv = grid.buses[ends[0]].base_kv or 1.0
        limit_w = _limit_w(model, branch)
        yield (
            name,
            {
                "bus0": model.bus_ids[ends[0]],
                "bus1": model.bus_ids[ends[1]],
                "x": voltage_kv**2 * W_PER_MW / int(model.susceptance_w_per_rad[branch]),
                "s_nom": inf if limit_w >= UNLIMITED_W else limit_w / W_PER_MW,
            },
        )


def _limit_w(model: DcNetwork, branch: int) -> int:
    return min(int(model.flow_max_w[branch]), -int(model.flow_min_w[branch]))


def _units(case: Case) -> tuple[dict[str, _Row], dict[str, _Row]]:
    """Return the rows of generators and of links. Converters become links. Each piece of a cost curve gets a row."""
    grid, series = case.grid, _series(case)
    cost_of = {cost.resource: cost for cost in case.costs}
    converter_of = {converter.id: converter for converter in grid.converters}
    ports = max((len(converter.outputs) for converter in grid.converters), default=1)
    generators: dict[str, _Row] = {}
    links: dict[str, _Row] = {
        link.id: _ends(link.from_bus, [(link.to_bus, 1.0)], ports)
        | {"carrier": ""}
        | _limits([link.min_mw], [link.max_mw])
        | {"marginal_cost": 0.0, "marginal_cost_quadratic": 0.0}
        for link in grid.links
        if link.in_service
    }
    for unit in grid.resources:
        if not unit.in_service:
            continue
        converter = converter_of.get(unit.bus)
        for number, operation in enumerate(_operation(unit, cost_of.get(unit.id), series), start=1):
            name = unit.id if number == 1 else f"{unit.id} ({number})"
            if converter is None:
                generators[name] = {"bus": unit.bus, "carrier": unit.kind} | operation
            else:
                ends = _ends(converter.from_bus, converter.outputs, ports)
                links[f"converter {name}" if name in links else name] = ends | {"carrier": unit.kind} | operation
    return generators, links


def _ends(from_bus: str, outputs: Sequence[tuple[str, float]], ports: int) -> _Row:
    row: _Row = {"bus0": from_bus}
    for port, (bus, efficiency) in enumerate([*outputs, *[("", 1.0)] * (ports - len(outputs))], start=1):
        row |= {f"bus{port}": bus, f"efficiency{port if port > 1 else ''}": efficiency}
    return row


def _operation(unit: Resource, cost: CostRow | None, series: _Series) -> Iterator[_Row]:
    """Yield a row of limits and costs for each piece of a unit's cost curve.

    If the case has time series, units may run below their minimum, as in `gridaccord couple`.
    """
    is_relaxed = bool(series)
    least_mw = series.get(("must_take", unit.id), [min(unit.min_mw, 0.0) if is_relaxed else unit.min_mw])
    most_mw = [min(value, unit.max_mw) for value in series.get(("available", unit.id), [unit.max_mw])]
    for left, right, linear, quadratic in _pieces(cost, is_relaxed):
        start = min(max(0.0, left), right)
        low, high = ([min(max(value, left), right) - start for value in values] for values in (least_mw, most_mw))
        yield _limits(low, high) | {"marginal_cost": linear, "marginal_cost_quadratic": quadratic}


def _pieces(cost: CostRow | None, is_relaxed: bool) -> list[tuple[float, float, float, float]]:
    """Return the pieces of a cost: where each begins and ends in MW, and its linear and quadratic coefficient."""
    if cost is None or cost.polynomial:
        _, linear, quadratic = (*(cost.polynomial if cost else ()), 0.0, 0.0, 0.0)[:3]
        return [(-inf, inf, linear, quadratic)]
    points = list(cost.points)
    if is_relaxed:
        points = lower_convex_envelope([(0.0, 0.0), *(point for point in points if point[0])])
    ends = [-inf, *(power_mw for power_mw, _ in points[1:-1]), inf]
    slopes = [slope(one, other) for one, other in pairwise(points)]
    return [(left, right, linear, 0.0) for (left, right), linear in zip(pairwise(ends), slopes, strict=True)]


def _limits(low_mw: list[float], high_mw: list[float]) -> _Row:
    capacity_mw = max(map(abs, (*low_mw, *high_mw))) or 1.0
    row: _Row = {"p_nom": capacity_mw}
    for attribute, values in (("p_min_pu", low_mw), ("p_max_pu", high_mw)):
        shares = [value / capacity_mw for value in values]
        row[attribute] = shares if len(shares) > 1 else shares[0]
    return row


def _warnings(case: Case, model: DcNetwork) -> Iterator[str]:
    grid = case.grid
    unequal = [name for at, name in enumerate(model.branch_ids) if model.flow_max_w[at] != -model.flow_min_w[at]]
    if unequal:
        yield counted("branches with a different limit in each direction (the lower one is used)", unequal)
    elements: tuple[Branch | ControllableLink | Resource, ...] = (*grid.branches, *grid.links, *grid.resources)
    idle = [one.id for one in elements if not one.in_service]
    if idle:
        yield counted("elements left out because they are out of service", idle)
    if reserves := [store.id for store in case.stores if store.min_mwh]:
        yield counted("stores whose min_mwh is left out", reserves)
    if grid.measures:
        yield counted("carriers exported in MW instead of their own unit", [one.carrier for one in grid.measures])
    constant = [cost.resource for cost in case.costs if cost.polynomial and cost.polynomial[0]]
    if constant:
        yield counted("units whose constant cost c0 is left out", constant)

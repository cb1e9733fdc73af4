"""Takes batteries and roofs out of the demand of their buses, for a market that keeps voltages.

A load's reactive power follows its active power. That fails for a sum in which a battery covers the load.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from topology import codes
from topology.arrays import FloatArray
from topology.grid import Bus, Case, CostRow, DemandPart, LoadModel, ReactiveData, Resource, UnitData
from topology.series import Key, Series
from topology.varying import REACTIVE_DEMAND, UNIT_MVAR

_DECIMALS = 12
"""A load of 0 must not keep the rounding error of a difference."""


def with_parts_apart(case: Case) -> Case:
    """Return the case with a unit of fixed power for each `DemandPart`. Each bus keeps its net injection."""
    data = case.reactive
    if not data.parts:
        return case
    series = case.table.completed(case.grid.name)
    columns = dict(series.columns)
    profiles = _profiles(data.part_series, series)
    buses = {bus.id: bus for bus in case.grid.buses}
    apart = replace(data, buses=dict(data.buses), units=dict(data.units), parts={}, part_series=Series())
    has_saved_point = any(unit.saved_mw is not None for unit in case.grid.resources)
    units = []
    merged = []
    for name, part in data.parts.items():
        is_measured = case.actual is not None and ("demand", part.bus) in case.actual.series.columns
        if is_measured or (("demand", part.bus) in columns) != (("demand", name) in profiles):
            merged.append(name)
            continue
        bus = buses[part.bus]
        buses[bus.id] = replace(bus, demand_mw=round(bus.demand_mw - part.demand_mw, _DECIMALS))
        if part.demand_mvar and apart.bus(bus.id).demand_mvar is not None:
            apart.add(bus.id, -part.demand_mvar)
        apart.units[name] = UnitData.fixed(-part.demand_mvar)
        powers_mw = [-part.demand_mw]
        if series:
            _move_series(name, part, profiles, columns, len(series.times))
            powers_mw += [0.0, *columns["available", name].tolist()]
        saved_mw = -part.demand_mw if has_saved_point else None
        units.append(Resource(name, bus.id, min(powers_mw), max(powers_mw), kind=part.kind, saved_mw=saved_mw))
    loads = {
        bus.id: _in_rest(data.loads[bus.id], _demand_mva(bus, data), _demand_mva(buses[bus.id], apart))
        for bus in case.grid.buses
        if bus.id in data.loads
    }
    warning = codes.DEMAND_PARTS_MERGED.counted(
        "[battery or rooftop PV unit is|batteries or rooftop PV units are] replaced by the demand series"
        " at [its|their] bus, which must include [it|them]",
        merged,
        codes.DEMAND_PARTS_MERGED.remedy,
    )
    return replace(
        case,
        grid=replace(
            case.grid,
            buses=(*buses.values(),),
            resources=(*case.grid.resources, *units),
            former_parts=case.grid.former_parts.union(unit.id for unit in units),
        ),
        costs=(*case.costs, *(CostRow(unit.id, (0.0,)) for unit in units if case.costs)),
        series=Series(series.times, columns),
        warnings=(*case.warnings, warning) if merged else case.warnings,
        reactive=replace(apart, loads=loads),
    )


def _demand_mva(bus: Bus, data: ReactiveData) -> complex:
    return complex(bus.demand_mw, data.bus(bus.id).demand_mvar or 0.0)


def _in_rest(model: LoadModel, whole_mva: complex, rest_mva: complex) -> LoadModel:
    """Return the shares of the demand that remains. Batteries and roofs have a constant power."""
    if whole_mva == rest_mva:
        return model
    current_mva, impedance_mva = model.dependent_mva(whole_mva)
    shares = LoadModel.of(rest_mva, current_mva, impedance_mva - model.conductance_mw)
    return shares._replace(conductance_mw=model.conductance_mw)


def _profiles(of_parts: Series, series: Series) -> dict[Key, FloatArray]:
    """Return the series of the parts at the times of the case, or none if they lack one of these."""
    if series and series.times == of_parts.times:
        return dict(of_parts.columns)
    if not series or not {*series.starts_s} <= {*of_parts.starts_s}:
        return {}
    places = np.searchsorted(of_parts.starts_s, series.starts_s)
    return {key: values[places] for key, values in of_parts.columns.items()}


def _move_series(
    name: str, part: DemandPart, profiles: dict[Key, FloatArray], columns: dict[Key, FloatArray], count: int
) -> None:
    demand_mw = profiles.get(("demand", name), np.full(count, part.demand_mw))
    demand_mvar = profiles.get((REACTIVE_DEMAND, name), np.full(count, part.demand_mvar))
    for quantity, values in (("demand", demand_mw), (REACTIVE_DEMAND, demand_mvar)):
        if (quantity, part.bus) in columns:
            columns[quantity, part.bus] = (columns[quantity, part.bus] - values).round(_DECIMALS)
    columns["available", name] = 0.0 - demand_mw
    columns["must_take", name] = 0.0 - demand_mw
    if (demand_mvar != part.demand_mvar).any():
        columns[UNIT_MVAR, name] = 0.0 - demand_mvar

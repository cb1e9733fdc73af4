"""Multiplies the demand of a case by a scenario's `demand_factor`, in the forecast and in the actual values.

The demand of a bus is its load plus its fixed batteries and roofs (see `DemandPart`). Only the load grows:

    new demand = demand + (factor - 1) * load

A negative load is a fixed injection, and stays.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import numpy as np

from gridaccord.inputs.series_files.keys import SeriesFile
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray
from topology.grid import ELECTRICITY, Bus, Case, LoadModel
from topology.plausibility import check_plausibility
from topology.series import WHOLE_CASE, Actual, Series
from topology.varying import REACTIVE_DEMAND

_ROUNDING_MW = 1e-9


def with_demand_factor(case: Case, factor: float, files: Sequence[SeriesFile]) -> Case:
    """Return the case with more or less load. It has the series of these `files` already. Raises GridError."""
    if factor == 1:
        return case
    growth = _Growth(case, factor, files)
    buses = []
    data = replace(case.reactive, buses=dict(case.reactive.buses), loads=dict(case.reactive.loads))
    for bus in case.grid.buses:
        demand_mvar = data.bus(bus.id).demand_mvar
        demand_mva = complex(bus.demand_mw, demand_mvar or 0.0)
        load_mva = demand_mva - growth.fixed_mva(bus.id)
        is_load = load_mva.real > -_ROUNDING_MW
        grown_mva = demand_mva + (factor - 1) * load_mva * is_load
        buses.append(replace(bus, demand_mw=grown_mva.real))
        if demand_mvar is not None:
            data.buses[bus.id] = data.bus(bus.id)._replace(demand_mvar=grown_mva.imag)
        if bus.id in data.loads and is_load:
            data.loads[bus.id] = _grown_model(data.loads[bus.id], demand_mva, grown_mva, factor)
    grown = replace(
        case,
        grid=replace(case.grid, buses=tuple(buses)),
        series=growth.series(case.table),
        actual=case.actual and replace(case.actual, read=partial(growth.actual, case.actual)),
        reactive=data,
    )
    grown = check_plausibility(grown, "demand_factor")
    return replace(grown, warnings=tuple(dict.fromkeys(grown.warnings)))


def _grown_model(model: LoadModel, demand_mva: complex, grown_mva: complex, factor: float) -> LoadModel:
    """The shares refer to the whole demand, but only its load depends on the voltage."""
    current_mva, impedance_mva = model.dependent_mva(demand_mva)
    if not (current_mva or impedance_mva - model.conductance_mw):
        return model
    shares = LoadModel.of(grown_mva, factor * current_mva, factor * (impedance_mva - model.conductance_mw))
    return shares._replace(conductance_mw=model.conductance_mw)


class _Growth:
    """Knows which part of each bus's demand is no load. It holds little, because workers get it with the case."""

    def __init__(self, case: Case, factor: float, files: Sequence[SeriesFile]) -> None:
        self._factor = factor
        self._demand_mw = {bus.id: bus.demand_mw for bus in case.grid.buses}
        self._parts = grouped((part.bus, (name, part)) for name, part in case.reactive.parts.items())
        self._profiles = case.reactive.part_series
        self._varying = {*case.table.of_element("demand")}
        self._replaced = {bus.id for bus in case.grid.buses if bus.id in self._parts and _has_file(bus, files)}

    def fixed_mva(self, bus: str) -> complex:
        return sum((complex(part.demand_mw, part.demand_mvar) for _, part in self._parts.get(bus, ())), 0j)

    def series(self, series: Series) -> Series:
        columns = dict(series.columns)
        for (quantity, bus), values in series.columns.items():
            if quantity in ("demand", REACTIVE_DEMAND):
                fixed_mw = self._fixed("demand", bus, series)
                load_mw = series.columns.get(("demand", bus), self._demand_mw[bus]) - fixed_mw
                grown = values + (self._factor - 1) * (values - self._fixed(quantity, bus, series))
                columns[quantity, bus] = np.where(load_mw <= -_ROUNDING_MW, values, grown)
        return Series(series.times, columns)

    def actual(self, actual: Actual) -> tuple[Series, Sequence[Diagnostic]]:
        series, warnings = actual.content
        return self.series(series), warnings

    def _fixed(self, quantity: str, bus: str, series: Series) -> FloatArray:
        """Return the power of a bus's batteries and roofs. If its series hides their course, all of it is load."""
        total = np.zeros(len(series.times))
        for name, part in () if bus in self._replaced else self._parts.get(bus, ()):
            constant = part.demand_mw if quantity == "demand" else part.demand_mvar
            if (quantity, name) in self._profiles.columns:
                rows = np.searchsorted(self._profiles.starts_s, series.starts_s, "right") - 1
                total += self._profiles.columns[quantity, name][rows.clip(min=0)]
            elif bus not in self._varying or ("demand", name) in self._profiles.columns:
                total += constant
        return total


def _has_file(bus: Bus, files: Sequence[SeriesFile]) -> bool:
    """Return whether a file gives the demand of a bus. That of an area goes to the buses with a constant demand."""
    areas = (bus.area, WHOLE_CASE) if bus.demand_mw > 0 and bus.carrier == ELECTRICITY else ()
    return any(entry.element == "demand" and (entry.id == bus.id or entry.area in areas) for entry in files)

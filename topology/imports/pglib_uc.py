"""Reads instances of PGLib-UC, the benchmark library for unit commitment. They have hourly series and no network."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import numpy as np
from pydantic import BaseModel, Field, FiniteFloat, ValidationError

from topology.account import Account, Known, Use
from topology.csv_folder.commitment import rules_remedies
from topology.errors import GridError
from topology.grid import RESERVE, Bus, Case, Commitment, CostRow, Resource, UnitRules
from topology.imports.draft import Draft
from topology.series import Series

BUS = "system"
_UNDATED = datetime(2000, 1, 1, tzinfo=UTC)


class _Part(BaseModel, extra="allow"):
    """Keeps unknown keys for the account."""


class _Point(_Part):
    mw: FiniteFloat
    cost: FiniteFloat


class _Start(_Part):
    lag: FiniteFloat
    cost: FiniteFloat


class _Thermal(_Part):
    must_run: bool
    power_output_minimum: FiniteFloat
    power_output_maximum: FiniteFloat
    ramp_up_limit: FiniteFloat
    ramp_down_limit: FiniteFloat
    ramp_startup_limit: FiniteFloat
    ramp_shutdown_limit: FiniteFloat
    time_up_minimum: FiniteFloat
    time_down_minimum: FiniteFloat
    power_output_t0: FiniteFloat
    unit_on_t0: bool
    time_up_t0: FiniteFloat
    time_down_t0: FiniteFloat
    startup: list[_Start]
    piecewise_production: list[_Point] = Field(min_length=1)


class _Renewable(_Part):
    power_output_minimum: list[FiniteFloat]
    power_output_maximum: list[FiniteFloat]


class _Instance(_Part):
    time_periods: int = Field(ge=1)
    demand: list[FiniteFloat]
    reserves: list[FiniteFloat]
    thermal_generators: dict[str, _Thermal]
    renewable_generators: dict[str, _Renewable] = {}


def is_pglib_uc(path: Path) -> bool:
    return path.suffix.lower() == ".json" and path.is_file() and b'"thermal_generators"' in path.read_bytes()


def read_pglib_uc(path: Path) -> Case:
    """Read an instance as a case with one bus. It starts on the date in the file's name, in UTC. Raises GridError."""
    instance, draft = _instance(path), Draft(path)
    _account_for(instance, draft.account)
    columns = {("demand", BUS): instance.demand}
    draft.add_bus(Bus(BUS, demand_mw=max(instance.demand, default=0.0)))
    rules = []
    for name, one in instance.thermal_generators.items():
        ramp = min(one.ramp_up_limit, one.ramp_down_limit)
        draft.add_unit(Resource(name, BUS, one.power_output_minimum, one.power_output_maximum, ramp_mw_per_h=ramp))
        points = tuple((point.mw, point.cost) for point in one.piecewise_production)
        draft.costs.append(CostRow(name, points=points) if len(points) > 1 else CostRow(name, (points[0][1],)))
        rules.append(_rules(name, one))
        for remedy in rules_remedies(rules[-1], draft.units[name]):
            raise GridError(str(path), f"unit {name}", "its rules are not valid", remedy)
    for name, renewable in instance.renewable_generators.items():
        draft.add_unit(Resource(name, BUS, 0.0, max(renewable.power_output_maximum, default=0.0), kind="renewable"))
        draft.costs.append(CostRow(name, (0.0, 0.0)))
        columns["available", name] = renewable.power_output_maximum
        if any(renewable.power_output_minimum):
            columns["must_take", name] = renewable.power_output_minimum
    for (quantity, name), values in (*columns.items(), (RESERVE, instance.reserves)):
        if len(values) != instance.time_periods or min(values) < 0:
            remedy = f"give {instance.time_periods} values, none below 0"
            raise GridError(str(path), f"{quantity} of {name}", "the series is not valid", remedy)
    times = tuple((_start(path) + timedelta(hours=hour)).isoformat() for hour in range(instance.time_periods))
    series = Series(times, {key: np.array(values) for key, values in columns.items()})
    reserve_mw = tuple(round(value, 6) for value in instance.reserves)
    return replace(draft.case(), series=series, commitment=Commitment(tuple(rules), {RESERVE: reserve_mw}))


def _account_for(instance: _Instance, account: Account) -> None:
    """An unknown list or table of the instance stands for further units or limits."""
    for key, value in (instance.model_extra or {}).items():
        if isinstance(value, dict | list):
            account.add(Use.CHANGES_POWER, key, "", map(str, value))
        else:
            account.add(Use.UNUSED, "instance", key, [key])
    thermal = instance.thermal_generators
    tables: dict[str, Mapping[str, _Part]] = {
        "thermal_generators": thermal,
        "renewable_generators": instance.renewable_generators,
        "startup": {f"{name} {n}": part for name, one in thermal.items() for n, part in enumerate(one.startup, 1)},
        "piecewise_production": {
            f"{name} {n}": part for name, one in thermal.items() for n, part in enumerate(one.piecewise_production, 1)
        },
    }
    used = " ".join(key for model in (_Thermal, _Renewable, _Start, _Point) for key in model.model_fields)
    for kind, rows in tables.items():
        account.add_rows(kind, {name: dict(row) for name, row in rows.items()}, Known(used, "name"))


def _instance(path: Path) -> _Instance:
    try:
        return _Instance.model_validate_json(path.read_bytes().removeprefix(b"\xef\xbb\xbf"))
    except ValidationError as error:
        first = error.errors()[0]
        place = ".".join(map(str, first["loc"]))
        raise GridError(str(path), place, first["msg"].lower(), "write it as PGLib-UC does") from None


def _start(path: Path) -> datetime:
    with suppress(ValueError):
        if date := re.search(r"\d{4}-\d\d-\d\d", path.name):
            return datetime.fromisoformat(date[0]).replace(tzinfo=UTC)
    return _UNDATED


def _rules(name: str, unit: _Thermal) -> UnitRules:
    """In PGLib-UC, ramps also limit the power above the minimum in a start or a stop."""
    return UnitRules(
        name,
        unit.time_up_minimum,
        unit.time_down_minimum,
        unit.ramp_up_limit,
        unit.ramp_down_limit,
        start_mw=min(unit.ramp_startup_limit, unit.power_output_minimum + unit.ramp_up_limit),
        stop_mw=min(unit.ramp_shutdown_limit, unit.power_output_minimum + unit.ramp_down_limit),
        must_run=unit.must_run,
        on_before=unit.unit_on_t0,
        hours_before=unit.time_up_t0 if unit.unit_on_t0 else unit.time_down_t0,
        power_before_mw=unit.power_output_t0 if unit.unit_on_t0 else None,
        start_costs=tuple((start.lag, start.cost) for start in unit.startup),
    )

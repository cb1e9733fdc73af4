"""Describes settings and plans for hashing, so that a new key or field with a default changes no hash.

A stored run knows its scenario and its fleets by such hashes. The first hashes covered every field of that time, even
at its default. Any other field counts only where it differs from its default, so its default must never change.
"""

from __future__ import annotations

from dataclasses import MISSING, Field, fields, is_dataclass
from functools import cache
from typing import Any

from pydantic import BaseModel, JsonValue

_ALWAYS_COUNTED = {
    "Scenario": "name case load_profile regions seed intervals clock interval_s organizations devices batteries "
    "vehicles heat_pumps electrolysers water_pumps chp_plants tanks own_stores strategies market "
    "pace hub_pace epoch_length cluster faults households contracts communities events",
    "LoadProfile": "start factors minutes",
    "Devices": "meters flexible_share fleets",
    "Battery": "name bus initial plans_ahead power_mw energy_mwh efficiency solar_mw connection_mw",
    "Vehicle": "name bus initial plans_ahead power_mw energy_mwh used_mwh arrives leaves injects efficiency",
    "HeatPump": "name bus initial plans_ahead power_mw cop heat_capacity_mwh_per_k heat_loss_mw_per_k outside_c "
    "lowest_c highest_c drawn_mw",
    "Electrolyser": "name bus initial plans_ahead power_mw tank_mwh delivery_mw efficiency",
    "WaterPump": "name bus initial plans_ahead power_mw kwh_per_m3 reservoir_m3 drawn_m3_per_h",
    "ChpPlant": "name bus initial plans_ahead power_mw fuel_per_mwh electric_efficiency heat_efficiency tank_mwh"
    " drawn_mw",
    "Tank": "name bus initial plans_ahead capacity rate efficiency loss_per_h",
    "OwnStore": "name bus initial plans_ahead class_path parameters code",
    "Strategy": "class_path parameters code units",
    "Market": "asset collateral imbalance_spread_per_mwh step_s absent_s round_limit fallback suspects",
    "SuspectSettings": "period_s window_s losses_per_mille tolerance_per_mille resistance_per_mille substitute "
    "unaccounted accredited",
    "Pace": "delay_ms heartbeat_ms minimum_interval_ms block_transactions",
    "Cluster": "address host hosts port spread",
    "Fault": "kind interval intervals validators region line share factor",
    "HouseholdGroup": "name count buses demand_kw solar_kw battery_kwh battery_kw flexible_share",
    "ContractTerms": "name payer payee resources begins ends zone formula values covers_percent payer_collateral "
    "payee_collateral notice_days baseline_days noticed bus from_bus payer_region payee_region "
    "currency",
    "Community": "name households price_per_mwh",
    "Event": "caller households interval intervals premium_per_mwh wanted_kw baseline_days",
    "Study": "tie_line_scale exchange window_per_mwh foresight",
    "FleetPlan": "region owner seed intervals resources stores forecast_micro_per_mwh lying late ties",
    "Interval": "start_s duration_s run",
    "PlannedResource": "name curves injected withdrawn feeder strategy",
    "Curve": "fixed_w steps fixed_cost_micro_per_h",
    "PlannedStrategy": "unit module class_name parameters code",
    "PlannedStore": "name limits capacity_wh stored_wh charge_per_mille discharge_per_mille kept_ppm "
    "expected_micro_per_mwh fuel_micro_per_mwh strategy",
    "Limits": "charge_w discharge_w used_wh least_wh solar_w",
    "Lying": "share_ppm lies from_s until_s shown_per_mille",
    "Late": "share_ppm from_s until_s",
    "PlannedTie": "name shown_per_mille from_s until_s",
    "Position": "power_w price forecast_w reserve_micro_per_h held held_micro_per_mwh",
    "Store": "name min_wh max_wh initial_wh final_wh charge_w discharge_w inflow_w charge_ppm discharge_ppm kept_ppm",
}
"""The fields that each class had at commit 70d8284 or, for the last two, in 0.4.0. Do not add to this table."""


def counted_settings(settings: BaseModel) -> dict[str, JsonValue]:
    """Return settings as JSON values, without the later keys that have their defaults."""
    return settings.model_dump(mode="json", exclude=_left_out(settings))


def _left_out(value: object) -> dict[Any, Any]:
    """Return the keys that do not count, in the nested form of pydantic's `exclude`."""
    if isinstance(value, BaseModel):
        always = _always_counted(type(value).__name__)
        found: dict[Any, Any] = {}
        for name, field in type(value).model_fields.items():
            given = getattr(value, name)
            is_counted = name in always or given != field.get_default(call_default_factory=True)
            found[name] = _left_out(given) if is_counted else True
    elif isinstance(value, dict):
        found = {key: _left_out(item) for key, item in value.items()}
    elif isinstance(value, tuple | list):
        found = {place: _left_out(item) for place, item in enumerate(value)}
    else:
        return {}
    return {key: inner for key, inner in found.items() if inner}


def counted_repr(value: object) -> str:
    """Return the `repr` of nested dataclasses, without the later fields that have their defaults."""
    if is_dataclass(value):
        name = type(value).__name__
        always = _always_counted(name)
        counted = (one.name for one in fields(value) if one.name in always or getattr(value, one.name) != _default(one))
        return f"{name}({', '.join(f'{one}={counted_repr(getattr(value, one))}' for one in counted)})"
    if type(value) is tuple and value and is_dataclass(value[0]):
        return f"({', '.join(map(counted_repr, value))}{',' * (len(value) == 1)})"
    if type(value) is dict:
        return "{" + ", ".join(f"{key!r}: {counted_repr(item)}" for key, item in value.items()) + "}"
    return repr(value)


def _default(field: Field[object]) -> object:
    return field.default if field.default_factory is MISSING else field.default_factory()


@cache
def _always_counted(name: str) -> frozenset[str]:
    return frozenset(_ALWAYS_COUNTED.get(name, "").split())

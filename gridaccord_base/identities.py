"""Describes settings for hashing, so that a new key with a default changes no hash.

A stored run or sweep knows its scenario by such a hash. The first hashes covered every key of that time, even at its
default. Any other key counts only where it differs from its default, so its default must never change.
"""

from __future__ import annotations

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
}
"""The keys that each class had at commit 70d8284. Do not add to this table."""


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


@cache
def _always_counted(name: str) -> frozenset[str]:
    return frozenset(_ALWAYS_COUNTED.get(name, "").split())

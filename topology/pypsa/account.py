"""The account of a PyPSA network: its kinds of elements, their attributes, and the files that PyPSA passes over."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from typing import Any

from topology.account import Account, Known, Use
from topology.csv_folder.rows import csv_files

_ATTRIBUTES = Known(
    used="bus* carrier active sign ?_nom ?_nom_extendable ?_nom_mod ?_m??_pu *_set p_init e_sum_m?? *marginal_cost* "
    "efficiency* rate* delay* committable maint* start_up_cost shut_down_cost stand_by_cost spill_cost *_time* "
    "ramp_limit_* build_year lifetime e_initial* *cyclic* state_of_charge_* standing_loss inflow max_hours control "
    "v_mag_pu_* x y r b type length num_parallel phase_shift* tap_side tap_position v_ang_max area country "
    "g tap_ratio co2_emissions investment_period carrier_attribute sense constant",
    no_effect="?_nom_m?? capital_cost overnight_cost discount_rate fom_cost terrain_factor weight unit location "
    "color nice_name max_*growth model v_ang_min",
)
_OF_SHUNTS = Known("bus b sign active", unused="g")
_WITHOUT_EFFECT = ("line_types", "transformer_types", "shapes", "sub_networks")
_OF_THE_WHOLE = ("network", "snapshots", "investment_periods", "scenario", "meta", "crs")


def account_of(network: Any, source: str) -> Account:
    """Count each attribute where it differs from its default, or varies. PyPSA's results need no account."""
    account, kinds = Account(), []
    for one in network.components.values():
        kinds.append(one.list_name)
        if one.static.empty or one.list_name in _WITHOUT_EFFECT:
            continue
        names, defaults = one.static.index.get_level_values(-1).astype(str), one.defaults["default"]
        results = {*defaults.index[one.defaults["status"].str.startswith("Output")], "_i"}
        given = {
            str(column): [*names[cells.notna() & (cells != defaults.get(column, ""))].unique()]
            for column, cells in one.static.items()
        }
        for column, frame in one.dynamic.items():
            given[column] = [*{*given.get(column, ()), *map(str, frame.columns.get_level_values(-1))}]
        given = {column: sorted(ids) for column, ids in given.items() if column not in results}
        known = _OF_SHUNTS if one.list_name == "shunt_impedances" else _ATTRIBUTES
        account.add_table(one.list_name, [*names.unique()], given, known)
    unread = (name for name in _stored_names(Path(source)) if not name.startswith((*kinds, *_OF_THE_WHOLE)))
    account.add(Use.UNUSED, "tables that PyPSA does not know", "", unread)
    return account


def _stored_names(path: Path) -> list[str]:
    if path.suffix == ".nc" and path.is_file():
        with import_module("xarray").open_dataset(path) as stored:
            return list(map(str, stored.data_vars))
    return [*csv_files(path)] if (path / "network.csv").is_file() else []

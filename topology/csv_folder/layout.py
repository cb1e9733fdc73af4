"""The files of a case folder, and their columns."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from topology.grid import (
    StoreRow,
)


class Layout(NamedTuple):
    """The columns of a file, in the order in which they are written, and the required ones among them."""

    columns: tuple[str, ...]
    required: frozenset[str]
    later: tuple[str, ...] = ()
    """The last columns. Runs record a hash of the files, so these are written only if a row needs them."""


def _layout(columns: str, required: str, later: str = "") -> Layout:
    return Layout((*columns.split(), *later.split()), frozenset(required.split()), tuple(later.split()))


_BRANCHES = _layout(
    "id from_bus to_bus resistance_pu reactance_pu tap shift_deg rating_a_mw rating_b_mw rating_c_mw"
    " reverse_rating_a_mw reverse_rating_b_mw reverse_rating_c_mw angle_min_deg angle_max_deg in_service transformer",
    "id from_bus to_bus reactance_pu",
    "outage_group outage_rate repair_h shift_min_deg shift_max_deg nameplate_mva",
)
SHIFT_KEYS, BORDERS = "shift_keys.csv", "borders.csv"
LAYOUTS: Mapping[str, Layout] = {
    "system.csv": _layout("key value", "key value"),
    "carriers.csv": _layout("carrier unit kwh_per_unit", "carrier unit kwh_per_unit"),
    "buses.csv": _layout("id area demand_mw shunt_mw base_kv name lat lon carrier", "id"),
    "branches.csv": _BRANCHES,
    "tie_lines.csv": _BRANCHES,
    "pipes.csv": _layout("id from_bus to_bus max_mw loss_mw_per_k inside_c outside_c", "id from_bus to_bus"),
    "links.csv": _layout(
        "id from_bus to_bus min_mw max_mw owner in_service efficiency",
        "id from_bus to_bus min_mw max_mw",
        "saved_mw outage_rate repair_h",
    ),
    "interfaces.csv": _layout("id branch weight min_mw max_mw", "id branch"),
    "contingencies.csv": _layout("id kind element", "id kind element"),
    SHIFT_KEYS: _layout("bus share", "bus share"),
    BORDERS: _layout("from_zone to_zone max_mw", "from_zone to_zone max_mw"),
    "units.csv": _layout(
        "id bus carrier kind min_mw max_mw ramp_mw_per_h in_service",
        "id bus min_mw max_mw",
        "saved_mw slack co2_t_per_mwh outage_rate repair_h pickup_share has_withdrawal_cost",
    ),
    "converters.csv": _layout(
        "id kind from_bus max_mw to_bus efficiency to_bus_2 efficiency_2 to_bus_3 efficiency_3 in_service",
        "id from_bus max_mw to_bus efficiency",
        "min_mw saved_mw co2_t_per_mwh has_withdrawal_cost",
    ),
    "stores.csv": _layout(" ".join(StoreRow._fields[:-1]), "id bus max_mwh charge_mw discharge_mw", "cyclic"),
    "costs.csv": _layout("unit power_mw cost_per_h", "unit power_mw cost_per_h"),
    "cost_polynomials.csv": _layout("unit c0 c1 c2", "unit c0"),
    "series.csv": _layout("time element id value_mw", "time element id value_mw"),
}
WH_PER_KWH = 1000
OUTPUT_COLUMNS = (("to_bus", "efficiency"), ("to_bus_2", "efficiency_2"), ("to_bus_3", "efficiency_3"))
SERIES, ACTUAL = "series.csv", "actual.csv"
REQUIRED_FILES = frozenset({"buses.csv", "branches.csv", "units.csv"})
UNLIMITED = "unlimited"
TEXT_COLUMNS = frozenset(
    {
        "id",
        "branch",
        "element",
        "direction",
        "area",
        "name",
        "owner",
        "unit",
        "bus",
        "from_bus",
        "to_bus",
        "to_bus_2",
        "to_bus_3",
        "outage_group",
        "from_zone",
        "to_zone",
    }
)
"""A cell such as 1.2 in these columns says nothing about the file's decimal mark."""

"""Turns pandapower's controllable batteries into stores. For a single moment they stay units, as in `rundcopp`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from topology import codes
from topology.account import Account, Use
from topology.csv_folder.batteries import with_batteries_settled
from topology.csv_folder.series import with_series
from topology.errors import counted
from topology.grid import Case, UnitStore
from topology.imports.pandapower_tables import Element
from topology.validation import store_remedy

_HOURS_PER_DAY = 24


def is_store(row: Element) -> bool:
    """Return whether an element is a controllable battery that has a capacity, and that may stand idle."""
    if row.kind != "storage" or not row.cells.get("controllable"):
        return False
    return 0 < row.number("max_e_mwh", 0) < float("inf") and row.number("min_p_mw", 0) <= 0 <= row.number("max_p_mw", 0)


def with_stores(case: Case, batteries: Sequence[Element], folder: Path) -> Case:
    """Return the case with stores instead of the units of these batteries. Raises GridError.

    A battery stays a unit if the `series.csv` in the folder describes it as one.
    """
    rows = {row.id: row for row in batteries if is_store(row)}
    stores = {name: _store(row) for name, row in rows.items()}
    series = with_series(replace(case, stores=(*stores.values(),)), folder).table
    remedies = {name: remedy for name, store in stores.items() if (remedy := store_remedy(store, case.grid))}
    valid = tuple(store for store in stores.values() if store.id not in remedies)
    case = with_batteries_settled(replace(case, series=series, batteries=valid))
    endless = "[battery never gets|batteries never get] full or empty"
    faults = [f"{name}: {remedy}" for name, remedy in remedies.items()]
    charging = (store.id for store in (*case.stores, *case.batteries) if store.charge_mw)
    checks = (
        codes.BATTERY_WITHOUT_ENERGY_LIMIT.counted(
            endless,
            [row.id for row in batteries if row.id not in stores],
            "a store needs max_e_mwh, and must be able to idle",
        ),
        codes.BATTERY_WITHOUT_ENERGY_LIMIT(counted(f"{endless}, because of invalid store data", faults), remedies),
        codes.FORMAT_CONVENTION.counted(
            "[store charges|stores charge] at rated power, although max_p_mw is 0",
            [name for name in charging if rows[name].cells.get("max_p_mw") == 0],
        ),
    )
    account = Account()
    with_profile = (store.id for store in case.stores if rows[store.id].text("profile"))
    account.add(Use.UNUSED, "profiles of stores that bid", "", with_profile)
    warnings = (diagnostic for diagnostic in checks if diagnostic.subjects)
    return replace(case, warnings=(*case.warnings, *warnings)).with_account(account.entries)


def store_limits_mw(row: Element) -> tuple[float, float]:
    """Return the most power with which a store charges, and that with which it discharges."""
    rated_mw = row.number("sn_mva", 0) or abs(row.number("p_mw", 0)) or row.number("max_e_mwh")
    charge_mw = row.number("max_p_mw", rated_mw)
    # SimBench gives every battery a max_p_mw of 0, although its profile charges it.
    return rated_mw if row.text("profile") and not charge_mw else charge_mw, abs(row.number("min_p_mw", rated_mw))


def _store(row: Element) -> UnitStore:
    # SimBench writes a share into the column efficiency_percent.
    efficiency = row.number("efficiency_percent", 1)
    efficiency /= 100 if efficiency > 1 else 1
    max_mwh = row.number("max_e_mwh")
    min_mwh = row.number("min_e_mwh", 0)
    return UnitStore(
        row.id,
        row.text("bus"),
        max_mwh,
        *store_limits_mw(row),
        charge_efficiency=efficiency,
        discharge_efficiency=efficiency,
        loss_per_h=row.number("self-discharge_percent_per_day", 0) / 100 / _HOURS_PER_DAY,
        initial_mwh=max(min_mwh, row.number("soc_percent", 0) / 100 * max_mwh),
        min_mwh=min_mwh,
    )

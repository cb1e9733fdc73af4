"""The account of a PyPSA network: its kinds of elements, their attributes, and the files that PyPSA passes over."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from typing import Any

from topology.account import Account, Known, Use
from topology.csv_folder.rows import csv_files
from topology.pypsa.elements import AUXILIARY
from topology.pypsa.schema import Verdict, verdict_on

_OWN_COLUMNS = Known(used=f"area country {AUXILIARY}", no_effect="location v_nom")
"""Modellers add these columns, which PyPSA does not define. Its solver copies `v_nom` from buses to lines."""
_WITHOUT_EFFECT = ("line_types", "transformer_types", "shapes", "sub_networks")
_OF_THE_WHOLE = ("network", "snapshots", "investment_periods", "scenario", "meta", "crs", "actual.csv")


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
        account.add(Use.USED, one.list_name, "", names.unique())
        for column, ids in given.items():
            account.add(_use(one.list_name, column, is_input=column in defaults.index), one.list_name, column, ids)
    unread = (name for name in _stored_names(Path(source)) if not name.startswith((*kinds, *_OF_THE_WHOLE)))
    account.add(Use.UNUSED, "tables that PyPSA does not know", "", unread)
    return account


def _use(kind: str, column: str, *, is_input: bool) -> Use:
    """Return the use of a column. An input of PyPSA without a verdict may change the dispatch."""
    verdict = verdict_on(kind, column)
    if verdict is None:
        return Use.CHANGES_POWER if is_input else _OWN_COLUMNS.use_of(column) or Use.UNUSED
    if (kind, column) == ("shunt_impedances", "g"):
        # PyPSA's power flow has this demand, although its optimization lacks it.
        return Use.UNUSED
    # `Elements` refuses a refused attribute, unless its element is not active.
    return Use.USED if verdict in (Verdict.KEPT, Verdict.DESCRIPTIVE) else Use.NO_EFFECT


def _stored_names(path: Path) -> list[str]:
    if path.suffix == ".nc" and path.is_file():
        with import_module("xarray").open_dataset(path) as stored:
            return list(map(str, stored.data_vars))
    return [*csv_files(path)] if (path / "buses.csv").is_file() else []

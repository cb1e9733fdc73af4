"""Turns the source of a study into a case: a PyPSA network, a graph, or data frames like a case's CSV files."""

from __future__ import annotations

from collections.abc import Mapping
from copy import deepcopy
from dataclasses import asdict, replace
from functools import partial
from os import PathLike
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd

from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.case_files import accepted, read_case
from topology.csv_folder import reactive
from topology.csv_folder.commitment import COMMITMENT_LAYOUTS, FOLDER
from topology.csv_folder.layout import ACTUAL, LAYOUTS, SERIES
from topology.errors import GridError
from topology.expansion import ExtendableSizes
from topology.grid import Case
from topology.pypsa.plan import Following
from topology.pypsa.reading import case_of_network

_FRAMES = "data frames"
_SUBFOLDERS = {FOLDER: COMMITMENT_LAYOUTS, reactive.FOLDER: reactive.REACTIVE_LAYOUTS}
_LAYOUTS = {
    **LAYOUTS,
    ACTUAL: LAYOUTS[SERIES],
    **{f"{folder}/{name}": layout for folder, layouts in _SUBFOLDERS.items() for name, layout in layouts.items()},
}
_TABLES = tuple(name.removesuffix(".csv") for name in _LAYOUTS)
_WITH_DEFAULT = {
    "system": f"key,value\nbase_mva,100\nname,{_FRAMES}\n",
    "branches": ",".join(sorted(LAYOUTS["branches.csv"].required)) + "\n",
}


def graph_source(source: Any, *, may_grow: bool = False) -> object:
    """Return the scenario of a graph that a result has given, or the case of any other graph. Other sources pass.

    Raises ConfigurationError, GridError.
    """
    if not any(kind.__module__.startswith("networkx.") for kind in type(source).__mro__):
        return source
    from gridaccord.simulation.graph import ORIGIN, Origin
    from topology.graphs import GRAPH, tables_of

    frames = {name: table for name, table in source.graph.items() if name in _TABLES or isinstance(table, pd.DataFrame)}
    if source.graph.get(ORIGIN):
        for name in frames:
            raise ConfigurationError(f"{GRAPH}: the graph of a result takes no table {name}; use the key `changes`")
        return Origin.of_attributes(source.graph).edited(source)
    for name, rows in asdict(tables_of(source)).items():
        if name in frames:
            raise ConfigurationError(f"{GRAPH}: nodes and edges give the table {name}; remove it from `graph.graph`")
        if rows:
            frames[name] = pd.DataFrame([*rows.values()], dtype=object)
    if "units" not in frames:
        raise ConfigurationError(f"{GRAPH}: it has no units; give a data frame as `graph.graph['units']`")
    return _case_of_frames(frames, may_grow)


def case_of(
    source: object,
    *,
    plan: Following = False,
    allow_unread: bool = False,
    sizes: ExtendableSizes = None,
    may_grow: bool = False,
) -> Case:
    """Return the case of a path or an object. `read_case` has the options. Raises ConfigurationError, GridError."""
    if isinstance(source, str | PathLike):
        return read_case(Path(source), plan=plan, allow_unread=allow_unread, sizes=sizes, may_grow=may_grow)
    if isinstance(source, Case):
        return source
    if isinstance(source, Mapping):
        return _case_of_frames(source, may_grow)
    if any(kind.__module__.startswith("pypsa.") for kind in type(source).__mro__):
        if sizes is not None:
            # It will be read again, and the caller may change it meanwhile. A solver cannot be copied.
            source = deepcopy(source, {id(vars(source).get("_model")): None})
        return _case_of_network(source, plan, allow_unread, sizes, may_grow)
    remedy = "give a path, a Scenario, a Case, a PyPSA network, a networkx graph, or a dictionary of data frames"
    raise ConfigurationError(f"a study cannot begin with a {type(source).__name__}; {remedy}")


def _case_of_network(
    network: object, plan: Following, allow_unread: bool, sizes: ExtendableSizes, may_grow: bool = False
) -> Case:
    name = str(getattr(network, "name", "") or "PyPSA network")
    case = accepted(
        case_of_network(network, name, plan=plan, sizes=sizes), name, allow_unread=allow_unread, may_grow=may_grow
    )
    if case.expansion is None:
        return case
    return replace(
        case, expansion=case.expansion._replace(reread=partial(_case_of_network, network, plan, allow_unread))
    )


def _case_of_frames(frames: Mapping[str, object], may_grow: bool) -> Case:
    """Pass the frames through the reader of CSV files, so that they get the same checks and messages."""
    with TemporaryDirectory() as folder:
        for name, text in (_WITH_DEFAULT | {name: _as_csv(name, frame) for name, frame in frames.items()}).items():
            file = Path(folder, f"{name}.csv")
            file.parent.mkdir(exist_ok=True)
            file.write_text(text, encoding="utf-8", newline="")
        try:
            case = read_case(Path(folder), may_grow=may_grow)
            _ = case.actual and case.actual.series  # Reads them while the folder exists.
        except GridError as error:
            raise ConfigurationError(str(error).replace(folder, _FRAMES)) from None
    renamed = (
        warning.changed(
            message=warning.message.replace(folder, _FRAMES),
            subjects=[subject.replace(folder, _FRAMES) for subject in warning.subjects],
        )
        for warning in case.diagnostics
    )
    return replace(case, warnings=tuple(renamed))


def _as_csv(name: str, frame: object) -> str:
    if name not in _TABLES:
        raise ConfigurationError(f"{_FRAMES}: there is no table {name}{suggestion(str(name), _TABLES)}")
    if not isinstance(frame, pd.DataFrame):
        raise ConfigurationError(f"{_FRAMES}: {name} is a {type(frame).__name__}; give a pandas DataFrame")
    if isinstance(frame.columns, pd.MultiIndex):
        frame = frame.set_axis([":".join(map(str, levels)) for levels in frame.columns], axis="columns")
    key = _LAYOUTS[f"{name}.csv"].columns[0]
    is_key = isinstance(frame.index, pd.DatetimeIndex) or key != "time"
    return frame.to_csv(index=key not in frame.columns and is_key, index_label=key)

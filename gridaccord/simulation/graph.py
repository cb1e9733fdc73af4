"""One interval of a result as a networkx graph. `gridaccord.Study` takes such a graph again."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import lru_cache
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from zipfile import BadZipFile, ZipFile

import networkx as nx
import pandas as pd

from gridaccord.planning.market import market_of
from gridaccord.scenario.pypsa_plan import with_plan_doubt
from gridaccord.scenario.scenario import SEARCH_KEYS, SIZING_KEYS, Scenario
from gridaccord_base.copies import SharedByCopies
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.settings import validated
from topology.case_archive import case_archive, read_case_archive
from topology.case_files import BY_AREA, regions_file
from topology.errors import GridError
from topology.graphs import GRAPH, Tables, attributes, check_keeps_parallel_edges, edited_case, shown_buses, tables_of
from topology.grid import Branch, Case, ControllableLink
from topology.varying import varied_grid

ORIGIN = "study"
"""The attribute of a graph that has its whole `Origin`, or a text with the scenario and the case."""
_UNEDITED = "unedited"
"""Beside such a text, this attribute has what the nodes and edges held at first."""
_MOST_BYTES = 50_000_000
"""A small file could otherwise unpack to gigabytes. A year of 500 hourly series has 35 MB."""
_DAMAGE = (BadZipFile, GridError)
_ARCHIVE = "case.npz"
_CLUSTER_KEYS = frozenset({"network", "delay_ms", "places", "processes", "actors"})
"""These keys of `cluster` name no machine, port or folder."""


@dataclass(frozen=True, eq=False, repr=False)
class Origin(SharedByCopies):
    """The scenario and the case of a graph, and what its nodes and edges held at first."""

    scenario: Scenario
    case: Case
    shown: Tables

    def as_attributes(self) -> dict[str, Origin | str]:
        """Return texts if possible, because any format of graphs can store these."""
        if (text := _study_text(_Study(self.scenario, self.case))) is None:
            return {ORIGIN: self}
        return {ORIGIN: text, _UNEDITED: json_text(asdict(self.shown))}

    @staticmethod
    def of_attributes(of_graph: Mapping[str, Any]) -> Origin:
        """The texts may come from anybody's file. Raises ConfigurationError."""
        if isinstance(origin := of_graph[ORIGIN], Origin):
            return origin
        with suppress(ValueError, TypeError, LookupError, AttributeError, RecursionError, MemoryError, *_DAMAGE):
            document = json.loads(origin)
            archive = b64decode(document["case"])
            if _is_self_contained(document["scenario"]) and _unpacked_bytes(archive) <= _MOST_BYTES:
                with TemporaryDirectory() as folder:
                    Path(folder, _ARCHIVE).write_bytes(archive)
                    case = read_case_archive(Path(folder, _ARCHIVE))
                shown = Tables(**json.loads(of_graph[_UNEDITED]))
                return Origin(validated(Scenario, document["scenario"]), case, shown)
        problem = f"no result has made its attributes `{ORIGIN}` and `{_UNEDITED}`"
        raise ConfigurationError(f"{GRAPH}: {problem}; restore or remove them")

    def edited(self, graph: nx.Graph[Any]) -> Scenario:
        """Return the scenario, which holds the case with the edits of the graph. Raises GridAccordError."""
        if self.scenario.feeders and self.scenario.regions != BY_AREA:
            problem = "its case has the copies of `feeders`, which the key `regions` would then divide too"
            raise ConfigurationError(f"{GRAPH}: {problem}; edit the scenario with `changes`, or leave out `regions`")
        check_keeps_parallel_edges(graph, self.shown)
        case = edited_case(self.case, self.shown, tables_of(graph))
        if case.planned_by_pypsa and case.grid != self.case.grid:
            case = replace(case, warnings=with_plan_doubt(case.diagnostics, case, ["changes"]))
        if self.scenario.voltage and not self.scenario.splits_loads:
            # The scenario's series of demand include the batteries and roofs, and will be the case's own now.
            case = replace(case, reactive=replace(case.reactive, parts={}))
        # The case has the series, the changes, the demand and the sizes already.
        keys = ("series", "changes", "demand_factor", *SIZING_KEYS, *SEARCH_KEYS)
        applied = {key: Scenario.model_fields[key].default for key in keys}
        return self.scenario.without_feeders().model_copy(update=applied).holding(replace(case, expansion=None))


@dataclass(frozen=True, eq=False)
class _Study:
    """The key of a cache. It equals another one with the very same objects, because comparing cases takes long."""

    scenario: Scenario
    case: Case

    def __hash__(self) -> int:
        return id(self.case)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Study) and other.scenario is self.scenario and other.case is self.case


@lru_cache(maxsize=1)
def _study_text(study: _Study) -> str | None:
    """Return the text that the graphs of all intervals share, or None if a study would not take it back."""
    keys = study.scenario.model_dump(mode="json", exclude_defaults=True)
    series_bytes = sum(values.nbytes for values in study.case.table.columns.values())
    if not _is_self_contained(keys) or series_bytes > _MOST_BYTES:
        return None
    try:
        archive = case_archive(study.case, with_actual=True)
    except GridError:  # Only a study with `day_ahead` needs actual values that can be read.
        return None
    if _unpacked_bytes(archive) > _MOST_BYTES:
        return None
    return json_text({"scenario": keys, "case": b64encode(archive).decode()})


def _is_self_contained(keys: Mapping[str, Any]) -> bool:
    """Return whether a scenario runs no code, reaches no machine, and reads no file.

    The files of its case, series and feeders are never read again, because the graph has their content.
    """
    names_file = regions_file(keys.get("regions", BY_AREA)) is not None
    names_machine = not _CLUSTER_KEYS.issuperset(keys.get("cluster") or ())
    return not (names_file or names_machine or any(keys.get(key) for key in ("strategies", "own_stores")))


def _unpacked_bytes(archive: bytes) -> int:
    with ZipFile(BytesIO(archive)) as opened:
        return sum(member.file_size for member in opened.infolist())


def interval_graph(
    scenario: Scenario, case: Case, start: pd.Timestamp, rows: dict[str, pd.Series[float]], link_columns: dict[str, str]
) -> nx.MultiGraph[str]:
    """Return the graph of the interval at `start`. `rows` has that row of the frames of prices, flows and limits.

    `link_columns` has the column of each link by its id.
    """
    market = market_of(scenario, case, on_chains=False, with_plans=False)
    timed = next((timed for timed in market.intervals if timed.shown_start_s == start.timestamp()), None)
    grid = case.grid
    buses = shown_buses(grid)
    has_columns = {*(branch.id for branch in grid.branches), *link_columns.values()} <= {*rows["flow_mw"].index}
    if timed is None or not has_columns or not {bus.id for bus in buses} <= {*rows["lmp"].index}:
        raise ConfigurationError(f"{scenario.name}: this result is of another study; give the one that has made it")
    graph: nx.MultiGraph[str] = nx.MultiGraph()
    for bus in buses:
        graph.add_node(
            bus.id, **attributes(bus, grid), **{name: float(rows[name][bus.id]) for name in ("price", "lmp")}
        )
    then = varied_grid(market.case.grid, timed.changes)
    lines: dict[str, Branch | ControllableLink] = {branch.id: branch for branch in grid.branches}
    lines |= {link_columns[link.id]: link for link in grid.links}
    varied: dict[str, Branch | ControllableLink] = {branch.id: branch for branch in then.branches}
    varied |= {link_columns[link.id]: link for link in then.links if link.id in link_columns}
    for key, line in lines.items():
        if key not in varied or not varied[key].in_service:
            continue
        cells: dict[str, Any] = attributes(line, grid) | {"kind": "branch" if isinstance(line, Branch) else "link"}
        cells |= {name: float(rows[name][key]) for name in ("flow_mw", "shadow_price")}
        if (limit_mw := _limit_mw(varied[key], cells["flow_mw"])) is not None:
            cells["limit_mw"] = limit_mw
        if limit_mw:
            cells["loading"] = abs(cells["flow_mw"]) / limit_mw
        graph.add_edge(cells["from_bus"], cells["to_bus"], key, **cells)
    graph.graph.update(Origin(scenario, case, tables_of(graph)).as_attributes())
    return graph


def _limit_mw(line: Branch | ControllableLink, flow_mw: float) -> float | None:
    """Return the rating in the direction of the flow."""
    if isinstance(line, ControllableLink):
        return abs(line.min_mw if flow_mw < 0 else line.max_mw)
    return (line.reverse if flow_mw < 0 and line.reverse else line.ratings).normal_mw

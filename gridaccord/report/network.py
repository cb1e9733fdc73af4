"""The data for the drawing of the electric grid, bus by bus."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from gridaccord.report.areas import undrawn_buses
from gridaccord.report.figures import Json, Place, Tables, lines_by_interval
from gridaccord.report.layout import Coordinates, positions
from gridaccord.report.limits import with_outages
from gridaccord.report.links import both_ways, real_prices
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.run_market import stored_case
from gridaccord.scenario.reading import read_scenario
from gridaccord_base.errors import GridAccordError
from topology.grid import ELECTRICITY


def coordinates_of(run: Path) -> Coordinates:
    """Return the coordinates in the case of a run. If the case is gone, there are none, and the page says so."""
    try:
        buses = stored_case(RunFolder(run), read_scenario(run / "scenario.yaml")).grid.buses
    except GridAccordError:
        return {}
    return {
        bus.id: (bus.latitude_deg, bus.longitude_deg)
        for bus in buses
        if bus.latitude_deg is not None and bus.longitude_deg is not None
    }


def network_figures(tables: Tables, coordinates: Coordinates) -> Json | None:
    """Return buses and branches with lists by interval, or None if there are no buses to draw."""
    undrawn = undrawn_buses(tables)
    is_drawn = (pc.field("carrier") == ELECTRICITY) & ~pc.field("bus").isin(undrawn)
    electric = real_prices(tables).filter(is_drawn)["bus"].unique()
    if not (names := electric.to_pylist()):
        return None
    place = {start: number for number, start in enumerate(sorted(tables["intervals"]["interval"].to_pylist()))}
    flows = tables["flows"].filter(pc.field("from_bus").isin(electric) & ~pc.field("to_bus").isin(undrawn))
    flows = with_outages(flows, tables["outages"])
    branches = flows.group_by(["branch", "from_bus", "to_bus"], use_threads=False).aggregate([]).to_pylist()
    dc = by_interval(flows, "branch", place, "flow_mw", "limit_mw", "binding")
    ac = by_interval(tables.get("ac_branches"), "branch", place, "apparent_mva", "loading", "violated")
    voltages = by_interval(tables.get("ac_buses"), "bus", place, "voltage_pu", "violated")
    branches = [{**one, **dc[one["branch"]], "ac": ac.get(one["branch"])} for one in branches]
    if "links" in tables:
        links = tables["links"].filter(pc.field("from_bus").isin(electric) & pc.field("to_bus").isin(electric))
        branches += both_ways(lines_by_interval(links.rename_columns({"link": "branch"}), place))
    return drawing(names, branches, coordinates, voltages)


def drawing(
    buses: Sequence[str],
    branches: Sequence[Mapping[str, Any]],
    coordinates: Coordinates,
    voltages: Mapping[str, object] | None = None,
) -> Json:
    """Return the branches, and the buses with their places in the drawing."""
    points, located = positions(buses, [(one["from_bus"], one["to_bus"]) for one in branches], coordinates)
    spots = zip(buses, points.round(5).tolist(), strict=True)
    placed = [{"bus": bus, "spot": spot, "ac": (voltages or {}).get(bus)} for bus, spot in spots]
    return {"located": located, "buses": placed, "branches": branches}


def by_interval(
    table: pa.Table | None, key: str, place: Place, *columns: str, digits: int = 4
) -> dict[str, dict[str, list[float | None]]]:
    """Return these columns for each element, as lists by interval. Few digits keep the page small."""
    if table is None:
        return {}
    names, starts = table[key].to_pylist(), table["interval"].to_pylist()
    found: dict[str, dict[str, list[float | None]]] = {
        name: {column: [None] * len(place) for column in columns} for name in set(names)
    }
    for column in columns:
        for name, start, value in zip(names, starts, table[column].to_pylist(), strict=True):
            if value is not None and start in place:
                found[name][column][place[start]] = float(f"{value:.{digits}g}")
    return found

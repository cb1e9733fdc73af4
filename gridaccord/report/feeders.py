"""The figures of feeders: the voltage along each, and who was curtailed."""

from __future__ import annotations

from typing import Any

import networkx as nx
import pyarrow as pa
import pyarrow.compute as pc

from actors.fleet.roles import KINDS_OF_STORES
from gridaccord.report.figures import Json, Tables
from gridaccord.report.network import by_interval
from topology.grid import follows_weather

_MOST_DRAWN = 12


def feeder_figures(tables: Tables) -> Json | None:
    """Return the feeders that curtailed most, and every curtailed resource. None if the market ignored voltages."""
    if not (voltages := tables["voltages"]).num_rows:
        return None
    hours = {row["interval"]: row["duration_s"] / 3600 for row in tables["intervals"].to_pylist()}
    place = {start: number for number, start in enumerate(sorted(hours))}
    limits = [("min_voltage_pu", "max"), ("max_voltage_pu", "min")]
    buses: dict[str, list[dict[str, Any]]] = {}
    for row in voltages.group_by(["feeder", "bus"], use_threads=False).aggregate(limits).to_pylist():
        bus = {"bus": row["bus"], "limits_pu": [row["min_voltage_pu_max"], row["max_voltage_pu_min"]]}
        buses.setdefault(row["feeder"], []).append(bus)
    feeder_of = {bus["bus"]: name for name, own in buses.items() for bus in own[1:]}
    curtailed: dict[str, dict[str, Any]] = {}
    lost_mwh = dict.fromkeys(buses, 0.0)
    for row in _free_power(tables, list(feeder_of)):
        who = {"resource": row["resource"], "bus": row["bus"], "feeder": feeder_of[row["bus"]]}
        one = curtailed.setdefault(row["resource"], who | {"offered_mwh": 0.0, "mwh": 0.0, "mw": [0.0] * len(place)})
        one["mw"][place[row["interval"]]] = lost_mw = round(max(0.0, row["free_mw"] - max(row["power_mw"], 0.0)), 6)
        one["offered_mwh"] += row["free_mw"] * hours[row["interval"]]
        one["mwh"] += lost_mw * hours[row["interval"]]
        lost_mwh[who["feeder"]] += lost_mw * hours[row["interval"]]
    ends = tables["flows"].group_by(["from_bus", "to_bus"], use_threads=False).aggregate([])
    graph = nx.Graph([(row["from_bus"], row["to_bus"]) for row in ends.to_pylist()])
    drawn = []
    # The lines come from the flows, which a node without old blocks lacks.
    known = (name for name in buses if buses[name][0]["bus"] in graph)
    for name in sorted(known, key=lambda name: -lost_mwh[name])[:_MOST_DRAWN]:
        own = graph.subgraph(bus["bus"] for bus in buses[name])
        depth = nx.shortest_path_length(own, buses[name][0]["bus"])
        lists = by_interval(voltages.filter(pc.field("feeder") == name), "bus", place, "voltage_pu", digits=6)
        points = [bus | lists[bus["bus"]] | {"depth": depth.get(bus["bus"], 0)} for bus in buses[name]]
        drawn.append({"name": name, "buses": points, "branches": sorted(map(sorted, own.edges))})
    ranked = sorted((one for one in curtailed.values() if one["mwh"]), key=lambda one: -one["mwh"])
    offered_mwh = sum(one["offered_mwh"] for one in curtailed.values())
    below = tables["connection_limits"].filter(pc.field("below_floor"))["connection"].unique()
    return {
        "count": len(buses),
        "drawn": drawn,
        "curtailed": ranked,
        "offered_mwh": offered_mwh,
        "taps": by_interval(tables.get("taps"), "branch", place, "position"),
        "below_floor": len(below),
    }


def _free_power(tables: Tables, buses: list[str]) -> list[dict[str, Any]]:
    """Return the power that resources at these buses could lose by the figure `curtailed_mwh`, and their dispatch."""
    weather = pa.array(filter(follows_weather, tables["offers"]["kind"].unique().to_pylist()), pa.string())
    is_free = (pc.field("step") == 0) | (pc.field("price_eur_per_mwh") <= 0) | pc.field("kind").isin(weather)
    offers = tables["offers"].filter(pc.field("bus").isin(pa.array(buses)) & is_free)
    free = offers.group_by(["interval", "resource"], use_threads=False).aggregate([("power_mw", "sum")])
    free = free.rename_columns({"power_mw_sum": "free_mw"}).filter(pc.field("free_mw") > 0)
    dispatch = tables["dispatch"].select(["interval", "resource", "bus", "kind", "power_mw"])
    rows = free.join(dispatch, ["interval", "resource"], join_type="inner").sort_by("resource").to_pylist()
    stores = {*tables["stores"]["resource"].unique().to_pylist()} if "stores" in tables else set()
    return [row for row in rows if row["resource"] not in stores and row["kind"] not in KINDS_OF_STORES]

"""The bidding feeders of a study. Its folder has no curves or currents, and only the voltage limits that bind."""

from __future__ import annotations

from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import Any

import networkx as nx
import numpy as np
import pandas as pd

from gridaccord.report.areas import highest_parents
from gridaccord.report.ranking import VOLTAGE_LIMIT, FeederFrames
from gridaccord.studies.study_folder.overview import StoredStudy
from topology.bidding_feeders import KEY, BiddingFeeder


def feeder_frames(study: StoredStudy, outline: Mapping[str, Any], lmp: pd.DataFrame) -> FeederFrames | None:
    """Return the frames of the feeders, or None if none bids. A feeder owns its tie-lines."""
    patterns = outline.get("feeders") or study.folder.manifest()["made_from"].get(KEY, ())
    if not (outline and (feeders := _feeders(outline, patterns))):
        return None
    region_of = outline["regions"]
    head_of = {feeder.name: feeder.head for feeder in feeders}
    flows_mw = study.table("flows")
    voltage_pu = study.table("voltages").reindex(lmp.index)
    with_currents = {region_of.get(bus) for bus in voltage_pu.columns}
    region_of_branch = {}
    export_mw = dict.fromkeys(head_of, pd.Series(0.0, flows_mw.index))
    loading = {}
    for line in (line for line in outline["lines"] if not line["is_link"]):
        branch = line["branch"]
        is_towards_head = head_of.get(region_of[line["from_bus"]]) == line["to_bus"]
        name = region_of[line["from_bus" if is_towards_head else "to_bus"]]
        if name not in head_of:
            continue
        region_of_branch[branch] = name
        flow_mw = flows_mw[branch]
        if head_of[name] in (line["from_bus"], line["to_bus"]):
            export_mw[name] = export_mw[name] + (flow_mw if is_towards_head else -flow_mw)
        # The few branches whose flow is limited would hide the fuller ones, whose current is limited.
        if name in with_currents:
            continue
        if branch in study.varying_limits_mw:
            loading[branch] = flow_mw.abs() / study.varying_limits_mw[branch]
        elif all(line["limits_mw"]):
            loading[branch] = flow_mw.abs() / np.where(flow_mw >= 0, *line["limits_mw"])
    limits = [match for name in study.shadow_prices.columns if (match := VOLTAGE_LIMIT.fullmatch(name))]
    return FeederFrames(
        feeders=feeders,
        area_of=highest_parents({feeder.name: feeder.parent for feeder in feeders}),
        region_of_bus=region_of,
        region_of_branch=region_of_branch,
        hours=study.intervals["hours"],
        export_mw=pd.DataFrame(export_mw),
        head_lmp=lmp[list(head_of.values())].set_axis(list(head_of), axis=1),
        lmp=lmp,
        voltage_pu=voltage_pu,
        min_voltage_pu={limit["bus"]: float(limit["pu"]) for limit in limits if limit["side"] == "least"},
        max_voltage_pu={limit["bus"]: float(limit["pu"]) for limit in limits if limit["side"] == "most"},
        loading=pd.DataFrame(loading, lmp.index),
        shadow_prices=study.shadow_prices,
    )


def _feeders(outline: Mapping[str, Any], patterns: list[str]) -> list[BiddingFeeder]:
    """Return the regions that the patterns name. A parent is the next region on the way to those that do not bid."""
    region_of = outline["regions"]
    regions = dict.fromkeys(region_of.values())
    names = [name for name in regions if name in patterns or any(fnmatchcase(name, one) for one in patterns)]
    if not names:
        return []
    bus_towards = {}
    for line in (line for line in outline["lines"] if not line["is_link"]):
        for near, far in ((line["from_bus"], line["to_bus"]), (line["to_bus"], line["from_bus"])):
            bus_towards[region_of[near], region_of[far]] = far
    graph = nx.Graph(list(bus_towards))
    graph.add_nodes_from(regions)
    paths = nx.multi_source_dijkstra_path(graph, regions.keys() - names)
    return [BiddingFeeder(name, paths[name][-2], bus_towards[name, paths[name][-2]]) for name in names if name in paths]

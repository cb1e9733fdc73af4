"""Values the dispatch of a study at the prices that support the chosen sizes.

The best sizes often just suffice. A market with these sizes then has a range of prices, and does not know which of them
pays for the new capacity. Other prices only move money between its parties, so all gains keep their sum.
"""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

import pandas as pd

from actors.fleet.roles import Role
from coordinator.market.sites import values_at_sites
from gridaccord.planning.market import market_of
from gridaccord.scenario.case_plan import buses_of_resources
from gridaccord.simulation.result import line_columns
from gridaccord.studies.benefit.variants import Variant
from gridaccord.studies.study_folder.overview import StoredStudy
from topology.grid import real_bus

_RENT = "congestion_rent"
_GROUPS = {Role.LOAD: "consumers", Role.ELASTIC_DEMAND: "consumers", Role.STORE: "stores", Role.LINK_LOSSES: _RENT}


class Repricing(NamedTuple):
    """The further money of each column of the dispatch, of each column of the flows, and by region and group."""

    resources: defaultdict[str, float]
    lines: defaultdict[str, float]
    gains: defaultdict[tuple[str, str], float]


def repricing_of(variant: Variant, study: StoredStudy, prices: pd.DataFrame | None) -> Repricing:
    """Return how these prices by time and bus change the money of a study. Without prices, nothing changes."""
    moved = Repricing(defaultdict(float), defaultdict(float), defaultdict(float))
    if prices is None:
        return moved
    market = market_of(variant.scenario, variant.case, on_chains=False, with_plans=False)
    grid = market.case.grid
    network = market.network_of(grid)
    lmp = study.table("lmp")
    rise = (prices.loc[lmp.index] - lmp).reindex(columns=[*map(real_bus, network.bus_ids)])
    rise = rise.set_axis(network.bus_ids, axis=1).fillna(0.0).mul(study.cost_hours, axis=0)
    per_mw = pd.DataFrame(values_at_sites(network, rise.to_numpy()), lmp.index, network.site_ids)
    dispatch = study.table("dispatch")
    site_of = buses_of_resources(market.case, market.parameters)
    for name, identity in market.identities.items():
        column = identity.own_name if identity.role.is_unit and name not in dispatch else name
        if column in dispatch:
            site = site_of.get(name, identity.own_name)
            moved.resources[column] = (dispatch[column] * per_mw[site]).sum()
            moved.gains[market.region_of_site[site], _GROUPS.get(identity.role, "producers")] += moved.resources[column]
    flows = study.table("flows")
    link_columns = line_columns(variant.case.grid)[1]
    ends = {line.id: (line.from_bus, line.to_bus) for line in variant.case.grid.branches}
    ends |= {link_columns[link.id]: (link.from_bus, link.to_bus) for link in variant.case.grid.links}
    for column, (start, end) in ends.items():
        if column in flows:
            moved.lines[column] = (flows[column] * (per_mw[end] - per_mw[start])).sum()
            for bus in (start, end):
                moved.gains[market.region_of_site[bus], _RENT] += moved.lines[column] / 2
    return moved

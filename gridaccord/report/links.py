"""Shows a link with losses as one link between real buses, although the market has more parts for it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from topology.composites import BACK, extra_buses


def real_prices(tables: Mapping[str, pa.Table]) -> pa.Table:
    """Return a run's table `prices` without the extra buses of links."""
    places = (("flows", "from_bus"), ("flows", "to_bus"), ("offers", "bus"))
    used = {bus for table, column in places for bus in tables[table][column].unique().to_pylist()}
    extra = extra_buses(tables["prices"]["bus"].unique().to_pylist(), used)
    return tables["prices"].filter(~pc.field("bus").isin(pa.array(extra, pa.string())))


def both_ways(links: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the links of a map, each joined with its reverse direction."""
    # A study writes `link ID` if a branch has the same id.
    by_id = {link["branch"].removeprefix("link "): link for link in links}
    return [
        {**link, **(_net(link, by_id[name + BACK]) if name + BACK in by_id else {}), "is_link": True}
        for name, link in by_id.items()
        if not (name.endswith(BACK) and name.removesuffix(BACK) in by_id)
    ]


def _net(forward: Mapping[str, Any], back: Mapping[str, Any]) -> dict[str, Any]:
    """Return the net flow by interval, with the limit of the direction in which it goes."""
    pairs_mw = zip(forward["flow_mw"], back["flow_mw"], strict=True)
    flows_mw = [None if there is None else there - (back_mw or 0) for there, back_mw in pairs_mw]
    ways = [back if (flow_mw or 0) < 0 else forward for flow_mw in flows_mw]
    of_way = ("limit_mw", "binding", "shadow_price_eur_per_mwh")
    return {"flow_mw": flows_mw} | {name: [way[name][at] for at, way in enumerate(ways)] for name in of_way}

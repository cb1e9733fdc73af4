"""The figures of stores: the level, the spill, the missing energy and the value of energy."""

from __future__ import annotations

import pyarrow as pa
import pyarrow.compute as pc

from gridaccord.report.figures import Json, Tables
from gridaccord.report.network import by_interval

_MOST_DRAWN = 8
_DRAWN_COLUMNS = ("stored_mwh", "spilled_mwh", "missing_mwh", "energy_value_eur_per_mwh")


def store_figures(tables: Tables) -> Json | None:
    """Return the totals of all stores, and the course of those that lacked or held most. None without stores."""
    if (table := tables.get("stores")) is None:
        return None
    place = {start: number for number, start in enumerate(sorted(tables["intervals"]["interval"].to_pylist()))}
    sizes = table.group_by("resource", use_threads=False).aggregate([("missing_mwh", "sum"), ("stored_mwh", "max")])
    ranked = sizes.sort_by([("missing_mwh_sum", "descending"), ("stored_mwh_max", "descending")])
    names = ranked["resource"].to_pylist()[:_MOST_DRAWN]
    drawn = table.filter(pc.field("resource").isin(pa.array(names)))
    courses = by_interval(drawn, "resource", place, *_DRAWN_COLUMNS, digits=6)
    return {
        "count": sizes.num_rows,
        "spilled_mwh": pc.sum(table["spilled_mwh"]).as_py(),
        "missing_mwh": pc.sum(table["missing_mwh"]).as_py(),
        "drawn": [{"name": name, **courses[name]} for name in names],
    }

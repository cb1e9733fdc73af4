"""The limits that bind in a run, in the intact grid or after an outage. They come from four of its tables."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from gridaccord.results.table_files import each_row
from gridaccord_base.grouping import grouped
from topology.series import SECONDS_PER_HOUR

_MOST_ON_PAGE = 100
_PRICE = "shadow_price_eur_per_mwh"


class _Limit(NamedTuple):
    kind: str
    name: str
    outage: str | None = None


def with_outages(lines: pa.Table, outages: pa.Table) -> pa.Table:
    """Return rows of lines that also bind if they do so after an outage, with the sum of all their shadow prices.

    With N-1 security, a line is full well below its rating, because it must have room for an outage.
    """
    if not outages.num_rows:
        return lines
    sums = outages.group_by(["interval", "branch"]).aggregate([(_PRICE, "sum")])
    after = sums[f"{_PRICE}_sum"].take(pc.index_in(_keys(lines), _keys(sums)))
    changed = {
        "binding": pc.or_kleene(lines["binding"], pc.is_valid(after)),
        _PRICE: pc.add(lines[_PRICE], pc.fill_null(after, 0.0)),
    }
    return pa.table({name: changed.get(name, lines[name]) for name in lines.column_names}, schema=lines.schema)


def _keys(table: pa.Table) -> pa.Array:
    starts = table["interval"].cast(pa.int64()).cast(pa.string())
    return pc.binary_join_element_wise(starts, table["branch"], " ").combine_chunks()


def binding_limits(tables: Mapping[str, pa.Table], place: Mapping[datetime, int]) -> dict[str, object]:
    """Return the number of limits that bind at some time, and those with the highest sum of shadow prices.

    Each has its hours at the limit, its mean shadow price in these hours, and the numbers of the intervals.
    """
    hours = {row["interval"]: row["duration_s"] / SECONDS_PER_HOUR for row in tables["intervals"].to_pylist()}
    ends = branch_ends(tables)
    found: list[dict[str, Any]] = []
    for limit, rows in grouped(pair for pair in _binding_rows(tables) if pair[1]["interval"] in place).items():
        starts = sorted({row["interval"] for row in rows})
        binding_h = sum(hours[start] for start in starts)
        saving_per_mw = sum(abs(row[_PRICE]) * hours[row["interval"]] for row in rows)
        found.append(
            limit._asdict()
            | {
                "ends": ends.get(limit.name) if limit.kind in ("line", "link") else None,
                "outage_ends": ends.get(limit.outage or ""),
                "hours": binding_h,
                "shadow_price": saving_per_mw / binding_h,
                "intervals": [place[start] for start in starts],
            }
        )
    found.sort(key=lambda one: -one["hours"] * one["shadow_price"])
    return {"count": len(found), "dearest": found[:_MOST_ON_PAGE]}


def branch_ends(tables: Mapping[str, pa.Table]) -> dict[str, list[str]]:
    """Return the two buses of each line and link."""
    ends: dict[str, list[str]] = {}
    for table, column in (("links", "link"), ("flows", "branch")):
        if table in tables:
            rows = tables[table].group_by([column, "from_bus", "to_bus"]).aggregate([]).to_pylist()
            ends |= {row[column]: [row["from_bus"], row["to_bus"]] for row in rows}
    return ends


def _binding_rows(tables: Mapping[str, pa.Table]) -> Iterator[tuple[_Limit, Mapping[str, Any]]]:
    for row in each_row(tables["flows"].filter(pc.field("binding"))):
        yield _Limit("line", row["branch"]), row
    for row in each_row(tables["links"].filter(pc.field("binding"))) if "links" in tables else ():
        yield _Limit("link", row["link"]), row
    for row in each_row(tables["outages"]):
        yield _Limit("line", row["branch"], row["outage"]), row
    for row in each_row(tables["limits"]):
        yield _Limit(row["kind"], row["name"]), row

"""The limits that bind in a run, in the intact grid or after an outage. They come from four of its tables.

The page of a study has the same table of limits, and fills it with the same rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from gridaccord.results.table_files import each_row
from gridaccord_base.grouping import grouped
from topology.series import SECONDS_PER_HOUR

_MOST_ON_PAGE = 100
_PRICE = "shadow_price_eur_per_mwh"


class Limit(NamedTuple):
    """A limit has several `names` if these lines are full together. A name may also say what kind of limit it is."""

    kind: str | None
    names: tuple[str, ...]
    outage: str | None = None


class Binding(NamedTuple):
    """The time at a limit. `intervals` has the numbers of the intervals in which it binds, or of the page's steps."""

    limit: Limit
    hours: float
    shadow_price: float
    """The mean of these hours."""
    intervals: Sequence[int]
    shares: Sequence[float] | None = None
    """For each of these steps, the share of its time at the limit."""
    saving_per_mw: float | None = None
    """The saving of one more MW on each of the lines. It needs to be known which lines are full together."""


def limit_table(bindings: Iterable[Binding], ends: Mapping[str, Sequence[str]], most: int) -> dict[str, object]:
    """Return the number of limits, and the rows of the `most` dearest. `ends` has the buses of lines and links."""
    ranked = sorted(bindings, key=lambda binding: -(binding.saving_per_mw or binding.hours * binding.shadow_price))
    rows = []
    for binding in ranked[:most]:
        row = binding._asdict()
        limit: Limit = row.pop("limit")
        row["ends"] = [ends.get(name) if limit.kind in ("line", "link") else None for name in limit.names]
        row["outage_ends"] = ends.get(limit.outage or "")
        rows.append(limit._asdict() | row)
    return {"count": len(ranked), "dearest": rows}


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
    """Return the `limit_table` of a run."""
    hours = {row["interval"]: row["duration_s"] / SECONDS_PER_HOUR for row in tables["intervals"].to_pylist()}
    bindings = []
    for limit, rows in grouped(pair for pair in _binding_rows(tables) if pair[1]["interval"] in place).items():
        starts = sorted({row["interval"] for row in rows})
        binding_h = sum(hours[start] for start in starts)
        shadow_price = sum(abs(row[_PRICE]) * hours[row["interval"]] for row in rows) / binding_h
        bindings.append(Binding(limit, binding_h, shadow_price, [place[start] for start in starts]))
    return limit_table(bindings, branch_ends(tables), _MOST_ON_PAGE)


def branch_ends(tables: Mapping[str, pa.Table]) -> dict[str, list[str]]:
    """Return the two buses of each line and link."""
    ends: dict[str, list[str]] = {}
    for table, column in (("links", "link"), ("flows", "branch")):
        if table in tables:
            rows = tables[table].group_by([column, "from_bus", "to_bus"]).aggregate([]).to_pylist()
            ends |= {row[column]: [row["from_bus"], row["to_bus"]] for row in rows}
    return ends


def _binding_rows(tables: Mapping[str, pa.Table]) -> Iterator[tuple[Limit, Mapping[str, Any]]]:
    for row in each_row(tables["flows"].filter(pc.field("binding"))):
        yield Limit("line", (row["branch"],)), row
    for row in each_row(tables["links"].filter(pc.field("binding"))) if "links" in tables else ():
        yield Limit("link", (row["link"],)), row
    for row in each_row(tables["outages"]):
        yield Limit("line", (row["branch"],), row["outage"]), row
    for row in each_row(tables["limits"]):
        yield Limit(row["kind"], (row["name"],)), row

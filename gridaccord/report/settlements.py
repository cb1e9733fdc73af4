"""The page's data about payments between areas, from the table `settlements`. Money is in whole micro-units."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from heapq import nlargest
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from gridaccord.results.settlement_rows import OF_TRANSFER, OWED, POSTED
from gridaccord.results.table_files import each_row
from gridaccord_base.grouping import grouped

_PARTS = (*OF_TRANSFER, *POSTED, "exchange", "shipments")
_VERSIONS_SHOWN = 200
_OF_VERSION = ("interval", "duration_s", "posted_by", "version", "cause", "declared_by")


def settlement_figures(table: pa.Table, regions: Sequence[str]) -> dict[str, object]:
    """Return each area's parts, the later versions, and the number of nettings by outcome."""
    own = table.filter(
        (pc.field("party") == pc.field("region")) & pc.field("party").isin(pa.array(regions, pa.string()))
    )
    return {"transfers": _transfers(own, regions), "versions": _versions(own), "nettings": _nettings(table)}


def beside_bills(table: pa.Table, area_of: Mapping[str, str]) -> dict[str, Counter[str]]:
    """Return what the owners of each area got for `day_ahead` and for `room`. `area_of` has the area of each feeder."""
    received = {reason: Counter[str]() for reason in ("day_ahead", "room")}
    for row in each_row(
        table.select(["reason", "region", "amount_micro"]).filter(pc.field("reason").isin([*received]))
    ):
        received[row["reason"]][area_of.get(row["region"], row["region"])] += row["amount_micro"]
    return received


def _transfers(table: pa.Table, regions: Sequence[str]) -> dict[str, dict[str, int]]:
    """Return each region's parts, which add up to what is `settled` and what is `owed`.

    `other` has the sums without parts: those before protocol version 10, and those of erased blocks.
    """
    found = {region: dict.fromkeys((*_PARTS, "settled", OWED), 0) for region in regions}
    for row in table.group_by(["party", "reason", "outcome"]).aggregate([("amount_micro", "sum")]).to_pylist():
        reason = "settled" if row["outcome"] == "commit" else row["reason"]
        if reason in found[row["party"]]:
            found[row["party"]][reason] += row["amount_micro_sum"]
    for sums in found.values():
        sums["other"] = sums["settled"] + sums[OWED] - sum(sums[reason] for reason in _PARTS)
    return found


def _versions(table: pa.Table) -> dict[str, object]:
    """Return the sums of the later versions by cause, and the largest of these versions in the order of time."""
    versions: dict[tuple[object, ...], dict[str, Any]] = {}
    for row in each_row(table.filter(pc.field("reason").isin(POSTED))):
        about = {name: row[name] for name in _OF_VERSION} | {"interval": row["interval"].isoformat()}
        version = versions.setdefault(tuple(about.values()), about | {"received": Counter(), "reasons": {}})
        version["received"][row["party"]] += row["amount_micro"]
        version["reasons"][row["reason"]] = None
    causes = []
    for cause, own in grouped((one["cause"], one) for one in versions.values()).items():
        received = Counter[str]()
        for one in own:
            received.update(one["received"])
        causes.append({"cause": cause, "count": len(own), "received": received})
    largest = {*nlargest(_VERSIONS_SHOWN, versions, lambda key: sum(map(abs, versions[key]["received"].values())))}
    shown = [one | {"reasons": [*one["reasons"]]} for key, one in versions.items() if key in largest]
    return {"count": len(versions), "causes": causes, "largest": shown}


def _nettings(table: pa.Table) -> dict[str, int]:
    rows = each_row(table.select(["settlement", "outcome"]))
    outcomes = {(row["settlement"], row["outcome"]) for row in rows if row["settlement"] is not None}
    return {name: sum(outcome == name for _, outcome in outcomes) for name in ("commit", "abort", "open")}
